//! Stored configuration objects, with their etags and owners.

use std::ops::Bound;

use prost::Message as _;
use proto::control::config_object::Kind;
use proto::control::{
    App, Binding, Cap, ConfigEntry, ConfigObject, NumberPolicy, Requirement, Role, Route, Trunk,
};

use super::ConfigRecord;
use crate::config::{self, Key};
use crate::object;
use crate::state::tables::{Record as _, Row};
use crate::state::tenants::TenantRecord;
use crate::state::{State, Store};

/// Which objects to list. An empty text is no filter.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConfigQuery<'a> {
    pub kind: &'a str,
    pub set: &'a str,
    pub after: Option<&'a Key>,
}

impl<S: Store> State<S> {
    /// Returns an object as it is stored, with its secrets.
    pub fn stored_config(&self, key: &Key) -> Option<ConfigEntry> {
        let kind = match key {
            Key::Role(id) => Kind::Role(self.tables.get(id)?),
            Key::Binding(binding) => {
                Kind::Binding(self.policy().is_bound(binding).then(|| binding.clone())?)
            }
            Key::Trunk(id) => Kind::Trunk(self.trunk(id)?),
            Key::Tenant(id) => Kind::Tenant(self.tenant(id).filter(|it| !it.etag.is_empty())?),
            Key::App(id) => Kind::App(self.app(id)?),
            Key::Object(key) => Kind::Object(self.object(key)?),
            Key::Route(id) => Kind::Route(self.route(id)?),
            Key::Cap(id) => Kind::Cap(self.tables.get(id)?),
            Key::NumberPolicy(key) => {
                let country = key.country.clone();
                let named = NumberPolicy { country, r#type: key.r#type, ..<_>::default() };
                Kind::NumberPolicy(self.tables.get(named.name())?)
            }
            Key::Requirement(key) => {
                let named = Requirement {
                    country: key.country.clone(),
                    r#type: key.r#type,
                    end_user_type: key.end_user_type,
                    ..Requirement::default()
                };
                Kind::Requirement(self.tables.get(named.name())?)
            }
        };
        let key = key.to_string();
        let ConfigRecord { set, revision } = self.tables.get(&key).unwrap_or_default();
        let object = ConfigObject { kind: Some(kind) };
        Some(ConfigEntry { key, etag: etag(&object, revision), object: Some(object), set })
    }

    /// Returns an object in its normal form, without secrets.
    pub fn config_entry(&self, key: &Key) -> Option<ConfigEntry> {
        self.stored_config(key).map(visible)
    }

    /// Returns the wanted objects like [`Self::config_entry`], in the order of [`config::kinds`] and by key.
    pub fn config_entries<'a>(
        &'a self,
        query: ConfigQuery<'a>,
        is_wanted: impl Fn(&Key) -> bool + 'a,
    ) -> impl Iterator<Item = ConfigEntry> + 'a {
        let ConfigQuery { kind, set, after } = query;
        let is_done = move |name: &&str| after.is_some_and(|after| after.kind() != *name);
        let kinds = config::kinds().into_iter().skip_while(is_done);
        let keys =
            kinds.filter(move |name| kind.is_empty() || kind == *name).flat_map(move |name| {
                let after = after.filter(|after| after.kind() == name);
                self.config_keys(name, &after.map(Key::to_string).unwrap_or_default())
            });
        let is_in_set = move |key: &Key| {
            set.is_empty()
                || self.tables.get::<ConfigRecord>(key.to_string()).is_some_and(|it| it.set == set)
        };
        keys.filter(is_in_set).filter(is_wanted).filter_map(|key| self.config_entry(&key))
    }

    /// Returns the keys of one kind whose text is greater than `after`, in that order.
    fn config_keys<'a>(&'a self, kind: &str, after: &str) -> Box<dyn Iterator<Item = Key> + 'a> {
        let by_id = |table: u8, key: fn(String) -> Key| -> Box<dyn Iterator<Item = Key> + 'a> {
            let after = after.split_once('/').map(|(_, id)| [&[table], id.as_bytes()].concat());
            Box::new(self.tables.with_prefix(vec![table], after).filter_map(move |(name, _)| {
                Some(key(std::str::from_utf8(name.as_ref().get(1..)?).ok()?.to_owned()))
            }))
        };
        // The other kinds have at most 10,000 objects, and tables that are in another order.
        let objects: Vec<Kind> = match kind {
            "roles" => return by_id(Role::BYTE, Key::Role),
            "trunks" => return by_id(Trunk::BYTE, Key::Trunk),
            "tenants" => return by_id(TenantRecord::BYTE, Key::Tenant),
            "apps" => return by_id(App::BYTE, Key::App),
            "routes" => return by_id(Route::BYTE, Key::Route),
            "caps" => return by_id(Cap::BYTE, Key::Cap),
            "bindings" => {
                // An export must not carry them to another mesh, or expose them to pruning, by accident.
                let is_listed = |binding: &Binding| {
                    !binding.built_in
                        || self.tables.contains::<ConfigRecord>(Key::binding(binding).to_string())
                };
                self.policy().bindings().filter(is_listed).map(Kind::Binding).collect()
            }
            "number_policies" => self.number_policies().map(Kind::NumberPolicy).collect(),
            "requirements" => self.requirements().map(Kind::Requirement).collect(),
            name => {
                let objects = object::collection(name).map(|all| self.objects(all, "", None));
                objects.into_iter().flatten().map(Kind::Object).collect()
            }
        };
        let keys = objects.into_iter().filter_map(|it| Key::of(&ConfigObject { kind: Some(it) }));
        let mut keys: Vec<Key> = keys.filter(|key| key.to_string().as_str() > after).collect();
        keys.sort_by_cached_key(Key::to_string);
        Box::new(keys.into_iter())
    }

    /// Returns the keys of the objects that a set owns.
    pub(super) fn owned_keys<'a>(&'a self, set: &'a str) -> impl Iterator<Item = Key> + 'a {
        let all = self.tables.range::<ConfigRecord>(Bound::Unbounded, Bound::Unbounded);
        let owned = all.filter(move |(_, record)| !set.is_empty() && record.set == set);
        owned.filter_map(|(name, _)| std::str::from_utf8(&name).ok()?.parse().ok())
    }
}

pub(super) fn visible(mut entry: ConfigEntry) -> ConfigEntry {
    if let Some(object) = &mut entry.object {
        config::normalise(object);
        config::hide_secrets(object);
    }
    entry
}

/// Returns the etag that the kind's own RPC takes, or else a hash of what every reader may see.
fn etag(object: &ConfigObject, revision: u64) -> String {
    match &object.kind {
        Some(Kind::Tenant(tenant)) => tenant.etag.clone(),
        Some(Kind::App(app)) => app.etag.clone(),
        Some(Kind::Object(object)) => object.etag.clone(),
        Some(Kind::NumberPolicy(policy)) => policy.etag.clone(),
        Some(Kind::Requirement(requirement)) => requirement.etag.clone(),
        _ => {
            let mut object = object.clone();
            config::hide_secrets(&mut object);
            object::etag(&[object.encode_to_vec(), revision.to_le_bytes().into()].concat())
        }
    }
}
