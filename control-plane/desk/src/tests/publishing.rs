//! Drafts of the bot, their tests, publishing, the test chat and unanswered questions.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{DAY, HOUR, now};
use serde_json::{Value, json};

use super::providers::{Text, accept, mock};
use super::site::{Reply, Site, preset};

on_both!(
    a_draft_that_breaks_a_test_needs_force_and_can_be_rolled_back,
    a_publication_restores_translations_flows_and_settings,
    drafts_are_checked_like_a_put_and_overwrite_nothing_unseen,
    drafts_follow_the_other_languages_of_their_article,
    questions_show_what_changed_and_which_gaps_are_answered,
    tests_and_the_test_chat_run_flows_without_a_connector,
    unanswered_questions_are_grouped_and_go_with_their_conversation,
    the_report_tells_confirmed_from_abandoned,
);

const HOURS_TEST: &str =
    "[[tests]]\nname = 'Hours'\nturns = [{ say = 'When are you open?', answers = 'hours' }]";

async fn add_articles(site: &Site) {
    site.article("returns/en", "How do I return an item?", "Send it back.", "public").await;
    site.article("hours/en", "When are you open?", "From nine to five.", "public").await;
    site.article("fees/en", "What does delivery cost?", "Delivery is free.", "public").await;
}

async fn draft(site: &Site, object: &str, body: Value) -> Reply {
    site.api.send(&format!("PUT /v1/bot/drafts?object={object}"), body).await
}

async fn draft_article(site: &Site, name: &str, title: &str, text: &str) {
    let article = json!({ "title": title, "text": text, "purpose": "public" });
    draft(site, &format!("article/{name}"), json!({ "article": article })).await.ok();
}

async fn run(site: &Site) -> Value {
    let id = site.api.ask("POST /v1/bot/runs").await.id();
    site.run_jobs(now()).await;
    let run = site.api.get(&format!("/v1/bot/runs/{id}")).await;
    assert!(run["summary"].is_object() && run["done"] == run["total"], "{run}");
    run
}

async fn publish(site: &Site, force: bool) -> Reply {
    site.api.send("POST /v1/bot/publications", json!({ "force": force })).await
}

async fn roll_back(site: &Site, force: bool) -> Reply {
    site.api.send("POST /v1/bot/rollbacks", json!({ "force": force })).await
}

async fn chat(site: &Site, body: Value) -> Value {
    site.api.send("POST /v1/bot/chats", body).await.ok()
}

