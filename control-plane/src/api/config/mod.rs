//! `Config`: lists, plans and applies whole sets of objects.
//!
//! All work that grows with a request or with the state runs on a copy, off the thread that drives the replica.

mod body;
mod rights;

pub(super) use body::call;
use control_core::command::{check_set, validate};
use control_core::config::{self, Key, OBJECTS_MAX};
use control_core::state::{
    ConfigPlan, ConfigQuery, PlannedChange, State, StateCopy, check_config_etag,
};
use proto::control::config_object::Kind;
use proto::control::config_server::Config;
use proto::control::{
    ApplyConfigRequest, ConfigChange, ConfigEntry, ConfigObject, ListConfigRequest,
    ListConfigResponse, PlanConfigRequest, PlanConfigResponse, Trunk, Warning, WriteResponse,
};
use proto::legacy_wording;
use proto::raft::{ApplyConfig, Command, Reason, Rejected, command};
use proto::violation::SUBJECT;
use tonic::Request;

use self::rights::Rights;
use super::read::{Freshness, first_page, given, page};
use super::routing::{self, review};
use super::trunk_claims::TrunkClaim;
use super::{Answer, Api, Failure, answer, compliance, objects};
use crate::clock::wall_ms;

/// Longer than a write can be under way, with room for the clocks of two nodes to differ.
pub(super) const REQUEST_LIFE_MS: u64 = 3_600_000;

#[tonic::async_trait]
impl Config for Api {
    async fn list(&self, request: Request<ListConfigRequest>) -> Answer<ListConfigResponse> {
        answer("Config.List", async {
            let (rights, r) = Rights::of(request)?;
            let freshness = Freshness::of(0, r.read.as_ref())?;
            let (page, header) =
                self.scan(freshness, move |state| list(&state, &rights, &r)).await?;
            let (entries, next_page_token) = page?;
            let mesh = self.0.mesh.clone();
            Ok(ListConfigResponse { header: Some(header), mesh, entries, next_page_token })
        })
        .await
    }

    async fn plan(&self, request: Request<PlanConfigRequest>) -> Answer<PlanConfigResponse> {
        answer("Config.Plan", async {
            let (rights, PlanConfigRequest { mesh, set, objects }) = Rights::of(request)?;
            self.check_mesh(&mesh)?;
            check_set(&set).map_err(Failure::invalid)?;
            if objects.len() > OBJECTS_MAX {
                return Err(body::too_many_objects());
            }
            let api = self.clone();
            let work = move |draft| api.make_plan(draft, &rights, &set, objects);
            let (plan, header) = self.scan_of(Freshness::Linearizable, State::draft, work).await?;
            Ok(PlanConfigResponse { header: Some(header), ..plan? })
        })
        .await
    }

    async fn apply(&self, request: Request<ApplyConfigRequest>) -> Answer<WriteResponse> {
        answer("Config.Apply", async {
            let (rights, r) = Rights::of(request)?;
            let ApplyConfigRequest { options, mesh, set, mut changes, take_over, no_set } = r;
            if !set.is_empty() || !mesh.is_empty() {
                self.check_mesh(&mesh)?;
            }
            config::check_change_count(changes.len()).map_err(Failure::invalid)?;
            let caller = rights.caller();
            let request_id = options.as_ref().map(|it| it.request_id.clone()).unwrap_or_default();
            let work = move |draft: State| {
                // The answer to a retry is the stored one, whatever has changed since.
                let principal = rights.caller().principal();
                let until_ms = wall_ms().saturating_add(REQUEST_LIFE_MS);
                let is_retry = draft.remembers_request(&principal, &request_id, until_ms);
                let state = (!is_retry).then_some(&draft);
                let mut objects = changes.iter_mut().filter_map(|change| change.object.as_mut());
                objects.try_for_each(|object| expand_pops(object, &draft))?;
                changes.iter_mut().try_for_each(|change| check_change(change, &rights, state))?;
                Ok::<_, Failure>(changes)
            };
            let changes = self.scan_of(Freshness::Linearizable, State::draft, work).await?.0?;
            let kind = command::Kind::ApplyConfig(ApplyConfig { set, changes, take_over, no_set });
            self.write(&caller, options, kind).await.map_err(with_legacy_subject)
        })
        .await
    }
}

impl Api {
    fn check_mesh(&self, mesh: &str) -> Result<(), Failure> {
        if mesh == self.0.mesh {
            return Ok(());
        }
        let what = format!("is {mesh:?}, but this is the mesh {:?}", self.0.mesh);
        Err(Failure::invalid_field("mesh", what))
    }

