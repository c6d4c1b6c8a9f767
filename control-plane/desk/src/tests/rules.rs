//! Rules, which are the flows that the events of conversations start.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{DAY, HOUR, SECOND, health, now};
use desk_records::conversations::routing::Conversations;
use serde_json::{Value, json};

use super::everyday_tools::label;
use super::identity::{FAILED, add_mailbox, receive};
use super::inbox::Agent;
use super::reports::pick;
use super::search::{index, kinds, prepare, write};
use super::site::{Site, preset};

on_both!(
    a_rule_routes_mail_before_the_router_sees_it,
    opposing_rules_end_and_an_idle_conversation_is_resolved,
    a_failing_or_looping_rule_changes_nothing_and_is_shown,
    a_rule_writes_to_no_forger_and_no_program,
    a_rules_refused_message_reopens_nothing_and_an_agents_mail_keeps_its_owner,
    a_wrong_rule_is_refused_at_its_key,
    a_rule_reads_the_customers_spelling_and_no_quoted_history,
    a_sender_is_read_as_elsewhere_and_may_be_a_form,
    a_rule_greets_by_name_or_without_a_gap,
    a_label_stays_while_it_is_used_and_a_disabled_agent_is_left_out,
    nothing_of_a_subject_is_lost_and_further_recipients_are_announced,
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
    let second =
        "steps.start = { change.queue = 'sales', next = 'b' }\nsteps.b.change.status = 'pending'";
    rule(&site, "a-wait", "message.received", second).await;
    let endless = "steps.start = { say = 'Again', branches = [{ when = 'true', next = 'start' }] }";
    rule(&site, "b-loop", "message.received", endless).await;
    rule(&site, "c-fine", "message.received", "steps.start.change.priority = 'high'").await;
    let id = write(&site, 1, "Hello").await;
    assert_eq!(
        pick(&site.conversation(&id).await, "state queue priority"),
        json!(["waiting", "support", "high"])
    );
    assert_eq!(site.rows("message").await.len(), 1);
    let failures = Value::from(site.api.items("/v1/rule-failures").await).to_string();
    assert!(failures.contains("step b: agent") && failures.contains("50 steps"), "{failures}");
    let findings = serde_json::to_string(&health::findings(&site.desk).await).unwrap();
    assert!(findings.contains("has failed (1 in all)"), "{findings}");
    rule(&site, "a-wait", "message.received", "steps.start.change.queue = 'sales'").await;
    assert_eq!(site.api.items("/v1/rule-failures").await.len(), 1);
}

