//! The addresses of a POP of the lab.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};

use super::{PHONE_PORT, PHONE_TLS_PORT, SIP_TLS_PORT, admin};

/// A POP's addresses.
#[derive(Debug, Clone)]
pub struct Site {
    /// POP id.
    pub id: String,
    pub region: String,
    /// Where it takes SIP, over UDP and TCP.
    pub sip: SocketAddr,
    /// Where it takes overlay connections itself, behind the WAN.
    pub overlay: SocketAddr,
    /// Its metrics, health and status.
    pub admin: SocketAddr,
    /// Address of the carrier beside it: trunk `carrier-ID` points there and accepts calls from it.
    pub carrier: IpAddr,
    /// The one-way delay between that carrier and the POPs of other regions.
    pub delays: BTreeMap<IpAddr, Duration>,
}

impl Site {
    /// Where phones register by UDP and TCP, with [`Topology::phones`](super::Topology::phones).
    pub const fn phones(&self) -> SocketAddr {
        SocketAddr::new(self.sip.ip(), PHONE_PORT)
    }

    /// The same for TLS.
    pub const fn phones_tls(&self) -> SocketAddr {
        SocketAddr::new(self.sip.ip(), PHONE_TLS_PORT)
    }

    /// Waits until at least so many devices are registered at this POP.
    pub async fn wait_for_phones(&self, count: usize, timeout: Duration) -> Result<()> {
        let what = format!("{count} phones are registered at {}", self.id);
        let mut found = 0;
        let waited = crate::wait::eventually(&what, timeout, async || {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let page = admin::get(self.admin, "/metrics").await.unwrap_or_default();
            let series = page.lines().filter(|line| line.starts_with("pop_phones_registered"));
            found = series
                .filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok())
                .sum::<usize>();
            Ok((found >= count).then_some(()))
        });
        waited.await.with_context(|| format!("only {found} are registered"))
    }

    /// Waits until `/standing` gives this state, such as `serving` or `standby`.
    pub async fn wait_for_standing(&self, standing: &str, timeout: Duration) -> Result<()> {
        crate::wait::eventually(&format!("{} is {standing}", self.id), timeout, async || {
            let page = admin::get(self.admin, "/standing").await.unwrap_or_default();
            let page: serde_json::Value = serde_json::from_str(&page).unwrap_or_default();
            Ok(page.get("standing").filter(|it| *it == standing).map(drop))
        })
        .await
    }

    /// Another address in the network of its carrier.
    pub fn beside_carrier(&self, host: u8) -> IpAddr {
        match self.carrier {
            IpAddr::V4(ip) => {
                let [a, b, c, _] = ip.octets();
                IpAddr::from([a, b, c, host])
            }
            IpAddr::V6(_) => self.carrier,
        }
    }

    /// Where it takes SIP over TLS, if the topology has that.
    pub const fn sip_tls(&self) -> SocketAddr {
        SocketAddr::new(self.sip.ip(), SIP_TLS_PORT)
    }
}
