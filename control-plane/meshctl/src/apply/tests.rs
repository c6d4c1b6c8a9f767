use std::fs;
use std::path::Path;

use control_core::config::normalise;
use control_core::object::Object as _;
use control_core::state::{ConfigQuery, State};
use proptest::prelude::*;
use proto::control as c;
use proto::control::{ConfigObject, PlanConfigResponse, RouteCandidate};

use super::planned_view::PlannedView;
use super::*;

const HEAD: &str = "mesh = 'acme'\nset = 'main'\n";
const TELCO: &str = "[trunks.telco]\npops = ['fra1']\nhost = 'a.example'\n";

fn write_dir(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

/// Reads a directory with these files. Errors name them without the directory.
fn read_dir(files: &[(&str, &str)]) -> Result<Files, String> {
    let dir = write_dir(files);
    let prefix = format!("{}/", dir.path().display());
    Files::read(&[dir.path().into()], false).map_err(|why| format!("{why:#}").replace(&prefix, ""))
}

fn read(text: &str) -> Files {
    read_dir(&[("a.toml", &format!("{HEAD}{text}")), ("pw", "hunter2\r\n")]).unwrap()
}

fn objects(files: &Files) -> Vec<ConfigObject> {
    let mut objects: Vec<_> = files.objects.values().map(|it| it.value.clone()).collect();
    objects.iter_mut().for_each(normalise);
    objects
}

fn store(objects: Vec<ConfigObject>) -> State {
    let mut state = State::bootstrap(&[1]);
    let mut plan = state.diff_config("", objects, |_| true).unwrap();
    state.rehearse_config(&mut plan).unwrap();
    state
}

/// Plans with the control plane's planner, as if the set owned what is stored.
fn plan(stored: &str, given: &str) -> Plan {
    let state = store(objects(&read(stored)));
    let changes = state.diff_config("", objects(&read(given)), |_| true).unwrap().changes;
    let mut steps: Vec<_> = changes.into_iter().map(|change| change.step).collect();
    steps.iter_mut().flat_map(|step| &mut step.before).for_each(|it| it.set = "main".into());
    Plan::new("main", PlanConfigResponse { steps, ..<_>::default() }, false).unwrap()
}

#[test]
fn a_mistake_is_named_by_file_line_and_key() {
    for (text, expected) in [
        ("[trunk.a]", "3: trunk: unknown key: did you mean \"trunks\"?"),
        ("[trunks.a]\n\nhots = 'x'", "5: trunks.a.hots: unknown key: did you mean \"host\"?"),
        ("[trunks.a]\nport = '1'", "4: trunks.a.port: must be a whole number"),
        ("[trunks.a]\nid = 'b'", "4: trunks.a.id: differs"),
        ("[trunks.a]\n\ntransport = 'sctp'", "5: trunks.a: transport is \"sctp\""),
        ("[trunks.a]\n\nprofile.routing.may_cal = 'own'", "5: trunks.a.profile: routing.may_cal"),
        ("[[trunks]]", "3: trunks: must be a table: write [trunks.NAME]"),
        ("[bindings.a]", "3: bindings: must be a list: write [[bindings]]"),
        ("[routes.a]\ncandidates = []", "3: routes.a.prefix: is missing"),
        ("[routes.a]\nprefix = 49\ncandidates = []", "4: routes.a.prefix: must be a string"),
        (
            "[routes.a]\ncandidates = [\n{ trunk = 'a' },\n{ trunk = 'b', wieght = 1 }]",
            "6: routes.a.candidates.1.wieght",
        ),
        (
            "[menus.a]\nlanguage = []",
            "4: menus.a.language: unknown key: did you mean \"languages\"",
        ),
        ("[centres.a]\n[centres.a.queues.q]\nwrap = 1", "5: centres.a: queues.q.wrap"),
        (
            "[[requirements]]\n[[requirements]]\ntype = 'x'",
            "5: requirements.1.type: must be one of local",
        ),
        ("[[expect]]\ncall = '1'", "3: expect.0: give either leaves_by"),
        (
            "[[expect]]\ncall = '1'\nrefused = 'noroute'",
            "5: expect.0.refused: unknown reason: did you",
        ),
        ("[caps.a]\n[caps.a]", "4: this is not valid TOML: duplicate key"),
    ] {
        let error = read_dir(&[("a.toml", &format!("{HEAD}{text}"))]).err().unwrap();
        assert!(error.starts_with(&format!("a.toml:{expected}")), "{expected}\n{error}");
    }
    for (text, expected) in [
        ("{\"caps\": {\n\"a\": {},\n\"b\": {\n\"call\": 1\n}}}", "4: caps.b.call: unknown key"),
        ("{\"caps\": {\n\"a\": {},\n\"a\": {}}}", "3: this is not valid JSON: duplicate key \"a\""),
    ] {
        let error = read_dir(&[("a.json", text)]).err().unwrap();
        assert!(error.starts_with(&format!("a.json:{expected}")), "{expected}\n{error}");
    }
}

#[test]
fn a_directory_is_one_set_and_is_never_taken_for_empty() {
    let first = format!("{HEAD}{TELCO}");
    let json = "\u{feff}{\"caps\": {\"all\": {\"calls\": 0, \"trunk\": null}}}\r\n";
    let files = [("a.toml", &*first), ("more/b.JSON", json), (".git/c.toml", "?"), ("README", "?")];
    assert_eq!(
        Vec::from_iter(read_dir(&files).unwrap().objects.keys()),
        ["caps/all", "trunks/telco"]
    );
    for (name, text, expected) in [
        ("b.toml", TELCO, "b.toml:1: trunks.telco: is also defined at a.toml:3"),
        ("b.toml", "set = 'other'", "b.toml:1: set: is \"other\", but \"main\" at a.toml:2"),
        ("b.toml", "# nothing\n", "b.toml defines nothing"),
        ("b.yaml", "", "b.yaml is YAML"),
    ] {
        let error = read_dir(&[("a.toml", &first), (name, text)]).err().unwrap();
        assert!(error.starts_with(expected), "{error}");
    }
    assert!(read_dir(&[]).err().unwrap().ends_with("has no .toml or .json file"));
    assert!(read_dir(&[("a.toml", TELCO)]).err().unwrap().contains("no file has the key mesh"));
}

#[test]
fn no_error_has_a_secret() {
    for (line, expected) in [
        ("outbound_auth = { username = 'u', password = 'hunter2' }", "must not be in this file"),
        ("outbound_auth = { username = 'u', password = hunter2 }", "not valid TOML"),
        ("outbound_auth = 'u:hunter2'", "must be a table"),
        ("inbound_auth = { username = 'u', password = { file = 'empty' } }", "the secret is empty"),
        (
            "inbound_auth = { username = 'u', password = { env = 'UNSET_' } }",
            "\"UNSET_\" is not set",
        ),
        ("profile.headers.rules = [{ rule = 'out put X-Key', file = 'pw' }]", "must set a header"),
    ] {
        let text = format!("{HEAD}{TELCO}{line}");
        let error =
            read_dir(&[("a.toml", &text), ("pw", "hunter2"), ("empty", "\n")]).err().unwrap();
        assert!(error.starts_with("a.toml:6: ") && error.contains(expected), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let missing = Files::read(&[Path::new("missing").into()], false).err().unwrap();
    assert_eq!(missing.to_string(), "missing cannot be read");
}

#[test]
fn a_plan_shows_each_changed_field_and_no_secret() {
    let given = "[trunks.telco]\npops = ['fra1']\nport = 5070\nhost = 'b.example'\n\
        outbound_auth = { username = 'u', password = { file = 'pw' } }\n\
        profile.headers.rules = [{ rule = 'out set X-Key', file = 'pw' }]\n\
        [routes.de]\nprefix = '+49'\ncandidates = [{ trunk = 'telco' }]";
    let Some(Kind::Trunk(trunk)) = objects(&read(given)).remove(1).kind else { panic!() };
    assert_eq!(trunk.outbound_auth.unwrap().password, "hunter2");
    assert_eq!(trunk.profile.unwrap().headers.unwrap().rules, ["out set X-Key: hunter2"]);
    let plan = plan(TELCO, given);
    let expected = r#"+ routes/de
    candidates[0].priority = 0
    candidates[0].trunk = "telco"
    candidates[0].weight = 1
    prefix = "49"

~ trunks/telco
    host: "a.example" -> "b.example"
    outbound_auth.username: (not set) -> "u"
    port: (not set) -> 5070
    profile.headers.rules: (not set) -> ["out set X-Key: (hidden)"]
    outbound_auth.password: (secret, changed)
    headers.rules: (secret, changed)

set main: 1 to create, 1 to change, 0 to delete, 0 unchanged
"#;
    assert_eq!(plan.to_string(), expected);
    assert!(!serde_json::to_string(&plan).unwrap().contains("hunter2"));
}

#[test]
fn many_deletions_need_the_flag() {
    for row @ (deleted, owned, flag, is_allowed) in [
        (3, 10, None, true),
        (4, 10, None, false),
        (1, 1, None, false),
        (10, 900, None, true),
        (11, 900, None, false),
        (11, 11, Some(11), true),
        (11, 900, Some(10), false),
        (1, 900, Some(0), false),
    ] {
        let before = Some(ConfigEntry { set: "main".into(), ..<_>::default() });
        let steps = vec![c::plan_config_response::Step { before, ..<_>::default() }; deleted];
        let plan = Plan::new("main", PlanConfigResponse { steps, owned, ..<_>::default() }, false);
        assert_eq!(plan.unwrap().check(flag, false).is_ok(), is_allowed, "{row:?}");
    }
}

#[test]
fn parts_keep_their_order_and_both_limits() {
    for (count, bytes, sizes) in [(4_001, 0, vec![2_000, 2_000, 1]), (5, 400_000, vec![2, 2, 1])] {
        let change =
            |n: u32| ConfigChange { key: n.to_string(), etag: "x".repeat(bytes), object: None };
        let changes: Vec<_> = (0..count).map(change).collect();
        let parts = split(changes.clone());
        assert_eq!(parts.iter().map(Vec::len).collect::<Vec<_>>(), sizes);
        assert!(parts.concat() == changes);
    }
}

const ROUTING: &str = r"
    trunks.a = { pops = ['fra1'], host = 'a.example' }
    trunks.b = { pops = ['fra1'], host = 'b.example' }
    trunks.pbx = { pops = ['fra1'], sources = ['192.0.2.1'], default_region = 'DE' }
    trunks.in = { pops = ['fra1'], sources = ['192.0.2.2'], profile.routing.may_call = 'own' }
    routes.de = { prefix = '49', candidates = [{ trunk = 'a' }, { trunk = 'b', priority = 1 }] }
    routes.sos = { prefix = '49112', candidates = [{ trunk = 'b' }] }
    routes.us = { prefix = '1', candidates = [{ trunk = 'a', weight = 60000 }, { trunk = 'b' }] }
    caps.none = { trunk = 'a', to = '+4940', calls = 0 }
    [routes.fr]
    prefix = '33'
    candidates = [{ trunk = 'a' }, { trunk = 'b', priority = 1 }]
    policy = { time_zone = 'UTC', hours.a = 'sun' }
    [routes.uk]
    prefix = '44'
    candidates = [{ trunk = 'a' }, { trunk = 'b', priority = 1 }]
    policy.share.b = 1
";

#[test]
fn a_rule_holds_only_if_every_such_call_obeys_it() {
    for (call, rule, failure) in [
        ("+49 30 901820", "leaves_by = 'a'", ""),
        ("030901820", "from = 'pbx'\nleaves_by = 'a'", ""),
        ("112", "from = 'pbx'\nleaves_by = 'b'", ""),
        ("+49112", "leaves_by = 'a'", "would leave by b: route sos has the longest prefix, +49112"),
        ("110", "from = 'pbx'\nleaves_by = 'a'", "a short code needs a route with all of +49110"),
        ("+12025550123", "leaves_by = ['a', 'b']", ""),
        ("+12025550123", "leaves_by = 'a'", "would leave by a or b"),
        ("+442079460123", "leaves_by = 'a'", "would leave by a or b"),
        ("+33123456789", "at = 2090-01-08T10:00:00Z\nleaves_by = 'a'", ""),
        ("+33123456789", "at = '2090-01-07T10:00:00Z'\nleaves_by = 'a'", "a is outside its hours"),
        ("+4940123456", "leaves_by = 'a'", "a is under a cap of 0"),
        ("+4930901820", "from = 'in'\nrefused = 'no_transit'", ""),
        ("+4930901820", "from = 'in'\nrefused = 'no_route'", "would be refused (no_transit)"),
        ("+4930901820", "from = 'typo'\nrefused = true", "there is no such trunk"),
        ("+4930901820", "refused = true", "should be refused, but would leave by a"),
        ("+6561234567", "leaves_by = []", "no route matches it"),
    ] {
        let files = read(&format!("{ROUTING}[[expect]]\ncall = '{call}'\n{rule}"));
        let mut view = PlannedView::default();
        objects(&files).into_iter().for_each(|object| view.put_object(object));
        let found = files.rules[0].value.find_failure(&view).unwrap().unwrap_or_default();
        assert!(
            found.contains(failure) && found.is_empty() == failure.is_empty(),
            "{call}: {found}"
        );
    }
}

prop_compose! {
    fn trunk()(
        profile in prop::sample::select(vec!["plain", "asterisk", "cucm", "freeswitch", "telnyx"]),
        port in 0..3_u32, max_calls in any::<u32>(), flags in any::<[bool; 4]>(),
        user in ".{1,8}", realm in ".{0,2}", media_encryption in 0..3, transport in 1..4,
    ) -> c::Trunk {
        let mut trunk = c::Trunk { trunk_id: "telco".into(), ..<_>::default() };
        proto::profile::like(&mut trunk, profile).unwrap();
        if flags[0] {
            proto::profile::set(&mut trunk, "headers.rules+=out set X-Key: hunter2").unwrap();
        }
        let auth = c::DigestCredentials { username: user, password: "hunter2".into(), realm, algorithms: vec![] };
        c::Trunk {
            pop_ids: vec!["fra1".into()], host: "a.example".into(), port, max_calls, media_encryption, transport,
            low_bandwidth: flags[1], outbound_auth: flags[2].then(|| auth.clone()),
            inbound_auth: flags[3].then_some(auth), ..trunk
        }
    }
}

prop_compose! {
    fn route()(
        prefix in "([1-9][0-9]{0,4})?", numbers in prop::array::uniform3(0..3_u32),
        min_mos_hundredths in 100..450_u32, least_cost in any::<bool>(), has_policy in any::<bool>(),
    ) -> c::Route {
        let terms = c::CandidateTerms { trunk_id: "telco".into(), hours: "sun".into(), share_percent: numbers[2] };
        let policy = c::RoutePolicy { least_cost, min_mos_hundredths, terms: vec![terms], time_zone: "UTC".into(), ..<_>::default() };
        let candidates = ["telco", "app/ivr"].map(|to| RouteCandidate::new(to, numbers[0], numbers[1])).into();
        c::Route { route_id: "r".into(), prefix, candidates, policy: has_policy.then(|| policy.into()) }
    }
}

prop_compose! {
    fn apps()(text in "(?s).{0,12}", flags in any::<[bool; 3]>(), tries in 0..3_u32) -> [c::App; 2] {
        let app = c::App {
            tenant: if flags[0] { "acme".into() } else { String::new() }, sensitive: flags[1], wideband: flags[2],
            secrets: vec!["hunter2".repeat(3)], domain_id: "eu".into(), reach: vec!["b.example".into()],
            status_url: text.clone(), ..<_>::default()
        };
        let prompts = vec![c::MenuPrompt { language: "en".into(), say: text, play: String::new() }];
        let steps = vec![c::MenuStep { name: "start".into(), prompts, tries, ..<_>::default() }];
        let menu = Some(c::Menu { languages: vec!["en".into()], steps, ..<_>::default() });
        [c::App { app_id: "ivr".into(), menu, ..app.clone() }, c::App { app_id: "bot".into(), url: "https://a.example".into(), ..app }]
    }
}

prop_compose! {
    fn others()(
        text in "(?s).{0,12}", name in "[a-z][a-z.]{0,4}", large in any::<u64>(), end_user_type in 0..3,
        r#type in 0..5, address in 1..5, limits in prop::array::uniform3(prop::option::of(0..2_u32)),
        flags in any::<[bool; 2]>(),
    ) -> Vec<Kind> {
        let [calls, setups_per_second, minutes_per_day] = limits;
        let tags = vec![c::Tag { key: name.clone(), value: text.clone() }];
        let grants = flags[0].then(|| c::TenantGrants { trunk_ids: vec!["telco".into()], destinations: vec!["+".into()], ..<_>::default() });
        let grant = c::Grant { verbs: vec!["read".into(), "write".into()], resources: vec![format!("caps/{name}")] };
        let queues = [(name, c::Queue { wrap_s: calls, ..<_>::default() })].into();
        vec![
            Kind::Tenant(c::Tenant { tenant: "acme".into(), end_user_type, max_numbers: large, tags, grants, ..<_>::default() }),
            Kind::Role(c::Role { role_id: "ci".into(), grants: vec![grant], description: text.clone(), built_in: false }),
            Kind::Binding(c::Binding { principal: "service/ci".into(), role_id: "ci".into(), tenant: "acme".into(), built_in: false }),
            Kind::Cap(c::Cap { cap_id: "c".into(), tenant: "acme".into(), destination: "CU".into(), calls, setups_per_second, minutes_per_day, grace_minutes: minutes_per_day.unwrap_or(0), ..<_>::default() }),
            Kind::NumberPolicy(c::NumberPolicy { r#type, quarantine_ms: calls.map(u64::from), reservation_ms: large % 9, ..<_>::default() }),
            Kind::Requirement(c::Requirement { country: "DE".into(), r#type, end_user_type, address, bundle: flags[0], emergency_address: flags[1], deadline_ms: large % 9, note: text.clone(), etag: String::new() }),
            Kind::Object(c::Domain { domain_id: "eu".into(), place: "/r".into(), regions: vec![], public_key_pem: text }.to_any()),
            Kind::Trunk(proto::profile::phone::browser_trunk("web", "key".into(), vec!["fra1".into()])),
            Kind::Object(c::Centre { tenant: "acme".into(), trunk: "web".into(), queues, ..<_>::default() }.to_any()),
            Kind::Object(c::Screening { tenant: "acme".into(), rules: [("one_ring".into(), c::ScreeningRule { action: 4, enforce: flags[0], limit: Some(5), window_s: None })].into(), ..<_>::default() }.to_any()),
        ]
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn applying_an_export_changes_nothing(trunk in trunk(), route in route(), apps in apps(), others in others()) {
        let kinds = others.into_iter().chain([Kind::Trunk(trunk), Kind::Route(route)]).chain(apps.map(Kind::App));
        let mut given: Vec<_> = kinds.map(|kind| ConfigObject { kind: Some(kind) }).collect();
        given.iter_mut().for_each(normalise);
        let state = store(given);
        let entries = state.config_entries(ConfigQuery::default(), |_| true);
        let stored: Vec<_> = entries.filter_map(|entry| entry.object).collect();
        let mut tables = export::tables(stored.clone()).unwrap();
        prop_assert!(kinds::tables().all(|table| tables.contains_key(table)), "a kind is not generated");
        let toml = export::to_toml("acme", "main", &tables).unwrap();
        tables.extend([("mesh".into(), "acme".into()), ("set".into(), "main".into())]);
        for (name, text) in [("a.toml", toml), ("a.json", serde_json::to_string(&tables).unwrap())] {
            prop_assert!(!text.contains("hunter2"), "{text}");
            let files = read_dir(&[(name, &text)]).unwrap();
            let plan = state.diff_config("", objects(&files), |_| true).unwrap();
            prop_assert!(plan.changes.is_empty(), "{text}\n{:?}", plan.changes);
            prop_assert_eq!(plan.unchanged as usize, stored.len());
        }
    }
}
