//! The hosts, and the state of their cluster.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use pop_media::codec::Codec;
use serde::Deserialize;
use serde_json::json;
use tests::cloud::{CARRIER, Cloud};
use tests::container::Debian;
use tests::desk::CHAT_SECRET;

use super::client::Client;
use crate::machine::TIMEOUT;
use crate::up::hosts::{
    HOSTS, NAME, THREE_VOTERS, add, admit_hosts, boot, start_first_host, until,
};
use crate::up::{NUMBER, expect, link_in};

pub(super) const REPLICATE: &str = "meshctl desk replicate --yes";
const ROUND_TRIP: Duration = Duration::from_millis(100);
const SCOPES: &str = "admin,contacts,conversations,edit_contacts,privacy,supervise";

pub(super) struct Site {
    pub cloud: Cloud,
    /// It has a token, and knows the addresses of the workspace's name.
    pub api: Client,
    carrier: Agent,
}

#[derive(Debug, Deserialize)]
pub(super) struct Status {
    hosts: Vec<Member>,
    etcd_leader: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Member {
    id: String,
    role: String,
    timeline: Option<u64>,
}

pub(super) fn id_of(server: u8) -> &'static str {
    HOSTS[usize::from(server) - 1][0]
}

fn server_of(id: &str) -> Result<u8> {
    (1..=4).find(|server| id_of(*server) == id).with_context(|| format!("{id} is no host"))
}

impl Status {
    fn member(&self, role: &str) -> Result<&Member> {
        let member = self.hosts.iter().find(|member| member.role == role);
        member.with_context(|| format!("no host is {role}: {self:?}"))
    }

    pub(super) fn server(&self, role: &str) -> Result<u8> {
        server_of(&self.member(role)?.id)
    }

    pub(super) fn etcd_leader(&self) -> Result<u8> {
        server_of(self.etcd_leader.as_deref().context("etcd has no leader")?)
    }

    /// Each promotion begins a new timeline.
    pub(super) fn timeline(&self) -> Result<u64> {
        self.member("active")?.timeline.context("no timeline")
    }
}

/// Repeats an attempt until it succeeds, and returns its last error after `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < limit => tokio::time::sleep(Duration::from_secs(1)).await,
            outcome => return outcome.with_context(|| format!("waited {limit:?}")),
        }
    }
}

/// Prints a figure, and fails unless it is below its limit.
pub(super) fn measured(what: &str, time: Duration, limit: Duration) -> Result<()> {
    println!("measured: {what}: {time:.1?} (limit {limit:?})");
    ensure!(time < limit, "{what}: {time:.1?} is not below {limit:?}");
    Ok(())
}

impl Site {
    /// Sets up the first host with a carrier and the chat `web`.
    pub(super) async fn new(debian: Debian, flags: &str) -> Result<Self> {
        let mut cloud = Cloud::with(debian, Duration::from_hours(90 * 24)).await?;
        cloud.set_round_trip(ROUND_TRIP)?;
        start_first_host(&mut cloud, &format!("--backup-to /srv/backups {flags}"))?;
        admit_cluster(&cloud, 1)?;
        cloud.on(
            1,
            &format!(
                "meshctl connect --host {CARRIER} --number {NUMBER} --no-test
                 desk preset chat > chat.toml; echo {CHAT_SECRET} > chat.secret
                 desk put channel web chat.toml --secret-file chat.secret"
            ),
        )?;
        let token = cloud.on(1, &format!("desk token test --scopes {SCOPES}"))?;
        let api = Client::new(&cloud.dir().join("root.pem"), vec![1])?.with_token(token.trim());
        let carrier = Agent::start(Config::new(format!("{CARRIER}:5060").parse()?))?;
        Ok(Self { cloud, api, carrier })
    }

    pub(super) fn add_host(&mut self, from: u8, server: u8) -> Result<()> {
        boot(&mut self.cloud, server)?;
        admit_cluster(&self.cloud, server)?;
        add(&self.cloud, from, server, "").map(drop)
    }

    pub(super) async fn await_voters(&self) -> Result<()> {
        until(|| self.on_any(THREE_VOTERS)).await.map(drop)
    }

