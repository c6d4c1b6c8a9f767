//! Requests of the calls API that a control node carries out for the token's tenant.

use std::time::Duration;

use app_core::node::{Reply, describe_caller};
use pop_shell::control::Shared;
use proto::control::apps_client::AppsClient;
use proto::control::callers_client::CallersClient;
use proto::control::{
    CallerList, EditCallersForAppRequest, RevokeUserForAppRequest, WriteResponse,
};
use proto::e164::E164;
use serde_json::json;
use tokio::sync::Semaphore;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

static WRITES: Semaphore = Semaphore::const_new(16);
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// `POST Callers.json`.
pub(super) async fn list_caller(
    control: &Shared,
    app_token: String,
    number: &E164,
    list: CallerList,
) -> Reply {
    let request =
        EditCallersForAppRequest { app_token, list: list.into(), number: number.as_str().into() };
    let edit = |channel| {
        let request = request.clone();
        async move { CallersClient::new(channel).edit_for_app(request).await }
    };
    write(control, edit, describe_caller(number, list)).await
}

/// `POST Revocations.json`.
pub(super) async fn revoke_user(control: &Shared, request: RevokeUserForAppRequest) -> Reply {
    let body = json!({ "user": request.user, "issued_before": request.issued_before_s });
    let revoke = |channel| {
        let request = request.clone();
        async move { AppsClient::new(channel).revoke_user_for_app(request).await }
    };
    write(control, revoke, Reply { status: 200, body }).await
}

/// Tries the control nodes in turn, so `send` must be safe to repeat.
async fn write<F>(control: &Shared, send: impl Fn(Channel) -> F, done: Reply) -> Reply
where
    F: Future<Output = Result<Response<WriteResponse>, Status>>,
{
    let Ok(_permit) = WRITES.try_acquire() else {
        return Reply::error(429, "this node is passing on 16 changes; try again");
    };
    for channel in control.channels() {
        match tokio::time::timeout(NODE_TIMEOUT, send(channel)).await {
            Ok(Ok(_)) => return done,
            Ok(Err(status))
                if matches!(
                    status.code(),
                    Code::InvalidArgument
                        | Code::FailedPrecondition
                        | Code::NotFound
                        | Code::ResourceExhausted
                ) =>
            {
                return Reply::error(400, status.message());
            }
            _ => {}
        }
    }
    Reply::error(503, "no control node has confirmed the change; try again")
}
