//! Who is registered at this POP, for operators.

use pop_core::pop::PhonesQuestion;
use proto::control::{self, PopAnswer};
use proto::id::{PopId, TrunkId};
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::ask;
use super::float;
use crate::signaling::{Status, StatusRequest};
use crate::telemetry as t;

pub(super) async fn list(
    about: &control::PhonesQuestion,
    signaling: &mpsc::Sender<StatusRequest>,
) -> Result<PopAnswer, String> {
    let name = |field: &str, text: &str| match text {
        "" => Ok(None),
        _ => TrunkId::new(text).map(Some).map_err(|error| format!("{field} {text:?} {error}")),
    };
    let question = PhonesQuestion {
        only: name("account", &about.account)?,
        after: name("page_token", &about.page_token)?,
    };
    let page = ask(signaling, |answer| StatusRequest::Phones(question, answer)).await?;
    let phones = page.phones.iter().map(|phone| {
        json!({
            "account": phone.account.as_str(),
            "transport": phone.transport.as_param(),
            "address": phone.address.to_string(),
            "contact": phone.contact,
            "agent": phone.agent,
            "expires_in_seconds": phone.expires_in.as_secs(),
            "adopted_from": phone.adopted_from.as_ref().map(PopId::as_str),
        })
    });
    let next = page.phones.last().filter(|_| page.has_more).map(|phone| phone.account.as_str());
    let document =
        json!({ "phones": phones.collect::<Vec<_>>(), "next_page_token": next }).to_string();
    Ok(PopAnswer { document, ..PopAnswer::default() })
}

pub(super) fn metrics(status: &Status) {
    t::PHONES_REGISTERED.set(float(status.phones as u64));
    t::PHONE_REGISTRATIONS.total(status.counters.phone_registrations);
    t::PHONES_ADOPTED.total(status.counters.phones_adopted);
    t::PHONE_MESSAGES_LOST.total(status.counters.phone_messages_lost);
}
