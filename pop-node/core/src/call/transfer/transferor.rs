//! The half that receives a REFER: it resolves the target, orders the transfer, and reports progress to its
//! peer.

use pop_sip::sip::answers::plain;
use pop_sip::sip::{HeaderName, Headers, Method, NameAddr, Request, ServerTx, Status, StatusClass};
use proto::call::transfer_message::Kind as TransferKind;
use proto::call::{Consultation, TransferOrder, TransferSearch};
use proto::id::PopId;

use super::outbox::Draft;
use super::released::HANGUP_TIMEOUT;
use super::{REPLY_TIME, RING_TIME, Role, Transfer, open_secondary, records, replaces, wrap};
use crate::call::forward::read_number;
use crate::call::session::Session;
use crate::call::{Turn, status};
use crate::resources::Link;

/// Maximum number of POPs that are searched for the dialog of a Replaces.
const SEARCHED_MAX: usize = 8;
const REFER_SUB: &str = "Refer-Sub";

#[derive(Debug)]
pub(super) struct Referral {
    /// `None` once the REFER is answered.
    tx: Option<ServerTx>,
    request: Request,
    search: Option<Search>,
    /// The status in the last NOTIFY.
    notified_status: Option<Status>,
    /// NOTIFY names the CSeq of any REFER but the first (RFC 3515 §2.4.6). A proxy that logs in for its
    /// phones renumbers their requests, and such a phone would not know the number.
    id: Option<u32>,
}

#[derive(Debug)]
struct Search {
    dialog: TransferSearch,
    link: Option<Link>,
    /// The last one is asked next.
    pops: Vec<PopId>,
}

impl Referral {
    pub(super) fn searches_on(&self, link: &Link) -> bool {
        self.search.as_ref().is_some_and(|search| search.link.as_ref() == Some(link))
    }

    /// Ends it, and refuses the REFER unless that was accepted.
    pub(super) fn close(self, status: Status, turn: &mut Turn<'_>) {
        if let Some(link) = self.search.and_then(|search| search.link) {
            turn.resources.close_link(link);
        }
        // These would speak of the dialog in which the REFER came (RFC 5057 §5.1), or ask something of it.
        let status = match status.code() {
            300..=399 | 401 | 404 | 405 | 407 | 408 | 410 | 416 | 480..=485 | 502 | 604 => {
                Status::DECLINE
            }
            _ => status,
        };
        if let Some(tx) = self.tx {
            turn.respond(tx, plain(&self.request, status));
        }
    }

    /// A peer may do without NOTIFY (RFC 4488).
    fn is_subscribed(&self) -> bool {
        !self.request.headers.has_token(&HeaderName::new(REFER_SUB), "false")
    }

    fn to_notify(&self, status: Status) -> Draft {
        let id = self.id.map(|id| format!(";id={id}")).unwrap_or_default();
        let state = match status.class() {
            StatusClass::Provisional => format!("active;expires={}", 2 * RING_TIME.as_secs()),
            _ => "terminated;reason=noresource".to_owned(),
        };
        let mut headers = Headers::new();
        headers.push(HeaderName::Event, format!("refer{id}"));
        headers.push(HeaderName::new("Subscription-State"), state);
        let sipfrag = format!("SIP/2.0 {status} {}\r\n", status.reason_phrase());
        Draft { method: Method::Notify, headers, sipfrag: Some(sipfrag.into()) }
    }
}

