use serde_json::{Value, json};

use super::providers::{SECRET, member_token};
use super::site::{MONDAY, OTHER_PHONE, PHONE, Reply, Site, call, call_id};

on_both!(
    a_contact_is_found_by_words_number_and_address,
    contacts_are_filtered_by_tag_and_company,
    bad_contacts_are_refused_by_field,
    a_typed_number_is_read_in_the_country_of_the_workspace,
    an_undone_merge_restores_both_contacts,
    lists_and_timelines_come_in_pages,
    imports_read_what_spreadsheets_save,
    a_bad_import_names_its_lines_and_changes_nothing,
    a_repeated_post_changes_nothing,
    card_numbers_are_masked_in_contacts_cases_and_names,
);

async fn a_contact_is_found_by_words_number_and_address(site: Site) {
    let name = "Zoë O'Neil'); DROP TABLE contact; --";
    let profile = json!({ "name": name, "company": "王小明", "phones": ["+49 (30) 2312-5901"], "emails": ["Z@Example.com"] });
    let id = site.contact(profile).await;
    for query in ["zoe", "ONEIL zoë", "小明", "0049 30 23125901", "z@example.com"] {
        assert_eq!(site.search(query).await[0]["profile"]["name"], name, "{query}");
    }
    for query in ["zoe miller", "%", ""] {
        assert!(site.search(query).await.is_empty(), "{query}");
    }
    assert_eq!(site.search(PHONE).await[0]["time_zones"][0], "Europe/Berlin");
    let change = json!({ "profile": { "name": "Miller" }, "version": 1 });
    let line = format!("PUT /v1/contacts/{id}");
    site.api.send(&line, change.clone()).await.ok();
    site.api.send(&line, change).await.refused(409, "VERSION_MISMATCH");
    assert!(site.search("zoe").await.is_empty() && site.search(PHONE).await.is_empty());
    assert_eq!(site.search("miller").await.len(), 1);
}

async fn contacts_are_filtered_by_tag_and_company(site: Site) {
    let ask = async |query: &str, filter: Value| {
        site.api.send(&format!("POST /v1/contact-searches{query}"), filter).await
    };
    let names = async |filter: Value| {
        let found = ask("", filter).await.ok();
        let items = found["items"].as_array().unwrap().iter();
        Value::from_iter(items.map(|it| it["profile"]["name"].clone()))
    };
    let anna =
        json!({ "name": "Anna", "company": "Müller GmbH", "tags": ["Gold"], "phones": [PHONE] });
    let anna = site.contact(anna).await;
    site.contact(json!({ "name": "Gold Müller", "company": "Gold", "tags": ["gold plus"] })).await;
    let ben = site.contact(json!({ "name": "Ben", "company": "Müller AG" })).await;
    let minor = json!({ "profile": { "name": "Child", "tags": ["gold"] }, "is_minor": true });
    site.api.send("POST /v1/contacts", minor).await.ok();
    assert_eq!(names(json!({ "tag": "GOLD" })).await, json!(["Anna"]));
    assert_eq!(names(json!({ "company": "muller" })).await, json!(["Ben", "Anna"]));
    assert_eq!(names(json!({ "company": "muller", "tag": "gold" })).await, json!(["Anna"]));
    assert_eq!(names(json!({ "query": "ben", "tag": "gold" })).await, json!([]));
    assert_eq!(site.search(PHONE).await[0]["formatted_phones"], json!(["+49 30 23125901"]));
    ask("", json!({ "tag": "⭐" })).await.refused(400, "tag needs a letter");

    // A person has the tags of all merged contacts, and is on one page only.
    let rows: String = (100..160).map(|n| format!("Anna {n},+12025550{n},silver;gold\n")).collect();
    import(&site, "", format!("name,phone,tags\n{rows}")).await.ok();
    for into in [&anna, &ben] {
        let other = site.contact(json!({ "tags": ["gold"] })).await;
        let line = format!("POST /v1/contacts/{other}/merge");
        site.api.send(&line, json!({ "into": into })).await.ok();
    }
    assert_eq!(names(json!({ "company": "AG", "tag": "gold" })).await, json!(["Ben"]));
    assert_eq!(names(json!({ "query": "anna", "company": "GmbH" })).await, json!(["Anna"]));
    let first = ask("", json!({ "tag": "gold" })).await.ok();
    let cursor = format!("?cursor={}", first["next"].as_str().unwrap());
    let second = ask(&cursor, json!({ "tag": "gold" })).await.ok();
    let counts = [&first, &second].map(|page| page["items"].as_array().unwrap().len());
    assert_eq!((counts, &second["next"]), ([50, 12], &Value::Null));
}

