//! `meshctl backup` and `restore`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::bin_dir;
use chaos::lab::desk::{Api, Desk};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::json;
use tests::cloud::{ACME, Cloud};
use tests::desk::{CHAT_SECRET, CUSTOMER, serve_http, write_in_chat};

use super::directory::{AS_USER, CARRIER, DIR, Laptop, MESHCTL};
use super::hosts::{NAME, until};
use super::upgrades::upgrade_server;
use super::{NUMBER, expect, is_answered};
use crate::machine::{TIMEOUT, logged, run_apart, sh};

const HOME: &str = "/var/lib/user";
const NEW_DIR: &str = "/var/lib/user/new";
const ERASED: &str = "+493023125902";
const MENU: &str = "languages = ['en']
[steps.start]
say.en = 'Go.'
voicemail = 'http://127.0.0.1:8600/voicemail'";

/// Runs lines as the user, in a shell that has `meshctl` and `desk` for the mesh in `dir`.
fn as_user(dir: &str, lines: &str) -> String {
    format!(
        "cd {HOME}; meshctl() {{ {AS_USER} VOXMESH_CONFIG={dir}/meshctl.toml {MESHCTL} \"$@\"; }}
         desk() {{ {AS_USER} /run/built/desk --config {dir}/desk/desk.toml \"$@\"; }}
         {lines}"
    )
}

fn api(laptop: &Laptop) -> Result<Api> {
    let token = laptop
        .0
        .run(&as_user(DIR, "desk token test --scopes admin,contacts,edit_contacts,privacy"))?;
    Ok(Api { address: "127.0.0.1:8445".parse()?, token: token.trim().into() })
}

/// Adds a user, a menu, a prompt, and two customers who write and leave a recorded message.
async fn fill(laptop: &Laptop, api: &Api) -> Result<()> {
    serve_http("127.0.0.1:8600", |_| Some(("text/plain", String::new()))).await?;
    laptop.0.write("/run/box.toml", MENU)?;
    laptop.0.run(&as_user(
        DIR,
        &format!(
            "install -d -o nobody recordings own own/prompts; chmod 700 own; echo hello > own/prompts/hello.wav
             sed -i 's,^.apps.$,&\\nprompts = \"{HOME}/own/prompts\",' {DIR}/pop/pop-node.toml
             meshctl recordings keygen {DIR}/desk/eu.key
             printf '[recordings]\\nplace = \"{HOME}/recordings\"\\nkeys = [\"eu.key\"]' >> {DIR}/desk/desk.toml
             meshctl domains put eu --place {HOME}/recordings --public-key {DIR}/desk/eu.key.pub
             meshctl domains put far --place s3://far/away --public-key {DIR}/desk/eu.key.pub
             meshctl connect --host {CARRIER} --number {NUMBER} --no-test
             meshctl menus put main-line /run/box.toml --domain eu
             desk preset chat > /run/chat.toml; echo {CHAT_SECRET} > /run/chat.secret
             desk put channel web /run/chat.toml --secret-file /run/chat.secret"
        ),
    ))?;
    let colleague = json!({ "email": "colleague@example.com", "name": "Colleague", "rights": { "roles": ["agent"] } });
    api.post("/v1/users", &colleague).await?;
    let dir = tempfile::tempdir()?;
    let desk = Desk::new(&bin_dir()?, dir.path().into(), api.address)?;
    let carrier = Agent::start(Config::new(format!("{CARRIER}:5060").parse()?))?;
    for (phone, text) in [(CUSTOMER, "Where is my parcel?"), (ERASED, "Forget me.")] {
        write_in_chat(&desk, &json!({ "sub": phone, "phone": phone }), "1", text).await?;
        let dial = Dial::new("192.168.1.5:5060".parse()?, phone, NUMBER, Codec::Pcma);
        carrier.dial(Dial { talk: Some(Duration::from_secs(4)), ..dial });
    }
    laptop.until(&format!("test $(find {HOME}/recordings -name '*.end' | wc -l) = 2")).await?;
    laptop.until(&format!("grep {ERASED} {DIR}/pop/data/cdr.jsonl")).await
}

async fn erase(api: &Api, phone: &str) -> Result<()> {
    let contacts = api.get("/v1/contacts").await?;
    let mut all = contacts["items"].as_array().into_iter().flatten();
    let contact = all.find(|it| it.to_string().contains(phone)).context("no such contact")?;
    let id = contact["id"].as_str().context("no id")?;
    api.post(&format!("/v1/contacts/{id}/erasure"), &json!({})).await.map(drop)
}

/// Checks desk's data as it was after the erasure.
async fn check_desk(api: &Api) -> Result<()> {
    expect(&api.get("/v1/users").await?.to_string(), &["colleague@example.com"])?;
    let contacts = api.get("/v1/contacts").await?;
    let text = contacts.to_string();
    ensure!(text.contains(CUSTOMER) && !text.contains(ERASED), "{text}");
    // The events of a later call may arrive after a restore, and add its caller.
    let mut items = contacts["items"].as_array().into_iter().flatten();
    let customer = items.find(|contact| contact.to_string().contains(CUSTOMER));
    let id = customer.and_then(|contact| contact["id"].as_str()).context("no id")?;
    let timeline = api.get(&format!("/v1/contacts/{id}/timeline")).await?;
    expect(&timeline.to_string(), &["Where is my parcel?"])
}

fn check_refusals(laptop: &Laptop, restore: &str) -> Result<()> {
    let alter = |files: &str| {
        format!(
            "rm -rf copy; cp -a backups copy; file=$(ls copy/{files} | tail -1)
             printf XXXX | dd of=$file bs=1 seek=1000 conv=notrunc 2> /dev/null"
        )
    };
    let other_key =
        "meshctl control keygen other.key; sed -n '/BEGIN CERT/,$p' recovery.key >> other.key";
    for (before, flags, reason) in [
        (other_key, "--from backups --key other.key", "which opens no backup"),
        (":", "--from $(ls backups/*.backup | tail -1) --key other.key", "was sealed with the key"),
        (alter("*.backup").as_str(), "--from copy --key recovery.key", "changed or renamed"),
        (alter("erasures-*/*").as_str(), "--from copy --key recovery.key", "the erasure"),
        (":", "--from nowhere --key recovery.key", "has no backup"),
    ] {
        laptop.0.run(&as_user(DIR, before))?;
        expect(&laptop.0.refused(&as_user(DIR, &format!("{restore} {flags}")))?, &[reason])?;
        laptop.0.refused(&format!("ls -d {NEW_DIR} || ls -d {HOME}/recordings"))?;
    }
    Ok(())
}

/// Takes backups by hand, and sees the doctor notice failed and missing ones.
async fn back_up_and_erase(laptop: &Laptop, api: &Api) -> Result<()> {
    let run = |lines: &str| laptop.0.run(&as_user(DIR, lines));
    let printed = run("chmod 500 backups; ! meshctl backup; chmod 700 backups; ! meshctl doctor")?;
    expect(&printed, &["backup_failed: host1", "Permission denied"])?;
    let unmounted =
        "mv backups away; mkdir backups; ! meshctl backup --if-due; rmdir backups; mv away backups";
    expect(&run(unmounted)?, &["has none of the earlier backups"])?;
    let printed = run("meshctl backup; sleep 1; meshctl backup; meshctl doctor || :")?;
    expect(&printed, &["Not in this backup:\n  recordings in s3://far/away"])?;
    for absent in ["backup_failed", "backup_overdue", "recovery.key", "not from Voxmesh"] {
        ensure!(!printed.contains(absent), "{printed}");
    }
    expect(&printed, &["backup_one_host", "backups is on the same file system as the data"])?;
    expect(&printed, &["recordings in a directory on host1"])?;
    expect(&run("meshctl health || :")?, &["Last backup of this host: "])?;
    assert_eq!(run("ls backups | grep -vc ^journal-")?, "2\n");
    run("! grep -rE 'PRIVATE KEY|example.com' backups")?;
    let status = format!("{DIR}/backup/status.toml");
    let printed = run(&format!(
        "cp {status} /run/status; sed -i 's/^taken_at.*/taken_at = 0/' {status}
         meshctl doctor || :; cat /run/status > {status}"
    ))?;
    expect(&printed, &["backup_overdue"])?;
    let count_changes = format!("ls {HOME}/backups/journal-*/ | grep -vc partial");
    let changes = run(&count_changes)?;
    api.send(
        "POST /v1/users",
        &json!({ "email": "late@example.com", "name": "Late", "rights": {} }),
    )
    .await?;
    laptop.until(&format!("test $({count_changes}) -gt {}", changes.trim())).await?;
    // An erasure fails while it cannot search a store.
    run("meshctl domains delete far")?;
    expect(&run(&format!("meshctl erase {ERASED}"))?, &["erased 1 recordings"])?;
    laptop.until(&format!("test $(ls {HOME}/backups/erased-*/ | grep -vc partial) -ge 2")).await?;
    erase(api, ERASED).await?;
    laptop.until(&format!("ls {HOME}/backups/erasures-*/ | grep -v partial")).await
}

/// Nothing runs yet, so desk has no part in this.
fn check_erased(laptop: &Laptop) -> Result<String> {
    let cdrs = format!("{NEW_DIR}/pop/data/cdr.jsonl");
    laptop.0.run(&format!(
        "test $(find {HOME}/recordings -name '*.end' | wc -l) = 1 && grep {CUSTOMER} {cdrs} && ! grep {ERASED} {cdrs}"
    ))
}

async fn check_mesh(laptop: &Laptop) -> Result<()> {
    let lines = format!(
        "meshctl menus get main-line; cat own/prompts/hello.wav; test $(stat -c %a own) = 700
         id=$(find recordings -name '*.end' | grep -o 'RE[0-9a-f]*')
         meshctl recordings download $id --domain eu --private-key {NEW_DIR}/desk/eu.key; test -s RE*.wav
         test ! -e {NEW_DIR}/recovery.key; ! grep -r --include '*.toml' -e 192.168.1.5 -e {DIR} {NEW_DIR}"
    );
    expect(&laptop.0.run(&as_user(NEW_DIR, &lines))?, &["8600/voicemail", "hello"])?;
    let dir = tempfile::tempdir()?;
    ensure!(is_answered(CARRIER, "10.1.2.3", NUMBER, Duration::ZERO, dir.path()).await?);
    Ok(())
}

#[test]
fn a_restore_elsewhere_returns_everything_and_repeats_a_later_erasure() {
    run_apart(
        "up::backups::a_restore_elsewhere_returns_everything_and_repeats_a_later_erasure",
        async {
            let laptop = Laptop::new()?;
            let run = |lines: &str| laptop.0.run(&as_user(DIR, lines));
            let refused = |lines: &str| laptop.0.refused(&as_user(DIR, lines));
            let flags = "--admin you@example.com --country DE --backup-keep 2 --backup-to";
            expect(
                &laptop.refused(&format!("up --dir {DIR} {flags} /etc/x"))?,
                &["--backup-to: /etc/x"],
            )?;
            let (mut up, printed) = laptop.up(&format!("{flags} {HOME}/backups")).await?;
            expect(&printed, &["Copy it to two safe places", "recovery.key"])?;
            expect(&printed, &["the newest 2 are kept", "on the same file system"])?;
            logged(up.log(), "MiB, sealed").await?;
            run(&format!("mv {DIR}/recovery.key ."))?;
            let api = api(&laptop)?;
            fill(&laptop, &api).await?;
            back_up_and_erase(&laptop, &api).await?;
            let restore = format!("meshctl restore --dir {NEW_DIR}");
            let good = "--from backups --key recovery.key";
            expect(&refused(&format!("{restore} {good}"))?, &["control-1 of the old mesh still"])?;
            expect(&refused(&format!("meshctl restore --dir {DIR} {good}"))?, &["is not empty"])?;

            up.stop(TIMEOUT);
            run(&format!("rm -r {DIR} recordings own"))?;
            sh("ip address flush dev wifi; ip address add 10.1.2.3/24 dev wifi")?;
            check_refusals(&laptop, &restore)?;
            run(&format!(
            "mkfifo progress; {AS_USER} {MESHCTL} restore --dir {NEW_DIR} {good} 2> progress &
             exec 3< progress; grep -q 'restoring desk' <&3; kill -9 $!; test ! -e {NEW_DIR}/host.toml"
        ))?;
            let older =
                format!("{restore} --from $(ls backups/*.backup | head -1) --key recovery.key");
            expect(&refused(&older)?, &["was interrupted: give that file"])?;
            expect(
                &run(&format!("{restore} {good}"))?,
                &["repeated 1 erasures", "repeated 1 later changes", "10.1.2.3"],
            )?;
            check_erased(&laptop)?;
            let start = format!("{MESHCTL} up --dir {NEW_DIR}");
            let (mut up, _) = laptop.start(&start).await?;
            check_desk(&api).await?;
            check_mesh(&laptop).await?;

            up.stop(TIMEOUT);
            let only = format!("{restore} {good} --only desk");
            expect(&refused(&only)?, &["desk.sqlite exists"])?;
            expect(&run(&format!("rm -r {NEW_DIR}/desk; {only}"))?, &["Restored desk"])?;
            let again =
                "desk backup desk.gz; ! desk restore desk.gz; desk restore desk.gz --if-empty";
            laptop.0.run(&as_user(NEW_DIR, again))?;
            let _up = laptop.start(&start).await?;
            check_desk(&api).await
        },
    );
}

#[test]
fn a_new_host_takes_backups_unless_they_would_fill_its_disk() {
    run_apart("up::backups::a_new_host_takes_backups_unless_they_would_fill_its_disk", async {
        let laptop = Laptop::new()?;
        let run = |lines: &str| laptop.0.run(&as_user(DIR, lines));
        laptop.0.run(&format!("mount -t tmpfs -o size=400m,uid=65534,mode=755 tmpfs {HOME}"))?;
        let (_up, printed) = laptop.up("--admin you@example.com").await?;
        expect(&printed, &["mesh/backup/daily", "A copy on the same disk is not enough"])?;
        laptop.until(&format!("grep taken_at {DIR}/backup/status.toml")).await?;
        let printed = run("meshctl doctor || :")?;
        expect(&printed, &["  backup_one_host", "daily is on the same file system"])?;

        // The next backup is due, and is larger than the last.
        let list = format!("ls {DIR}/backup/daily | grep -E 'backup$|partial$'");
        let before = run(&list)?;
        // The lock keeps the schedule's own runs from writing the record meanwhile.
        run(&format!(
            "head -c 30M /dev/urandom > {DIR}/desk/large
             fallocate -l $(($(df --output=avail -B1 . | tail -1) - 100 * 1024 * 1024)) filler
             flock {DIR}/backup sed -i 's/^taken_at.*/taken_at = 1/' {DIR}/backup/status.toml"
        ))?;
        let until = async |lines: &str| laptop.until(&as_user(DIR, lines)).await;
        // The first attempt stops at the reserve, and the next does not begin.
        until("meshctl backup --if-due 2> /run/printed || test $? = 75; grep 'was skipped' /run/printed")
            .await?;
        expect(&run("cat /run/printed")?, &["must leave 80 MiB"])?;
        expect(&run("! meshctl health")?, &["backup_skipped"])?;
        assert_eq!(run(&list)?, before);

        run("rm filler")?;
        until("meshctl backup --if-due; ! meshctl health | grep backup_").await?;
        let before = run(&list)?;
        assert_eq!(before.lines().count(), 2);

        // A third fits only in place of the older ones, of which the newest stays.
        run("sleep 1; meshctl backup
             fallocate -l $(($(df --output=avail -B1 . | tail -1) - 100 * 1024 * 1024)) filler")?;
        let newest = run(&format!("{list} | tail -1"))?;
        run(&format!(
            "sleep 1; flock {DIR}/backup sed -i 's/^taken_at.*/taken_at = 1/' {DIR}/backup/status.toml"
        ))?;
        until(&format!(
            "meshctl backup --if-due; ! grep -x 'taken_at = 1' {DIR}/backup/status.toml"
        ))
        .await?;
        let after = run(&list)?;
        assert!(after.starts_with(&newest) && after.lines().count() == 2, "{after}");

        // Between backups too, they leave the reserve to calls and desk.
        run("fallocate -l $(($(df --output=avail -B1 . | tail -1) - 70 * 1024 * 1024)) more")?;
        until(&format!("meshctl backup --if-due; test $({list} | wc -l) = 1")).await?;
        assert!(after.ends_with(&run(&list)?));
        Ok(())
    });
}

/// Starts moto with the bucket `backups`, and returns the variables that lead to it.
pub(super) async fn start_bucket(
    dir: &std::path::Path,
    address: &str,
) -> Result<(Process, String)> {
    let arguments = ["-m", "moto.server", "-H", address, "-p", "9000"].map(Into::into).into();
    let server = start_in(dir, "moto", &std::env::var("VOXMESH_S3")?, arguments)?;
    let curl = format!("curl -sSf --noproxy '*' http://{address}:9000");
    eventually("moto answers", TIMEOUT, async || Ok(sh(&curl).ok())).await?;
    sh(&format!("{curl}/backups -X PUT"))?;
    let variables = format!(
        "AWS_ENDPOINT_URL=http://{address}:9000 AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=mesh \
         AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true"
    );
    Ok((server, variables))
}

/// Lists the bucket once it has an object with this in its name.
async fn wait_for_object(cloud: &Cloud, name: &str) -> Result<String> {
    let list = "curl -sf --noproxy '*' 'http://198.51.100.1:9000/backups?list-type=2'";
    let found = until(|| cloud.run(&format!("{list} | grep {name}"))).await;
    found.with_context(|| format!("{:?}", cloud.on(1, "journalctl -u voxmesh-backup")))
}

/// Returns a command that lists the names of the contacts, of which one is erased after the backup.
async fn back_up_server(cloud: &Cloud) -> Result<String> {
    let token = cloud.on(1, "desk token test --scopes contacts,edit_contacts,privacy")?;
    let curl = format!("curl -fsS --cacert root.pem -H 'Authorization: Bearer {}'", token.trim());
    let contacts = format!("https://{NAME}/v1/contacts");
    let create = |name| {
        cloud.run(&format!(
            r#"{curl} --json '{{"profile":{{"name":"{name}"}}}}' {contacts} | jq -j .id"#
        ))
    };
    create("Kept")?;
    let erased = create("Erased")?;
    // The large file takes two parts of an upload.
    cloud.on(
        1,
        "systemctl is-active voxmesh-backup.timer; cd /var/lib/voxmesh; install -d -o voxmesh -g voxmesh store
         setfacl -Rm u:voxmesh-desk:rwX,d:u:voxmesh-desk:rwX store
         runuser -u voxmesh -- sh -c 'mkdir -m 770 store/day; : > store/day/call'
         head -c 40M /dev/urandom > store/large; chown voxmesh: store/large; sha256sum $PWD/store/large > /srv/sum
         meshctl recordings keygen /srv/eu.key
         meshctl domains put eu --place $PWD/store --public-key /srv/eu.key.pub; meshctl backup",
    )?;
    cloud.run(&format!("{curl} --json '{{}}' {contacts}/{erased}/erasure"))?;
    assert_eq!(wait_for_object(cloud, "eu/erasures-").await?.matches(".backup<").count(), 1);
    Ok(format!("{curl} {contacts} | jq -r .items[].profile.name"))
}

#[test]
fn long_a_server_is_restored_from_a_bucket_and_upgraded() {
    run_apart("up::backups::long_a_server_is_restored_from_a_bucket_and_upgraded", async {
        let mut cloud = Cloud::new().await?;
        let (_bucket, variables) = start_bucket(cloud.dir(), "198.51.100.1").await?;
        for server in [1, 2] {
            cloud.boot(server)?;
            cloud.admit(server, "tcp", "80,443,7000")?;
        }
        cloud.resolve(NAME, "203.0.113.1")?;
        let flags = "--admin you@example.com --backup-keep 1 --backup-to s3://backups/eu";
        let up = format!("meshctl up --name {NAME} {ACME} {flags}");
        let printed = cloud.refused(1, &format!("AWS_EC2_METADATA_DISABLED=true {up}"))?;
        expect(&printed, &["no credentials", "/etc/voxmesh/backup.env"])?;
        cloud.on(1, &format!("{variables} {up}; mv /etc/voxmesh/recovery.key ."))?;
        wait_for_object(&cloud, "Z-host1-").await?;
        let rotated = variables.replace("=secret", "=rotated");
        cloud.on(1, &format!("{rotated} {up}; grep rotated /etc/voxmesh/backup.env"))?;
        let names = back_up_server(&cloud).await?;

        let restore =
            format!("{variables} meshctl restore --from s3://backups/eu --key recovery.key");
        expect(&cloud.refused(2, &restore)?, &["still answers at 203.0.113.1:7000"])?;
        cloud.on(2, "test -z \"$(ls /etc/voxmesh)\"; test ! -e /var/lib/voxmesh-backup")?;
        let owners = r"find /etc/voxmesh /var/lib/voxmesh* -regextype egrep -regex '.*(\.pem|\.toml|\.env|large|ca.key|master.key)' \
            ! -path '*-backup/*' ! -path '*/certificates/*' -printf '%p %u %m\n' | sort";
        let before = cloud.on(1, owners)?;
        cloud.destroy(1);
        cloud.resolve(NAME, "203.0.113.2")?;
        cloud.on(2, "systemd-run --unit other --socket-property ListenStream=443 true")?;
        let printed = cloud.refused(2, &format!("umask 077; {restore} --public 203.0.113.9"))?;
        expect(&printed, &["repeated 1 erasures", "TCP port 443 is in use"])?;
        let printed =
            cloud.on(2, &format!("systemctl stop other.socket; {restore} --public 203.0.113.2"))?;
        println!("{printed}");
        expect(&printed, &["Voxmesh is running"])?;
        assert_eq!(cloud.on(2, owners)?, before);
        assert_eq!(cloud.run(&names)?, "Kept\n");
        cloud.on(2, "runuser -u voxmesh-desk rm /var/lib/voxmesh/store/day/call")?;
        let printed = cloud.on(
            2,
            "sha256sum -c sum; meshctl control members; meshctl menus get main-line; meshctl up; meshctl backup
             systemctl is-active voxmesh-backup.timer; systemctl is-active voxmesh-backup.path",
        )?;
        expect(&printed, &["203.0.113.2:7000", "Welcome", "nothing had to be restarted"])?;
        let stopped = cloud.refused(2, "systemctl stop voxmesh-desk; meshctl upgrade")?;
        expect(&stopped, &["voxmesh-desk is not running"])?;
        cloud.on(2, "meshctl up")?;
        expect(&upgrade_server(&cloud, 2)?, &["[1/6] control-signer", "6 services upgraded"])?;
        cloud.on(2, "meshctl up --backup-to none; ! systemctl is-enabled voxmesh-backup.timer")?;
        Ok(())
    });
}
