//! The files of a callback: `NAME.json`, and `NAME.wav` with the audio of a voicemail.
//!
//! Its URL, parameters and cookies may hold credentials and name a person, so they and the audio are encrypted
//! with the key of `[apps] callback_key`, or else with one in the data directory. The app's signing secret is not
//! stored at all.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use app_core::job::{Method, Request};
use app_core::sound::Sound;
use app_core::webhook::CookieJar;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesh_host::files;
use serde_json::{Value, json};

use super::Callback;

/// The bound of the pending files, and again of the undelivered ones.
pub(super) const BYTES_MAX: u64 = 1 << 30;
pub(super) const BLOCK_BYTES: u64 = 4 << 10;
/// Begins encrypted audio. 0.3.0 has left plain WAV files.
const SEALED: &[u8] = b"voxmesh sealed voicemail 1\n";
/// The audio comes first, because a description without it counts as delivered.
const EXTENSIONS: [&str; 3] = ["wav", "json", "new"];
const KEY_FILE: &str = "callbacks.key";

pub(super) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the stems of the spool's own files.
pub(super) fn list_names(dir: &Path) -> io::Result<BTreeSet<String>> {
    let name_of = |entry: fs::DirEntry| {
        let file = entry.file_name().into_string().ok()?;
        let (name, extension) = file.split_once('.')?;
        let is_own = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
        (is_own && EXTENSIONS.contains(&extension)).then(|| name.to_owned())
    };
    Ok(if_found(fs::read_dir(dir))?.into_iter().flatten().flatten().filter_map(name_of).collect())
}

pub(super) fn has_plain_audio(dir: &Path, name: &str) -> bool {
    fs::read(dir.join(format!("{name}.wav"))).is_ok_and(|bytes| !bytes.starts_with(SEALED))
}

pub(super) fn remove(dir: &Path, name: &str) -> io::Result<()> {
    EXTENSIONS.into_iter().try_for_each(|extension| {
        if_found(fs::remove_file(dir.join(format!("{name}.{extension}")))).map(drop)
    })
}

/// Returns whose callback it is, with the fields of a CDR.
pub(super) fn describe(callback: &Callback) -> Value {
    let find = |wanted: &str| {
        let found = callback.request.params.iter().find(|(name, _)| name == wanted);
        found.map(|(_, value)| value)
    };
    json!({
        "app": callback.app,
        "tenant": callback.tenant,
        "created_unix_ms": callback.created_unix_ms,
        "call_sid": find("CallSid"),
        "from": find("From"),
        "to": find("To"),
    })
}

pub(super) fn encode_request(callback: &Callback) -> Result<Vec<u8>> {
    let Request { url, method, params, key } = &callback.request;
    let is_get = *method == Method::Get;
    Ok(serde_json::to_vec(&(url.as_str(), is_get, params, key, &callback.cookies))?)
}

pub(super) fn decode_request(json: &[u8]) -> Result<(Request, CookieJar)> {
    let (url, is_get, params, key, cookies): (String, bool, _, _, _) =
        serde_json::from_slice(json)?;
    let method = if is_get { Method::Get } else { Method::Post };
    Ok((Request { url: url.parse()?, method, params, key }, cookies))
}

pub(super) struct KeyFiles {
    pub(super) current: PathBuf,
    /// The key in the data directory, if another is configured.
    pub(super) former: Option<PathBuf>,
}

impl KeyFiles {
    pub(super) fn new(data_dir: &Path, configured: Option<&Path>) -> Self {
        let default = data_dir.join(KEY_FILE);
        // A link may make both one file, which must not be deleted as the former key.
        let is_default = |file: &&Path| {
            file.canonicalize().is_ok_and(|file| default.canonicalize().is_ok_and(|it| it == file))
        };
        match configured.filter(|file| !is_default(file)) {
            Some(file) => Self { current: file.to_owned(), former: Some(default) },
            None => Self { current: default, former: None },
        }
    }
}

pub(super) struct Key {
    current: RandomizedNonceKey,
    former: Option<RandomizedNonceKey>,
}

fn read_key(path: &Path) -> Result<RandomizedNonceKey> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let key = RandomizedNonceKey::new(&AES_256_GCM, &bytes);
    key.map_err(|_| anyhow!("{} is damaged: delete it", path.display()))
}

impl Key {
    pub(super) fn read(paths: &KeyFiles) -> Result<Self> {
        let former = paths.former.as_deref().filter(|file| file.exists());
        // The node may not have run since its key was configured.
        let current = former.filter(|_| !paths.current.exists()).unwrap_or(&paths.current);
        Ok(Self { current: read_key(current)?, former: former.map(read_key).transpose()? })
    }

