//! What goes into and comes out of `Pop` besides SIP: plain data.

use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use pop_media::media::{BrowserFault, MediaCommand};
use pop_sip::sip::{Flow, Transport};
use proto::call::CallMessage;
use proto::call::call_message::Kind;
use proto::id::{CallId, PopId};

use super::{CallerLookup, Cdr, InheritedAddresses, Settlement};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Initiator {
    Local,
    Remote,
}

/// The call signaling stream of one call to another POP.
///
/// `number` is never used twice for a peer and initiator in the life of a process; the core numbers
/// the streams it opens, the shell those the peer opens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallStream {
    pub peer: PopId,
    pub number: u64,
    pub initiator: Initiator,
}

/// What happened to a call stream. After `Closed` or `Failed` nothing more comes.
#[derive(Clone, PartialEq)]
pub enum StreamEvent {
    /// It is open. Messages may be sent before; the shell keeps them until then.
    Opened,
    /// The peer sent a message.
    Message(CallMessage),
    /// The peer ended it.
    Closed,
    /// It could not be opened, or broke, or carried something malformed.
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkState {
    /// A connection is up.
    Up,
    /// There is none; all its streams are gone.
    Down,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ResolveError {
    /// There is no such name, or no address of a family we have.
    #[error("the name has no address")]
    NotFound,
    /// No answer came in time.
    #[error("no name server answered")]
    Timeout,
}

/// The shell executes these effects in order.
#[derive(Clone, PartialEq)]
pub enum PopCommand {
    /// Send one SIP message. On `connection: 0` over TCP, reuse a connection to `remote` or open
    /// one; report failure with `handle_transport_error`.
    SendSip {
        flow: Flow,
        bytes: Bytes,
    },
    /// Open a call stream; messages for it follow at once.
    OpenStream {
        stream: CallStream,
    },
    /// Send a message on a call stream.
    SendCall {
        stream: CallStream,
        message: CallMessage,
    },
    /// Finish a call stream after what was sent; its later events are ignored.
    CloseStream {
        stream: CallStream,
    },
    Media(MediaCommand),
    /// Find the addresses of a name, best first (SRV when `port` is 0; RFC 3263).
    Resolve {
        /// The answer carries this number.
        query: u64,
        host: String,
        /// 0 means SRV, or 5060.
        port: u16,
        transport: Transport,
    },
    LookUpCaller(CallerLookup),
    /// A call ended: write its record.
    Cdr(Box<Cdr>),
    /// Store and copy a billable record, but do not export it yet; see `Pop::expect_record_copies`.
    ProvisionalCdr(Box<Cdr>),
    SettleCdr {
        call: CallId,
        settlement: Settlement,
    },
    /// A call has begun, was answered, or has moved here: keep this record until its billable CDR replaces it.
    InterimCdr(Box<Cdr>),
    /// The call of an interim record is no longer here, and gets no CDR here. Keep the record for merging.
    CloseInterimCdr {
        call: CallId,
        ended: proto::time::Instant,
    },
    /// Keep this record for merging: nobody has taken the call over from its lost POP.
    PartialCdr(Box<Cdr>),
    /// Listen for SIP at the addresses of a lost POP, too; report failure with `handle_not_inherited`.
    Inherit(InheritedAddresses),
    /// Stop listening at the addresses of another POP.
    Disinherit(InheritedAddresses),
    FloatingAddress(AddressCommand),
    /// Write a line into the log.
    Notice(Notice),
}

/// What a POP with a partner does with the pair's addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressCommand {
    /// Listen at them as soon as possible, and report that with `handle_address_open`.
    Open,
    /// Stop listening at them, and close all their connections.
    Close,
    /// Register again, which gives them and all calls to the partner.
    Yield,
}

/// An event for the operator's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    EmergencyCallFailed(super::records::FailedEmergencyCall),
    /// A cap was reached, a closed destination was called, or calling has changed suddenly.
    Fraud(crate::caps::Alarm),
    /// A source has failed to log in too often.
    Banned(crate::bans::Ban),
    /// The login of a phone account failed.
    LoginFailed {
        account: proto::id::TrunkId,
        source: SocketAddr,
        fault: crate::symptoms::LoginFault,
    },
    /// A browser's media did not connect.
    BrowserFailed {
        trunk: proto::id::TrunkId,
        call: CallId,
        source: SocketAddr,
        fault: BrowserFault,
    },
    /// An address of a trunk went down, or is back.
    Health(crate::health::Change),
    /// A trunk is registered at its carrier: for the first time, again, or at another registrar.
    Registered {
        trunk: proto::id::TrunkId,
        registrar: SocketAddr,
    },
    /// A trunk could not register, and the reason is new.
    NotRegistered {
        trunk: proto::id::TrunkId,
        why: String,
    },
    /// A trunk fell below a route's floor of quality.
    BelowFloor(crate::route::Demotion),
    /// A drain begins, because an operator wants it or the process stops.
    Draining {
        /// The number of calls at this POP.
        calls: usize,
    },
    /// The last call has moved or ended.
    Drained,
    /// The operator ended the drain.
    DrainEnded,
    /// Checkpoints leave the region in which they should stay, because no POP there could save the call.
    GuardedAbroad,
    /// The process stops although calls are still here.
    NotDrained {
        /// The number of calls that standbys are to take over.
        left: usize,
        /// The number of calls that were hung up or refused.
        ended: usize,
        /// A majority of the control nodes answers.
        quorum: bool,
    },
    /// Halves of a lost POP are ours to take.
    TakingOver {
        from: PopId,
        halves: usize,
    },
    /// None of them is under way any more.
    TookOver {
        from: PopId,
        /// The number of halves that go on here.
        saved: usize,
        /// The number of halves that do not: they could not be taken, or were hung up meanwhile.
        gone: usize,
    },
}

