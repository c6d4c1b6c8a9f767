//! Whose mail it is, and what it may cause.

use std::io::Read as _;

use desk_operations::backup;
use desk_platform::store::args;
use desk_platform::{SECOND, now};
use desk_records::contacts::upgrade;
use desk_records::conversations::channel::{Channel, Target};
use desk_records::conversations::inbound;
use desk_records::outbox::{Bounce, apply_bounce};
use desk_records::search::index_queued;
use serde_json::{Value, json};

use super::contacts::import;
use super::mail::{PASSED, parse};
use super::providers::{SECRET, member_token};
use super::site::{Client, PHONE, Site, new_postgres};

on_both!(
    mail_from_imported_addresses_creates_no_contact,
    a_foreign_reply_to_is_shown_and_gets_nothing,
    automatic_mail_is_limited_for_the_channel,
    a_minors_mail_is_hidden,
    a_claimed_address_gets_no_mail_and_no_import,
    only_verified_mail_gives_a_flow_the_contact,
    export_and_erasure_cover_all_of_a_persons_mail,
    an_erasure_names_what_remains,
    search_finds_who_wrote_or_was_copied,
    a_private_answer_goes_to_the_owner_of_its_thread,
    a_minors_answer_to_a_chat_is_a_minors,
);

pub(super) const FAILED: &str =
    "Authentication-Results: mx.example.com; dmarc=fail header.from=example.org";
/// The default sender of `parse`.
pub(super) const CUSTOMER: &str = "sample@example.org";

pub(super) async fn add_mailbox(site: &Site, keys: &str) {
    let servers = "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'";
    let text = format!(
        "kind = 'email'\nqueue = 'support'\naddress = 'support@example.com'\n{servers}\n{keys}"
    );
    site.put("channel/mail", &text, Some("password")).await.ok();
}

/// Returns the id of its conversation.
pub(super) async fn receive(site: &Site, head: &str, body: &str) -> String {
    let mut db = site.desk.store.read().await.unwrap();
    let channel = Channel::find(&site.desk, &mut db, "mail").await.unwrap().unwrap();
    drop(db);
    inbound::receive(&site.desk, &channel, parse(head, body.as_bytes()).await).await.unwrap();
    let sql = "SELECT conversation_id FROM message WHERE kind = 'inbound' ORDER BY id DESC LIMIT 1";
    site.desk.store.one(sql, args![]).await.unwrap().unwrap_or_default()
}

pub(super) async fn contact_of(site: &Site, conversation: &str) -> String {
    site.conversation(conversation).await["contact_id"].as_str().unwrap().to_owned()
}

pub(super) async fn import_sixty(site: &Site) {
    let rows = (100..160).map(|n| format!("Customer {n},+12025550{n},c{n}@example.org\n"));
    let file = format!("name,phone,email\n{}", String::from_iter(rows));
    assert_eq!(import(site, "", file).await.ok()["created"], 60);
}

pub(super) async fn create_minor(site: &Site, email: &str) -> String {
    let minor = json!({ "profile": { "emails": [email] }, "is_minor": true });
    site.api.send("POST /v1/contacts", minor).await.id()
}

pub(super) async fn hold(site: &Site, contact: &str) {
    let line = format!("PUT /v1/contacts/{contact}/hold");
    site.api.send(&line, json!({ "legal_hold": true })).await.ok();
}

/// Returns the contact of a member who has written in the chat.
pub(super) async fn chat(site: &Site, claims: Value, text: &str) -> String {
    let token = format!("Bearer {}", member_token(SECRET, claims));
    let message = json!({ "id": desk_platform::new_id(), "text": text });
    site.anybody.with("authorization", &token).send("POST /chat/chat/messages", message).await.ok();
    site.run_jobs(now() + SECOND).await;
    contact_of(site, &site.newest_conversation().await).await
}

pub(super) async fn claimed(site: &Site, contact: &str) -> Value {
    site.api.get(&format!("/v1/contacts/{contact}")).await["claimed_emails"].take()
}

