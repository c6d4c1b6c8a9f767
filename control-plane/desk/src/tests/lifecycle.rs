//! The status and the owner of conversations. A real router has an end-to-end test.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::mesh::submission::{Next, Tickets as _};
use desk_platform::{DAY, HOUR, MINUTE, SECOND, advance_clock, millis, new_id, now};
use desk_records::conversations::channel::Channel;
use desk_records::conversations::lifecycle::presence::Presence;
use desk_records::conversations::routing::Conversations;
use desk_records::conversations::{inbound, upgrade};
use serde_json::{Value, json};

use super::mail::parse;
use super::providers::{accept, mock};
use super::site::{Client, Reply, Site, preset};

on_both!(
    an_answered_mail_stays_with_its_owner_until_the_customer_writes,
    a_snooze_ends_at_its_time_on_any_instance,
    an_absent_owner_loses_a_chat_at_once_and_a_mail_at_half_time,
    a_supervisor_keeps_a_chat_while_using_the_workspace,
    a_transferred_chat_leads_the_list_until_its_owner_replies,
    a_disabled_user_returns_everything,
    a_reply_that_fails_is_owed_again_and_its_owner_is_told,
    an_agents_own_list_has_the_next_deadline_first,
    an_offline_owner_loses_unanswered_mail_unless_they_work_on_it,
    every_transfer_moves_the_deadline_into_the_new_calendar,
    a_minors_mail_leaves_an_owner_who_may_not_read_it,
    mail_is_assigned_without_ringing_up_to_the_capacity,
    of_two_who_take_a_conversation_one_succeeds,
    a_reply_is_refused_after_a_message_that_its_author_has_not_seen,
    labels_and_priority_need_no_owner,
    responses_and_resolutions_are_timed_without_the_pending_time,
    what_an_older_instance_wrote_gets_its_number_and_timings,
    the_conversations_that_an_older_version_deleted_stay_in_the_figures,
    a_wrong_change_is_refused_whole,
);

struct Agent {
    id: String,
    client: Client,
}

impl Agent {
    async fn new(site: &Site, name: &str) -> Self {
        let (id, client) = site.user(name, json!({ "roles": ["agent"] })).await;
        Self { id, client }
    }

    async fn change(&self, id: &str, change: Value) -> Reply {
        self.client.send(&format!("PATCH /v1/conversations/{id}"), change).await
    }

    async fn take(&self, id: &str) -> Reply {
        self.change(id, json!({ "agent": self.id, "expected_agent": "" })).await
    }

    async fn send(&self, id: &str, message: Value) -> Reply {
        self.client.send(&format!("POST /v1/conversations/{id}/messages"), message).await
    }

    async fn answer(&self, id: &str, status: &str) {
        self.send(id, json!({ "text": "Done", "change": { "status": status } })).await.ok();
    }
}

async fn add_channels(site: &Site, keys: &str) {
    site.channel("api", &mock(accept).await.0, keys).await;
    let servers = "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'";
    site.channel("email", "", &format!("{servers}\n{keys}")).await;
}

/// Receives a mail in the customer's one thread, and returns its conversation.
async fn mail(site: &Site, customer: u32, headers: &str) -> String {
    let head = format!(
        "From: c{customer}@example.org\nMessage-ID: <{}@example.org>\nReferences: <root{customer}@example.org>{headers}",
        new_id()
    );
    let mut db = site.desk.store.read().await.unwrap();
    let channel = Channel::find(&site.desk, &mut db, "email").await.unwrap().unwrap();
    drop(db);
    advance_clock(SECOND / 100);
    inbound::receive(&site.desk, &channel, parse(&head, b"Hello").await).await.unwrap();
    site.newest_conversation().await
}

/// Returns the state, the status and the owner.
async fn standing(site: &Site, id: &str) -> Value {
    let it = site.conversation(id).await;
    json!([it["state"], it["status"], Some(&it["agent"]).filter(|_| it["state"] == "active")])
}

