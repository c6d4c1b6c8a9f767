//! Keeps a label or a queue from being deleted while a macro, a rule or a view needs it.

use anyhow::{Result, ensure};
use desk_platform::Desk;
use desk_platform::error::conflict;
use desk_platform::store::Db;
use futures_util::future::BoxFuture;

#[derive(Clone, Copy)]
pub enum Reference<'a> {
    Label(&'a str),
    Queue(&'a str),
}

/// Returns what has a reference, such as `macro Refund`. Register one with `App::add`.
pub struct Users(pub for<'a> fn(&'a mut Db, Reference<'a>) -> BoxFuture<'a, Result<Vec<String>>>);

/// `name` is what users call the label or the queue.
pub async fn check_unused(
    desk: &Desk,
    db: &mut Db,
    reference: Reference<'_>,
    name: &str,
) -> Result<()> {
    let mut users = Vec::new();
    for Users(find) in desk.app.all() {
        users.extend(find(db, reference).await?);
    }
    let kind = if matches!(reference, Reference::Label(_)) { "label" } else { "queue" };
    let users = users.join(", ");
    ensure!(
        users.is_empty(),
        conflict("IN_USE", format!("{kind} {name} is used by {users}"), "change those first")
    );
    Ok(())
}
