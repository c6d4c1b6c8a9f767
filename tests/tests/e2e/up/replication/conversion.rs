//! From SQLite on one host to PostgreSQL on three.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::OWN_NAME;
use super::site::{REPLICATE, Site, measured};
use super::writer::{MESSAGES, Writer, customer, find_messages, join, message};
use crate::up::INTERRUPT;

const LOADED_MESSAGES: usize = 10_000;
/// A customer may send 60 without a pause.
const MESSAGES_PER_CUSTOMER: usize = 50;
const LOADERS: usize = 4;

pub(super) fn load_messages(site: &Site) -> JoinHandle<Result<()>> {
    let loaders = Vec::from_iter((0..LOADERS).map(|first| {
        let api = site.api.at(&[1]);
        std::thread::spawn(move || {
            for number in (first..LOADED_MESSAGES / MESSAGES_PER_CUSTOMER).step_by(LOADERS) {
                let mut chat = customer(&api, &format!("old-{number}"));
                for count in 0..MESSAGES_PER_CUSTOMER {
                    chat.post(MESSAGES, &message(&format!("old-{number}-{count}")))?;
                }
            }
            Ok(())
        })
    }));
    std::thread::spawn(|| loaders.into_iter().try_for_each(join))
}

pub(super) async fn desk_stops_only_briefly(site: &mut Site) -> Result<()> {
    let mut session = site.log_in()?;
    let writer = Writer::start(&site.api, "conversion").await?;
    let began = Instant::now();
    let printed = site.cloud.on(1, &format!("{REPLICATE} {OWN_NAME}"))?;
    let duration = began.elapsed();
    site.follow_instructions(&printed).await?;
    writer.await_write(Instant::now()).await?;
    let pause = writer.finish(&mut site.api)?;
    measured("the command, with 10,000 messages", duration, Duration::from_mins(5))?;
    measured("desk's pause during the command", pause, Duration::from_mins(1))?;
    let count = find_messages(&mut site.api, "old-")?.len();
    ensure!(count == LOADED_MESSAGES, "{count} of the old messages are left");
    ensure!(!site.cloud.on(1, "meshctl doctor || :")?.contains("desk_one_host"));
    session.get("/v1/me").map(drop)
}

pub(super) async fn it_completes_after_each_interruption(site: &mut Site) -> Result<()> {
    let writer = Writer::start(&site.api, "before").await?;
    writer.finish(&mut site.api)?;
    let before = find_messages(&mut site.api, "before-")?;
    let interrupt = format!(
        "ISSUED='setting up' LAST='deleting the SQLite database'
        interrupt /etc/voxmesh/database/ca.key {REPLICATE}"
    );
    println!("{}", site.cloud.on(1, &format!("{INTERRUPT}\n{interrupt}"))?);
    site.replicate().await?;
    ensure!(find_messages(&mut site.api, "before-")?.keys().eq(before.keys()));
    Ok(())
}

pub(super) async fn it_works_without_ssh(site: &mut Site) -> Result<()> {
    let command = format!("{REPLICATE} --no-ssh");
    site.cloud.drop_packets("tcp dport 22")?;
    let printed = site.cloud.refused(1, &command)?;
    site.cloud.heal()?;
    let lines = Vec::from_iter(printed.lines().filter(|line| line.contains("| ssh root@")));
    ensure!(lines.len() == 2, "{printed}");
    site.cloud.on(1, &lines.join("\n"))?;
    site.cloud.drop_packets("tcp dport 22")?;
    let printed = site.cloud.on(1, &command)?;
    site.cloud.heal()?;
    site.follow_instructions(&printed).await
}
