//! Which trunks a number gets, and in which order.

use proto::control::resource::Kind;
use proto::control::{
    CandidateTerms, ExchangeRate, Number, Pop, PriceList, RateTerms, Resource, RoutePolicy, Trunk,
};
use proto::id::Revision;
use proto::prices::{Amount, Prefix, Rate};

use super::*;
use crate::view::ViewUpdate;

fn way(trunk_id: &str, priority: u32, weight: u32) -> RouteCandidate {
    RouteCandidate { trunk_id: trunk_id.to_owned(), priority, weight, ..<_>::default() }
}

fn trunk(id: &str, host: &str, pops: &[&str]) -> Kind {
    Kind::Trunk(Trunk {
        trunk_id: id.to_owned(),
        host: host.to_owned(),
        pop_ids: pops.iter().map(|p| (*p).to_owned()).collect(),
        ..Trunk::default()
    })
}

fn route(prefix: &str, candidates: Vec<RouteCandidate>) -> Kind {
    let route_id = format!("r{prefix}");
    Kind::Route(Route { route_id, prefix: prefix.to_owned(), candidates, policy: None })
}

fn number(e164: &str, state: NumberState, candidates: Vec<RouteCandidate>) -> Kind {
    let e164 = e164.to_owned();
    let state = i32::from(state);
    Kind::Number(Number { e164, state, candidates, ..Number::default() })
}

fn view(kinds: Vec<Kind>) -> View {
    let mut view = View::default();
    let resources = kinds.into_iter().map(|kind| Resource { kind: Some(kind) }).collect();
    let cluster_id = "c".to_owned();
    let revision = Revision(1);
    view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
    view
}

fn find(view: &View, to: &str, local: &str, random: u64) -> Vec<String> {
    let to = E164::parse(to).unwrap();
    let local = &PopId::new(local).unwrap();
    let query = Query { to: &to, local, random, unix_ms: 0, now: Instant::ZERO };
    let found = Router::default().plan(view, query).candidates;
    found.iter().map(|c| format!("{}@{}", c.target, c.pop)).collect()
}

fn mesh() -> View {
    view(vec![
        trunk("a", "192.0.2.1", &["fra1", "sin1"]),
        trunk("b", "192.0.2.2", &["sin1"]),
        trunk("inbound", "", &["fra1"]),
        route("", vec![way("b", 1, 1)]),
        route("49", vec![way("b", 1, 1), way("a", 2, 1)]),
        route("4930", vec![way("inbound", 0, 1), way("gone", 0, 1), way("a", 1, 1)]),
        number("+4930901820", NumberState::Active, vec![way("b", 1, 1)]),
        number("+4930901821", NumberState::Available, vec![way("b", 1, 1)]),
        number("+4930901822", NumberState::Quarantine, vec![way("b", 1, 1)]),
        number("+4930901823", NumberState::Active, vec![]),
    ])
}

#[test]
fn an_emergency_route_takes_no_number_that_begins_with_its_prefix() {
    let candidates = vec![way("a", 0, 1)];
    let ambulance = Route {
        route_id: "emergency-3315".into(),
        prefix: "3315".into(),
        candidates,
        policy: None,
    };
    let mesh = view(vec![route("33", vec![way("b", 0, 1)]), Kind::Route(ambulance)]);
    let prefix_for = |to| longest_prefix(&mesh, &E164::parse_called(to).unwrap()).unwrap();
    assert_eq!(prefix_for("+3315").prefix, "3315");
    assert_eq!(prefix_for("+33153001200").prefix, "33");
}

#[test]
fn the_longest_prefix_wins_and_dead_ways_are_left_out() {
    let mesh = mesh();
    assert_eq!(find(&mesh, "+14155552671", "fra1", 0), ["b@sin1"]);
    assert_eq!(find(&mesh, "+498912345678", "fra1", 0), ["b@sin1", "a@fra1", "a@sin1"]);
    assert_eq!(find(&mesh, "+4930901899", "fra1", 0), ["a@fra1", "a@sin1"]);
    assert_eq!(find(&mesh, "+4930901899", "sin1", 0), ["a@sin1", "a@fra1"]);
}

