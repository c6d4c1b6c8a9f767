//! The configurations in `tests/peers`, with a value for each `@name@`.

use std::path::Path;

use anyhow::Result;
use chaos::pki::Files;

/// What is filled in.
#[derive(Debug, Default)]
pub struct Values(Vec<(&'static str, String)>);

impl Values {
    /// `ca`, `cert` and `key`.
    pub fn of_certificate(files: &Files) -> Self {
        Self::default()
            .with("ca", files.ca.display())
            .with("cert", files.cert.display())
            .with("key", files.key.display())
    }

    /// One more.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.0.push((name, value.to_string()));
        self
    }

    /// Writes all files of a peer into `dir`.
    pub(super) fn write(&self, peer: &str, dir: &Path) -> Result<()> {
        std::fs::create_dir_all(dir)?;
        for file in crate::root().join("tests/peers").join(peer).read_dir()? {
            let file = file?;
            let mut text = std::fs::read_to_string(file.path())?;
            for (name, value) in &self.0 {
                text = text.replace(&format!("@{name}@"), value);
            }
            std::fs::write(dir.join(file.file_name()), text)?;
        }
        Ok(())
    }
}
