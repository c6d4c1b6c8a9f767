//! The bot on BANKING77, a real FAQ and shops in three languages with the built-in encoder, and the search on XQuAD with a server.

use std::fmt::Write as _;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use serde_json::{Value, json};

use super::ADDRESS;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::{Table, Target};
use crate::desk::encoder::{MODEL, start_reference, wait_for_vectors};
use crate::desk::{Api, init_alone, tool};

const LANGUAGES: [&str; 6] = ["ar", "de", "en", "es", "hi", "zh"];
const ROWS: &str = "list(csv.reader(open(sys.argv[1])))[1:]";
const TIMED_QUESTIONS: usize = 200;

/// The targets for: sent or offered, answered directly, of those right, off-topic answered, gaps answered.
type Targets = [Target; 5];

struct KnowledgeBase {
    name: &'static str,
    /// In `../shared/data`, or for another language than English in `tests/questions`.
    folder: &'static str,
    language: &'static str,
    /// So many of each article's first questions in the training set. The thresholds were fitted to others.
    examples: usize,
    by_words: Targets,
    by_meaning: Targets,
}

const KNOWLEDGE_BASES: [KnowledgeBase; 6] = [
    KnowledgeBase {
        name: "Titles and bodies",
        folder: "banking77",
        language: "en",
        examples: 0,
        by_words: [AtLeast(50.0), Informational, Informational, Informational, Informational],
        by_meaning: [AtLeast(78.0), AtLeast(25.0), AtLeast(92.0), AtMost(2.0), AtMost(16.0)],
    },
    KnowledgeBase {
        name: "With 40 examples each",
        folder: "banking77",
        language: "en",
        examples: 40,
        by_words: [Informational; 5],
        by_meaning: [AtLeast(93.0), AtLeast(65.0), AtLeast(95.0), AtMost(2.0), AtMost(16.0)],
    },
    KnowledgeBase {
        name: "Health FAQ",
        folder: "health-faq",
        language: "en",
        examples: 0,
        by_words: [Informational; 5],
        by_meaning: [Informational; 5],
    },
    KnowledgeBase {
        by_meaning: [AtLeast(80.0), Informational, AtLeast(92.0), Informational, AtMost(16.0)],
        ..shop("Chinese shop", "shop-zh", "zh")
    },
    shop("Japanese shop", "shop-ja", "ja"),
    shop("Thai shop", "shop-th", "th"),
];

/// Its off-topic questions include those about the shop that no article covers.
const fn shop(name: &'static str, folder: &'static str, language: &'static str) -> KnowledgeBase {
    let targets = [AtLeast(70.0), Informational, Informational, Informational, Informational];
    KnowledgeBase { name, folder, language, examples: 0, by_words: targets, by_meaning: targets }
}

/// Returns what Python makes of a file in `../shared/data`.
pub(super) async fn read(file: &str, expression: &str) -> Result<Vec<(String, String)>> {
    Ok(serde_json::from_slice(&read_json(file, expression).await?)?)
}

