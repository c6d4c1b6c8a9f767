//! How the workspace shows quotes, edits, reactions, structured messages, invitations, tables, forwards and bounces.

use anyhow::{Context as _, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::mail::MailServer;
use tests::desk::{Api, CUSTOMER, HOTLINE, init, serve_http, start_mesh};

use super::page::{click, open, open_row, submit};
use crate::console::pages::inspect;
use crate::run;

const MAIL: &str = "From: ana@example.org
Subject: Return of two lamps
Content-Type: multipart/mixed; boundary=a

--a
Content-Type: text/html
Content-Transfer-Encoding: quoted-printable

<p>Die Gr=F6=DFe passt nicht, bitte =FCberweisen Sie:</p>
<table><tr><th>Article<th>Quantity<th>Price<tr><td>Lamp<td>2<td>15.00</table>
<p>The photos are <a href=3D'https://example.org/photos'>here</a>.</p>
--a
Content-Type: text/calendar; method=REQUEST

BEGIN:VCALENDAR
BEGIN:VEVENT
SUMMARY:Collection of the lamps
DTSTART:20270105T090000Z
DTEND:20270105T093000Z
LOCATION:Mill Road 14
END:VEVENT
END:VCALENDAR
--a--";

/// From a user of desk. Postfix refuses the customer's address.
const FORWARD: &str = "From: you@example.com
Authentication-Results: mx.example.com; dmarc=pass header.from=example.com
Subject: Fwd: Broken shade

Please look after this.

---------- Forwarded message ---------
From: Ben Sample <gone@example.net>
Subject: Broken shade

The shade has a crack.";

const ABSENCE: &str = "From: gone@example.net
Auto-Submitted: auto-replied
Subject: Automatic reply: Broken shade

I am away until Monday.";

fn provider(_: &str) -> Option<(&'static str, String)> {
    let components = json!([
        { "type": "HEADER", "format": "TEXT", "text": "Order {{order}}" },
        { "type": "BODY", "text": "Hello {{first_name}}, your parcel has left." },
        { "type": "BUTTONS", "buttons": [{ "type": "URL", "url": "https://example.com/track/{{1}}" }] },
    ]);
    let template = json!({ "name": "shipped", "language": "en", "status": "APPROVED", "components": components });
    Some((
        "application/json",
        json!({ "messages": [{ "id": "ours" }], "data": [template] }).to_string(),
    ))
}

fn post(desk: &Desk, list: &str, mut message: Value) -> Result<()> {
    message["from"] = CUSTOMER[1..].into();
    let contacts = json!([{ "wa_id": CUSTOMER[1..], "profile": { "name": "Ana Sample" } }]);
    let value =
        json!({ "metadata": { "phone_number_id": "1" }, "contacts": contacts, list: [message] });
    let body = json!({ "entry": [{ "changes": [{ "value": value }] }] });
    let tag = format!("$(printf %s '{body}' | openssl dgst -sha256 -hmac secret -r | cut -c-64)");
    let header = format!("\"x-hub-signature-256: sha256={tag}\"");
    crate::machine::sh(&format!(
        "curl -fsS --noproxy '*' -H {header} -d '{body}' {}/channels/whatsapp",
        desk.url()
    ))
    .map(drop)
}

/// Returns the conversation's path in the API.
async fn converse(desk: &Desk, api: &Api) -> Result<String> {
    let text = |id: &str, text: &str| json!({ "id": id, "type": "text", "text": { "body": text } });
    let mut first = text("1", "Deliver to Mill Road 4.");
    first["referral"] =
        json!({ "headline": "Lamps at half price", "source_url": "https://example.com/ad" });
    post(desk, "messages", first)?;
    let list = api.get("/v1/conversations").await?;
    let path = format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?);
    api.post(&format!("{path}/messages"), &json!({ "text": "The blue lamp costs 15 dollars." }))
        .await?;
    api.wait_until(&path, |answer| answer["messages"][1]["status"] == "sent").await?;
    let items = json!([{ "product_retailer_id": "lamp-blue", "quantity": 2, "item_price": 15, "currency": "USD" }]);
    for message in [
        json!({ "type": "edit", "edit": { "original_message_id": "1", "message": text("", "Deliver to Mill Road 14.") } }),
        json!({ "id": "2", "type": "reaction", "reaction": { "message_id": "ours", "emoji": "👍" } }),
        json!({ "id": "3", "type": "order", "order": { "product_items": items }, "context": { "id": "ours" } }),
        text("4", "This was for my doctor."),
        json!({ "type": "revoke", "revoke": { "original_message_id": "4" } }),
    ] {
        post(desk, "messages", message)?;
    }
    let mut echo = text("5", "I will bring them myself.");
    echo["to"] = CUSTOMER[1..].into();
    post(desk, "message_echoes", echo).map(|()| path)
}

