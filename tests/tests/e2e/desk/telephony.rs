//! Queues, calendars, menus and numbers through desk's API, and what its certificate may not do.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, Node, Topology};
use chaos::peers::postgres::Postgres;
use chaos::wait::eventually;
use futures_util::future::join_all;
use prost::Message as _;
use proto::control::apps_client::AppsClient;
use proto::control::config_object::Kind;
use proto::control::numbers_client::NumbersClient;
use proto::control::telephony_client::TelephonyClient;
use proto::control::tenants_client::TenantsClient;
use proto::control::{self as c, Centre, ConfigChange, ConfigObject};
use serde_json::{Value, json};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, init};
use tests::scene::Scene;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

const FREE_NUMBER: &str = "+493023125097";
const MENU: &str = "languages = ['en']\nsteps.start = { queue = 'sales', calendar = 'office', closed = 'end' }\nsteps.end = {}";

#[test]
fn administrators_change_only_their_own_telephony_and_can_undo_it() {
    crate::run(async {
        let plan = |plan: &mut Topology| {
            plan.pops.truncate(2);
            plan.browsers = true;
            plan.apps.children = vec!["fra1".into()];
        };
        let mut scene = Scene::with(plan, |trunk| trunk.sources.truncate(1)).await?;
        let mesh = &mut scene.mesh;
        mesh.client().import("main", &[HOTLINE.into(), FREE_NUMBER.into()]).await?;
        let mut desk = init(mesh).await?;
        desk.connect(mesh, HOTLINE).await?;
        let channel = give_certificate(&desk, mesh)?;
        // The test in the browser keeps the history in SQLite.
        let database = Postgres::start().await?;
        desk.run(&format!("copy --to {}", database.url)).await?;
        desk.edit("desk.toml", |text| format!("database = ['{}']\n{text}", database.url))?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        assert_eq!(api.get("/v1/telephony").await?["access"], "none");
        grant_role(mesh).await?;
        api.wait_until("/v1/telephony", |all| all["access"] == "write").await?;

        writers_of_different_queues_all_succeed(&api).await?;
        a_new_menu_takes_calls_at_a_new_number(&api, mesh).await?;
        mistakes_name_their_field(&api).await?;
        what_is_used_cannot_be_deleted(&api, &desk).await?;
        undo_restores_the_export(&api, mesh).await?;
        a_set_owns_its_objects_until_they_are_released(&api, mesh).await?;
        a_draft_is_stored_but_not_listed(&api, mesh).await?;
        a_draft_reaches_nobody(&api, mesh).await?;
        no_menu_has_a_name_of_another_tenant(&api, mesh).await?;
        the_certificate_is_confined(channel, mesh).await?;

        mesh.kill(&Node::Control(2))?;
        mesh.kill(&Node::Control(3))?;
        let saving = put(&api, "queue/sales", "wrap_s = 9", None);
        let (saved, all) = tokio::try_join!(saving, api.get("/v1/telephony"))?;
        expect(saved, 424, "no quorum")?;
        assert_eq!(all["access"], "read");
        ensure!(all["objects"].to_string().contains("acme-sales"), "{all}");
        Ok(())
    });
}

fn mesh_name(mesh: &Mesh) -> Result<String> {
    let config = fs::read_to_string(mesh.config(&Node::pop("fra1")))?;
    let name = config.lines().find_map(|line| line.strip_prefix("mesh = ")).context("no mesh")?;
    Ok(name.trim_matches('"').to_owned())
}

/// Returns a connection with the same certificate.
pub(super) fn give_certificate(desk: &Desk, mesh: &Mesh) -> Result<Channel> {
    let files = desk.give_certificate(mesh, &mesh_name(mesh)?, "acme")?;
    let address = mesh.api()[0];
    let endpoint = Endpoint::from_shared(format!("https://{address}"))?;
    Ok(endpoint.tls_config(files.client_tls()?)?.connect_lazy())
}

