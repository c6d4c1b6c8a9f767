//! What `meshctl centres` has beyond the commands of every object, and `meshctl tickets`.

pub(crate) mod live;

use anyhow::{Context as _, Result, bail};
use prost::Message as _;
use proto::control::{Centre, Warning};
use serde_json::{Map, Value, json};

use crate::connect::Mesh;

pub(crate) const EXAMPLE: &str = r#"Example, after `meshctl phones create acme-web --browser --signing-key acme-web.key --pop fra1`:
  meshctl centres put centre.toml --tenant acme

with this centre.toml:
  trunk = "acme-web"
  skills = ["support"]
  [queues.support]
  steps = [{ skills = { support = 3 } }, { after_s = 30, skills = { support = 1 } }]"#;

/// Replaces the short form `blocks.CHANNEL` with `channels.CHANNEL.blocks`.
pub(crate) fn expand(fields: &mut Map<String, Value>) -> Result<()> {
    let Some(blocks) = fields.remove("blocks") else { return Ok(()) };
    let Value::Object(blocks) = blocks else {
        bail!("blocks must be a table, such as {{ voice = [\"chat\"] }}");
    };
    let channels = blocks.into_iter().map(|(name, blocks)| (name, json!({ "blocks": blocks })));
    if fields.insert("channels".into(), Value::Object(channels.collect())).is_some() {
        bail!("blocks is a short form of channels: give only one");
    }
    Ok(())
}

/// Refuses ambiguous hours, and returns what would keep the centre from working.
pub(crate) async fn review(body: &[u8], mesh: &Mesh) -> Result<Vec<Warning>> {
    check_hours(body)?;
    Ok(crate::doctor::centres::warnings(Centre::decode(body)?, mesh).await)
}

pub(crate) fn check_hours(body: &[u8]) -> Result<()> {
    for (name, calendar) in &Centre::decode(body)?.calendars {
        let exceptions = calendar.except.iter().map(|exception| &exception.hours);
        for hours in exceptions.chain([&calendar.hours]) {
            crate::hours::check(hours).with_context(|| format!("calendars.{name}"))?;
        }
    }
    Ok(())
}
