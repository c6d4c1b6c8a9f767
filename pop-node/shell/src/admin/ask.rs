//! Operator queries that arrive through the control plane. They return the same figures as the
//! admin page.
//!
//! They come with the answers to heartbeats, which every control node has: any of them can ask, also without a leader,
//! and operators need not reach the POP.

use std::collections::BTreeMap;

use pop_core::pop::{CallSummary, CallsPage, CallsQuery};
use proto::control::pop_question::About;
use proto::control::{CallsQuestion, PathsQuestion, PopAnswer};
use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::{bans, history, paths, route, takeovers, trunk_test};
use crate::clock::Clock;
use crate::control::OperatorQuery;
use crate::erase::Eraser;
use crate::link::Links;
use crate::signaling::StatusRequest;
use crate::{media, quality};

/// A longer answer is refused: it has to pass as one message.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// A page has at most this many calls; they fit also with the longest names.
const PAGE_MAX: usize = 500;

/// A call takes more than 200 bytes, so an answer with this many is refused as too long anyway.
const UNPAGED_MAX: usize = DOCUMENT_BYTES_MAX / 200;

const QUESTIONS_MAX: usize = 32;

/// Answers what comes until the process ends.
pub fn start(
    links: Links,
    media: media::Handle,
    signaling: mpsc::Sender<StatusRequest>,
    mut eraser: Eraser,
    gatherer: mpsc::Sender<crate::facts::Request>,
    clock: Clock,
) -> mpsc::Sender<OperatorQuery> {
    let (asked, mut questions) = mpsc::channel::<OperatorQuery>(QUESTIONS_MAX);
    tokio::spawn(async move {
        while let Some(OperatorQuery { question, answer }) = questions.recv().await {
            let response = match question.about {
                Some(About::Paths(about)) => {
                    let calls = inspect(&signaling, |pop, _| pop.calls_by_peer()).await;
                    on_paths(&about, &links, &calls.unwrap_or_default(), clock).await
                }
                Some(About::Calls(about)) => on_calls(&about, &signaling, &media, &clock).await,
                Some(About::Phones(about)) => super::phones::list(&about, &signaling).await,
                Some(About::Takeovers(_)) => takeovers::left(&signaling, clock.now()).await,
                Some(About::Capacity(_)) => {
                    inspect(&signaling, |pop, _| pop.load()).await.map(|load| PopAnswer {
                        document: json!(load).to_string(),
                        ..PopAnswer::default()
                    })
                }
                Some(About::AbortTakeover(wanted)) => takeovers::abort(&wanted, &signaling).await,
                Some(About::Bans(about)) => bans::list(&about, &signaling, clock.now()).await,
                Some(About::LiftBan(wanted)) => bans::lift(&wanted, &signaling).await,
                Some(About::Erasure(wanted)) => {
                    history::erase(&wanted, &mut eraser, &signaling).await
                }
                Some(About::TenantErasure(wanted)) => {
                    history::erase_for_tenant(&wanted, &mut eraser, &signaling).await
                }
                Some(About::Trunk(about)) => history::on_trunk(about, &signaling, clock).await,
                Some(About::Sources(_)) => history::on_sources(&signaling, clock).await,
                Some(About::Legs(about)) => {
                    history::on_legs(about, eraser.data_dir(), &signaling, clock).await
                }
                Some(About::Cdrs(about)) => history::on_cdrs(about, eraser.data_dir()).await,
                Some(About::Trace(about)) => history::on_trace(about, &signaling, clock).await,
                Some(About::Facts(about)) => crate::facts::ask(&gatherer, about).await,
                Some(About::Route(request)) => route::explain(request, &signaling).await,
                Some(About::TestCall(wanted)) => trunk_test::run(wanted, &signaling, &clock).await,
                Some(About::Centre(_)) => Err("a POP runs no router: ask an app node".to_owned()),
                None => Err("this POP's version does not support the query; upgrade it".to_owned()),
            };
            let response =
                response.and_then(|response| match response.document.len() > DOCUMENT_BYTES_MAX {
                    true => {
                        Err("the answer is longer than 1 MiB: ask about one peer or call"
                            .to_owned())
                    }
                    false => Ok(response),
                });
            let refused = |refused| PopAnswer { refused, ..PopAnswer::default() };
            // It is fine if nobody waits any more.
            let _ = answer.send(response.unwrap_or_else(refused));
        }
    });
    asked
}

/// Asks the signaling loop.
pub(super) async fn ask<T>(
    signaling: &mpsc::Sender<StatusRequest>,
    question: impl FnOnce(oneshot::Sender<T>) -> StatusRequest,
) -> Result<T, String> {
    let (answer, response) = oneshot::channel();
    let ending = || "the process is ending".to_owned();
    signaling.send(question(answer)).await.map_err(|_| ending())?;
    response.await.map_err(|_| ending())
}

