//! Single sign-on, generated requests, a change of database, and the loss of servers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::lab::admin;
use chaos::lab::desk::Desk;
use chaos::peers::postgres::Postgres;
use chaos::peers::sipp::Sipp;
use chaos::process::{Process, Signal, start_in};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::desk::{Api, HOTLINE, TIMEOUT, init, init_alone, start_mesh};
use tests::scene::sum;
use tokio::time::sleep;

use crate::machine::sh;
use crate::run;

const ADDRESS: &str = "127.0.0.1:8445";
const BUCKET: &str = "s3://desk/eu";

#[test]
fn the_providers_groups_decide_the_roles() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut arguments = vec!["--port=9400".to_owned()];
        for (user, group) in [("lead", "team-leads"), ("guest", "sales")] {
            let claims = json!({ "sub": user, "email": format!("{user}@example.com"), "email_verified": true, "groups": [group] });
            arguments.push(format!("--user-claims={claims}"));
        }
        let _provider =
            start_in(dir.path(), "provider", &std::env::var("VOXMESH_OIDC")?, arguments)?;
        let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
        std::fs::write(dir.path().join("oidc.secret"), "secret")?;
        desk.edit("desk.toml", |text| {
            text + "[oidc]\nissuer = 'http://127.0.0.1:9400'\nclient_id = 'desk'\n\
                    client_secret_file = 'oidc.secret'\nroles.supervisor = ['team-leads']\n"
        })?;
        desk.serve().await?;
        eventually("the provider listens", TIMEOUT, async || {
            Ok(std::net::TcpStream::connect("127.0.0.1:9400").ok())
        })
        .await?;
        let log_in = |user: &str| {
            let curl =
                format!("curl -s --noproxy '*' -b {0}/{user} -c {0}/{user}", dir.path().display());
            let page = format!(
                "$({curl} -o /dev/null -w '%{{redirect_url}}' http://{ADDRESS}/auth/login)"
            );
            sh(&format!(
                "{curl} -L -o /dev/null -d sub={user} \"{page}\" && {curl} http://{ADDRESS}/v1/me"
            ))
        };
        let me: Value = serde_json::from_str(&log_in("lead")?)?;
        assert_eq!(me["user"]["rights"]["roles"], json!(["supervisor"]), "{me}");
        assert!(log_in("guest")?.contains("NO_IDENTITY"));
        Ok(())
    });
}

async fn generate_requests(more_options: &str, phases: &str) -> Result<()> {
    ensure!(
        sh("ip -o link show up")?.lines().count() == 1,
        "this needs a network namespace: use tests/run"
    );
    let dir = tempfile::tempdir()?;
    let mut desk = init_alone(dir.path(), ADDRESS, more_options).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
    let printed = sh(&format!(
        "cd {} && NO_PROXY='*' \"$VOXMESH_SCHEMATHESIS\" run http://{ADDRESS}/v1/openapi.json \
         -H 'Authorization: Bearer {}' --checks {checks} --exclude-path /v1/changes --suppress-health-check all \
         --warnings off --request-timeout 60 --no-shrink --generation-database none {phases} 1>&2",
        dir.path().display(),
        api.token
    ));
    printed.with_context(|| desk.process.as_ref().map(|it| it.log_tail(10)).unwrap_or_default())?;
    api.get("/v1/me").await.map(drop)
}

#[test]
fn generated_requests_cause_no_server_error() {
    run(generate_requests("", "--seed 1 --phases fuzzing --max-examples 3"));
}

#[test]
fn long_generated_requests_cause_no_server_error_on_either_database() {
    run(async {
        let server = Postgres::start().await?;
        for options in [String::new(), format!(" --database {}", server.url)] {
            generate_requests(&options, "--phases coverage,fuzzing --max-examples 20").await?;
        }
        Ok(())
    });
}

