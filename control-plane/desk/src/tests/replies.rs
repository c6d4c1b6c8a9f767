//! Who gets a reply by e-mail, and what it looks like. Postfix has an end-to-end test.

use serde_json::{Value, json};

use super::identity::{CUSTOMER, FAILED, add_mailbox, receive};
use super::mail::PASSED;
use super::site::{Client, Reply, Site};

on_both!(
    a_reply_goes_to_those_whom_the_customer_has_copied,
    an_added_cc_gets_nothing_until_an_agent_names_it,
    a_private_answer_and_a_dropped_recipient_stay_out,
    the_own_mailbox_gets_no_copy,
    an_outsourced_agent_sees_and_chooses_no_address,
    a_reply_has_a_signature_and_quotes_no_note,
);

async fn reply(client: &Client, id: &str, body: Value) -> Reply {
    client.send(&format!("POST /v1/conversations/{id}/messages"), body).await
}

async fn last_headers(site: &Site, id: &str) -> Value {
    site.messages(id, "outbound").await.last().unwrap()["mail"].clone()
}

/// Returns the default Cc of a reply, and the addresses that are only offered.
async fn offered(site: &Site, id: &str) -> Value {
    let mail = site.api.get(&format!("/v1/conversations/{id}")).await["mail"].take();
    assert_eq!(mail["recipients"]["to"], json!([CUSTOMER]));
    json!([mail["recipients"]["cc"], mail["others"]])
}

async fn a_reply_goes_to_those_whom_the_customer_has_copied(site: Site) {
    add_mailbox(&site, "greeting = 'We have your mail.'").await;
    let head =
        "To: support@example.com, ben@example.net\nCc: Cem <Cem@example.net>\nMessage-ID: <1@a>";
    let id = receive(&site, head, "A first mail may copy others").await;
    assert_eq!(last_headers(&site, &id).await, Value::Null, "the greeting goes only to the sender");
    reply(&site.api, &id, json!({ "text": "Hello" })).await.ok();
    assert_eq!(last_headers(&site, &id).await["cc"], json!(["ben@example.net", "cem@example.net"]));

    let head =
        format!("From: ben@example.net\nTo: support@example.com, {CUSTOMER}\nReferences: <1@a>");
    assert_eq!(receive(&site, &head, "Approved").await, id);
    assert_eq!(site.messages(&id, "inbound").await[1]["mail"]["is_participant"], true);
    assert_eq!(offered(&site, &id).await, json!([["ben@example.net"], ["cem@example.net"]]));
    assert_eq!(site.rows("contact").await.len(), 1);

    receive(&site, &format!("{PASSED}\nCc: dana@example.net\nReferences: <1@a>"), "Only Dana")
        .await;
    assert_eq!(offered(&site, &id).await[0], json!(["dana@example.net"]));
}

async fn an_added_cc_gets_nothing_until_an_agent_names_it(site: Site) {
    add_mailbox(&site, "").await;
    let failed = receive(&site, &format!("{FAILED}\nCc: x@example.net"), "First, but forged").await;
    assert_eq!(offered(&site, &failed).await, json!([[], ["x@example.net"]]));
    let id = receive(&site, &format!("{PASSED}\nMessage-ID: <1@a>"), "My invoice").await;
    receive(&site, "Cc: thief@example.org\nReferences: <1@a>", "Copy my accountant").await;
    let own = format!(
        "{PASSED}\nFrom: thief@example.org\nTo: {CUSTOMER}\nCc: friend@example.org\nReferences: <1@a>"
    );
    assert_eq!(receive(&site, &own, "And my friend").await, id);
    assert_eq!(offered(&site, &id).await, json!([[], ["thief@example.org", "friend@example.org"]]));
    reply(&site.api, &id, json!({ "text": "Here it is" })).await.ok();
    let headers = last_headers(&site, &id).await;
    assert_eq!([&headers["to"], &headers["cc"]], [&json!([CUSTOMER]), &json!([])]);

    let send = async |recipients: Value| {
        reply(&site.api, &id, json!({ "text": "Again", "recipients": recipients })).await
    };
    send(json!({ "cc": [CUSTOMER] })).await.refused(400, "recipients.to");
    send(json!({ "to": [CUSTOMER], "cc": ["a@example.org\r\nBcc: b"] }))
        .await
        .refused(400, "recipients.cc");
    send(json!({ "to": vec![CUSTOMER; 51] })).await.refused(400, "more than 50");
    let chosen = json!({ "to": [CUSTOMER], "cc": ["Friend@example.org", CUSTOMER], "bcc": ["audit@example.org"] });
    send(chosen).await.ok();
    assert_eq!(last_headers(&site, &id).await["bcc"], json!(["audit@example.org"]));
    assert_eq!(offered(&site, &id).await, json!([["friend@example.org"], ["thief@example.org"]]));
    assert_ne!(receive(&site, "From: audit@example.org\nReferences: <1@a>", "Seen").await, id);
}

