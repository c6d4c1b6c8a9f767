//! Printing: aligned columns, or JSON.

mod paged;

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;
pub(crate) use paged::Layout;
use serde::Serialize;

use crate::cli::Output;

/// Prints in the chosen form.
pub(crate) struct Printer(Output, Option<Mutex<Captured>>);

#[derive(Default)]
struct Captured {
    json: Vec<u8>,
    sentence: String,
}

impl Printer {
    pub(crate) fn new(output: Output) -> Self {
        Self(output, None)
    }

    /// Returns a printer that keeps a command's result instead of printing it.
    pub(crate) fn capturing() -> Self {
        Self(Output::Json, Some(Mutex::default()))
    }

    /// Returns the JSON and the sentence that were kept.
    pub(crate) fn into_captured(self) -> Result<(serde_json::Value, String)> {
        let Captured { json, sentence } =
            self.captured().map(|mut it| std::mem::take(&mut *it)).unwrap_or_default();
        Ok((serde_json::from_slice(&json)?, sentence))
    }

    fn captured(&self) -> Option<MutexGuard<'_, Captured>> {
        Some(self.1.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns whether the output is still open.
    fn write(&self, bytes: &[u8]) -> Result<bool> {
        let Some(mut captured) = self.captured() else { return try_print(bytes) };
        captured.json.extend_from_slice(bytes);
        Ok(true)
    }

    /// Redraws the screen, or prints `document` as one line of JSON. Returns whether the output is still
    /// open.
    pub(crate) fn screen(&self, document: &impl Serialize, text: &str) -> Result<bool> {
        let clear = if io::IsTerminal::is_terminal(&io::stdout()) { "\x1b[H\x1b[J" } else { "" };
        match self.0 {
            Output::Json => try_print(format!("{}\n", serde_json::to_string(document)?).as_bytes()),
            Output::Table => try_print(format!("{clear}{text}\n").as_bytes()),
        }
    }

    /// Prints a table, or `document` as JSON.
    pub(crate) fn list(
        &self,
        document: &impl Serialize,
        head: &[&str],
        rows: &[Vec<String>],
    ) -> Result<()> {
        match self.0 {
            Output::Json => self.json(document),
            Output::Table => self.raw(table(head, rows).as_bytes()),
        }
    }

    /// A sentence, or `document` as JSON.
    pub(crate) fn done(&self, document: &impl Serialize, sentence: &str) -> Result<()> {
        if let Some(mut captured) = self.captured() {
            sentence.clone_into(&mut captured.sentence);
        }
        match self.0 {
            Output::Json => self.json(document),
            Output::Table => self.raw(format!("{sentence}\n").as_bytes()),
        }
    }

    /// Prints one item of a stream, as text or a line of JSON. Returns whether the output is still open.
    pub(crate) fn stream(&self, document: &impl Serialize, words: &str) -> Result<bool> {
        let line = match self.0 {
            Output::Json => serde_json::to_string(document)?,
            Output::Table => words.to_owned(),
        };
        try_print((line + "\n").as_bytes())
    }

    pub(crate) fn prints_hints(&self) -> bool {
        matches!(self.0, Output::Table)
    }

    /// Prints a hint on standard error, unless the output is JSON.
    pub(crate) fn hint(&self, remark: &str) {
        if self.prints_hints() {
            // A failed write to standard error does not affect the outcome.
            let _ = writeln!(io::stderr(), "meshctl: {remark}");
        }
    }

    fn json(&self, document: &impl Serialize) -> Result<()> {
        let mut text = serde_json::to_vec_pretty(document)?;
        text.push(b'\n');
        self.raw(&text)
    }

    /// Prints the bytes unchanged. A closed pipe (`| head`) is not an error.
    pub(crate) fn raw(&self, bytes: &[u8]) -> Result<()> {
        self.write(bytes).map(drop)
    }
}

/// Prints, and returns whether the output is still open.
pub(crate) fn try_print(bytes: &[u8]) -> Result<bool> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Prints on standard error, since scripts rely on the format of standard output.
pub(crate) fn note(sentence: &str) {
    // A failed write to standard error does not affect the outcome.
    let _ = writeln!(io::stderr(), "meshctl: {sentence}");
}

pub(crate) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    aligned(Some(head), rows, &mut vec![0; head.len()])
}

/// Columns as wide as their widest cell so far, two blanks apart.
fn aligned(head: Option<&[&str]>, rows: &[Vec<String>], widths: &mut [usize]) -> String {
    let head: Option<Vec<String>> = head.map(|head| head.iter().map(|&h| h.to_owned()).collect());
    for row in head.iter().chain(rows) {
        for (cell, width) in row.iter().zip(widths.iter_mut()) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in head.iter().chain(rows) {
        let cells = row.iter().zip(widths.iter()).map(|(cell, &width)| format!("{cell:width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// Replaces an empty string with a dash.
pub(crate) fn or_dash(text: impl Into<String>) -> String {
    let text = text.into();
    if text.is_empty() { "-".into() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align() {
        let rows = vec![vec!["fra1".into(), "up".into()], vec!["singapore1".into(), "-".into()]];
        let expected = "POP         STATE\nfra1        up\nsingapore1  -\n";
        assert_eq!(table(&["POP", "STATE"], &rows), expected);
    }
}
