//! What earlier versions wrote can be read: the log and the tables, as bytes in `testdata/format`, one
//! file for each feature level. Each must come to the state it came to when it was written:
//! replicas of two versions compare their hashes.
//!
//! `REWRITE=1 cargo test -p control-core --test format` writes the file of the newest level. A file
//! of a level that was released is never written again.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test: a panic is its verdict")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use control_core::group::GroupId;
use control_core::level::LEVELS;
use control_core::replica::{
    HardState, LogEntry, Persist, Position, Replica, ReplicaCommand, ReplicaConfig, Restored,
};
use prost::bytes::Bytes;
use proto::control as c;
use proto::control::member_change::Kind as Change;
use proto::id::NodeId;
use proto::raft::command::Kind;
use proto::raft::record_pops::Found;
use proto::raft::{self, Command};

/// Milliseconds since the Unix epoch, by the log.
const NOW: u64 = 1_790_000_000_000;

fn config(id: u64, voters: &[u64]) -> ReplicaConfig {
    ReplicaConfig {
        id: NodeId(id),
        group: GroupId::ROOT,
        voters: voters.iter().map(|id| NodeId(*id)).collect(),
        members: voters.iter().map(|id| member(*id)).collect(),
        levels: LEVELS,
        heartbeat_ticks: 2,
        election_ticks: (10, 11),
        priority: 0,
        incarnation: format!("disk-{id}"),
    }
}

fn member(node_id: u64) -> c::ClusterMember {
    let address = format!("10.0.0.{node_id}:7000");
    c::ClusterMember { node_id, address, region: "eu".into(), ..<_>::default() }
}

/// Commands of the first file.
const SCRIPT_MIN: usize = 17;

/// With all that came later than its table.
fn trunk() -> c::Trunk {
    c::Trunk {
        trunk_id: "telco".into(),
        pop_ids: vec!["fra1".into()],
        host: "192.0.2.9".into(),
        media_encryption: c::MediaEncryption::Required.into(),
        low_bandwidth: true,
        noise_suppression: true,
        accepted_pop_ids: vec!["iad1".into()],
        ..<_>::default()
    }
}

/// One of most kinds.
fn script() -> Vec<Kind> {
    let way = c::RouteCandidate::new("telco", 0, 1);
    let shelf = c::Shelf { pool: "berlin".into(), country: "DE".into(), ..<_>::default() };
    let pick = |count| c::NumberPick { shelf: Some(shelf.clone()), count, ..<_>::default() };
    let found = |expired| Found { pop_id: "fra1".into(), epoch: 1, expired };
    let learner = c::MemberChange { kind: Some(Change::AddLearner(member(2))) };
    vec![
        Kind::RegisterPop(c::Pop { pop_id: "fra1".into(), region: "eu".into(), ..<_>::default() }),
        Kind::PutTrunk(trunk()),
        Kind::PutRoute(c::Route {
            route_id: "world".into(),
            prefix: String::new(),
            candidates: vec![way.clone()],
            policy: None,
        }),
        Kind::ImportNumbers(raft::ImportNumbers {
            pool: "bonn".into(),
            e164: vec!["+492281234".into(), "+492281235".into()],
        }),
        Kind::AllocateNumber(raft::AllocateNumber {
            tenant: "acme".into(),
            which: Some(raft::allocate_number::Which::AnyOfPool("bonn".into())),
            candidates: vec![way],
        }),
        Kind::ImportBlocks(raft::ImportBlocks {
            blocks: vec![c::Block {
                first: "+4930123000".into(),
                count: 1_000,
                shelf: Some(shelf.clone()),
                ..<_>::default()
            }],
        }),
        Kind::PutTenant(raft::PutTenant {
            tenant: Some(c::Tenant { tenant: "acme".into(), ..<_>::default() }),
            expect: None,
        }),
        Kind::AllocateNumbers(raft::AllocateNumbers {
            tenant: "acme".into(),
            pick: Some(pick(3)),
            ..<_>::default()
        }),
        Kind::ReserveNumbers(raft::ReserveNumbers {
            tenant: "acme".into(),
            pick: Some(pick(2)),
            duration_ms: 60_000,
        }),
        Kind::ReleaseNumber(raft::ReleaseNumber {
            e164: "+492281234".into(),
            tenant: "acme".into(),
            expect: None,
        }),
        Kind::PutRole(c::Role { role_id: "german".into(), ..<_>::default() }),
        read_of_secret(),
        Kind::DeleteRoute("nowhere".into()),
        Kind::RecordPops(raft::RecordPops { found: vec![found(true)], ..<_>::default() }),
        Kind::RecordPops(raft::RecordPops { found: vec![found(false)], ..<_>::default() }),
        Kind::ChangeMembers(raft::ChangeMembers { changes: vec![learner] }),
        Kind::PutTrunk(c::Trunk { trunk_id: "other".into(), ..<_>::default() }),
        Kind::RecordPops(raft::RecordPops {
            found: vec![found(true)],
            fenced: vec![raft::PopEpoch { pop_id: "fra1".into(), epoch: 1 }],
            diagnosed: Vec::new(),
        }),
        Kind::SteerPop(raft::SteerPop { pop_id: "fra1".into(), cordoned: true, draining: true }),
    ]
}

