//! A call record as a line of JSON.

use app_core::call_params::describe_check;
use pop_core::billing::line::price;
use pop_core::call::Cdr;
use pop_media::codec::Codec;
use proto::call::SipSide;
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use serde::Serialize;

use super::role;
use crate::clock::{Clock, rfc3339};
use crate::json::object;
use crate::quality;

/// Most records fit into this.
const USUAL_BYTES: usize = 2_560;

pub(super) fn write(cdr: &Cdr, clock: &Clock) -> String {
    let mut line = Vec::with_capacity(USUAL_BYTES);
    // All keys are strings, and a Vec takes all that is written.
    let _ = serde_json::to_writer(&mut line, &describe(cdr, clock));
    line.push(b'\n');
    String::from_utf8(line).unwrap_or_default()
}

fn describe(cdr: &Cdr, clock: &Clock) -> impl Serialize {
    let wall = |at| rfc3339(clock.wall(at));
    let details = &cdr.details;
    let talked = cdr.answered.map(|at| cdr.ended.since(at));
    object! {
        // Erasure expects it before those of SIP.
        call_id: cdr.call_id.to_string(),
        pop: cdr.pop.as_str(),
        role: role(cdr.role),
        peer: cdr.peer.as_ref().map(PopId::as_str),
        from: cdr.from.as_ref().map(E164::as_str),
        to: cdr.to.as_str(),
        trunk_in: cdr.trunk_in.as_ref().map(TrunkId::as_str),
        trunk_out: cdr.trunk_out.as_ref().map(TrunkId::as_str),
        started: wall(cdr.started),
        ringing: cdr.ringing.map(wall),
        answered: cdr.answered.map(wall),
        ended: wall(cdr.ended),
        talk_seconds: talked.map(|talked| talked.as_secs_f64()),
        cause: cdr.cause.name(),
        status: cdr.status,
        q850: cdr.q850(),
        withheld: details.withheld,
        sip_in: details.side_in.as_ref().map(side),
        sip_out: details.side_out.as_ref().map(side),
        price: details.rate.as_ref().map(|rate| price(rate, talked)),
        attempts: cdr.attempts,
        moved_from: cdr.moved_from.as_ref().map(PopId::as_str),
        codec_in: cdr.codec_in.map(Codec::name),
        codec_out: cdr.codec_out.map(Codec::name),
        quality_in: cdr.quality_in.as_ref().map(|report| quality::report(report, clock)),
        quality_out: cdr.quality_out.as_ref().map(|report| quality::report(report, clock)),
        // A flattened `None` has no fields.
        #[serde(flatten)]
        diversion: details.diverted_by.as_ref().map(|trunk| object! {
            diverted_by: trunk.as_str(),
            transferred_from: details.transferred_from.map(|id| id.to_string()),
        }),
        #[serde(flatten)]
        of_app: details.app.as_ref().map(|app| object! {
            app: app.as_str(),
            parent_call_id: details.parent.map(|id| id.to_string()),
        }),
        #[serde(flatten)]
        moved: details.moved_without_media.then(|| object! { moved_without_media: true }),
        #[serde(flatten)]
        lost: details.lacks_checkpoint.then(|| object! { ingress_lost: true }),
        #[serde(flatten)]
        estimated: details.is_end_estimated.then(|| object! { end_estimated: true }),
        #[serde(flatten)]
        check: details.check.as_deref().map(describe_check),
    }
}

fn side(side: &SipSide) -> impl Serialize {
    object! {
        call_id: &side.call_id,
        from: &side.from,
        to: &side.to,
        #[serde(flatten)]
        signed: (!side.signature.is_empty()).then(|| object! { signature: &side.signature }),
    }
}
