//! Campaigns with real calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use chaos::endpoint::centre::Client;
use chaos::endpoint::tones::TonePhone;
use chaos::endpoint::{Agent, Config, Reply};
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, admin};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::peers::sipp::{Scenario, Sipp};
use chaos::rng::Rng;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::outbound::{MACHINES, PEOPLE, count_machines, make_greeting};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_mesh, tool};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::page::{choose_file, click, fill, fill_toml, import, open};
use crate::console::pages::{inspect, visit};
use crate::run;

const LOCAL: &str = "+12025550100";
const COMMON: &str =
    "queue = 'support'\nhours = '0-24'\nmessage = 'Sorry. Call Example at 202 555 0100.'\n";

struct Centre {
    mesh: Mesh,
    desk: Desk,
    api: Api,
}

fn answer_after(ms: u64) -> Reply {
    Reply::Answer { ring: Duration::from_millis(ms), codecs: vec![Codec::Pcmu] }
}

fn number(index: usize) -> String {
    format!("+1202555{:04}", 1_000 + index)
}

impl Centre {
    async fn open(nodes: &[&str], wrap_s: u32) -> Result<Self> {
        let wrap_s = format!("wrap_s = {wrap_s}");
        let edit = |text: String| text.replace("wrap_s = 60", &wrap_s);
        Self::open_with(nodes, |desk| desk.edit("centre.toml", edit)).await
    }

    async fn open_with(nodes: &[&str], edit: impl FnOnce(&Desk) -> Result<()>) -> Result<Self> {
        let mesh = start_mesh(nodes).await?.mesh;
        let mut desk = init(&mesh).await?;
        edit(&desk)?;
        desk.connect(&mesh, HOTLINE).await?;
        mesh.client().import("main", &[LOCAL.into()]).await?;
        mesh.meshctl_line(&format!("numbers allocate {LOCAL} --tenant acme --to app/acme-line"))
            .await?;
        mesh.meshctl_line("tenants set acme --destinations +1202,+656").await?;
        mesh.settled().await?;
        desk.serve().await?;
        Ok(Self { api: Api::new(&desk).await?, mesh, desk })
    }

    fn phones(
        &self,
        pop: &str,
        default_reply: Reply,
        replies: &[(String, Reply)],
    ) -> Result<Agent> {
        let config = Config::new((self.mesh.site(pop)?.carrier, 5_060).into());
        Agent::start(Config { default_reply, replies: replies.iter().cloned().collect(), ..config })
    }

    async fn agent(&self, index: usize) -> Result<Client> {
        let claims = json!({ "role": "agent", "phone": format!("+656555{index:04}") });
        let token = Tenant::open("acme", self.desk.dir.join("signing.key"))?
            .token(&format!("agent{index}"), &claims)?;
        let client = Client::log_in(self.mesh.apps(), token).await?;
        client.set_status("available").await.map(|()| client)
    }

    /// The agents end each conversation after `talk`, until the set is dropped.
    async fn staff(&self, agents: usize, talk: Duration) -> Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        for index in 0..agents {
            let client = Arc::new(self.agent(index).await?);
            tasks.spawn(async move {
                loop {
                    sleep(Duration::from_millis(50)).await;
                    for item in client.items() {
                        if item.state == "active"
                            && item.dial.as_deref().is_none_or(|it| it == "active")
                        {
                            sleep(talk).await;
                            drop(
                                client.send(
                                    json!({ "type": "end", "ticket": item.ticket }).to_string(),
                                ),
                            );
                            sleep(Duration::from_millis(100)).await;
                        }
                    }
                }
            });
        }
        Ok(tasks)
    }

    async fn start(
        &self,
        name: &str,
        settings: &str,
        numbers: impl Iterator<Item = String>,
    ) -> Result<()> {
        self.api
            .send(
                &format!("PUT /v1/campaigns/{name}"),
                &json!({ "text": format!("{COMMON}{settings}") }),
            )
            .await?;
        let rows = String::from_iter(numbers.map(|number| format!("{number};yes\r\n")));
        self.api
            .upload(
                &format!("POST /v1/campaigns/{name}/leads"),
                &format!("Phone;Consent\r\n{rows}"),
            )
            .await?;
        self.order(name, "start").await
    }

    async fn order(&self, name: &str, action: &str) -> Result<()> {
        self.api.send(&format!("POST /v1/campaigns/{name}/{action}"), &Value::Null).await.map(drop)
    }

    async fn await_lead(&self, name: &str, result: &str) -> Result<Value> {
        let has = |view: &Value| {
            view["leads"].as_array().is_some_and(|all| all.iter().any(|it| it["result"] == result))
        };
        self.api.wait_until(&format!("/v1/campaigns/{name}"), has).await
    }
}

