//! `POST Callers.json`: has a control node move a caller to a list of the token's tenant.

use std::time::Duration;

use app_core::node::{Reply, describe_caller};
use pop_shell::control::Shared;
use proto::control::callers_client::CallersClient;
use proto::control::{CallerList, EditCallersForAppRequest};
use proto::e164::E164;
use tokio::sync::Semaphore;
use tonic::Code;

static EDITS: Semaphore = Semaphore::const_new(16);
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn edit(control: &Shared, token: &str, number: &E164, list: CallerList) -> Reply {
    let Ok(_permit) = EDITS.try_acquire() else {
        return Reply::error(429, "this node is changing 16 callers; try again");
    };
    for channel in control.channels() {
        let request = EditCallersForAppRequest {
            app_token: token.to_owned(),
            list: list.into(),
            number: number.as_str().to_owned(),
        };
        let mut client = CallersClient::new(channel);
        match tokio::time::timeout(NODE_TIMEOUT, client.edit_for_app(request)).await {
            Ok(Ok(_)) => return describe_caller(number, list),
            Ok(Err(status))
                if matches!(
                    status.code(),
                    Code::InvalidArgument | Code::FailedPrecondition | Code::ResourceExhausted
                ) =>
            {
                return Reply::error(400, status.message());
            }
            // Doing it twice changes nothing more.
            _ => {}
        }
    }
    Reply::error(503, "no control node has confirmed the change; try again")
}
