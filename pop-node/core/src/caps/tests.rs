//! The rules against patterns of abuse and of honest use, at one POP. Its reports are answered at once, with
//! the functions that the control plane uses.

use proto::control::resource::Kind;
use proto::control::{CallingHabit, CapGrants, OnChange, Resource};
use proto::id::{Epoch, Revision};

use super::*;
use crate::abuse_patterns::calls::{Attempt, JUDGED_FROM_MS, patterns};
use crate::view::ViewUpdate;

/// A Monday begins in Germany.
const ORIGIN_MS: u64 = 1_767_567_600_000;

#[derive(Default)]
struct Office {
    caps: Caps,
    view: View,
    rules: DestinationRules,
    habits: BTreeMap<String, CallingHabit>,
    now_ms: u64,
    /// The ends and keys of the calls in progress.
    ends: BTreeSet<(u64, u64)>,
    /// The duration of each admitted call.
    talked_ms: BTreeMap<u64, u64>,
}

fn moment(view: &View, now_ms: u64) -> CapsContext<'_> {
    CapsContext { view, now: Instant::from_millis(now_ms), unix_ms: ORIGIN_MS + now_ms }
}

impl Office {
    fn new() -> Self {
        let mut rules = DestinationRules::new("tenant/acme", ORIGIN_MS);
        rules.set_on_change(OnChange::Hold);
        let mut office = Self { rules, ..Self::default() };
        office.publish();
        office.caps.set_epoch(Epoch(1), moment(&office.view, 0));
        office
    }

    fn publish(&mut self) {
        let resources = vec![Resource { kind: Some(Kind::Destinations(self.rules.clone())) }];
        let cluster_id = "c".into();
        let revision = Revision(self.view.revision().0 + 1);
        self.view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
    }

    fn report(&mut self) {
        let pop = PopId::new("fra1").unwrap();
        let unix_ms = ORIGIN_MS + self.now_ms;
        let Some(report) = self.caps.poll_report(&pop, moment(&self.view, self.now_ms)) else {
            return;
        };
        let mut answer = CapGrants { epoch: 1, sequence: report.sequence, ..<_>::default() };
        for talk_time in report.talked {
            let habit = self.habits.entry(talk_time.destination.clone());
            let habit = habit.or_insert(CallingHabit { seconds: 0, ..talk_time });
            habit.add(talk_time.seconds, unix_ms);
            answer.habits.push(habit.clone());
        }
        for change in &report.changes {
            self.rules.note(change, unix_ms);
            self.publish();
        }
        self.caps.handle_grants(answer);
    }

    /// Time passes in steps that are much longer than a POP's, which only helps a thief.
    fn wait_until(&mut self, until_ms: u64) {
        while let Some(&(end_ms, key)) = self.ends.first().filter(|_| self.now_ms < until_ms) {
            let step_ms = if self.now_ms < JUDGED_FROM_MS { 600_000 } else { 10_000 };
            self.now_ms = (self.now_ms + step_ms).min(end_ms).min(until_ms);
            if self.now_ms == end_ms {
                self.ends.pop_first();
                self.caps.release(key, Instant::from_millis(end_ms));
            }
            assert!(self.caps.handle_timeout(moment(&self.view, self.now_ms)).is_empty());
            assert_counts(&self.caps);
            self.report();
        }
        self.now_ms = until_ms;
    }

    fn play(&mut self, attempts: &[Attempt]) {
        for (key, attempt) in (0..).zip(attempts) {
            self.wait_until(attempt.at_ms);
            let charge =
                CallCharge { tenant: "acme".into(), to: attempt.to.clone(), ..<_>::default() };
            let ticket = Ticket::new(charge, TrunkId::new("telco").unwrap());
            let at = moment(&self.view, self.now_ms);
            if self.caps.admit(key, ticket, at).is_ok() {
                self.caps.note_answer(key, at.now);
                self.ends.insert((self.now_ms + attempt.seconds * 1_000, key));
                self.talked_ms.insert(key, attempt.seconds * 1_000);
            }
        }
        self.wait_until(u64::MAX);
    }
}

