//! Rules, which are the flows that the events of conversations start.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{DAY, HOUR, SECOND, health, now};
use desk_records::conversations::routing::Conversations;
use serde_json::{Value, json};

use super::everyday_tools::label;
use super::identity::{FAILED, add_mailbox, receive};
use super::inbox::Agent;
use super::reports::pick;
use super::search::{prepare, write};
use super::site::{Site, preset};

on_both!(
    a_rule_routes_mail_before_the_router_sees_it,
    opposing_rules_end_and_an_idle_conversation_is_resolved,
    a_failing_or_looping_rule_changes_nothing_and_is_shown,
    a_rule_writes_to_no_forger_and_no_program,
    a_rules_refused_message_reopens_nothing_and_an_agents_mail_keeps_its_owner,
    a_wrong_rule_is_refused_at_its_key,
);

async fn rule(site: &Site, name: &str, on: &str, keys: &str) {
    site.put(&format!("flow/{name}"), &format!("on = '{on}'\n{keys}"), None).await.ok();
}

async fn a_rule_routes_mail_before_the_router_sees_it(site: Site) {
    use desk_platform::mesh::submission::Tickets as _;
    add_mailbox(&site, "").await;
    let billing = label(&site, "Billing").await;
    let route = format!(
        "subject = ['invoice']\nsteps.start.change = {{ queue = 'billing', add_labels = ['{billing}'] }}"
    );
    rule(&site, "a", "conversation.created", &route).await;
    let hurry = format!(
        "filter.label = '{billing}'\nsender = ['@BIG.example']\nsteps.start.change.priority = 'urgent'"
    );
    rule(&site, "b", "message.received", &hurry).await;
    rule(&site, "c", "message.received", "is_paused = true\nsteps.start.change.priority = 'low'")
        .await;
    rule(
        &site,
        "d",
        "message.received",
        "words = ['lottery win']\nsteps.start.change = { status = 'resolved', is_spam = true }",
    )
    .await;
    for (head, text, wanted) in [
        ("From: a@big.example\nSubject: Re: INVOICE 12", "", json!(["billing", "urgent", null])),
        ("From: a@notbig.example\nSubject: Invoice", "", json!(["billing", "normal", null])),
        ("From: b@big.example\nSubject: Hello", "invoice", json!(["support", "normal", null])),
        (
            "From: c@example.org\nSubject: Hello",
            "Your lottery win!",
            json!(["support", "normal", "spam"]),
        ),
    ] {
        let id = receive(&site, head, text).await;
        assert_eq!(
            pick(&site.conversation(&id).await, "queue priority close_reason"),
            wanted,
            "{head}"
        );
    }
    let mut queues = Vec::new();
    for ticket in site.tickets::<Conversations>().await {
        queues.push(Conversations::describe(&site.desk, &ticket).await.unwrap().unwrap().queue);
    }
    assert_eq!(queues, ["billing", "billing", "support"]);
}

async fn opposing_rules_end_and_an_idle_conversation_is_resolved(site: Site) {
    prepare(&site).await;
    let anna = Agent::with(&site, "anna", json!({})).await;
    let id = write(&site, 1, "Hello").await;
    let settle = async |later| {
        for _ in 0..3 {
            handle_deadlines(&site.desk, now() + later).await.unwrap();
            site.run_jobs(now() + SECOND).await;
        }
        site.conversation(&id).await["status"].take()
    };
    rule(&site, "reopen", "conversation.closed", "steps.start.change.status = 'open'").await;
    rule(&site, "hurry", "conversation.overdue", "steps.start.change.priority = 'high'").await;
    site.put("flow/resolve-idle", preset("resolve-idle"), None).await.ok();
    assert_eq!(site.api.get("/v1/bot").await["flows"], 0);
    assert_eq!(settle(4 * DAY).await, "open");
    assert_eq!(site.conversation(&id).await["priority"], "high");
    anna.change(&id, json!({ "status": "resolved" })).await;
    assert_eq!(settle(SECOND).await, "open");
    anna.change(&id, json!({ "status": "pending" })).await;
    assert_eq!(settle(2 * DAY).await, "pending");
    assert_eq!(settle(4 * DAY).await, "resolved");

    let id = write(&site, 2, "Hello").await;
    for (from, to) in [("support", "sales"), ("sales", "support")] {
        let keys =
            format!("idle_minutes = 1\nfilter.queue = '{from}'\nsteps.start.change.queue = '{to}'");
        rule(&site, to, "conversation.idle", &keys).await;
    }
    let moves = async || {
        site.messages(&id, "event").await.iter().filter(|it| it["event"] == "queued").count()
    };
    settle(HOUR).await;
    assert_eq!(moves().await, 2);
    desk_platform::advance_clock(SECOND);
    write(&site, 2, "Anybody?").await;
    settle(HOUR).await;
    assert_eq!(moves().await, 4);
}

