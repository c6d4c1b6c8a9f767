//! The routes and the caller ID of agents' emergency calls.
//!
//! A carrier connects 112 to the service of its own country, so only those of the agents' country are used.

use anyhow::{Result, ensure};
use clap::Args;
use proto::e164::E164;
use proto::emergency::{self, is_of_country};
use serde::Serialize;
use serde_json::Value;

use super::outbound::{self, DEFAULT_CALLER};
use super::{Centre, country_of};
use crate::docs::RouteDoc;
use crate::script::{self, Script};

#[derive(Args)]
#[group(skip)]
pub(super) struct Flags {
    /// Send no emergency calls to this carrier; if there is no other, agents are told that they have none
    #[arg(long, conflicts_with = "emergency")]
    no_emergency: bool,
    /// Send emergency calls to this carrier, also after --no-emergency or if its number is in another country
    #[arg(long)]
    emergency: bool,
}

/// What the rest of the command has found or stored. A dry run cannot read it back.
pub(super) struct Context<'a> {
    pub(super) centre: &'a Centre,
    /// The browser trunk before this run.
    pub(super) browsers: &'a Value,
    pub(super) trunk: Option<&'a str>,
    pub(super) numbers: &'a [E164],
}

#[derive(Default, Serialize)]
pub(super) struct Outcome {
    country: String,
    routed: Vec<String>,
    missing: Vec<String>,
    is_declined: bool,
    caller_id: Option<String>,
}

/// The trunks that emergency routes get or lose.
struct Carriers<'a> {
    /// For a new route, best first.
    usual: Vec<String>,
    added: Option<&'a str>,
    removed: Option<&'a str>,
}

fn is_declined(trunk: &Value) -> bool {
    trunk.pointer("/profile/routing/no_emergency") == Some(&Value::Bool(true))
}

async fn set_declined(trunk: &str, is_declined: bool, script: &Script<'_>) -> Result<()> {
    let line = format!("trunks set {trunk} routing.no_emergency={is_declined}");
    match script.write(&line, &[]).await {
        Err(error) if outbound::is_too_new(&error) => {
            script.printer.hint(&format!(
                "warning: trunk {trunk} cannot store that emergency calls are declined, so a later run \
                 would route them\n  fix: upgrade all control nodes, and run this command again"
            ));
            Ok(())
        }
        written => written.map(drop),
    }
}

impl Context<'_> {
    fn agents_country(&self) -> String {
        match script::text(self.browsers, "/default_region") {
            "" => self.numbers.first().and_then(country_of).unwrap_or_default(),
            country => country.to_owned(),
        }
    }

    fn number_in(&self, country: &str) -> Option<&E164> {
        self.numbers.iter().find(|number| country_of(number).as_deref() == Some(country))
    }
}

impl Flags {
    pub(super) const fn is_given(&self) -> bool {
        self.emergency || self.no_emergency
    }

    pub(super) async fn store(&self, cx: Context<'_>, script: &Script<'_>) -> Result<Outcome> {
        let country = cx.agents_country();
        let trunks = script.read("trunks list --all").await?;
        let mut trunks = Vec::from_iter(script::list(&trunks, ""));
        trunks.retain(|trunk| !script::text(trunk, "/host").is_empty());
        let routes: Vec<RouteDoc> =
            serde_json::from_value(script.read("routes list --all").await?)?;
        let only = if let [only] = *trunks { Some(script::text(only, "/id")) } else { None };
        let named = cx.trunk.or(only);
        ensure!(
            named.is_some() || !self.is_given(),
            "there are several carriers: choose one with --id"
        );
        let find = |id: &str| trunks.iter().copied().find(|trunk| script::text(trunk, "/id") == id);
        if let Some(id) = named.filter(|_| self.is_given())
            && find(id).is_some_and(is_declined) != self.no_emergency
        {
            set_declined(id, self.no_emergency, script).await?;
        }

        let was_declined = is_declined(cx.browsers);
        let has_number = cx.number_in(&country).is_some();
        let is_usable = |id: &str| match find(id) {
            _ if named == Some(id) && self.is_given() => self.emergency,
            trunk if was_declined || trunk.is_some_and(is_declined) => false,
            _ if named == Some(id) && has_number => true,
            Some(trunk) => script::text(trunk, "/default_region") == country,
            // A dry run has not stored it. Without a number, it would get the agents' country.
            None => named == Some(id) && cx.numbers.is_empty(),
        };
        let national = routes.iter().find(|route| route.prefix == emergency::prefix(&country, ""));
        let mut usual = national.map(|route| route.candidates.clone()).unwrap_or_default();
        usual.sort_by_key(|candidate| candidate.priority);
        let carriers = Carriers {
            usual: usual.into_iter().map(|it| it.trunk).filter(|id| is_usable(id)).collect(),
            added: named.filter(|id| is_usable(id)),
            removed: named.filter(|_| self.no_emergency),
        };
        let mut outcome = Outcome::default();
        for number in emergency::numbers(&country) {
            match carriers.route(emergency::prefix(&country, &number), &routes, script).await? {
                true => outcome.routed.push(number),
                false => outcome.missing.push(number),
            }
        }

        let is_complete = outcome.missing.is_empty() && !outcome.routed.is_empty();
        outcome.is_declined =
            !is_complete && !self.emergency && (was_declined || self.no_emergency);
        if outcome.is_declined != was_declined {
            set_declined(&cx.centre.browser_trunk, outcome.is_declined, script).await?;
        }
        if !outcome.routed.is_empty() {
            outcome.caller_id = ensure_caller_id(&cx, &country, script).await?;
        }
        Ok(Outcome { country, ..outcome })
    }
}