async fn mail_from_imported_addresses_creates_no_contact(site: Site) {
    add_mailbox(&site, "").await;
    import_sixty(&site).await;
    for n in 100..160 {
        let verdict = [PASSED, FAILED, "Subject: No verdict"][n % 3];
        let id =
            receive(&site, &format!("{verdict}\nFrom: Other <C{n}@example.org>"), "Hello").await;
        assert_eq!(site.conversation(&id).await["name"], format!("Customer {n}"));
    }
    assert_eq!(site.rows("contact").await.len(), 60);

    // Of two contacts with an address, the older one holds it, and the page of the other says so.
    let holder = site.search("c100@example.org").await[0]["id"].take();
    let later = site.contact(json!({ "emails": ["c100@example.org"] })).await;
    assert_eq!(
        contact_of(&site, &receive(&site, "From: c100@example.org", "Again").await).await,
        holder
    );
    let shared = site.api.items(&format!("/v1/contacts/{later}/shared-addresses")).await;
    assert!(
        shared[0]["contact"]["id"] == holder && shared[0]["held_emails"][0] == "c100@example.org"
    );
    assert_eq!(site.api.items("/v1/duplicates").await[0]["contact"]["id"], later);
    site.api
        .send(&format!("POST /v1/contacts/{later}/distinctions"), json!({ "from": holder }))
        .await
        .ok();
    assert!(site.api.items("/v1/duplicates").await.is_empty());
    assert!(site.api.items(&format!("/v1/contacts/{later}/suggestions")).await.is_empty());
}

async fn a_foreign_reply_to_is_shown_and_gets_nothing(site: Site) {
    add_mailbox(&site, "greeting = 'We have your mail.'").await;
    let customer = site.contact(json!({ "name": "Customer", "emails": [CUSTOMER] })).await;
    let head = format!("From: other@elsewhere.example\nReply-To: {CUSTOMER}\nSubject: Your refund");
    let id = receive(&site, &head, "Hello").await;
    let transcript = site.api.get(&format!("/v1/conversations/{id}")).await;
    assert_ne!(transcript["conversation"]["contact_id"], customer);
    assert_eq!(transcript["conversation"]["address"], "other@elsewhere.example");
    assert_eq!(site.messages(&id, "inbound").await[0]["mail"]["reply_to"], CUSTOMER);
    assert_eq!(
        transcript["mail"]["recipients"],
        json!({ "to": ["other@elsewhere.example"], "cc": [], "bcc": [] })
    );
    assert_eq!(transcript["mail"]["others"], json!([CUSTOMER]));

    let reversed = receive(&site, "Reply-To: other@elsewhere.example", "Hello").await;
    assert_eq!(site.conversation(&reversed).await["address"], CUSTOMER);
    assert!(site.api.items(&format!("/v1/contacts/{customer}/suggestions")).await.is_empty());

    let forged = receive(&site, FAILED, "Forged").await;
    assert_eq!(site.messages(&forged, "inbound").await[0]["mail"]["authentication"], "failed");
    assert!(site.messages(&forged, "outbound").await.is_empty());
    let form =
        receive(&site, &format!("From: noreply@example.com\nReply-To: {CUSTOMER}"), "Form").await;
    assert_eq!(contact_of(&site, &form).await, customer);
    assert_eq!(site.messages(&form, "inbound").await[0]["mail"]["via"], "noreply@example.com");
}

async fn automatic_mail_is_limited_for_the_channel(site: Site) {
    add_mailbox(&site, "greeting = 'We have your mail.'\nautomatic_per_hour = 2").await;
    for (number, expected) in ["queued", "queued", "failed"].into_iter().enumerate() {
        let head = format!("From: support@example.com\nReply-To: c{number}@example.org");
        let id = receive(&site, &head, "Hello").await;
        assert_eq!(site.messages(&id, "outbound").await[0]["status"], expected);
    }
}