fn count_leads(view: &Value, field: &str, value: &str) -> u64 {
    let all = view["leads"].as_array().into_iter().flatten();
    all.filter(|it| it[field] == value).filter_map(|it| it["count"].as_u64()).sum()
}

async fn dial_through_kills(mode: &str) -> Result<()> {
    let mut centre = Centre::open(&["fra1", "iad1", "sin1"], 0).await?;
    let leads = centre.phones("iad1", answer_after(1_200), &[(number(1), Reply::Refuse(486))])?;
    let _phones = centre.phones("sin1", answer_after(0), &[])?;
    let _agents = centre.staff(4, Duration::from_millis(200)).await?;
    centre.api.upload("PUT /v1/do-not-call-lists/national?country=US", "(202) 555-1000\n").await?;
    centre
        .start(
            "spring",
            &format!("mode = '{mode}'\ncalls_per_second = 20\nring_s = 15"),
            (0..40).map(number),
        )
        .await?;
    let mut calls = Vec::new();
    for (round, seen) in [6, 12, 18, 24].into_iter().enumerate() {
        eventually("a lead's phone rings", TIMEOUT, async || {
            calls.extend(leads.reports()?);
            Ok((calls.len() >= seen && leads.live().iter().any(|it| it.received == 0))
                .then_some(()))
        })
        .await?;
        match round {
            0 | 2 => centre.desk.serve().await?,
            _ => centre.mesh.kill_app(&centre.mesh.apps()[round / 2].id.clone()).await?,
        }
    }
    let view = centre
        .api
        .wait_until("/v1/campaigns/spring", |view| count_leads(view, "state", "due") == 0)
        .await?;
    sleep(Duration::from_secs(4)).await;
    leads.give_up();
    eventually("the leads have given up", TIMEOUT, async || {
        Ok(leads.live().is_empty().then_some(()))
    })
    .await?;
    let mut rings = BTreeMap::<String, u32>::new();
    for call in calls.into_iter().chain(leads.reports()?) {
        assert_eq!(call.from, LOCAL);
        *rings.entry(call.to).or_default() += 1;
    }
    assert!(rings.len() >= 30 && rings.values().all(|count| *count == 1), "{rings:?}");
    assert!(!rings.contains_key(&number(0)));
    assert_eq!(
        [count_leads(&view, "result", "do_not_call"), count_leads(&view, "result", "busy")],
        [1, 1],
        "{view}"
    );
    assert!(count_leads(&view, "result", "answered") >= 20, "{view}");
    Ok(())
}

#[test]
fn no_lead_of_a_progressive_campaign_rings_twice_although_desk_and_nodes_are_killed() {
    run(dial_through_kills("progressive"));
}

#[test]
fn no_lead_of_a_predictive_campaign_rings_twice_although_desk_and_nodes_are_killed() {
    run(dial_through_kills("predictive"));
}

