//! The client of RPKI caches: RPKI-to-Router version 1 (RFC 8210), or 0 (RFC 6810) with an old cache.
//!
//! There is one connection at a time, in the configured order. A cache's records are used once they
//! are complete (End of Data) and until they expire, whichever cache sent them. Only records that
//! cover a watched address are kept, so a new address causes a Reset Query. Losing a cache never
//! counts against a route.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use proto::time::{Duration, Instant};

use super::rpki::{Vrp, Vrps};

/// The limit on records kept and on changes in one response. Each watched address needs a few.
const VRPS_MAX: usize = 65_536;
/// A cache that owes a response, or the rest of one, is dropped after this much silence.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a complete response.
const ANSWER_MAX: Duration = Duration::from_secs(600);
/// The least time between two Reset Queries for new addresses.
const RESET_QUERY_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// How long to stay on version 0; the cache may have been upgraded by then.
const VERSION_0_FOR: Duration = Duration::from_secs(24 * 3_600);
/// The cache does not know our version (RFC 8210 §12).
const UNSUPPORTED_VERSION: u16 = 4;

/// The refresh and expire intervals (RFC 8210 §6).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The cache is asked for changes after this long.
    pub refresh: Duration,
    /// Records are forgotten after this long.
    pub expire: Duration,
}

impl Timing {
    /// Takes the intervals that the cache sent, in seconds, and clamps them to the bounds of RFC 8210 §6.
    pub fn new(refresh: Option<u32>, expire: Option<u32>) -> Self {
        let seconds = |value: Option<u32>, default: u32, least: u32, most: u32| {
            Duration::from_secs(value.unwrap_or(default).clamp(least, most).into())
        };
        let expire = seconds(expire, 7_200, 600, 172_800);
        // The refresh comes in time for another try before it is forgotten.
        Self { refresh: seconds(refresh, 3_600, 1, 86_400).min(expire / 2), expire }
    }
}

/// The parts of a cache's PDU that we use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pdu {
    /// Serial Notify: the cache has new data.
    Notify(State),
    /// Cache Response: the requested records follow.
    Response {
        session: u16,
    },
    Record {
        vrp: Vrp,
        announced: bool,
    },
    End {
        state: State,
        timing: Timing,
    },
    /// Cache Reset: the cache cannot provide an incremental update.
    Reset,
    Error(u16),
    /// Router keys end up here.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    pub session: u16,
    /// The serial number wraps.
    pub serial: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Query {
    /// A Reset Query asks for everything.
    All,
    /// A Serial Query asks what has changed since this state.
    Since(State),
}

/// Why a connection to a cache is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RtrCloseReason {
    /// The other end closed it, or it broke.
    #[error("the connection was lost or closed by the cache")]
    Closed,
    #[error("the cache reports error {0} (RFC 8210 §12)")]
    Error(u16),
    #[error("malformed RTR message (RFC 8210 §5)")]
    Malformed,
    /// It owes an answer.
    #[error("the response timed out")]
    Silent,
    #[error("more than 65536 records for watched addresses")]
    TooMany,
    #[error("cannot be reached")]
    Unreachable,
    /// An unsolicited PDU, or one of another session or version.
    #[error("unexpected PDU (RFC 8210 §8)")]
    Unexpected,
    /// The cache supports only version 0, which the next connection uses.
    #[error("the cache supports only RTR version 0: reconnecting with that version")]
    Version,
}

impl RtrCloseReason {
    pub const NAMES: &'static [&'static str] = &[
        "closed",
        "error",
        "malformed",
        "silent",
        "too_many",
        "unexpected",
        "unreachable",
        "version",
    ];

    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Error(_) => "error",
            Self::Malformed => "malformed",
            Self::Silent => "silent",
            Self::TooMany => "too_many",
            Self::Unexpected => "unexpected",
            Self::Unreachable => "unreachable",
            Self::Version => "version",
        }
    }
}

