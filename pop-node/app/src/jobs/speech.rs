//! Speech engines, which are commands or servers with OpenAI's audio API. None is linked in.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use app_core::job::{Fault, Phrase, Reason, Utterance};
use app_core::sound::encode_wav;
use pop_shell::config::{Engine, SpeechConfig};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use url::Url;

use super::http::{Body, Client, Exchange};
use super::prompts::FILE_BYTES_MAX;

/// Includes the wait for a free slot.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(15);
/// Up to this many commands of each kind run at once.
const COMMANDS_MAX: usize = 4;
const TRANSCRIPT_CHARS_MAX: usize = 2000;
const ESPEAK: [&str; 7] = ["espeak-ng", "--stdin", "--stdout", "-b", "1", "-v", "{voice}"];

pub(super) struct Speech {
    config: SpeechConfig,
    saying: Semaphore,
    transcribing: Semaphore,
}

impl Speech {
    pub(super) fn new(mut config: SpeechConfig) -> Self {
        if config.say == Engine::default() {
            config.say.command = ESPEAK.map(String::from).into();
        }
        Self {
            config,
            saying: Semaphore::new(COMMANDS_MAX),
            transcribing: Semaphore::new(COMMANDS_MAX),
        }
    }

    /// Returns all that decides how a phrase sounds.
    pub(super) fn describe(&self, phrase: &Phrase) -> String {
        let Engine { command, url, model, .. } = &self.config.say;
        json!([command, url, model, self.voice(phrase), phrase.language, phrase.text]).to_string()
    }

    fn voice(&self, phrase: &Phrase) -> String {
        let language = or_english(&phrase.language);
        let names = [phrase.voice.as_str(), language, primary(language), "default"];
        // Documents that were written for another provider name voices that no engine here has.
        let foreign = matches!(phrase.voice.as_str(), "" | "man" | "woman" | "alice")
            || phrase.voice.contains('.');
        match names.into_iter().find_map(|name| self.config.voices.get(name)) {
            Some(voice) => voice.clone(),
            None if self.config.say.url.is_none() => primary(language).to_lowercase(),
            None if foreign => "alloy".to_owned(),
            None => phrase.voice.clone(),
        }
    }

    /// Returns a sound file.
    pub(super) async fn say(&self, client: &Client, phrase: &Phrase) -> Result<Vec<u8>, Fault> {
        let engine = &self.config.say;
        let voice = self.voice(phrase);
        let synthesized = async {
            let Some(url) = &engine.url else {
                let _turn = self.saying.acquire().await?;
                return run(
                    &command_line(engine, &voice, &phrase.language),
                    phrase.text.as_bytes(),
                )
                .await;
            };
            let model = engine.model.as_deref().unwrap_or("tts-1");
            let order = json!({ "model": model, "voice": voice, "input": phrase.text, "response_format": "wav" });
            let body = Body { kind: "application/json".into(), bytes: order.to_string().into() };
            post(client, url, engine.key_file.as_deref(), body).await
        };
        check_outcome("say", timeout(ENGINE_TIMEOUT, Box::pin(synthesized)).await.ok())
    }

    pub(super) async fn transcribe(
        &self,
        client: &Client,
        utterance: &Utterance,
    ) -> Result<String, Fault> {
        let engine = &self.config.transcribe;
        let wav = encode_wav(&utterance.sound);
        let written = async {
            let Some(url) = &engine.url else {
                let _turn = self.transcribing.acquire().await?;
                return run(&command_line(engine, "", &utterance.language), &wav).await;
            };
            let model = engine.model.as_deref().unwrap_or("whisper-1");
            let fields = [
                ("model", model),
                ("language", primary(&utterance.language)),
                ("prompt", &utterance.hints),
            ];
            let mut fields =
                fields.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
            fields.retain(|(_, value)| !value.is_empty());
            let answer = post(
                client,
                url,
                engine.key_file.as_deref(),
                Body::multipart(&fields, "file", &wav),
            )
            .await?;
            let answer: Value =
                serde_json::from_slice(&answer).context("the answer is not JSON")?;
            Ok(answer.get("text").and_then(Value::as_str).context("the answer has no text")?.into())
        };
        let text =
            check_outcome("transcribe", timeout(ENGINE_TIMEOUT, Box::pin(written)).await.ok())?;
        Ok(String::from_utf8_lossy(&text).trim().chars().take(TRANSCRIPT_CHARS_MAX).collect())
    }
}

fn command_line(engine: &Engine, voice: &str, language: &str) -> Vec<String> {
    let fill =
        |word: &String| word.replace("{voice}", voice).replace("{language}", or_english(language));
    engine.command.iter().map(fill).collect()
}

fn or_english(language: &str) -> &str {
    if language.is_empty() { "en-US" } else { language }
}

fn primary(language: &str) -> &str {
    language.split(['-', '_']).next().unwrap_or_default()
}

fn check_outcome(engine: &str, outcome: Option<Result<Vec<u8>>>) -> Result<Vec<u8>, Fault> {
    let outcome = outcome.context("no result within 15 s").flatten();
    outcome
        .map_err(|error| Reason::Speech.because(format_args!("[apps.speech] {engine}: {error:#}")))
}

async fn post(client: &Client, url: &str, key_file: Option<&Path>, body: Body) -> Result<Vec<u8>> {
    let mut headers = Vec::new();
    if let Some(file) = key_file {
        // The file is read each time, so that a key can be changed without a restart.
        let key = tokio::fs::read_to_string(file).await.context("cannot read key_file")?;
        headers.push(("authorization", format!("Bearer {}", key.trim())));
    }
    let url = Url::parse(url)?;
    let exchange =
        Exchange { url: &url, access: None, headers, body: Some(body), limit: FILE_BYTES_MAX };
    let answer = client.exchange(exchange).await?;
    ensure!(answer.status.is_success(), "the engine answered {}", answer.status);
    Ok(answer.body)
}

/// No shell reads the command, and what callers and apps wrote goes to its standard input.
async fn run(command: &[String], input: &[u8]) -> Result<Vec<u8>> {
    let (program, arguments) = command.split_first().context("give it a command or a url")?;
    let mut child = tokio::process::Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {program}; is it installed?"))?;
    let (Some(mut stdin), Some(stdout), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        bail!("{program} has no pipes");
    };
    let feed = async move { stdin.write_all(input).await };
    let (_, output, complaint) = tokio::join!(feed, read_bounded(stdout), read_bounded(stderr));
    let status = child.wait().await?;
    if !status.success() {
        bail!(
            "{program} failed ({status}): {}",
            String::from_utf8_lossy(&complaint?).lines().last().unwrap_or_default()
        );
    }
    Ok(output?)
}

async fn read_bounded(pipe: impl AsyncRead + Unpin) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    pipe.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).await?;
    Ok(bytes)
}
