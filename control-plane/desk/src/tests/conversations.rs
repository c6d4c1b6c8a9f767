//! Timelines, rights, the web chat's limits, translation, and privacy.

use desk_platform::mesh::submission::{Next, Tickets as _};
use desk_platform::{DAY, MINUTE, SECOND, now};
use desk_records::conversations::routing::Conversations;
use serde_json::{Value, json};

use super::providers::{SECRET, Text, accept, body_of, member_token, mock};
use super::site::{Client, PHONE, Site, call};

on_both!(
    one_person_has_one_timeline_and_an_undone_merge_restores_both,
    the_first_assignment_counts_and_no_message_is_closed_unread,
    messages_and_files_are_encrypted_exported_and_erased,
    a_draft_that_is_sent_again_arrives_once,
    a_visitor_sees_replies_and_files_but_no_notes,
    floods_and_large_files_are_refused,
    an_agent_begins_a_conversation_and_the_answer_comes_back_to_it,
    both_directions_are_translated_and_keep_the_original,
    an_outsourced_agent_gets_only_the_notes_that_are_meant_for_it,
);

fn visitor(site: &Site, number: u32) -> Client {
    site.anybody.with("authorization", &format!("Bearer {number:032x}"))
}

async fn contact_of(site: &Site, conversation: &str) -> String {
    site.conversation(conversation).await["contact_id"].as_str().unwrap().to_owned()
}

async fn kinds(site: &Site, contact: &str) -> Vec<String> {
    let entries = site.timeline(contact).await;
    entries
        .iter()
        .map(|entry| entry["medium"].as_str().or(entry["kind"].as_str()).unwrap().to_owned())
        .collect()
}

async fn one_person_has_one_timeline_and_an_undone_merge_restores_both(site: Site) {
    for kind in ["chat", "kannel", "telegram"] {
        site.channel(kind, "http://127.0.0.1:1", "").await;
    }
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))).await;
    let contact = contact_of(&site, &site.write("kannel", "Hello").await).await;
    let token = member_token(SECRET, json!({ "sub": "7", "phone": PHONE }));
    let member = site.anybody.with("authorization", &format!("Bearer {token}"));
    member.send("POST /chat/chat/messages", json!({ "id": "a", "text": "Hello" })).await.ok();
    let other =
        contact_of(&site, &site.write("telegram", &format!("My number is {PHONE}")).await).await;
    assert_eq!(kinds(&site, &contact).await, ["chat", "kannel", "call"]);

    site.api
        .send(&format!("POST /v1/contacts/{other}/merge"), json!({ "into": contact }))
        .await
        .ok();
    site.write("telegram", "Again").await;
    assert_eq!(kinds(&site, &contact).await, ["telegram", "chat", "kannel", "call"]);
    site.api.ask(&format!("POST /v1/contacts/{other}/unmerge")).await.ok();
    assert_eq!(
        (kinds(&site, &contact).await.len(), kinds(&site, &other).await),
        (3, vec!["telegram".to_owned()])
    );
}

async fn a_draft_that_is_sent_again_arrives_once(site: Site) {
    site.channel("api", &mock(accept).await.0, "").await;
    let (_, agent) = site.user("agent", json!({ "roles": ["agent"] })).await;
    let line = format!("POST /v1/conversations/{}/messages", site.write("api", "Hello").await);
    let send =
        async |draft| agent.send(&line, json!({ "text": "Yes", "draft_id": draft })).await.ok();
    let first = send("a").await;
    assert_eq!(send("a").await, first);
    assert_ne!(send("b").await, first);
}

