//! Records refusals as symptoms for `meshctl doctor`.

use pop_sip::sdp::offer_answer::Policy;
use pop_sip::sip::Status;
use proto::symptom::Symptom;

use super::Arrival;
use crate::call::security;
use crate::resources::{Cdr, EndCause, Refusal, Resources};
use crate::symptoms::{Case, describe_media};

pub(super) fn note_refusal(resources: &mut Resources, arrival: &Arrival, cdr: &Cdr) {
    let Some(id) = &arrival.trunk_id else { return };
    let (symptom, evidence) = match cdr.cause {
        EndCause::Refused(Refusal::Cordoned | Refusal::Fenced | Refusal::ShuttingDown) => {
            let called = match arrival.request.uri.host_ip() {
                Some(_) => "an address",
                None => "a name",
            };
            let from = arrival.flow.remote.to_string();
            (Symptom::TurnedAway, vec![("it calls from", from), ("it calls", called.to_owned())])
        }
        _ if Status::NOT_ACCEPTABLE_HERE == cdr.status => {
            let trunk = &arrival.trunk;
            let codecs = if trunk.codecs.is_empty() {
                "all codecs".to_owned()
            } else {
                trunk.codecs.join(", ")
            };
            let srtp = match security(trunk) {
                Policy::Accept | Policy::Offer => "RTP or SRTP",
                Policy::Require => "SRTP only",
                Policy::WebRtc => "WebRTC only",
            };
            let offer = describe_media(&arrival.request.body);
            (
                Symptom::NotAcceptable,
                vec![("it offers", offer), ("we take", format!("{codecs}; {srtp}"))],
            )
        }
        _ => return,
    };
    resources.symptoms.count_call(id, cdr.ended);
    resources.symptoms.note(id, symptom, Case::new(cdr.call_id, cdr.ended), evidence);
}
