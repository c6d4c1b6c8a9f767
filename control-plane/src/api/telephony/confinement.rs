//! What a tenant's service may change.
//!
//! Each change must carry the etag of the object that is checked here, so it cannot apply to a later one.

use control_core::command::in_step;
use control_core::config::{self, Key};
use control_core::object::{ABSENT, Object};
use control_core::state::{State, check_config_etag, tenant_of_draft};
use proto::control::config_object::Kind;
use proto::control::{App, Centre, ConfigChange, ConfigEntry, ConfigObject, Domain, Screening};
use proto::violation::Violation;
use tonic::Code;
use url::Url;

use crate::api::Failure;

/// Keeps one tenant from using up the mesh's apps.
const MENUS_MAX: usize = 200;
/// Top-level domains that no public resolver serves.
const PRIVATE_DOMAINS: [&str; 8] =
    ["arpa", "corp", "home", "internal", "lan", "local", "localdomain", "localhost"];

#[derive(Default)]
pub(super) struct TenantObjects {
    pub tenant: String,
    pub entries: Vec<ConfigEntry>,
    /// The centre's app, with its secrets.
    pub template: Option<App>,
    /// The trunks that the tenant was given.
    pub trunks: Vec<String>,
    pub apps_with_tokens: Vec<String>,
    /// The recording store `TENANT-recordings`, if an operator has created it.
    pub domain: Option<String>,
}

/// Returns a tenant's centre, screening and menus, without secrets.
pub(super) fn entries_of(state: &State, tenant: &str) -> Vec<ConfigEntry> {
    let objects = [Centre::key(tenant, tenant), Screening::key(tenant, tenant)].map(Key::Object);
    let menus = state.apps(None).filter(|app| app.tenant == tenant && app.menu.is_some());
    let keys = objects.into_iter().chain(menus.map(|app| Key::App(app.app_id)));
    keys.filter_map(|key| state.config_entry(&key)).collect()
}

pub(super) fn centre_in(entries: &[ConfigEntry]) -> Option<Centre> {
    entries.iter().find_map(|entry| decode(entry.object.as_ref()?))
}

impl TenantObjects {
    pub(super) fn read(state: &State, tenant: &str) -> Self {
        let entries = entries_of(state, tenant);
        let centre = centre_in(&entries);
        let grants = state.tenant(tenant).and_then(|tenant| tenant.grants);
        let tokens = state.app_tokens().filter(|token| token.tenant == tenant);
        let domain = format!("{tenant}-recordings");
        Self {
            domain: state.object(&Domain::key("", &domain)).map(|_| domain),
            tenant: tenant.to_owned(),
            template: centre.and_then(|it| state.app(&it.app)).filter(|app| app.tenant == tenant),
            trunks: grants.unwrap_or_default().trunk_ids,
            apps_with_tokens: tokens.map(|token| token.app_id).collect(),
            entries,
        }
    }

    pub(super) fn check(&self, changes: &[ConfigChange]) -> Result<(), Failure> {
        let mut menus = self.entries.iter().filter_map(|it| app_of(it.object.as_ref()?)).count();
        for change in changes {
            let key = config::key_of_change(change).map_err(Failure::invalid)?;
            self.check_change(&key, change).map_err(|failure| failure.about(&key))?;
            if matches!(key, Key::App(_)) && change.etag == ABSENT {
                menus += 1;
                if menus > MENUS_MAX {
                    let message = format!("the tenant has {MENUS_MAX} menus already: delete one");
                    return Err(Failure::new(Code::ResourceExhausted, "LIMIT", message));
                }
            }
        }
        Ok(())
    }

    /// Gives a menu the settings of the stored app, or those of the centre's app if it is new.
    pub(super) fn complete(&self, change: &mut ConfigChange) {
        let Some(object) = &mut change.object else { return };
        config::normalise(object);
        if let Some(Kind::App(app)) = &mut object.kind {
            let settings = self.settings(&change.key, &change.etag).cloned().unwrap_or_default();
            let App { app_id, menu, .. } = std::mem::take(app);
            *app = App { app_id, menu, url: String::new(), etag: String::new(), ..settings };
            let records = app.menu.iter().flat_map(|menu| &menu.steps).any(|step| step.record);
            if records && app.domain_id.is_empty() {
                let usual = self.template.as_ref().map(|it| &it.domain_id);
                let domain = usual.filter(|id| !id.is_empty()).or(self.domain.as_ref());
                app.domain_id = domain.cloned().unwrap_or_default();
            }
            // Either server might ring somebody, which the test call of a draft must not.
            if tenant_of_draft(&app.app_id).is_some() {
                app.fallback_url.clear();
                app.status_url.clear();
            }
        }
    }

