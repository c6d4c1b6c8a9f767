//! Where agents may call, through which trunks, for how long, and with which caller ID.

use std::collections::BTreeSet;

use anyhow::Result;
use proto::e164::E164;
use proto::numbering;
use serde_json::Value;

use super::Centre;
use crate::docs::{self, CandidateDoc, RouteDoc};
use crate::refusal::Refusal;
use crate::script::{self, Script};

/// About ten agents who call out all day.
const MINUTES_PER_DAY: u32 = 3_000;
/// Where a trunk's JSON has its caller ID.
pub(super) const DEFAULT_CALLER: &str = "/profile/identity/default_caller";
/// How the ids of this command's routes begin.
const ROUTE: &str = "out-";

/// Returns whether a write was refused because some control nodes are too old for it.
pub(super) fn is_too_new(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|it: &Refusal| it.has_reason("FEATURE_LEVEL"))
}

fn calling_codes(countries: &[String]) -> BTreeSet<u16> {
    countries.iter().filter_map(|iso| numbering::country(iso)).map(|it| it.calling_code).collect()
}

async fn destinations(centre: &Centre, script: &Script<'_>) -> Result<Vec<String>> {
    let tenant = script.read(&format!("tenants get {}", centre.tenant)).await?;
    Ok(script::texts(&tenant, "/destinations"))
}

/// Caps the minutes before the tenant may first call out. Unlike a cap on calls, this one works without a quorum.
pub(super) async fn limit(
    centre: &Centre,
    minutes: Option<u32>,
    script: &Script<'_>,
) -> Result<()> {
    let tenant = &centre.tenant;
    let cap = format!("{tenant}-minutes");
    let stored = script.find(&format!("caps get {cap}")).await?;
    let is_first = stored.is_none() && destinations(centre, script).await?.is_empty();
    let Some(minutes) = minutes.or(is_first.then_some(MINUTES_PER_DAY)) else { return Ok(()) };
    let has_grace =
        stored.is_none_or(|cap| cap.get("grace_minutes").and_then(Value::as_u64) > Some(0));
    // At least 1, so that the cap is still one with grace minutes after a limit of 0.
    let grace = if has_grace { minutes.max(1) } else { 0 };
    let put = format!("caps put {cap} --tenant {tenant} --minutes-per-day {minutes}");
    let grace = match script.write(&format!("{put} --grace-minutes {grace}"), &[]).await {
        Err(error) if is_too_new(&error) => script.write(&put, &[]).await.map(|_| 0)?,
        written => written.map(|_| grace)?,
    };
    script.printer.hint(&format!(
        "outbound calls are limited to {minutes} minutes a day (--minutes-per-day); calls in progress end at {}",
        minutes.saturating_add(grace)
    ));
    Ok(())
}

/// Drops the countries whose calling code the tenant's destinations have, since the operator may have narrowed or
/// closed them.
pub(super) async fn keep_unconfigured(
    countries: &mut Vec<String>,
    centre: &Centre,
    script: &Script<'_>,
) -> Result<()> {
    let prefixes = destinations(centre, script).await?;
    countries.retain(|iso| {
        numbering::country(iso).is_some_and(|country| {
            let code = format!("+{}", country.calling_code);
            !prefixes.iter().any(|prefix| prefix.starts_with(&code) || code.starts_with(prefix))
        })
    });
    Ok(())
}

pub(super) async fn allow(
    centre: &Centre,
    countries: &[String],
    script: &Script<'_>,
) -> Result<()> {
    if countries.is_empty() {
        return Ok(());
    }
    let tenant = &centre.tenant;
    let mut prefixes = destinations(centre, script).await?;
    let before = prefixes.len();
    for code in calling_codes(countries) {
        let prefix = format!("+{code}");
        if prefixes.iter().any(|allowed| prefix.starts_with(allowed)) {
            continue;
        }
        // +1 also leads to the Caribbean, a common target of toll fraud.
        if numbering::countries().iter().filter(|other| other.calling_code == code).count() > 1 {
            script.write(&format!("destinations close --tenant {tenant} {prefix}"), &[]).await?;
        }
        prefixes.push(prefix);
    }
    script
        .write(&format!("destinations open --tenant {tenant} {}", countries.join(" ")), &[])
        .await?;
    if prefixes.len() > before {
        script
            .write(&format!("tenants set {tenant} --destinations {}", prefixes.join(",")), &[])
            .await?;
    }
    Ok(())
}

/// Gives each country a route, and makes `trunk` the last choice of each of this command's routes that lacks it.
pub(super) async fn route(
    countries: &[String],
    trunk: Option<&str>,
    script: &Script<'_>,
) -> Result<()> {
    let mut routes: Vec<RouteDoc> =
        serde_json::from_value(script.read("routes list --all").await?)?;
    let stored = routes.clone();
    // A policy is the operator's, and `routes put` with flags would remove it.
    let is_ours = |route: &RouteDoc| route.id.starts_with(ROUTE) && route.policy.is_none();
    let usual = stored.iter().find(|route| is_ours(route)).map(|route| route.candidates.clone());
    for prefix in calling_codes(countries).iter().map(u16::to_string) {
        if routes.iter().all(|route| route.prefix != prefix) {
            let candidates = usual.clone().unwrap_or_default();
            routes.push(RouteDoc {
                id: format!("{ROUTE}{prefix}"),
                prefix,
                candidates,
                policy: None,
            });
        }
    }
    for mut route in routes.into_iter().filter(is_ours) {
        if let Some(trunk) = trunk {
            add_backup(&mut route, trunk);
        }
        let RouteDoc { id, prefix, candidates, .. } = &route;
        if candidates.is_empty() {
            script.printer.hint(&format!(
                "warning: no route leads to +{prefix}\n  fix: add --id with a carrier's trunk"
            ));
        } else if !stored.iter().any(|old| old.id == *id && old.candidates == *candidates) {
            put_route(&route, script).await?;
        }
    }
    Ok(())
}

/// Makes a trunk the last choice of a route that lacks it.
pub(super) fn add_backup(route: &mut RouteDoc, trunk: &str) {
    let candidates = &mut route.candidates;
    if candidates.iter().all(|one| one.trunk != trunk) {
        let priority = candidates.iter().map(|one| one.priority.saturating_add(1)).max();
        candidates.push(CandidateDoc {
            trunk: trunk.into(),
            priority: priority.unwrap_or(0),
            weight: 1,
        });
    }
}

pub(super) async fn put_route(route: &RouteDoc, script: &Script<'_>) -> Result<()> {
    let RouteDoc { id, prefix, candidates, .. } = route;
    let to = docs::describe(candidates).replace(' ', ",");
    script.write(&format!("routes put {id} --prefix {prefix} --to {to}"), &[]).await.map(drop)
}

/// Gives agents' direct calls a caller ID and a country, unless they have them. Outbound tickets choose among
/// the tenant's numbers.
pub(super) async fn set_caller_id(
    centre: &Centre,
    browsers: &Value,
    number: &E164,
    script: &Script<'_>,
) -> Result<()> {
    let settings = [
        (DEFAULT_CALLER, format!("identity.default_caller={}", number.as_str())),
        (
            "/default_region",
            format!("default_region={}", super::country_of(number).unwrap_or_default()),
        ),
    ];
    let unset = settings.into_iter().filter(|(key, _)| script::text(browsers, key).is_empty());
    let unset: Vec<String> = unset.map(|(_, setting)| setting).collect();
    if !unset.is_empty() {
        script.write(&format!("trunks set {}", centre.browser_trunk), &unset).await?;
    }
    Ok(())
}