/// Of the block that the script imports.
fn amendments() -> [Kind; 2] {
    let blocks = |first: &str| {
        let shelf = Some(c::Shelf { pool: "berlin".into(), ..<_>::default() });
        vec![c::Block { first: first.into(), count: 10, shelf, ..<_>::default() }]
    };
    [
        Kind::UnimportBlocks(raft::UnimportBlocks { blocks: blocks("+4930123500") }),
        Kind::MoveBlocks(raft::MoveBlocks { blocks: blocks("+4930123000"), pool: "mitte".into() }),
    ]
}

/// The trunk of the script gets a profile, which a write without one keeps.
fn profiles() -> [Kind; 2] {
    let sealed = c::Trunk { transport: c::Transport::Tls.into(), ..trunk() };
    let mut changed = sealed.clone();
    proto::profile::set(&mut changed, "numbers.format=digits").unwrap();
    let previous = prost::Message::encode_to_vec(&trunk());
    [
        Kind::UpdateTrunk(raft::UpdateTrunk { trunk: Some(changed), previous }),
        Kind::PutTrunk(sealed),
    ]
}

/// An administrator is named, and a POP is replaced, revoked and removed.
fn identities() -> [Kind; 7] {
    let name = || "sin1".to_owned();
    let secret = || vec![8; 32];
    let token = c::Token { kind: "pop".into(), name: name(), replace: true, ..<_>::default() };
    let token = Some(c::Token { secret_sha256: secret(), ..token });
    let found = vec![Found { pop_id: name(), epoch: 1, expired: true }];
    [
        Kind::NameFirstAdmin("anna".into()),
        Kind::RegisterPop(c::Pop { pop_id: name(), ..<_>::default() }),
        Kind::CreateToken(raft::CreateToken { token, ttl_ms: 60_000 }),
        Kind::RedeemToken(raft::RedeemToken { secret_sha256: secret(), key_sha256: vec![1; 32] }),
        Kind::Revoke(c::Revocation { principal: "pop/sin1".into(), ..<_>::default() }),
        Kind::RecordPops(raft::RecordPops { found, ..<_>::default() }),
        Kind::RemovePop(name()),
    ]
}

/// A session that stays, and one that is revoked.
fn api_tokens() -> [Kind; 3] {
    let create = |secret| {
        let token = Some(c::ApiToken {
            kind: c::ApiTokenKind::Session.into(),
            principal: "user/anna@example.com".into(),
            groups: vec!["sre".into()],
            secret_sha256: vec![secret; 32],
            ..<_>::default()
        });
        Kind::CreateApiToken(raft::CreateApiToken { token, ttl_ms: 60_000, ..<_>::default() })
    };
    [create(1), create(2), Kind::RevokeApiToken("02".repeat(8))]
}

