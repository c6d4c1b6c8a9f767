//! The leader's handling of sick POPs: those that report trouble, or whose packets other POPs miss.
//!
//! ```text
//!   well ─▶ Leaving ─ the sign is gone ─▶ Resting ─ a minute ─▶ Returning: 25, 50, 75 % ─▶ well
//!      ╰──▶ Held, while more POPs are sick than well
//! ```
//!
//! The invariant is that sickness never closes more POPs than stay open. Nothing here ends an epoch: a POP that
//! does not answer is no longer listened to, and `judge` fences it once its lease is over.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::control::sickness::Stage;
use proto::control::{Checkup, Sickness, Sign};
use proto::raft::record_pops::Diagnosis;
use proto::time::Instant;

use super::{Liveness, TICK_MAX, TrackedPop, UNSEEN_MAX};

/// POPs that fall sick together have all said so within this.
const GATHER: Duration = Duration::from_secs(1);
/// A POP rests so long after its sign has gone. Each relapse while it returns doubles that.
const REST: Duration = Duration::from_secs(60);
const REST_MAX: Duration = Duration::from_secs(960);
/// It then takes each of these shares of its calls for [`STEP`].
const SHARES: [u32; 3] = [25, 50, 75];
const STEP: Duration = Duration::from_secs(10);
/// A POP that was only held is well after this. POPs that recover together do so within it.
const CALM: Duration = Duration::from_secs(5);
/// A POP has so long to answer. Witnesses forget sooner, so it has stuttered since it was asked.
const ANSWER: Duration = Duration::from_secs(10);
/// A diagnosis that did not come into the state meanwhile is made again.
const AGAIN: Duration = Duration::from_secs(1);