async fn read_json(file: &str, expression: &str) -> Result<Vec<u8>> {
    let mut python = tokio::process::Command::new("python3");
    python.args(["-c", &format!("import csv, gzip, json, sys; print(json.dumps({expression}))")]);
    let output = python.arg(crate::root().join("../shared/data").join(file)).output().await?;
    ensure!(output.status.success(), "{file}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

async fn restart_with_engine(desk: &mut Desk, api: &Api, keys: &str) -> Result<()> {
    desk.edit("desk.toml", |text| format!("{text}[engines.embeddings]\n{keys}\n"))?;
    desk.serve().await?;
    wait_for_vectors(api).await
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn article_name(category: &str) -> String {
    category.to_lowercase().replace('_', "-").replace('?', "")
}

impl KnowledgeBase {
    /// Stores the articles and writes `questions.csv`. Returns the questions of its own file.
    async fn prepare(&self, desk: &Desk, api: &Api) -> Result<Vec<(String, String)>> {
        let is_english = self.language == "en";
        let own = crate::root().join("tests/questions").join(self.folder).display().to_string();
        let file = |name| format!("{}/{name}.csv", if is_english { self.folder } else { &own });
        let training =
            if self.examples > 0 { read(&file("train"), ROWS).await? } else { Vec::new() };
        let articles: Vec<[String; 3]> =
            serde_json::from_slice(&read_json(&file("articles"), ROWS).await?)?;
        for [category, title, text] in articles {
            let own = training.iter().filter(|(_, other)| *other == category).take(self.examples);
            let examples = Vec::from_iter(own.map(|(question, _)| question.replace('\n', " ")));
            let article = json!({
                "title": title, "text": text, "questions": examples.join("\n"), "purpose": "public",
            });
            let route = format!("PUT /v1/articles/{}/{}", article_name(&category), self.language);
            api.send(&route, &article).await?;
        }
        let questions = read(&file("test"), ROWS).await?;
        let lines = "[(it, '') for it in open(sys.argv[1])]";
        let off_topic =
            if is_english { read("out-of-scope.txt", lines).await? } else { Vec::new() };
        let mut rows = String::from("question,article\n");
        for (question, category) in questions.iter().chain(&off_topic) {
            writeln!(
                rows,
                "\"{}\",{}",
                question.trim().replace('"', "\"\""),
                article_name(category)
            )?;
        }
        std::fs::write(desk.dir.join("questions.csv"), rows)?;
        Ok(questions)
    }
}

/// Records the bot's first replies, and returns the seconds that 500 questions take.
async fn test_bot(table: &mut Table, desk: &Desk, name: &str, targets: Targets) -> Result<f64> {
    let start = Instant::now();
    let printed = desk.run("bot test --questions questions.csv --json").await?;
    let seconds = start.elapsed().as_secs_f64();
    let report: Value = serde_json::from_str(&printed)?;
    let count = |key: &str| {
        let total = report.pointer(&format!("/summary/published/{key}"));
        total.and_then(Value::as_f64).with_context(|| format!("the report lacks {key}"))
    };
    let first = format!("{name}: right article sent or offered");
    let figures = [
        (first.as_str(), "found", "questions"),
        ("… answered directly", "answered", "questions"),
        ("… of those right", "right", "answered"),
        ("… off-topic answered directly", "off_topic_answered", "off_topic"),
        ("… gaps answered directly", "gaps_answered", "gaps"),
    ];
    for ((figure, part, all), target) in figures.into_iter().zip(targets) {
        table.record(figure, 100.0 * count(part)? / count(all)?, target, "%");
    }
    let results = report.get("questions").and_then(Value::as_array).context("no questions")?;
    let off_topic = results.iter().filter(|it| text(it, "/expected").is_empty());
    let offers = off_topic.filter(|it| it.pointer("/published/reply/names").is_some()).count();
    let share = 100.0 * offers as f64 / count("off_topic")?;
    table.record("… off-topic with an offer", share, Informational, "%");
    Ok(500.0 * seconds / results.len() as f64)
}

/// Returns the server's CPU time for one search in ms, and then its memory in MB.
async fn measure_cost(desk: &Desk, api: &Api, questions: &[(String, String)]) -> Result<[f64; 2]> {
    let server = desk.process.as_ref().context("desk is not running")?;
    let sample = questions.iter().step_by(questions.len().div_ceil(TIMED_QUESTIONS));
    let count = sample.len() as f64;
    let before = server.cpu_time()?;
    for (question, _) in sample {
        api.send("POST /v1/article-searches", &json!({ "query": question })).await?;
    }
    let cpu = server.cpu_time()? - before;
    Ok([1e3 * cpu.as_secs_f64() / count, server.rss_bytes()? as f64 / 1e6])
}

pub(super) async fn bot(table: &mut Table) -> Result<()> {
    for base in KNOWLEDGE_BASES {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let questions = base.prepare(&desk, &api).await?;
        test_bot(table, &desk, &format!("{}, by words", base.name), base.by_words).await?;
        let [_, memory_before] = measure_cost(&desk, &api, &questions).await?;

        restart_with_engine(&mut desk, &api, &format!("path = '{}'", tool(MODEL)?)).await?;
        let indexing = desk.process.as_ref().context("desk is not running")?.cpu_time()?;
        let name = format!("{}, by meaning", base.name);
        let seconds = test_bot(table, &desk, &name, base.by_meaning).await?;
        let [cpu, memory] = measure_cost(&desk, &api, &questions).await?;
        table.record("… CPU for a question", cpu, AtMost(100.0), "ms");
        table.record("… memory of the encoder", memory - memory_before, AtMost(300.0), "MB");
        table.record("… CPU to start and index", indexing.as_secs_f64(), Informational, "s");
        table.record("… testing 500 questions", seconds, AtMost(120.0), "s");
    }
    Ok(())
}

/// Returns the share of a language's questions whose English paragraph is among the first three results.
async fn recall(api: &Api, language: &str) -> Result<f64> {
    let paragraphs =
        "enumerate(p for a in json.load(gzip.open(sys.argv[1]))['data'] for p in a['paragraphs'])";
    let pairs = format!("[(str(n), q['question']) for n, p in {paragraphs} for q in p['qas']]");
    let questions = read(&format!("xquad/xquad.{language}.json.gz"), &pairs).await?;
    let mut found = 0.0;
    for (paragraph, question) in &questions {
        let results = api.send("POST /v1/article-searches", &json!({ "query": question })).await?;
        found += f64::from(
            (0..3).any(|rank| text(&results, &format!("/items/{rank}/article/name")) == paragraph),
        );
    }
    Ok(100.0 * found / questions.len() as f64)
}

pub(super) async fn search(table: &mut Table) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (_process, engine) = start_reference(dir.path(), MODEL).await?;
    let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let pairs = "[(a['title'], p['context']) for a in json.load(gzip.open(sys.argv[1]))['data'] for p in a['paragraphs']]";
    let paragraphs = read("xquad/xquad.en.json.gz", pairs).await.context("XQuAD")?;
    for (number, (title, text)) in paragraphs.iter().enumerate() {
        api.send(
            &format!("PUT /v1/articles/{number}/en"),
            &json!({ "title": title.replace('_', " "), "text": text }),
        )
        .await?;
    }
    table.record(
        "XQuAD top-three recall, en, by words alone",
        recall(&api, "en").await?,
        Informational,
        "%",
    );
    let keys = format!("url = 'http://{}'\nmodel = '{MODEL}'", engine.address);
    restart_with_engine(&mut desk, &api, &keys).await?;
    for language in LANGUAGES {
        // Guard for Arabic: 83.4 %, with room for a quarter more misses.
        let least = if language == "ar" { 79.0 } else { 85.0 };
        table.record(
            &format!("… {language}, by embeddings"),
            recall(&api, language).await?,
            AtLeast(least),
            "%",
        );
    }
    Ok(())
}
