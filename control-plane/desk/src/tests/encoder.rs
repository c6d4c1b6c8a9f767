//! The built-in encoder and `desk model fetch`, with a tiny model. A long test uses the real one.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect};
use desk_automation::knowledge::index;
use desk_platform::config::Config;
use desk_platform::engines::download::{Model, ModelFile};
use desk_platform::engines::embeddings::Vector;
use desk_platform::engines::installation::install;
use desk_platform::now;
use futures_util::FutureExt as _;
use serde_json::{Map, Value, json};

use super::engines::finding;
use super::site::{Site, serve};
use crate::cli::model::{Options, fetch};

const TOKENS: &str = "[PAD] [UNK] [CLS] [SEP] when are you open return an item ##s ?";
const HIDDEN: usize = 16;
const WIDE: usize = 24;
const POSITIONS: usize = 32;
const QUESTION: &str = "When are you open?";
/// The vector that sentence-transformers 5.3 computes for `QUESTION` with seed 1, scaled to 127.
const EXPECTED: [i8; HIDDEN] =
    [-84, 89, -16, 36, -51, -88, -105, -59, 17, 127, -24, -4, 19, 29, 28, 13];
const TIMEOUT: Duration = Duration::from_secs(10);

fn shapes() -> Vec<(String, Vec<usize>)> {
    let tables = [("word", TOKENS.split(' ').count()), ("position", POSITIONS), ("token_type", 2)];
    let mut all =
        Vec::from_iter(tables.map(|(kind, rows)| {
            (format!("embeddings.{kind}_embeddings.weight"), vec![rows, HIDDEN])
        }));
    let mut add = |name: String, shape: &[usize]| {
        all.push((format!("{name}.weight"), shape.to_vec()));
        all.push((format!("{name}.bias"), vec![shape[0]]));
    };
    add("embeddings.LayerNorm".into(), &[HIDDEN]);
    for layer in 0..2 {
        for (name, shape) in [
            ("attention.self.query", &[HIDDEN, HIDDEN][..]),
            ("attention.self.key", &[HIDDEN, HIDDEN]),
            ("attention.self.value", &[HIDDEN, HIDDEN]),
            ("attention.output.dense", &[HIDDEN, HIDDEN]),
            ("attention.output.LayerNorm", &[HIDDEN]),
            ("intermediate.dense", &[WIDE, HIDDEN]),
            ("output.dense", &[HIDDEN, WIDE]),
            ("output.LayerNorm", &[HIDDEN]),
        ] {
            add(format!("encoder.layer.{layer}.{name}"), shape);
        }
    }
    all
}

fn weights(mut seed: u32) -> Vec<u8> {
    let mut header = Map::new();
    let mut data = Vec::new();
    for (name, shape) in shapes() {
        let start = data.len();
        let mean = f32::from(name.ends_with("LayerNorm.weight"));
        for _ in 0..shape.iter().product::<usize>() {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            data.extend((mean + (seed >> 16) as f32 / 65_536.0 - 0.5).to_le_bytes());
        }
        let entry = json!({ "dtype": "F32", "shape": shape, "data_offsets": [start, data.len()] });
        header.insert(name, entry);
    }
    let header = Value::from(header).to_string().into_bytes();
    [(header.len() as u64).to_le_bytes().to_vec(), header, data].concat()
}

