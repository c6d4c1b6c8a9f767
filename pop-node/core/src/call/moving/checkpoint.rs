//! The checkpoint of an answered half: what another POP needs to continue it (`proto::call::Checkpoint`).
//!
//! It holds the parts of the dialog and session description that must not change. Of the RTP it holds only an
//! estimate of the sequence number: the POP that takes over offers its own media with a new SSRC and new keys,
//! so no packet index is ever reused. There are two exceptions, in which the keys go on with a new SSRC: a browser,
//! because Firefox makes no second handshake, and a half that resumes in place, whose keys `takeover` adds to the
//! copy for the heir or partner alone. Exchanges in progress are deliberately left out; their peer gets 491 or no response,
//! and retries.

use std::net::SocketAddr;

use bytes::Bytes;
use pop_media::codec::Codec;
use pop_media::media::{Direction, Lane, SequenceEstimate};
use pop_media::srtp::{Crypto, Profile};
use pop_sip::sdp::offer_answer::{Description, RemoteMedia, SessionSnapshot};
use pop_sip::sdp::{Attribute, SessionDescription};
use pop_sip::sip::{Dialog, DialogState, NameAddr, Text, Transport, Uri};
use proto::call::{
    Checkpoint, DialogState as WireDialog, HalfName, Media, RecordState, RtpSequence, SdesState,
    SessionState, Standby, TimerState,
};
use proto::e164::E164;
use proto::id::{CallId, Epoch, PopId, TrunkId};
use proto::time::{Duration, Instant};

use crate::call::leg::FarMedia;
use crate::call::liveness::{Liveness, RestoredTimer};
use crate::call::phone::PhoneLeg;
use crate::call::program::RestoredProgram;
use crate::call::session::Session;
use crate::call::timer::SessionTimerParams;
use crate::call::transfer::KeptLeg;
use crate::call::{Half, Side, browser, media};
use crate::resources::{Details, Record};

/// A peer that was never heard of sends one with more.
const STANDBYS_MAX: usize = 8;
const ROUTES_MAX: usize = 32;

/// Names a half in the mesh, at whatever POP it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) call_id: CallId,
    pub(crate) side: Side,
}

impl Name {
    pub(crate) fn of(half: &Half) -> Self {
        Self { call_id: half.call_id, side: half.side }
    }

    pub(crate) fn read(name: Option<&HalfName>) -> Option<Self> {
        let name = name?;
        let side = if name.egress { Side::Egress } else { Side::Ingress };
        Some(Self { call_id: CallId::from_slice(&name.call_id)?, side })
    }

    pub(crate) fn write(self) -> HalfName {
        HalfName { call_id: self.call_id.0.to_vec(), egress: self.side == Side::Egress }
    }

    /// Returns the other half of the same call.
    pub(crate) const fn other(self) -> Self {
        let side = match self.side {
            Side::Egress => Side::Ingress,
            Side::Ingress => Side::Egress,
        };
        Self { side, ..self }
    }
}

/// A parsed and validated checkpoint.
#[derive(Debug, Clone)]
pub(crate) struct RestoredHalf {
    pub(crate) name: Name,
    pub(crate) trunk: TrunkId,
    /// The POP of the other half, if another.
    pub(crate) peer: Option<PopId>,
    pub(crate) standbys: Vec<(PopId, Epoch)>,
    /// It still has the Contact of the POP that it comes from.
    pub(crate) dialog: Dialog,
    pub(crate) transport: Transport,
    /// Requests were sent to this address.
    pub(crate) remote: SocketAddr,
    /// The media between the halves uses this lane.
    pub(crate) lane: Lane,
    /// What the heir or partner of its POP needs to resume it in place.
    pub(crate) place: Option<Place>,
    pub(crate) carried: SessionSnapshot,
    pub(crate) described: Description,
    pub(crate) codec: Codec,
    /// The direction that the leg's peer announced.
    pub(crate) direction: Direction,
    /// The peer was sending RTP without pauses.
    pub(crate) sends_media: bool,
    pub(crate) sequence: SequenceEstimate,
    pub(crate) far: FarMedia,
    pub(crate) wish: Direction,
    pub(crate) timer: RestoredTimer,
    pub(crate) record: Record,
    pub(crate) has_late_times: bool,
    pub(crate) charge: Option<proto::call::CallCharge>,
    pub(crate) program: Option<Box<RestoredProgram>>,
    pub(crate) kept: Option<Box<KeptLeg>>,
    pub(crate) phone: Option<Box<PhoneLeg>>,
}

