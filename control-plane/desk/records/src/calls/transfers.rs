//! Why a transfer to a number has failed. Only the CDR of the call to that number says so.

use std::time::Duration;

use anyhow::Result;
use desk_platform::http::{Api, Context, Empty, Id};
use desk_platform::mesh::Time;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::confinement::Record;
use crate::ids::CallId;

/// The caller is queued again when the transfer fails, but a POP and a node take the two times.
const RETURN_TOLERANCE: Duration = Duration::from_secs(3);

pub(super) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/calls/{id}/failed-transfer",
        Scope::Phone,
        "Read why the caller has returned from a transfer to a number",
        read,
    );
}

#[derive(Deserialize)]
struct ChildCall {
    parent_call_id: CallId,
    to: String,
    answered: Option<Time>,
    ended: Time,
    status: u16,
}

/// Takes the CDR of a call that another has placed. Returns whether it was a failed one to a number.
pub(super) async fn store_failure(desk: &Desk, cdr: &Value) -> Result<bool> {
    let has_failed = |call: &ChildCall| call.answered.is_none() && call.to.starts_with('+');
    let Some(call) = ChildCall::deserialize(cdr).ok().filter(has_failed) else { return Ok(false) };
    let sql = "UPDATE call SET dial_status = $2, dial_failed_at = $3 \
        WHERE id = $1 AND COALESCE(dial_failed_at, 0) < $3";
    desk.store.run(sql, args![&call.parent_call_id, i64::from(call.status), call.ended.0]).await?;
    Ok(true)
}

#[derive(Serialize, JsonSchema)]
struct FailedTransfer {
    /// The SIP status of the call to the number. Null until the mesh has reported one.
    status: Option<i64>,
}

/// An earlier failure was that of a consultation or another transfer.
async fn find_status(db: &mut Db, call: &CallId) -> Result<Option<i64>> {
    let sql = "SELECT dial_status, dial_failed_at, queued_at FROM call JOIN ticket ON call_id = call.id \
        WHERE call.id = $1 AND dial_status IS NOT NULL AND kind = 'inbound' AND queued_at IS NOT NULL \
        ORDER BY queued_at DESC LIMIT 1";
    let found: Option<(i64, Timestamp, Timestamp)> = db.one(sql, args![call]).await?;
    let found = found.filter(|(_, failed, queued)| failed.abs_diff(*queued) <= RETURN_TOLERANCE);
    Ok(found.map(|(status, ..)| status))
}

async fn read(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<FailedTransfer> {
    let mut db = cx.store.read().await?;
    Record::Call.check(&mut db, &cx.principal, &id).await?;
    Ok(FailedTransfer { status: find_status(&mut db, &id).await? })
}
