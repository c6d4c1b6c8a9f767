//! `CallProgram.state`: the state that the owning POP stores so that any node can resume the
//! program. Nodes of other versions read it, so a tag never changes its meaning.

use bytes::Bytes;
use prost::Message as _;
use proto::call::{CallerCheck, SipAddress};
use proto::recording::RecordingId;

/// 0.4.0 puts this byte, which is no valid tag, before a state with a ticket, a conference or a guest.
const PREFIX: u8 = 0;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SavedCall {
    /// The interpreter's own state. It is empty until the program has begun.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) program: Bytes,
    /// The process that saved this state.
    #[prost(fixed64, tag = "2")]
    pub(super) writer: u64,
    #[prost(string, tag = "3")]
    pub(super) from: String,
    #[prost(string, tag = "4")]
    pub(super) to: String,
    #[prost(uint64, tag = "5")]
    pub(super) created_unix_ms: u64,
    #[prost(message, optional, tag = "6")]
    pub(super) placed: Option<PlacementParams>,
    #[prost(message, repeated, tag = "7")]
    pub(super) recordings: Vec<Recording>,
    /// The number of the latest tap.
    #[prost(uint32, tag = "8")]
    pub(super) last_tap: u32,
    /// Secret keys are being gathered, or an agent has paused recording, so all taps pause.
    #[prost(bool, tag = "9")]
    pub(super) is_secret: bool,
    #[prost(uint32, tag = "10")]
    pub(super) faults: u32,
    #[prost(string, tag = "11")]
    pub(super) last_fault: String,
    #[prost(string, tag = "70")]
    pub(super) forwarded_from: String,
    /// The number of status callbacks sent so far.
    #[prost(uint32, tag = "71")]
    pub(super) status_callbacks: u32,
    /// The call's number among the guests of its parent, which `CallProgram.guest` names; 0 for no guest.
    #[prost(uint32, tag = "80")]
    pub(super) guest: u32,
    /// The node that placed the guests of the call or its parent, and its region. They gather there if they can.
    #[prost(string, tag = "81")]
    pub(super) room_node: String,
    #[prost(string, tag = "82")]
    pub(super) room_region: String,
    /// Moves to other nodes since the call was last at the node of its room.
    #[prost(uint32, tag = "83")]
    pub(super) moves: u32,
    /// The centre has placed the call, as a guest or to a customer. The app is told nothing of it.
    #[prost(bool, tag = "84")]
    pub(super) is_of_centre: bool,
    #[prost(message, optional, boxed, tag = "85")]
    pub(super) check: Option<Box<CallerCheck>>,
}

impl SavedCall {
    pub(super) fn read(state: &[u8]) -> Result<Self, prost::DecodeError> {
        Self::decode(state.strip_prefix(&[PREFIX]).unwrap_or(state))
    }
}

/// The parameters with which the calls API placed the call. An empty URL means the app's own.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PlacementParams {
    #[prost(string, tag = "1")]
    pub(super) url: String,
    #[prost(bool, tag = "2")]
    pub(super) by_get: bool,
    /// Keys to send after the answer.
    #[prost(string, tag = "40")]
    pub(super) send_digits: String,
    /// Set if the call leaves through a trunk that was named.
    #[prost(message, optional, tag = "41")]
    pub(super) address: Option<SipAddress>,
    /// Set if a Dial of that call placed this one, and the program only screens the callee.
    #[prost(string, tag = "42")]
    pub(super) parent_sid: String,
    #[prost(string, tag = "3")]
    pub(super) xml: String,
    #[prost(string, tag = "4")]
    pub(super) fallback_url: String,
    #[prost(string, tag = "5")]
    pub(super) status_url: String,
    /// The recording that starts with the answer.
    #[prost(message, optional, tag = "6")]
    pub(super) record: Option<Recording>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Recording {
    #[prost(string, tag = "1")]
    pub(super) sid: String,
    #[prost(bool, tag = "2")]
    pub(super) inbound: bool,
    #[prost(bool, tag = "3")]
    pub(super) outbound: bool,
    #[prost(bool, tag = "4")]
    pub(super) is_paused: bool,
    #[prost(bool, tag = "5")]
    pub(super) is_stopped: bool,
    /// The callback of a recording started through the calls API.
    #[prost(string, tag = "6")]
    pub(super) callback: String,
    /// The callback wants to know of the start, and has not been told yet.
    #[prost(bool, tag = "70")]
    pub(super) is_start_due: bool,
    /// Whether `Record=true` started it.
    #[prost(bool, tag = "71")]
    pub(super) is_from_answer: bool,
    /// When the calls API stopped it.
    #[prost(uint64, optional, tag = "72")]
    pub(super) stopped_unix_ms: Option<u64>,
    /// Its id has only the second.
    #[prost(uint64, optional, tag = "73")]
    pub(super) started_unix_ms: Option<u64>,
}

impl Recording {
    pub(super) fn id(&self) -> Option<RecordingId> {
        self.sid.parse().ok()
    }
}
