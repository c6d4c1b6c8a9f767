//! What a menu asks during a call: who the caller is, and the survey after the conversation.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesh_web::request::header;
use serde_json::{Map, Value, json};

use crate::access::users::spoken_language;
use crate::contacts::{Person, Profile, find_by_phone};
use crate::error::invalid;
use crate::settings::{Section as _, Settings};
use crate::store::{Db, args};
use crate::{DAY, Desk, connectors, now, webhooks};

const BODY_BYTES_MAX: usize = 64 << 10;

pub(crate) type Form = BTreeMap<String, String>;

/// Returns the text that `X-Twilio-Signature` signs.
pub(crate) fn signed_text(url: &str, form: &Form) -> String {
    form.iter().fold(url.to_owned(), |text, (name, value)| text + name + value)
}

/// `scheme` is `http` or `ws`.
pub(crate) fn check_signature(desk: &Desk, head: &Parts, form: &Form, scheme: &str) -> Result<()> {
    let field = |name| header(&head.headers, name).ok().flatten().unwrap_or_default();
    let tag = STANDARD.decode(field("x-twilio-signature")).unwrap_or_default();
    // The mesh may use another address than browsers do.
    let origins = [
        desk.config.url.replacen("http", scheme, 1),
        format!("{scheme}://{}", field("host")),
        format!("{scheme}s://{}", field("host")),
    ];
    let is_signed = super::secrets(desk)?.iter().any(|secret| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        origins.iter().any(|origin| {
            let text = signed_text(&format!("{origin}{}", head.uri), form);
            hmac::verify(&key, text.as_bytes(), &tag).is_ok()
        })
    });
    is_signed.then_some(()).ok_or_else(super::unsigned)
}

pub(crate) fn escape(text: &str) -> String {
    let text = text.replace(|c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'), " ");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

pub(crate) fn say(language: &str, text: &str) -> String {
    match text.trim() {
        "" => String::new(),
        text => format!("<Say language=\"{language}\">{}</Say>", escape(text)),
    }
}

pub(crate) fn twiml(verbs: &str) -> Response {
    let document = format!("<Response>{verbs}</Response>");
    mesh_host::http::respond(StatusCode::OK, "text/xml; charset=utf-8", document)
}

pub(crate) async fn read_form(desk: &Desk, request: Request) -> Result<Form> {
    let (head, body) = request.into_parts();
    let body = desk.admission.read_body(body, BODY_BYTES_MAX).await?;
    let form: Form = url::form_urlencoded::parse(&body).into_owned().collect();
    check_signature(desk, &head, &form, "http")?;
    let is_own = form.get("AccountSid").and_then(|sid| sid.strip_prefix("AC"))
        == Some(&desk.config.mesh.tenant);
    ensure!(is_own, invalid("AccountSid", "is not the tenant in desk.toml"));
    Ok(form)
}

/// Returns the number of the party that is not the tenant.
pub(crate) fn customer(form: &Form) -> &str {
    let is_outbound =
        form.get("Direction").is_some_and(|direction| direction.starts_with("outbound"));
    form.get(if is_outbound { "To" } else { "From" }).map_or("", String::as_str)
}

async fn find_person(desk: &Desk, db: &mut Db, phone: &str) -> Result<Option<Person>> {
    match find_by_phone(&desk.keys, db, phone).await? {
        Some(id) => Person::find(db, &id).await,
        None => Ok(None),
    }
}

/// Only reads, so that its answer waits for no disk.
pub(super) async fn lookup(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    let form = read_form(desk, request).await?;
    let phone = customer(&form);
    let mut db = desk.store.read().await?;
    let Some(person) = find_person(desk, &mut db, phone).await? else {
        if phone.starts_with('+') {
            connectors::prefetch(
                desk,
                Profile { phones: vec![phone.to_owned()], ..Profile::default() },
            );
        }
        return Ok(mesh_host::http::json(&"{}"));
    };
    let mut answer = Map::from_iter([("data".to_owned(), json!({ "contact": person.root.id }))]);
    // Without the key of minors, such a caller is routed like any other.
    let profile = if desk.keys.of_class(person.root.is_minor).is_ok() {
        person.profile(&desk.keys)?
    } else {
        Profile::default()
    };
    let settings = Settings::load(&mut db).await?;
    answer
        .extend(profile.is_vip.then(|| ("priority_s".to_owned(), settings.vip_priority_s.into())));
    let language = spoken_language(&mut db, &profile.language).await?;
    answer.extend(language.map(|language| ("language".to_owned(), language.into())));
    let (ids, mut values) = person.ids();
    values.push((now() - i64::from(settings.last_agent_days) * DAY).into());
    let sql = format!(
        "SELECT agent FROM call JOIN ticket ON ticket.call_id = call.id WHERE contact_id IN ({ids}) \
         AND started_at > ${} AND agent IS NOT NULL AND kind <> 'consultation' \
         ORDER BY started_at DESC, entered_at DESC LIMIT 1",
        values.len()
    );
    answer.extend(
        db.one::<String>(&sql, values).await?.map(|agent| ("last_agent".to_owned(), agent.into())),
    );
    if !person.root.is_minor {
        connectors::prefetch(desk, profile);
    }
    Ok(mesh_host::http::json(&Value::Object(answer)))
}

/// Asks the question, and stores the key that comes back.
pub(super) async fn survey(desk: &Desk, request: Request) -> Result<Response> {
    let form = read_form(desk, request).await?;
    let call = form
        .get("CallSid")
        .and_then(|sid| sid.strip_prefix("CA"))
        .ok_or_else(|| invalid("CallSid", "is missing"))?;
    let mut db = desk.store.read().await?;
    let surveys = Settings::load(&mut db).await?.survey;
    let sql = "SELECT language FROM ticket WHERE call_id = $1 AND language IS NOT NULL ORDER BY entered_at DESC";
    let spoken: Option<String> = db.one(sql, args![call]).await?;
    drop(db);
    let survey = [spoken.as_deref().unwrap_or_default(), "en"]
        .into_iter()
        .find_map(|language| surveys.get_key_value(language));
    let (language, survey) =
        survey.or(surveys.first_key_value()).context("the settings have no survey")?;
    let say = |text: &str| say(language, text);
    let verbs = match form
        .get("Digits")
        .and_then(|digits| digits.parse().ok())
        .filter(|score| (1..=5_i64).contains(score))
    {
        Some(score) => {
            let mut db = desk.store.write().await?;
            if db
                .run(
                    "INSERT INTO survey (id, score) VALUES ($1, $2) ON CONFLICT DO NOTHING",
                    args![call, score],
                )
                .await?
                > 0
            {
                webhooks::emit(
                    desk,
                    &mut db,
                    "survey.answered",
                    json!({ "call_id": call, "score": score }),
                )
                .await?;
            }
            db.commit().await?;
            desk.changes.announce(call);
            say(&survey.thanks)
        }
        None => format!(
            "<Gather numDigits=\"1\" timeout=\"8\">{}</Gather>{}",
            say(&survey.question),
            say(&survey.thanks)
        ),
    };
    Ok(twiml(&verbs))
}
