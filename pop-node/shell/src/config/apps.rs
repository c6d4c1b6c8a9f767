//! The `[apps]` table. In the file of a POP it describes the POP's child; a file with `[apps]` and
//! without `[sip]` is that of a node on a host of its own.

use std::net::SocketAddr;
use std::path::PathBuf;

use proto::id::PopId;
use proto::identity::CHILD_SUFFIX;
use serde::Deserialize;

use super::SpeechConfig;
use super::file::{OneOrMore, Overlay};
use super::mesh::{advertise, upstreams};
use super::{CertificateFiles, Config, ConfigError, ConfigErrors, socket_address};

/// Unless the file says otherwise, the ports of a child are so far above those of its POP.
const CHILD_PORT_OFFSET: u16 = 100;
const CENTRE_SOCKETS_DEFAULT: u32 = 4_096;
const CENTRE_SOCKETS_MAX: u32 = 50_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AppsFile {
    listen: Option<OneOrMore>,
    advertise: Option<OneOrMore>,
    admin: Option<String>,
    api: Option<String>,
    api_url: Option<String>,
    centre: Option<String>,
    centre_max_sockets: Option<u32>,
    #[serde(default)]
    certificate: Vec<CertificateFiles>,
    prompts: Option<PathBuf>,
    #[serde(default)]
    speech: SpeechConfig,
    #[serde(default)]
    recording_keys: Vec<PathBuf>,
    callback_key: Option<PathBuf>,
}

#[derive(Debug, Clone, Default)]
pub struct Apps {
    /// The calls API listens here, if anywhere.
    pub api: Option<SocketAddr>,
    /// Programs reach the API at this URL, which has no slash at the end. It is empty without an API.
    pub api_url: String,
    /// The centre socket and the example page listen here, if anywhere.
    pub centre: Option<SocketAddr>,
    pub centre_max_sockets: u32,
    /// With one, the API and the centre socket use TLS.
    pub certificates: Vec<CertificateFiles>,
    /// The directory of `file:` prompts.
    pub prompts: Option<PathBuf>,
    pub speech: SpeechConfig,
    /// Private keys with which the API opens recordings.
    pub recording_keys: Vec<PathBuf>,
    /// The key of saved callbacks and voicemail. Without it, the key is in the data directory.
    pub callback_key: Option<PathBuf>,
    child: Option<Child>,
}

/// The settings that a child process does not share with its POP.
#[derive(Debug, Clone)]
struct Child {
    id: PopId,
    listen: Vec<SocketAddr>,
    advertise: Vec<String>,
    admin: SocketAddr,
    parents_partner: Option<PopId>,
}

impl Apps {
    pub(super) fn parents_partner(&self) -> Option<&PopId> {
        self.child.as_ref()?.parents_partner.as_ref()
    }
}

pub(super) fn is_node_file(text: &str) -> bool {
    let is_it = |file: toml::Table| file.contains_key("apps") && !file.contains_key("sip");
    text.parse().is_ok_and(is_it)
}

fn mistake(key: &'static str, problem: String, fix: &'static str) -> ConfigError {
    ConfigError::Value { table: "apps", key, problem, fix }
}

