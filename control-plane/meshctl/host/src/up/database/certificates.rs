//! The cluster's own CA. The mesh's CA also signs POPs, and Patroni accepts every certificate of the CA that it trusts.
//!
//! The hosts with the mesh's CA key have this one's too. Certificates last as long as their CA, because none of the
//! three programs checks revocations: PostgreSQL refuses a removed host by its address instead.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use mesh_host::service::Account;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use serde::{Deserialize, Serialize};

use super::{CONFIG_DIR, USER, config_file};
use crate::config::{DATABASE_CA, DATABASE_CERT, Host, Layout, Role};

pub(crate) const CA: &str = "ca.pem";
/// The issuers that PostgreSQL trusts. Only it knows desk's, so that desk cannot administer Patroni or etcd.
pub(crate) const CLIENT_CAS: &str = "client-cas.pem";
const CA_KEY: &str = "ca.key";
/// The key and certificate of this host's PostgreSQL, Patroni and etcd.
pub(crate) const HOST: &str = "host.pem";
pub(crate) const HOST_NAME: &str = "database";
const VALIDITY: Duration = Duration::from_hours(10 * 365 * 24);
const BACKDATE: Duration = Duration::from_hours(1);

/// One member's keys and certificates.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Keys {
    ca: String,
    ca_key: Option<String>,
    desk_issuer: String,
    host: String,
    desk: String,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(now.as_secs());
    params.not_before = now - BACKDATE;
    params.not_after = now + VALIDITY;
    params
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn write(layout: &Layout, name: &str, text: &str, mode: u32) -> Result<()> {
    mesh_host::durable::create_dir(CONFIG_DIR.as_ref(), 0o755)?;
    layout.write(None, &config_file(name), text, mode)
}

/// Creates the CA, unless an earlier run has.
pub(crate) fn create_ca(layout: &Layout) -> Result<()> {
    if config_file(CA).exists() && config_file(CA_KEY).exists() {
        return Ok(());
    }
    let key = KeyPair::generate()?;
    let params = ca_params("Voxmesh database authority");
    let _missing = std::fs::remove_file(config_file(CA));
    write(layout, CA_KEY, &key.serialize_pem(), 0o600)?;
    write(layout, CA, &params.self_signed(&key)?.pem(), 0o644)
}

impl Keys {
    pub(crate) fn issue(address: IpAddr, with_ca_key: bool) -> Result<Self> {
        let ca = Layout::read_owned(&config_file(CA))?;
        let ca_key = Layout::read_owned(&config_file(CA_KEY)).context(
            "this host cannot admit another to the database: use the first or second host",
        )?;
        let signing_key = KeyPair::from_pem(&ca_key)?;
        // An issuer is matched by its name, so the two can have one key.
        let desk_issuer = ca_params("Voxmesh database clients").self_signed(&signing_key)?.pem();
        let sign = |issuer: &str, name: &str, addresses: &[IpAddr]| -> Result<String> {
            let issuer = Issuer::from_ca_cert_pem(issuer, &signing_key)?;
            let key = KeyPair::generate()?;
            let mut params = params(name);
            params.subject_alt_names = addresses.iter().copied().map(SanType::IpAddress).collect();
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            let as_server = (!addresses.is_empty()).then_some(ExtendedKeyUsagePurpose::ServerAuth);
            params.extended_key_usages.extend(as_server);
            params.use_authority_key_identifier_extension = true;
            Ok(params.signed_by(&key, &issuer)?.pem() + &key.serialize_pem())
        };
        let addresses = [address, Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let host = sign(&ca, HOST_NAME, &addresses)?;
        let desk = sign(&desk_issuer, "desk", &[])?;
        Ok(Self { ca, ca_key: with_ca_key.then_some(ca_key), desk_issuer, host, desk })
    }

    /// The programs need no restart for new certificates.
    pub(crate) fn install(&self, Host { layout, .. }: &Host) -> Result<()> {
        write(layout, CA, &self.ca, 0o644)?;
        write(layout, CLIENT_CAS, &format!("{}{}", self.ca, self.desk_issuer), 0o644)?;
        self.ca_key.iter().try_for_each(|key| write(layout, CA_KEY, key, 0o600))?;
        let account = Account::find(USER);
        let account = account
            .with_context(|| format!("there is no user {USER}: install the package voxmesh"))?;
        // It appears with its owner, because etcd reads it for each connection.
        let new = format!("{HOST}.part");
        write(layout, &new, &self.host, 0o600)?;
        account.take(&config_file(&new))?;
        std::fs::rename(config_file(&new), config_file(HOST))?;
        mesh_host::durable::sync_name(&config_file(HOST))?;
        let home = layout.home(Role::Desk);
        layout.write(Some(Role::Desk), &home.join(DATABASE_CA), &self.ca, 0o644)?;
        layout.write(Some(Role::Desk), &home.join(DATABASE_CERT), &self.desk, 0o600)?;
        super::services::reload()
    }
}
