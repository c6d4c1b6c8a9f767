//! Two POPs, their links, and everything they say, in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use pop_media::media::{MediaCommand, MediaEvent, MediaPeer, ProbeResult, QualityReport};
use pop_sip::sip::{Flow, TimerValues, Transport};
use prost::Message as _;
use proto::call::LegReport;
use proto::call::call_message::Kind;
use proto::control::{Change, Event, Resource, ResourceKey, change, resource, resource_key};
use proto::id::{Epoch, PopId, Revision};
use proto::time::{Duration, Instant, earlier};

use super::numbers::{self, NAMES, POPS};
use super::phone::{Phone, describe, key};
use super::programs::Nodes;
use crate::pop::Pop;
use crate::resources::{
    CallStream, Cdr, InheritedAddresses, Initiator, Limits, LinkState, PopCommand, PopConfig,
    Secret, StreamEvent, Timing,
};
use crate::view::ViewUpdate;

/// One way between POPs takes this long.
pub(super) const LATENCY: Duration = Duration::from_millis(10);

/// The addresses of the POPs, with their seeds.
const ADDRESSES: [(&str, u64); 3] = [("127.0.1.1", 1), ("127.0.2.1", 2), ("127.0.3.1", 3)];

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) pops: BTreeMap<PopId, Pop>,
    pub(super) phones: BTreeMap<String, Phone>,
    pub(super) cdrs: Vec<Cdr>,
    /// Interim and partial records, each with the POP that has it.
    pub(super) interim: Vec<(PopId, Cdr)>,
    pub(super) provisional: BTreeMap<(PopId, proto::id::CallId), Box<Cdr>>,
    /// The lookups of certificates and scores that nobody has answered yet.
    pub(super) lookups: Vec<(PopId, crate::pop::CallerLookup)>,
    pub(super) nodes: Nodes,
    /// Phones that register from behind a router.
    pub(super) routers: BTreeMap<String, super::registrar::Router>,
    /// Whom each open leg hears.
    pub(super) joined: BTreeMap<(PopId, proto::id::LegId), MediaPeer>,
    /// The leg that was set last at each POP.
    pub(super) legs: BTreeMap<PopId, (proto::id::LegId, pop_media::media::LegParams)>,
    /// The legs whose media was solicited, in order. Nearly all are, so the trace leaves that out.
    pub(super) solicited: Vec<(PopId, proto::id::LegId)>,
    pub(super) sequences: BTreeMap<(PopId, proto::id::LegId), pop_media::media::SequenceEstimate>,
    /// The browser's leg that was set last at each POP.
    pub(super) browsers: BTreeMap<PopId, (proto::id::LegId, pop_media::media::BrowserParams)>,
    /// What the test call at each POP has received.
    pub(super) probes: BTreeMap<PopId, (Option<ProbeResult>, QualityReport)>,
    /// Log lines are in the trace, too.
    pub(super) tells_log: bool,
    pub(super) trace: String,
    /// The media ports that another program has, at all POPs.
    pub(super) taken: BTreeSet<u16>,
    /// POPs that no longer send on their links.
    pub(super) mute: BTreeSet<PopId>,
    /// POPs that have no route to a phone.
    pub(super) cut: BTreeSet<(PopId, String)>,
    /// The processes of these POPs are dead, or stopped.
    pub(super) dead: BTreeSet<PopId>,
    /// The addresses of lost POPs that others have, and that of one more POP.
    pub(super) inherited: BTreeMap<IpAddr, PopId>,
    /// POPs that have yielded their pair's address, and whose registration is on its way.
    pub(super) yielding: BTreeSet<PopId>,
    /// Closed legs get no last quality report.
    pub(super) withholds_reports: bool,
    /// Checkpoints are in the trace, too.
    pub(super) tells_guarding: bool,
    revision: u64,
    pub(super) view: BTreeMap<PopId, proto::control::Pop>,
    flights: BTreeMap<(Instant, u64), (PopId, CallStream, StreamEvent)>,
    sent: u64,
}