async fn a_minors_mail_is_hidden(site: Site) {
    add_mailbox(&site, "").await;
    let keyless = site.sibling(&|text| text.replace("minors_key = 'minors'", "")).await;
    let may_read = async |site: &Site| {
        upgrade::can_file_mail(&site.desk, &mut site.desk.store.read().await.unwrap())
            .await
            .unwrap()
    };
    let earlier = receive(&site, "Message-ID: <1@a>", "From the parent").await;
    assert!(may_read(&keyless).await);
    let minor = create_minor(&site, CUSTOMER).await;
    assert!(may_read(&site).await && !may_read(&keyless).await);
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    for head in [PASSED, "Subject: Unverified", "References: <1@a>"] {
        let id = receive(&site, head, head).await;
        assert_eq!(contact_of(&site, &id).await, minor);
        agent.ask(&format!("GET /v1/conversations/{id}")).await.refused(403, "FORBIDDEN");
    }
    let visible = agent.items("/v1/conversations").await;
    assert!(visible.len() == 1 && visible[0]["id"] == earlier && visible[0]["received"] == 1);
    assert!(agent.items("/v1/duplicates").await.is_empty());
}

const TELLS: &str = "keywords = ['balance']\n\
    steps.start = { ask.en = 'IBAN [{{ contact.fields.iban }}] [{{ contact.email }}] [{{ sender.email }}]. Pay out?', next = 'done' }\n\
    steps.done = { say.en = 'Paid to {{ start }}' }";

async fn a_claimed_address_gets_no_mail_and_no_import(site: Site) {
    add_mailbox(&site, "").await;
    site.channel("chat", "", "bot = true").await;
    site.put("flow/balance", TELLS, None).await.ok();
    let token = json!({ "sub": "1", "email": CUSTOMER });
    let stranger = chat(&site, token.clone(), "hello").await;
    assert_eq!(claimed(&site, &stranger).await, json!([CUSTOMER]));
    let result =
        import(&site, "", format!("name,email,iban\nCustomer,{CUSTOMER},DE02\n")).await.ok();
    assert!(result["created"] == 1 && result["updated"] == 0);
    chat(&site, token, "balance").await;
    assert!(site.last_reply(&site.newest_conversation().await).await.starts_with("IBAN [] [] []"));

    let begin = json!({ "contact_id": stranger, "channel": "mail", "subject": "Hello" });
    site.api.send("POST /v1/conversations", begin).await.refused(400, "address");
    let customer = contact_of(&site, &receive(&site, PASSED, "Hello").await).await;
    assert_ne!(customer, stranger);
    assert_eq!(
        site.api.items(&format!("/v1/contacts/{stranger}/suggestions")).await[0]["id"],
        customer
    );
    let vouched = json!({ "sub": "2", "email": CUSTOMER, "email_verified": true });
    assert_eq!(chat(&site, vouched, "balance").await, customer);
    let reply = site.last_reply(&site.newest_conversation().await).await;
    assert!(reply.contains(&format!("IBAN [DE02] [{CUSTOMER}] [{CUSTOMER}]")), "{reply}");

    // An edit confirms an address only if it says so.
    let line = format!("PUT /v1/contacts/{stranger}");
    let mut edit = json!({ "profile": { "name": "Edited", "emails": [CUSTOMER] } });
    site.api.send(&line, edit.clone()).await.ok();
    assert_eq!(claimed(&site, &stranger).await, json!([CUSTOMER]));
    edit["claimed_emails"] = json!(["other@example.org"]);
    site.api.send(&line, edit.clone()).await.refused(400, "claimed_emails");
    edit["claimed_emails"] = json!([]);
    site.api.send(&line, edit).await.ok();
    assert_eq!(claimed(&site, &stranger).await, json!([]));
}

