//! The certificate for browsers and carriers: copied for the proxy and the POPs, self-signed, or ordered by the proxy.

use futures_util::future::join_all;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use control_plane::pki::{self, LEAF_DAYS};
use jiff::Timestamp;
use mesh_web::tls::Tls;
use meshctl_client::text;
use meshctl_proxy::admin::{CertificateState, fetch_status};
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

use super::Run;
use crate::config::{Certificate, Host, Layout, Port, Role};

const ORDER_TIMEOUT: Duration = Duration::from_secs(120);
const SELF_SIGNED_RENEWAL_AGE: Duration = Duration::from_secs(LEAF_DAYS as u64 * 86_400 / 3 * 2);

impl Run<'_> {
    pub(super) fn check_certificate_files(&self) -> Result<()> {
        match &self.host.settings.certificate {
            Certificate::Files { cert, key } => check_pair(cert, key, &self.host.web_names()),
            Certificate::Acme { ca: Some(ca), .. } if !self.host.acme_ca().exists() => {
                text::read(ca).map(drop).context("--acme-ca")
            }
            _ => Ok(()),
        }
    }

    /// The proxy and the POPs notice a new file by themselves.
    pub(super) fn install_certificate(&self) -> Result<()> {
        self.install_for_proxy()?;
        if self.host.settings.has_sip_tls() { self.install_for_pops() } else { Ok(()) }
    }

    fn install_for_pops(&self) -> Result<()> {
        let Host { layout, settings } = &self.host;
        let file = layout.sip_certificate();
        let dir = file.parent().unwrap_or(&file);
        if layout.is_system() {
            // Set-group-ID gives the proxy's files the POPs' group.
            let flags = ["-d", "-m", "2750", "-o", Role::Proxy.user(), "-g", Role::Pop.user()];
            super::output(Command::new("install").args(flags).arg(dir))?;
        } else {
            mesh_host::durable::create_dir(dir, 0o700)
                .with_context(|| format!("{} cannot be created", dir.display()))?;
        }
        let pem = match self.host.web_certificate() {
            Some(own) => Layout::read_owned(&own)?,
            None if file.exists() => return Ok(()),
            // A POP must start before the CA has answered. The proxy then replaces this.
            None => pki::self_signed(&settings.own_name())?,
        };
        layout.write(None, &file, &pem, 0o640)
    }

    fn install_for_proxy(&self) -> Result<()> {
        let host = &self.host;
        let file = host.web_certificate().unwrap_or_else(|| host.acme_ca());
        let age = file.metadata().and_then(|found| found.modified()).ok().map(|at| at.elapsed());
        let is_fresh = age.is_some_and(|age| age.unwrap_or_default() < SELF_SIGNED_RENEWAL_AGE);
        let pem = match &host.settings.certificate {
            Certificate::Files { cert, key } => {
                self.check_certificate_files()?;
                // In one file, the proxy never sees a new certificate with the old key.
                let key = (cert != key).then(|| text::read(key)).transpose()?;
                format!("{}\n{}", text::read(cert)?, key.unwrap_or_default())
            }
            Certificate::SelfSigned if !is_fresh => pki::self_signed(&host.settings.name())?,
            Certificate::Acme { ca: Some(ca), .. } if ca.exists() => text::read(ca)?,
            _ => return host.layout.give(Some(Role::Proxy), &file),
        };
        host.layout.write(Some(Role::Proxy), &file, &pem, 0o600)
    }

    /// Returns nothing while the order is pending. A certificate whose renewal fails is the doctor's to report.
    async fn order(&self, name: &str) -> Option<Result<(), String>> {
        let status = fetch_status(self.host.listen(Port::ProxyAdmin)).await.ok()?;
        let own = status.certificates.into_iter().find(|it| it.name == name)?;
        let end = own.not_after.and_then(|time| time.parse::<Timestamp>().ok());
        if end.is_some_and(|end| end > Timestamp::now()) {
            return Some(Ok(()));
        }
        (own.state == CertificateState::Failed).then(|| Err(own.error.unwrap_or_default()))
    }

    /// Whether the running proxy has no certificate, and waits before its next attempt.
    pub(super) async fn has_failed_order(&self) -> bool {
        let names = self.host.web_names();
        self.host.settings.certificate.is_acme()
            && join_all(names.iter().map(|name| self.order(name)))
                .await
                .iter()
                .flatten()
                .any(Result::is_err)
    }

    pub(crate) async fn wait_for_certificates(&self) -> Result<()> {
        for name in self.host.web_names() {
            self.wait_for_certificate(&name).await?;
        }
        Ok(())
    }

    pub(crate) async fn wait_for_certificate(&self, name: &str) -> Result<()> {
        if !self.host.settings.certificate.is_acme() {
            return Ok(());
        }
        let began = Instant::now();
        let mut announcement = Some(format!("waiting for the certificate of {name}"));
        let reason = loop {
            match self.order(name).await {
                Some(Ok(())) => return Ok(()),
                Some(Err(reason)) => break reason,
                None if began.elapsed() > ORDER_TIMEOUT => break "the CA has not answered".into(),
                None => announcement.take().iter().for_each(|text| self.printer.hint(text)),
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        };
        bail!(
            "{name} has no certificate: {reason}\nThe name must point to this host, and the firewall \
             must admit TCP 80 from anywhere. Then run `meshctl up` again, which repeats the order; \
             everything else is running"
        )
    }
}

fn check_pair(cert: &Path, key: &Path, names: &[String]) -> Result<()> {
    let pair = Tls { cert: cert.into(), key: key.into() }.read_as("--cert", "--key")?;
    let leaf = ParsedCertificate::try_from(pair.end_entity_cert()?)?;
    for name in names {
        ensure!(
            rustls::client::verify_server_name(&leaf, &ServerName::try_from(name.as_str())?)
                .is_ok(),
            "--cert {} is not for {name}: give one that is, or correct --name",
            cert.display()
        );
    }
    Ok(())
}
