//! Rotating keys, and taking them from a command.

use std::fs::{read_to_string, write};

use desk_platform::keys::new_secret;
use desk_platform::{audit, journal, rotation};
use serde_json::json;

use super::identity::create_minor;
use super::logins::set_totp;
use super::privacy::plant;
use super::providers::{accept, mock};
use super::restores::{back_up, open_empty, restore};
use super::site::{OTHER_PHONE, PHONE, Site};

on_both!(keys_are_rotated_while_two_instances_serve);

/// Returns the old and the new text.
fn append_key(site: &Site, name: &str) -> [String; 2] {
    let path = site.dir.path().join(name);
    let keys = [read_to_string(&path).unwrap(), new_secret().unwrap()];
    write(path, keys.join("\n")).unwrap();
    keys
}

async fn rotate(site: &Site, other: &Site) -> anyhow::Result<Vec<(&'static str, usize)>> {
    rotation::rotate(&site.desk, async || rotation::follow(&other.desk).await.unwrap(), |_| ())
        .await
}

async fn keys_are_rotated_while_two_instances_serve(site: Site) {
    let other = site.sibling(&|text| text).await;
    site.channel("api", &mock(accept).await.0, "").await;
    set_totp(&site.user("anna", json!({})).await.1).await;
    let adult = plant(&site, 1, PHONE).await;
    let minor = create_minor(&site, "pupil@example.org").await;
    let old_backup = back_up(&site).await;
    assert!(rotate(&site, &other).await.unwrap_err().to_string().contains("no new key"));

    let keys = ["master", "minors"].map(|name| (name, append_key(&site, name)));
    assert_eq!(rotate(&site, &other).await.unwrap(), [("master_key", 3), ("minors_key", 1)]);
    let later = plant(&other, 2, OTHER_PHONE).await;
    other.user("ben", json!({})).await;
    journal::flush(&other.desk).await.unwrap();

    let earlier = open_empty(&site).await;
    restore(&earlier, &old_backup).await.unwrap();
    let earlier = earlier.sibling(&|text| text).await;
    assert_eq!(earlier.search(PHONE).await[0]["id"], *adult);
    assert_eq!(earlier.api.items("/v1/users").await.len(), 2);
    assert!(earlier.api.get("/v1/health").await.to_string().contains("is not in use"));

    keys.iter().for_each(|(name, [old, _])| write(site.dir.path().join(name), old).unwrap());
    let refusal = Site::open(site.dir.clone(), &site.desk.config.database[0], &|text| text).await;
    assert!(refusal.err().unwrap().to_string().contains("master_key is not the key"));
    let wrapped = site.rows("contact").await.into_iter().find(|row| row["id"] == *adult).unwrap();
    let with_old_keys = open_empty(&site).await;
    assert!(
        with_old_keys
            .desk
            .keys
            .master
            .unwrap(&adult, wrapped["data_key"].as_str().unwrap())
            .is_err()
    );

    keys.iter().for_each(|(name, [_, new])| write(site.dir.path().join(name), new).unwrap());
    let restarted = site.sibling(&|text| text).await;
    for (phone, id) in [(PHONE, &adult), (OTHER_PHONE, &later)] {
        assert_eq!(restarted.search(phone).await[0]["id"], **id);
    }
    restarted.api.get(&format!("/v1/contacts/{minor}")).await;
    restarted.write("api", "Its secret still signs").await;
    audit::chain(&restarted.desk).await.unwrap();
    let verified = audit::verify(&restarted.desk, Default::default(), &mut Vec::new()).await;
    assert_eq!(verified.unwrap().unsigned, 0);
}

#[tokio::test]
async fn a_key_can_come_from_a_command_and_every_instance_needs_the_new_one() {
    let site = Site::start(false).await;
    let contact = plant(&site, 1, PHONE).await;
    std::fs::copy(site.dir.path().join("master"), site.dir.path().join("vault")).unwrap();
    let from = |command: &'static str| {
        move |text: String| text.replace("'master'", &format!("{{ command = {command} }}"))
    };
    let other = site.sibling(&from("['cat', 'vault']")).await;
    assert_eq!(other.search(PHONE).await[0]["id"], *contact);
    let failed = Site::open(site.dir.clone(), "desk.sqlite", &from("['cat', 'absent']")).await;
    assert!(failed.err().unwrap().to_string().contains("master_key: the command ended"));

    append_key(&site, "master");
    assert!(rotate(&site, &other).await.unwrap_err().to_string().contains("lacks the new key"));
    std::fs::copy(site.dir.path().join("master"), site.dir.path().join("vault")).unwrap();
    rotate(&site, &other).await.unwrap();
    assert_eq!(other.search(PHONE).await[0]["id"], *contact);
}