fn read_of_secret() -> Kind {
    Kind::RecordReads(raft::RecordReads {
        reads: vec![raft::record_reads::Read {
            principal: "operator/anna".into(),
            resource: "trunks/telco".into(),
            count: 2,
            ..<_>::default()
        }],
    })
}

/// A request that the API did not let in.
fn denial() -> Kind {
    let principal = "stranger".into();
    let action = "Enrollment/Join".into();
    let row = raft::record_reads::Read { principal, action, denied: true, ..<_>::default() };
    Kind::RecordReads(raft::RecordReads { reads: vec![row] })
}

/// A disk.
#[derive(Default)]
struct Shell {
    disk: Restored,
    begin: Vec<(Vec<u8>, Bytes)>,
}

impl Shell {
    fn drain(&mut self, replica: &mut Replica) {
        while let Some(command) = replica.poll_command() {
            match command {
                ReplicaCommand::Persist(persist) => {
                    self.write(&persist);
                    replica.handle_persisted(persist.number);
                }
                ReplicaCommand::Halt { reason } => panic!("{reason}"),
                _ => {}
            }
        }
    }

    fn write(&mut self, persist: &Persist) {
        let disk = &mut self.disk;
        let mut tables: BTreeMap<_, _> = std::mem::take(&mut disk.tables).into_iter().collect();
        if let Some(snapshot) = &persist.snapshot {
            disk.entries.clear();
            disk.base = snapshot.position;
            tables.clear();
        }
        if let Some(first) = persist.entries.first() {
            disk.entries.retain(|entry| entry.index < first.index);
            disk.entries.extend(persist.entries.iter().cloned());
        }
        for change in &persist.changes {
            match &change.value {
                Some(value) => tables.insert(change.key.clone(), value.clone()),
                None => tables.remove(&change.key),
            };
        }
        disk.tables = tables.into_iter().collect();
        disk.hard_state = persist.hard_state;
        disk.applied = persist.applied;
        if let Some(base) = persist.compact_to {
            disk.base = base;
        }
        if self.begin.is_empty() {
            self.begin.clone_from(&self.disk.tables);
        }
    }
}

/// What a version wrote.
#[derive(Debug, Default, PartialEq)]
struct Golden {
    disk: Restored,
    /// Tables before the first entry.
    begin: Vec<(Vec<u8>, Bytes)>,
    hash: Vec<u8>,
}

/// Price lists, and a route that goes by them.
fn prices() -> Vec<Kind> {
    let trunk_id = || "telco".to_owned();
    let terms = Some(c::RateTerms { first_seconds: 60, next_seconds: 1, ..<_>::default() });
    let list = c::PriceList {
        trunk_id: trunk_id(),
        currency: "EUR".into(),
        decimals: 4,
        groups: vec![c::RateGroup { terms, prefix_steps: vec![144, 5], prices: vec![90, 125] }],
        ..<_>::default()
    };
    vec![
        Kind::PutPrices(list.clone()),
        Kind::DeletePrices(list.key()),
        Kind::PutPrices(list.clone()),
        Kind::PutPrices(list),
        Kind::PutRoute(c::Route {
            route_id: "cheapest".into(),
            prefix: "44".into(),
            candidates: vec![c::RouteCandidate::new(&trunk_id(), 0, 1)],
            policy: Some(Box::new(c::RoutePolicy { least_cost: true, ..<_>::default() })),
        }),
    ]
}

