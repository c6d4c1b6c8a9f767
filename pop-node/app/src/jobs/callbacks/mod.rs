//! Callbacks and voicemail uploads: requests that no caller waits for.
//!
//! Each is kept on disk until it is delivered or given up, and a node resumes them when it starts. Another
//! node holds a copy meanwhile, and delivers it if this one is lost.
//! Delivery is at least once: an attempt that a crash interrupts is repeated under the same key.

mod copy;
mod file;
mod permits;
mod spool;
mod undelivered;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use app_core::job::{Fault, Reason, Report, Request, with_transcript};
use app_core::sound::{Sound, encode_wav};
use app_core::webhook::{Backoff, CookieJar, Failure};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use pop_shell::clock::unix_ms;
use pop_shell::erase::Store;
use pop_shell::failures::{self, Activity, Attempt};
use pop_shell::outbox::copies::{Copies, Item};
use pop_shell::telemetry::{APP_CALLBACKS_PENDING, APP_NOTIFICATIONS_LOST};
use tokio::sync::{RwLock, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub(super) use self::permits::Permits;
use self::spool::Spool;
pub use self::undelivered::export_voicemail;
use super::webhook::{RetriedRequest, SharedJar};
use super::{Access, Task, Tools, admit};

/// A node that stops waits this long for attempts in progress, and as long again for the disk.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// Resumed callbacks begin this far apart, to keep their order and spare their receiver.
const RESUME_INTERVAL: Duration = Duration::from_millis(10);

/// A lookup of an app's current secrets and reach by its name.
pub type FindApp = Box<dyn Fn(String) -> BoxFuture<'static, Option<Arc<Access>>> + Send + Sync>;

pub struct Callbacks {
    spool: Spool,
    copies: Copies,
    /// The callbacks of lost nodes, until [`resume`] has them.
    pub(super) taken_over: Option<mpsc::Receiver<Item>>,
    find_app: FindApp,
    /// Each attempt holds a read lock.
    is_stopped: RwLock<bool>,
    created: AtomicU64,
}

struct Callback {
    /// The stem of its files. Names sort by age.
    name: String,
    app: String,
    tenant: String,
    created_unix_ms: u64,
    request: Request,
    cookies: CookieJar,
    voicemail: Option<Sound>,
    erased: watch::Sender<bool>,
}

impl Callback {
    async fn erased(&self) {
        // The sender lives as long as this.
        let _ = self.erased.subscribe().wait_for(|is_erased| *is_erased).await;
    }
}

impl Callbacks {
    pub fn open(data_dir: &Path, key: Option<&Path>, find_app: FindApp) -> std::io::Result<Self> {
        // An alert on an increase needs the zero before it.
        metrics::counter!(APP_NOTIFICATIONS_LOST.name).increment(0);
        metrics::gauge!(APP_CALLBACKS_PENDING.name).increment(0);
        let spool = Spool::start(data_dir, key)?;
        Ok(Self {
            spool,
            copies: Copies::default(),
            taken_over: None,
            find_app,
            is_stopped: RwLock::new(false),
            created: AtomicU64::new(0),
        })
    }

    #[must_use]
    pub fn with_copies(self, copies: Copies, taken_over: mpsc::Receiver<Item>) -> Self {
        Self { copies, taken_over: Some(taken_over), ..self }
    }

    fn make_name(&self) -> String {
        format!("{:013}-{:09}", unix_ms(), self.created.fetch_add(1, Ordering::Relaxed))
    }

    async fn copy(&self, callback: &Arc<Callback>) {
        let item = if callback.voicemail.is_some() {
            let callback = callback.clone();
            spawn_blocking(move || copy::encode(&callback)).await.ok().and_then(Result::ok)
        } else {
            copy::encode(callback).ok()
        };
        if let Some(item) = item {
            self.copies.add(item);
        }
    }

    /// Returns what erases a person's callbacks and voicemail.
    pub fn store(&self) -> Arc<dyn Store> {
        Arc::new(self.spool.clone())
    }

    /// Begins no further attempt, and leaves what is not delivered on disk.
    pub(super) async fn stop(&self) {
        if let Ok(mut is_stopped) = timeout(SHUTDOWN_TIMEOUT, self.is_stopped.write()).await {
            *is_stopped = true;
        }
        if timeout(SHUTDOWN_TIMEOUT, self.spool.flush()).await.is_err() {
            tracing::warn!("the disk is too slow: some callbacks may not have been saved");
        }
    }

    fn give_up(&self, callback: &Arc<Callback>, fault: &Fault) {
        metrics::counter!(APP_NOTIFICATIONS_LOST.name).increment(1);
        let Callback { tenant, app, request, .. } = &**callback;
        tracing::warn!(tenant, app, key = request.key, %fault, "an app could not be notified");
        if callback.voicemail.is_some() {
            self.spool.set_aside(callback);
        } else {
            self.spool.remove(callback);
        }
    }
}

/// Saves a callback and begins its delivery, which does not wait for the disk.
pub(super) fn start(task: Task, request: Request, voicemail: Option<Sound>) {
    let callback = save(&task, request, voicemail);
    tokio::spawn(Delivery { tools: task.tools.clone(), callback, task: Some(task) }.run());
}

fn save(task: &Task, request: Request, voicemail: Option<Sound>) -> Arc<Callback> {
    let callbacks = &task.tools.callbacks;
    let callback = Arc::new(Callback {
        name: callbacks.make_name(),
        app: task.access.app.clone(),
        tenant: task.access.tenant.clone(),
        created_unix_ms: unix_ms(),
        request,
        cookies: task.cookies.lock().clone(),
        voicemail,
        erased: <_>::default(),
    });
    callbacks.spool.write(&callback);
    callback
}

/// Sends the text of a message. `failed` is saved first, so the app gets that if this node stops meanwhile.
pub(super) fn start_transcript(task: Task, failed: Request, sound: Sound) {
    let saved = save(&task, failed.clone(), None);
    tokio::spawn(async move {
        let tools = task.tools.clone();
        tools.callbacks.copy(&saved).await;
        let outcome = tokio::select! {
            biased;
            () = saved.erased() => return tools.callbacks.copies.remove(&copy::key(&saved)),
            outcome = transcribe(&task, sound) => outcome,
        };
        let callback = match &outcome {
            Ok(text) => {
                let completed = save(&task, with_transcript(failed, text), None);
                tools.callbacks.spool.remove(&saved);
                completed
            }
            Err(fault) => {
                // The program, which reports other faults, may have ended.
                let sid = failed.params.iter().find(|(name, _)| name == "CallSid");
                let call = sid.and_then(|(_, sid)| sid.strip_prefix("CA"));
                let attempt = Attempt { detail: &fault.detail, call, ..Attempt::default() };
                failures::note_failure(Activity::Speech, &saved.app, attempt);
                saved
            }
        };
        task.report(outcome.map_or_else(Report::Failed, Report::Transcript)).await;
        Delivery { tools, callback, task: Some(task) }.run().await;
    });
}

async fn transcribe(task: &Task, sound: Sound) -> Result<String, Fault> {
    let Tools { client, speech, .. } = &*task.tools;
    let _permit = admit(&task.tools.budget(&task.access.tenant).transcripts, weigh(&sound))?;
    speech.check_transcribe(&task.access)?;
    speech.transcribe_message(client, sound).await
}

/// Returns the number of permits that a sound takes.
fn weigh(sound: &Sound) -> usize {
    1 + sound.len() / 16_000
}

/// Delivers what an earlier process has left on disk, and what this node takes over from lost ones.
pub(super) fn resume(tools: Arc<Tools>, taken_over: Option<mpsc::Receiver<Item>>) {
    let saved = tools.callbacks.spool.load();
    let own = tools.clone();
    tokio::spawn(async move {
        for callback in saved.await.unwrap_or_default() {
            tokio::spawn(Delivery { tools: own.clone(), callback, task: None }.run());
            sleep(RESUME_INTERVAL).await;
        }
    });
    if let Some(items) = taken_over {
        tokio::spawn(take_over(tools, items));
    }
}

async fn take_over(tools: Arc<Tools>, mut items: mpsc::Receiver<Item>) {
    let mut due = Instant::now();
    while let Some(item) = items.recv().await {
        let name = tools.callbacks.make_name();
        let Ok(Ok(callback)) = spawn_blocking(move || copy::decode(name, &item)).await else {
            metrics::counter!(APP_NOTIFICATIONS_LOST.name).increment(1);
            tracing::warn!("a callback of a lost node cannot be read");
            continue;
        };
        let callback = Arc::new(callback);
        tools.callbacks.spool.write(&callback);
        let delivery = Delivery { tools: tools.clone(), callback, task: None };
        due = (due + RESUME_INTERVAL).max(Instant::now());
        tokio::spawn(sleep_until(due).then(|()| delivery.run()));
    }
}

struct Delivery {
    tools: Arc<Tools>,
    callback: Arc<Callback>,
    /// The job of the program that made it. `None` after a restart.
    task: Option<Task>,
}

impl Delivery {
    async fn run(self) {
        let pending = metrics::gauge!(APP_CALLBACKS_PENDING.name);
        pending.increment(1);
        let outcome = tokio::select! {
            biased;
            () = self.callback.erased() => Ok(()),
            outcome = self.deliver() => outcome,
        };
        pending.decrement(1);
        // A node that stops has closed its links, so its standby keeps the copy.
        self.tools.callbacks.copies.remove(&copy::key(&self.callback));
        if let Err(fault) = outcome {
            self.tools.callbacks.give_up(&self.callback, &fault);
            self.report(fault).await;
        }
    }

    async fn deliver(&self) -> Result<(), Fault> {
        let Callback { tenant, app, request, voicemail, created_unix_ms, .. } = &*self.callback;
        let callbacks = &self.tools.callbacks;
        let budget = self.tools.budget(tenant);
        let (permits, weight, mut backoff) = match voicemail {
            Some(sound) => (budget.voicemail, weigh(sound), Backoff::for_voicemail()),
            None => (budget.callbacks, 1, Backoff::for_callback(&request.url)),
        };
        let mut permit = match self.task {
            Some(_) => permits.admit_new(weight)?,
            None => permits.admit_resumed(weight).await?,
        };
        callbacks.copy(&self.callback).await;
        let mut first_access = self.task.as_ref().map(|task| task.access.clone());
        loop {
            // The secret may be rotated or the reach narrowed between two attempts.
            let access = match first_access.take() {
                None => (callbacks.find_app)(app.clone()).await,
                access => access,
            };
            let is_stopped = callbacks.is_stopped.read().await;
            if *is_stopped {
                // The spool writes only what is still held.
                callbacks.spool.flush().await;
                return Ok(());
            }
            let outcome = self.attempt(access).await;
            let error = outcome.as_ref().err().map(|(_, fault)| fault.to_string());
            failures::note(Activity::Callback, app, error.as_deref());
            let Err((failure, fault)) = outcome else {
                callbacks.spool.remove(&self.callback);
                return Ok(());
            };
            drop(is_stopped);
            let age = Duration::from_millis(unix_ms().saturating_sub(*created_unix_ms));
            let Some(pause) = backoff.next_pause(failure, age) else { return Err(fault) };
            if backoff.begins_long_wait() {
                if !permits.delay(&mut permit) {
                    return Err(fault);
                }
                tracing::warn!(tenant, app, key = request.key, %fault, "a callback is delayed");
                self.report(fault).await;
            }
            sleep(pause).await;
        }
    }

    async fn attempt(&self, access: Option<Arc<Access>>) -> Result<(), (Failure, Fault)> {
        let Callback { tenant, request, cookies, voicemail, .. } = &*self.callback;
        let access = access.filter(|access| access.tenant == *tenant).ok_or_else(|| {
            (Failure::UnknownApp, Reason::Forbidden.because("the app no longer exists"))
        })?;
        let mut retried = RetriedRequest::of(request, SharedJar::new(cookies.clone()));
        if let Some(sound) = voicemail.clone() {
            // Minutes of sound would hold up the frames of other calls.
            let attached = spawn_blocking(move || retried.attach(&encode_wav(&sound))).await;
            retried =
                attached.map_err(|error| (Failure::Refused, Reason::Recording.because(error)))?;
        }
        retried.attempt(&self.tools.client, &access, Instant::now()).await.map(drop)
    }

    async fn report(&self, fault: Fault) {
        if let Some(task) = &self.task {
            task.report(Report::Failed(fault)).await;
        }
    }
}