pub(super) fn config(id: &str, address: &str, seed: u64) -> PopConfig {
    let sip: SocketAddr = format!("{address}:5060").parse().unwrap();
    PopConfig {
        id: PopId::new(id).unwrap(),
        region: "eu".to_owned(),
        mesh: "test".to_owned(),
        epoch: Epoch(1),
        sip: vec![(Transport::Udp, sip), (Transport::Tcp, sip)],
        phones: Vec::new(),
        media_addresses: sip.ip().into(),
        media_ports: 20_000..=20_039,
        advertise: crate::pop::Advertise::default(),
        media_shared: false,
        media_threads: 1,
        heir: None,
        residency: false,
        strict_residency: false,
        inherit: Vec::new(),
        partner: None,
        limits: Limits { max_calls: 3, ..Limits::default() },
        timing: Timing::default(),
        sip_timers: TimerValues::default(),
        seed,
        secret: Secret([u8::try_from(seed).unwrap(); 32]),
    }
}

/// Returns a POP that has registered, and knows of those that all stories have.
fn begin(config: PopConfig, now: Instant) -> Pop {
    let mut pop = Pop::new(config, now);
    let resources = numbers::resources();
    let cluster_id = "c".to_owned();
    let revision = Revision(1);
    pop.handle_view(ViewUpdate::Snapshot { cluster_id, revision, resources }, now).unwrap();
    pop.set_epoch(Epoch(1), now);
    pop.handle_lease(Instant::from_nanos(u64::MAX), now);
    pop
}

impl World {
    pub(super) fn new() -> Self {
        Self::configured(|_| {})
    }

    pub(super) fn configured(change: impl Fn(&mut PopConfig)) -> Self {
        let now = Instant::ZERO;
        let mut pops = BTreeMap::new();
        for ((id, _), (address, seed)) in POPS.into_iter().zip(ADDRESSES) {
            let mut config = config(id, address, seed);
            change(&mut config);
            pops.insert(PopId::new(id).unwrap(), begin(config, now));
        }
        Self {
            now,
            pops,
            phones: numbers::phones(),
            cdrs: Vec::new(),
            interim: Vec::new(),
            provisional: BTreeMap::new(),
            lookups: Vec::new(),
            nodes: Nodes::default(),
            routers: BTreeMap::new(),
            joined: BTreeMap::new(),
            legs: BTreeMap::new(),
            solicited: Vec::new(),
            sequences: BTreeMap::new(),
            browsers: BTreeMap::new(),
            probes: BTreeMap::new(),
            tells_log: false,
            trace: String::new(),
            taken: BTreeSet::new(),
            mute: BTreeSet::new(),
            cut: BTreeSet::new(),
            dead: BTreeSet::new(),
            inherited: BTreeMap::new(),
            yielding: BTreeSet::new(),
            withholds_reports: false,
            tells_guarding: false,
            revision: 1,
            view: numbers::pops(),
            flights: BTreeMap::new(),
            sent: 0,
        }
    }

    pub(super) fn note(&mut self, line: &str) {
        let ms = self.now.as_millis();
        writeln!(self.trace, "{:>7}.{:03}  {line}", ms / 1_000, ms % 1_000).unwrap();
    }

    /// A phone sends; the POP is the one with that address.
    pub(super) fn phone_sends(&mut self, name: &str, bytes: &Bytes) {
        let phone = &self.phones[name];
        let secured = phone.heard_on.filter(|flow| flow.transport == Transport::Tls);
        let id = self.pop_at(phone.pop);
        let flow = secured.unwrap_or_else(|| phone.flow());
        if let Some(router) = self.routers.get_mut(name) {
            router.open(flow, self.now);
        }
        if self.dead.contains(&id) {
            return self.note(&format!("{name} -> {id}, dead: {}", describe(bytes)));
        }
        self.note(&format!("{name} -> {id}: {}", describe(bytes)));
        let now = self.now;
        self.pop(&id).handle_sip(flow, bytes, now);
        self.drain();
    }