impl Transfer {
    /// Takes a REFER up. The error is the status of its response.
    pub(super) fn begin_referral(
        &mut self,
        tx: ServerTx,
        request: &Request,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Result<(), Status> {
        let is_first = !std::mem::replace(&mut self.has_had_refer, true);
        let id = request.headers.cseq().filter(|_| !is_first).map(|cseq| cseq.number);
        let mut targets =
            request.headers.get_all(&HeaderName::ReferTo).flat_map(NameAddr::parse_list);
        let (Some(NameAddr { uri, .. }), None) = (targets.next(), targets.next()) else {
            return Err(Status::BAD_REQUEST);
        };
        let is_call = uri.params.get("method").is_none_or(|method| method == "INVITE");
        if !is_call || turn.half.program.is_some() || turn.half.is_emergency() {
            return Err(Status::FORBIDDEN);
        }
        if !self.is_free(session, turn) {
            return Err(Status::REQUEST_PENDING);
        }
        let mut referral = Box::new(Referral {
            tx: Some(tx),
            request: request.clone(),
            search: None,
            notified_status: None,
            id,
        });
        match uri.header("Replaces") {
            Some(value) => {
                let dialog =
                    replaces::read(&value, turn.half.peer_trunk()).ok_or(Status::BAD_REQUEST)?;
                referral.search = Some(Search { dialog, link: None, pops: list_pops(turn) });
            }
            None => {
                let to = read_number(&uri, turn).ok_or(Status::DECLINE)?;
                give_order(to.as_str().to_owned(), None, turn);
            }
        }
        self.set_role(Role::Transferor(referral), turn.now + 2 * REPLY_TIME);
        self.handle_search_reply(None, session, turn);
        Ok(())
    }

    /// Takes the reply to a search, and asks the next POP if that was not it.
    pub(super) fn handle_search_reply(
        &mut self,
        kind: Option<TransferKind>,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        let Some(Role::Transferor(referral)) = &mut self.role else { return };
        let Some(mut search) = referral.search.take() else { return };
        if let Some(link) = search.link.take() {
            turn.resources.close_link(link);
        }
        self.until = Some(turn.now + 2 * REPLY_TIME);
        if let Some(TransferKind::Found(consultation)) = kind {
            return match Status::from_u32(consultation.status) {
                Some(Status::RINGING) => give_order(consultation.to, None, turn),
                Some(Status::OK) => give_order(consultation.to.clone(), Some(*consultation), turn),
                _ => self.report(
                    status(consultation.status, Status::SERVER_INTERNAL_ERROR),
                    session,
                    turn,
                ),
            };
        }
        while let Some(pop) = search.pops.pop() {
            search.link = open_secondary(pop, TransferKind::Search(search.dialog.clone()), turn);
            if search.link.is_some() {
                referral.search = Some(search);
                return;
            }
        }
        self.report(Status::CALL_DOES_NOT_EXIST, session, turn);
    }

    pub(super) fn expire_referral(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        match &self.role {
            Some(Role::Transferor(referral)) if referral.search.is_some() => {
                self.handle_search_reply(None, session, turn)
            }
            _ => self.report(Status::SERVER_TIMEOUT, session, turn),
        }
    }

    /// Tells a transferor that the peer who was passed its REFER has reached the target.
    pub(super) fn report_passed(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        let Some(Role::Transferor(referral)) = &self.role else { return };
        // Without a NOTIFY, only our BYE tells the peer that it is done.
        let until = if referral.is_subscribed() { turn.now + HANGUP_TIMEOUT } else { turn.now };
        self.report(Status::OK, session, turn);
        self.set_role(Role::Passed, until);
    }

    /// Tells a transferor how its transfer stands.
    pub(super) fn report(&mut self, status: Status, session: &mut Session, turn: &mut Turn<'_>) {
        let Some(Role::Transferor(referral)) = &mut self.role else { return };
        if let Some(tx) = referral.tx.take_if(|_| !status.is_failure()) {
            let mut response = plain(&referral.request, Status::ACCEPTED);
            response.headers.push(HeaderName::Contact, &session.dialog.contact);
            if !referral.is_subscribed() {
                response.headers.push(HeaderName::new(REFER_SUB), "false");
            }
            turn.respond(tx, response);
            self.until = Some(turn.now + RING_TIME + REPLY_TIME);
        }
        if referral.tx.is_none()
            && referral.is_subscribed()
            && Some(status) > referral.notified_status
        {
            referral.notified_status = Some(status);
            self.outbox.send(referral.to_notify(status), &mut session.dialog, turn);
        }
        if status.is_final()
            && let Some(Role::Transferor(referral)) = self.role.take()
        {
            turn.resources.counters.transfers_failed += u64::from(status.is_failure());
            referral.close(status, turn);
        }
    }
}

fn give_order(to: String, consultation: Option<Consultation>, turn: &mut Turn<'_>) {
    let trunk_id = turn.half.peer_trunk().to_string();
    let billed = records::billed(turn.half);
    turn.send_far(wrap(TransferKind::Order(Box::new(TransferOrder {
        trunk_id,
        to,
        billed,
        consultation,
    }))));
}

/// Returns the POPs at which the peer may have another call, this one last.
fn list_pops(turn: &Turn<'_>) -> Vec<PopId> {
    let resources = &*turn.resources;
    let own = &turn.resources.config.id;
    let trunk = resources.view.trunk(turn.half.peer_trunk());
    let named =
        trunk.into_iter().flat_map(|trunk| &trunk.pop_ids).filter_map(|pop| PopId::new(pop).ok());
    // A phone calls by the POP where it has registered, which its account need not name.
    let holders = resources
        .flows_to(&turn.half.peer_trunk().into())
        .into_iter()
        .filter_map(|device_flow| device_flow.holder);
    // A carrier's second call most likely came in at the same site.
    let mut named = Vec::from_iter(named);
    named.sort_by_cached_key(|pop| !resources.view.share_site(pop, own));
    let mut pops = vec![own.clone()];
    for pop in holders.chain(named) {
        if pops.len() <= SEARCHED_MAX && !pops.contains(&pop) && !resources.is_out_of_reach(&pop) {
            pops.push(pop);
        }
    }
    pops.reverse();
    pops
}
