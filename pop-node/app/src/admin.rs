//! What operators see of a node that runs programs: `/metrics`, `/healthz` and `/status`, and the answers
//! to questions that come through the control plane.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use metrics_exporter_prometheus::PrometheusHandle;
use pop_shell::admin::ask::on_paths;
use pop_shell::clock::Clock;
use pop_shell::control::{self, OperatorQuery};
use pop_shell::drops::{Drops, Reason};
use pop_shell::erase::Eraser;
use pop_shell::link::Links;
use pop_shell::telemetry as t;
use proto::control::PopAnswer;
use proto::control::pop_question::About;
use proto::id::PopId;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::driver::{DriverInput, Status};
use super::http::{self, Handler, Request, Response};

/// The loop answers within this, or the node is not healthy.
const ANSWER: Duration = Duration::from_secs(2);
const QUESTIONS_MAX: usize = 32;
/// Samples of a histogram pile up until a scrape or the upkeep counts them.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Page {
    pub(super) id: PopId,
    pub(super) region: String,
    pub(super) clock: Clock,
    pub(super) prometheus: PrometheusHandle,
    pub(super) driver_inputs: mpsc::Sender<DriverInput>,
    pub(super) control: Arc<control::Shared>,
    pub(super) drops: Drops,
}

impl Handler for Page {
    fn answer(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            let (answer, status) = oneshot::channel();
            let _ = self.driver_inputs.try_send(DriverInput::Status(answer));
            match tokio::time::timeout(ANSWER, status).await {
                Ok(Ok(status)) => self.show(request.uri().path(), &status),
                Ok(Err(_)) | Err(_) => plain(503, "the loop of the programs does not answer\n"),
            }
        })
    }
}

fn plain(status: u16, text: &'static str) -> Response {
    http::respond(status, "text/plain", text)
}

impl Page {
    pub(super) fn start(self, listener: std::net::TcpListener) -> std::io::Result<()> {
        let prometheus = self.prometheus.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(UPKEEP_INTERVAL).await;
                prometheus.run_upkeep();
            }
        });
        http::serve(listener, None, Arc::new(self))
    }

    fn show(&self, path: &str, status: &Status) -> Response {
        match path {
            "/metrics" => {
                self.set_metrics(status);
                http::respond(
                    200,
                    "text/plain; version=0.0.4",
                    self.prometheus.render() + &pop_shell::admin::figures::render_usage(),
                )
            }
            "/status" => http::respond(200, "application/json", self.describe(status).to_string()),
            "/healthz" if self.control.is_fenced() => {
                plain(503, "fenced: a newer process has this name\n")
            }
            "/healthz" if status.revision.is_none() => {
                plain(503, "no view yet: no control node answered\n")
            }
            "/healthz" => plain(200, "ok\n"),
            _ => plain(404, "try /metrics, /healthz or /status\n"),
        }
    }

    fn describe(&self, status: &Status) -> Value {
        let programs = status.programs.iter().map(|program| {
            let owner = program.owner.as_ref().map(PopId::as_str);
            json!({ "call_id": program.call.to_string(), "app": program.app, "verb": program.verb, "owner": owner })
        });
        json!({
            "node": self.id.as_str(),
            "region": self.region,
            "pid": std::process::id(),
            "revision": status.revision,
            "links": status.links.iter().map(PopId::as_str).collect::<Vec<_>>(),
            "programs": programs.collect::<Vec<_>>(),
        })
    }

    fn set_metrics(&self, status: &Status) {
        let version = env!("CARGO_PKG_VERSION");
        t::APP_INFO.set_with(
            &[("node", self.id.as_str()), ("region", &self.region), ("version", version)],
            1.0,
        );
        t::UPTIME.set(self.clock.uptime().as_secs_f64());
        t::VIEW_REVISION.set(status.revision.unwrap_or_default() as f64);
        t::VIEW_LIVE.set(self.control.live.load(Ordering::Relaxed).into());
        t::LOG_LOST.total(pop_shell::log::lost());
        let counters = &status.counters;
        t::APP_PROGRAMS.set(status.programs.len() as f64);
        t::APP_STARTED.total(counters.started);
        t::APP_RESUMED.total(counters.resumed);
        t::APP_IGNORED.total(counters.ignored_attributes);
        t::APP_SKIPPED.total(counters.skipped_frames);
        for reason in app_core::job::Reason::ALL {
            let count = counters.faults.get(&reason).copied().unwrap_or_default();
            t::APP_VERB_ERRORS.total_of("reason", reason.label(), count);
        }
        for (reason, count) in &counters.refused {
            t::APP_REFUSED.total_of("reason", *reason, *count);
        }
        for reason in Reason::ALL {
            t::SHELL_DROPPED.total_of("reason", reason.name(), self.drops.get(*reason));
        }
    }
}

pub(super) fn answer_operators(
    links: Links,
    mut eraser: Eraser,
    clock: Clock,
) -> mpsc::Sender<OperatorQuery> {
    let (asked, mut questions) = mpsc::channel(QUESTIONS_MAX);
    tokio::spawn(async move {
        while let Some(OperatorQuery { question, answer }) = questions.recv().await {
            let response = match question.about {
                Some(About::Paths(about)) => on_paths(&about, &links, clock).await,
                Some(About::Erasure(wanted)) => eraser.answer(&wanted),
                _ => Err("this node only runs programs: ask a POP".to_owned()),
            };
            let _ = answer.send(
                response.unwrap_or_else(|refused| PopAnswer { refused, ..PopAnswer::default() }),
            );
        }
    });
    asked
}