impl AppsFile {
    pub(super) fn read(self, config: &Config, found: &mut ConfigErrors) -> Apps {
        let given = [
            ("listen", self.listen.is_some()),
            ("advertise", self.advertise.is_some()),
            ("admin", self.admin.is_some()),
        ];
        for (key, _) in given.into_iter().filter(|(_, is_given)| *is_given && !config.is_pop) {
            let fix = "without [sip], [overlay] and [admin] have the node's addresses";
            found.add(mistake(key, "applies only to the child process of a POP".into(), fix));
        }
        let has_child = config.is_pop && !config.overlay_advertise.is_empty();
        let child = has_child.then(|| found.ok(self.child(config))).flatten();
        let api = self.api.as_ref().and_then(|api| found.ok(socket_address("apps", "api", api)));
        let centre = found.ok(self.centre(api)).flatten();
        let centre_max_sockets = self.centre_max_sockets.unwrap_or(CENTRE_SOCKETS_DEFAULT);
        if !(1..=CENTRE_SOCKETS_MAX).contains(&centre_max_sockets) {
            let problem = format!("is {centre_max_sockets}");
            found.add(mistake("centre_max_sockets", problem, "write a number from 1 to 50000"));
        }
        let scheme = if self.certificate.is_empty() { "http" } else { "https" };
        let api_url = self.api_url.or(api.map(|api| format!("{scheme}://{api}")));
        if let Some(url) =
            api_url.as_ref().filter(|url| !url::Url::parse(url).is_ok_and(|url| url.has_host()))
        {
            let fix =
                "write how programs reach the calls API, such as \"https://calls.example.com\"";
            found.add(mistake("api_url", format!("is {url:?}"), fix));
        }
        if let Err(error) = self.speech.check() {
            found.add(mistake(
                "speech",
                format!("cannot be used: {error:#}"),
                "see the example app-node.toml",
            ));
        }
        let data_dir = std::path::absolute(&config.data_dir);
        let key = self.callback_key.as_ref().map(std::path::absolute);
        if let (Ok(data_dir), Some(Ok(key))) = (data_dir, key)
            && key.starts_with(data_dir)
        {
            let fix = "name a file outside it, such as /var/lib/voxmesh/callbacks.key";
            found.add(mistake("callback_key", "is inside [pop] data_dir".into(), fix));
        }
        Apps {
            api,
            api_url: api_url.unwrap_or_default().trim_end_matches('/').to_owned(),
            centre,
            centre_max_sockets,
            certificates: self.certificate,
            prompts: self.prompts,
            speech: self.speech,
            recording_keys: self.recording_keys,
            callback_key: self.callback_key,
            child,
        }
    }

    fn centre(&self, api: Option<SocketAddr>) -> Result<Option<SocketAddr>, ConfigError> {
        let Some(centre) = &self.centre else { return Ok(None) };
        let centre = socket_address("apps", "centre", centre)?;
        if api == Some(centre) {
            let problem = format!("is {centre}, the address of the calls API");
            return Err(mistake("centre", problem, "give it a port of its own"));
        }
        if self.certificate.is_empty() && !centre.ip().is_loopback() {
            let fix = "add an [[apps.certificate]] that browsers trust, or listen on 127.0.0.1";
            return Err(mistake("centre", "would accept tokens without TLS".into(), fix));
        }
        Ok(Some(centre))
    }

    fn child(&self, pop: &Config) -> Result<Child, ConfigError> {
        let id =
            PopId::new(&format!("{}{CHILD_SUFFIX}", pop.id)).map_err(|_| ConfigError::Value {
                table: "pop",
                key: "id",
                problem: "is too long to name a child for [apps]".into(),
                fix: "use at most 57 characters, or run programs on a host of their own",
            })?;
        let above_pop = || pop.overlay_listen.iter().map(|at| raise(&at.to_string())).collect();
        let as_pop = || OneOrMore::More(pop.overlay_advertise.iter().map(|at| raise(at)).collect());
        let overlay = Overlay {
            listen: self.listen.clone().unwrap_or_else(|| OneOrMore::More(above_pop())),
            advertise: self.advertise.clone().or_else(|| self.listen.is_none().then(as_pop)),
        };
        let in_apps = |error| match error {
            ConfigError::Value { key, problem, fix, .. } => mistake(key, problem, fix),
            other => other,
        };
        let listen = upstreams(&overlay).map_err(in_apps)?;
        let admin = self.admin.clone().unwrap_or_else(|| raise(&pop.admin.to_string()));
        let admin = socket_address("apps", "admin", &admin)?;
        let shared =
            listen.iter().find(|at| pop.overlay_listen.contains(at)).map(|at| ("listen", *at));
        if let Some((key, at)) = shared.or((admin == pop.admin).then_some(("admin", admin))) {
            return Err(mistake(
                key,
                format!("has {at}, which is the POP's"),
                "give the child a port of its own",
            ));
        }
        let advertise = advertise(&overlay).map_err(in_apps)?;
        Ok(Child { id, listen, advertise, admin, parents_partner: pop.partner.clone() })
    }
}

