//! desk's built-in encoder with real models, against sentence-transformers.

use anyhow::{Context as _, Result, ensure};
use chaos::process::start_in;
use chaos::wait::eventually;
use desk_encoder::{Encoder, Folder};
use serde_json::{Value, json};
use tests::desk::encoder::{MODEL, start_reference, wait_for_vectors};
use tests::desk::{Api, TIMEOUT, init_alone, tool};

use crate::run;

const HUB: &str = "127.0.0.1:18630";
const REVISION: &str = "e8f8c211226b894fcb81acc59f3b34ba3efd5f42";
/// One question in six languages. The translations are model-made.
const QUESTIONS: [&str; 6] = [
    "I ordered a card two weeks ago, and it still hasn't arrived. Where is it?",
    "Ich habe vor zwei Wochen eine Karte bestellt, und sie ist noch nicht da. Wo bleibt sie?",
    "Pedí una tarjeta hace dos semanas y todavía no ha llegado. ¿Dónde está?",
    "我两周前订了一张卡，到现在还没收到。它在哪里？",
    "طلبتُ بطاقة قبل أسبوعين ولم تصل بعد. أين هي؟",
    "मैंने दो हफ़्ते पहले कार्ड मँगवाया था, जो अभी तक नहीं आया। वह कहाँ है?",
];

fn cosine(left: &[f32], right: &[f32]) -> f32 {
    let dot = |left: &[f32], right: &[f32]| left.iter().zip(right).map(|(a, b)| a * b).sum::<f32>();
    dot(left, right) / (dot(left, left) * dot(right, right)).sqrt()
}

async fn compare(model: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (_process, reference) = start_reference(dir.path(), model).await?;
    let encoder = Encoder::load(&Folder::open(tool(model)?.as_ref())?)?;
    let long = QUESTIONS.join("\n").repeat(3);
    let unusual = ["", " ＯＲＤＥＲ\u{a0}№ ①-ﬁ\t42 cafe\u{301} ", "👍🏽 𓀀𓀁 ok\u{200b}ay", &long];
    let texts = [&QUESTIONS[..], &unusual].concat();
    let answer = reference.send("POST /v1/embeddings", &json!({ "input": texts })).await?;
    for (index, (text, ours)) in texts.iter().zip(encoder.encode(&texts)?).enumerate() {
        let theirs: Vec<f32> = serde_json::from_value(answer["data"][index]["embedding"].clone())?;
        let cosine = cosine(&ours, &theirs);
        println!("{model}, text {index}: cosine {cosine}");
        ensure!(ours.len() == theirs.len() && cosine >= 0.999, "{model}: {cosine} for {text:?}");
    }
    Ok(())
}

#[test]
fn long_vectors_are_those_of_sentence_transformers_in_six_languages() {
    run(async {
        compare(MODEL).await?;
        compare("english-encoder-model").await
    });
}

#[test]
fn long_the_fetched_model_finds_an_english_article_in_six_languages_within_its_limits() {
    run(async {
        let dir = tempfile::tempdir()?;
        let files =
            dir.path().join("sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2/resolve");
        std::fs::create_dir_all(&files)?;
        std::os::unix::fs::symlink(tool(MODEL)?, files.join(REVISION))?;
        let (host, port) = HUB.split_once(':').context("no port")?;
        let root = dir.path().display().to_string();
        let arguments = ["-m", "http.server", "--directory", &root, "--bind", host, port];
        let _hub = start_in(dir.path(), "hub", "python3", arguments.map(Into::into).into())?;
        let connect = async || Ok(tokio::net::TcpStream::connect(HUB).await.ok());
        eventually("the hub listens", TIMEOUT, connect).await?;

        let mut desk = init_alone(&dir.path().join("desk"), "127.0.0.1:8445", "").await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        for (name, title, text) in [
            ("delivery", "When will my card arrive?", "It comes by post within ten days."),
            ("pin", "Changing your PIN", "Use any cash machine."),
            ("fees", "Fees abroad", "Payments in other currencies cost one percent."),
        ] {
            let article = json!({ "title": title, "text": text });
            api.send(&format!("PUT /v1/articles/{name}/en"), &article).await?;
        }
        let without = desk.process.as_ref().context("no server")?.rss_bytes()?;

        let printed = desk.run(&format!("model fetch --hub http://{HUB}")).await?;
        ensure!(printed.contains("restart desk"), "{printed}");
        desk.serve().await?;
        wait_for_vectors(&api).await?;
        let server = desk.process.as_ref().context("no server")?;
        let before = server.cpu_time()?;
        for question in QUESTIONS {
            let found =
                api.send("POST /v1/article-searches", &json!({ "query": question })).await?;
            let best = found.pointer("/items/0/article/name").and_then(Value::as_str);
            ensure!(best == Some("delivery"), "{question}: {found}");
        }
        let each = (server.cpu_time()? - before) / 6;
        let added = server.rss_bytes()?.saturating_sub(without) / 1_000_000;
        println!("{each:?} of CPU for a question, and {added} MB");
        // Guards against an unoptimised build; the benchmark judges the 100 ms on a quiet machine.
        ensure!(each.as_millis() <= 300 && added <= 300, "{each:?}, {added} MB");
        Ok(())
    });
}
