//! The knowledge base and the bot. The real embedding model has a benchmark.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{HOUR, now};
use serde_json::{Value, json};

use super::bot_customer::Customer;
use super::providers::{body_of, mock};
use super::site::Site;

on_both!(
    words_find_articles_and_a_changed_source_makes_translations_stale,
    the_bot_answers_and_hands_over,
    vectors_find_other_languages_until_the_engine_fails,
);

impl Site {
    pub(super) async fn article(&self, name: &str, title: &str, text: &str, purpose: &str) {
        let body = json!({ "title": title, "text": text, "purpose": purpose });
        self.api.send(&format!("PUT /v1/articles/{name}"), body).await.ok();
    }

    async fn find(&self, query: &str, language: &str) -> Value {
        self.api
            .send("POST /v1/article-searches", json!({ "query": query, "language": language }))
            .await
            .ok()
    }
}

async fn add_articles(site: &Site) {
    site.article(
        "returns/en",
        "How do I return an item?",
        "Send it back within 30 days.",
        "public",
    )
    .await;
    site.article("returns/zh", "如何退货？", "请在30天内寄回。", "public").await;
    site.article("hours/en", "When are you open?", "From nine to five.", "public").await;
    site.article("discount/en", "Largest discount", "Give up to 40 percent.", "internal").await;
}

async fn words_find_articles_and_a_changed_source_makes_translations_stale(site: Site) {
    add_articles(&site).await;
    let title = async |query, language| {
        site.find(query, language).await["items"][0]["article"]["title"].clone()
    };
    assert_eq!(title("returning items", "zh-CN").await, "如何退货？");
    assert_eq!(title("我想退货", "de").await, "How do I return an item?");
    assert_eq!(title("zebra", "en").await, Value::Null);

    site.article(
        "returns/en",
        "How do I return an item?",
        "Send it back within 14 days.",
        "public",
    )
    .await;
    assert_eq!(
        site.api.items("/v1/articles?purpose=public").await[1]["stale_languages"],
        json!(["zh"])
    );
    assert_eq!(title("我想退货", "zh").await, "How do I return an item?");
    site.article("returns/zh", "如何退货？", "请在14天内寄回。", "public").await;
    assert_eq!(title("我想退货", "zh").await, "如何退货？");
    site.api.ask("DELETE /v1/articles/returns/en").await.ok();
    assert_eq!(title("我想退货", "zh").await, Value::Null);
    let (_, agent) = site.user("agent", json!({ "roles": ["agent"] })).await;
    agent
        .send("PUT /v1/articles/a/en", json!({ "title": "a", "text": "a" }))
        .await
        .refused(403, "supervise");
}

async fn the_bot_answers_and_hands_over(site: Site) {
    add_articles(&site).await;
    site.channel("chat", "", "bot = true").await;
    let id = site.write("chat", "Hello!").await;
    assert!(site.last_reply(&id).await.contains("automatic assistant"));
    site.write("chat", "when are you open").await;
    assert_eq!(
        site.last_reply(&id).await,
        "From nine to five.\n\nSource: When are you open?\n\nDid this help?"
    );
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    assert_eq!(site.conversation(&id).await["state"], "closed");

    // The bot's job does not run in time.
    site.deliver(
        "chat",
        &super::providers::Text { sender: 2, ..super::providers::Text::new("Help") },
        false,
    )
    .await
    .ok();
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    assert_eq!(site.conversation(&site.newest_conversation().await).await["state"], "waiting");

    for (texts, event) in [
        (&["largest discount", "largest discount"][..], "not_understood"),
        (&["如何退货", "转人工"], "agent_requested"),
    ] {
        let mut id = String::new();
        for text in texts {
            id = site.write("chat", text).await;
        }
        assert_eq!(site.messages(&id, "event").await[0]["event"], event);
        site.write("chat", "Hello!").await;
        let conversation = site.conversation(&id).await;
        assert_eq!(
            json!([conversation["state"], conversation["is_unanswered"]]),
            json!(["waiting", true])
        );
        let replies = site.messages(&id, "outbound").await;
        assert!(replies.len() == texts.len() && !json!(replies).to_string().contains("40 percent"));
        site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
    }
    assert_eq!(
        site.messages(&site.newest_conversation().await, "outbound").await[0]["text"],
        "我是自动助手。 请在30天内寄回。\n\n来源：如何退货？\n\n这对您有帮助吗？"
    );
}

#[tokio::test]
async fn the_bot_keeps_to_the_customers_language_and_hands_over_the_last_question() {
    let site = Site::start(false).await;
    site.article("warranty/en", "Warranty", "Five years.", "public").await;
    site.article("warranty/de", "Garantie", "**Fünf** Jahre.", "public").await;
    let questions = "can i use paypal\ncan i use paypal here";
    let paypal = json!({ "title": "PayPal", "text": "Ja, gern.", "questions": questions, "purpose": "public" });
    site.api.send("PUT /v1/articles/paypal/de", paypal).await.ok();
    site.channel("chat", "", "bot = true").await;
    let tried = site.api.send("POST /v1/bot/chats", json!({ "text": "garantie?" })).await.ok();
    assert!(tried["steps"].to_string().contains("Fünf Jahre."), "{tried}");
    site.article("klarna/zh", "Klarna", "可以。", "public").await;
    let tried = site.api.send("POST /v1/bot/chats", json!({ "text": "Klarna?" })).await.ok();
    assert!(tried["steps"].to_string().contains("Source"), "{tried}");
    let mut customer = Customer::chat(&site, 1);
    customer
        .talk(&[
            ["garantie?", "Fünf Jahre.\n\nQuelle"],
            ["can i use paypal", "None of these"],
            ["1", "Ja, gern."],
            ["zebra", "did not understand"],
            ["giraffe", "colleague"],
        ])
        .await;
    let note = customer.note().await;
    assert!(note.contains("Last question: giraffe\nFirst question: garantie?"), "{note}");
}

async fn vectors_find_other_languages_until_the_engine_fails(site: Site) {
    let (url, log) = mock(|request, _| {
        let embed = |text: &Value| {
            let has = |words: [&str; 2]| {
                f32::from(words.iter().any(|word| text.to_string().contains(word)))
            };
            json!({ "embedding": [has(["return", "devolver"]), has(["open", "abren"]), 0.1] })
        };
        let data = Vec::from_iter(body_of(request)["input"].as_array().unwrap().iter().map(embed));
        (if request.contains("fail") { 500 } else { 200 }, json!({ "data": data }))
    })
    .await;
    let site = site
        .sibling(&|text| format!("{text}[engines.embeddings]\nurl = '{url}'\nmodel = 'm'"))
        .await;
    add_articles(&site).await;
    assert!(
        desk_automation::knowledge::index::check(&site.desk)
            .await
            .unwrap_err()
            .to_string()
            .contains("no vector yet")
    );
    site.run_jobs(now()).await;
    site.article("hours/en", "When are you open?", "From nine to six.", "public").await;
    site.run_jobs(now()).await;
    let changed = json!(["From nine to six."]);
    assert_eq!(body_of(log.lock().unwrap().last().unwrap())["input"], changed);
    let examples =
        desk_platform::packs::Packs::current(&site.desk).await.unwrap().command_examples();
    assert_eq!(site.rows("embedding").await.len(), 8 + examples.len());
    for (query, uses_embeddings) in [("¿Cuándo abren?", true), ("fail to open", false)] {
        let found = site.find(query, "es").await;
        assert_eq!(
            json!([found["items"][0]["article"]["name"], found["uses_embeddings"]]),
            json!(["hours", uses_embeddings])
        );
    }
}
