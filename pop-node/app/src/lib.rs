//! `pop-node app`: the shell around [`app_core::node::Node`].
//!
//! It joins the mesh with the links and the control client of a POP, and has no SIP and no RTP port.
//! Reading order: [`run`] puts it together, `driver` is the loop, [`jobs`] reaches the apps,
//! [`recording`] the disk, `api` serves the calls API, and `centre` has the routers and their socket.

mod admin;
mod api;
mod centre;
mod centre_reports;
mod driver;
mod erasure;
mod events;
mod http;
pub mod jobs;
mod outcomes;
pub mod recording;
mod speech_regions;
mod stores;
mod writes;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::Result;
use app_core::node::{Node, NodeConfig};
use pop_shell::check::apps as check;
use pop_shell::clock::Clock;
use pop_shell::config::{Apps, Config};
use pop_shell::control;
use pop_shell::drops::Drops;
use pop_shell::erase::Eraser;
use pop_shell::link::Links;
use pop_shell::media::MediaQueues;
use pop_shell::reload;
use pop_shell::run::{
    EVENTS_MAX, control_settings, link_settings, media_config, start_outbox, stop_signal,
};
use pop_shell::sockets;
use pop_shell::telemetry;
use pop_shell::tls::{Credentials, rotation};
use tokio::sync::{mpsc, oneshot, watch};

use self::centre::Centres;
use self::driver::{Driver, DriverInput, Inputs, Outputs};
use self::events::Events;
use self::jobs::{Callbacks, FindApp, JobReport, Jobs};
use self::recording::Spool;
use self::speech_regions::SpeechRegions;
use self::stores::Stores;

/// Runs the node of [`Config::app_node`] until SIGTERM or SIGINT.
pub async fn run(config: Config, file: PathBuf) -> Result<()> {
    let (driver, control) = start(&config, file)?;
    let _running = pop_shell::facts::RunMarker::set(&config.data_dir);
    tracing::info!(node = %config.id, admin = %config.admin, "running programs");
    let outputs = driver.run().await;
    // The links close first, so that the owners set their programs up elsewhere.
    outputs.links.shutdown().await;
    tokio::join!(
        outputs.jobs.stop(),
        outputs.spool.stop(),
        outputs.events.flush(),
        control.shutdown()
    );
    tracing::info!(node = %config.id, "stopped running programs");
    Ok(())
}

