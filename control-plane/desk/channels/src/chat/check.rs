//! What `desk check` and `desk channel check` say about a web chat's settings.

use anyhow::{Result, ensure};
use desk_platform::Desk;
use desk_platform::health::Level;
use desk_platform::names::{Kind, Names};
use desk_records::conversations::channel::Channel;
use desk_records::conversations::channel::adapter::Diagnosis;

use super::mail::{check_daily_limit, find_mail_channel};
use super::{AskAddress, Chat};

/// Returns nothing for a channel of another kind.
pub(crate) async fn results(desk: &Desk, channel: &Channel) -> Result<Vec<Diagnosis>> {
    let Some(chat) = channel.settings::<Chat>() else { return Ok(Vec::new()) };
    let (level, message) = match chat.origins.is_empty() {
        true => (Level::Warning, "no website may embed it yet: add one to origins".to_owned()),
        false => (Level::Ok, format!("{} may embed it", chat.origins.join(", "))),
    };
    let (mail_level, mail_message) = check_mail(desk, channel, chat).await?;
    let reason = chat.mail_channel.is_none().then_some("NO_MAIL_CHANNEL");
    let mail = Diagnosis { reason, ..Diagnosis::new("e-mail", mail_level, mail_message) };
    Ok(vec![Diagnosis::new("websites", level, message), mail])
}

async fn check_mail(desk: &Desk, channel: &Channel, chat: &Chat) -> Result<(Level, String)> {
    let Some(name) = &chat.mail_channel else {
        let level =
            if chat.ask_address == Some(AskAddress::Never) { Level::Ok } else { Level::Warning };
        return Ok((
            level,
            "it has no mail_channel, so a visitor who leaves gets no reply".to_owned(),
        ));
    };
    let mut db = desk.store.read().await?;
    let works = async {
        find_mail_channel(desk, &mut db, name).await?;
        check_daily_limit(&mut db, &channel.name, chat).await
    };
    Ok(match works.await {
        Ok(()) => (Level::Ok, format!("unseen replies are sent through {name}")),
        Err(error) => (Level::Failure, error.to_string()),
    })
}

pub(super) async fn check_all(desk: &Desk) -> Result<String> {
    let channels = Channel::all(desk, &mut desk.store.read().await?).await?;
    let names = Names::load(&mut desk.store.read().await?, Kind::Channel).await?;
    let mut problems = Vec::new();
    for channel in &channels {
        let Some(chat) = channel.settings::<Chat>() else { continue };
        let (level, message) = check_mail(desk, channel, chat).await?;
        if level != Level::Ok {
            problems.push(format!("channel {}: {message}", names.get(&channel.name)));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("; "));
    Ok("no channel lacks its mail_channel".to_owned())
}
