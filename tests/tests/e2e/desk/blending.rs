//! A caller for two agents who have chats. It continues the scenario of `team`, whose mesh and pages it uses.

use anyhow::{Context as _, Result};
use chaos::lab::Mesh;
use chaos::peers::browser::Page;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{check_on_phone, go, shows};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE};

use super::page::{await_status, choose_in_user_menu, click, fill};
use crate::console::pages::inspect;

const NOTE: &str = ".call .composer textarea";

/// `agent` is an available administrator with a chat, and `colleague` has a screen of 390 px.
pub(super) async fn pass_a_call_on(
    mesh: &Mesh,
    api: &Api,
    agent: &Page,
    colleague: &Page,
) -> Result<()> {
    let callers = Callers::start(mesh, "iad1")?;
    let profile = |name: &str| json!({ "profile": { "name": name, "phones": [CUSTOMER] } });
    let contact = api.post("/v1/contacts", &profile("Caller")).await?;
    let contact = format!("PUT /v1/contacts/{contact}");
    go(agent, "/").await?;
    await_card(agent, "Calls off.*Calls do not ring while you have a chat").await?;
    callers.dial_with(CUSTOMER, HOTLINE, Codec::Pcmu);
    shows(agent, "Waiting in your queues.*Caller").await?;
    api.send(&contact, &profile("Olga")).await?;
    shows(agent, "Waiting in your queues.*Olga.*Pick up").await?;
    inspect(agent, "desk-calls-off").await?;
    click(agent, "Pick up").await?;
    shows(agent, "Call from Olga.*On call").await?;
    api.send(&contact, &profile("Olga Berg")).await?;
    shows(agent, "Your call.*Olga Berg.*Call from Olga Berg").await?;

    let_calls_ring_during_chats(agent).await?;
    transfer_to_a_narrow_screen(agent, colleague).await?;
    consult_and_hand_back(colleague, agent).await?;
    go(colleague, "/contacts").await?;
    await_on_top(colleague, ".me .obstacle a").await?;
    check_on_phone(colleague, "desk-wrap-up", ".me .obstacle a").await?;
    callers.agent.hang_up_all();
    click(agent, "Done").await?;
    await_card(agent, "Calls on").await?;
    follow_a_new_capacity(api, agent).await
}

pub(super) async fn await_card(page: &Page, pattern: &str) -> Result<()> {
    let text = "document.querySelector('.me .load').innerText";
    page.wait_for(&format!("new RegExp({pattern:?}, 's').test({text})")).await
}

async fn await_note(page: &Page, text: &str) -> Result<()> {
    page.wait_for(&format!("document.querySelector('.call .log').innerText.includes({text:?})"))
        .await
}

/// Waits until a tap would reach the element, which a script could also click under another.
async fn await_on_top(page: &Page, selector: &str) -> Result<()> {
    page.wait_for(&format!(
        "[document.querySelector({selector:?})].some((it) => {{
          const {{ x, y, width, height }} = it.getBoundingClientRect();
          return it.contains(document.elementFromPoint(x + width / 2, y + height / 2));
        }})"
    ))
    .await
}

async fn pass_on(page: &Page, how: &str, name: &str, note: &str) -> Result<()> {
    fill(page, NOTE, note).await?;
    click(page, how).await?;
    fill(page, "dialog input", name).await?;
    // In one step: a colleague can be chosen before the presence has loaded, which may still say "offline".
    page.wait_for(
        "document.querySelector('dialog [name=target]:checked:enabled')
          && [document.querySelector('dialog form').requestSubmit()]",
    )
    .await?;
    page.wait_for("!document.querySelector('dialog [name=target]')").await
}

async fn let_calls_ring_during_chats(administrator: &Page) -> Result<()> {
    go(administrator, "/settings").await?;
    click(administrator, "Work at the same time").await?;
    administrator.click("[name=chat-voice]:not(:checked)").await?;
    administrator.wait_for("document.querySelector('.topbar .badge')").await?;
    click(administrator, "Save").await?;
    shows(administrator, "Saved").await?;
    administrator.wait_for("document.querySelector('[name=chat-voice]').checked").await?;
    inspect(administrator, "desk-blending").await?;
    go(administrator, "/").await
}

async fn transfer_to_a_narrow_screen(agent: &Page, colleague: &Page) -> Result<()> {
    await_on_top(colleague, ".me .status").await?;
    choose_in_user_menu(colleague, "Available").await?;
    await_status(colleague, "Available").await?;
    colleague.click(".brand .toggle").await?;
    await_on_top(colleague, ".content.open .nav a").await?;
    pass_on(agent, "Transfer", "Late", "Order 7 is late.").await?;
    shows(colleague, "you is transferring Olga Berg to you").await?;
    await_on_top(colleague, ".offer .answer").await?;
    check_on_phone(colleague, "desk-offer", ".offer .button, .me .status, .dial").await?;
    colleague.click(".offer .answer").await?;
    await_note(colleague, "Order 7 is late.").await?;
    check_on_phone(colleague, "desk-call", ".softphone .button, .to-customer").await?;
    click(agent, "Done").await
}

async fn consult_and_hand_back(agent: &Page, colleague: &Page) -> Result<()> {
    pass_on(agent, "Consult", "you", "Wants a refund.").await?;
    shows(colleague, "Late shift is consulting you about Olga Berg").await?;
    colleague.click(".offer .answer").await?;
    await_note(colleague, "Wants a refund.").await?;
    agent.wait_for("document.querySelector('.parties[data-state=active]')").await?;
    shows(colleague, "Only Late shift hears you").await?;
    click(agent, "All three").await?;
    shows(colleague, "The caller hears you").await?;
    inspect(colleague, "desk-consulted").await?;
    fill(agent, NOTE, "Agreed on 20 euros.").await?;
    click(agent, "Complete transfer").await?;
    await_note(colleague, "Agreed on 20 euros.").await
}

/// Without a new token, the router would go on offering what desk no longer assigns.
async fn follow_a_new_capacity(api: &Api, agent: &Page) -> Result<()> {
    let mut user: Value = agent.eval("(await (await fetch('/v1/me')).json()).user").await?;
    user["rights"]["capacity"]["voice"] = 0.into();
    user["rights"]["capacity"]["chat"] = 7.into();
    let changed = json!({ "email": user["email"], "name": user["name"], "rights": user["rights"] });
    api.send(&format!("PUT /v1/users/{}", user["id"].as_str().context("no id")?), &changed).await?;
    await_card(agent, "Calls off.* of 7.*Your account takes no calls").await?;
    choose_in_user_menu(agent, "Offline").await?;
    await_card(agent, "Your open chats wait").await?;
    inspect(agent, "desk-break").await?;
    click(agent, "Return them to the queue").await?;
    shows(agent, "You have no conversations").await?;
    go(agent, "/contacts").await?;
    agent.wait_for("!document.querySelector('.inbox')").await?;
    go(agent, "/").await?;
    shows(agent, "Chats off.*Start taking messages").await
}
