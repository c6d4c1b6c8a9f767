//! A carrier that calls at a fixed rate whatever the POP says, and the callee behind the POP.
//!
//! It retransmits as SIP wants it, for that is what turns overload into collapse. These calls send no RTP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use chaos::lab::SIP_PORT;
use nix::sys::socket::{setsockopt, sockopt};

use super::sip::{PCMU, body, header};
use crate::scene::FRA;

const T1: Duration = Duration::from_millis(500);
pub(super) const HOLD: Duration = Duration::from_millis(500);
/// A request counts as served if its final response comes within this.
pub(super) const IN_TIME: Duration = Duration::from_secs(2);
const EMERGENCY: &str = "+49112";
const EMERGENCY_GAP: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) enum Load {
    PerSecond(f64),
    /// So many set-ups are under way at any time, which finds the most that the POP can do.
    AtOnce(usize),
}

#[derive(Default, Clone, Copy)]
pub(super) struct Share {
    pub(super) attempted: u32,
    pub(super) served: u32,
}

impl Share {
    pub(super) fn percent(self) -> f64 {
        100.0 * f64::from(self.served) / f64::from(self.attempted)
    }
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) calls: Share,
    pub(super) emergencies: Share,
    pub(super) byes: Share,
    /// Calls that got 503 with Retry-After in time.
    pub(super) refused: u32,
    /// In ascending order once [`offer`] returns.
    pub(super) setups_ms: Vec<f64>,
    /// Call-IDs of the legs for which another POP has completed a re-INVITE.
    pub(super) moved: BTreeSet<String>,
    /// The INVITEs that the callee got from each POP.
    pub(super) invites: BTreeMap<IpAddr, u32>,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Calling,
    Proceeding,
    Talking,
    Ending,
    Over,
}

struct Call {
    called: &'static str,
    to: String,
    stage: Stage,
    since: Instant,
    due: Instant,
}

pub(super) struct Traffic {
    socket: UdpSocket,
    own: SocketAddr,
    /// They get the calls in turn.
    pops: Vec<SocketAddr>,
    /// A label that keeps the calls of two runs apart.
    name: &'static str,
    sdp: String,
    hold: Duration,
    calls: Vec<Call>,
    timers: BTreeSet<(Instant, usize)>,
    /// Calls without a final response.
    pub(super) pending: usize,
    pub(super) outcome: Outcome,
}

/// Calls for so long, with an emergency call each second, and waits for the last responses.
pub(super) fn offer(
    name: &'static str,
    carrier: IpAddr,
    pop: SocketAddr,
    load: Load,
    length: Duration,
) -> Result<Outcome> {
    offer_by(Traffic::new(name, carrier, pop, HOLD)?, load, length)
}

pub(super) fn offer_by(mut traffic: Traffic, load: Load, length: Duration) -> Result<Outcome> {
    let began = Instant::now();
    while began.elapsed() < length + IN_TIME + HOLD {
        if began.elapsed() < length {
            traffic.place_due(load, began.elapsed())?;
        }
        // A BYE that is sent later could not be judged.
        traffic.poll(began.elapsed() < length + HOLD)?;
    }
    traffic.outcome.setups_ms.sort_by(f64::total_cmp);
    Ok(traffic.outcome)
}

impl Traffic {
    /// Each call is hung up `hold` after its answer.
    pub(super) fn new(
        name: &'static str,
        carrier: IpAddr,
        pop: SocketAddr,
        hold: Duration,
    ) -> Result<Self> {
        let own = SocketAddr::new(carrier, SIP_PORT);
        let socket = UdpSocket::bind(own)?;
        setsockopt(&socket, sockopt::RcvBufForce, &(8 << 20)).context("this needs root")?;
        socket.set_read_timeout(Some(Duration::from_millis(1)))?;
        let sdp = body(SocketAddr::new(carrier, 40_000).into(), PCMU, None);
        let sdp =
            format!("Content-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{sdp}", sdp.len());
        let (calls, timers, outcome) = Default::default();
        Ok(Self {
            socket,
            own,
            pops: vec![pop],
            name,
            sdp,
            hold,
            calls,
            timers,
            pending: 0,
            outcome,
        })
    }

    pub(super) fn spread_over(self, pops: Vec<SocketAddr>) -> Self {
        Self { pops, ..self }
    }

    pub(super) fn call(&mut self) -> Result<()> {
        self.outcome.calls.attempted += 1;
        self.place(FRA)
    }

    /// Sends what is due and handles one message, for which it blocks a millisecond.
    pub(super) fn poll(&mut self, is_judged: bool) -> Result<()> {
        self.run_timers(is_judged)?;
        let mut buffer = [0; 4_096];
        let Ok((size, from)) = self.socket.recv_from(&mut buffer) else { return Ok(()) };
        self.receive(str::from_utf8(buffer.get(..size).unwrap_or_default())?, from)
    }

    fn place_due(&mut self, load: Load, passed: Duration) -> Result<()> {
        if passed > EMERGENCY_GAP * self.outcome.emergencies.attempted {
            self.outcome.emergencies.attempted += 1;
            self.place(EMERGENCY)?;
        }
        while match load {
            Load::PerSecond(rate) => {
                f64::from(self.outcome.calls.attempted) < rate * passed.as_secs_f64()
            }
            Load::AtOnce(most) => self.pending < most,
        } {
            self.call()?;
        }
        Ok(())
    }