fn tiny_model(seed: u32) -> [(&'static str, Vec<u8>); 3] {
    let vocab = Map::from_iter(TOKENS.split(' ').zip(0..).map(|(it, id)| (it.into(), json!(id))));
    let config = json!({
        "model_type": "bert", "vocab_size": vocab.len(), "hidden_size": HIDDEN,
        "intermediate_size": WIDE, "num_hidden_layers": 2, "num_attention_heads": 2,
        "max_position_embeddings": POSITIONS, "type_vocab_size": 2, "layer_norm_eps": 1e-12,
    });
    let tokenizer = json!({
        "normalizer": { "type": "BertNormalizer", "lowercase": true },
        "model": { "type": "WordPiece", "vocab": vocab },
    });
    [
        ("config.json", config.to_string().into()),
        ("tokenizer.json", tokenizer.to_string().into()),
        ("model.safetensors", weights(seed)),
    ]
}

fn write_model(dir: &Path, seed: u32) {
    std::fs::create_dir_all(dir).unwrap();
    for (name, bytes) in tiny_model(seed) {
        std::fs::write(dir.join(name), bytes).unwrap();
    }
}

impl Site {
    async fn with_encoder(&self, path: &str) -> Self {
        self.sibling(&|text| {
            format!("{text}[engines.embeddings]\npath = '{path}'\nconcurrency = 1")
        })
        .await
    }

    async fn embed(&self, texts: &[&str], timeout: Duration) -> anyhow::Result<Vec<Vector>> {
        self.desk.embeddings().unwrap().embed(&self.desk, texts, timeout).await
    }

    async fn knowledge_finding(&self) -> String {
        index::check(&self.desk).await.unwrap_or_else(|error| format!("{error:#}"))
    }
}

async fn start() -> Site {
    let site = Site::start(false).await;
    write_model(&site.dir.path().join("model"), 1);
    site.with_encoder("model").await
}

#[tokio::test]
async fn a_vector_is_that_of_sentence_transformers_alone_and_in_a_batch() {
    let site = start().await;
    let expected = Vector::from_bytes(&EXPECTED.map(i8::cast_unsigned));
    let long = "return items ".repeat(100);
    for texts in [&[QUESTION][..], &[&long, "", QUESTION]] {
        let vectors = site.embed(texts, TIMEOUT).await.unwrap();
        let cosine = vectors.last().unwrap().cosine(&expected).unwrap();
        assert!(vectors.len() == texts.len() && cosine > 0.9999, "{cosine}");
    }
}

#[tokio::test]
async fn search_uses_the_folder_and_only_another_model_needs_new_vectors() {
    let plain = Site::start(false).await;
    assert!(plain.knowledge_finding().await.contains("desk model fetch"));
    let dir = plain.dir.path();
    write_model(&dir.join("model"), 1);
    let site = plain.with_encoder("model").await;
    site.article("hours/en", QUESTION, "Nine to five.", "public").await;
    site.run_jobs(now()).await;
    let found = site.api.send("POST /v1/article-searches", json!({ "query": "open?" })).await.ok();
    assert_eq!(found["uses_embeddings"], true);

    write_model(&dir.join("copy"), 1);
    assert!(plain.with_encoder("copy").await.knowledge_finding().await.contains("have vectors"));
    write_model(&dir.join("model"), 2);
    assert!(plain.with_encoder("model").await.knowledge_finding().await.contains("no vector yet"));
    assert!(site.knowledge_finding().await.contains("overwritten while in use"));
}

#[tokio::test]
async fn a_question_does_not_wait_for_indexing_and_waiting_requests_are_bounded() {
    let site = start().await;
    let passages = [QUESTION; 3_000];
    // A request that is no longer polled keeps its place, as if its batch took forever.
    let stall = || {
        let mut indexing = Box::pin(site.embed(&passages, Duration::from_secs(120)));
        assert!(indexing.as_mut().now_or_never().is_none());
        indexing
    };
    let mut stalled = Vec::from_iter((0..255).map(|_| stall()));
    assert!(site.embed(&[QUESTION], TIMEOUT).await.is_ok());

    stalled.push(stall());
    let refusal = site.embed(&[QUESTION], TIMEOUT).await.err().unwrap();
    assert!(format!("{refusal:#}").contains("256 requests are already waiting"), "{refusal:#}");
    stalled.clear();
    assert!(site.embed(&[QUESTION], TIMEOUT).await.is_ok());
}

fn replace(bytes: &[u8], old: &str, new: &str) -> Vec<u8> {
    let at = bytes.windows(old.len()).position(|part| part == old.as_bytes()).unwrap();
    [&bytes[..at], new.as_bytes(), &bytes[at + old.len()..]].concat()
}

#[tokio::test]
async fn a_missing_damaged_or_unsupported_model_is_named_and_words_still_find_articles() {
    let plain = Site::start(false).await;
    plain.article("hours/en", QUESTION, "Nine to five.", "public").await;
    let site = plain.with_encoder("absent").await;
    assert!(
        site.knowledge_finding().await.contains("config.json is missing; run desk model fetch")
    );
    let found = site.api.send("POST /v1/article-searches", json!({ "query": "open" })).await.ok();
    assert_eq!(found["items"][0]["article"]["name"], "hours");

    let [(config, settings), (tokenizer, tokens), (model, weights)] = tiny_model(1);
    let end = weights.len() - 4;
    for (name, bytes, expected) in [
        (model, weights[..end].to_vec(), "model.safetensors is truncated: it has"),
        (model, Vec::new(), "model.safetensors is truncated"),
        (model, b"version https://git-lfs".to_vec(), "is not in the safetensors format"),
        (model, replace(&weights, "F32", "F16"), "is F16, and must be F32"),
        (model, [&weights[..end], &f32::NAN.to_le_bytes()].concat(), "results are not numbers"),
        (config, replace(&settings, "bert", "mpnet"), "model_type is \"mpnet\""),
        (config, replace(&settings, ":24", ":48"), "but [48, 16] by config.json"),
        (config, replace(&settings, "heads\":2", "heads\":0"), "multiple of num_attention_heads"),
        (tokenizer, tokens[..50].to_vec(), "tokenizer.json is damaged"),
        (tokenizer, replace(&tokens, "WordPiece", "BPE"), "must be Unigram or WordPiece"),
        (tokenizer, replace(&tokens, ":12", ":13"), "has more tokens than model.safetensors"),
    ] {
        let dir = plain.dir.path().join("model");
        write_model(&dir, 1);
        std::fs::write(dir.join(name), bytes).unwrap();
        let finding = plain.with_encoder("model").await.knowledge_finding().await;
        assert!(finding.contains(expected), "{finding}");
    }
}

const CONFIG: &str = "# Mine\nlisten = '127.0.0.1:0'\nurl = 'http://127.0.0.1:8445'\n\
    master_key = 'master'\n[mesh]\ntenant = 'acme'\ntrunk = 'web'\nsigning_key = 'signing'\n\
    secret_file = 'app'\npops = ['ws://127.0.0.1:1']\ncentre = ['ws://127.0.0.1:1']\n";

type Ranges = Arc<Mutex<Vec<usize>>>;

/// Serves the tiny model behind a redirection, as the first part of the URL says. Logs where each answer starts.
async fn serve_hub() -> (String, Ranges) {
    let ranges = Ranges::default();
    let log = ranges.clone();
    let handle = async move |request: Request| {
        let path = request.uri().path();
        if path.contains("/acme/tiny/resolve/1/") {
            return Redirect::temporary(&path.replace("resolve", "cdn")).into_response();
        }
        let (_, bytes) = tiny_model(1).into_iter().find(|(name, _)| path.ends_with(name)).unwrap();
        let range = request.headers().get("range").map(|value| value.to_str().unwrap());
        let start = range.map_or(0, |range| range[6..range.len() - 1].parse().unwrap());
        log.lock().unwrap().push(start);
        match path.split('/').nth(1).unwrap() {
            "broken" if bytes.len() > 1_000 => bytes[..1_000].to_vec().into_response(),
            "forged" => vec![b' '; bytes.len()].into_response(),
            "absent" => StatusCode::NOT_FOUND.into_response(),
            "plain" => bytes.into_response(),
            _ => (StatusCode::PARTIAL_CONTENT, bytes[start..].to_vec()).into_response(),
        }
    };
    (serve(Router::new().fallback(handle)).await, ranges)
}

fn describe_tiny() -> &'static Model<'static> {
    let files = tiny_model(1).map(|(name, bytes)| {
        let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &bytes);
        ModelFile { name, bytes: bytes.len() as u64, sha256: hex::encode(hash.as_ref()).leak() }
    });
    Box::leak(Box::new(Model {
        repository: "acme/tiny",
        revision: "1",
        files: Vec::from(files).leak(),
    }))
}