fn unassigned() -> Value {
    json!(["waiting", "open", null])
}

/// Makes the router report these agents as the only ones who are connected.
fn connect(site: &Site, agents: &[&Agent]) {
    let presence = Presence::of(&site.desk);
    presence.begin_watch();
    for agent in agents {
        let state = json!({ "agent": agent.id, "status": "available", "since": 0, "idle_since": 0, "items": [] });
        presence.update(serde_json::from_value(state).unwrap());
    }
    advance_clock(30 * SECOND);
}

async fn wait(site: &Site, duration: std::time::Duration) {
    advance_clock(duration);
    handle_deadlines(&site.desk, now()).await.unwrap();
}

async fn report(site: &Site, ticket: &str, mut update: Value) -> Next {
    update["ticket"] = json!(ticket);
    Conversations::handle_state(&site.desk, &serde_json::from_value(update).unwrap()).await.unwrap()
}

async fn an_answered_mail_stays_with_its_owner_until_the_customer_writes(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let id = mail(&site, 1, "").await;
    agent.answer(&id, "pending").await;
    connect(&site, &[]);
    wait(&site, 2 * HOUR).await;
    let owned = |status| json!(["active", status, agent.id]);
    assert_eq!(standing(&site, &id).await, owned("pending"));
    assert_eq!(site.tickets::<Conversations>().await, [""; 0]);

    mail(&site, 1, "\nAuto-Submitted: auto-replied").await;
    assert_eq!(standing(&site, &id).await, owned("pending"));
    assert_eq!(mail(&site, 1, "").await, id);
    assert_eq!(standing(&site, &id).await, owned("open"));
    assert_eq!(site.tickets::<Conversations>().await, [""; 0]);
    connect(&site, &[&agent]);
    assert_eq!(site.tickets::<Conversations>().await.len(), 1);

    agent.answer(&id, "resolved").await;
    assert_eq!(mail(&site, 1, "").await, id);
    assert_eq!(standing(&site, &id).await, owned("open"));
    let events = site.messages(&id, "event").await;
    let history =
        events.iter().map(|it| it["event"].as_str().or(it["activity"]["type"].as_str()).unwrap());
    assert_eq!(Vec::from_iter(history), ["assigned", "pending", "opened", "closed", "opened"]);
}

async fn a_snooze_ends_at_its_time_on_any_instance(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let id = mail(&site, 1, "").await;
    let snooze = || json!({ "status": "snoozed", "snoozed_until": now() + HOUR });
    agent.change(&id, snooze()).await.ok();
    // The row's ticket must not be the one that has ended.
    assert_eq!(site.rows("conversation").await[0]["ticket"], 2);
    assert_eq!(site.tickets::<Conversations>().await, [""; 0]);
    let restarted = site.sibling(&|text| text).await;
    wait(&restarted, 59 * MINUTE).await;
    assert_eq!(standing(&site, &id).await, json!(["active", "snoozed", agent.id]));
    wait(&restarted, MINUTE).await;
    assert_eq!(standing(&site, &id).await, json!(["active", "open", agent.id]));

    agent.change(&id, snooze()).await.ok();
    mail(&site, 1, "").await;
    let opened = site.conversation(&id).await;
    assert_eq!(json!([opened["status"], opened["snoozed_until"]]), json!(["open", null]));
}

