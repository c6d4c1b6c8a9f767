//! Reads each mailbox from a stored cursor, and changes nothing in it. One instance does this at a time.
//!
//! After a change of UIDVALIDITY it reads the folder again, and `inbound` drops what it knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use async_imap::types::{Fetch, Mailbox, UnsolicitedResponse};
use async_imap::{Authenticator, Client};
use desk_platform::documents::Document;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::Db;
use desk_platform::{DAY, Desk, MINUTE, SECOND, Timestamp, new_id, now, rfc3339};
use desk_records::contacts::upgrade::can_file_mail;
use desk_records::conversations::channel::{self, Channel, Incoming, Link};
use desk_records::conversations::inbound;
use desk_records::conversations::message::Content;
use desk_records::conversations::message::login_links::revoke_links_in_file;
use desk_records::outbox;
use futures_util::TryStreamExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::cursor::{Cursor, Failures};
use super::parse::{self, Mail, Policy};
use super::senders::{self, Survey};
use super::{Email, LOGIN_TIMEOUT, Server};

/// An attachment of 25 MiB in base64, with room to spare. Of a larger mail only the header is read.
const MAIL_BYTES_MAX: u32 = 40 << 20;
const BATCH: usize = 200;
/// Once desk has stopped this often while it read a mail, only its header is read.
const INTERRUPTIONS_MAX: u8 = 2;
/// Once the server has not given out a mail on so many connections, only its header is asked for, and then nothing.
const REFUSALS_MAX: u8 = 3;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Mail servers lock accounts, so after so many refused logins in a row the pause grows further.
const QUICK_LOGINS: u32 = 8;
const REFUSED_PAUSE_MAX: Duration = Duration::from_mins(16);
const LEASE: Duration = MINUTE;

/// The client does not tell a refusal from a mail that was just deleted. The next search does.
const MISSING: &str = "the server did not give out a mail that it had listed";
const SET_ASIDE: &str = "desk stopped twice while it read this e-mail: open it in the mailbox";
const NO_MINORS_KEY: &str =
    "minors have e-mail addresses, so only an instance with minors_key reads mail";

type Session = async_imap::Session<TlsStream<TcpStream>>;

pub(crate) async fn check(desk: &Desk, db: &mut Db, channel: &Channel) -> Result<()> {
    let read_at = last_read(db, channel).await?;
    let is_current = read_at > now() - 10 * MINUTE;
    ensure!(is_current || can_file_mail(desk, db).await?, NO_MINORS_KEY);
    ensure!(
        is_current,
        "the mailbox was last read at {}: see the log of desk serve",
        rfc3339(read_at)
    );
    Ok(())
}

/// Returns the present time for a channel without a mailbox.
pub(crate) async fn last_read(db: &mut Db, channel: &Channel) -> Result<Timestamp> {
    let cursor = Cursor::load(db, &channel.name).await?.filter(|_| channel.kind == channel::EMAIL);
    Ok(cursor.map_or(now(), |cursor| cursor.read_at))
}

/// The text is sent once. A second challenge is an error, which needs an empty answer.
struct XOAuth2(String);

impl Authenticator for XOAuth2 {
    type Response = String;

    fn process(&mut self, _: &[u8]) -> String {
        std::mem::take(&mut self.0)
    }
}

async fn log_in(link: &Link<'_>, email: &Email) -> Result<Session> {
    let Server { host, addresses, is_tls } = Server::resolve(link, &email.imap).await?;
    let (mut stream, _) = mesh_storage::http::dial(&addresses, None).await?;
    stream.set_nodelay(true)?;
    if !is_tls {
        let mut plain = Client::new(stream);
        plain.read_response().await?;
        plain.run_command_and_check_ok("STARTTLS", None).await?;
        stream = plain.into_inner();
    }
    let tls =
        TlsConnector::from(Arc::new(tokio::task::spawn_blocking(mesh_storage::http::tls).await??));
    let mut client = Client::new(tls.connect(host.try_into()?, stream).await?);
    if is_tls {
        client.read_response().await?;
    }
    let (user, secret) = email.credentials(link).await?;
    let session = match email.oauth {
        Some(_) => {
            client
                .authenticate(
                    "XOAUTH2",
                    XOAuth2(format!("user={user}\x01auth=Bearer {secret}\x01\x01")),
                )
                .await
        }
        None => client.login(user, secret).await,
    };
    session.map_err(|(error, _)| match error {
        async_imap::error::Error::No(_) => anyhow::Error::msg(LoginRefused(error.to_string())),
        error => anyhow!("the login failed: {error}"),
    })
}

#[derive(Debug)]
pub(crate) struct LoginRefused(pub(super) String);

impl std::fmt::Display for LoginRefused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the login failed: {}", self.0)
    }
}

