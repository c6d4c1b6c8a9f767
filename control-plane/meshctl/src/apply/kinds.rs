//! Each kind of object as a file has it: with the fields that its `get` prints as JSON.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use control_core::object::{self, COLLECTIONS, Collection};
use mesh_formats::json;
use mesh_formats::menu::MenuFile;
use meshctl_client::documents::{RouteDoc, TrunkDoc};
use meshctl_client::objects;
use meshctl_client::route_policy::PolicyDoc;
use meshctl_client::values::{Address, EndUser, Type};
use proto::control::config_object::Kind;
use proto::control::{
    App, Binding, Cap, ConfigObject, NumberPolicy, Requirement, Role, Route, Tag, Tenant,
    TenantGrants, Trunk,
};
use proto::spelling::nearest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::secrets::Secrets;
use super::source::{Fields, Mistake, typed};

/// The kinds without a name, which are lists.
pub(super) const LISTS: [&str; 3] = ["bindings", "number_policies", "requirements"];
const NAMED: [&str; 7] = ["trunks", "routes", "tenants", "roles", "apps", "menus", "caps"];
const MENU_FIELDS: [&str; 4] = ["languages", "time_zone", "lookup", "steps"];

pub(super) fn tables() -> impl Iterator<Item = &'static str> {
    NAMED.into_iter().chain(LISTS).chain(COLLECTIONS.iter().map(|collection| collection.name))
}

/// Returns the fields that `get` prints but that are not settings.
fn ignored(table: &str) -> &'static [&'static str] {
    match table {
        "tenants" => &["etag", "numbers", "reserved"],
        "roles" | "bindings" => &["built_in"],
        "apps" | "menus" => &["menu"],
        "caps" => &["calls_now", "setups_now", "seconds_today", "shares"],
        _ => &["etag"],
    }
}

macro_rules! documents {
    ($($name:ident { $($field:ident: $type:ty),* $(,)? })*) => {$(
        #[derive(Serialize, Deserialize, Default)]
        #[serde(default, deny_unknown_fields)]
        struct $name { $($field: $type),* }
    )*};
}

