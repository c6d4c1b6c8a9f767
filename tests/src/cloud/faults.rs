//! Power failures, and faults of the network between the servers.

use anyhow::{Context as _, Result};

use super::Cloud;
use crate::container::Container;

impl Cloud {
    /// Cuts a server's power and keeps its disk. Nobody gets a FIN, an RST or an ICMP error.
    pub fn power_off(&mut self, server: u8) -> Result<()> {
        // Without this neighbour, failing ARP would report the host as unreachable.
        self.run(&format!(
            "nft 'add element ip cloud powered_off {{ 10.0.{server}.5 }}'
             ip neighbour replace 10.0.{server}.5 dev lan lladdr 02:00:00:00:00:02 nud permanent"
        ))?;
        let container = self.servers.remove(&server).context("the server is not running")?;
        self.disks.insert(server, container.power_off());
        Ok(())
    }

    pub fn power_on(&mut self, server: u8) -> Result<()> {
        let disk = self.disks.remove(&server).context("the server is not powered off")?;
        let address = format!("10.0.{server}.5");
        self.run(&format!("rm {address}.pid"))?;
        self.servers.insert(server, Container::boot_from(disk, &address, self.dir())?);
        self.connect(server)
    }

    /// Connects a server that has just booted.
    pub(super) fn connect(&self, server: u8) -> Result<()> {
        let element = format!("element ip cloud powered_off {{ 10.0.{server}.5 }}");
        self.run(&format!(
            "nft 'add {element}; delete {element}'; ip neighbour flush to 10.0.{server}.5 nud all
             ./ssh 10.0.{server}.5 ip route add default via 10.0.{server}.1"
        ))
        .map(drop)
    }

    /// Cuts a server off from the other servers, but not from the internet.
    pub fn isolate(&self, server: u8) -> Result<()> {
        self.drop_packets(&format!("ip saddr 10.0.{server}.5"))?;
        self.drop_packets(&format!("ip daddr 203.0.113.{server}"))
    }

    /// Drops a share of the packets between servers, in each direction.
    pub fn lose_packets(&self, percent: u8) -> Result<()> {
        self.drop_packets(&format!("numgen random mod 100 < {percent}"))
    }

    /// Ends isolation and packet loss.
    pub fn heal(&self) -> Result<()> {
        self.run("nft flush chain ip cloud faults").map(drop)
    }

    /// Drops the packets between servers that match an expression of nftables, until [`Self::heal`].
    pub fn drop_packets(&self, expression: &str) -> Result<()> {
        self.run(&format!("nft 'add rule ip cloud faults {expression} drop'")).map(drop)
    }
}