/// Runs a function in the signaling loop.
pub(crate) async fn inspect<T: Send + 'static>(
    signaling: &mpsc::Sender<StatusRequest>,
    read: impl FnOnce(&mut pop_core::pop::Pop, Instant) -> T + Send + 'static,
) -> Result<T, String> {
    let question = |answer: oneshot::Sender<T>| {
        StatusRequest::Inspect(Box::new(move |pop, now| drop(answer.send(read(pop, now)))))
    };
    ask(signaling, question).await
}

async fn on_calls(
    about: &CallsQuestion,
    signaling: &mpsc::Sender<StatusRequest>,
    media: &media::Handle,
    clock: &Clock,
) -> Result<PopAnswer, String> {
    let query = read_calls_query(about)?;
    let is_known_form = query.only.map(|id| id.to_string()).unwrap_or_default() == about.call_id;
    let (page, guard, partner, now) = inspect(signaling, move |pop, now| {
        let page = if is_known_form { pop.list_calls(query) } else { CallsPage::default() };
        let partner = pop.view().pop(pop.id()).map(|own| own.partner.clone());
        (page, pop.guarding(), partner.filter(|id| !id.is_empty()), now)
    })
    .await?;
    let room =
        json!({ "calls": guard.free_calls, "cost": guard.free_cost, "ports": guard.free_ports });
    let next = page.next.map(|id| id.to_string());
    let mut calls = Vec::new();
    for summary in &page.calls {
        let mut call = super::call(summary, now);
        if let Some(fields) = call.as_object_mut().filter(|_| query.only.is_some()) {
            fields.insert("kernel_streams".into(), json!(kernel_streams(summary, media).await));
        }
        calls.push(call);
    }
    let sound = match query.only {
        Some(id) => sound(id, signaling, clock).await?,
        None => Value::Null,
    };
    let document = json!({
        "calls": calls, "sound": sound, "next_page_token": next, "takeover_room": room,
        "partner": partner,
    })
    .to_string();
    Ok(PopAnswer { document, ..PopAnswer::default() })
}

/// Returns how many directions of a call the kernel relays.
async fn kernel_streams(call: &CallSummary, media: &media::Handle) -> Option<u8> {
    let mut streams = 0;
    for leg in call.legs.into_iter().flatten() {
        streams += u8::from(media.is_offloaded(leg).await?);
    }
    Some(streams)
}

fn read_calls_query(about: &CallsQuestion) -> Result<CallsQuery, String> {
    let after = CallId::parse(&about.page_token);
    if after.is_none() && !about.page_token.is_empty() {
        return Err("page_token is not the next_page_token of an earlier response".to_owned());
    }
    let size = match about.page_size as usize {
        0 => UNPAGED_MAX,
        size => size.min(PAGE_MAX),
    };
    Ok(CallsQuery { only: CallId::parse(&about.call_id), after, size })
}

/// Returns how one call sounds, or sounded; null if it is not known here.
async fn sound(
    id: CallId,
    signaling: &mpsc::Sender<StatusRequest>,
    clock: &Clock,
) -> Result<Value, String> {
    let call = ask(signaling, |answer| StatusRequest::Call(id, answer)).await?;
    Ok(call.map_or(Value::Null, |call| quality::call(id, &call, clock)))
}

pub async fn on_paths(
    about: &PathsQuestion,
    links: &Links,
    calls: &BTreeMap<PopId, usize>,
    clock: Clock,
) -> Result<PopAnswer, String> {
    let ending = || "the process is ending".to_owned();
    let now = clock.now();
    if about.seconds_ago > 0 {
        let ago = Duration::from_secs(about.seconds_ago.into());
        let at = Instant::ZERO + (now - Instant::ZERO).saturating_sub(ago);
        let moment = links.past(&about.peer, at).await.ok_or_else(ending)?;
        let moment = moment.ok_or_else(|| {
            format!(
                "there is no path history for {:?} from {} s ago",
                about.peer, about.seconds_ago
            )
        })?;
        let document = paths::moment(&about.peer, &moment, now).to_string();
        let words = paths::describe_moment(&about.peer, &moment, now);
        return Ok(PopAnswer { document, words, ..PopAnswer::default() });
    }
    let mut reports = links.paths().await.ok_or_else(ending)?;
    if !about.peer.is_empty() {
        reports.retain(|report| report.peer.as_str() == about.peer);
        if reports.is_empty() {
            return Err(format!("no path to a POP {:?} was ever up", about.peer));
        }
    }
    let words = match reports.as_slice() {
        [report] if !about.peer.is_empty() => paths::describe_peer(report, now),
        _ => String::new(),
    };
    // All of them go together without their past, so a mesh of 200 POPs fits.
    let mut document = match about.peer.is_empty() {
        true => paths::brief(&reports, now),
        false => paths::page(&reports, now),
    };
    let peers = document.get_mut("peers").and_then(Value::as_array_mut).into_iter().flatten();
    for (peer, report) in peers.filter_map(Value::as_object_mut).zip(&reports) {
        peer.insert("calls".into(), json!(calls.get(&report.peer)));
    }
    Ok(PopAnswer { document: document.to_string(), words, ..PopAnswer::default() })
}