#[test]
fn a_carrier_that_refuses_calls_above_its_rate_slows_a_campaign_and_costs_no_attempt() {
    run(async {
        let centre = Centre::open(&["fra1"], 0).await?;
        let config = Config::new((centre.mesh.site("iad1")?.carrier, 5_060).into());
        let replies = [0, 100].map(|index| (number(index), Reply::Refuse(503))).into();
        let _leads = Agent::start(Config { call_rate: Some(2), replies, ..config })?;
        let _phones = centre.phones("sin1", answer_after(0), &[])?;
        let _agents = centre.staff(3, Duration::ZERO).await?;
        for (name, mode, first) in [("notice", "agentless", 0), ("sales", "progressive", 100)] {
            let settings = format!("mode = '{mode}'\ncalls_per_second = 20");
            centre.start(name, &settings, (first..first + 8).map(number)).await?;
            let path = format!("/v1/campaigns/{name}");
            let is_slow = |view: &Value| view["campaign"]["slowdown"]["cause"] == "carrier";
            centre.api.wait_until(&path, is_slow).await?;
            let is_over = |view: &Value| {
                count_leads(view, "result", "answered") + count_leads(view, "result", "congestion")
                    == 8
            };
            let view = centre.api.wait_until(&path, is_over).await?;
            assert!(count_leads(&view, "result", "answered") > 0, "{view}");
            let leads = centre.api.get(&format!("{path}/leads")).await?;
            for lead in leads["items"].as_array().into_iter().flatten() {
                assert_eq!(lead["attempts"], u8::from(lead["result"] == "answered"), "{lead}");
            }
            centre.order(name, "stop").await?;
        }
        Ok(())
    });
}

#[test]
fn no_lead_is_lost_at_a_node_that_is_frozen() {
    run(async {
        let centre = Centre::open(&["fra1", "iad1"], 0).await?;
        let _leads = centre.phones("iad1", answer_after(0), &[])?;
        let pid = centre.mesh.apps()[0].status().await?["pid"].take();
        crate::machine::sh(&format!("kill -STOP {pid}"))?;
        centre.start("notice", "mode = 'agentless'", (0..3).map(number)).await?;
        let have_answered = |view: &Value| count_leads(view, "result", "answered") == 3;
        let answered = centre.api.wait_until("/v1/campaigns/notice", have_answered).await;
        drop(crate::machine::sh(&format!("kill -CONT {pid}")));
        answered.map(drop)
    });
}

#[test]
fn a_refused_number_costs_its_lead_an_attempt_and_one_that_does_not_exist_is_not_retried() {
    run(async {
        let centre = Centre::open(&["fra1"], 0).await?;
        let missing = [0, 100].map(|index| (number(index), Reply::Refuse(404)));
        let _leads = centre.phones("iad1", Reply::Refuse(500), &missing)?;
        let _phones = centre.phones("sin1", answer_after(0), &[])?;
        let _agents = centre.staff(1, Duration::ZERO).await?;
        for (mode, first) in [("agentless", 0), ("progressive", 100)] {
            centre.start(mode, &format!("mode = '{mode}'"), (first..first + 2).map(number)).await?;
            let is_over = |view: &Value| {
                count_leads(view, "result", "failed") == 2
                    && ["done", "later"].map(|state| count_leads(view, "state", state)) == [1, 1]
            };
            centre.api.wait_until(&format!("/v1/campaigns/{mode}"), is_over).await?;
        }
        let not_granted = "+13125550100".to_owned();
        centre.start("notice", "mode = 'agentless'", [not_granted].into_iter()).await?;
        centre.await_lead("notice", "failed").await.map(drop)
    });
}

async fn await_call(leads: &Agent, number: &str) -> Result<()> {
    let is_called = async || Ok(leads.live().iter().any(|it| it.to == number).then_some(()));
    eventually("the lead is called", TIMEOUT, is_called).await
}

