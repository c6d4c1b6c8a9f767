//! The replicated state and the only way it changes.
//!
//! [`State::apply`] is total and deterministic: any command at any state gives an outcome, the same on every
//! node. A user error is an outcome. It uses no clock (log time is an argument), RNG, hash order or float.
//! The message of an outcome is not stored, or a better wording in the next version would make replicas
//! differ; limits and rules here change only behind a feature level.
//!
//! Invariants: each number has one record; `generation` never falls; each (principal, request id) has one
//! outcome for seven days; nothing leaves quarantine before its time, except to its last owner.
//!
//! Deliberately left out: validation (`crate::command`: it may change with a version) and permissions (the
//! API checks them by certificate).

mod access;
pub mod api_tokens;
mod app_names;
mod apps;
pub mod audit;
mod callers;
mod caps;
mod cdr_claims;
mod compliance;
mod config;
mod conflicts;
mod copy;
mod dry_run;
mod expiries;
mod failover;
mod grants;
mod hash;
mod headline;
pub mod limits;
mod links;
mod members;
pub(crate) mod numbers;
mod objects;
mod pairs;
mod pops;
mod porting;
mod prices;
mod quarantine;
mod read;
mod requests;
mod reservations;
mod restore;
mod revocations;
mod revoked_users;
mod routes;
pub mod store;
mod tables;
mod tenants;
pub mod tokens;
mod trunks;

use std::collections::BTreeMap;
use std::sync::Arc;

use access::BindingRecord;
pub use app_names::tenant_of_draft;
use bytes::Bytes;
pub use config::{ConfigPlan, ConfigQuery, PlannedChange, check_config_etag};
pub use copy::StateCopy;
pub use headline::TableSummary;
pub(crate) use members::changes_conf;
pub use members::{Conf, MEMBERS_MAX, VOTERS_MAX};
pub use numbers::caller_id::CallerIdQuery;
pub use numbers::counts::NumberCounts;
use numbers::index::NumberIndex;
use numbers::key;
use numbers::record::{BlockRecord, NumberRecord, ShelfRecord};
pub use numbers::search::{NumberPage, NumberQuery};
use porting::PortRecord;
use prost::Message as _;
use proto::control::{ApiToken, App, AppToken, Domain, TenantGrants, change, resource_key};
use proto::control::{
    AuditRow, Change, ClusterMember, ComplianceRecord, Event, NumberPolicy, Pop, PriceList,
    PriceListSummary, Requirement, Resource, ResourceKey, Revocation, Role, Route, Token, Trunk,
};
use proto::control::{CallingHabit, Cap, CapLedger, CapReport, DestinationRules};
use proto::raft::command::Kind;
use proto::raft::{Command, Done, Outcome, Reason, Rejected, outcome};
use proto::violation::Violation;
use requests::{RequestMatch, RequestName, RequestRecord};
use reservations::ReservationRecord;
use store::{CowMap, Memory, Store};
use tables::{AUDIT_TABLE, Digests, META_TABLE, Meta, Record, Row, Tables};
pub use tables::{TableChange, TableError};
use tenants::TenantRecord;

use crate::access::Policy;
use crate::object::Object as _;
pub use crate::secrets::{hide_passwords, keep_passwords};

/// One command carries out at most this many expiries. More wait for the next command.
const EXPIRIES_PER_COMMAND: usize = 1_000;

#[derive(Debug, Clone, PartialEq)]
pub struct Applied {
    pub outcome: Outcome,
    pub changes: Vec<TableChange>,
    /// Watchers get this when a resource changed. It may hold no changes: numbers that are not ACTIVE count
    /// as changed, but are not shown.
    pub event: Option<Event>,
    /// The request was answered before.
    pub repeated: bool,
}

#[derive(Debug, Clone, Default)]
pub struct State<S = Memory> {
    tables: Tables<S>,
    index: Index,
}

