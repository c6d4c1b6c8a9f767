//! Runs meshctl's own commands in this process and returns their JSON, for commands that stand for several.

use std::ffi::OsString;

use anyhow::Result;
use serde_json::Value;

use crate::connect::Mesh;
use crate::grammar;
use crate::refusal::Refusal;
use crate::table::Printer;

pub(crate) struct Script<'a> {
    pub(crate) mesh: &'a Mesh,
    /// Gets the commands' warnings.
    pub(crate) printer: &'a Printer,
    /// Print the writes instead of making them.
    pub(crate) dry_run: bool,
}

impl Script<'_> {
    /// Runs a command, and returns its JSON and its sentence. `line` is split at blanks, so paths and
    /// unchecked input belong in `more`.
    pub(crate) async fn run(&self, line: &str, more: &[String]) -> Result<(Value, String)> {
        let words = ["meshctl"].into_iter().chain(line.split_whitespace());
        let words = words.chain(more.iter().map(String::as_str)).map(OsString::from);
        let command = grammar::parse(words.collect())?.command;
        let printer = Printer::capturing();
        Box::pin(crate::run_online(command, self.mesh, &printer)).await?;
        printer.into_captured()
    }

    pub(crate) async fn read(&self, line: &str) -> Result<Value> {
        Ok(self.run(line, &[]).await?.0)
    }

    /// Returns `None` if the object does not exist.
    pub(crate) async fn find(&self, line: &str) -> Result<Option<Value>> {
        match self.read(line).await {
            Err(error)
                if error.downcast_ref().is_some_and(|it: &Refusal| it.has_reason("NOT_FOUND")) =>
            {
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    pub(crate) async fn write(&self, line: &str, more: &[String]) -> Result<Value> {
        if self.dry_run {
            let more: String =
                more.iter().map(|word| format!(" {}", without_secret(word))).collect();
            self.printer.hint(&format!("would run: meshctl {line}{more}"));
            return Ok(Value::Null);
        }
        let (document, _) = self.run(line, more).await?;
        for warning in list(&document, "/warnings") {
            let [message, fix] = ["/message", "/fix"].map(|key| text(warning, key));
            self.printer.hint(&format!("warning: {message}\n  fix: {fix}"));
        }
        Ok(document)
    }

    /// Writes only if the command `get` finds nothing.
    pub(crate) async fn create(&self, get: &str, line: &str, more: &[String]) -> Result<()> {
        if self.find(get).await?.is_none() {
            self.write(line, more).await?;
        }
        Ok(())
    }
}

fn without_secret(word: &str) -> String {
    word.split_once("auth").map_or_else(|| word.to_owned(), |(start, _)| format!("{start}auth=…"))
}

/// Returns the string at a JSON pointer, or an empty one.
pub(crate) fn text<'a>(document: &'a Value, pointer: &str) -> &'a str {
    document.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the array at a JSON pointer, or an empty one.
pub(crate) fn list<'a>(document: &'a Value, pointer: &str) -> &'a [Value] {
    document.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

pub(crate) fn texts(document: &Value, pointer: &str) -> Vec<String> {
    list(document, pointer).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