pub(super) async fn open(link: &Link<'_>, email: &Email) -> Result<(Session, Mailbox)> {
    let open = async {
        let mut session = log_in(link, email).await?;
        let name = email.folder.as_deref().unwrap_or("INBOX");
        let folder = match session.examine(super::folder::encode(name)).await {
            // 0.3.0 needed the name in its encoded form.
            Err(error) if name.contains('&') => session.examine(name).await.map_err(|_| error),
            examined => examined,
        };
        let folder = folder.with_context(|| format!("the folder {name:?} cannot be opened"))?;
        anyhow::Ok((session, folder))
    };
    timeout(LOGIN_TIMEOUT, Box::pin(open))
        .await
        .ok()
        .context("it does not answer")
        .flatten()
        .with_context(|| email.imap.clone())
}

async fn fetch(session: &mut Session, uids: &str, items: &str) -> Result<Vec<Fetch>> {
    let fetch = async { session.uid_fetch(uids, items).await?.try_collect().await };
    Ok(timeout(COMMAND_TIMEOUT, Box::pin(fetch)).await??)
}

/// Reads a few headers of the newest mail.
pub(super) async fn survey(
    session: &mut Session,
    folder: &Mailbox,
    policy: &Policy,
) -> Result<Survey> {
    let mut survey = Survey::default();
    if folder.exists > 0 {
        let range = format!("{}:*", folder.exists.saturating_sub(senders::MAILS_READ) + 1);
        let fetch = async { session.fetch(range, senders::ITEMS).await?.try_collect().await };
        let fetched: Vec<Fetch> = timeout(COMMAND_TIMEOUT, Box::pin(fetch)).await??;
        fetched.iter().filter_map(Fetch::header).for_each(|header| survey.add(policy, header));
    }
    Ok(survey)
}

/// 0.3.0 took every `Reply-To` for the sender, so its channels have forms that their documents do not name.
async fn inherit_forms(
    link: &Link<'_>,
    email: &Email,
    session: &mut Session,
    folder: &Mailbox,
) -> Result<()> {
    let Link { desk, channel } = *link;
    if senders::load_forms(desk, &mut desk.store.read().await?, &channel.name).await?.is_some() {
        return Ok(());
    }
    let forms = survey(session, folder, &email.policy(link).await?).await?.forms();
    let mut db = desk.store.write().await?;
    senders::save_forms(desk, &mut db, &channel.name, &forms).await?;
    db.commit().await
}

/// What the server says about a mail before it is fetched.
#[derive(Clone, Copy)]
struct Summary {
    uid: u32,
    size: Option<u32>,
    at: Option<Timestamp>,
}

async fn fetch_summaries(session: &mut Session, uids: &[u32]) -> Result<Vec<Summary>> {
    let list = Vec::from_iter(uids.iter().map(u32::to_string)).join(",");
    let fetched = fetch(session, &list, "(RFC822.SIZE INTERNALDATE)").await?;
    let summary = |uid: &u32| {
        let found = fetched.iter().find(|it| it.uid == Some(*uid) && it.size.is_some())?;
        let at = found.internal_date().map(|date| Timestamp::from_millis(date.timestamp_millis()));
        Some(Summary { uid: *uid, size: found.size, at })
    };
    uids.iter().map(summary).collect::<Option<_>>().context(MISSING)
}

async fn gives_out(session: &mut Session, uid: Option<u32>) -> bool {
    let Some(uid) = uid else { return false };
    let fetched = fetch(session, &uid.to_string(), "BODY.PEEK[]<0.1>").await;
    fetched.is_ok_and(|all| all.iter().any(|it| it.body().is_some()))
}

async fn fetch_raw(session: &mut Session, uid: u32, is_cut: bool) -> Result<Vec<u8>> {
    let items = if is_cut { "BODY.PEEK[HEADER]" } else { "BODY.PEEK[]" };
    let fetched = fetch(session, &uid.to_string(), items).await?;
    fetched.iter().find_map(|it| it.body().or(it.header()).map(Vec::from)).context(MISSING)
}

async fn store(
    link: &Link<'_>,
    mail: Mail,
    summary: Summary,
    problem: Option<String>,
) -> Result<()> {
    revoke_links_in_file(link.desk, &mail.raw).await?;
    let (mut incoming, bounce) = parse::read(mail).await;
    incoming.content.sent_at = summary.at;
    incoming.rank = i64::from(summary.uid % 1_000_000);
    if let Some(problem) = problem {
        tracing::warn!(channel = link.channel.name, uid = summary.uid, "{problem}");
        incoming.content.problem = Some(problem);
    }
    if let Some(bounce) = bounce
        && outbox::apply_bounce(link.desk, &link.channel.name, &bounce).await?
    {
        return Ok(());
    }
    inbound::receive(link.desk, link.channel, incoming).await
}