/// Returns the patterns that are judged wrongly.
fn find_mistakes(seed: u64) -> Vec<&'static str> {
    let mut mistakes = Vec::new();
    for pattern in patterns(seed) {
        let mut office = Office::new();
        office.play(&pattern.attempts);
        let is_abuse = pattern.attempts.iter().any(|attempt| attempt.is_abuse);
        let mut wanted = 0;
        let mut got = 0;
        for (key, attempt) in (0..).zip(&pattern.attempts).filter(|(_, a)| a.is_abuse == is_abuse) {
            wanted += attempt.seconds * 1_000;
            got += office.talked_ms.get(&key).unwrap_or(&0);
        }
        let name = pattern.name;
        let alarm = office.caps.poll_alarm().map(|alarm| alarm.kind);
        println!("seed {seed}: {name}: {} of {} min, {alarm:?}", got / 60_000, wanted / 60_000);
        assert!(alarm.is_some() || !is_abuse, "seed {seed}: no alarm for {name}");
        let is_wrong = if is_abuse { got > wanted / 10 } else { got < wanted };
        if is_wrong {
            mistakes.push(name);
        }
    }
    mistakes
}

#[test]
#[ignore = "long: simulates days of calls with 13 seeds"]
fn patterns_of_abuse_are_stopped_and_honest_days_are_not() {
    for seed in 1..=13 {
        assert_eq!(find_mistakes(seed), [""; 0], "seed {seed}");
    }
}

#[test]
fn the_narrowest_name_decides_and_a_country_does_not_open_its_premium_numbers() {
    for (open, number, closed) in [
        ("", "+4930901820", false),
        ("", "+5351234567", true),
        ("CU", "+5351234567", false),
        ("DE +49 +", "+499001234567", true),
        ("", "+49900123456789", true),
        ("+499001", "+499001234567", false),
        ("+870", "+881612345678", true),
        ("+870", "+870773123456", false),
    ] {
        let open = open.split_whitespace().map(String::from).collect();
        let rules = DestinationRules { open, ..DestinationRules::new("trunk/pbx", 0) };
        assert_eq!(
            is_closed(&rules, &Destination::of(number)),
            closed,
            "{number} {:?}",
            rules.open
        );
    }
}

/// A POP whose caps have the revisions 1, 2 and so on.
struct Capped {
    caps: Caps,
    view: View,
}

impl Capped {
    fn new(caps: Vec<Cap>) -> Self {
        let caps = (1..).zip(caps).map(|(revision, cap)| {
            let cap_id = format!("cap{revision}");
            Kind::Cap(Cap { cap_id, revision, first_revision: revision, ..cap })
        });
        let peer = proto::control::Pop { pop_id: "sin1".into(), epoch: 1, ..<_>::default() };
        let lost = proto::control::Pop { pop_id: "iad1".into(), fenced: true, ..peer.clone() };
        let kinds = caps.chain([peer, lost].map(Kind::Pop));
        let resources = kinds.map(|kind| Resource { kind: Some(kind) }).collect();
        let mut view = View::default();
        let revision = Revision(9);
        view.apply(ViewUpdate::Snapshot { cluster_id: "c".into(), revision, resources }).unwrap();
        let mut caps = Caps::default();
        caps.set_epoch(Epoch(1), moment(&view, 0));
        Self { caps, view }
    }

    fn adopt(&mut self, key: u64, trunk: &str, now_ms: u64) {
        let ticket = Ticket::new(CallCharge::default(), TrunkId::new(trunk).unwrap());
        self.caps.adopt(key, ticket, moment(&self.view, now_ms));
    }

    fn grant_seconds(&mut self, revision: u64, seconds: u32) {
        self.grant(revision, seconds, false);
    }

    fn grant(&mut self, revision: u64, seconds: u32, is_in_grace: bool) {
        let limits = vec![0, 0, seconds];
        let grant = proto::control::CapGrant { limits, is_in_grace, ..<_>::default() };
        self.caps.shares.get_mut(&revision).unwrap().accept(&<_>::default(), &grant);
    }

