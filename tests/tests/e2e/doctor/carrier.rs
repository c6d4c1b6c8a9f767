//! A carrier that calls and answers over UDP, with one bad habit at most.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

const PACKET: Duration = Duration::from_millis(20);
const HOLD_MAX: Duration = Duration::from_secs(12);
const CRYPTO: &str =
    "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0\r\n";
/// No trunk has this address.
pub(super) const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(127, 8, 0, 2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quirk {
    None,
    MediaFromElsewhere,
    NoAck,
    NoRefresh,
    HangsUpOnHold,
    GsmOnly,
    WrongKey,
    KeysAsType96,
    AudioAsType3,
    RewritesVia,
    GuessesPasswords,
}

struct Order {
    pop: SocketAddr,
    number: String,
}

/// Its thread ends when this is dropped.
pub(super) struct Carrier(Sender<Order>);

impl Carrier {
    pub(super) fn start(ip: IpAddr, quirk: Quirk) -> Result<Self> {
        let sip = UdpSocket::bind((ip, 5060))?;
        sip.set_read_timeout(Some(PACKET))?;
        let from = if quirk == Quirk::MediaFromElsewhere { ELSEWHERE.into() } else { ip };
        let rtp = UdpSocket::bind((from, 0))?;
        let (sender, orders) = mpsc::channel();
        let port = rtp.local_addr()?.port();
        let switch =
            Switch { ip, port, quirk, sip, rtp, streams: BTreeMap::new(), held: Vec::new() };
        std::thread::spawn(move || switch.run(&orders).expect("the carrier works"));
        Ok(Self(sender))
    }

    pub(super) fn call(&self, pop: SocketAddr, number: &str) -> Result<()> {
        self.0.send(Order { pop, number: number.to_owned() }).ok().context("the carrier is gone")
    }
}

struct Switch {
    ip: IpAddr,
    port: u16,
    quirk: Quirk,
    sip: UdpSocket,
    rtp: UdpSocket,
    /// Each Call-ID has the address that its sound goes to.
    streams: BTreeMap<String, SocketAddr>,
    /// Each has when its BYE is due, the text, and where it goes.
    held: Vec<(Instant, String, SocketAddr)>,
}

fn field<'a>(message: &'a str, start: &str) -> &'a str {
    message.lines().find_map(|line| line.strip_prefix(start)).unwrap_or_default()
}

impl Switch {
    fn run(mut self, orders: &Receiver<Order>) -> Result<()> {
        let began = Instant::now();
        let mut calls = 0;
        let mut packets = 0_u16;
        let mut buffer = [0; 4_096];
        loop {
            match orders.try_recv() {
                Ok(order) => {
                    calls += 1;
                    self.invite(&order, calls)?;
                }
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Ok(()),
            }
            if let Ok((length, pop)) = self.sip.recv_from(&mut buffer) {
                let message = String::from_utf8_lossy(&buffer[..length]);
                match message.starts_with("SIP/") {
                    true => self.take_response(&message, pop)?,
                    false => self.answer(&message, pop)?,
                }
            }
            while PACKET * u32::from(packets) < began.elapsed() {
                packets += 1;
                self.speak(packets)?;
            }
            for (_, bye, pop) in self.held.extract_if(.., |held| held.0 <= Instant::now()) {
                self.streams.remove(field(&bye, "Call-ID: "));
                self.sip.send_to(bye.as_bytes(), pop)?;
            }
        }
    }

    fn speak(&self, sequence: u16) -> Result<()> {
        let (kind, payload) = match self.quirk {
            Quirk::KeysAsType96 if sequence.is_multiple_of(100) => (96, vec![5, 0x8a, 3, 32]),
            Quirk::AudioAsType3 => (3, vec![0xd5; 33]),
            // To the receiver, a packet under another key is noise with a tag.
            Quirk::WrongKey => (0, (0..170).collect()),
            _ => (0, vec![0x55; 160]),
        };
        let mut packet = vec![0x80_u8, kind];
        packet.extend(sequence.to_be_bytes());
        packet.extend((u32::from(sequence) * 160).to_be_bytes());
        packet.extend(7_u32.to_be_bytes());
        packet.extend::<Vec<u8>>(payload);
        for to in self.streams.values() {
            self.rtp.send_to(&packet, to)?;
        }
        Ok(())
    }

    /// Returns the end of a message, with a session description if it has a direction.
    fn tail(&self, direction: Option<&str>) -> String {
        let Some(direction) = direction else { return "Content-Length: 0\r\n\r\n".to_owned() };
        let Self { ip, port, .. } = self;
        let formats = match self.quirk {
            Quirk::GsmOnly => format!("RTP/AVP 3\r\na=rtpmap:3 GSM/8000\r\n{CRYPTO}"),
            Quirk::WrongKey => format!("RTP/SAVP 0\r\n{CRYPTO}"),
            _ => "RTP/AVP 0 101\r\na=rtpmap:101 telephone-event/8000\r\n".to_owned(),
        };
        let version = if direction == "sendrecv" { 1 } else { 2 };
        let sdp = format!(
            "v=0\r\no=- 1 {version} IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n\
             m=audio {port} {formats}a={direction}\r\n"
        );
        let length = sdp.len();
        format!(
            "Contact: <sip:{ip}>\r\nContent-Type: application/sdp\r\nContent-Length: {length}\r\n\r\n{sdp}"
        )
    }