    fn place(&mut self, called: &'static str) -> Result<()> {
        let number = self.calls.len();
        let since = Instant::now();
        let to = format!("<sip:{called}@mesh>");
        self.calls.push(Call { called, to, stage: Stage::Calling, since, due: since + T1 });
        self.timers.insert((since + T1, number));
        self.pending += 1;
        self.request(number, "INVITE", "INVITE")
    }

    fn run_timers(&mut self, is_judged: bool) -> Result<()> {
        let now = Instant::now();
        while let Some(&(at, number)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            let Some(call) = self.calls.get_mut(number).filter(|call| call.due == at) else {
                continue;
            };
            let method = match call.stage {
                Stage::Calling => "INVITE",
                Stage::Talking => {
                    call.stage = if is_judged { Stage::Ending } else { Stage::Over };
                    call.since = now;
                    self.outcome.byes.attempted += u32::from(is_judged);
                    "BYE"
                }
                Stage::Ending => "BYE",
                Stage::Proceeding | Stage::Over => continue,
            };
            call.due = now + (now - call.since) + T1;
            self.timers.insert((call.due, number));
            self.request(number, method, method)?;
        }
        Ok(())
    }

    fn request(&self, number: usize, method: &str, branch: &str) -> Result<()> {
        let Self { own, name, .. } = self;
        let Call { called, to, .. } = self.calls.get(number).context("no such call")?;
        let cseq = if method == "BYE" { 2 } else { 1 };
        let end = if method == "INVITE" { &self.sdp } else { "Content-Length: 0\r\n\r\n" };
        let text = format!(
            "{method} sip:{called}@mesh SIP/2.0\r\n\
             Via: SIP/2.0/UDP {own};branch=z9hG4bK{name}{number}{branch}\r\n\
             From: <sip:+49305550100@{own}>;tag=1\r\nTo: {to}\r\nCall-ID: {name}{number}\r\n\
             CSeq: {cseq} {method}\r\nContact: <sip:{own}>\r\nMax-Forwards: 70\r\n{end}"
        );
        let pop = self.pops.get(number % self.pops.len()).context("no POP")?;
        Ok(self.socket.send_to(text.as_bytes(), pop).map(drop)?)
    }

    fn receive(&mut self, text: &str, from: SocketAddr) -> Result<()> {
        let Some(status) = text.strip_prefix("SIP/2.0 ").and_then(|rest| rest.get(..3)) else {
            return self.answer(text, from);
        };
        let Some(number) = header(text, "Call-ID")?.strip_prefix(self.name) else { return Ok(()) };
        let (number, outcome): (usize, _) = (number.parse()?, &mut self.outcome);
        let call = self.calls.get_mut(number).context("no such call")?;
        let took = call.since.elapsed();
        let is_ok = status == "200";
        let served = u32::from(is_ok && took <= IN_TIME);
        if header(text, "CSeq")?.ends_with("BYE") {
            if std::mem::replace(&mut call.stage, Stage::Over) == Stage::Ending {
                outcome.byes.served += served;
            }
            return Ok(());
        }
        if status.starts_with('1') {
            if call.stage == Stage::Calling {
                call.stage = Stage::Proceeding;
            }
            return Ok(());
        }
        if matches!(call.stage, Stage::Calling | Stage::Proceeding) {
            self.pending -= 1;
            call.to = header(text, "To")?.to_owned();
            call.stage = if is_ok { Stage::Talking } else { Stage::Over };
            call.due = Instant::now() + self.hold;
            self.timers.insert((call.due, number));
            if call.called == EMERGENCY {
                outcome.emergencies.served += served;
            } else {
                outcome.calls.served += served;
                outcome.setups_ms.extend(is_ok.then_some(took.as_secs_f64() * 1e3));
                let has_retry_after = status == "503" && header(text, "Retry-After").is_ok();
                outcome.refused += u32::from(has_retry_after && took <= IN_TIME);
            }
        }
        self.request(number, "ACK", if is_ok { "ACK" } else { "INVITE" })
    }

    fn answer(&mut self, request: &str, from: SocketAddr) -> Result<()> {
        if request.starts_with("ACK") {
            if self.pops.iter().all(|pop| pop.ip() != from.ip()) {
                self.outcome.moved.insert(header(request, "Call-ID")?.to_owned());
            }
            return Ok(());
        }
        *self.outcome.invites.entry(from.ip()).or_default() +=
            u32::from(request.starts_with("INVITE"));
        let mut text = format!("SIP/2.0 200 OK\r\nContact: <sip:{}>", self.own);
        for name in ["Via", "From", "Call-ID", "CSeq", "To"] {
            text += &format!("\r\n{name}: {}", header(request, name)?);
        }
        text += if header(request, "To")?.contains(";tag=") { "\r\n" } else { ";tag=2\r\n" };
        text += if request.starts_with("INVITE") { &self.sdp } else { "Content-Length: 0\r\n\r\n" };
        Ok(self.socket.send_to(text.as_bytes(), from).map(drop)?)
    }
}
