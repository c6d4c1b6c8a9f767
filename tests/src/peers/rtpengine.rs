//! rtpengine in user space.

use std::net::{IpAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;

const PROGRAM: &str = "/usr/bin/rtpengine";
/// The port of its NG protocol.
pub const CONTROL_PORT: u16 = 2_223;

/// Starts it with one thread, and waits until it answers.
pub async fn start(dir: &Path, address: IpAddr, ports: RangeInclusive<u16>) -> Result<Process> {
    ensure!(Path::new(PROGRAM).exists(), "apt-get install rtpengine-daemon");
    let (first, last) = ports.into_inner();
    let args = format!(
        "--config-file=none --table=-1 -f -E -L 3 --interface={address} \
         --listen-ng={address}:{CONTROL_PORT} --port-min={first} --port-max={last} --num-threads=1 \
         --timeout=3600 --silent-timeout=3600 --delete-delay=0"
    );
    let args = args.split_whitespace().map(str::to_owned).collect();
    let mut process = start_in(dir, "rtpengine", PROGRAM, args)?;
    let socket = UdpSocket::bind((address, 0))?;
    socket.set_nonblocking(true)?;
    eventually("rtpengine answers", Duration::from_secs(30), async || {
        process.check()?;
        socket.send_to(b"ready d7:command4:pinge", (address, CONTROL_PORT))?;
        Ok(socket.recv(&mut [0; 1]).ok())
    })
    .await?;
    Ok(process)
}