fn describe_refusal(uid: u32) -> String {
    format!(
        "the server does not give out this e-mail: open it in the mailbox, where its UID is {uid}"
    )
}

/// Tells the agents of a mail of which the server gives out nothing.
async fn store_placeholder(link: &Link<'_>, cursor: &Cursor, uid: u32) -> Result<()> {
    let problem = describe_refusal(uid);
    tracing::warn!(channel = link.channel.name, uid, "{problem}");
    let content = Content { problem: Some(problem), is_automatic: true, ..Content::default() };
    let id = format!("{} {uid}", cursor.folder);
    let incoming = Incoming { thread: id.clone(), id, content, ..Incoming::default() };
    inbound::receive(link.desk, link.channel, incoming).await
}

/// Notes the attempt first, so that a mail which crashes desk cannot do so at every start.
async fn store_counted(
    link: &Link<'_>,
    policy: &Policy,
    session: &mut Session,
    summary: Summary,
    cursor: &mut Cursor,
) -> Result<()> {
    let uid = summary.uid;
    let earlier = cursor.interrupted.of(uid);
    let problem = match cursor.refused.of(uid) {
        REFUSALS_MAX.. => Some(describe_refusal(uid)),
        _ => (earlier >= INTERRUPTIONS_MAX).then(|| SET_ASIDE.to_owned()),
    };
    let is_cut = problem.is_some() || summary.size > Some(MAIL_BYTES_MAX);
    cursor.interrupted = Failures { uid, count: earlier.saturating_add(1) };
    cursor.commit(link).await?;
    let fetched = fetch_raw(session, uid, is_cut).await;
    // An error is no crash.
    cursor.interrupted.count = earlier;
    let raw = match fetched {
        Ok(raw) => raw,
        Err(error) => return Err(cursor.refuse(link, uid, error).await),
    };
    match store(link, Mail { raw, is_cut, policy: policy.clone() }, summary, problem).await {
        Ok(()) => Ok(()),
        Err(error) => cursor.commit(link).await.and(Err(error)),
    }
}

async fn read_batch(
    link: &Link<'_>,
    policy: &Policy,
    session: &mut Session,
    uids: &[u32],
    since: Timestamp,
    cursor: &mut Cursor,
) -> Result<()> {
    let Some(&first) = uids.first() else { return Ok(()) };
    let summaries = match cursor.refused.of(first) {
        count if count > REFUSALS_MAX => {
            store_placeholder(link, cursor, first).await?;
            cursor.last_uid = first;
            Vec::new()
        }
        _ => match fetch_summaries(session, uids).await {
            Ok(summaries) => summaries,
            Err(error) => return Err(cursor.refuse(link, first, error).await),
        },
    };
    for summary in summaries {
        if summary.at.is_none_or(|at| at >= since) || summary.uid >= cursor.first_new_uid {
            store_counted(link, policy, session, summary, cursor).await?;
        }
        cursor.last_uid = summary.uid;
    }
    cursor.refused = Failures::default();
    cursor.commit(link).await
}

/// Reads the next batch, and returns whether there was one.
async fn read_new(
    link: &Link<'_>,
    email: &Email,
    session: &mut Session,
    cursor: &mut Cursor,
) -> Result<bool> {
    let search = session.uid_search(format!("UID {}:*", cursor.last_uid.saturating_add(1)));
    let found = timeout(COMMAND_TIMEOUT, Box::pin(search)).await??;
    // `*` matches the newest mail even if it is below the range.
    let mut uids = Vec::from_iter(found.into_iter().filter(|uid| *uid > cursor.last_uid));
    uids.sort_unstable();
    let days = Settings::load(&mut link.desk.store.read().await?)
        .await?
        .retention
        .adult
        .conversations_days;
    let kept_since = if days == 0 { Timestamp::EPOCH } else { now() - days * DAY };
    let since = kept_since.max(cursor.created_at - SECOND - u32::from(email.import_days) * DAY);
    // In an outage the server refuses every mail, and none may be given up.
    if cursor.refused.count >= REFUSALS_MAX {
        let later = uids.last().filter(|uid| **uid > cursor.refused.uid);
        if !gives_out(session, later.copied()).await {
            cursor.refused.count = REFUSALS_MAX - 1;
        }
    }
    // After a failure each mail is asked for alone, which shows the one that the server refuses.
    let (singles, rest) =
        uids.split_at(if cursor.refused.count > 0 { BATCH.min(uids.len()) } else { 0 });
    for batch in singles.chunks(1).chain(rest.chunks(BATCH)) {
        let policy = email.policy(link).await?;
        Box::pin(read_batch(link, &policy, session, batch, since, cursor)).await?;
    }
    Ok(!uids.is_empty())
}

