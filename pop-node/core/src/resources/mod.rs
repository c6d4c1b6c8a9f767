//! What all calls of a POP share: ids, ports, the index, records, links and the queue of commands.
//!
//! Nothing here knows the states of a call. A part that keeps its own invariants is a field; queues,
//! counts and flags change through methods only.

mod addresses;
mod call_backs;
mod caller_checks;
pub(crate) mod callers;
mod capacity;
mod commands;
mod config;
mod counters;
mod ids;
mod index;
mod links;
mod login;
mod pace;
pub(crate) mod password_checks;
mod peers;
pub(crate) mod phones;
mod ports;
mod prepared;
pub(crate) mod records;
pub(crate) mod registrars;
mod taps;
mod tls;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
pub use caller_checks::{CallerCounters, CallerLookup, CallerSettings, NO_KEY};
pub(crate) use capacity::{Demand, call_cost};
pub(crate) use commands::Resolved;
pub use commands::{
    AddressCommand, CallStream, Initiator, LinkState, Notice, PopCommand, ResolveError, StreamEvent,
};
pub use config::{
    Advertise, InheritedAddresses, Limits, MediaAddresses, PopConfig, Secret, Timing,
};
pub use counters::{PopCounters, Refusal};
pub(crate) use ids::CallKey;
pub(crate) use index::Handle;
pub(crate) use links::{Begin, Link, LocalMessage, is_lost};
pub(crate) use login::AuthRequest;
use pop_media::media::MediaCommand;
use pop_sip::sip::digest::{Credentials, Nonces};
use pop_sip::sip::{self, ClientTx, Endpoint, Flow, Request, Response, ServerTx, Text, Transport};
pub(crate) use prepared::{
    CANCEL_TIMEOUT, CallerRefusal, Cancels, FENCING_TIMEOUT, PREPARED_BYTES_MAX, confirms_cancel,
    prepare_bye,
};
use proto::e164::E164;
use proto::id::{CallId, PopId, TrunkId};
use proto::time::Instant;
pub use records::{
    CallTimeline, CalledParty, Cdr, CdrRole, Details, EndCause, LegSide, LegTimeline, Settlement,
};
pub(crate) use records::{LATE_BYE_WINDOW, Record, sip_side};
pub use tls::{TlsPeer, TlsSummary};

use self::ids::Ids;
use self::index::Index;
use self::pace::Pace;
use self::peers::Peers;
use self::ports::Ports;
use self::records::Records;
use self::taps::Taps;
use self::tls::Handshakes;
use crate::bans::Bans;
use crate::caps::{Caps, CapsContext};
use crate::health::Health;
use crate::history::History;
use crate::random::splitmix;
use crate::route::{Router, Sample};
use crate::sickness::SicknessDetector;
use crate::symptoms::Symptoms;
use crate::view::View;

/// Their trunks may challenge these BYEs. There are never more of them than transactions.
pub(crate) type PendingByes = BTreeMap<ClientTx, PendingBye>;

#[derive(Debug)]
pub(crate) struct PendingBye {
    pub(crate) bye: Request,
    pub(crate) flow: Flow,
    pub(crate) credentials: Credentials,
    pub(crate) retries: u8,
}

#[derive(Debug)]
pub(crate) struct Resources {
    pub(crate) config: PopConfig,
    pub(crate) endpoint: Endpoint,
    pub(crate) view: View,
    pub(crate) router: Router,
    advertised_media: sip::AdvertisedHosts,
    /// Trunks whose last SDP was not of the IP version of their SIP, and whether that SIP was IPv4.
    crossed_families: BTreeSet<(TrunkId, bool)>,
    pub(crate) callers: callers::CallerIndex,
    pub(crate) tls: Handshakes,
    pub(crate) ids: Ids,
    pub(crate) nonces: Nonces,
    pub(crate) bans: Bans,
    /// Kept apart, or any website could have the desk phones of its visitors banned.
    pub(crate) token_bans: Bans,
    pub(crate) ports: Ports,
    pub(crate) dtls_fingerprint: pop_media::media::Fingerprint,
    pub(crate) peers: Peers,
    pub(crate) phones: phones::Phones,
    pub(crate) health: Health,
    pub(crate) history: History,
    pub(crate) sickness_detector: SicknessDetector,
    pub(crate) registrars: registrars::Registrars,
    links: BTreeMap<PopId, LinkState>,
    /// Application nodes that answer no probe on any path.
    unseen: BTreeSet<PopId>,
    /// All members that answer no probe. Nobody has confirmed that, so only urgent calls act on it.
    pub(crate) unseen_pops: BTreeSet<PopId>,
    pub(crate) index: Index,
    pub(crate) records: Records,
    pub(crate) taps: Taps,
    pub(crate) caps: Caps,
    pub(crate) caller_checks: caller_checks::CallerChecks,
    pub(crate) symptoms: Symptoms,
    pub(crate) password_checks: password_checks::PasswordChecks,