    /// Returns where packets to an address of a POP arrive.
    fn pop_at(&self, address: SocketAddr) -> PopId {
        self.inherited.get(&address.ip()).cloned().unwrap_or_else(|| pop_at(address))
    }

    /// Adds one more POP, in the region of fra1 and without a trunk, before anything else is declared.
    pub(super) fn open(&mut self, id: &PopId) {
        let known = proto::control::Pop {
            pop_id: id.as_str().to_owned(),
            region: "eu".to_owned(),
            epoch: 1,
            ..proto::control::Pop::default()
        };
        let address = "127.0.4.1";
        self.view.insert(id.clone(), known);
        self.pops.insert(id.clone(), begin(config(id.as_str(), address, 4), self.now));
        self.inherited.insert(address.parse().unwrap(), id.clone());
        self.declare(id.as_str(), |_| {});
    }

    /// The operator's files say that a POP takes the addresses of another one when that is lost.
    pub(super) fn name_heir(&mut self, pop: &PopId, heir: &PopId) {
        let config = &mut self.pop(pop).resources.config;
        config.heir = Some(heir.clone());
        let sip = config.sip.clone();
        let media = config.media_addresses;
        let heritage = InheritedAddresses { pop: pop.clone(), sip, media };
        self.pop(heir).resources.config.inherit.push(heritage);
    }

    /// The POP has an IPv6 address, too, where its phones of that family find it.
    pub(super) fn add_ipv6(&mut self, pop: &PopId) -> Option<()> {
        let address = ipv6(POPS.iter().position(|(id, _)| *id == pop.as_str())?);
        let sip = SocketAddr::new(address, 5060);
        let config = &mut self.pop(pop).resources.config;
        let before = config.sip.first()?.1;
        config.sip.push((Transport::Udp, sip));
        config.media_addresses = config.media_addresses.with(address)?;
        let speaks = |phone: &&mut Phone| phone.address.is_ipv6() && phone.pop == before;
        self.phones.values_mut().filter(speaks).for_each(|phone| phone.pop = sip);
        Some(())
    }

    pub(super) fn pop(&mut self, id: &PopId) -> &mut Pop {
        self.pops.get_mut(id).unwrap()
    }

    /// The last send to a phone failed.
    pub(super) fn fail(&mut self, name: &str) -> Option<()> {
        let flow = self.phones.get(name)?.heard_on?;
        let id = self.pop_at(flow.local);
        let now = self.now;
        self.pop(&id).handle_transport_error(flow, now);
        self.drain();
        Some(())
    }

    /// Executes what all POPs want now.
    pub(super) fn drain(&mut self) {
        let ids: Vec<PopId> = self.pops.keys().cloned().collect();
        let mut quiet = false;
        while !quiet {
            quiet = true;
            for id in ids.iter().filter(|id| !self.dead.contains(id)).cloned().collect::<Vec<_>>() {
                let id = &id;
                while let Some(command) = self.pop(id).poll_command() {
                    quiet = false;
                    self.execute(id, command);
                }
            }
        }
    }

