//! The caller lists of tenants. The log has only the hashes that change, and each list is stored and watched
//! as shards. An empty shard is deleted.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use proto::control::{CallerEdit, CallerList, CallerShard};
use proto::raft::{Done, Reason, outcome};
use proto::screening::{LIST_MAX, SHARDS, SHARDS_COLLECTION, hash, shard_of};

use super::{Answer, State, Step, Store, refuse};
use crate::object::{self, Object as _, Reference};

impl<S: Store> State<S> {
    pub fn caller_shards(&self, tenant: &str) -> impl Iterator<Item = CallerShard> {
        let kind = object::stored_collection(SHARDS_COLLECTION);
        let objects = kind.map(|kind| self.objects(kind, tenant, None)).into_iter().flatten();
        objects.filter_map(|object| CallerShard::decode(object.body.as_slice()).ok())
    }

    /// Returns the tenants that have this number on a list.
    pub fn find_listing_tenants(&self, number: &str) -> BTreeSet<String> {
        let names = self.object_names(SHARDS_COLLECTION);
        let tenants = names.iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned()));
        let mut tenants = BTreeSet::from_iter(tenants);
        tenants.retain(|tenant| {
            let Some(first) = self.caller_shards(tenant).next() else { return false };
            let hash = hash(&first.key, number);
            CallerList::ALL.into_iter().any(|list| {
                let object = self.object(&CallerShard::key(tenant, &list.shard_id(shard_of(hash))));
                let shard = object.and_then(|object| CallerShard::decode(&*object.body).ok());
                shard.is_some_and(|shard| shard.contains(hash))
            })
        });
        tenants
    }

    pub(super) fn delete_caller_lists(&mut self, tenant: &str, step: &mut Step) -> Answer {
        for shard in Vec::from_iter(self.caller_shards(tenant)) {
            self.delete_object(&CallerShard::key(tenant, &shard.id), "", step)?;
        }
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(super) fn edit_callers(&mut self, edit: &CallerEdit, step: &mut Step) -> Answer {
        self.check_exists(&Reference::Tenant(edit.tenant.clone()))?;
        let stored: BTreeMap<_, _> =
            self.caller_shards(&edit.tenant).map(|shard| (shard.id.clone(), shard)).collect();
        if stored.values().any(|shard| shard.key != edit.key) {
            return refuse(Reason::Conflict, "another request has just made the lists: try again");
        }
        let shards = apply(edit, &stored);
        let of_list = shards.iter().filter(|shard| shard.list() == edit.list());
        let size: usize = of_list.map(|shard| shard.hashes.len()).sum();
        if size > LIST_MAX {
            let list = edit.list().name();
            let message = format!("the {list} list would have {size} callers: at most {LIST_MAX}");
            return refuse(Reason::Limit, message);
        }
        let is_new =
            |shard: &&CallerShard| !shard.hashes.is_empty() && !stored.contains_key(&shard.id);
        let added = shards.iter().filter(is_new).count();
        // A refusal of a later shard would leave the earlier ones written.
        if added > 0 && self.object_names(SHARDS_COLLECTION).len() + added > CallerShard::COUNT_MAX
        {
            return refuse(Reason::Limit, "too many tenants have caller lists");
        }
        for shard in shards {
            match stored.get(&shard.id) {
                old if old.map_or(shard.hashes.is_empty(), |old| *old == shard) => {}
                _ if shard.hashes.is_empty() => {
                    self.delete_object(&CallerShard::key(&edit.tenant, &shard.id), "", step)?;
                }
                _ => _ = self.put_object(&shard.to_any(), step)?,
            }
        }
        Ok(outcome::Kind::Done(Done {}))
    }
}

/// Returns all shards of all lists after the edit.
fn apply(edit: &CallerEdit, stored: &BTreeMap<String, CallerShard>) -> Vec<CallerShard> {
    let moved = BTreeSet::from_iter(edit.hashes.iter().copied());
    let shard = |list: CallerList, number: u64| {
        let id = list.shard_id(number);
        let is_target = list == edit.list();
        let old = stored.get(&id).filter(|_| !(is_target && edit.replace));
        let kept = old.into_iter().flat_map(|old| &old.hashes).filter(|hash| !moved.contains(hash));
        let added = moved.iter().filter(|hash| is_target && shard_of(**hash) == number);
        let mut hashes = Vec::from_iter(kept.chain(added).copied());
        hashes.sort_unstable();
        CallerShard { tenant: edit.tenant.clone(), id, key: edit.key.clone(), hashes }
    };
    let all = CallerList::ALL.into_iter().flat_map(|list| (0..SHARDS).map(move |n| (list, n)));
    all.map(|(list, number)| shard(list, number)).collect()
}