#[test]
fn own_numbers_go_to_their_owner_or_nowhere() {
    let mesh = mesh();
    assert_eq!(find(&mesh, "+4930901820", "fra1", 0), ["b@sin1"]);
    assert_eq!(find(&mesh, "+4930901821", "fra1", 0), [""; 0]);
    assert_eq!(find(&mesh, "+4930901822", "fra1", 0), [""; 0]);
    assert_eq!(find(&mesh, "+4930901823", "fra1", 0), ["a@fra1", "a@sin1"]);
}

#[test]
fn cordoned_pops_come_last_and_are_better_than_none() {
    let pop =
        |id: &str, cordoned| Kind::Pop(Pop { pop_id: id.to_owned(), cordoned, ..Pop::default() });
    let with = |kinds: Vec<Kind>| {
        let mut all = vec![
            trunk("a", "192.0.2.1", &["fra1", "sin1"]),
            trunk("b", "192.0.2.2", &["sin1"]),
            route("49", vec![way("b", 1, 1), way("a", 2, 1)]),
        ];
        all.extend(kinds);
        view(all)
    };
    let mesh = with(vec![pop("fra1", false), pop("sin1", true)]);
    assert_eq!(find(&mesh, "+498912345678", "fra1", 0), ["a@fra1", "b@sin1", "a@sin1"]);
    let mesh = with(vec![pop("fra1", true), pop("sin1", true)]);
    assert_eq!(find(&mesh, "+498912345678", "fra1", 0), ["b@sin1", "a@fra1", "a@sin1"]);
    let draining = Pop { pop_id: "fra1".to_owned(), draining: true, ..Pop::default() };
    let mesh = with(vec![Kind::Pop(draining)]);
    assert_eq!(find(&mesh, "+498912345678", "fra1", 0), ["b@sin1", "a@sin1", "a@fra1"]);
}

#[test]
fn a_short_code_gets_a_country_only_where_that_is_clear() {
    let mesh = view(vec![
        route("49112", vec![way("de", 1, 1), way("europe", 2, 1)]),
        route("33112", vec![way("europe", 1, 1)]),
        route("49110", vec![way("de", 1, 1)]),
        // This is 3112 of Germany, not 112 of a country 493.
        route("493112", vec![way("de", 1, 1)]),
    ]);
    let berlin = "+4930123456";
    let paris = "+33123456789";
    let rome = "+390612345678";
    for (dialled, trunk, from, expected) in [
        ("112", "de", "", Some("+49112")),
        ("112", "de", berlin, Some("+49112")),
        ("112", "de", paris, None),
        ("112", "europe", "", None),
        ("112", "europe", paris, Some("+33112")),
        ("112", "pbx", berlin, Some("+49112")),
        ("112", "pbx", rome, None),
        ("110", "pbx", "", None),
        ("12", "de", berlin, None),
        ("", "de", "", None),
    ] {
        let id = TrunkId::new(trunk).unwrap();
        let caller = E164::parse(from).ok();
        let found = short_code(&mesh, dialled, &id, caller.as_ref());
        assert_eq!(found.as_ref().map(E164::as_str), expected, "{dialled} {trunk} {from}");
    }
}

#[test]
fn weights_share_and_zero_comes_last() {
    let one = |id| trunk(id, "192.0.2.1", &["fra1"]);
    let ways = vec![way("a", 1, 3), way("b", 1, 1), way("c", 1, 0), way("d", 0, 0)];
    let mesh = view(vec![one("a"), one("b"), one("c"), one("d"), route("", ways)]);
    let runs: Vec<_> = (0..4_000).map(|r| find(&mesh, "+14155552671", "fra1", r)).collect();
    let first = |id: &str| runs.iter().filter(|run| run[1].starts_with(id)).count();
    assert!(runs.iter().all(|run| run.len() == 4 && run[0] == "d@fra1" && run[3] == "c@fra1"));
    assert!((2_850..3_150).contains(&first("a")), "{}", first("a"));
    assert_eq!(first("a") + first("b"), 4_000);
}

const BERLIN: &str = "+4930901820";

