//! The files of a callback: `NAME.json`, and `NAME.wav` with the audio of a voicemail.
//!
//! Its URL, parameters and cookies may hold credentials and name a person, so they and the audio are encrypted
//! with a key that lies outside the spool. The app's signing secret is not stored at all.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use app_core::job::{Method, Request};
use app_core::sound::Sound;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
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

pub(super) struct Key(RandomizedNonceKey);

impl Key {
    pub(super) fn read(data_dir: &Path) -> Result<Self> {
        let path = data_dir.join(KEY_FILE);
        let key = RandomizedNonceKey::new(
            &AES_256_GCM,
            &fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?,
        );
        key.map(Self).map_err(|_| anyhow!("{} is damaged: delete it", path.display()))
    }

    pub(super) fn read_or_create(data_dir: &Path) -> Result<Self> {
        let path = data_dir.join(KEY_FILE);
        if !path.try_exists()? {
            let mut bytes = vec![0; AES_256_GCM.key_len()];
            aws_lc_rs::rand::fill(&mut bytes)?;
            mesh_host::files::write(&path, &bytes, 0o600)?;
        }
        Self::read(data_dir)
    }

    fn seal(&self, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = self.0.seal_in_place_append_tag(Aad::empty(), &mut bytes)?;
        let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
        Ok([nonce.as_slice(), &bytes].concat())
    }

    fn open(&self, mut sealed: Vec<u8>) -> Result<Vec<u8>> {
        let (nonce, sealed) =
            sealed.split_first_chunk_mut::<NONCE_LEN>().context("it is cut off")?;
        let opened =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed);
        Ok(opened
            .map_err(|_| anyhow!("it is damaged, or was encrypted with another key"))?
            .to_vec())
    }

    /// Returns a voicemail as a WAV file.
    pub(super) fn read_audio(&self, dir: &Path, name: &str) -> Result<Option<Vec<u8>>> {
        let open = |bytes: Vec<u8>| match bytes.strip_prefix(SEALED) {
            Some(sealed) => self.open(sealed.to_vec()),
            None => Ok(bytes),
        };
        if_found(fs::read(dir.join(format!("{name}.wav"))))?.map(open).transpose()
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
        let Request { url, method, params, key } = &callback.request;
        let is_get = *method == Method::Get;
        let request = serde_json::to_vec(&(url.as_str(), is_get, params, key, &callback.cookies))?;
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
        let opened = self.open(STANDARD.decode(text("request")?)?)?;
        let (url, is_get, params, key, cookies): (String, bool, _, _, _) =
            serde_json::from_slice(&opened)?;
        let method = if is_get { Method::Get } else { Method::Post };
        Ok(Some(Callback {
            name: name.to_owned(),
            app: text("app")?,
            tenant: text("tenant")?,
            created_unix_ms: field("created_unix_ms")?.as_u64().unwrap_or_default(),
            request: Request { url: url.parse()?, method, params, key },
            cookies,
            voicemail,
            erased: <_>::default(),
        }))
    }
}