async fn a_failing_or_looping_rule_changes_nothing_and_is_shown(site: Site) {
    prepare(&site).await;
    let gone = label(&site, "Gone").await;
    let second = format!(
        "steps.start = {{ change.queue = 'sales', next = 'b' }}\nsteps.b.change.add_labels = ['{gone}']"
    );
    rule(&site, "a-label", "message.received", &second).await;
    let endless = "steps.start = { say = 'Again', branches = [{ when = 'true', next = 'start' }] }";
    rule(&site, "b-loop", "message.received", endless).await;
    rule(&site, "c-fine", "message.received", "steps.start.change.priority = 'high'").await;
    site.api.ask(&format!("DELETE /v1/labels/{gone}")).await.ok();
    let id = write(&site, 1, "Hello").await;
    assert_eq!(
        pick(&site.conversation(&id).await, "state queue priority"),
        json!(["waiting", "support", "high"])
    );
    assert_eq!(site.rows("message").await.len(), 1);
    let failures = Value::from(site.api.items("/v1/rule-failures").await).to_string();
    assert!(failures.contains("step b: add_labels") && failures.contains("50 steps"), "{failures}");
    let findings = serde_json::to_string(&health::findings(&site.desk).await).unwrap();
    assert!(findings.contains("has failed (1 in all)"), "{findings}");
    rule(&site, "a-label", "message.received", "steps.start.change.queue = 'sales'").await;
    assert_eq!(site.api.items("/v1/rule-failures").await.len(), 1);
}

async fn a_rule_writes_to_no_forger_and_no_program(site: Site) {
    add_mailbox(&site, "authserv_id = 'mx.example.com'").await;
    rule(
        &site,
        "thanks",
        "conversation.created",
        "steps.start.say = 'Thank you{{ contact.name }}.'",
    )
    .await;
    for (head, replies) in [("Subject: a", 1), (FAILED, 0), ("Auto-Submitted: auto-generated", 0)] {
        let id = receive(&site, head, head).await;
        let sent = site.messages(&id, "outbound").await;
        assert_eq!(
            Vec::from_iter(sent.iter().map(|it| &it["text"])),
            vec!["Thank you."; replies],
            "{head}"
        );
        assert_eq!(site.conversation(&id).await["state"], "waiting");
    }
}

async fn a_rules_refused_message_reopens_nothing_and_an_agents_mail_keeps_its_owner(site: Site) {
    prepare(&site).await;
    add_mailbox(&site, "").await;
    let anna = Agent::with(&site, "anna", json!({})).await;
    rule(&site, "bye", "conversation.closed", "steps.start.say = 'Goodbye'").await;
    rule(&site, "move", "conversation.created", "steps.start.change.queue = 'sales'").await;
    let id = write(&site, 1, "Hello").await;
    site.api.ask("DELETE /v1/documents/channel/api").await.ok();
    anna.change(&id, json!({ "status": "resolved" })).await;
    site.run_jobs(now() + SECOND).await;
    assert_eq!(site.messages(&id, "outbound").await[0]["status"], "failed");
    assert_eq!(site.conversation(&id).await["status"], "resolved");

    let contact = site.contact(json!({ "emails": [super::identity::CUSTOMER] })).await;
    let begun = json!({ "contact_id": contact, "channel": "mail", "subject": "Your invoice" });
    let id = anna.send("POST /v1/conversations", begun).await.id();
    let sent = anna.on(&id, "POST messages", json!({ "text": "Here it is" })).await.id();
    assert_eq!(receive(&site, &format!("In-Reply-To: <{sent}@example.com>"), "Thanks").await, id);
    assert_eq!(pick(&site.conversation(&id).await, "queue agent"), json!(["support", anna.id]));
}

async fn a_wrong_rule_is_refused_at_its_key(site: Site) {
    let low = "steps.start.change.priority = 'low'";
    for (on, keys, key) in [
        ("message.received", format!("filter.colour = 'red'\n{low}"), "filter.colour"),
        ("message.received", format!("filter.label = 'none'\n{low}"), "filter.label"),
        ("message.received", format!("sender = ['example.com']\n{low}"), "sender"),
        ("message.received", format!("subject = ['?']\n{low}"), "subject"),
        ("message.received", "steps.start.change = {}".into(), "changes nothing"),
        ("message.received", "steps.start.change.agent = 'nobody'".into(), "change.agent"),
        ("message.received", "steps.start.approve = 'May I?'".into(), "needs a case"),
        ("message.received", "steps.start.ask = 'Why?'".into(), "asks a question"),
        ("conversation.idle", low.into(), "idle_minutes"),
        ("case.created", format!("words = ['a']\n{low}"), "event of a conversation"),
    ] {
        site.put("flow/a", &format!("on = '{on}'\n{keys}"), None).await.refused(400, key);
    }
}