    pub(crate) pending_byes: PendingByes,
    pub(crate) prepared: prepared::PendingMessages,
    pub(crate) counters: PopCounters,
    commands: VecDeque<PopCommand>,
    local_messages: VecDeque<LocalMessage>,
    trunk_calls: BTreeMap<TrunkId, u32>,
    /// The number of unfinished calls; a local call counts once.
    live_calls: usize,
    pub(crate) queued: capacity::QueuedCalls,
    /// The number of halves that transcode, or are expected to.
    transcoding: usize,
    pub(crate) pace: Pace,
    closing: bool,
    /// We were declared lost, or a newer process has our name.
    fenced: bool,
    /// Although fenced, we still have our name, and register again.
    pub(crate) is_returning: bool,
    /// The control plane refuses our certificate.
    pub(crate) is_revoked: bool,
    /// Our partner or heir has our addresses.
    pub(crate) is_standby: bool,
}

fn ports(config: &PopConfig) -> Ports {
    if config.media_shared {
        Ports::shared(*config.media_ports.start(), config.media_threads)
    } else {
        Ports::new(&config.media_ports, config.timing.port_quarantine, config.media_threads)
    }
}

impl Resources {
    pub(crate) fn new(config: PopConfig, now: Instant) -> Self {
        let mut ids = Ids::new(&config);
        let endpoint = sip::Config {
            timers: config.sip_timers,
            secret: u128::from_be_bytes(ids.unguessable()),
            max_transactions: config.limits.max_transactions,
            user_agent: Text::from_static("Voxmesh"),
            supported: vec![
                Text::from_static("timer"),
                Text::from_static("100rel"),
                Text::from_static("replaces"),
                Text::from_static("norefersub"),
            ],
        };
        Self {
            endpoint: Endpoint::new(endpoint, now),
            view: View::default(),
            router: Router::default(),
            crossed_families: BTreeSet::new(),
            advertised_media: sip::AdvertisedHosts::default(),
            callers: callers::CallerIndex::default(),
            tls: Handshakes::default(),
            ports: ports(&config),
            peers: Peers::default(),
            phones: phones::Phones::default(),
            registrars: registrars::Registrars::default(),
            bans: Bans::default(),
            token_bans: Bans::default(),
            health: Health::new(splitmix(config.seed ^ 0x4ea1)),
            sickness_detector: SicknessDetector::default(),
            links: BTreeMap::new(),
            unseen: BTreeSet::new(),
            unseen_pops: BTreeSet::new(),
            index: Index::default(),
            history: History::new(config.limits.history_legs),
            taps: Taps::default(),
            caps: Caps::default(),
            caller_checks: <_>::default(),
            symptoms: Symptoms::default(),
            password_checks: <_>::default(),
            records: Records::new(config.timing.report_limit),

            pending_byes: PendingByes::new(),
            prepared: <_>::default(),
            counters: PopCounters::default(),
            commands: VecDeque::new(),
            local_messages: VecDeque::new(),
            trunk_calls: BTreeMap::new(),
            live_calls: 0,
            queued: <_>::default(),
            transcoding: 0,
            pace: Pace::default(),
            closing: false,
            fenced: false,
            is_returning: false,
            is_revoked: false,
            is_standby: config.partner.is_some(),
            dtls_fingerprint: <_>::default(),
            nonces: Nonces::new(ids.unguessable(), config.timing.nonce_lifetime),
            ids,
            config,
        }
    }

    /// Returns the caps with what they judge by.
    pub(crate) fn caps_at(&mut self, now: Instant) -> (&mut Caps, CapsContext<'_>) {
        (&mut self.caps, CapsContext { view: &self.view, now, unix_ms: self.router.unix_ms(now) })
    }

    #[cfg(test)]
    pub(crate) fn use_media_threads(&mut self, threads: u8) {
        self.config.media_threads = threads;
        self.ports = ports(&self.config);
    }

    pub(crate) fn media(&mut self, command: MediaCommand) {
        self.commands.push_back(PopCommand::Media(command));
    }

