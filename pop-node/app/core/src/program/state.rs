//! The state that another node needs to resume a program. The document is kept as its XML, which
//! every version reads.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::{ConferenceState, Context, DialledCall, Effect, Program, STATE_BYTES_MAX};
use crate::document::{Hook, Recording, Stream};
use crate::job::{Fault, Reason};

const VERSION: u32 = 1;
/// Room for what a running verb adds: digits, the names of recordings, a fault.
const RESERVE: usize = 4 << 10;

/// Field 60 is the [`crate::webhook::CookieJar`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct State {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(string, tag = "2")]
    pub(super) from: String,
    #[prost(string, tag = "3")]
    pub(super) to: String,
    #[prost(bool, tag = "4")]
    pub(super) outbound: bool,
    #[prost(uint64, optional, tag = "5")]
    pub(super) answered_unix_ms: Option<u64>,
    /// The final `CallStatus`. It is empty while the call lasts.
    #[prost(string, tag = "6")]
    pub(super) ended_as: String,
    #[prost(bytes = "bytes", tag = "7")]
    pub(super) menu: Bytes,
    /// The JSON that the menu's `lookup` gave. Empty until it has answered or failed.
    #[prost(string, tag = "125")]
    pub(super) lookup: String,
    /// Where the menu goes on if the app of its `redirect` fails or leaves.
    #[prost(message, optional, tag = "126")]
    pub(super) menu_fallback: Option<Hook>,
    /// Set while `menu` is the challenge of call screening.
    #[prost(message, optional, tag = "127")]
    pub(super) postponed: Option<super::challenge::PostponedDocument>,
    /// The number of verbs and requests so far, from which idempotency keys are derived.
    #[prost(uint32, tag = "8")]
    pub(super) step: u32,

    /// The request in flight, with its own parameters. There is no document meanwhile.
    #[prost(message, optional, tag = "9")]
    pub(super) request: Option<Hook>,
    #[prost(btree_map = "string, string", tag = "10")]
    pub(super) params: BTreeMap<String, String>,
    #[prost(string, tag = "11")]
    pub(super) xml: String,
    #[prost(string, tag = "12")]
    pub(super) url: String,

    /// Which verb is running; the next field has its progress.
    #[prost(uint32, tag = "13")]
    pub(super) position: u32,
    #[prost(uint32, tag = "14")]
    pub(super) output: u32,
    #[prost(string, tag = "15")]
    pub(super) digits: String,
    #[prost(bool, tag = "16")]
    pub(super) dialled: bool,
    #[prost(uint64, optional, tag = "17")]
    pub(super) bridged_unix_ms: Option<u64>,
    #[prost(uint32, optional, tag = "18")]
    pub(super) recording_of_verb: Option<u32>,

    #[prost(uint32, tag = "19")]
    pub(super) attempts: u32,
    /// The calls of the running Dial.
    #[prost(message, repeated, tag = "40")]
    pub(super) dialled_calls: Vec<DialledCall>,
    /// Keys to send before the first document.
    #[prost(string, tag = "41")]
    pub(super) send_digits: String,
    /// The call that dialled this one, if this program screens its callee.
    #[prost(string, tag = "42")]
    pub(super) parent_sid: String,
    #[prost(bool, tag = "20")]
    pub(super) callee_busy: bool,
    /// Listen-only streams that run alongside the verbs.
    #[prost(message, repeated, tag = "21")]
    pub(super) forks: Vec<Stream>,
    #[prost(message, repeated, tag = "22")]
    pub(super) recordings: Vec<Recording>,
    #[prost(uint32, tag = "23")]
    pub(super) recordings_begun: u32,
    #[prost(message, repeated, tag = "65")]
    pub(super) transcriptions: Vec<super::transcript::Transcription>,
    /// Secrets are being typed.
    #[prost(bool, tag = "24")]
    pub(super) private: bool,
    /// Failures since the caller last chose something. At 1 the fallback runs, and at 2 the
    /// apology.
    #[prost(uint32, tag = "25")]
    pub(super) failures: u32,
    /// The latest fault, as parameters of a request.
    #[prost(btree_map = "string, string", tag = "26")]
    pub(super) error: BTreeMap<String, String>,
    /// The ticket of the running Enqueue, as JSON. It is set only in a state that is saved or resumed.
    #[prost(bytes = "bytes", tag = "120")]
    pub(super) ticket: Bytes,
    /// The number of tickets so far.
    #[prost(uint32, tag = "121")]
    pub(super) tickets: u32,
    /// The number of guests so far.
    #[prost(uint32, tag = "122")]
    pub(super) guests: u32,
    /// Set once the running Conference has been joined.
    #[prost(message, optional, tag = "130")]
    pub(super) conference: Option<ConferenceState>,
    #[prost(uint64, optional, tag = "131")]
    pub(super) joined_unix_ms: Option<u64>,
    /// The number of streams that the calls API has started.
    #[prost(uint32, tag = "132")]
    pub(super) api_streams: u32,
    /// A prompt of the menu was left out, because it could not be synthesized.
    #[prost(bool, tag = "133")]
    pub(super) has_skipped_prompt: bool,
    /// The result of the menu's latest check of opening hours.
    #[prost(bool, tag = "140")]
    pub(super) is_after_hours: bool,
    /// A Dial was answered.
    #[prost(bool, tag = "141")]
    pub(super) was_forwarded: bool,
    #[prost(bool, tag = "142")]
    pub(super) has_left_message: bool,
}

impl State {
    pub(super) fn new(context: &Context) -> Self {
        // The caller chooses these, and must not be able to fill the state.
        let short = |name: &str| name.chars().take(128).collect();
        Self {
            version: VERSION,
            from: short(&context.from),
            to: short(&context.to),
            outbound: context.outbound,
            answered_unix_ms: context.answered.then_some(context.unix_ms),
            ..Self::default()
        }
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, Fault> {
        let state = Self::decode(bytes).ok().filter(|state| state.version == VERSION);
        state.ok_or_else(|| {
            Reason::BadDocument.because("the program was saved by a newer node: upgrade this one")
        })
    }

    pub(super) fn step_to(&mut self, position: u32) {
        self.step += 1;
        self.position = position;
        self.output = 0;
        self.dialled = false;
        self.bridged_unix_ms = None;
        self.recording_of_verb = None;
        self.digits.clear();
        self.ticket.clear();
        self.conference = None;
        self.joined_unix_ms = None;
    }

    pub(super) fn check_size(&self, more: usize) -> Result<(), Fault> {
        if self.encoded_len() + more + RESERVE > STATE_BYTES_MAX {
            return Err(Reason::TooLarge.because(
                "the document, streams and recordings of the call exceed 20 KiB in total",
            ));
        }
        Ok(())
    }
}

impl Program {
    pub(super) fn save(&mut self) {
        // With secret digits in the request, the Gather's state stands: they are typed again.
        if self.state.private && self.state.request.is_some() && !self.is_queued() {
            return;
        }
        let state = self.encode_state().into();
        if !self.is_state_repeated(&state) {
            self.outbox.effects.retain(|effect| !matches!(effect, Effect::Save { .. }));
            self.outbox.effects.push_front(Effect::Save { state, verb: self.verb() });
        }
    }
}
