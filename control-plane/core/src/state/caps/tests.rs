//! Ledgers and rules, command by command. The simulation of the mesh has them with real POPs.

use proto::caps::DAY_MS;
use proto::control::{CallingHabit, CapMeter, CapUse, DestinationEdit, SuddenChange, Tenant};
use proto::raft::command::Kind;
use proto::raft::{Command, DeleteTenant, PutTenant};

use super::{Cap, CapReport, Pop, State, outcome};

struct Run {
    state: State,
    now_ms: u64,
}

impl Run {
    /// Has two POPs, the tenant `old` of level 8, and a cap of 10 calls and 100 minutes.
    fn new() -> Self {
        let mut run = Self { state: State::bootstrap(&[1]), now_ms: DAY_MS };
        run.apply(Kind::SetFeatureLevel(8));
        run.put_tenant("old");
        run.apply(Kind::SetFeatureLevel(9));
        run.register("a");
        run.register("b");
        run.put_cap(100);
        run
    }

    fn apply(&mut self, kind: Kind) -> outcome::Kind {
        self.now_ms += 1;
        let request_id = self.now_ms.to_string();
        let principal = "operator/anna".into();
        let command = Command { request_id, principal, kind: Some(kind) };
        self.state.apply(self.now_ms, &command).outcome.kind.unwrap()
    }

    fn register(&mut self, pop: &str) {
        self.apply(Kind::RegisterPop(Pop { pop_id: pop.into(), ..<_>::default() }));
    }

    fn put_cap(&mut self, minutes: u32) {
        let calls = Some(10);
        let minutes_per_day = Some(minutes);
        self.apply(Kind::PutCap(Cap {
            cap_id: "all".into(),
            calls,
            minutes_per_day,
            ..<_>::default()
        }));
    }

    fn put_tenant(&mut self, name: &str) {
        let tenant = Some(Tenant { tenant: name.into(), ..<_>::default() });
        self.apply(Kind::PutTenant(PutTenant { tenant, expect: None }));
    }

    /// The POP has these limits, and wants all that there is.
    fn report(&self, pop: &str, limits: [u32; 3]) -> CapReport {
        let meters = limits.map(|limit| CapMeter { used: 0, limit, wanted: 100_000 }).into();
        let revision = self.state.caps().next().unwrap().revision;
        CapReport {
            pop_id: pop.into(),
            epoch: self.state.pop(pop).unwrap().epoch,
            sequence: self.now_ms,
            heard_ms: self.now_ms,
            uses: vec![CapUse { cap_id: "all".into(), revision, meters, ..<_>::default() }],
            ..<_>::default()
        }
    }