/// The rate is billed by the second.
pub(crate) fn rate(prefix: &str, price: &str) -> Rate {
    let terms = RateTerms { first_seconds: 1, next_seconds: 1, ..RateTerms::default() };
    Rate {
        prefix: Prefix::parse(prefix).unwrap(),
        per_minute: Amount::parse(price).unwrap(),
        terms,
    }
}

fn with(mut rate: Rate, change: fn(&mut RateTerms)) -> Rate {
    change(&mut rate.terms);
    rate
}

pub(crate) fn list(trunk: &str, rates: &[Rate]) -> PriceList {
    PriceList { trunk_id: trunk.into(), currency: "EUR".into(), ..<_>::default() }
        .pack(rates.into())
}

/// Sets up routes for Germany and its 112, over a, b and c in this order, and then d.
fn market(policy: &RoutePolicy, lists: &[PriceList]) -> View {
    let mut all = Vec::from(["a", "b", "c", "d"].map(|id| trunk(id, "192.0.2.1", &["fra1"])));
    all.extend(["49", "49112"].map(|prefix| {
        Kind::Route(Route {
            route_id: format!("r{prefix}"),
            prefix: prefix.into(),
            candidates: vec![way("a", 1, 0), way("b", 1, 0), way("c", 1, 0), way("d", 2, 0)],
            policy: Some(Box::new(policy.clone())),
        })
    }));
    all.extend(lists.iter().cloned().map(Kind::PriceList));
    View::decode(&view(all).encode()).unwrap()
}

/// Returns the names of the trunks, so many seconds after Thursday, 1 January 1970 began.
fn tried(router: &Router, view: &View, to: &str, second: u64) -> String {
    let to = &E164::parse_called(to).unwrap();
    let local = &PopId::new("fra1").unwrap();
    let now = Instant::from_millis(second * 1_000);
    let plan = router.plan(view, Query { to, local, random: 0, unix_ms: router.unix_ms(now), now });
    plan.candidates.iter().map(|candidate| candidate.target.trunk_name()).collect()
}

#[test]
fn least_cost_orders_a_priority_by_what_a_call_costs() {
    let mut policy = RoutePolicy { least_cost: true, ..RoutePolicy::default() };
    let by_minute = with(rate("4940", "0.019"), |t| (t.first_seconds, t.next_seconds) = (60, 60));
    let blocked = with(rate("49900", "0"), |terms| terms.blocked = true);
    let mut lists = [
        list("b", &[rate("49", "0.02")]),
        list("c", &[rate("49", "0.03"), rate("4930", "0.019"), by_minute, blocked]),
        list("d", &[rate("49", "0.001")]),
    ];
    let router = &Router::default();
    let mesh = market(&policy, &lists);
    assert_eq!(tried(router, &mesh, BERLIN, 0), "cbad");
    assert_eq!(tried(router, &mesh, "+498912345678", 0), "bcad");
    assert_eq!(tried(router, &mesh, "+494012345678", 0), "bcad", "whole minutes cost more");
    assert_eq!(tried(router, &mesh, "+499001234567", 0), "bad");
    assert_eq!(tried(router, &market(&RoutePolicy::default(), &lists), BERLIN, 0), "abcd");
    lists[0].currency = "USD".into();
    assert_eq!(tried(router, &market(&policy, &lists), BERLIN, 0), "abcd", "not comparable");
    let worth =
        |code: &str, worth: &str| ExchangeRate { currency: code.into(), worth: worth.into() };
    policy.exchange = vec![worth("EUR", "1"), worth("USD", "0.9")];
    assert_eq!(tried(router, &market(&policy, &lists), BERLIN, 0), "bcad");
}