#[test]
fn an_abandoned_lead_hears_the_message_a_machine_does_not_and_a_stop_ends_the_ringing() {
    run(async {
        let centre = Centre::open(&["fra1"], 0).await?;
        let leads = centre.phones("iad1", answer_after(0), &[(number(3), answer_after(50_000))])?;
        let [abandoned, machine, person] = [0, 1, 2].map(|index| {
            let phone = TonePhone::new(0);
            leads.add_tone(&number(index), phone.clone());
            phone
        });
        let loud = |phone: &TonePhone| {
            phone.hearing().take_samples().iter().filter(|it| it.unsigned_abs() > 1_000).count()
        };
        let _phones = centre.phones("sin1", answer_after(50_000), &[])?;
        let _agent = centre.agent(0).await?;
        centre.start("sales", "mode = 'predictive'", [number(0)].into_iter()).await?;
        await_call(&leads, &number(0)).await?;
        sleep(Duration::from_millis(2_300)).await;
        assert_eq!(loud(&abandoned), 0);
        let view = centre.await_lead("sales", "abandoned").await?;
        assert_eq!(
            (count_leads(&view, "state", "later"), &view["campaign"]["today"]["abandoned"]),
            (1, &json!(1))
        );
        centre.desk.run("check").await?;

        let greeting = make_greeting(MACHINES[0].0, MACHINES[0].1, &mut Rng::new(1)).await?;
        centre
            .start("notice", "mode = 'agentless'\ndetects_machines = true", (1..4).map(number))
            .await?;
        await_call(&leads, &number(1)).await?;
        leads.say(&number(1), &greeting);
        centre.await_lead("notice", "machine").await?;
        centre.await_lead("notice", "answered").await?;
        assert!(loud(&abandoned) > 2_000 && loud(&person) > 2_000 && loud(&machine) > 0);
        assert_eq!(leads.live().len(), 1);
        centre.order("notice", "stop").await?;
        eventually("nothing rings", Duration::from_secs(2), async || {
            Ok(leads.live().is_empty().then_some(()))
        })
        .await?;
        centre.await_lead("notice", "no_answer").await.map(drop)
    });
}

/// Returns how many copies a node has in this state.
async fn count_copies(mesh: &Mesh, node: &str, state: &str) -> Result<f64> {
    let metrics = admin::get(mesh.app(node)?.admin, "/metrics").await?;
    let prefix = format!("pop_app_copies{{state=\"{state}\"}} ");
    Ok(metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).unwrap_or(0.0))
}

#[test]
fn an_opt_out_and_a_voicemail_arrive_once_although_desk_is_stopped_and_their_node_is_lost() {
    run(async {
        const LOST: &str = "fra1--apps";
        const STANDBY: &str = "iad1--apps";
        let mut centre = Centre::open_with(&["fra1", "iad1"], |desk| {
            let step =
                format!("voicemail = '{}/mesh/voicemail?queue=support'\nseconds = 2", desk.url());
            desk.edit("menu.toml", |_| format!("languages = ['en']\n[steps.start]\n{step}"))
        })
        .await?;
        let leads = centre.phones("iad1", answer_after(0), &[])?;
        centre.start("notice", "mode = 'agentless'", [number(0)].into_iter()).await?;
        let hears = async || Ok(leads.live().into_iter().find(|call| call.received > 10));
        let lead = eventually("the lead hears the message", TIMEOUT, hears).await?;

        centre.desk.process = None;
        let callers = Callers::start(&centre.mesh, "fra1")?;
        callers.dial(CUSTOMER, HOTLINE);
        let runs_both = async || {
            let status = centre.mesh.app(LOST)?.status().await?;
            Ok((status["programs"].as_array().map(Vec::len) == Some(2)).then_some(()))
        };
        eventually("one node runs both calls", TIMEOUT, runs_both).await?;
        leads.press(lead.number, "9");
        eventually("the calls are over, and all is copied", TIMEOUT, async || {
            let is_idle = centre.mesh.app(LOST)?.status().await?["programs"] == json!([]);
            sleep(Duration::from_millis(200)).await;
            let copied = count_copies(&centre.mesh, LOST, "copied").await?;
            let held = count_copies(&centre.mesh, STANDBY, "held").await?;
            Ok((is_idle && copied > 0.0 && copied == held).then_some(()))
        })
        .await?;
        // The node dies with its POP, and neither comes back.
        centre.mesh.kill(&centre.mesh.app(LOST)?.host())?;

        centre.desk.serve().await?;
        let api = &centre.api;
        eventually("the standby has delivered all", TIMEOUT, async || {
            let has_taken_over = count_copies(&centre.mesh, STANDBY, "held").await? == 0.0;
            sleep(Duration::from_millis(200)).await;
            let is_done = count_copies(&centre.mesh, STANDBY, "uncopied").await? == 0.0;
            Ok((has_taken_over && is_done).then_some(()))
        })
        .await?;
        let token = centre.desk.run("token phone --scopes phone").await?.trim().to_owned();
        let phone = Api { address: api.address, token };
        let check =
            phone.send("POST /v1/do-not-call-checks", &json!({ "number": number(0) })).await?;
        assert_eq!(check["lists"], json!(["requests"]));
        let audit = api.get("/v1/audit").await?.to_string();
        assert_eq!(audit.matches("\"do_not_call.add\"").count(), 1, "{audit}");
        let inbox = api.get("/v1/conversations").await?;
        assert_eq!(inbox["items"].as_array().map(Vec::len), Some(1), "{inbox}");
        let id = inbox["items"][0]["id"].as_str().unwrap_or_default();
        let messages = api.get(&format!("/v1/conversations/{id}")).await?["messages"].take();
        assert_eq!(messages.as_array().map(Vec::len), Some(1), "{messages}");
        assert_eq!(messages[0]["attachments"][0]["size"], 44 + 2 * 16_000, "two seconds of WAV");
        Ok(())
    });
}

