//! Noticing an upset customer, with mocks of both kinds of model. A benchmark uses the real encoder.

use desk_platform::packs::Packs;
use desk_platform::{HOUR, MINUTE, SECOND, advance_clock, now};
use desk_voice::transcripts::utterance::{self, Speaker, Utterance};
use serde_json::{Value, json};

use super::identity::{add_mailbox, contact_of, receive};
use super::personal_data::export;
use super::providers::{Log, Text, body_of, mock};
use super::search::{prepare, write};
use super::site::{PHONE, Site, call, call_id};

on_both!(
    an_upset_customer_starts_a_rule_once_and_stays_upset_for_a_while,
    only_an_adult_customers_own_words_reach_the_model,
    a_caller_is_shown_in_live_until_the_switch_is_turned_off,
    a_failing_model_delays_no_message_and_leaves_no_jobs,
);

const ANGRY: &str = "This is outrageous";
const ALLOW_REMOTE: &str = "allow_remote_sentiment = true";

fn chat(request: &str, _: &[String]) -> (u16, Value) {
    let text = body_of(request)["messages"][1]["content"].to_string();
    let answers = [
        ("outrageous", r#"```json {"sentiment": "negative"} ```"#),
        ("wonderful", "Positive."),
        ("riddle", "negative or positive"),
    ];
    let found = answers.into_iter().find(|(word, _)| text.contains(word));
    let content = found.map_or(r#"{"sentiment":"neutral"}"#, |(_, answer)| answer);
    (200, json!({ "choices": [{ "message": { "content": content } }] }))
}

async fn with_chat(site: &Site) -> (Site, Log) {
    let (url, log) = mock(chat).await;
    let engines = format!(
        "[engines.transcription]\nurl = '{url}'\n[engines.chat]\nurl = '{url}'\nmodel = 'm'\n"
    );
    let site = site.sibling(&|text| text + &engines).await;
    prepare(&site).await;
    site.put("settings/workspace", ALLOW_REMOTE, None).await.ok();
    (site, log)
}

async fn count_jobs(site: &Site) -> usize {
    site.rows("job").await.iter().filter(|job| job["kind"] == "judge_sentiment").count()
}

impl Site {
    async fn sentiment(&self, id: &str) -> Value {
        self.run_jobs(now() + SECOND).await;
        self.api.get(&format!("/v1/assist/{id}")).await["sentiment"].take()
    }

    async fn sentiment_after(&self, sender: u64, text: &str) -> Value {
        self.deliver("api", &Text { sender, ..Text::new(text) }, false).await.ok();
        self.sentiment(&self.newest_conversation().await).await
    }
}

async fn an_upset_customer_starts_a_rule_once_and_stays_upset_for_a_while(plain: Site) {
    let (site, log) = with_chat(&plain).await;
    assert_eq!(plain.sentiment_after(1, ANGRY).await, Value::Null);
    let rule = "on = 'conversation.upset'\nsteps.start.change.priority = 'urgent'";
    site.put("flow/upset", rule, None).await.ok();
    let id = write(&site, 2, "Wo ist meine Bestellung? Ich habe sie noch nicht bekommen.").await;
    assert_eq!(site.sentiment(&id).await, "neutral");
    let change = format!("PATCH /v1/conversations/{id}");
    let was_hurried = async || {
        let priority = site.conversation(&id).await["priority"].take();
        site.api.send(&change, json!({ "priority": "normal" })).await.ok();
        priority == "urgent"
    };
    assert!(!was_hurried().await);

    assert_eq!(site.sentiment_after(2, ANGRY).await, "negative");
    assert!(was_hurried().await);
    let assist = site.api.get(&format!("/v1/assist/{id}")).await;
    assert!(assist["empathy"].as_str().unwrap().starts_with("Das tut mir leid"), "{assist}");
    let waiting = site.api.get("/v1/live/waiting").await;
    assert_eq!(waiting["conversations"][1]["sentiment"], "negative");
    for (number, expected) in (1..).zip(["negative", "negative", "negative", "negative", "neutral"])
    {
        assert_eq!(site.sentiment_after(2, &format!("It is order {number}")).await, expected);
        assert!(!was_hurried().await);
    }
    assert_eq!(log.lock().unwrap().len(), 7, "each message is judged once");

    site.sentiment_after(2, ANGRY).await;
    assert!(was_hurried().await);
    site.sql("UPDATE message SET created_at = created_at - 25 * 3600000").await;
    assert_eq!(site.sentiment_after(2, "Still outrageous").await, "negative");
    assert!(was_hurried().await);
    assert_eq!(site.sentiment_after(2, "That is wonderful").await, "positive");
    let files = export(&site, &contact_of(&site, &id).await).await;
    assert!(files["timeline.jsonl"].contains(r#""sentiment":"positive""#));
}

async fn only_an_adult_customers_own_words_reach_the_model(site: Site) {
    let (site, log) = with_chat(&site).await;
    add_mailbox(&site, "").await;
    let quotations =
        ["> ", "-- \n", "发件人: 客服 <help@example.com>\n", "*De :* help@example.com\n"];
    for (number, start) in quotations.iter().enumerate() {
        let head = format!("From: c{number}@example.org\nContent-Type: text/plain; charset=utf-8");
        let id = receive(&site, &head, &format!("See below\n\n{start}{ANGRY}")).await;
        assert_eq!(site.sentiment(&id).await, "neutral", "{start}");
    }
    let id = write(&site, 1, "Hello").await;
    site.reply(&id, json!({ "text": ANGRY })).await.ok();
    assert_eq!(site.sentiment_after(1, "My card is 4111 1111 1111 1111").await, "neutral");
    let sent = log.lock().unwrap().join("\n");
    assert!(!sent.contains("outrageous") && !sent.contains("4111 1"), "{sent}");

    site.deliver("api", &Text { number: 77, ..Text::new(ANGRY) }, false).await.ok();
    assert_eq!(site.sentiment(&id).await, "negative");
    let deletion = json!({ "type": "deletion", "id": "m77", "from": { "id": "U1" } });
    site.post_signed("api", "", deletion.to_string(), false).await.ok();
    assert_eq!(site.sentiment(&id).await, "neutral");

    assert_eq!(site.sentiment_after(1, ANGRY).await, "negative");
    write(&site, 1, "I am twelve").await;
    let contact = contact_of(&site, &id).await;
    let minor = json!({ "profile": { "name": "Sample" }, "is_minor": true });
    site.api.send(&format!("PUT /v1/contacts/{contact}"), minor).await.ok();
    write(&site, 1, "Twelve and a half").await;
    site.run_jobs(now() + SECOND).await;
    assert_eq!(site.rows("conversation").await.last().unwrap()["sentiment"], Value::Null);
    assert!(!log.lock().unwrap().join("\n").contains("twelve"));
}

async fn a_caller_is_shown_in_live_until_the_switch_is_turned_off(site: Site) {
    let (site, _) = with_chat(&site).await;
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))[..2]).await;
    let id = call_id(1);
    let say = async |speaker, text| {
        advance_clock(SECOND);
        let mut said = Utterance::new(speaker, now()..now());
        said.set_text(text, &Packs::current(&site.desk).await.unwrap(), "en");
        utterance::add(&site.desk, &id.as_str().into(), said).await.unwrap();
        site.sentiment(&id).await
    };
    assert_eq!(say(Speaker::Agent, ANGRY).await, Value::Null);
    assert_eq!(say(Speaker::Customer, "Hello").await, "neutral");
    assert_eq!(say(Speaker::Customer, ANGRY).await, "negative");
    assert_eq!(site.api.get("/v1/live").await["upset_calls"], json!([id]));
    assert_eq!(site.api.get(&format!("/v1/calls/{id}/transcript")).await["sentiment"], "negative");
    assert_eq!(site.sentiment_after(1, ANGRY).await, "negative");

    let settings = format!("{ALLOW_REMOTE}\ndetect_sentiment = false");
    site.put("settings/workspace", &settings, None).await.ok();
    assert_eq!(say(Speaker::Customer, "Quite outrageous").await, Value::Null);
    assert_eq!(site.sentiment_after(1, ANGRY).await, Value::Null);
    assert_eq!(site.api.get("/v1/live").await["upset_calls"], json!([]));
}

async fn a_failing_model_delays_no_message_and_leaves_no_jobs(site: Site) {
    let (site, _) = with_chat(&site).await;
    for _ in 0..3 {
        assert_eq!(site.sentiment_after(1, "A riddle").await, Value::Null);
    }
    assert_eq!(site.conversation(&site.newest_conversation().await).await["received"], 3);
    assert_eq!(count_jobs(&site).await, 1);
    advance_clock(HOUR);
    site.run_jobs(now()).await;
    assert_eq!(count_jobs(&site).await, 0);
}

#[tokio::test]
async fn by_default_the_built_in_model_judges_and_no_server_does() {
    let (url, log) = mock(chat).await;
    let server = format!("url = '{url}'\nmodel = 'm'\n");
    let servers = format!("[engines.embeddings]\n{server}[engines.chat]\n{server}");
    let plain = Site::start(false).await;
    let remote = plain.sibling(&|text| text + &servers).await;
    prepare(&remote).await;
    assert_eq!(remote.sentiment_after(1, ANGRY).await, Value::Null);
    assert!(!log.lock().unwrap().concat().contains("outrageous"));
    assert_eq!(count_jobs(&remote).await, 0);

    let local = plain.sibling(&|text| text + "[engines.embeddings]\npath = 'absent'\n").await;
    local.deliver("api", &Text::new(ANGRY), false).await.ok();
    assert_eq!(count_jobs(&local).await, 1);
}

/// Stands for a model that knows no meanings: it counts the words, in 64 groups.
fn embed(request: &str, _: &[String]) -> (u16, Value) {
    let texts = body_of(request)["input"].take();
    let data = texts.as_array().unwrap().iter().enumerate().map(|(index, text)| {
        let mut counts = vec![0; 64];
        for word in text.as_str().unwrap().split(' ') {
            counts[word.bytes().fold(0, |hash, byte| (hash * 31 + usize::from(byte)) % 61)] += 1;
        }
        json!({ "index": index, "embedding": counts })
    });
    (200, json!({ "data": Vec::from_iter(data) }))
}

#[tokio::test]
async fn the_classifier_is_fitted_to_any_embedding_model_which_reads_the_examples_once() {
    let (url, log) = mock(embed).await;
    let engine = format!("[engines.embeddings]\nurl = '{url}'\nmodel = 'm'\n");
    let plain = Site::start(false).await;
    let site = plain.sibling(&|text| text + &engine).await;
    prepare(&site).await;
    site.put("settings/workspace", ALLOW_REMOTE, None).await.ok();
    let angry = "I am extremely\ndisappointed with your service. \
        Worst company I have ever dealt with. What a joke.";
    let mail =
        format!("Dear Sir or Madam,\n\n{}{angry}\n\nKind regards", "It's 48213. ".repeat(30));
    for (sender, (text, expected)) in (1..).zip([
        ("ABSOLUTELY RIDICULOUS, WORST COMPANY EVER", "negative"),
        ("My parcel hasn't arrived yet.", "neutral"),
        ("Excellent service, as always!", "positive"),
        ("12345 ?", "neutral"),
        (&mail, "negative"),
    ]) {
        assert_eq!(site.sentiment_after(sender, text).await, expected, "{text}");
    }
    log.lock().unwrap().clear();
    let restarted = plain.sibling(&|text| text + &engine).await;
    assert_eq!(restarted.sentiment_after(9, "你们的服务太差了，我要投诉").await, "negative");
    assert_eq!(log.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_pack_may_still_have_the_word_lists_of_0_4_0() {
    let site = Site::start(false).await;
    let pack = "positive = ['great']\nnegative = ['awful']\nnegations = ['not']";
    site.put("pack/en", pack, None).await.ok();
    site.put("pack/en", "negativ = ['awful']", None).await.refused(400, "negativ");
}
