//! An agent whose page is connected to a standby.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::json;

use super::site::{Site, measured};
use super::writer::{MESSAGES, customer, find_conversations, message, text_of};

const ROUNDS: usize = 40;
const READ_LIMIT: Duration = Duration::from_millis(300);
const WRITE_LIMIT: Duration = Duration::from_millis(600);

pub(super) fn a_standby_answers_quickly(site: &mut Site) -> Result<()> {
    let standby = [site.status()?.server("standby")?];
    let mut agent = site.log_in()?.at(&standby);
    let mut chat = customer(&site.api, "latency").at(&standby);
    chat.post(MESSAGES, &message("latency"))?;
    let path = find_conversations(&mut site.api, "latency")?.pop().context("no conversation")?;
    let conversation = agent.get(&path)?["conversation"].take();
    let contact = format!("/v1/contacts/{}", text_of(&conversation, "contact_id"));
    let mut times = BTreeMap::<_, Vec<Duration>>::new();
    for round in 0..ROUNDS {
        let text = format!("latency-{round}");
        let began = Instant::now();
        chat.post(MESSAGES, &message(&text))?;
        times.entry(("a customer's message", WRITE_LIMIT)).or_default().push(began.elapsed());
        let reply = json!({ "draft_id": text, "text": "It leaves today." }).to_string();
        for (what, limit, line, body) in [
            ("opening a conversation", READ_LIMIT, format!("GET {path}"), ""),
            ("reading its draft", READ_LIMIT, format!("GET {path}/draft"), ""),
            ("reading its contact", READ_LIMIT, format!("GET {contact}"), ""),
            ("reading its timeline", READ_LIMIT, format!("GET {contact}/timeline"), ""),
            ("sending a reply", WRITE_LIMIT, format!("POST {path}/messages"), &reply),
        ] {
            let began = Instant::now();
            agent.send(&line, body.as_bytes())?;
            times.entry((what, limit)).or_default().push(began.elapsed());
        }
    }
    // All figures are printed before one of them fails.
    let outcomes = Vec::from_iter(times.into_iter().map(|((what, limit), mut times)| {
        times.sort();
        measured(&format!("{what} through a standby, p95"), times[ROUNDS * 95 / 100 - 1], limit)
    }));
    outcomes.into_iter().collect()
}