async fn fetch_tiny(config: &Path, hub: &str, dir: Option<&Path>) -> String {
    let options = Options { dir: dir.map(Into::into), hub: hub.parse().unwrap() };
    fetch(describe_tiny(), config, &options).await.unwrap_or_else(|error| format!("{error:#}"))
}

#[tokio::test]
async fn an_administrator_turns_on_the_model_for_every_instance() {
    let (hub, _) = serve_hub().await;
    let site = Site::start(false).await;
    let other = site.sibling(&|text| text).await;
    site.article("hours/en", QUESTION, "Nine to five.", "public").await;
    let turn_on = async |site: &Site, hub: &str| {
        site.put("engine/embeddings", &format!("hub = '{hub}'"), None).await.ok();
        site.api.get("/v1/engines").await;
        install(&site.desk, describe_tiny()).await.unwrap();
        other.api.get("/v1/engines").await
    };
    let uses_model = async |site: &Site| {
        let found = site.api.send("POST /v1/article-searches", json!({ "query": "open?" })).await;
        found.ok()["uses_embeddings"] == true
    };
    site.put("engine/embeddings", "hub = 'mirror'", None).await.refused(400, "hub");

    let confined = site.sibling(&|text| text.replace("reach = ['127.0.0.1']", "")).await;
    assert_eq!(turn_on(&confined, &hub).await["downloads"][0]["failure"]["cause"], "network");
    for (path, cause, expected) in [
        ("absent", "network", "answered 404"),
        ("forged", "hash", "SHA-256"),
        ("broken", "interrupted", "it ended after 1000"),
    ] {
        let state = turn_on(&site, &format!("{hub}/{path}")).await;
        assert_eq!(state["downloads"][0]["failure"]["cause"], cause, "{state}");
        assert!(finding(&other, "model download").await.contains(expected));
        assert_eq!(state["has_model"], false);
    }

    let state = turn_on(&site, &hub).await;
    assert_eq!(json!([state["has_model"], state["downloads"]]), json!([true, []]));
    assert_eq!(site.api.get("/v1/bot").await["lacks_vectors"], true);
    site.run_jobs(now()).await;
    let restarted = site.sibling(&|text| text).await;
    assert!(uses_model(&other).await && uses_model(&restarted).await);
    assert_eq!(finding(&restarted, "model download").await, "Ok: it is downloaded");

    let configured = site.with_encoder("absent").await;
    assert_eq!(configured.api.get("/v1/engines").await["embeddings"], "configuration");
    assert!(!uses_model(&configured).await);
    configured.put("engine/embeddings", "", None).await.refused(409, "desk.toml");
    site.api.ask("DELETE /v1/documents/engine/embeddings").await.ok();
    assert_eq!(other.api.get("/v1/engines").await["embeddings"], "none");
    assert!(!uses_model(&other).await);
}

