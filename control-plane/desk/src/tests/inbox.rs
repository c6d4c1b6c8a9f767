//! Views, counts, unread messages, drafts, notifications and signals.

use std::time::Duration;

use desk_platform::maintenance::handle_deadlines;
use desk_platform::store::args;
use desk_platform::{DAY, MINUTE, SECOND, advance_clock, changes, now};
use desk_records::inbox::reminders;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpStream;

use super::outbox::{finding, queued_mails};
use super::providers::Text;
use super::site::{Client, Reply, Site};

on_both!(
    views_have_their_conversations_and_counts,
    very_many_conversations_are_counted_in_the_background,
    labels_and_priority_filter_and_sort_a_list,
    pages_of_a_list_miss_and_repeat_nothing,
    a_message_is_unread_and_signalled_only_to_its_owner,
    minors_and_others_conversations_stay_hidden,
    signals_reach_only_those_whom_they_concern,
    a_mention_reaches_the_bell,
    namesakes_have_distinct_names,
    conversations_have_their_own_outcomes,
    the_bell_has_transfers_snoozes_and_deadlines,
    notifications_are_bounded_mailed_and_expired,
    two_instances_queue_one_mail_which_ends_when_it_is_read,
    drafts_survive_and_a_note_never_becomes_a_reply,
    a_draft_is_sealed_exported_and_erased,
    a_colleague_sees_typing_and_a_stale_send_is_refused,
);

pub(super) struct Agent {
    pub(super) id: String,
    pub(super) client: Client,
}

impl std::ops::Deref for Agent {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Agent {
    pub(super) async fn with(site: &Site, name: &str, mut rights: Value) -> Self {
        rights["roles"] = json!(["agent"]);
        let (id, client) = site.user(name, rights).await;
        Self { id, client }
    }

    /// `line` is like `PUT draft`.
    pub(super) async fn on(&self, conversation: &str, line: &str, body: Value) -> Reply {
        let (method, part) = line.split_once(' ').unwrap();
        self.send(&format!("{method} /v1/conversations/{conversation}/{part}"), body).await
    }

    pub(super) async fn change(&self, conversation: &str, change: Value) {
        self.send(&format!("PATCH /v1/conversations/{conversation}"), change).await.ok();
    }

    pub(super) async fn take(&self, conversation: &str) {
        self.change(conversation, json!({ "agent": self.id })).await;
    }

    pub(super) async fn mention(&self, conversation: &str, user: &str) -> Reply {
        let note = json!({ "text": "Can you check?", "is_note": true, "mentions": [user] });
        self.on(conversation, "POST messages", note).await
    }

    pub(super) async fn list(&self, query: &str) -> Vec<String> {
        ids(&self.get(&format!("/v1/inbox?{query}")).await)
    }

    async fn first_row(&self, view: &str) -> Value {
        self.items(&format!("/v1/inbox?view={view}")).await.remove(0)
    }

    #[allow(clippy::needless_pass_by_value, reason = "it is written in place")]
    async fn has_counts(&self, wanted: Value) {
        let counts = self.get("/v1/inbox/counts").await;
        for (name, count) in wanted.as_object().unwrap() {
            assert_eq!(counts[name], *count, "{name} in {counts}");
        }
    }

    async fn draft(&self, conversation: &str) -> Value {
        self.get(&format!("/v1/conversations/{conversation}/draft")).await
    }

    pub(super) async fn unread_kinds(&self) -> Vec<String> {
        let all = self.items("/v1/notifications").await;
        let unread = all.iter().filter(|it| it["is_read"] == false);
        let mut kinds = Vec::from_iter(unread.map(|it| it["kind"].as_str().unwrap().to_owned()));
        kinds.sort();
        kinds
    }
}

fn ids(page: &Value) -> Vec<String> {
    let rows = page["items"].as_array().unwrap().iter();
    rows.map(|row| row["conversation"]["id"].as_str().unwrap().to_owned()).collect()
}

async fn start(site: &Site) -> (Agent, Agent) {
    site.channel("chat", "", "").await;
    (Agent::with(site, "anna", json!({})).await, Agent::with(site, "ben", json!({})).await)
}

/// Returns the newest conversation.
async fn write(site: &Site, sender: u64) -> String {
    advance_clock(SECOND);
    site.deliver("chat", &Text { sender, ..Text::new("Hello") }, false).await.ok();
    site.newest_conversation().await
}

async fn contact_of(site: &Site, conversation: &str) -> String {
    site.conversation(conversation).await["contact_id"].as_str().unwrap().to_owned()
}

pub(super) struct Stream(Lines<BufReader<TcpStream>>);

impl Stream {
    pub(super) async fn open(client: &Client, query: &str) -> Self {
        let socket = client.open(&format!("GET /v1/changes{query}"), 0).await;
        let mut lines = BufReader::new(socket).lines();
        while lines.next_line().await.unwrap().unwrap() != "retry: 1000" {}
        Self(lines)
    }

