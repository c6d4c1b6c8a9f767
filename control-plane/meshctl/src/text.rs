//! Files that people give to meshctl, in whatever encoding: see `control_plane::text`.

use std::io::{self, Read as _};
use std::path::Path;

use anyhow::{Context, Result};
use control_plane::text::decode;
use encoding_rs::Encoding;

use crate::table::note;

/// The text of a file; "-" is standard input.
pub(crate) fn read(path: &Path) -> Result<String> {
    read_as(path, None)
}

/// The same in an encoding that the caller may know.
pub(crate) fn read_as(path: &Path, encoding: Option<&'static Encoding>) -> Result<String> {
    let name = path.display();
    let decoded = bytes(path).and_then(|bytes| decode(&bytes, encoding));
    let decoded = decoded.with_context(|| format!("{name} cannot be read"))?;
    if let Some(line) = decoded.guessed_at {
        note(&format!(
            "{name}: line {line} is not UTF-8, so the file is read as Windows-1252 (Western \
             European); if it is not that, save it as UTF-8"
        ));
    }
    Ok(decoded.text)
}

fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    if path != Path::new("-") {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The value of `--encoding`.
pub(crate) fn encoding(label: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or_else(|| format!("{label:?} is not an encoding like windows-1250, shift_jis or gbk"))
}
