//! Callers wait in queues, and agents on SIP phones answer.

mod reports;

use std::net::IpAddr;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::browsers::Tenant;
use chaos::lab::{Mesh, Node, Topology, admin};
use chaos::peers::{read_wav, tone, write_wav};
use chaos::process::Process;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::peers::baresip::{Baresip, Phone};
use tests::peers::tone::{count_frames, hear};
use tests::scene::{FRA, IAD, SIN, Scene, sum};

use crate::interop::beside;
use crate::machine::TIMEOUT;
use crate::run;
use crate::verbs::stage::{hear_words, requests, script, serve, tool};

const APP: &str = "+498000000001";
const MENU: &str = "+498000000002";
/// The tones of the callers Anna and Dora, the agents Bert and Carla, the wait document and hold.
const ANNA: u16 = 400;
const DORA: u16 = 500;
const BERT: u16 = 600;
const CARLA: u16 = 700;
const WAIT: u16 = 900;
const MUSIC: u16 = 1_100;

#[test]
fn callers_wait_and_agents_answer_hold_and_transfer() {
    run(async {
        let mut centre = Centre::open().await?;
        let played = centre.play().await;
        played.with_context(|| format!("{}\n{}", log(&centre.mesh), centre.app.log_tail(8)))
    });
}

fn log(mesh: &Mesh) -> String {
    mesh.process(&Node::pop("fra1")).map(|pop| pop.log_tail(25)).unwrap_or_default()
}

