//! `meshctl routes`

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{DeleteRouteRequest, ListRequest, PutRouteRequest};
use serde_json::json;

use crate::cli::{Pages, PutRoute, Read, Routes, Write};
use crate::connect::{LIST_BYTES_MAX, Mesh, options};
use crate::docs::{self, CandidateDoc, RouteDoc};
use crate::refusal::Refusal;
use crate::table::{Layout, Printer};
use crate::{review, route_explain};

/// Entries of one page.
const PAGE: u32 = 1_000;
const HEAD: [&str; 3] = ["ROUTE", "PREFIX", "TRUNK:PRIORITY:WEIGHT"];

pub(crate) async fn run(command: Routes, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    match command {
        Routes::List { pages, read } => list(pages, read, mesh, printer).await?,
        Routes::Put(put) => store(&put, mesh, printer).await?,
        Routes::Get { id, read } => get(&id, read, mesh, printer).await?,
        Routes::Delete { id, write } => delete(id, &write, mesh, printer).await?,
        Routes::Explain(explain) => return route_explain::run(explain, mesh, printer).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn fetch_page(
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

pub(crate) async fn fetch_prefixes(read: Read, mesh: &Mesh) -> Result<BTreeSet<String>> {
    let mut prefixes = BTreeSet::new();
    let mut token = String::new();
    loop {
        let (routes, next) = fetch_page(PAGE, token, read, mesh).await?;
        prefixes.extend(routes.into_iter().map(|route| route.prefix));
        if next.is_empty() {
            return Ok(prefixes);
        }
        token = next;
    }
}

async fn list(pages: Pages, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let fetch = async |size: u32, token: String| fetch_page(size, token, read, mesh).await;
    printer.paged(pages, PAGE, Layout { head: &HEAD, row, document: RouteDoc::clone }, fetch).await
}

/// Searches the list, since the API cannot read a single route.
async fn get(id: &str, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut token = String::new();
    loop {
        let (routes, next) = fetch_page(PAGE, token, read, mesh).await?;
        if let Some(route) = routes.iter().find(|route| route.id == id) {
            return printer.list(route, &HEAD, &[row(route)]);
        }
        if next.is_empty() {
            return Err(Refusal::not_found("route", id).into());
        }
        token = next;
    }
}

fn row(route: &RouteDoc) -> Vec<String> {
    let prefix = match route.prefix.as_str() {
        "" => "(default)".to_owned(),
        prefix => format!("+{prefix}"),
    };
    let policy = route.policy.as_ref().map(|policy| format!(" ({})", policy.describe()));
    vec![route.id.clone(), prefix, docs::describe(&route.candidates) + &policy.unwrap_or_default()]
}

async fn store(put: &PutRoute, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let docs = match &put.file {
        Some(path) => docs::read_all(path, &put.write)?,
        None => vec![RouteDoc {
            id: put.id.clone().unwrap_or_default(),
            prefix: put.prefix.trim_start_matches('+').to_owned(),
            candidates: put.to.iter().map(|to| CandidateDoc::parse(to)).collect::<Result<_>>()?,
            policy: put.policy.document()?,
        }],
    };
    docs.iter().flat_map(|doc| &doc.policy).try_for_each(|policy| policy.check_hours())?;
    for doc in docs {
        store_one(doc, put, mesh, printer).await?;
    }
    if put.file.is_none() && put.prefix.is_empty() {
        printer.hint(
            "warning: without --prefix this is the default route, for calls to every country\n  \
             fix: if that is not meant, put it again with --prefix",
        );
    }
    Ok(())
}

async fn store_one(
    mut doc: RouteDoc,
    put: &PutRoute,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    doc.normalize_prefix();
    let warnings = review::warnings(Subject::Route(doc.clone().into()), mesh).await?;
    let request = PutRouteRequest { options: options(&put.write), route: Some(doc.clone().into()) };
    let ask = async |channel, request| RoutingClient::new(channel).put_route(request).await;
    let answer = mesh.call(request, ask).await?;
    let revision = answer.header.unwrap_or_default().revision;
    let prefix = match doc.prefix.as_str() {
        "" => "all numbers".to_owned(),
        prefix => format!("+{prefix}"),
    };
    let sentence = format!("route {} for {prefix} stored at revision {revision}", doc.id);
    let warnings = review::print_warnings(warnings, printer);
    printer.done(&json!({ "route": doc, "revision": revision, "warnings": warnings }), &sentence)
}

async fn delete(id: String, write: &Write, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let request = DeleteRouteRequest { options: options(write), route_id: id.clone() };
    let ask = async |channel, request| RoutingClient::new(channel).delete_route(request).await;
    let answer = mesh.call(request, ask).await?;
    let revision = answer.header.unwrap_or_default().revision;
    let sentence = format!("route {id} deleted at revision {revision}");
    printer.done(&json!({ "deleted": id, "revision": revision }), &sentence)
}
