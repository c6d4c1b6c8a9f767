//! The report of a scripted day, in the API, in the browser and by e-mail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::centre::{Client, Item};
use chaos::endpoint::{Agent, Dial};
use chaos::lab::Mesh;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{go, has_loaded, shows};
use tests::desk::mail::MailServer;
use tests::desk::{
    Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_small_mesh, write_in_chat,
};
use tests::scene::Scene;

use super::page::{click, fill, open, submit};
use crate::console::pages::{inspect, visit};
use crate::run;

/// Nobody has the skill of the last three.
const CENTRE: &str = "
[queues.sales]
wrap_s = 0
[queues.shop]
calendar = 'holiday'
[queues.returns]
steps = [{ skills = { repairs = 1 } }]
[queues.repairs]
steps = [{ skills = { repairs = 1 } }]
[queues.express]
steps = [{ skills = { repairs = 1 } }]
max_wait_s = 1
[calendars.holiday]
time_zone = 'UTC'
except = [{ days = '01-01..12-31' }]
";

/// `hours` and `voicemail` are as in the menu that the workspace generates.
const MENU: &str = "languages = ['en']
[steps.start]
say.en = 'Hello.'
seconds = 600
keys = { 1 = 'support', 2 = 'returns', 3 = 'repairs', 4 = 'hours', 5 = 'shop', 6 = 'voicemail', 7 = 'dial', 8 = 'express' }
[steps]
hours = { calendar = 'holiday', next = 'support', closed = 'voicemail' }
voicemail = { voicemail = 'DESK/mesh/voicemail?queue=repairs', seconds = 3 }
dial = { dial = ['+493023125777'] }
support = { queue = 'support' }
returns = { queue = 'returns' }
repairs = { queue = 'repairs' }
shop = { queue = 'shop' }
express = { queue = 'express' }
";

#[derive(Clone, Copy, PartialEq)]
enum Story {
    Answered,
    BlindTransfer,
    WarmTransfer,
    AbandonedAfterTransfer,
    ShortAbandon,
    Abandoned,
    HangUpInMenu,
    Forwarded,
    Blocked,
    /// The menu ends the call.
    Unattended,
}

/// How many callers, their key, their story, and their row in the report.
const CALLS: [(usize, &str, Story, &str); 13] = [
    (6, "1", Story::Answered, "answered"),
    (2, "1", Story::BlindTransfer, "answered"),
    (2, "1", Story::WarmTransfer, "answered"),
    (1, "1", Story::AbandonedAfterTransfer, "answered"),
    (2, "2", Story::ShortAbandon, "short_abandoned"),
    (2, "3", Story::Abandoned, "abandoned"),
    (2, "4", Story::Unattended, "closed"),
    (1, "5", Story::Unattended, "closed"),
    (3, "", Story::HangUpInMenu, "menu"),
    (1, "6", Story::Unattended, "voicemail"),
    (1, "7", Story::Forwarded, "forwarded"),
    (1, "8", Story::Unattended, "timeout"),
    (1, "", Story::Blocked, "screened"),
];
const LONGER_THAN_A_SHORT_ABANDON: Duration = Duration::from_millis(5_200);

struct Caller {
    from: String,
    key: &'static str,
    story: Story,
    row: &'static str,
}

fn list_callers() -> Vec<Caller> {
    let all = CALLS.into_iter().flat_map(|call| std::iter::repeat_n(call, call.0)).enumerate();
    let caller = |(index, (_, key, story, row))| Caller {
        from: format!("+4930231258{index:02}"),
        key,
        story,
        row,
    };
    all.map(caller).collect()
}

struct Day<'a> {
    mesh: &'a Mesh,
    /// Those of the callers and the agents.
    phones: &'a Agent,
    callers: &'a [Caller],
}