/// An app with all that belongs to it.
fn programs() -> Vec<Kind> {
    let app_id = || "support".to_owned();
    let domain_id = || "eu".to_owned();
    let grants = Some(c::TenantGrants { trunk_ids: vec!["telco".into()], ..<_>::default() });
    let tenant = Some(c::Tenant { tenant: "acme".into(), grants, ..<_>::default() });
    let candidates = vec![c::RouteCandidate::new("app/support", 0, 1)];
    vec![
        Kind::RegisterPop(c::Pop { pop_id: "apps1".into(), runs_apps: true, ..<_>::default() }),
        Kind::PutDomain(c::Domain {
            domain_id: domain_id(),
            place: "/srv".into(),
            ..<_>::default()
        }),
        Kind::PutApp(c::App {
            app_id: app_id(),
            domain_id: domain_id(),
            secrets: vec!["s".into()],
            ..<_>::default()
        }),
        Kind::CreateAppToken(c::AppToken {
            app_id: app_id(),
            secret_sha256: vec![7; 32],
            ..<_>::default()
        }),
        Kind::PutTenant(raft::PutTenant { tenant, expect: None }),
        Kind::PutRoute(c::Route { route_id: app_id(), candidates, ..<_>::default() }),
    ]
}

fn phones() -> [Kind; 2] {
    let phone_addresses = vec!["udp:192.0.2.9:5070".into()];
    let desk =
        proto::profile::phone::account("desk", c::PhoneKind::Desk, "secret", vec!["lhr1".into()]);
    [
        Kind::RegisterPop(c::Pop { pop_id: "lhr1".into(), phone_addresses, ..<_>::default() }),
        Kind::PutTrunk(desk),
    ]
}

fn limited_trunk() -> Kind {
    let mut trunk = c::Trunk { trunk_id: "limited".into(), ..trunk() };
    let settings = "default_region=AT routing.may_call=own numbers.emergency_numbers=1455 \
        numbers.short_codes=14555 routing.no_emergency=true identity.own_caller_only=true \
        tls.certificate=none media.inband_dtmf=true";
    settings.split(' ').for_each(|setting| proto::profile::set(&mut trunk, setting).unwrap());
    Kind::PutTrunk(trunk)
}

fn failover_test() -> [Kind; 3] {
    let mut trunk = c::Trunk { trunk_id: "tested".into(), ..trunk() };
    proto::profile::set(&mut trunk, "failover.reinvite=false").unwrap();
    let test = c::FailoverTest {
        trunk_id: "tested".into(),
        proved: true,
        verdict: "follows".into(),
        pop_id: "fra1".into(),
        standby_pop_id: "iad1".into(),
        call_id: "07".repeat(16),
        fingerprint: "0123456789abcdef".into(),
        ..<_>::default()
    };
    let inbound = c::FailoverTest { inbound: true, ..test.clone() };
    [Kind::PutTrunk(trunk), Kind::RecordFailoverTest(test), Kind::RecordFailoverTest(inbound)]
}

fn user_revocation() -> Kind {
    let (tenant, user) = ("acme".into(), "u17".into());
    Kind::RevokeUser(c::UserRevocation { tenant, user, issued_before_s: NOW / 1_000 })
}

