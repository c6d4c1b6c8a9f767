//! JSON objects that are serialized without a tree of values, which costs an allocation for each key.

/// Returns a value that serializes as an object with these fields. They may have serde's attributes.
macro_rules! object {
    ($($(#[$attribute:meta])* $name:ident: $value:expr),+ $(,)?) => {{
        #[allow(non_camel_case_types, reason = "each field names its own type")]
        mod fields {
            #[derive(serde::Serialize)]
            pub(super) struct Object<$($name),+> {
                $($(#[$attribute])* pub(super) $name: $name),+
            }
        }
        fields::Object { $($name: $value),+ }
    }};
}

pub(crate) use object;
