//! JSON schemas of protobuf messages, in the form that `objects::json` gives them.

use std::collections::BTreeMap;

use control_core::object::COLLECTIONS;
use mesh_formats::json;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

/// Messages by the names of their schemas.
pub(crate) type Messages = BTreeMap<String, MessageDescriptor>;

/// Returns the comment above a definition, as one line.
pub(crate) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.as_ref();
    let location = source.and_then(|source| source.location.iter().find(|one| one.path == path));
    let text = location.map(|location| location.leading_comments()).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

pub(crate) fn describe(mut schema: Value, description: String) -> Value {
    if let Some(members) = schema.as_object_mut().filter(|_| !description.is_empty()) {
        members.insert("description".into(), description.into());
    }
    schema
}

fn name(message: &MessageDescriptor) -> String {
    message.parent_message().map(|parent| name(&parent)).unwrap_or_default() + message.name()
}

pub(crate) fn reference(message: &MessageDescriptor) -> Value {
    json!({ "$ref": format!("#/components/schemas/{}", name(message)) })
}

fn object_types() -> impl Iterator<Item = MessageDescriptor> {
    COLLECTIONS.iter().filter_map(|collection| json::descriptor(collection.message).ok())
}

/// Adds a message and all that it contains.
pub(crate) fn collect(message: &MessageDescriptor, found: &mut Messages) {
    if message.is_map_entry() || found.insert(name(message), message.clone()).is_none() {
        message.fields().for_each(|field| collect_field(&field, found));
    }
}

pub(crate) fn collect_field(field: &FieldDescriptor, found: &mut Messages) {
    if json::is_object_body(field) {
        object_types().for_each(|body| collect(&body, found));
    } else if let Kind::Message(nested) = field.kind() {
        collect(&nested, found);
    }
}

/// A request may leave out any field, but has no unknown ones. A response has all that lack presence.
pub(crate) fn object(fields: &[FieldDescriptor], is_in_requests: bool) -> Value {
    let properties: Map<_, _> = fields.iter().map(|one| (one.name().into(), field(one))).collect();
    if is_in_requests {
        return json!({ "type": "object", "properties": properties, "additionalProperties": false });
    }
    let required = fields.iter().filter(|field| !field.supports_presence());
    let required: Vec<_> = required.map(FieldDescriptor::name).collect();
    json!({ "type": "object", "properties": properties, "required": required })
}

pub(crate) fn field(field: &FieldDescriptor) -> Value {
    let schema = match field.kind() {
        _ if json::is_document(field) => json!({ "type": ["object", "array", "null"] }),
        _ if json::is_object_body(field) => {
            json!({ "anyOf": object_types().map(|body| reference(&body)).collect::<Vec<_>>() })
        }
        Kind::Message(entry) if field.is_map() => {
            let values = item(&entry.map_entry_value_field().kind());
            json!({ "type": "object", "additionalProperties": values })
        }
        kind if field.is_list() => json!({ "type": "array", "items": item(&kind) }),
        kind => item(&kind),
    };
    describe(schema, comment(&field.parent_file(), field.path()))
}

fn item(kind: &Kind) -> Value {
    match kind {
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
            json!({ "type": "integer", "format": "int32" })
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
            json!({ "type": "integer", "format": "int64" })
        }
        Kind::Uint32 | Kind::Fixed32 => {
            json!({ "type": "integer", "format": "uint32", "minimum": 0 })
        }
        Kind::Uint64 | Kind::Fixed64 => {
            json!({ "type": "integer", "format": "uint64", "minimum": 0 })
        }
        Kind::Float | Kind::Double => json!({ "type": "number" }),
        Kind::String => json!({ "type": "string" }),
        Kind::Bytes => json!({ "type": "string", "pattern": "^([0-9a-f]{2})*$" }),
        Kind::Enum(values) => {
            let names: Vec<_> = values.values().map(|value| json::short_name(&value)).collect();
            json!({ "type": "string", "enum": names })
        }
        Kind::Message(message) => reference(message),
    }
}
