//! Errors that quote their input stay short, however long the input is.

use anyhow::{Error, anyhow};
pub use mesh_web::problem::shorten;

/// The characters shown on each side of an error's position.
const CONTEXT_CHARS: usize = 30;
pub fn toml_error(text: &str, error: &toml::de::Error) -> Error {
    let message = error.message().trim().replace('\n', " ");
    match error.span() {
        Some(span) => locate(text, span.start, &message),
        None => anyhow!(shorten(&message)),
    }
}

pub(crate) fn json_error(text: &str, error: &serde_json::Error) -> Error {
    let above = text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let offset = above.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    locate(text, offset, message.strip_suffix(&position).unwrap_or(&message))
}

/// Adds line and column to a message, and the text around them.
fn locate(text: &str, offset: usize, message: &str) -> Error {
    let (before, after) = split_near(text, offset);
    let line = before.matches('\n').count() + 1;
    let before = before.rsplit('\n').next().unwrap_or_default();
    let after = after.lines().next().unwrap_or_default();
    let column = before.chars().count() + 1;
    let skipped = (column - 1).saturating_sub(CONTEXT_CHARS);
    let ellipsis = |is_cut| if is_cut { "..." } else { "" };
    let left: String = ellipsis(skipped > 0).chars().chain(before.chars().skip(skipped)).collect();
    let end = ellipsis(after.chars().nth(CONTEXT_CHARS).is_some());
    let right: String = after.chars().take(CONTEXT_CHARS).collect();
    let excerpt = format!("{left}{right}{end}").replace(char::is_control, " ");
    let indent = " ".repeat(left.chars().count());
    anyhow!("line {line}, column {column}: {}\n  {excerpt}\n  {indent}^", shorten(message))
}

/// Splits at the last character boundary that is not after `offset`.
fn split_near(text: &str, offset: usize) -> (&str, &str) {
    (0..=offset.min(text.len())).rev().find_map(|at| text.split_at_checked(at)).unwrap_or_default()
}

#[cfg(test)]
mod tests {

    use crate::documents::{self, TrunkDoc};

    fn refusal(text: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        format!("{:#}", documents::read::<TrunkDoc>(file.path()).unwrap_err())
    }

    #[test]
    fn an_error_in_a_long_line_shows_the_text_around_its_column() {
        let pops = "\"köln\", ".repeat(5_000);
        for (text, position) in [
            (format!("id = 'a'\npops = [{pops}?, {pops}]"), "line 2, column 40009: "),
            (format!("{{\n\"pops\": [{pops}?, {pops}]}}"), "line 2, column 40010: "),
        ] {
            let message = refusal(&text);
            assert!(message.len() < 400 && message.contains(position), "{message}");
            let [_, excerpt, marker] = message.lines().collect::<Vec<_>>()[..] else {
                panic!("{message}");
            };
            assert_eq!(excerpt.chars().nth(marker.len() - 1), Some('?'), "{message}");
        }
    }

    #[test]
    fn a_long_value_is_not_repeated_whole() {
        let long = "ö".repeat(20_000);
        for text in [format!("pops = '{long}'"), format!("{{\"pops\": \"{long}\"}}")] {
            let message = refusal(&text);
            assert!(message.len() < 800 && message.contains("expected a sequence"), "{message}");
        }
    }
}
