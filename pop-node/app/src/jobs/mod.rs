//! Does the jobs of programs: requests to apps, prompts, speech and the sockets of media streams.
//!
//! Each job is a task with a time limit, so the loop that owns the calls never waits. Every
//! connection is made by `http`, to an address that the app's `reach` permits.

mod callbacks;
mod http;
mod menu_files;
mod prefetch;
mod prompt_directory;
mod prompts;
mod reach;
mod socket;
mod speech;
mod stream_memory;
mod unresponsive;
mod webhook;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use app_core::job::{Fault, Job, JobId, Reason, Report};
use pop_shell::config::SpeechConfig;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use self::callbacks::Permits;
pub use self::callbacks::{Callbacks, FindApp, export_voicemail};
use self::http::Client;
pub use self::prefetch::MenuSounds;
use self::prefetch::Prefetchers;
use self::prompts::Prompts;
pub use self::reach::Access;
use self::socket::Socket;
use self::speech::Speech;
pub use self::stream_memory::STREAM_BYTES_MAX;
use self::webhook::SharedJar;
pub use crate::stores::Recordings;

/// Up to this many reports may wait for the loop. Tasks wait when the queue is full.
const REPORTS_MAX: usize = 1024;
/// One tenant may have this many jobs of each kind. A voicemail counts once for each two seconds,
/// which makes 128 MiB.
const JOBS_MAX: usize = 4096;
/// The replies of audio that one tenant may download at once.
const AUDIO_REPLIES_MAX: usize = 32;
/// The files of menus that one tenant may fetch at once ahead of calls.
const MENU_FILES_MAX: usize = 2;

#[derive(Debug, Clone)]
pub struct Settings {
    pub speech: SpeechConfig,
    pub recordings: Arc<Recordings>,
    /// The directory of `file:` prompts.
    pub prompts: Option<PathBuf>,
    /// The directory in which spoken phrases are kept.
    pub cache: PathBuf,
    /// The directory in which the sound files of menus are kept.
    pub menu_files: PathBuf,
    /// What the queues of all media streams may hold beyond their own allowances.
    pub stream_bytes_max: usize,
}

#[derive(Debug)]
pub struct JobReport {
    pub program: u64,
    pub job: JobId,
    pub report: Report,
}

pub struct Jobs {
    tools: Arc<Tools>,
    reports: mpsc::Sender<JobReport>,
    sockets: BTreeMap<u64, BTreeMap<JobId, Socket>>,
    stream_memory: Arc<Semaphore>,
    cookies: BTreeMap<u64, SharedJar>,
    prefetchers: Prefetchers,
}

struct Tools {
    client: Client,
    speech: Speech,
    prompts: Prompts,
    callbacks: Callbacks,
    budgets: Mutex<BTreeMap<String, Budget>>,
}

/// A tenant's permits. They are separate so that a receiver that is down holds up nothing else.
#[derive(Clone)]
struct Budget {
    awaited: Arc<Semaphore>,
    audio_replies: Arc<Semaphore>,
    menu_files: Arc<Semaphore>,
    callbacks: Permits,
    voicemail: Permits,
    transcripts: Arc<Semaphore>,
}

struct Task {
    program: u64,
    job: JobId,
    access: Arc<Access>,
    cookies: SharedJar,
    tools: Arc<Tools>,
    reports: mpsc::Sender<JobReport>,
}

impl Jobs {
    /// Also resumes the callbacks that an earlier process has left.
    pub fn new(settings: Settings, mut callbacks: Callbacks) -> (Self, mpsc::Receiver<JobReport>) {
        let taken_over = callbacks.taken_over.take();
        let (reports, reported) = mpsc::channel(REPORTS_MAX);
        let tools = Arc::new(Tools {
            client: Client::default(),
            speech: Speech::new(settings.speech),
            prompts: Prompts::new(
                settings.prompts,
                settings.cache,
                settings.menu_files,
                settings.recordings,
            ),
            callbacks,
            budgets: Mutex::default(),
        });
        callbacks::resume(tools.clone(), taken_over);
        let stream_memory = Arc::new(Semaphore::new(settings.stream_bytes_max));
        let (sockets, cookies, prefetchers) = Default::default();
        (Self { tools, reports, sockets, stream_memory, cookies, prefetchers }, reported)
    }

    /// Takes all menus that have sound files, whenever one may have changed.
    pub fn follow_menus(&mut self, menus: Vec<MenuSounds>) {
        self.prefetchers.follow(&self.tools, menus);
    }

