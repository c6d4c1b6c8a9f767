//! A customer who talks to the bot by chat or by call, and the bot of the scenarios.

use desk_platform::{SECOND, now};
use serde_json::{Value, json};

use super::providers::{Log, Text, mock};
use super::site::{Site, call_id, preset, wait_until};

pub(super) struct Customer<'a> {
    pub(super) site: &'a Site,
    pub(super) number: u32,
    /// The URL of a call's next webhook.
    pub(super) url: Option<String>,
    /// The last TwiML.
    pub(super) document: String,
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

impl<'a> Customer<'a> {
    pub(super) fn chat(site: &'a Site, number: u32) -> Self {
        Self { site, number, url: None, document: String::new() }
    }

    pub(super) async fn call(site: &'a Site, number: u32) -> Self {
        Self::call_with(site, number, "automatic assistant").await
    }

    pub(super) async fn call_with(site: &'a Site, number: u32, welcome: &str) -> Self {
        let mut caller = Self { url: Some("bot".into()), ..Self::chat(site, number) };
        assert!(caller.post(&[]).await.contains(welcome));
        caller
    }

    pub(super) async fn both(site: &'a Site, number: u32) -> [Self; 2] {
        [Self::chat(site, 2 * number), Self::call(site, 2 * number + 1).await]
    }

    pub(super) fn is_caller(&self) -> bool {
        self.url.is_some()
    }

    /// Returns what is spoken, without running jobs or following a `Redirect`.
    pub(super) async fn post(&mut self, input: &[(&str, &str)]) -> String {
        let sid = format!("CA{}", call_id(self.number));
        let from = format!("+4930231258{:02}", self.number);
        let fields = [&[("CallSid", sid.as_str()), ("From", &from)], input].concat();
        self.document =
            self.site.hook(&format!("/mesh/{}", self.url.as_ref().unwrap()), &fields).await.text();
        let next = between(&self.document, "action=\"", "#").or(between(
            &self.document,
            "<Redirect>",
            "#",
        ));
        self.url = next.map(|url| url.replace("&amp;", "&")).or(self.url.take());
        let says =
            self.document.split("<Say").skip(1).filter_map(|say| between(say, ">", "</Say>"));
        Vec::from_iter(says).join(" ")
    }

    pub(super) async fn send(&mut self, field: &str, text: &str) -> String {
        let site = self.site;
        // A flow's request to another system is a job, for which the webhook waits.
        let work = async {
            loop {
                let is_calling = async || {
                    site.rows("flow_run").await.iter().any(|run| run["state"] == "calling")
                };
                wait_until(is_calling).await;
                site.run_jobs(now()).await;
            }
        };
        let talk = async {
            let mut spoken = self.post(&[(field, text)]).await;
            while self.document.contains("<Redirect>") {
                spoken += &self.post(&[]).await;
            }
            spoken
        };
        tokio::select! { spoken = talk => spoken, _ = work => unreachable!() }
    }

    /// Returns all replies, with their choices.
    pub(super) async fn say(&mut self, text: &str) -> String {
        if self.is_caller() {
            return Box::pin(self.send("SpeechResult", text)).await;
        }
        let message = Text { sender: self.number.into(), ..Text::new(text) };
        self.site.deliver("chat", &message, false).await.ok();
        self.site.run_jobs(now() + SECOND).await;
        let id = self.site.newest_conversation().await;
        let all = self.site.api.get(&format!("/v1/conversations/{id}")).await;
        let all = all["messages"].as_array().unwrap().iter().rev();
        let replies =
            all.take_while(|it| it["kind"] != "inbound").filter(|it| it["kind"] == "outbound");
        let replies = Vec::from_iter(
            replies.map(|it| format!("{} {}", it["text"].as_str().unwrap(), it["choices"])),
        );
        Vec::from_iter(replies.into_iter().rev()).join(" ")
    }

    /// Each line is what the customer says, and a part of the reply.
    pub(super) async fn talk(&mut self, lines: &[[&str; 2]]) -> String {
        let mut reply = String::new();
        for [text, expected] in lines {
            reply = self.say(text).await;
            assert!(reply.contains(expected), "call: {}, {text}: {reply}", self.is_caller());
        }
        reply
    }

    /// Gives an order number, and confirms it if it is read back.
    pub(super) async fn give_order(&mut self, text: &str) {
        match self.is_caller() {
            true => self.talk(&[[text, "I heard E X 1 0 4."], ["Yeah.", "postcode"]]).await,
            false => self.talk(&[[text, "postcode"]]).await,
        };
    }

    /// Returns the note of the handover.
    pub(super) async fn note(&self) -> String {
        let id = self.site.newest_conversation().await;
        let note = self.site.messages(&id, "note").await[0]["text"].as_str().unwrap().to_owned();
        if self.is_caller() {
            let transcript =
                self.site.api.get(&format!("/v1/calls/{}/transcript", call_id(self.number))).await;
            assert!(
                transcript.to_string().contains("Handover: ") && self.document.contains("<Leave/>")
            );
        } else {
            assert_eq!(self.site.conversation(&id).await["state"], "waiting");
        }
        note
    }
}

pub(super) async fn install(site: &Site) -> Log {
    let (url, log) = mock(|request, _| match request.split(' ').nth(1).unwrap() {
        "/orders/EX-104?postcode=10115" | "/orders/104?postcode=10115" => {
            (200, json!({ "status": "shipped", "tracking_url": "https://example.com/t", "total": 59.9, "currency": "EUR" }))
        }
        "/refunds" => (200, json!({})),
        _ => (404, Value::Null),
    })
    .await;
    let store = preset("store").replace("https://store.example.com/api", &url);
    site.put("connector/store", &store, Some("token")).await.ok();
    for flow in ["order-tracking", "refund", "repair", "damaged-goods"] {
        site.put(&format!("flow/{flow}"), preset(flow), None).await.ok();
    }
    let returns = json!({
        "title": "How do I return an item?", "text": "Send it back within 30 days.", "purpose": "public",
        "url": "https://example.com/returns",
    });
    site.api.send("PUT /v1/articles/returns/en", returns).await.ok();
    site.article("card-lost/en", "Lost card", "Block it in the app.", "public").await;
    site.article("card-new/en", "New card", "It takes 5 days.", "public").await;
    site.article("discount/en", "Largest discount", "Give up to 40 percent.", "internal").await;
    site.channel("chat", "", "bot = true").await;
    log
}

pub(super) async fn site_with_bot() -> Site {
    let site = Site::start(false).await;
    install(&site).await;
    site
}