async fn bad_contacts_are_refused_by_field(site: Site) {
    site.contact(json!({ "phones": [PHONE] })).await;
    for (profile, status, part) in [
        (json!({ "phones": ["030 23125902"] }), 400, "phones has no country code"),
        (json!({ "phones": [PHONE] }), 409, "NUMBER_TAKEN"),
        (json!({ "emails": ["nobody"] }), 400, "emails must be like"),
        (json!({ "name": "a\0b" }), 400, "name must be one line"),
        (json!({ "time_zone": "Berlin" }), 400, "time_zone"),
        (json!({ "language": "German" }), 400, "language"),
        (json!({ "nmae": "x" }), 400, "nmae"),
    ] {
        site.api
            .send("POST /v1/contacts", json!({ "profile": profile }))
            .await
            .refused(status, part);
    }
    assert_eq!(site.api.ask("GET /v1/contacts/a%00b").await.status / 100, 4);
    assert_eq!(site.rows("contact").await.len(), 1);
}

async fn a_typed_number_is_read_in_the_country_of_the_workspace(site: Site) {
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let read = async |text| agent.send("POST /v1/numbers/reading", json!({ "text": text })).await;
    read("030 23125901").await.refused(400, "no country code");
    site.put("settings/workspace", "country = 'DE'", None).await.ok();
    for (text, extension) in [
        ("030 23125901", None),
        ("+49 (0)30 23125901", None),
        ("493023125901", None),
        ("+49 30 23125901 ext. 12", Some("12")),
    ] {
        assert_eq!(read(text).await.ok(), json!({ "number": PHONE, "extension": extension }));
    }
    read("33612345678").await.refused(400, "may be +4933612345678 or +33612345678");
    read("112").await.refused(400, "text");

    let id = site.contact(json!({ "phones": ["+33612345678", "4915112345678"] })).await;
    for query in ["33612345678", "0151 12345678 x3"] {
        assert_eq!(site.search(query).await[0]["id"], id, "{query}");
    }
    let contact = json!({ "profile": { "phones": ["030 23125901 ext. 12"] } });
    site.api.send("POST /v1/contacts", contact).await.refused(400, "extension");
}

async fn an_undone_merge_restores_both_contacts(site: Site) {
    let home = site.contact(json!({ "name": "Sample Caller", "phones": [PHONE] })).await;
    let work = site
        .contact(json!({ "name": "caller, sample", "phones": [OTHER_PHONE], "is_vip": true }))
        .await;
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    assert_eq!(site.api.items(&format!("/v1/contacts/{home}/suggestions")).await[0]["id"], work);
    let merge = async |id: &str, into: &str| {
        site.api.send(&format!("POST /v1/contacts/{id}/merge"), json!({ "into": into })).await
    };
    merge(&work, &home).await.ok();
    merge(&home, &work).await.refused(400, "same person");

    site.receive(&call(2, OTHER_PHONE, MONDAY, &json!({}))).await;
    let note = json!({ "text": "About the second call", "call_id": call_id(2), "draft_id": "1" });
    let add =
        async || site.api.send(&format!("POST /v1/contacts/{home}/notes"), note.clone()).await.id();
    assert_eq!(add().await, add().await);
    assert_eq!(site.timeline(&home).await.len(), 3);
    let found = site.hook("/mesh/lookup", &[("From", PHONE)]).await.ok();
    assert_eq!(found["priority_s"], 120);

    site.api.ask(&format!("POST /v1/contacts/{work}/unmerge")).await.ok();
    assert_eq!(site.timeline(&home).await.len(), 1);
    assert_eq!(site.timeline(&work).await[0]["text"], "About the second call");
    assert_eq!(site.search(PHONE).await[0]["profile"]["is_vip"], false);
}

pub(super) async fn import(site: &Site, options: &str, file: impl Into<Vec<u8>>) -> Reply {
    site.api.send_bytes(&format!("POST /v1/contact-imports?{options}"), file.into()).await
}

async fn lists_and_timelines_come_in_pages(site: Site) {
    let rows: String = (100..160).map(|n| format!("+12025550{n}\n")).collect();
    import(&site, "", format!("phone\n{rows}")).await.ok();
    let id = site.contact(json!({})).await;
    for _ in 0..61 {
        site.note(&id, "x").await;
    }
    for path in ["/v1/contacts".to_owned(), format!("/v1/contacts/{id}/timeline")] {
        let first = site.api.get(&path).await;
        let second =
            site.api.get(&format!("{path}?cursor={}", first["next"].as_str().unwrap())).await;
        let items =
            [&first, &second].map(|page| page["items"].as_array().unwrap().clone()).concat();
        let ids =
            std::collections::BTreeSet::from_iter(items.iter().map(|item| item["id"].as_str()));
        assert_eq!((items.len(), ids.len(), &second["next"]), (61, 61, &Value::Null), "{path}");
    }
}