/// Returns `host:port` with the port of a child.
fn raise(address: &str) -> String {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    format!("{host}:{}", port.parse::<u32>().unwrap_or_default() + u32::from(CHILD_PORT_OFFSET))
}

impl Config {
    /// Returns the configuration of the node that runs programs by this file, or `None` without `[apps]`.
    pub fn app_node(&self) -> Option<Self> {
        let apps = self.apps.as_ref()?;
        if !self.is_pop {
            return Some(self.clone());
        }
        let Child { id, listen, advertise, admin, .. } = apps.child.clone()?;
        Some(Self {
            id,
            is_pop: false,
            data_dir: self.data_dir.join("apps"),
            overlay_listen: listen,
            overlay_advertise: advertise,
            admin,
            sip: Vec::new(),
            partner: None,
            ..self.clone()
        })
    }

    /// Whether this is the child of a POP.
    pub fn is_child(&self) -> bool {
        !self.is_pop && self.apps.as_ref().is_some_and(|apps| apps.child.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POP: &str = include_str!("../../../../deploy/pop-node.toml");
    const NODE: &str = include_str!("../../../../deploy/app-node.toml");

    fn parse(text: &str) -> Result<Config, ConfigError> {
        Config::parse(text, "file".as_ref())
    }

    #[test]
    fn an_empty_table_is_enough_for_a_child() {
        assert!(parse(POP).unwrap().app_node().is_none());
        let pop = parse(&format!("{POP}\n[apps]")).unwrap();
        let child = pop.app_node().unwrap();
        assert!(child.is_child() && !pop.is_child());
        assert_eq!(child.id.as_str(), "fra1--apps");
        assert_eq!(child.overlay_listen[0].port(), 4533);
        assert!(child.overlay_advertise[0].ends_with(":4533"));
        assert_eq!(child.admin.port(), pop.admin.port() + 100);
    }

    #[test]
    fn the_example_is_a_node_of_its_own() {
        let node = parse(NODE).unwrap();
        assert!(!node.is_pop && !node.is_child());
        assert_eq!(node.app_node().unwrap().id, node.id);
    }

    #[test]
    fn mistakes_name_their_key() {
        let taken = parse(POP).unwrap().admin;
        for (file, expected) in [
            (format!("{POP}\n[apps]\nadmin = '{taken}'"), "[apps] admin has"),
            (format!("{POP}\n[apps]\nlisten = 'x'"), "[apps] listen is"),
            (format!("{POP}\n[apps]\napi = '8480'"), "[apps] api is"),
            (format!("{POP}\n[apps]\napi_url = 'calls:1'"), "[apps] api_url is"),
            (format!("{POP}\n[apps]\ncentre = '8443'"), "[apps] centre is"),
            (format!("{POP}\n[apps]\ncentre = '0.0.0.0:8443'"), "without TLS"),
            (format!("{POP}\n[apps]\napi = '[::1]:80'\ncentre = '[::1]:80'"), "a port of its own"),
            (format!("{POP}\n[apps]\ncentre_max_sockets = 0"), "[apps] centre_max_sockets is 0"),
            (format!("{POP}\n[apps]\ncallback_key = '/var/lib/voxmesh/fra1/k'"), "is inside"),
            (NODE.replace("\n[apps]", "\n[apps]\nadmin = 'x'\n"), "only to the child"),
        ] {
            let error_text = parse(&file).unwrap_err().to_string();
            assert!(error_text.contains(expected), "{error_text}");
        }
    }
}
