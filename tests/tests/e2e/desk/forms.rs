//! The forms of documents, and the diagram of flows.

use anyhow::{Context as _, Result, bail, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::{Api, init_alone};

use super::page::{click, fill, open};
use crate::console::pages::{inspect, visit};

const TABS_MAX: usize = 120;
const SHIFT: u8 = 8;
/// `Node.DOCUMENT_POSITION_PRECEDING`
const PRECEDING: u8 = 2;

#[test]
fn every_preset_opens_as_a_form_and_a_flow_is_built_by_keyboard() {
    crate::run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let to_closed_port = |text: String| text.replace("store.example.com", "127.0.0.1:1");
        desk.put("connector store", "store", "secret", to_closed_port).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        open_every_preset(&page).await?;
        change_one_field(&page, &api).await?;
        build_a_flow(&page, &api).await?;
        visit(&page, "desk-queues-unconnected", "/settings/queues", r"\[control\]").await
    });
}

async fn open_every_preset(page: &Page) -> Result<()> {
    let links =
        "[...document.querySelectorAll('.starters a')].map((it) => it.getAttribute('href'))";
    for section in ["channels", "flows", "integrations", "packs", "markets"] {
        go(page, &format!("/settings/{section}")).await?;
        page.wait_for(&format!("{links}.some((href) => href.includes('{section}'))")).await?;
        let links: Vec<String> = page.eval(links).await?;
        for href in &links {
            go(page, "/settings/history").await?;
            shows(page, "Changed by").await?;
            go(page, href).await?;
            page.wait_for("document.querySelector('.editor-form .input')").await?;
        }
        inspect(page, &format!("desk-form-{section}")).await?;
    }
    for (href, field) in [
        ("/settings/workspace", "away_reasons"),
        ("/settings/cases", "types"),
        ("/settings/security", "idle_minutes"),
        ("/workforce/settings", "shrinkage_percent"),
        ("/campaigns?new=1", "mode"),
    ] {
        go(page, href).await?;
        page.wait_for(&format!("document.querySelector('.editor-form [name={field}]')")).await?;
    }
    Ok(())
}

async fn document(api: &Api, name: &str) -> Result<String> {
    let all = api.get("/v1/documents").await?;
    let found = all["items"].as_array().into_iter().flatten().find(|it| it["name"] == name);
    Ok(found.and_then(|it| it["text"].as_str()).unwrap_or_default().to_owned())
}

async fn change_one_field(page: &Page, api: &Api) -> Result<()> {
    let preset =
        std::fs::read_to_string(tests::root().join("control-plane/desk/presets/quality.toml"))?;
    go(page, "/settings/quality").await?;
    click(page, "Save").await?;
    shows(page, "Saved").await?;
    assert_eq!(document(api, "quality").await?, preset);
    fill(page, "[name='silence.max_s']", "30").await?;
    shows(page, "Draft").await?;
    go(page, "/settings/history").await?;
    shows(page, "Changed by").await?;
    go(page, "/settings/quality").await?;
    shows(page, "Draft").await?;
    click(page, "Save").await?;
    shows(page, "Saved").await?;
    assert_eq!(document(api, "quality").await?, preset.replace("max_s = 20", "max_s = 30"));
    inspect(page, "desk-form-scorecard").await
}

async fn key(page: &Page, key: &str) -> Result<()> {
    let (key, modifiers) = key.strip_prefix("Shift+").map_or((key, 0), |key| (key, SHIFT));
    let (code, text) = match key {
        "Tab" => (9, ""),
        "Home" => (36, ""),
        "Enter" => (13, "\r"),
        letter => (0, letter),
    };
    for kind in ["keyDown", "keyUp"] {
        let event = json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code, "modifiers": modifiers });
        page.command("Input.dispatchKeyEvent", event).await?;
    }
    Ok(())
}

async fn tab_to(page: &Page, selector: &str) -> Result<()> {
    let target = format!("document.querySelector({selector:?})");
    page.wait_for(&target).await?;
    let position = format!("document.activeElement.compareDocumentPosition({target})");
    for _ in 0..TABS_MAX {
        match page.eval::<u8>(&position).await? {
            0 => return Ok(()),
            bits if bits & PRECEDING != 0 => key(page, "Shift+Tab").await?,
            _ => key(page, "Tab").await?,
        }
    }
    bail!("Tab does not reach {selector}")
}

async fn press(page: &Page, selector: &str) -> Result<()> {
    tab_to(page, selector).await?;
    key(page, "Enter").await
}

async fn write(page: &Page, name: &str, text: &str) -> Result<()> {
    tab_to(page, &format!("[name='{name}']:not(fieldset)")).await?;
    page.command("Input.insertText", json!({ "text": text })).await?;
    key(page, "Tab").await
}

