//! desk's chat engine with a real Ollama.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use chaos::lab::admin;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::desk::{Api, CHAT_SECRET, TIMEOUT, init_alone, tool, write_in_chat};

use crate::run;

const OLLAMA: &str = "127.0.0.1:18620";
/// Ollama finds no template in this model's files.
const TEMPLATE: &str = "{{ range .Messages }}<|im_start|>{{ .Role }}\n{{ .Content }}<|im_end|>\n\
    {{ end }}<|im_start|>assistant\n";

/// Starts Ollama with the model `small`.
async fn start_ollama(dir: &Path) -> Result<Process> {
    let ollama = |command: &[&str]| {
        let settings = [format!("OLLAMA_HOST={OLLAMA}"), "OLLAMA_NO_CLOUD=1".to_owned()];
        let words = settings.into_iter().chain([tool("ollama/bin/ollama")?]);
        anyhow::Ok(Vec::from_iter(words.chain(command.iter().map(|&word| word.to_owned()))))
    };
    let mut server = start_in(dir, "ollama", "env", ollama(&["serve"])?)?;
    eventually("Ollama listens", TIMEOUT, async || {
        server.check()?;
        Ok(tokio::net::TcpStream::connect(OLLAMA.parse::<SocketAddr>()?).await.ok())
    })
    .await?;
    // Several threads wait for each other on a busy machine.
    let parameters = "PARAMETER stop <|im_end|>\nPARAMETER num_thread 1";
    let model =
        format!("FROM {}\nTEMPLATE \"\"\"{TEMPLATE}\"\"\"\n{parameters}\n", tool("chat-model")?);
    std::fs::write(dir.join("Modelfile"), model)?;
    let mut create = tokio::process::Command::new("env");
    create.args(ollama(&["create", "small"])?).current_dir(dir).env("HOME", dir);
    let output = create.output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(server)
}

/// So small a model is often wrong or late, so it is asked until one proposal has the schema's form.
async fn answer_with_the_model(api: &Api) -> Result<()> {
    let article =
        json!({ "title": "Returns", "text": "Send it back within 30 days.", "purpose": "public" });
    api.send("PUT /v1/articles/returns/en", &article).await?;
    api.send("PUT /v1/documents/settings/bot", &json!({ "text": "model = 'choose'" })).await?;
    let count = async |name: &str| {
        let metrics = admin::get("127.0.0.1:9445".parse()?, "/metrics").await?;
        let samples =
            metrics.lines().filter_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        anyhow::Ok(samples.sum::<f64>())
    };
    let answered = "desk_engine_requests_total{engine=\"chat\",result=\"ok\"}";
    let discarded = "desk_dropped_total{what=\"bot_proposal\"}";
    for text in ["Returns", "Can I return it?", "How do returns work?", "Send it back?"].repeat(3) {
        let before = [count(answered).await? + 1.0, count(discarded).await?];
        let turn = api.send("POST /v1/bot/chats", &json!({ "text": text })).await?;
        ensure!(turn["steps"].to_string().contains("automatic assistant"), "{turn}");
        if [count(answered).await?, count(discarded).await?] == before {
            return Ok(());
        }
    }
    anyhow::bail!("no proposal had the form of the schema")
}

#[test]
fn long_ollama_summarizes_and_proposes_and_the_check_finds_a_cut_answer_and_a_missing_model() {
    run(async {
        let dir = tempfile::tempdir()?;
        let _ollama = start_ollama(&dir.path().join("ollama")).await?;
        let mut desk = init_alone(&dir.path().join("desk"), "127.0.0.1:8445", "").await?;
        let url = format!("url = 'http://{OLLAMA}/v1/chat/completions'");
        desk.edit("desk.toml", |text| format!("{text}[engines.chat]\n{url}\nmodel = 'small'\n"))?;
        desk.edit("desk.toml", |text| text.replace("#admin =", "admin ="))?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;

        write_in_chat(&desk, &json!({ "sub": "7" }), "1", "Where is my parcel?").await?;
        let list = api.wait_for("/v1/conversations", "/items/0").await?;
        let id = list["items"][0]["id"].as_str().context("no id")?;
        let summary = api.send(&format!("POST /v1/assist/{id}/summary"), &Value::Null).await?;
        ensure!(summary["text"].as_str().is_some_and(|text| text.len() > 10), "{summary}");
        answer_with_the_model(&api).await?;

        for (keys, expected) in [
            ("model = 'small'", "chat model: it answers"),
            ("model = 'small'\nmax_tokens = 1", "engines.chat: its answer was cut off"),
            ("model = 'absent'", "404 Not Found (code not_found_error); check url and model"),
        ] {
            desk.edit("desk.toml", |text| {
                let rest = text.split("[engines.chat]\nurl").next().unwrap_or_default();
                format!("{rest}[engines.chat]\n{url}\n{keys}\n")
            })?;
            // The check fails in any case, because there is no mesh.
            eventually(expected, TIMEOUT, async || {
                let printed = desk.run("check").await.unwrap_or_else(|error| error.to_string());
                Ok(printed.contains(expected).then_some(()))
            })
            .await?;
        }
        Ok(())
    });
}
