//! The inputs and outputs of a [`Node`](super::Node), as plain data.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use pop_core::pop::CallStream;
use pop_media::media::MediaConfig;
use proto::call::CallMessage;
use proto::control::{App, Centre};
use proto::e164::E164;
use proto::id::{CallId, PopId};
use proto::overlay::PathId;
use proto::recording::RecordingId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::centre::ToRouter;
use crate::job::{Fault, Job, JobId, Reason};
use crate::recording::Piece;
use crate::router::LinkId;

pub const PROGRAM_STARTED: &str = "program.started";
pub const PROGRAM_FAILED: &str = "program.failed";
pub const PROGRAM_INPUT: &str = "program.input";
pub const PROGRAM_ENDED: &str = "program.ended";
pub const RECORDING_STORED: &str = "recording.stored";
pub const RECORDING_FAILED: &str = "recording.failed";

/// Every path of the calls API begins so. An account follows.
pub const ACCOUNTS: &str = "/2010-04-01/Accounts/";

#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub id: PopId,
    pub max_calls: usize,
    /// Programs fetch recordings here. It has no slash at the end.
    pub api_url: String,
    /// Its seed must differ for each process, because it also identifies the writer of a saved state.
    pub media: MediaConfig,
}

/// The shell executes these effects in order.
#[derive(Debug)]
pub enum Command {
    OpenStream(CallStream),
    Send(CallStream, CallMessage),
    CloseStream(CallStream),
    Datagram {
        peer: PopId,
        path: PathId,
        bytes: Bytes,
    },
    /// The job is to be done with the secrets and the reach of `app`.
    Job {
        program: u64,
        app: Arc<App>,
        id: JobId,
        job: Box<Job>,
    },
    /// The program is gone, and its sockets are to be closed.
    Forget {
        program: u64,
    },
    Record(Box<Piece>),
    /// Wait until the recording is in its store, then call `handle_stored`.
    AwaitRecording(Box<PendingRecording>),
    /// Answer a request of the calls API with a recording from its store.
    Fetch {
        request: u64,
        wanted: RecordingQuery,
    },
    /// Answer a request of the calls API by erasing a number from the records of the token's tenant.
    Erase {
        request: u64,
        token: String,
        number: E164,
    },
    /// Answer a request of the calls API by moving a caller to a list of the token's tenant.
    ListCaller {
        request: u64,
        token: String,
        number: E164,
        list: proto::control::CallerList,
    },
    /// Answer a request of the calls API by revoking the login tokens of a user of the token's tenant.
    RevokeUser {
        request: u64,
        token: String,
        user: String,
        issued_before_s: u64,
    },
    Reply {
        request: u64,
        reply: Reply,
    },
    /// An event for the outbox. `id` is the same if another node reports the same event.
    Event {
        kind: &'static str,
        id: String,
        data: Value,
    },
    /// A fault for the log.
    Fault {
        call: CallId,
        app: String,
        fault: Fault,
    },
    Centre(CentreCommand),
}

/// An effect on the routers of this node, or on a client of the centre socket.
#[derive(Debug, Clone, PartialEq)]
pub enum CentreCommand {
    Router(RouterInput),
    Send { socket: u64, text: String },
    Close { socket: u64, code: u16, reason: String },
}

#[derive(Debug, Clone, PartialEq)]
pub enum RouterInput {
    /// Starts the centre's router, unless it runs.
    Open(LinkId, Arc<Centre>),
    Message(LinkId, ToRouter),
    Close(LinkId),
}

#[derive(Debug, Clone)]
pub struct PendingRecording {
    pub id: RecordingId,
    pub app: Arc<App>,
    /// The store of its domain.
    pub place: String,
    pub(super) call: CallId,
    pub(super) program: u64,
    pub(super) callback: String,
    pub(super) started_unix_ms: Option<u64>,
    pub(super) track: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordingQuery {
    pub id: RecordingId,
    pub tenant: String,
    pub place: String,
    pub action: RecordingAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordingAction {
    Describe,
    Download,
    Delete,
}

#[derive(Clone)]
pub struct Request {
    pub token: String,
    pub is_delete: bool,
    pub is_post: bool,
    pub path: String,
    pub params: Vec<(String, String)>,
    /// A random id, used for the call if the request places one.
    pub fresh: CallId,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    pub status: u16,
    pub body: Value,
}

impl Reply {
    /// Makes an error in the shape that client libraries read.
    pub fn error(status: u16, message: &str) -> Self {
        let code = match status {
            400 => 20_001,
            401 => 20_003,
            405 => 20_004,
            _ => 20_000 + u32::from(status),
        };
        Self { status, body: json!({ "status": status, "code": code, "message": message }) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub call: CallId,
    pub app: String,
    pub verb: String,
    /// `None` while the POP of the call is lost.
    pub owner: Option<PopId>,
}

#[derive(Debug, Clone, Default)]
pub struct Counters {
    pub started: u64,
    /// Programs that resumed here after the loss of a node or a POP.
    pub resumed: u64,
    /// Calls, taps and messages that were refused, by reason.
    pub refused: BTreeMap<&'static str, u64>,
    pub faults: BTreeMap<Reason, u64>,
    pub ignored_attributes: u64,
    /// Audio frames skipped because the node was behind.
    pub skipped_frames: u64,
    /// Times that this node turned to another node for a tenant's router.
    pub router_changes: u64,
    /// Calls that this node sent on to the node of their room.
    pub room_moves: u64,
}
