//! Feature levels keep a command out of the log until every member can apply it.

use prost::Message as _;
use proto::calendar::System;
use proto::control::{AnyObject, App, Centre, MemberChange, MenuStep, ObjectKey, TrunkProfile};
use proto::profile::tls::NO_CERTIFICATE;
use proto::raft::command::Kind;

use crate::access::is_user_or_group;
use crate::{config, object};

/// The oldest and the newest feature level that this version knows.
///
/// Level 1 has POPs, trunks, routes, single numbers. Level 2 adds members, feature levels, and every command
/// with a tag of 20 or more. At level 3 POPs expire and return. Level 4 adds media encryption of trunks.
/// Level 5 adds low bandwidth and noise suppression of trunks. At level 6 POPs are fenced, cordoned and
/// drained. Level 7 adds the POPs that the carrier of a trunk accepts, codecs that are only relayed, price
/// lists and the policies of routes. At that level imports are undone; numbers change their pool; trunks have
/// profiles and TLS, and are updated in place; POPs have addresses for TLS. At level 8 certificates are
/// revoked, POPs are removed and replaced, operators have roles by name, and denials, renewals and erasures
/// have audit rows. That level also adds apps, their tokens and nodes, domains of recordings, and the grants
/// of tenants. Level 9 adds caps and their shares, and the destinations that are closed to a tenant.
/// At that level POPs are also found sick, and phones register. Level 10 adds the commands for objects,
/// centres, screening, the trunk options of `has_level_10_options`, wideband apps and menus with queues. At that level
/// a revocation also ends app tokens, which may expire, and there are API tokens, users and groups.
/// Level 11 adds `failover.reinvite` and the results of failover tests, the `web_url` and `site` of POPs, the automatic
/// promotion of learners, and revoked login tokens. At that level a centre cannot name another tenant's trunk,
/// objects leave their sets, and a menu's prompt may have both `say` and `play`.
/// Level 12 adds failover proofs, notification settings, pairs of POPs, claims on CDRs, the trunk options of `has_level_12_options`,
/// holidays with a name or a Chinese date, and the `grace_minutes` of caps.
pub const LEVELS: (u32, u32) = (1, 12);

/// The level that adds the `partner` of POPs.
pub const PARTNERS: u32 = 12;

/// The level that adds the results of failover tests.
pub const FAILOVER_TESTS: u32 = 11;

/// The level that adds `identity.own_caller_only`.
pub const OWN_CALLER_ONLY: u32 = 12;

/// The level that adds inbound failover tests, and a result for each direction and standby.
pub const FAILOVER_PROOFS: u32 = 12;

/// The level that adds the revocation of login tokens.
const USER_REVOCATIONS: u32 = 11;

/// The level from which a centre cannot name a trunk that only other tenants were given.
pub(crate) const OWN_CENTRE_TRUNKS: u32 = 11;

/// The level from which the names of a new tenant's apps must be free, and a centre has no hold on a trunk that
/// only other tenants were given.
pub(crate) const TENANT_BOUNDARIES: u32 = 12;

/// The level that adds changes which leave objects in no set.
const NO_SET: u32 = 11;

/// The level that adds `say` beside `play`.
const SPOKEN_FALLBACKS: u32 = 11;

/// The level that adds the `web_url` of POPs.
pub const WEB_URLS: u32 = 11;

/// The level that adds the `site` of POPs.
pub const SITES: u32 = 11;

/// The level that adds the automatic promotion of learners.
pub const AUTO_PROMOTE: u32 = 11;

/// The level that adds the commands for objects of any kind.
pub const OBJECTS: u32 = 10;

/// The level that adds caps and closed destinations.
pub const CAPS: u32 = 9;

/// A trunk may name only these codecs below level 7.
const FIRST_CODECS: [&str; 4] = ["opus", "G722", "PCMU", "PCMA"];

/// The level that adds programs, and grants of trunks to tenants.
pub const PROGRAMS: u32 = 8;

/// The level that adds the detection of sick POPs.
pub const SICKNESS: u32 = 9;

/// The level that adds phone accounts, and the addresses of POPs for phones.
const PHONES: u32 = 9;

/// The level that adds the fencing of POPs.
pub(crate) const FENCING: u32 = 6;

/// The level that adds the revocation of certificates.
pub const REVOKING: u32 = 8;

/// The level from which a revocation also deletes the app tokens of its principal.
pub const REVOKING_APP_TOKENS: u32 = 10;

/// The level that adds API tokens, users and groups, and the times of app tokens.
pub const API_TOKENS: u32 = 10;

