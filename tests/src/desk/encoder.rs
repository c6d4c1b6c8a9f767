//! Real embedding models, and sentence-transformers as a server.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use chaos::process::{Process, start_in};
use chaos::wait::eventually;

use super::{Api, tool};

/// The tool that has the model of `desk model fetch`.
pub const MODEL: &str = "encoder-model";
const ADDRESS: &str = "127.0.0.1:18600";
const TIMEOUT: Duration = Duration::from_secs(900);

/// Serves `/v1/embeddings` with the model of this tool.
pub async fn start_reference(dir: &Path, model: &str) -> Result<(Process, Api)> {
    let api = Api { address: ADDRESS.parse()?, token: String::new() };
    let script = crate::root().join("tests/peers/inbox/embeddings.py").display().to_string();
    let arguments = vec![script, api.address.port().to_string(), tool(model)?];
    let mut server = start_in(dir, "embeddings", &tool("embeddings/bin/python")?, arguments)?;
    eventually("the model is loaded", TIMEOUT, async || {
        server.check()?;
        Ok(tokio::net::TcpStream::connect(ADDRESS).await.ok())
    })
    .await?;
    Ok((server, api))
}

pub async fn wait_for_vectors(api: &Api) -> Result<()> {
    eventually("all passages have vectors", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(api.get("/v1/health").await?.to_string().contains("passages have vectors").then_some(()))
    })
    .await
}