/// Starts moto with the bucket of [`BUCKET`], and gives desk its address.
async fn start_bucket(desk: &mut Desk) -> Result<Process> {
    let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let arguments = format!("-m moto.server -H 127.0.0.1 -p {port}");
    let arguments = arguments.split(' ').map(Into::into).collect();
    let server = start_in(&desk.dir, "moto", &std::env::var("VOXMESH_S3")?, arguments)?;
    let curl = format!("curl -sSf --noproxy '*' http://127.0.0.1:{port}");
    eventually("moto answers", TIMEOUT, async || Ok(sh(&curl).ok())).await?;
    sh(&format!("{curl}/desk -X PUT"))?;
    let variables = format!(
        "AWS_ENDPOINT_URL=http://127.0.0.1:{port} AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=desk \
         AWS_SECRET_ACCESS_KEY=secret AWS_DEFAULT_REGION=us-east-1"
    );
    desk.environment.extend(variables.split(' ').map(Into::into));
    Ok(server)
}

#[test]
fn a_backup_is_restored_and_copied_to_postgresql() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
        desk.edit("desk.toml", |text| text.replace("#admin", "admin"))?;
        let api = Api::new(&desk).await?;
        std::fs::write(dir.path().join("all.csv"), "name,phone\nSample,+493023125901\n")?;
        desk.run("import all.csv").await?;
        desk.run("backup first.gz").await?;
        sh(&format!("rm {}/desk.sqlite*", dir.path().display()))?;
        for line in ["backup empty.gz", "check"] {
            assert!(
                desk.run(line)
                    .await
                    .is_err_and(|error| error.to_string().contains("does not exist")),
                "{line}"
            );
        }
        desk.run("restore first.gz").await?;
        let server = Postgres::start().await?;
        let _bucket = start_bucket(&mut desk).await?;
        desk.run("audit verify").await?;
        let copy =
            format!("copy --to postgres://desk@127.0.0.1:1/down,{} --files {BUCKET}", server.url);
        for _ in 0..2 {
            let printed = desk.run(&copy).await?;
            ensure!(printed.contains(&format!("copied 1 files to {BUCKET}")), "{printed}");
        }
        desk.edit("desk.toml", |text| {
            format!("database = ['{}']\nfiles = '{BUCKET}'\n{text}", server.url)
        })?;
        desk.serve().await?;
        assert_eq!(api.get("/v1/contacts").await?["items"][0]["profile"]["name"], "Sample");
        desk.run("audit verify").await?;
        std::fs::rename(dir.path().join("desk.toml"), dir.path().join("kept.toml"))?;
        let again = init_alone(dir.path(), ADDRESS, "").await;
        assert!(again.is_err_and(|error| error.to_string().contains("has users already")));
        std::fs::rename(dir.path().join("kept.toml"), dir.path().join("desk.toml"))?;
        let check =
            desk.run("check").await.err().context("the check passes without a mesh")?.to_string();
        assert!(
            check.contains(&format!("ok       database: 127.0.0.1:{}", server.port))
                && check.contains("FAILURE  centre"),
            "{check}"
        );
        let metrics = admin::get("127.0.0.1:9445".parse()?, "/metrics").await?;
        assert_eq!(sum(&metrics, "desk_database_up"), 1.0, "{metrics}");
        Ok(())
    });
}

/// Returns the id of a new contact, if desk acknowledges it within a second.
async fn write(api: &Api) -> Option<String> {
    let body = json!({ "profile": {} });
    tokio::time::timeout(Duration::from_secs(1), api.post("/v1/contacts", &body)).await.ok()?.ok()
}