    /// `program` is the caller's name for it, and is never used for another.
    pub fn start(&mut self, program: u64, access: &Arc<Access>, id: JobId, job: Job) {
        match (job, self.sockets.get_mut(&program)) {
            (Job::Send(text), Some(sockets)) => {
                if let Some(socket) = sockets.get(&id) {
                    socket.send(text);
                }
            }
            (Job::Release(cost), Some(sockets)) => {
                if let Some(socket) = sockets.get(&id) {
                    socket.release(cost);
                }
            }
            (Job::Close, Some(sockets)) => drop(sockets.remove(&id)),
            (Job::Send(_) | Job::Release(_) | Job::Close, None) => {}
            (Job::RestoreCookies(jar), _) => {
                drop(self.cookies.insert(program, SharedJar::new(jar)))
            }
            (job, _) => {
                let task = Task {
                    program,
                    job: id,
                    access: access.clone(),
                    cookies: self.cookies.entry(program).or_default().clone(),
                    tools: self.tools.clone(),
                    reports: self.reports.clone(),
                };
                match job {
                    Job::Notify(request) => callbacks::start(task, request, None),
                    Job::Deliver(request, sound) => callbacks::start(task, request, Some(sound)),
                    Job::TranscribeMessage(failed, sound) => {
                        callbacks::start_transcript(task, failed, sound)
                    }
                    job => self.spawn(task, job),
                }
            }
        }
    }

    /// Closes the program's sockets and drops its cookies. Its requests go on.
    pub fn forget(&mut self, program: u64) {
        self.sockets.remove(&program);
        self.cookies.remove(&program);
        self.tools.prompts.release_unused();
    }

    /// Leaves the callbacks that are not delivered yet on disk.
    pub async fn stop(self) {
        self.tools.callbacks.stop().await;
    }

    fn spawn(&mut self, task: Task, job: Job) {
        let permit = admit(&self.tools.budget(&task.access.tenant).awaited, 1);
        let pump = matches!(job, Job::Open(_)).then(|| {
            let (socket, pump) = Socket::new(&self.stream_memory);
            self.sockets.entry(task.program).or_default().insert(task.job, socket);
            pump
        });
        tokio::spawn(async move {
            let outcome = match (&permit, job, pump) {
                (Err(fault), ..) => Err(fault.clone()),
                (_, Job::Open(url), Some(pump)) => {
                    pump.run(&task, &url).await.map(|()| Some(Report::Closed))
                }
                (_, job, _) => task.work(job).await,
            };
            if let Some(report) = outcome.unwrap_or_else(|fault| Some(Report::Failed(fault))) {
                task.report(report).await;
            }
        });
    }
}

impl Tools {
    fn budget(&self, tenant: &str) -> Budget {
        let permits = |count| Arc::new(Semaphore::new(count));
        let mut budgets = self.budgets.lock().unwrap_or_else(PoisonError::into_inner);
        let budget = budgets.entry(tenant.to_owned()).or_insert_with(|| Budget {
            awaited: permits(JOBS_MAX),
            audio_replies: permits(AUDIO_REPLIES_MAX),
            menu_files: permits(MENU_FILES_MAX),
            callbacks: Permits::new(),
            voicemail: Permits::new(),
            transcripts: permits(JOBS_MAX),
        });
        budget.clone()
    }
}

fn admit(permits: &Arc<Semaphore>, weight: usize) -> Result<OwnedSemaphorePermit, Fault> {
    permits.clone().try_acquire_many_owned(weight as u32).map_err(|_| {
        Reason::Overloaded.because("the tenant has too many requests in progress at this node")
    })
}

impl Task {
    async fn work(&self, job: Job) -> Result<Option<Report>, Fault> {
        let Tools { client, speech, prompts, .. } = &*self.tools;
        Ok(Some(match job {
            Job::Fetch(request) => webhook::fetch(self, &request).await?,
            Job::Load(prompt) => Report::Sound(prompts.load(self, &prompt).await?),
            Job::LoadRecording(playback) => {
                Report::Sound(prompts.load_recording(self, playback).await?)
            }
            Job::Transcribe(utterance) => {
                speech.check_transcribe(&self.access)?;
                Report::Transcript(speech.transcribe(client, &utterance).await?)
            }
            Job::Notify(_)
            | Job::Deliver(..)
            | Job::TranscribeMessage(..)
            | Job::RestoreCookies(_) => return Ok(None),
            Job::Open(_) | Job::Send(_) | Job::Release(_) | Job::Close => return Ok(None),
        }))
    }

    async fn report(&self, report: Report) {
        // It fails only when the node stops.
        let _ = self.reports.send(JobReport { program: self.program, job: self.job, report }).await;
    }
}

fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes))
}