    fn execute(&mut self, id: &PopId, command: PopCommand) {
        match command {
            PopCommand::SendSip { flow, bytes } => self.phone_gets(id, flow, &bytes),
            PopCommand::Notice(notice) if self.tells_log => {
                self.note(&format!("{id} logs {notice:?}"))
            }
            PopCommand::Notice(_) | PopCommand::OpenStream { .. } => {}
            PopCommand::SendCall { stream, message } => {
                let kind = message.kind.clone().unwrap();
                let is_for_record = matches!(&kind, Kind::Progress(p) if p.invited.is_some());
                if !is_for_record && (self.tells_guarding || !matches!(kind, Kind::Guard(_))) {
                    self.note(&format!("{id} => {}: {}", stream.peer, describe_call(&kind)));
                }
                self.fly(id, stream, StreamEvent::Message(message));
            }
            PopCommand::CloseStream { stream } => self.fly(id, stream, StreamEvent::Closed),
            PopCommand::Media(command) => {
                match &command {
                    MediaCommand::Connect { leg, to } => {
                        _ = self.joined.insert((id.clone(), *leg), to.clone())
                    }
                    MediaCommand::Disconnect { leg } | MediaCommand::CloseLeg { leg } => {
                        _ = self.joined.remove(&(id.clone(), *leg))
                    }
                    _ => {}
                }
                self.media(id, command);
            }
            PopCommand::Resolve { query, host, .. } => {
                self.note(&format!("{id} resolves {host}"));
                let result = numbers::resolve(&host);
                let now = self.now;
                self.pop(id).handle_resolved(query, result, now);
            }
            PopCommand::LookUpCaller(lookup) => self.lookups.push((id.clone(), lookup)),
            PopCommand::Cdr(cdr) => {
                self.note(&describe_cdr(&cdr));
                self.cdrs.push(*cdr);
            }
            PopCommand::ProvisionalCdr(cdr) => {
                self.provisional.insert((id.clone(), cdr.call_id), cdr);
            }
            PopCommand::SettleCdr { call, settlement } => {
                let cdr = self.provisional.remove(&(id.clone(), call)).unwrap();
                if settlement != crate::call::Settlement::Discarded {
                    self.execute(id, PopCommand::Cdr(cdr));
                }
            }
            PopCommand::InterimCdr(cdr) | PopCommand::PartialCdr(cdr) => {
                self.interim.push((id.clone(), *cdr));
            }
            PopCommand::CloseInterimCdr { .. } => {}
            PopCommand::FloatingAddress(command) => self.move_address(id, command),
            PopCommand::Inherit(heritage) => {
                self.note(&format!("{id} has the addresses of {}", heritage.pop));
                for media in heritage.media.all() {
                    self.inherited.insert(media, id.clone());
                }
            }
            PopCommand::Disinherit(heritage) => {
                self.note(&format!("{id} gives the addresses of {} back", heritage.pop));
                self.inherited.retain(|media, _| heritage.media.all().all(|ours| ours != *media));
            }
        }
    }

    fn phone_gets(&mut self, id: &PopId, flow: Flow, bytes: &Bytes) {
        let found = self.phones.iter().find(|(_, phone)| phone.address == flow.remote);
        let Some(name) = found.map(|(name, _)| name.clone()) else {
            return self.note(&format!("{id} -> {}: {}", flow.remote, describe(bytes)));
        };
        if !self.passes_router(&name, flow, bytes) {
            return;
        }
        let on = match flow.transport {
            Transport::Tcp => format!(" on TCP {}", flow.connection),
            Transport::Tls => format!(" on TLS {}", flow.connection),
            Transport::Udp | Transport::Ws | Transport::Wss => String::new(),
        };
        if self.cut.contains(&(id.clone(), name.clone())) {
            self.note(&format!("{id} cannot send to {name}: {}", describe(bytes)));
            let now = self.now;
            return self.pop(id).handle_transport_error(flow, now);
        }
        self.note(&format!("{id} -> {name}: {}{on}", describe(bytes)));
        let phone = self.phones.get_mut(&name).unwrap();
        phone.pop = flow.local;
        phone.heard_on = Some(flow);
        for reply in phone.receive(bytes) {
            self.phone_sends(&name, &reply);
        }
    }

