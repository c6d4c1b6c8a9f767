//! The rules against patterns of abuse and of honest use, at one POP. Its reports are answered at once, with
//! the functions that the control plane uses.

use std::collections::BTreeSet;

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
