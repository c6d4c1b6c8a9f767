//! Failovers of PostgreSQL behind one address, as managed services make them.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU16, AtomicU64};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use chaos::lab::admin;
use chaos::peers::postgres::Postgres;
use chaos::wait::eventually;
use serde_json::json;
use tests::desk::{Api, CHAT_SECRET, TIMEOUT, init_alone, write_in_chat};
use tests::scene::sum;
use tokio::net::{TcpListener, TcpStream};

use crate::machine::sh;
use crate::run;

const ADDRESS: &str = "127.0.0.1:8445";
/// Two pools and the listener.
const CONNECTIONS_MAX: u64 = 17;

/// Passes new connections to the server at `port`, and leaves the old ones where they are.
#[derive(Default)]
struct Endpoint {
    port: AtomicU16,
    connections: AtomicU64,
}

impl Endpoint {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        while let Ok((mut client, _)) = listener.accept().await {
            self.connections.fetch_add(1, SeqCst);
            let port = self.port.load(SeqCst);
            tokio::spawn(async move {
                let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
                client.set_nodelay(true).and(server.set_nodelay(true))?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    }
}

async fn set(server: &Postgres, setting: &str) -> Result<()> {
    server.query(&format!("ALTER SYSTEM SET {setting}")).await?;
    server.query("SELECT pg_reload_conf()").await.map(drop)
}

async fn has_listener(server: &Postgres) -> Result<bool> {
    Ok(!server
        .query("SELECT pid FROM pg_stat_activity WHERE query LIKE 'LISTEN%'")
        .await?
        .is_empty())
}

async fn await_move(api: &Api, server: &Postgres, switches: f64) -> Result<()> {
    let began = Instant::now();
    eventually("desk listens there", TIMEOUT, async || {
        Ok(has_listener(server).await?.then_some(()))
    })
    .await?;
    println!("desk has moved after {:?}", began.elapsed());
    let id = api.post("/v1/contacts", &json!({ "profile": {} })).await?;
    assert!(server.query("SELECT id FROM contact").await?.contains(&id));
    let metrics = admin::get("127.0.0.1:9445".parse()?, "/metrics").await?;
    assert_eq!(sum(&metrics, "desk_database_switches_total"), switches);
    Ok(())
}

#[test]
fn desk_leaves_a_server_that_is_read_only_or_frozen_although_its_address_stays() {
    run(async {
        let first = Postgres::start().await?;
        let second = first.add_standby().await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let option = format!(" --database postgres://desk@{}/postgres", listener.local_addr()?);
        let endpoint = Arc::new(Endpoint { port: first.port.into(), ..Endpoint::default() });
        tokio::spawn(endpoint.clone().serve(listener));
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), ADDRESS, &option).await?;
        desk.edit("desk.toml", |text| text.replace("#admin", "admin"))?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        await_move(&api, &first, 0.0).await?;

        set(&first, "default_transaction_read_only = on").await?;
        set(&first, "synchronous_standby_names = ''").await?;
        let finding = eventually("the finding appears", TIMEOUT, async || {
            let findings = api.get("/v1/health").await?["items"].take();
            let mut findings = findings.as_array().context("no findings")?.iter();
            Ok(findings.find(|it| it["subject"] == "database" && it["level"] != "ok").cloned())
        })
        .await?;
        assert!(finding.to_string().contains("is read-only"), "{finding}");
        assert!(sh(&format!("curl -s {ADDRESS}/healthz"))?.contains("is read-only"));
        let (began, before) = (Instant::now(), endpoint.connections.load(SeqCst));
        while began.elapsed() < Duration::from_secs(2) {
            assert!(api.post("/v1/contacts", &json!({ "profile": {} })).await.is_err());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let opened = endpoint.connections.load(SeqCst) - before;
        assert!(opened <= CONNECTIONS_MAX + began.elapsed().as_secs() + 1, "{opened}");

        second.query("SELECT pg_promote()").await?;
        endpoint.port.store(second.port, SeqCst);
        await_move(&api, &second, 1.0).await?;
        let clients = "SELECT COUNT(*) FROM pg_stat_activity WHERE backend_type = 'client backend'";
        eventually("desk has closed its old connections", TIMEOUT, async || {
            Ok((first.query(clients).await? == "1").then_some(()))
        })
        .await?;

        set(&first, "default_transaction_read_only = off").await?;
        second.freeze();
        endpoint.port.store(first.port, SeqCst);
        await_move(&api, &first, 2.0).await
    });
}

/// Makes a request whose commit becomes visible without a standby, as on a primary that is being fenced.
async fn check_repetition(server: &Postgres, request: impl AsyncFn() -> Result<()>) -> Result<()> {
    let waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    set(server, "synchronous_standby_names = 'absent'").await?;
    eventually("commits wait", TIMEOUT, async || {
        let commit = server.query("CREATE TEMPORARY TABLE probe ()");
        Ok(tokio::time::timeout(Duration::from_secs(1), commit).await.is_err().then_some(()))
    })
    .await?;
    let terminate = async {
        loop {
            server.query(&format!("SELECT pg_terminate_backend(pid) {waiting}")).await?;
        }
    };
    let attempts = async { [request().await, request().await] };
    tokio::select! {
        outcomes = attempts => assert!(outcomes.iter().all(Result::is_err), "{outcomes:?}"),
        failure = terminate => return failure,
    }
    set(server, "synchronous_standby_names = ''").await?;
    eventually("it is acknowledged", TIMEOUT, async || Ok(request().await.ok())).await
}

#[test]
fn a_repeated_message_is_acknowledged_only_once_a_standby_has_it() {
    run(async {
        let server = Postgres::start().await?;
        let dir = tempfile::tempdir()?;
        let option = format!(" --database {}", server.url);
        let mut desk = init_alone(dir.path(), ADDRESS, &option).await?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let customer = json!({ "sub": "7" });
        write_in_chat(&desk, &customer, "1", "Hello").await?;
        let chat = api.wait_for("/v1/conversations", "/items/0").await?["items"][0].take();
        let [id, contact] = ["id", "contact_id"].map(|key| chat[key].as_str().unwrap_or_default());

        check_repetition(&server, async || write_in_chat(&desk, &customer, "2", "Well?").await)
            .await?;
        let body = json!({ "text": "It ships today", "draft_id": "1" });
        for path in
            [format!("/v1/conversations/{id}/messages"), format!("/v1/contacts/{contact}/notes")]
        {
            check_repetition(&server, async || api.post(&path, &body).await.map(drop)).await?;
        }
        Ok(())
    });
}