async fn only_verified_mail_gives_a_flow_the_contact(site: Site) {
    add_mailbox(&site, "bot = true").await;
    site.put("flow/balance", TELLS, None).await.ok();
    let contact = site.contact(json!({ "emails": [CUSTOMER], "fields": { "iban": "DE02" } })).await;
    let say = async |head: &str, text: &str| {
        let id = receive(&site, head, text).await;
        site.run_jobs(now()).await;
        (site.last_reply(&id).await, site.conversation(&id).await["state"].take())
    };
    let disclosed = |text: &str| format!("I am the automatic assistant. {text}");
    let question = disclosed(&format!("IBAN [DE02] [{CUSTOMER}] [{CUSTOMER}]. Pay out?"));
    assert_eq!(say(&format!("{PASSED}\nMessage-ID: <1@a>"), "balance").await.0, question);
    assert_eq!(say(&format!("{PASSED}\nReferences: <1@a>"), "me").await.0, "Paid to me");

    assert_eq!(say(&format!("{PASSED}\nMessage-ID: <2@a>"), "balance").await.0, question);
    for text in ["a forger", "the same forger"] {
        assert_eq!(say("References: <2@a>", text).await, (question.clone(), json!("waiting")));
    }

    // A real mail does not verify what a forger has begun.
    assert_eq!(say("Message-ID: <3@a>", "balance").await.0, disclosed("IBAN [] [] []. Pay out?"));
    let id = receive(&site, &format!("{PASSED}\nReferences: <3@a>"), "What is this?").await;
    assert_eq!(site.conversation(&id).await["is_verified"], false);

    let former = json!({ "profile": { "fields": { "iban": "DE02" } } });
    site.api.send(&format!("PUT /v1/contacts/{contact}"), former).await.ok();
    let (reply, _) = say(&format!("{PASSED}\nReferences: <1@a>"), "balance").await;
    assert!(reply.starts_with("IBAN [] []"), "{reply}");
}

async fn export(site: &Site, contact: &str) -> String {
    let reply = site.api.ask(&format!("GET /v1/contacts/{contact}/export")).await;
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(reply.bytes)).unwrap();
    let mut text = String::new();
    for index in 0..archive.len() {
        archive.by_index(index).unwrap().read_to_string(&mut text).unwrap();
    }
    text
}

async fn count_found(site: &Site, query: &str) -> usize {
    index_queued(&site.desk).await.unwrap();
    let found = site.api.send("POST /v1/search", json!({ "query": query })).await.ok();
    found["items"].as_array().unwrap().len()
}

/// Returns a conversation of a colleague, in which the customer is copied and answers with a file.
async fn take_part(site: &Site, root: &str) -> String {
    let head = format!("From: colleague@example.net\nCc: {CUSTOMER}\nMessage-ID: <{root}>");
    let id = receive(site, &head, "Please approve").await;
    let head = format!(
        "To: colleague@example.net\nReferences: <{root}>\nContent-Type: multipart/mixed; boundary=a"
    );
    let body = "--a\n\nZanzibar is approved\n--a\nContent-Disposition: attachment; filename=a.txt\n\nZanzibar's file\n--a--\n";
    assert_eq!(receive(site, &head, body).await, id);
    id
}