    fn make_plan(
        &self,
        mut draft: State,
        rights: &Rights,
        set: &str,
        mut objects: Vec<ConfigObject>,
    ) -> Result<PlanConfigResponse, Failure> {
        let mut secrets = std::collections::BTreeSet::new();
        for object in &mut objects {
            let Some(key) = Key::of(object) else { continue };
            let checked = rights.check_read(&key).and_then(|()| normalise(object));
            let checked = checked.and_then(|()| expand_pops(object, &draft));
            checked.map_err(|failure| failure.about(&key))?;
        }
        let may_reveal = |key: &Key| {
            let revealed = rights.revealed(key);
            let is_allowed = revealed.is_some();
            secrets.extend(revealed);
            is_allowed
        };
        let plan = draft.diff_config(set, objects, may_reveal);
        secrets.iter().for_each(|resource| self.0.reads.note(&rights.caller(), resource));
        let mut plan = plan.map_err(Failure::from)?;
        plan.changes.iter().try_for_each(|planned| check_planned(planned, rights))?;
        draft.rehearse_config(&mut plan).map_err(|refusal| refused(refusal, rights))?;
        let ConfigPlan { changes, unchanged, owned, .. } = plan;
        let [reads_trunks, reads_routes] = ["trunks", "routes"].map(|list| rights.reads(list));
        let steps = changes.into_iter().map(|PlannedChange { change, mut step, .. }| {
            let missing_password = missing_password(&change, step.before.as_ref());
            let review = match change.object.and_then(|object| object.kind) {
                Some(Kind::Trunk(it)) if reads_trunks => review::of_trunk(&it, &draft),
                Some(Kind::Route(it)) if reads_routes => review::of_route(&it, &draft),
                _ => Vec::new(),
            };
            step.warnings.extend(review.into_iter().chain(missing_password));
            step
        });
        Ok(PlanConfigResponse { header: None, steps: steps.collect(), unchanged, owned })
    }
}

fn list(
    state: &StateCopy,
    rights: &Rights,
    request: &ListConfigRequest,
) -> Result<(Vec<ConfigEntry>, String), Failure> {
    let ListConfigRequest { key, kind, set, page_size, page_token, .. } = request;
    let limit = page(*page_size, 1_000, 10_000)?;
    if !kind.is_empty() && !config::kinds().contains(&kind.as_str()) {
        let kinds = config::kinds().join(", ");
        return Err(Failure::invalid_field(
            "kind",
            format!("{kind:?} is unknown: use one of {kinds}"),
        ));
    }
    if !key.is_empty() {
        let key: Key = key.parse().map_err(Failure::invalid)?;
        rights.check_read(&key)?;
        let entry = state.config_entry(&key).filter(|entry| {
            (kind.is_empty() || key.kind() == kind) && (set.is_empty() || entry.set == *set)
        });
        return Ok((entry.into_iter().collect(), String::new()));
    }
    let after = given(page_token).map(str::parse::<Key>).transpose();
    let after =
        after.map_err(|_| Failure::invalid_field("page_token", "is not from an earlier page"))?;
    let query = ConfigQuery { kind, set, after: after.as_ref() };
    let entries = state.config_entries(query, |key| rights.check_read(key).is_ok());
    Ok(first_page(entries, limit, |entry| entry.key.clone()))
}

fn normalise(object: &mut ConfigObject) -> Result<(), Failure> {
    if let Some(Kind::Object(any)) = &mut object.kind {
        *any = objects::normalise(std::mem::take(any))?;
    }
    config::normalise(object);
    Ok(())
}

fn expand_pops(object: &mut ConfigObject, state: &State) -> Result<(), Failure> {
    match &mut object.kind {
        Some(Kind::Trunk(trunk)) => review::expand_pops(trunk, None, state),
        _ => Ok(()),
    }
}

/// Runs the checks that an object's own RPC makes without the state, before it has a command.
fn check_object(object: &ConfigObject) -> Result<(), Failure> {
    match &object.kind {
        Some(Kind::Trunk(trunk)) => review::check_trunk(trunk),
        Some(Kind::Route(route)) => review::check_route(route),
        Some(Kind::NumberPolicy(policy)) => compliance::check_policy(policy),
        Some(Kind::Requirement(requirement)) => compliance::check_requirement(requirement),
        _ => Ok(()),
    }
}