    /// Returns the data of the events before the one that is wanted.
    pub(super) async fn until(&mut self, kind: &str, id: &str) -> String {
        let wanted = format!("data: {}", json!({ "kind": kind, "id": id }));
        let mut before = String::new();
        loop {
            let line = tokio::time::timeout(Duration::from_secs(30), self.0.next_line()).await;
            match line.expect(&wanted).unwrap().unwrap() {
                line if line == wanted => return before,
                line if line.contains("heartbeat") || line.contains(r#"{"hosts":"#) => {}
                line => before += &line,
            }
        }
    }
}

async fn views_have_their_conversations_and_counts(site: Site) {
    let (anna, ben) = start(&site).await;
    let mut all = Vec::new();
    for sender in 0..6 {
        all.push(write(&site, sender).await);
    }
    let [open, pending, snoozed, resolved, others, waiting] =
        [0, 1, 2, 3, 4, 5].map(|at| &*all[at]);
    anna.take(open).await;
    anna.change(pending, json!({ "status": "pending" })).await;
    anna.change(snoozed, json!({ "status": "snoozed", "snoozed_until": now() + DAY })).await;
    anna.change(resolved, json!({ "agent": anna.id, "status": "resolved" })).await;
    ben.take(others).await;

    assert_eq!(anna.list("view=mine").await, [open, pending]);
    assert_eq!(anna.list("view=snoozed").await, [snoozed]);
    assert_eq!(anna.list("view=unassigned").await, [waiting]);
    assert_eq!(anna.list("view=resolved").await, [resolved]);
    assert_eq!(anna.list("view=all").await, [open, snoozed, others, waiting, pending]);
    assert_eq!(anna.list("status=pending").await, [pending]);
    assert_eq!(anna.list(&format!("agent={}", ben.id)).await, [others]);
    assert_eq!(anna.list("view=mine&is_email=false&channel=chat").await.len(), 2);
    for query in ["is_email=true", "queue=sales", "medium=line", "overdue=true", "to=1", "view=bot"]
    {
        assert_eq!(anna.list(query).await, [""; 0], "{query}");
    }
    anna.has_counts(json!({ "mine": 2, "mine_email": 0, "snoozed": 1, "unassigned": 1, "all": 5 }))
        .await;
    let today = async |agent: &Agent, start| {
        agent.get(&format!("/v1/inbox/counts?day_start={start}")).await["resolved_today"].take()
    };
    assert_eq!([today(&anna, now() - DAY).await, today(&ben, now() - DAY).await], [1, 0]);
    assert_eq!(today(&anna, now() + MINUTE).await, 0);
    anna.change(resolved, json!({ "status": "resolved", "is_spam": true })).await;
    assert_eq!(today(&anna, now() - DAY).await, 0);
    assert_eq!(site.api.items("/v1/inbox").await.len(), 5);
    for (query, field) in [
        ("view=own", "view"),
        ("priority=9", "priority"),
        ("from=x", "from"),
        ("cursor=x", "cursor"),
    ] {
        anna.ask(&format!("GET /v1/inbox?{query}")).await.refused(400, field);
    }
}

async fn very_many_conversations_are_counted_in_the_background(site: Site) {
    let (anna, _) = start(&site).await;
    site.sql(
        "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000) \
         INSERT INTO conversation (id, contact_id, channel, kind, thread, details, state, queue, ticket, \
         entered_at, priority_s, received, position, created_at, updated_at) \
         SELECT 'c' || i, '', '', '', 't' || i, '', 'waiting', '', 0, 0, 0, 0, 0, 0, 0 FROM n",
    )
    .await;
    anna.has_counts(json!({ "unassigned": 20_000 })).await;
    site.sql("UPDATE conversation SET state = 'closed' WHERE id = 'c1'").await;
    advance_clock(2 * SECOND);
    let mut stream = Stream::open(&anna, "?kinds=views").await;
    anna.has_counts(json!({ "unassigned": 20_000 })).await;
    stream.until("views", "").await;
    anna.has_counts(json!({ "unassigned": 19_999 })).await;
}

async fn labels_and_priority_filter_and_sort_a_list(site: Site) {
    let (anna, _) = start(&site).await;
    let label = async |name| site.api.send("POST /v1/labels", json!({ "name": name })).await.id();
    let [invoice, outage] = [label("Invoice").await, label("Outage").await];
    let all = [write(&site, 1).await, write(&site, 2).await, write(&site, 3).await];
    let [first, second, third] = all.each_ref().map(String::as_str);
    anna.change(first, json!({ "add_labels": [invoice] })).await;
    anna.change(second, json!({ "add_labels": [invoice, outage] })).await;
    anna.change(third, json!({ "priority": "urgent" })).await;

    assert_eq!(anna.list("view=unassigned").await, [third, first, second]);
    assert_eq!(anna.list("priority=urgent").await, [third]);
    assert_eq!(anna.list(&format!("label={invoice}")).await, [first, second]);
    assert_eq!(anna.list(&format!("label={invoice},{outage}")).await, [second]);
    anna.has_counts(json!({ "labels": { &invoice: 2, &outage: 1 } })).await;
    anna.change(second, json!({ "status": "resolved" })).await;
    anna.has_counts(json!({ "labels": { &invoice: 1 } })).await;
    assert_eq!(anna.list(&format!("view=resolved&label={outage}")).await, [second]);
}

async fn pages_of_a_list_miss_and_repeat_nothing(site: Site) {
    let (anna, _) = start(&site).await;
    let mut all = Vec::new();
    for sender in 0..55 {
        all.push(write(&site, sender).await);
    }
    // Equal positions, in two states.
    site.sql("UPDATE conversation SET rank_at = 1, updated_at = 1").await;
    site.sql("UPDATE conversation SET state = 'active' WHERE number % 2 = 0").await;
    for order in ["waiting", "newest"] {
        let first = anna.get(&format!("/v1/inbox?order={order}")).await;
        let cursor = first["next"].as_str().unwrap();
        let second = anna.get(&format!("/v1/inbox?order={order}&cursor={cursor}")).await;
        assert_eq!(
            ([ids(&first), ids(&second)].concat(), &second["next"]),
            (all.clone(), &Value::Null)
        );
        all.reverse();
    }
}

async fn a_message_is_unread_and_signalled_only_to_its_owner(site: Site) {
    let (anna, ben) = start(&site).await;
    let [annas, bens] = [write(&site, 1).await, write(&site, 2).await];
    anna.take(&annas).await;
    ben.take(&bens).await;
    anna.on(&annas, "PUT read", json!({ "received": 1 })).await.ok();
    anna.has_counts(json!({ "mine_unread": 0, "unread": [] })).await;

    // Another instance has no earlier signals to repeat.
    let other = site.sibling(&|text| text).await;
    let of = |agent: &Agent| other.anybody.with_headers_of(agent);
    let mut own = Stream::open(&of(&anna), &format!("?ids={}&kinds=views", anna.id)).await;
    let mut released = Stream::open(&of(&anna), "").await;
    write(&other, 2).await;
    write(&other, 1).await;
    let before = own.until("inbox", &format!("{}.{annas}", anna.id)).await;
    assert!(!before.contains("data"), "{before}");
    let newest = write(&other, 3).await;
    own.until("views", "").await;
    let before = released.until("conversation", &newest).await;
    assert!(before.contains(&format!("data: {bens}")) && !before.contains(&anna.id), "{before}");

    write(&site, 1).await;
    let unread = json!([{ "conversation_id": annas, "received": 3, "unread": 2 }]);
    anna.has_counts(json!({ "mine_unread": 1, "unread": unread })).await;
    assert_eq!(anna.first_row("mine").await["unread"], 2);
    assert_eq!(ben.first_row("all").await["unread"], 0);
    // Neither an older tab nor a number that is too high hides a later message.
    for received in [99, 1] {
        anna.on(&annas, "PUT read", json!({ "received": received })).await.ok();
    }
    write(&site, 1).await;
    assert_eq!(anna.first_row("mine").await["unread"], 1);
    anna.on(&annas, "POST messages", json!({ "text": "One moment" })).await.ok();
    anna.has_counts(json!({ "mine_unread": 0 })).await;
    anna.on(&annas, "PUT read", json!({ "received": -1 })).await.refused(400, "received");
    anna.on("none", "PUT read", json!({ "received": 1 })).await.refused(404, "conversation");
    let ids = ["a"; 101].join(",");
    anna.ask(&format!("GET /v1/changes?ids={ids}")).await.refused(400, "ids");
}

async fn minors_and_others_conversations_stay_hidden(site: Site) {
    let (anna, _) = start(&site).await;
    let carer = Agent::with(&site, "carer", json!({ "sees_minors": true })).await;
    let outsourced = Agent::with(&site, "outsourced", json!({ "is_outsourced": true })).await;
    let all = [write(&site, 1).await, write(&site, 2).await, write(&site, 3).await];
    let [minors, own, other] = all.each_ref().map(String::as_str);
    carer.mention(minors, &anna.id).await.ok();
    let label = async |name| site.api.send("POST /v1/labels", json!({ "name": name })).await.id();
    let [school, invoice] = [label("School").await, label("Invoice").await];
    carer.change(minors, json!({ "add_labels": [school, invoice] })).await;
    carer.change(other, json!({ "add_labels": [invoice] })).await;
    let minor = json!({ "profile": {}, "is_minor": true });
    site.api
        .send(&format!("PUT /v1/contacts/{}", contact_of(&site, minors).await), minor)
        .await
        .ok();
    anna.change(own, json!({ "agent": outsourced.id })).await;

    assert_eq!(carer.list("").await, [minors, own, other]);
    assert_eq!(anna.list("").await, [own, other]);
    assert_eq!(outsourced.list("").await, [own]);
    carer.has_counts(json!({ "all": 3, "unassigned": 2 })).await;
    anna.has_counts(json!({ "all": 2, "unassigned": 1, "mentions": 0, "notifications": 0 })).await;
    outsourced.has_counts(json!({ "all": 1, "unassigned": 0, "mine": 1, "labels": {} })).await;
    carer.has_counts(json!({ "labels": { &school: 1, &invoice: 2 } })).await;
    anna.has_counts(json!({ "labels": { &invoice: 1 } })).await;
    assert!(anna.list("view=mentions").await.is_empty() && anna.unread_kinds().await.is_empty());
    for (agent, conversation) in [(&anna, minors), (&outsourced, other)] {
        for (line, body) in [
            ("PUT read", json!({ "received": 1 })),
            ("PUT draft", json!({ "reply": "Hello" })),
            ("POST activity", json!({ "activity": "viewing" })),
        ] {
            agent.on(conversation, line, body).await.refused(403, "not yours");
        }
        let draft = format!("GET /v1/conversations/{conversation}/draft");
        agent.ask(&draft).await.refused(403, "not yours");
        carer.mention(conversation, &agent.id).await.refused(400, "may not read");
    }
}

async fn signals_reach_only_those_whom_they_concern(site: Site) {
    let (anna, ben) = start(&site).await;
    let outsourced = Agent::with(&site, "outsourced", json!({ "is_outsourced": true })).await;
    let id = write(&site, 1).await;
    let thread = site.rows("conversation").await[0]["thread"].as_str().unwrap().to_owned();
    let signals = "activity,inbox,notification,typing";
    let kinds = format!("{signals},conversation");
    let mut streams = [
        Stream::open(&ben, &format!("?kinds={kinds}")).await,
        Stream::open(&ben, &format!("?ids={kinds},{},{thread}", anna.id)).await,
        Stream::open(&outsourced, &format!("?ids={id},conversation")).await,
    ];
    ben.change(&id, json!({ "agent": anna.id })).await;
    anna.on(&id, "POST activity", json!({ "activity": "reply" })).await.ok();
    let last = write(&site, 2).await;
    for stream in &mut streams {
        let before = stream.until("conversation", &last).await;
        assert!(
            signals.split(',').all(|kind| !before.contains(&format!("\"{kind}\""))),
            "{before}"
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn on_postgres_a_signal_reaches_another_instance() {
    let site = Site::start(true).await;
    let (anna, ben) = start(&site).await;
    let other = site.sibling(&|text| text).await;
    let id = write(&site, 1).await;
    for instance in [&site, &other] {
        tokio::spawn(changes::share(instance.desk.clone()));
    }
    let mut stream =
        Stream::open(&other.anybody.with_headers_of(&ben), &format!("?ids={id}")).await;
    // The other instance may not listen yet.
    let keep_viewing = async {
        loop {
            anna.on(&id, "POST activity", json!({ "activity": "viewing" })).await.ok();
            tokio::time::sleep(SECOND / 10).await;
        }
    };
    let viewing = format!("{id}.{}.viewing", anna.id);
    tokio::select! {
        () = keep_viewing => {}
        _ = stream.until("activity", &viewing) => {}
    }
    anna.take(&id).await;
    stream.until("conversation", &id).await;
}

async fn namesakes_have_distinct_names(site: Site) {
    for email in ["lin@example.com", "sales@example.com", "sales@example.org"] {
        let user = json!({ "email": email, "name": "Lin", "rights": { "roles": ["agent"] } });
        site.api.send("POST /v1/users", user).await.ok();
    }
    let anna = Agent::with(&site, "anna", json!({})).await;
    let all = anna.items("/v1/colleagues").await;
    let mut names = Vec::from_iter(all.iter().map(|it| it["name"].as_str().unwrap()));
    names.sort_unstable();
    assert_eq!(names, ["Lin (lin)", "Lin (sales@example.com)", "Lin (sales@example.org)", "anna"]);
}

async fn conversations_have_their_own_outcomes(site: Site) {
    let put = async |text: &str| site.put("settings/workspace", text, None).await;
    put("conversation_dispositions = ['']").await.refused(400, "conversation_dispositions");
    put("conversation_dispositions = ['Stop']\nopt_out_dispositions = ['Stop']").await.ok();
    let settings = site.api.get("/v1/settings").await;
    assert_eq!(settings["conversation_dispositions"], json!(["Stop"]));
    assert_eq!(settings["dispositions"][0], "Resolved");
}

async fn a_mention_reaches_the_bell(site: Site) {
    let (anna, ben) = start(&site).await;
    let id = write(&site, 1).await;
    let mut stream = Stream::open(&ben, &format!("?ids={}", ben.id)).await;
    anna.mention(&id, "nobody").await.refused(400, "mentions");
    assert!(site.messages(&id, "note").await.is_empty());
    for user in [&ben.id, &ben.id, &anna.id] {
        anna.mention(&id, user).await.ok();
    }

    stream.until("notification", &ben.id).await;
    let bell = ben.get("/v1/notifications").await;
    let [mention] = &bell["items"].as_array().unwrap()[..] else { panic!("{bell}") };
    let number = site.conversation(&id).await["number"].take();
    assert!(mention["author"] == *anna.id && mention["number"] == number && bell["unread"] == 1);
    ben.has_counts(json!({ "mentions": 1, "notifications": 1 })).await;
    assert_eq!(ben.first_row("mentions").await["is_mentioned"], true);
    assert!(anna.items("/v1/notifications").await.is_empty());

    anna.send("POST /v1/notifications/read", json!({ "ids": [mention["id"]] })).await.ok();
    assert_eq!(ben.unread_kinds().await, ["mention"]);
    ben.on(&id, "PUT read", json!({ "received": 1 })).await.ok();
    ben.has_counts(json!({ "mentions": 0, "notifications": 0 })).await;
    assert_eq!(ben.first_row("mentions").await["is_mentioned"], false);
    anna.mention(&id, &ben.id).await.ok();
    assert_eq!(ben.unread_kinds().await, ["mention"]);
    ben.send("POST /v1/notifications/read", json!({ "ids": [mention["id"]] })).await.ok();
    assert!(ben.unread_kinds().await.is_empty());
}

async fn the_bell_has_transfers_snoozes_and_deadlines(site: Site) {
    let (anna, ben) = start(&site).await;
    site.channel("chat", "", "reply_minutes = 1").await;
    let id = write(&site, 1).await;
    anna.take(&id).await;
    anna.change(&id, json!({ "agent": ben.id })).await;
    assert!(anna.unread_kinds().await.is_empty());
    assert_eq!(ben.unread_kinds().await, ["assignment"]);
    anna.take(&id).await;
    assert_eq!(ben.unread_kinds().await, ["takeover"]);

    anna.change(&id, json!({ "status": "snoozed", "snoozed_until": now() + MINUTE })).await;
    advance_clock(MINUTE);
    handle_deadlines(&site.desk, now()).await.unwrap();
    assert_eq!(anna.unread_kinds().await, ["overdue", "snooze"]);
    assert_eq!(anna.list("overdue=true").await, [id]);
    anna.send("POST /v1/notifications/read", json!({})).await.ok();
    assert!(anna.unread_kinds().await.is_empty());
    assert_eq!(ben.unread_kinds().await, ["takeover"]);
}

/// The end-to-end test has a mail server that takes the e-mail.
async fn notifications_are_bounded_mailed_and_expired(site: Site) {
    let (anna, ben) = start(&site).await;
    site.channel("email", "", "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'").await;
    let id = write(&site, 1).await;
    site.sql(&format!(
        "INSERT INTO notification (id, account_id, kind, conversation_id, at, is_read) \
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) \
         SELECT 'old' || i, '{}', 'snooze', '{id}', {}, 1 FROM n",
        ben.id,
        now()
    ))
    .await;
    // Waiting for a row that another note holds could end in a deadlock.
    let mut other_note = None;
    if site.is_postgres {
        let db = other_note.insert(site.desk.store.write().await.unwrap());
        db.run("SELECT id FROM notification FOR UPDATE", args![]).await.unwrap();
    }
    let unhindered = async {
        anna.mention(&id, &ben.id).await.ok();
        reminders::handle_due(&site.desk, now()).await.unwrap();
    };
    tokio::time::timeout(30 * SECOND, unhindered).await.expect("it waits for a row");
    if let Some(db) = other_note {
        db.commit().await.unwrap();
    }
    reminders::handle_due(&site.desk, now()).await.unwrap();
    assert_eq!(site.rows("notification").await.len(), 500);
    assert_eq!(ben.unread_kinds().await, ["mention"]);

    let problem_after = async |delay| {
        reminders::handle_due(&site.desk, now() + delay).await.unwrap();
        site.run_jobs(now() + delay).await;
        site.api.items("/v1/mail-failures").await.pop().map(|it| it["problem"].to_string())
    };
    assert_eq!(problem_after(9 * MINUTE).await, None);
    assert!(problem_after(11 * MINUTE).await.unwrap().contains("smtp"));
    let found = finding(&site, "mail to users").await;
    assert!(found.contains("ben@example.com has not got an e-mail"), "{found}");
    advance_clock(DAY + MINUTE);
    site.run_jobs(now()).await;
    assert_eq!(site.rows("user_mail").await[0]["status"], "failed");
    assert_eq!(queued_mails(&site).await, [Value::Null; 0], "it gives up after a day");
    assert_eq!(site.rows("notification").await.len(), 500);
    reminders::handle_due(&site.desk, now() + 30 * DAY).await.unwrap();
    assert!(site.rows("notification").await.is_empty());
}

async fn two_instances_queue_one_mail_which_ends_when_it_is_read(site: Site) {
    let (anna, ben) = start(&site).await;
    site.channel("email", "", "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'").await;
    let id = write(&site, 1).await;
    anna.mention(&id, &ben.id).await.ok();
    let other = site.sibling(&|text| text).await;
    let due = now() + 11 * MINUTE;
    tokio::try_join!(
        reminders::handle_due(&site.desk, due),
        reminders::handle_due(&other.desk, due)
    )
    .unwrap();
    assert_eq!(site.rows("job").await.iter().filter(|job| job["kind"] == "user_mail").count(), 1);
    ben.send("POST /v1/notifications/read", json!({})).await.ok();
    site.run_jobs(due).await;
    assert_eq!(site.rows("user_mail").await, []);
}

async fn drafts_survive_and_a_note_never_becomes_a_reply(site: Site) {
    let (anna, ben) = start(&site).await;
    let id = write(&site, 1).await;
    let line = format!("POST /v1/conversations/{id}/attachments?name=a.txt");
    let file =
        json!({ "id": anna.send_bytes(&line, b"a".into()).await.id(), "name": "a.txt", "size": 1 });
    let expired = json!({ "id": "gone", "name": "b.txt" });
    let both =
        json!({ "reply": "Dear customer, ", "note": "Rude", "note_attachments": [file, expired] });
    anna.on(&id, "PUT draft", both.clone()).await.ok();

    let stored = anna.draft(&id).await;
    assert!(stored["reply"] == "Dear customer, " && stored["note"] == "Rude", "{stored}");
    assert_eq!([&stored["attachments"], &stored["note_attachments"]], [&json!([]), &json!([file])]);
    assert_eq!(ben.draft(&id).await["note"], "");
    assert_eq!(anna.first_row("all").await["has_draft"], true);
    assert_eq!(ben.first_row("all").await["has_draft"], false);

    anna.on(&id, "POST messages", json!({ "text": "Rude", "is_note": true })).await.ok();
    let rest = anna.draft(&id).await;
    assert!(rest["reply"] == "Dear customer, " && rest["note"] == "", "{rest}");
    anna.on(&id, "PUT draft", both).await.ok();
    anna.on(&id, "POST messages", json!({ "text": "Dear customer" })).await.ok();
    let rest = anna.draft(&id).await;
    assert!(rest["reply"] == "" && rest["note"] == "Rude", "{rest}");
    anna.on(&id, "PUT draft", json!({ "note": " " })).await.ok();
    assert!(site.rows("draft").await.is_empty());
    anna.on(&id, "PUT draft", json!({ "note": "x".repeat(50_001) })).await.refused(400, "note");
}

async fn a_draft_is_sealed_exported_and_erased(site: Site) {
    let (anna, ben) = start(&site).await;
    let id = write(&site, 1).await;
    let contact = contact_of(&site, &id).await;
    anna.on(&id, "PUT draft", json!({ "reply": "Zebrafinch 4111 1111 1111 1111" })).await.ok();
    anna.on(&id, "PUT read", json!({ "received": 1 })).await.ok();
    anna.mention(&id, &ben.id).await.ok();
    assert_eq!(anna.draft(&id).await["reply"], "Zebrafinch ••••");
    assert!(!site.everything().await.contains("Zebrafinch"));

    let export = site.api.ask(&format!("GET /v1/contacts/{contact}/export")).await;
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(export.bytes)).unwrap();
    let drafts = std::io::read_to_string(archive.by_name("drafts.json").unwrap()).unwrap();
    assert!(drafts.contains("Zebrafinch") && drafts.contains(&anna.id), "{drafts}");
    for is_erased in [false, true] {
        if is_erased {
            site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
        }
        for table in ["draft", "notification", "read_mark"] {
            assert_eq!(site.rows(table).await.is_empty(), is_erased, "{table}");
        }
    }
}

async fn a_colleague_sees_typing_and_a_stale_send_is_refused(site: Site) {
    let (anna, ben) = start(&site).await;
    let id = write(&site, 1).await;
    let seen = site.messages(&id, "inbound").await[0]["id"].take();
    let thread = site.rows("conversation").await[0]["thread"].as_str().unwrap().to_owned();
    let mut visitor = site.desk.store.changes.follow([thread]);
    anna.on(&id, "POST activity", json!({ "activity": "viewing" })).await.ok();
    let mut stream = Stream::open(&ben, &format!("?ids={id}")).await;
    stream.until("activity", &format!("{id}.{}.viewing", anna.id)).await;
    for activity in ["note", "reply"] {
        let early = tokio::time::timeout(Duration::ZERO, visitor.recv()).await;
        assert!(early.is_err(), "the visitor hears of more than a reply");
        anna.on(&id, "POST activity", json!({ "activity": activity })).await.ok();
        stream.until("activity", &format!("{id}.{}.{activity}", anna.id)).await;
    }
    assert_eq!(visitor.recv().await.unwrap().kind(), "typing");

    write(&site, 1).await;
    let stale = json!({ "text": "Is that all?", "last_seen": seen });
    anna.on(&id, "POST messages", stale).await.refused(409, "NEW_MESSAGE");
    assert!(site.messages(&id, "outbound").await.is_empty());
}
