//! Keeps the router's tickets of one kind equal to those in the database. One instance does this at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use proto::centre::{Command, Message, Put, TEXT_BYTES_MAX, TicketState, TicketUpdate};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use super::socket::{SUBJECT, Socket, TIMEOUT};
use crate::{Desk, Timestamp, new_id, now};

const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Listing a backlog takes at most a tenth of the time, up to the longest pause.
const LIST_PAUSE_FACTOR: u32 = 10;
const LIST_PAUSE_MAX: Duration = Duration::from_secs(2);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Well within the 30 s for which a router keeps the tickets of a closed socket.
const LEASE: Duration = Duration::from_secs(10);
const REPEAT_DELAY: Duration = Duration::from_secs(10);
const TOKEN_INTERVAL: Duration = Duration::from_mins(5);
/// Their replies are read before more are sent.
const PUTS_PER_POLL_MAX: usize = 1_000;
const TRANSIENT_ERRORS: [&str; 3] = ["limit", "unavailable", "token_expired"];

/// Whether a ticket that is still listed is submitted again.
pub enum Next {
    Keep,
    Repeat,
    RepeatLater,
}

#[derive(Debug, Deserialize)]
pub struct Listed {
    pub ticket: String,
    /// The ticket is submitted again whenever this changes.
    #[serde(default)]
    pub revision: String,
}

#[async_trait]
pub trait Tickets {
    const NAME: &str;

    /// Returns the tickets that the router should have, in the order in which to submit them.
    async fn list(desk: &Desk) -> Result<Vec<Listed>>;
    /// Returns whether another instance may have submitted a ticket that this one no longer lists.
    async fn is_open(desk: &Desk, ticket: &str) -> Result<bool>;
    /// Returns the `result` and the `code` for the `remove` of a ticket that is no longer open.
    async fn ending(_: &Desk, _ticket: &str) -> Result<(Option<&'static str>, Option<String>)> {
        Ok((None, None))
    }
    /// Returns the `put` without `ticket` and `admitted`.
    async fn describe(desk: &Desk, ticket: &str) -> Result<Option<Put>>;
    async fn handle_state(desk: &Desk, update: &TicketUpdate) -> Result<Next>;
    async fn handle_refusal(desk: &Desk, ticket: &str, code: &str) -> Result<Next>;
}

/// Reads `ID.NUMBER`, where the number counts the tickets of one call-back or conversation.
pub fn read_ticket(ticket: &str) -> (&str, i64) {
    let (id, number) = ticket.rsplit_once('.').unwrap_or_default();
    (id, number.parse().unwrap_or(-1))
}

/// The tickets that were submitted, with when to do so again and their revision.
type Submitted = BTreeMap<String, (Timestamp, String)>;

pub async fn run<T: Tickets>(desk: Arc<Desk>) {
    let mut lease = Lease { holder: new_id(), renewed_at: Timestamp::EPOCH };
    let mut failures = 0_usize;
    loop {
        let began = now();
        let outcome = serve::<T>(&desk, &mut lease).await;
        let has_lasted = began + LEASE <= now();
        failures = if outcome.is_ok() {
            0
        } else if has_lasted {
            1
        } else {
            failures + 1
        };
        if let Err(error) = outcome
            && failures.is_power_of_two()
        {
            tracing::warn!(tickets = T::NAME, "the connection to the router failed: {error:#}");
        }
        // A new router makes its first offers after a second.
        let pause = match failures {
            0 => POLL_INTERVAL,
            1 | 2 => RECONNECT_PAUSE,
            _ => Duration::from_secs(1),
        };
        tokio::time::sleep(pause).await;
    }
}

struct Lease {
    holder: String,
    renewed_at: Timestamp,
}

/// Returns no tickets if another instance submits them.
async fn list_own<T: Tickets>(desk: &Desk, lease: &mut Lease) -> Result<Vec<Listed>> {
    let tickets = T::list(desk).await?;
    if tickets.is_empty() || now() < lease.renewed_at + LEASE / 4 {
        return Ok(tickets);
    }
    if !desk.store.lease(&format!("{}_lease", T::NAME), &lease.holder, LEASE).await? {
        return Ok(Vec::new());
    }
    lease.renewed_at = now();
    Ok(tickets)
}