#[test]
fn lists_and_rates_begin_and_end_at_their_times() {
    let increase = with(rate("4930", "4"), |terms| terms.valid_from_ms = 200);
    let offer = with(rate("4940", "5"), |terms| terms.valid_until_ms = 400);
    let first = list("a", &[rate("49", "1"), rate("4930", "2"), rate("4940", "2")]);
    let lists = [
        PriceList { number: 1, valid_from_ms: 9, stored_ms: 9, ..first },
        PriceList { number: 2, valid_from_ms: 100, ..list("a", &[rate("49", "3"), increase]) },
        PriceList { number: 3, valid_from_ms: 300, partial: true, ..list("a", &[offer]) },
    ];
    let mesh = market(&RoutePolicy::default(), &lists);
    let prices = |to: &str| {
        [0, 99, 100, 200, 300, 400].map(|at| {
            let quote = mesh.prices().quote("a", &E164::parse_called(to).unwrap(), at);
            quote.into_rate().map_or(0, |rate| rate.per_minute / 1_000_000_000)
        })
    };
    assert_eq!(prices(BERLIN), [2, 2, 2, 4, 4, 4]);
    assert_eq!(prices("+494012345678"), [2, 2, 3, 3, 5, 3]);
    assert_eq!(prices("+49112"), [0; 6]);
}

#[test]
fn hours_leave_a_trunk_out_but_not_for_an_emergency() {
    let terms =
        vec![CandidateTerms { trunk_id: "a".into(), hours: "thu 8-9".into(), share_percent: 0 }];
    let mesh =
        market(&RoutePolicy { terms, time_zone: "Europe/Berlin".into(), ..<_>::default() }, &[]);
    let at = |to, hour: u64| tried(&Router::default(), &mesh, to, hour * 3_600);
    assert_eq!([at(BERLIN, 7), at(BERLIN, 8), at("+49112", 8)], ["abcd", "bcd", "bcda"]);
}

#[test]
fn shares_come_before_priority_and_price() {
    let share = |id: &str, share_percent| CandidateTerms {
        trunk_id: id.into(),
        share_percent,
        ..<_>::default()
    };
    let terms = vec![share("b", 10), share("d", 25)];
    let policy = RoutePolicy { terms, least_cost: true, ..RoutePolicy::default() };
    let mesh = market(&policy, &[list("c", &[rate("49", "1")])]);
    let first =
        |id| (0..100).filter(|r| find(&mesh, BERLIN, "fra1", *r)[0].starts_with(id)).count();
    assert_eq!(["a", "b", "c", "d"].map(first), [0, 10, 65, 25]);
}

#[test]
fn a_trunk_below_a_floor_rests_and_comes_back() {
    let policy = RoutePolicy { min_mos_hundredths: 360, min_answer_percent: 30, ..<_>::default() };
    let mesh = market(&policy, &[]);
    let to = E164::parse(BERLIN).unwrap();
    let a = TrunkId::new("a").unwrap();
    for (bad, good) in
        [(Sample::Unanswered, Sample::Answered), (Sample::Mos(3.5), Sample::Mos(3.6))]
    {
        let mut router = Router::default();
        let mut after = |sample, first: u64, last| {
            for second in first..=last {
                router.measure(&mesh, &to, &a, sample, Instant::from_millis(second * 1_000));
            }
            assert_eq!(tried(&router, &mesh, "+49112", last), "abcd", "another route");
            tried(&router, &mesh, BERLIN, last)
        };
        assert_eq!(after(bad, 0, 119), "abcd", "too early to tell");
        assert_eq!(after(bad, 120, 719), "bcda");
        assert_eq!(after(bad, 720, 720), "abcd");
        assert_eq!(after(bad, 721, 840), "bcda");
        assert_eq!(after(good, 1_440, 1_700), "abcd");
    }
}

#[test]
fn a_sick_pop_comes_first_for_its_share_of_the_calls_only() {
    for percent in [0, 25, 75, 100] {
        let sickness = Some(proto::control::Sickness { percent, ..<_>::default() });
        let mesh = view(vec![
            trunk("a", "192.0.2.1", &["fra1", "sin1"]),
            route("49", vec![way("a", 1, 1)]),
            Kind::Pop(Pop { pop_id: "fra1".into(), sickness, ..Pop::default() }),
        ]);
        let found: Vec<_> = (0..500).map(|n| find(&mesh, "+498912345678", "fra1", n)).collect();
        assert!(found.iter().all(|candidates| candidates.len() == 2));
        let first = found.iter().filter(|candidates| candidates[0] == "a@fra1").count();
        assert!((first / 5).abs_diff(percent as usize) <= 6, "{first} of 500 at {percent} %");
    }
}

