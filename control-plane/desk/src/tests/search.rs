//! Search: what is found and by whom, and how the index follows changes.

use desk_operations::{backup, privacy};
use desk_platform::packs::Packs;
use desk_platform::store::args;
use desk_platform::{DAY, MINUTE, SECOND, advance_clock, health, now};
use desk_records::search::{count_in_memory, forget_deleted, index_queued, sweep};
use desk_voice::transcripts::utterance::{self, Speaker, Utterance};
use serde_json::{Value, json};

use super::providers::{Text, accept, mock};
use super::site::{Client, MONDAY, OTHER_PHONE, PHONE, Site, call, call_id, new_postgres};

on_both!(
    every_kind_of_record_is_found_in_every_language,
    filters_and_numbers_select_records,
    the_list_of_contacts_finds_beginnings_of_names_and_ends_of_numbers,
    minors_and_outsourced_agents_keep_their_protections,
    an_erased_word_is_gone_on_every_instance_and_after_a_restore,
    expired_and_masked_words_leave_the_index,
    old_data_and_the_writes_of_an_older_desk_are_indexed,
    words_that_an_older_release_has_folded_are_indexed_again,
    a_new_message_is_indexed_without_reading_its_conversation,
    results_come_in_pages_and_a_damaged_row_hides_no_other,
    texts_beyond_the_first_page_are_read,
);

const NOTHING: [&str; 0] = [];

/// Starts with an index that is complete, so that only the queue brings anything into it.
pub(super) async fn prepare(site: &Site) {
    let (url, _) = mock(accept).await;
    site.channel("api", &url, "").await;
    sweep(&site.desk).await.unwrap();
}

pub(super) async fn index(site: &Site) {
    index_queued(&site.desk).await.unwrap();
}

async fn search(client: &Client, filter: &str, query: &str) -> Value {
    client.send(&format!("POST /v1/search?{filter}"), json!({ "query": query })).await.ok()
}

/// Returns a line for each result, with the matches of its excerpt in brackets.
async fn find(client: &Client, filter: &str, query: &str) -> Vec<String> {
    let describe = |hit: &Value| {
        let pieces = hit["excerpt"]["pieces"].as_array().into_iter().flatten().map(|piece| {
            let text = piece["text"].as_str().unwrap();
            if piece["is_match"] == true { format!("[{text}]") } else { text.to_owned() }
        });
        let part = hit["excerpt"]["part"].as_str().unwrap_or("number");
        format!("{} {part}: {}", hit["kind"].as_str().unwrap(), String::from_iter(pieces))
    };
    search(client, filter, query).await["items"].as_array().unwrap().iter().map(describe).collect()
}

pub(super) async fn kinds(client: &Client, filter: &str, query: &str) -> String {
    let found = search(client, filter, query).await;
    let hits = found["items"].as_array().unwrap().iter();
    let mut kinds = Vec::from_iter(hits.map(|hit| hit["kind"].as_str().unwrap()));
    kinds.sort_unstable();
    kinds.join(" ")
}

pub(super) async fn write(site: &Site, sender: u64, text: &str) -> String {
    site.deliver("api", &Text { sender, ..Text::new(text) }, false).await.ok();
    site.newest_conversation().await
}

async fn say(site: &Site, number: u32, second: u32, speaker: Speaker, text: &str) {
    let at = MONDAY + second * SECOND;
    let mut said = Utterance::new(speaker, at..at + 2 * SECOND);
    said.set_text(text, &Packs::current(&site.desk).await.unwrap(), "en");
    utterance::add(&site.desk, &call_id(number).into(), said).await.unwrap();
}

pub(super) struct Planted {
    pub(super) contact: String,
    pub(super) conversation: String,
    pub(super) case: String,
}

/// Gives one customer a conversation, a call, a case and a note that all have a word.
pub(super) async fn plant(
    site: &Site,
    number: u32,
    phone: &str,
    agent: &str,
    word: &str,
) -> Planted {
    let conversation = write(site, number.into(), &format!("My {word} is broken")).await;
    let contact = site.conversation(&conversation).await["contact_id"].as_str().unwrap().to_owned();
    let profile = json!({ "profile": { "name": "Anna Becker", "phones": [phone] } });
    site.api.send(&format!("PUT /v1/contacts/{contact}"), profile).await.ok();
    site.receive(&call(number, phone, MONDAY, &json!({ "agent": agent }))).await;
    say(site, number, 20, Speaker::Customer, &format!("About my {word}")).await;
    site.note(&contact, &format!("Owns a {word}")).await;
    let case = json!({ "contact_id": contact, "type": "question", "subject": format!("Repair the {word}") });
    Planted { case: site.api.send("POST /v1/cases", case).await.id(), contact, conversation }
}