#[derive(Debug, Clone)]
enum Phase {
    Disconnected,
    Idle,
    /// A query is under way.
    Querying {
        query: Query,
        since: Instant,
    },
    /// A response is arriving, with these changes to wanted prefixes.
    Receiving {
        vrps: Vrps,
        session: u16,
        begun: Instant,
        last_pdu: Instant,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RtrReport {
    pub cache: Option<usize>,
    pub version: u8,
    /// The state of the last complete response, and when it came.
    pub last_update: Option<(State, Instant)>,
    pub records: usize,
    /// When the records expire, unless they are refreshed.
    pub expires: Option<Instant>,
}

#[derive(Debug)]
pub struct Rtr {
    interest: Arc<BTreeSet<IpAddr>>,
    vrps: Arc<Vrps>,
    /// The cache last completed an answer then.
    fresh: Option<Instant>,
    timing: Timing,
    /// The index of the current or last cache, and its protocol version.
    cache: usize,
    version: u8,
    /// Since when the records have been stale.
    old: Option<Instant>,
    /// It answered in that version.
    agreed: bool,
    /// The cache's state, from this or an earlier connection.
    state: Option<State>,
    notified: Option<State>,
    phase: Phase,
    query: Option<Query>,
    last_reset_query: Option<Instant>,
}

impl Rtr {
    pub fn new() -> Self {
        Self {
            interest: Arc::default(),
            vrps: Arc::default(),
            fresh: None,
            timing: Timing::new(None, None),
            cache: 0,
            version: 1,
            old: None,
            agreed: false,
            state: None,
            notified: None,
            phase: Phase::Disconnected,
            query: None,
            last_reset_query: None,
        }
    }

    pub const fn vrps(&self) -> &Arc<Vrps> {
        &self.vrps
    }

    pub const fn version(&self) -> u8 {
        self.version
    }

    /// Replaces the set of watched addresses.
    pub fn set_interest(&mut self, addresses: &Arc<BTreeSet<IpAddr>>, now: Instant) {
        self.interest = addresses.clone();
        self.catch_up(now);
    }

    /// Handles a new connection to the cache with this index.
    pub fn connect(&mut self, cache: usize, now: Instant) {
        if cache != self.cache {
            // Another's serial numbers mean nothing to it.
            self.cache = cache;
            self.version = 1;
            self.old = None;
            self.state = None;
        }
        if self.version == 0 && now - *self.old.get_or_insert(now) >= VERSION_0_FOR {
            self.version = 1;
            self.old = None;
        }
        self.agreed = false;
        self.notified = None;
        let query = match self.state {
            Some(state) if !self.vrps.lacks(&self.interest) => Query::Since(state),
            _ => Query::All,
        };
        self.send_query(query, now);
    }

    /// Handles a lost connection. The records stay until they expire.
    pub fn disconnect(&mut self, why: RtrCloseReason) {
        self.phase = Phase::Disconnected;
        self.query = None;
        match why {
            RtrCloseReason::Version => self.version = 0,
            // The query may have been the cause.
            RtrCloseReason::Error(_) | RtrCloseReason::Unexpected | RtrCloseReason::TooMany => {
                self.state = None
            }
            _ => {}
        }
    }

    fn send_query(&mut self, query: Query, now: Instant) {
        if query == Query::All {
            self.last_reset_query = Some(now);
        }
        // Later notifications are newer than the response, or covered by it.
        self.notified = None;
        self.phase = Phase::Querying { query, since: now };
        self.query = Some(query);
    }

    /// Sends a query if one is due and none is outstanding.
    fn catch_up(&mut self, now: Instant) {
        if !matches!(self.phase, Phase::Idle) {
            return;
        }
        let refresh = self.fresh.map(|at| at + self.timing.refresh);
        let has_changes = self.notified.is_some_and(|notified| Some(notified) != self.state);
        match self.state {
            _ if self.vrps.lacks(&self.interest) => {
                if self.last_reset_query.is_none_or(|at| now - at >= RESET_QUERY_INTERVAL_MIN) {
                    self.send_query(Query::All, now);
                }
            }
            Some(state) if has_changes || refresh.is_none_or(|at| at <= now) => {
                self.send_query(Query::Since(state), now);
            }
            Some(_) => {}
            None => self.send_query(Query::All, now),
        }
    }

    /// Handles a PDU of the given version. Returns true if [`Self::vrps`] changed.
    pub fn handle(&mut self, version: u8, pdu: Pdu, now: Instant) -> Result<bool, RtrCloseReason> {
        if !self.agree(version, pdu)? {
            return Ok(false);
        }
        match (std::mem::replace(&mut self.phase, Phase::Disconnected), pdu) {
            (phase, Pdu::Notify(state)) => {
                self.phase = phase;
                self.notified = Some(state);
                self.catch_up(now);
            }
            (Phase::Receiving { vrps, session, begun, .. }, Pdu::Other) => {
                self.phase = Phase::Receiving { vrps, session, begun, last_pdu: now };
            }
            (phase, Pdu::Other) => self.phase = phase,
            (Phase::Querying { query, .. }, Pdu::Response { session }) => {
                self.phase = self.begin(query, session, now)?;
            }
            (Phase::Querying { query: Query::Since(_), .. }, Pdu::Reset) => {
                self.send_query(Query::All, now);
            }
            (Phase::Receiving { mut vrps, session, begun, .. }, Pdu::Record { vrp, announced }) => {
                if vrps.wants(&vrp.prefix) {
                    vrps.change(vrp, announced);
                }
                if vrps.len() > VRPS_MAX {
                    return Err(RtrCloseReason::TooMany);
                }
                self.phase = Phase::Receiving { vrps, session, begun, last_pdu: now };
            }
            (Phase::Receiving { vrps, session, .. }, Pdu::End { state, timing })
                if state.session == session =>
            {
                return Ok(self.end(vrps, state, timing, now));
            }
            _ => return Err(RtrCloseReason::Unexpected),
        }
        Ok(false)
    }

    /// The first answer settles the version (RFC 8210 §7). Returns false for what comes before it.
    fn agree(&mut self, version: u8, pdu: Pdu) -> Result<bool, RtrCloseReason> {
        match pdu {
            Pdu::Error(UNSUPPORTED_VERSION) if !self.agreed && self.version > 0 => {
                Err(RtrCloseReason::Version)
            }
            Pdu::Error(code) => Err(RtrCloseReason::Error(code)),
            Pdu::Notify(_) if !self.agreed => Ok(false),
            _ if self.agreed && version != self.version => Err(RtrCloseReason::Unexpected),
            _ if version > self.version => Err(RtrCloseReason::Unexpected),
            _ => {
                self.agreed = true;
                self.version = version;
                Ok(true)
            }
        }
    }

    fn begin(&self, query: Query, session: u16, now: Instant) -> Result<Phase, RtrCloseReason> {
        let vrps = match query {
            Query::All => Vrps::new(self.interest.clone()),
            // What changed in another session's data changes nothing in this one's.
            Query::Since(state) if state.session != session => {
                return Err(RtrCloseReason::Unexpected);
            }
            Query::Since(_) => Vrps::clone(&self.vrps),
        };
        Ok(Phase::Receiving { vrps, session, begun: now, last_pdu: now })
    }

    fn end(&mut self, vrps: Vrps, state: State, timing: Timing, now: Instant) -> bool {
        self.phase = Phase::Idle;
        self.state = Some(state);
        self.timing = timing;
        self.fresh = Some(now);
        let changed = *self.vrps != vrps;
        if changed {
            self.vrps = Arc::new(vrps);
        }
        self.catch_up(now);
        changed
    }

    /// Forgets what is too old, also without a cache. Returns true if [`Self::vrps`] changed.
    pub fn expire(&mut self, now: Instant) -> bool {
        let expired = self.expires().is_some_and(|at| at <= now);
        if expired {
            self.fresh = None;
            self.state = None;
            self.vrps = Arc::default();
        }
        expired
    }

    /// Sends the query that is due, and drops a silent cache.
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), RtrCloseReason> {
        let is_late = match &self.phase {
            Phase::Querying { since, .. } => now - *since >= RESPONSE_TIMEOUT,
            Phase::Receiving { begun, last_pdu, .. } => {
                now - *last_pdu >= RESPONSE_TIMEOUT || now - *begun >= ANSWER_MAX
            }
            Phase::Disconnected | Phase::Idle => false,
        };
        self.catch_up(now);
        if is_late { Err(RtrCloseReason::Silent) } else { Ok(()) }
    }

    fn expires(&self) -> Option<Instant> {
        self.fresh.map(|at| at + self.timing.expire)
    }

    pub fn poll_query(&mut self) -> Option<Query> {
        self.query.take()
    }

    pub fn report(&self) -> RtrReport {
        RtrReport {
            cache: (!matches!(self.phase, Phase::Disconnected)).then_some(self.cache),
            version: self.version,
            last_update: self.state.zip(self.fresh),
            records: self.vrps.len(),
            expires: self.expires(),
        }
    }
}

impl Default for Rtr {
    fn default() -> Self {
        Self::new()
    }
}