#[test]
fn no_acknowledged_write_is_lost_with_an_instance_and_the_primary() {
    run(async {
        let primary = Postgres::start().await?;
        let standby = primary.add_standby().await?;
        let dir = tempfile::tempdir()?;
        let databases = format!(" --database {},{}", standby.url, primary.url);
        let mut first = init_alone(&dir.path().join("a"), ADDRESS, &databases).await?;
        let mut second = first.add_instance(dir.path().join("b"), "127.0.0.1:8446".parse()?)?;
        tokio::try_join!(first.serve(), second.serve())?;
        let lost = Api::new(&first).await?;
        let api = Api { address: second.address, ..lost.clone() };

        // The primary freezes while this request waits for its query.
        let lock = "BEGIN; LOCK do_not_call_list; SELECT pg_sleep(60)";
        drop(tokio::time::timeout(Duration::from_secs(1), primary.query(lock)).await);
        let reader = api.clone();
        let interrupted = tokio::spawn(async move { reader.get("/v1/do-not-call-lists").await });

        let keep_writing = async |api| {
            let mut ids = Vec::new();
            while let Some(id) = write(api).await {
                ids.push(id);
            }
            ids
        };
        // A lost region sends no error: its server only stops answering.
        let lose_region = async {
            sleep(Duration::from_secs(2)).await;
            first.process = None;
            primary.freeze();
        };
        let (ids, more_ids, ()) =
            tokio::join!(keep_writing(&lost), keep_writing(&api), lose_region);
        standby.query("SELECT pg_promote()").await?;
        let promoted = Instant::now();
        eventually("desk takes writes again", Duration::from_secs(15), async || {
            Ok(write(&api).await)
        })
        .await?;
        println!(
            "{} writes; service resumed after {:?}",
            ids.len() + more_ids.len(),
            promoted.elapsed()
        );
        assert!(tokio::time::timeout(Duration::from_secs(1), interrupted).await??.is_err());
        let stored = standby.query("SELECT id FROM contact").await?;
        assert!(!ids.is_empty() && !more_ids.is_empty());
        assert!(ids.iter().chain(&more_ids).all(|id| stored.contains(id)));
        api.get(&format!("/v1/contacts/{}", ids[ids.len() - 1])).await.map(drop)
    });
}

#[test]
fn long_a_thousand_calls_outlast_ten_kills_and_five_minutes_without_desk() {
    run(async {
        let scene = start_mesh(&["fra1"]).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.connect(mesh, HOTLINE).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let caller = Sipp::caller(
            "caller",
            (scene.carrier("fra1")?, 5_060).into(),
            scene.sip("fra1")?,
            HOTLINE,
            1_000,
        );
        let more = ["-rp", "2000", "-l", "100"].map(Into::into).into();
        let calls =
            Sipp { rate: 5, hold: Duration::from_secs(6), more, ..caller }.start(mesh.dir())?;
        for round in 0..10 {
            sleep(Duration::from_millis(3_000 + 370 * round)).await;
            desk.serve().await?;
        }
        // Frozen, it makes each request wait for its timeout. Killed, it refuses them.
        desk.process.as_mut().context("no process")?.signal(Signal::STOP)?;
        sleep(Duration::from_secs(150)).await;
        desk.process = None;
        sleep(Duration::from_secs(150)).await;
        desk.serve().await?;
        let back = Instant::now();
        let outcome = calls.finish(4 * TIMEOUT).await?;
        assert_eq!((outcome.successful, outcome.failed), (1_000, 0));

        let reconcile = format!("reconcile --dry-run {}/data/fra1/cdr.jsonl", mesh.dir().display());
        let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        let report = format!("/v1/report?from={}&to={now}", now - 3_600_000);
        let mut last = String::new();
        let agreed = eventually("desk has every call and ticket", 5 * TIMEOUT, async || {
            sleep(Duration::from_secs(2)).await;
            let result = desk.run(&reconcile).await.unwrap_or_else(|error| error.to_string());
            let abandoned = api.get(&report).await?["total"]["abandoned"].take();
            last = format!("{}; {abandoned} abandoned", result.lines().last().unwrap_or_default());
            Ok((last == "1000 calls, 0 differences; 1000 abandoned").then_some(()))
        })
        .await;
        println!("{last}, {:?} after desk came back", back.elapsed());
        agreed
    });
}
