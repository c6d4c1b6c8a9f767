//! Routes.

use anyhow::Result;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{DeleteRouteRequest, ListRequest, PutRouteRequest, Route, Warning};

use crate::documents::RouteDoc;
use crate::mesh::{LIST_BYTES_MAX, Mesh, fetch_all};
use crate::review;
use crate::values::Read;
use crate::write::{Write, options};

pub async fn fetch_page(
    page_size: u32,
    page_token: String,
    read: Read,
    mesh: &Mesh,
) -> Result<(Vec<RouteDoc>, String)> {
    let request = ListRequest { read: read.options(), page_size, page_token, ..<_>::default() };
    let ask = async |channel, request| {
        let client = RoutingClient::new(channel);
        client.max_decoding_message_size(LIST_BYTES_MAX).list_routes(request).await
    };
    let answer = mesh.call(request, ask).await?;
    Ok((answer.routes.into_iter().map(RouteDoc::from).collect(), answer.next_page_token))
}

pub async fn list(read: Read, mesh: &Mesh) -> Result<Vec<RouteDoc>> {
    fetch_all(async |size, token| fetch_page(size, token, read, mesh).await).await
}

/// Returns the revision and the warnings.
pub async fn put(route: Route, write: &Write, mesh: &Mesh) -> Result<(u64, Vec<Warning>)> {
    let warnings = review::warnings(Subject::Route(route.clone()), mesh).await?;
    let request = PutRouteRequest { options: options(write), route: Some(route) };
    let ask = async |channel, request| RoutingClient::new(channel).put_route(request).await;
    Ok((mesh.call(request, ask).await?.header.unwrap_or_default().revision, warnings))
}

pub async fn delete(id: &str, write: &Write, mesh: &Mesh) -> Result<u64> {
    let request = DeleteRouteRequest { options: options(write), route_id: id.to_owned() };
    let ask = async |channel, request| RoutingClient::new(channel).delete_route(request).await;
    Ok(mesh.call(request, ask).await?.header.unwrap_or_default().revision)
}