/// Runs the commands of the manual, for the tenant of the tests.
pub(super) async fn grant_role(mesh: &Mesh) -> Result<()> {
    let page = fs::read_to_string(tests::root().join("docs/centre/administration.md"))?;
    let page = page.replace("\\\n", "").replace('\'', "").replace("main", "acme");
    for line in page.lines().filter_map(|line| line.strip_prefix("meshctl roles ")) {
        mesh.meshctl(&Vec::from_iter(["roles"].into_iter().chain(line.split_whitespace()))).await?;
    }
    Ok(())
}

async fn put(api: &Api, id: &str, text: &str, version: Option<&str>) -> Result<(u16, String)> {
    let body = json!({ "text": text, "version": version });
    api.exchange(&format!("PUT /v1/telephony/{id}"), &body).await
}

async fn save(api: &Api, id: &str, text: &str) -> Result<()> {
    expect(put(api, id, text, None).await?, 200, "")
}

async fn delete(api: &Api, id: &str) -> Result<(u16, String)> {
    api.exchange(&format!("DELETE /v1/telephony/{id}"), &Value::Null).await
}

fn expect(answer: (u16, String), wanted: u16, part: &str) -> Result<()> {
    let (status, body) = answer;
    ensure!(status == wanted && body.contains(part), "{status} {body} is not {wanted} {part}");
    Ok(())
}

async fn object(api: &Api, id: &str) -> Result<Value> {
    let (kind, name) = id.split_once('/').context("no kind")?;
    let all = api.get("/v1/telephony").await?;
    let mut objects = all["objects"].as_array().into_iter().flatten();
    objects.find(|it| it["kind"] == kind && it["name"] == name).cloned().context(id.to_owned())
}

async fn writers_of_different_queues_all_succeed(api: &Api) -> Result<()> {
    let support = object(api, "queue/support").await?;
    assert_eq!(support["values"]["wrap_s"], 60);
    let loaded = support["version"].as_str();
    let ids = ["queue/sales", "queue/a", "queue/b", "queue/c"];
    let creations = join_all(ids.map(|id| put(api, id, "ring_s = 30", Some(""))));
    let (created, changed) =
        tokio::join!(creations, put(api, "queue/support", "wrap_s = 5", loaded));
    created.into_iter().chain([changed]).try_for_each(|answer| expect(answer?, 200, ""))?;
    for id in ids {
        assert_eq!(object(api, id).await?["text"], "ring_s = 30\n");
    }
    expect(put(api, "queue/support", "wrap_s = 6", loaded).await?, 409, "VERSION_MISMATCH")?;
    expect(put(api, "queue/sales", "", Some("")).await?, 409, "VERSION_MISMATCH")?;
    api.send("PUT /v1/telephony/queue/support", &json!({ "text": "", "dry_run": true })).await?;
    assert_eq!(object(api, "queue/support").await?["text"], "wrap_s = 5\n");
    Ok(())
}

/// Returns the author and the text of each revision, the newest first.
async fn history_of_number(api: &Api, number: &str) -> Result<Vec<Value>> {
    let all = api.get(&format!("/v1/revisions?object=number/%2B{}", &number[1..])).await?;
    let revisions = all["items"].as_array().into_iter().flatten();
    Ok(revisions.map(|it| json!([it["author"], it["text"]])).collect())
}

