//! Tasks that are polled by the media thread that wakes them, and otherwise by tokio.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, TryLockError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::runtime::Handle;

/// Polls in one turn of a media thread. quinn bounds the work of each.
const POLLS_MAX: usize = 64;
/// Tasks that still have work after so many polls go to tokio, so that a flood cannot occupy a media thread.
const YIELDS_MAX: usize = 4;

thread_local! {
    /// `Some` on a thread with an [`Executor`]. It holds each task at most once.
    static WOKEN: RefCell<Option<VecDeque<Arc<Task>>>> = const { RefCell::new(None) };
}

struct Task {
    /// `None` once it has ended.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    /// A thread wants a poll that has not begun yet.
    is_due: AtomicBool,
    /// Media threads may poll it.
    is_shared: AtomicBool,
    /// See [`SharedRuntime::handshake`].
    handshakes: Arc<AtomicUsize>,
    tokio: AtomicWaker,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let enqueue = |woken: &RefCell<Option<VecDeque<_>>>| {
            let mut woken = woken.borrow_mut();
            let Some(woken) = woken.as_mut() else { return false };
            if !woken.iter().any(|task| Arc::ptr_eq(task, &self)) {
                woken.push_back(self.clone());
            }
            true
        };
        let is_shared = self.is_shared.load(Relaxed) && self.handshakes.load(Relaxed) == 0;
        if !(is_shared && WOKEN.try_with(enqueue) == Ok(true)) {
            self.tokio.wake();
        }
    }
}

impl Task {
    /// Never waits: a thread that is polling it already will poll it again.
    fn poll(self: &Arc<Self>) -> Poll<()> {
        self.is_due.store(true, SeqCst);
        let mut slot = match self.future.try_lock() {
            Ok(slot) => slot,
            Err(TryLockError::WouldBlock) => return Poll::Pending,
            Err(TryLockError::Poisoned(_)) => return Poll::Ready(()),
        };
        self.is_due.store(false, SeqCst);
        let waker = Waker::from(self.clone());
        let mut context = Context::from_waker(&waker);
        let poll = slot.as_mut().map_or(Poll::Ready(()), |it| it.as_mut().poll(&mut context));
        if poll.is_ready() {
            *slot = None;
        }
        drop(slot);
        // Orders the unlock before the load, as the failed lock above is after the store.
        std::sync::atomic::fence(SeqCst);
        if self.is_due.load(SeqCst) {
            waker.wake();
        }
        poll
    }
}

/// The future holds wakers of its task, so it must be dropped by hand when tokio shuts down.
struct Owner(Arc<Task>);

impl Drop for Owner {
    fn drop(&mut self) {
        drop(self.0.future.lock().map(|mut slot| slot.take()));
    }
}

/// Makes the current thread poll the tasks that it wakes, for as long as this lives.
pub(crate) struct Executor(std::marker::PhantomData<*const ()>);

impl Executor {
    pub(crate) fn new() -> Self {
        WOKEN.set(Some(VecDeque::new()));
        Self(std::marker::PhantomData)
    }

    /// Polls the woken tasks, and returns whether some are left.
    pub(crate) fn run(&self) -> bool {
        let mut yields = 0;
        for _ in 0..POLLS_MAX {
            let task = WOKEN.with_borrow_mut(|woken| woken.as_mut()?.pop_front());
            let Some(task) = task else { return false };
            let is_done = task.poll().is_ready();
            let is_handed_over = WOKEN.with_borrow_mut(|woken| {
                let woken = woken.as_mut()?;
                let place = woken.iter().position(|other| Arc::ptr_eq(other, &task))?;
                yields += 1;
                (yields > YIELDS_MAX).then(|| woken.remove(place))
            });
            if is_done || is_handed_over.is_some() {
                task.tokio.wake();
            }
        }
        true
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        WOKEN.take().into_iter().flatten().for_each(Wake::wake);
    }
}

/// quinn's runtime.
#[derive(Debug)]
pub(crate) struct SharedRuntime {
    tokio: Handle,
    /// A task stays with tokio for so long, so that no handshake runs on a media thread.
    handshake_timeout: Duration,
    handshakes: Arc<AtomicUsize>,
}

impl SharedRuntime {
    pub(crate) fn new(handshake_timeout: Duration) -> Self {
        Self { tokio: Handle::current(), handshake_timeout, handshakes: Arc::default() }
    }

    /// Begins a handshake. quinn holds the endpoint's lock for its key exchange, so tokio polls all tasks
    /// meanwhile.
    pub(crate) fn handshake<T>(&self, begin: impl FnOnce() -> T) -> T {
        self.handshakes.fetch_add(1, Relaxed);
        let result = begin();
        self.handshakes.fetch_sub(1, Relaxed);
        result
    }