async fn an_absent_owner_loses_a_chat_at_once_and_a_mail_at_half_time(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let owned = |status| json!(["active", status, agent.id]);
    let chat = site.write("api", "Hello").await;
    let unanswered = mail(&site, 1, "").await;
    let answered = mail(&site, 2, "").await;
    for id in [&chat, &unanswered] {
        agent.take(id).await.ok();
    }
    agent.answer(&answered, "open").await;
    // The router is unreachable.
    wait(&site, MINUTE).await;
    assert_eq!(standing(&site, &chat).await, owned("open"));

    connect(&site, &[]);
    wait(&site, SECOND).await;
    assert_eq!(standing(&site, &chat).await, unassigned());
    let why = site.messages(&chat, "event").await.pop().unwrap()["activity"].take();
    assert_eq!(why, json!({ "type": "released", "agent": agent.id }));
    wait(&site, 3 * HOUR + 50 * MINUTE).await;
    assert_eq!(standing(&site, &unanswered).await, owned("open"));
    wait(&site, 10 * MINUTE).await;
    assert_eq!(standing(&site, &unanswered).await, unassigned());
    assert_eq!(standing(&site, &answered).await, owned("open"));

    connect(&site, &[&agent]);
    agent.answer(&chat, "open").await;
    wait(&site, 11 * MINUTE).await;
    connect(&site, &[]);
    wait(&site, MINUTE).await;
    assert_eq!(standing(&site, &chat).await, owned("pending"));
    site.write("api", "One more thing").await;
    assert_eq!(standing(&site, &chat).await, unassigned());

    add_channels(&site, "keep_owner = true").await;
    agent.answer(&chat, "pending").await;
    site.write("api", "And another").await;
    agent.take(&unanswered).await.ok();
    wait(&site, HOUR).await;
    for id in [&chat, &unanswered] {
        assert_eq!(standing(&site, id).await, owned("open"));
    }
}

async fn an_offline_owner_loses_unanswered_mail_unless_they_work_on_it(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let chat = site.write("api", "Hello").await;
    let [left, taken] = [mail(&site, 1, "").await, mail(&site, 2, "").await];
    connect(&site, &[&agent]);
    let choose = |status: &str| {
        let state = json!({ "agent": agent.id, "status": status, "since": 0, "idle_since": 0, "items": [] });
        Presence::of(&site.desk).update(serde_json::from_value(state).unwrap());
    };
    agent.take(&chat).await.ok();
    agent.take(&left).await.ok();
    choose("away");
    wait(&site, 5 * HOUR).await;
    let owned = json!(["active", "open", agent.id]);
    assert_eq!(standing(&site, &left).await, owned);
    choose("offline");
    wait(&site, SECOND).await;
    agent.take(&taken).await.ok();
    wait(&site, MINUTE).await;
    for (id, wanted) in [(left, unassigned()), (taken, owned.clone()), (chat, owned)] {
        assert_eq!(standing(&site, &id).await, wanted);
    }
}

async fn every_transfer_moves_the_deadline_into_the_new_calendar(site: Site) {
    use proto::centre::{CalendarSettings, CentreSettings, QueueSettings};
    add_channels(&site, "reply_minutes = 60").await;
    let weekend = CalendarSettings {
        time_zone: "UTC".into(),
        hours: "sun 9-17".into(),
        except: Vec::new(),
        hijri_starts: [].into(),
    };
    let queue = QueueSettings {
        name: "weekend".into(),
        calendar: Some("weekend".into()),
        ..Default::default()
    };
    let centre = CentreSettings {
        queues: vec![queue],
        calendars: [("weekend".into(), weekend)].into(),
        ..Default::default()
    };
    desk_records::hours::store_calendars(&site.desk, &centre).await.unwrap();
    let agent = Agent::new(&site, "agent").await;
    let id = mail(&site, 1, "").await;
    agent.answer(&id, "open").await;
    mail(&site, 1, "").await;
    let due = async || site.conversation(&id).await["due_at"].as_i64().unwrap();
    let soon = due().await;
    agent.change(&id, json!({ "queue": "weekend", "agent": agent.id })).await.ok();
    assert!(due().await > soon + millis(HOUR));
    agent.change(&id, json!({ "queue": "support" })).await.ok();
    assert_eq!(due().await, soon);
    wait(&site, 2 * HOUR).await;
    agent.change(&id, json!({ "queue": "weekend" })).await.ok();
    assert_eq!(due().await, soon, "a missed deadline stays missed");
}