/// The index is derived from the tables, for speed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Index {
    numbers: NumberIndex,
    expiries: expiries::Expiries,
    /// Counts the request ids that are remembered of each principal.
    requests: CowMap<String, u64>,
    /// Counts the routes and numbers that lead to each trunk or `app/NAME`.
    trunk_uses: CowMap<String, u64>,
    /// Counts the compliance records of each tenant.
    compliance_owners: CowMap<String, u64>,
    compliance_records: u64,
    port_orders: u64,
    pops: usize,
    trunks: usize,
    routes: usize,
    apps: usize,
    cdr_claims: usize,
    links: links::Links,
    conflicts: conflicts::Conflicts,
    prices: BTreeMap<String, PriceListSummary>,
    /// The policy is shared with the API, which asks it for each request.
    policy: Arc<Policy>,
    tokens: usize,
    chain: audit::Chain,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Expiry {
    /// The rest or the deadline of this number ends.
    Number(u64),
    /// The wait for the agreed date of this port order ends.
    Port(u64),
    Reservation(u64),
    Request(RequestName),
    Token(u64),
}

pub(crate) type Answer = Result<outcome::Kind, Rejected>;

/// A command is carried out at most once.
enum Deduplication {
    First,
    Refused(Rejected),
    /// The command was carried out before, with this outcome.
    Repeated(Box<Outcome>),
}

/// A step gathers the resources that one command changes.
#[derive(Debug, Default)]
pub(crate) struct Step {
    changes: Vec<Change>,
    changed: bool,
    /// The changes of an `ApplyConfig`, each of which gets an audit row.
    parts: Vec<config::Part>,
}

impl Step {
    fn put(&mut self, resource: Resource) {
        self.push(change::Kind::Put(resource));
    }

    fn delete(&mut self, key: resource_key::Kind) {
        self.push(change::Kind::Delete(ResourceKey { kind: Some(key) }));
    }

    /// Notes a change that watchers are not shown.
    fn mark_unwatched(&mut self) {
        self.changed = true;
    }

    fn push(&mut self, kind: change::Kind) {
        self.changed = true;
        self.changes.push(Change { kind: Some(kind) });
    }
}

impl State {
    /// Returns the state every node of a new cluster begins with, at log index 1.
    pub fn bootstrap(voters: &[u64]) -> Self {
        let tables = Tables::load(Memory::default(), []);
        let mut state = Self { tables, index: Index::default() };
        state.set_conf(&Conf { voters: voters.to_vec(), ..Conf::default() });
        state
    }

    pub fn from_tables(
        entries: impl IntoIterator<Item = (Vec<u8>, Bytes)>,
    ) -> Result<Self, TableError> {
        let tables = Tables::load(Memory::default(), entries);
        let index = Index::load(&tables)?;
        Ok(Self { tables, index })
    }
}

impl<S: Store> State<S> {
    pub fn apply(&mut self, log_time_ms: u64, command: &Command) -> Applied {
        let now_ms = log_time_ms.max(self.log_time_ms());
        self.tables.put_meta_u64(Meta::LogTime, now_ms);
        let mut step = Step::default();
        self.expire(now_ms, &mut step);
        let expired = Some(self.tables.take_digests()).filter(|_| step.changed);
        let policy = Arc::clone(&self.index.policy);
        let answer = match self.once(command, now_ms) {
            Deduplication::First => match &command.kind {
                Some(Kind::ApplyConfig(apply)) => self.apply_config(apply, &mut step),
                _ => self.execute_and_note(command, now_ms, &mut step),
            },
            Deduplication::Refused(rejected) => Err(rejected),
            Deduplication::Repeated(outcome) => {
                let event = self.commit(step);
                expired.iter().for_each(|digests| self.audit_expiry(digests));
                let changes = self.tables.take_changes();
                return Applied { outcome: with_message(*outcome), changes, event, repeated: true };
            }
        };
        if step.changed && !Arc::ptr_eq(&policy, &self.index.policy) {
            self.show_changed_rights(&policy, &mut step);
        }
        let parts = std::mem::take(&mut step.parts);
        let event = self.commit(step);
        let kind = answer.unwrap_or_else(outcome::Kind::Rejected);
        let outcome = Outcome { revision: self.revision().0, kind: Some(kind) };
        let digests = self.tables.take_digests();
        expired.iter().for_each(|digests| self.audit_expiry(digests));
        if !parts.is_empty() {
            parts.iter().for_each(|it| self.audit_as(command, &it.command, &outcome, &it.digests));
            self.remember(command, &outcome, now_ms);
        } else if !command.request_id.is_empty() && !is_periodic(command) {
            self.record_unless_refused(command, &outcome, &digests, now_ms);
        } else if event.is_some() && matches!(command.kind, Some(Kind::RecordPops(_))) {
            self.audit(command, &outcome, &digests);
        }
        Applied { outcome, changes: self.tables.take_changes(), event, repeated: false }
    }

