//! Path and query parameters, typed by their JSON schemas.

use axum::extract::{FromRequestParts as _, RawPathParams};
use axum::http::request::Parts;
use proto::spelling::suggest;
use serde_json::{Map, Value, json};

use crate::Problem;

pub(crate) struct Parameter {
    pub(super) name: String,
    /// The field of the request that it sets.
    pub(super) field: String,
    pub(super) schema: Value,
    pub(super) is_in_path: bool,
    pub(super) is_required: bool,
}

/// Returns the values of a request's parameters by field.
pub(crate) async fn read(
    parameters: &[Parameter],
    request: &mut Parts,
) -> Result<Map<String, Value>, Problem> {
    let path = RawPathParams::from_request_parts(request, &()).await;
    let path = path.map_err(|_| Problem::invalid("", "the path is not UTF-8"))?;
    let path = path.iter().map(|(name, text)| (name.into(), text.into(), true));
    let query = url::form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let mut values = Map::new();
    for (name, text, is_in_path) in query.map(|(name, text)| (name, text, false)).chain(path) {
        let candidates = parameters.iter().filter(|one| one.is_in_path == is_in_path);
        let Some(parameter) = candidates.clone().find(|one| one.name == name) else {
            let names: Vec<_> = candidates.map(|one| one.name.as_str()).collect();
            let all = match names.as_slice() {
                [] => "this operation has none".into(),
                names => format!("the parameters are {}", names.join(", ")),
            };
            let hint = suggest(&name, names.iter().copied(), &all);
            return Err(Problem::invalid(&name, format!("{name:?} is no query parameter: {hint}")));
        };
        let items = parameter.schema.get("items");
        let value = convert(items.unwrap_or(&parameter.schema), &text)
            .map_err(|expected| Problem::invalid(&name, format!("{name} must be {expected}")))?;
        match values.get_mut(&parameter.field) {
            Some(Value::Array(list)) => list.push(value),
            Some(_) => return Err(Problem::invalid(&name, format!("{name} is given twice"))),
            None => {
                let value = if items.is_some() { vec![value].into() } else { value };
                values.insert(parameter.field.clone(), value);
            }
        }
    }
    match parameters.iter().find(|one| one.is_required && !values.contains_key(&one.field)) {
        Some(Parameter { name, .. }) => Err(Problem::invalid(name, format!("{name} is missing"))),
        None => Ok(values),
    }
}

fn convert(schema: &Value, text: &str) -> Result<Value, String> {
    // The type of an optional parameter is a list that ends with "null".
    let kind = schema.pointer("/type/0").or(schema.get("type")).and_then(Value::as_str);
    let parsed = serde_json::from_str::<Value>(text).ok();
    let is_unsigned = schema.get("minimum").is_some_and(Value::is_u64);
    let choices = schema.get("enum").and_then(Value::as_array);
    let converted = match kind {
        Some("boolean") => parsed.filter(Value::is_boolean).ok_or("true or false"),
        Some("integer") if is_unsigned => {
            parsed.filter(Value::is_u64).ok_or("0 or a positive integer")
        }
        Some("integer") => parsed.filter(Value::is_i64).ok_or("an integer"),
        Some("number") => parsed.filter(Value::is_number).ok_or("a number"),
        _ if choices.is_some_and(|all| !all.iter().any(|one| one == text)) => {
            return Err(format!("one of {}", json!(choices)));
        }
        _ => Ok(text.into()),
    };
    converted.map_err(String::from)
}
