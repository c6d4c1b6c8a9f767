//! The findings of the engines that no feature checks in its own way, and warnings about their settings.

use std::time::Duration;

use anyhow::anyhow;
use proto::sound::model::Task;

use super::download::DEFAULT_MODEL;
use super::{api, encoder, installation, stored, synthesis, translation};
use crate::health::{Check, Level, check};
use crate::{App, Desk};

const POLL_INTERVAL: Duration = Duration::from_secs(3);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    app.document(stored::DOCUMENT, 2, stored::check);
    app.periodic("engines", POLL_INTERVAL, |desk| Box::pin(stored::follow(desk)));
    app.periodic("model download", POLL_INTERVAL, |desk| {
        Box::pin(installation::install(desk, &DEFAULT_MODEL))
    });
    app.checks(checks);
    app.task(|desk| {
        for (_, warning) in warnings(&desk) {
            tracing::warn!("{warning}");
        }
        Box::pin(async move { encoder::preload(&desk).await })
    });
}

/// Returns the name of each engine whose model is missing or retired, and a sentence about it.
fn warnings(desk: &Desk) -> Vec<(&'static str, String)> {
    let engines = &desk.config.engines;
    let engines = [
        ("transcription", Task::Transcription, &engines.transcription),
        ("synthesis", Task::Synthesis, &engines.synthesis),
    ];
    let warnings = engines.into_iter().filter_map(|(name, task, engine)| {
        let engine = engine.as_ref()?;
        let warning = if engine.is_socket() {
            let warning = "has no model, so the server chooses one; set model, such as nova-3";
            engine.listen_model().is_none().then(|| warning.to_owned())
        } else {
            task.warning(engine.url.as_ref()?, engine.model.as_deref())
        };
        Some((name, format!("engines.{name} {}", warning?)))
    });
    warnings.collect()
}

fn checks(desk: &Desk) -> Vec<Check<'_>> {
    let engines = &desk.config.engines;
    let mut checks = Vec::new();
    if engines.translation.is_some() {
        let fix = "check [engines.translation] in desk.toml; ignore this if it has no Spanish";
        checks.push(check("translation", Level::Warning, fix, translation::probe(desk)));
    }
    if engines.stored().translation.is_some() {
        let fix = "check the engine in Settings, Features; ignore this if it has no Spanish";
        checks.push(check("translation", Level::Warning, fix, translation::probe(desk)));
    }
    if engines.stored().model_request.is_some() {
        let fix = "wait, and keep desk serve running. Until then, search compares words";
        checks.push(check("model download", Level::Warning, fix, installation::check(desk)));
    }
    if engines.synthesis.is_some() {
        let fix = "check [engines.synthesis] in desk.toml";
        checks.push(check("synthesis", Level::Warning, fix, synthesis::probe(desk)));
    }
    for (name, warning) in warnings(desk) {
        let subject = format!("{name} model");
        let fix = "change it in desk.toml, and restart desk";
        checks.push(check(&subject, Level::Warning, fix, async { Err(anyhow!(warning)) }));
    }
    checks
}