    /// Returns what changed outside of `apply`: the beginning.
    pub(crate) fn take_changes(&mut self) -> Vec<TableChange> {
        self.tables.take_changes()
    }

    fn once(&self, command: &Command, now_ms: u64) -> Deduplication {
        if is_periodic(command) {
            return Deduplication::First;
        }
        if command.request_id.is_empty() {
            return match &command.kind {
                Some(
                    Kind::AdvanceClock(_)
                    | Kind::FoundMembers(_)
                    | Kind::HashCheck(_)
                    | Kind::InitCluster(_)
                    | Kind::RecordPops(_)
                    | Kind::SetFeatureLevel(_),
                ) => Deduplication::First,
                _ => Deduplication::Refused(invalid(Violation::missing("request_id"))),
            };
        }
        match self.match_request(command, now_ms) {
            RequestMatch::New => match self.check_requests_limit(&command.principal) {
                Ok(()) => Deduplication::First,
                Err(rejected) => Deduplication::Refused(rejected),
            },
            RequestMatch::Same(outcome) => Deduplication::Repeated(outcome),
            RequestMatch::Other => Deduplication::Refused(rejected(
                Reason::IdempotencyKeyReused,
                "this request_id was used for a different request: choose a new one",
            )),
        }
    }

    /// Everything is remembered and audited but the refusal to look at it at all.
    fn record_unless_refused(
        &mut self,
        command: &Command,
        outcome: &Outcome,
        digests: &Digests,
        now_ms: u64,
    ) {
        let reason = match &outcome.kind {
            Some(outcome::Kind::Rejected(rejected)) => rejected.reason(),
            _ => Reason::Unspecified,
        };
        let refused = reason == Reason::IdempotencyKeyReused
            || (reason == Reason::Limit && self.check_requests_limit(&command.principal).is_err());
        if !refused {
            self.audit(command, outcome, digests);
            self.remember(command, &without_message(outcome), now_ms);
        }
    }