async fn a_reply_that_fails_is_owed_again_and_its_owner_is_told(site: Site) {
    site.channel("api", &mock(|_, _| (400, json!({}))).await.0, "").await;
    let agent = Agent::new(&site, "agent").await;
    let id = site.write("api", "Hello").await;
    agent.answer(&id, "pending").await;
    site.run_jobs(now()).await;
    let shown = site.conversation(&id).await;
    assert!(shown["status"] == "open" && shown["due_at"].is_i64(), "{shown}");
    assert_eq!(agent.client.items("/v1/notifications").await[0]["kind"], "undelivered");

    let failed = site.messages(&id, "outbound").await.remove(0);
    agent
        .client
        .ask(&format!("POST /v1/messages/{}/retry", failed["id"].as_str().unwrap()))
        .await
        .ok();
    assert!(site.conversation(&id).await["due_at"].is_null());
}

async fn an_agents_own_list_has_the_next_deadline_first(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let mail = mail(&site, 1, "").await;
    advance_clock(HOUR);
    let chat = site.write("api", "Hello").await;
    for id in [&mail, &chat] {
        agent.take(id).await.ok();
    }
    for (order, first) in [("", &chat), ("&order=waiting", &mail)] {
        let rows = agent.client.items(&format!("/v1/inbox?view=mine{order}")).await;
        assert_eq!(&rows[0]["conversation"]["id"], first);
    }
}

async fn a_supervisor_keeps_a_chat_while_using_the_workspace(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let (lead, _) = site.user("lead", json!({ "roles": ["supervisor"] })).await;
    let chat = site.write("api", "Hello").await;
    agent.change(&chat, json!({ "agent": lead })).await.ok();
    connect(&site, &[]);
    wait(&site, 5 * MINUTE).await;
    assert_eq!(standing(&site, &chat).await, json!(["active", "open", lead]));
    wait(&site, 7 * MINUTE).await;
    assert_eq!(standing(&site, &chat).await, unassigned());
}

async fn a_transferred_chat_leads_the_list_until_its_owner_replies(site: Site) {
    add_channels(&site, "").await;
    let [first, second] = [Agent::new(&site, "first").await, Agent::new(&site, "second").await];
    let unanswered = mail(&site, 1, "").await;
    first.change(&unanswered, json!({ "agent": second.id })).await.ok();
    let chat = site.write("api", "Hello").await;
    first.answer(&chat, "open").await;
    first.change(&chat, json!({ "agent": second.id })).await.ok();
    let rows = async || {
        let rows = second.client.items("/v1/inbox?view=mine").await;
        let all = rows.iter().map(|row| &row["conversation"]);
        Value::from_iter(all.map(|it| json!([it["id"], it["transferred_by"]])))
    };
    assert_eq!(rows().await, json!([[chat, first.id], [unanswered, null]]));
    second.answer(&chat, "open").await;
    assert_eq!(rows().await, json!([[unanswered, null], [chat, null]]));
}

async fn a_disabled_user_returns_everything(site: Site) {
    add_channels(&site, "keep_owner = true").await;
    let agent = Agent::new(&site, "agent").await;
    let pending = mail(&site, 1, "").await;
    agent.answer(&pending, "pending").await;
    let resolved = mail(&site, 2, "").await;
    agent.answer(&resolved, "resolved").await;
    let rights = json!({ "roles": ["agent"], "is_disabled": true });
    site.user("administrator", json!({ "roles": ["administrator"] })).await;
    let user = json!({ "email": "agent@example.com", "name": "agent", "rights": rights });
    site.api.send(&format!("PUT /v1/users/{}", agent.id), user).await.ok();
    wait(&site, SECOND).await;
    mail(&site, 2, "").await;
    for id in [&pending, &resolved] {
        assert_eq!(standing(&site, id).await, unassigned());
    }
}