/// The result of a DNS lookup.
pub(crate) type Resolved = Result<Vec<SocketAddr>, ResolveError>;

/// Names a message for the log, where no telephone number may stand.
const fn kind(message: &CallMessage) -> &'static str {
    match &message.kind {
        Some(Kind::Setup(_)) => "setup",
        Some(Kind::Progress(_)) => "progress",
        Some(Kind::Answer(_)) => "answer",
        Some(Kind::Reject(_)) => "reject",
        Some(Kind::Cancel(_)) => "cancel",
        Some(Kind::Bye(_)) => "bye",
        Some(Kind::Info(_)) => "info",
        Some(Kind::Update(_)) => "update",
        Some(Kind::UpdateAnswer(_)) => "update_answer",
        Some(Kind::UpdateReject(_)) => "update_reject",
        Some(Kind::Hello(_)) => "hello",
        Some(Kind::Ack(_)) => "ack",
        Some(Kind::Loss(_)) => "loss",
        Some(Kind::Leg(_)) => "leg",
        Some(Kind::Guard(_)) => "guard",
        Some(Kind::Phone(_)) => "phone",
        Some(Kind::Rejoin(_)) => "rejoin",
        Some(Kind::Moved(_)) => "moved",
        Some(Kind::Program(_)) => "program",
        Some(Kind::Transfer(_)) => "transfer",
        Some(Kind::Bulletin(_)) => "bulletin",
        None => "nothing",
    }
}

impl fmt::Debug for StreamEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Opened => f.write_str("Opened"),
            Self::Message(message) => write!(f, "Message({})", kind(message)),
            Self::Closed => f.write_str("Closed"),
            Self::Failed => f.write_str("Failed"),
        }
    }
}

impl fmt::Debug for PopCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SendSip { flow, bytes } => {
                let word = bytes.split(|b| *b == b' ').next().unwrap_or_default();
                let word = String::from_utf8_lossy(word);
                write!(f, "SendSip({word}…, {} B to {flow:?})", bytes.len())
            }
            Self::OpenStream { stream } => write!(f, "OpenStream({stream:?})"),
            Self::SendCall { stream, message } => {
                write!(f, "SendCall({} on {stream:?})", kind(message))
            }
            Self::CloseStream { stream } => write!(f, "CloseStream({stream:?})"),
            Self::Media(command) => write!(f, "Media({command:?})"),
            Self::Resolve { query, host, port, transport } => {
                write!(f, "Resolve({query}, {host}:{port} {transport:?})")
            }
            Self::LookUpCaller(_) => f.write_str("LookUpCaller"),
            Self::Cdr(cdr) => write!(f, "Cdr({cdr:?})"),
            Self::ProvisionalCdr(cdr) => write!(f, "ProvisionalCdr({cdr:?})"),
            Self::SettleCdr { call, settlement } => write!(f, "SettleCdr({call}, {settlement:?})"),
            Self::InterimCdr(cdr) => write!(f, "InterimCdr({cdr:?})"),
            Self::CloseInterimCdr { call, ended } => write!(f, "CloseInterimCdr({call}, {ended})"),
            Self::PartialCdr(cdr) => write!(f, "PartialCdr({cdr:?})"),
            Self::Notice(notice) => write!(f, "Notice({notice:?})"),
            Self::Inherit(heritage) => write!(f, "Inherit({})", heritage.pop),
            Self::Disinherit(heritage) => write!(f, "Disinherit({})", heritage.pop),
            Self::FloatingAddress(command) => write!(f, "FloatingAddress({command:?})"),
        }
    }
}