/// Runs until there are no tickets any more, or the socket fails.
async fn serve<T: Tickets>(desk: &Desk, lease: &mut Lease) -> Result<()> {
    let mut tickets = list_own::<T>(desk, lease).await?;
    if tickets.is_empty() {
        return Ok(());
    }
    let mut socket = Socket::open_any(desk, SUBJECT).await?;
    let mut submitted = Submitted::new();
    let mut token_at = now();
    let mut silence = Duration::ZERO;
    let mut list_at = Instant::now();
    loop {
        update_router::<T>(desk, &mut socket, &mut submitted, &tickets).await?;
        if tickets.is_empty() {
            return Ok(());
        }
        let poll_at = Instant::now() + POLL_INTERVAL;
        silence += POLL_INTERVAL;
        while let Ok(message) = timeout_at(poll_at, socket.receive()).await {
            silence = Duration::ZERO;
            if let Some(message) = message? {
                handle::<T>(desk, &mut submitted, &mut tickets, &message).await?;
            }
        }
        ensure!(silence < TIMEOUT, "it does not answer");
        if token_at + TOKEN_INTERVAL <= now() {
            token_at = now();
            socket.renew_token(desk).await?;
        }
        if Instant::now() < list_at {
            continue;
        }
        let began = Instant::now();
        // The router keeps its tickets while the database is down.
        if let Ok(current) = list_own::<T>(desk, lease).await {
            tickets = current;
        } else {
            tickets.retain(|ticket| submitted.contains_key(&ticket.ticket));
        }
        list_at = Instant::now() + (began.elapsed() * LIST_PAUSE_FACTOR).min(LIST_PAUSE_MAX);
    }
}

async fn handle<T: Tickets>(
    desk: &Desk,
    submitted: &mut Submitted,
    tickets: &mut Vec<Listed>,
    message: &Message,
) -> Result<()> {
    let ticket = match message {
        Message::Ticket(update) => update.ticket.as_str(),
        Message::Error { id, .. } => id.as_str().unwrap_or_default(),
        _ => return Ok(()),
    };
    let Some((repeat_at, _)) = submitted.get_mut(ticket) else { return Ok(()) };
    let (next, is_over) = match message {
        Message::Ticket(update) => {
            (T::handle_state(desk, update).await?, update.state == TicketState::Ended)
        }
        Message::Error { code, .. } if !TRANSIENT_ERRORS.contains(&code.as_str()) => {
            (T::handle_refusal(desk, ticket, code).await?, true)
        }
        _ => (Next::Repeat, false),
    };
    match next {
        Next::Keep if is_over => {
            submitted.remove(ticket);
            tickets.retain(|other| other.ticket != ticket);
        }
        Next::Keep => {}
        Next::Repeat => *repeat_at = Timestamp::EPOCH,
        Next::RepeatLater => *repeat_at = now() + REPEAT_DELAY,
    }
    Ok(())
}

async fn update_router<T: Tickets>(
    desk: &Desk,
    socket: &mut Socket,
    submitted: &mut Submitted,
    tickets: &[Listed],
) -> Result<()> {
    let is_due = |listed: &&Listed| {
        submitted
            .get(&listed.ticket)
            .is_none_or(|(at, revision)| *at <= now() || *revision != listed.revision)
    };
    // These come before the removals, so that an agent's next conversation takes the capacity that one frees.
    for Listed { ticket, revision } in
        Vec::from_iter(tickets.iter().filter(is_due).take(PUTS_PER_POLL_MAX))
    {
        let Some(put) = T::describe(desk, ticket).await? else { continue };
        let put = Put { ticket: ticket.clone(), admitted: true, ..put };
        socket.send(&Command::Put(put.into())).await?;
        submitted.insert(ticket.clone(), (Timestamp::MAX, revision.clone()));
    }
    let wanted = BTreeSet::from_iter(tickets.iter().map(|listed| &listed.ticket));
    let unwanted = Vec::from_iter(submitted.extract_if(.., |ticket, _| !wanted.contains(ticket)));
    for (ticket, _) in unwanted {
        // `remove` would also end it for an instance that has taken it over.
        if !T::is_open(desk, &ticket).await? {
            let (result, code) = T::ending(desk, &ticket).await?;
            // The router would refuse the whole command for a longer code.
            let code = code.filter(|code| code.len() <= TEXT_BYTES_MAX);
            socket
                .send(&Command::Remove { ticket, result: result.map(str::to_owned), code })
                .await?;
        }
    }
    Ok(())
}
