//! The OpenAPI 3.1 document, from the routes, the comments in `proto/schema` and the types of the views.

use std::collections::BTreeMap;

use anyhow::Result;
use meshctl_views::resources::{self, View, Visitor};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::parameters::Parameter;
use crate::problem;
use crate::routes::{self, Operation};
use crate::rpc::IDEMPOTENCY_KEY;
use crate::schemas::{self, Messages};

/// A value is printed on one line if it is no longer than this.
const LINE_BYTES_MAX: usize = 200;

struct Builder {
    /// Operations by path and method.
    paths: BTreeMap<String, Map<String, Value>>,
    requests: Messages,
    responses: Messages,
    views: SchemaGenerator,
}

pub(crate) fn document() -> Result<Value> {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let settings =
        settings.with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut builder = Builder {
        paths: BTreeMap::new(),
        requests: Messages::new(),
        responses: Messages::new(),
        views: settings.into_generator(),
    };
    resources::each(&mut builder);
    routes::operations()?.iter().for_each(|operation| builder.add(operation));
    let Builder { paths, requests, mut responses, mut views } = builder;
    let mut all = views.take_definitions(true);
    all.insert("Problem".into(), mesh_web::Problem::schema());
    responses.extend(requests.clone());
    for (name, message) in responses {
        let fields: Vec<_> = message.fields().collect();
        let schema = schemas::object(&fields, requests.contains_key(&name));
        let schema =
            schemas::describe(schema, schemas::comment(&message.parent_file(), message.path()));
        anyhow::ensure!(!all.contains_key(&name), "a view and a message are both named {name}");
        all.insert(name, schema);
    }
    let header = |name: &str, description: &str| json!({ "name": name, "in": "header", "description": description, "schema": { "type": "string" } });
    Ok(json!({
        "openapi": "3.1.0",
        "info": { "title": "Voxmesh HTTP API", "version": "1" },
        "security": [{ "bearer": [] }],
        "paths": paths,
        "components": {
            "schemas": all,
            "securitySchemes": { "bearer": { "type": "http", "scheme": "bearer" } },
            "parameters": {
                IDEMPOTENCY_KEY: header(IDEMPOTENCY_KEY, "1 to 64 characters. Requests with the same key take effect once."),
                "If-Match": header("If-Match", "The etag that the stored object must have."),
                "If-None-Match": header("If-None-Match", "With *, the object must not exist."),
            },
            "responses": { "Problem": {
                "description": "An error",
                "content": { (problem::CONTENT_TYPE): { "schema": { "$ref": "#/components/schemas/Problem" } } },
            } },
        },
    }))
}

impl Builder {
    fn add(&mut self, operation: &Operation) {
        let Operation { rpc, path, summary, .. } = operation;
        let resource = operation.resource_type();
        let response = resource.clone().filter(|_| !operation.has_body());
        let response = response.unwrap_or_else(|| rpc.output());
        schemas::collect(&response, &mut self.responses);
        let mut parameters: Vec<_> = operation.parameters.iter().map(parameter).collect();
        for (name, applies) in [
            (IDEMPOTENCY_KEY, operation.is_write()),
            ("If-Match", operation.is_conditional()),
            ("If-None-Match", operation.creates()),
        ] {
            let reference = json!({ "$ref": format!("#/components/parameters/{name}") });
            parameters.extend(applies.then_some(reference));
        }
        let mut entry = entry(path, summary, parameters, &schemas::reference(&response));
        if let Some(schema) = self.body(operation) {
            let content = json!({ "application/json": { "schema": schema } });
            entry.insert(
                "requestBody".into(),
                json!({ "required": resource.is_some(), "content": content }),
            );
        }
        // The comment of a list would not describe the read of one of its entries.
        let is_entry = operation.resource.starts_with("entries.");
        let comment =
            if is_entry { String::new() } else { schemas::comment(&rpc.parent_file(), rpc.path()) };
        let method = operation.method.as_str().to_ascii_lowercase();
        self.paths
            .entry(path.clone())
            .or_default()
            .insert(method, schemas::describe(entry.into(), comment));
    }

    fn body(&mut self, operation: &Operation) -> Option<Value> {
        if !operation.has_body() {
            return None;
        }
        if let Some(resource) = operation.resource_type() {
            schemas::collect(&resource, &mut self.requests);
            return Some(schemas::reference(&resource));
        }
        let is_elsewhere = |name: &str| {
            name == "options"
                || operation.parameters.iter().any(|parameter| parameter.field == name)
        };
        let request = operation.rpc.input();
        let fields: Vec<_> = request.fields().filter(|field| !is_elsewhere(field.name())).collect();
        fields.iter().for_each(|field| schemas::collect_field(field, &mut self.requests));
        (!fields.is_empty()).then(|| schemas::object(&fields, true))
    }
}

