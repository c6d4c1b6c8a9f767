//! A callback as another node holds it: a line of JSON, and then the samples of a voicemail.
//!
//! It is not encrypted, because it is only in memory and on links.

use anyhow::{Context as _, Result};
use pop_shell::outbox::copies::{Item, Key, make_key};

use super::{Callback, file};

pub(super) fn key(callback: &Callback) -> Key {
    make_key(&[&callback.app, callback.request.url.as_str(), &callback.request.key])
}

pub(super) fn encode(callback: &Callback) -> Result<Item> {
    let Callback { app, tenant, created_unix_ms, voicemail, .. } = callback;
    let request = String::from_utf8(file::encode_request(callback)?)?;
    let mut bytes = serde_json::to_vec(&(tenant, created_unix_ms, voicemail.is_some(), request))?;
    bytes.push(b'\n');
    let samples = voicemail.as_deref().unwrap_or_default();
    bytes.reserve_exact(size_of_val(samples));
    bytes.extend(samples.iter().flat_map(|sample| sample.to_le_bytes()));
    Ok(Item {
        key: key(callback),
        app: app.clone(),
        line: file::describe(callback).to_string().into(),
        callback: bytes.into(),
        ..Item::default()
    })
}

pub(super) fn decode(name: String, item: &Item) -> Result<Callback> {
    let mut parts = item.callback.splitn(2, |byte| *byte == b'\n');
    let (head, samples) = parts.next().zip(parts.next()).context("it is cut off")?;
    let (tenant, created_unix_ms, is_voicemail, request): (_, _, bool, String) =
        serde_json::from_slice(head)?;
    let (request, cookies) = file::decode_request(request.as_bytes())?;
    let samples = samples.as_chunks().0.iter().copied().map(i16::from_le_bytes);
    Ok(Callback {
        name,
        app: item.app.clone(),
        tenant,
        created_unix_ms,
        request,
        cookies,
        voicemail: is_voicemail.then(|| samples.collect()),
        erased: <_>::default(),
    })
}
