//! The tenant's objects as the control plane had them at one moment, and the changes that replace one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, bail};
use desk_platform::error::conflict;
use desk_platform::{Desk, Timestamp, now};
use prost::Message as _;
use proto::control::config_object::Kind as Stored;
use proto::control::telephony_client::TelephonyClient;
use proto::control::{
    AnyObject, App, Centre, ConfigChange, ConfigEntry, ConfigObject, EmergencyCoverage,
    GetTelephonyRequest, Menu, ObjectKey, ReadConsistency, ReadOptions, Screening,
};
use proto::{centre, screening};

use super::content::{Content, Kind};
use super::control::{self, Denial};

/// Operators may store more than the 200 menus of 12 KiB that desk can.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The etag of an object that does not exist.
const ABSENT: &str = "0";

pub(super) struct Snapshot {
    pub tenant: String,
    /// When the request began.
    pub read_at: Timestamp,
    pub may_write: bool,
    pub free_numbers: Vec<String>,
    pub emergency: Option<EmergencyCoverage>,
    pub centre: Option<Centre>,
    screening: Option<Screening>,
    pub menus: BTreeMap<String, Menu>,
    /// The recording stores of the menus.
    pub domains: BTreeSet<String>,
    /// The menus of test calls.
    pub drafts: Vec<DraftName>,
    /// By key, and without their objects.
    entries: BTreeMap<String, ConfigEntry>,
}

/// `TENANT-draft-`, and then the owner and the time in eight hexadecimal digits each.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct DraftName {
    pub owner: u32,
    pub created_s: u32,
}

impl DraftName {
    pub(super) fn parse(tenant: &str, name: &str) -> Option<Self> {
        let digits = name.strip_prefix(tenant)?.strip_prefix("-draft-")?;
        let part = |range: Range<usize>| u32::from_str_radix(digits.get(range)?, 16).ok();
        let draft = Self { owner: part(0..8)?, created_s: part(8..16)? };
        (draft.to_name(tenant) == name).then_some(draft)
    }

    pub(super) fn to_name(self, tenant: &str) -> String {
        format!("{tenant}-draft-{:08x}{:08x}", self.owner, self.created_s)
    }
}

impl Snapshot {
    pub(super) async fn fetch(desk: &Desk) -> Result<Self> {
        Self::fetch_with(desk, ReadConsistency::Linearizable, 0).await
    }

    pub(super) async fn fetch_with(
        desk: &Desk,
        consistency: ReadConsistency,
        free_numbers: u32,
    ) -> Result<Self> {
        let tenant = desk.config.mesh.tenant.clone();
        let read = Some(ReadOptions { consistency: consistency.into(), ..<_>::default() });
        let request = GetTelephonyRequest { tenant: tenant.clone(), free_numbers, read };
        let read_at = now();
        let send = |channel, request| async {
            let client = TelephonyClient::new(channel);
            client.max_decoding_message_size(RESPONSE_BYTES_MAX).get(request).await
        };
        let response = control::call(desk, request, send).await;
        let is_denied = response.as_ref().is_err_and(|it| control::has_reason(it, "MESH_DENIED"));
        desk.state::<Denial>().set(is_denied);
        let response = response?;
        let mut snapshot = Self {
            tenant,
            read_at,
            may_write: response.may_write,
            free_numbers: response.free_numbers,
            emergency: response.emergency,
            centre: None,
            screening: None,
            menus: BTreeMap::new(),
            domains: BTreeSet::new(),
            drafts: Vec::new(),
            entries: BTreeMap::new(),
        };
        response.entries.into_iter().try_for_each(|entry| snapshot.add(entry))?;
        Ok(snapshot)
    }

    fn add(&mut self, mut entry: ConfigEntry) -> Result<()> {
        match entry.object.take().and_then(|object| object.kind) {
            Some(Stored::App(app)) => match DraftName::parse(&self.tenant, &app.app_id) {
                Some(draft) => self.drafts.push(draft),
                None => {
                    self.domains.extend(Some(app.domain_id).filter(|id| !id.is_empty()));
                    self.menus.insert(app.app_id, app.menu.unwrap_or_default());
                }
            },
            Some(Stored::Object(any)) if entry.key == self.key(Kind::Centre, "") => {
                self.centre = Some(Centre::decode(&*any.body)?);
            }
            Some(Stored::Object(any)) if entry.key == self.key(Kind::Screening, "") => {
                let screening = Screening::decode(&*any.body)?;
                self.screening = Some(Screening { tenant: String::new(), ..screening });
            }
            _ => {}
        }
        self.entries.insert(entry.key.clone(), entry);
        Ok(())
    }

