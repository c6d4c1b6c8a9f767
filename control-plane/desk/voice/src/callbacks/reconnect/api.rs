//! What the agent's page asks about the reconnection of a dropped call.

use anyhow::Result;
use desk_platform::http::{Api, Context, Done, Empty, Id};
use desk_platform::now;
use desk_platform::roles::Scope;
use desk_platform::store::args;
use desk_records::confinement::Record;
use desk_records::ids::CallId;
use schemars::JsonSchema;
use serde::Serialize;

pub(super) fn routes(api: &mut Api) {
    let summary = "Read whether the customer of a dropped call is being called back";
    api.route("GET /v1/calls/{id}/reconnection", Scope::Phone, summary, read);
    let summary = "Cancel the call-back of a dropped call that you had answered";
    api.route("DELETE /v1/calls/{id}/reconnection", Scope::Phone, summary, cancel);
}

#[derive(Serialize, JsonSchema)]
struct Reconnection {
    is_pending: bool,
}

async fn read(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<Reconnection> {
    let mut db = cx.store.read().await?;
    Record::Call.check(&mut db, &cx.principal, &id).await?;
    let sql =
        "SELECT id FROM callback WHERE dropped_call = $1 AND due_at IS NOT NULL AND review_at > $2";
    Ok(Reconnection { is_pending: db.exists(sql, args![&id, now()]).await? })
}

async fn cancel(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    Record::Call.check(&mut db, &cx.principal, &id).await?;
    let sql = "DELETE FROM callback WHERE dropped_call = $1 \
               AND EXISTS (SELECT 1 FROM ticket WHERE call_id = $1 AND agent = $2)";
    db.run(sql, args![&id, &cx.principal.id]).await?;
    db.mark_changed(&id);
    cx.commit(db, "call.cancel_reconnection", &id).await
}