async fn the_first_assignment_counts_and_no_message_is_closed_unread(site: Site) {
    site.channel("api", &mock(accept).await.0, "").await;
    let (first_id, first) = site.user("first", json!({ "roles": ["agent"] })).await;
    let (second_id, second) = site.user("second", json!({ "roles": ["agent"] })).await;
    let (_, outsourced) =
        site.user("outsourced", json!({ "roles": ["agent"], "is_outsourced": true })).await;
    let id = site.write("api", "Hello").await;
    let ticket = site.tickets::<Conversations>().await.remove(0);
    let report = async |mut message: Value| {
        message["ticket"] = json!(ticket);
        let update = serde_json::from_value(message).unwrap();
        Conversations::handle_state(&site.desk, &update).await.unwrap()
    };
    report(json!({ "state": "active", "agent": first_id })).await;
    assert!(matches!(report(json!({ "state": "active", "agent": second_id })).await, Next::Repeat));
    assert_eq!(
        Conversations::describe(&site.desk, &ticket).await.unwrap().unwrap().task.agent,
        Some(first_id)
    );

    let send = format!("POST /v1/conversations/{id}/messages");
    second.send(&send, json!({ "text": "Mine" })).await.refused(409, "ASSIGNED");
    second.send(&send, json!({ "text": "A hint", "is_note": true })).await.ok();
    outsourced.ask(&format!("GET /v1/conversations/{id}")).await.refused(403, "not yours");
    assert_eq!(outsourced.items("/v1/conversations").await, [Value::Null; 0]);
    first.send(&send, json!({ "text": "Solved" })).await.ok();
    site.write("api", "One more thing").await;
    let close = format!("POST /v1/conversations/{id}/closure");
    first.send(&close, json!({ "received": 1 })).await.refused(409, "NEW_MESSAGE");
    report(json!({ "state": "ended", "result": "transferred", "to": { "queue": "sales" } })).await;
    assert_eq!(site.conversation(&id).await["queue"], "sales");
    assert!(!Conversations::is_open(&site.desk, &ticket).await.unwrap());

    second.send(&send, json!({ "text": "Here" })).await.ok();
    second.send(&close, json!({ "received": 2, "disposition": "Sale" })).await.ok();
    assert_ne!(site.write("api", "Hello again").await, id);
    let ticket = site.tickets::<Conversations>().await.remove(0);
    assert_eq!(
        Conversations::describe(&site.desk, &ticket).await.unwrap().unwrap().task.last_agent,
        Some(second_id)
    );
    let report = site.api.get(&format!("/v1/text-report?from={}&to={}", now() - DAY, now())).await;
    assert!(
        report["channels"][0]["conversations"] == 2
            && report["channels"][0]["first_response_ms"].is_i64()
    );
}

async fn attach(site: &Site, conversation: &str, bytes: &str) -> String {
    let upload = format!("POST /v1/conversations/{conversation}/attachments?name=secret-name.png");
    site.api.with("content-type", "image/png").send_bytes(&upload, bytes.into()).await.id()
}

async fn messages_and_files_are_encrypted_exported_and_erased(site: Site) {
    site.channel("whatsapp", &mock(accept).await.0, "").await;
    let first = Text::new("secret-text");
    site.deliver("whatsapp", &first, false).await.ok();
    let id = site.newest_conversation().await;
    site.reply(&id, json!({ "attachments": [attach(&site, &id, "secret-bytes").await] }))
        .await
        .ok();
    let contact = contact_of(&site, &id).await;
    site.api.send("POST /v1/cases", json!({ "contact_id": contact, "type": "question", "subject": "secret-case", "link": id })).await.ok();
    let stored = site.everything().await;
    assert!(
        !stored.contains("secret-t")
            && !stored.contains("secret-n")
            && !stored.contains("secret-b")
            && !stored.contains("secret-c")
    );
    assert!(!stored.contains(&PHONE[1..]));

    let export = site.api.ask(&format!("GET /v1/contacts/{contact}/export")).await.bytes;
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(export)).unwrap();
    let all = String::from_iter(
        (0..archive.len())
            .map(|index| std::io::read_to_string(archive.by_index(index).unwrap()).unwrap()),
    );
    assert!(
        ["secret-text", "secret-bytes", "secret-case"].iter().all(|part| all.contains(part)),
        "{all}"
    );

    let receipt = site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.id();
    site.run_jobs(now()).await;
    site.deliver("whatsapp", &first, false).await.ok();
    for table in
        ["address", "attachment", "case_link", "contact", "conversation", "message", "support_case"]
    {
        assert_eq!(site.rows(table).await, [], "{table}");
    }
    assert_eq!(site.desk.files.paths("attachments").await.unwrap(), [""; 0]);
    assert_eq!(site.api.get(&format!("/v1/erasures/{receipt}")).await["erased"]["messages"], 2);

    site.deliver("whatsapp", &Text { at: now() + 2 * SECOND, ..Text::new("I am back") }, false)
        .await
        .ok();
    site.put(
        "settings/workspace",
        "[retention.adult]\nconversations_days = 30\ncases_days = 30",
        None,
    )
    .await
    .ok();
    let id = site.newest_conversation().await;
    for left in [1, 0] {
        desk_operations::privacy::apply_retention(&site.desk, now() + 31 * DAY).await.unwrap();
        assert_eq!(site.rows("conversation").await.len(), left);
        site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await;
    }
}