documents! {
    TenantDoc {
        max_numbers: u64, max_reserved: u64, end_user: String, tags: BTreeMap<String, String>,
        trunks: Vec<String>, destinations: Vec<String>,
    }
    RoleDoc { grants: Vec<String>, description: String }
    BindingDoc { principal: String, role: String, tenant: String }
    AppDoc {
        tenant: String, url: String, fallback_url: String, status_url: String, reach: Vec<String>,
        sensitive: bool, wideband: bool, domain: String, secrets: Vec<Value>,
        events_url: String, stay_in_domain: bool,
    }
    CapDoc {
        trunk: String, tenant: String, to: String, calls: Option<u32>,
        setups_per_second: Option<u32>, minutes_per_day: Option<u32>, grace_minutes: u32,
    }
    NumberPolicyDoc { country: String, r#type: String, quarantine_ms: Option<u64>, reservation_ms: u64 }
    RequirementDoc {
        country: String, r#type: String, end_user: String, address: String, bundle: bool,
        emergency_address: bool, deadline_ms: u64, note: String,
    }
}

/// Reads one entry of a table in [`tables`].
pub(super) fn read(
    table: &str,
    name: &str,
    entry: Value,
    secrets: &Secrets<'_>,
) -> Result<ConfigObject, Mistake> {
    let Value::Object(mut fields) = entry else { return Err(Mistake::new("", "must be a table")) };
    fields.retain(|key, _| !ignored(table).contains(&key.as_str()));
    if let Some(collection) = object::collection(table) {
        return read_object(collection, name, fields).map(|kind| ConfigObject { kind: Some(kind) });
    }
    if NAMED.contains(&table) {
        remove_name(&mut fields, if table == "tenants" { "tenant" } else { "id" }, name)?;
    }
    let name = name.to_owned();
    let kind = match table {
        "trunks" => Kind::Trunk(read_trunk(name, fields, secrets)?),
        "routes" => Kind::Route(read_route(name, fields)?),
        "tenants" => Kind::Tenant(read_tenant(name, typed(fields.into())?)?),
        "apps" => Kind::App(read_app(name, fields, secrets)?),
        "menus" => Kind::App(read_menu(name, fields, secrets)?),
        "caps" => Kind::Cap(read_cap(name, typed(fields.into())?)?),
        "roles" => {
            let RoleDoc { grants, description } = typed(fields.into())?;
            let grants = grants.iter().map(|grant| meshctl_client::roles::parse(grant));
            let fix = "write each as VERBS:RESOURCES, such as \"read:trunks/*\"";
            let grants = grants.collect::<Result<_>>().map_err(|_| Mistake::new("grants", fix))?;
            Kind::Role(Role { role_id: name, grants, description, built_in: false })
        }
        "bindings" => {
            let BindingDoc { principal, role, tenant } = typed(fields.into())?;
            Kind::Binding(Binding { principal, role_id: role, tenant, built_in: false })
        }
        "number_policies" => {
            let doc: NumberPolicyDoc = typed(fields.into())?;
            Kind::NumberPolicy(NumberPolicy {
                country: doc.country,
                r#type: Type::of(choice("type", &doc.r#type)?),
                quarantine_ms: doc.quarantine_ms,
                reservation_ms: doc.reservation_ms,
                etag: String::new(),
            })
        }
        _ => Kind::Requirement(read_requirement(typed(fields.into())?)?),
    };
    Ok(ConfigObject { kind: Some(kind) })
}

fn remove_name(fields: &mut Fields, key: &str, name: &str) -> Result<(), Mistake> {
    match fields.remove(key) {
        Some(given) if given != name => {
            Err(Mistake::new(key, "differs from the table's name: remove it"))
        }
        _ => Ok(()),
    }
}

/// Reads a word of an enum; `None` stands for any.
fn choice<T: ValueEnum>(key: &str, word: &str) -> Result<Option<T>, Mistake> {
    match T::from_str(&word.replace('_', "-"), true) {
        Ok(value) => Ok(Some(value)),
        Err(_) if ["", "any"].contains(&word) => Ok(None),
        Err(_) => {
            let values = T::value_variants().iter().filter_map(T::to_possible_value);
            let words: Vec<_> = values.map(|value| value.get_name().to_owned()).collect();
            Err(Mistake::new(key, format!("must be one of {}", words.join(", "))))
        }
    }
}

fn read_trunk(name: String, mut fields: Fields, secrets: &Secrets<'_>) -> Result<Trunk, Mistake> {
    secrets.fill_trunk(&mut fields)?;
    fields.insert("id".into(), name.into());
    let mut doc: TrunkDoc = typed(fields.into())?;
    let profile = std::mem::take(&mut doc.profile).read();
    let profile = profile.map_err(|why| Mistake::of(why).under("profile"))?;
    Ok(Trunk { profile, ..Trunk::try_from(doc).map_err(Mistake::of)? })
}

fn read_route(name: String, mut fields: Fields) -> Result<Route, Mistake> {
    let has_prefix = fields.contains_key("prefix");
    fields.insert("id".into(), name.into());
    let mut doc: RouteDoc = typed(fields.into())?;
    if !has_prefix {
        return Err(Mistake::new(
            "prefix",
            "is missing: write \"\" for the route to all countries",
        ));
    }
    doc.normalize_prefix();
    let hours = doc.policy.iter().try_for_each(PolicyDoc::check_hours);
    hours.map_err(|why| Mistake::of(why).under("policy"))?;
    Ok(doc.into())
}

fn read_tenant(tenant: String, doc: TenantDoc) -> Result<Tenant, Mistake> {
    let TenantDoc { trunks: trunk_ids, destinations, .. } = doc;
    Ok(Tenant {
        tenant,
        end_user_type: EndUser::of(choice("end_user", &doc.end_user)?),
        max_numbers: doc.max_numbers,
        max_reserved: doc.max_reserved,
        tags: doc.tags.into_iter().map(|(key, value)| Tag { key, value }).collect(),
        grants: Some(TenantGrants { tenant: String::new(), trunk_ids, destinations }),
        ..Tenant::default()
    })
}

fn read_app(app_id: String, fields: Fields, secrets: &Secrets<'_>) -> Result<App, Mistake> {
    let doc: AppDoc = typed(fields.into())?;
    Ok(App {
        app_id,
        tenant: doc.tenant,
        url: doc.url,
        fallback_url: doc.fallback_url,
        status_url: doc.status_url,
        secrets: secrets.read_list(doc.secrets).map_err(|why| why.under("secrets"))?,
        reach: doc.reach,
        sensitive: doc.sensitive,
        wideband: doc.wideband,
        events_url: doc.events_url,
        stay_in_domain: doc.stay_in_domain,
        domain_id: doc.domain,
        ..App::default()
    })
}

fn read_menu(name: String, fields: Fields, secrets: &Secrets<'_>) -> Result<App, Mistake> {
    let (menu, app): (Fields, Fields) =
        fields.into_iter().partition(|(key, _)| nearest(key, MENU_FIELDS).is_some());
    let app = read_app(name, app, secrets)?;
    let menu = proto::control::Menu::from(typed::<MenuFile>(menu.into())?);
    for step in &menu.steps {
        let hours = meshctl_client::hours::check(&step.hours);
        hours.map_err(|why| Mistake::of(why).under(&step.name).under("steps"))?;
    }
    Ok(App { menu: Some(menu), ..app })
}

fn read_cap(cap_id: String, doc: CapDoc) -> Result<Cap, Mistake> {
    let destination = (!doc.to.is_empty()).then(|| crate::destinations::destination(&doc.to));
    Ok(Cap {
        cap_id,
        trunk_id: doc.trunk,
        tenant: doc.tenant,
        destination: destination
            .transpose()
            .map_err(|why| Mistake::new("to", why))?
            .unwrap_or_default(),
        calls: doc.calls,
        setups_per_second: doc.setups_per_second,
        minutes_per_day: doc.minutes_per_day,
        grace_minutes: doc.grace_minutes,
        ..Cap::default()
    })
}

fn read_requirement(doc: RequirementDoc) -> Result<Requirement, Mistake> {
    Ok(Requirement {
        country: doc.country,
        r#type: Type::of(choice("type", &doc.r#type)?),
        end_user_type: EndUser::of(choice("end_user", &doc.end_user)?),
        address: Address::of(choice("address", &doc.address)?.or(Some(Address::None))),
        bundle: doc.bundle,
        emergency_address: doc.emergency_address,
        deadline_ms: doc.deadline_ms,
        note: doc.note,
        etag: String::new(),
    })
}

/// Returns the fields that an object's name stands for: `ID`, `TENANT` or `TENANT/ID`.
fn name_fields(collection: &Collection) -> Vec<String> {
    let tenant = collection.has_tenants().then(|| "tenant".to_owned());
    let id = (!collection.is_singleton()).then(|| format!("{}_id", collection.noun));
    tenant.into_iter().chain(id).collect()
}

fn read_object(collection: &Collection, name: &str, mut fields: Fields) -> Result<Kind, Mistake> {
    let keys = name_fields(collection);
    for (key, part) in keys.iter().zip(name.splitn(keys.len(), '/')) {
        remove_name(&mut fields, key, part)?;
        fields.insert(key.clone(), part.into());
    }
    let object = objects::to_object(collection, fields, None).map_err(Mistake::of)?;
    if collection.name == proto::centre::COLLECTION {
        objects::check_hours(&object.body).map_err(Mistake::of)?;
    }
    Ok(Kind::Object(object))
}

/// An object as it is exported and compared: without secrets and defaults.
pub(super) struct Definition {
    pub(super) table: &'static str,
    /// Empty for one of [`LISTS`].
    pub(super) name: String,
    pub(super) fields: Fields,
}

pub(super) fn write(mut object: ConfigObject) -> Result<Definition> {
    control_core::config::hide_secrets(&mut object);
    let word = |word: &str| if word == "-" { String::new() } else { word.to_owned() };
    let kind = object.kind.context("the mesh has an unknown kind of object: upgrade meshctl")?;
    let (table, name, fields) = match kind {
        Kind::Trunk(trunk) => ("trunks", trunk.trunk_id.clone(), write_trunk(trunk)),
        Kind::Route(route) => ("routes", route.route_id.clone(), write_route(route)),
        Kind::App(app) if app.menu.is_some() => ("menus", app.app_id.clone(), write_app(app)),
        Kind::App(app) => ("apps", app.app_id.clone(), write_app(app)),
        Kind::Tenant(tenant) => {
            let TenantGrants { trunk_ids: trunks, destinations, .. } =
                tenant.grants.unwrap_or_default();
            let Tenant { max_numbers, max_reserved, .. } = tenant;
            let end_user = word(EndUser::word(tenant.end_user_type));
            let tags = meshctl_client::values::tag_map(tenant.tags);
            let doc = TenantDoc { max_numbers, max_reserved, end_user, tags, trunks, destinations };
            ("tenants", tenant.tenant, changed(&doc))
        }
        Kind::Role(Role { role_id, grants, description, .. }) => {
            let grants = grants.iter().map(meshctl_client::roles::describe).collect();
            ("roles", role_id, changed(&RoleDoc { grants, description }))
        }
        Kind::Binding(Binding { principal, role_id: role, tenant, .. }) => {
            ("bindings", String::new(), changed(&BindingDoc { principal, role, tenant }))
        }
        Kind::Cap(cap) => {
            let Cap { trunk_id: trunk, tenant, destination: to, .. } = cap;
            let Cap { calls, setups_per_second, minutes_per_day, grace_minutes, .. } = cap;
            let doc = CapDoc {
                trunk,
                tenant,
                to,
                calls,
                setups_per_second,
                minutes_per_day,
                grace_minutes,
            };
            ("caps", cap.cap_id, changed(&doc))
        }
        Kind::NumberPolicy(NumberPolicy {
            country, r#type, quarantine_ms, reservation_ms, ..
        }) => {
            let r#type = word(Type::word(r#type));
            let doc = NumberPolicyDoc { country, r#type, quarantine_ms, reservation_ms };
            ("number_policies", String::new(), changed(&doc))
        }
        Kind::Requirement(rule) => {
            let doc = RequirementDoc {
                r#type: word(Type::word(rule.r#type)),
                end_user: word(EndUser::word(rule.end_user_type)),
                address: Address::word(rule.address).replace('-', "none"),
                country: rule.country,
                bundle: rule.bundle,
                emergency_address: rule.emergency_address,
                deadline_ms: rule.deadline_ms,
                note: rule.note,
            };
            ("requirements", String::new(), changed(&doc))
        }
        Kind::Object(object) => return write_object(&object),
    };
    Ok(Definition { table, name, fields })
}

fn write_object(object: &proto::control::AnyObject) -> Result<Definition> {
    let key = object.key.clone().unwrap_or_default();
    let (collection, descriptor) = objects::find(&key.collection)?;
    let message = prost_reflect::DynamicMessage::decode(descriptor, object.body.as_slice())?;
    let mut fields = json::from_message(&message, json::Fields::Set);
    name_fields(collection).iter().for_each(|key| drop(fields.remove(key)));
    let name = if collection.is_singleton() { key.tenant } else { object::name(&key) };
    Ok(Definition { table: collection.name, name, fields })
}

/// Returns the fields that differ from those of `default`.
fn without(doc: Value, default: &Value) -> Fields {
    let Value::Object(mut fields) = doc else { return Fields::new() };
    fields.retain(|key, value| default.get(key) != Some(value));
    fields
}

fn changed<T: Serialize + Default>(doc: &T) -> Fields {
    without(json!(doc), &json!(T::default()))
}

fn write_trunk(trunk: Trunk) -> Fields {
    let default = TrunkDoc::from(Trunk { trunk_id: trunk.trunk_id.clone(), ..Trunk::default() });
    let mut fields = without(json!(TrunkDoc::from(trunk)), &json!(default));
    for (_, auth) in fields.iter_mut().filter(|(key, _)| key.ends_with("_auth")) {
        *auth = without(auth.take(), &json!({ "password": "", "realm": "" })).into();
    }
    fields
}

fn write_route(route: Route) -> Fields {
    let RouteDoc { prefix, candidates, policy, .. } = route.into();
    let policy = policy.as_ref().map(changed).unwrap_or_default();
    let doc = json!({ "prefix": prefix, "candidates": candidates, "policy": policy });
    without(doc, &json!({ "policy": {} }))
}

fn write_app(app: App) -> Fields {
    let App { tenant, url, fallback_url, status_url, reach, sensitive, wideband, .. } = app;
    let mut fields = changed(&AppDoc {
        tenant,
        url,
        fallback_url,
        status_url,
        reach,
        sensitive,
        wideband,
        domain: app.domain_id,
        events_url: app.events_url,
        stay_in_domain: app.stay_in_domain,
        secrets: Vec::new(),
    });
    fields.extend(without(json!(app.menu.map(MenuFile::from)), &Value::Null));
    fields
}