#[tokio::test]
async fn a_fetch_checks_hashes_continues_and_then_changes_the_configuration() {
    let (hub, ranges) = serve_hub().await;
    let home = tempfile::tempdir().unwrap();
    let config = home.path().join("desk.toml");
    let weights = home.path().join("model/model.safetensors");
    std::fs::write(&config, CONFIG).unwrap();
    for (hub, expected) in [
        ("http://127.0.0.1:1".to_owned(), "cannot be reached"),
        (format!("{hub}/absent"), "answered 404"),
        (format!("{hub}/forged"), "config.json was not downloaded: its SHA-256 is not"),
        (format!("{hub}/broken"), "it ended after 1000 of"),
    ] {
        let printed = fetch_tiny(&config, &hub, None).await;
        assert!(printed.contains(expected), "{printed}");
        assert!(!weights.exists() && std::fs::read_to_string(&config).unwrap() == CONFIG);
    }

    ranges.lock().unwrap().clear();
    assert!(fetch_tiny(&config, &hub, None).await.contains("added it to"));
    assert!(fetch_tiny(&config, &hub, None).await.contains("already names it"));
    assert_eq!(*ranges.lock().unwrap(), [1_000]);
    let expected = format!("{CONFIG}\n[engines.embeddings]\npath = \"model\"\n");
    assert_eq!(std::fs::read_to_string(&config).unwrap(), expected);

    std::fs::write(&weights, "mine").unwrap();
    assert!(fetch_tiny(&config, &hub, None).await.contains("belongs to another model"));
    assert_eq!(std::fs::read(&weights).unwrap(), b"mine");
}

#[tokio::test]
async fn a_fetch_keeps_other_engines_and_needs_neither_ranges_nor_a_configuration() {
    let (hub, _) = serve_hub().await;
    let home = tempfile::tempdir().unwrap();
    let config = home.path().join("desk.toml");
    let dir = home.path().join("model");
    assert!(fetch_tiny(&config, &hub, None).await.contains("run desk init"));
    assert!(fetch_tiny(&config, &format!("{hub}/broken"), Some(&dir)).await.contains("it ended"));
    let printed = fetch_tiny(&config, &format!("{hub}/plain"), Some(&dir)).await;
    assert!(printed.contains("add its folder to desk.toml"), "{printed}");

    let server = "{ url = 'http://127.0.0.1:1', model = 'm' }";
    for (engines, expected) in [
        (format!("engines = {{ chat = {server} }}"), "added it to"),
        (format!("engines.chat = {server}"), "added it to"),
        (format!("engines.embeddings = {server}"), "replace this table"),
    ] {
        std::fs::write(&config, format!("{engines}\n{CONFIG}")).unwrap();
        assert!(fetch_tiny(&config, &hub, None).await.contains(expected), "{engines}");
        let stored = Config::load(&config).unwrap().engines;
        assert_eq!(stored.embeddings.unwrap().path.is_some(), stored.chat.is_some());
    }
}
