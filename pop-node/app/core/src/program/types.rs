//! The inputs of a program, and the effects that it requests from its node.

use std::sync::Arc;

use bytes::Bytes;
use proto::control::Centre;
use proto::id::CallId;
use serde_json::{Map, Value};

use super::{AgentCall, ConferenceState, DialledCall, GuestCall};
use crate::call_params::CallDetails;
use crate::centre::{Congestion, Order, ToRouter};
use crate::document::Callee;
use crate::job::{Fault, Job, JobId, Method, Report};
use crate::sound::Tracks;

/// Information about the call and its app.
#[derive(Debug, Clone)]
pub struct Context {
    pub call: CallId,
    /// The `AccountSid` of requests and streams.
    pub account: String,
    /// `from`, `to` and `outbound` are kept in the state; a resumed program ignores these.
    pub from: String,
    pub to: String,
    /// The call was placed through the calls API.
    pub outbound: bool,
    pub details: CallDetails,
    /// The call is answered already: it is outbound, or an earlier node answered it.
    pub answered: bool,
    /// Where to fetch a document when another URL fails. Empty for none.
    pub fallback_url: String,
    /// The URL notified when the call has ended. Empty for none.
    pub status_url: String,
    /// What is typed in a Gather reaches no recording, stream or state.
    pub sensitive: bool,
    /// The wall clock at the moment the program is made, for opening hours.
    pub unix_ms: u64,
    /// The tenant's centre, which the node keeps current.
    pub centre: Option<Arc<Centre>>,
    /// Empty unless the node was cut off when the call came in.
    pub staffing: crate::centre::Staffing,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    Url {
        url: String,
        method: Method,
    },
    Xml(String),
    /// The encoded menu travels in the state, so the call keeps its version.
    Menu(Bytes),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// Each key comes once, and is one of `0`-`9`, `*`, `#`, `A`-`D`.
    Digit(char),
    /// A report from one of the shell's jobs.
    Report(JobId, Report),
    /// The calls of [`Effect::Dial`], whenever one of them has changed.
    DialProgress {
        attempt: u32,
        calls: Vec<DialledCall>,
    },
    /// A target of [`Effect::Dial`] answered and talks with the caller.
    DialAnswered {
        attempt: u32,
    },
    DialEnded {
        attempt: u32,
        status: DialStatus,
        seconds: u32,
    },
    /// The tenant may not ring this target or show this caller id. The fallback is played.
    DialForbidden {
        attempt: u32,
        why: String,
    },
    /// What the router asks about the ticket of an Enqueue.
    Order {
        ticket: String,
        order: Order,
    },
    /// Within an Enqueue, this takes the place of the progress, answer and end of [`Effect::Dial`].
    AgentCall(AgentCall),
    /// Precedes [`Input::Ended`] if the mesh's own failure has ended the call, with the `lost_by` of its ticket.
    Lost(&'static str),
    /// The customer of an outbound ticket has answered.
    CustomerAnswered,
    /// The call to that customer has failed, with this SIP status.
    CustomerRefused(u32, Option<Congestion>),
    /// The state of the conference, on joining and after each change, and whether this call records it.
    Conference {
        state: ConferenceState,
        is_recorder: bool,
    },
    /// The conference has ended (`Completed`), is full (`Busy`) or cannot be joined (`Failed`).
    ConferenceEnded(DialStatus),
    /// The response to [`Effect::StartRecording`], with `RecordingSid` and `RecordingUrl`.
    RecordingStarted {
        number: u32,
        sid: String,
        url: String,
    },
    /// The recording can be fetched. This may come after [`Input::Ended`].
    RecordingStored {
        number: u32,
        seconds: u32,
    },
    RecordingFailed {
        number: u32,
        why: String,
    },
    /// The calls API pauses or resumes recording. Streams get neither sound nor keys meanwhile.
    RecordingsPaused(bool),
    /// Whether any recording runs, which includes those that the calls API has started.
    Recorded(bool),
    /// The calls API replaces the document.
    Update(Source),
    /// The caller's POP is lost: sound and the caller's timeouts stand still, sockets stay.
    Suspended,
    /// Another POP has the caller: the prompt begins again, and the state is saved again.
    Rejoined,
    /// The call has ended. Keep ticking until `is_finished`, because the app is still being notified.
    Ended,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// The owner keeps this. It precedes the effects of the step that it describes.
    Save {
        state: Bytes,
        verb: &'static str,
    },
    /// Emitted at most once, before the first audio.
    Answer,
    /// Refuses a call that was not answered: 486 if busy, else 603. It implies [`Input::Ended`].
    Reject {
        busy: bool,
    },
    /// Refuses an unanswered call so that another node or POP takes it. It implies [`Input::Ended`].
    RefuseAsCutOff,
    /// Implies [`Input::Ended`].
    Hangup,
    /// Joins a screened callee with its caller. It implies [`Input::Ended`].
    PassScreening,
    /// Sends a key to the caller. The program leaves 200 ms for each.
    SendDigit(char),
    /// A resumed or rejoined program repeats it with the same attempt. The owner then does not dial again,
    /// but reports that attempt's status.
    Dial(Dial),
    /// Ends the ringing or the talk of this attempt, and brings the caller back.
    CancelDial {
        attempt: u32,
    },
    /// Whether the caller hears the program while the callee of the latest attempt stays.
    Hold(bool),
    /// Calls somebody into this call. It is never repeated, and the guest stays while the program wants it.
    CallGuest(GuestCall),
    /// Makes a guest the callee of this attempt.
    JoinGuest {
        attempt: u32,
        guest: u32,
    },
    /// A fetch that is to fail if the centre could not call this caller back.
    RequestCallback(JobId, Job),
    /// Places the call that an outbound ticket's program has been running without.
    CallCustomer,
    /// `Put` or `Remove`, for the tenant's router.
    Ticket(ToRouter),
    /// An event for the outbox. `id` is the same if another node reports the same event.
    TicketEvent {
        kind: &'static str,
        id: String,
        data: Map<String, Value>,
    },
    /// The caller has keyed what a Gather wants reported under this name.
    ReportInput {
        step: String,
        name: String,
    },
    /// Whether streams need both tracks from a tap, because the caller talks with somebody else.
    Listen(bool),
    /// A resumed program repeats it with the same number for each recording that runs.
    StartRecording {
        number: u32,
        tracks: Tracks,
    },
    StopRecording {
        number: u32,
    },
    /// A Gather of a sensitive app or an agent's pause begins (true) or is over.
    PauseRecordings(bool),
    /// The node passes this to the shell's jobs unread.
    Job(JobId, Job),
    /// The node logs it, counts it by `reason.label()` and shows it. The program notifies the app itself.
    Fault(Fault),
    /// The number of harmless, unsupported attributes in a document.
    Ignored(u32),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Dial {
    /// The number of this Dial within the call, from 1.
    pub attempt: u32,
    /// All ring at once; the first answer wins.
    pub callees: Vec<Callee>,
    /// `None` stands for the caller's own number.
    pub caller_id: Option<String>,
    pub hides_caller: bool,
    pub ring_s: u32,
    /// The program ends the talk after this long, by [`Effect::CancelDial`]. 0 means never.
    pub limit_s: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DialStatus {
    Completed,
    Busy,
    NoAnswer,
    Failed,
    Canceled,
}
