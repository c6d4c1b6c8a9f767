//! What an answer of today lacks of a recorded one. It may always have more fields.

use std::collections::BTreeSet;

use serde_json::Value;

/// Fields that are gone or have another value.
pub(crate) fn values_lost(path: &str, then: &Value, now: &Value) -> Vec<String> {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            let lost = then.iter().flat_map(|(name, then)| match now.get(name) {
                Some(now) => values_lost(&format!("{path}.{name}"), then, now),
                None => vec![format!("{path}.{name} is gone")],
            });
            lost.collect()
        }
        (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
            let lost = |n: usize| values_lost(&format!("{path}[{n}]"), &then[n], &now[n]);
            (0..then.len()).flat_map(lost).collect()
        }
        _ if then == now => Vec::new(),
        _ => vec![format!("{path} was {then}, is {now}")],
    }
}

/// Fields that are gone or have another type. Null stands for any, for a figure may be missing in
/// one run; the fields of an object are asked for all the same.
pub(crate) fn fields_lost(path: &str, then: &Value, now: &Value) -> Vec<String> {
    let now = fields(path, now);
    let kept = |(path, was): &(String, &str)| {
        now.iter().any(|(at, is)| at == path && (is == was || [*is, *was].contains(&"null")))
    };
    let lost = fields(path, then).into_iter().filter(|field| !kept(field));
    lost.map(|(path, was)| format!("{path} ({was}) is gone or of another type")).collect()
}

/// Path and type of all that is in a value. The items of a list share one path.
fn fields(path: &str, value: &Value) -> BTreeSet<(String, &'static str)> {
    let mut all = BTreeSet::new();
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            all.extend(items.iter().flat_map(|item| fields(&format!("{path}[]"), item)));
            "list"
        }
        Value::Object(named) => {
            for (name, of) in named {
                // These keys are data: the paths and trunks that had something to report then.
                let is_data = [".r_factors", ".facts.trunks"].iter().any(|end| path.ends_with(end));
                let name = if is_data { "*" } else { name.as_str() };
                all.extend(fields(&format!("{path}.{name}"), of));
            }
            "object"
        }
    };
    all.insert((path.to_owned(), kind));
    all
}

#[test]
fn more_is_allowed_and_less_is_found() {
    let then = serde_json::json!([{ "a": 1 }]);
    for (now, has_fields, has_values) in [
        (r#"[{"a": 1, "b": 2}]"#, true, true),
        (r#"[{"a": 2}]"#, true, false),
        (r#"[{"a": null}]"#, true, false),
        (r#"[{"a": 1}, {"a": 1}]"#, true, false),
        (r#"[{"a": "1"}]"#, false, false),
        (r#"[{"b": 1}]"#, false, false),
        (r#"{"items": [{"a": 1}]}"#, false, false),
        ("[]", false, false),
        ("null", false, false),
    ] {
        let now: Value = serde_json::from_str(now).unwrap();
        assert_eq!(fields_lost("", &then, &now).is_empty(), has_fields, "{now}");
        assert_eq!(values_lost("", &then, &now).is_empty(), has_values, "{now}");
    }
}