async fn every_kind_of_record_is_found_in_every_language(site: Site) {
    prepare(&site).await;
    let Planted { contact, conversation, case } = plant(&site, 1, PHONE, "anna", "mandolin").await;
    let texts = [
        "Where is order EX-10400?",
        "我要申请退款",
        "注文をキャンセルしたい",
        "ขอคืนเงินได้ไหม",
        "मुझे क्षमा करें",
    ];
    for text in texts {
        write(&site, 1, text).await;
    }
    let upload = format!("POST /v1/conversations/{conversation}/attachments?name=invoice_77.png");
    let file =
        site.api.with("content-type", "image/png").send_bytes(&upload, "x".into()).await.id();
    site.reply(&conversation, json!({ "text": "<b>Refunded</b>", "attachments": [file] }))
        .await
        .ok();
    site.reply(&conversation, json!({ "text": "Ask the warehouse", "is_note": true })).await.ok();
    let note = json!({ "text": "Wants a technician", "call_id": call_id(1) });
    site.api.send(&format!("POST /v1/contacts/{contact}/notes"), note).await.ok();
    let change = json!({ "note": "Supplier informed", "fields": { "serial": "SN/4471" } });
    site.api.send(&format!("PATCH /v1/cases/{case}"), change).await.ok();
    site.channel("email", "", "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'").await;
    let reader = site.contact(json!({ "emails": ["jo@example.com"] })).await;
    let mail = json!({ "contact_id": reader, "channel": "email", "subject": "Your renewal" });
    let mail = site.api.send("POST /v1/conversations", mail).await.id();
    site.reply(&mail, json!({ "text": "To be sent on Monday", "is_note": true })).await.ok();
    index(&site).await;

    for (query, expected) in [
        ("ex-10400", "conversation message: Where is order [EX-10400]?"),
        ("退款", "conversation message: 我要申请[退款]"),
        ("キャンセル", "conversation message: 注文を[キャンセル]したい"),
        ("คืนเงิน", "conversation message: ขอ[คืนเงิน]ได้ไหม"),
        ("क्षमा", "conversation message: मुझे [क्षमा] करें"),
        ("refund", "conversation message: <b>[Refunded]</b>"),
        ("invoice", "conversation file: [invoice]_77.png"),
        ("renew", "conversation subject: Your [renewal]"),
        ("warehouse", "conversation note: Ask the [warehouse]"),
        ("broken 10400 mandolin", "conversation message: My [mandolin] is [broken]"),
        ("\"about my mandolin\"", "call transcript: [About my mandolin]"),
        ("technician", "call note: Wants a [technician]"),
        ("repair", "case subject: [Repair] the mandolin"),
        ("supplier", "case note: [Supplier] informed"),
        ("sn 4471", "case field: [SN]/[4471]"),
        ("Anna Bec", "contact name: [Anna] [Becker]"),
        ("5901", "contact phone: +[493023125901]"),
        ("owns", "contact note: [Owns] a mandolin"),
    ] {
        assert_eq!(find(&site.api, "", query).await, [expected], "{query}");
    }
    for query in ["", "%", "' OR 1=1 --", "mandolin trombone", "\"mandolin my\"", "EX-1040", "款退"]
    {
        assert_eq!(find(&site.api, "", query).await, NOTHING, "{query}");
    }
    let found = site.api.get("/v1/search?query=warehouse").await;
    assert_eq!(found["items"][0]["conversation"]["id"], conversation);
    assert_eq!(
        (&found["items"][0]["name"], &found["is_complete"]),
        (&json!("Anna Becker"), &json!(true))
    );
    site.api.ask(&format!("GET /v1/search?query={}", "a".repeat(201))).await.refused(400, "query");
    site.api.ask("GET /v1/search?query=a&kind=ticket").await.refused(400, "kind");
    site.api.ask("GET /v1/search?query=a&cursor=x").await.refused(400, "cursor");
    let audited = site.rows("audit").await.into_iter().filter(|row| row["action"] == "search");
    assert_eq!(audited.count(), 26);
    // Shorter words would turn up in ciphertext now and then.
    let stored = site.everything().await.to_lowercase();
    assert!(["mandolin", "trombone", "退款"].iter().all(|word| !stored.contains(word)));
}