    fn execute(&mut self, command: &Command, now_ms: u64, step: &mut Step) -> Answer {
        match &command.kind {
            Some(Kind::RegisterPop(pop)) => self.register_pop(pop, step),
            Some(Kind::RecordPops(record)) => self.record_pops(record, step),
            Some(Kind::SteerPop(steer)) => self.steer_pop(steer, step),
            Some(Kind::PutTrunk(trunk)) => self.put_trunk(trunk, step),
            Some(Kind::UpdateTrunk(update)) => self.update_trunk(update, step),
            Some(Kind::DeleteTrunk(trunk_id)) => self.delete_trunk(trunk_id, step),
            Some(Kind::PutRoute(route)) => self.put_route(route, step),
            Some(Kind::DeleteRoute(route_id)) => self.delete_route(route_id, step),
            Some(Kind::PutPrices(list)) => self.put_prices(list, now_ms, step),
            Some(Kind::DeletePrices(key)) => self.delete_prices(key, step),
            Some(Kind::PutApp(app)) => self.put_app(app, step),
            Some(Kind::DeleteApp(app_id)) => self.delete_app(app_id, step),
            Some(Kind::CreateAppToken(token)) => self.create_app_token(token, step),
            Some(Kind::RevokeAppToken(token_id)) => self.revoke_app_token(token_id, step),
            Some(Kind::PutDomain(domain)) => self.put_object(&domain.to_any(), step),
            Some(Kind::DeleteDomain(id)) => self.delete_object(&Domain::key("", id), "", step),
            Some(Kind::PutObject(put)) => self.put_object(put, step),
            Some(Kind::DeleteObject(delete)) => {
                self.delete_object(&delete.key.clone().unwrap_or_default(), &delete.etag, step)
            }
            Some(Kind::EditCallers(edit)) => self.edit_callers(edit, step),
            Some(Kind::RecordFailoverTest(test)) => self.record_failover_test(test, now_ms, step),
            Some(Kind::RevokeUser(revocation)) => self.revoke_user(revocation, now_ms, step),
            Some(Kind::PutCap(cap)) => self.put_cap(cap, step),
            Some(Kind::DeleteCap(cap_id)) => self.delete_cap(cap_id, step),
            Some(Kind::LeaseCaps(report)) => self.lease_caps(report, now_ms, step),
            Some(Kind::ClaimCdrs(claims)) => self.claim_cdrs(claims, now_ms),
            Some(Kind::EditDestinations(edit)) => self.edit_destinations(edit, step),
            Some(Kind::PutRole(role)) => self.put_role(role, step),
            Some(Kind::DeleteRole(role_id)) => self.delete_role(role_id, step),
            Some(Kind::Bind(binding)) => self.bind(binding, step),
            Some(Kind::Unbind(binding)) => self.unbind(binding, step),
            Some(Kind::ChangeMembers(change)) => self.change_members(change),
            Some(Kind::FoundMembers(found)) => self.found_members(found),
            Some(Kind::SetFeatureLevel(level)) => self.set_feature_level(*level),
            Some(Kind::CreateToken(create)) => {
                self.create_token(create, &command.principal, now_ms, step)
            }
            Some(Kind::RedeemToken(redeem)) => self.redeem_token(redeem, now_ms, step),
            Some(Kind::Revoke(requested)) => self.revoke(requested, &command.principal, step),
            Some(Kind::RemovePop(pop_id)) => self.remove_pop(pop_id, &command.principal, step),
            Some(Kind::NameFirstAdmin(name)) => self.name_first_admin(name, step),
            Some(Kind::RevokeToken(token_id)) => self.revoke_token(token_id, step),
            Some(Kind::CreateApiToken(new)) => self.create_api_token(new, &command.principal, step),
            Some(Kind::RevokeApiToken(token_id)) => self.revoke_api_token(token_id, step),
            // This command is only audited.
            Some(Kind::RecordReads(_)) => Ok(outcome::Kind::Done(Done {})),
            Some(Kind::InitCluster(id)) => self.init_cluster(id),
            // Log time moved on already; the hash is compared by the replica.
            Some(Kind::AdvanceClock(_) | Kind::HashCheck(_)) => Ok(outcome::Kind::Done(Done {})),
            Some(kind) => self.execute_number(kind, now_ms, step),
            None => Err(invalid("the command is empty")),
        }
    }

    fn execute_number(&mut self, kind: &Kind, now_ms: u64, step: &mut Step) -> Answer {
        match kind {
            Kind::ImportNumbers(import) => self.import_numbers(import, now_ms, step),
            Kind::ImportBlocks(import) => self.import_blocks(import, now_ms, step),
            Kind::UnimportBlocks(unimport) => self.unimport_blocks(unimport, step),
            Kind::MoveBlocks(moving) => self.move_blocks(moving, step),
            Kind::AllocateNumber(allocate) => self.allocate_number(allocate, now_ms, step),
            Kind::AllocateNumbers(allocate) => self.allocate_numbers(allocate, now_ms, step),
            Kind::ReserveNumbers(reserve) => self.reserve_numbers(reserve, now_ms, step),
            Kind::ExtendReservation(extend) => self.extend_reservation(extend, now_ms, step),
            Kind::CancelReservation(cancel) => self.cancel_reservation(cancel, now_ms, step),
            Kind::ActivateNumber(activate) => self.activate_number(activate, now_ms, step),
            Kind::RejectNumber(reject) => self.reject_number(reject, now_ms, step),
            Kind::ReleaseNumber(release) => self.release_number(release, now_ms, step),
            Kind::SuspendNumber(suspend) => self.suspend_number(suspend, now_ms, step),
            Kind::ResumeNumber(resume) => self.resume_number(resume, now_ms, step),
            Kind::TransferNumber(transfer) => self.transfer_number(transfer, now_ms, step),
            Kind::UpdateNumber(update) => self.update_number(update, now_ms, step),
            Kind::BlockNumbers(block) => self.block_numbers(block, now_ms, step),
            Kind::UnblockNumbers(unblock) => self.unblock_numbers(unblock, now_ms, step),
            Kind::DecommissionNumbers(numbers) => self.decommission_numbers(numbers, now_ms, step),
            Kind::CreatePortOrder(create) => self.create_port_order(create, now_ms, step),
            Kind::RecordPortEvent(event) => self.record_port_event(event, now_ms, step),
            Kind::PutTenant(put) => self.put_tenant(put, step),
            Kind::DeleteTenant(delete) => self.delete_tenant(delete, step),
            Kind::PutRequirement(put) => self.put_requirement(put, step),
            Kind::DeleteRequirement(key) => self.delete_requirement(key, step),
            Kind::PutNumberPolicy(put) => self.put_number_policy(put, step),
            Kind::DeleteNumberPolicy(key) => self.delete_number_policy(key, step),
            Kind::PutComplianceRecord(put) => self.put_compliance_record(put, now_ms, step),
            Kind::DeleteComplianceRecord(id) => self.delete_compliance_record(id, step),
            _ => Err(invalid("this version does not know the command")),
        }
    }

