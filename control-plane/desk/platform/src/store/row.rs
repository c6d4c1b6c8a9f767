//! Values on their way into queries, and rows on their way into serde types.

use anyhow::Result;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;

use crate::Timestamp;
use crate::ids::TypedId;

/// PostgreSQL needs the type of a parameter even if it is null.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Cell {
    Integer(Option<i64>),
    Text(Option<String>),
    /// Only for [`super::Db::insert`], which needs no type.
    Null,
}

#[macro_export]
macro_rules! args {
    ($($value:expr),* $(,)?) => { vec![$($crate::store::Cell::from($value)),*] };
}

/// Returns `$first, …` for a list of values. An empty list matches nothing.
pub fn placeholders(first: usize, count: usize) -> String {
    let marks: Vec<_> = (first..first + count).map(|number| format!("${number}")).collect();
    if marks.is_empty() { "NULL".to_owned() } else { marks.join(", ") }
}

/// Returns the name that serde gives to a variant.
pub fn label(variant: &impl serde::Serialize) -> Cell {
    serde_json::to_value(variant).unwrap_or_default().as_str().into()
}

macro_rules! cell_from {
    ($($type:ty: $value:ident => $cell:expr;)*) => {$(
        impl From<$type> for Cell {
            fn from($value: $type) -> Self {
                $cell
            }
        }
    )*};
}

cell_from! {
    i64: value => Self::Integer(Some(value));
    Option<i64>: value => Self::Integer(value);
    Timestamp: time => time.as_millis().into();
    Option<Timestamp>: time => time.map(Timestamp::as_millis).into();
    bool: value => Self::Integer(Some(value.into()));
    String: value => Self::Text(Some(value));
    &str: value => Self::Text(Some(value.to_owned()));
    &String: value => Self::Text(Some(value.clone()));
    Option<&str>: value => Self::Text(value.map(str::to_owned));
    &Option<String>: value => Self::Text(value.clone());
}

impl Cell {
    /// PostgreSQL refuses this character. Stored text is validated, so it occurs only in searches.
    pub(super) fn replace_nul(&mut self) {
        if let Self::Text(Some(text)) = self
            && text.contains('\0')
        {
            *text = text.replace('\0', "\u{fffd}");
        }
    }
}

/// The result of a statement.
#[derive(Default)]
pub(super) struct Rows {
    pub(super) columns: Vec<String>,
    pub(super) cells: Vec<Vec<Cell>>,
    pub(super) changed: u64,
}

pub(super) fn read<T: DeserializeOwned>(columns: &[String], cells: Vec<Cell>) -> Result<T> {
    Ok(T::deserialize(Row { columns, cells })?)
}

impl<'de> Deserializer<'de> for Cell {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Integer(Some(value)) => visitor.visit_i64(value),
            Self::Text(Some(value)) => visitor.visit_string(value),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(matches!(self, Self::Integer(Some(1..))))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self == Self::Null { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Self::Text(Some(name)) => visitor.visit_enum(name.into_deserializer()),
            other => other.deserialize_any(visitor),
        }
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl IntoDeserializer<'_, Error> for Cell {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct Row<'a> {
    columns: &'a [String],
    cells: Vec<Cell>,
}

impl Row<'_> {
    fn first(self) -> Cell {
        self.cells.into_iter().next().unwrap_or(Cell::Null)
    }
}

impl<'de> Deserializer<'de> for Row<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.first().deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.first().deserialize_option(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.first().deserialize_bool(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.first().deserialize_enum(name, variants, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        SeqDeserializer::new(self.cells.into_iter()).deserialize_any(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(
            self.columns.iter().map(String::as_str).zip(self.cells),
        ))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple_struct identifier ignored_any
    }
}

impl<Kind> From<&TypedId<Kind>> for Cell {
    fn from(id: &TypedId<Kind>) -> Self {
        Self::from(&**id)
    }
}

impl<Kind> From<&Option<TypedId<Kind>>> for Cell {
    fn from(id: &Option<TypedId<Kind>>) -> Self {
        Self::from(id.as_deref())
    }
}

impl<Kind> From<TypedId<Kind>> for Cell {
    fn from(id: TypedId<Kind>) -> Self {
        Self::from(&id)
    }
}

impl<Kind> From<Option<TypedId<Kind>>> for Cell {
    fn from(id: Option<TypedId<Kind>>) -> Self {
        Self::from(&id)
    }
}