    fn settings(&self, key: &str, etag: &str) -> Option<&App> {
        match etag {
            ABSENT => self.template.as_ref(),
            _ => app_of(self.stored(key)?.object.as_ref()?),
        }
    }

    fn stored(&self, key: &str) -> Option<&ConfigEntry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    fn check_change(&self, key: &Key, change: &ConfigChange) -> Result<(), Failure> {
        let tenant = self.tenant.as_str();
        let stored = self.stored(&change.key);
        let is_own = match key {
            Key::App(id) => stored.is_some() || id.starts_with(&format!("{tenant}-")),
            Key::Object(key) => {
                [Centre::key(tenant, tenant), Screening::key(tenant, tenant)].contains(key)
            }
            _ => false,
        };
        if !is_own {
            return Err(Failure::forbidden(format!(
                "it is not the centre, the screening or a menu of {tenant}, whose new menus are \
                 named {tenant}-…"
            )));
        }
        if let Some(ConfigEntry { set, .. }) = stored.filter(|entry| !entry.set.is_empty()) {
            let message = format!("it belongs to set {set}");
            return Err(Failure::new(Code::FailedPrecondition, "IN_SET", message).with("set", set));
        }
        check_config_etag(&change.etag, stored.map(|entry| entry.etag.as_str()))?;
        let old = stored.and_then(|entry| entry.object.as_ref());
        let new = change.object.as_ref();
        match key {
            Key::App(id) => self.check_menu(id, change)?,
            Key::Object(key) if key.collection == Centre::COLLECTION => check_centre(old, new)?,
            _ => self.check_screening(old, new)?,
        }
        new.into_iter().flat_map(urls_of).try_for_each(|url| self.check_url(&url))
    }

    fn check_menu(&self, id: &str, change: &ConfigChange) -> Result<(), Failure> {
        let Some(app) = change.object.as_ref().and_then(app_of) else {
            if self.apps_with_tokens.iter().any(|app| app == id) {
                let message = "it has tokens of the calls API, which an operator must revoke first";
                return Err(Failure::new(Code::FailedPrecondition, "IN_USE", message));
            }
            return Ok(());
        };
        let Some(settings) = self.settings(&change.key, &change.etag) else {
            return Err(Failure::not_found(
                "a new menu copies the settings of the centre's app, and there is none: an \
                 operator sets app with meshctl centres put",
            ));
        };
        let bare = |app: &App| App { app_id: String::new(), menu: None, ..app.clone() };
        let given = bare(app);
        // Stored entries have no secrets, and the template's must not be open to guessing.
        let is_unchanged = change.etag != ABSENT && given == bare(settings);
        if app.menu.is_none() || !(given == App::default() || is_unchanged) {
            return Err(Failure::forbidden(
                "only an operator changes an app's settings: give only app_id and menu",
            ));
        }
        Ok(())
    }

    fn check_screening(
        &self,
        old: Option<&ConfigObject>,
        new: Option<&ConfigObject>,
    ) -> Result<(), Failure> {
        let [old, new] = [old, new].map(|it| it.and_then(decode::<Screening>).unwrap_or_default());
        let is_known = |id: &&String| old.exempt_trunks.contains(id) || self.trunks.contains(id);
        match new.exempt_trunks.iter().find(|id| !is_known(id)) {
            None => Ok(()),
            Some(id) => Err(Failure::invalid_field(
                "exempt_trunks",
                format!("has {id:?}, which the tenant was not given: ask an operator"),
            )),
        }
    }

