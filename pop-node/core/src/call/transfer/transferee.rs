//! The half whose peer is transferred: it calls the target, joins one that was consulted, or passes the REFER on.

use std::collections::VecDeque;

use pop_media::media::{Lane, MediaCommand};
use pop_sip::sip::{HeaderName, Headers, Method, NameAddr, Request, Status, Uri};
use proto::call::call_message::Kind;
use proto::call::transfer_message::Kind as TransferKind;
use proto::call::{
    CallAnswer, CallSetup, Caller, Consultation, Forwarding, Media, TransferJoin, TransferOrder,
};
use proto::e164::E164;
use proto::id::{CallId, LegId, PopId, StreamId, TrunkId};

use super::outbox::Draft;
use super::records::{self, KeptLeg, Party};
use super::switch::Successor;
use super::{REPLY_TIME, RING_TIME, Role, Transfer, is_moving, open_secondary, wrap};
use crate::call::forward::{Forwards, find_candidates};
use crate::call::leg::FarMedia;
use crate::call::moving::checkpoint;
use crate::call::program::{self, Branch};
use crate::call::session::Session;
use crate::call::{Name, Side, Turn};
use crate::dialplan::DialPlan;
use crate::resources::{EndCause, Link, Record, Refusal};
use crate::route::{Candidate, Sample, Target};

#[derive(Debug)]
pub(super) struct PendingJoin {
    pub(super) link: Link,
    call_id: CallId,
    receive: StreamId,
    record: Record,
}

pub(super) fn is_of_refer(notify: &Request) -> bool {
    notify.headers.event().as_deref() == Some("refer")
}

impl Transfer {
    pub(super) fn follow_order(
        &mut self,
        order: TransferOrder,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        if let Err(status) = self.try_order(order, session, turn) {
            turn.send_far(wrap(TransferKind::Status(status.into())));
        }
    }