    /// Returns the calls that end, and how many were reviewed.
    fn review(&mut self, now_ms: u64) -> (Vec<u64>, usize) {
        let ended = self.caps.handle_timeout(moment(&self.view, now_ms));
        assert_counts(&self.caps);
        (ended.into_iter().map(|(key, _)| key).collect(), std::mem::take(&mut self.caps.reviews))
    }
}

fn assert_counts(caps: &Caps) {
    assert_eq!(caps.watched, caps.tickets.values().filter(|ticket| ticket.is_watched()).count());
    for (id, share) in &caps.shares {
        let under = caps.tickets.iter().filter(|(_, ticket)| ticket.shares.contains(id));
        assert!(under.map(|(key, _)| key).eq(&share.keys));
    }
}

#[test]
fn a_spent_share_ends_its_newest_calls_and_reviews_no_others() {
    for others in [20, 200] {
        let minutes = |trunk: &str| Cap {
            trunk_id: trunk.into(),
            minutes_per_day: Some(1),
            ..Cap::default()
        };
        let mut pop = Capped::new(vec![minutes("dear"), minutes("rare")]);
        (0..6).for_each(|key| pop.adopt(key, if key % 2 == 0 { "dear" } else { "rare" }, 0));
        (6..others).for_each(|key| pop.adopt(key, "telco", 0));
        assert!(pop.review(500).0.is_empty());
        pop.grant_seconds(1, 4);
        pop.grant_seconds(2, 5);
        assert_eq!(pop.review(1_000), (vec![5, 4, 2], 6));
        pop.caps.set_epoch(Epoch(2), moment(&pop.view, 1_000));
        assert!(pop.review(1_500).0.is_empty());
    }
}

#[test]
fn grace_minutes_admit_no_call_and_end_those_in_progress_only_when_they_are_spent() {
    let cap = Cap { minutes_per_day: Some(1), grace_minutes: 1, ..Cap::default() };
    let mut pop = Capped::new(vec![cap]);
    let admit = |pop: &mut Capped, key| {
        let ticket = Ticket::new(CallCharge::default(), TrunkId::new("telco").unwrap());
        pop.caps.admit(key, ticket, moment(&pop.view, 0))
    };
    pop.grant(1, 60, false);
    assert_eq!(admit(&mut pop, 1), Ok(()));
    pop.caps.note_answer(1, Instant::ZERO);
    pop.grant(1, 60, true);
    assert_eq!(admit(&mut pop, 2), Err(Denial::Cap));
    assert!(pop.review(59_000).0.is_empty());
    assert_eq!(pop.review(60_000).0, [1]);
}

#[test]
fn a_call_that_moves_in_is_reviewed_alone() {
    for calls in [20, 200] {
        let mut pop = Capped::new(vec![Cap { calls: Some(999), ..Cap::default() }]);
        (0..calls).for_each(|key| pop.adopt(key, "telco", 0));
        pop.review(500);
        pop.adopt(calls, "telco", 600);
        assert_eq!(pop.review(1_000), (vec![], 1));
    }
}

#[test]
fn a_pop_that_is_cut_off_reviews_all_calls_only_at_first_and_when_their_time_is_up() {
    for calls in [20, 200] {
        let mut pop = Capped::new(vec![Cap { calls: Some(999), ..Cap::default() }]);
        (0..calls).for_each(|key| pop.adopt(key, "telco", 0));
        pop.adopt(calls, "telco", 9_000);
        pop.review(9_500);
        let unseen = BTreeSet::from([PopId::new("sin1").unwrap()]);
        pop.caps.handle_unseen(&unseen, moment(&pop.view, 9_500));
        assert_eq!(pop.review(10_000).0, [calls]);
        assert_eq!(pop.review(10_500), (vec![], 0));
        pop.caps.note_stranded(0, PopId::new("iad1").unwrap(), Instant::from_millis(10_500));
        pop.adopt(calls + 1, "telco", 10_500);
        assert_eq!(pop.review(11_000), (vec![calls + 1, 0], 2));
        assert!(pop.review(10_000 + 30 * 60_000).0.into_iter().eq((1..calls).rev()));
    }
}