impl Carriers<'_> {
    /// Returns whether the prefix has a route afterwards. One with another id or a policy is the operator's.
    async fn route(
        &self,
        prefix: String,
        routes: &[RouteDoc],
        script: &Script<'_>,
    ) -> Result<bool> {
        let id = emergency::route_id(&prefix);
        let stored = routes.iter().find(|route| route.prefix == prefix);
        if stored.is_some_and(|route| route.id != id || route.policy.is_some()) {
            return Ok(true);
        }
        let mut route = RouteDoc { id, prefix, candidates: Vec::new(), policy: None };
        if let Some(stored) = stored {
            route.candidates.clone_from(&stored.candidates);
        }
        route.candidates.retain(|candidate| Some(candidate.trunk.as_str()) != self.removed);
        if route.candidates.is_empty() {
            self.usual.iter().for_each(|trunk| outbound::add_backup(&mut route, trunk));
        }
        if let Some(trunk) = self.added {
            outbound::add_backup(&mut route, trunk);
        }
        let is_routed = !route.candidates.is_empty();
        if is_routed && stored.is_none_or(|stored| stored.candidates != route.candidates) {
            outbound::put_route(&route, script).await?;
        } else if !is_routed && stored.is_some() {
            script.write(&format!("routes delete {}", route.id), &[]).await?;
        }
        Ok(is_routed)
    }
}

/// The carrier finds the address by the caller ID, so that must be a number in the agents' country.
async fn ensure_caller_id(
    cx: &Context<'_>,
    country: &str,
    script: &Script<'_>,
) -> Result<Option<String>> {
    let Centre { tenant, browser_trunk, .. } = cx.centre;
    let current = match script::text(cx.browsers, DEFAULT_CALLER) {
        "" => cx.numbers.first().map_or("", E164::as_str),
        stored => stored,
    };
    if is_of_country(current, country) {
        return Ok(Some(current.to_owned()));
    }
    let code = emergency::prefix(country, "");
    let active = format!("numbers list --tenant {tenant} --state active --prefix {code}");
    let active = script.read(&active).await?;
    let number = cx.number_in(country).map_or(script::text(&active, "/0/e164"), E164::as_str);
    if number.is_empty() {
        return Ok(None);
    }
    let line = format!("trunks set {browser_trunk} identity.default_caller={number}");
    script.write(&line, &[]).await.map(|_| Some(number.to_owned()))
}

impl Outcome {
    pub(super) fn describe(&self, has_test_failed: bool) -> String {
        let country = &self.country;
        let routed = self.routed.join(", ");
        let missing = match self.missing.join(", ") {
            none if none.is_empty() => "emergency numbers".to_owned(),
            numbers => numbers,
        };
        let fix = "meshctl connect --id TRUNK --emergency";
        let is_complete = self.missing.is_empty() && !self.routed.is_empty();
        let state = match has_test_failed {
            true => format!("Calls to {routed} have a route, but may fail: see the test below."),
            false => format!("Every agent can call {routed}."),
        };
        match &self.caller_id {
            _ if self.is_declined => format!(
                "Agents cannot call {missing}, as you chose, and the workspace tells them so. To change that:\n  {fix}"
            ),
            _ if country.is_empty() => {
                "Warning: agents cannot call emergency numbers until you add a --number in their country.".to_owned()
            }
            _ if !is_complete => format!(
                "Warning: agents cannot call {missing}, because no carrier is known to connect them in {country}. \
                 If one does, run the following; otherwise decline with --no-emergency.\n  {fix}"
            ),
            None => format!(
                "Warning: calls to {routed} have a route, but no caller ID. Add a --number in {country}."
            ),
            Some(number) => format!(
                "{state} Ask the carrier to enable emergency calls, and to register the \
                 agents' address for {number}. An agent outside {country} reaches the wrong country's service."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn emergency_calls_are_not_promised_after_a_failed_test() {
        let outcome = Outcome {
            country: "DE".into(),
            routed: vec!["112".into()],
            caller_id: Some("+493023125000".into()),
            ..Outcome::default()
        };
        assert!(outcome.describe(false).starts_with("Every agent can call 112."));
        assert!(outcome.describe(true).starts_with("Calls to 112 have a route, but may fail"));
    }
}