async fn a_minors_mail_leaves_an_owner_who_may_not_read_it(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    for (customer, status) in [(1, "pending"), (2, "resolved")] {
        let id = mail(&site, customer, "").await;
        agent.answer(&id, status).await;
        let path = format!(
            "/v1/contacts/{}",
            site.conversation(&id).await["contact_id"].as_str().unwrap()
        );
        let profile = json!({ "emails": [format!("c{customer}@example.org")] });
        site.api
            .send(&format!("PUT {path}"), json!({ "profile": profile, "is_minor": true }))
            .await
            .ok();
        wait(&site, SECOND).await;
        mail(&site, customer, "").await;
        assert_eq!(standing(&site, &id).await, unassigned());
    }
}

async fn mail_is_assigned_without_ringing_up_to_the_capacity(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let mut ids = Vec::new();
    for customer in 0..5 {
        ids.push(mail(&site, customer, "").await);
    }
    let chat = site.write("api", "Hello").await;
    for ticket in site.tickets::<Conversations>().await {
        report(&site, &ticket, json!({ "state": "offered", "agent": agent.id })).await;
    }
    let mut states = Vec::new();
    for id in ids.iter().chain([&chat]) {
        states.push(site.conversation(id).await["state"].take());
    }
    assert_eq!(states, ["active", "active", "active", "waiting", "waiting", "waiting"]);

    // The fourth has no slot until the first is pending.
    agent.take(&ids[3]).await.ok();
    let has_ticket =
        async |id: &str| site.tickets::<Conversations>().await.iter().any(|it| it.starts_with(id));
    assert!(!has_ticket(&ids[3]).await);
    agent.answer(&ids[0], "pending").await;
    assert!(has_ticket(&ids[3]).await && !has_ticket(&ids[0]).await);

    add_channels(&site, "assignment = 'manual'").await;
    assert!(has_ticket(&ids[3]).await && !has_ticket(&ids[4]).await && !has_ticket(&chat).await);
}

async fn of_two_who_take_a_conversation_one_succeeds(site: Site) {
    add_channels(&site, "").await;
    let agents = [Agent::new(&site, "first").await, Agent::new(&site, "second").await];
    for customer in 0..5 {
        let id = mail(&site, customer, "").await;
        let ticket = format!("{id}.1");
        let (first, second) = tokio::join!(agents[0].take(&id), agents[1].take(&id));
        let winner = usize::from(second.status == 200);
        [&second, &first][winner].refused(409, "ASSIGNED");
        let (winner, loser) = (&agents[winner], &agents[1 - winner]);
        let put = Conversations::describe(&site.desk, &ticket).await.unwrap().unwrap();
        assert_eq!(put.task.agent.as_ref(), Some(&winner.id));

        loser.change(&id, json!({ "status": "resolved" })).await.refused(409, "ASSIGNED");
        loser.change(&id, json!({ "agent": loser.id, "expected_agent": winner.id })).await.ok();
        winner.send(&id, json!({ "text": "Mine" })).await.refused(409, "ASSIGNED");
    }
}

async fn a_reply_is_refused_after_a_message_that_its_author_has_not_seen(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let id = site.write("api", "Hello").await;
    let newest = async |kind| site.messages(&id, kind).await.pop().unwrap()["id"].take();
    let reply =
        async |seen: &Value| agent.send(&id, json!({ "text": "Yes", "last_seen": seen })).await;
    let seen = newest("inbound").await;
    for _ in 0..2 {
        reply(&seen).await.ok();
    }
    site.reply(&id, json!({ "text": "A hint", "is_note": true })).await.ok();
    site.reply(&id, json!({ "text": "No" })).await.ok();
    reply(&seen).await.refused(409, "a colleague has just replied");
    let seen = newest("outbound").await;
    site.write("api", "Well?").await;
    reply(&seen).await.refused(409, "the customer has just written again");
    reply(&newest("inbound").await).await.ok();
    assert_eq!(site.messages(&id, "outbound").await.len(), 4);
}