impl Day<'_> {
    /// Waits until so many callers with these stories are connected, and hangs up.
    async fn hang_up(&self, stories: &[Story], count: usize) -> Result<()> {
        let calls = eventually("the callers are connected", TIMEOUT, async || {
            let mut calls = self.phones.live();
            calls.retain(|call| {
                let is_own = |it: &Caller| it.from == call.from && stories.contains(&it.story);
                call.to == HOTLINE && call.codec.is_some() && self.callers.iter().any(is_own)
            });
            Ok((calls.len() == count).then_some(calls))
        });
        calls.await?.iter().for_each(|call| self.phones.hang_up(call.number));
        Ok(())
    }

    async fn await_waiting(&self, queue: &str, count: usize) -> Result<()> {
        eventually(&format!("{count} callers wait in {queue}"), TIMEOUT, async || {
            let listed = self.mesh.meshctl_line("tickets list --output json").await?;
            let tickets: Vec<Value> = serde_json::from_str(&listed)?;
            let is_call = |it: &&Value| it["queue"] == queue && it["channel"] == "voice";
            Ok((tickets.iter().filter(is_call).count() == count).then_some(()))
        })
        .await
    }

    async fn play_callers(&self) -> Result<()> {
        self.await_waiting("returns", 2).await?;
        self.hang_up(&[Story::ShortAbandon], 2).await?;
        self.hang_up(&[Story::HangUpInMenu], 3).await?;
        self.await_waiting("repairs", 3).await?;
        tokio::time::sleep(LONGER_THAN_A_SHORT_ABANDON).await;
        self.hang_up(&[Story::Abandoned, Story::AbandonedAfterTransfer], 3).await?;
        eventually("the dialled number has answered", TIMEOUT, async || {
            let mut calls = self.phones.live().into_iter();
            Ok(calls.find(|call| call.to.ends_with("777") && call.received > 0))
        })
        .await?;
        self.hang_up(&[Story::Forwarded], 1).await
    }

    /// Returns what an agent does next with an item.
    fn choose_command(&self, item: &Item, all: &[Item]) -> Option<Value> {
        let story = self.callers.iter().find(|it| Some(&it.from) == item.from.as_ref())?.story;
        let (call, number) = item.ticket.rsplit_once('-')?;
        let command = |kind: &str| json!({ "type": kind, "ticket": item.ticket });
        let to = |kind: &str, queue: &str| json!({ "type": kind, "ticket": item.ticket, "to": { "queue": queue } });
        match (story, number, item.state.as_str()) {
            (Story::WarmTransfer, "1", "active") if item.consultation.is_null() => {
                Some(to("consult", "sales"))
            }
            (Story::WarmTransfer, "1", _) => {
                (item.consultation["state"] == "active").then(|| command("end"))
            }
            (_, "2", _) if all.iter().any(|other| other.ticket == format!("{call}-1")) => None,
            (Story::BlindTransfer, "1", "active") => Some(to("transfer", "sales")),
            (Story::AbandonedAfterTransfer, "1", "active") => Some(to("transfer", "repairs")),
            (_, _, "active") => Some(command("end")),
            _ => None,
        }
    }

    async fn play_agents(&self, agents: &[Client]) -> Result<()> {
        let mut sent = BTreeSet::new();
        eventually("all calls have ended", TIMEOUT, async || {
            let all = Vec::from_iter(agents.iter().flat_map(Client::items));
            for agent in agents {
                for command in agent.items().iter().filter_map(|it| self.choose_command(it, &all)) {
                    if sent.insert(command.to_string()) {
                        agent.command(command).await?;
                    }
                }
            }
            Ok((!sent.is_empty() && self.phones.open() == 0).then_some(()))
        })
        .await
    }

    async fn play(&self, agents: &[Client]) -> Result<()> {
        let pop = self.mesh.site("fra1")?.sip;
        for Caller { from, key, .. } in self.callers {
            let digits = (*key).to_owned();
            self.phones.dial(Dial { digits, ..Dial::new(pop, from, HOTLINE, Codec::Pcmu) });
        }
        tokio::try_join!(self.play_callers(), self.play_agents(agents)).map(drop)
    }
}