    pub(super) fn read_or_create(paths: &KeyFiles) -> Result<Self> {
        let path = &paths.current;
        if !path.try_exists()? {
            let mut bytes = vec![0; AES_256_GCM.key_len()];
            aws_lc_rs::rand::fill(&mut bytes)?;
            files::write(path, &bytes, 0o600)
                .with_context(|| format!("cannot create {}", path.display()))?;
        }
        Self::read(paths)
    }

    fn seal(&self, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = self.current.seal_in_place_append_tag(Aad::empty(), &mut bytes)?;
        let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
        Ok([nonce.as_slice(), &bytes].concat())
    }

    fn open(&self, sealed: &[u8]) -> Result<Vec<u8>> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>().context("it is cut off")?;
        let open = |key: &RandomizedNonceKey| {
            let mut bytes = sealed.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let length = key.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?.len();
            bytes.truncate(length);
            Some(bytes)
        };
        let opened = std::iter::once(&self.current).chain(&self.former).find_map(open);
        opened.context("it is damaged, or was encrypted with another key")
    }

    fn open_audio(&self, bytes: Vec<u8>) -> Result<Vec<u8>> {
        match bytes.strip_prefix(SEALED) {
            Some(sealed) => self.open(sealed),
            None => Ok(bytes),
        }
    }

    /// Encrypts the files of a callback with the current key. What no key opens stays as it is.
    pub(super) fn reseal(&self, dir: &Path, name: &str) -> Result<()> {
        let path = dir.join(format!("{name}.wav"));
        if let Some(Ok(wav)) = if_found(fs::read(&path))?.map(|bytes| self.open_audio(bytes)) {
            // Retention goes by this time.
            let modified = path.metadata()?.modified()?;
            files::write(&path, &self.seal_audio(wav)?, 0o600)?;
            fs::File::open(&path)?.set_modified(modified)?;
        }
        let path = path.with_extension("json");
        let reseal = |bytes: Vec<u8>| {
            let mut file: Value = serde_json::from_slice(&bytes).ok()?;
            let request = file.get_mut("request")?;
            let opened = self.open(&STANDARD.decode(request.as_str()?).ok()?).ok()?;
            *request = STANDARD.encode(self.seal(opened).ok()?).into();
            Some(file.to_string())
        };
        if let Some(json) = if_found(fs::read(&path))?.and_then(reseal) {
            files::write(&path, json.as_bytes(), 0o600)?;
        }
        Ok(())
    }

    /// Returns a voicemail as a WAV file.
    pub(super) fn read_audio(&self, dir: &Path, name: &str) -> Result<Option<Vec<u8>>> {
        let bytes = if_found(fs::read(dir.join(format!("{name}.wav"))))?;
        bytes.map(|bytes| self.open_audio(bytes)).transpose()
    }

    pub(super) fn seal_audio(&self, wav: Vec<u8>) -> Result<Vec<u8>> {
        Ok([SEALED, &self.seal(wav)?].concat())
    }

    /// Works as [`describe`] does. A file of 0.3.0 needs no key for that.
    pub(super) fn describe(&self, file: &[u8]) -> Result<Value> {
        let mut plain: Value = serde_json::from_slice(file)?;
        if let Some(fields) = plain.as_object_mut().filter(|fields| fields.contains_key("from")) {
            fields.retain(|name, _| name != "request" && name != "voicemail");
            return Ok(plain);
        }
        let callback = self.decode("", file, Some(Vec::new().into()))?;
        callback.as_ref().map(describe).context("it is empty")
    }

    pub(super) fn encode(&self, callback: &Callback) -> Result<Vec<u8>> {
        let request = encode_request(callback)?;
        Ok(serde_json::to_vec(&json!({
            "app": callback.app,
            "tenant": callback.tenant,
            "created_unix_ms": callback.created_unix_ms,
            "voicemail": callback.voicemail.is_some(),
            "request": STANDARD.encode(self.seal(request)?),
        }))?)
    }

    /// Returns `None` for a voicemail without its audio, which is deleted first after delivery.
    pub(super) fn decode(
        &self,
        name: &str,
        file: &[u8],
        voicemail: Option<Sound>,
    ) -> Result<Option<Callback>> {
        let file: Value = serde_json::from_slice(file)?;
        let field = |name: &str| file.get(name).with_context(|| format!("{name} is missing"));
        let text = |name| anyhow::Ok(field(name)?.as_str().unwrap_or_default().to_owned());
        if *field("voicemail")? == true && voicemail.is_none() {
            return Ok(None);
        }
        let opened = self.open(&STANDARD.decode(text("request")?)?)?;
        let (request, cookies) = decode_request(&opened)?;
        Ok(Some(Callback {
            name: name.to_owned(),
            app: text("app")?,
            tenant: text("tenant")?,
            created_unix_ms: field("created_unix_ms")?.as_u64().unwrap_or_default(),
            request,
            cookies,
            voicemail,
            erased: <_>::default(),
        }))
    }
}
