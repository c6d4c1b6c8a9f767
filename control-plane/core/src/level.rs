//! Feature levels keep a command out of the log until every member can apply it.

use proto::raft::command::Kind;

/// This version knows the feature levels from the first to the second.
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
/// At that level POPs are also found sick, and phones register.
pub const LEVELS: (u32, u32) = (1, 9);

/// From here on there are caps and closed destinations.
pub const CAPS: u32 = 9;

/// A trunk may name only these codecs below level 7.
const FIRST_CODECS: [&str; 4] = ["opus", "G722", "PCMU", "PCMA"];

/// From here on there are programs, and tenants are given trunks.
pub const PROGRAMS: u32 = 8;

/// From here on POPs are found sick.
pub const SICKNESS: u32 = 9;

/// From here on trunks may be accounts, and POPs have addresses for phones.
const PHONES: u32 = 9;

/// From here on POPs are fenced.
pub(crate) const FENCING: u32 = 6;

/// From here on certificates are revoked.
pub const REVOKING: u32 = 8;

fn has_phone_options(trunk: &proto::control::Trunk) -> bool {
    trunk.profile.as_ref().is_some_and(|profile| {
        profile.phone.is_some()
            || profile.register.is_some()
            || profile.transfer.is_some()
            || profile.media.is_some_and(|media| media.t38)
            || profile.sip.is_some_and(|sip| sip.messages)
    })
}

/// Returns the level at which the log may hold it.
pub fn level_of(kind: &Kind) -> u32 {
    let is_first_codec = |codec: &String| FIRST_CODECS.contains(&codec.as_str());
    match kind {
        Kind::PutCap(_) | Kind::DeleteCap(_) | Kind::LeaseCaps(_) | Kind::EditDestinations(_) => CAPS,
        Kind::RecordPops(record) if !record.diagnosed.is_empty() => SICKNESS,
        Kind::RegisterPop(pop) if pop.sickness.is_some() => SICKNESS,
        Kind::RegisterPop(pop) if !pop.phone_addresses.is_empty() => PHONES,
        Kind::PutTrunk(trunk) if has_phone_options(trunk) => PHONES,
        Kind::UpdateTrunk(update) if update.trunk.as_ref().is_some_and(has_phone_options) => PHONES,
        Kind::Revoke(_) | Kind::RemovePop(_) | Kind::NameFirstAdmin(_) => REVOKING,
        Kind::CreateToken(create) if create.token.as_ref().is_some_and(|t| t.replace) => REVOKING,
        Kind::RecordReads(all) if all.reads.iter().any(|r| r.denied || !r.action.is_empty()) => 8,
        Kind::PutApp(_) | Kind::DeleteApp(_) | Kind::PutDomain(_) | Kind::DeleteDomain(_) => PROGRAMS,
        Kind::CreateAppToken(_) | Kind::RevokeAppToken(_) => PROGRAMS,
        Kind::RegisterPop(pop) if pop.runs_apps => PROGRAMS,
        Kind::PutTenant(put) if put.tenant.as_ref().is_some_and(|t| t.grants.is_some()) => PROGRAMS,
        _ if kind.candidates().iter().any(|candidate| !candidate.app_id.is_empty()) => PROGRAMS,
        Kind::UpdateTrunk(_) => 7,
        Kind::PutTrunk(trunk) if trunk.profile.is_some() => 7,
        Kind::PutTrunk(trunk) if trunk.transport == proto::control::Transport::Tls as i32 => 7,
        Kind::PutTrunk(trunk) if !trunk.accepted_pop_ids.is_empty() => 7,
        Kind::PutTrunk(trunk) if !trunk.codecs.iter().all(is_first_codec) => 7,
        Kind::PutTrunk(trunk) if trunk.low_bandwidth || trunk.noise_suppression => 5,
        Kind::PutTrunk(trunk) if trunk.media_encryption != 0 => 4,
        Kind::PutRoute(route) if route.policy.is_some() => 7,
        Kind::PutPrices(_) | Kind::DeletePrices(_) => 7,
        Kind::RegisterPop(pop) if proto::profile::tls::is_spoken_by(pop) => 7,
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
        | Kind::HashCheck(_)
        // These commands are the first entry of a cluster or of a level.
        | Kind::FoundMembers(_)
        | Kind::SetFeatureLevel(_) => 1,
        Kind::UnimportBlocks(_) | Kind::MoveBlocks(_) => 7,
        Kind::SteerPop(_) => 6,
        Kind::RecordPops(record) if !record.fenced.is_empty() => FENCING,
        Kind::RecordPops(_) => 3,
        _ => 2,
    }
}