async fn set_up(mesh: &Mesh, callers: &[Caller]) -> Result<(Desk, MailServer)> {
    let mut desk = init(mesh).await?;
    let url = desk.url();
    desk.edit("menu.toml", |_| MENU.replace("DESK", &url))?;
    desk.edit("centre.toml", |text| {
        format!("skills = ['repairs']\n{}{CENTRE}", text.replace("wrap_s = 60", "wrap_s = 0"))
    })?;
    desk.connect(mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +4930").await?;
    for Caller { from, .. } in callers.iter().filter(|it| it.story == Story::Blocked) {
        mesh.meshctl_line(&format!("callers block {from} --tenant acme")).await?;
    }
    let mail = MailServer::start(&mut desk).await?;
    let to_repairs = |text: String| text.replace("queue = \"support\"", "queue = \"repairs\"");
    desk.put("channel mail", "email", "secret", |text| {
        to_repairs(MailServer::configure(&text, ""))
    })
    .await?;
    desk.put("channel web", "chat", CHAT_SECRET, to_repairs).await?;
    desk.serve().await?;
    mesh.settled().await.map(|()| (desk, mail))
}

async fn log_in_agents(mesh: &Mesh, desk: &Desk, api: &Api) -> Result<Vec<Client>> {
    let tenant = Tenant::open("acme", desk.dir.join("signing.key"))?;
    let mut agents = Vec::new();
    for number in 1..=4 {
        let email = format!("agent{number}@example.com");
        let user = json!({ "email": email, "name": format!("Agent {number}"), "rights": { "roles": ["agent"] } });
        let claims = json!({ "role": "agent", "phone": format!("+49302312570{number}") });
        let token = tenant.token(&api.post("/v1/users", &user).await?, &claims)?;
        let agent = Client::log_in(mesh.apps(), token).await?;
        agent.set_status("available").await?;
        agents.push(agent);
    }
    Ok(agents)
}

/// Three customers chat and two send e-mail. One of each gets a reply.
async fn write_and_answer(desk: &Desk, api: &Api, mail: &MailServer) -> Result<()> {
    for number in 1..=3 {
        write_in_chat(desk, &json!({ "sub": number.to_string() }), "0", "Where is it?").await?;
    }
    for number in 1..=2 {
        mail.send(&format!("From: c{number}@example.org\nSubject: Invoice\n\nWhere is it?"))
            .await?;
    }
    let count = |all: &Value, medium: &str| {
        all["items"].as_array().into_iter().flatten().filter(|it| it["medium"] == medium).count()
    };
    let all =
        api.wait_until("/v1/conversations?state=waiting", |all| count(all, "email") == 2).await?;
    for medium in ["chat", "email"] {
        let mut items = all["items"].as_array().into_iter().flatten();
        let id = items.find(|it| it["medium"] == medium).and_then(|it| it["id"].as_str());
        let reply = json!({ "text": "It comes today", "change": { "status": "resolved" } });
        api.post(&format!("/v1/conversations/{}/messages", id.context(medium)?), &reply).await?;
    }
    Ok(())
}

/// Returns the id of each call by its caller.
async fn compare_with_cdrs(
    scene: &Scene,
    api: &Api,
    callers: &[Caller],
) -> Result<BTreeMap<String, String>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let cdrs = eventually("each call has its CDR", TIMEOUT, async || {
        let mut cdrs = scene.cdrs("fra1").unwrap_or_default();
        cdrs.retain(|cdr| !cdr["trunk_in"].is_null());
        Ok((cdrs.len() >= callers.len()).then_some(cdrs))
    })
    .await?;
    let ids =
        BTreeMap::from_iter(cdrs.iter().map(|cdr| (text(&cdr["from"]), text(&cdr["call_id"]))));
    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let period = format!("from={}&to={now}", now - 3_600_000);

    let mut expected =
        Vec::from_iter(callers.iter().map(|it| (ids[&it.from].clone(), it.row.to_owned())));
    expected.sort();
    let is_expected = |list: &Value| {
        let items = list["items"].as_array().into_iter().flatten();
        let call =
            |it: &Value| text(if it["call_id"].is_null() { &it["id"] } else { &it["call_id"] });
        let mut rows = Vec::from_iter(items.map(|it| (call(it), text(&it["call_result"]))));
        rows.sort();
        rows == expected
    };
    let listed =
        api.wait_until(&format!("/v1/tickets?{period}&call_result=all"), is_expected).await;
    listed.with_context(|| format!("{expected:?}"))?;

    // Three transfers have led to a second wait, and two have not.
    let names =
        ["offered", "answered", "abandoned", "short_abandoned", "transfers", "warm_transfers"];
    let is_complete = |it: &Value| names.map(|name| &it["total"][name]) == [19, 13, 5, 2, 5, 2];
    let report = api.wait_until(&format!("/v1/report?{period}"), is_complete).await?;
    for (row, count) in report["total"]["calls"].as_object().context("no calls")? {
        let scripted = callers.iter().filter(|it| it.row == row).count();
        assert_eq!(*count, if row == "total" { cdrs.len() } else { scripted }, "{row}");
    }
    for (channel, expected) in [("web", [3, 1, 2]), ("mail", [2, 1, 1])] {
        let path = format!("/v1/report?{period}&channel=text&channel_name={channel}");
        let total = api.get(&path).await?["total"].take();
        assert_eq!([&total["offered"], &total["answered"], &total["text"]["waiting"]], expected);
    }
    Ok(ids)
}

