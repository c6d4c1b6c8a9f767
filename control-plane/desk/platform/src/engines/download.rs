//! Downloads a model from Hugging Face or a mirror. A file gets its name only once its hash is right.

use std::fs::{File, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use axum::http::{Request, StatusCode};
use desk_encoder::{CONFIG, TOKENIZER, WEIGHTS};
use http_body_util::BodyExt as _;
use object_store::client::{HttpClient, HttpRequestBody, HttpResponse};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use url::Url;

pub const DEFAULT_HUB: &str = "https://huggingface.co";
/// Beside desk.toml.
pub const DEFAULT_DIR: &str = "model";
const REDIRECTS_MAX: usize = 5;

/// Why a download has failed. A command and the workspace give different advice for it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DownloadFailureCause")]
pub enum Cause {
    Network,
    Interrupted,
    Hash,
    /// The folder has a file of another model.
    Foreign,
    Disk,
}

#[derive(Debug)]
struct Failure(Cause, String);

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.1)
    }
}

impl Cause {
    pub fn of(error: &Error) -> Self {
        error.downcast_ref::<Failure>().map_or(Self::Disk, |failure| failure.0)
    }

    fn error(self, message: String) -> Error {
        Error::msg(Failure(self, message))
    }
}

pub struct Model<'a> {
    pub repository: &'a str,
    pub revision: &'a str,
    pub files: &'a [ModelFile<'a>],
}

pub struct ModelFile<'a> {
    pub name: &'a str,
    pub bytes: u64,
    pub sha256: &'a str,
}

/// The model to which the bot's thresholds are fitted. Its licence is Apache-2.0.
pub const DEFAULT_MODEL: Model<'static> = Model {
    repository: "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    revision: "e8f8c211226b894fcb81acc59f3b34ba3efd5f42",
    files: &[
        ModelFile {
            name: CONFIG,
            bytes: 645,
            sha256: "6300193cb75e01cf80c96decef7187dfb33094d97cc1490b7ead6ff134476e4e",
        },
        ModelFile {
            name: TOKENIZER,
            bytes: 9_081_518,
            sha256: "2c3387be76557bd40970cec13153b3bbf80407865484b209e655e5e4729076b8",
        },
        ModelFile {
            name: WEIGHTS,
            bytes: 470_641_600,
            sha256: "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b",
        },
    ],
};

impl Model<'_> {
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    /// Continues an interrupted download, and replaces no file. `progress` gets the bytes so far.
    ///
    /// It blocks on the disk, so a server gives it a thread.
    pub async fn download(
        &self,
        client: &HttpClient,
        hub: &Url,
        dir: &Path,
        progress: &mut impl FnMut(u64),
    ) -> Result<()> {
        mesh_host::durable::create_dir(dir, 0o755)
            .with_context(|| format!("{} cannot be created", dir.display()))?;
        let lock = File::open(dir)?;
        let is_running = format!("another download into {} is running", dir.display());
        ensure!(lock.try_lock().is_ok(), Cause::Interrupted.error(is_running));
        let (present, missing): (Vec<_>, Vec<_>) =
            self.files.iter().partition(|file| dir.join(file.name).exists());
        let mut done = 0;
        for file in present {
            let path = dir.join(file.name);
            let is_foreign = format!("{} is damaged or belongs to another model", path.display());
            ensure!(file.matches(&path)?, Cause::Foreign.error(is_foreign));
            done += file.bytes;
        }
        let hub = hub.as_str().trim_end_matches('/');
        for file in missing {
            let url = format!("{hub}/{}/resolve/{}/{}", self.repository, self.revision, file.name);
            let mut progress = |bytes: u64| progress(done + bytes);
            let download = file.download(client, url.parse()?, dir, &mut progress);
            download.await.with_context(|| format!("{} was not downloaded", file.name))?;
            done += file.bytes;
        }
        Ok(())
    }
}

impl ModelFile<'_> {
    fn matches(&self, path: &Path) -> Result<bool> {
        let mut file =
            File::open(path).with_context(|| format!("{} cannot be read", path.display()))?;
        let mut hash = Sha256::new();
        let mut buffer = vec![0; 1 << 20];
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(hex::encode(hash.finalize()) == self.sha256),
                length => hash.update(buffer.split_at(length).0),
            }
        }
    }

    async fn download(
        &self,
        client: &HttpClient,
        url: Url,
        dir: &Path,
        progress: &mut impl FnMut(u64),
    ) -> Result<()> {
        let path = dir.join(format!("{}.partial", self.name));
        let unwritable = || format!("{} cannot be written", path.display());
        let file = File::options().create(true).append(true).open(&path);
        let mut file = file.with_context(unwritable)?;
        let mut length = file.metadata()?.len();
        if length < self.bytes {
            let response = get(client, url, length).await?;
            if response.status() != StatusCode::PARTIAL_CONTENT {
                length = 0;
                file.set_len(0)?;
            }
            let mut body = response.into_body();
            while length <= self.bytes
                && let Some(Ok(frame)) = body.frame().await
            {
                let bytes = frame.into_data().unwrap_or_default();
                file.write_all(&bytes).with_context(unwritable)?;
                length += bytes.len() as u64;
                progress(length);
            }
        }
        // An answer that ends early may also be a proxy's page, which the hash exposes in the end.
        let is_short = format!("it ended after {length} of {} bytes", self.bytes);
        ensure!(length >= self.bytes, Cause::Interrupted.error(is_short));
        if !self.matches(&path)? {
            std::fs::remove_file(&path)?;
            bail!(Cause::Hash.error(format!("its SHA-256 is not {}", self.sha256)));
        }
        file.set_permissions(Permissions::from_mode(0o644))?;
        file.sync_all().with_context(unwritable)?;
        std::fs::rename(&path, dir.join(self.name))?;
        Ok(mesh_host::durable::sync_name(&path)?)
    }
}

/// Follows redirections, because the hub keeps large files on other hosts.
async fn get(client: &HttpClient, mut url: Url, offset: u64) -> Result<HttpResponse> {
    for _ in 0..=REDIRECTS_MAX {
        let host = url.host_str().unwrap_or_default().to_owned();
        let mut request = Request::get(url.as_str()).header("user-agent", "voxmesh-desk");
        if offset > 0 {
            request = request.header("range", format!("bytes={offset}-"));
        }
        let response = client.execute(request.body(HttpRequestBody::empty())?).await;
        let response = response.map_err(|error| {
            let cause = anyhow!(error).root_cause().to_string();
            Cause::Network.error(format!("{host} cannot be reached ({cause})"))
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let location = response.headers().get("location").filter(|_| status.is_redirection());
        let location = location.and_then(|value| url.join(value.to_str().ok()?).ok());
        url = location.ok_or_else(|| Cause::Network.error(format!("{host} answered {status}")))?;
    }
    Err(Cause::Network.error("there are too many redirections".to_owned()))
}