    fn lease(&mut self, pop: &str, limits: [u32; 3]) -> Vec<u32> {
        match self.apply(Kind::LeaseCaps(self.report(pop, limits))) {
            outcome::Kind::CapGrants(answer) => {
                answer.grants.first().map_or(limits.into(), |grant| grant.limits.clone())
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_share_moves_only_after_its_pop_gave_it_back_and_a_late_report_gives_back_nothing() {
    let mut run = Run::new();
    let before = (run.state.revision(), run.state.audit_head().0);
    let late = run.report("a", [0; 3]);
    assert_eq!(run.lease("a", [0; 3]), [10, 0, 6_000]);
    assert_eq!(run.lease("b", [0; 3]), [0; 3]);
    assert!(matches!(run.apply(Kind::LeaseCaps(late)), outcome::Kind::Rejected(_)));
    assert_eq!(run.lease("a", [10, 0, 6_000]), [5, 0, 3_000]);
    assert_eq!(run.lease("b", [0; 3]), [0; 3], "that answer may be lost");
    run.lease("a", [5, 0, 3_000]);
    assert!(run.state.answer_idle_report(&run.report("b", [0; 3]), 0).is_none());
    assert_eq!(run.lease("b", [0; 3]), [5, 0, 3_000]);
    assert!(run.state.answer_idle_report(&run.report("a", [5, 0, 3_000]), 0).is_some());
    assert_eq!((run.state.revision(), run.state.audit_head().0), before);
}

#[test]
fn the_calls_of_a_lost_pop_come_back_when_all_have_counted_and_its_minutes_the_next_day() {
    let mut run = Run::new();
    run.lease("a", [0; 3]);
    run.lease("b", [0; 3]);
    run.register("a");
    assert_eq!(run.lease("a", [0; 3]), [0; 3]);
    run.now_ms += 60_000;
    assert_eq!(run.lease("a", [0; 3]), [0; 3], "the other POP may have taken ten calls over");
    assert_eq!(run.lease("b", [0; 3]), [5, 0, 0]);
    run.put_cap(110);
    assert_eq!(run.lease("b", [5, 0, 0]), [5, 0, 300]);
    run.now_ms += DAY_MS;
    assert_eq!(run.lease("b", [5, 0, 300]), [5, 0, 3_300]);
}

#[test]
fn grace_minutes_begin_at_the_limit_and_are_leased_only_on_demand() {
    let mut run = Run::new();
    let cap = Cap { grace_minutes: 100, ..run.state.caps().next().unwrap() };
    assert_eq!(crate::level::level_of(&Kind::PutCap(cap.clone())), 12);
    run.apply(Kind::SetFeatureLevel(12));
    run.apply(Kind::PutCap(cap));
    let lease = |run: &mut Run, pop, spent_seconds, wanted| {
        let mut report = run.report(pop, [0; 3]);
        report.uses[0].spent_seconds = spent_seconds;
        report.uses[0].meters[2].wanted = wanted;
        let outcome::Kind::CapGrants(answer) = run.apply(Kind::LeaseCaps(report)) else { panic!() };
        (answer.grants[0].limits[2], answer.grants[0].is_in_grace)
    };
    assert_eq!(lease(&mut run, "a", 0, 0), (600, false));
    assert_eq!(lease(&mut run, "a", 5_999, 30), (30, false));
    assert_eq!(lease(&mut run, "a", 6_000, 30), (30, true));
    assert_eq!(lease(&mut run, "b", 0, 0), (0, true));
    assert_eq!(lease(&mut run, "a", 11_990, 30), (10, true));
    assert_eq!(lease(&mut run, "a", 12_000, 30), (0, true));
    run.now_ms += DAY_MS;
    assert_eq!(lease(&mut run, "a", 12_000, 0), (600, false));
}

#[test]
fn only_a_new_tenant_has_closed_destinations_and_opening_one_answers_its_change() {
    let mut run = Run::new();
    run.put_tenant("old");
    run.put_tenant("new");
    let rules = |run: &Run| run.state.destination_rules(None).collect::<Vec<_>>();
    let subject = || "tenant/new".to_owned();
    assert_eq!((rules(&run).len(), &rules(&run)[0].subject), (1, &subject()));
    assert_eq!(rules(&run)[0].closed, ["high-cost", "premium", "satellite"]);
    for (destination, is_surge) in [("DE", false), ("LV", false), ("LV", false), ("DE", true)] {
        let destination = || destination.to_owned();
        let mut report = run.report("a", [0; 3]);
        report.changes.push(SuddenChange {
            subject: subject(),
            destination: destination(),
            is_surge,
            ..<_>::default()
        });
        report.talked.push(CallingHabit {
            subject: subject(),
            destination: destination(),
            ..<_>::default()
        });
        run.apply(Kind::LeaseCaps(report));
        run.now_ms += 8 * DAY_MS;
    }
    assert_eq!((rules(&run)[0].known.join(" "), rules(&run)[0].changes.len()), ("DE".into(), 2));
    let open = ["DE", "LV", "premium"].map(String::from).into();
    run.apply(Kind::EditDestinations(DestinationEdit {
        subject: subject(),
        open,
        ..<_>::default()
    }));
    run.put_tenant("new");
    assert_eq!(rules(&run)[0].closed, ["high-cost", "satellite"]);
    assert!(!rules(&run)[0].changes.iter().any(SuddenChange::is_unanswered));
    run.apply(Kind::DeleteTenant(DeleteTenant { tenant: "new".into(), expect: None }));
    assert_eq!((rules(&run).len(), run.state.tables.scan::<CallingHabit>(None).count()), (0, 0));
}

#[test]
fn the_first_call_of_an_account_gives_it_rules_that_notice_later_changes() {
    let mut run = Run::new();
    let kind = proto::control::PhoneKind::Desk;
    let account = |name| proto::profile::phone::account(name, kind, "secret", vec!["a".into()]);
    run.apply(Kind::PutTrunk(account("desk")));
    run.apply(Kind::PutTrunk(super::Trunk { profile: None, ..account("telco") }));
    for (trunk, to) in [("telco", "DE"), ("gone", "DE"), ("desk", "DE"), ("desk", "LV")] {
        let subject = format!("trunk/{trunk}");
        let destination = to.to_owned();
        let changes = vec![SuddenChange { subject, destination, ..<_>::default() }];
        run.apply(Kind::LeaseCaps(CapReport { changes, ..run.report("a", [0; 3]) }));
        run.now_ms += 8 * DAY_MS;
    }
    let rules: Vec<_> = run.state.destination_rules(None).collect();
    assert_eq!((rules.len(), rules[0].closed.len()), (1, 3));
    assert_eq!([&rules[0].known[0], &rules[0].changes[0].destination], ["DE", "LV"]);
    run.apply(Kind::DeleteTrunk("desk".into()));
    assert_eq!(run.state.destination_rules(None).count(), 0, "the rules outlive their account");
}
