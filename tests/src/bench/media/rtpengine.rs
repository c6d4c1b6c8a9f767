//! The peer: rtpengine in user space, steered over its NG protocol (bencode over UDP).

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chaos::process::Process;

use super::super::sip;
use super::cpu;
use super::generator::{Sockets, Target};
use super::pop::{KEY, keys};
use crate::peers::rtpengine::{self, CONTROL_PORT};

const TIMEOUT: Duration = Duration::from_secs(2);

/// A running rtpengine.
pub(in crate::bench) struct Rtpengine {
    process: Process,
    socket: UdpSocket,
    cookies: usize,
}

impl Rtpengine {
    pub(in crate::bench) async fn start(dir: &Path) -> Result<Self> {
        Self::start_at(dir, super::PEER.into()).await
    }

    pub(super) async fn start_at(dir: &Path, address: IpAddr) -> Result<Self> {
        let process = rtpengine::start(dir, address, 2_400..=25_900).await?;
        let socket = UdpSocket::bind((address, 0))?;
        socket.connect((address, CONTROL_PORT))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        cpu::isolate(process.pid());
        Ok(Self { process, socket, cookies: 0 })
    }

    pub(in crate::bench) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Offer and answer of one call.
    pub(super) fn call(&mut self, sockets: &Sockets, call: usize, srtp: bool) -> Result<Target> {
        let (caller, callee) = sockets.addresses(call)?;
        let offered = self.offer(call, &sdp(caller, srtp.then_some(KEY)), "RTP/AVP")?;
        let answered = self.answer(call, &sdp(callee, None))?;
        let srtp = if srtp {
            Some(keys(&sip::key(&answered).context("rtpengine gave no key")?)?)
        } else {
            None
        };
        Ok(Target { caller: media(&answered)?, callee: media(&offered)?, srtp })
    }

    /// One call through this and `next`, with SRTP between the two.
    pub(super) fn call_through(
        &mut self,
        next: &mut Self,
        sockets: &Sockets,
        call: usize,
    ) -> Result<Target> {
        let (caller, callee) = sockets.addresses(call)?;
        let between = self.offer(call, &sdp(caller, None), "RTP/SAVP")?;
        let offered = next.offer(call, sdp_of(&between)?, "RTP/AVP")?;
        let between = next.answer(call, &sdp(callee, None))?;
        ensure!(between.contains("a=crypto"), "no SRTP between the two: {between}");
        let answered = self.answer(call, sdp_of(&between)?)?;
        Ok(Target { caller: media(&answered)?, callee: media(&offered)?, srtp: None })
    }

    fn offer(&mut self, call: usize, sdp: &str, protocol: &str) -> Result<String> {
        self.command(&[
            ("DTLS", "off"),
            ("ICE", "remove"),
            ("call-id", &format!("bench-{call}")),
            ("command", "offer"),
            ("from-tag", &format!("f{call}")),
            ("sdp", sdp),
            ("transport-protocol", protocol),
        ])
    }

    fn answer(&mut self, call: usize, sdp: &str) -> Result<String> {
        self.command(&[
            ("ICE", "remove"),
            ("call-id", &format!("bench-{call}")),
            ("command", "answer"),
            ("from-tag", &format!("f{call}")),
            ("sdp", sdp),
            ("to-tag", &format!("t{call}")),
        ])
    }

    /// Sends a dictionary (keys in order), returns the answer as text.
    fn command(&mut self, fields: &[(&str, &str)]) -> Result<String> {
        let fields: Vec<(&str, String)> = fields.iter().map(|(k, v)| (*k, string(v))).collect();
        self.command_of(&fields)
    }

    /// The same with values that are encoded already.
    pub(in crate::bench) fn command_of(&mut self, fields: &[(&str, String)]) -> Result<String> {
        self.cookies += 1;
        let cookie = format!("{}_{}", std::process::id(), self.cookies);
        let body: String = fields.iter().map(|(key, value)| string(key) + value).collect();
        self.socket.send(format!("{cookie} d{body}e").as_bytes())?;
        let mut buffer = vec![0; 65_536];
        loop {
            let (length, _) = chaos::udp::receive(&self.socket, &mut buffer)
                .context("rtpengine does not answer")?;
            let text = String::from_utf8_lossy(buffer.get(..length).unwrap_or_default());
            // The answer to an earlier attempt.
            let Some(answer) = text.strip_prefix(&format!("{cookie} ")) else { continue };
            if !(answer.contains("6:result2:ok") || answer.contains("6:result4:pong")) {
                bail!("rtpengine refused: {answer}");
            }
            return Ok(answer.to_owned());
        }
    }
}

/// A string as the NG protocol writes it.
pub(in crate::bench) fn string(text: &str) -> String {
    format!("{}:{text}", text.len())
}

fn sdp(media: SocketAddr, key: Option<&str>) -> String {
    let ip = media.ip();
    let port = media.port();
    let (profile, crypto) = match key {
        Some(key) => ("RTP/SAVP", format!("a=crypto:1 {}{key}\r\n", sip::SDES)),
        None => ("RTP/AVP", String::new()),
    };
    format!(
        "v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n\
         m=audio {port} {profile} 0\r\na=rtpmap:0 PCMU/8000\r\n{crypto}a=ptime:20\r\n\
         a=sendrecv\r\n"
    )
}

pub(in crate::bench) fn media(answer: &str) -> Result<SocketAddr> {
    sip::media(answer.split_once("3:sdp").context("no SDP in the answer")?.1)
}

fn sdp_of(answer: &str) -> Result<&str> {
    let (length, rest) =
        answer.split_once("3:sdp").and_then(|(_, it)| it.split_once(':')).context("no SDP")?;
    rest.get(..length.parse()?).context("the SDP is cut off")
}
