//! What the forms do with documents: values in and out of their texts, dry runs, secrets and history.

use desk_platform::forms::{Forms, read_values, write_values};
use serde_json::{Value, json};

use super::providers::{Text, accept, mock};
use super::site::{Site, preset};

on_both!(
    a_dry_run_names_the_field_and_stores_nothing,
    each_part_of_a_secret_can_be_replaced_alone,
    every_change_has_a_revision_that_can_be_restored,
    the_checklist_follows_calls_and_backups,
);

/// The test of the pages' labels reads this file.
#[test]
fn the_schemas_are_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/desk-forms.json");
    let document = format!("{}\n", json!(Forms::of(&crate::app())));
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(path, &document).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == document, "run this test with REWRITE=1");
}

fn write(text: &str, values: &Value) -> String {
    let written = write_values(text, values.as_object().unwrap()).unwrap();
    assert_eq!(Value::Object(read_values(&written).unwrap()), *values, "{written}");
    written
}

fn comments(text: &str) -> Vec<&str> {
    text.lines().filter(|line| line.starts_with('#')).collect()
}

fn pointers(value: &Value, pointer: &str) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(values) => values.iter().map(|(key, it)| (key.clone(), it)).collect(),
        Value::Array(items) => {
            items.iter().take(2).enumerate().map(|(at, it)| (at.to_string(), it)).collect()
        }
        _ => return vec![pointer.to_owned()],
    };
    children
        .into_iter()
        .flat_map(|(key, child)| pointers(child, &format!("{pointer}/{key}")))
        .collect()
}

#[test]
#[ignore = "long: changes every field of every preset"]
fn every_preset_is_saved_byte_for_byte_and_keeps_its_comments_after_any_change() {
    for preset in crate::app().all::<desk_platform::documents::Preset>() {
        let values = Value::Object(read_values(preset.text).unwrap());
        assert_eq!(write(preset.text, &values), preset.text);
        for pointer in pointers(&values, "") {
            let mut changed = values.clone();
            *changed.pointer_mut(&pointer).unwrap() = "Changed \"here\"\n".into();
            assert_eq!(
                comments(&write(preset.text, &changed)),
                comments(preset.text),
                "{} {pointer}",
                preset.name
            );
        }
    }
}

async fn a_dry_run_names_the_field_and_stores_nothing(site: Site) {
    let check = async |document: &str, text: &str| {
        site.api
            .send(
                &format!("PUT /v1/documents/{document}"),
                json!({ "text": text, "dry_run": true }),
            )
            .await
    };
    check("flow/a", preset("overdue")).await.ok();
    assert!(site.rows("document").await.is_empty() && site.rows("revision").await.is_empty());
    for (document, text, field) in [
        ("flow/a", "[steps.start]\nask = 'Hi'\nexpect = 'colour'", "steps.start.expect"),
        ("flow/a", "[steps.start]\nsay = 'Hi'", "keywords"),
        ("flow/a", "keywords = ['hi']\n[steps.start]\nsay = 'Hi'\nnext = 'gone'", "steps.start"),
        ("settings/workspace", "callback_days = 99", "callback_days"),
        (
            "settings/quality",
            "questions = [{ text = 'Kind?', weight = 300 }]",
            "questions[0].weight",
        ),
    ] {
        let problem: Value = serde_json::from_str(&check(document, text).await.text()).unwrap();
        assert!(problem["fields"][0].as_str().is_some_and(|it| it.starts_with(field)), "{problem}");
    }
}

async fn each_part_of_a_secret_can_be_replaced_alone(site: Site) {
    let (url, log) = mock(accept).await;
    site.channel("whatsapp", &url, "").await;
    let text = site.api.items("/v1/documents").await[0]["text"].take();
    let put = async |text: &Value, parts: Value| {
        site.api
            .send(
                "PUT /v1/documents/channel/whatsapp",
                json!({ "text": text, "secret_parts": parts }),
            )
            .await
    };
    put(&text, json!([null, "new-token"])).await.ok();
    site.deliver("whatsapp", &Text::new("Signed with the old secret"), false).await.ok();
    site.reply(&site.newest_conversation().await, json!({ "text": "Hi" })).await.ok();
    assert!(log.lock().unwrap().last().unwrap().contains("Bearer new-token"));
    put(&text, json!(["new-secret", null])).await.ok();
    site.deliver("whatsapp", &Text::new("Too late"), false).await.refused(401, "BAD_SIGNATURE");
    let moved = json!(text.as_str().unwrap().replace(&url, "https://other.example"));
    put(&moved, json!(["mine", null])).await.refused(400, "entered again");
    assert!(!site.api.get("/v1/revisions").await.to_string().contains("new-token"));
}

async fn every_change_has_a_revision_that_can_be_restored(site: Site) {
    let history = async || site.api.items("/v1/revisions?object=flow/a").await;
    let version = |number: u32| format!("# {number}\n{}", preset("overdue"));
    site.put("flow/a", &version(1), None).await.ok();
    site.put("flow/a", &version(1), None).await.ok();
    // 0.3.0 has stored documents without revisions.
    site.sql("UPDATE document SET text = REPLACE(text, '# 1', '# 2')").await;
    site.api.ask("DELETE /v1/documents/flow/a").await.ok();
    let all = history().await;
    let shown = all.iter().map(|it| json!([it["number"], it["author"] == "", it["text"]]));
    assert_eq!(
        Value::from_iter(shown),
        json!([[3, false, null], [2, true, version(2)], [1, false, version(1)]])
    );
    site.put("flow/a", all[2]["text"].as_str().unwrap(), None).await.ok();
    site.sql("UPDATE revision SET number = number + 98 WHERE number = 4").await;
    site.put("flow/a", &version(5), None).await.ok();
    assert_eq!(Vec::from_iter(history().await.iter().map(|it| &it["number"])), [103, 102]);

    site.put("campaign/b", "", None).await.ok();
    let (_, supervisor) = site.user("supervisor", json!({ "roles": ["supervisor"] })).await;
    assert_eq!(
        Vec::from_iter(supervisor.items("/v1/revisions").await.iter().map(|it| &it["object"])),
        ["campaign/b"]
    );
}

async fn the_checklist_follows_calls_and_backups(site: Site) {
    let state = async || {
        let setup = site.api.get("/v1/setup").await;
        json!([setup["has_call"], setup["has_backup"], setup["choices"]["skipped"]])
    };
    assert_eq!(state().await, json!([false, false, []]));
    site.sql("INSERT INTO test_call (id, seen_at) VALUES ('a', 1)").await;
    desk_operations::backup::write(&site.desk, &mut Vec::new(), &mut drop).await.unwrap();
    site.api.send("PUT /v1/setup", json!({ "skipped": ["number"], "is_hidden": false })).await.ok();
    assert_eq!(state().await, json!([true, true, ["number"]]));
}
