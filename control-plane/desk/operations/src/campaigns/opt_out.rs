//! What a lead hears without an agent, and the key by which the lead refuses further calls.
//!
//! The key arrives twice: in the request that fetches the confirmation, and as an event, which outlasts an outage.

use anyhow::Result;
use axum::extract::Request;
use axum::response::Response;
use desk_platform::language::{Text, read_tag};
use desk_platform::mesh::hooks::{customer, escape, read_form, say, twiml};
use desk_platform::mesh::replay;
use desk_platform::settings::DO_NOT_CALL;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, audit};
use desk_records::calls::events::InputReported;

use super::spec::{Campaign, KEY_PLACEHOLDER, Mode};
use super::{do_not_call, outcomes};

const KEY_TIMEOUT_S: u32 = 3;
/// The name of the event is this and the attempt.
const EVENT_PREFIX: &str = "opt-out.";

pub(super) struct Message<'a> {
    pub(super) desk: &'a Desk,
    pub(super) campaign: &'a Campaign,
    pub(super) attempt: &'a str,
    /// The lead's.
    pub(super) language: &'a str,
}

impl Message<'_> {
    /// Returns verbs. TwiML of the campaign's own follows the prompt only if a market requires the opt-out.
    pub(super) fn write(&self, needs_opt_out: bool) -> String {
        let Self { desk, campaign, attempt, language } = self;
        let redirects = campaign.mode == Mode::Agentless && !campaign.url.is_empty();
        let (message, redirect) = match redirects {
            true => (String::new(), format!("<Redirect>{}</Redirect>", escape(&campaign.url))),
            false => {
                let text = &campaign.message;
                (say(text.language_for(language), text.get(Some(language))), String::new())
            }
        };
        let offers_opt_out = needs_opt_out || (campaign.offers_opt_out && !redirects);
        if !offers_opt_out {
            return message + &redirect;
        }
        let action = format!(
            "{}/mesh/opt-out/{attempt}?language={language}#event={EVENT_PREFIX}{attempt}&digits={}",
            desk.config.hook_url(),
            campaign.opt_out_key
        );
        format!(
            "<Gather numDigits=\"1\" timeout=\"{KEY_TIMEOUT_S}\" action=\"{}\">{message}{}</Gather>{redirect}",
            escape(&action),
            self.say_with_key(&campaign.opt_out_prompt)
        )
    }

    /// Speaks in the language of the campaign's message.
    fn say_with_key(&self, text: &Text) -> String {
        let language = self.campaign.message.language_for(self.language);
        let key = self.campaign.opt_out_key.to_string();
        say(text.language_for(language), &text.get(Some(language)).replace(KEY_PLACEHOLDER, &key))
    }
}

/// Answers the `Gather`. Another key repeats the message that it has interrupted.
pub(super) async fn receive(desk: &Desk, request: Request) -> Result<Response> {
    let uri = request.uri().clone();
    let form = read_form(desk, request).await?;
    let attempt = uri.path().rsplit('/').next().unwrap_or_default();
    let language = uri.query().and_then(|query| read_tag(query.strip_prefix("language=")?));
    let language = language.as_deref().unwrap_or("en");
    let mut db = desk.store.write().await?;
    let name = db.one::<String>("SELECT campaign FROM attempt WHERE id = $1", args![attempt]);
    let name = name.await?.unwrap_or_default();
    let campaign = Campaign::find_or_default(&mut db, &name).await?;
    let message = Message { desk, campaign: &campaign, attempt, language };
    if form.get("Digits") != Some(&campaign.opt_out_key.to_string()) {
        return Ok(twiml(&message.write(true)));
    }
    store(desk, &mut db, attempt, customer(&form)).await?;
    db.commit().await?;
    Ok(twiml(&(message.say_with_key(&campaign.opt_out_confirmation) + "<Hangup/>")))
}

pub(super) async fn handle_input(desk: &Desk, db: &mut Db, input: &InputReported) -> Result<()> {
    let Some(attempt) = input.name.strip_prefix(EVENT_PREFIX) else { return Ok(()) };
    store(desk, db, attempt, &input.to).await
}

/// Takes the number from the mesh, because the attempt has none after an erasure.
async fn store(desk: &Desk, db: &mut Db, attempt: &str, number: &str) -> Result<()> {
    if !replay::is_new(desk, db, &(EVENT_PREFIX, attempt)).await? {
        return Ok(());
    }
    // The mesh overwrites an erased number.
    if number.starts_with('+') {
        do_not_call::add_opt_out(desk, db, number).await?;
    }
    outcomes::set_disposition(desk, db, attempt, DO_NOT_CALL).await?;
    audit::add(db, "lead", "do_not_call.add", attempt).await
}