async fn labels_and_priority_need_no_owner(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let create = async |name| site.api.send("POST /v1/labels", json!({ "name": name })).await;
    let label = create("Invoice").await.id();
    create(" INVOICE").await.refused(409, "NAME_TAKEN");
    let older = mail(&site, 1, "").await;
    let urgent = mail(&site, 2, "").await;
    for _ in 0..2 {
        agent.change(&urgent, json!({ "priority": "urgent", "add_labels": [label] })).await.ok();
    }
    let shown = site.conversation(&urgent).await;
    assert_eq!(
        json!([shown["state"], shown["priority"], shown["labels"]]),
        json!(["waiting", "urgent", [label]])
    );
    let tickets = site.tickets::<Conversations>().await;
    assert_eq!(tickets, [format!("{urgent}.1"), format!("{older}.1")]);
    let put = Conversations::describe(&site.desk, &tickets[0]).await.unwrap().unwrap();
    assert_eq!(put.task.priority_s, 86_400);

    site.api.ask(&format!("DELETE /v1/labels/{label}")).await.ok();
    assert_eq!(site.conversation(&urgent).await["labels"], json!([]));
}

/// Returns the kind, the outcome, the whole minutes and the reopenings of each timing.
async fn timings(site: &Site) -> Value {
    let minutes = |ms: &Value| ms.as_i64().map(|ms| ms / millis(MINUTE));
    let mut rows = site.rows("timing").await;
    rows.sort_by_key(|row| row["kind"] == "resolution");
    rows.iter()
        .map(|it| json!([it["kind"], it["outcome"], minutes(&it["duration_ms"]), it["reopenings"]]))
        .collect()
}

async fn responses_and_resolutions_are_timed_without_the_pending_time(site: Site) {
    add_channels(&site, "reply_minutes = 60").await;
    let agent = Agent::new(&site, "agent").await;
    let id = mail(&site, 1, "").await;
    let shown = site.conversation(&id).await;
    assert_eq!(
        shown["due_at"].as_i64().unwrap() - shown["waiting_since"].as_i64().unwrap(),
        millis(HOUR)
    );
    advance_clock(10 * MINUTE);
    mail(&site, 1, "").await;
    agent.send(&id, json!({ "text": "Hm", "is_note": true })).await.ok();
    agent
        .change(&id, json!({ "status": "snoozed", "snoozed_until": now() + 5 * MINUTE }))
        .await
        .ok();
    wait(&site, 5 * MINUTE).await;
    agent.answer(&id, "pending").await;
    advance_clock(2 * HOUR);
    mail(&site, 1, "").await;
    advance_clock(3 * MINUTE);
    agent.change(&id, json!({ "status": "resolved" })).await.ok();
    advance_clock(HOUR);
    mail(&site, 1, "").await;
    advance_clock(2 * MINUTE);
    agent.answer(&id, "resolved").await;
    let expected = json!([
        ["first", "answered", 15, 0],
        ["next", "no_reply", 3, 0],
        ["next", "answered", 2, 0],
        ["resolution", "resolved", 20, 1]
    ]);
    assert_eq!(timings(&site).await, expected);

    site.api
        .ask(&format!("POST /v1/contacts/{}/erasure", shown["contact_id"].as_str().unwrap()))
        .await
        .ok();
    site.run_jobs(now()).await;
    assert_eq!(timings(&site).await, expected);
    assert!(site.rows("timing").await.iter().all(|row| row["conversation_id"].is_null()));
}