async fn imports_read_what_spreadsheets_save(site: Site) {
    let utf16 = "\u{feff}Name\tPhone\r\nMüller, Jo\t+493023125901\r\n".encode_utf16();
    let files: [Vec<u8>; 6] = [
        "\u{feff}Name,Phone\r\n\"Müller, Jo\",'+493023125901\r\n,\r\n".into(),
        b"sep=;\r\nName;Telefon\r\nM\xfcller, Jo;030 23125901\r\n".into(),
        utf16.flat_map(u16::to_le_bytes).collect(),
        "Phone 1 - Value,Name\r\"=\"\"+493023125901\"\"\",\"Müller, Jo\"\r".into(),
        "\n First Name | Last Name |Mobile\nMüller,|Jo|+49 (0)30 23125901".into(),
        "姓名,手机,Plan\n\"Müller,\nJo\",00493023125901,Gold\n".into(),
    ];
    for (index, file) in files.into_iter().enumerate() {
        let result = import(&site, "country=DE", file).await.ok();
        assert_eq!(result[if index == 0 { "created" } else { "updated" }], 1, "file {index}");
        assert_eq!(site.search(PHONE).await[0]["profile"]["name"], "Müller, Jo", "file {index}");
    }
    assert_eq!(site.search(PHONE).await[0]["profile"]["fields"], json!({ "Plan": "Gold" }));
    import(&site, "", format!("name,phone\n,{PHONE};{OTHER_PHONE}\n")).await.ok();
    import(&site, "", format!("phone,tags\n{PHONE},a;b\n{OTHER_PHONE},b;c\n")).await.ok();
    assert_eq!(site.search("a b c").await.len(), 1);
}

async fn a_bad_import_names_its_lines_and_changes_nothing(site: Site) {
    for (rows, part) in [
        ("A,4.93023E+11,", "line 3: phone has lost digits"),
        ("\nA,030 23125902,", "line 4: phone has no country code"),
        ("A,+493023125901,", "line 3: it is the same contact as line 2"),
        ("A,+493023125902,perhaps", "vip must be yes or no"),
        ("A,+493023125902,no,more", "column 4 has no heading"),
        ("\"A,+493023125902,\nB,+493023125903,", "quote that is not closed"),
    ] {
        import(&site, "", format!("name,phone,vip\nGood,{PHONE},\n{rows}\n"))
            .await
            .refused(400, part);
    }
    import(&site, "", format!("Good,{PHONE}")).await.refused(400, "must name the columns");
    import(&site, "", "").await.refused(400, "it is empty");
    assert_eq!(import(&site, "dry_run=true", format!("phone\n{PHONE}")).await.ok()["created"], 1);
    assert!(site.rows("contact").await.is_empty());
}

async fn a_repeated_post_changes_nothing(site: Site) {
    let api = site.api.with("idempotency-key", "1");
    let create =
        async |name| api.send("POST /v1/contacts", json!({ "profile": { "name": name } })).await;
    assert_eq!(create("A").await.id(), create("A").await.id());
    create("B").await.refused(422, "IDEMPOTENCY_KEY_REUSED");
    assert_eq!(site.rows("contact").await.len(), 1);
}

async fn card_numbers_are_masked_in_contacts_cases_and_names(site: Site) {
    const CARD: &str = "4111 1111 1111 1111";
    // All but the first have a card's prefix and checksum.
    const ORDER: &str =
        "4111 1111 1111 1112, 4915112345678, 302-1234567-1234565, PXL_20240115_123456786";
    let fields = json!({ "paid with": CARD, CARD: "card", "order": ORDER });
    let profile = json!({ "name": CARD, "company": CARD, "tags": [CARD], "fields": fields });
    let contact = site.contact(profile).await;
    let case =
        json!({ "contact_id": contact, "type": "question", "subject": CARD, "fields": fields });
    let case = site.api.send("POST /v1/cases", case).await.id();
    for path in [format!("/v1/contacts/{contact}"), format!("/v1/cases/{case}")] {
        let stored = site.api.get(&path).await.to_string();
        assert!(!stored.contains(CARD) && stored.contains(ORDER), "{stored}");
    }

    let result = import(&site, "", format!("phone,paid with\n{PHONE},{CARD}")).await.ok();
    assert!(result["notes"].to_string().contains("line 2: a card number in paid with"), "{result}");
    site.channel("chat", "", "").await;
    let member = member_token(SECRET, json!({ "sub": "7", "name": CARD }));
    let member = site.anybody.with("authorization", &format!("Bearer {member}"));
    member.send("POST /chat/chat/messages", json!({ "id": "1", "text": "Hello" })).await.ok();
    member.send("POST /chat/chat/files?id=2&name=4111111111111111.jpg", json!("a")).await.ok();
    let conversation = format!("/v1/conversations/{}", site.newest_conversation().await);
    for path in ["/v1/contacts", &conversation] {
        let stored = site.api.get(path).await.to_string();
        assert!(!stored.contains(CARD) && !stored.contains("4111111111111111"), "{stored}");
    }
}
