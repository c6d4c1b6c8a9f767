//! `/mesh/streams/CALL`: the WebSocket on which the mesh sends a call's audio, and takes the interpreter's.
//!
//! The newest socket of a call holds a lease. When that ends before the call does, `schedule` asks for another.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::http::websocket::WebSocket;
use desk_platform::mesh::stream::{CLOSE_TIMEOUT, Event, read};
use desk_platform::mesh::tokens::user_of;
use desk_platform::store::args;
use desk_platform::{Desk, Timestamp, new_id, now, telemetry};
use desk_records::ids::CallId;
use futures_util::{SinkExt as _, StreamExt as _};
use proto::g711::ulaw_encode;
use serde_json::json;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use super::Transcript;
use super::live::{Call, Transcriber};

const LEASE: Duration = Duration::from_secs(20);
const RENEW_INTERVAL: Duration = Duration::from_secs(8);
/// The mesh answers a ping at each renewal.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The end of the call, which usually closes a stream, is reported within this time.
const RESTART_DELAY: Duration = Duration::from_secs(2);

pub(crate) async fn serve(desk: Arc<Desk>, id: String, mut socket: WebSocket) -> Result<()> {
    let desk = &desk;
    let id = &CallId::from(id);
    let start = loop {
        match read(timeout(SILENCE_TIMEOUT, socket.next()).await?)? {
            Some(Event::Start { start }) => break start,
            Some(_) => {}
            None => return Ok(()),
        }
    };
    ensure!(start.call_sid == format!("CA{id}"), "it is the stream of another call");
    let lease = new_id();
    let mut db = desk.store.write().await?;
    let sql = "UPDATE transcript SET stream = $2, stream_at = $3, has_streamed = 1, state = 'open' WHERE id = $1";
    db.run(sql, args![id, &lease, now() + LEASE]).await?;
    let transcript = Transcript::find(&mut db, id).await?.context("desk has not asked for it")?;
    let languages = transcript.languages(desk, &mut db, id).await?;
    db.mark_part_changed(super::PART, id);
    db.commit().await?;
    telemetry::count_stream("started");
    let call = Call {
        desk: desk.clone(),
        id: id.to_owned(),
        languages,
        translation: transcript.translation,
    };
    let mut transcriber = Transcriber::start(call);
    let listened = tokio::select! {
        listened = listen(&mut socket, &mut transcriber, start.start_time.0) => listened,
        () = hold_lease(desk, id, &lease) => Ok(()),
    };
    let _ = timeout(CLOSE_TIMEOUT, socket.close(None)).await;
    drop(socket);
    let mut finished = std::pin::pin!(transcriber.finish());
    tokio::select! {
        () = &mut finished => {}
        () = hold_lease(desk, id, &lease) => finished.await,
    }
    release(desk, id, &lease).await.and(listened)
}

async fn listen(
    socket: &mut WebSocket,
    transcriber: &mut Transcriber,
    origin: Timestamp,
) -> Result<()> {
    let time = |timestamp: &str| {
        timestamp.parse().map(|ms: u32| origin + Duration::from_millis(ms.into()))
    };
    let mut pings = tokio::time::interval(RENEW_INTERVAL);
    let mut deadline = tokio::time::Instant::now() + SILENCE_TIMEOUT;
    loop {
        let reply = tokio::select! {
            message = socket.next() => {
                deadline = tokio::time::Instant::now() + SILENCE_TIMEOUT;
                match read(message)? {
                    Some(Event::Agent { agent }) => {
                        let user = agent.name.map(|subject| user_of(&subject).to_owned());
                        transcriber.set_agent(time(&agent.timestamp)?, user);
                    }
                    Some(Event::Media { media }) => {
                        transcriber.push(media.track == "inbound", time(&media.timestamp)?, &media.frame()?);
                    }
                    Some(_) => {}
                    None => return Ok(()),
                }
                continue;
            }
            sound = transcriber.next_interpretation() => {
                let payload = STANDARD.encode(Vec::from_iter(sound.iter().copied().map(ulaw_encode)));
                json!({ "event": "media", "media": { "payload": payload } }).to_string().into()
            }
            at = pings.tick() => {
                ensure!(at < deadline, "the node is silent");
                Message::Ping(Default::default())
            }
        };
        timeout(SILENCE_TIMEOUT, socket.send(reply)).await??;
    }
}

/// Returns when another socket has the call. While the database is down, the stream goes on.
async fn hold_lease(desk: &Desk, id: &CallId, lease: &str) {
    let sql = "UPDATE transcript SET stream_at = $3 WHERE id = $1 AND stream = $2";
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        if matches!(desk.store.run(sql, args![id, lease, now() + LEASE]).await, Ok(0)) {
            return;
        }
    }
}

async fn release(desk: &Desk, id: &CallId, lease: &str) -> Result<()> {
    let mut db = desk.store.write().await?;
    let sql = "UPDATE transcript SET stream = NULL, stream_at = $3 WHERE id = $1 AND stream = $2";
    db.run(sql, args![id, lease, now() + RESTART_DELAY]).await?;
    // It may have been completed while this socket's last utterances were at the engine.
    db.run("UPDATE transcript SET state = 'open' WHERE id = $1", args![id]).await?;
    db.mark_part_changed(super::PART, id);
    super::schedule::wake(desk, &mut db);
    db.commit().await
}
