//! Consent and refusals in files and in contacts' fields.

use desk_operations::campaigns::outcomes::Outcome;
use desk_platform::{DAY, now, rfc3339};
use serde_json::json;

use super::campaigns::at;
use super::contacts::import;
use super::site::{OTHER_PHONE, PHONE, Site};

on_both!(
    a_refusal_in_any_column_or_language_stops_every_campaign,
    an_import_names_the_leads_that_a_list_blocks,
    only_a_later_consent_ends_a_refusal,
    an_older_consent_ends_no_refusal,
    a_date_with_other_text_is_no_consent,
    a_refusal_in_a_contact_stops_its_leads,
    consent_is_read_in_common_forms_and_keeps_its_date,
);

const ALWAYS: &str = "hours = '0-24'";

async fn a_refusal_in_any_column_or_language_stops_every_campaign(site: Site) {
    let cells = [
        ("consent", "no", true),
        ("Do Not Call", "TRUE", true),
        ("DoNotCall", "1", true),
        ("Nicht anrufen", "x", true),
        ("Consentement téléphonique", "non", true),
        ("Opt-in", "withdrawn 2020-01-31", true),
        ("Einwilligung widerrufen", "31.01.2020", true),
        ("请勿来电", "是", true),
        ("status", "DNC", true),
        ("tags", "gold;no llamar", true),
        ("consent", "02.11.2026 nein", true),
        ("consent", "2026-11-02 no", true),
        ("DNCFlag", "TRUE", true),
        ("IsDNC", "TRUE", true),
        ("dncStatus", "TRUE", true),
        ("Opt-out recorded", "yes", true),
        ("Consent recorded", "no", true),
        ("DNC Record", "Y", true),
        ("name", "DO NOT CALL", true),
        ("name", "Jo Roe (do not call)", true),
        ("mobile", "DO NOT CALL", true),
        ("Robinson", "x", true),
        ("Bemerkung", "bitte nicht mehr anrufen!", true),
        ("Notes", "Asked us on 12/1 not to call again", true),
        ("Werbung erlaubt?", "nein", true),
        ("Marketing allowed", "no", true),
        ("Appels autorisés", "non", true),
        ("Werbung unerwünscht", "ja", true),
        ("Werbung unerwünscht", "nein", false),
        ("Werbung erlaubt?", "ja", false),
        ("Email marketing allowed", "no", false),
        ("City", "Robinson", false),
        ("Owner", "\"Robinson, Kim\"", false),
        ("Recording consent", "no", false),
        ("DoNotCall", "false", false),
        ("Email Opt Out", "TRUE", false),
        ("SMS consent", "no", false),
        ("note", "do not call before nine", false),
        ("note", "Do not call again until March", false),
        ("note", "No llamar más tarde de las 20h", false),
        ("Notes", "Customer did not call again", false),
    ];
    let number = |index: usize| format!("+120255501{index:02}");
    site.campaign(
        "earlier",
        ALWAYS,
        &String::from_iter((0..cells.len()).map(|it| number(it) + "\n")),
    )
    .await;
    let mut allowed = Vec::new();
    for (index, (heading, cell, refuses)) in cells.into_iter().enumerate() {
        let file = format!("phone,{heading}\n{},{cell}", number(index));
        let result = site.campaign("a", ALWAYS, &file).await;
        assert_eq!(result["notes"].to_string().contains("refuses calls"), refuses, "{result}");
        let is_doubtful = heading == "note";
        assert_eq!(result["notes"].to_string().contains("check the row"), is_doubtful, "{result}");
        allowed.extend((!refuses).then(|| number(index)));
    }
    for campaign in ["earlier", "a"] {
        assert_eq!(site.ring(campaign, now(), Outcome::Answered).await, allowed);
        assert_eq!(site.leads(campaign).await, ["13 done answered", "28 done no_consent"]);
    }
}

async fn an_import_names_the_leads_that_a_list_blocks(site: Site) {
    let list = "PUT /v1/do-not-call-lists/own?country=DE";
    site.api.send_bytes(list, "(202) 555-0118".into()).await.ok();
    let result = site.campaign("a", ALWAYS, "phone\n+12025550117\n+12025550118").await;
    let notes = result["notes"].to_string();
    assert!(notes.contains("line 3: its number is on the do-not-call list own"), "{notes}");
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, ["+12025550117"]);
}