fn has_phone_options(trunk: &proto::control::Trunk) -> bool {
    trunk.profile.as_ref().is_some_and(|profile| {
        profile.phone.is_some()
            || profile.register.is_some()
            || profile.transfer.is_some()
            || profile.media.is_some_and(|media| media.t38)
            || profile.sip.is_some_and(|sip| sip.messages)
    })
}

/// Returns whether a trunk has options of level 10.
fn has_level_10_options(trunk: &proto::control::Trunk) -> bool {
    trunk.profile.as_ref().is_some_and(|profile| {
        profile.routing.is_some()
            || proto::profile::identity::signs(trunk)
            || proto::profile::failover::reinvite_rate(trunk).is_some()
            || proto::profile::phone::is_browser(trunk)
            || profile.numbers.as_ref().is_some_and(|numbers| {
                !numbers.emergency_numbers.is_empty() || !numbers.short_codes.is_empty()
            })
    })
}

fn has_level_12_options(profile: &TrunkProfile) -> bool {
    profile.media.is_some_and(|media| media.inband_dtmf)
        || profile.routing.is_some_and(|routing| routing.no_emergency)
        || profile.identity.as_ref().is_some_and(|identity| identity.own_caller_only)
        || profile.tls.as_ref().is_some_and(|tls| tls.certificate == NO_CERTIFICATE)
}

/// Returns the level of a trunk's newest option, if that is 10 or higher.
fn newest_options_level(trunk: &proto::control::Trunk) -> Option<u32> {
    if trunk.profile.as_ref().is_some_and(has_level_12_options) {
        return Some(12);
    }
    match trunk.profile.as_ref()?.failover.as_ref().and_then(|failover| failover.reinvite) {
        Some(_) => Some(11),
        None => has_level_10_options(trunk).then_some(10),
    }
}

/// Returns whether an app has fields of level 10.
fn has_level_10_fields(app: &App) -> bool {
    let uses_centre = |step: &MenuStep| {
        let MenuStep { queue, wait, calendar, redirect, after, callback, record, .. } = step;
        *record || [queue, wait, calendar, redirect, after, callback].iter().any(|f| !f.is_empty())
    };
    let mut menus = app.menu.iter();
    app.wideband
        || app.stay_in_domain
        || !app.events_url.is_empty()
        || menus.any(|menu| !menu.lookup.is_empty() || menu.steps.iter().any(uses_centre))
}

fn has_level_12_holidays(object: &AnyObject) -> bool {
    let is_centre =
        object.key.as_ref().is_some_and(|key| key.collection == proto::centre::COLLECTION);
    is_centre
        && Centre::decode(object.body.as_slice()).is_ok_and(|centre| {
            let mut holidays = centre.calendars.values().flat_map(|calendar| &calendar.except);
            holidays.any(|it| !it.name.is_empty() || System::of(&it.days) == System::Chinese)
        })
}

fn has_spoken_fallback(app: &App) -> bool {
    let steps = app.menu.iter().flat_map(|menu| &menu.steps);
    let mut prompts = steps.flat_map(|step| &step.prompts);
    prompts.any(|prompt| !prompt.play.is_empty() && !prompt.say.trim().is_empty())
}

fn asks_for_promotion(change: &MemberChange) -> bool {
    use proto::control::member_change::Kind::{AddLearner, Update};
    matches!(&change.kind, Some(AddLearner(member) | Update(member)) if member.auto_promote)
}

/// Returns the lowest feature level at which the log may hold a command.
pub fn level_of(kind: &Kind) -> u32 {
    command_level(kind).max(fields_level(kind))
}

