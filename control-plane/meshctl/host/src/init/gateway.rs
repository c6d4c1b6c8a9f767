//! The host file of a team's gateway, `meshctl serve`.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use control_plane::config::CA_DAYS;
use control_plane::pki;
use proto::identity::{Identity, Kind};
use url::Url;

use super::Plan;
use crate::setup::{Gateway, HostFile};

pub(super) const NAME: &str = "gateway";

pub(super) fn url(text: &str) -> Result<Url> {
    let is_origin = |url: &Url| url.as_str() == url.origin().ascii_serialization() + "/";
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https" && is_origin(url));
    url.context("expected https://HOST or https://HOST:PORT, without a path")
}

impl Plan {
    pub(super) fn write_gateway(&self, url: &Url) -> Result<PathBuf> {
        let region = &self.members.first().context("there is no control node")?.region;
        let identity = Identity::new(&self.mesh, region, Kind::Service, "console")?;
        let endpoints: Vec<_> = self.members.iter().map(|member| &member.address).collect();
        let config = format!(
            "# First configuration of `meshctl serve`. Paths are relative to this file.\n\
             listen = \"0.0.0.0:8443\"\nurl = {:?}\n\n\
             # Self-signed: replace it with a certificate that browsers trust. Behind a proxy that\n\
             # ends TLS, replace this table with: behind_proxy = true\n\
             [tls]\ncert = \"web.pem\"\nkey = \"web.pem\"\n\n\
             [control]\nendpoints = {endpoints:?}\nca = \"ca.pem\"\ncert = \"console.pem\"\n",
            url.origin().ascii_serialization()
        );
        let gateway = Some(Gateway {
            config,
            pem: pki::issue_text(&self.out, &identity, CA_DAYS)?,
            web_pem: pki::self_signed(url.host_str().unwrap_or_default().trim_matches(['[', ']']))?,
        });
        let address = Ipv4Addr::UNSPECIFIED.into();
        self.write_file(
            NAME,
            &HostFile { address, ca: self.ca.clone(), nodes: Vec::new(), gateway },
        )
    }
}
