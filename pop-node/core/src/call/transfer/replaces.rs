//! An INVITE with Replaces (RFC 3891): another device of the trunk takes the place of a peer. The half only
//! changes its dialog, so the call keeps its id and its record.

use pop_sip::sip::answers::plain;
use pop_sip::sip::{Dialog, Flow, HeaderName, Method, Request, Response, ServerTx, Status, Text};
use proto::call::TransferSearch;
use proto::id::TrunkId;

use super::Transfer;
use crate::call::leg::SDP;
use crate::call::liveness::Liveness;
use crate::call::reinvite::{Exchange, full_offer};
use crate::call::session::Session;
use crate::call::timer::{self, TimerRequest};
use crate::call::{Calls, State, Turn, early, pending_bye, too_short};
use crate::resources::{CallKey, Handle, Resources};

/// Reads the value of Replaces.
pub(super) fn read(value: &str, trunk: &TrunkId) -> Option<TransferSearch> {
    let tag = |name: &str| {
        let mut params = value.split(';').filter_map(|param| param.split_once('='));
        params
            .find(|(key, _)| key.trim().eq_ignore_ascii_case(name))
            .map(|(_, tag)| tag.trim().to_owned())
    };
    Some(TransferSearch {
        trunk_id: trunk.to_string(),
        sip_call_id: value.split(';').next()?.trim().to_owned(),
        to_tag: tag("to-tag")?,
        from_tag: tag("from-tag")?,
    })
}

/// Returns the half whose dialog an INVITE of this trunk replaces, or the status of its refusal.
pub(crate) fn find_replaced(
    invite: &Request,
    trunk: &TrunkId,
    calls: &Calls,
    resources: &Resources,
) -> Result<CallKey, Status> {
    let value = invite.headers.get_str(&HeaderName::Replaces).unwrap_or_default();
    let named = read(value, trunk).ok_or(Status::BAD_REQUEST)?;
    let handle = Handle::Dialog(Text::from(named.sip_call_id), Text::from(named.to_tag));
    let call = resources.index.find(&handle).and_then(|key| calls.get(&key));
    let call =
        call.filter(|call| call.half.peer_trunk() == trunk).ok_or(Status::CALL_DOES_NOT_EXIST)?;
    match &call.state {
        State::Talking(session)
            if session.dialog.remote.tag().unwrap_or_default().as_str() == named.from_tag =>
        {
            let is_early_only =
                value.split(';').any(|param| param.trim().eq_ignore_ascii_case("early-only"));
            if is_early_only { Err(Status::BUSY_HERE) } else { Ok(call.half.key) }
        }
        _ => Err(Status::CALL_DOES_NOT_EXIST),
    }
}

impl Transfer {
    pub(super) fn replace_dialog(
        &self,
        tx: ServerTx,
        flow: Flow,
        invite: &Request,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        let response = if !self.is_free(session, turn)
            || !matches!(session.exchange, Exchange::Idle)
        {
            plain(invite, Status::REQUEST_PENDING)
        } else if timer::answer(&invite.headers, &turn.resources.config.timing).is_err() {
            too_short(invite, &turn.resources.config.timing)
        } else {
            accept(tx, flow, invite, session, turn).unwrap_or_else(|status| plain(invite, status))
        };
        turn.respond(tx, response);
    }
}

/// Nothing has changed if it returns an error.
fn accept(
    tx: ServerTx,
    flow: Flow,
    invite: &Request,
    session: &mut Session,
    turn: &mut Turn<'_>,
) -> Result<Response, Status> {
    let before = turn.half.leg.sip.flow;
    let flow = Flow { trunk: before.trunk, ..flow };
    let tag = turn.resources.endpoint.new_token();
    let mut dialog = Dialog::uas(invite, &tag, turn.resources.contact(&flow))
        .map_err(|_| Status::BAD_REQUEST)?;
    dialog.contact = turn.resources.contact_in(&dialog, Some(&invite.uri), &flow);
    dialog.locate_sender(invite, flow, turn.half.leg.sip.options.nat());
    dialog.confirm();
    let old_flow = turn.dialog_flow(&session.dialog);
    let offered = invite.body.is_empty();
    let announced = turn.half.leg.media.remote.clone().map(Box::new);
    // Media is taken from where the peer's SIP comes from, so the flow changes before the answer.
    turn.half.leg.sip.flow = flow;
    let body = match offered {
        true => turn.half.leg.media.offer(full_offer(turn.half, session.wish)),
        false => {
            early::answer_offer(invite, session.wish, turn)
                .inspect_err(|_| turn.half.leg.sip.flow = before)?
                .answer
        }
    };
    let key = turn.half.key;
    let leg = &mut turn.half.leg;
    pending_bye::send_bye(
        session.dialog.request(Method::Bye),
        old_flow,
        &leg.trunk,
        turn.resources,
        turn.now,
    );
    turn.resources.index.remove(&Handle::Dialog(leg.sip.call_id.clone(), leg.sip.tag.clone()));
    turn.resources.index.add(Handle::Dialog(dialog.call_id.clone(), tag.clone()), key);
    turn.resources.index.add(Handle::Server(tx), key);
    leg.sip.call_id = dialog.call_id.clone();
    leg.sip.tag = tag;
    leg.sip.allow_source(flow.remote.ip(), turn.resources, turn.now);
    if let Some(phone) = &mut leg.sip.phone {
        **phone = crate::call::phone::PhoneLeg::on(&flow, &phone.account.trunk, turn.resources);
    }
    session.dialog = dialog;
    session.liveness = Liveness::new(
        None,
        TimerRequest::new(&turn.resources.config.timing),
        &invite.headers,
        turn,
    );
    session.exchange = Exchange::AwaitingAck { tx, first: true, offered, announced };
    let mut response = session.accept_refresh(invite, turn);
    response.set_body(SDP, body);
    Ok(response)
}
