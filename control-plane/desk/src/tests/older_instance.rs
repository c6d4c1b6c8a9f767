//! The heartbeat of an instance of 0.3.0, which desk must not serve beside.

use desk_platform::store::{SCHEMA_VERSION, Store};
use desk_platform::{SECOND, health};

use super::restores::{back_up, open_empty, restore};
use super::site::Site;

on_both!(only_a_running_instance_keeps_desk_from_starting, a_restore_drops_the_heartbeat);

/// What 0.3.0 writes, by a clock that is far behind.
const HEARTBEAT: &str =
    "INSERT INTO meta (id, value) VALUES ('maintenance_minute', '1') ON CONFLICT DO NOTHING";
/// What 0.4.0 leaves of it.
const COUNTDOWN: &str = "INSERT INTO meta (id, value) VALUES ('older_instance', '[7,12]') \
    ON CONFLICT (id) DO UPDATE SET value = '[7,12]'";

async fn is_reported(site: &Site) -> bool {
    let findings = health::findings(&site.desk).await;
    findings.iter().any(|it| it.level == health::Level::Failure && it.message.contains("0.3.0"))
}

async fn only_a_running_instance_keeps_desk_from_starting(site: Site) {
    assert!(!is_reported(&site).await);
    let open = async || Store::open(&site.desk.config.database).await.map(drop);
    if site.is_postgres {
        // The last migration would fail with another message.
        site.sql("UPDATE meta SET value = '6' WHERE id = 'schema'").await;
        for sql in [HEARTBEAT, COUNTDOWN] {
            site.sql(sql).await;
            let serve = async {
                loop {
                    tokio::time::sleep(SECOND).await;
                    site.sql(sql).await;
                }
            };
            let opened = tokio::select! { opened = open() => opened, never = serve => never };
            let refusal = format!("{:#}", opened.unwrap_err());
            assert!(refusal.contains("to 0.4.0 first, or stop them all first"), "{refusal}");
            assert!(is_reported(&site).await);
        }
        site.sql(&format!("UPDATE meta SET value = '{SCHEMA_VERSION}' WHERE id = 'schema'")).await;
    }
    site.sql(HEARTBEAT).await;
    assert!(is_reported(&site).await);
    // Two instances start at once, right after the old one has stopped.
    tokio::try_join!(open(), open()).unwrap();
    assert!(!is_reported(&site).await);
}

async fn a_restore_drops_the_heartbeat(site: Site) {
    site.sql(HEARTBEAT).await;
    let file = back_up(&site).await;
    let restored = open_empty(&site).await;
    restore(&restored, &file).await.unwrap();
    assert!(!is_reported(&restored).await);
}
