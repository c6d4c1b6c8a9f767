//! desk beside a primary and a standby of PostgreSQL. The tests of `up` have Patroni, and take minutes.

use std::path::Path;

use anyhow::{Context as _, Result};
use chaos::lab::admin;
use chaos::lab::desk::Desk;
use chaos::peers::postgres::Postgres;
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::desk::{Api, CHAT_SECRET, CUSTOMER, TIMEOUT, init_alone, write_in_chat};

use crate::run;

const ADDRESSES: [&str; 3] = ["127.0.0.1:8445", "127.0.0.2:8445", "127.0.0.3:8445"];

/// Returns a text that the database stores in three pieces.
fn large(word: &str) -> String {
    String::from_iter((0..200_000).map(|number| format!("{word} {number}\n")))
}

/// Returns the path from which the file can be read again.
async fn attach(api: &Api, content: &str) -> Result<String> {
    let list = api.wait_for("/v1/conversations", "/items/0").await?;
    let path = format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?);
    let header = format!("Authorization: Bearer {}\r\n", api.token);
    let line = format!("POST {path}/attachments?name=list.txt");
    let (_, uploaded) = admin::request(api.address, &line, &header, content).await?;
    let id = serde_json::from_str::<Value>(&uploaded)?["id"].take();
    let note = json!({ "text": "The list", "is_note": true, "attachments": [id] });
    let message = api.post(&format!("{path}/messages"), &note).await?;
    Ok(format!("/v1/messages/{message}/attachments/0"))
}

async fn check_files(api: &Api, files: &[(String, String)]) -> Result<()> {
    for (path, content) in files {
        let (status, stored) = api.exchange(&format!("GET {path}"), &Value::Null).await?;
        assert!(status == 200 && stored == *content, "{path}: {status}, {} bytes", stored.len());
    }
    Ok(())
}

fn list_files(desk: &Desk, folder: &str) -> Vec<String> {
    let entries = desk.dir.join("files").join(folder).read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn use_server(desk: &Desk, host: &str, server: &Postgres) -> Result<()> {
    let table = format!("[replication]\nhost = '{host}'\nserver = '{}'\n", server.url);
    desk.edit("desk.toml", |text| text + &table)
}

async fn await_log(desk: &Desk, text: &str) -> Result<()> {
    let process = desk.process.as_ref().context("desk was not started")?;
    let has_logged = async || Ok(process.log_tail(10).contains(text).then_some(()));
    eventually(text, TIMEOUT, has_logged).await.with_context(|| process.log_tail(10))
}

async fn add_host(first: &Desk, dir: &Path, server: &Postgres) -> Result<Desk> {
    let mut second = first.add_instance(dir.join("iad1"), ADDRESSES[1].parse()?)?;
    use_server(&second, "iad1", server)?;
    second.start()?;
    await_log(&second, "not in use yet").await.map(|()| second)
}

#[test]
fn files_settings_and_erasures_outlast_the_host_of_the_primary() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut first = init_alone(&dir.path().join("fra1"), ADDRESSES[0], "").await?;
        first.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        first.serve().await?;
        let api = Api::new(&first).await?;
        write_in_chat(&first, &json!({ "sub": "7", "phone": CUSTOMER }), "1", "Hello").await?;
        let mut files = vec![(attach(&api, &large("old")).await?, large("old"))];
        assert_eq!(list_files(&first, "attachments").len(), 1);
        first.process = None;

        let primary = Postgres::start().await?;
        let standby = primary.add_standby().await?;
        first.run(&format!("copy --to {} --with-files", primary.url)).await?;
        let mut second = add_host(&first, dir.path(), &standby).await?;
        use_server(&first, "fra1", &primary)?;
        // desk reports those of the test's own variables that it does not share.
        let variables = std::env::vars().filter(|(name, _)| name.starts_with("AWS_"));
        let variables = String::from_iter(variables.map(|(name, it)| format!("{name}={it}\n")));
        std::fs::write(first.dir.join("shared.env"), variables + "AWS_SHARED=yes\n")?;
        first.run("replication begin").await?;
        first.serve().await?;
        await_log(&second, "another host has changed the settings").await?;
        assert!(std::fs::read_to_string(second.dir.join("shared.env"))?.contains("AWS_SHARED"));
        second.start()?;
        second.run("replication wait").await?;
        first.run("replication delete-originals").await?;
        files.push((attach(&api, &large("new")).await?, large("new")));
        check_files(&api, &files).await?;
        assert!(list_files(&first, "attachments").is_empty());
        assert!(!first.dir.join("desk.sqlite").exists());
        await_log(&second, "desk is a standby").await?;
        let at_second = Api { address: second.address, ..api.clone() };
        assert_eq!(at_second.exchange("GET /v1/conversations", &Value::Null).await?.0, 503);

        let erased = api.post("/v1/contacts", &json!({ "profile": { "name": "Erased" } })).await?;
        api.send(&format!("POST /v1/contacts/{erased}/erasure"), &json!({})).await?;
        eventually("the standby's directory has the erasure", TIMEOUT, async || {
            Ok(list_files(&second, "erasures").pop())
        })
        .await?;

        second.edit("desk.toml", |text| text.replace("reach = [", "reach = ['192.0.2.0/24', "))?;
        second.start()?;
        await_log(&first, "another host has changed the settings").await?;
        let settings = std::fs::read_to_string(first.dir.join("desk.toml"))?;
        for part in ["192.0.2.0/24", "host = 'fra1'", ADDRESSES[0]] {
            assert!(settings.contains(part), "{settings}");
        }
        first.serve().await?;
        second.run("backup ../desk.backup").await?;

        drop(first);
        drop(primary);
        standby.query("SELECT pg_promote()").await?;
        second.await_serving().await?;
        files.push((attach(&at_second, "last").await?, "last".into()));
        check_files(&at_second, &files).await?;

        let mut restored = second.add_instance(dir.path().join("new"), ADDRESSES[2].parse()?)?;
        restored.edit("desk.toml", |text| text.split("[replication]").take(1).collect())?;
        std::fs::remove_file(restored.dir.join("desk.sqlite"))?;
        restored.run("restore ../desk.backup").await?;
        restored.serve().await?;
        check_files(&Api { address: restored.address, ..api }, &files[..2]).await
    });
}
