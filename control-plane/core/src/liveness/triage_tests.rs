use proto::control::{Checkup, Sign};

use super::*;

/// One node leads, and its findings come true at once.
struct Mesh {
    now: Instant,
    leader: Liveness,
    pops: Vec<Pop>,
    says: Vec<Checkup>,
}

impl Mesh {
    fn new(count: usize) -> Self {
        let pop = |n| Pop { pop_id: format!("p{n}"), epoch: 1, ..Pop::default() };
        let says = Checkup { may_be_asked: true, may_be_fenced: true, ..Checkup::default() };
        let now = Instant::from_millis(100_000);
        let pops = (0..count).map(pop).collect();
        let says = vec![says; count];
        Self { now, leader: Liveness::new(1, now), pops, says }
    }

    /// Returns the changes of sickness within so many ms.
    fn run(&mut self, ms: u64) -> Vec<String> {
        let mut changes = Vec::new();
        for _ in 0..ms / 100 {
            self.now += Duration::from_millis(100);
            let leader = &mut self.leader;
            let now = self.now;
            leader.handle_tick(now);
            leader.handle_roster(self.pops.clone(), now);
            for (pop, says) in self.pops.iter().zip(&self.says) {
                if leader.handle_checkup(&pop.pop_id, 1, says, now) {
                    leader.handle_beat(&pop.pop_id, 1, now);
                }
            }
            let record = leader.detect_changes(&[1], now).record;
            let diagnosed = leader.triage(now);
            for pop in &mut self.pops {
                pop.fenced |= record.fenced.iter().any(|over| over.pop_id == pop.pop_id);
                if let Some(found) = diagnosed.iter().find(|found| found.pop_id == pop.pop_id) {
                    pop.sickness = found.sickness;
                    let words = pop.sickness.map_or("well".into(), |sick| sick.to_string());
                    changes.push(format!("{} {words}", pop.pop_id));
                }
            }
        }
        changes
    }

    fn complain(&mut self, pop: usize, sign: Sign) -> &mut Self {
        self.says[pop].set_complaint(sign);
        self
    }

    fn blame_first(&mut self, witnesses: usize) -> &mut Self {
        self.says[1..=witnesses].iter_mut().for_each(|says| says.pausing = vec!["p0".into(); 2]);
        self
    }
}

const NONE: [&str; 0] = [];
const WELL: Sign = Sign::Unspecified;

#[test]
fn a_sick_pop_leaves_rests_for_a_minute_and_returns_in_steps() {
    let mut mesh = Mesh::new(3);
    assert_eq!(mesh.complain(0, Sign::Late).run(1_200), ["p0 sick (late): leaving"]);
    assert_eq!(mesh.complain(0, WELL).run(59_000), ["p0 sick (late): resting"]);
    for percent in [25, 50, 75] {
        assert_eq!(mesh.run(10_000), [format!("p0 sick (late): returning at {percent} %")]);
    }
    assert_eq!(mesh.run(10_000), ["p0 well"]);
}

#[test]
fn a_relapse_doubles_the_rest_and_a_new_leader_does_not_end_it() {
    let mut mesh = Mesh::new(2);
    mesh.complain(0, Sign::Late).run(2_000);
    mesh.complain(0, WELL).run(65_000);
    assert_eq!(mesh.complain(0, Sign::Late).run(500), ["p0 sick (late): leaving"]);
    assert_eq!(mesh.complain(0, WELL).run(119_000), ["p0 sick (late): resting"]);
    mesh.leader = Liveness::new(1, mesh.now);
    assert_eq!(mesh.run(50_000), NONE);
    assert_eq!(mesh.run(50_000).last().unwrap(), "p0 well");
}

#[test]
fn pops_that_fall_sick_and_recover_one_after_the_other_are_only_held() {
    let mut mesh = Mesh::new(3);
    let mut changes = Vec::new();
    for (sign, apart) in [(Sign::Late, 700), (WELL, 2_000)] {
        (0..3).for_each(|pop| changes.extend(mesh.complain(pop, sign).run(apart)));
        changes.extend(mesh.run(10_000));
    }
    assert_eq!(changes.len(), 6, "{changes:?}");
    assert!(changes.iter().all(|is| is.ends_with("held") || is.ends_with("well")), "{changes:?}");
}

#[test]
fn a_slow_disk_makes_way_for_what_callers_hear() {
    let mut mesh = Mesh::new(3);
    assert_eq!(mesh.complain(0, Sign::Disk).run(2_000), ["p0 sick (disk): leaving"]);
    assert_eq!(
        mesh.complain(1, Sign::Loss).run(2_000),
        ["p0 sick (disk): held", "p1 sick (loss): leaving"]
    );
}

#[test]
fn whatever_pops_say_no_more_are_closed_than_stay_open() {
    let mut random = 1_u64;
    for count in 1..=6 {
        let mut mesh = Mesh::new(count);
        for _ in 0..100 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let [pop, what, time, ..] = random.to_be_bytes().map(usize::from);
            mesh.pops[pop % count].cordoned = what % 7 == 0;
            let sign = [Sign::Late, Sign::Clock, WELL, WELL, WELL][what % 5];
            mesh.complain(pop % count, sign).run(1_100 + time as u64 * 40);
            let serving = || mesh.pops.iter().filter(|pop| pop.is_in_service());
            let closed = serving().filter(|pop| pop.open_percent() < 100).count();
            assert!(closed * 2 <= serving().count(), "{:?}", mesh.pops);
        }
    }
}

#[test]
fn most_of_the_others_and_two_at_least_may_ask_a_pop_that_allows_it() {
    assert_eq!(Mesh::new(3).blame_first(2).run(2_000), ["p0 sick (stutter): leaving"]);
    for (pops, witnesses) in [(2, 1), (3, 1), (5, 2)] {
        assert_eq!(Mesh::new(pops).blame_first(witnesses).run(20_000), NONE);
    }
    let mut unwilling = Mesh::new(3);
    unwilling.says[0] = Checkup::default();
    assert_eq!(unwilling.blame_first(2).run(20_000), NONE);
}

#[test]
fn only_a_pop_that_does_not_answer_and_stutters_on_is_fenced_after_its_lease() {
    let is_fenced = |change: fn(&mut Mesh)| {
        let mut mesh = Mesh::new(3);
        mesh.blame_first(2).run(12_500);
        assert!(!mesh.pops[0].fenced);
        change(&mut mesh);
        mesh.run(5_000);
        mesh.pops[0].fenced
    };
    assert!(is_fenced(|_| {}));
    assert!(!is_fenced(|mesh| mesh.says[0].knows = true));
    assert!(!is_fenced(|mesh| mesh.says[0].may_be_fenced = false));
    assert!(!is_fenced(|mesh| mesh.says[1].pausing.clear()));
}