impl Visitor for Builder {
    fn visit<V: View>(&mut self) {
        let parameters = crate::views::parameters_of::<V>().iter().map(parameter).collect();
        let response = self.views.subschema_for::<V::Response>().to_value();
        let mut entry = entry(V::PATH, V::SUMMARY, parameters, &response);
        entry.insert("operationId".into(), V::schema_name().into());
        self.paths.entry(V::PATH.into()).or_default().insert("get".into(), entry.into());
    }
}

fn entry(
    path: &str,
    summary: &str,
    parameters: Vec<Value>,
    response: &Value,
) -> Map<String, Value> {
    let words = summary.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words = words.filter(|word| !["a", "an", "the", "s"].contains(word));
    let capitalise = |word: &str| Some(word.get(..1)?.to_ascii_uppercase() + word.get(1..)?);
    let responses = json!({
        "200": { "description": "OK", "content": { "application/json": { "schema": response } } },
        "default": { "$ref": "#/components/responses/Problem" },
    });
    Map::from_iter([
        ("operationId".into(), words.filter_map(capitalise).collect::<String>().into()),
        ("summary".into(), summary.into()),
        ("tags".into(), json!([path.split('/').nth(2)])),
        ("parameters".into(), parameters.into()),
        ("responses".into(), responses),
    ])
}

fn parameter(parameter: &Parameter) -> Value {
    let mut schema = parameter.schema.clone();
    let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
    // A URL has no null: an optional parameter is left out.
    if let Some(kind) = schema.get_mut("type")
        && let Some(first) = kind.get(0).cloned()
    {
        *kind = first;
    }
    let name = &parameter.name;
    let place = if parameter.is_in_path { "path" } else { "query" };
    let entry = match parameter.is_required {
        true => json!({ "name": name, "in": place, "schema": schema, "required": true }),
        false => json!({ "name": name, "in": place, "schema": schema }),
    };
    schemas::describe(
        entry,
        description.as_ref().and_then(Value::as_str).unwrap_or_default().into(),
    )
}

/// Prints JSON so that a change to one field or parameter changes about one line.
pub(crate) fn format(document: &Value) -> String {
    format_value(document, "") + "\n"
}

fn format_value(value: &Value, indent: &str) -> String {
    let line = value.to_string();
    let inner = format!("{indent} ");
    let (open, items, close): (_, Vec<_>, _) = match value {
        _ if line.len() <= LINE_BYTES_MAX => return line,
        Value::Array(items) => {
            ('[', items.iter().map(|item| format_value(item, &inner)).collect(), ']')
        }
        Value::Object(members) => {
            let member = |(name, value)| format!("{}:{}", json!(name), format_value(value, &inner));
            ('{', members.iter().map(member).collect(), '}')
        }
        _ => return line,
    };
    format!("{open}\n{inner}{}\n{indent}{close}", items.join(&format!(",\n{inner}")))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    const REWRITE: &str = "REWRITE=1 cargo test -p meshctl-gateway openapi";

    /// Compares a file in docs/reference from the end of `marker` on.
    fn check(name: &str, marker: &str, generated: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(name);
        let committed = std::fs::read_to_string(&path).unwrap();
        let expected = format!("{}{marker}{generated}", committed.split_once(marker).unwrap().0);
        if std::env::var_os("REWRITE").is_some() {
            return std::fs::write(path, expected).unwrap();
        }
        assert!(committed == expected, "{name} is out of date; run `{REWRITE}`");
    }

    #[test]
    fn the_committed_document_and_its_table_are_current() {
        let document = document().unwrap();
        let text = format(&document);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), document);
        check("openapi.json", "", &text);
        let mut table = String::from("| Path | Operations |\n|---|---|\n");
        let mut ids = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            let mut cells = Vec::new();
            for method in ["get", "put", "patch", "post", "delete"] {
                let Some(operation) = item.get(method) else { continue };
                assert!(
                    ids.insert(operation["operationId"].to_string()),
                    "{path}: the id is taken"
                );
                let summary = operation["summary"].as_str().unwrap();
                cells.push(format!(
                    "`{}` {}.",
                    method.to_uppercase(),
                    summary.trim_end_matches('.')
                ));
            }
            table += &format!("| `{path}` | {} |\n", cells.join(" "));
        }
        check("http-api.md", &format!("<!-- Generated from here on: {REWRITE} -->\n\n"), &table);
    }
}
