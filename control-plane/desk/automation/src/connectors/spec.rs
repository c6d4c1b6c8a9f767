//! The TOML of a connector, and its validation.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use axum::http::HeaderName;
use desk_platform::config::parse_toml;
use desk_platform::documents::Draft;
use desk_platform::error::{check_name, check_range, check_url, invalid};
use desk_platform::http::client::OAuth;
use desk_platform::store::Db;
use desk_platform::{Desk, template};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const REQUESTS_MAX: usize = 5;
const VARIABLES: [&str; 4] = ["contact", "id", "input", "item"];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Connector {
    pub(super) title: String,
    /// What each request's `path` is appended to. No template can change the host.
    pub(super) url: String,
    #[serde(default)]
    pub(super) region: String,
    /// For all requests of a look-up or action together.
    pub(super) timeout_s: Option<u64>,
    pub(super) auth: Option<Auth>,
    pub(super) lookup: Option<Operation>,
    #[serde(default)]
    pub(super) actions: BTreeMap<String, Operation>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Auth {
    Bearer,
    Header { name: String },
    Basic { user: String },
    Oauth(OAuth),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Operation {
    #[serde(default)]
    pub(super) title: String,
    #[serde(default)]
    pub(super) inputs: Vec<Input>,
    pub(super) requests: Vec<Request>,
    /// Agents cannot run it, so that a flow can require an approval first.
    #[serde(default)]
    pub(super) is_for_flows_only: bool,
    /// An action with a card only reads, and runs at once.
    pub(super) card: Option<CardTemplate>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    pub(super) name: String,
    label: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    /// The variable that gets the response.
    pub(super) name: String,
    pub(super) when: Option<String>,
    pub(super) method: Option<String>,
    pub(super) path: String,
    pub(super) body: Option<String>,
    /// For protocols that report errors with the status 200.
    pub(super) fails_if: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CardTemplate {
    pub(super) when: Option<String>,
    pub(super) title: String,
    pub(super) link: Option<String>,
    #[serde(default)]
    pub(super) rows: Vec<RowTemplate>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RowTemplate {
    /// A list, for each `item` of which there is a row.
    pub(super) each: Option<String>,
    pub(super) label: String,
    pub(super) value: String,
}

impl Connector {
    pub(super) fn parse(text: &str) -> Result<Self> {
        parse_toml(text)
    }

    /// Returns the servers that get the secret.
    fn origins(&self) -> [Option<url::Origin>; 2] {
        let token_url = if let Some(Auth::Oauth(OAuth { token_url, .. })) = &self.auth {
            token_url
        } else {
            ""
        };
        [self.url.as_str(), token_url]
            .map(|text| url::Url::parse(text).ok().map(|url| url.origin()))
    }
}

pub(super) async fn check(desk: &Desk, _: &mut Db, draft: &Draft) -> Result<()> {
    let Draft { name, text, secret, kept_from } = draft;
    let connector = Connector::parse(text)?;
    check_url("url", &connector.url)?;
    desk.config.residency.check(name, &connector.region)?;
    check_range("timeout_s", connector.timeout_s.unwrap_or(1), 1..=30)?;
    ensure!(connector.auth.is_none() || !secret.is_empty(), invalid("secret", "is missing"));
    // Otherwise an administrator could send a secret that only another one knows to any server.
    let has_moved = kept_from
        .as_deref()
        .map(Connector::parse)
        .transpose()?
        .is_some_and(|old| old.origins() != connector.origins());
    ensure!(!has_moved, invalid("secret", "must be entered again when the server changes"));
    match &connector.auth {
        Some(Auth::Oauth(oauth)) => oauth.check("auth", secret)?,
        Some(Auth::Header { name }) => ensure!(
            name.parse::<HeaderName>().is_ok(),
            invalid("auth.name", "is not the name of a header")
        ),
        _ => {}
    }
    if let Some(lookup) = &connector.lookup {
        ensure!(lookup.card.is_some(), invalid("lookup.card", "is missing"));
        lookup.check("lookup")?;
    }
    for (name, action) in &connector.actions {
        check_name("actions", name)?;
        ensure!(!action.title.is_empty(), invalid(&format!("actions.{name}.title"), "is missing"));
        action.check(&format!("actions.{name}"))?;
    }
    Ok(())
}

impl Operation {
    fn check(&self, place: &str) -> Result<()> {
        let field = |name: &str| format!("{place}.{name}");
        ensure!(
            (1..=REQUESTS_MAX).contains(&self.requests.len()),
            invalid(&field("requests"), format!("must have 1 to {REQUESTS_MAX} entries"))
        );
        let mut templates = Vec::new();
        let mut expressions = Vec::new();
        for Request { name, when, method, path, body, fails_if } in &self.requests {
            ensure!(
                !VARIABLES.contains(&name.as_str()),
                invalid(&field("requests.name"), format!("must not be {name}"))
            );
            ensure!(path.starts_with('/'), invalid(&field("requests.path"), "must begin with /"));
            let is_method = method
                .as_deref()
                .is_none_or(|method| ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&method));
            ensure!(
                is_method,
                invalid(&field("requests.method"), "must be GET, POST, PUT, PATCH or DELETE")
            );
            templates.extend([("requests.path", Some(path)), ("requests.body", body.as_ref())]);
            expressions.extend([("requests.when", when), ("requests.fails_if", fails_if)]);
        }
        if let Some(card) = &self.card {
            templates
                .extend([("card.title", Some(&card.title)), ("card.link", card.link.as_ref())]);
            expressions.push(("card.when", &card.when));
            for row in &card.rows {
                templates.extend([
                    ("card.rows.label", Some(&row.label)),
                    ("card.rows.value", Some(&row.value)),
                ]);
                expressions.push(("card.rows.each", &row.each));
            }
        }
        let templates =
            templates.into_iter().filter_map(|(name, text)| Some((name, template::check(text?))));
        let expressions = expressions
            .into_iter()
            .filter_map(|(name, text)| Some((name, template::check_expression(text.as_ref()?))));
        templates.chain(expressions).try_for_each(|(name, result)| {
            result.map_err(|error| invalid(&field(name), format!("is not valid: {error}")))
        })
    }
}