    pub(super) async fn grow(&mut self) -> Result<()> {
        self.add_host(1, 2)?;
        self.add_host(1, 3)?;
        self.await_voters().await
    }

    pub(super) async fn replicate(&mut self) -> Result<()> {
        let printed = self.cloud.on(1, REPLICATE)?;
        self.follow_instructions(&printed).await
    }

    /// Sets the DNS records that the command has printed.
    pub(super) async fn follow_instructions(&mut self, printed: &str) -> Result<()> {
        println!("{printed}");
        let (_, result) = printed.split_once("The workspace now survives").context("no result")?;
        expect(result, &["203.0.113.1", "203.0.113.2", "203.0.113.3"])?;
        self.point_name_at(&[1, 2, 3])?;
        self.await_cluster(TIMEOUT).await.map(drop)
    }

    pub(super) fn point_name_at(&mut self, servers: &[u8]) -> Result<()> {
        self.api = self.api.at(servers);
        let addresses = Vec::from_iter(servers.iter().map(|server| format!("203.0.113.{server}")));
        self.cloud.resolve_to_all(NAME, &addresses)
    }

    pub(super) fn on_any(&self, script: &str) -> Result<String> {
        self.cloud.on(self.cloud.servers().next().context("no server is running")?, script)
    }

    pub(super) fn status(&self) -> Result<Status> {
        let printed = self.on_any("meshctl desk status --output json 2> /dev/null")?;
        serde_json::from_str(&printed).context(printed)
    }

    /// Waits until each role is taken, and each host serves the workspace.
    pub(super) async fn await_cluster(&self, limit: Duration) -> Result<Status> {
        within(limit, async || {
            let status = self.status()?;
            for role in ["active", "synchronous", "standby"] {
                self.api.at(&[status.server(role)?]).send("GET /v1/conversations", b"")?;
            }
            Ok(status)
        })
        .await
    }

    /// Waits for the cluster, and fails if it has had a promotion since `before`.
    pub(super) async fn check_no_promotion(&self, before: &Status) -> Result<()> {
        let after = self.await_cluster(TIMEOUT).await?;
        let is_same = after.server("active")? == before.server("active")?;
        ensure!(is_same && after.timeline()? == before.timeline()?, "{before:?} became {after:?}");
        Ok(())
    }

    pub(super) fn link(&self, email: &str) -> Result<String> {
        Ok(link_in(&self.on_any(&format!("desk link {email}"))?)?.to_owned())
    }

    /// Returns a client with a session of the administrator.
    pub(super) fn log_in(&mut self) -> Result<Client> {
        let link = self.link("you@example.com")?;
        let (_, secret) = link.split_once("#login=").context("no secret")?;
        let body = json!({ "secret": secret }).to_string();
        let mut anonymous = self.api.with_header("Accept: application/json");
        let response = anonymous.send("POST /auth/link", body.as_bytes())?;
        let cookie = response.header("set-cookie").and_then(|cookie| cookie.split(';').next());
        Ok(self.api.with_header(&format!("Cookie: {}", cookie.context("no cookie")?)))
    }

    /// Calls the company's number at a server, and returns the carrier.
    pub(super) fn dial(&self, server: u8) -> Result<&Agent> {
        let pop = format!("203.0.113.{server}:5060").parse()?;
        self.carrier.dial(Dial::new(pop, &format!("+49302312590{server}"), NUMBER, Codec::Pcma));
        Ok(&self.carrier)
    }

    pub(super) fn carrier(&self) -> &Agent {
        &self.carrier
    }

    pub(super) fn print_journals(&self) {
        let script =
            "for unit in database etcd desk proxy; do journalctl -n 40 -u voxmesh-$unit; done";
        for server in self.cloud.servers() {
            println!("{}:\n{}", id_of(server), self.cloud.on(server, script).unwrap_or_default());
        }
    }
}

fn admit_cluster(cloud: &Cloud, server: u8) -> Result<()> {
    admit_hosts(cloud, server)?;
    cloud.admit(server, "tcp", "7002-7004")?;
    cloud.allow_ssh(server)
}
