//! Files that never change while the gateway runs: the console's bundle and the OpenAPI document.

use std::io::Write as _;

use anyhow::Result;
use axum::Router;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

macro_rules! bundled {
    ($name:literal, $content_type:literal) => {
        route(
            $content_type,
            Bytes::from_static(include_bytes!(concat!("../../../console/dist/", $name))),
        )
    };
}

pub(super) fn page() -> Result<MethodRouter> {
    bundled!("index.html", "text/html; charset=utf-8")
}

pub(super) fn routes() -> Result<Router> {
    Ok(Router::new()
        .route("/console.js", bundled!("console.js", "text/javascript; charset=utf-8")?)
        .route("/console.css", bundled!("console.css", "text/css; charset=utf-8")?)
        .route("/world.svg", bundled!("world.svg", "image/svg+xml")?))
}

pub(super) fn route(content_type: &'static str, content: Bytes) -> Result<MethodRouter> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(&content)?;
    // Weak, because both encodings have it.
    let etag = format!("W/\"{}\"", control_core::object::etag(&content));
    let asset = Asset { content_type, gzipped: gzip.finish()?.into(), content, etag };
    Ok(get(async move |headers: HeaderMap| asset.respond(&headers)))
}

#[derive(Clone)]
struct Asset {
    content_type: &'static str,
    content: Bytes,
    gzipped: Bytes,
    etag: String,
}

impl Asset {
    fn respond(&self, request: &HeaderMap) -> Response {
        let lists = |name, item: &str| {
            let list = request.get(name).and_then(|value| value.to_str().ok());
            list.unwrap_or_default().split(',').any(|one| one.trim() == item)
        };
        let headers = [
            (CACHE_CONTROL, "no-cache"),
            (CONTENT_TYPE, self.content_type),
            (ETAG, self.etag.as_str()),
            (VARY, "Accept-Encoding"),
        ];
        if lists(IF_NONE_MATCH, &self.etag) {
            (StatusCode::NOT_MODIFIED, headers).into_response()
        } else if lists(ACCEPT_ENCODING, "gzip") {
            (headers, [(CONTENT_ENCODING, "gzip")], self.gzipped.clone()).into_response()
        } else {
            (headers, self.content.clone()).into_response()
        }
    }
}
