//! The leader's handling of sick POPs: those that report trouble, or whose packets other POPs miss.
//!
//! ```text
//!   well ─▶ Leaving ─ the sign is gone ─▶ Resting ─ a minute ─▶ Returning: 25, 50, 75 % ─▶ well
//!      ╰──▶ Held, while more POPs are sick than well
//! ```
//!
//! The invariant is that sickness never closes more POPs than stay open. Nothing here ends an epoch: a POP that
//! does not answer is no longer listened to, and `detect_changes` fences it once its lease is over.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::control::sickness::Stage;
use proto::control::{Checkup, Sickness, Sign};
use proto::raft::record_pops::Diagnosis;
use proto::site::has_majority;
use proto::time::Instant;

use super::{Liveness, TICK_MAX, TrackedPop, UNSEEN_MAX};

/// POPs that become unhealthy together all report it within this time.
const REPORT_WINDOW: Duration = Duration::from_secs(1);
/// How long a POP stays closed after its symptom has cleared. Each relapse while it returns doubles this.
const REST: Duration = Duration::from_secs(60);
const REST_MAX: Duration = Duration::from_secs(960);
/// It then takes each of these shares of its calls for [`RAMP_STEP`].
const SHARES: [u32; 3] = [25, 50, 75];
const RAMP_STEP: Duration = Duration::from_secs(10);
/// A POP that was only held is well after this. POPs that recover together do so within it.
const HELD_RECOVERY_TIME: Duration = Duration::from_secs(5);
/// How long a POP has to respond. Witness reports expire sooner, so a current one shows stutter after the
/// request.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// A diagnosis that did not come into the state meanwhile is made again.
const REPROPOSE_AFTER: Duration = Duration::from_secs(1);

/// The health of one POP, as tracked by this node.
#[derive(Debug, Clone, Default)]
pub(super) struct PopHealth {
    checkup: Checkup,
    /// These two are copied from the replicated state.
    sickness: Option<Sickness>,
    is_in_service: bool,
    /// The state has asked it to hand over since then.
    handover_requested: Option<Instant>,
    /// Only a leader keeps these two.
    case: Option<SickPeriod>,
    proposed: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct SickPeriod {
    sign: Sign,
    began: Instant,
    /// The sign was last there then.
    shown: Instant,
    /// It is `None` while the POP has not been closed.
    rest: Option<Duration>,
}

impl PopHealth {
    pub(super) fn name(&mut self, pop: &proto::control::Pop, now: Instant) {
        self.sickness = pop.sickness;
        self.is_in_service = pop.is_in_service();
        self.handover_requested = pop.is_leaving().then(|| self.handover_requested.unwrap_or(now));
    }

    fn note(&mut self, sign: Option<Sign>, now: Instant) {
        let Some(sign) = sign else {
            self.case = self.case.filter(|case| !case.is_over(now));
            return;
        };
        let new = SickPeriod { sign, began: now, shown: now, rest: None };
        let case = self.case.get_or_insert(new);
        if let Some(rest) = case.rest.filter(|rest| now - case.shown >= *rest) {
            case.rest = Some((rest * 2).min(REST_MAX));
        }
        // Witness reports outlast the POP's own report, which is more specific.
        if sign != Sign::Stutter || !case.sign.is_audible() {
            case.sign = sign;
        }
        case.shown = now;
    }

    /// Returns the sickness that the state should record.
    fn decide(&mut self, may_close: bool, now: Instant) -> Option<Sickness> {
        let case = self.case.as_mut()?;
        if self.sickness.is_none() && case.shown - case.began < REPORT_WINDOW {
            return None;
        }
        let (stage, percent) = match case.rest {
            _ if !may_close => (Stage::Held, 100),
            _ if case.shown == now => {
                case.rest.get_or_insert(REST);
                (Stage::Leaving, 0)
            }
            None => (Stage::Held, 100),
            Some(rest) if now < case.shown + rest => (Stage::Resting, 0),
            Some(_) => (Stage::Returning, case.share(now)?),
        };
        Some(Sickness::new(case.sign, stage, percent))
    }
}

impl SickPeriod {
    /// A new leader does not know how long a POP has rested, so it restarts the current stage.
    fn inherit(sickness: Sickness, now: Instant) -> Self {
        let rest = (sickness.stage() != Stage::Held).then_some(REST);
        let shown =
            now.before(if sickness.stage() == Stage::Returning { REST } else { REPROPOSE_AFTER });
        Self { sign: sickness.sign(), began: shown, shown, rest }
    }

    fn share(&self, now: Instant) -> Option<u32> {
        let step = now.since(self.shown + self.rest?).as_secs() / RAMP_STEP.as_secs();
        SHARES.get(usize::try_from(step).ok()?).copied()
    }

    fn is_over(&self, now: Instant) -> bool {
        self.share(now).is_none() && now - self.shown >= HELD_RECOVERY_TIME
    }
}

impl Liveness {
    /// Handles the health report in a heartbeat. Returns false if the heartbeat must be neither counted nor
    /// answered, because the POP is to be fenced.
    pub fn handle_checkup(
        &mut self,
        pop_id: &str,
        epoch: u64,
        checkup: &Checkup,
        now: Instant,
    ) -> bool {
        let named = |ids: &[String]| {
            let tracked = ids
                .iter()
                .take(UNSEEN_MAX)
                .filter(|id| *id != pop_id && self.pops.contains_key(*id));
            let mut ids: Vec<String> = tracked.cloned().collect();
            ids.sort();
            ids.dedup();
            ids
        };
        let checkup =
            Checkup { pausing: named(&checkup.pausing), lossy: named(&checkup.lossy), ..*checkup };
        let Some(tracked) = self.pops.get_mut(pop_id).filter(|tracked| tracked.epoch == epoch)
        else {
            return true;
        };
        tracked.health.checkup = checkup;
        !self.fails_to_answer(pop_id, now)
    }

