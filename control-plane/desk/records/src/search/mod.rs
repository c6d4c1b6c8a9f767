//! Search without stored plain text.

use anyhow::Result;
use desk_platform::App;
use desk_platform::store::Db;

pub(crate) fn register(_: &mut App) {}

/// Has the words of a `conversation`, `contact`, `case` or `call` indexed again.
pub async fn mark_stale(_: &mut Db, _kind: &str, _id: &str) -> Result<()> {
    Ok(())
}