async fn a_visitor_sees_replies_and_files_but_no_notes(site: Site) {
    site.channel("chat", "", "origins = ['https://shop.example.com']").await;
    let page = site.anybody.ask("GET /chat/chat").await;
    assert!(
        page.headers["content-security-policy"]
            .to_str()
            .unwrap()
            .ends_with("'self' https://shop.example.com")
    );
    let own = visitor(&site, 1);
    own.send("POST /chat/chat/messages?language=ar", json!({ "id": "a", "text": "مرحبا" }))
        .await
        .ok();
    let id = site.newest_conversation().await;
    let version = own.get("/chat/chat/messages").await["version"].take();
    let poll = format!("/chat/chat/messages?version={}", version.as_str().unwrap());
    let answer = async {
        site.reply(&id, json!({ "text": "Internal", "is_note": true })).await.ok();
        site.reply(
            &id,
            json!({ "text": "أهلا", "attachments": [attach(&site, &id, "pixels").await] }),
        )
        .await
        .ok();
    };
    let (seen, ()) = tokio::join!(own.get(&poll), answer);
    let messages = seen["state"]["messages"].as_array().unwrap();
    assert_eq!(Vec::from_iter(messages.iter().map(|it| &it["text"])), ["مرحبا", "أهلا"]);
    let link = messages[1]["files"][0]["url"].as_str().unwrap();
    assert_eq!(site.anybody.ask(&format!("GET {link}")).await.text(), "pixels");
    site.anybody.ask(&format!("GET {}", link.replace(".0.", ".1."))).await.refused(404, "file");
    assert_eq!(visitor(&site, 2).get("/chat/chat/messages").await["state"]["messages"], json!([]));
    site.anybody.ask("GET /chat/chat/messages").await.refused(401, "token");
}

async fn floods_and_large_files_are_refused(site: Site) {
    site.channel("chat", "", "").await;
    let write = async |number: u32, id: u32| {
        let spoofed = visitor(&site, number).with("x-forwarded-for", &format!("192.0.2.{number}"));
        spoofed
            .send("POST /chat/chat/messages", json!({ "id": id.to_string(), "text": "spam" }))
            .await
            .status
    };
    for number in 0..15 {
        assert_eq!(write(number, 0).await, if number < 10 { 200 } else { 429 });
    }
    let statuses = futures_util::future::join_all((0..90).map(|_| write(1, 1))).await;
    assert!(statuses.iter().filter(|status| **status == 429).count() >= 25);
    visitor(&site, 2)
        .send("POST /chat/chat/messages", json!({ "id": "b", "text": "x".repeat(4_001) }))
        .await
        .refused(400, "text");

    visitor(&site, 2)
        .send_head("POST /chat/chat/files?id=c", 11_000_000)
        .await
        .refused(413, "TOO_LARGE");

    let member = site
        .anybody
        .with("authorization", &format!("Bearer {}", member_token(SECRET, json!({ "sub": "7" }))));
    let mut answered = 0;
    while answered < 400 && member.send_head("GET /chat/chat/messages", 0).await.status == 200 {
        answered += 1;
    }
    assert!((200..400).contains(&answered), "{answered}");
}

async fn an_agent_begins_a_conversation_and_the_answer_comes_back_to_it(site: Site) {
    site.channel("whatsapp", &mock(accept).await.0, "bot = true").await;
    let contact = site.contact(json!({ "phones": [PHONE] })).await;
    let begin = async |more: Value| {
        site.api
            .send(
                "POST /v1/conversations",
                json!({ "contact_id": contact, "channel": "whatsapp", "address": more }),
            )
            .await
    };
    begin(json!("+12025550199")).await.refused(400, "address");
    let id = begin(Value::Null).await.id();
    site.reply(&id, json!({ "text": "Hello" })).await.refused(409, "WINDOW_CLOSED");
    let (_, agent) = site.user("agent", json!({ "roles": ["agent"] })).await;
    let template =
        json!({ "template": { "name": "follow_up", "language": "en", "values": ["Sample"] } });
    agent.send(&format!("POST /v1/conversations/{id}/messages"), template).await.ok();
    assert_eq!(site.write("whatsapp", "Yes").await, id);
    assert_eq!(
        (begin(Value::Null).await.id(), site.messages(&id, "outbound").await.len()),
        (id, 1)
    );
}

