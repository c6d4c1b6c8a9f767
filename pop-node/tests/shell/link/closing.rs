//! Streams that are closed right after their last message, and a receiver that is behind.

use std::collections::BTreeSet;
use std::time::Duration;

use pop_core::pop::StreamEvent;
use pop_shell::drops::Reason;
use pop_shell::link::Event;
use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::{CallMessage, StreamHello};
use quinn::{Connection, RecvStream, SendStream, VarInt};

use super::{Pop, local, message, next_call, pair};
use crate::common::Authority;

/// More than the queue of events holds, at four events a stream.
const BEHIND: u32 = 200;

/// Opens a stream, writes one message and closes it.
fn send_once(from: &Pop, to: &Pop, number: u32) {
    assert!(from.links.open(local(&to.id, number.into())).send(message(number)));
}

/// Reads until `streams` streams have closed, each after its own message.
async fn expect_all(pop: &mut Pop, streams: u32) {
    let mut outboxes = Vec::new();
    let mut received = BTreeSet::new();
    let mut closed = 0;
    while closed < streams {
        match pop.event().await {
            Event::Accepted { outbox, .. } => outboxes.push(outbox),
            Event::Call { event: StreamEvent::Opened, .. } => {}
            Event::Call { event: StreamEvent::Message(message), .. } => {
                let Some(Kind::Progress(progress)) = message.kind else { panic!("{message:?}") };
                assert!(received.insert(progress.status), "{progress:?} came twice");
            }
            Event::Call { event: StreamEvent::Closed, .. } => closed += 1,
            Event::Down { .. } | Event::Up { .. } => {}
            event => panic!("{event:?} after {} of {streams} messages", received.len()),
        }
    }
    assert_eq!(received, (0..streams).collect());
}

async fn open_raw(connection: &Connection, number: u32) -> (SendStream, RecvStream) {
    let hello =
        StreamHello { session: vec![7; 16], number: number.into(), attempt: 1, ..<_>::default() };
    let hello = CallMessage { kind: Some(Kind::Hello(hello)) };
    let (mut send, receive) = connection.open_bi().await.unwrap();
    send.write_all(&hello.encode_length_delimited_to_vec()).await.unwrap();
    (send, receive)
}

/// Ends streams without waiting for more than QUIC's acknowledgement of their last message.
async fn close_raw(mut streams: Vec<(SendStream, RecvStream)>) {
    for (number, (send, receive)) in (0..).zip(&mut streams) {
        // Stopping first makes sure that the receiver knows of it when the message is acknowledged.
        receive.stop(VarInt::from_u32(1)).unwrap();
        send.write_all(&message(number).encode_length_delimited_to_vec()).await.unwrap();
        send.finish().unwrap();
    }
    for (send, _) in &streams {
        send.stopped().await.unwrap();
    }
}

async fn send_raw(connection: &Connection) {
    let mut streams = Vec::new();
    for number in 0..BEHIND {
        streams.push(open_raw(connection, number).await);
    }
    close_raw(streams).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_is_behind_reads_what_arrived_before_the_connection_ended() {
    let mesh = Authority::new("demo");
    let (fra, mut sin, connection) = pair(&mesh).await;
    send_raw(&connection).await;
    fra.links.shutdown().await;
    expect_all(&mut sin, BEHIND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_message_is_read_although_a_message_that_crosses_it_cannot_be_written() {
    let mesh = Authority::new("demo");
    let (_fra, mut sin, connection) = pair(&mesh).await;
    let (mut send, mut receive) = open_raw(&connection, 0).await;
    let Event::Accepted { stream, outbox } = sin.event().await else { panic!() };
    assert_eq!(sin.call().await, (stream.clone(), StreamEvent::Opened));
    // More than flow control lets through, so the receiver is still writing when it is stopped.
    let reject = proto::call::CallReject { reason: "x".repeat(60_000), ..<_>::default() };
    for _ in 0..10 {
        assert!(outbox.send(CallMessage { kind: Some(Kind::Reject(reject.clone())) }));
    }
    receive.read_exact(&mut [0; 1_000]).await.unwrap();
    receive.stop(VarInt::from_u32(1)).unwrap();
    send.write_all(&message(200).encode_length_delimited_to_vec()).await.unwrap();
    send.finish().unwrap();
    assert_eq!(sin.call().await, (stream.clone(), StreamEvent::Message(message(200))));
    assert_eq!(sin.call().await, (stream, StreamEvent::Closed));
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_closed_streams_wait_for_a_receiver_that_grants_no_more() {
    const STREAMS: u32 = 3_000;
    let mesh = Authority::new("demo");
    let (mut fra, mut sin, _connection) = pair(&mesh).await;
    (0..STREAMS).for_each(|number| send_once(&fra, &sin, number));
    // The receiver reads nothing until the stream of a live call has given up waiting for its turn.
    let mut live = local(&sin.id, STREAMS.into());
    let mut outboxes = vec![fra.links.open(live.clone())];
    loop {
        match fra.call().await {
            (stream, StreamEvent::Opened) if stream == live => {
                live.number += 1;
                outboxes.push(fra.links.open(live.clone()));
            }
            (_, StreamEvent::Opened) => {}
            (stream, event) => break assert_eq!((stream, event), (live, StreamEvent::Failed)),
        }
    }
    let sender = async {
        loop {
            assert_eq!(fra.call().await.1, StreamEvent::Opened);
        }
    };
    tokio::select! {
        () = expect_all(&mut sin, STREAMS) => {}
        () = sender => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setup_that_was_given_up_does_not_wait_for_a_receiver_that_grants_no_more() {
    let mesh = Authority::new("demo");
    let (mut fra, sin, connection) = pair(&mesh).await;
    // The receiver never learns of streams without data, so it grants none in their place.
    let mut granted = Vec::new();
    while let Ok(stream) = tokio::time::timeout(Duration::ZERO, connection.open_bi()).await {
        granted.push(stream.unwrap());
    }
    let ours = local(&sin.id, 1);
    let setup = CallMessage { kind: Some(Kind::Setup(Box::default())) };
    assert!(fra.links.open(ours.clone()).send(setup));
    assert_eq!(fra.call().await, (ours, StreamEvent::Failed));
    // Other messages wait for their grant, and are counted if it never comes.
    assert_eq!(fra.drops.get(Reason::CallStreamFull), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_learns_that_its_receiver_ended_before_it_read_a_closed_stream() {
    let mesh = Authority::new("demo");
    let (mut fra, sin, connection) = pair(&mesh).await;
    send_raw(&connection).await;
    let deadline = tokio::time::Instant::now() + super::WAIT_TIMEOUT;
    while sin.events.capacity() > 0 {
        assert!(tokio::time::Instant::now() < deadline, "the receiver's queue never filled");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    send_once(&fra, &sin, BEHIND);
    let ours = local(&sin.id, BEHIND.into());
    assert_eq!(fra.call().await, (ours.clone(), StreamEvent::Opened));
    // A later stream is acknowledged, so QUIC has delivered ours.
    close_raw(vec![open_raw(&connection, BEHIND).await]).await;
    sin.links.shutdown().await;
    assert_eq!(next_call(&mut fra).await, (ours, StreamEvent::Failed));
}