/// Returns the level that introduced a command. The match has no wildcard, so that a new command does not
/// compile until it has a level.
fn command_level(kind: &Kind) -> u32 {
    match kind {
        Kind::RegisterPop(_)
        | Kind::PutTrunk(_)
        | Kind::DeleteTrunk(_)
        | Kind::PutRoute(_)
        | Kind::DeleteRoute(_)
        | Kind::ImportNumbers(_)
        | Kind::AllocateNumber(_)
        | Kind::ReleaseNumber(_)
        | Kind::AdvanceClock(_)
        | Kind::InitCluster(_)
        | Kind::HashCheck(_) => 1,
        // These are the first entry of a cluster or of a level.
        Kind::FoundMembers(_) | Kind::SetFeatureLevel(_) => 1,
        Kind::ImportBlocks(_)
        | Kind::AllocateNumbers(_)
        | Kind::ReserveNumbers(_)
        | Kind::ExtendReservation(_)
        | Kind::CancelReservation(_)
        | Kind::ActivateNumber(_)
        | Kind::RejectNumber(_)
        | Kind::SuspendNumber(_)
        | Kind::ResumeNumber(_)
        | Kind::TransferNumber(_)
        | Kind::UpdateNumber(_)
        | Kind::BlockNumbers(_)
        | Kind::UnblockNumbers(_)
        | Kind::DecommissionNumbers(_)
        | Kind::CreatePortOrder(_)
        | Kind::RecordPortEvent(_)
        | Kind::PutTenant(_)
        | Kind::DeleteTenant(_)
        | Kind::PutRequirement(_)
        | Kind::DeleteRequirement(_)
        | Kind::PutNumberPolicy(_)
        | Kind::DeleteNumberPolicy(_)
        | Kind::PutComplianceRecord(_)
        | Kind::DeleteComplianceRecord(_)
        | Kind::ChangeMembers(_)
        | Kind::PutRole(_)
        | Kind::DeleteRole(_)
        | Kind::Bind(_)
        | Kind::Unbind(_)
        | Kind::CreateToken(_)
        | Kind::RedeemToken(_)
        | Kind::RevokeToken(_)
        | Kind::RecordReads(_) => 2,
        Kind::RecordPops(_) => 3,
        Kind::SteerPop(_) => 6,
        Kind::PutPrices(_)
        | Kind::DeletePrices(_)
        | Kind::UpdateTrunk(_)
        | Kind::UnimportBlocks(_)
        | Kind::MoveBlocks(_) => 7,
        Kind::Revoke(_) | Kind::RemovePop(_) | Kind::NameFirstAdmin(_) => REVOKING,
        Kind::PutApp(_)
        | Kind::DeleteApp(_)
        | Kind::CreateAppToken(_)
        | Kind::RevokeAppToken(_)
        | Kind::PutDomain(_)
        | Kind::DeleteDomain(_) => PROGRAMS,
        Kind::PutCap(_) | Kind::DeleteCap(_) | Kind::LeaseCaps(_) | Kind::EditDestinations(_) => {
            CAPS
        }
        Kind::PutObject(_) | Kind::DeleteObject(_) | Kind::EditCallers(_) => OBJECTS,
        Kind::CreateApiToken(_) | Kind::RevokeApiToken(_) | Kind::ApplyConfig(_) => OBJECTS,
        Kind::RecordFailoverTest(_) => FAILOVER_TESTS,
        Kind::RevokeUser(_) => USER_REVOCATIONS,
        Kind::ClaimCdrs(_) => 12,
    }
}

