//! Phones and agents in the test page. Each sends a tone and reports what it hears.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use pop_media::codec::ulaw_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::page::{Page, poll};
use crate::endpoint;
use crate::endpoint::tones::TonePhone;

/// How far a measured frequency may be from the one that was sent. Opus blurs high tones at first.
const TOLERANCE: f64 = 0.06;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Library {
    Voxmesh,
    JsSip,
    /// Uses only the first POP.
    SipJs,
}

#[derive(Clone, Default, Serialize)]
pub struct PhoneOptions<'a> {
    /// The token's subject, and the phone's name in the page.
    pub user: &'a str,
    pub trunk: &'a str,
    pub token: &'a str,
    /// WebSocket URLs, the preferred one first.
    pub pops: &'a [String],
    pub tone_hz: u16,
    /// Answers every call at once.
    pub answers: bool,
    /// `RTCIceServer` dictionaries.
    pub ice_servers: &'a [Value],
    pub relay_only: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CallState {
    None,
    Ringing,
    Calling,
    Connecting,
    Active,
    Ended,
}

#[derive(Debug, Clone, Deserialize)]
pub struct PhoneState {
    pub is_registered: bool,
    pub call: CallState,
    /// Why the registration failed, or why the last call ended.
    pub error: Option<String>,
}

/// A steady tone in the decoded audio. Times are Unix milliseconds, and accurate to about 40 ms.
/// A decoder conceals the first 100 ms or so of a loss.
#[derive(Debug, Clone, Deserialize)]
pub struct Tone {
    pub hz: f64,
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Hearing {
    /// The dominant frequency of the last 85 ms.
    pub hz: f64,
    /// Their level in dBFS. Phones send -15.
    pub level_db: f64,
    /// The last 1,000 tones of all calls, the oldest first.
    pub tones: Vec<Tone>,
    /// The sources that the browser still lists for this call, the latest last.
    pub ssrcs: Vec<u32>,
    /// Such as `audio/opus`.
    pub codec: Option<String>,
}

impl Hearing {
    /// Returns the periods in which this tone was heard.
    pub fn periods(&self, hz: u16) -> impl Iterator<Item = &Tone> {
        self.tones.iter().filter(move |tone| is_near(tone.hz, hz))
    }

    pub fn hears(&self, hz: u16) -> bool {
        is_near(self.hz, hz) && self.periods(hz).any(|tone| tone.ended_ms.is_none())
    }
}

fn is_near(measured: f64, hz: u16) -> bool {
    (measured / f64::from(hz) - 1.0).abs() <= TOLERANCE
}

#[derive(Debug, Clone)]
pub struct Phone {
    page: Page,
    /// Its name as a JavaScript string.
    key: Value,
}

impl Phone {
    /// Adds a phone to the test page. It starts to register.
    pub async fn add(page: &Page, library: Library, options: &PhoneOptions<'_>) -> Result<Self> {
        page.wait_for("globalThis.lab").await?;
        page.run(&format!("lab.addPhone({}, {})", json!(library), json!(options))).await?;
        Ok(Self { page: page.clone(), key: json!(options.user) })
    }

    async fn run(&self, call: &str) -> Result<()> {
        self.page.run(&format!("lab.phones[{}].{call}", self.key)).await
    }

    /// Calls a number or a user.
    pub async fn call(&self, target: &str) -> Result<()> {
        self.run(&format!("call({})", json!(target))).await
    }

    /// Holds or resumes by re-INVITE.
    pub async fn hold(&self, on: bool) -> Result<()> {
        self.run(&format!("hold({on})")).await
    }

    /// Sends RFC 4733 events.
    pub async fn send_digits(&self, digits: &str) -> Result<()> {
        self.run(&format!("digits({})", json!(digits))).await
    }

    pub async fn hang_up(&self) -> Result<()> {
        self.run("hangUp()").await
    }

    pub async fn state(&self) -> Result<PhoneState> {
        self.page.eval(&format!("lab.phones[{}].state()", self.key)).await
    }

    pub async fn hearing(&self) -> Result<Hearing> {
        self.page.eval(&format!("lab.meters[{}].report()", self.key)).await
    }

    /// Gives `tones` what the phone has decoded since the last call. The first call starts the capture.
    pub async fn capture(&self, tones: &TonePhone) -> Result<()> {
        let frames: Vec<(u64, Vec<i16>)> =
            self.page.eval(&format!("lab.meters[{}].takeFrames()", self.key)).await?;
        let (now, unix) = (endpoint::now(), UNIX_EPOCH.elapsed()?);
        for (at_ms, samples) in frames {
            let age = unix.saturating_sub(Duration::from_millis(at_ms));
            let payload = Vec::from_iter(samples.into_iter().map(ulaw_encode));
            tones.hearing().add(&payload, now.before(age));
        }
        Ok(())
    }

    pub async fn wait_for(&self, wanted: impl Fn(&PhoneState) -> bool) -> Result<PhoneState> {
        poll(async || {
            let state = self.state().await?;
            ensure!(wanted(&state), "{} has {state:?}", self.key);
            Ok(state)
        })
        .await
    }

    pub async fn wait_for_call(&self, call: CallState) -> Result<PhoneState> {
        self.wait_for(|state| state.call == call).await
    }

    pub async fn wait_for_hearing(&self, wanted: impl Fn(&Hearing) -> bool) -> Result<Hearing> {
        poll(async || {
            let hearing = self.hearing().await?;
            ensure!(wanted(&hearing), "{} has {hearing:?}", self.key);
            Ok(hearing)
        })
        .await
    }

    pub async fn wait_for_tone(&self, hz: u16) -> Result<Hearing> {
        self.wait_for_hearing(|hearing| hearing.hears(hz)).await
    }

    /// Gives a phone of voxmesh.js an `Agent`, whose status stays as the router has it.
    pub async fn add_agent(&self, nodes: &[String], auto_answer: bool) -> Result<()> {
        self.page.run(&format!("lab.addAgent({}, {}, {auto_answer})", self.key, json!(nodes))).await
    }

    /// Evaluates a member of that `Agent`, such as `setStatus('available')` or `state.items`.
    pub async fn agent(&self, member: &str) -> Result<Value> {
        self.page.eval(&format!("lab.agents[{}].{member}", self.key)).await
    }
}
