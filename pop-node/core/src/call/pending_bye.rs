//! BYE outside a call: to the peer of a half that no POP can continue, or to a peer whose answer is unwanted.

use std::collections::BTreeMap;

use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{
    ClientTx, Dialog, Flow, HeaderName, Method, NameAddr, Request, Response, SentInvite, Status,
};
use proto::id::{PopId, TrunkId};
use proto::time::Instant;

use super::moving::{raise_cseq, rank};
use super::{RestoredHalf, Side, leg};
use crate::resources::{CdrRole, EndCause, PendingBye, Resources};

/// Ends a half that cannot go on, here or anywhere: BYE to its peer, and its record.
pub(crate) fn end_lost_half(
    restored: RestoredHalf,
    from: PopId,
    cause: EndCause,
    resources: &mut Resources,
    now: Instant,
) {
    let flow = restored.last_flow(resources);
    let mut dialog = restored.dialog;
    raise_cseq(&mut dialog, rank(&restored.standbys, resources));
    if let Some(flow) = flow {
        let mut bye = dialog.request(Method::Bye);
        bye.headers
            .push(HeaderName::Reason, super::reason(Status::SERVICE_UNAVAILABLE, cause.name()));
        send_bye(bye, flow, &restored.trunk, resources, now);
    }
    if let Some(mut kept) = restored.kept {
        kept.record.details.is_end_estimated = true;
        kept.submit(cause, resources, now);
    }
    let RestoredHalf { name, record, far, codec, peer, program, .. } = restored;
    let is_alone = program.as_ref().is_some_and(|program| !program.is_bridged());
    if let Some(program) = program {
        program.end_at_node(name.call_id, &record, resources, now);
        program.record_lost_parent(&from, cause, resources, now);
    }
    let mut cdr = record.close(resources.config.id.clone(), name.call_id, cause, Status::OK, now);
    cdr.moved_from = Some(from);
    cdr.peer = peer;
    cdr.details.is_end_estimated = true;
    (cdr.role, cdr.codec_in, cdr.codec_out) = match (name.side, &cdr.peer) {
        (Side::Egress, _) if is_alone => (CdrRole::Local, Some(far.codec), Some(codec)),
        (Side::Ingress, _) if is_alone => (CdrRole::Ingress, Some(codec), Some(far.codec)),
        // The record of a call of one POP is that of where it came in.
        (Side::Egress, None) => return,
        (Side::Egress, Some(_)) => (CdrRole::Egress, Some(far.codec), Some(codec)),
        (Side::Ingress, Some(_)) => (CdrRole::Ingress, Some(codec), Some(far.codec)),
        (Side::Ingress, None) => (CdrRole::Local, Some(codec), Some(far.codec)),
    };
    resources.records.add(cdr, BTreeMap::new(), now);
}

/// Handles a 2xx to an INVITE that no call waits for: another fork of an answered one, or the winner against
/// our CANCEL. It makes a dialog, so it is acknowledged and ended (RFC 3261 §13.2.2.4, §15).
pub(crate) fn stray_answer(
    tx: ClientTx,
    response: &Response,
    resources: &mut Resources,
    now: Instant,
) {
    let Some(SentInvite { mut request, flow, in_dialog, label }) = resources.endpoint.invited(tx)
    else {
        return;
    };
    for name in [HeaderName::From, HeaderName::CallId, HeaderName::CSeq] {
        request.headers.copy(&name, &response.headers);
    }
    // A dialog needs a Contact of ours, but neither ACK nor BYE shows it.
    request.headers.push(HeaderName::Contact, &NameAddr::new(request.uri.clone()));
    let Ok(mut dialog) = Dialog::uac(&request, response) else { return };
    resources.counters.stray_answers += 1;
    if in_dialog {
        // The dialog is whoever's took the half over, or a BYE has ended it already.
        dialog.route_set = request.headers.routes();
        return resources.endpoint.send_ack(tx, dialog.ack(dialog.local_cseq), flow, now);
    }
    let Ok(trunk) = TrunkId::new(&label) else { return };
    let options = resources.view.trunk(&trunk).map(leg::sip_options).unwrap_or_default();
    dialog.locate_callee(flow.remote, options.nat());
    let flow = dialog.next_flow(flow);
    resources.endpoint.send_ack(tx, dialog.ack(dialog.local_cseq), flow, now);
    // The BYE must be above the PRACKs of its early dialog, which is forgotten (RFC 3261 §12.2.2).
    raise_cseq(&mut dialog, 1);
    send_bye(dialog.request(Method::Bye), flow, &trunk, resources, now);
}

pub(crate) fn send_bye(
    bye: Request,
    flow: Flow,
    trunk: &TrunkId,
    resources: &mut Resources,
    now: Instant,
) {
    // Its answer may come from an address that no trunk lists.
    resources.peers.add(flow.remote.ip());
    resources.peers.release(flow.remote.ip(), now);
    // Without room for a transaction the peer's session timer has to do it.
    let Ok(tx) = resources.endpoint.request(bye.clone(), flow, now) else { return };
    if let Some(credentials) = resources.view.trunk(trunk).and_then(leg::credentials) {
        resources.pending_byes.insert(tx, PendingBye { bye, flow, credentials, retries: 0 });
    }
}

/// Handles a response to a request of no call: after a challenge the BYE is sent again (RFC 3261 §22.2).
pub(crate) fn handle_pending_bye_response(
    tx: ClientTx,
    response: &Response,
    resources: &mut Resources,
    now: Instant,
) {
    if !response.is_final() {
        return;
    }
    let Some(pending) = resources.pending_byes.remove(&tx) else { return };
    if response.status.is_challenge()
        && pending.retries < RETRIES_MAX
        && let Some(bye) = leg::authorize(&pending.bye, response, &pending.credentials, resources)
        && let Ok(tx) = resources.endpoint.request(bye.clone(), pending.flow, now)
    {
        resources
            .pending_byes
            .insert(tx, PendingBye { bye, retries: pending.retries + 1, ..pending });
    }
}