    fn init_cluster(&mut self, id: &str) -> Answer {
        if !self.tables.meta(Meta::Cluster, <[u8]>::is_empty) {
            return refuse(Reason::AlreadyExists, "the cluster has an id already");
        }
        self.tables.put_meta(Meta::Cluster, id.as_bytes().to_vec());
        Ok(outcome::Kind::Done(Done {}))
    }

    /// Ends what is due, oldest first, ties by name.
    fn expire(&mut self, now_ms: u64, step: &mut Step) {
        let mut work = 0;
        while work < EXPIRIES_PER_COMMAND {
            let Some((due_ms, expiry)) = self.index.expiries.first().copied() else { return };
            if due_ms > now_ms {
                return;
            }
            work += self.end(&expiry, now_ms, step).max(1);
            // The expiry went with its record. It is removed again so that this loop ends whatever the tables
            // hold.
            self.index.expiries.remove(&(due_ms, expiry));
        }
    }

    /// Carries out one expiry and returns how many records it touched.
    fn end(&mut self, expiry: &Expiry, now_ms: u64, step: &mut Step) -> usize {
        match expiry {
            Expiry::Number(number) => self.end_number(*number, step),
            Expiry::Port(order) => return self.end_port(*order, now_ms, step),
            Expiry::Reservation(seq) => return self.end_reservation(*seq, step),
            Expiry::Request(name) => self.forget(name),
            Expiry::Token(id) => {
                self.forget_token(&tokens::name(*id));
                step.mark_unwatched();
            }
        }
        1
    }

    fn commit(&mut self, step: Step) -> Option<Event> {
        if !step.changed {
            return None;
        }
        let prev_revision = self.revision().0;
        let revision = prev_revision.saturating_add(1);
        self.tables.put_meta_u64(Meta::Revision, revision);
        Some(Event { prev_revision, revision, changes: step.changes })
    }
}

impl Index {
    fn load<S: Store>(tables: &Tables<S>) -> Result<Self, TableError> {
        let mut index = Self::default();
        let mut due = Vec::new();
        for (entry, (key, value)) in tables.entries().enumerate() {
            let key = key.as_ref();
            let value = value.as_ref();
            let table = key.first().copied().map_or('?', char::from);
            index.load_entry(key, value, &mut due).ok_or(TableError { table, entry })?;
        }
        index.load_numbers(tables, &mut due)?;
        // In order, each entry is appended to its chunk.
        due.sort_unstable();
        index.expiries = due.into_iter().collect();
        Ok(index)
    }