/// Adds a step by the first letter of its kind.
async fn add_step(page: &Page, exit: &str, letter: &str, name: &str) -> Result<()> {
    tab_to(page, &format!("select[name='steps.{exit}']")).await?;
    key(page, letter).await?;
    page.wait_for("document.activeElement.id === 'step-title'").await?;
    write(page, "step-name", name).await
}

/// Types what a flow has under a key: a text, a list, or a text in English and Spanish.
async fn copy(page: &Page, flow: &Value, name: &str) -> Result<()> {
    let value = name.split('.').fold(flow, |value, key| &value[key]);
    let text = |value: &Value| value.as_str().map(str::to_owned).context(name.to_owned());
    match value {
        Value::Array(entries) => {
            for entry in entries {
                write(page, name, &text(entry)?).await?;
            }
            Ok(())
        }
        Value::Object(texts) => {
            write(page, name, &text(&texts["en"])?).await?;
            tab_to(page, &format!("[name='{name}'] > select")).await?;
            key(page, "s").await?;
            write(page, &format!("{name}.es"), &text(&texts["es"])?).await
        }
        _ => write(page, name, &text(value)?).await,
    }
}

async fn read_values(api: &Api, text: &str) -> Result<Value> {
    Ok(api.send("POST /v1/toml-previews", &json!({ "text": text })).await?["values"].take())
}

/// Builds the preset from an empty flow.
/// Runs the unsaved flow. Nothing listens at its connector's address, so only the example can answer.
async fn track_an_order(page: &Page) -> Result<()> {
    press(page, "[name=test-chat]").await?;
    press(page, ".test-chat [name=responses]").await?;
    tab_to(page, "[name='responses.store.order']").await?;
    page.run("document.activeElement.select()").await?;
    let response = json!({ "order": { "status": "shipped" } }).to_string();
    page.command("Input.insertText", json!({ "text": response })).await?;
    tab_to(page, ".test-chat [name=message]").await?;
    for (text, step) in [("Where is my order?", "start"), ("A1234", "postcode"), ("10115", "")] {
        page.command("Input.insertText", json!({ "text": text })).await?;
        key(page, "Enter").await?;
        let marked = "(document.querySelector('.step[aria-current]')?.dataset.step ?? '')";
        page.wait_for(&format!("{marked} === '{step}' && !document.activeElement.value")).await?;
    }
    shows(page, "Simulated.*Order A1234: shipped").await?;
    inspect(page, "desk-flow-chat").await
}

async fn build_a_flow(page: &Page, api: &Api) -> Result<()> {
    let preset = tests::root().join("control-plane/desk/presets/flows/order-tracking.toml");
    let preset = std::fs::read_to_string(preset)?;
    // `copy` types two languages.
    let others = [".id =", ".ms =", ".th =", ".vi =", ".zh ="];
    let lines = preset.lines().filter(|line| !others.iter().any(|key| line.contains(key)));
    let flow = &read_values(api, &Vec::from_iter(lines).join("\n")).await?;
    go(page, "/settings/flows").await?;
    press(page, "[href$=blank]").await?;
    write(page, "name", "tracking").await?;
    for name in ["title", "keywords", "examples"] {
        copy(page, flow, name).await?;
    }
    press(page, "[data-step=start]").await?;
    copy(page, flow, "steps.start.ask").await?;
    tab_to(page, "[name='steps.start.expect']").await?;
    key(page, "a").await?;
    add_step(page, "start.next", "a", "postcode").await?;
    copy(page, flow, "steps.postcode.ask").await?;
    add_step(page, "postcode.next", "u", "found").await?;
    copy(page, flow, "steps.found.call").await?;
    for input in ["order", "postcode"] {
        press(page, "[name='steps.found.input'] > .add").await?;
        write(page, "steps.found.input:", input).await?;
        copy(page, flow, &format!("steps.found.input.{input}")).await?;
    }
    for (exit, name) in [("next", "status"), ("otherwise", "unknown")] {
        press(page, "[data-step=found]").await?;
        // The letter of "Say" would choose the step "start".
        add_step(page, &format!("found.{exit}"), "h", name).await?;
        tab_to(page, "[name=step-kind]").await?;
        key(page, "Home").await?;
        copy(page, flow, &format!("steps.{name}.say")).await?;
    }
    add_step(page, "unknown.next", "h", "agent").await?;
    track_an_order(page).await?;
    press(page, ".editor-form > footer .primary").await?;
    shows(page, "tracking.*Versions").await?;
    inspect(page, "desk-flow-editor").await?;
    let text = document(api, "tracking").await?;
    ensure!(read_values(api, &text).await? == *flow, "{text}");
    Ok(())
}
