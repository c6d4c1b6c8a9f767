//! Jobs that a program hands to the shell, their results, and their faults.

use std::fmt;

use url::Url;

use crate::recording::Playback;
use crate::sound::Sound;
use crate::stream::FromBot;
use crate::webhook::CookieJar;

/// A detail quotes what others wrote, and goes into logs and states.
const DETAIL_CHARS_MAX: usize = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u32);

#[derive(Debug, Clone, PartialEq)]
pub enum Job {
    /// Asks for a document. The report is a sound if the app replies with audio.
    Fetch(Request),
    /// Sends the app a notification. Only a failure is reported.
    Notify(Request),
    /// Like `Notify`, but carries a voice message.
    Deliver(Request, Sound),
    /// Gives later requests the cookies that the call had on another node.
    RestoreCookies(CookieJar),
    Load(Prompt),
    LoadRecording(Playback),
    Transcribe(Utterance),
    /// Sends the app the text of a voice message by [`with_transcript`], or else the request as it is.
    TranscribeMessage(Request, Sound),
    /// Opens a WebSocket. The three below belong to the job that opened it.
    Open(Url),
    Send(String),
    /// The amount of [`FromBot::cost`] that is no longer held, so that more may be read.
    Release(usize),
    /// Closes the socket when all is sent.
    Close,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Report {
    /// `url` is where redirects led: relative URLs of the document begin there.
    Document {
        url: Url,
        xml: String,
    },
    /// All cookies of the call, after a reply has changed them. The job goes on.
    Cookies(CookieJar),
    Sound(Sound),
    Transcript(String),
    Opened,
    Message(FromBot),
    Closed,
    Failed(Fault),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
}

/// A signed request to the app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub url: Url,
    pub method: Method,
    pub params: Vec<(String, String)>,
    /// The idempotency key is the same in a retry, and when another node repeats the step.
    pub key: String,
}

/// Turns the callback of a failed transcript into that of a completed one.
pub fn with_transcript(mut request: Request, text: &str) -> Request {
    for (name, value) in &mut request.params {
        match name.as_str() {
            "TranscriptionStatus" => "completed".clone_into(value),
            "TranscriptionText" => text.clone_into(value),
            _ => {}
        }
    }
    request
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Prompt {
    Say(Phrase),
    Url(Url),
    /// A path below the directory of prompts.
    File(String),
}

/// `voice` and `language` may be empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Phrase {
    pub text: String,
    pub voice: String,
    pub language: String,
    /// Whether other calls and the disk may have its sound.
    pub is_cached: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Utterance {
    pub sound: Sound,
    pub language: String,
    pub hints: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    Unreachable,
    Timeout,
    HttpStatus,
    OutOfReach,
    TooLarge,
    BadXml,
    BadDocument,
    BadSound,
    Speech,
    Forbidden,
    Stream,
    Recording,
    Loop,
    Overloaded,
}

impl Reason {
    pub const ALL: [Self; 14] = [
        Self::Unreachable,
        Self::Timeout,
        Self::HttpStatus,
        Self::OutOfReach,
        Self::TooLarge,
        Self::BadXml,
        Self::BadDocument,
        Self::BadSound,
        Self::Speech,
        Self::Forbidden,
        Self::Stream,
        Self::Recording,
        Self::Loop,
        Self::Overloaded,
    ];

    /// Returns the name in metrics and in `ErrorReason`.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Timeout => "timeout",
            Self::HttpStatus => "http_status",
            Self::OutOfReach => "out_of_reach",
            Self::TooLarge => "too_large",
            Self::BadXml => "bad_xml",
            Self::BadDocument => "bad_document",
            Self::BadSound => "bad_sound",
            Self::Speech => "speech",
            Self::Forbidden => "forbidden",
            Self::Stream => "stream",
            Self::Recording => "recording",
            Self::Loop => "loop",
            Self::Overloaded => "overloaded",
        }
    }

    /// Returns `ErrorCode`, which existing fallback handlers read.
    pub(crate) const fn code(self) -> u32 {
        match self {
            Self::TooLarge => 11750,
            Self::BadXml => 12100,
            Self::BadDocument | Self::Forbidden | Self::Loop => 12200,
            Self::BadSound => 12300,
            Self::Speech | Self::Recording | Self::Overloaded => 12400,
            Self::Unreachable
            | Self::Timeout
            | Self::HttpStatus
            | Self::OutOfReach
            | Self::Stream => 11200,
        }
    }

    pub fn because(self, detail: impl fmt::Display) -> Fault {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let detail = detail.to_string().chars().take(DETAIL_CHARS_MAX).map(printable).collect();
        Fault { reason: self, detail, http_status: None }
    }
}

/// Why a step of a program failed, worded for the app's developer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {detail}", reason.label())]
pub struct Fault {
    pub reason: Reason,
    pub detail: String,
    /// The status of [`Reason::HttpStatus`].
    pub http_status: Option<u16>,
}

impl Fault {
    /// Puts what was being done before the detail.
    #[must_use]
    pub fn during(&self, what: impl fmt::Display) -> Self {
        let fault = self.reason.because(format_args!("{what}: {}", self.detail));
        Self { http_status: self.http_status, ..fault }
    }
}
