//! The destination rules of tenants and trunks, and their usual traffic. POPs enforce the rules; the state
//! only stores them.

use proto::caps::DAY_MS;
use proto::control::resource::Kind;
use proto::control::resource_key::Kind as Key;
use proto::control::{
    CallingHabit, DestinationEdit, DestinationRules, OnChange, Resource, SuddenChange, Trunk,
};
use proto::profile::phone::is_phone;
use proto::raft::{Done, Reason, outcome};

use crate::level::CAPS;
use crate::state::tables::Record;
use crate::state::{Answer, State, Step, Store, refuse};

/// One subject has at most so many destinations that are opened or closed.
const NAMED_MAX: usize = 1_000;

impl Record for DestinationRules {
    const TABLE: u8 = b'E';
    fn name(&self) -> String {
        self.subject.clone()
    }
}

impl Record for CallingHabit {
    const TABLE: u8 = b'H';
    fn name(&self) -> String {
        format!("{} {}", self.subject, self.destination)
    }
}

impl<S: Store> State<S> {
    /// Returns the rules by subject, after `after`.
    pub fn destination_rules<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = DestinationRules> + use<'a, S> {
        self.tables.scan(after.map(str::as_bytes))
    }

    /// Closes the costly destinations of a tenant that is entered for the first time.
    pub(in crate::state) fn protect_tenant(&mut self, tenant: &str, step: &mut Step) {
        let subject = format!("tenant/{tenant}");
        if self.feature_level() >= CAPS && !self.tables.contains::<DestinationRules>(&subject) {
            self.write_rules(DestinationRules::new(&subject, self.log_time_ms()), step);
        }
    }

    pub(in crate::state) fn edit_destinations(
        &mut self,
        edit: &DestinationEdit,
        step: &mut Step,
    ) -> Answer {
        let subject = &edit.subject;
        let now_ms = self.log_time_ms();
        let stored = self.tables.get::<DestinationRules>(subject);
        if edit.delete {
            if stored.is_none() {
                return refuse(Reason::NotFound, format!("{subject} has no destination rules"));
            }
            self.delete_destinations(subject, step);
            return Ok(outcome::Kind::Done(Done {}));
        }
        let name = |kind| subject.strip_prefix(kind).unwrap_or_default();
        self.must_know(name("trunk/"), name("tenant/"))?;
        let mut rules = stored.unwrap_or_else(|| DestinationRules::new(subject, now_ms));
        let is_named = |name: &String| edit.open.contains(name) || edit.close.contains(name);
        for (list, added) in [(&mut rules.open, &edit.open), (&mut rules.closed, &edit.close)] {
            list.retain(|name| !is_named(name));
            list.extend_from_slice(added);
            list.sort();
            list.dedup();
        }
        if rules.open.len() + rules.closed.len() > NAMED_MAX {
            return refuse(
                Reason::Limit,
                format!("{subject} may name {NAMED_MAX} destinations at most"),
            );
        }
        rules.changes.retain_mut(|change| {
            let is_approved = change.is_surge && edit.open.contains(&change.destination);
            if is_approved {
                change.approved_until_ms = now_ms.saturating_add(DAY_MS);
            }
            is_approved || !is_named(&change.destination)
        });
        if edit.on_change() != OnChange::Unspecified {
            rules.on_change = edit.on_change;
        }
        if let Some(days) = edit.learn_days {
            // With no days, a POP whose clock is behind must not go on learning either.
            let until_ms = now_ms.saturating_add(u64::from(days) * DAY_MS);
            rules.learns_until_ms = if days == 0 { 0 } else { until_ms };
        }
        self.write_rules(rules, step);
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(in crate::state) fn delete_destinations(&mut self, subject: &str, step: &mut Step) {
        if !self.tables.contains::<DestinationRules>(subject) {
            return;
        }
        let habits = self.tables.scan::<CallingHabit>(Some(subject.as_bytes()));
        for habit in habits.take_while(|habit| habit.subject == subject).collect::<Vec<_>>() {
            self.tables.delete::<CallingHabit>(habit.name());
        }
        self.tables.delete::<DestinationRules>(subject);
        step.delete(Key::DestinationsOf(subject.to_owned()));
    }

    pub(super) fn add_talk(&mut self, talk: &CallingHabit, now_ms: u64) -> Option<CallingHabit> {
        if !self.tables.contains::<DestinationRules>(&talk.subject) {
            return None;
        }
        let first = || CallingHabit { hour: 0, seconds: 0, usual: Vec::new(), ..talk.clone() };
        let mut habit = self.tables.get(talk.name()).unwrap_or_else(first);
        habit.add(talk.seconds, now_ms);
        self.tables.put(&habit);
        Some(habit)
    }

    pub(super) fn note_change(&mut self, change: &SuddenChange, now_ms: u64, step: &mut Step) {
        // POPs judge an account that has no rules by those of a new tenant.
        let of_account = || {
            let trunk = self.tables.get::<Trunk>(change.subject.strip_prefix("trunk/")?)?;
            is_phone(&trunk).then(|| DestinationRules::new(&change.subject, now_ms))
        };
        if let Some(mut rules) = self.tables.get(&change.subject).or_else(of_account)
            && rules.note(change, now_ms)
        {
            self.write_rules(rules, step);
        }
    }

    fn write_rules(&mut self, rules: DestinationRules, step: &mut Step) {
        self.tables.put(&rules);
        step.put(Resource { kind: Some(Kind::Destinations(rules)) });
    }
}