async fn read_in_browser(page: &Page, warm_transfer: &str) -> Result<()> {
    go(page, "/reports").await?;
    // The test may run at midnight.
    click(page, "7 days").await?;
    for part in [
        r"Calls\s+25\s+11\s+2\s",
        r"Incoming calls\s+25\s+11 answered",
        r"Abandon rate\s+18%\s+3 of 17 waits\s+Short abandons, not counted: 2",
        r"after a transfer\s+Answered\s+13\s+2\s+Abandoned\s+3\s+1\s",
        r"First-contact resolution\s+100%\s+11 of 11",
        r"Short abandons\s+2\s+8%.*After hours\s+3\s+12%.*Ended in the menu\s+3\s.*Total\s+25\s+100%",
    ] {
        has_loaded(page, part).await?;
    }
    page.wait_for("document.querySelector('.chart .target')").await?;
    inspect(page, "desk-reports-day").await?;
    page.click("[aria-label='Incoming calls'] tr:last-child button").await?;
    shows(page, r"Customer.*Waited.*\+\d+\s.*Ended in the menu").await?;
    inspect(page, "desk-reports-tickets").await?;
    page.run("document.querySelector('dialog').close()").await?;

    go(page, &format!("/calls/{warm_transfer}")).await?;
    has_loaded(page, r"Agent \d took the call over from Agent \d").await?;
    let log: String = page.eval("document.querySelector('.log').innerText").await?;
    ensure!(!log.contains("waited in the queue"), "{log}");
    Ok(())
}

/// The mail to the administrator bounces.
async fn save_and_send(page: &Page, api: &Api, mail: &MailServer) -> Result<()> {
    let lead = json!({ "email": "lead@example.org", "name": "Lead", "rights": { "roles": ["supervisor"] } });
    let checkbox = format!("dialog [value='{}']", api.post("/v1/users", &lead).await?);
    go(page, "/reports?by=queue").await?;
    click(page, "7 days").await?;
    click(page, "Save report").await?;
    fill(page, "dialog [name=frequency]", "weekly").await?;
    page.wait_for(&format!("document.querySelector({checkbox:?})")).await?;
    page.run(&format!("document.querySelector({checkbox:?}).click()")).await?;
    submit(page, "report-schedule", &[("name", "Hotline"), ("time", "06:30")]).await?;
    has_loaded(page, r"Saved reports.*Hotline\s+Calls\s+7 days\s+Weekly").await?;
    click(page, "Send now").await?;
    let text = mail.wait_for("Subject: Hotline").await?.replace("=\n", "");
    for part in ["Incoming calls: 25", "After hours: 3", ".csv\"", "Content-Type: text/csv"] {
        ensure!(text.contains(part), "{text}");
    }
    shows(page, r"Hotline.*Sent to Lead.*Not sent to you").await?;
    inspect(page, "desk-reports-saved").await?;
    click(page, "Hotline").await?;
    has_loaded(page, r"Details.*sales\s+0\s+0\s+4\s").await
}

async fn decline_an_offer(page: &Page, mesh: &Mesh, phones: &Agent, api: &Api) -> Result<()> {
    go(page, "/").await?;
    click(page, "Start taking calls").await?;
    shows(page, "Waiting for a call").await?;
    let dial = Dial::new(mesh.site("fra1")?.sip, CUSTOMER, HOTLINE, Codec::Pcmu);
    phones.dial(Dial { digits: "1".into(), ..dial });
    click(page, "Decline").await?;
    shows(page, "Paused for a few seconds").await?;
    phones.hang_up_all();
    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let report = format!("/v1/report?from={}&to={now}", now - 3_600_000);
    api.wait_until(&report, |it| it["total"]["abandoned"] == 6).await?;
    let by_agent = r"Declined offers.*you\s+0\s+0\s+0\s+1\s";
    visit(page, "desk-reports-agents", "/reports?by=agent", by_agent).await
}

#[test]
fn every_contact_of_a_scripted_day_is_in_one_row_and_the_total_is_that_of_the_cdrs() {
    run(async {
        let scene = start_small_mesh(1).await?;
        let mesh = &scene.mesh;
        let callers = list_callers();
        let (desk, mail) = set_up(mesh, &callers).await?;
        let api = Api::new(&desk).await?;
        let agents = log_in_agents(mesh, &desk, &api).await?;
        let phones = Callers::start(mesh, "fra1")?;
        write_and_answer(&desk, &api, &mail).await?;
        Day { mesh, phones: &phones.agent, callers: &callers }.play(&agents).await?;
        for agent in agents {
            agent.set_status("offline").await?;
        }
        let ids = compare_with_cdrs(&scene, &api, &callers).await?;

        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        page.wait_for("document.querySelector('.me')").await?;
        let warm =
            callers.iter().find(|it| it.story == Story::WarmTransfer).context("no transfer")?;
        read_in_browser(&page, &ids[&warm.from]).await?;
        save_and_send(&page, &api, &mail).await?;
        decline_an_offer(&page, mesh, &phones.agent, &api).await
    });
}
