//! Publishes `[pop] location`, and a `web_url` or `site` that the registration could not store.
//!
//! A location needs a feature level that a mesh may not have yet, and calls must not wait for that. So it is
//! not part of the registration, but a second request that changes nothing else.

use std::time::Duration;

use proto::control::cluster_client::ClusterClient;
use proto::control::pops_client::PopsClient;
use proto::control::{ListMembersRequest, Pop, ReadConsistency, RegisterPopRequest, WriteOptions};
use tonic::Status;
use tonic::transport::Channel;

use super::{REQUEST_TIMEOUT, Shared};

pub(super) const LOCATION_LEVEL: u32 = 10;
pub(super) const WEB_URL_LEVEL: u32 = 11;
pub(super) const SITE_LEVEL: u32 = 11;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Returns once the location of `pop` is stored for its epoch, at feature level `level` or above.
pub(super) async fn publish(shared: &Shared, pop: Pop, level: u32, request_id: String) {
    let options = Some(WriteOptions { request_id, ..<_>::default() });
    let request = RegisterPopRequest { options, pop: Some(pop) };
    loop {
        for channel in shared.channels() {
            match tokio::time::timeout(REQUEST_TIMEOUT, send(channel, request.clone(), level)).await
            {
                Ok(Ok(true)) => return,
                Ok(Err(status)) => {
                    let why = super::status_message(&status);
                    tracing::info!(why, "cannot publish the location; retrying");
                }
                Ok(Ok(false)) | Err(_) => {}
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Sends nothing below the level, which cannot store a location.
async fn send(channel: Channel, request: RegisterPopRequest, level: u32) -> Result<bool, Status> {
    let list = ListMembersRequest { consistency: ReadConsistency::Local.into(), ..<_>::default() };
    let members = ClusterClient::new(channel.clone()).list_members(list).await?;
    if members.get_ref().feature_level < level {
        return Ok(false);
    }
    PopsClient::new(channel).register(request).await.map(|_| true)
}