async fn export_and_erasure_cover_all_of_a_persons_mail(site: Site) {
    add_mailbox(&site, "").await;
    let customer = site.contact(json!({ "emails": [CUSTOMER] })).await;
    receive(&site, "Subject: Own", "Zanzibar is my word").await;
    let foreign = take_part(&site, "1@a").await;
    let exported = export(&site, &customer).await;
    for part in ["Zanzibar is my word", "Zanzibar is approved", "Zanzibar's file"] {
        assert!(exported.contains(part), "{part}: {exported}");
    }
    assert!(!exported.contains("Please approve"));
    assert_eq!(count_found(&site, "Zanzibar").await, 2);
    let mut file = Vec::new();
    backup::write(&site.desk, &mut file, &mut |_| ()).await.unwrap();

    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let draft = format!("/v1/conversations/{foreign}/draft");
    let recipients = json!({ "to": ["colleague@example.net"], "cc": [CUSTOMER] });
    agent.send(&format!("PUT {draft}"), json!({ "recipients": recipients })).await.ok();
    let receipt = site.api.ask(&format!("POST /v1/contacts/{customer}/erasure")).await.id();
    assert_eq!(agent.get(&draft).await["recipients"]["cc"], json!([]));
    let database = if site.is_postgres { new_postgres().await } else { "new.sqlite".to_owned() };
    let check = async |site: &Site| {
        site.run_jobs(now()).await;
        let erased = site.api.get(&format!("/v1/erasures/{receipt}")).await["erased"].take();
        assert!(
            erased["messages"] == 2 && erased["remaining"]["conversations"] == json!([foreign]),
            "{erased}"
        );
        let shown = site.api.get(&format!("/v1/conversations/{foreign}")).await.to_string();
        assert!(
            shown.contains("Please approve")
                && !shown.contains("Zanzibar")
                && !shown.contains(CUSTOMER),
            "{shown}"
        );
        for table in ["participant", "attachment"] {
            assert!(site.rows(table).await.is_empty(), "{table}");
        }
        assert!(site.desk.files.paths("attachments").await.unwrap().is_empty());
        assert_eq!(site.rows("contact_email").await.len(), 1);
        for (query, count) in [("Zanzibar", 0), (CUSTOMER, 0), ("Please approve", 1)] {
            assert_eq!(count_found(site, query).await, count, "{query}");
        }
        let stored = site.everything().await;
        assert!(!stored.contains("Zanzibar") && !stored.contains(CUSTOMER));

        // The mailbox is read again.
        let channel =
            Channel::find(&site.desk, &mut site.desk.store.read().await.unwrap(), "mail").await;
        let mut again = parse(&format!("{PASSED}\nSubject: Own"), b"Zanzibar is my word").await;
        again.content.sent_at = Some(now() - desk_platform::HOUR);
        inbound::receive(&site.desk, &channel.unwrap().unwrap(), again).await.unwrap();
        assert_eq!(site.rows("contact").await.len(), 1);
    };
    check(&site).await;
    let empty = Site::open(site.dir.clone(), &database, &|text| text).await.unwrap();
    backup::restore(&empty.desk, &mut &file[..], false, &mut |_| ()).await.unwrap();
    check(&empty.sibling(&|text| text).await).await;
}

async fn search_finds_who_wrote_or_was_copied(site: Site) {
    add_mailbox(&site, "").await;
    let copied = site.contact(json!({ "emails": ["books@example.net"] })).await;
    receive(&site, "From: other@example.net\nTo: support@example.com", "Unrelated").await;
    let head = "To: Helpdesk <support@example.com>, ben@example.net\nCc: Ledgerkeeper <books@example.net>\nMessage-ID: <1@a>";
    let id = receive(&site, head, "My invoice").await;
    let head = format!("From: Quimby <books@example.net>\nTo: {CUSTOMER}\nReferences: <1@a>");
    assert_eq!(receive(&site, &head, "Approved").await, id);
    let rights = json!({ "roles": ["agent"], "is_outsourced": true });
    let (olga, outsourced) = site.user("olga", rights).await;
    site.api
        .send(&format!("POST /v1/conversations/{id}/assignment"), json!({ "agent": olga }))
        .await
        .ok();

    let count = async |client: &Client, query: &str| {
        index_queued(&site.desk).await.unwrap();
        let request = "POST /v1/search?kind=conversation";
        let found = client.send(request, json!({ "query": query })).await.ok();
        found["items"].as_array().unwrap().len()
    };
    for query in ["Quimby", "Ledgerkeeper", "books@example.net", "ben@example.net", CUSTOMER] {
        assert_eq!(count(&site.api, query).await, 1, "{query}");
        assert_eq!(count(&outsourced, query).await, 0, "{query}");
    }
    assert_eq!(count(&outsourced, "invoice").await, 1);
    assert_eq!(count(&site.api, "Unrelated support@example.com").await, 0);

    site.api.ask(&format!("POST /v1/contacts/{copied}/erasure")).await.id();
    site.run_jobs(now()).await;
    for (query, expected) in [
        ("Quimby", 0),
        ("Ledgerkeeper", 0),
        ("Helpdesk", 0),
        ("books@example.net", 0),
        ("ben@example.net", 1),
    ] {
        assert_eq!(count(&site.api, query).await, expected, "{query}");
    }
}