    /// Takes one stored entry in; `None` when it does not decode or is not under its own name.
    /// What ends by itself goes to `due`.
    fn load_entry(&mut self, key: &[u8], value: &[u8], due: &mut Vec<(u64, Expiry)>) -> Option<()> {
        let (table, name) = key.split_first()?;
        match *table {
            META_TABLE | objects::REFERENCE_TABLE => {}
            AUDIT_TABLE => self.load_audit(AuditRow::decode(value).ok()?),
            // See `load_numbers`.
            BlockRecord::BYTE | NumberRecord::BYTE | ShelfRecord::BYTE | TenantRecord::BYTE => {}
            ComplianceRecord::TABLE => self.add_compliance_record(&record(name, value)?),
            App::TABLE => {
                self.links.add(&record::<App>(name, value)?);
                self.apps += 1;
            }
            config::ConfigRecord::BYTE => drop(config::ConfigRecord::decode(value).ok()?),
            AppToken::TABLE => self.links.add(&record::<AppToken>(name, value)?),
            TenantGrants::TABLE => self.links.add(&record::<TenantGrants>(name, value)?),
            ApiToken::TABLE => drop(record::<ApiToken>(name, value)?),
            Cap::TABLE => drop(record::<Cap>(name, value)?),
            CapLedger::TABLE => drop(record::<CapLedger>(name, value)?),
            CapReport::TABLE => drop(record::<CapReport>(name, value)?),
            cdr_claims::BestClaim::BYTE => drop(cdr_claims::BestClaim::decode(value).ok()?),
            cdr_claims::FirstClaim::BYTE => self.cdr_claims += 1,
            DestinationRules::TABLE => drop(record::<DestinationRules>(name, value)?),
            CallingHabit::TABLE => drop(record::<CallingHabit>(name, value)?),
            NumberPolicy::TABLE => drop(record::<NumberPolicy>(name, value)?),
            Requirement::TABLE => drop(record::<Requirement>(name, value)?),
            PortRecord::BYTE => {
                let seq = key::from_bytes(name)?;
                self.port_orders += 1;
                due.extend(PortRecord::decode(value).ok()?.expiry(seq));
            }
            ReservationRecord::BYTE => {
                let seq = key::from_bytes(name)?;
                let until_ms = ReservationRecord::decode(value).ok()?.until_ms;
                due.push((until_ms, Expiry::Reservation(seq)));
            }
            ClusterMember::TABLE => {
                record::<ClusterMember>(name, value)?;
            }
            Pop::TABLE => {
                record::<Pop>(name, value)?;
                self.pops += 1;
            }
            PriceList::TABLE => self.add_prices(&record(name, value)?),
            Token::TABLE => due.push(self.count_token(&record(name, value)?)?),
            Revocation::TABLE => self.add_revocation(&record(name, value)?),
            Role::TABLE => self.load_role(&record(name, value)?),
            BindingRecord::TABLE => self.load_binding(&record(name, value)?),
            RequestRecord::BYTE => {
                let request = RequestRecord::decode(value).ok()?;
                due.push((request.kept_until_ms, Expiry::Request(name.try_into().ok()?)));
                self.count_request(&request.principal);
            }
            Route::TABLE => {
                let route = record::<Route>(name, value)?;
                self.use_trunks(&route.candidates);
                self.conflicts.add_route(&route);
                self.routes += 1;
            }
            Trunk::TABLE => {
                self.conflicts.add_trunk(&record::<Trunk>(name, value)?);
                self.trunks += 1;
            }
            _ if objects::is_object(key, value) => {}
            _ => return None,
        }
        Some(())
    }
}

/// POPs send these all the time, and repeating one does no harm, so they are neither remembered nor audited.
fn is_periodic(command: &Command) -> bool {
    matches!(command.kind, Some(Kind::LeaseCaps(_) | Kind::ClaimCdrs(_)))
}

fn record<R: Record>(name: &[u8], value: &[u8]) -> Option<R> {
    R::decode(value).ok().filter(|record| record.name().as_bytes() == name)
}

fn rejected(reason: Reason, message: impl Into<String>) -> Rejected {
    Rejected { reason: reason.into(), message: message.into(), ..Rejected::default() }
}

fn invalid(violation: impl Into<Violation>) -> Rejected {
    violation.into().into()
}

fn refuse(reason: Reason, message: impl Into<String>) -> Answer {
    Err(rejected(reason, message))
}

/// Outcomes are stored without their messages and metadata, which differ between versions.
fn without_message(outcome: &Outcome) -> Outcome {
    let mut outcome = outcome.clone();
    if let Some(outcome::Kind::Rejected(rejected)) = &mut outcome.kind {
        rejected.message.clear();
        rejected.metadata.clear();
    }
    outcome
}

/// Adds a message to a stored outcome.
fn with_message(mut outcome: Outcome) -> Outcome {
    if let Some(outcome::Kind::Rejected(rejected)) = &mut outcome.kind {
        let reason = rejected.reason().as_str_name();
        let reason = reason.strip_prefix("REASON_").unwrap_or(reason);
        rejected.message =
            format!("this request_id was already used and failed with {reason}: choose a new one");
    }
    outcome
}

#[cfg(test)]
mod tests;