    /// Spawns a task that media threads may poll after `delay`.
    pub(crate) fn spawn_shared(&self, delay: Duration, future: BoxFuture<'static, ()>) {
        let owner = Owner(Arc::new(Task {
            future: Mutex::new(Some(future)),
            is_due: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            handshakes: self.handshakes.clone(),
            tokio: AtomicWaker::new(),
        }));
        self.tokio.spawn(async move {
            let Owner(task) = &owner;
            let mut run = poll_fn(|context| {
                task.tokio.register(context.waker());
                task.poll()
            });
            if tokio::time::timeout(delay, &mut run).await.is_err() {
                task.is_shared.store(true, Relaxed);
                run.await;
            }
        });
    }
}

impl Runtime for SharedRuntime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        self.spawn_shared(self.handshake_timeout, future);
    }

    fn new_timer(&self, deadline: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let _entered = self.tokio.enter();
        TokioRuntime.new_timer(deadline)
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::mpsc;

    use super::*;

    /// Returns the inbox of a task that reports the name of the thread on which it gets each message.
    fn spawn_echo(timeout: Duration) -> (mpsc::UnboundedSender<()>, mpsc::Receiver<String>) {
        let (inbox, mut messages) = mpsc::unbounded_channel();
        let (report, reports) = mpsc::channel(100_000);
        SharedRuntime::new(timeout).spawn(Box::pin(async move {
            while messages.recv().await.is_some() {
                report.try_send(thread::current().name().unwrap().to_owned()).unwrap();
            }
        }));
        (inbox, reports)
    }

    fn send_from_media(inbox: &mpsc::UnboundedSender<()>, count: usize) -> thread::JoinHandle<()> {
        let inbox = inbox.clone();
        let send = move || {
            let executor = Executor::new();
            for _ in 0..count {
                inbox.send(()).unwrap();
                executor.run();
            }
        };
        thread::Builder::new().name("media".to_owned()).spawn(send).unwrap()
    }

    /// Repeats `attempt` until it succeeds, and lets tokio's timers run in between.
    async fn retry(mut attempt: impl AsyncFnMut() -> bool) {
        let repeat = async {
            while !attempt().await {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), repeat).await.unwrap();
    }

    #[tokio::test]
    async fn a_media_thread_polls_what_it_wakes_once_the_handshake_is_over() {
        for handshake in [Duration::from_secs(3_600), Duration::ZERO] {
            let (inbox, mut reports) = spawn_echo(handshake);
            let mut is_polled_by_media = async || {
                send_from_media(&inbox, 1).join().unwrap();
                reports.recv().await.unwrap() == "media"
            };
            if handshake.is_zero() {
                retry(&mut is_polled_by_media).await;
            }
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_millis(1)).await;
                assert_eq!(is_polled_by_media().await, handshake.is_zero());
            }
            inbox.send(()).unwrap();
            assert_ne!(reports.recv().await.unwrap(), "media");
            drop(inbox);
            assert_eq!(reports.recv().await, None);
        }
    }

    #[tokio::test]
    async fn a_task_that_never_rests_does_not_keep_a_media_thread() {
        let (wakers, mut waker) = mpsc::channel(1);
        let is_flooded = Arc::new(AtomicBool::new(false));
        let floods = is_flooded.clone();
        SharedRuntime::new(Duration::ZERO).spawn(Box::pin(poll_fn(move |context| {
            floods.fetch_or(thread::current().name() == Some("media"), SeqCst);
            drop(wakers.try_send(context.waker().clone()));
            floods.load(SeqCst).then(|| context.waker().wake_by_ref());
            Poll::Pending
        })));
        let waker = waker.recv().await.unwrap();
        let turn = move || {
            let executor = Executor::new();
            (0..100).for_each(|_| waker.wake_by_ref());
            executor.run()
        };
        retry(async || {
            let media = thread::Builder::new().name("media".to_owned()).spawn(turn.clone());
            assert!(!media.unwrap().join().unwrap(), "work is left for the next turn");
            is_flooded.load(SeqCst)
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn no_wake_up_is_lost_between_threads() {
        let (inbox, mut reports) = spawn_echo(Duration::ZERO);
        for _ in 0..200 {
            let threads = [(); 3].map(|()| send_from_media(&inbox, 50));
            inbox.send(()).unwrap();
            for _ in 0..151 {
                tokio::time::timeout(Duration::from_secs(60), reports.recv()).await.unwrap();
            }
            threads.into_iter().for_each(|thread| thread.join().unwrap());
        }
    }
}