/// The half's addresses and media description as its peer knows them, so that it can move without a
/// re-INVITE.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Place {
    /// Our SIP address.
    pub(crate) sip: SocketAddr,
    /// We receive RTP here.
    pub(crate) media: SocketAddr,
    pub(crate) description: SessionDescription,
    /// The section of `description` that is in use.
    pub(crate) theirs: RemoteMedia,
    /// Our `a=crypto` line, if media is encrypted.
    pub(crate) own_line: Option<Crypto>,
}

/// The description has the peer's key.
impl std::fmt::Debug for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Place").field("media", &self.media).finish_non_exhaustive()
    }
}

impl Place {
    /// Returns `None` if its media is encrypted, and this copy of the checkpoint has no keys.
    fn read(
        local: &str,
        theirs: &[u8],
        sdes: Option<Box<SdesState>>,
        carried: &SessionSnapshot,
    ) -> Option<Self> {
        let sip = local.parse().ok()?;
        let mut description = SessionDescription::parse(theirs).ok()?;
        let mut own_line = None;
        if carried.encrypted.is_some() {
            let SdesState { local, remote } = *sdes?;
            own_line = Some(Crypto::parse(&local)?);
            let attributes = &mut description.media.get_mut(carried.section)?.attributes;
            attributes.push(Attribute::with("crypto", remote));
        }
        let theirs = RemoteMedia::from_answer(&description, carried.section).ok()?;
        let media = carried.sent.audio_at(carried.section)?;
        Some(Self { sip, media, description, theirs, own_line })
    }
}

impl Session {
    /// Returns the half as it is now, without version, standbys and clock, or `None` while it cannot be
    /// moved, as nothing was agreed on yet.
    pub(in crate::call) fn checkpoint(&self, half: &Half) -> Option<Checkpoint> {
        let is_unconfirmed = self.liveness.media.deadline().is_some();
        if is_unconfirmed && self.moving.as_deref().is_some_and(super::Move::can_go_back) {
            // Until its media arrives, the half belongs to the previous POP.
            return None;
        }
        let leg = &half.leg;
        let (mut carried, described) = leg.media.carry_serialized()?;
        let (codec, direction) = match leg.media.agreed.zip(leg.media.remote.as_ref()) {
            Some((agreed, remote)) => (agreed.codec, remote.direction),
            // A half that is passed on has the session of the lost POP.
            None => {
                let moving = self.moving.as_ref().filter(|moving| moving.rejection.is_some())?;
                let (codec, encrypted) = moving.agreed_before?;
                carried.encrypted = encrypted;
                (codec, moving.direction)
            }
        };
        let awaits_media =
            is_unconfirmed || self.moving.as_ref().is_some_and(|moving| moving.expects_media);
        let session = SessionState {
            webrtc: carried.webrtc.as_deref().map(browser::write),
            sent: carried.sent.to_vec(),
            section: u32::try_from(carried.section).ok()?,
            described: Some(describe(&described)),
            srtp_profile: carried.encrypted.map_or("", Profile::name).to_owned(),
            codec: media::to_proto(codec),
            remote: media::direction_to_proto(direction).into(),
            redundant: described.redundant,
            secure_profile: carried.secure_profile,
            sends_media: leg.measured.sends_media || awaits_media,
            sequence: Some(RtpSequence {
                number: leg.media.sequence.sequence.into(),
                at_ms: leg.media.sequence.at.as_millis(),
            }),
        };
        let flow = &leg.sip.flow;
        Some(Checkpoint {
            half: Some(Name::of(half).write()),
            version: 0,
            trunk_id: leg.trunk.as_str().to_owned(),
            peer: half.peer().map(|peer| peer.as_str().to_owned()).unwrap_or_default(),
            standbys: Vec::new(),
            dialog: Some(dialog(&self.dialog)),
            remote: format!(
                "{}:{}",
                flow.transport.as_param(),
                flow.listening_address(self.dialog.next_hop())
            ),
            session: Some(session),
            far: Some(half.far?.to_proto()),
            wish: media::direction_to_proto(self.wish).into(),
            timer: Some(self.liveness.carry()),
            record: Some(record(&half.record)),
            now_ms: 0,
            unix_ms: 0,
            is_late: half.has_late_times,
            kept_call_id: half.kept_leg().map(|kept| kept.call_id.0.to_vec()).unwrap_or_default(),
            kept_record: half.kept_leg().map(|kept| Box::new(record(&kept.record))),
            charge: half.charge.clone(),
            lane: u32::from(Lane::of(leg.id).0),
            local: match leg.media.theirs().is_empty() {
                true => String::new(),
                false => flow.local.to_string(),
            },
            theirs: leg.media.theirs().to_vec(),
            sdes: None,
            phone: leg.sip.phone.as_ref().map(|phone| phone.carry()),
            program: half.program.as_ref().map(|program| Box::new(program.carry())),
        })
    }
}

