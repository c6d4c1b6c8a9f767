//! The WebSocket of a media stream. The two directions do not wait for each other: the caller is
//! still sent while a bot that is ten minutes ahead is not read.

use std::sync::Arc;
use std::time::Duration;

use app_core::job::{Fault, Reason, Report};
use app_core::stream::{FromBot, HELD_MAX};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, WebSocketConfig};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use url::Url;

use super::Task;
use super::http::{Io, prefix_url};
use super::stream_memory::{Account, MessageAccount, Metered};
use super::webhook::authenticate;

/// Opening the socket may take this long, and the bot has this long to take a message.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);
/// We wait this long for the bot's answer to our close: leaving with unread data would reset what
/// it has not read.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Room for the burst of marks that follows a `clear`.
const QUEUED_MAX: usize = 8192;
/// Six minutes of audio.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

type Connection = WebSocketStream<Box<dyn Io>>;

/// The driver loop's end of a WebSocket. Dropping it closes the socket once all is sent.
pub(super) struct Socket {
    queue: mpsc::Sender<String>,
    flow: Arc<Flow>,
}

/// The task's end of a WebSocket.
pub(super) struct SocketTaskEnd {
    queue: mpsc::Receiver<String>,
    flow: Arc<Flow>,
}

struct Flow {
    /// What the program was given to play.
    held: Account,
    released: Notify,
    incoming: Arc<MessageAccount>,
    outgoing: Account,
    overflowed: Notify,
}

impl Socket {
    pub(super) fn new(memory: &Arc<Semaphore>) -> (Self, SocketTaskEnd) {
        let (sender, queue) = mpsc::channel(QUEUED_MAX);
        let flow = Arc::new(Flow {
            held: Account::new(memory),
            released: Notify::new(),
            incoming: Arc::new(MessageAccount::new(memory)),
            outgoing: Account::new(memory),
            overflowed: Notify::new(),
        });
        (Self { queue: sender, flow: flow.clone() }, SocketTaskEnd { queue, flow })
    }

    pub(super) fn send(&self, text: String) {
        if self.queue.is_closed() {
            return;
        }
        if !self.flow.outgoing.charge(text.len()) || self.queue.try_send(text).is_err() {
            self.flow.overflowed.notify_one();
        }
    }

    pub(super) fn release(&self, cost: usize) {
        self.flow.held.refund(cost);
        self.flow.released.notify_one();
    }
}

fn broken(why: impl std::fmt::Display) -> Fault {
    Reason::Stream.because(why)
}

impl SocketTaskEnd {
    pub(super) async fn run(mut self, task: &Task, url: &Url) -> Result<(), Fault> {
        let opened = timeout(SOCKET_TIMEOUT, Box::pin(open(task, url, &self.flow))).await;
        let opened =
            opened.unwrap_or_else(|_| Err(Reason::Timeout.because("no WebSocket within 10 s")));
        let (mut sink, mut stream) = opened.map_err(|fault| prefix_url(url, &fault))?.split();
        task.report(Report::Opened).await;
        let ended = tokio::select! {
            ended = read(&mut stream, &self.flow, task) => ended,
            ended = write(&mut sink, &mut self.queue, &self.flow) => ended,
            () = self.flow.overflowed.notified() => Err(broken("the bot reads too slowly")),
        };
        tokio::spawn(timeout(CLOSE_TIMEOUT, async move {
            let normal = CloseFrame { code: CloseCode::Normal, reason: "".into() };
            let _ = sink.send(Message::Close(Some(normal))).await;
            while let Some(Ok(_)) = stream.next().await {}
        }));
        ended.map_err(|fault| prefix_url(url, &fault))
    }
}

async fn open(task: &Task, url: &Url, flow: &Flow) -> Result<Connection, Fault> {
    let mut request =
        app_core::webhook::urls::as_sent(url).into_client_request().map_err(broken)?;
    for (name, value) in authenticate(&task.access, url, &[]) {
        request
            .headers_mut()
            .insert(name, hyper::header::HeaderValue::try_from(value).map_err(broken)?);
    }
    let config = WebSocketConfig::default()
        .read_buffer_size(8 << 10)
        .max_frame_size(Some(MESSAGE_BYTES_MAX))
        .max_message_size(Some(MESSAGE_BYTES_MAX));
    let (io, _) = task.tools.client.connect(url, Some(&task.access)).await?;
    let (reading, writing) = tokio::io::split(io);
    let io: Box<dyn Io> =
        Box::new(tokio::io::join(Metered(reading, flow.incoming.clone()), writing));
    Ok(client_async_with_config(request, io, Some(config)).await.map_err(broken)?.0)
}

async fn read(stream: &mut SplitStream<Connection>, flow: &Flow, task: &Task) -> Result<(), Fault> {
    while let Some(message) = stream.next().await {
        let data = match message.map_err(broken)? {
            message @ (Message::Text(_) | Message::Binary(_)) => message.into_data(),
            Message::Close(Some(close))
                if !matches!(close.code, CloseCode::Normal | CloseCode::Away) =>
            {
                return Err(broken(format!("the bot closed with {} {}", close.code, close.reason)));
            }
            Message::Close(_) => break,
            control => {
                flow.incoming.skip_control_frame(control.len());
                continue;
            }
        };
        flow.incoming.end_message();
        for message in FromBot::parse(&data) {
            // A stream that must wait holds audio, so its own playback makes room.
            while flow.held.used() + message.cost() > HELD_MAX || !flow.held.charge(message.cost())
            {
                flow.released.notified().await;
            }
            task.report(Report::Message(message)).await;
        }
    }
    Ok(())
}

async fn write(
    sink: &mut SplitSink<Connection, Message>,
    queue: &mut mpsc::Receiver<String>,
    flow: &Flow,
) -> Result<(), Fault> {
    while let Some(text) = queue.recv().await {
        flow.outgoing.refund(text.len());
        let sent = timeout(SOCKET_TIMEOUT, sink.send(Message::text(text))).await;
        if sent.map_err(|_| broken("the bot has read nothing for 10 s"))?.is_err() {
            // The bot has left. The reader will find out how, after its last messages.
            while let Some(text) = queue.recv().await {
                flow.outgoing.refund(text.len());
            }
        }
    }
    Ok(())
}
