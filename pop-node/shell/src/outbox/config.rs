//! `[[outbox]]` of the configuration.

use std::path::{Path, PathBuf};

use hyper::Uri;
use serde::Deserialize;

use super::sink::Target;
use super::webhook::CONTENT_TYPES;
use super::{CALL_ENDED, KINDS};
use crate::config::ConfigError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OutboxFile {
    /// The queue's name in `data_dir/outbox`, and the `outbox` label of its metrics.
    name: String,
    /// The [destination](/manual/cdrs/#destinations).
    url: String,
    /// A webhook's signing secrets, or the credentials for NATS. The POP does not start unless the `voxmesh`
    /// user can read it.
    secret_file: Option<PathBuf>,
    /// NATS only. The prefix of the subjects. Default: `voxmesh`.
    subject: Option<String>,
    /// Webhooks only. Set `application/cloudevents+json` for a receiver that uses a CloudEvents SDK. The body
    /// is the same. Default: `application/json`.
    content_type: Option<String>,
    /// Any of [`call.billed`](/manual/cdrs/#billing) (one merged CDR for each call),
    /// `call.ended` (each POP's CDRs), `call.egress_ended` (`egress` CDRs),
    /// [`fraud.alarm`](/manual/fraud/), [app events](/manual/events/#app-events) and
    /// [ticket events](/manual/events/#ticket-events). Default: `["call.ended"]`.
    events: Option<Vec<String>>,
    /// The size of the queue. Its files use up to 3 MiB more. Default: 1024.
    max_megabytes: Option<u32>,
}

#[derive(Debug, Clone)]
pub struct Settings {
    pub(super) name: String,
    pub(super) target: Target,
    pub(super) events: Vec<String>,
    pub(super) max_bytes: u64,
}

impl Settings {
    /// Tells whether it takes any event of a node that runs programs.
    pub fn wants_programs(&self) -> bool {
        self.events.iter().any(|kind| !kind.starts_with("call."))
    }

    pub(super) fn wants(&self, kind: &str) -> bool {
        self.events.iter().any(|wanted| wanted == kind)
    }
}

/// Returns each table of the POP `pop`, or its mistake.
pub(crate) fn settings(
    all: &[OutboxFile],
    pop: &str,
) -> impl Iterator<Item = Result<Settings, ConfigError>> {
    all.iter().map(move |file| {
        if !is_word(&file.name) {
            return Err(file.mistake(
                "name",
                "is not usable as a directory name",
                "use letters, digits and hyphens",
            ));
        }
        if all.iter().filter(|other| other.name == file.name).count() > 1 {
            return Err(file.mistake("name", "is used twice", "give each outbox its own"));
        }
        let events = file.events.clone().unwrap_or_else(|| vec![CALL_ENDED.to_owned()]);
        if events.is_empty() || events.iter().any(|kind| !KINDS.contains(&kind.as_str())) {
            let problem = format!("is not a choice of {}", KINDS.join(", "));
            return Err(file.mistake(
                "events",
                &problem,
                "leave it out to get the billable records",
            ));
        }
        let max_bytes = u64::from(file.max_megabytes.unwrap_or(1_024)) << 20;
        if max_bytes == 0 {
            return Err(file.mistake(
                "max_megabytes",
                "is 0",
                "give the disk space for queued events",
            ));
        }
        Ok(Settings { name: file.name.clone(), target: file.target(pop)?, events, max_bytes })
    })
}

impl OutboxFile {
    fn mistake(&self, key: &'static str, problem: &str, fix: &'static str) -> ConfigError {
        ConfigError::Value {
            table: "[outbox]",
            key,
            problem: format!("of {:?} {problem}", self.name),
            fix,
        }
    }

    fn content_type(&self) -> Result<&'static str, ConfigError> {
        let is_wanted = |known: &&str| self.content_type.as_deref().is_none_or(|is| is == *known);
        CONTENT_TYPES.into_iter().find(is_wanted).ok_or_else(|| {
            let fix = "write application/json or application/cloudevents+json";
            self.mistake("content_type", "is not supported", fix)
        })
    }

    fn target(&self, pop: &str) -> Result<Target, ConfigError> {
        let fix =
            "write https://HOST/PATH, nats://HOST:PORT (tls:// with TLS) or s3://BUCKET/PREFIX";
        let unknown = || self.mistake("url", "is not a valid destination", fix);
        let url: Uri = self.url.parse().map_err(|_| unknown())?;
        let host = url.host().filter(|host| !host.is_empty()).ok_or_else(unknown)?;
        let authority = url.authority().map_or("", |authority| authority.as_str());
        if authority.contains('@') {
            return Err(self.mistake("url", "holds credentials", "use secret_file"));
        }
        if authority != host && url.port_u16().is_none() {
            return Err(unknown());
        }
        match (url.scheme_str().unwrap_or_default(), self.secret_file.clone()) {
            ("nats" | "tls" | "s3", _) if self.content_type.is_some() => {
                Err(self.mistake("content_type", "is for webhooks only", "remove it"))
            }
            ("nats" | "tls", secret_file) => {
                let subject = self.subject.clone().unwrap_or_else(|| "voxmesh".to_owned());
                if !subject.split('.').all(is_word) {
                    return Err(self.mistake(
                        "subject",
                        "is not a valid NATS subject",
                        "join words by dots, without wildcards",
                    ));
                }
                Ok(Target::Nats { url: self.url.clone(), subject, secret_file })
            }
            _ if self.subject.is_some() => {
                Err(self.mistake("subject", "is for NATS only", "remove it"))
            }
            ("http" | "https", Some(secret_file)) => {
                let content_type = self.content_type()?;
                Ok(Target::Webhook { url: url.clone(), secret_file, content_type })
            }
            ("http" | "https", None) => {
                let fix = "name a file made by: echo whsec_$(openssl rand -base64 32)";
                Err(self.mistake("secret_file", "is missing", fix))
            }
            ("s3", None) => Ok(Target::Bucket {
                bucket: host.to_owned(),
                prefix: format!("{}/{pop}", url.path()),
            }),
            ("s3", Some(_)) => {
                let fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead";
                Err(self.mistake("secret_file", "is not for buckets", fix))
            }
            _ => Err(unknown()),
        }
    }
}

fn is_word(text: &str) -> bool {
    (1..64).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
}

pub(super) fn read_secret(path: &Path) -> anyhow::Result<String> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => anyhow::bail!(
            "secret_file {} cannot be read: {error}; give it to the user that runs pop-node",
            path.display()
        ),
    }
}
