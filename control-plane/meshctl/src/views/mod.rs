//! Read-only resources of the HTTP API that combine the answers of many nodes.

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::connect::Mesh;

/// A `GET` request, whose fields are its path and query parameters.
pub(crate) trait View: DeserializeOwned + JsonSchema + Send + 'static {
    const PATH: &'static str;
    const SUMMARY: &'static str;
    type Response: Serialize + JsonSchema + Send + 'static;

    /// Fails only with a `Refusal` or `Unreachable`. The future is not `Send`.
    async fn get(self, mesh: &Mesh) -> anyhow::Result<Self::Response>;
}

pub(crate) trait Visitor {
    fn visit<V: View>(&mut self);
}

/// Visits every view.
pub(crate) fn each(_visitor: &mut impl Visitor) {}