async fn meshctl(mesh: &Mesh, line: &str) -> Result<Value> {
    let words: Vec<&str> = line.split(' ').chain(["--output", "json"]).collect();
    let output = mesh.meshctl_command(&words).current_dir(mesh.dir()).output().await?;
    // The doctor fails when it finds something.
    let is_good = output.status.success() || line.starts_with("doctor");
    ensure!(is_good, "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Creates a tenant that may call the agents' phones.
async fn create_tenant(mesh: &Mesh) -> Result<Tenant> {
    let acme = Tenant::create(mesh, "acme", &[]).await?;
    meshctl(mesh, "tenants set acme --destinations +1202,+656").await?;
    Ok(acme)
}

async fn start_app(mesh: &Mesh, host: IpAddr, secret: &str) -> Result<Process> {
    let command = [&tool("twilio/bin/python")?, &script("centre.py"), &host.to_string()];
    serve(mesh.dir(), (host, 8081).into(), secret, &command.map(String::as_str)).await
}

fn dial(mesh: &Mesh, from: &str, to: &str) -> Result<Dial> {
    Ok(Dial::new(mesh.site("fra1")?.sip, from, to, Codec::Pcmu))
}

struct Employee {
    phone: Baresip,
    page: Client,
}

struct Centre {
    mesh: Mesh,
    acme: Tenant,
    url: String,
    app: Process,
    anna: Baresip,
    dora: Baresip,
    /// The last caller in line.
    emil: Agent,
    bert: Employee,
    carla: Employee,
}

fn describe_centre(url: &str, exceptions: &str) -> String {
    format!(
        r#"skills = ["team.berlin", "team.manila"]
        calendars.berlin = {{ time_zone = "Europe/Berlin", except = [{exceptions}] }}
        [queues.support]
        hold_music = "{url}/music.wav"
        steps = [
          {{ skills = {{ "team.berlin" = 1 }}, calendar = "berlin" }},
          {{ after_s = 600, skills = {{ "team.manila" = 1 }} }},
        ]"#
    )
}

fn describe_menu(url: &str) -> String {
    format!(
        r#"languages = ["en"]
        lookup = "{url}/lookup"
        steps.start = {{ say.en = "Welcome to the support of Acme.", queue = "support", wait = "line" }}
        steps.line = {{ say.en = "Number {{position}}, I repeat, {{position}}.", seconds = 1 }}"#
    )
}

impl Centre {
    async fn open() -> Result<Self> {
        let plan = |plan: &mut Topology| {
            plan.control.truncate(1);
            plan.browsers = true;
            plan.apps.children = vec!["fra1".into()];
        };
        let second_phone = |trunk: &mut proto::control::Trunk| {
            trunk.sources.extend(trunk.host.parse().map(|host| beside(host).to_string()));
        };
        let Scene { mesh, .. } = Scene::with(plan, second_phone).await?;
        let host = mesh.site("fra1")?.carrier;
        let url = format!("http://{host}:8081");
        std::fs::create_dir(mesh.dir().join("place"))?;
        let acme = create_tenant(&mesh).await?;
        acme.put_centre(&mesh, &describe_centre(&url, "")).await?;
        acme.put_menu(&mesh, "hotline", &describe_menu(&url)).await?;
        for line in [
            "recording keygen eu.key",
            &format!(
                "domains put eu --place {}/place --public-key eu.key.pub",
                mesh.dir().display()
            ),
            &format!("apps put desk --tenant acme --url {url}/start --domain eu"),
            &format!("routes put desk --prefix {} --to app/desk", &APP[1..]),
            &format!("routes put hotline --prefix {} --to app/hotline", &MENU[1..]),
        ] {
            meshctl(&mesh, line).await?;
        }
        mesh.settled().await?;
        for (name, hz) in [("wait.wav", WAIT), ("music.wav", MUSIC)] {
            write_wav(&mesh.dir().join(name), 8_000, tone(hz, 8_000))?;
        }
        let secrets = [read_secret(&mesh, "desk").await?, read_secret(&mesh, "hotline").await?];
        let app = start_app(&mesh, host, &secrets.join(",")).await?;
        let start = async |name, number, hz: u16, address| {
            let phone = Phone { number, tone: Some(hz), ..Phone::new(name, address, 41_000 + hz) };
            phone.start(mesh.dir()).await
        };
        let employ = async |name, number, hz, pop, team: &str| -> Result<Employee> {
            let skills = json!({ team: 1, "lang.en": 1 });
            let claims = json!({ "role": "agent", "phone": number, "skills": skills });
            let page = Client::log_in(mesh.apps(), acme.token(name, &claims)?).await?;
            Ok(Employee { phone: start(name, number, hz, mesh.site(pop)?.carrier).await?, page })
        };
        let bert = employ("bert", IAD, BERT, "iad1", "team.berlin").await?;
        let carla = employ("carla", SIN, CARLA, "sin1", "team.manila").await?;
        let anna = start("anna", FRA, ANNA, host).await?;
        let dora = start("dora", "+493012345679", DORA, beside(host)).await?;
        let emil = Agent::start(Config::new((host, 5062).into()))?;
        Ok(Self { mesh, acme, url, app, anna, dora, emil, bert, carla })
    }

    async fn play(&mut self) -> Result<()> {
        let line = self.form_line().await.context("callers enter")?;
        self.inspect(&line[1]).await.context("the operator looks")?;
        self.bert.page.set_status("available").await?;
        let item = self.bert.page.item("active").await?;
        assert_eq!((&item.ticket, &item.data), (&line[0], &json!({ "order": 7 })));
        converse(&self.anna, ANNA, &self.bert, BERT).await?;
        self.send_bad_messages(&line).await.context("bad messages")?;
        self.hold(&line[0]).await.context("hold")?;
        self.change_teams(&line).await.context("a change of teams")?;

        let transfer = json!({ "type": "transfer", "ticket": line[0], "to": { "agent": "carla" } });
        self.bert.page.command(transfer).await?;
        self.bert.phone.closed(TIMEOUT).await?;
        assert_eq!(self.carla.page.item("active").await?.data, item.data);
        converse(&self.anna, ANNA, &self.carla, CARLA).await?;
        self.anna.hang_up().await?;
        self.carla.phone.closed(TIMEOUT).await?;
        let after = &requests(&self.app, 1, |request| request["path"] == "after").await?[0];
        assert!(after["QueueResult"] == "bridged" && after["Agent"] == "carla", "{after}");
        self.check_recording().await.context("the recording")
    }

    /// Waits until the router has so many tickets, and returns them in the order of service.
    async fn await_tickets(&self, count: usize) -> Result<Vec<String>> {
        eventually(&format!("there are {count} tickets"), TIMEOUT, async || {
            let list: Vec<Value> =
                serde_json::from_value(meshctl(&self.mesh, "tickets list").await?)?;
            let ids = list.iter().filter_map(|row| Some(row["ticket"].as_str()?.to_owned()));
            Ok((list.len() == count).then(|| ids.collect()))
        })
        .await
    }

    /// Anna enters by the app, then Dora and Emil by the menu.
    async fn form_line(&mut self) -> Result<Vec<String>> {
        let pop = self.mesh.site("fra1")?.sip;
        self.anna.dial(&format!("sip:{APP}@{pop}")).await?;
        hear(&self.anna, WAIT, TIMEOUT).await?;
        let wait = &requests(&self.app, 1, |request| request["path"] == "wait").await?[0];
        assert_eq!(wait["QueueName"], "support", "{wait}");
        self.dora.dial(&format!("sip:{MENU}@{pop}")).await?;
        self.await_tickets(2).await?;
        self.emil.dial(dial(&self.mesh, "+493012345680", MENU)?);
        hear_words(&self.dora, self.mesh.dir(), "Number 2, I repeat, 2.").await?;
        self.await_tickets(3).await
    }

    async fn inspect(&self, doras: &str) -> Result<()> {
        self.carla.page.set_status("away").await?;
        let shown = meshctl(&self.mesh, "centres show acme").await?;
        let router = &shown["routers"][0];
        assert_eq!(router["node"], "fra1--apps", "{shown}");
        assert!(
            router["queues"][0]["waiting"] == 3 && router["agent_counts"]["away"] == 1,
            "{shown}"
        );
        let text = self.mesh.meshctl(&["tickets", "explain", doras]).await?;
        assert!(text.contains("position 2") && text.contains("The agent is away"), "{text}");
        let metrics = admin::get(self.mesh.app("fra1--apps")?.admin, "/metrics").await?;
        let names = ["pop_centre_waiting_tickets", "pop_centre_agents", "pop_centre_sockets"];
        assert_eq!(names.map(|name| sum(&metrics, name)), [3.0, 2.0, 2.0], "{metrics}");
        eventually("the doctor finds that nobody can answer", TIMEOUT, async || {
            let found = meshctl(&self.mesh, "doctor centre/acme").await?;
            Ok(found["findings"].to_string().contains("queue_unservable").then_some(()))
        })
        .await
    }

    async fn send_bad_messages(&self, line: &[String]) -> Result<()> {
        let Employee { page, .. } = &self.bert;
        let transfer = |to| json!({ "type": "transfer", "ticket": line[0], "to": to }).to_string();
        for (text, code) in [
            ("{".to_owned(), "malformed"),
            (json!({ "type": "hold", "ticket": line[0], "on": "yes" }).to_string(), "malformed"),
            (json!({ "type": "end", "ticket": line[1] }).to_string(), "not_found"),
            (json!({ "type": "token", "token": "a.b.c" }).to_string(), "token_malformed"),
            (transfer(json!({ "queue": "nowhere" })), "unknown_queue"),
            (transfer(json!({ "number": IAD })), "forbidden"),
        ] {
            assert_eq!(page.send(text.clone()).await?["code"], code, "{text}");
        }
        // This closes the socket, and the client logs in again.
        assert_eq!(page.send(" ".repeat(17 * 1024)).await?["code"], "too_large");
        let is_back = async || Ok(page.states().iter().find_map(|state| state.lost_at));
        eventually("the page is back", TIMEOUT, is_back).await?;
        assert_eq!(page.item("active").await?.ticket, line[0]);
        converse(&self.anna, ANNA, &self.bert, BERT).await
    }

    async fn hold(&self, ticket: &str) -> Result<()> {
        let Employee { phone, page } = &self.bert;
        page.command(json!({ "type": "hold", "ticket": ticket, "on": true })).await?;
        page.item("held").await?;
        hear(&self.anna, MUSIC, TIMEOUT).await?;
        let count = || -> Result<_> {
            let frames =
                |phone: &Baresip, hz| anyhow::Ok(count_frames(&std::fs::read(phone.heard()?)?, hz));
            Ok([frames(&self.anna, BERT)?, frames(phone, ANNA)?, frames(phone, MUSIC)?])
        };
        let before = count()?;
        hear(&self.anna, MUSIC, TIMEOUT).await?;
        assert_eq!(count()?, before, "they hear each other on hold, or the agent hears the music");
        page.command(json!({ "type": "hold", "ticket": ticket, "on": false })).await?;
        converse(&self.anna, ANNA, &self.bert, BERT).await
    }

    /// Dora waits for Bert although Carla is free, until Berlin closes.
    async fn change_teams(&mut self, line: &[String]) -> Result<()> {
        self.carla.page.set_status("available").await?;
        let text = self.mesh.meshctl(&["tickets", "explain", &line[1]]).await?;
        assert!(text.contains("fits step 2, which opens in"), "{text}");
        let closed_ms = UNIX_EPOCH.elapsed()?.as_millis();
        let start = Instant::now();
        let centre = describe_centre(&self.url, r#"{ days = "01-01..12-31" }"#);
        self.acme.put_centre(&self.mesh, &centre).await?;
        let item = self.carla.page.item("active").await?;
        println!("the override applied after {:?}", start.elapsed());
        assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
        assert_eq!((&item.ticket, &item.data), (&line[1], &json!({ "customer": 4711 })));
        assert!(u128::from(item.entered_at) < closed_ms);
        converse(&self.dora, DORA, &self.carla, CARLA).await?;

        self.emil.hang_up_all();
        self.await_tickets(2).await?;
        self.carla.page.command(json!({ "type": "end", "ticket": line[1] })).await?;
        tokio::try_join!(self.dora.closed(TIMEOUT), self.carla.phone.closed(TIMEOUT))?;
        self.carla.page.item("wrap_up").await?;
        self.carla.page.command(json!({ "type": "done", "ticket": line[1] })).await
    }

    async fn check_recording(&self) -> Result<()> {
        let id = eventually("the recording is stored", TIMEOUT, async || {
            let listed = &meshctl(&self.mesh, "recording list").await?[0];
            Ok(listed["id"].as_str().filter(|_| !listed["length_ms"].is_null()).map(str::to_owned))
        })
        .await?;
        meshctl(&self.mesh, &format!("recording get {id} --private-key eu.key")).await?;
        let samples = read_wav(&self.mesh.dir().join(format!("{id}.wav")))?;
        let has = |frame: &[i16], channel, hz| {
            let sound = frame.iter().skip(channel).step_by(2);
            count_frames(&sound.flat_map(|it| it.to_le_bytes()).collect::<Vec<_>>(), hz) == 1
        };
        for agent in [BERT, CARLA] {
            // 20 ms of both channels.
            let frames = samples.chunks(320).filter(|it| has(it, 0, ANNA) && has(it, 1, agent));
            assert!(frames.count() >= 15, "Anna is not heard together with {agent} Hz");
        }
        Ok(())
    }
}

async fn read_secret(mesh: &Mesh, app: &str) -> Result<String> {
    Ok(mesh.meshctl(&["apps", "secret", app]).await?.trim().to_owned())
}

async fn converse(caller: &Baresip, callers: u16, agent: &Employee, agents: u16) -> Result<()> {
    tokio::try_join!(hear(caller, agents, TIMEOUT), hear(&agent.phone, callers, TIMEOUT)).map(drop)
}