    /// `dialog` is any text with its From, To and Call-ID.
    fn head(&self, method: &str, cseq: u8, dialog: &str) -> String {
        let [from, to, id] = ["From: ", "To: ", "Call-ID: "].map(|name| field(dialog, name));
        let ip = self.ip;
        let uri = to.split(['<', '>']).nth(1).unwrap_or_default();
        format!(
            "{method} {uri} SIP/2.0\r\nVia: SIP/2.0/UDP {ip}:5060;branch=z9hG4bK{id}-{cseq}\r\n\
             Max-Forwards: 70\r\nFrom: {from}\r\nTo: {to}\r\nCall-ID: {id}\r\nCSeq: {cseq} {method}\r\n"
        )
    }

    fn invite(&self, Order { pop, number }: &Order, call: u32) -> Result<()> {
        let ip = self.ip;
        let dialog = format!(
            "From: <sip:+493023125000@{ip}>;tag=a\nTo: <sip:{number}@{pop}>\nCall-ID: {ip}-{call}"
        );
        let mut invite = self.head("INVITE", 1, &dialog);
        if self.quirk == Quirk::NoRefresh {
            invite += "Supported: timer\r\nSession-Expires: 90;refresher=uac\r\n";
        }
        self.sip.send_to((invite + &self.tail(Some("sendrecv"))).as_bytes(), pop)?;
        Ok(())
    }

    /// Returns whether the call is new.
    fn connect(&mut self, message: &str) -> Result<bool> {
        let port = field(message, "m=audio ").split(' ').next().unwrap_or_default().parse()?;
        let to = SocketAddr::new(field(message, "c=IN IP4 ").parse()?, port);
        Ok(self.streams.insert(field(message, "Call-ID: ").to_owned(), to).is_none())
    }

    fn take_response(&mut self, response: &str, pop: SocketAddr) -> Result<()> {
        let cseq = field(response, "CSeq: ").strip_suffix(" INVITE");
        let Some(cseq) = cseq.filter(|_| !response.starts_with("SIP/2.0 1")) else { return Ok(()) };
        if self.quirk != Quirk::NoAck {
            let ack = self.head("ACK", cseq.parse()?, response) + &self.tail(None);
            self.sip.send_to(ack.as_bytes(), pop)?;
        }
        if response.starts_with("SIP/2.0 401") && self.quirk == Quirk::GuessesPasswords {
            self.guess(response, pop)?;
        }
        if response.starts_with("SIP/2.0 200")
            && self.connect(response)?
            && self.quirk == Quirk::HangsUpOnHold
        {
            let hold = self.head("INVITE", 2, response) + &self.tail(Some("sendonly"));
            self.sip.send_to(hold.as_bytes(), pop)?;
            let bye = self.head("BYE", 3, response) + &self.tail(None);
            self.held.push((Instant::now() + HOLD_MAX, bye, pop));
        }
        Ok(())
    }

    fn guess(&self, challenge: &str, pop: SocketAddr) -> Result<()> {
        let to = field(challenge, "To: ");
        let uri = to.split(['<', '>']).nth(1).unwrap_or_default();
        let head = self.head("INVITE", 2, &challenge.replace(to, &format!("<{uri}>")));
        let parameters = field(challenge, "WWW-Authenticate: ");
        let guess = format!(
            "{head}Authorization: {parameters}, username=\"anna\", uri=\"{uri}\", nc=00000001, cnonce=\"c\", \
             response=\"{:064}\"\r\n{}",
            0,
            self.tail(Some("sendrecv"))
        );
        self.sip.send_to(guess.as_bytes(), pop)?;
        Ok(())
    }

    fn answer(&mut self, request: &str, pop: SocketAddr) -> Result<()> {
        let [via, from, to, id, cseq] =
            ["Via: ", "From: ", "To: ", "Call-ID: ", "CSeq: "].map(|name| field(request, name));
        let mut status = "200 OK";
        let mut direction = None;
        match request.split(' ').next() {
            Some("ACK") => return Ok(()),
            Some("BYE") => _ = self.streams.remove(id),
            Some("REGISTER") => status = "403 Forbidden",
            Some("INVITE") if self.quirk == Quirk::GsmOnly => status = "488 Not Acceptable Here",
            Some("INVITE") => {
                self.connect(request)?;
                direction =
                    Some(if request.contains("a=sendonly") { "recvonly" } else { "sendrecv" });
            }
            _ => {}
        }
        let seen = pop.ip().to_string();
        let via =
            via.replace(&seen, if self.quirk == Quirk::RewritesVia { "192.0.2.77" } else { &seen });
        let tag = if to.contains(";tag=") { "" } else { ";tag=b" };
        let head = format!(
            "SIP/2.0 {status}\r\nVia: {via};received={seen}\r\nFrom: {from}\r\nTo: {to}{tag}\r\n\
             Call-ID: {id}\r\nCSeq: {cseq}\r\n"
        );
        self.sip.send_to((head + &self.tail(direction)).as_bytes(), pop)?;
        Ok(())
    }
}