async fn filters_and_numbers_select_records(site: Site) {
    prepare(&site).await;
    let (anna, client) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let Planted { conversation, case, .. } = plant(&site, 1, PHONE, &anna, "zither").await;
    let assign = format!("POST /v1/conversations/{conversation}/assignment");
    site.api.send(&assign, json!({ "agent": anna })).await.ok();
    site.api.send(&format!("PATCH /v1/cases/{case}"), json!({ "assignee": anna })).await.ok();
    let number = site.conversation(&conversation).await["number"].take();
    // A number needs no index.
    assert_eq!(find(&client, "", &format!("#{number}")).await, ["conversation number: "]);
    assert_eq!(search(&client, "", "1001").await["items"][0]["case"]["id"], case);
    index(&site).await;
    for (filter, expected) in [
        (String::new(), "call case contact conversation"),
        ("kind=case".into(), "case"),
        (format!("agent={anna}"), "call case conversation"),
        ("agent=other".into(), ""),
        ("channel=api".into(), "conversation"),
        ("channel=other".into(), ""),
        ("queue=support".into(), "call conversation"),
        ("queue=sales".into(), ""),
        ("priority=normal".into(), "conversation"),
        (format!("from={MONDAY}&to={}", MONDAY + DAY), "call"),
        (format!("from={}", MONDAY + DAY), "case contact conversation"),
    ] {
        assert_eq!(kinds(&client, &filter, "zither").await, expected, "{filter}");
    }
}

async fn the_list_of_contacts_finds_beginnings_of_names_and_ends_of_numbers(site: Site) {
    prepare(&site).await;
    site.put("settings/workspace", "country = 'DE'", None).await.ok();
    let file =
        "name,phone,email\nAnna Becker,+493023125901,jo.anna@example.com\nBen Beck,+12025550123,\n";
    site.api.send_bytes("POST /v1/contact-imports", file.into()).await.ok();
    site.note(site.search(PHONE).await[0]["id"].as_str().unwrap(), "Knows Carl").await;
    let minor = json!({ "profile": { "name": "Kim Becker" }, "is_minor": true });
    site.api.send("POST /v1/contacts", minor).await.ok();
    index(&site).await;
    for (query, expected) in [
        ("Beck", &["Ben Beck", "Anna Becker"][..]),
        ("Anna Bec", &["Anna Becker"]),
        ("5901", &["Anna Becker"]),
        ("2312 5901", &["Anna Becker"]),
        ("555-0123", &["Ben Beck"]),
        ("jo.anna@exa", &["Anna Becker"]),
        ("anna@example.com", &[]),
        ("Carl", &[]),
    ] {
        let found = site.search(query).await;
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| &it["profile"]["name"])),
            expected,
            "{query}"
        );
    }
    let merge =
        format!("POST /v1/contacts/{}/merge", site.search("Ben").await[0]["id"].as_str().unwrap());
    let anna = site.search("Anna").await[0]["id"].take();
    site.api.send(&merge, json!({ "into": anna })).await.ok();
    assert_eq!(search(&site.api, "", "Ben").await["items"][0]["id"], anna);
    assert_eq!(
        kinds(&site.api, "", "Beck").await,
        "contact contact",
        "the person once, and the minor"
    );

    site.put("settings/workspace", "country = 'GB'", None).await.ok();
    site.contact(json!({ "phones": ["+12079460123"] })).await;
    index(&site).await;
    assert_eq!(site.search("946 0123").await.len(), 1);
    assert!(site.search("020 7946 0123").await.is_empty(), "a whole number matches exactly");
}

