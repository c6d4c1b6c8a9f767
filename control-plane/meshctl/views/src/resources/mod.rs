//! Read-only resources of the HTTP API that combine the answers of many nodes.
//!
//! The console polls them, also while a region is lost. They therefore read without a quorum, wait only briefly
//! for a node and list it under `missing`, and ask questions whose answers a control node can share. A refusal of the
//! caller fails the whole view. Every request passes the access checks; only `settings` keeps data, per caller.

mod call;
mod calls;
mod centres;
mod control;
mod desk;
mod drill;
mod findings;
mod hosts;
mod overview;
mod paths;
mod poll;
mod settings;
mod trunks;

use anyhow::{Error, Result};
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Code;

/// A `GET` request, whose fields are its path and query parameters.
pub trait View: DeserializeOwned + JsonSchema + Send + 'static {
    const PATH: &'static str;
    const SUMMARY: &'static str;
    type Response: Serialize + JsonSchema + Send + 'static;

    /// Fails only with a `Refusal` or `Unreachable`. The future is not `Send`.
    fn get(self, mesh: &Mesh) -> impl Future<Output = Result<Self::Response>>;
}

pub trait Visitor {
    fn visit<V: View>(&mut self);
}

/// Visits every view.
pub fn each(visitor: &mut impl Visitor) {
    visitor.visit::<overview::GetOverview>();
    visitor.visit::<control::GetControlPlane>();
    visitor.visit::<findings::ListFindings>();
    visitor.visit::<calls::ListCalls>();
    visitor.visit::<call::GetCall>();
    visitor.visit::<paths::ListPaths>();
    visitor.visit::<paths::ExplainPath>();
    visitor.visit::<trunks::ListTrunkStats>();
    visitor.visit::<trunks::GetTrunkStats>();
    visitor.visit::<trunks::TraceTrunk>();
    visitor.visit::<trunks::ListUnknownSources>();
    visitor.visit::<centres::GetCentreStats>();
    visitor.visit::<hosts::ListHosts>();
    visitor.visit::<drill::PreviewDrill>();
    visitor.visit::<drill::ListTrunkOutcomes>();
}

fn invalid(parameter: &str, problem: &str) -> Error {
    let message = format!("{parameter}: {problem}");
    let fix = "correct the parameter; /v1/openapi.json describes it";
    Refusal::local(Code::InvalidArgument, "INVALID", message, fix).into()
}

fn not_found(message: String, fix: &str) -> Error {
    Refusal::local(Code::NotFound, "NOT_FOUND", message, fix).into()
}

/// Treats an empty parameter as absent, since forms send it that way.
fn given(parameter: Option<String>) -> Option<String> {
    parameter.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn parse<T>(
    name: &str,
    parameter: Option<String>,
    parser: fn(&str) -> Result<T, String>,
) -> Result<Option<T>> {
    given(parameter).map(|text| parser(&text).map_err(|why| invalid(name, &why))).transpose()
}

/// Converts an RFC 3339 time to ms since the Unix epoch.
fn millis(time: &str) -> Option<i64> {
    Some(time.parse::<jiff::Timestamp>().ok()?.as_millisecond())
}

fn ratio(part: u64, all: u64) -> Option<f64> {
    (all > 0).then(|| part.min(all) as f64 / all as f64)
}
