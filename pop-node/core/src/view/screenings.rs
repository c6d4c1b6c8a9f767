//! The screening rules and caller lists in the view.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use prost::Message as _;
use proto::control::resource::Kind;
use proto::control::{AnyObject, CallerList, CallerShard, ObjectKey, Screening};
use proto::screening::{COLLECTION, SHARDS_COLLECTION, find_list};

use super::View;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Screenings {
    rules: BTreeMap<String, Arc<Screening>>,
    /// By tenant and id.
    shards: BTreeMap<String, BTreeMap<String, Arc<CallerShard>>>,
}

fn wrap(collection: &str, tenant: &str, id: &str, body: Vec<u8>) -> Kind {
    let key = ObjectKey { collection: collection.into(), tenant: tenant.into(), id: id.into() };
    Kind::Object(AnyObject { key: Some(key), body, etag: String::new() })
}

impl Screenings {
    pub(super) fn resources(&self) -> impl Iterator<Item = Kind> {
        let rules =
            self.rules.iter().map(|(id, one)| wrap(COLLECTION, id, id, one.encode_to_vec()));
        let shards = self.shards.values().flat_map(BTreeMap::values);
        rules.chain(shards.map(|s| wrap(SHARDS_COLLECTION, &s.tenant, &s.id, s.encode_to_vec())))
    }

    pub(super) fn put_object(&mut self, AnyObject { key, body, .. }: &AnyObject) {
        let Some(ObjectKey { collection, tenant, id }) = key.clone() else { return };
        if collection == COLLECTION
            && let Ok(screening) = Screening::decode(body.as_slice())
        {
            self.rules.insert(tenant, Arc::new(screening));
        } else if collection == SHARDS_COLLECTION
            && let Ok(shard) = CallerShard::decode(body.as_slice())
        {
            self.shards.entry(tenant).or_default().insert(id, Arc::new(shard));
        }
    }

    pub(super) fn remove_object(&mut self, ObjectKey { collection, tenant, id }: &ObjectKey) {
        if collection == COLLECTION {
            self.rules.remove(tenant);
        } else if collection == SHARDS_COLLECTION
            && let Some(shards) = self.shards.get_mut(tenant)
        {
            shards.remove(id);
            if shards.is_empty() {
                self.shards.remove(tenant);
            }
        }
    }
}

impl View {
    /// Returns a tenant's rules. One that has only lists has the default ones.
    pub fn screening(&self, tenant: &str) -> Option<&Arc<Screening>> {
        static DEFAULT: LazyLock<Arc<Screening>> = LazyLock::new(Arc::default);
        let Screenings { rules, shards } = &self.screenings;
        rules.get(tenant).or_else(|| shards.contains_key(tenant).then(|| &*DEFAULT))
    }

    pub fn screenings(&self) -> impl Iterator<Item = &Arc<Screening>> {
        self.screenings.rules.values()
    }

    /// Returns the tenants whose calls are screened, some of them twice.
    pub(crate) fn screened_tenants(&self) -> impl Iterator<Item = &String> {
        self.screenings.rules.keys().chain(self.screenings.shards.keys())
    }

    pub fn caller_list(&self, tenant: &str, number: &str) -> CallerList {
        let shards = self.screenings.shards.get(tenant).into_iter().flat_map(BTreeMap::values);
        find_list(shards.map(Arc::as_ref), number)
    }
}
