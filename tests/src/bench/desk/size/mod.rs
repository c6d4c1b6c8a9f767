//! A centre of 1,000 agents with 30 days of history, on both databases: its open workspaces and its reports.

mod workspaces;

use std::time::{Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use self::workspaces::{Customer, WINDOW, open_stream, phone, replay};
use super::pages::{cookie, session_hash};
use super::seed::Deployment;
use crate::bench::Table;
use crate::bench::Target::{AtMost, Informational};
use crate::bench::growth::meter::Meter;
use crate::desk::Api;

const FEW: u32 = 100;
const MANY: u32 = 1_000;
const DAY_MS: u64 = 86_400_000;

struct Centre {
    deployment: Deployment,
    agents: u32,
    /// What each agent's workspace shows.
    customers: Vec<Customer>,
    /// When the history ends, in Unix milliseconds.
    seeded_at: u64,
}

fn unix_ms() -> Result<u64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}

impl Centre {
    async fn start(is_postgres: bool, agents: u32) -> Result<Self> {
        let mut deployment = Deployment::start(is_postgres).await?;
        deployment.desk.serve().await?;
        let api = Api::new(&deployment.desk).await?;
        let mut contacts = Vec::new();
        for agent in 0..agents {
            let contact = json!({ "profile": { "phones": [phone(agent)] } });
            contacts.push(api.post("/v1/contacts", &contact).await?);
        }
        deployment.desk.process = None;
        let mut centre = Self { deployment, agents, customers: Vec::new(), seeded_at: unix_ms()? };
        let rows = (0..agents).map(|agent| format!("({agent}, '{}')", session_hash(agent)));
        let rows = Vec::from_iter(rows);
        let tables = format!(
            "CREATE TABLE seed AS SELECT {agents} AS agents, {} AS now_ms; \
             CREATE TABLE seed_agent (n BIGINT, session TEXT); INSERT INTO seed_agent VALUES {};",
            centre.seeded_at,
            rows.join(",")
        );
        centre.deployment.run_sql(&tables).await?;
        centre.deployment.run_sql(&format!("BEGIN;\n{}COMMIT;", include_str!("seed.sql"))).await?;
        if is_postgres {
            // Autovacuum would have done this over the 30 days.
            centre.deployment.run_sql("VACUUM ANALYZE").await?;
            centre.deployment.run_sql("CHECKPOINT").await?;
        }
        centre.deployment.desk.serve().await?;
        for contact in contacts {
            let timeline = api.get(&format!("/v1/contacts/{contact}/timeline")).await?;
            ensure!(timeline.pointer("/items/9").is_some(), "calls are missing: {timeline}");
            let call = timeline.pointer("/items/0/id").and_then(Value::as_str).context("no id")?;
            centre.customers.push(Customer { call: call.to_owned(), contact });
        }
        Ok(centre)
    }

    fn start_meter(&self) -> Result<Meter> {
        Meter::start(&[self.deployment.desk.process.as_ref().context("no process")?.pid()], 0.0)
    }

    /// Returns the cores that desk and its database take for the open workspaces.
    async fn measure_workspaces(&self) -> Result<f64> {
        let before: f64 = self.deployment.cpu_seconds().await?.iter().sum();
        replay(&self.deployment.desk, &self.customers).await?;
        let after: f64 = self.deployment.cpu_seconds().await?.iter().sum();
        Ok((after - before) / WINDOW.as_secs_f64())
    }

    /// The period ends in the morning after the last shift, so that it has whole shifts.
    fn period(&self, days: u64) -> String {
        let to = self.seeded_at + DAY_MS / 4;
        format!("from={}&to={to}", to - days * DAY_MS)
    }

    async fn time_week(&self, group: &str) -> Result<f64> {
        let api = Api { address: self.deployment.desk.address, token: self.token(group).await? };
        let began = Instant::now();
        let report = api.get(&format!("/v1/report?{}&group={group}", self.period(7))).await?;
        let took = began.elapsed().as_secs_f64();
        let total = report.get("total").context("no total")?;
        let answered = total.get("answered").and_then(Value::as_u64);
        ensure!(answered >= Some(u64::from(7 * 30 * self.agents)), "calls are missing: {total}");
        Ok(took)
    }

    async fn token(&self, name: &str) -> Result<String> {
        Ok(self
            .deployment
            .desk
            .run(&format!("token {name} --scopes supervise"))
            .await?
            .trim()
            .to_owned())
    }

    /// Returns the most memory that one of the largest reports and exports adds to a new process.
    async fn measure_memory(&mut self) -> Result<f64> {
        let header = format!("Authorization: Bearer {}\r\n", self.token("memory").await?);
        let mut most = 0_f64;
        for (name, days, group) in
            [("report", 400, "agent"), ("report.csv", 400, "quarter"), ("tickets.csv", 2, "day")]
        {
            self.deployment.desk.serve().await?;
            let meter = self.start_meter()?;
            let path = format!("/v1/{name}?{}&group={group}", self.period(days));
            let mut answer = open_stream(self.deployment.desk.address, &path, &header).await?;
            let bytes = tokio::io::copy(&mut answer, &mut tokio::io::sink()).await?;
            ensure!(bytes > 50_000, "{path} has only {bytes} bytes");
            most = most.max(meter.read()?.memory_mib);
        }
        Ok(most)
    }

    async fn follow_changes(&self) -> Result<Vec<TcpStream>> {
        let mut streams = Vec::new();
        for (agent, customer) in (0..).zip(&self.customers) {
            let Customer { call, contact } = customer;
            let path = format!("/v1/changes?ids={call},{contact}&kinds=label,views");
            streams.push(open_stream(self.deployment.desk.address, &path, &cookie(agent)).await?);
        }
        Ok(streams)
    }
}

pub(super) async fn run(table: &mut Table) -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    for (database, is_postgres) in [("SQLite", false), ("PostgreSQL", true)] {
        let few = Centre::start(is_postgres, FEW).await?.measure_workspaces().await?;
        let mut centre = Centre::start(is_postgres, MANY).await?;
        let many = centre.measure_workspaces().await?;
        table.record(
            &format!("{database}: requests of 1,000 open workspaces"),
            many,
            AtMost(0.5),
            "cores",
        );
        table.record("… to those of 100", many / few, AtMost(15.0), "×");
        let streams = centre.follow_changes().await?;
        table.record(
            "… with their streams of changes",
            centre.measure_workspaces().await?,
            AtMost(0.5),
            "cores",
        );
        drop(streams);
        table.record(
            "… report of a week by agent",
            centre.time_week("agent").await?,
            AtMost(2.0),
            "s",
        );
        table.record(
            "… report of a week by day",
            centre.time_week("day").await?,
            Informational,
            "s",
        );
        table.record(
            "… memory that a report of 400 days or an export adds",
            centre.measure_memory().await?,
            AtMost(100.0),
            "MiB",
        );
    }
    table.note(
        "The cores include PostgreSQL's, the events of calls and agents, and a note for each call. There is no router, \
         mesh API, connector or transcription. Reports find their cached values filled in, and are slower until they are. \
         The memory is that of desk.",
    );
    Ok(())
}
