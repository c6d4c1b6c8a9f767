//! Which secrets a POP's certificate gets by watching, and the end of app tokens.

use control_core::level::REVOKING_APP_TOKENS;
use proto::control::pops_client::PopsClient;
use proto::control::watch_client::WatchClient;
use proto::control::{Pop, RegisterPopRequest, WatchRequest, WatchResponse, WriteOptions};
use proto::identity::Kind;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::cluster::{Cluster, eventually};
use crate::routing::{json, meshctl};

const TRUNK: &[&str] = &["trunk-in", "trunk-out", "trunk-header"];
const APP: &[&str] = &["app-signing-secret", "app-url"];

fn channel(cluster: &Cluster, who: &str) -> Channel {
    cluster.channel(cluster.alive().next().unwrap(), who)
}

async fn register(cluster: &Cluster, who: &str, pop_id: &str, runs_apps: bool) {
    let region = "eu".into();
    let overlay_address = "127.0.0.1:4433".into();
    let pop = Pop { pop_id: pop_id.into(), region, overlay_address, runs_apps, ..<_>::default() };
    let options = Some(WriteOptions { request_id: pop_id.into(), validate_only: false });
    let request = RegisterPopRequest { options, pop: Some(pop) };
    let client = PopsClient::new(channel(cluster, who));
    eventually("it is registered", async || client.clone().register(request.clone()).await.ok())
        .await;
}

async fn watch(
    cluster: &Cluster,
    who: &str,
    request: WatchRequest,
) -> Result<Streaming<WatchResponse>, Status> {
    Ok(WatchClient::new(channel(cluster, who)).watch(request).await?.into_inner())
}

/// Returns the secrets in a snapshot that has the app, which is written last.
async fn secrets(cluster: &Cluster, who: &str, runs_apps: Option<bool>) -> Vec<&'static str> {
    let text = eventually("a snapshot with the app", async || {
        let request = WatchRequest { runs_apps, ..<_>::default() };
        let message = watch(cluster, who, request).await.ok()?.message().await.ok()?;
        Some(format!("{message:?}")).filter(|text| text.contains("app_id: \"support\""))
    })
    .await;
    assert!(text.contains("telco") && text.contains("acme"), "{text}");
    [TRUNK, APP].concat().into_iter().filter(|secret| text.contains(secret)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_get_only_the_secrets_of_trunks_and_application_nodes_only_those_of_apps() {
    let cluster = Cluster::start().await;
    cluster.issue("ca", Kind::Pop, "apps1", "eu");
    register(&cluster, "fra1", "fra1", false).await;
    register(&cluster, "apps1", "apps1", true).await;
    std::fs::write(cluster.path().join("secret"), APP[0]).unwrap();
    let trunk = "trunks put telco --pop fra1 --host 192.0.2.1 --inbound-auth u:trunk-in \
        --outbound-auth u:trunk-out --set";
    let mut put = std::process::Command::new(crate::cluster::meshctl_program());
    put.args(cluster.connection("anna")).args(trunk.split(' '));
    let output = put.arg("headers.rules=in set X-Key: trunk-header").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let app =
        "apps put support --url https://a.example/?k=app-url --tenant acme --secret-file secret";
    let (code, _, stderr) = meshctl(&cluster, "anna", app);
    assert_eq!(code, 0, "{stderr}");
    for runs_apps in [None, Some(false)] {
        assert_eq!(secrets(&cluster, "fra1", runs_apps).await, TRUNK);
    }
    for (runs_apps, expected) in [(Some(true), APP), (None, &[]), (Some(false), &[])] {
        assert_eq!(secrets(&cluster, "apps1", runs_apps).await, expected, "{runs_apps:?}");
    }
    let as_child = WatchRequest { runs_apps: Some(true), ..<_>::default() };
    assert_eq!(watch(&cluster, "fra1", as_child).await.unwrap_err().code(), Code::Unavailable);

    register(&cluster, "fra1", "fra1--apps", true).await;
    assert_eq!(secrets(&cluster, "fra1", None).await, TRUNK);
    assert_eq!(secrets(&cluster, "fra1", Some(false)).await, TRUNK);
    assert_eq!(secrets(&cluster, "fra1", Some(true)).await, APP);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_ends_app_tokens_or_says_that_it_cannot() {
    let mut cluster = Cluster::start().await;
    for (level, stay) in [(REVOKING_APP_TOKENS - 1, true), (REVOKING_APP_TOKENS, false)] {
        cluster.start_anew_at_level(level).await;
        assert_eq!(meshctl(&cluster, "anna", "apps put support --url http://a.example").0, 0);
        json(&cluster, "anna", "apps tokens create support --role operator");
        let (code, _, stderr) = meshctl(&cluster, "anna", "pki revoke service/app-support");
        assert_eq!((code, stderr.contains("apps tokens revoke")), (0, stay), "{stderr}");
        assert_eq!(json(&cluster, "anna", "apps tokens list support")[0].is_object(), stay);
    }
    cluster.stop().await;
}
