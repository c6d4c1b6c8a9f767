//! Keeps what is derived from the view up to date, at a cost that depends only on what has changed.

use std::collections::BTreeSet;

use proto::control::{AnyObject, Resource, ResourceKey, change, resource, resource_key};
use proto::id::{PopId, TrunkId};
use proto::time::Instant;

use super::Pop;
use crate::history::MoveReason;
use crate::view::{View, ViewUpdate};

/// The trunks and POPs that an update adds, changes or deletes.
#[derive(Debug, Default)]
pub struct ViewChanges {
    pub trunks: BTreeSet<TrunkId>,
    pops: BTreeSet<PopId>,
    pub(super) may_revoke_tokens: bool,
}

impl ViewChanges {
    /// Reads an update that is about to be applied to `view`. A snapshot may change anything.
    pub fn of(update: &ViewUpdate, view: &View) -> Self {
        let mut changes = Self::default();
        match update {
            ViewUpdate::Snapshot { resources, .. } => {
                changes.add_all(view);
                changes.may_revoke_tokens = true;
                resources.iter().for_each(|resource| changes.add_put(resource));
            }
            ViewUpdate::Event(event) => {
                for change in event.changes.iter().filter_map(|change| change.kind.as_ref()) {
                    match change {
                        change::Kind::Put(resource) => changes.add_put(resource),
                        change::Kind::Delete(key) => changes.add_delete(key),
                    }
                }
            }
        }
        changes
    }

    pub(super) fn between(old: &View, new: &View) -> Self {
        let mut changes = Self::default();
        changes.add_all(old);
        changes.add_all(new);
        changes.trunks.retain(|id| old.trunk(id) != new.trunk(id));
        changes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.trunks.is_empty() && self.pops.is_empty() && !self.may_revoke_tokens
    }

    fn add_all(&mut self, view: &View) {
        self.trunks.extend(view.trunks().map(|(id, _)| id.clone()));
        self.pops.extend(view.pops().map(|(id, _)| id.clone()));
    }

    fn add_put(&mut self, resource: &Resource) {
        match &resource.kind {
            Some(resource::Kind::Trunk(trunk)) => self.trunks.extend(TrunkId::new(&trunk.trunk_id)),
            Some(resource::Kind::Pop(pop)) => self.pops.extend(PopId::new(&pop.pop_id)),
            Some(resource::Kind::Object(AnyObject { key: Some(key), .. })) => {
                self.may_revoke_tokens |= key.collection == proto::revoked_users::COLLECTION;
            }
            _ => {}
        }
    }

    fn add_delete(&mut self, key: &ResourceKey) {
        match &key.kind {
            Some(resource_key::Kind::TrunkId(id)) => self.trunks.extend(TrunkId::new(id)),
            Some(resource_key::Kind::PopId(id)) => self.pops.extend(PopId::new(id)),
            _ => {}
        }
    }
}

impl Pop {
    pub(super) fn follow_changes(&mut self, changes: &ViewChanges, now: Instant) {
        let ViewChanges { trunks, pops, .. } = changes;
        self.resources.index_addresses(trunks);
        if !trunks.is_empty() {
            self.resources.history.note_trunks_changed();
        }
        for id in trunks {
            self.resources.index_caller(id);
            self.resources.tls.follow_trunk(id, &self.resources.view);
            self.prober().watch_trunk(id, now);
            self.registrar(now).follow_account(id);
            self.messaging.follow_trunk(id, &mut self.resources, now);
            self.guard.note_trunk(id, &self.resources);
        }
        self.registrations.follow(trunks, pops, &mut self.resources, now);
        for id in pops {
            let reason = MoveReason::of_handover(self.resources.view.pop(id));
            self.resources.history.explain_handovers(id, reason, now);
        }
        if !pops.is_empty() {
            self.review_phones(now);
            self.guard.note_pops(&self.resources.view, &self.resources.config.id);
        }
    }
}
