//! Speech engines for desk: a scripted one, for which each line of its script is a tone, and the real ones.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::tones::{FRAME, tone_amplitude};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio_tungstenite::tungstenite::Message;

use super::tool;

pub const APERTIUM: &str = "[engines.translation]\ncommand = ['apertium', '-u', '{from3}-{to3}']\n";
pub const ESPEAK: &str =
    "[engines.synthesis]\ncommand = ['espeak-ng', '--stdin', '--stdout', '-v', '{voice}']\n";
pub const SUMMARY: &str = "The customer asked about a parcel.";
/// Downloads of the models are included.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const AMPLITUDE: f32 = 4_000.0;
/// Above what a neighbouring line's tone causes where it begins, ends or skips samples in the middle of a frame.
const AMPLITUDE_MIN: f32 = AMPLITUDE / 4.0;

/// The first line is what the engine hears in any other speech.
#[derive(Clone, Copy)]
pub struct Script(pub &'static [&'static str]);

impl Script {
    pub fn hz(self, line: &str) -> Result<u16> {
        let index = self.0.iter().position(|own| *own == line).context("no such line")?;
        Ok(1_100 + 200 * u16::try_from(index)?)
    }

    /// Returns a second of a line's tone.
    pub fn sound(self, line: &str) -> Result<Vec<i16>> {
        let step = std::f32::consts::TAU * f32::from(self.hz(line)?) / 8_000.0;
        Ok((0..8_000_u16).map(|n| (AMPLITUDE * (step * f32::from(n)).sin()) as i16).collect())
    }

    /// Returns how many frames of 8 kHz have a line's tone.
    pub fn count(self, line: &str, samples: &[i16]) -> usize {
        let has = |frame: &&[i16]| {
            self.hz(line).is_ok_and(|hz| tone_amplitude(frame.iter().copied(), hz) >= AMPLITUDE_MIN)
        };
        samples.chunks_exact(FRAME).filter(has).count()
    }

    fn recognize(self, samples: &[i16]) -> String {
        let lines = self.0.iter().copied().filter(|line| self.count(line, samples) >= 25);
        let text = Vec::from_iter(lines).join(" ");
        let is_speech =
            samples.iter().filter(|sample| sample.unsigned_abs() > 1_000).count() > 1_000;
        self.0
            .first()
            .filter(|_| text.is_empty() && is_speech)
            .map_or(text, |other| (*other).to_owned())
    }
}

pub fn to_samples(bytes: &[u8]) -> Vec<i16> {
    bytes.as_chunks().0.iter().copied().map(i16::from_le_bytes).collect()
}

/// Serves transcription by both protocols, and chat. Dropping it breaks its connections.
pub struct ScriptedEngine(JoinHandle<()>);

impl Drop for ScriptedEngine {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl ScriptedEngine {
    pub async fn start(address: SocketAddr, script: Script) -> Result<Self> {
        let listener = TcpListener::bind(address).await?;
        Ok(Self(tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(async move {
                    let mut first = [0];
                    socket.peek(&mut first).await?;
                    if first == *b"G" {
                        listen(socket, script).await
                    } else {
                        answer(socket, script).await
                    }
                });
            }
        })))
    }
}

async fn listen(socket: TcpStream, script: Script) -> Result<()> {
    let mut socket = tokio_tungstenite::accept_async(socket).await?;
    let mut samples = Vec::new();
    loop {
        let message = socket.next().await.context("no CloseStream")??;
        let is_final = message.is_text();
        if let Message::Binary(bytes) = message {
            samples.extend(to_samples(&bytes).into_iter().skip(1).step_by(2));
        }
        let text = script.recognize(&samples);
        let words = if is_final { usize::MAX } else { 3 };
        let text = Vec::from_iter(text.split(' ').take(words)).join(" ");
        let result = json!({ "is_final": is_final, "channel": { "alternatives": [{ "transcript": text }] } });
        socket.send(result.to_string().into()).await?;
        if is_final {
            return Ok(socket.close(None).await?);
        }
    }
}

async fn answer(socket: TcpStream, script: Script) -> Result<()> {
    let mut socket = BufReader::new(socket);
    let mut head = String::new();
    while socket.read_line(&mut head).await? > 2 {}
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no length")?.parse()?];
    socket.read_exact(&mut body).await?;
    let answer = match body.windows(4).position(|it| it == b"RIFF") {
        Some(at) => {
            json!({ "text": script.recognize(&to_samples(body.get(at + 44..).unwrap_or_default())) })
        }
        None => {
            let body = String::from_utf8_lossy(&body);
            let verdict = json!({ "answer": "yes", "quote": script.0.first() }).to_string();
            let content = match body.contains("sentiment") {
                true if body.contains("is late") => "negative",
                true => "neutral",
                false if body.contains("Question:") => &verdict,
                false => SUMMARY,
            };
            json!({ "choices": [{ "message": { "content": content } }] })
        }
    };
    let response = format!(
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: application/json\r\n\r\n{answer}"
    );
    Ok(socket.write_all(response.as_bytes()).await?)
}

/// Returns a text in espeak-ng's voice, at 8 kHz and without silence at its end.
pub async fn speak(voice: &str, text: &str) -> Result<Vec<i16>> {
    let mut espeak = tokio::process::Command::new("espeak-ng");
    let output = espeak
        .args(["--stdout", "-s", "150", "-v", voice, text])
        .stdin(Stdio::null())
        .output()
        .await?;
    ensure!(output.status.success(), "espeak-ng has failed");
    let mut samples = app_core::sound::decode(&output.stdout).map_err(anyhow::Error::msg)?.to_vec();
    while samples.pop_if(|sample| sample.unsigned_abs() < 200).is_some() {}
    Ok(samples)
}

/// The servers of `deploy/speech-engines`, which end when this is dropped.
pub struct RealEngines {
    process: Process,
    /// The tables for `desk.toml` that the script has printed.
    pub config: String,
}

impl Drop for RealEngines {
    fn drop(&mut self) {
        self.process.stop(Duration::from_secs(10));
    }
}

impl RealEngines {
    pub async fn start(dir: &Path, port: u16) -> Result<Self> {
        let script = crate::root().join("deploy/speech-engines").display().to_string();
        let arguments = vec!["--dir".into(), tool("speech")?, "--port".into(), port.to_string()];
        let mut process = start_in(dir, "engines", &script, arguments)?;
        let config = eventually("the engines are ready", START_TIMEOUT, async || {
            process.check()?;
            let log = std::fs::read_to_string(process.log())?;
            Ok(log
                .find("[engines.")
                .zip(log.find("Press Ctrl-C"))
                .map(|(from, to)| log[from..to].to_owned()))
        })
        .await?;
        Ok(Self { process, config })
    }
}