/// A centre with every field, its browser trunk, and a menu that uses it.
fn centre() -> [Kind; 3] {
    let name = || "support".to_owned();
    let kind = c::PhoneKind::Browser.into();
    let token_keys = vec![proto::token_key::encode(&[4; 65])];
    let phone = Some(c::PhoneOptions { kind, token_keys, ..<_>::default() });
    let profile = Some(c::TrunkProfile { phone, ..<_>::default() });
    let calendar = c::Calendar {
        time_zone: "Asia/Riyadh".into(),
        hours: "sun-thu 9-18".into(),
        except: vec![c::CalendarException {
            days: "hijri 09-01".into(),
            hours: "10-15".into(),
            ..<_>::default()
        }],
        hijri_starts: [("1448-09".into(), "2027-02-09".into())].into(),
    };
    let skills = [(name(), 4), ("lang.ar".into(), 1)].into();
    let step = c::QueueStep { after_s: 20, skills, calendar: name(), any_language: true };
    let queue = c::Queue {
        steps: vec![c::QueueStep::default(), step],
        calendar: name(),
        priority_s: 1,
        target_s: Some(2),
        max_wait_s: 3,
        max_waiting: 4,
        ring_s: Some(5),
        wrap_s: Some(0),
        last_agent_s: Some(6),
        hold_music: "file:hold.wav".into(),
    };
    let centre = c::Centre {
        tenant: "acme".into(),
        trunk: "web".into(),
        regions: vec!["eu".into()],
        skills: vec![name()],
        channels: [("voice".into(), c::Channel { blocks: vec!["chat".into()] })].into(),
        calendars: [(name(), calendar)].into(),
        queues: [(name(), queue)].into(),
        app: String::new(),
        record_outbound: true,
    };
    let steps =
        vec![c::MenuStep { queue: name(), wait: name(), calendar: name(), ..<_>::default() }];
    let menu = Some(c::Menu { steps, lookup: "https://crm.example".into(), ..<_>::default() });
    [
        Kind::PutTrunk(c::Trunk { trunk_id: "web".into(), profile, ..<_>::default() }),
        Kind::PutObject(proto::centre::to_any(&centre)),
        Kind::PutApp(c::App { app_id: "desk".into(), wideband: true, menu, ..<_>::default() }),
    ]
}

/// A screening with every field, and a caller on a list.
fn screening() -> [Kind; 3] {
    use control_core::object::Object as _;
    let rule = c::ScreeningRule { action: 3, enforce: true, limit: Some(4), window_s: Some(60) };
    let [key, say, language, play] = ["5", "Bitte 5", "de", ""].map(String::from);
    let screening = c::Screening {
        tenant: "acme".into(),
        rules: [("one_ring".into(), rule)].into(),
        app: "mailbox".into(),
        honeypots: vec!["+4930901820".into()],
        emergency_callers: vec!["+4930112".into()],
        exempt_trunks: vec!["web".into()],
        redress_url: "https://acme.example/card".into(),
        challenge: Some(c::Challenge { key, say, language, play }),
    };
    let (tenant, key) = ("acme".into(), vec![1; 16]);
    let edit = c::CallerEdit { tenant, list: 2, key, hashes: vec![7, u64::MAX], replace: true };
    let secrets = vec!["s".into()];
    let app = c::App { app_id: "mailbox".into(), tenant: "acme".into(), secrets, ..<_>::default() };
    [Kind::PutApp(app), Kind::PutObject(screening.to_any()), Kind::EditCallers(edit)]
}

