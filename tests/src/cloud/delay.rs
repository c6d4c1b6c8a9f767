//! Latency between the servers. The kernel may lack netem, so their packets wait behind a TUN device.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tun_rs::{DeviceBuilder, Layer};

use super::Cloud;

const MTU: usize = 1_500;
const QUEUED_PACKETS_MAX: usize = 50_000;
/// Connection tracking, and with it the NAT, sees a packet only when it returns from the device.
const DETOUR: &str = "
ip link set delay txqueuelen 10000 up
sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.delay.rp_filter=0
ip route add default dev delay table 100
ip rule add iif lan to 203.0.113.0/24 lookup 100
nft 'add rule ip cloud outgoing iifname lan ip daddr 203.0.113.0/24 notrack'";

impl Cloud {
    /// Delays the packets between servers until the process ends. The test still reaches each without delay.
    pub fn set_round_trip(&self, round_trip: Duration) -> Result<()> {
        let device = DeviceBuilder::new().name("delay").layer(Layer::L3).inherit_enable_state();
        let input = Arc::new(device.build_sync().context("no TUN device (/dev/net/tun)")?);
        let output = input.clone();
        self.run(DETOUR)?;
        let (queue, queued) = sync_channel(QUEUED_PACKETS_MAX);
        std::thread::spawn(move || {
            let mut buffer = [0; MTU];
            while let Some(packet) = input.recv(&mut buffer).ok().and_then(|end| buffer.get(..end))
            {
                let _dropped = queue.try_send((Instant::now() + round_trip / 2, packet.to_vec()));
            }
        });
        std::thread::spawn(move || {
            for (due, packet) in queued {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                let _dropped = output.send(&packet);
            }
        });
        Ok(())
    }
}
