//! Invitations, password resets and their confirmations: a login link by e-mail.

use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use desk_platform::access::links::{LoginLink, create_mailed_link, identify_browser};
use desk_platform::access::users::User;
use desk_platform::error::{conflict, not_found, read_email};
use desk_platform::health::Level;
use desk_platform::http::limits::{Admission, Rate, throttled};
use desk_platform::http::{Api, Context, Done, Empty, Id, NoParams, WithCookies};
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::restored_at;
use desk_platform::roles::Scope;
use desk_platform::security::Security;
use desk_platform::settings::Section as _;
use desk_platform::user_language::{self, Translator};
use desk_platform::{App, Desk, MINUTE, Timestamp, audit, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::outbox::{Purpose, UserMail, find_channel_for, queue_for_user};

const INVITATION_LIFETIME: Duration = Duration::from_hours(72);
const RESET_LIFETIME: Duration = Duration::from_mins(30);
const RESETS_OF_CLIENT: Rate = Rate { burst: 10, interval: MINUTE };
/// It is shorter than the lifetime, so a user whose resets a stranger uses up has a valid link.
const RESETS_OF_USER: Rate = Rate { burst: 3, interval: Duration::from_mins(20) };

pub(super) fn register(app: &mut App) {
    app.routes(routes);
    app.job::<SendLink>();
    app.job::<SendConfirmation>();
    let fix = "set mail_channel in Settings, Security to an e-mail channel";
    app.check("login mail", Level::Warning, fix, |desk| Box::pin(check(desk)));
}

fn routes(api: &mut Api) {
    api.route(
        "POST /v1/users/{id}/invitation",
        Scope::Admin,
        "Send the user a login link by e-mail, which works for three days",
        invite,
    );
    api.route(
        "POST /auth/resets",
        Scope::Public,
        "Send a login link for 30 minutes, if the address is a user's",
        reset,
    );
    api.route(
        "POST /auth/link-confirmations",
        Scope::Public,
        "Send the user of a mailed link another, which works in this browser for 30 minutes",
        confirm,
    );
}

fn can_use_link(user: &User) -> bool {
    !user.rights.is_disabled && !user.uses_sso
}

async fn invite(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let user = User::find(&mut db, "id", &id).await?.ok_or_else(|| not_found("user"))?;
    ensure!(
        can_use_link(&user),
        conflict(
            "NO_LOCAL_LOGIN",
            "this user is disabled, or uses single sign-on",
            "choose another"
        )
    );
    find_channel_for(&cx, &mut db, Purpose::Invitation).await?;
    user_language::inherit(&mut db, &user.id, &cx.principal.id).await?;
    let job = SendLink { is_invitation: true, ..SendLink::new(user.email, None) };
    jobs::add(&cx, &mut db, &job, None).await?;
    cx.commit(db, "user.invite", &id).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Reset {
    email: String,
}

/// Only the job looks for the user, so neither the answer nor its time tells whether there is one.
async fn reset(cx: Context, _: NoParams, Reset { email }: Reset) -> Result<WithCookies> {
    let email = read_email("email", &email)?;
    let limiter = &cx.state::<Admission>().resets;
    limiter.take(cx.client_address.clone(), RESETS_OF_CLIENT)?;
    ensure!(!jobs::is_full(&cx), throttled("login"));
    let (browser, cookie) = identify_browser(&cx, &cx.headers)?;
    let mut db = cx.store.write().await?;
    find_channel_for(&cx, &mut db, Purpose::Reset).await?;
    if limiter.take(cx.keys.hash("reset", &email), RESETS_OF_USER).is_ok() {
        jobs::add(&cx, &mut db, &SendLink::new(email, Some(browser)), None).await?;
    }
    db.commit().await?;
    Ok(WithCookies(vec![cookie], Done { id: String::new() }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct MailedLink {
    secret: String,
}

/// The limit is that of the link, so that a stranger's resets do not use it up.
async fn confirm(
    cx: Context,
    _: NoParams,
    MailedLink { secret }: MailedLink,
) -> Result<WithCookies> {
    let link = LoginLink::find(&cx, &secret).await?;
    let mail_id = link.mail_id().ok_or_else(|| {
        conflict("NOT_MAILED", "this link needs no confirmation", "use POST /auth/link")
    })?;
    ensure!(!jobs::is_full(&cx), throttled("login"));
    cx.state::<Admission>().resets.take(mail_id.to_owned(), RESETS_OF_USER)?;
    let (browser, cookie) = identify_browser(&cx, &cx.headers)?;
    let mut db = cx.store.write().await?;
    find_channel_for(&cx, &mut db, Purpose::Reset).await?;
    let job = SendLink { is_confirmation: true, ..SendLink::new(link.user.email, Some(browser)) };
    jobs::add(&cx, &mut db, &SendConfirmation(job), None).await?;
    db.commit().await?;
    Ok(WithCookies(vec![cookie], Done { id: String::new() }))
}

#[derive(Serialize, Deserialize)]
struct SendLink {
    email: String,
    is_invitation: bool,
    #[serde(default)]
    is_confirmation: bool,
    /// The browser that has asked for it.
    browser: Option<String>,
    since: Timestamp,
}

impl SendLink {
    fn new(email: String, browser: Option<String>) -> Self {
        Self { email, is_invitation: false, is_confirmation: false, browser, since: now() }
    }

    const fn purpose(&self) -> Purpose {
        if self.is_invitation { Purpose::Invitation } else { Purpose::Reset }
    }

    fn write(&self, translator: &Translator, link: &str) -> UserMail {
        let (subject, text) = match self.is_invitation {
            true => (
                "Your invitation to Voxmesh Desk",
                "You have been given an account for {0}. Open this link within three days, and click Log in. A second e-mail then confirms your browser, and you can set a password.\n\n{1}",
            ),
            false if self.is_confirmation => (
                "Confirm your login to Voxmesh Desk",
                "Open this link within 30 minutes, in the browser in which you have just clicked Log in:\n\n{1}\n\nIf you have not, somebody else has read your last e-mail from us. Tell your administrator, and do not forward this one.",
            ),
            false => (
                "Reset your password for Voxmesh Desk",
                "Open this link within 30 minutes to set a new password:\n\n{1}\n\nIf you have not asked for it, ignore this e-mail, and do not forward it. Your password stays as it is.",
            ),
        };
        UserMail {
            purpose: self.purpose(),
            subject: translator.text(subject).to_owned(),
            text: translator.fill(text, &[&self.email, link]),
            file: None,
        }
    }
}

#[async_trait]
impl Job for SendLink {
    const KIND: &str = "login_mail";
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        let lifetime = if self.is_invitation { INVITATION_LIFETIME } else { RESET_LIFETIME };
        let mut db = desk.store.write().await?;
        let is_current = now() < self.since + lifetime && restored_at(&mut db).await? < self.since;
        let user = User::find(&mut db, "email", &self.email).await?;
        // Otherwise a user could pass by the identity provider before the first login there.
        let is_reset = !self.is_invitation && !self.is_confirmation;
        let is_local = |user: &User| !is_reset || user.has_password || desk.config.oidc.is_none();
        let Some(user) = user.filter(|user| is_current && can_use_link(user) && is_local(user))
        else {
            return Ok(());
        };
        let id = new_id();
        let mail_id = self.purpose().mail_id(&id);
        let browser = self.browser.as_deref();
        let link = create_mailed_link(desk, &mut db, &user.id, &mail_id, browser, lifetime).await?;
        audit::add(&mut db, "desk", "user.link", &user.id).await?;
        let mail = self.write(&Translator::for_user(desk, &mut db, &user.id).await?, &link);
        // The link must still work when the last attempt delivers it.
        queue_for_user(desk, &mut db, &user, id, mail, lifetime / 3).await?;
        db.commit().await
    }
}

/// A kind that 0.4.0 does not know, and leaves to a newer instance. It would send a `login_mail` as a reset.
#[derive(Serialize, Deserialize)]
struct SendConfirmation(SendLink);

#[async_trait]
impl Job for SendConfirmation {
    const KIND: &str = "login_confirmation";
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, id: &str) -> Result<()> {
        self.0.run(desk, id).await
    }
}

async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    if Security::load(&mut db).await?.mail_channel.is_empty() {
        return Ok("no invitations or password resets are sent".to_owned());
    }
    let channel = find_channel_for(desk, &mut db, Purpose::Invitation).await?;
    Ok(format!("the channel {} sends it", channel.name))
}
