//! Sends the history of a POP to other systems: SIP messages to Homer, and legs as traces of OpenTelemetry.
//!
//! Both read it as an operator does, from tasks of their own. What a slow receiver does not take is
//! dropped and counted, and never sent again.

mod hep;
mod otlp;

use std::net::SocketAddr;

use hyper::Uri;
use tokio::sync::mpsc;

use crate::clock::Clock;
use crate::config::{Config, ConfigError, socket_address};
use crate::signaling::StatusRequest;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    hep: Option<SocketAddr>,
    otlp: Option<Uri>,
}

impl Settings {
    pub(crate) fn read(hep: Option<&str>, otlp: Option<&str>) -> Result<Self, ConfigError> {
        let parse_url = |text: &str| {
            let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
            text.parse().ok().filter(is_http).ok_or_else(|| ConfigError::Value {
                table: "admin",
                key: "otlp",
                problem: format!("is {text:?}, not an HTTP URL"),
                fix: "write the collector's URL, such as \"http://10.0.0.9:4318/v1/traces\"",
            })
        };
        Ok(Self {
            hep: hep.map(|text| socket_address("admin", "hep", text)).transpose()?,
            otlp: otlp.map(parse_url).transpose()?,
        })
    }
}

pub(crate) fn start(config: &Config, signaling: &mpsc::Sender<StatusRequest>, clock: Clock) {
    if let Some(collector) = config.export.hep {
        tokio::spawn(hep::run(collector, config.id.clone(), signaling.clone(), clock));
    }
    if let Some(url) = config.export.otlp.clone() {
        tokio::spawn(otlp::run(url, config.id.clone(), signaling.clone(), clock));
    }
}

fn count(to: &'static str, is_sent: bool, items: u64) {
    let result = if is_sent { "sent" } else { "dropped" };
    metrics::counter!(crate::telemetry::EXPORTED.name, "to" => to, "result" => result)
        .increment(items);
}
