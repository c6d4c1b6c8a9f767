//! Verifies that FRR announces the prefixes, and logs what is missing.
//!
//! FRR accepts `network` without an error and may still announce nothing: by default it wants the
//! very prefix in its routing table, and an outbound policy for each eBGP neighbor (RFC 8212). Both
//! are the operator's to give. This is a task of its own, so no withdrawal waits for a query.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mesh_host::diagnosis::facts::AnnouncerFacts;
use pop_media::bgp::{Announcement, Prefix};
use serde_json::Value;
use tokio::sync::watch;

use super::{family, run_vtysh};

/// FRR gets this long to act before it is asked; while something is wrong it is asked this often.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// FRR is asked this often while all is well.
const VERIFY_INTERVAL: Duration = Duration::from_secs(30);
/// A lasting problem is logged again after this long.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The announcement configured in FRR for each prefix.
pub(super) type Announcements = BTreeMap<Prefix, Announcement>;

/// A sentence about a prefix: an error if its state differs from what was configured.
type Finding = Result<String, String>;

/// Runs until the sender of `applied` is gone.
pub(super) async fn run(
    vtysh: Vec<String>,
    mut applied: watch::Receiver<Announcements>,
    report: watch::Sender<AnnouncerFacts>,
) {
    let mut logged: BTreeMap<Prefix, (Finding, Instant)> = BTreeMap::new();
    loop {
        let prefixes = applied.borrow_and_update().clone();
        tokio::time::sleep(SETTLE_TIME).await;
        let mut is_well = true;
        let mut facts = AnnouncerFacts::default();
        for (prefix, wanted) in prefixes {
            let route = ask(&vtysh, prefix).await;
            let finding = match &route {
                Ok(route) => check_route(prefix, wanted, route),
                Err(error) => Err(format!("cannot be verified in FRR: {error:#}")),
            };
            is_well &= finding.is_ok();
            let is_outdated = applied.borrow().get(&prefix) != Some(&wanted);
            if !is_outdated {
                let is_announced = finding.is_ok() != (wanted == Announcement::Withdrawn);
                facts.has_address |= route.is_ok() && is_announced;
                let error = finding.as_ref().err().map(|sentence| format!("{prefix} {sentence}"));
                facts.error = facts.error.or(error);
            }
            let is_logged = logged.get(&prefix).is_some_and(|(last, at)| {
                *last == finding && (finding.is_ok() || at.elapsed() < LOG_INTERVAL)
            });
            if is_outdated || is_logged {
                continue;
            }
            match &finding {
                Ok(sentence) => tracing::info!("{prefix} {sentence}"),
                Err(sentence) => tracing::error!("{prefix} {sentence}"),
            }
            logged.insert(prefix, (finding, Instant::now()));
        }
        report.send_replace(facts);
        let pause = if is_well { VERIFY_INTERVAL } else { Duration::ZERO };
        if let Ok(Err(_)) = tokio::time::timeout(pause, applied.changed()).await {
            return;
        }
    }
}

async fn ask(vtysh: &[String], prefix: Prefix) -> Result<Value> {
    let question = format!("show bgp {} unicast {prefix} json", family(&prefix));
    let output = run_vtysh(vtysh, &[question]).await?;
    // Remarks of vtysh about its own files may come first.
    let json = output.find('{').and_then(|at| output.get(at..)).unwrap_or_default();
    serde_json::from_str(json).context("its output is not JSON")
}

fn check_route(prefix: Prefix, wanted: Announcement, route: &Value) -> Finding {
    let is = |path: &Value, what: &str| path.get(what) == Some(&Value::Bool(true));
    let paths = route.get("paths").and_then(Value::as_array).into_iter().flatten();
    let own: Vec<&Value> = paths.filter(|path| is(path, "sourced")).collect();
    let valid = own.iter().find(|path| is(path, "valid"));
    let to = valid.and_then(|path| route.get("advertisedTo").or(path.get("advertisedTo")));
    let to = to.and_then(Value::as_object).into_iter().flat_map(|to| to.keys().cloned());
    let to = to.collect::<Vec<_>>().join(", ");
    let family = family(&prefix);
    let ip = if prefix.is_ipv6() { "ipv6" } else { "ip" };
    match (wanted, to.is_empty()) {
        (Announcement::Withdrawn, true) => Ok("is withdrawn".into()),
        (Announcement::Withdrawn, false) => Err(format!(
            "is still announced to {to}: keep it out of FRR's `redistribute` and `aggregate-address`"
        )),
        (_, false) => Ok(format!("is announced to {to}")),
        _ if own.is_empty() => {
            Err("is not announced: it is missing from FRR's configuration and will be added again"
                .into())
        }
        _ if valid.is_none() => Err(format!(
            "is not announced: FRR has no route of exactly this prefix; give it \
             `{ip} route {prefix} blackhole 254`, or `no bgp network import-check`"
        )),
        _ => Err(format!(
            "is announced to no neighbor: FRR needs a session that is up (`show bgp {family} unicast \
             summary`) and an outbound policy that permits it (`neighbor ADDRESS prefix-list NAME out`)"
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_route_of_another_router_is_not_our_announcement() {
        let prefix = "2001:db8::/48".parse().unwrap();
        let learnt =
            json!({ "advertisedTo": { "2001:db8:1::1": {} }, "paths": [{ "valid": true }] });
        assert!(check_route(prefix, Announcement::Withdrawn, &learnt).is_ok());
        assert!(check_route(prefix, Announcement::Announced, &learnt).is_err());
        let mut both = learnt;
        both["paths"].as_array_mut().unwrap().push(json!({ "valid": false, "sourced": true }));
        let why = check_route(prefix, Announcement::Leaving, &both).unwrap_err();
        assert!(why.contains("`ipv6 route 2001:db8::/48 blackhole 254`"), "{why}");
        both["paths"][1]["valid"] = true.into();
        assert!(
            check_route(prefix, Announcement::Withdrawn, &both)
                .unwrap_err()
                .contains("redistribute")
        );
    }
}
