//! Mutual TLS between the hosts.

use anyhow::{Result, ensure};

use super::site::{REPLICATE, Site};
use super::writer::Writer;
use crate::up::hosts::until;

const OWN: &str = "/etc/voxmesh/database/host.pem";
const PORTS: [&str; 3] = ["7002 -starttls postgres", "7003", "7004"];

/// With TLS 1.3, a refusal arrives after the handshake.
fn connect(server: u8, port: &str, certificate: &str) -> String {
    format!("sleep 1 | openssl s_client -connect 203.0.113.{server}:{port} -cert {certificate}")
}

pub(super) fn each_port_refuses_a_pop(site: &Site) -> Result<()> {
    for port in PORTS {
        site.cloud.on(2, &connect(1, port, OWN))?;
        let printed = site.cloud.refused(2, &connect(1, port, "/var/lib/voxmesh/pop/iad1.pem"))?;
        ensure!(printed.contains("CONNECTED"), "{printed}");
    }
    Ok(())
}

pub(super) async fn renewal_causes_no_failover(site: &mut Site) -> Result<()> {
    let read_serial = format!("openssl x509 -noout -serial -in {OWN}");
    let old = [1, 2, 3].map(|server| site.cloud.on(server, &read_serial));
    let before = site.status()?;
    let writer = Writer::start(&site.api, "renewal").await?;
    site.cloud.on(1, REPLICATE)?;
    for (server, old) in (1..).zip(old) {
        let new = site.cloud.on(server, &read_serial)?;
        ensure!(new != old?, "server {server} has its old certificate");
        for port in PORTS {
            let served = format!("{} | openssl x509 -noout -serial", connect(server, port, OWN));
            until(|| site.cloud.on(server % 3 + 1, &format!("{served} | grep {new}"))).await?;
        }
    }
    let pause = writer.finish(&mut site.api)?;
    println!("measured: the longest pause during a renewal: {pause:.1?}");
    site.check_no_promotion(&before).await
}