async fn only_a_later_consent_ends_a_refusal(site: Site) {
    let file = |consent: &str| format!("phone,consent\n{PHONE},{consent}\n{OTHER_PHONE},{consent}");
    // Both rows are skipped, and the first has two readings.
    let skipped = format!("phone,vip,Stop\n33612345678,,yes\n{OTHER_PHONE},perhaps,yes");
    site.campaign("a", ALWAYS, &format!("phone,consent\n{PHONE},no")).await;
    let line = "POST /v1/campaigns/a/leads?country=DE&columns=Stop=do_not_call";
    assert_eq!(site.api.send_bytes(line, skipped.into()).await.ok()["skipped"], 2);
    let contact = site.search(PHONE).await[0]["id"].as_str().unwrap().to_owned();
    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();

    for consent in ["yes", "2020-01-31"] {
        site.campaign("b", ALWAYS, &(file(consent) + "\n+33612345678,yes")).await;
        assert!(site.dial("b", now()).await.unwrap().is_empty());
    }
    site.campaign("a", ALWAYS, &format!("phone,consent\n{PHONE},yes")).await;
    assert_eq!(site.ring("b", now(), Outcome::Answered).await, [PHONE]);
    site.sql(&format!("UPDATE refusal SET refused_at = {}", now() - 2 * DAY)).await;
    site.campaign("b", ALWAYS, &file(&rfc3339(now()))).await;
    assert_eq!(site.ring("b", now(), Outcome::Answered).await, [OTHER_PHONE]);
}

async fn an_older_consent_ends_no_refusal(site: Site) {
    for consent in ["no", "2024-01-05", "01/05/2024"] {
        site.campaign("a", ALWAYS, &format!("phone,consent\n{PHONE},{consent}")).await;
        assert!(site.dial("a", now()).await.unwrap().is_empty(), "{consent}");
    }
    site.campaign("a", ALWAYS, &format!("phone,consent\n{PHONE},{}", rfc3339(now()))).await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, [PHONE]);
}

async fn a_date_with_other_text_is_no_consent(site: Site) {
    for cell in ["2025-11-02 pending", "2025-11-02 0", "2025-11-02 ✗"] {
        let result = site.campaign("a", ALWAYS, &format!("phone,consent\n{PHONE},{cell}")).await;
        assert_eq!(result["skipped"], 1, "{cell}");
    }
}

async fn a_refusal_in_a_contact_stops_its_leads(site: Site) {
    site.contact(json!({ "phones": [PHONE], "fields": { "Do Not Call": "TRUE" } })).await;
    import(&site, "", format!("FirstName,MobilePhone,DoNotCall\nJo,{OTHER_PHONE},true")).await.ok();
    site.campaign("a", ALWAYS, &format!("{PHONE}\n{OTHER_PHONE}")).await;
    assert!(site.dial("a", now()).await.unwrap().is_empty());
}

async fn consent_is_read_in_common_forms_and_keeps_its_date(site: Site) {
    let forms = [
        "2025-11-23 10:15",
        "23.11.2025",
        "11/23/2025",
        "23/11/25",
        "2025/11/23",
        "20251123",
        "\"Nov 23, 2025\"",
        "23. November 2025",
        "2025年11月23日",
        "02/11/2025",
        "oui",
    ];
    let rows =
        forms.iter().enumerate().map(|(index, form)| format!("+120255501{index:02},{form}\n"));
    let file = format!("phone,consent\n{}", String::from_iter(rows));
    let result = site.campaign("a", "hours = '0-24'\nneeds_consent = true", &file).await;
    assert!(result["notes"].to_string().contains("line 11: consent counts as yes without a date"));
    assert_eq!(site.dial("a", now()).await.unwrap().len(), forms.len(), "{result}");
    let day = at("2025-11-23T00:00Z").as_millis();
    assert_eq!(site.rows("lead").await.iter().filter(|row| row["consent_at"] == day).count(), 9);
}
