//! Reads a TOML file and continues after an error, so that all errors can be reported at once.
//!
//! serde stops at the first key that it does not know or cannot use. That key is taken out, and
//! the rest is read again.

use std::ops::Range;

use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue, Deserializer, Error};

/// The parsed value, if nothing but unknown keys is wrong with it, and its mistakes by line.
pub fn read<T: DeserializeOwned>(text: &str) -> (Option<T>, Vec<Error>) {
    let mut root = match DeTable::parse(text) {
        Ok(root) => root,
        Err(error) => return (None, vec![error]),
    };
    let mut mistakes = Vec::new();
    let mut thinned = Vec::new();
    let mut is_whole = true;
    let value = loop {
        let error = match T::deserialize(Deserializer::from(root.clone())) {
            Ok(value) => break is_whole.then_some(value),
            Err(error) => error,
        };
        let top = root.span();
        let at = error.span().unwrap_or(top.clone());
        is_whole &= error.message().starts_with("unknown field");
        // A key that is misspelt or was taken out is missing, too, but it is one mistake.
        if !(error.message().starts_with("missing field") && thinned.contains(&at)) {
            mistakes.push(error);
        }
        match take_out(root.get_mut(), top, &at) {
            Some(table) => thinned.push(table),
            None => break None,
        }
    };
    mistakes.sort_by_key(|error| error.span().map(|span| span.start));
    (value, mistakes)
}

/// Removes the entry that stands at `at`; where the table stands that had it.
fn take_out(table: &mut DeTable<'_>, own: Range<usize>, at: &Range<usize>) -> Option<Range<usize>> {
    let found = table.iter().find(|(key, value)| {
        let mut items = value.get_ref().as_array().into_iter().flatten();
        key.span() == *at || value.span() == *at || items.any(|item| item.span() == *at)
    });
    if let Some(key) = found.map(|(key, _)| key.clone()) {
        table.remove(&key);
        return Some(own);
    }
    table.iter_mut().find_map(|(_, value)| take_out_below(value, at))
}

fn take_out_below(
    value: &mut toml::Spanned<DeValue<'_>>,
    at: &Range<usize>,
) -> Option<Range<usize>> {
    let own = value.span();
    match value.get_mut() {
        DeValue::Table(table) => take_out(table, own, at),
        DeValue::Array(items) => items.iter_mut().find_map(|item| take_out_below(item, at)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize, PartialEq, Debug)]
    #[serde(deny_unknown_fields)]
    struct File {
        one: Part,
        many: Vec<Part>,
    }

    #[derive(serde::Deserialize, PartialEq, Debug)]
    #[serde(deny_unknown_fields)]
    struct Part {
        n: u8,
    }

    #[test]
    fn each_mistake_is_said_once() {
        for (text, usable, expected) in [
            ("[one]\nn=1\n[[many]]\nn=2", true, vec![]),
            ("[one]\nn=1\nx=1\n[[many]]\nn=2\ny=1\n[z]", true, vec!["`x`", "`y`", "`z`"]),
            ("[one]\nm=1\n[[many]]\nn='2'", false, vec!["`m`", "invalid type"]),
            ("[one]\n[[many]]\nn=2\ny=1", false, vec!["missing field `n`", "`y`"]),
            ("[one]\nn=1", false, vec!["missing field `many`"]),
            ("[one", false, vec!["]"]),
        ] {
            let (file, mistakes) = read::<File>(text);
            assert_eq!((file.is_some(), mistakes.len()), (usable, expected.len()), "{mistakes:?}");
            for (mistake, part) in mistakes.iter().zip(expected) {
                assert!(mistake.message().contains(part), "{mistakes:?}");
            }
        }
    }
}
