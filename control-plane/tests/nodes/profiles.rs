//! The options of trunks: set one by one, by several people, and beside clients that know none.

use proto::control::routing_client::RoutingClient;
use proto::control::{PutTrunkRequest, Trunk, UpdateTrunkRequest, WriteOptions};
use serde_json::{Value, json};
use tonic::Code;

use crate::cluster::{Cluster, eventually};
use crate::routing;

fn run(cluster: &Cluster, line: &str) -> Value {
    routing::json(cluster, "anna", line)
}

fn expect_output(cluster: &Cluster, line: &str, code: i32, words: &str) {
    let (exit, out, stderr) = routing::meshctl(cluster, "anna", line);
    assert!(
        exit == code && (stderr.contains(words) || out.contains(words)),
        "{line}: {out}{stderr}"
    );
}

fn options(request_id: &str) -> Option<WriteOptions> {
    Some(WriteOptions { request_id: request_id.into(), ..<_>::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_teams_profile_is_stored_below_the_level_of_its_newest_option() {
    let mut cluster = Cluster::start().await;
    for (level, reinvite) in [(10, Value::Null), (11, json!(false))] {
        cluster.start_anew_at_level(level).await;
        let put = "trunks put a --pop fra1 --host pbx --like teams";
        let taken = async || (routing::meshctl(&cluster, "anna", put).0 == 0).then_some(());
        eventually("the feature level allows profiles", taken).await;
        run(&cluster, "trunks put b --pop fra1 --host pbx");
        for line in [put, "trunks set b --like teams"] {
            let stored = run(&cluster, line);
            assert_eq!(stored["trunk"]["profile"]["failover"]["reinvite"], reinvite, "{stored}");
            let warns = stored["warnings"].to_string().contains("failover.reinvite=false");
            assert_eq!(warns, reinvite.is_null(), "{stored}");
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn options_are_set_shown_and_never_lost_unnoticed() {
    let cluster = Cluster::start().await;
    let put = "trunks put b --pop fra1 --host pbx --like teams --srtp offered \
               --inbound-auth u:secret --set health.interval_seconds=30";
    let taken = async || (routing::meshctl(&cluster, "anna", put).0 == 0).then_some(());
    eventually("the feature level allows profiles", taken).await;
    single_settings_change(&cluster);
    writers_at_once_all_count(&cluster);
    older_programs_lose_nothing(&cluster).await;
    expect_output(
        &cluster,
        "trunks put b --pop fra1 --host pbx",
        0,
        "removes numbers.format=digits",
    );
    assert_eq!(run(&cluster, "trunks list")[1]["profile"], Value::Null);
    run(&cluster, "routes put r --to b --min-mos 3.6");
    expect_output(&cluster, "routes put r --to b,az", 0, "removes its least cost, floors");
    assert_eq!(run(&cluster, "routes put r --to b,az")["warnings"], json!([]));
    cluster.stop().await;
}

fn single_settings_change(cluster: &Cluster) {
    run(cluster, "trunks put az --pop fra1 --host other");
    let mut expected = run(cluster, "trunks list")[1].take();
    assert_eq!([&expected["transport"], &expected["media_encryption"]], ["tls", "offered"]);
    assert_eq!(expected["profile"]["health"], json!({ "interval_seconds": 30 }));
    std::fs::write(cluster.path().join("host"), "sbc\n").unwrap();
    let set = "trunks set b host=@host numbers.format=digits inbound_auth.algorithms=MD5 \
               codecs=PCMA codecs=opus --request-id once";
    run(cluster, set);
    expect_output(cluster, set, 0, "already");
    expected["host"] = json!("sbc");
    expected["codecs"] = json!(["PCMA", "opus"]);
    expected["profile"]["numbers"] = json!({ "format": "digits" });
    expected["inbound_auth"]["algorithms"] = json!(["MD5"]);

    expect_output(cluster, "trunks set b max_calls=1 --dry-run", 0, "dry run");
    expect_output(cluster, "trunks set b numbers.format=national", 1, "set default_region");
    expect_output(cluster, "trunks set b inbound_auth.username=v", 1, "give the new password");
    expect_output(cluster, "trunks get a", 1, "there is no trunk a");
    expect_output(cluster, "trunks get b", 0, "*    digits");
    let shown = run(cluster, "trunks get b");
    assert_eq!(shown["profile"]["numbers"]["uri"], "sip");
    assert_eq!(shown["inbound_auth"]["password"], "");
    std::fs::write(cluster.path().join("b.json"), shown.to_string()).unwrap();
    run(cluster, "trunks put --file b.json");
    assert_eq!(run(cluster, "trunks list")[1], expected);
}

fn writers_at_once_all_count(cluster: &Cluster) {
    std::thread::scope(|scope| {
        for n in 1..=5 {
            scope.spawn(move || run(cluster, &format!("trunks set b sources+=192.0.2.{n}")));
        }
    });
    assert_eq!(run(cluster, "trunks get b")["sources"].as_array().unwrap().len(), 5);
}

async fn older_programs_lose_nothing(cluster: &Cluster) {
    let pop_ids = vec!["fra1".into()];
    let host = "old".into();
    let trunk = Some(Trunk { trunk_id: "b".into(), pop_ids, host, ..Trunk::default() });
    let verdict = |answer: Result<_, tonic::Status>| match answer {
        Ok(_) => Ok(tonic::Response::new(Code::Ok)),
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::Aborted) => {
            Ok(tonic::Response::new(status.code()))
        }
        Err(status) => Err(status),
    };
    let put = async |id: &str| {
        let ask =
            async |channel, request| verdict(RoutingClient::new(channel).put_trunk(request).await);
        cluster.write(PutTrunkRequest { options: options(id), trunk: trunk.clone() }, ask).await
    };
    assert_eq!(put("ends-tls").await, Code::InvalidArgument);
    run(cluster, "trunks set b transport=udp");
    assert_eq!(put("keeps").await, Code::Ok);
    assert_eq!(run(cluster, "trunks get b")["profile"]["numbers"]["format"], "digits");
    let stale = UpdateTrunkRequest { options: options("stale"), previous: trunk.clone(), trunk };
    let ask =
        async |channel, request| verdict(RoutingClient::new(channel).update_trunk(request).await);
    assert_eq!(cluster.write(stale, ask).await, Code::Aborted);
}
