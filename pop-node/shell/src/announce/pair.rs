//! Brings the floating address of an active/standby pair to the host of the active POP.
//!
//! One loop polls the POP, and never waits for a router or a command: each has a task that follows the newest
//! [`Order`]. Unlike a POP's own prefixes, the address stays when the announcer stops, because calls depend on it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use mesh_host::diagnosis::facts::AnnouncerFacts;
use pop_media::bgp::{Announcement, Announcer, PairPoll, Prefix};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::command::AddressCommand;
use super::standing::{Poller, is_refused};
use super::{Group, Router, input_ended, verify, when};
use crate::clock::Clock;

/// Callers hear nothing from the change of roles until the address has moved.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const ROUTER_RETRY: Duration = Duration::from_secs(1);

pub enum Mover {
    Router(Router, Vec<Prefix>),
    /// One for each address.
    Commands(Vec<AddressCommand>),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Order {
    /// `None` leaves the address as it is.
    pub(super) wanted: Option<Announcement>,
    /// Without a quorum, the POP may be active only in its own opinion.
    pub(super) has_quorum: bool,
    /// It grows when the partner returns, whose host may have used the address until then.
    pub(super) partner_epoch: Option<u64>,
}

/// Runs until a signal, or until ExaBGP ends.
pub async fn run(admin: SocketAddr, mover: Mover) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut ended = matches!(mover, Mover::Router(Router::ExaBgp(_), _)).then(input_ended);
    let has_preferences = matches!(mover, Mover::Router(..));
    let clock = Clock::start();
    let orders = watch::Sender::new(Order::default());
    let (mut tasks, reports) = start(mover, &orders, clock);
    let mut poller = Poller::new(admin);
    let mut announcer = Announcer::default();
    let mut tick = interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_last = false;
    // The last poll notices a POP that has stopped just before this process.
    while !is_last {
        is_last = tokio::select! {
            _ = tick.tick() => false,
            _ = terminate.recv() => true,
            _ = interrupt.recv() => true,
            () = when(&mut ended) => return Ok(()),
            Some(failed) = tasks.join_next() => return failed?,
        };
        let mut order = Order { has_quorum: false, ..*orders.borrow() };
        let poll = match poller.poll(Some(&merge(&reports))).await {
            Ok((state, page)) => {
                order.has_quorum = page.quorum;
                order.partner_epoch = page.partner_epoch;
                PairPoll::Answer { state, has_quorum: page.quorum }
            }
            Err(error) if is_refused(&error) => PairPoll::Refused,
            Err(_) => PairPoll::Silent,
        };
        order.wanted = announcer.update_pair(poll, clock.now()).map(|wanted| match wanted {
            Announcement::Leaving if !has_preferences => Announcement::Announced,
            wanted => wanted,
        });
        orders.send_if_modified(|last| std::mem::replace(last, order) != order);
    }
    drop(orders);
    tasks.join_all().await.into_iter().collect()
}

/// The tasks end when `orders` is dropped.
fn start(
    mover: Mover,
    orders: &watch::Sender<Order>,
    clock: Clock,
) -> (JoinSet<Result<()>>, Vec<watch::Receiver<AnnouncerFacts>>) {
    let mut tasks = JoinSet::new();
    let mut reports = Vec::new();
    let mut add_report = || {
        let report = watch::Sender::new(AnnouncerFacts::default());
        reports.push(report.subscribe());
        report
    };
    match mover {
        Mover::Router(router, prefixes) => {
            let group = Group { of: None, prefixes, done: None, again: clock.now() };
            tasks.spawn(configure(router, group, orders.subscribe(), add_report(), clock));
        }
        Mover::Commands(commands) => {
            for command in commands {
                tasks.spawn(command.run(orders.subscribe(), add_report()));
            }
        }
    }
    (tasks, reports)
}

fn merge(reports: &[watch::Receiver<AnnouncerFacts>]) -> AnnouncerFacts {
    AnnouncerFacts {
        has_address: reports.iter().any(|report| report.borrow().has_address),
        error: reports.iter().find_map(|report| report.borrow().error.clone()),
    }
}

async fn configure(
    router: Router,
    mut group: Group,
    mut orders: watch::Receiver<Order>,
    report: watch::Sender<AnnouncerFacts>,
    clock: Clock,
) -> Result<()> {
    let expected = watch::Sender::new(verify::Announcements::new());
    if let Router::Frr { vtysh, .. } = &router {
        tokio::spawn(verify::run(vtysh.clone(), expected.subscribe(), report.clone()));
    }
    let mut last = None;
    loop {
        let wanted = orders.borrow_and_update().wanted;
        if let Some(wanted) = wanted {
            if last.replace(wanted) != Some(wanted) {
                report.send_replace(AnnouncerFacts::default());
                expected.send_replace(group.prefixes.iter().map(|it| (*it, wanted)).collect());
            }
            group.announce(wanted, &router, clock).await?;
        }
        let change = orders.wait_for(|order| order.wanted != wanted);
        if let Ok(Err(_)) = timeout(ROUTER_RETRY, change).await {
            return Ok(());
        }
    }
}