/// What a node knows of one POP's sickness.
#[derive(Debug, Clone, Default)]
pub(super) struct PopHealth {
    checkup: Checkup,
    /// The state says these two.
    sickness: Option<Sickness>,
    is_in_service: bool,
    /// The state has asked it to hand over since then.
    asked: Option<Instant>,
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
        self.asked = pop.is_leaving().then(|| self.asked.unwrap_or(now));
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
        // Witnesses remember for longer than the POP itself, whose word says more.
        if sign != Sign::Stutter || !case.sign.is_audible() {
            case.sign = sign;
        }
        case.shown = now;
    }

    /// Returns what the state should say.
    fn decide(&mut self, may_close: bool, now: Instant) -> Option<Sickness> {
        let case = self.case.as_mut()?;
        if self.sickness.is_none() && case.shown - case.began < GATHER {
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
    /// A new leader does not know how long a POP has rested, and begins its stage anew.
    fn inherit(sickness: Sickness, now: Instant) -> Self {
        let rest = (sickness.stage() != Stage::Held).then_some(REST);
        let shown = now.before(if sickness.stage() == Stage::Returning { REST } else { AGAIN });
        Self { sign: sickness.sign(), began: shown, shown, rest }
    }

    fn share(&self, now: Instant) -> Option<u32> {
        let step = now.since(self.shown + self.rest?).as_secs() / STEP.as_secs();
        SHARES.get(usize::try_from(step).ok()?).copied()
    }

    fn is_over(&self, now: Instant) -> bool {
        self.share(now).is_none() && now - self.shown >= CALM
    }
}

impl Liveness {
    /// Takes what a POP said with its heartbeat. Returns false if the beat must neither count nor be
    /// answered, because the POP is to be fenced.
    pub fn handle_checkup(
        &mut self,
        pop_id: &str,
        epoch: u64,
        checkup: &Checkup,
        now: Instant,
    ) -> bool {
        let named = |ids: &[String]| {
            let known = ids
                .iter()
                .take(UNSEEN_MAX)
                .filter(|id| *id != pop_id && self.pops.contains_key(*id));
            let mut ids: Vec<String> = known.cloned().collect();
            ids.sort();
            ids.dedup();
            ids
        };
        let checkup =
            Checkup { pausing: named(&checkup.pausing), lossy: named(&checkup.lossy), ..*checkup };
        let Some(known) = self.pops.get_mut(pop_id).filter(|known| known.epoch == epoch) else {
            return true;
        };
        known.health.checkup = checkup;
        !self.fails_to_answer(pop_id, now)
    }

    /// It was asked long ago to hand over, does not know of it, and is still heard with pauses.
    pub(super) fn fails_to_answer(&self, pop_id: &str, now: Instant) -> bool {
        let Some(TrackedPop { health, .. }) = self.pops.get(pop_id) else { return false };
        let Checkup { may_be_asked, may_be_fenced, knows, .. } = health.checkup;
        may_be_asked
            && may_be_fenced
            && !knows
            && health.asked.is_some_and(|asked| now - asked.max(self.awake) >= ANSWER)
            && self.blamed(|checkup| &checkup.pausing, now).contains(&pop_id)
    }

    /// Returns the changes that this leader wants in the log. It is called at each tick while the node leads.
    pub fn triage(&mut self, now: Instant) -> Vec<Diagnosis> {
        let is_new_leader = self.triaged.replace(now).is_none_or(|at| now - at > TICK_MAX);
        let signs = self.signs(now);
        let (mut well, mut audible, mut quiet) = (0, 0, 0);
        for (known, sign) in self.pops.values_mut().zip(signs).filter(|(known, _)| known.is_pop()) {
            let beats = known.beats(self.ttl, now);
            let health = &mut known.health;
            if is_new_leader {
                health.case = health.sickness.map(|sickness| SickPeriod::inherit(sickness, now));
            }
            health.note(sign, now);
            match health.case {
                _ if !health.is_in_service => {}
                Some(case) if case.sign.is_audible() => audible += 1,
                Some(_) => quiet += 1,
                None => well += usize::from(beats),
            }
        }
        let mut diagnosed = Vec::new();
        for (id, known) in self.pops.iter_mut().filter(|(_, known)| known.is_pop()) {
            let health = &mut known.health;
            // A POP with a slow disk stays open if one that callers hear needs its place.
            let is_audible = health.case.is_some_and(|case| case.sign.is_audible());
            let (closed, open) =
                if is_audible { (audible, well + quiet) } else { (audible + quiet, well) };
            let sickness = health.decide(open > 0 && closed <= open, now);
            if sickness == health.sickness {
                health.proposed = None;
            } else if health.proposed.is_none_or(|at| now - at >= AGAIN) {
                health.proposed = Some(now);
                diagnosed.push(Diagnosis { pop_id: id.clone(), epoch: known.epoch, sickness });
            }
        }
        diagnosed
    }

    /// Returns what is wrong with each POP now, in the order of their names.
    fn signs(&self, now: Instant) -> Vec<Option<Sign>> {
        let mut blamed = self.blamed(|checkup| &checkup.pausing, now);
        blamed.extend(self.blamed(|checkup| &checkup.lossy, now));
        let sign = |(id, known): (&String, &TrackedPop)| {
            let own = known.complaint().filter(|_| known.beats(self.ttl, now));
            let stutters = known.health.checkup.may_be_asked && blamed.contains(&id.as_str());
            own.filter(|sign| sign.is_audible()).or(stutters.then_some(Sign::Stutter)).or(own)
        };
        self.pops.iter().map(sign).collect()
    }

    /// Returns the POPs that most of the others name, and two at least. Who hears badly itself has no say.
    fn blamed(&self, named: fn(&Checkup) -> &Vec<String>, now: Instant) -> Vec<&str> {
        let is_witness = |known: &TrackedPop| {
            known.is_pop()
                && known.beats(self.ttl, now)
                && !known.complaint().is_some_and(Sign::is_audible)
        };
        let mut witnesses = 0;
        let mut votes = BTreeMap::<&str, usize>::new();
        for known in self.pops.values().filter(|known| is_witness(known)) {
            witnesses += 1;
            for id in named(&known.health.checkup) {
                *votes.entry(id).or_default() += 1;
            }
        }
        votes.retain(|id, votes| {
            *votes >= 2
                && *votes * 2 > witnesses - usize::from(self.pops.get(*id).is_some_and(is_witness))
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