/// A set with one object of each kind whose key has several parts, and a trunk with a secret.
fn config_set() -> Kind {
    use c::config_object::Kind as Of;
    let mut trunk = c::Trunk { trunk_id: "applied".into(), ..trunk() };
    proto::profile::set(&mut trunk, "headers.rules=out set X-Key: secret").unwrap();
    let [principal, role_id, tenant] = ["service/portal", "viewer", "acme"].map(String::from);
    let rule =
        c::Requirement { country: "DE".into(), r#type: 4, end_user_type: 2, ..<_>::default() };
    let route = c::Route { route_id: "world".into(), ..<_>::default() };
    let changes = [
        (Of::Trunk(trunk), "0"),
        (Of::Binding(c::Binding { principal, role_id, tenant, built_in: false }), "0"),
        (Of::Requirement(rule), "0"),
        (Of::NumberPolicy(<_>::default()), "0"),
        // Replicas compare etags, so their hash is part of the format.
        (Of::Route(route), "d47945f5df5dd4bd"),
    ];
    let changes = changes.into_iter().map(|(kind, etag)| {
        let object = c::ConfigObject { kind: Some(kind) };
        let key = control_core::config::key(&object);
        c::ConfigChange { key, etag: etag.into(), object: Some(object) }
    });
    Kind::ApplyConfig(raft::ApplyConfig {
        set: "main".into(),
        changes: changes.collect(),
        take_over: true,
        no_set: false,
    })
}

fn sickness() -> [Kind; 2] {
    let sickness = Some(c::Sickness::new(c::Sign::Disk, c::sickness::Stage::Returning, 25));
    let diagnosed =
        vec![raft::record_pops::Diagnosis { pop_id: "ams1".into(), epoch: 1, sickness }];
    [
        Kind::RegisterPop(c::Pop { pop_id: "ams1".into(), ..<_>::default() }),
        Kind::RecordPops(raft::RecordPops { diagnosed, ..<_>::default() }),
    ]
}

/// A cap of which a POP leases a share, and rules with a habit and a sudden change.
fn caps() -> [Kind; 3] {
    let cap_id = || "acme".to_owned();
    let subject = || "tenant/acme".to_owned();
    let cap = c::Cap {
        cap_id: cap_id(),
        calls: Some(30),
        minutes_per_day: Some(600),
        grace_minutes: 60,
        ..<_>::default()
    };
    let meters = vec![c::CapMeter { used: 1, limit: 0, wanted: 2 }; 3];
    let destination = || "DE".to_owned();
    let report = c::CapReport {
        pop_id: "ams1".into(),
        epoch: 1,
        sequence: 1,
        heard_ms: NOW,
        uses: vec![c::CapUse {
            cap_id: cap_id(),
            revision: 0,
            meters,
            spent_seconds: 9,
            moved_calls: 1,
            is_in_grace: true,
        }],
        talked: vec![c::CallingHabit {
            subject: subject(),
            destination: destination(),
            seconds: 9,
            ..<_>::default()
        }],
        changes: vec![c::SuddenChange {
            subject: subject(),
            destination: destination(),
            ..<_>::default()
        }],
    };
    let edit = c::DestinationEdit { subject: subject(), open: vec!["CU".into()], ..<_>::default() };
    [Kind::EditDestinations(edit), Kind::PutCap(cap), Kind::LeaseCaps(report)]
}

/// Returns what this version writes.
fn written() -> Golden {
    let mut shell = Shell::default();
    let mut leader = Replica::new(config(1, &[1]), Restored::default()).unwrap();
    for _ in 0..40 {
        leader.handle_tick(NOW);
        shell.drain(&mut leader);
    }
    let mut proposals = 0;
    let mut propose = |leader: &mut Replica, shell: &mut Shell, kind| {
        proposals += 1;
        match kind {
            Kind::RecordPops(record) => leader.propose_pops(record),
            mut kind => {
                if let Kind::LeaseCaps(report) = &mut kind {
                    report.uses[0].revision = leader.state().caps().next().unwrap().revision;
                }
                let request_id = format!("r{proposals}");
                let principal = "operator/anna".into();
                let command = Command { request_id, principal, kind: Some(kind) };
                leader.propose(proposals, command, NOW + proposals).unwrap();
            }
        }
        shell.drain(leader);
    };
    script()
        .into_iter()
        .chain(amendments())
        .chain(profiles())
        .chain(prices())
        .chain(programs())
        .chain(phones())
        .chain(sickness())
        .chain(caps())
        .chain(centre())
        .chain(screening())
        .chain([limited_trunk(), denial(), config_set()])
        .chain(identities())
        .chain(api_tokens())
        .chain(failover_test())
        .chain([user_revocation()])
        .for_each(|kind| propose(&mut leader, &mut shell, kind));
    assert_eq!(leader.state().objects_of::<c::Centre>().count(), 1);
    assert_eq!(leader.state().objects_of::<c::Screening>().count(), 1);
    assert_eq!(leader.state().caller_shards("acme").count(), 2);
    let world = leader.state().config_entry(&"routes/world".parse().unwrap()).unwrap();
    assert_eq!(world.set, "main", "{world:?}");
    let hash = leader.state().hash().to_vec();
    // Everything applied is written, sooner or later.
    while shell.disk.applied < leader.applied() {
        leader.handle_tick(NOW + 1_000);
        shell.drain(&mut leader);
    }
    let Shell { disk, begin } = shell;
    Golden { disk, begin, hash }
}

impl Golden {
    fn to_text(&self) -> String {
        let mut text = String::new();
        let HardState { term, vote, commit } = self.disk.hard_state;
        let Position { index, term: base } = self.disk.base;
        let _ = writeln!(text, "place {term} {vote} {commit} {index} {base} {}", self.disk.applied);
        for LogEntry { index, term, bytes } in &self.disk.entries {
            let _ = writeln!(text, "entry {index} {term} {}", hex::encode(bytes));
        }
        for (what, rows) in [("begin", &self.begin), ("table", &self.disk.tables)] {
            for (key, value) in rows {
                let _ = writeln!(text, "{what} {} {}", hex::encode(key), hex::encode(value));
            }
        }
        let _ = writeln!(text, "hash {}", hex::encode(&self.hash));
        text
    }

    fn read(text: &str) -> Self {
        let mut golden = Self::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let number = |at: usize| words[at].parse::<u64>().unwrap();
            let bytes = |at: usize| {
                Bytes::from(words.get(at).map_or_else(Vec::new, |w| hex::decode(w).unwrap()))
            };
            match words[0] {
                "place" => {
                    let (term, vote, commit) = (number(1), number(2), number(3));
                    golden.disk.hard_state = HardState { term, vote, commit };
                    golden.disk.base = Position { index: number(4), term: number(5) };
                    golden.disk.applied = number(6);
                }
                "entry" => {
                    let index = number(1);
                    let term = number(2);
                    let bytes = bytes(3);
                    golden.disk.entries.push(LogEntry { index, term, bytes });
                }
                "begin" => golden.begin.push((hex::decode(words[1]).unwrap(), bytes(2))),
                "table" => golden.disk.tables.push((hex::decode(words[1]).unwrap(), bytes(2))),
                "hash" => golden.hash = hex::decode(words[1]).unwrap(),
                other => panic!("a line of {other}"),
            }
        }
        golden
    }
}