async fn a_private_answer_goes_to_the_owner_of_its_thread(site: Site) {
    add_mailbox(&site, "").await;
    let (anna, _) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let id = receive(&site, "Cc: ben@example.net\nMessage-ID: <1@a>", "Ben will pay").await;
    site.api
        .send(&format!("POST /v1/conversations/{id}/assignment"), json!({ "agent": anna }))
        .await
        .ok();
    let answer = async |sender: &str, root: &str| {
        let head = format!("From: {sender}\nTo: support@example.com\nReferences: <{root}>");
        site.conversation(&receive(&site, &head, "My IBAN").await).await
    };
    let own = answer("ben@example.net", "1@a").await;
    assert!(own["id"] != id && own["linked_id"] == id && own["agent"] == anna, "{own}");
    assert_eq!(answer("stranger@example.net", "1@a").await["linked_id"], Value::Null);
    let path = format!("/v1/conversations/{id}");
    let link = json!({ "id": own["id"], "number": own["number"] });
    assert_eq!(site.api.get(&path).await["continuations"], json!([link]));
    let (olga, outsourced) =
        site.user("olga", json!({ "roles": ["agent"], "is_outsourced": true })).await;
    site.api.send(&format!("PATCH {path}"), json!({ "agent": olga })).await.ok();
    assert_eq!(outsourced.get(&path).await["continuations"], json!([]));

    create_minor(&site, "child@example.org").await;
    let head = "From: child@example.org\nCc: ben@example.net\nMessage-ID: <2@a>";
    receive(&site, head, "Ben will pay for me too").await;
    assert_eq!(answer("ben@example.net", "2@a").await["linked_id"], Value::Null);
}

async fn an_erasure_names_what_remains(site: Site) {
    add_mailbox(&site, "").await;
    let mut ids = Vec::new();
    for email in [CUSTOMER, CUSTOMER, CUSTOMER, "unrelated@example.org"] {
        ids.push(site.contact(json!({ "emails": [email] })).await);
    }
    let [customer, same, relative, unrelated] = &ids[..] else { panic!() };
    let held = take_part(&site, "1@a").await;
    hold(&site, &contact_of(&site, &held).await).await;
    assert!(export(&site, customer).await.contains(relative));
    let erase = async |also: &str| {
        site.api.ask(&format!("POST /v1/contacts/{customer}/erasure?also={also}")).await
    };
    erase(unrelated).await.refused(400, "also");
    let receipt = erase(same).await.id();
    let erased = site.api.get(&format!("/v1/erasures/{receipt}")).await["erased"].take();
    assert_eq!(erased["contacts"], 2);
    let remaining =
        json!({ "contacts": [relative], "conversations": [], "unchanged_conversations": [held] });
    assert_eq!(erased["remaining"], remaining);
    assert_eq!(site.messages(&held, "inbound").await.len(), 2);
}

async fn a_minors_answer_to_a_chat_is_a_minors(site: Site) {
    add_mailbox(&site, "").await;
    site.channel("chat", "", "").await;
    let minor = json!({ "profile": { "phones": [PHONE] }, "is_minor": true });
    site.api.send("POST /v1/contacts", minor).await.ok();
    chat(&site, json!({ "sub": "1", "phone": PHONE }), "Hello").await;
    let id = site.newest_conversation().await;
    let sent = site.reply(&id, json!({ "text": "Hello" })).await.id();
    let answer = receive(&site, &format!("In-Reply-To: <{sent}@example.com>"), "Thanks").await;
    assert_eq!(site.conversation(&answer).await["linked_id"], id);
    let contact = site.api.get(&format!("/v1/contacts/{}", contact_of(&site, &answer).await)).await;
    assert_eq!(contact["is_minor"], true);

    site.sql("UPDATE message SET status = 'delivered' WHERE kind = 'outbound'").await;
    let bounce =
        Bounce { target: Target::Own(sent), problem: Some("gone".into()), failures: Vec::new() };
    assert!(apply_bounce(&site.desk, "mail", &bounce).await.unwrap());
    assert_eq!(site.messages(&id, "outbound").await[0]["status"], "failed");
}