async fn send_template(page: &Page) -> Result<()> {
    click(page, "Template").await?;
    shows(page, "Order ..order...*first_name.*Header: order.*Link of button 1").await?;
    submit(page, "template", &[("value0", "Ana"), ("value1", "48213"), ("value2", "7")]).await?;
    shows(page, "Order 48213.*Hello Ana, your parcel.*example.com/track/7").await
}

async fn show_forward_and_bounce(page: &Page, mail: &MailServer, api: &Api) -> Result<()> {
    mail.send(FORWARD).await?;
    let find = |list: &Value| {
        let mut items = list["items"].as_array()?.iter();
        let found = items.find(|it| it["subject"] == "Broken shade")?;
        Some(format!("/conversations/{}", found["id"].as_str()?))
    };
    let list = api.wait_until("/v1/conversations", |list| find(list).is_some()).await?;
    let path = find(&list).context("no conversation")?;
    api.post(&format!("/v1{path}/messages"), &json!({ "text": "We will send another." })).await?;
    mail.send(ABSENCE).await?;
    go(page, &path).await?;
    shows(page, "Please look after this.*The shade has a crack.*No such mailbox").await?;
    shows(page, "I am away until Monday").await?;
    inspect(page, "desk-mail-forward-and-bounce").await
}

#[test]
fn an_agent_sees_every_kind_of_message() {
    run(async {
        let scene = start_mesh(&["fra1"]).await?;
        let mut desk = init(&scene.mesh).await?;
        desk.connect(&scene.mesh, HOTLINE).await?;
        serve_http("127.0.0.1:8600", provider).await?;
        let mail = MailServer::start(&mut desk).await?;
        let keys = "authserv_id = 'mx.example.com'";
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, keys))
            .await?;
        desk.put("channel whatsapp", "whatsapp", "secret token", |text| {
            let text = text.replace("https://graph.facebook.com", "http://127.0.0.1:8600");
            text.replace("#business", "business").replace("\"ID\"", "\"1\"")
        })
        .await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let path = converse(&desk, &api).await?;
        mail.send(MAIL).await?;

        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        go(&page, path.trim_start_matches("/v1")).await?;
        shows(&page, "From an ad.*half price.*Mill Road 14.*First version.*Mill Road 4\\.").await?;
        shows(&page, "edited a message.*reacted with 👍.*blue lamp.*Order.*In reply to.*blue lamp.*2 × lamp-blue").await?;
        shows(&page, "This message was deleted.*Provider's app.*bring them myself").await?;
        ensure!(!page.eval::<String>("document.body.innerText").await?.contains("doctor"));
        inspect(&page, "desk-message-kinds").await?;
        send_template(&page).await?;

        go(&page, "/inbox/all").await?;
        shows(&page, "Return of two lamps").await?;
        open_row(&page, "Return of two lamps").await?;
        shows(
            &page,
            "Invitation.*Collection of the lamps.*2027-01-05 09:00 UTC.*Größe.*Lamp . 2 . 15.00",
        )
        .await?;
        shows(&page, "example.org/photos.*windows-1252.*invitation.ics").await?;
        inspect(&page, "desk-mail-formats").await?;
        show_forward_and_bounce(&page, &mail, &api).await
    });
}
