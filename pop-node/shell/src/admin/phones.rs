//! Who is registered at this POP, for operators.

use std::collections::BTreeMap;

use pop_core::pop::PhonesQuestion;
use proto::control::{self, PopAnswer};
use proto::id::{PopId, TrunkId};
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::{ask, inspect};
use super::float;
use crate::facts::describe_login;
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
    let token = about.page_token.as_str();
    let (after_user, after) = token.split_once('@').unwrap_or(("", token));
    let question = PhonesQuestion {
        only: name("account", &about.account)?,
        after: name("page_token", after)?,
        after_user: after_user.to_owned(),
    };
    let only = question.only.clone();
    let is_first_page = question.after.is_none();
    let failed_logins: BTreeMap<_, _> = inspect(signaling, move |pop, now| {
        pop.failed_logins()
            .filter(|login| is_first_page && only.as_ref().is_none_or(|only| only == login.account))
            .map(|login| (login.account.to_string(), describe_login(&login, now)))
            .collect()
    })
    .await?;
    let page = ask(signaling, |answer| StatusRequest::Phones(question, answer)).await?;
    let phones = page.phones.iter().map(|phone| {
        json!({
            "account": phone.account.as_str(),
            "user": phone.user,
            "transport": phone.transport.as_param(),
            "address": phone.address.to_string(),
            "contact": phone.contact,
            "agent": phone.agent,
            "expires_in_seconds": phone.expires_in.as_secs(),
            "adopted_from": phone.adopted_from.as_ref().map(PopId::as_str),
        })
    });
    let next = page.phones.last().filter(|_| page.has_more).map(|phone| match &phone.user {
        Some(user) => format!("{user}@{}", phone.account),
        None => phone.account.to_string(),
    });
    let phones: Vec<_> = phones.collect();
    let document =
        json!({ "phones": phones, "failed_logins": failed_logins, "next_page_token": next });
    Ok(PopAnswer { document: document.to_string(), ..PopAnswer::default() })
}

pub(super) fn metrics(status: &Status) {
    t::PHONES_REGISTERED.set(float(status.phones as u64));
    t::PHONE_REGISTRATIONS.total(status.counters.phone_registrations);
    t::PHONES_ADOPTED.total(status.counters.phones_adopted);
    t::PHONE_MESSAGES_LOST.total(status.counters.phone_messages_lost);
}
