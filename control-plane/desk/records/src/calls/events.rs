//! What happens to calls and tickets. The mesh may report one thing several times, but these come once.

use desk_platform::Timestamp;
use proto::centre::events::Ticket;
use serde::{Deserialize, Serialize};

use crate::ids::{CallId, ContactId};

pub struct CallCreated {
    pub call_id: CallId,
}

#[derive(Serialize)]
pub struct CallEnded {
    pub call_id: CallId,
    pub contact_id: Option<ContactId>,
}

/// The mesh has said what the menu or app did with it.
pub struct CallOutcomeStored {
    pub call_id: CallId,
}

/// The carrier's `sip_status` of an outbound call is stored. It may be repeated.
pub struct CallRejected {
    pub call_id: CallId,
}

/// The customer has keyed what a `Gather` has named in its `#event`. It may be repeated.
#[derive(Deserialize)]
pub struct InputReported {
    pub name: String,
    pub to: String,
}

/// If the mesh has not reported the end in time, the result is `lost`, and a late report comes as well.
#[derive(Serialize, Deserialize)]
pub struct TicketEnded {
    pub ticket: String,
    pub call_id: Option<CallId>,
    pub queue: String,
    pub result: Option<String>,
    pub agent: Option<String>,
}

/// A failure of the mesh has ended a call in which the customer waited or talked. It follows [`TicketEnded`].
pub struct CallDropped {
    pub call_id: CallId,
    pub ticket: Ticket,
    /// The subject of the token of the agent who had answered.
    pub agent: Option<String>,
    pub at: Timestamp,
}

#[derive(Serialize)]
pub struct TicketWrapped {
    pub ticket: String,
    pub agent: String,
    pub disposition: Option<String>,
}

#[derive(Serialize)]
pub struct SurveyAnswered {
    pub call_id: CallId,
    pub score: i64,
}

pub struct RecordingStored {
    pub call_id: CallId,
}

/// The start or the end of a ticket whose call has a contact. An outbound one starts when the customer is dialled.
/// Unlike the others, it may be repeated.
pub struct CallTicketReported {
    pub call_id: CallId,
    pub is_start: bool,
}
