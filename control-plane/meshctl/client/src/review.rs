//! Warnings about a trunk or route that is being written.

use anyhow::Result;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{ReviewRequest, Warning};
use serde_json::{Value, json};

use crate::mesh::Mesh;
use crate::refusal::Refusal;
use crate::table::Printer;

/// Must run before the write, while the old version still exists.
pub async fn warnings(subject: Subject, mesh: &Mesh) -> Result<Vec<Warning>> {
    let ask = async |channel, request| RoutingClient::new(channel).review(request).await;
    match mesh.call(ReviewRequest { subject: Some(subject) }, ask).await {
        Ok(answer) => Ok(answer.warnings),
        // Without read permission, the write proceeds without warnings.
        Err(error) if error.is::<Refusal>() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Prints the warnings, and returns them for the JSON output.
pub fn print_warnings(warnings: Vec<Warning>, printer: &Printer) -> Vec<Value> {
    let mut documents = Vec::new();
    for Warning { field, message, fix } in warnings {
        printer.hint(&format!("warning: {message}\n  fix: {fix}"));
        documents.push(json!({ "field": field, "message": message, "fix": fix }));
    }
    documents
}