async fn a_new_menu_takes_calls_at_a_new_number(api: &Api, mesh: &Mesh) -> Result<()> {
    let numbers = |free_menu: Value, is_free: bool| {
        let mut items = vec![
            json!({ "number": HOTLINE, "menu": "acme-line", "is_free": false }),
            json!({ "number": FREE_NUMBER, "menu": free_menu, "is_free": is_free }),
        ];
        items.rotate_left(usize::from(!is_free));
        items
    };
    let list = async || {
        let mut items = api.get("/v1/telephony-numbers").await?["items"].take();
        let mut items = items.as_array_mut().map(std::mem::take).context("no items")?;
        items.retain(|it| it["number"] == HOTLINE || it["number"] == FREE_NUMBER);
        anyhow::Ok(items)
    };
    assert_eq!(list().await?, numbers(Value::Null, true));
    save(api, "calendar/office", "time_zone = 'Europe/Berlin'").await?;
    expect(put(api, "menu/sales", MENU, Some("")).await?, 200, r#""acme-sales""#)?;
    let line = format!("PUT /v1/telephony-numbers/{FREE_NUMBER}");
    for menu in ["acme-line", "acme-sales", "acme-sales"] {
        api.send(&line, &json!({ "menu": menu })).await?;
    }
    let revision = |author: &str, menu: &str| json!([author, format!("menu = \"{menu}\"\n")]);
    assert_eq!(
        history_of_number(api, FREE_NUMBER).await?,
        [revision("token:test", "acme-sales"), revision("token:test", "acme-line")]
    );
    assert_eq!(history_of_number(api, HOTLINE).await?, [revision("", "acme-line")]);
    assert_eq!(object(api, "calendar/office").await?["used_by"], json!(["menu/acme-sales"]));
    tokio::time::timeout(Duration::from_secs(2), mesh.settled()).await??;
    assert_eq!(list().await?, numbers("acme-sales".into(), false));
    let callers = Callers::start(mesh, "iad1")?;
    let call = callers.dial(CUSTOMER, FREE_NUMBER);
    eventually("the caller waits in the new queue", TIMEOUT, async || {
        Ok(mesh.meshctl_line("tickets list").await?.contains("sales").then_some(()))
    })
    .await?;
    callers.agent.hang_up(call);
    let audit = mesh.meshctl_line("audit list --resource apps/acme-sales").await?;
    ensure!(audit.contains("service/desk-acme for token:test"), "{audit}");
    Ok(())
}

async fn mistakes_name_their_field(api: &Api) -> Result<()> {
    let menu = |step: &str| format!("languages = ['en']\n[steps.start]\n{step}");
    for (id, text, field) in [
        ("queue/a", "ring_s = 0".into(), "ring_s"),
        ("queue/a", "ring_s = 'long'".into(), "ring_s"),
        ("queue/a", "steps = [{ skills = { nosuch = 1 } }]".into(), "steps[0].skills"),
        ("queue/a", "hold_music = 'http://127.0.0.1:1/a.wav'".into(), "hold_music"),
        ("calendar/a", "time_zone = 'UTC'\nhours = 'mon 9-5'".into(), "hours"),
        ("calendar/a", "time_zone = 'UTC'\nexcept = [{ days = '25-12' }]".into(), "except[0].days"),
        ("centre/settings", "regions = ['us']".into(), "regions"),
        ("screening/rules", "rules.one_ring.enforce = true".into(), "rules.one_ring.enforce"),
        ("menu/a", menu("next = 'nosuch'"), "steps.start.next"),
        ("menu/a", menu("queue = 'nosuch'"), "steps.start.queue"),
        ("menu/a", menu("voicemail = 'http://127.0.0.1:1/'"), "steps.start.voicemail"),
        (
            "menu/a",
            menu("voicemail = 'https://example.com/mesh/voicemail?queue=x'"),
            "steps.start.voicemail",
        ),
        ("menu/A", menu(""), "name"),
    ] {
        expect(put(api, id, &text, None).await?, 400, &format!(r#""fields":["{field}"]"#))?;
    }
    let text = "time_zone = 'UTC'\nhours = '9-17'";
    let preview = api.send("POST /v1/calendar-previews", &json!({ "text": text })).await?;
    let day = &preview["periods"][1];
    assert_eq!(
        day["until"].as_i64().zip(day["from"].as_i64()).map(|(a, b)| a - b),
        Some(8 * 3_600_000)
    );
    Ok(())
}

async fn what_is_used_cannot_be_deleted(api: &Api, desk: &Desk) -> Result<()> {
    let flow = "keywords = ['help']\nsteps.start.handover = 'a'";
    api.send("PUT /v1/documents/flow/help", &json!({ "text": flow })).await?;
    expect(delete(api, "queue/a").await?, 409, "flow help")?;
    expect(delete(api, "queue/sales").await?, 409, "menu acme-sales")?;
    expect(delete(api, "calendar/office").await?, 409, "menu acme-sales")?;
    expect(delete(api, "menu/acme-sales").await?, 409, "IN_USE")?;
    a_queue_stays_until_its_rule_and_its_macro_are_gone(api).await?;
    expect(delete(api, "queue/b").await?, 404, "")?;

    let token = desk.run("token lead --scopes supervise").await?.trim().to_owned();
    let supervisor = Api { token, ..api.clone() };
    ensure!(object(&supervisor, "menu/acme-sales").await.is_err(), "a supervisor reads menus");
    expect(delete(&supervisor, "queue/c").await?, 403, "")?;
    expect(put(&supervisor, "queue/c", "", None).await?, 403, "")?;
    save(&supervisor, "calendar/office", "time_zone = 'UTC'").await
}

async fn a_queue_stays_until_its_rule_and_its_macro_are_gone(api: &Api) -> Result<()> {
    let rule = "on = 'message.received'\nsteps.start.change.queue = 'b'";
    api.send("PUT /v1/documents/flow/returns", &json!({ "text": rule })).await?;
    let actions = json!({ "queue": "b" });
    let reply = json!({ "title": "Pass", "text": "Wait.", "purpose": "reply", "actions": actions });
    api.send("PUT /v1/articles/pass/en", &reply).await?;
    api.send("PUT /v1/names/queue/b", &json!({ "name": "售后" })).await?;
    api.send("PUT /v1/names/flow/returns", &json!({ "name": "退货" })).await?;
    for part in ["IN_USE", "queue 售后 is used by", "rule 退货", "macro Pass"] {
        expect(delete(api, "queue/b").await?, 409, part)?;
    }
    api.send("DELETE /v1/documents/flow/returns", &Value::Null).await?;
    expect(delete(api, "queue/b").await?, 409, "is used by macro Pass")?;
    api.send("DELETE /v1/articles/pass/en", &Value::Null).await?;
    expect(delete(api, "queue/b").await?, 200, "")
}

/// Writes the text of a revision; 0 is the newest.
async fn undo(api: &Api, id: &str, back: usize) -> Result<()> {
    let history = api.get(&format!("/v1/revisions?object={id}")).await?;
    save(api, id, history["items"][back]["text"].as_str().context("no revision")?).await
}

async fn undo_restores_the_export(api: &Api, mesh: &Mesh) -> Result<()> {
    let before = mesh.meshctl_line("export").await?;
    for (id, text) in [
        ("queue/support", "target_s = 30\nsteps = [{}]"),
        ("centre/settings", "skills = ['sales']"),
        ("screening/rules", "rules.one_ring = { action = 'reject', enforce = true }"),
        ("menu/acme-line", MENU),
    ] {
        save(api, id, text).await?;
        ensure!(mesh.meshctl_line("export").await? != before, "{id} has not changed");
        undo(api, id, 1).await?;
        assert_eq!(mesh.meshctl_line("export").await?, before, "{id}");
    }

    let file = mesh.dir().join("outside.toml");
    fs::write(&file, MENU)?;
    mesh.meshctl_line(&format!("menus put acme-line {}", file.display())).await?;
    let outside = mesh.meshctl_line("export").await?;
    // No page has seen the outside change before this write.
    save(api, "menu/acme-line", "languages = ['de']\nsteps.start = {}").await?;
    let history = api.get("/v1/revisions?object=menu/acme-line").await?;
    assert_eq!(
        [&history["items"][0]["author"], &history["items"][1]["author"]],
        ["token:test", ""]
    );
    undo(api, "menu/acme-line", 1).await?;
    assert_eq!(mesh.meshctl_line("export").await?, outside);
    undo(api, "menu/acme-line", 3).await?;
    assert_eq!(mesh.meshctl_line("export").await?, before);
    Ok(())
}

async fn a_set_owns_its_objects_until_they_are_released(api: &Api, mesh: &Mesh) -> Result<()> {
    let file = mesh.dir().join("git.toml");
    fs::write(&file, mesh.meshctl_line("export --adopt-as git").await?)?;
    mesh.meshctl_line(&format!("apply -f {} --take-over --yes", file.display())).await?;
    assert_eq!(object(api, "queue/c").await?["set"], "git");
    expect(put(api, "queue/c", "", None).await?, 409, "the set git")?;
    let before = mesh.meshctl_line("centres get acme").await?;
    mesh.meshctl_line("apply --release centres/acme").await?;
    assert_eq!(mesh.meshctl_line("centres get acme").await?, before);
    save(api, "queue/c", "").await?;
    expect(put(api, "menu/acme-line", MENU, None).await?, 409, "--release apps/acme-line")
}

async fn a_draft_is_stored_but_not_listed(api: &Api, mesh: &Mesh) -> Result<()> {
    let listed = api.get("/v1/telephony").await?;
    for text in ["languages = ['de']\nsteps.start = {}", MENU] {
        let draft = api.send("POST /v1/menu-test-calls", &json!({ "text": text })).await?;
        let menus = mesh.meshctl_line("menus list").await?;
        ensure!(menus.contains(draft["menu"].as_str().context("no menu")?), "{menus}");
        assert_eq!(menus.matches("-draft-").count(), 1, "{menus}");
    }
    assert_eq!(api.get("/v1/telephony").await?, listed);
    Ok(())
}

async fn a_draft_reaches_nobody(api: &Api, mesh: &Mesh) -> Result<()> {
    let text = "languages = ['en']
        steps.start = { say.en = 'Choose', keys = { 1 = 'ring', 2 = 'sales', 3 = 'hours' } }
        steps.ring = { dial = ['+493023125901'], seconds = 9, next = 'message' }
        steps.message = { voicemail = 'https://example.com/message' }
        steps.sales = { queue = 'sales', wait = 'waiting', after = 'start', closed = 'app' }
        steps.hours = { queue = 'hours', wait = 'waiting' }
        steps.waiting = { say.en = 'Number {position}', keys = { 9 = 'back' } }
        steps.back = { callback = 'https://example.com/back', next = 'app' }
        steps.app = { redirect = 'https://example.com/twiml' }";
    save(api, "queue/hours", "calendar = 'office'").await?;
    // It leaves no room for announcements.
    let long = "x".repeat(3_900);
    let full = format!(
        "say.en = '{long}', next = 'more' }}\nsteps.more = {{ say.en = '{long}', next = 'last' }}\nsteps.last = {{ say.en = '{long}', dial"
    );
    let file = mesh.dir().join("outside.toml");
    let fallback = "--fallback-url http://127.0.0.1:1/fallback";
    mesh.meshctl_line(&format!("menus put acme-line {} {fallback}", file.display())).await?;
    let line = "POST /v1/menu-test-calls";
    for (text, is_announced) in [(text.to_owned(), true), (text.replace("dial", &full), false)] {
        let draft = api.send(line, &json!({ "text": text })).await?["menu"].take();
        let stored = mesh.meshctl(&["menus", "get", draft.as_str().context("no menu")?]).await?;
        for action in ["dial =", "queue =", "example.com"] {
            ensure!(!stored.contains(action), "{stored}");
        }
        assert_eq!(stored.contains("would ring +49 30 23125901"), is_announced, "{stored}");
        let menus = mesh.meshctl_line("--output json menus list").await?;
        assert_eq!(menus.matches("/fallback").count(), 1, "{menus}");
    }
    let wrong = json!({ "text": text.replace("+49", "0") });
    expect(api.exchange(line, &wrong).await?, 400, "steps.ring.dial")
}

async fn no_menu_has_a_name_of_another_tenant(api: &Api, mesh: &Mesh) -> Result<()> {
    mesh.meshctl_line("tenants put acme-eu").await?;
    for name in ["menu/eu-line", "menu/acme-eu-sales"] {
        expect(put(api, name, MENU, None).await?, 400, "reserved for another tenant")?;
    }
    save(api, "menu/us-line", MENU).await?;
    let refusal = mesh.meshctl_line("tenants put acme-us").await.err().context("it was created")?;
    ensure!(format!("{refusal:#}").contains("has app acme-us-line"), "{refusal:#}");
    Ok(())
}

async fn the_certificate_is_confined(channel: Channel, mesh: &Mesh) -> Result<()> {
    let file = mesh.dir().join("outside.toml");
    mesh.meshctl_line("tenants put other").await?;
    mesh.meshctl_line(&format!("menus put other-line {} --tenant other", file.display())).await?;
    mesh.meshctl_line("apply --release menus/acme-sales").await?;
    let client = || TelephonyClient::new(channel.clone());
    let get = |tenant: &str| c::GetTelephonyRequest { tenant: tenant.into(), ..<_>::default() };
    let own = client().get(get("acme")).await?.into_inner();
    let shown = format!("{own:?}");
    ensure!(!shown.contains("other-line") && !shown.contains("secrets: [\""), "{shown}");

    let stored =
        |key: &str| own.entries.iter().find(|it| it.key == key).cloned().context("no entry");
    let (centre, menu) = (stored("centres/acme")?, stored("apps/acme-sales")?);
    let [Some(Kind::Object(any)), Some(Kind::App(app))] =
        [&centre, &menu].map(|entry| entry.object.clone()?.kind)
    else {
        anyhow::bail!("{shown}");
    };
    let options = Some(c::WriteOptions { request_id: String::new(), validate_only: true });
    let apply = async |tenant: &str, kind: Kind, etag: &str| {
        let object = ConfigObject { kind: Some(kind) };
        let key = control_core::config::key(&object);
        let changes = vec![ConfigChange { key, etag: etag.into(), object: Some(object) }];
        let (options, tenant) = (options.clone(), tenant.to_owned());
        let request = c::ApplyTelephonyRequest { options, tenant, changes, user: String::new() };
        client().apply(request).await.map(drop).map_err(|status| status.code())
    };
    assert_eq!(apply("acme", Kind::App(app.clone()), &menu.etag).await, Ok(()));
    let moved = Centre { regions: vec!["us".into()], ..Centre::decode(&*any.body)? };
    let foreign_centre = Centre { tenant: "other".into(), ..Centre::decode(&*any.body)? };
    let mut private = app.clone();
    private.menu.as_mut().context("no menu")?.lookup = "http://127.0.0.1:1/".into();
    assert_eq!(apply("acme", Kind::App(private), &menu.etag).await, Err(Code::InvalidArgument));
    let foreign = c::App { app_id: "other-line".into(), menu: app.menu.clone(), ..<_>::default() };
    let reaching = c::App { reach: vec!["127.0.0.0/8".into()], ..app };
    let grants = Some(c::TenantGrants { destinations: vec!["+".into()], ..<_>::default() });
    let tenant = c::Tenant { tenant: "acme".into(), grants, ..<_>::default() };
    let put = c::PutTenantRequest {
        options: options.clone(),
        tenant: Some(tenant.clone()),
        ..<_>::default()
    };
    let reveal = c::GetAppRequest { app_id: "acme-line".into(), reveal: true, ..<_>::default() };
    let code = |status: tonic::Status| status.code();
    let refusals = [
        client().get(get("other")).await.map(drop).map_err(code),
        apply("other", Kind::App(foreign.clone()), "0").await,
        apply("acme", Kind::App(foreign), "0").await,
        apply("acme", Kind::Object(proto::centre::to_any(&moved)), &centre.etag).await,
        apply("acme", Kind::Object(proto::centre::to_any(&foreign_centre)), "0").await,
        apply("other", Kind::Object(proto::centre::to_any(&foreign_centre)), "0").await,
        apply("acme", Kind::App(reaching), &menu.etag).await,
        apply("acme", Kind::Tenant(tenant), "0").await,
        TenantsClient::new(channel.clone()).put(put).await.map(drop).map_err(code),
        AppsClient::new(channel.clone()).get(reveal).await.map(drop).map_err(code),
        NumbersClient::new(channel.clone())
            .list(c::ListNumbersRequest::default())
            .await
            .map(drop)
            .map_err(code),
    ];
    assert_eq!(refusals, [Err(Code::PermissionDenied); 11]);
    Ok(())
}
