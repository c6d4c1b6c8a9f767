//! Warnings about a trunk or route that is written.

use anyhow::Result;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{ReviewRequest, Warning};
use serde_json::{Value, json};

use crate::connect::Mesh;
use crate::refusal::Refusal;
use crate::table::Printer;

/// Asked before the write, while what it replaces is still there.
pub(crate) async fn ask(subject: Subject, mesh: &Mesh) -> Result<Vec<Warning>> {
    let ask = async |channel, request| RoutingClient::new(channel).review(request).await;
    match mesh.call(ReviewRequest { subject: Some(subject) }, ask).await {
        Ok(answer) => Ok(answer.warnings),
        // An older node, or a caller who may write but not read: the write goes on without.
        Err(error) if error.is::<Refusal>() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Tells people, and gives what programs find in the answer.
pub(crate) fn tell(warnings: Vec<Warning>, printer: &Printer) -> Vec<Value> {
    let mut told = Vec::new();
    for Warning { field, message, fix } in warnings {
        printer.aside(&format!("warning: {message}\n  fix: {fix}"));
        told.push(json!({ "field": field, "message": message, "fix": fix }));
    }
    told
}