async fn a_rule_writes_to_no_forger_and_no_program(site: Site) {
    add_mailbox(&site, "authserv_id = 'mx.example.com'").await;
    rule(
        &site,
        "thanks",
        "conversation.created",
        "steps.start.say = 'Thank you{{ contact.email }}.'",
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
        ("message.received", format!("sender = ['ana*@example.com']\n{low}"), "sender"),
        ("message.received", format!("sender = ['Ana ana@example.com']\n{low}"), "sender"),
        (
            "message.received",
            format!("sender = ['A <a@example.com>, B <b@example.com>']\n{low}"),
            "sender",
        ),
        ("message.received", format!("sender = ['@example.*']\n{low}"), "sender"),
        ("message.received", format!("sender = ['+49 30*']\n{low}"), "sender"),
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

const URGENT: &str = "steps.start.change.priority = 'urgent'";

async fn is_urgent(site: &Site, id: &str) -> bool {
    site.conversation(id).await["priority"] == "urgent"
}

async fn a_rule_reads_the_customers_spelling_and_no_quoted_history(site: Site) {
    add_mailbox(&site, "").await;
    let words = "words = ['refund', 'support', 'ordine', 'hủy', 'คืนเงิน', 'فاتورة']";
    rule(&site, "a", "message.received", &format!("{words}\n{URGENT}")).await;
    let outlook = "From: Support\nSent: Monday\nTo: Ana\nSubject: Lamp\n\nA refund";
    let chinese = "好的\n\n------ 原始邮件 ------\n发件人: Support\n发送时间: 周一\n收件人: 安\n主　题: 灯\n\nrefund";
    let replies = [
        ("Stato dell’ordine?".to_owned(), true),
        ("toi muon huy".into(), true),
        ("Tôi là Huy".into(), false),
        ("ขอคืนเงินค่ะ".into(), true),
        ("أين الفاتوره".into(), true),
        (format!("Fine.\n\n________________________________\n{outlook}"), false),
        (chinese.into(), false),
        ("Tamam.\n\nKimden: Support\nTarih: Salı\nKime: Ana\nKonu: Lamp\n\nrefund".into(), false),
        ("Fine.\n\nOn Monday at 09:12, Support <\nhelp@example.com> wrote:\n\n> A refund\n> > Or not".into(), false),
        ("> A refund, or a new one?\nA new one.".into(), false),
        ("> A refund".into(), false),
        ("> Anything else?\nYes, a refund.".into(), true),
        (format!("See below.\n\n---------- Forwarded message ---------\n{outlook}"), true),
    ];
    for (number, (text, is_found)) in replies.into_iter().enumerate() {
        let head = format!("From: c{number}@example.org\nContent-Type: text/plain; charset=utf-8");
        let id = receive(&site, &format!("{head}\nSubject: Lamp"), "Hello").await;
        assert_eq!(receive(&site, &format!("{head}\nSubject: Re: Lamp"), &text).await, id);
        assert_eq!(is_urgent(&site, &id).await, is_found, "{text}");
    }
    for (subject, is_found) in [("FW: Lamp", true), ("RE: Our news", false)] {
        let id =
            receive(&site, &format!("Subject: {subject}"), &format!("Look.\n\n{outlook}")).await;
        assert_eq!(is_urgent(&site, &id).await, is_found, "{subject}");
    }
}

async fn a_sender_is_read_as_elsewhere_and_may_be_a_form(site: Site) {
    add_mailbox(&site, "").await;
    let form = "noreply@example.com\nReply-To: lisa@example.org";
    let cases = [
        ("\"Sample, Dan\" <DAN@example.net>", "dan@example.net", true),
        ("mailto:dan@example.net", "jordan@example.net", false),
        ("*@bücher.example", "dan@xn--bcher-kva.example", true),
        ("*@example.net", "dan@mail.example.net", false),
        ("*@*.example.net", "dan@mail.example.net", true),
        ("Shop <noreply@example.com>", form, true),
        ("@example.org", form, true),
    ];
    for (number, (wanted, from, is_found)) in cases.into_iter().enumerate() {
        rule(&site, "a", "conversation.created", &format!("sender = ['{wanted}']\n{URGENT}")).await;
        let id = receive(&site, &format!("From: {from}\nSubject: Mail {number}"), "Hello").await;
        assert_eq!(is_urgent(&site, &id).await, is_found, "{wanted}");
    }
    let idle = format!("sender = ['noreply@example.com']\nidle_minutes = 1\n{URGENT}");
    rule(&site, "a", "conversation.idle", &idle).await;
    let id = receive(&site, &format!("From: {form}\nSubject: Later"), "Hello").await;
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    assert!(is_urgent(&site, &id).await);

    site.channel("twilio", "http://127.0.0.1:1", "").await;
    let id = site.write("twilio", "Hello").await;
    let phone = site.conversation(&id).await["address"].take();
    let (start, end) = phone.as_str().unwrap().split_at(5);
    rule(
        &site,
        "a",
        "message.received",
        &format!("sender = ['{start} ({})-{}']\n{URGENT}", &end[..3], &end[3..]),
    )
    .await;
    assert!(is_urgent(&site, &site.write("twilio", "Again").await).await);
}

async fn a_rule_greets_by_name_or_without_a_gap(site: Site) {
    add_mailbox(&site, "").await;
    let anna = Agent::with(&site, "anna", json!({})).await;
    site.contact(json!({ "name": "Stored Name", "emails": ["c0@example.org"] })).await;
    let steps = format!(
        "steps.start = {{ change.agent = '{}', next = 'b' }}\nsteps.b.say = 'Dear {{{{ contact.name }}}}, {{agent}} will help {{name}}.'",
        anna.id
    );
    rule(&site, "a", "conversation.created", &steps).await;
    for (from, greeting) in [
        ("Ana O'Neil <c0@example.org>", "Dear Ana O'Neil, anna will help Ana O'Neil."),
        ("c1@example.org", "Dear, anna will help."),
        ("\"Win at lottery.example\" <c2@example.org>", "Dear, anna will help."),
    ] {
        let id = receive(&site, &format!("From: {from}\nSubject: Hello"), "Hello").await;
        assert_eq!(site.messages(&id, "outbound").await[0]["text"], greeting);
    }
}

async fn a_label_stays_while_it_is_used_and_a_disabled_agent_is_left_out(site: Site) {
    prepare(&site).await;
    let [anna, ben] =
        [Agent::with(&site, "anna", json!({})).await, Agent::with(&site, "ben", json!({})).await];
    let [sale, late] = [label(&site, "Sale").await, label(&site, "Late").await];
    let delete = async |id: &str| site.api.ask(&format!("DELETE /v1/labels/{id}")).await;
    rule(&site, "a", "conversation.closed", &format!("filter.label = '{sale}'\n{URGENT}")).await;
    let actions = json!({ "agent": ben.id, "add_labels": [sale], "priority": "high" });
    let done = json!({ "title": "Done", "text": "Done", "purpose": "reply", "actions": actions });
    site.api.send("PUT /v1/articles/done/en", done).await.ok();
    let shared = json!({ "name": "Spring", "query": format!("label={sale}"), "is_shared": true });
    site.api.send("POST /v1/views", shared).await.ok();
    anna.send(
        "POST /v1/views",
        json!({ "name": "Own", "query": format!("view=all&label={sale},{late}") }),
    )
    .await
    .ok();
    for user in ["label Sale is used by", "macro Done", "rule a", "view Spring"] {
        delete(&sale).await.refused(409, user);
    }
    delete(&late).await.ok();
    assert_eq!(anna.items("/v1/views").await[0]["query"], format!("view=all&label={sale}"));

    let step = format!(
        "steps.start.change = {{ queue = 'sales', agent = '{}', add_labels = ['{sale}'] }}",
        ben.id
    );
    rule(&site, "a", "conversation.created", &step).await;
    site.user("admin", json!({ "roles": ["administrator"] })).await;
    // As 0.4.0 could.
    site.sql("DELETE FROM label").await;
    let user = json!({ "name": "ben", "email": "ben@example.com", "rights": { "roles": ["agent"], "is_disabled": true } });
    site.api.send(&format!("PUT /v1/users/{}", ben.id), user).await.ok();
    let id = write(&site, 1, "Hello").await;
    assert_eq!(pick(&site.conversation(&id).await, "state queue"), json!(["waiting", "sales"]));
    let failure = site.api.items("/v1/rule-failures").await.remove(0);
    assert_eq!(failure["error"], "step start: agent is deleted or disabled, and was left out");
    anna.on(&id, "POST messages", json!({ "text": "Done", "actions": actions })).await.ok();
    assert_eq!(pick(&site.conversation(&id).await, "agent priority"), json!([anna.id, "high"]));
}

async fn nothing_of_a_subject_is_lost_and_further_recipients_are_announced(site: Site) {
    prepare(&site).await;
    add_mailbox(&site, "").await;
    rule(&site, "a", "conversation.created", &format!("subject = ['zither']\n{URGENT}")).await;
    let long = format!("{}send the zither", "Please ".repeat(40));
    let id =
        receive(&site, &format!("Subject: {long}\nMessage-ID: <a@example.org>"), "Hello").await;
    let cut = site.conversation(&id).await["subject"].as_str().unwrap().to_owned();
    assert!(is_urgent(&site, &id).await && cut.ends_with('…') && cut.chars().count() == 200);
    let list = |numbers: std::ops::Range<u32>| {
        Vec::from_iter(numbers.map(|it| format!("p{it}@example.org"))).join(", ")
    };
    for (subject, count) in [("Re: And a violin", 50), ("Re:", 51)] {
        desk_platform::advance_clock(SECOND);
        let head = format!(
            "Subject: {subject}\nIn-Reply-To: <a@example.org>\nTo: {}\nCc: {}",
            list(0..30),
            list(30..count)
        );
        assert_eq!(receive(&site, &head, "More").await, id);
    }
    let mails = site.messages(&id, "inbound").await;
    let subjects = Value::from_iter(mails.iter().map(|it| it["mail"]["subject"].clone()));
    assert_eq!(subjects, json!([long, "Re: And a violin", null]));
    assert!(
        mails[1]["problem"].is_null() && mails[2]["problem"].to_string().contains("more than 50")
    );
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "zither violin").await, "conversation");

    let file = format!("Content-Type: application/pdf; name=\"{}.pdf\"", "a".repeat(300));
    let id = receive(&site, &file, "%PDF").await;
    let name = site.messages(&id, "inbound").await[0]["attachments"][0]["name"].take();
    assert_eq!(name, format!("{}….pdf", "a".repeat(195)));
}
