//! What a menu asks during a call: who the caller is, and the survey after the conversation.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use axum::extract::Request;
use axum::response::Response;
use desk_automation::connectors;
use desk_platform::access::users::spoken_language;
use desk_platform::error::invalid;
use desk_platform::events::publish;
use desk_platform::http::raw_routes;
use desk_platform::mesh::hooks::{
    Form, customer, is_test_call, read_form, read_form_with_key, say, twiml,
};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::args;
use desk_platform::{App, DAY, Desk, now};
use desk_records::calls::events::SurveyAnswered;
use desk_records::contacts::{Person, Profile};
use desk_records::ids::CallId;
use serde_json::{Map, Value, json};

use crate::callbacks::reconnect::route_returning_caller;

pub(crate) fn register(app: &mut App) {
    app.raw_routes(|| raw_routes! { "POST /mesh/lookup" => lookup, "POST /mesh/survey" => survey });
    app.webhook::<SurveyAnswered>("survey.answered");
}

async fn lookup(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    let (form, key) = read_form_with_key(desk, request).await?;
    key.encrypt(describe_caller(desk, &form).await?).await
}

/// Only reads, so that its answer waits for no disk.
async fn describe_caller(desk: &Arc<Desk>, form: &Form) -> Result<Response> {
    let phone = customer(form);
    let mut db = desk.store.read().await?;
    let Some(person) = Person::of_phone(&desk.keys, &mut db, phone).await? else {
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
    values.push((now() - settings.last_agent_days * DAY).into());
    let sql = format!(
        "SELECT agent FROM call JOIN ticket ON ticket.call_id = call.id WHERE contact_id IN ({ids}) \
         AND started_at > ${} AND agent IS NOT NULL AND kind <> 'consultation' \
         ORDER BY started_at DESC, entered_at DESC LIMIT 1",
        values.len()
    );
    answer.extend(
        db.one::<String>(&sql, values).await?.map(|agent| ("last_agent".to_owned(), agent.into())),
    );
    route_returning_caller(desk, &mut db, &person, &mut answer).await?;
    if !person.root.is_minor {
        connectors::prefetch(desk, profile);
    }
    Ok(mesh_host::http::json(&Value::Object(answer)))
}

/// Asks the question, and stores the key that comes back.
async fn survey(desk: &Desk, request: Request) -> Result<Response> {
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
        Some(_) if is_test_call(&form) => say(&survey.thanks),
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
                publish(desk, &mut db, SurveyAnswered { call_id: call.into(), score }).await?;
            }
            db.mark_changed(&CallId::from(call));
            db.commit().await?;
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