/// Runs until the connection fails or another instance has the lease.
async fn follow(link: &Link<'_>, email: &Email, holder: &str) -> Result<()> {
    let lease = format!("mailbox_lease {}", link.channel.name);
    let hold = || async {
        let may_read = can_file_mail(link.desk, &mut link.desk.store.read().await?).await?;
        ensure!(may_read, NO_MINORS_KEY);
        link.desk.store.lease(&lease, holder, LEASE).await
    };
    if !hold().await? {
        return Ok(());
    }
    let (mut session, folder) = open(link, email).await?;
    inherit_forms(link, email, &mut session, &folder).await?;
    let can_idle = timeout(LOGIN_TIMEOUT, session.capabilities()).await??.has_str("IDLE");
    let mut cursor = Cursor::load(&mut link.desk.store.read().await?, &link.channel.name)
        .await?
        .unwrap_or_default();
    let place =
        format!("{} {} {:?} {:?}", email.imap, email.mailbox()?.email, email.user, email.folder);
    let identity = link
        .desk
        .keys
        .hash("folder", &format!("{place} {} {:?}", email.import_days, folder.uid_validity));
    if cursor.folder != identity {
        cursor = Cursor {
            folder: identity,
            last_uid: 0,
            interrupted: Failures::default(),
            refused: Failures::default(),
            first_new_uid: folder.uid_next.unwrap_or(u32::MAX),
            ..cursor
        };
    }
    while hold().await? {
        let was_new = read_new(link, email, &mut session, &mut cursor).await?;
        // The server does not repeat in IDLE what it has announced during a command.
        let announced = std::iter::from_fn(|| session.unsolicited_responses.try_recv().ok());
        if announced.filter(|response| matches!(response, UnsolicitedResponse::Exists(_))).count()
            > 0
            || was_new
        {
            continue;
        }
        cursor.commit(link).await?;
        if can_idle {
            session = timeout(IDLE_TIMEOUT + LOGIN_TIMEOUT, Box::pin(idle(session))).await??;
        } else {
            tokio::time::sleep(POLL_INTERVAL).await;
            timeout(LOGIN_TIMEOUT, session.noop()).await??;
        }
    }
    Ok(())
}

async fn idle(session: Session) -> Result<Session> {
    let mut idle = session.idle();
    idle.init().await?;
    let (wait, _interrupt) = idle.wait();
    if let Ok(ended) = timeout(IDLE_TIMEOUT, wait).await {
        ended?;
    }
    Ok(idle.done().await?)
}

async fn keep_following(desk: Arc<Desk>, channel: Channel, holder: String) {
    let Some(email) = channel.settings::<Email>() else { return };
    let mut pause = Duration::from_secs(1);
    let mut refusals = 0_u32;
    loop {
        let began = now();
        let outcome = Box::pin(follow(&channel.link(&desk), email, &holder)).await;
        let is_failing = outcome.is_err() && now() < began + LEASE;
        let is_refused = outcome.as_ref().is_err_and(anyhow::Error::is::<LoginRefused>);
        refusals = if is_refused { refusals.saturating_add(1) } else { 0 };
        if let Err(error) = outcome {
            tracing::warn!(channel = channel.name, "the mailbox cannot be read: {error:#}");
        }
        pause = if is_failing { next_pause(pause, refusals) } else { Duration::from_secs(1) };
        tokio::time::sleep(pause).await;
    }
}

fn next_pause(pause: Duration, refusals: u32) -> Duration {
    (pause * 2).min(if refusals > QUICK_LOGINS { REFUSED_PAUSE_MAX } else { RETRY_PAUSE_MAX })
}

/// Keeps one task for each version of an e-mail channel.
pub(crate) async fn follow_all(desk: Arc<Desk>) {
    let holder = new_id();
    let mut tasks: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
    loop {
        let documents =
            async { Document::all(&mut desk.store.read().await?, channel::DOCUMENT).await };
        if let Ok(documents) = documents.await {
            let wanted = BTreeMap::from_iter(documents.iter().map(|it| (it.fingerprint(), it)));
            tasks
                .extract_if(.., |key, _| !wanted.contains_key(key))
                .for_each(|(_, task)| task.abort());
            for (key, document) in wanted {
                if !tasks.contains_key(&key)
                    && let Ok(channel) = Channel::open(&desk, document)
                {
                    tasks.insert(
                        key,
                        tokio::spawn(keep_following(desk.clone(), channel, holder.clone())),
                    );
                }
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refused_login_is_repeated_less_than_once_a_minute() {
        let after = |is_refused: bool| {
            let failures = (1..=20).map(|count| if is_refused { count } else { 0 });
            failures.fold(Duration::from_secs(1), next_pause).as_secs()
        };
        assert_eq!([after(false), after(true)], [60, 960]);
    }
}
