//! The Bot page: its test chat, tests, unanswered questions and publishing.

use anyhow::{Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{go, shows};
use tests::desk::{Api, CHAT_SECRET, init_alone, serve_http, write_in_chat};

use super::page::{click, fill, open, submit};
use crate::console::pages::inspect;

const ENGINE: &str = "127.0.0.1:8600";
const QUESTION: &str = "How long does delivery take?";

async fn say(page: &Page, text: &str, reply: &str) -> Result<()> {
    fill(page, ".test-chat [name=message]", text).await?;
    click(page, "Send").await?;
    shows(page, reply).await
}

/// The server translates, but is no mirror of the model.
async fn turn_on_engines(page: &Page) -> Result<()> {
    let answer = r#"{"translatedText": "Gracias por su pedido."}"#;
    serve_http(ENGINE, move |_| Some(("application/json", answer.to_owned()))).await?;
    go(page, "/settings/features").await?;
    click(page, "Use a mirror").await?;
    submit(page, "model-mirror", &[("hub", &format!("http://{ENGINE}"))]).await?;
    shows(page, "The download was interrupted").await?;
    click(page, "Enter an engine").await?;
    submit(page, "translation-engine", &[("url", &format!("http://{ENGINE}/translate"))]).await?;
    shows(page, "Gracias por su pedido").await?;
    inspect(page, "desk-features").await
}

#[test]
fn a_draft_that_breaks_a_saved_conversation_is_published_only_by_force() {
    crate::run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let with_bot = |text: String| text.replace("bot = false", "bot = true");
        desk.put("channel web", "chat", CHAT_SECRET, with_bot).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        for (name, title) in [("delivery", QUESTION), ("returns", "How do I return a router?")] {
            let article =
                json!({ "title": title, "text": "Two working days.", "purpose": "public" });
            api.send(&format!("PUT /v1/articles/{name}/en"), &article).await?;
        }
        for (member, text) in [("A", "Student discount?"), ("B", "Static address"), ("C", QUESTION)]
        {
            write_in_chat(&desk, &json!({ "sub": member }), member, text).await?;
        }
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        go(&page, "/bot").await?;
        shows(&page, "The bot's model is missing").await?;
        say(&page, QUESTION, "Two working days.*Sources.*Used").await?;
        click(&page, "Save as a test").await?;
        submit(&page, "bot-test", &[("name", "Delivery")]).await?;
        shows(&page, "The tests have not run yet").await?;

        go(&page, "/knowledge/delivery").await?;
        click(&page, "Edit").await?;
        page.click("dialog [name=draft]").await?;
        submit(&page, "article-draft", &[("title", "Our shops")]).await?;
        click(&page, "Review the changes").await?;
        shows(&page, "The drafts break these tests: Delivery").await?;
        submit(&page, "bot-review", &[]).await?;
        shows(&page, "The drafts are worse").await?;
        page.click("dialog [name=force]").await?;
        click(&page, "Publish").await?;
        shows(&page, r"Published\.").await?;
        let output = desk.run("bot rollback").await?;
        ensure!(output.contains("rolled back article/delivery/en"), "{output}");

        go(&page, "/bot/tests?kind=test&edit=main").await?;
        shows(&page, "It answers with the article").await?;
        inspect(&page, "desk-bot-tests").await?;
        go(&page, "/bot").await?;
        click(&page, "Published").await?;
        say(&page, QUESTION, "Compare the answers.*Student discount.*Two working days").await?;
        inspect(&page, "desk-bot-page").await?;
        click(&page, "Write an article").await?;
        let fields = [("name", "students"), ("title", "Students"), ("text", "Ten percent.")];
        submit(&page, "bot-unanswered", &fields).await?;
        shows(&page, r"Review the changes \(2\)").await?;
        page.wait_for("!document.body.innerText.includes('Student discount')").await?;
        go(&page, "/bot/unanswered").await?;
        click(&page, "Exclude a question").await?;
        submit(&page, "bot-exclusion", &[("question", "My router was stolen")]).await?;
        shows(&page, "My router was stolen.*Any article or flow").await?;
        inspect(&page, "desk-bot-exclusions").await?;
        Box::pin(turn_on_engines(&page)).await
    });
}
