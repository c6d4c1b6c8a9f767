//! Logging in through an OpenID Connect provider, whose groups may decide the roles.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::extract::State;
use axum::http::header::SET_COOKIE;
use axum::http::request::Parts;
use axum::response::{AppendHeaders, IntoResponse as _, Redirect, Response};
use axum::routing::get;
use mesh_web::oidc::{self, Claims, Client, Login};
use mesh_web::request::{cookie, parameter};
use tokio::sync::Semaphore;

use super::sessions::{self, Browser, Method};
use crate::access::users::{User, UserInput};
use crate::access::{cookie_name, set_cookie};
use crate::http::limits::client;
use crate::store::args;
use crate::{Desk, audit, journal};

const LOGIN_COOKIE: &str = "desk-login";
const LOGIN_LIFETIME: Duration = Duration::from_mins(10);

struct Provider {
    desk: Arc<Desk>,
    client: Client,
    /// Anybody can make desk call the provider.
    requests: Semaphore,
}

pub fn routes(desk: &Arc<Desk>) -> Result<Router> {
    let Some(settings) = &desk.config.oidc else { return Ok(Router::new()) };
    let provider = Provider {
        client: settings.client(&desk.config.url)?,
        desk: desk.clone(),
        requests: Semaphore::new(32),
    };
    let begin = async |State(provider): State<Arc<Provider>>| or_login_page(provider.begin().await);
    let finish = async |State(provider): State<Arc<Provider>>, head: Parts| {
        or_login_page(provider.finish(&head).await)
    };
    let routes =
        Router::new().route("/auth/login", get(begin)).route("/auth/callback", get(finish));
    Ok(routes.with_state(Arc::new(provider)))
}

/// The cause stays out of the URL, where anybody could write one.
fn or_login_page(result: Result<Response>) -> Response {
    result.unwrap_or_else(|error| {
        tracing::warn!("a login by single sign-on failed: {error:#}");
        Redirect::to("/#refused").into_response()
    })
}

impl Provider {
    async fn begin(&self) -> Result<Response> {
        let _permit = self.requests.try_acquire().context("there are too many logins at once")?;
        let login = Login::new()?;
        let url = self.client.authorization_url(&login).await?;
        let cookie = set_cookie(&self.desk, LOGIN_COOKIE, &login.0, LOGIN_LIFETIME);
        Ok(([(SET_COOKIE, cookie)], Redirect::to(url.as_str())).into_response())
    }

    async fn finish(&self, head: &Parts) -> Result<Response> {
        let Parts { uri, headers, .. } = head;
        let _permit = self.requests.try_acquire().context("there are too many logins at once")?;
        let login = cookie(headers, &cookie_name(&self.desk, LOGIN_COOKIE));
        let login = Login(
            login.context("no login was begun in this browser in the last 10 minutes")?.into(),
        );
        let code = parameter(uri, "code").with_context(|| {
            let field = |name: &str| (name.to_owned(), parameter(uri, name).into());
            let error = Claims::from_iter(["error", "error_description"].map(field));
            format!("the provider answered {:?}", oidc::describe_error(&error).unwrap_or_default())
        })?;
        let claims =
            self.client.finish(&login, &parameter(uri, "state").unwrap_or_default(), &code).await?;
        let browser = Browser { client: &client(&self.desk, head), headers };
        let session = log_in(&self.desk, &claims, browser).await?;
        let cookies = [
            (SET_COOKIE, session),
            (SET_COOKIE, set_cookie(&self.desk, LOGIN_COOKIE, "", Duration::ZERO)),
        ];
        Ok((AppendHeaders(cookies), Redirect::to("/")).into_response())
    }
}

async fn log_in(desk: &Desk, claims: &Claims, browser: Browser<'_>) -> Result<String> {
    let settings = desk.config.oidc.as_ref().context("there is no [oidc]")?;
    let text = |name| claims.get(name).and_then(|value| value.as_str());
    let subject = text("sub").context("the ID token has no subject")?;
    let email = oidc::email(claims, settings.trust_unverified_email)?;
    let mut db = desk.store.write().await?;
    let known = match User::find(&mut db, "oidc_subject", subject).await? {
        Some(user) => Some(user),
        None => User::find(&mut db, "email", &email).await?,
    };
    let other_subject = known
        .as_ref()
        .and_then(|user| user.secrets.oidc_subject.as_ref())
        .filter(|its| *its != subject);
    ensure!(other_subject.is_none(), "{email} belongs to another user of the provider");
    let mut rights = known.as_ref().map(|user| user.rights.clone()).unwrap_or_default();
    if !settings.roles.is_empty() {
        let claim = settings.groups_claim.as_deref();
        oidc::check_group_overage(claims, claim).with_context(|| email.clone())?;
        let groups: Vec<_> = oidc::groups(claims, claim).collect();
        ensure!(
            !groups.is_empty(),
            "the provider sent no groups of {email}: check oidc.groups_claim; \
             for Google, which has none, remove oidc.roles and create the users"
        );
        let held = settings
            .roles
            .iter()
            .filter(|(_, its)| its.iter().any(|group| groups.contains(&group.as_str())));
        rights.roles = held.map(|(role, _)| *role).collect();
    }
    ensure!(!rights.is_disabled, "{email} is disabled");
    ensure!(!rights.roles.is_empty(), "{email} has no role: check oidc.roles, or create the user");
    let has_new_roles = known.as_ref().is_none_or(|user| user.rights.roles != rights.roles);
    let name =
        known.as_ref().map(|user| user.name.as_str()).or(text("name")).unwrap_or(&email).to_owned();
    let id =
        UserInput { email, name, rights, sms_anywhere: None, is_confined: None, version: None }
            .store(desk, &mut db, known.as_ref().map(|user| &*user.id))
            .await?;
    // From now on the provider alone decides who gets in.
    let sql = "UPDATE account SET oidc_subject = $2, password = NULL, totp = NULL \
        WHERE id = $1 AND oidc_subject IS NULL";
    journal::run(&mut db, sql, args![&id, subject]).await?;
    if has_new_roles {
        audit::add(&mut db, "desk", "user.update", &id).await?;
    }
    sessions::begin(desk, db, &id, Method::SingleSignOn, browser).await
}