async fn both_directions_are_translated_and_keep_the_original(site: Site) {
    site.channel("api", &mock(accept).await.0, "").await;
    let id = site
        .write("api", "Hola, mi pedido EX-10482 todavía no ha llegado y quisiera saber dónde está.")
        .await;
    let inbound = format!(
        "POST /v1/messages/{}/translations",
        site.messages(&id, "inbound").await[0]["id"].as_str().unwrap()
    );
    site.api.send(&inbound, json!({ "language": "en" })).await.refused(409, "NO_ENGINE");
    let (url, log) = mock(|request, _| {
        let body = body_of(request);
        let text = format!(
            "{}: {}",
            body["target"].as_str().unwrap_or("chat"),
            body["q"].as_str().unwrap_or("ZX0Q")
        );
        (200, json!({ "translatedText": text, "choices": [{ "message": { "content": text } }] }))
    })
    .await;
    let reply = json!({ "text": "It costs 59.90", "translate": { "from": "en", "to": "es" } });
    for (keys, expected) in [("", "es: It costs 59.90"), ("model = 'm'", "chat: 59.90")] {
        let site = site
            .sibling(&|text| format!("{text}[engines.translation]\nurl = '{url}'\n{keys}"))
            .await;
        site.reply(&id, reply.clone()).await.ok();
        let sent = site.messages(&id, "outbound").await.pop().unwrap();
        assert_eq!(
            json!([sent["text"], sent["original"]["text"]]),
            json!([expected, "It costs 59.90"])
        );
        site.api.send(&inbound, json!({ "language": "en" })).await.ok();
    }
    let received = site.messages(&id, "inbound").await.remove(0);
    assert!(
        received["translations"]["en"] == "chat: EX-10482"
            && received["text"].as_str().unwrap().starts_with("Hola")
    );
    assert_eq!(body_of(&log.lock().unwrap()[1])["source"], "es");
    let dead = site.sibling(&|text| text + "[engines.translation]\ncommand = ['false']").await;
    dead.reply(&id, reply).await.refused(424, "cannot translate from en to es");
    assert_eq!(site.messages(&id, "outbound").await.len(), 2);
}

async fn an_outsourced_agent_gets_only_the_notes_that_are_meant_for_it(site: Site) {
    site.channel("chat", "", "").await;
    let rights = json!({ "roles": ["agent"], "is_outsourced": true });
    let (agent, outsourced) = site.user("remote", rights).await;
    let id = site.write("chat", "Hello").await;
    let path = format!("/v1/conversations/{id}");
    site.api.send(&format!("PATCH {path}"), json!({ "agent": agent })).await.ok();
    let upload = format!("POST {path}/attachments?name=Passport.txt");
    let file = site.api.send_bytes(&upload, "C01X00T47".into()).await.id();
    let hidden = json!({ "text": "Lives in Potsdam", "attachments": [file], "is_note": true });
    let hidden = site.reply(&id, hidden).await.id();
    site.reply(&id, json!({ "text": "Refund it", "mentions": [agent], "is_note": true }))
        .await
        .ok();
    let own = json!({ "text": "Promised a visit", "is_note": true });
    outsourced.send(&format!("POST {path}/messages"), own).await.ok();

    let shown = outsourced.get(&path).await["messages"].take();
    let notes = shown.as_array().unwrap().iter().filter(|message| message["kind"] == "note");
    assert_eq!(Vec::from_iter(notes.map(|note| &note["text"])), ["Refund it", "Promised a visit"]);
    outsourced.ask(&format!("GET /v1/messages/{hidden}/attachments/0")).await.refused(404, "");
    desk_records::search::index_queued(&site.desk).await.unwrap();
    for (query, count) in [("Potsdam", 0), ("Passport", 0), ("promised", 1)] {
        let found = outsourced.send("POST /v1/search", json!({ "query": query })).await.ok();
        assert_eq!(found["items"].as_array().unwrap().len(), count, "{query}");
    }
}