fn start(config: &Config, file: PathBuf) -> Result<(Driver, control::Client)> {
    let clock = Clock::start();
    let apps = config.apps.clone().unwrap_or_default();
    let credentials = Credentials::load(config, SystemTime::now())?;
    // The ports come first: while a process before this one holds them, its files are not touched.
    let overlay = config.overlay_listen.iter().copied().map(sockets::overlay);
    let overlay = overlay.collect::<Result<Vec<_>, _>>()?;
    let admin_listener = sockets::admin(config.admin)?;
    pop_shell::check::data_dir(config)?;
    // Only Dial reads numbers, and callers may be waiting for this process.
    drop(tokio::task::spawn_blocking(proto::e164::E164::warm_up));
    let prometheus = telemetry::install()?;
    let drops = Drops::default();
    let mut own = config.clone();
    own.outbox.retain(pop_shell::outbox::Settings::wants_programs);
    let outbox = start_outbox(&own)?;
    let node = make_node(config, &apps, &credentials, clock);

    let tls = apps.api.or(apps.centre).map(|_| http::accept_tls(&apps)).transpose()?.flatten();
    let seed = u64::from_ne_bytes(credentials.random());
    let (centres, routers) = Centres::start(&apps, tls.clone(), node.view(), clock, seed)?;
    let (media, handle) = MediaQueues::new(drops.clone());
    let (peers, peers_in) = watch::channel(Vec::new());
    let (settings, link) = link_settings(config, &handle, &drops, clock);
    let links = Links::start(credentials.clone(), overlay, settings, peers_in)?;

    let settings = node_control_settings(config, &links);
    let (control_events, control_in) = mpsc::channel(EVENTS_MAX);
    let (driver_inputs, driver_inputs_in) = mpsc::channel(EVENTS_MAX);
    let key = apps.callback_key.as_deref();
    let callbacks = Callbacks::open(&config.data_dir, key, find_app(driver_inputs.clone()))?;
    let taken_over = outbox.start_copies(config.id.clone(), config.residency, links.clone());
    let callbacks = callbacks.with_copies(outbox.copies().clone(), taken_over);
    let eraser = Eraser::new(&config.data_dir, &outbox).with(callbacks.store());
    let speech = SpeechRegions::new(apps.speech.clone(), config.region.clone());
    let (desks, statuses) = pop_shell::facts::Desks::start(config.region.clone());
    let live = centre_reports::CentreReports::new(&routers, &apps, speech.subscribe(), statuses);
    let queries = admin::answer_operators(links.clone(), eraser, clock, live);
    let view = node.view().clone();
    let control =
        control::Client::start(settings, &credentials, view, control_events, queries, peers)?;
    let shared = control.shared.clone();
    reload::start(file, shared.clone())?;

    api::start(&apps, tls, credentials.clone(), driver_inputs.clone())?;
    tokio::spawn(rotation::run(own, credentials, links.clone(), shared.clone()));
    let page = admin::Page {
        id: config.id.clone(),
        region: config.region.clone(),
        routers,
        clock,
        prometheus,
        driver_inputs: driver_inputs.clone(),
        control: shared.clone(),
        drops: drops.clone(),
    };
    page.start(admin_listener)?;

    let (jobs, reports, stores) = start_jobs(config, apps, callbacks, driver_inputs)?;
    let stop = stop_signal(0, None)?;
    let unseen = links.unseen();
    let inputs = Inputs {
        stop,
        control: control_in,
        link,
        unseen,
        reports,
        driver_inputs: driver_inputs_in,
    };
    let spool = Spool::start(config.data_dir.join("recordings"), config.id.clone())?;
    let events = Events::start(outbox, drops.clone())?;
    let outputs =
        Outputs { links, jobs, spool, stores, events, control: shared, drops, speech, desks };
    Ok((Driver::new(node, clock, media, centres, inputs, outputs), control))
}

fn node_control_settings(config: &Config, links: &Links) -> control::Settings {
    let mut settings = control_settings(config, links);
    settings.pop.runs_apps = true;
    // An application node reports no POP as unreachable.
    settings.unseen = watch::channel(BTreeSet::new()).1;
    settings.outages_ms = None;
    settings
}

fn start_jobs(
    config: &Config,
    apps: Apps,
    callbacks: Callbacks,
    driver_inputs: mpsc::Sender<DriverInput>,
) -> Result<(Jobs, mpsc::Receiver<JobReport>, Stores)> {
    let recordings = jobs::Recordings::new(check::read_keys(&apps)?);
    let stores = Stores::new(recordings.clone(), driver_inputs);
    let cache = config.data_dir.join("speech");
    let (jobs, reports) = Jobs::new(
        jobs::Settings {
            speech: apps.speech,
            recordings,
            prompts: apps.prompts,
            cache,
            menu_files: config.data_dir.join("menu-files"),
            stream_bytes_max: jobs::STREAM_BYTES_MAX,
        },
        callbacks,
    );
    Ok((jobs, reports, stores))
}

fn find_app(driver: mpsc::Sender<DriverInput>) -> FindApp {
    Box::new(move |app| {
        let driver = driver.clone();
        Box::pin(async move {
            let (answer, access) = oneshot::channel();
            driver.send(DriverInput::FindApp(app, answer)).await.ok()?;
            access.await.ok()?
        })
    })
}

/// Makes the node with the view as it was last seen, so that it serves without a control plane.
fn make_node(config: &Config, apps: &Apps, credentials: &Credentials, clock: Clock) -> Node {
    let settings = NodeConfig {
        id: config.id.clone(),
        max_calls: config.max_calls as usize,
        api_url: apps.api_url.clone(),
        media: media_config(config, credentials),
    };
    let view = control::ViewFile::new(&config.data_dir).load();
    let mut node = Node::new(settings, clock.now());
    node.set_epoch(proto::id::Epoch(view.app_node(&config.id).map_or(0, |own| own.epoch)));
    *node.view_mut() = view;
    node
}