async fn minors_and_outsourced_agents_keep_their_protections(site: Site) {
    prepare(&site).await;
    let rights = json!({ "roles": ["agent"], "is_outsourced": true });
    let (id, outsourced) = site.user("olga", rights).await;
    let own = plant(&site, 1, PHONE, &id, "zither").await;
    let other = plant(&site, 2, OTHER_PHONE, "anna", "violin").await;
    let assign = format!("POST /v1/conversations/{}/assignment", own.conversation);
    site.api.send(&assign, json!({ "agent": id })).await.ok();
    let notes = format!("POST /v1/contacts/{}/notes", own.contact);
    site.api.send(&notes, json!({ "text": "Lives in Potsdam", "call_id": call_id(1) })).await.ok();
    outsourced
        .send(&notes, json!({ "text": "Promised a visit", "call_id": call_id(1) }))
        .await
        .ok();
    index(&site).await;
    assert_eq!(kinds(&outsourced, "", "zither").await, "call conversation");
    assert_eq!(kinds(&outsourced, "", "promised").await, "call");
    let number = format!("#{}", site.conversation(&other.conversation).await["number"]);
    for query in ["violin", "Potsdam", "promised Potsdam", "Becker", "5901", "#1001", &number] {
        assert_eq!(find(&outsourced, "", query).await, NOTHING, "{query}");
    }
    let shown = search(&outsourced, "", "zither").await.to_string();
    assert!(!shown.contains("Becker") && !shown.contains(&PHONE[1..]), "{shown}");

    let keyless = site.sibling(&|text| text.replace("minors_key = 'minors'", "")).await;
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    assert_eq!(kinds(&agent, "", "violin").await, "call case contact conversation");
    let minor = json!({ "profile": { "name": "Kim" }, "is_minor": true });
    site.api.send(&format!("PUT /v1/contacts/{}", other.contact), minor).await.ok();
    for query in ["violin", "#1002", &number] {
        assert_eq!(find(&agent, "", query).await, NOTHING, "{query}");
        assert_eq!(find(&keyless.api, "", query).await, NOTHING, "{query}");
    }
    // An instance without the key indexes the adults, and leaves the minor to the other.
    write(&site, 2, "A secret").await;
    write(&site, 1, "No secret").await;
    index(&keyless).await;
    assert_eq!(find(&site.api, "", "secret").await, ["conversation message: No [secret]"]);
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "secret").await, "conversation conversation");
    assert_eq!(kinds(&agent, "", "secret").await, "conversation");
    assert_eq!(kinds(&site.api, "", "violin").await, "call case contact conversation");

    assert_eq!(kinds(&keyless.api, "", "violin").await, "");
    let adult = json!({ "profile": { "name": "Kim" }, "is_minor": false });
    site.api.send(&format!("PUT /v1/contacts/{}", other.contact), adult).await.ok();
    index(&site).await;
    assert_eq!(kinds(&keyless.api, "", "violin").await, "call case contact conversation");
}

async fn an_erased_word_is_gone_on_every_instance_and_after_a_restore(site: Site) {
    erase_a_word_and_restore(site, "new.sqlite").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_erased_word_is_gone_after_a_restore_to_postgresql() {
    erase_a_word_and_restore(Site::start(false).await, &new_postgres().await).await;
}

async fn erase_a_word_and_restore(site: Site, database: &str) {
    prepare(&site).await;
    let second = site.sibling(&|text| text).await;
    let erased = plant(&site, 1, PHONE, "anna", "zither").await;
    plant(&site, 2, OTHER_PHONE, "anna", "violin").await;
    index(&site).await;
    for instance in [&site, &second] {
        assert_eq!(kinds(&instance.api, "", "zither").await, "call case contact conversation");
        assert_eq!(count_in_memory(&instance.desk), 8);
    }
    let mut file = Vec::new();
    backup::write(&site.desk, &mut file, &mut |_| ()).await.unwrap();
    write(&site, 1, "The zither again").await;
    site.api.ask(&format!("POST /v1/contacts/{}/erasure", erased.contact)).await.ok();
    assert_eq!(site.rows("search_index").await.len(), 4);
    assert_eq!(find(&second.api, "", "zither").await, NOTHING);
    index(&site).await;
    assert_eq!(site.rows("search_queue").await, []);

    let empty = Site::open(site.dir.clone(), database, &|text| text).await.unwrap();
    backup::restore(&empty.desk, &mut &file[..], false, &mut |_| ()).await.unwrap();
    for instance in [&site, &second, &empty.sibling(&|text| text).await] {
        forget_deleted(&instance.desk).await.unwrap();
        assert_eq!(find(&instance.api, "", "zither").await, NOTHING);
        assert_eq!(kinds(&instance.api, "", "violin").await, "call case contact conversation");
        assert_eq!(count_in_memory(&instance.desk), 4);
        assert!(!json!(instance.rows("search_index").await).to_string().contains(&erased.contact));
    }
}

async fn filter_length(site: &Site, id: &str) -> usize {
    let rows = site.rows("search_index").await;
    rows.iter().find(|row| row["id"] == id).unwrap()["bloom"].as_str().unwrap().len()
}

async fn expired_and_masked_words_leave_the_index(site: Site) {
    prepare(&site).await;
    let Planted { contact, conversation, case } = plant(&site, 1, PHONE, "anna", "zither").await;
    say(&site, 1, 44, Speaker::Customer, "4111 1111").await;
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "4111").await, "call");
    let unmasked = filter_length(&site, &call_id(1)).await;
    say(&site, 1, 47, Speaker::Customer, "1111 1111").await;
    assert_eq!(find(&site.api, "", "4111").await, NOTHING);
    index(&site).await;
    let with_transcript = filter_length(&site, &call_id(1)).await;
    assert!(with_transcript < unmasked);
    let with_note = filter_length(&site, &contact).await;

    site.api.send(&format!("POST /v1/conversations/{conversation}/closure"), json!({})).await.ok();
    site.api.send(&format!("PATCH /v1/cases/{case}"), json!({ "status": "resolved" })).await.ok();
    let transcript = "INSERT INTO transcript (id, state, created_at) SELECT id, 'complete', started_at FROM call";
    site.sql(transcript).await;
    index(&site).await;
    let days = "[retention.adult]\nnotes_days = 9\nconversations_days = 9\ncases_days = 9\ntranscripts_days = 9";
    site.put("settings/workspace", days, None).await.ok();
    privacy::apply_retention(&site.desk, now() + 10 * DAY).await.unwrap();
    assert_eq!(find(&site.api, "", "zither").await, NOTHING);
    index(&site).await;
    assert_eq!(site.rows("search_index").await.len(), 2);
    assert!(filter_length(&site, &contact).await < with_note);
    assert!(filter_length(&site, &call_id(1)).await < with_transcript);
    assert_eq!(kinds(&site.api, "", "Becker").await, "contact");
}

