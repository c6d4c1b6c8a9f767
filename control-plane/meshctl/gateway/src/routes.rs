//! The operations that RPCs have in the HTTP API: the rows of `routes.txt`, and four for each kind of object.

use anyhow::{Context, Result, bail};
use axum::http::Method;
use control_core::object::{COLLECTIONS, Collection};
use mesh_formats::json;
use prost_reflect::{FieldDescriptor, MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};

use crate::parameters::Parameter;
use crate::schemas;

const TABLE: &str = include_str!("routes.txt");
/// The kinds for which the Config service makes the conditional writes that their own RPCs lack.
const CONFIG_KINDS: &[&str] = &["apps", "caps", "roles", "routes", "tenants", "trunks"];
/// The field of `Config/List` that names one object.
pub(crate) const CONFIG_KEY: &str = "key";
pub(crate) const DRY_RUN: &str = "options.validate_only";

#[derive(Clone, Copy)]
pub(crate) enum Target {
    /// One object of a kind in [`CONFIG_KINDS`].
    Config(&'static str),
    Object(&'static Collection),
    Plain,
}

/// Fields are named by their paths in the RPC's messages, such as `trunk.trunk_id`.
pub(crate) struct Operation {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) summary: String,
    pub(super) rpc: MethodDescriptor,
    pub(super) target: Target,
    /// The field that the body fills, or that a GET returns. Empty: the whole message.
    pub(super) resource: String,
    pub(super) parameters: Vec<Parameter>,
    /// Values for fields that the request leaves out.
    pub(super) defaults: Vec<(String, Value)>,
    /// The field that takes `If-Match`.
    pub(super) etag_field: Option<String>,
}

pub(crate) fn operations() -> Result<Vec<Operation>> {
    let mut all = Vec::new();
    for row in rows().filter(|row| row.contains('|')) {
        all.push(Operation::parse(row, None).with_context(|| format!("route {row}"))?);
    }
    for collection in COLLECTIONS {
        let Collection { name, noun, .. } = collection;
        let scope = if collection.has_tenants() { "/tenants/{tenant}" } else { "" };
        let path = format!("/v1{scope}/{name}/{{id}}");
        for row in [
            format!("Objects/List | GET /v1/{name} | | List {name}"),
            format!("Objects/Get | GET {path} | object.body | Get a {noun}"),
            format!("Objects/Put | PUT {path} | object.body | Create or replace a {noun}"),
            format!("Objects/Delete | DELETE {path} | | Delete a {noun}"),
        ] {
            all.push(Operation::parse(&row, Some(collection))?);
        }
    }
    Ok(all)
}

fn rows() -> impl Iterator<Item = &'static str> {
    TABLE.lines().filter(|row| !row.is_empty() && !row.starts_with('#'))
}

impl Operation {
    fn parse(row: &str, collection: Option<&'static Collection>) -> Result<Self> {
        let columns: Vec<_> = row.split('|').map(str::trim).collect();
        let [rpc, request, resource, summary] = columns.as_slice() else {
            bail!("it must have four columns");
        };
        let (method, path) = request.split_once(' ').context("it has no path")?;
        let is_item = |kind: &&str| {
            path.strip_prefix(&format!("/v1/{kind}/")).is_some_and(|id| !id.contains('/'))
        };
        let config = CONFIG_KINDS.iter().copied().find(is_item).map(Target::Config);
        let mut operation = Self {
            method: method.parse()?,
            path: path.into(),
            summary: (*summary).into(),
            rpc: json::method(rpc)?,
            target: collection.map(Target::Object).or(config).unwrap_or(Target::Plain),
            resource: (*resource).into(),
            parameters: Vec::new(),
            defaults: Vec::new(),
            etag_field: None,
        };
        for (field, descriptor) in scalar_fields(&operation.rpc.input(), "") {
            operation.add_field(field, &descriptor);
        }
        if let (Some(_), "Config/List", Some((_, id))) = (config, *rpc, path.split_once('{')) {
            operation.resource = format!("entries.0.object.{resource}");
            operation.parameters.push(Parameter {
                name: id.trim_end_matches('}').into(),
                field: CONFIG_KEY.into(),
                schema: json!({ "type": "string" }),
                is_in_path: true,
                is_required: true,
            });
        }
        // The RPC would keep the stored profile, but a PUT replaces the whole trunk.
        if *rpc == "Routing/PutTrunk" {
            operation.defaults.push(("trunk.profile".into(), json!({})));
        }
        Ok(operation)
    }

