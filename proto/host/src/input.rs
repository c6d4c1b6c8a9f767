//! Reads files and streams within a size limit. The caller adds the file's name to an error.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

const MIB: u64 = 1 << 20;

/// The size limit of one kind of file.
#[derive(Clone, Copy)]
pub struct Limit {
    pub file_mib: u64,
    pub line_mib: u64,
    /// What to do about a file that is larger.
    pub fix: &'static str,
}

impl Limit {
    /// Certificates, keys, configuration, and documents that become one request of about 1 MB at most.
    pub const DOCUMENT: Self =
        Self { file_mib: 8, line_mib: 8, fix: "check that it is the right file" };

    /// Log segments and recordings. The largest that a node can write has little more than 1 GiB.
    pub const STORED: Self =
        Self { file_mib: 2_048, line_mib: 2_048, fix: "no node wrote it, so use another copy" };

    /// Reads a whole file as UTF-8.
    pub fn read_to_string(self, path: &Path) -> io::Result<String> {
        String::from_utf8(self.read(path)?)
            .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
    }

    /// Reads a whole file. A regular file that is too large is refused unread.
    pub fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        let file = File::open(path)?;
        self.check_size(file.metadata()?.len())?;
        self.read_from(file)
    }

    /// Reads to the end, or to the first byte past a limit: pipes and devices have no size.
    pub fn read_from(self, mut source: impl Read) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut line_start = 0;
        loop {
            let end = (line_start + self.line_mib * MIB).min(self.file_mib * MIB) + 1;
            let wanted = end - bytes.len() as u64;
            let got = source.by_ref().take(wanted).read_to_end(&mut bytes)?;
            if (got as u64) < wanted {
                return Ok(bytes);
            }
            self.check_size(end)?;
            let last_break = bytes.iter().rposition(|byte| matches!(byte, b'\n' | b'\r'));
            line_start = last_break.map_or(0, |at| at as u64 + 1);
            self.check_line(end - line_start)?;
        }
    }

    /// Reads the next line of a stream of any length, with its line feed. It is empty at the end.
    pub fn read_line(self, source: impl BufRead) -> io::Result<String> {
        let mut line = Vec::new();
        source.take(self.line_mib * MIB + 1).read_until(b'\n', &mut line)?;
        self.check_line(line.strip_suffix(b"\n").unwrap_or(&line).len() as u64)?;
        String::from_utf8(line).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
    }

    /// Refuses a size that is known before the content is read.
    pub fn check_size(self, bytes: u64) -> io::Result<()> {
        let Self { file_mib, fix, .. } = self;
        if bytes <= file_mib * MIB {
            return Ok(());
        }
        let what = format!("it is larger than the limit of {file_mib} MiB: {fix}");
        Err(io::Error::new(ErrorKind::FileTooLarge, what))
    }

    fn check_line(self, bytes: u64) -> io::Result<()> {
        let line_mib = self.line_mib;
        if bytes <= line_mib * MIB {
            return Ok(());
        }
        let what = format!(
            "a line is longer than the limit of {line_mib} MiB: check that it is the right file"
        );
        Err(io::Error::new(ErrorKind::FileTooLarge, what))
    }
}