    /// Nodes may connect to the host and port of every stored URL.
    fn check_url(&self, given: &UrlField) -> Result<(), Failure> {
        let UrlField { step, field, text } = given;
        let events = self.template.as_ref().and_then(|app| Url::parse(&app.events_url).ok());
        let is_allowed = |url: Url| {
            is_public(&url) || events.as_ref().is_some_and(|own| own.origin() == url.origin())
        };
        let stored = self.entries.iter().filter_map(|entry| entry.object.as_ref());
        if Url::parse(text).is_ok_and(is_allowed)
            || stored.flat_map(urls_of).any(|url| url.text == *text)
        {
            return Ok(());
        }
        let what = "must begin with https:// and a public host name: only an operator stores \
             other addresses";
        let violation = Violation::new(field, what).because("PRIVATE_URL");
        Err(Failure::invalid(match step {
            Some(step) => in_step(step, violation),
            None => violation,
        }))
    }
}

/// Refuses a new menu under a name that is reserved for another tenant.
pub(super) fn check_new_names(
    state: &State,
    tenant: &str,
    changes: &[ConfigChange],
) -> Result<(), Failure> {
    for change in changes.iter().filter(|change| change.etag == ABSENT) {
        let key = config::key_of_change(change).map_err(Failure::invalid)?;
        if let Key::App(id) = &key
            && !state.is_app_name_of(tenant, id)
        {
            let what = format!("{id} is reserved for another tenant: choose another name");
            let violation = Violation::new("app_id", what).because("RESERVED");
            return Err(Failure::invalid(violation).about(&key));
        }
    }
    Ok(())
}

struct UrlField {
    /// The step of a menu that has the field.
    step: Option<String>,
    field: String,
    text: String,
}

fn check_centre(old: Option<&ConfigObject>, new: Option<&ConfigObject>) -> Result<(), Failure> {
    let [Some(old), Some(new)] = [old, new].map(|it| it.and_then(decode::<Centre>)) else {
        return Err(Failure::forbidden("only an operator creates or deletes a centre"));
    };
    let fields = [
        ("trunk", old.trunk == new.trunk),
        ("regions", old.regions == new.regions),
        ("app", old.app == new.app),
    ];
    match fields.into_iter().find(|(_, is_same)| !is_same) {
        Some((field, _)) => Err(Failure::forbidden(format!("only an operator changes {field}"))),
        None => Ok(()),
    }
}

/// Nodes also refuse a name that resolves to a private address.
fn is_public(url: &Url) -> bool {
    let top_level = url.domain().and_then(|name| name.trim_end_matches('.').rsplit_once('.'));
    url.scheme() == "https" && top_level.is_some_and(|(_, top)| !PRIVATE_DOMAINS.contains(&top))
}

/// Returns the URLs of a menu, a centre or a screening, each after its field. Local files are left out.
fn urls_of(object: &ConfigObject) -> Vec<UrlField> {
    let mut urls = Vec::new();
    let mut add = |step: Option<&str>, field: &str, url: &str| {
        if !url.is_empty() && !url.starts_with("file:") {
            urls.push(UrlField {
                step: step.map(str::to_owned),
                field: field.into(),
                text: url.into(),
            });
        }
    };
    if let Some(menu) = app_of(object).and_then(|app| app.menu.as_ref()) {
        add(None, "lookup", &menu.lookup);
        for step in &menu.steps {
            let name = Some(step.name.as_str());
            add(name, "voicemail", &step.voicemail);
            add(name, "redirect", &step.redirect);
            add(name, "callback", &step.callback);
            for prompt in &step.prompts {
                add(name, &format!("play.{}", prompt.language), &prompt.play);
            }
        }
    }
    for (name, queue) in decode::<Centre>(object).unwrap_or_default().queues {
        add(None, &format!("queues.{name}.hold_music"), &queue.hold_music);
    }
    let screening = decode::<Screening>(object).unwrap_or_default();
    add(None, "redress_url", &screening.redress_url);
    add(None, "challenge.play", &screening.challenge.unwrap_or_default().play);
    urls
}

fn app_of(object: &ConfigObject) -> Option<&App> {
    if let Some(Kind::App(app)) = &object.kind { Some(app) } else { None }
}

fn decode<T: Object>(object: &ConfigObject) -> Option<T> {
    let Some(Kind::Object(any)) = &object.kind else { return None };
    let is_kind = any.key.as_ref()?.collection == T::COLLECTION;
    is_kind.then(|| T::decode(any.body.as_slice()).ok())?
}