async fn finding(site: &Site) -> (health::Level, String) {
    let mut findings = health::findings(&site.desk).await.into_iter();
    findings.find(|it| it.subject == "search").map(|it| (it.level, it.message)).unwrap()
}

/// 0.3.0 has written the same rows, but none into the queue.
async fn old_data_and_the_writes_of_an_older_desk_are_indexed(site: Site) {
    prepare(&site).await;
    let old = plant(&site, 1, PHONE, "anna", "zither").await;
    site.sql("INSERT INTO transcript (id, state, created_at) SELECT id, 'open', 0 FROM call").await;
    site.sql("DELETE FROM search_queue").await;
    site.sql("DELETE FROM meta WHERE id = 'search_swept'").await;
    let is_complete = async || search(&site.api, "", "zither").await["is_complete"] == true;
    assert!(!is_complete().await);
    sweep(&site.desk).await.unwrap();
    assert!(!is_complete().await);
    let lag = "the index lags, so results are incomplete (records that wait: 4)";
    assert_eq!(finding(&site).await, (health::Level::Warning, lag.to_owned()));
    index(&site).await;
    assert!(is_complete().await);
    assert_eq!(finding(&site).await.0, health::Level::Ok);
    assert_eq!(kinds(&site.api, "", "zither").await, "call case contact conversation");
    sweep(&site.desk).await.unwrap();
    assert_eq!(site.rows("search_queue").await, [], "nothing is indexed twice");

    let profile = json!({ "profile": { "name": "Anna Violin" } });
    site.api.send(&format!("PUT /v1/contacts/{}", old.contact), profile).await.ok();
    site.api
        .send(&format!("PATCH /v1/cases/{}", old.case), json!({ "note": "A violin" }))
        .await
        .ok();
    say(&site, 1, 30, Speaker::Agent, "And the violin?").await;
    site.sql("UPDATE transcript SET state = 'complete', completed_at = 7").await;
    site.sql("DELETE FROM message").await;
    site.sql("DELETE FROM conversation").await;
    write(&site, 2, "My violin").await;
    site.sql("DELETE FROM search_queue").await;
    sweep(&site.desk).await.unwrap();
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "violin").await, "call case contact conversation");
    assert!(site.rows("search_index").await.iter().all(|row| row["id"] != old.conversation));
    site.sql(&format!("DELETE FROM contact WHERE id = '{}'", old.contact)).await;
    assert_eq!(site.rows("search_index").await.len(), 2, "its erasure takes the filters along");

    write(&site, 2, "Nobody indexes this").await;
    assert!(is_complete().await);
    advance_clock(2 * MINUTE);
    assert!(!is_complete().await);
    assert_eq!(finding(&site).await.0, health::Level::Warning);
}