fn dialog(dialog: &Dialog) -> WireDialog {
    WireDialog {
        call_id: dialog.call_id.as_str().to_owned(),
        local: dialog.local.to_bytes().into(),
        remote: dialog.remote.to_bytes().into(),
        remote_target: dialog.remote_target.to_string().into_bytes(),
        route_set: dialog.route_set.iter().map(|route| route.to_bytes().into()).collect(),
        local_cseq: dialog.local_cseq,
        remote_cseq: dialog.remote_cseq,
        mapped: dialog.mapped.map(|mapped| mapped.to_string()).unwrap_or_default(),
    }
}

fn describe(what: &Description) -> Media {
    Media {
        codecs: what.codecs.iter().map(|codec| media::to_proto(*codec)).collect(),
        direction: media::direction_to_proto(what.direction).into(),
        telephone_event: what.telephone_event,
        ptime_ms: what.ptime_ms,
        opus: media::opus_to_proto(Some(&what.opus.to_fmtp())),
        comfort_noise: what.comfort_noise,
        ..Media::default()
    }
}

pub(in crate::call) fn record(record: &Record) -> RecordState {
    let number = |number: &E164| number.as_str().to_owned();
    let trunk = |trunk: &Option<TrunkId>| {
        trunk.as_ref().map(|trunk| trunk.as_str().to_owned()).unwrap_or_default()
    };
    RecordState {
        from: record.from.as_ref().map(number).unwrap_or_default(),
        to: number(&record.to),
        trunk_in: trunk(&record.trunk_in),
        trunk_out: trunk(&record.trunk_out),
        started_ms: record.started.as_millis(),
        ringing_ms: record.ringing.map(Instant::as_millis),
        answered_ms: record.answered.map(Instant::as_millis),
        attempts: record.attempts,
        side_in: record.details.side_in.clone(),
        side_out: record.details.side_out.clone(),
        rate: record.details.rate.clone(),
        withheld: record.details.withheld,
        sos: record.details.is_sos,
        moved_without_media: record.details.moved_without_media,
        check: record.details.check.clone(),
        diverted_by: trunk(&record.details.diverted_by),
        transferred_from: record
            .details
            .transferred_from
            .map(|id| id.0.to_vec())
            .unwrap_or_default(),
    }
}

impl RestoredHalf {
    pub(crate) fn is_transcoded(&self) -> bool {
        self.codec != self.far.codec
    }

    /// Reads a checkpoint that came in at `at`; `None` if anything of it is of no use.
    pub(crate) fn read(checkpoint: Checkpoint, at: Instant) -> Option<Self> {
        let now_ms = checkpoint.now_ms;
        let session = checkpoint.session?;
        let sent = SessionDescription::parse(&session.sent).ok()?;
        let section = usize::try_from(session.section).ok()?;
        sent.media.get(section)?;
        let described = session.described?;
        let codec = proto::call::Codec::try_from(session.codec).ok()?;
        let far = checkpoint.far?;
        let (transport, remote) = address(&checkpoint.remote)?;
        let timer = checkpoint.timer.unwrap_or_default();
        let standby = |it: Standby| PopId::new(&it.pop_id).ok().map(|id| (id, Epoch(it.epoch)));
        let standbys = checkpoint.standbys.into_iter().take(STANDBYS_MAX).map(standby);
        let carried = SessionSnapshot {
            sent,
            section,
            encrypted: match session.srtp_profile.as_str() {
                "" => None,
                name => Some(Profile::from_name(name)?),
            },
            secure_profile: session.secure_profile,
            webrtc: match session.webrtc {
                Some(state) => Some(browser::read(state)?),
                None => None,
            },
        };
        let wish = Media { direction: checkpoint.wish, ..Media::default() };
        let theirs = Media { direction: session.remote, ..Media::default() };
        let sequence = read_sequence(session.sequence?, now_ms)?;
        let mut record = read_record(checkpoint.record?, now_ms, at)?;
        let program = match checkpoint.program {
            Some(state) => Some(RestoredProgram::read(*state, &mut record, now_ms, at)?),
            None => None,
        };
        Some(Self {
            name: Name::read(checkpoint.half.as_ref())?,
            phone: checkpoint.phone.and_then(PhoneLeg::read),
            trunk: TrunkId::new(&checkpoint.trunk_id).ok()?,
            peer: match checkpoint.peer.as_str() {
                "" => None,
                peer => Some(PopId::new(peer).ok()?),
            },
            standbys: standbys.collect::<Option<_>>()?,
            dialog: read_dialog(checkpoint.dialog?)?,
            transport,
            remote,
            lane: Lane(u8::try_from(checkpoint.lane).ok()?),
            place: Place::read(&checkpoint.local, &checkpoint.theirs, checkpoint.sdes, &carried),
            carried,
            described: read_description(&described, session.redundant)?,
            codec: Codec::try_from(codec).ok()?,
            direction: media::direction(&theirs),
            sends_media: session.sends_media,
            sequence: SequenceEstimate { sequence, at },
            far: FarMedia::of(&far, None)?,
            wish: media::direction(&wish),
            timer: RestoredTimer {
                terms: (timer.interval_s != 0).then(|| SessionTimerParams {
                    interval: Duration::from_secs(timer.interval_s.into()),
                    ours: timer.ours,
                }),
                min_se_s: timer.min_se_s,
                updates: timer.updates,
                passed_on: timer.passed_on,
            },
            record,
            has_late_times: checkpoint.is_late,
            program,
            kept: KeptLeg::read(&checkpoint.kept_call_id, checkpoint.kept_record, now_ms, at),
            charge: checkpoint.charge,
        })
    }
}