#[test]
fn scripted_machines_are_told_from_people() {
    run(async {
        let shares = [count_machines(&MACHINES, 3, 1).await?, count_machines(&PEOPLE, 3, 1).await?];
        assert!(shares[0] >= 0.9 && shares[1] <= 0.02, "{shares:?}");
        Ok(())
    });
}

const ZONES: &str = "
import phonenumbers as p
from phonenumbers import timezone, tzdata
numbers = [p.example_number_for_type(region, kind) for region in p.SUPPORTED_REGIONS for kind in range(11)]
for prefix in tzdata.TIMEZONE_DATA:
    numbers += [p.parse('+' + (prefix + '23456789012')[:length]) for length in range(9, 15) if len(prefix) > 3]
for number in filter(None, numbers):
    zones = timezone.time_zones_for_number(number)
    if p.is_valid_number(number) and zones != (timezone.UNKNOWN_TIMEZONE,):
        print(p.format_number(number, p.PhoneNumberFormat.E164), *zones)
";

#[test]
fn time_zones_are_those_of_pypis_phonenumbers() {
    run(async {
        let output = std::process::Command::new(tool("phonenumbers/bin/python")?)
            .args(["-c", ZONES])
            .output()?;
        let text = String::from_utf8(output.stdout)?;
        let differs = |line: &&str| {
            let (number, zones) = line.split_once(' ').unwrap_or_default();
            desk_core::zones::of_number(number).join(" ") != zones
        };
        assert!(text.lines().count() > 3_000, "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(Vec::from_iter(text.lines().filter(differs)), [""; 0]);
        Ok(())
    });
}

async fn create_in_page(page: &Page, api: &Api) -> Result<()> {
    visit(
        page,
        "desk-no-campaigns",
        "/campaigns",
        "There are no campaigns yet.*No number is suppressed",
    )
    .await?;
    click(page, "New campaign").await?;
    fill(page, "[name=name]", "renewals").await?;
    fill_toml(page, COMMON).await?;
    click(page, "Edit as TOML").await?;
    fill(page, "[name=mode]", "preview").await?;
    inspect(page, "desk-campaign-form").await?;
    click(page, "Save").await?;
    click(page, "Import leads").await?;
    let rows = (0..4).map(|index| format!("Customer {index},{},Fibre 500\n", number(index)));
    choose_file(
        page,
        &format!("Name,Phone,Plan\n{}Customer 9,5551234,\n", String::from_iter(rows)),
    )
    .await?;
    import(page, r"4 leads were added.*left out: 1.*6\s+Phone").await?;
    inspect(page, "desk-leads-imported").await?;
    go(page, "/campaigns").await?;
    let unreadable = api.upload("PUT /v1/do-not-call-lists/national", "2.02555E+9\n").await;
    assert!(unreadable.is_err());
    click(page, "Start").await?;
    shows(page, "national has not been read completely.*Incomplete").await?;
    inspect(page, "desk-campaigns").await?;
    click(page, "Replace").await?;
    choose_file(page, "+12025551003\n").await?;
    import(page, "Numbers on the list national: 1").await?;
    click(page, "Done").await?;
    click(page, "Start").await?;
    shows(page, "Running").await
}

async fn open_a_lead(page: &Page) -> Result<()> {
    click(page, "Leads").await?;
    shows(page, r"Customer 0\s+\+1 202-555-1000.*Finished\s+1\s+Answered.*Customer 3").await?;
    inspect(page, "desk-leads").await?;
    fill(page, "select[aria-label=Status]", "later").await?;
    shows(page, r"^(?!.*Customer 3).*Customer 2\s+\S+ \S+\s+Later\s+1\s+Answering machine\s+\w")
        .await?;
    click(page, "Customer 2").await?;
    shows(page, "Customer 2.*Fibre 500").await
}

pub(crate) async fn finish_call(page: &Page, outcome: &str) -> Result<()> {
    click(page, "End call").await?;
    fill(page, "main select", outcome).await?;
    click(page, "Done").await
}

#[test]
fn a_supervisor_makes_a_campaign_and_an_agent_previews_and_is_connected() {
    run(async {
        let centre = Centre::open(&["fra1"], 60).await?;
        let replies = [(number(2), answer_after(4_000)), (number(9), Reply::Refuse(503))];
        let leads = centre.phones("iad1", answer_after(300), &replies)?;
        let browser = BrowserOptions::new(Engine::Chromium).start(centre.mesh.dir()).await?;
        let page = open(&browser, &centre.desk.link().await?).await?;
        create_in_page(&page, &centre.api).await?;
        go(&page, "/").await?;
        click(&page, "Start taking calls").await?;
        click(&page, "Next lead of renewals").await?;
        shows(&page, "Customer 0.*Fibre 500").await?;
        inspect(&page, "desk-preview").await?;
        click(&page, "Skip").await?;
        shows(&page, "Customer 1").await?;
        click(&page, "Call the lead").await?;
        await_call(&leads, &number(1)).await?;
        shows(&page, "Call to Customer 1 · renewals.*On call").await?;
        finish_call(&page, "Do not call").await?;
        centre
            .api
            .wait_until("/v1/do-not-call-lists", |lists| lists["items"][1]["numbers"] == 1)
            .await?;

        // The break waits for the call that counts on this agent.
        let text = format!("{COMMON}mode = 'predictive'\nconnect_s = 8");
        centre.api.send("PUT /v1/campaigns/renewals", &json!({ "text": text })).await?;
        await_call(&leads, &number(2)).await?;
        super::page::choose_in_user_menu(&page, "Break").await?;
        shows(&page, "Call to Customer 2 · renewals.*On call").await?;
        finish_call(&page, "Voicemail").await?;
        let view = centre.await_lead("renewals", "machine").await?;
        assert_eq!(view["campaign"]["today"]["abandoned"], 0);
        shows(&page, "You are not taking calls|Ended").await?;
        let connected = centre.api.get("/v1/campaigns/renewals/attempts").await?;
        let call = centre
            .api
            .get(&format!(
                "/v1/calls/{}",
                connected["items"][0]["call_id"].as_str().unwrap_or_default()
            ))
            .await?;
        println!("the browser was connected after {} ms", call["call"]["tickets"][0]["wait_ms"]);
        visit(
            &page,
            "desk-campaign-live",
            "/campaigns/renewals",
            "Abandoned.*Answering machine.*Do not call",
        )
        .await?;
        open_a_lead(&page).await?;

        centre.start("notice", "mode = 'agentless'", [number(9)].into_iter()).await?;
        let slow = "Slowed down.*The carrier refuses calls.*No capacity";
        visit(&page, "desk-campaign-slow", "/campaigns/notice", slow).await
    });
}

/// Answers numbers that end in 0, is busy at 1, and lets the others ring for a while.
const LEADS: &str = r#"<?xml version="1.0"?>
<scenario name="leads">
  <recv request="INVITE" rrs="true">
    <action>
      <ereg regexp="\+[0-9]+" search_in="hdr" header="To:" assign_to="to"/>
      <ereg regexp="0@" search_in="hdr" header="To:" assign_to="answers"/>
      <ereg regexp="1@" search_in="hdr" header="To:" assign_to="busy"/>
      <log message="[$to]"/>
    </action>
  </recv>
  <nop test="busy" next="busy"/>
  <send><![CDATA[SIP/2.0 180 RingingHEAD Content-Length: 0
  ]]></send>
  <pause distribution="uniform" min="500" max="2500"/>
  <nop test="answers" next="answer"/>
  <send next="refused"><![CDATA[SIP/2.0 480 Temporarily UnavailableHEAD Content-Length: 0
  ]]></send>
  <label id="busy"/>
  <send><![CDATA[SIP/2.0 486 Busy HereHEAD Content-Length: 0
  ]]></send>
  <label id="refused"/>
  <recv request="ACK" next="end"/>
  <label id="answer"/>
  <send retrans="500"><![CDATA[SIP/2.0 200 OKHEAD Contact: <sip:[local_ip]:[local_port]>
    Content-Type: application/sdp
    Content-Length: [len]

    v=0
    o=- 1 1 IN IP4 [local_ip]
    s=-
    c=IN IP4 [media_ip]
    t=0 0
    m=audio [media_port] RTP/AVP 0
  ]]></send>
  <recv request="ACK"/>
  <recv request="BYE"/>
  <send><![CDATA[SIP/2.0 200 OK
    [last_Via:]
    [last_From:]
    [last_To:]
    [last_Call-ID:]
    [last_CSeq:]
    Content-Length: 0
  ]]></send>
  <label id="end"/>
</scenario>"#;
const HEAD: &str = "\n[last_Via:]\n[last_From:]\n[last_To:];tag=[pid]-[call_number]\n[last_Call-ID:]\n[last_CSeq:]\n";

#[test]
fn long_a_thousand_leads_at_sipp_stay_below_the_ceiling_when_the_answer_rate_triples() {
    run(async {
        let centre = Centre::open(&["fra1"], 0).await?;
        let _phones = centre.phones("sin1", answer_after(0), &[])?;
        let _agents = centre.staff(20, Duration::from_secs(6)).await?;
        let sipp = Sipp::callee("leads", (centre.mesh.site("iad1")?.carrier, 5_060).into(), 1_000);
        let scenario = Scenario::Text(LEADS.replace("HEAD", HEAD).leak());
        let more = ["-trace_logs", "-log_file", "numbers.log"].map(Into::into).into();
        let sipp = Sipp { scenario, more, ..sipp }.start(centre.mesh.dir())?;
        let mut rng = Rng::new(1);
        let ending = |index| {
            if rng.below(100) < if index < 800 { 30 } else { 90 } { 0 } else { 1 + rng.below(9) }
        };
        let numbers = (0..1_000)
            .map(ending)
            .enumerate()
            .map(|(index, digit)| format!("+1202555{index:03}{digit}"));
        centre.start("large", "mode = 'predictive'\ncalls_per_second = 20", numbers).await?;
        let (mut worst, mut most_ringing) = (0_f64, 0);
        let view = eventually("all are called", 10 * TIMEOUT, async || {
            let view = centre.api.get("/v1/campaigns/large").await?;
            let figure = |name: &str| view["campaign"]["today"][name].as_u64().unwrap_or(0);
            worst = worst.max(
                figure("abandoned") as f64
                    / (figure("answered") + figure("open") - figure("ringing")).max(1) as f64,
            );
            most_ringing = most_ringing.max(
                figure("ringing").saturating_sub(view["campaign"]["free"].as_u64().unwrap_or(0)),
            );
            Ok((figure("calls") == 1_000 && figure("open") == 0).then_some(view))
        })
        .await?;
        let outcome = sipp.finish(TIMEOUT).await?;
        let log = std::fs::read_to_string(centre.mesh.dir().join("numbers.log"))?;
        assert_eq!(
            (outcome.successful, std::collections::BTreeSet::from_iter(log.lines()).len()),
            (1_000, 1_000)
        );
        let today = &view["campaign"]["today"];
        println!(
            "{today}; at most {:.2} % abandoned, and {most_ringing} calls beyond the free agents",
            worst * 100.0
        );
        assert_eq!(today["answered"], log.lines().filter(|number| number.ends_with('0')).count());
        assert!(worst <= 0.03 && most_ringing > 0, "{view}");
        let browser = BrowserOptions::new(Engine::Chromium).start(centre.mesh.dir()).await?;
        let page = open(&browser, &centre.desk.link().await?).await?;
        visit(&page, "desk-campaign-large", "/campaigns/large", r"Calls today\s+1,000").await
    });
}
