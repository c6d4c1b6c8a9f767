use desk_operations::copy;
use desk_platform::audit;
use desk_platform::store::{Store, args, tables};
use serde_json::json;

use super::privacy::plant;
use super::restores::{back_up, restore};
use super::site::{OTHER_PHONE, PHONE, Site, new_postgres};

on_both!(
    a_restore_repeats_erasures_and_stops_campaigns,
    #[ignore = "needs PostgreSQL"]
    a_copy_to_postgresql_has_every_row,
);

async fn a_restore_repeats_erasures_and_stops_campaigns(site: Site) {
    restore_after_an_erasure(site, "new.sqlite").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_backup_of_sqlite_restores_to_postgresql() {
    restore_after_an_erasure(Site::start(false).await, &new_postgres().await).await;
}

async fn restore_after_an_erasure(site: Site, database: &str) {
    let erased = plant(&site, 1, PHONE).await;
    let kept = plant(&site, 2, OTHER_PHONE).await;
    site.put("campaign/a", "", None).await.ok();
    site.sql("UPDATE campaign SET is_running = 1").await;
    let file = back_up(&site).await;
    site.api.ask(&format!("POST /v1/contacts/{erased}/erasure")).await.ok();

    assert!(restore(&site, &file).await.unwrap_err().contains("is in use"));
    let stranger = Site::start(false).await;
    assert!(restore(&stranger, &file).await.unwrap_err().contains("another master_key"));
    let empty = Site::open(site.dir.clone(), database, &|text| text).await.unwrap();
    assert!(restore(&empty, &file[..file.len() - 9]).await.unwrap_err().contains("incomplete"));
    assert!(empty.rows("contact").await.is_empty());
    assert_eq!(restore(&empty, &file).await.unwrap().erasures, 1);

    let restored = empty.sibling(&|text| text).await;
    restored.api.ask(&format!("GET /v1/contacts/{erased}")).await.refused(404, "NOT_FOUND");
    assert_eq!(restored.search("planted").await.len(), 1);
    assert_eq!(restored.timeline(&kept).await, site.timeline(&kept).await);
    assert_eq!(restored.api.items("/v1/campaigns").await[0]["is_running"], false);
    audit::chain(&restored.desk).await.unwrap();
    audit::verify(&restored.desk, Default::default(), &mut Vec::new()).await.unwrap();
}

async fn a_copy_to_postgresql_has_every_row(site: Site) {
    let id = plant(&site, 1, PHONE).await;
    audit::chain(&site.desk).await.unwrap();
    let url = new_postgres().await;
    let target = Store::open(std::slice::from_ref(&url)).await.unwrap();
    copy::database(&site.desk, &target, &mut |_| ()).await.unwrap();
    // A copy that nobody has used is replaced, with what has happened since.
    site.contact(json!({ "name": "Later" })).await;
    copy::database(&site.desk, &target, &mut |_| ()).await.unwrap();
    let copy = Site::open(site.dir.clone(), &url, &|text| text).await.unwrap();
    for table in tables().filter(|table| !["credential", "meta"].contains(table)) {
        assert_eq!(copy.rows(table).await, site.rows(table).await, "{table}");
    }
    assert_eq!(copy.timeline(&id).await[0]["text"], "Planted asked for a refund");
    copy.note(&id, "Written to the copy").await;
    let refusal = copy::database(&site.desk, &target, &mut |_| ()).await.unwrap_err();
    assert!(refusal.to_string().contains("is in use"), "{refusal}");
    assert_eq!(copy.timeline(&id).await[0]["text"], "Written to the copy");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_copy_that_differs_is_not_committed() {
    let site = Site::start(false).await;
    plant(&site, 1, PHONE).await;
    let target = Store::open(&[new_postgres().await]).await.unwrap();
    target
        .run("CREATE RULE lose AS ON INSERT TO ticket DO INSTEAD NOTHING", args![])
        .await
        .unwrap();
    let refusal = copy::database(&site.desk, &target, &mut |_| ()).await.unwrap_err();
    assert!(refusal.to_string().contains("other rows of ticket"), "{refusal}");
    assert!(!target.exists("SELECT id FROM contact", args![]).await.unwrap());
}

#[tokio::test]
async fn a_repeated_copy_repairs_files_and_spares_those_in_use() {
    let site = Site::start(false).await;
    let id = plant(&site, 1, PHONE).await;
    site.api.ask(&format!("POST /v1/contacts/{id}/erasure")).await.ok();
    site.desk.files.put("attachments/a-1", b"sealed".into()).await.unwrap();
    audit::chain(&site.desk).await.unwrap();
    let place = site.dir.path().join("new/files").display().to_string();
    let target = copy::open_files(&site.desk, &place).await.unwrap();
    target.put("attachments/a-1", b"seal".into()).await.unwrap();
    assert_eq!(copy::files(&site.desk, &target, &mut |_| ()).await.unwrap(), 3);
    assert_eq!(target.get("attachments/a-1").await.unwrap(), b"sealed");
    assert_eq!(site.desk.files.paths("").await.unwrap().len(), 3);
    copy::open_files(&site.desk, &place).await.unwrap();

    let moved = site.sibling(&|text| format!("files = '{place}'\n{text}")).await;
    moved.contact(json!({})).await;
    audit::chain(&moved.desk).await.unwrap();
    for (from, part) in [(&site, "is in use"), (&Site::start(false).await, "of another desk")] {
        let refusal = copy::open_files(&from.desk, &place).await.err().unwrap();
        assert!(refusal.to_string().contains(part), "{refusal}");
    }
}