async fn what_an_older_instance_wrote_gets_its_number_and_timings(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let resolved = mail(&site, 1, "").await;
    advance_clock(4 * MINUTE);
    agent.answer(&resolved, "resolved").await;
    let open = mail(&site, 2, "").await;
    advance_clock(7 * MINUTE);
    agent.answer(&open, "open").await;
    mail(&site, 2, "").await;
    let (expected, due_at) =
        (timings(&site).await, site.conversation(&open).await["due_at"].as_i64().unwrap());

    site.sql("DELETE FROM timing").await;
    site.sql(
        "UPDATE conversation SET number = NULL, synced_at = 0, waiting_since = NULL, due_at = NULL",
    )
    .await;
    site.sql("UPDATE conversation SET work_status = 'pending'").await;
    for _ in 0..2 {
        upgrade::sync_all(&site.desk).await.unwrap();
    }
    let sorted = |rows: Value| {
        let mut rows = Vec::from_iter(rows.as_array().unwrap().iter().map(Value::to_string));
        rows.sort();
        rows
    };
    assert_eq!(sorted(timings(&site).await), sorted(expected));
    let shown = site.conversation(&open).await;
    assert!(shown["number"].is_i64() && shown["status"] == "open", "{shown}");
    assert!(shown["due_at"].as_i64().unwrap().abs_diff(due_at) < 1_000);
}

async fn the_conversations_that_an_older_version_deleted_stay_in_the_figures(site: Site) {
    add_channels(&site, "").await;
    let (kept, taken, left) = (mail(&site, 1, "").await, new_id(), new_id());
    site.sql("DELETE FROM timing").await;
    let start = now() - HOUR;
    for (ticket, result, minutes) in [
        (format!("{kept}.1"), "answered", 0),
        (format!("{taken}.1"), "abandoned", 0),
        (format!("{taken}.2"), "answered", 2),
        (format!("{left}.1"), "abandoned", 3),
    ] {
        let at = start + minutes * MINUTE;
        site.sql(&format!(
            "INSERT INTO ticket (id, queue, channel, target_s, entered_at, result, agent, wait_ms) \
             VALUES ('{ticket}', 'support', 'email', 300, {at}, '{result}', 'anna', 120000)"
        ))
        .await;
    }
    for _ in 0..2 {
        upgrade::sync_all(&site.desk).await.unwrap();
    }
    let report = site.api.get(&format!("/v1/report?channel=email&from={start}&to={}", now())).await;
    let counts = ["offered", "answered", "abandoned"].map(|name| report["total"][name].clone());
    assert_eq!(counts, [2, 1, 1]);
}

async fn a_wrong_change_is_refused_whole(site: Site) {
    add_channels(&site, "").await;
    let agent = Agent::new(&site, "agent").await;
    let id = mail(&site, 1, "").await;
    for (change, field) in [
        (json!({ "status": "snoozed" }), "snoozed_until"),
        (json!({ "status": "snoozed", "snoozed_until": now() - SECOND }), "snoozed_until"),
        (json!({ "status": "snoozed", "snoozed_until": now() + 400 * DAY }), "snoozed_until"),
        (json!({ "snoozed_until": now() + DAY }), "snoozed_until"),
        (json!({ "status": "pending", "queue": "sales" }), "agent"),
        (json!({ "status": "done" }), "status"),
        (json!({ "agent": "nobody" }), "agent"),
        (json!({ "queue": "a b" }), "queue"),
        (json!({ "add_labels": ["none"] }), "add_labels"),
    ] {
        agent.change(&id, change.clone()).await.refused(400, field);
        agent.send(&id, json!({ "text": "Yes", "change": change })).await.refused(400, field);
    }
    let pending = json!({ "status": "pending" });
    site.api.send(&format!("PATCH /v1/conversations/{id}"), pending).await.refused(400, "agent");
    assert_eq!(
        (standing(&site, &id).await, site.messages(&id, "outbound").await),
        (unassigned(), vec![])
    );
    for key in ["reply_minutes = 0", "assignment = 'ring'"] {
        let text = format!("{key}\n{}", preset("chat"));
        site.put("channel/web", &text, None).await.refused(400, key.split(' ').next().unwrap());
    }
}