fn address(text: &str) -> Option<(Transport, SocketAddr)> {
    let (transport, address) = text.split_once(':')?;
    Some((Transport::parse(transport)?, address.parse().ok()?))
}

/// Returns the estimate for the sender's time `now_ms`.
fn read_sequence(RtpSequence { number, at_ms }: RtpSequence, now_ms: u64) -> Option<u16> {
    let estimate =
        SequenceEstimate { sequence: number.try_into().ok()?, at: Instant::from_millis(at_ms) };
    Some(estimate.sequence_at(Instant::from_millis(now_ms)))
}

fn read_dialog(dialog: WireDialog) -> Option<Dialog> {
    let name = |bytes: Vec<u8>| NameAddr::parse(&Bytes::from(bytes)).ok();
    let local = name(dialog.local)?;
    let remote = name(dialog.remote)?;
    local.tag()?;
    let routes = dialog.route_set.into_iter().take(ROUTES_MAX).map(name);
    Some(Dialog {
        state: DialogState::Confirmed,
        call_id: Text::from_bytes(Bytes::from(dialog.call_id)).ok()?,
        contact: local.clone(),
        local,
        remote,
        remote_target: Uri::parse(&Bytes::from(dialog.remote_target)).ok()?,
        route_set: routes.collect::<Option<_>>()?,
        local_cseq: dialog.local_cseq,
        remote_cseq: dialog.remote_cseq,
        mapped: dialog.mapped.parse().ok(),
    })
}

fn read_description(described: &Media, redundant: bool) -> Option<Description> {
    let codecs = media::codecs(described);
    (!codecs.is_empty()).then(|| Description {
        codecs,
        telephone_event: described.telephone_event,
        comfort_noise: described.comfort_noise,
        direction: media::direction(described),
        ptime_ms: media::ptime_ms(described),
        opus: media::opus(described),
        redundant,
    })
}

pub(in crate::call) fn read_record(
    record: RecordState,
    their_now: u64,
    at: Instant,
) -> Option<Record> {
    let then = |ms: u64| at.before(Duration::from_millis(their_now.saturating_sub(ms)));
    let trunk = |id: &str| match id {
        "" => Some(None),
        id => TrunkId::new(id).ok().map(Some),
    };
    Some(Record {
        from: match record.from.as_str() {
            "" => None,
            from => Some(E164::parse(from).ok()?),
        },
        // The call may be to a short code that an operator has added.
        to: E164::parse_called(&record.to).ok().or_else(|| E164::short(&record.to))?,
        trunk_in: trunk(&record.trunk_in)?,
        trunk_out: trunk(&record.trunk_out)?,
        peer: None,
        started: then(record.started_ms),
        ringing: record.ringing_ms.map(then),
        answered: record.answered_ms.map(then),
        attempts: record.attempts,
        moved_from: None,
        other_from: None,
        details: Details {
            side_in: record.side_in.clone(),
            side_out: record.side_out.clone(),
            rate: record.rate.clone(),
            withheld: record.withheld,
            is_sos: record.sos,
            moved_without_media: record.moved_without_media,
            check: record.check.clone(),
            diverted_by: trunk(&record.diverted_by)?,
            transferred_from: CallId::from_slice(&record.transferred_from),
            ..Details::default()
        },
    })
}

impl Liveness {
    fn carry(&self) -> TimerState {
        let (terms, min_se_s, updates) = self.agreed();
        let interval = terms.map_or(Duration::ZERO, |terms| terms.interval);
        TimerState {
            interval_s: u32::try_from(interval.as_secs()).unwrap_or(u32::MAX),
            ours: terms.is_some_and(|terms| terms.ours),
            min_se_s,
            updates,
            passed_on: self.is_passed_on(),
        }
    }
}
