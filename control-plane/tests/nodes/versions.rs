//! A mesh with a POP whose release is too old to run beside this one.

use proto::control::pops_client::PopsClient;
use proto::control::{Pop, PopAnswer, RegisterPopRequest, WriteOptions};

use crate::cluster::{Cluster, eventually};
use crate::liveness::answering_pop;
use crate::routing::meshctl;

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_that_is_too_old_stops_an_upgrade_and_is_a_finding() {
    let cluster = Cluster::start().await;
    let pop = Some(Pop {
        pop_id: "fra1".into(),
        region: "eu".into(),
        overlay_address: "127.0.0.1:4433".into(),
        version: "0.3.0".into(),
        ..Pop::default()
    });
    let options = Some(WriteOptions { request_id: "fra1".into(), validate_only: false });
    let ask = async |channel, request| PopsClient::new(channel).register(request).await;
    let epoch = cluster.write(RegisterPopRequest { options, pop }, ask).await.pop.unwrap().epoch;
    let heartbeats = answering_pop(&cluster, "fra1", epoch, |_| PopAnswer::default());
    // A POP may miss heartbeats under load.
    let prints = async |line: &str, code: i32, words: &str| {
        eventually(&format!("{line} prints {words}"), async || {
            let (exit, out, error) = meshctl(&cluster, "anna", line);
            (exit == code && (out + &error).contains(words)).then_some(())
        })
        .await;
    };
    prints("upgrade --dry-run", 1, "fra1 (0.3.0)").await;
    prints("upgrade --restart false", 1, "or stop all nodes").await;
    prints("--output json doctor", 1, "node_too_old").await;

    drop(heartbeats);
    prints("upgrade --skip fra1", 0, "nothing to do").await;
    cluster.stop().await;
}
