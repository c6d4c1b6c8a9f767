//! What `meshctl centres` has beyond the commands of every object.

pub(crate) mod live;

use anyhow::Result;
use meshctl_client::mesh::Mesh;
use meshctl_client::objects::check_hours;
use prost::Message as _;
use proto::control::{Centre, Warning};

pub(crate) const EXAMPLE: &str = r#"Example, after `meshctl phones create acme-web --browser --signing-key acme-web.key --pop fra1`:
  meshctl centres put centre.toml --tenant acme

with this centre.toml:
  trunk = "acme-web"
  skills = ["support"]
  [queues.support]
  steps = [{ skills = { support = 3 } }, { after_s = 30, skills = { support = 1 } }]"#;

/// Refuses ambiguous hours, and returns what would keep the centre from working.
pub(crate) async fn review(body: &[u8], mesh: &Mesh) -> Result<Vec<Warning>> {
    check_hours(body)?;
    Ok(meshctl_views::doctor::centres::warnings(Centre::decode(body)?, mesh).await)
}