async fn a_private_answer_and_a_dropped_recipient_stay_out(site: Site) {
    add_mailbox(&site, "").await;
    let id = receive(&site, "Cc: ben@example.net\nMessage-ID: <1@a>", "Ben, send your IBAN").await;
    let from_ben = "From: ben@example.net\nReferences: <1@a>\nTo: support@example.com";
    assert_ne!(receive(&site, from_ben, "My IBAN").await, id);

    let send = async |recipients: Value| {
        reply(&site.api, &id, json!({ "text": "Hello", "recipients": recipients })).await.ok();
        last_headers(&site, &id).await["quoted_id"].is_string()
    };
    assert!(send(json!({ "to": [CUSTOMER], "cc": ["cem@example.net"] })).await);
    assert!(!send(Value::Null).await, "Cem has not got the quoted mail from its sender");
    assert_eq!(receive(&site, &format!("{from_ben}, {CUSTOMER}"), "Copy me again").await, id);
    assert_eq!(offered(&site, &id).await[0], json!([]));
}

async fn the_own_mailbox_gets_no_copy(site: Site) {
    add_mailbox(&site, "").await;
    let mut id = String::new();
    for head in [
        "To: support@example.com",
        "To: info@example.com",
        "To: a@example.net\nDelivered-To: a@example.net",
    ] {
        id = receive(&site, &format!("{PASSED}\n{head}"), head).await;
        assert_eq!(offered(&site, &id).await, json!([[], []]), "{head}");
    }
    let sent = reply(&site.api, &id, json!({ "text": "Hello" })).await.id();
    receive(
        &site,
        &format!("From: support@example.com\nMessage-ID: <{sent}@example.com>"),
        "Hello",
    )
    .await;
    assert_eq!(site.rows("conversation").await.len(), 3);
}

async fn an_outsourced_agent_sees_and_chooses_no_address(site: Site) {
    add_mailbox(&site, "").await;
    let (user, agent) =
        site.user("olga", json!({ "roles": ["agent"], "is_outsourced": true })).await;
    let id =
        receive(&site, &format!("{PASSED}\nCc: ben@example.org\nReply-To: r@example.org"), "Hello")
            .await;
    site.api
        .send(&format!("POST /v1/conversations/{id}/assignment"), json!({ "agent": user }))
        .await
        .ok();
    let own = json!({ "text": "Hello", "recipients": { "to": ["olga@example.net"] } });
    reply(&agent, &id, own).await.refused(403, "recipients");
    reply(&agent, &id, json!({ "text": "Hello" })).await.ok();
    assert_eq!(last_headers(&site, &id).await["cc"], json!(["ben@example.org"]));
    let shown = agent.get(&format!("/v1/conversations/{id}")).await.to_string();
    assert!(!shown.contains("@example.org") && !shown.contains("Sample"), "{shown}");
}

async fn a_reply_has_a_signature_and_quotes_no_note(site: Site) {
    add_mailbox(&site, "format = 'markdown'\nsignature = '*{{ agent.name }}*'").await;
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let id = receive(&site, "Message-ID: <1@a>", "The question").await;
    receive(&site, "References: <1@a>\nAuto-Submitted: auto-replied", "I am away").await;
    receive(&site, &format!("{FAILED}\nReferences: <1@a>"), "Forged").await;
    reply(&agent, &id, json!({ "text": "Internal", "is_note": true })).await.ok();
    reply(&agent, &id, json!({ "text": "**Yes**" })).await.ok();
    let headers = last_headers(&site, &id).await;
    assert_eq!(headers["quoted_id"], site.messages(&id, "inbound").await[0]["id"]);
    assert_eq!(headers["html"], "<p><strong>Yes</strong></p>\n<p><em>anna</em></p>\n");

    let text = site.rows("document").await[0]["text"]
        .as_str()
        .unwrap()
        .replace("agent.name", "contact.name");
    site.put("channel/mail", &text, None).await.refused(400, "signature uses contact.name");
}

#[tokio::test]
async fn markdown_makes_no_raw_html_script_link_or_remote_image() {
    let site = Site::start(false).await;
    for (text, expected) in [
        ("2*3*4 EUR, a*b*c and *this*", "2*3*4 EUR, a*b*c and <em>this</em>"),
        ("one\ntwo", "one<br />\ntwo"),
        ("a <img src=x onerror=y> b", "a &lt;img src=x onerror=y&gt; b"),
        ("<script>\nx()\n</script>", "&lt;script&gt;<br />\nx()<br />\n&lt;/script&gt;"),
        ("[a](javascript:x()) [b](JAVA&#83;CRIPT:x) [c](data:text/html,x) [d](/v1)", "a b c d"),
        ("![logo](https://example.com/a.png)", "<a href=\"https://example.com/a.png\">logo</a>"),
        ("[![a](https://a.example)](https://b.example)", "<a href=\"https://b.example\">a</a>"),
        ("<a@example.com>", "<a href=\"mailto:a@example.com\">a@example.com</a>"),
    ] {
        let html = site.api.send("POST /v1/mail-previews", json!({ "text": text })).await.ok();
        assert_eq!(html["html"], format!("<p>{expected}</p>\n"), "{text}");
    }
}