    fn media(&mut self, id: &PopId, command: MediaCommand) {
        let now = self.now;
        let line = match command {
            MediaCommand::OpenLeg { leg, local } => {
                let taken = self.taken.contains(&local.port());
                let word = if taken { "cannot open" } else { "open" };
                self.note(&format!("{id} media: {word} {leg} at {local}"));
                let event =
                    if taken { MediaEvent::PortTaken { leg } } else { MediaEvent::Opened { leg } };
                return self.pop(id).handle_media_event(event, now);
            }
            MediaCommand::SetSequence { leg, estimate } => {
                return self.sequences.extend([((id.clone(), leg), estimate)]);
            }
            MediaCommand::SetLeg { leg, params } => {
                self.legs.insert(id.clone(), (leg, params.clone()));
                let remote = params.remote_rtp.map_or("nowhere".to_owned(), |r| r.to_string());
                let event = if params.telephone_event.is_some() { " with DTMF" } else { "" };
                let codec = params.codec.codec.name();
                let keys = params.srtp.as_ref().map_or(String::new(), |keys| {
                    format!(", SRTP sent {} received {}", key(&keys.send), key(&keys.receive))
                });
                let opus = params.codec.fmtp.map_or(String::new(), |fmtp| format!(" {fmtp}"));
                let ptime = Some(params.codec.ptime_ms).filter(|ms| *ms != 20);
                let ptime = ptime.map_or(String::new(), |ms| format!(" {ms}ms"));
                let copies = params.redundant.filter(|_| params.copies);
                let copies = copies.map_or("", |_| " with copies");
                let quiet = if params.suppress_noise { ", noise suppressed," } else { "" };
                let how = format!("{event}{opus}{ptime}{copies}{quiet}");
                format!("set {leg}: {codec}{how} {:?} {remote}{keys}", params.direction)
            }
            MediaCommand::Connect { leg, to: MediaPeer::Leg(other) } => {
                format!("join {leg} and {other}")
            }
            MediaCommand::Connect { leg, to: MediaPeer::Stream(stream) } => {
                let opus = stream.fmtp.map_or(String::new(), |fmtp| format!(" {fmtp}"));
                let ptime = Some(stream.ptime_ms).filter(|ms| *ms != 20);
                let ptime = ptime.map_or(String::new(), |ms| format!(" {ms}ms"));
                let peer = stream.peer;
                let codec = stream.codec.name();
                format!("join {leg} and {peer} over {codec}{opus}{ptime}")
            }
            MediaCommand::ExpectLoss { leg, percent } => {
                format!("expect {percent} % lost for {leg}")
            }
            MediaCommand::SetBrowser { leg, params } => {
                self.browsers.insert(id.clone(), (leg, *params));
                format!("browser at {leg}")
            }
            MediaCommand::PlayKey { leg, key } => format!("play key {} to {leg}", key.code),
            MediaCommand::Tap { leg, taps } => format!("tap {leg} for {}", taps.len()),
            MediaCommand::Probe { leg } => format!("probe {leg}"),
            MediaCommand::MuteProbe { leg } => {
                self.report_probe(id, leg);
                format!("mute {leg}")
            }
            MediaCommand::SolicitMedia { leg } => return self.solicited.push((id.clone(), leg)),
            MediaCommand::Ringback { leg, is_on } => format!("ringback {is_on} for {leg}"),
            MediaCommand::Hold { leg, is_on } => format!("hold {is_on} for {leg}"),
            MediaCommand::Disconnect { leg } => format!("part {leg}"),
            MediaCommand::CloseLeg { leg } if self.withholds_reports => format!("close {leg}"),
            MediaCommand::CloseLeg { leg } => {
                let report = self.probes.get(id).map(|(_, report)| report.clone());
                let report = QualityReport { received: leg.0, ..report.unwrap_or_default() };
                self.report_probe(id, leg);
                let event = MediaEvent::LegQuality { leg, report: Box::new(report), last: true };
                self.pop(id).handle_media_event(event, now);
                format!("close {leg}")
            }
        };
        self.note(&format!("{id} media: {line}"));
    }

    fn report_probe(&mut self, id: &PopId, leg: proto::id::LegId) {
        if let Some(heard) = self.probes.get_mut(id).and_then(|(heard, _)| heard.take()) {
            let now = self.now;
            let event = MediaEvent::Probed { leg, heard: Box::new(heard) };
            self.pop(id).handle_media_event(event, now);
        }
    }

    pub(super) fn fly(&mut self, from: &PopId, stream: CallStream, event: StreamEvent) {
        if self.mute.contains(from) {
            return;
        }
        let to = stream.peer.clone();
        let initiator = match stream.initiator {
            Initiator::Local => Initiator::Remote,
            Initiator::Remote => Initiator::Local,
        };
        let stream = CallStream { peer: from.clone(), number: stream.number, initiator };
        self.sent += 1;
        self.flights.insert((self.now + LATENCY, self.sent), (to, stream, event));
    }

