//! The lines of a backup, which are JSON. The commands add gzip.
//!
//! Each line after the header is compressed, and sealed with the backup's id and its own number, so none can be
//! read, changed, moved or left out. The lines of 0.3.0 and earlier are plain.

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::keys::Keyring;
use desk_platform::store::SCHEMA_VERSION;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use mesh_host::input::Limit;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const PLAIN: u32 = 1;
const SEALED: u32 = 2;
const LINE: Limit =
    Limit { file_mib: 2_048, line_mib: 2_048, fix: "check that it is a backup of desk" };

pub(crate) type Row = BTreeMap<String, Value>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Line {
    /// `master_key` proves the key, and holds the id of a sealed backup.
    Header {
        format: u32,
        schema: usize,
        master_key: String,
    },
    Sealed(String),
    Rows {
        table: String,
        rows: Vec<Row>,
    },
    File {
        name: String,
        content: String,
    },
    End,
}

/// It differs by format, so that a sealed backup's header cannot be put before plain lines.
fn header_context(format: u32) -> &'static str {
    if format == PLAIN { "backup" } else { "sealed backup" }
}

pub(super) struct Encoder<'a> {
    key: &'a Keyring,
    out: &'a mut (dyn Write + Send),
    id: String,
    count: u64,
}

impl<'a> Encoder<'a> {
    pub(super) fn begin(key: &'a Keyring, out: &'a mut (dyn Write + Send)) -> Result<Self> {
        let id = desk_platform::new_id();
        let master_key = key.seal(header_context(SEALED), &id)?;
        let header = Line::Header { format: SEALED, schema: SCHEMA_VERSION, master_key };
        writeln!(out, "{}", serde_json::to_string(&header)?)?;
        Ok(Self { key, out, id, count: 0 })
    }

    pub(super) fn write(&mut self, line: &Line) -> Result<()> {
        let mut compressed = DeflateEncoder::new(Vec::new(), Compression::fast());
        compressed.write_all(&serde_json::to_vec(line)?)?;
        self.count += 1;
        let context = format!("backup {} {}", self.id, self.count);
        let sealed = Line::Sealed(self.key.seal_bytes(&context, compressed.finish()?)?);
        Ok(writeln!(self.out, "{}", serde_json::to_string(&sealed)?)?)
    }
}

pub(super) struct Decoder<'a> {
    key: &'a Keyring,
    input: &'a mut (dyn BufRead + Send),
    /// `None` for a plain backup.
    id: Option<String>,
    count: u64,
}

fn read_line(input: &mut (dyn BufRead + Send)) -> Result<Line> {
    let line = LINE.read_line(input).context("it is damaged, incomplete or no backup of desk")?;
    serde_json::from_str(&line).ok().context("it is incomplete or no backup of desk")
}

impl<'a> Decoder<'a> {
    pub(super) fn begin(key: &'a Keyring, input: &'a mut (dyn BufRead + Send)) -> Result<Self> {
        let Line::Header { format, schema, master_key } = read_line(input)? else {
            bail!("it is no backup of desk")
        };
        ensure!(
            matches!(format, PLAIN | SEALED) && schema <= SCHEMA_VERSION,
            "it is from a newer desk: upgrade this one"
        );
        let id = key.open(header_context(format), &master_key).ok().context(
            "it was made with another master_key: add that key as the first line of master_key, and keep the later ones",
        )?;
        Ok(Self { key, input, id, count: 0 })
    }

    pub(super) const fn is_sealed(&self) -> bool {
        self.id.is_some()
    }

    pub(super) fn read(&mut self) -> Result<Line> {
        let line = read_line(self.input)?;
        let Some(id) = &self.id else { return Ok(line) };
        self.count += 1;
        let compressed = match line {
            Line::Sealed(text) => {
                self.key.open_bytes(&format!("backup {id} {}", self.count), &text).ok()
            }
            _ => None,
        };
        let compressed = compressed
            .with_context(|| format!("its line {} is damaged or was changed", self.count + 1))?;
        let json = std::io::read_to_string(DeflateDecoder::new(compressed.as_slice()))?;
        Ok(serde_json::from_str(&json)?)
    }

    pub(super) fn finish(self) -> Result<()> {
        // This reads gzip's checksum.
        ensure!(self.input.fill_buf().context("it is damaged")?.is_empty(), "it is damaged");
        Ok(())
    }
}