    /// Sends a request of a call; `None` if there are too many transactions.
    pub(crate) fn request(
        &mut self,
        key: CallKey,
        request: Request,
        flow: Flow,
        now: Instant,
    ) -> Option<ClientTx> {
        let tx = self.endpoint.request(request, flow, now).ok()?;
        self.index.add(Handle::Client(tx), key);
        Some(tx)
    }

    pub(crate) fn respond(&mut self, tx: ServerTx, response: Response, now: Instant) {
        self.endpoint.respond(tx, response, now);
    }

    /// Gives an INVITE of ours up: should it be answered after all, see `stray_answer`.
    pub(crate) fn abandon(&mut self, tx: ClientTx, now: Instant) {
        self.endpoint.cancel(tx, now);
        self.index.remove(&Handle::Client(tx));
    }

    /// Has a name looked up for a half; gives the number of the query.
    pub(crate) fn resolve(
        &mut self,
        key: CallKey,
        host: String,
        port: u16,
        transport: Transport,
    ) -> u64 {
        let query = self.look_up(host, port, transport);
        self.index.add(Handle::Query(query), key);
        query
    }

    /// Has a name looked up; gives the number of the query.
    pub(crate) fn look_up(&mut self, host: String, port: u16, transport: Transport) -> u64 {
        let query = self.ids.number();
        self.commands.push_back(PopCommand::Resolve { query, host, port, transport });
        query
    }

    fn send_sip(&mut self, flow: Flow, bytes: Bytes) {
        match phones::is_relayed(&flow) {
            true => self.relay_to_phone(&flow, bytes),
            false => self.commands.push_back(PopCommand::SendSip { flow, bytes }),
        }
    }

    /// Moves what the parts produced to the commands.
    pub(crate) fn collect(&mut self) {
        while let Some(transmit) = self.endpoint.poll_transmit() {
            self.send_sip(transmit.flow, transmit.bytes);
        }
        self.collect_fetches();
        self.send_registration_reports();
        while let Some(alarm) = self.caps.poll_alarm() {
            if let Some(count) = self.counters.fraud_alarms.get_mut(alarm.kind as usize) {
                *count += 1;
            }
            self.notice(Notice::Fraud(alarm));
        }
        for mut cdr in self.records.take_ready() {
            self.records.note_final(&mut cdr);
            self.counters.cdrs += 1;
            cdr.measure_trunk(self);
            self.log_outcome(&cdr);
            if let Some(call) = records::FailedEmergencyCall::find(&cdr, &self.view) {
                self.notice(Notice::EmergencyCallFailed(call));
            }
            let is_provisional = cdr.is_billed_talk() && self.records.held.remove(&cdr.call_id);
            let command = if is_provisional { PopCommand::ProvisionalCdr } else { PopCommand::Cdr };
            self.commands.push_back(command(Box::new(cdr)));
        }
    }

    /// Has a provisional CDR exported or discarded. One that still waits for its reports is exported then.
    pub(crate) fn settle_record(&mut self, call: CallId, settlement: Settlement) {
        if !self.records.held.remove(&call) {
            self.commands.push_back(PopCommand::SettleCdr { call, settlement });
        } else if settlement != Settlement::Confirmed {
            self.records.only_here.remove(&call);
        }
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.commands.push_back(PopCommand::Notice(notice));
    }

    /// Counts a call towards the floors of its route, and logs a trunk that falls below one.
    pub(crate) fn measure_trunk(
        &mut self,
        to: &E164,
        trunk: &TrunkId,
        sample: Sample,
        now: Instant,
    ) {
        if let Some(demotion) = self.router.measure(&self.view, to, trunk, sample, now) {
            self.commands.push_back(PopCommand::Notice(Notice::BelowFloor(demotion)));
        }
    }

    pub(crate) fn command(&mut self, command: PopCommand) {
        self.commands.push_back(command);
    }

    pub(crate) fn poll_command(&mut self) -> Option<PopCommand> {
        let command = self.commands.pop_front()?;
        if let PopCommand::SendSip { flow, bytes } = &command {
            self.history.note(flow, bytes, true, &self.view);
        }
        Some(command)
    }

    pub(crate) fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }

    /// Returns whether calls have given back all that they took.
    pub(crate) fn is_idle(&self) -> bool {
        self.index.is_empty()
            && self.ports.used() == 0
            && self.trunk_calls.is_empty()
            && self.transcoding == 0
            && self.peers.is_idle()
            && self.pending_byes.is_empty()
            && self.records.is_empty()
            && self.history.live().next().is_none()
            && self.taps.is_empty()
            && self.caps.is_idle()
            && self.local_messages.is_empty()
            && self.commands.is_empty()
    }
}