    /// Lets time pass.
    pub(super) fn wait(&mut self, time: Duration) {
        let until = self.now + time;
        loop {
            let alive = self.pops.iter().filter(|(id, _)| !self.dead.contains(id));
            let timers = alive.filter_map(|(_, pop)| pop.poll_timeout()).min();
            let flight = self.flights.keys().next().map(|(at, _)| *at);
            let Some(at) = earlier(timers, flight).filter(|at| *at <= until) else { break };
            self.now = self.now.max(at);
            self.step();
        }
        self.now = until;
    }

    fn step(&mut self) {
        let now = self.now;
        while let Some(entry) = self.flights.first_entry()
            && entry.key().0 <= now
        {
            let (to, stream, event) = entry.remove();
            if self.dead.contains(&to) {
                continue;
            }
            match self.pops.get_mut(&to) {
                Some(pop) => pop.handle_call_stream(stream, event, now),
                None => self.node_gets(to, stream, event),
            }
            self.drain();
        }
        let ids: Vec<PopId> = self.pops.keys().cloned().collect();
        for id in ids.into_iter().filter(|id| !self.dead.contains(id)).collect::<Vec<_>>() {
            self.pop(&id).handle_timeout(now);
        }
        self.drain();
    }

    /// The control plane says so to all.
    pub(super) fn declare(&mut self, pop_id: &str, change: impl FnOnce(&mut proto::control::Pop)) {
        let pop = self.view.get_mut(&PopId::new(pop_id).unwrap()).unwrap();
        change(pop);
        let kind = resource::Kind::Pop(pop.clone());
        self.publish(kind);
    }

    pub(super) fn publish(&mut self, kind: resource::Kind) {
        self.publish_together([kind]);
    }

    pub(super) fn publish_together(&mut self, kinds: impl IntoIterator<Item = resource::Kind>) {
        self.send_changes(
            kinds.into_iter().map(|it| change::Kind::Put(Resource { kind: Some(it) })),
        );
    }

    pub(super) fn delete_trunk(&mut self, name: &str) {
        let kind = Some(resource_key::Kind::TrunkId(name.to_owned()));
        self.send_changes([change::Kind::Delete(ResourceKey { kind })]);
    }

    fn send_changes(&mut self, kinds: impl IntoIterator<Item = change::Kind>) {
        let changes = kinds.into_iter().map(|kind| Change { kind: Some(kind) }).collect();
        let prev_revision = self.revision;
        self.revision += 1;
        let event = Event { prev_revision, revision: self.revision, changes };
        let now = self.now;
        for pop in self.pops.values_mut() {
            pop.handle_view(ViewUpdate::Event(event.clone()), now).unwrap();
        }
        self.drain();
    }

    /// A process ends: what it sent last is lost, and the others see its links go.
    pub(super) fn exit(&mut self, id: &PopId) {
        self.note(&format!("{id} exits"));
        self.dead.insert(id.clone());
        self.flights.retain(|_, (_, stream, _)| stream.peer != *id);
        for pop in self.pops.values_mut() {
            pop.handle_link(id.clone(), LinkState::Down, self.now);
        }
        self.drain();
    }

    pub(super) fn link(&mut self, state: LinkState) {
        let ids: Vec<PopId> = self.pops.keys().cloned().collect();
        let now = self.now;
        // Nobody is told that the streams of standbys failed, so nothing of them is lost.
        self.flights.retain(|_, (.., event)| {
            matches!(event, StreamEvent::Message(m) if matches!(m.kind, Some(Kind::Guard(_))))
        });
        for id in &ids {
            for peer in ids.iter().filter(|peer| *peer != id) {
                self.pop(id).handle_link(peer.clone(), state, now);
            }
        }
        self.drain();
    }
}

/// Returns the IPv6 address of the POP with that place in [`POPS`], if it has one.
fn ipv6(at: usize) -> IpAddr {
    IpAddr::from([0x2001, 0xdb8, u16::try_from(at + 1).unwrap(), 0, 0, 0, 0, 1])
}