    /// Returns whether the POP has not acknowledged a handover request in time and other POPs still report
    /// pauses in its traffic.
    pub(super) fn fails_to_answer(&self, pop_id: &str, now: Instant) -> bool {
        let Some(TrackedPop { health, .. }) = self.pops.get(pop_id) else { return false };
        let Checkup { may_be_asked, may_be_fenced, knows, .. } = health.checkup;
        may_be_asked
            && may_be_fenced
            && !knows
            && health.handover_requested.is_some_and(|handover_requested| {
                now - handover_requested.max(self.awake) >= HANDOVER_TIMEOUT
            })
            && self.blamed(|checkup| &checkup.pausing, now).contains(&pop_id)
    }

    /// Returns the changes that this leader wants in the log. It is called at each tick while the node leads.
    pub fn triage(&mut self, now: Instant) -> Vec<Diagnosis> {
        let is_new_leader = self.triaged.replace(now).is_none_or(|at| now - at > TICK_MAX);
        let signs = self.signs(now);
        let (mut healthy, mut audible, mut inaudible) = (0, 0, 0);
        for (tracked, sign) in
            self.pops.values_mut().zip(signs).filter(|(tracked, _)| tracked.is_pop())
        {
            let beats = tracked.beats(self.ttl, now);
            let health = &mut tracked.health;
            if is_new_leader {
                health.case = health.sickness.map(|sickness| SickPeriod::inherit(sickness, now));
            }
            health.note(sign, now);
            match health.case {
                _ if !health.is_in_service => {}
                Some(case) if case.sign.is_audible() => audible += 1,
                Some(_) => inaudible += 1,
                None => healthy += usize::from(beats),
            }
        }
        let mut diagnosed = Vec::new();
        for (id, tracked) in self.pops.iter_mut().filter(|(_, tracked)| tracked.is_pop()) {
            let health = &mut tracked.health;
            // A POP with a slow disk stays open if one with an audible fault must be closed instead.
            let is_audible = health.case.is_some_and(|case| case.sign.is_audible());
            let (closed, open) = if is_audible {
                (audible, healthy + inaudible)
            } else {
                (audible + inaudible, healthy)
            };
            let sickness = health.decide(open > 0 && closed <= open, now);
            if sickness == health.sickness {
                health.proposed = None;
            } else if health.proposed.is_none_or(|at| now - at >= REPROPOSE_AFTER) {
                health.proposed = Some(now);
                diagnosed.push(Diagnosis { pop_id: id.clone(), epoch: tracked.epoch, sickness });
            }
        }
        diagnosed
    }

    /// Returns what is wrong with each POP now, in the order of their names.
    fn signs(&self, now: Instant) -> Vec<Option<Sign>> {
        let mut blamed = self.blamed(|checkup| &checkup.pausing, now);
        blamed.extend(self.blamed(|checkup| &checkup.lossy, now));
        let sign = |(id, tracked): (&String, &TrackedPop)| {
            let own = tracked.complaint().filter(|_| tracked.beats(self.ttl, now));
            let stutters = tracked.health.checkup.may_be_asked && blamed.contains(&id.as_str());
            own.filter(|sign| sign.is_audible()).or(stutters.then_some(Sign::Stutter)).or(own)
        };
        self.pops.iter().map(sign).collect()
    }

    /// Returns the POPs that most sites, and at least two POPs, report. Reports from a POP that has poor
    /// reception itself are ignored.
    fn blamed(&self, named: fn(&Checkup) -> &Vec<String>, now: Instant) -> Vec<&str> {
        let is_witness = |tracked: &TrackedPop| {
            tracked.is_pop()
                && tracked.beats(self.ttl, now)
                && !tracked.complaint().is_some_and(Sign::is_audible)
        };
        let witnesses = Vec::from_iter(self.pops.iter().filter(|(_, it)| is_witness(it)));
        let mut votes = BTreeMap::<&str, usize>::new();
        for id in witnesses.iter().flat_map(|(_, tracked)| named(&tracked.health.checkup)) {
            *votes.entry(id).or_default() += 1;
        }
        votes.retain(|id, votes| {
            let blames = |it: &TrackedPop| named(&it.health.checkup).iter().any(|it| it == id);
            let others = witnesses.iter().filter(|(witness, _)| witness != id);
            *votes >= 2 && has_majority(others.map(|(_, it)| (&it.site, blames(it))))
        });
        votes.into_keys().collect()
    }
}

impl TrackedPop {
    fn is_pop(&self) -> bool {
        self.expired.is_some() && !self.fenced && !self.runs_apps
    }

    fn beats(&self, ttl: Duration, now: Instant) -> bool {
        self.beat.is_some_and(|beat| now - beat < ttl)
    }

    fn complaint(&self) -> Option<Sign> {
        Some(self.health.checkup.complaint()).filter(|sign| *sign != Sign::Unspecified)
    }
}