/// Returns the level of the newest field in use that was added after its command, or 1 if there is none.
/// The arms of one command go from the highest level to the lowest.
fn fields_level(kind: &Kind) -> u32 {
    let is_first_codec = |codec: &String| FIRST_CODECS.contains(&codec.as_str());
    let level_of_kind = |key: &Option<ObjectKey>| {
        key.as_ref()
            .and_then(|key| object::served_collection(&key.collection))
            .map_or(1, |c| c.level)
    };
    let trunk = match kind {
        Kind::PutTrunk(trunk) => Some(trunk),
        Kind::UpdateTrunk(update) => update.trunk.as_ref(),
        _ => None,
    };
    if let Some(level) = trunk.and_then(newest_options_level) {
        return level;
    }
    match kind {
        Kind::ApplyConfig(apply) => {
            let own = if apply.no_set { NO_SET } else { 1 };
            config::commands(apply).map(|c| level_of(&c)).fold(own, u32::max)
        }
        Kind::PutCap(cap) if cap.grace_minutes > 0 => 12,
        Kind::LeaseCaps(report) if report.uses.iter().any(|usage| usage.is_in_grace) => 12,
        Kind::RecordFailoverTest(test) if test.inbound || !test.fingerprint.is_empty() => {
            FAILOVER_PROOFS
        }
        Kind::PutObject(put) if has_level_12_holidays(put) => 12,
        Kind::PutObject(put) => level_of_kind(&put.key),
        Kind::DeleteObject(delete) => level_of_kind(&delete.key),
        Kind::ChangeMembers(all) if all.changes.iter().any(asks_for_promotion) => AUTO_PROMOTE,
        Kind::RegisterPop(pop) if !pop.partner.is_empty() => PARTNERS,
        Kind::RegisterPop(pop) if !pop.web_url.is_empty() => WEB_URLS,
        Kind::RegisterPop(pop) if !pop.site.is_empty() => SITES,
        Kind::RegisterPop(pop) if pop.location.is_some() => 10,
        Kind::RegisterPop(pop) if proto::profile::phone::takes_browsers(pop) => 10,
        Kind::PutApp(app) if has_spoken_fallback(app) => SPOKEN_FALLBACKS,
        Kind::PutApp(app) if has_level_10_fields(app) => 10,
        Kind::CreateAppToken(token) if token.expires_ms > 0 || token.created_ms > 0 => API_TOKENS,
        Kind::Bind(binding) if is_user_or_group(&binding.principal) => API_TOKENS,
        Kind::Revoke(revocation) if is_user_or_group(&revocation.principal) => API_TOKENS,
        Kind::RecordPops(record) if !record.diagnosed.is_empty() => SICKNESS,
        Kind::RegisterPop(pop) if pop.sickness.is_some() => SICKNESS,
        Kind::RegisterPop(pop) if !pop.phone_addresses.is_empty() => PHONES,
        Kind::PutTrunk(trunk) if has_phone_options(trunk) => PHONES,
        Kind::UpdateTrunk(update) if update.trunk.as_ref().is_some_and(has_phone_options) => PHONES,
        Kind::CreateToken(create) if create.token.as_ref().is_some_and(|t| t.replace) => REVOKING,
        Kind::RecordReads(all) if all.reads.iter().any(|r| r.denied || !r.action.is_empty()) => 8,
        Kind::RegisterPop(pop) if pop.runs_apps => PROGRAMS,
        Kind::PutTenant(put) if put.tenant.as_ref().is_some_and(|t| t.grants.is_some()) => PROGRAMS,
        _ if kind.candidates().iter().any(|candidate| !candidate.app_id.is_empty()) => PROGRAMS,
        Kind::PutTrunk(trunk) if trunk.profile.is_some() => 7,
        Kind::PutTrunk(trunk) if trunk.transport == proto::control::Transport::Tls as i32 => 7,
        Kind::PutTrunk(trunk) if !trunk.accepted_pop_ids.is_empty() => 7,
        Kind::PutTrunk(trunk) if !trunk.codecs.iter().all(is_first_codec) => 7,
        Kind::PutTrunk(trunk) if trunk.low_bandwidth || trunk.noise_suppression => 5,
        Kind::PutTrunk(trunk) if trunk.media_encryption != 0 => 4,
        Kind::PutRoute(route) if route.policy.is_some() => 7,
        Kind::RegisterPop(pop) if proto::profile::tls::is_spoken_by(pop) => 7,
        Kind::RecordPops(record) if !record.fenced.is_empty() => FENCING,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use prost::encoding::{WireType, encode_key};
    use proto::control::{Calendar, CalendarException};
    use proto::raft::Command;

    use super::*;

    /// Every command, by the level that introduced it. The level of a released command never changes.
    const COMMANDS: &[(u32, &str)] = &[
        (
            1,
            "RegisterPop PutTrunk DeleteTrunk PutRoute DeleteRoute ImportNumbers AllocateNumber \
             ReleaseNumber AdvanceClock InitCluster HashCheck FoundMembers SetFeatureLevel",
        ),
        (
            2,
            "ImportBlocks AllocateNumbers ReserveNumbers ExtendReservation CancelReservation \
             ActivateNumber RejectNumber SuspendNumber ResumeNumber TransferNumber UpdateNumber \
             BlockNumbers UnblockNumbers DecommissionNumbers CreatePortOrder RecordPortEvent \
             PutTenant DeleteTenant PutRequirement DeleteRequirement PutNumberPolicy \
             DeleteNumberPolicy PutComplianceRecord DeleteComplianceRecord ChangeMembers \
             PutRole DeleteRole Bind Unbind CreateToken RedeemToken RevokeToken RecordReads",
        ),
        (3, "RecordPops"),
        (6, "SteerPop"),
        (7, "PutPrices DeletePrices UpdateTrunk UnimportBlocks MoveBlocks"),
        (
            8,
            "Revoke RemovePop NameFirstAdmin PutApp DeleteApp CreateAppToken RevokeAppToken \
             PutDomain DeleteDomain",
        ),
        (9, "PutCap DeleteCap LeaseCaps EditDestinations"),
        (10, "PutObject DeleteObject EditCallers CreateApiToken RevokeApiToken ApplyConfig"),
        (11, "RecordFailoverTest RevokeUser"),
        (12, "ClaimCdrs"),
    ];

    #[test]
    fn a_holiday_with_a_name_or_a_chinese_date_needs_level_12() {
        let level = |days: &str, name: &str| {
            let holiday =
                CalendarException { days: days.into(), name: name.into(), ..<_>::default() };
            let calendar = Calendar { except: vec![holiday], ..Calendar::default() };
            let centre =
                Centre { calendars: [("main".into(), calendar)].into(), ..Centre::default() };
            level_of(&Kind::PutObject(proto::centre::to_any(&centre)))
        };
        assert_eq!(
            [level("12-25", ""), level("12-25", "圣诞节"), level("chinese 08-15", "")],
            [10, 12, 12]
        );
    }

    /// Decodes the command with this protobuf field number and no content, if the schema has one.
    fn empty_command(tag: u32) -> Option<Kind> {
        [WireType::LengthDelimited, WireType::Varint].into_iter().find_map(|wire_type| {
            let mut bytes = Vec::new();
            encode_key(tag, wire_type, &mut bytes);
            bytes.push(0);
            Command::decode(bytes.as_slice()).ok()?.kind
        })
    }

    #[test]
    fn every_command_has_its_listed_level() {
        let mut listed = BTreeMap::new();
        for (level, names) in COMMANDS {
            listed.extend(names.split_whitespace().map(|name| (name, *level)));
        }
        for kind in (1..10_000).filter_map(empty_command) {
            let debug = format!("{kind:?}");
            let (name, _) = debug.split_once('(').expect("a variant with content");
            assert_eq!(Some(level_of(&kind)), listed.remove(name), "{name}");
            assert!(level_of(&kind) <= LEVELS.1, "{name}");
        }
        assert!(listed.is_empty(), "not in the schema: {listed:?}");
    }

    #[test]
    fn a_trunk_needs_the_level_of_its_newest_option() {
        for (setting, level) in [
            ("numbers.format=digits", 7),
            ("media.t38=true", 9),
            ("phone.kind=desk", 9),
            ("phone.kind=browser", 10),
            ("failover.invites_per_second=50", 10),
            ("failover.reinvite=false", 11),
            ("identity.sign=true", 10),
            ("routing.may_call=own", 10),
            ("routing.may_call=any", 10),
            ("numbers.emergency_numbers=1455", 10),
            ("numbers.short_codes=1455", 10),
            ("routing.no_emergency=true", 12),
        ] {
            let mut trunk = proto::control::Trunk::default();
            proto::profile::set(&mut trunk, setting).unwrap();
            let update = proto::raft::UpdateTrunk { trunk: Some(trunk.clone()), ..<_>::default() };
            let kinds = [Kind::PutTrunk(trunk), Kind::UpdateTrunk(update)];
            assert_eq!(kinds.each_ref().map(level_of), [level; 2], "{setting}");
        }
    }

    #[test]
    fn automatic_promotion_and_a_web_url_need_level_11() {
        let member = proto::control::ClusterMember { auto_promote: true, ..<_>::default() };
        let kind = Some(proto::control::member_change::Kind::AddLearner(member));
        let join = proto::raft::ChangeMembers { changes: vec![MemberChange { kind }] };
        let pop = proto::control::Pop { web_url: "https://a".into(), ..<_>::default() };
        assert_eq!(
            [Kind::ChangeMembers(join), Kind::RegisterPop(pop)].each_ref().map(level_of),
            [11; 2]
        );
    }

    #[test]
    fn an_app_needs_the_level_of_its_newest_field() {
        let level = |change: fn(&mut App, &mut MenuStep)| {
            let mut app = App::default();
            let mut step = MenuStep::default();
            change(&mut app, &mut step);
            app.menu.get_or_insert_default().steps.push(step);
            level_of(&Kind::PutApp(app))
        };
        assert_eq!(level(|_, _| {}), PROGRAMS);
        assert_eq!(level(|app, _| app.wideband = true), 10);
        assert_eq!(level(|app, _| app.menu.get_or_insert_default().lookup = "x".into()), 10);
        assert_eq!(level(|_, step| step.queue = "x".into()), 10);
        assert_eq!(level(|app, _| app.events_url = "x".into()), 10);
        assert_eq!(level(|app, _| app.stay_in_domain = true), 10);
        assert_eq!(level(|_, step| step.redirect = "x".into()), 10);
        assert_eq!(level(|_, step| step.wait = "x".into()), 10);
        assert_eq!(level(|_, step| step.calendar = "x".into()), 10);
        let both = |_: &mut App, step: &mut MenuStep| {
            let prompt =
                proto::control::MenuPrompt { say: "x".into(), play: "x".into(), ..<_>::default() };
            step.prompts.push(prompt);
        };
        assert_eq!(level(both), SPOKEN_FALLBACKS);
    }

    #[test]
    fn every_kind_of_object_has_a_level_that_this_version_reaches() {
        for kind in object::COLLECTIONS {
            assert!(kind.level <= LEVELS.1, "{}: raise LEVELS", kind.name);
            assert!(kind.level >= OBJECTS || kind.released.is_some(), "{}", kind.name);
        }
    }
}