fn pop_at(address: SocketAddr) -> PopId {
    let ip = address.ip().to_string();
    let is_at = |at: &usize| ADDRESSES[*at].0 == ip || ipv6(*at) == address.ip();
    let at = (0..ADDRESSES.len()).find(is_at).unwrap_or(0);
    PopId::new(POPS[at].0).unwrap()
}

pub(super) fn names(codecs: &[i32]) -> String {
    let codecs = codecs.iter().filter_map(|c| proto::call::Codec::try_from(*c).ok());
    let codecs = codecs.filter_map(|c| pop_media::codec::Codec::try_from(c).ok());
    codecs.map(|c| c.name()).collect::<Vec<_>>().join(",")
}

fn describe_call(kind: &Kind) -> String {
    let media = |media: &Option<proto::call::Media>| {
        media.as_ref().map_or(String::new(), |m| {
            let event = if m.telephone_event { ",DTMF" } else { "" };
            format!(" ({}{event} {:?})", names(&m.codecs), m.direction())
        })
    };
    let leg = |report: &[u8]| match LegReport::decode(report).unwrap().received {
        0 => String::new(),
        received => format!(" ({received} received)"),
    };
    match kind {
        Kind::Setup(s) => format!("setup by {}{}", s.trunk_id, media(&s.media)),
        Kind::Progress(p) => format!("progress {}{}", p.status, media(&p.media)),
        Kind::Answer(a) => format!("answer{}", media(&a.media)),
        Kind::Reject(r) => format!("reject {} {}", r.status, r.reason),
        Kind::Cancel(_) => "cancel".to_owned(),
        Kind::Bye(b) if b.status == 0 => format!("bye{}", leg(&b.leg)),
        Kind::Bye(b) => format!("bye {} {}", b.status, b.reason),
        Kind::Update(u) => format!("update{}", media(&u.media)),
        Kind::UpdateAnswer(u) => format!("update answer{}", media(&u.media)),
        Kind::Info(i) => format!("info {}", String::from_utf8_lossy(&i.body)),
        Kind::Loss(l) => format!("loss {} %", l.percent),
        Kind::Leg(l) => format!("leg{}", leg(l)),
        Kind::UpdateReject(u) => format!("update reject {}", u.status),
        Kind::Guard(guard) => format!("guard {:?}", guard.kind.as_ref().unwrap()),
        Kind::Phone(_) => "phones".to_owned(),
        Kind::Rejoin(_) => "rejoin".to_owned(),
        Kind::Moved(_) => "moved".to_owned(),
        Kind::Transfer(_) => "transfer".to_owned(),
        Kind::Bulletin(_) => "bulletin".to_owned(),
        Kind::Program(_) => "program".to_owned(),
        Kind::Hello(_) | Kind::Ack(_) => unreachable!("the shell's own"),
    }
}

fn describe_cdr(cdr: &Cdr) -> String {
    let name = |codec: Option<pop_media::codec::Codec>| codec.map_or("-", |codec| codec.name());
    let trunk =
        |id: &Option<proto::id::TrunkId>| id.as_ref().map_or("-".to_owned(), |id| id.to_string());
    let quality =
        |q: &Option<QualityReport>| q.as_ref().map_or("-".to_owned(), |q| q.received.to_string());
    format!(
        "{} record: {:?} {} to {} {} {}, tried {}, {} to {}, legs {} and {}{}{}",
        cdr.pop,
        cdr.role,
        trunk(&cdr.trunk_in),
        trunk(&cdr.trunk_out),
        cdr.cause.name(),
        cdr.status,
        cdr.attempts,
        name(cdr.codec_in),
        name(cdr.codec_out),
        quality(&cdr.quality_in),
        quality(&cdr.quality_out),
        cdr.answered.map_or(String::new(), |at| format!(", talked {:?}", cdr.ended - at)),
        cdr.moved_from.as_ref().map_or(String::new(), |pop| format!(", before at {pop}")),
    )
}

pub(super) fn known(name: &str) -> bool {
    NAMES.iter().any(|(known, ..)| *known == name)
}