    fn try_order(
        &mut self,
        order: TransferOrder,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Result<(), Status> {
        let offer = program::offer(turn.half)
            .filter(|_| self.is_free(session, turn))
            .ok_or(Status::REQUEST_PENDING)?;
        // Our own view says who may transfer, and an application node may not.
        let view = &turn.resources.view;
        let may_refer =
            |id: &TrunkId| view.trunk(id).is_some_and(proto::profile::transfer::may_refer);
        let by =
            TrunkId::new(&order.trunk_id).ok().filter(|id| may_refer(id) && !turn.half.is_alone());
        let (Some(by), Some(to)) = (by, view.parse_called(&order.to)) else {
            return Err(Status::FORBIDDEN);
        };
        let record = records::begin(to, by, turn.half, turn.now);
        self.planned = order.billed.and_then(|billed| KeptLeg::plan(billed, &record, turn));
        if let Some(consultation) = order.consultation {
            self.join_target(consultation, record, offer, turn)
                .ok_or(Status::CALL_DOES_NOT_EXIST)?;
            turn.send_far(wrap(TransferKind::Status(Status::TRYING.into())));
            return Ok(());
        }
        let mut setup = make_setup(&record, offer, turn);
        if let Some(refer) = to_passed_refer(&record.to, session, turn) {
            if !turn.may_pass_on(&setup) {
                return Err(Status::FORBIDDEN);
            }
            self.outbox.send(refer, &mut session.dialog, turn);
            self.set_role(Role::Passing, turn.now + RING_TIME);
            return Ok(());
        }
        turn.send_far(wrap(TransferKind::Status(Status::TRYING.into())));
        let call_id = turn.resources.ids.new_call_id();
        let mut candidates = find_candidates(&record.to, &setup.source_trunk, turn);
        setup.call_id = call_id.0.to_vec();
        if let Some(Candidate { pop, target: Target::App(app) }) = candidates.front()
            && turn.half.program.is_none()
            && turn.resources.view.app(app).is_some()
        {
            // An owner without a node looks for one by itself.
            let name = Name { call_id, side: Side::Ingress };
            let receive = turn.half.receive;
            self.succeed(
                Successor { name, record, link: None, peer_leg: None, receive },
                session,
                turn,
            );
            turn.begin_program(app, pop, &mut setup);
            return Ok(());
        }
        candidates.retain(|candidate| candidate.target.trunk().is_some());
        let down = VecDeque::new();
        let forwards = Forwards::default();
        let failure = (EndCause::Unreachable, Status::SERVICE_UNAVAILABLE);
        let mut branch = Box::new(Branch {
            index: 0,
            call_id,
            record,
            setup,
            candidates,
            down,
            forwards,
            attempt: None,
            failure,
        });
        if branch.candidates.is_empty() {
            branch.refuse(Refusal::NoRoute, Status::NOT_FOUND, turn.resources);
        }
        branch.try_next(turn);
        self.set_role(Role::Ringing(branch), turn.now + RING_TIME);
        self.watch_ringing(turn);
        Ok(())
    }

    pub(super) fn fail(&mut self, cause: EndCause, status: Status, turn: &mut Turn<'_>) {
        self.drop_role(cause, turn);
        turn.resources.counters.transfers_failed += u64::from(self.deserted.is_some());
        turn.send_far(wrap(TransferKind::Status(status.into())));
    }

    fn succeed(&mut self, successor: Successor, session: &mut Session, turn: &mut Turn<'_>) {
        turn.resources.counters.transfers_made += 1;
        turn.send_final(wrap(TransferKind::Status(Status::OK.into())));
        self.switch(successor, session, turn);
        self.keep_leg(turn.now);
    }

    /// Gives up a candidate that takes too long, and the transfer if none is left.
    pub(super) fn watch_ringing(&mut self, turn: &mut Turn<'_>) {
        let Some(Role::Ringing(branch)) = &mut self.role else { return };
        if branch.deadline().is_some_and(|at| at <= turn.now) {
            branch.fail_attempt(turn);
        }
        if branch.attempt.is_none() {
            let (cause, status) = branch.failure;
            self.fail(cause, status, turn);
        }
    }

    pub(super) fn handle_branch(
        &mut self,
        message: Option<Kind>,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        let Some(Role::Ringing(branch)) = &mut self.role else { return };
        match message {
            Some(Kind::Progress(progress)) => {
                let is_ringing = progress.status >= u32::from(Status::RINGING);
                branch.note_progress(progress, turn.now);
                if is_ringing {
                    turn.send_far(wrap(TransferKind::Status(Status::RINGING.into())));
                    self.set_ringback(true, turn);
                }
            }
            Some(Kind::Reject(reject)) => branch.handle_reject(&reject, turn),
            Some(Kind::Answer(_)) if is_moving(session, turn) => {
                self.fail(EndCause::LinkLost, Status::SERVICE_UNAVAILABLE, turn)
            }
            Some(Kind::Answer(CallAnswer { media: Some(media) }))
                if FarMedia::of(&media, None).is_some() =>
            {
                self.join_callee(&media, session, turn);
            }
            Some(Kind::Loss(_) | Kind::Leg(_)) => {}
            None => {
                branch.lose_attempt(turn);
            }
            Some(_) => branch.fail_attempt(turn),
        }
        self.watch_ringing(turn);
    }

    pub(super) fn set_ringback(&mut self, is_on: bool, turn: &mut Turn<'_>) {
        if std::mem::replace(&mut self.plays_ringback, is_on) != is_on {
            turn.resources.media(MediaCommand::Ringback { leg: turn.half.leg.id, is_on });
        }
    }

    fn join_callee(&mut self, media: &Media, session: &mut Session, turn: &mut Turn<'_>) {
        let Some(Role::Ringing(mut branch)) = self.role.take() else { return };
        let Some(attempt) = branch.take_attempt(turn.resources) else { return };
        if let Link::Local(callee) = attempt.link {
            turn.resources.pair_here(callee, turn.half.key, turn.half.leg.id);
        }
        let successor = Successor {
            name: Name { call_id: branch.call_id, side: Side::Ingress },
            record: branch.record,
            link: Some(attempt.link),
            peer_leg: attempt.local.map(|(_, leg)| leg),
            receive: attempt.receive,
        };
        self.succeed(successor, session, turn);
        turn.measure_trunk(Sample::Answered);
        connect(media, turn);
    }

    fn join_target(
        &mut self,
        consultation: Consultation,
        mut record: Record,
        offer: Media,
        turn: &mut Turn<'_>,
    ) -> Option<()> {
        let call_id =
            CallId::from_slice(&consultation.call_id).filter(|id| !turn.hooks.knows_call(*id))?;
        let pop = PopId::new(&consultation.pop_id)
            .ok()
            .filter(|pop| turn.resources.view.pop(pop).is_some())?;
        record.details.withheld |= consultation.withheld;
        if let Some(billed) = consultation.billed {
            records::continue_leg(&mut record, billed);
        }
        let receive = turn.resources.ids.new_stream_id();
        let join = TransferJoin {
            call_id: consultation.call_id,
            media: Some(Media { stream: receive.0, ..offer }),
            leg: turn.half.leg.id.0,
            record: Some(checkpoint::record(&record)),
        };
        let link = open_secondary(pop, TransferKind::Join(Box::new(join)), turn)?;
        self.set_role(
            Role::Joining(Box::new(PendingJoin { link, call_id, receive, record })),
            turn.now + REPLY_TIME,
        );
        Some(())
    }

    pub(super) fn handle_target(
        &mut self,
        kind: Option<TransferKind>,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        let Some(TransferKind::Joined(joined)) = kind.filter(|_| !is_moving(session, turn)) else {
            return self.fail(EndCause::Unreachable, Status::SERVICE_UNAVAILABLE, turn);
        };
        let Some(Role::Joining(joining)) = self.role.take() else { return };
        let PendingJoin { link, call_id, receive, mut record } = *joining;
        record.trunk_out =
            joined.record.and_then(|reported| TrunkId::new(&reported.trunk_out).ok());
        let name = Name { call_id, side: Side::Ingress };
        let peer_leg = link.peer().is_none().then_some(LegId(joined.leg));
        self.succeed(
            Successor { name, record, link: Some(link), peer_leg, receive },
            session,
            turn,
        );
        connect(&joined.media.unwrap_or_default(), turn);
    }

    /// Takes a NOTIFY for a REFER of ours, and returns the status of its response.
    pub(super) fn handle_notify(&mut self, notify: &Request, turn: &mut Turn<'_>) -> Status {
        if !matches!(self.role, Some(Role::Passing)) {
            return Status::CALL_DOES_NOT_EXIST;
        }
        let message =
            std::str::from_utf8(&notify.body).ok().and_then(|line| line.split_whitespace().nth(1));
        let code = message.and_then(|code| code.parse().ok()).unwrap_or(Status::TRYING.code());
        let state =
            notify.headers.get_str(&HeaderName::new("Subscription-State")).unwrap_or_default();
        let is_cut_short =
            code < Status::OK.code() && state.to_ascii_lowercase().starts_with("terminated");
        self.pass_status(if is_cut_short { Status::SERVER_TIMEOUT.code() } else { code }, turn);
        Status::OK
    }

    /// Passes on `code` as the peer wrote it: the other half checks its range.
    pub(super) fn pass_status(&mut self, code: u16, turn: &mut Turn<'_>) {
        if matches!(self.role, Some(Role::Passing)) {
            turn.send_far(wrap(TransferKind::PeerStatus(code.into())));
            turn.resources.counters.transfers_made +=
                u64::from(Status::new(code).is_some_and(Status::is_success));
            self.role.take_if(|_| code >= Status::OK.code());
        }
    }
}

fn connect(media: &Media, turn: &mut Turn<'_>) {
    if let Some(far) = FarMedia::of(media, None) {
        turn.half.leg.media.note_far(media);
        turn.connect(far);
    }
}

/// The target is shown the transferee, and the transferor as the one who sent the call on.
fn make_setup(record: &Record, offer: Media, turn: &Turn<'_>) -> CallSetup {
    let transferor = Party::far(turn.half);
    let withheld = record.details.withheld;
    let forwarding = transferor.number.map(|number| Forwarding {
        number: number.as_str().to_owned(),
        reason: "deflection".to_owned(),
        withheld: transferor.withheld,
        counter: 1,
    });
    let number = record.from.as_ref().map_or("", E164::as_str).to_owned();
    CallSetup {
        epoch: turn.resources.config.epoch.0,
        from: if withheld { String::new() } else { number.clone() },
        to: record.to.as_str().to_owned(),
        caller: Some(Box::new(Caller {
            number,
            withheld,
            forwardings: forwarding.into_iter().collect(),
            is_transferred: true,
            ..Caller::default()
        })),
        max_forwards: 70,
        media: Some(offer),
        lane: Lane::of(turn.half.leg.id).0.into(),
        source_trunk: record
            .details
            .diverted_by
            .as_ref()
            .map(TrunkId::to_string)
            .unwrap_or_default(),
        ..CallSetup::default()
    }
}

/// Returns the REFER for a peer that makes the new call by itself.
fn to_passed_refer(to: &E164, session: &Session, turn: &Turn<'_>) -> Option<Draft> {
    let trunk = turn.resources.view.trunk(&turn.half.leg.trunk)?;
    proto::profile::transfer::of(trunk).filter(|options| options.pass_refer)?;
    let user = DialPlan::of(trunk).write_called(to);
    let target = match trunk.host.as_str() {
        "" => turn.resources.own_uri(Some(&user), &turn.half.leg.sip.flow),
        host => Uri::sip_host(
            Some(&user),
            host,
            u16::try_from(trunk.port).ok().filter(|port| *port != 0),
        ),
    };
    let mut headers = Headers::new();
    headers.push(HeaderName::ReferTo, &NameAddr::new(target));
    headers.push(HeaderName::ReferredBy, &NameAddr::new(session.dialog.local.uri.clone()));
    Some(Draft { method: Method::Refer, headers, sipfrag: None })
}
