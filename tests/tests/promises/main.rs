//! Today's programs against what each release promised (`tests/released/README.md`), and against
//! the pages that are generated from them.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test: a panic is its verdict")]

mod commands;
mod copy;
mod json;
mod metrics;
mod schema;
mod scripts;

use std::fs;
use std::path::{Path, PathBuf};

/// Fails with all that `broken` finds for the directory of any release.
fn hold(broken: impl Fn(&Path) -> Vec<String>) {
    let entries = fs::read_dir(tests::root().join("tests/released")).unwrap();
    let releases: Vec<PathBuf> =
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty(), "no release is recorded");
    for release in releases {
        let version = release.file_name().unwrap().display();
        let broken = broken(&release);
        assert!(broken.is_empty(), "promised by {version}:\n  {}", broken.join("\n  "));
    }
}

/// An empty recording would promise nothing, so it is an error.
fn read(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
    assert!(!text.is_empty(), "{} is empty", path.display());
    text
}

/// Writes the generated pages anew.
const REWRITE: &str = "cargo build && REWRITE=1 cargo test --workspace --test promises page";

fn hold_page(page: &str, text: &str) {
    let path = tests::root().join(page);
    let text = format!("<!-- Generated: {REWRITE} -->\n{text}");
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let written = read(&path);
    let first = written.lines().zip(text.lines()).find(|(is, should)| is != should);
    assert!(written == text, "{page} is out of date; run `{REWRITE}`\n{first:#?}");
}

/// Text as a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}