async fn a_draft_that_breaks_a_test_needs_force_and_can_be_rolled_back(site: Site) {
    add_articles(&site).await;
    site.put("test/main", HOURS_TEST, None).await.ok();
    let says = async |is_published: bool| {
        let body = json!({ "text": "When are you open?", "is_published": is_published });
        chat(&site, body).await["steps"].to_string()
    };
    draft_article(&site, "hours/en", "When are you open?", "From nine to six.").await;
    assert!(says(true).await.contains("to five") && says(false).await.contains("to six"));
    publish(&site, false).await.refused(409, "NOT_TESTED");
    assert_eq!(run(&site).await["summary"]["regressions"], json!([]));
    draft_article(&site, "hours/en", "When are you open?", "From nine to seven.").await;
    publish(&site, false).await.refused(409, "NOT_TESTED");
    run(&site).await;
    publish(&site, false).await.ok();
    assert!(says(true).await.contains("to seven"));

    draft_article(&site, "hours/en", "Our shops", "Berlin and Madrid.").await;
    let test = run(&site).await["tests"][0].take();
    assert!(test["published"]["failure"].is_null());
    assert!(test["draft"]["failure"].to_string().contains("turn 1: it should answer with hours"));
    publish(&site, false).await.refused(409, r#"the test \"Hours\" fails"#);
    assert!(says(true).await.contains("to seven"));
    publish(&site, true).await.ok();
    assert!(!says(true).await.contains("to seven"));

    roll_back(&site, false).await.ok();
    assert!(says(true).await.contains("to seven"));
    assert_eq!(site.api.items("/v1/bot/drafts").await[0]["article"]["title"], "Our shops");
    roll_back(&site, false).await.ok();
    assert!(says(true).await.contains("to five"));
    roll_back(&site, false).await.refused(409, "NO_PUBLICATION");
    let audited = site.rows("audit").await;
    let about_it = audited.iter().filter(|row| row["subject"].to_string().contains(" article/"));
    assert_eq!(
        Vec::from_iter(about_it.map(|row| &row["action"])),
        ["bot.publish", "bot.publish_forced", "bot.rollback", "bot.rollback"]
    );
}

async fn a_publication_restores_translations_flows_and_settings(site: Site) {
    add_articles(&site).await;
    site.article("hours/de", "Wann?", "Von neun bis fünf.", "public").await;
    site.article("hours/es", "¿Cuándo?", "De nueve a cinco.", "public").await;
    site.article("returns/de", "Rückgabe", "Zurückschicken.", "public").await;
    site.put("flow/old", preset("overdue"), None).await.ok();
    let stored = async || {
        let articles = site.rows("article").await.into_iter();
        let articles =
            articles.map(|it| json!([it["id"], it["text"], it["is_source"], it["is_stale"]]));
        let documents = site.rows("document").await.into_iter();
        Value::from_iter(articles.chain(documents.map(|it| json!([it["id"], it["text"]]))))
    };
    let before = stored().await;
    draft_article(&site, "hours/de", "Wann?", "Von neun\nbis \"\"\"sechs\\.").await;
    draft_article(&site, "hours/en", "When are you open?", "From nine to six.").await;
    draft(&site, "article/returns/en", json!({ "is_deleted": true })).await.ok();
    draft(&site, "flow/old", json!({ "is_deleted": true })).await.ok();
    let flow = "keywords = ['ping']\nsteps.start.say = 'Pong'";
    draft(&site, "flow/new", json!({ "text": flow })).await.ok();
    draft(&site, "settings/bot", json!({ "text": "thanks = 'Gladly.'" })).await.ok();
    assert!(chat(&site, json!({ "text": "ping" })).await.to_string().contains("Pong"));
    assert_eq!(stored().await, before);

    publish(&site, false).await.ok();
    assert_eq!(
        stored().await,
        json!([
            ["fees/en", "Delivery is free.", 1, 0],
            ["hours/de", "Von neun\nbis \"\"\"sechs\\.", 0, 0],
            ["hours/en", "From nine to six.", 1, 0],
            ["hours/es", "De nueve a cinco.", 0, 1],
            ["flow/new", flow],
            ["settings/bot", "thanks = 'Gladly.'"],
        ])
    );
    site.article("hours/es", "¿Cuándo?", "De nueve a seis.", "public").await;
    roll_back(&site, false).await.refused(409, "article/hours was changed after");
    roll_back(&site, true).await.ok();
    assert_eq!(stored().await, before);
    assert_eq!(site.api.get("/v1/bot").await["drafts"], 6);
}

async fn drafts_are_checked_like_a_put_and_overwrite_nothing_unseen(site: Site) {
    add_articles(&site).await;
    let article = json!({ "title": "Hours", "text": "Always." });
    let mut linked = article.clone();
    linked["url"] = "javascript:alert(1)".into();
    for (object, body, status, part) in [
        ("channel/web", json!({ "text": "" }), 400, "object must be"),
        ("article/a/Klingon", json!({ "article": article }), 400, "language must be"),
        ("article/a/en", json!({ "text": "" }), 400, "article or else is_deleted"),
        ("article/a/en", json!({ "article": linked }), 400, "url must be like"),
        ("flow/a", json!({ "text": "steps.start.say = 'Hi'" }), 400, "nothing starts this flow"),
        ("settings/bot", json!({ "text": "colour = 1" }), 400, "colour"),
        ("article/hours/en", json!({ "article": article, "version": 3 }), 409, "VERSION"),
        ("article/hours/en", json!({ "article": article, "published_version": 0 }), 409, "VERSION"),
    ] {
        draft(&site, object, body).await.refused(status, part);
    }
    draft_article(&site, "hours/en", "When are you open?", "From nine to five.").await;
    publish(&site, true).await.refused(409, "NO_DRAFTS");

    draft_article(&site, "hours/en", "Hours", "Always.").await;
    site.article("hours/en", "Hours", "Never.", "public").await;
    assert_eq!(site.api.items("/v1/bot/drafts").await[0]["is_outdated"], true);
    publish(&site, true).await.refused(409, "article/hours/en was changed after its draft");
    draft_article(&site, "hours/en", "Hours", "Always.").await;

    let (_, supervisor) = site.user("supervisor", json!({ "roles": ["supervisor"] })).await;
    let flow = json!({ "text": preset("overdue") });
    let path = "/v1/bot/drafts?object=flow/a";
    supervisor.send(&format!("PUT {path}"), flow.clone()).await.refused(403, "admin");
    draft(&site, "flow/a", flow).await.ok();
    assert!(supervisor.items("/v1/bot/drafts?prefix=flow/").await[0]["text"].is_null());
    supervisor.send("POST /v1/bot/publications", json!({})).await.refused(403, "admin");
    let seen = json!({ "version": site.api.get("/v1/bot").await["version"] });
    site.api.ask(&format!("DELETE {path}")).await.ok();
    supervisor.send("POST /v1/bot/publications", seen).await.refused(409, "VERSION_MISMATCH");
    supervisor.send("POST /v1/bot/publications", json!({})).await.ok();
}

async fn drafts_follow_the_other_languages_of_their_article(site: Site) {
    add_articles(&site).await;
    let is_outdated = async || site.api.items("/v1/bot/drafts").await[0]["is_outdated"] == true;
    for (text, purpose) in [("From nine to five.", "internal"), ("Never.", "public")] {
        draft_article(&site, "hours/de", "Wann?", "Von neun bis fünf.").await;
        assert!(!is_outdated().await);
        site.article("hours/en", "When are you open?", text, purpose).await;
        publish(&site, true).await.refused(409, "DRAFT_OUTDATED");
    }
    draft_article(&site, "hours/de", "Wann?", "Nie.").await;
    let article = json!({ "title": "Hours", "text": "Never.", "purpose": "internal" });
    draft(&site, "article/hours/en", json!({ "article": article })).await.ok();
    publish(&site, true).await.ok();
    assert_eq!(site.api.items("/v1/articles/hours").await[0]["purpose"], "internal");

    draft(&site, "article/fees/en", json!({ "is_deleted": true })).await.ok();
    site.article("fees/de", "Kosten", "Keine.", "public").await;
    assert!(is_outdated().await);
    let discard = "DELETE /v1/bot/drafts?object=article/fees/en&version=1";
    site.api.ask(discard).await.refused(409, "VERSION_MISMATCH");

    site.api.ask("POST /v1/bot/runs").await.ok();
    site.sql("DELETE FROM job").await;
    assert!(site.api.get("/v1/bot").await.to_string().contains("its job was discarded"));
}

async fn questions_show_what_changed_and_which_gaps_are_answered(site: Site) {
    add_articles(&site).await;
    let import =
        async |file: &str| site.api.send_bytes("POST /v1/bot/question-imports", file.into()).await;
    import("question\nWhen?").await.refused(400, "a column question and a column article");
    import("question,article\nWhen?,horus").await.refused(400, "line 2: no article or flow");
    let file = "Text;Category\nWhen are you open?;HOURS\nHow do I return an item?;returns\n\
        What does delivery cost?;What does delivery cost?\nWho won 4111 1111 1111 1111?;\n";
    assert_eq!(import(file).await.ok()["created"], 4);
    let totals = |run: &Value, version: &str| {
        let keys =
            ["questions", "found", "right", "off_topic", "off_topic_answered", "gaps_answered"];
        Value::from_iter(keys.map(|key| run["summary"][version][key].clone()))
    };
    let first = run(&site).await;
    assert_eq!(totals(&first, "published"), json!([3, 3, 3, 1, 0, 0]));
    assert!(!site.everything().await.contains("4111 1111 1111"));

    draft_article(&site, "hours/en", "Our shops", "Berlin and Madrid.").await;
    draft_article(&site, "holidays/en", "When are you open?", "Not at Christmas.").await;
    let second = run(&site).await;
    assert_eq!(totals(&second, "published"), totals(&first, "published"));
    assert_eq!(totals(&second, "draft"), json!([3, 2, 2, 1, 0, 1]));
    let wrong = json!({ "kind": "answer", "article": "holidays" });
    assert_eq!(second["questions"][0]["draft"], json!({ "reply": wrong, "hidden": wrong }));
    publish(&site, false).await.refused(409, "fall from 3 to 2; wrong answers rise from 0 to 1");

    let replaced = site.api.ask("POST /v1/bot/runs").await.id();
    site.api.ask("POST /v1/bot/runs").await.ok();
    site.api.ask("DELETE /v1/bot/questions").await.ok();
    site.run_jobs(now()).await;
    let replaced = site.api.get(&format!("/v1/bot/runs/{replaced}")).await;
    assert_eq!(replaced["error"], "a newer run has replaced it");
    assert!(site.api.get("/v1/bot").await["run"]["error"].to_string().contains("meanwhile"));
}

async fn tests_and_the_test_chat_run_flows_without_a_connector(site: Site) {
    let (url, log) = mock(accept).await;
    let mut store: toml::Table = preset("store").parse().unwrap();
    store.insert("url".into(), url.into());
    site.put("connector/store", &store.to_string(), Some("secret")).await.ok();
    for (turns, part) in [
        ("[]", "tests[0].turns must have 1 to 20"),
        ("[{ say = 'Hi' }]", "tests[0].turns expect nothing"),
        ("[{ say = ' ', hands_over = true }]", "tests[0].turns[0].say"),
        ("[{ say = 'Hi', answer = 'a' }]", "unknown field `answer`"),
    ] {
        let text = format!("[[tests]]\nname = 'A'\nturns = {turns}");
        site.put("test/main", &text, None).await.refused(400, part);
    }
    site.put("test/main", preset("tests"), None).await.ok();
    draft(&site, "flow/order-tracking", json!({ "text": preset("order-tracking") })).await.ok();
    let summary = run(&site).await["summary"].take();
    assert_eq!([&summary["published"]["tests_passed"], &summary["draft"]["tests_passed"]], [1, 2]);

    let text = preset("order-tracking").replace("Order {{ start }}", "Unsaved {{ start }}");
    let flow = json!({ "name": "order-tracking", "text": text });
    let responses = json!({ "store.order": { "order": { "status": "lost" } } });
    let mut turn = chat(&site, json!({ "flow": flow })).await;
    for text in ["A1234", "10115"] {
        let state = turn["state"].take();
        let body = json!({ "flow": flow, "state": state, "text": text, "responses": responses });
        turn = chat(&site, body).await;
    }
    assert!(turn["steps"].to_string().contains("Unsaved A1234: lost"), "{turn}");
    let altered = json!({ "text": "Hi", "state": "{}" });
    site.api.send("POST /v1/bot/chats", altered).await.refused(400, "state is not");
    assert!(log.lock().unwrap().is_empty());
    for table in ["contact", "conversation", "flow_run", "job", "unanswered"] {
        assert!(site.rows(table).await.is_empty(), "{table}");
    }
}

async fn unanswered_questions_are_grouped_and_go_with_their_conversation(site: Site) {
    add_articles(&site).await;
    site.channel("chat", "", "bot = true").await;
    let texts = [
        "Student discount?",
        "Zebrafinch crossing",
        "student discounts please",
        "When are you open?",
    ];
    for (sender, text) in (1..).zip(texts) {
        site.deliver("chat", &Text { sender, ..Text::new(text) }, false).await.ok();
        site.run_jobs(now()).await;
    }
    let (_, supervisor) = site.user("supervisor", json!({ "roles": ["supervisor"] })).await;
    let listed = async || {
        let items = supervisor.items("/v1/bot/unanswered").await;
        Value::from_iter(items.iter().map(|it| json!([it["question"], it["count"]])))
    };
    assert_eq!(listed().await, json!([[texts[2], 2], [texts[1], 1]]));
    assert!(!site.everything().await.contains("Zebrafinch"));
    let (_, administrator) = site.user("admin", json!({ "roles": ["administrator"] })).await;
    administrator.ask("GET /v1/bot/unanswered").await.refused(403, "contacts");

    let conversations = site.rows("conversation").await;
    let contact = |index: usize| conversations[index]["contact_id"].as_str().unwrap();
    site.api.ask(&format!("POST /v1/contacts/{}/erasure", contact(2))).await.ok();
    assert_eq!(listed().await, json!([[texts[1], 1], [texts[0], 1]]));
    assert_eq!(site.rows("unanswered").await.len(), 2);
    let mark = |is_minor: u8| {
        format!("UPDATE contact SET is_minor = {is_minor} WHERE id = '{}'", contact(1))
    };
    site.sql(&mark(1)).await;
    assert_eq!(listed().await, json!([[texts[0], 1]]));
    site.sql(&mark(0)).await;
    let ids = supervisor.items("/v1/bot/unanswered").await[0]["message_ids"].take();
    supervisor.send("POST /v1/bot/dismissals", json!({ "message_ids": ids })).await.ok();
    assert_eq!(listed().await, json!([[texts[0], 1]]));

    desk_platform::advance_clock(desk_platform::SECOND);
    for name in ["pupils/en", "students/en"] {
        site.article(name, "Student discount", "Student discount: ten percent.", "public").await;
    }
    assert_eq!(supervisor.items("/v1/bot/unanswered").await[0]["closest"]["name"], "pupils");
    site.api.ask("DELETE /v1/articles/pupils/en").await.ok();
    assert_eq!(listed().await, json!([]));

    for text in [texts[3], "No"] {
        site.deliver("chat", &Text { sender: 9, ..Text::new(text) }, false).await.ok();
        site.run_jobs(now()).await;
    }
    desk_platform::advance_clock(desk_platform::SECOND);
    site.article("hours/en", texts[3], "From nine to six.", "public").await;
    assert_eq!(listed().await, json!([[texts[3], 1]]), "the refused article is still the answer");
}

async fn the_report_tells_confirmed_from_abandoned(site: Site) {
    add_articles(&site).await;
    site.channel("chat", "", "bot = true").await;
    let question = "When are you open?";
    let dialogues: [&[&str]; 5] = [
        &[question, "Yes"],
        &[question],
        &[question],
        &["Zebra crossing"],
        &["I want to talk to a person"],
    ];
    for (sender, texts) in (1..).zip(dialogues) {
        for text in texts {
            site.deliver("chat", &Text { sender, ..Text::new(text) }, false).await.ok();
            site.run_jobs(now()).await;
        }
    }
    let figures = async || {
        let path = format!("/v1/text-report?from={}&to={}", now() - DAY, now());
        let report = site.api.get(&path).await;
        ["conversations", "contained", "confirmed", "unconfirmed", "abandoned", "queued"]
            .map(|key| report["channels"][0][key].clone())
    };
    assert_eq!(figures().await, [5, 1, 1, 0, 0, 1]);
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    // As 0.3.0 leaves it.
    let id = site.rows("conversation").await[2]["id"].as_str().unwrap().to_owned();
    site.sql(&format!("UPDATE conversation SET bot_outcome = NULL WHERE id = '{id}'")).await;
    assert_eq!(figures().await, [5, 4, 1, 2, 1, 1]);
}

#[tokio::test]
async fn with_a_chat_model_a_test_must_pass_three_times() {
    let (url, log) = mock(|_, earlier| {
        let action = if earlier.len() < 5 { "answer" } else { "handover" };
        let proposal =
            json!({ "action": action, "sources": ["hours"], "flow": "", "values": [], "text": "" });
        (200, json!({ "choices": [{ "message": { "content": proposal.to_string() } }] }))
    })
    .await;
    let engine = format!("[engines.chat]\nurl = '{url}'\nmodel = 'm'");
    let site = Site::start(false).await.sibling(&|text| text + &engine).await;
    add_articles(&site).await;
    site.put("settings/bot", "model = 'choose'", None).await.ok();
    site.put("test/main", HOURS_TEST, None).await.ok();
    assert_eq!(run(&site).await["summary"]["published"]["tests_passed"], 1);
    assert_eq!(log.lock().unwrap().len(), 3);
    let failure = run(&site).await["tests"][0]["published"]["failure"].to_string();
    assert!(failure.contains("but hands over"), "{failure}");
}