async fn words_that_an_older_release_has_folded_are_indexed_again(site: Site) {
    prepare(&site).await;
    let id = site.contact(json!({ "name": "Lê Văn Đức", "company": "مؤسسة الهدى" })).await;
    index(&site).await;
    site.sql("UPDATE search_index SET bloom = '', stamp = 1, sequence = sequence + 1").await;
    site.sql("DELETE FROM term").await;
    site.sql(&format!("INSERT INTO term (id) VALUES ('{:022}{id}')", 0)).await;
    advance_clock(SECOND);
    let by_company = async || {
        let found = site.api.send("POST /v1/contact-searches", json!({ "company": "الهدي" })).await;
        found.ok()["items"].as_array().unwrap().clone()
    };
    assert_eq!((kinds(&site.api, "", "duc").await.as_str(), by_company().await.len()), ("", 0));
    sweep(&site.desk).await.unwrap();
    index(&site).await;
    desk_records::contacts::upgrade::refold(&site.desk).await.unwrap();
    assert_eq!(
        (kinds(&site.api, "", "duc").await.as_str(), by_company().await.len()),
        ("contact", 1)
    );
    assert_eq!(site.rows("term").await.len(), 6, "five words and the whole name");
}

async fn a_new_message_is_indexed_without_reading_its_conversation(site: Site) {
    prepare(&site).await;
    let codes = |first: u32| {
        String::from_iter((first..first + 200).map(|code| format!("{code} and then ")))
    };
    write(&site, 1, &codes(1_000)).await;
    index(&site).await;
    // Only an indexer that reads all messages can find this one.
    write(&site, 1, "zither").await;
    site.sql("DELETE FROM search_queue").await;
    write(&site, 1, "violin").await;
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "violin 1100").await, "conversation");
    assert_eq!(find(&site.api, "", "zither").await, NOTHING);
    // A filter that has become too full is built anew.
    write(&site, 1, &codes(2_000)).await;
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "zither violin 1100 2100").await, "conversation");
}

async fn results_come_in_pages_and_a_damaged_row_hides_no_other(site: Site) {
    prepare(&site).await;
    let names = (0..600).map(|n| {
        format!("{} {n},c{n}@example.com\n", if n % 24 == 0 { "Becker" } else { "Beckmann" })
    });
    let file = format!("name,email\n{}", String::from_iter(names));
    site.api.send_bytes("POST /v1/contact-imports", file.into()).await.ok();
    let damaged = site.search("Beckmann 1").await[0]["id"].as_str().unwrap().to_owned();
    site.sql(&format!("UPDATE contact SET data_key = 'x' WHERE id = '{damaged}'")).await;
    index(&site).await;
    assert_eq!(site.rows("search_queue").await, []);
    // For the filters, `Beckx` has only its first four letters, so all contacts are candidates.
    for (query, expected) in [("Becker", &[20, 5][..]), ("Beckx", &[0, 0])] {
        let mut lengths = Vec::new();
        let mut ids = std::collections::BTreeSet::new();
        let mut filter = Some(String::new());
        while let Some(current) = filter {
            let page = search(&site.api, &current, query).await;
            let hits = page["items"].as_array().unwrap();
            assert!(hits.iter().all(|hit| ids.insert(hit["id"].to_string())));
            lengths.push(hits.len());
            filter = page["next"].as_str().map(|next| format!("cursor={next}"));
        }
        assert_eq!(lengths, expected, "{query}");
    }
}

async fn texts_beyond_the_first_page_are_read(site: Site) {
    prepare(&site).await;
    let long = write(&site, 1, "My zither").await;
    write(&site, 2, "Another zither").await;
    site.sql(&format!(
        "INSERT INTO message (id, conversation_id, kind, author, status, content, position, created_at) \
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1100) \
         SELECT 'damaged' || i, '{long}', 'inbound', '', 'delivered', 'x', -1, 0 FROM n"
    ))
    .await;
    index(&site).await;
    assert_eq!(kinds(&site.api, "", "zither").await, "conversation conversation");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn on_postgres_the_indexer_waits_for_no_row_that_an_erasure_holds() {
    let site = Site::start(true).await;
    prepare(&site).await;
    let gone = write(&site, 1, "My zither").await;
    index(&site).await;
    write(&site, 1, "Still broken").await;
    site.sql("DELETE FROM conversation").await;
    let mut erasure = site.desk.store.write().await.unwrap();
    erasure
        .run("SELECT id FROM search_index WHERE id = $1 FOR UPDATE", args![&gone])
        .await
        .unwrap();
    tokio::time::timeout(30 * SECOND, index(&site)).await.expect("it waits for the row");
    assert!(!site.rows("search_queue").await.is_empty());
    erasure.commit().await.unwrap();
    index(&site).await;
    assert!(site.rows("search_index").await.iter().all(|row| row["id"] != gone));
}
