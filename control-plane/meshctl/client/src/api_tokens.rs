//! Tokens for the HTTP API.

use anyhow::Result;
use control_plane::clock::wall_ms;
use proto::control::api_tokens_client::ApiTokensClient;
use proto::control::{
    ApiToken, ApiTokenKind, CreateApiTokenRequest, ListApiTokensRequest, ReadConsistency,
    ReadOptions, RevokeApiTokenRequest, WriteOptions, WriteResponse,
};
use sha2::{Digest as _, Sha256};

use crate::mesh::{LIST_BYTES_MAX, Mesh};
use crate::tokens::make_secret;

/// A new token. Only its hash is sent to the control plane.
pub struct Secret {
    pub text: String,
    pub sha256: Vec<u8>,
}

impl Secret {
    pub fn new() -> Result<Self> {
        let text = format!("vxa1-{}", make_secret()?);
        Ok(Self { sha256: Sha256::digest(&text).to_vec(), text })
    }
}

/// Stores a token with a new secret, and returns the secret and the stored token.
pub async fn issue(
    token: ApiToken,
    ttl_ms: u64,
    options: Option<WriteOptions>,
    mesh: &Mesh,
) -> Result<(String, ApiToken)> {
    let Secret { text, sha256 } = Secret::new()?;
    let token = Some(ApiToken { secret_sha256: sha256, ..token });
    let request = CreateApiTokenRequest { options, token, ttl_ms };
    let ask = async |channel, request| ApiTokensClient::new(channel).create(request).await;
    Ok((text, mesh.call(request, ask).await?.token.unwrap_or_default()))
}

/// Returns the tokens that have not expired.
pub async fn fetch(read: Option<ReadOptions>, mesh: &Mesh) -> Result<Vec<ApiToken>> {
    let ask = async |channel, request| {
        ApiTokensClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    Ok(mesh.call(ListApiTokensRequest { read }, ask).await?.tokens)
}

pub struct Lifetime {
    pub token_id: String,
    pub principal: String,
    pub left_seconds: u64,
    pub total_seconds: u64,
}

/// Returns the lifetimes of programs' tokens, or none if the caller may not list them.
pub async fn lifetimes(mesh: &Mesh) -> Vec<Lifetime> {
    let local = ReadOptions { consistency: ReadConsistency::Local.into(), ..<_>::default() };
    let tokens = fetch(Some(local), mesh).await.unwrap_or_default().into_iter();
    let lifetime = |token: ApiToken| Lifetime {
        left_seconds: token.expires_ms.saturating_sub(wall_ms()) / 1_000,
        total_seconds: token.expires_ms.saturating_sub(token.created_ms) / 1_000,
        token_id: token.token_id,
        principal: token.principal,
    };
    tokens.filter(|token| token.kind() == ApiTokenKind::Program).map(lifetime).collect()
}

pub async fn revoke(id: &str, options: Option<WriteOptions>, mesh: &Mesh) -> Result<WriteResponse> {
    let ask = async |channel, request| ApiTokensClient::new(channel).revoke(request).await;
    mesh.call(RevokeApiTokenRequest { options, token_id: id.into() }, ask).await
}
