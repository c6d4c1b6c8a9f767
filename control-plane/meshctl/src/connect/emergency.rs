//! The routes and the caller ID of agents' emergency calls.
//!
//! A carrier connects 112 to the service of its own country, so only those of the agents' country are used.

use anyhow::{Result, ensure};
use clap::Args;
use meshctl_client::documents::RouteDoc;
use meshctl_client::refusal::is_refusal;
use meshctl_client::values::Read;
use meshctl_client::{routes, trunks};
use proto::control::Trunk;
use proto::e164::E164;
use proto::emergency::{self, is_declined, is_of_country};
use serde::Serialize;

use super::outbound::{self};
use super::writer::Writer;
use super::{Centre, country_of};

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
    pub(super) browsers: &'a Trunk,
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

async fn set_declined(trunk: &str, is_declined: bool, writer: &Writer<'_>) -> Result<()> {
    match writer.set_trunk(trunk, None, &[format!("routing.no_emergency={is_declined}")]).await {
        Err(error) if is_refusal(&error, "FEATURE_LEVEL") => {
            writer.printer.hint(&format!(
                "warning: trunk {trunk} cannot store that emergency calls are declined, so a later run \
                 would route them\n  fix: upgrade all control nodes, and run this command again"
            ));
            Ok(())
        }
        written => written,
    }
}

impl Context<'_> {
    fn agents_country(&self) -> String {
        match self.browsers.default_region.as_str() {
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

    pub(super) async fn store(&self, cx: Context<'_>, writer: &Writer<'_>) -> Result<Outcome> {
        let country = cx.agents_country();
        let mut trunks = trunks::list(writer.mesh).await?;
        trunks.retain(|trunk| !trunk.host.is_empty());
        let routes = routes::list(Read::default(), writer.mesh).await?;
        let only = if let [only] = trunks.as_slice() { Some(only.trunk_id.as_str()) } else { None };
        let named = cx.trunk.or(only);
        ensure!(
            named.is_some() || !self.is_given(),
            "there are several carriers: choose one with --id"
        );
        let find = |id: &str| trunks.iter().find(|trunk| trunk.trunk_id == id);
        if let Some(id) = named.filter(|_| self.is_given())
            && find(id).is_some_and(is_declined) != self.no_emergency
        {
            set_declined(id, self.no_emergency, writer).await?;
        }

        let was_declined = is_declined(cx.browsers);
        let has_number = cx.number_in(&country).is_some();
        let is_usable = |id: &str| match find(id) {
            _ if named == Some(id) && self.is_given() => self.emergency,
            trunk if was_declined || trunk.is_some_and(is_declined) => false,
            _ if named == Some(id) && has_number => true,
            Some(trunk) => trunk.default_region == country,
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
            match carriers.route(emergency::prefix(&country, &number), &routes, writer).await? {
                true => outcome.routed.push(number),
                false => outcome.missing.push(number),
            }
        }

        let is_complete = outcome.missing.is_empty() && !outcome.routed.is_empty();
        outcome.is_declined =
            !is_complete && !self.emergency && (was_declined || self.no_emergency);
        if outcome.is_declined != was_declined {
            set_declined(&cx.centre.browser_trunk, outcome.is_declined, writer).await?;
        }
        if !outcome.routed.is_empty() {
            outcome.caller_id = ensure_caller_id(&cx, &country, writer).await?;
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
        writer: &Writer<'_>,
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
            writer.put_route(&route).await?;
        } else if !is_routed && stored.is_some() {
            writer.delete_route(&route.id).await?;
        }
        Ok(is_routed)
    }
}

/// The carrier finds the address by the caller ID, so that must be a number in the agents' country.
async fn ensure_caller_id(
    cx: &Context<'_>,
    country: &str,
    writer: &Writer<'_>,
) -> Result<Option<String>> {
    let Centre { tenant, browser_trunk, .. } = cx.centre;
    let current = match outbound::default_caller(cx.browsers) {
        "" => cx.numbers.first().map_or("", E164::as_str),
        stored => stored,
    };
    if is_of_country(current, country) {
        return Ok(Some(current.to_owned()));
    }
    let active =
        crate::numbers::find_active(tenant, emergency::prefix(country, ""), writer.mesh).await?;
    let given = cx.number_in(country).map(|number| number.as_str().to_owned());
    let Some(number) = given.or(active.map(|number| number.e164)) else { return Ok(None) };
    writer.set_trunk(browser_trunk, None, &[format!("identity.default_caller={number}")]).await?;
    Ok(Some(number))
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