fn directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata/format")
}

/// The hash a replica comes to that starts with this.
fn restored(disk: Restored) -> Vec<u8> {
    let mut replica = Replica::new(config(1, &[1]), disk).unwrap();
    Shell::default().drain(&mut replica);
    replica.state().hash().to_vec()
}

#[test]
fn what_earlier_versions_wrote_comes_to_the_same_state() {
    let mut newest = 0;
    for file in std::fs::read_dir(directory()).unwrap() {
        let path = file.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let level: u32 = name.strip_prefix("level-").unwrap().parse().unwrap();
        newest = newest.max(level);
        let golden = Golden::read(&std::fs::read_to_string(&path).unwrap());
        assert!(golden.disk.entries.len() >= SCRIPT_MIN);
        assert_eq!(restored(golden.disk.clone()), golden.hash, "{name}: tables and log");
        let replayed = Restored {
            tables: golden.begin.clone(),
            applied: golden.disk.base.index,
            ..golden.disk.clone()
        };
        assert_eq!(restored(replayed), golden.hash, "{name}: the log from its beginning");
    }
    assert_eq!(newest, LEVELS.1, "REWRITE=1 writes the file of a new level");
}

/// What this version writes is what the file of its level holds: a change of a format without a new
/// level would be noticed here.
#[test]
fn the_formats_of_this_level_have_not_changed() {
    let path = directory().join(format!("level-{}.txt", LEVELS.1));
    let now = written();
    assert_eq!(Golden::read(&now.to_text()), now);
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(&path, now.to_text()).unwrap();
    }
    let known = Golden::read(&std::fs::read_to_string(&path).unwrap());
    assert_eq!(known.disk.entries, now.disk.entries, "log entries");
    assert_eq!(known.disk.tables, now.disk.tables, "tables");
    assert_eq!(known, now);
}
