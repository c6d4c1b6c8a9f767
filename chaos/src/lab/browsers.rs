//! What browsers and agents need of a mesh with [`Topology::browsers`](super::Topology::browsers).

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use mesh_identity::user_token::SigningKey;
use serde_json::{Value, json};

use super::address::{WS_PORT, WSS_PORT};
use super::{AppSite, Mesh, Site};

const TOKEN_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
const VIEW_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the URL of the POP that has this address in `Topology::public`.
pub fn wss_url(address: IpAddr) -> String {
    format!("wss://{address}:{WSS_PORT}")
}

impl Site {
    pub fn wss_url(&self) -> String {
        wss_url(self.sip.ip())
    }

    pub fn ws_url(&self) -> String {
        format!("ws://{}:{WS_PORT}", self.sip.ip())
    }
}

impl AppSite {
    pub fn centre_url(&self) -> String {
        format!("ws://{}/centre/v1", self.centre)
    }

    /// Returns the URL of the example page, without a fragment.
    pub fn page_url(&self) -> String {
        format!("http://{}/centre/", self.centre)
    }
}

impl Mesh {
    /// Returns the certificate files of the POPs' `wss:` listeners.
    pub fn wss_certificates(&self) -> Vec<PathBuf> {
        self.sites.iter().map(|site| self.sip_authority.files(&site.id).cert).collect()
    }

    /// Waits until every running node has all that has been written so far.
    pub async fn settled(&self) -> Result<()> {
        let header = self.client.pops().await?.header.context("a response without a header")?;
        self.in_view(header.revision, VIEW_TIMEOUT).await
    }
}

/// A tenant with a browser trunk at every POP.
#[derive(Debug)]
pub struct Tenant {
    pub name: String,
    /// `NAME-web`.
    pub trunk: String,
    /// The file for `--signing-key`.
    pub key_file: PathBuf,
    key: SigningKey,
}

impl Tenant {
    /// Creates both, and grants the tenant its trunk and `other_trunks`.
    pub async fn create(mesh: &Mesh, name: &str, other_trunks: &[&str]) -> Result<Self> {
        let trunk = format!("{name}-web");
        let key_file = mesh.dir().join(format!("{trunk}.key"));
        let path = key_file.display().to_string();
        let pops: Vec<&str> = mesh.sites.iter().map(|site| site.id.as_str()).collect();
        let flags = ["--browser", "--signing-key", &path, "--pop", &pops.join(",")];
        mesh.meshctl(&[&["phones", "create", &trunk], flags.as_slice()].concat()).await?;
        let trunks = [&[trunk.as_str()], other_trunks].concat().join(",");
        mesh.meshctl(&["tenants", "put", name, "--trunks", &trunks]).await?;
        mesh.settled().await?;
        Self::open(name, key_file)
    }

    /// Describes a tenant that exists.
    pub fn open(name: &str, key_file: PathBuf) -> Result<Self> {
        let key = SigningKey::from_pem(&std::fs::read_to_string(&key_file)?)?;
        Ok(Self { name: name.to_owned(), trunk: format!("{name}-web"), key_file, key })
    }

    /// Stores the tenant's centre from TOML that has everything but `trunk`.
    pub async fn put_centre(&self, mesh: &Mesh, toml: &str) -> Result<()> {
        self.put(mesh, &["centres", "put"], &format!("trunk = {:?}\n{toml}", self.trunk)).await
    }

    pub async fn put_menu(&self, mesh: &Mesh, name: &str, toml: &str) -> Result<()> {
        self.put(mesh, &["menus", "put", name], toml).await
    }

    async fn put(&self, mesh: &Mesh, command: &[&str], toml: &str) -> Result<()> {
        let file = mesh.dir().join(format!("{}-{}.toml", self.name, command.join("-")));
        std::fs::write(&file, toml)?;
        let file = file.display().to_string();
        mesh.meshctl(&[command, &[&file, "--tenant", &self.name]].concat()).await?;
        mesh.settled().await
    }

    /// Signs a token for `user`. `claims` add to `aud`, `sub` and `exp`, or replace them.
    pub fn token(&self, user: &str, claims: &Value) -> Result<String> {
        let expiry = (UNIX_EPOCH.elapsed()? + TOKEN_LIFETIME).as_secs();
        let mut all = claims.as_object().context("claims are an object")?.clone();
        for (name, value) in
            [("aud", json!(self.trunk)), ("sub", json!(user)), ("exp", json!(expiry))]
        {
            all.entry(name).or_insert(value);
        }
        Ok(self.key.sign(&all.into())?)
    }
}
