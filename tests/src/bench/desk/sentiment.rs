//! How many upset customers the built-in encoder notices, and how many others it takes for upset.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::lab::desk::Desk;
use chaos::wait::eventually;
use serde_json::{Value, json};

use super::ADDRESS;
use super::knowledge::read;
use crate::bench::Table;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::desk::encoder::MODEL;
use crate::desk::{Api, CHAT_SECRET, init_alone, tool, write_in_chat};

/// The even ids have served to choose the method and the threshold.
const NUSAX: &str =
    "[(it[1], it[2]) for it in list(csv.reader(open(sys.argv[1])))[1:] if int(it[0]) % 2]";
const BANKING: &str = "list(csv.reader(open(sys.argv[1])))[1::3]";
const TIMEOUT: Duration = Duration::from_secs(600);

/// Returns whether each open conversation has an upset customer, by its name, or `None` while one is not judged.
async fn read_results(api: &Api) -> Result<Option<BTreeMap<String, bool>>> {
    let mut results = BTreeMap::new();
    let mut query = String::new();
    loop {
        let page = api.get(&format!("/v1/inbox?order=newest{query}")).await?;
        for item in page.get("items").and_then(Value::as_array).context("no items")? {
            let conversation = item.get("conversation").context("no conversation")?;
            let field = |name| conversation.get(name).and_then(Value::as_str);
            let Some(sentiment) = field("sentiment") else { return Ok(None) };
            results.insert(field("name").context("no name")?.to_owned(), sentiment == "negative");
        }
        let Some(next) = page.get("next").and_then(Value::as_str) else { return Ok(Some(results)) };
        query = format!("&cursor={next}");
    }
}

/// Sends each text as a customer of its own. Returns the percentages flagged of the negative texts and of the others.
async fn flag(desk: &Desk, api: &Api, set: &str, texts: &[(String, String)]) -> Result<[f64; 2]> {
    let name = |index| format!("{set} {index}");
    for (index, (text, _)) in texts.iter().enumerate() {
        write_in_chat(desk, &json!({ "sub": name(index), "name": name(index) }), "0", text).await?;
    }
    let results = eventually("every text is judged", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        read_results(api).await
    })
    .await?;
    let mut negative = Vec::new();
    let mut others = Vec::new();
    for (index, (_, label)) in texts.iter().enumerate() {
        let group = if label == "negative" { &mut negative } else { &mut others };
        group.push(f64::from(*results.get(&name(index)).context("a text has no conversation")?));
    }
    Ok([negative, others].map(|all| 100.0 * all.iter().sum::<f64>() / all.len() as f64))
}

pub(super) async fn run(table: &mut Table) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
    let model = tool(MODEL)?;
    desk.edit("desk.toml", |text| format!("{text}[engines.embeddings]\npath = '{model}'\n"))?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    let raise = |text: String| text.replace("records_per_hour = 1000", "records_per_hour = 100000");
    desk.put("settings security", "security", "", raise).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let cpu = || anyhow::Ok(desk.process.as_ref().context("no server")?.cpu_time()?.as_secs_f64());
    flag(&desk, &api, "first", &[("Hello".into(), String::new())]).await?;
    table.record("Sentiment: CPU to start and fit", cpu()?, Informational, "s");

    for language in ["en", "id"] {
        let texts = read(&format!("nusax/{language}.csv"), NUSAX).await?;
        let [found, wrong] = flag(&desk, &api, language, &texts).await?;
        table.record(&format!("NusaX, {language}: negative found"), found, AtLeast(70.0), "%");
        table.record("… others flagged", wrong, AtMost(10.0), "%");
    }
    let lines = include_str!("sentiment.txt").lines().skip(1);
    let texts = lines.filter_map(|line| line.split_once(' ')?.1.split_once(' '));
    let texts = Vec::from_iter(texts.map(|(label, text)| (text.to_owned(), label.to_owned())));
    let [found, wrong] = flag(&desk, &api, "own", &texts).await?;
    table.record("Messages in 12 languages: upset found", found, Informational, "%");
    table.record("… calm ones flagged", wrong, Informational, "%");

    let questions = read("banking77/test.csv", BANKING).await?;
    let before = cpu()?;
    let [_, wrong] = flag(&desk, &api, "bank", &questions).await?;
    table.record("BANKING77: questions flagged", wrong, Informational, "%");
    let each = 1e3 * (cpu()? - before) / questions.len() as f64;
    table.record("… CPU to receive and judge one", each, Informational, "ms");
    Ok(())
}
