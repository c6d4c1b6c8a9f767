//! Kamailio, with one of the configurations in `tests/peers/kamailio`.

use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::lab::SIP_PORT;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;

use super::config::Values;

const PROGRAM: &str = "/usr/sbin/kamailio";

/// A proxy that runs.
#[derive(Debug)]
pub struct Kamailio(Process);

impl Kamailio {
    /// Starts it with `ROLE.cfg`, and waits until it answers.
    pub async fn start(dir: &Path, role: &str, address: IpAddr, values: Values) -> Result<Self> {
        ensure!(Path::new(PROGRAM).exists(), "apt-get install kamailio kamailio-tls-modules");
        let dir = dir.join("kamailio");
        values.with("address", address).write("kamailio", &dir)?;
        let args = format!("-DD -E -m 512 -w . -Y . -f {role}.cfg");
        let args = args.split(' ').map(str::to_owned).collect();
        let mut proxy = Self(start_in(&dir, "kamailio", PROGRAM, args)?);
        let socket = UdpSocket::bind((address, 0))?;
        socket.set_nonblocking(true)?;
        let us = socket.local_addr()?;
        let options = format!(
            "OPTIONS sip:{address} SIP/2.0\r\nVia: SIP/2.0/UDP {us};branch=z9hG4bK-ready\r\n\
             From: <sip:{us}>;tag=1\r\nTo: <sip:{address}>\r\nCall-ID: ready\r\n\
             CSeq: 1 OPTIONS\r\nMax-Forwards: 70\r\nContent-Length: 0\r\n\r\n"
        );
        eventually("Kamailio answers", Duration::from_secs(60), async || {
            proxy.0.check()?;
            socket.send_to(options.as_bytes(), (address, SIP_PORT))?;
            Ok(socket.recv(&mut [0; 1]).ok())
        })
        .await?;
        Ok(proxy)
    }

    /// Where its output goes.
    pub fn log(&self) -> &Path {
        self.0.log()
    }

    /// The main process and its workers.
    pub fn pids(&self) -> Result<Vec<u32>> {
        let main = self.0.pid();
        let listed = std::process::Command::new("pgrep").arg(format!("-P{main}")).output()?;
        let workers = String::from_utf8(listed.stdout)?;
        Ok(workers.lines().map(str::parse).chain([Ok(main)]).collect::<Result<_, _>>()?)
    }
}

impl Drop for Kamailio {
    fn drop(&mut self) {
        // Its workers would outlive a kill -9.
        self.0.stop(Duration::from_secs(10));
    }
}