    /// Decides where in an HTTP request a field comes from. The body has those that are left out here.
    fn add_field(&mut self, field: String, descriptor: &FieldDescriptor) {
        let name = descriptor.name();
        if let (Target::Object(collection), "collection") = (self.target, name) {
            return self.defaults.push((field, collection.name.into()));
        }
        let is_in_path = self.path.contains(&format!("{{{name}}}"))
            && !self.parameters.iter().any(|parameter| parameter.name == name);
        let is_in_query = !self.has_body()
            && !field.starts_with("options.")
            && !field.starts_with("expect.")
            && !field.starts_with("read.")
            && name != "consistency"
            && match self.target {
                Target::Config(_) => false,
                Target::Object(kind) if name == "tenant" => kind.has_tenants(),
                Target::Object(_) | Target::Plain => true,
            };
        let (name, schema) = if field == DRY_RUN {
            let description = "Check the request and change nothing.";
            ("dry_run".into(), json!({ "type": "boolean", "description": description }))
        } else if field == "read.consistency" {
            // The other levels make a node wait for a revision or time that may never come.
            let description = "With local, one node answers from its own copy, without a quorum.";
            let levels = ["linearizable", "local"];
            (name.into(), json!({ "type": "string", "enum": levels, "description": description }))
        } else if name == "etag" {
            // `expect` comes after the resource, whose own etag is then only output.
            self.etag_field = Some(field);
            return;
        } else if is_in_query && field.starts_with("tag.") {
            (field.replace('.', "_"), schemas::field(descriptor))
        } else if is_in_path || is_in_query {
            (name.into(), schemas::field(descriptor))
        } else {
            return;
        };
        self.parameters.push(Parameter {
            name,
            field,
            schema,
            is_in_path,
            is_required: is_in_path,
        });
    }

    pub(super) fn has_body(&self) -> bool {
        !matches!(self.method, Method::GET | Method::DELETE)
    }

    /// Whether it takes a request id.
    pub(super) fn is_write(&self) -> bool {
        self.rpc.input().get_field_by_name("options").is_some()
    }

    pub(super) fn is_conditional(&self) -> bool {
        self.is_write() && (self.etag_field.is_some() || matches!(self.target, Target::Config(_)))
    }

    /// Whether it takes `If-None-Match: *`.
    pub(super) fn creates(&self) -> bool {
        self.method == Method::PUT && !matches!(self.target, Target::Plain)
    }

    pub(super) fn resource_type(&self) -> Option<MessageDescriptor> {
        let parent = match self.target {
            _ if self.resource.is_empty() => return None,
            Target::Object(collection) => return json::descriptor(collection.message).ok(),
            Target::Config(_) => json::descriptor("ConfigObject").ok()?,
            Target::Plain if self.has_body() => self.rpc.input(),
            Target::Plain => self.rpc.output(),
        };
        parent.get_field_by_name(self.resource.rsplit('.').next()?)?.kind().as_message().cloned()
    }
}

/// Returns the scalars and lists of scalars in a message and in its single nested messages.
fn scalar_fields(message: &MessageDescriptor, prefix: &str) -> Vec<(String, FieldDescriptor)> {
    let mut found = Vec::new();
    for field in message.fields() {
        let path = format!("{prefix}{}", field.name());
        match field.kind().as_message() {
            None => found.push((path, field)),
            Some(_) if field.is_list() || field.is_map() => {}
            Some(nested) => found.extend(scalar_fields(nested, &format!("{path}."))),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_rpc_has_a_route_or_is_marked_grpc_only() {
        let name =
            |rpc: &MethodDescriptor| format!("{}/{}", rpc.parent_service().name(), rpc.name());
        let exposed: BTreeSet<_> = operations().unwrap().iter().map(|op| name(&op.rpc)).collect();
        let grpc_only: BTreeSet<_> = rows().filter(|row| !row.contains('|')).collect();
        for rpc in proto::schema::methods() {
            let Some(rpc) = rpc.strip_prefix("/voxmesh.control.v1.") else { continue };
            assert!(exposed.contains(rpc) != grpc_only.contains(rpc), "list {rpc} in routes.txt");
        }
        for rpc in grpc_only {
            json::method(rpc).unwrap();
        }
        let private = "Watch/Watch Cluster/Backup Enrollment/Join Enrollment/Renew Caps/Lease \
                       Pops/Heartbeat Pops/Register ApiTokens/Exchange";
        assert_eq!(private.split(' ').find(|rpc| exposed.contains(*rpc)), None);
    }

    #[test]
    fn every_route_fits_its_messages() {
        for operation in operations().unwrap() {
            let Operation { path, parameters, resource, rpc, .. } = &operation;
            let names: BTreeSet<_> = parameters.iter().map(|one| &one.name).collect();
            assert_eq!(names.len(), parameters.len(), "{path}: two parameters have one name");
            let in_path = parameters.iter().filter(|parameter| parameter.is_in_path);
            assert_eq!(in_path.count(), path.matches('{').count(), "{path}");
            assert_eq!(resource.is_empty(), operation.resource_type().is_none(), "{path}");
            assert!(operation.method != Method::GET || !operation.is_write(), "{path}");
            assert!(!rpc.is_client_streaming() && !rpc.is_server_streaming(), "{path}");
            // Each other field of the request must still be reachable.
            if operation.has_body() && !resource.is_empty() {
                let root = resource.split('.').next().unwrap();
                let is_given = |f: FieldDescriptor| ["options", "expect", root].contains(&f.name());
                assert!(rpc.input().fields().all(is_given), "{path}");
            }
        }
    }
}