/// Validates an object that has all its secrets.
fn check_whole(key: &Key, object: &ConfigObject) -> Result<(), Failure> {
    let kind = Some(config::command(key, Some(object.clone())));
    validate(&Command { request_id: "check".into(), principal: "check".into(), kind })?;
    Ok(())
}

/// Checks one change of a plan. An unchanged object is not checked, because older rules may have let it in.
fn check_planned(planned: &PlannedChange, rights: &Rights) -> Result<(), Failure> {
    let PlannedChange { key, change, .. } = planned;
    let Some(object) = &change.object else {
        let hidden = |_| Failure::forbidden("the set has other objects, which you may not read");
        return rights.check_read(key).map_err(hidden);
    };
    let check = || {
        check_object(object)?;
        check_whole(key, object)?;
        config::references(object).iter().try_for_each(|target| rights.check_read(target))
    };
    check().map_err(|failure| failure.about(key))
}

/// Authorises and normalises a change, and makes the checks that the log's own do not cover.
fn check_change(
    change: &mut ConfigChange,
    rights: &Rights,
    state: Option<&State>,
) -> Result<(), Failure> {
    let key = config::key_of_change(change).map_err(Failure::invalid)?;
    let mut check = || {
        rights.check_write(&key, change.object.as_ref())?;
        let Some(object) = &mut change.object else { return Ok(()) };
        normalise(object)?;
        check_object(object)?;
        let claim = match &object.kind {
            Some(Kind::Object(it)) => TrunkClaim::of_object(rights.gate(), &rights.caller(), it),
            Some(Kind::Tenant(it)) => TrunkClaim::of_tenant(rights.gate(), &rights.caller(), it),
            _ => None,
        };
        if let Some((claim, state)) = claim.zip(state) {
            claim.check(state)?;
        }
        match state.filter(|_| trunk_of(object).is_some()) {
            Some(state) => check_trunk(&key, object, &change.etag, rights, state),
            None => Ok(()),
        }
    };
    check().map_err(|failure| failure.about(&key))
}

fn check_trunk(
    key: &Key,
    object: &ConfigObject,
    etag: &str,
    rights: &Rights,
    state: &State,
) -> Result<(), Failure> {
    let stored = state.stored_config(key);
    // What is checked here must be the trunk that the change replaces, and not one that comes later.
    check_config_etag(etag, stored.as_ref().map(|stored| stored.etag.as_str()))?;
    let stored = stored.and_then(|stored| stored.object);
    if let (command::Kind::PutTrunk(new), Some(old), None) = (
        config::command(key, Some(object.clone())),
        stored.as_ref().and_then(trunk_of),
        rights.revealed(key),
    ) {
        routing::check_not_redirected(&new, old)?;
    }
    let mut whole = object.clone();
    config::keep_secrets(&mut whole, stored.as_ref()).map_err(Failure::invalid)?;
    check_whole(key, &whole)
}

/// Warns of new credentials without a password, as an export has them. The draft no longer shows them as new.
fn missing_password(change: &ConfigChange, before: Option<&ConfigEntry>) -> Option<Warning> {
    let given = trunk_of(change.object.as_ref()?)?.outbound_auth.as_ref()?;
    let stored = before.and_then(|entry| trunk_of(entry.object.as_ref()?)?.outbound_auth.clone());
    review::of_credentials("outbound_auth", Some(given), stored)
}

fn trunk_of(object: &ConfigObject) -> Option<&Trunk> {
    if let Some(Kind::Trunk(trunk)) = &object.kind { Some(trunk) } else { None }
}

/// Converts the refusal of a plan. What uses an object is an app or a tenant's, and may be hidden.
fn refused(mut refusal: Rejected, rights: &Rights) -> Failure {
    let reads_all = rights.reads("apps/*") && rights.reads("tenants/*/*");
    if let Some(key) = refusal.metadata.get(SUBJECT)
        && refusal.reason() == Reason::InUse
        && !reads_all
    {
        refusal.message = format!("{key}: it is in use");
    }
    refusal.into()
}

/// Names the object at fault if the leader that refused a write runs 0.4.0.
pub(super) fn with_legacy_subject(mut failure: Failure) -> Failure {
    let split =
        legacy_wording::split_subject(&failure.message).filter(|_| failure.fact(SUBJECT).is_none());
    let found = split.and_then(|(key, why)| Some((key.parse::<Key>().ok()?, why.to_owned())));
    let Some((key, why)) = found else { return failure };
    failure.message = why;
    failure.with_legacy_field().about(&key)
}
