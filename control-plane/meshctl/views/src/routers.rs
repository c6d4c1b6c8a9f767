//! What the routers of contact centres report.
//!
//! Their documents stay JSON, so that the fields of newer nodes are passed on.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh};
use proto::control::CentreQuestion;
use proto::control::centres_client::CentresClient;
use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Deserialize)]
struct NodeDocument {
    routers: Vec<Map<String, Value>>,
    left_out: u32,
}

/// Returns the document of each router, with its node and region, and why each incomplete node is so.
pub async fn fetch(
    question: CentreQuestion,
    mesh: &Mesh,
) -> Result<(Vec<Value>, BTreeMap<String, String>)> {
    let ask = async |channel, request| {
        CentresClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).query(request).await
    };
    let mut routers = Vec::new();
    let mut missing = BTreeMap::new();
    for node in mesh.call(question, ask).await?.nodes {
        let name = node.node;
        if !node.error.is_empty() {
            missing.insert(name, node.error);
            continue;
        }
        let document: NodeDocument = serde_json::from_str(&node.document)
            .with_context(|| format!("cannot parse the response from {name}"))?;
        if document.left_out > 0 {
            let count = document.left_out;
            let why = format!("{count} routers did not fit in its response: name one tenant");
            missing.insert(name.clone(), why);
        }
        for mut router in document.routers {
            router.insert("node".into(), name.clone().into());
            router.insert("region".into(), node.region.clone().into());
            routers.push(Value::Object(router));
        }
    }
    Ok((routers, missing))
}