const MEMBERS: [&str; 4] = ["fra1", "fra2", "fra3", "fra4"];

/// The carrier `a` is at the site `fra` and then at sin1, and its backup `b` at sin1.
fn with_site(max_calls: u32, change: impl Fn(&mut Pop)) -> View {
    let member = |id: &str| {
        let mut pop = Pop { pop_id: id.into(), site: "fra".into(), ..Pop::default() };
        change(&mut pop);
        Kind::Pop(pop)
    };
    let Kind::Trunk(main) = trunk("a", "192.0.2.1", &[&MEMBERS[..], &["sin1"]].concat()) else {
        unreachable!()
    };
    let rest = [
        Kind::Trunk(Trunk { max_calls, ..main }),
        trunk("b", "192.0.2.2", &["sin1"]),
        route("49", vec![way("a", 1, 1), way("b", 2, 1)]),
    ];
    view(MEMBERS.map(member).into_iter().chain(rest).collect())
}

/// Counts how often each member is tried first.
fn shares(view: &View, local: &str) -> [usize; 4] {
    let firsts =
        Vec::from_iter((0..8_000).map(|call| find(view, "+4930901899", local, call).remove(0)));
    MEMBERS.map(|id| firsts.iter().filter(|first| **first == format!("a@{id}")).count())
}

#[test]
fn calls_from_other_pops_spread_over_the_members_of_a_site() {
    let view = with_site(0, |_| {});
    let even = shares(&view, "iad1");
    assert!(even.iter().all(|calls| (1_900..=2_090).contains(calls)), "{even:?}");
    assert_eq!(find(&view, "+4930901899", "iad1", 1)[2..4], ["a@sin1", "b@sin1"]);
    assert_eq!(find(&view, "+4930901899", "iad1", 1).len(), 6, "the other members come last");
    assert_eq!(shares(&view, "fra3"), [0, 0, 8_000, 0], "a member keeps its own calls");

    let two_left = with_site(0, |pop| {
        pop.expired = pop.pop_id == "fra1";
        pop.cordoned = pop.pop_id == "fra2";
    });
    assert_eq!(shares(&two_left, "iad1")[..2], [0, 0]);
    assert_eq!(shares(&with_site(1, |_| {}), "iad1"), [8_000, 0, 0, 0], "only one has a line");
}

#[test]
fn second_members_do_not_displace_the_backup_carrier() {
    let ids = Vec::from_iter((0..10).map(|number| format!("s{}-{number}", number / 2)));
    let member = |id: &String| Pop { pop_id: id.clone(), site: id[..2].into(), ..Pop::default() };
    let rest = [
        trunk("a", "192.0.2.1", &Vec::from_iter(ids.iter().map(String::as_str))),
        trunk("b", "192.0.2.2", &["sin1"]),
        route("49", vec![way("a", 1, 1), way("b", 2, 1)]),
    ];
    let view = view(ids.iter().map(member).map(Kind::Pop).chain(rest).collect());
    let tried = find(&view, "+4930901899", "iad1", 1);
    let sites = Vec::from_iter(tried.iter().map(|candidate| &candidate[..4])).join(" ");
    assert_eq!(sites, "a@s0 a@s0 a@s1 a@s1 a@s2 a@s3 a@s4 b@si");
}

#[test]
fn the_live_members_of_a_site_divide_a_trunks_limit() {
    let limits = |view: View| {
        let trunk = view.trunk(&TrunkId::new("a").unwrap()).unwrap();
        ["fra1", "fra2", "fra3", "fra4", "sin1"]
            .map(|id| view.call_limit(trunk, &PopId::new(id).unwrap()).unwrap())
    };
    assert_eq!(limits(with_site(30, |_| {})), [8, 8, 7, 7, 30]);
    assert_eq!(
        limits(with_site(30, |pop| pop.fenced = pop.pop_id == "fra1"))[1..],
        [10, 10, 10, 30]
    );
    assert_eq!(limits(with_site(2, |_| {})), [1, 1, 0, 0, 2]);
    assert_eq!(limits(with_site(30, |pop| pop.site.clear())), [30; 5]);
}