    /// Returns the key of the mesh's object that holds this one.
    pub(super) fn key(&self, kind: Kind, name: &str) -> String {
        match kind {
            Kind::Menu => format!("apps/{name}"),
            Kind::Screening => format!("{}/{}", screening::COLLECTION, self.tenant),
            _ => format!("{}/{}", centre::COLLECTION, self.tenant),
        }
    }

    pub(super) fn set_of(&self, kind: Kind, name: &str) -> Option<&str> {
        let entry = self.entries.get(&self.key(kind, name))?;
        Some(entry.set.as_str()).filter(|set| !set.is_empty())
    }

    pub(super) fn get(&self, kind: Kind, name: &str) -> Option<Content> {
        if kind.only_name().is_some_and(|only| only != name) {
            return None;
        }
        Some(match kind {
            Kind::Queue => Content::Queue(self.centre.as_ref()?.queues.get(name)?.clone()),
            Kind::Calendar => Content::Calendar(self.centre.as_ref()?.calendars.get(name)?.clone()),
            Kind::Menu => Content::Menu(self.menus.get(name)?.clone()),
            Kind::Screening => Content::Screening(self.screening.clone()),
            Kind::Centre => {
                let Centre { skills, channels, record_outbound, .. } = self.centre.clone()?;
                Content::Centre(Centre { skills, channels, record_outbound, ..Centre::default() })
            }
        })
    }

    /// Returns the kind, name and text of each object.
    pub(super) fn texts(&self) -> Result<Vec<(Kind, &str, String)>> {
        let mut texts = Vec::new();
        for kind in Kind::ALL {
            let names: Vec<&str> = match (kind, &self.centre) {
                (Kind::Queue, Some(it)) => it.queues.keys().map(String::as_str).collect(),
                (Kind::Calendar, Some(it)) => it.calendars.keys().map(String::as_str).collect(),
                (Kind::Menu, _) => self.menus.keys().map(String::as_str).collect(),
                _ => kind.only_name().into_iter().collect(),
            };
            for name in names {
                if let Some(content) = self.get(kind, name) {
                    texts.push((kind, name, content.to_text()?));
                }
            }
        }
        Ok(texts)
    }

    /// Returns the change that stores an object, or deletes it if there is no content.
    pub(super) fn change(
        &self,
        kind: Kind,
        name: &str,
        content: Option<Content>,
    ) -> Result<ConfigChange> {
        let stored = match (kind, content) {
            (_, Some(Content::Menu(menu))) => {
                Some(Stored::App(App { app_id: name.into(), menu: Some(menu), ..App::default() }))
            }
            (_, Some(Content::Screening(Some(rules)))) => {
                let tenant = &self.tenant;
                let body = Screening { tenant: tenant.clone(), ..rules }.encode_to_vec();
                let [collection, tenant, id] =
                    [screening::COLLECTION, tenant, tenant].map(String::from);
                let key = Some(ObjectKey { collection, tenant, id });
                Some(Stored::Object(AnyObject { key, body, etag: String::new() }))
            }
            (Kind::Menu | Kind::Screening, _) => None,
            (_, content) => {
                Some(Stored::Object(centre::to_any(&self.centre_with(kind, name, content)?)))
            }
        };
        let key = self.key(kind, name);
        let etag = self.entries.get(&key).map_or(ABSENT, |entry| &entry.etag).to_owned();
        Ok(ConfigChange { key, etag, object: stored.map(|it| ConfigObject { kind: Some(it) }) })
    }

    fn centre_with(&self, kind: Kind, name: &str, content: Option<Content>) -> Result<Centre> {
        let Some(mut centre) = self.centre.clone() else {
            let fix = "an operator creates it with meshctl centres put";
            bail!(conflict("NO_CENTRE", "the tenant has no contact centre", fix));
        };
        match content {
            Some(Content::Queue(queue)) => drop(centre.queues.insert(name.into(), queue)),
            Some(Content::Calendar(it)) => drop(centre.calendars.insert(name.into(), it)),
            Some(Content::Centre(Centre { skills, channels, record_outbound, .. })) => {
                centre = Centre { skills, channels, record_outbound, ..centre };
            }
            _ if kind == Kind::Queue => drop(centre.queues.remove(name)),
            _ => drop(centre.calendars.remove(name)),
        }
        Ok(centre)
    }
}
