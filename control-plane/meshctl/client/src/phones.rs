//! SIP accounts and browser trunks, and the key file of the latter.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use mesh_identity::user_token::SigningKey;
use proto::control::review_request::Subject;
use proto::control::{Trunk, Warning};

use crate::mesh::Mesh;
use crate::refusal::optional;
use crate::write::{Write, options};
use crate::{review, trunks};

pub struct KeyFile {
    pub path: PathBuf,
    pub key: SigningKey,
    is_new: bool,
}

impl KeyFile {
    pub fn read(path: &Path) -> Result<Self> {
        let pem = crate::text::read(path)?;
        let key = SigningKey::from_pem(&pem)
            .with_context(|| format!("--signing-key {}", path.display()))?;
        Ok(Self { path: path.to_owned(), key, is_new: false })
    }

    /// A new key is not written before [`save`](Self::save).
    pub fn read_or_generate(path: &Path) -> Result<Self> {
        match std::fs::metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Self { path: path.to_owned(), key: SigningKey::generate()?, is_new: true })
            }
            _ => Self::read(path),
        }
    }

    pub fn public_key(&self) -> String {
        self.key.public_key()
    }

    pub fn save(&self) -> Result<()> {
        if !self.is_new {
            return Ok(());
        }
        let file = File::options().write(true).create_new(true).mode(0o600).open(&self.path);
        file.and_then(|mut file| {
            file.write_all(self.key.to_pem().as_bytes())?;
            file.sync_all()
        })
        .with_context(|| format!("cannot write --signing-key {}", self.path.display()))
    }
}

/// Stores a new account or browser trunk, and the latter's key. Returns the revision and the warnings.
pub async fn create(
    account: Trunk,
    key: Option<&KeyFile>,
    write: &Write,
    mesh: &Mesh,
) -> Result<(u64, Vec<Warning>)> {
    let name = &account.trunk_id;
    let warnings = review::warnings(Subject::Trunk(account.clone()), mesh).await?;
    ensure!(
        optional(trunks::fetch(name, mesh).await)?.is_none(),
        "trunk {name} already exists: change it with `meshctl trunks set {name}`"
    );
    // A trunk whose key could not be saved would be of no use.
    if let Some(key) = key.filter(|_| !write.dry_run) {
        key.save()?;
    }
    let answer = trunks::update(options(write), account, None, mesh).await?;
    Ok((answer.header.unwrap_or_default().revision, warnings))
}
