//! The bot's dialogues, each by chat and by call. Calls with audio are in the end-to-end tests.

use std::time::Duration;

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{HOUR, SECOND, advance_clock, now};
use serde_json::{Value, json};

use super::identity::{add_mailbox, receive};
use super::providers::{Log, Text, mock};
use super::site::{Site, call_id, preset};

on_both!(
    a_refund_needs_a_yes_and_happens_once,
    a_caller_who_hangs_up_during_an_action_reaches_the_inbox
);

async fn sqlite() -> Site {
    Site::start(false).await
}

pub(super) struct Customer<'a> {
    site: &'a Site,
    number: u32,
    /// The URL of a call's next webhook.
    url: Option<String>,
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
    async fn post(&mut self, input: &[(&str, &str)]) -> String {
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
        let work = async {
            loop {
                tokio::time::sleep(Duration::from_millis(20)).await;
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

async fn outcome(site: &Site) -> Value {
    site.rows("conversation").await.pop().unwrap()["bot_outcome"].clone()
}

#[tokio::test]
async fn an_answer_names_its_source_and_is_never_sent_twice() {
    let site = sqlite().await;
    install(&site).await;
    // After a refusal, the bot would offer a flow whose example has a word of the question.
    for flow in ["order-tracking", "refund", "repair", "damaged-goods"] {
        site.api.ask(&format!("DELETE /v1/documents/flow/{flow}")).await.ok();
    }
    for mut customer in Customer::both(&site, 1).await {
        let answer = customer.talk(&[["How do I return an item?", "Did this help?"]]).await;
        assert!(
            answer.contains("How do I return an item") && answer.contains("30 days"),
            "{answer}"
        );
        for part in ["automatic assistant", "https://example.com/returns"] {
            assert_eq!(answer.contains(part), !customer.is_caller(), "{answer}");
        }
        let id = site.newest_conversation().await;
        let source =
            json!({ "article": "returns", "language": "en", "version": 1, "is_generated": false });
        assert_eq!(site.messages(&id, "outbound").await[0]["source"], source);
        assert_eq!(outcome(&site).await, "unconfirmed");
        customer
            .talk(&[["Can you repeat that?", "30 days"], ["That did not help", "tell me more"]])
            .await;
        assert_eq!(outcome(&site).await, "abandoned");
        assert!(
            !customer.talk(&[["How do I return an item?", "colleague"]]).await.contains("30 days")
        );
        let note = customer.note().await;
        let expected = "did not help.\nFirst question: How do I return an item?\nArticles sent: returns\nSender: ";
        assert!(note.contains(expected), "{note}");
    }
}

#[tokio::test]
async fn an_unsure_bot_offers_titles_and_counts_a_yes_as_confirmed() {
    let site = sqlite().await;
    install(&site).await;
    for mut customer in Customer::both(&site, 1).await {
        let offer = customer.talk(&[["card", "None of these"]]).await;
        assert!(offer.contains("Lost card") && offer.contains("New card"), "{offer}");
        let answer = match customer.is_caller() {
            true => customer.send("Digits", "2").await,
            false => customer.say("New card").await,
        };
        assert!(answer.contains("5 days"), "{answer}");
        customer.talk(&[["No", "Lost card"], ["yes", "Block it"], ["Yes, thanks", "Glad"]]).await;
        customer.talk(&[["Okay thank you, goodbye", "goodbye"]]).await;
        assert_eq!(customer.document.ends_with("<Hangup/></Response>"), customer.is_caller());
        assert_eq!(outcome(&site).await, "confirmed");
    }
    for mut customer in Customer::both(&site, 2).await {
        customer
            .talk(&[
                ["card", "Lost card"],
                ["None of these", "tell me more"],
                ["largest discount", "colleague"],
            ])
            .await;
        assert!(customer.note().await.contains("Offered: card-lost, card-new"));
    }
}

#[tokio::test]
async fn a_follow_up_is_searched_together_with_the_question_before_it() {
    let site = sqlite().await;
    install(&site).await;
    site.article("phone-lost/en", "Lost phone", "Log out everywhere.", "public").await;
    for mut customer in Customer::both(&site, 1).await {
        customer.talk(&[["card", "None of these"], ["lost", "Block it"]]).await;
    }
}

#[tokio::test]
async fn a_person_is_reached_in_any_words_and_a_flow_can_be_cancelled() {
    let site = sqlite().await;
    install(&site).await;
    let long = "I have tried for twenty minutes now and would really like a human to look at this";
    for (number, request) in [(1, "I want to talk to a person"), (2, long)] {
        for mut customer in Customer::both(&site, number).await {
            customer
                .talk(&[
                    ["I need a repair", "Which product"],
                    ["Kettle", "wrong"],
                    [request, "colleague"],
                ])
                .await;
            let note = customer.note().await;
            assert!(
                note.contains("asked for a person") && note.contains("Values: start: Kettle"),
                "{note}"
            );
        }
    }
    for mut customer in Customer::both(&site, 3).await {
        let begin = [
            ["I need a repair", "Which product"],
            ["Kettle", "wrong"],
            ["It does not work", "address"],
        ];
        customer.talk(&begin).await;
        customer.talk(&[["Pardon?", "address"], ["Never mind, forget it", "stopped"]]).await;
    }
    assert!(site.rows("support_case").await.is_empty() && site.rows("flow_run").await.is_empty());
}

#[tokio::test]
async fn an_order_number_in_the_first_message_is_not_asked_for() {
    let site = sqlite().await;
    install(&site).await;
    for mut customer in Customer::both(&site, 1).await {
        customer.give_order("Where is order EX-104?").await;
        let status = customer.talk(&[["10115", "EX-104: shipped"]]).await;
        assert_eq!(status.contains("https://"), !customer.is_caller(), "{status}");
    }
    for (number, text) in
        [(4, "Where is my order of 2024-03-12?"), (5, "Where is my order of 2 cups?")]
    {
        Customer::chat(&site, number).talk(&[[text, "order number"]]).await;
    }
}

async fn a_refund_needs_a_yes_and_happens_once(site: Site) {
    let log = install(&site).await;
    let refunds = || log.lock().unwrap().concat().matches("POST /refunds").count();
    let question = "Shall I refund 59.9 EUR for order EX-104?";
    for mut customer in Customer::both(&site, 1).await {
        let before = refunds();
        customer.give_order("I want a refund for EX-104").await;
        customer
            .talk(&[["10115", question], ["Yes, but not today", question], ["No", "stopped"]])
            .await;
        customer.give_order("I want a refund for EX-104").await;
        customer.talk(&[["10115", question]]).await;
        assert_eq!(refunds(), before);
        let url = customer.url.clone();
        customer.talk(&[["Yes, please", "We have refunded"]]).await;
        if customer.is_caller() {
            // Another node repeats the webhook, without the input, at another instance.
            let other = site.sibling(&|text| text).await;
            let mut again =
                Customer { site: &other, url, ..Customer::chat(&site, customer.number) };
            again.talk(&[["", "We have refunded"]]).await;
            assert!(
                again.document.contains("cache=\"false\">We have")
                    && again.document.contains("anything else")
            );
        }
        assert_eq!(refunds(), before + 1);
    }
}

#[tokio::test]
async fn a_flow_that_writes_unconfirmed_is_refused_unless_it_was_stored_so() {
    let site = sqlite().await;
    install(&site).await;
    let flow = |steps: &str| {
        format!(
            "keywords = ['go']\n[steps]\n{steps}\nrefund = {{ call = 'store.refund', input.order = '{{{{ order }}}}' }}"
        )
    };
    let direct =
        flow("start = { set = {}, next = 'order' }\norder = { ask = 'Order?', next = 'refund' }");
    site.put("flow/a", &direct, None).await.refused(400, "steps.refund changes another system");
    for (steps, part) in [
        (
            "start = { confirm = 'Sure?', next = 'order' }\norder = { ask = 'Order?', next = 'refund' }",
            "show {{ order }}",
        ),
        (
            "start = { ask = 'Order?', next = 'copy' }\ncopy = { set.order = 'start', next = 'sure' }\nsure = { confirm = 'Sure?', next = 'refund' }",
            "show {{ start }}",
        ),
        (
            "start = { set.order = '1', next = 'sure' }\nsure = { confirm = 'Sure?', otherwise = 'refund' }",
            "put a confirm",
        ),
    ] {
        site.put("flow/a", &flow(steps), None).await.refused(400, part);
    }
    site.put("flow/a", "keywords = ['go']\nsteps.start.say = 'a'", None).await.ok();
    site.sql(&format!(
        "UPDATE document SET text = '{}' WHERE id = 'flow/a'",
        direct.replace('\'', "''")
    ))
    .await;
    site.put("flow/a", &direct, None).await.ok();
    let findings = desk_platform::health::findings(&site.desk).await;
    let finding = &findings.iter().find(|it| it.subject == "flows").unwrap().message;
    assert!(finding.contains("the flow a") && finding.contains("confirm"), "{finding}");
}

#[tokio::test]
async fn a_caller_hears_forty_words_at_a_time_and_noise_is_no_miss() {
    let site = sqlite().await;
    install(&site).await;
    let text = String::from_iter(
        (1..=9).map(|step| format!("Step {step} of the <setup> needs some more words. ")),
    );
    site.article("router/en", "Router setup", &text, "public").await;
    let mut caller = Customer::call(&site, 1).await;
    caller.talk(&[["Uh huh.", "How can I help"], ["", "How can I help"]]).await;
    let mut spoken = caller.talk(&[["router setup", "Shall I go on?"]]).await;
    assert!(spoken.split(' ').count() <= 40 && spoken.contains("&lt;setup&gt;"), "{spoken}");
    spoken += &caller.talk(&[["Go on", "Shall I go on?"]]).await;
    spoken += &caller.send("Digits", "1").await;
    assert!((1..=9).all(|step| spoken.matches(&format!("Step {step} ")).count() == 1), "{spoken}");
    assert!(
        spoken.ends_with("Did this help?") && caller.document.contains("speechTimeout=\"0.5\"")
    );
    caller.talk(&[["", "Step 9"], ["", "Step 9"], ["", "colleague"]]).await;
    assert!(caller.note().await.contains("could not hear"));
}

#[tokio::test]
async fn a_caller_keys_or_corrects_a_code_and_cannot_send_a_photo() {
    let site = sqlite().await;
    install(&site).await;
    let mut caller = Customer::call(&site, 1).await;
    caller.talk(&[["Where is my order?", "press hash"]]).await;
    assert!(
        caller.document.contains("finishOnKey=\"#\" speechTimeout=\"1.5\""),
        "{}",
        caller.document
    );
    caller.talk(&[["One oh five", "I heard"], ["No", "order number"]]).await;
    assert!(caller.send("Digits", "104").await.contains("postcode"));
    caller.talk(&[["1 0 1 1 5.", "104: shipped"], ["It arrived damaged", "order number"]]).await;
    caller.send("Digits", "104").await;
    assert!(caller.send("Digits", "10115").await.contains("colleague"));
    let note = caller.note().await;
    assert!(note.contains("needs a file") && note.contains("store.order: succeeded"), "{note}");

    let mut caller = Customer { url: Some("bot?language=es".into()), ..Customer::chat(&site, 3) };
    assert!(caller.post(&[]).await.contains("Soy el asistente"));
    caller.url = Some("bot?language=a%22b".into());
    caller.post(&[]).await;
    assert!(caller.document.contains("must be a code"));

    let mut caller = Customer::call(&site, 2).await;
    caller.talk(&[["Where is my order?", "order number"]]).await;
    assert!(caller.send("Digits", "0").await.contains("colleague"));
}

async fn a_caller_who_hangs_up_during_an_action_reaches_the_inbox(site: Site) {
    install(&site).await;
    let mut caller = Customer::call(&site, 1).await;
    caller.talk(&[["Where is my order?", "order number"]]).await;
    caller.send("Digits", "104").await;
    assert_eq!(caller.post(&[("Digits", "10115")]).await, "One moment, please.");
    site.run_jobs(now()).await;
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    let conversation = site.conversation(&site.newest_conversation().await).await;
    assert_eq!(json!([conversation["state"], conversation["medium"]]), json!(["waiting", "call"]));
}

#[tokio::test]
async fn a_caller_waits_for_the_database_and_repeats_only_what_was_lost() {
    let site = sqlite().await;
    install(&site).await;
    let mut caller = Customer::call(&site, 1).await;
    caller.talk(&[["I need a repair", "Which product"]]).await;
    site.sql("ALTER TABLE utterance RENAME TO away").await;
    assert_eq!(caller.post(&[("SpeechResult", "Kettle")]).await, "One moment, please.");
    assert!(!caller.document.contains("Kettle"));
    site.sql("ALTER TABLE away RENAME TO utterance").await;
    assert_eq!(caller.post(&[]).await, "Sorry, please say that again. Which product is it?");
    caller.talk(&[["Kettle", "wrong with it"]]).await;

    site.sql("ALTER TABLE document RENAME TO away").await;
    caller.post(&[("SpeechResult", "It leaks")]).await;
    assert!(caller.post(&[]).await.is_empty() && caller.document.contains("<Redirect>"));
    advance_clock(46 * SECOND);
    assert!(caller.post(&[]).await.contains("colleague") && caller.document.contains("<Leave/>"));
}

#[tokio::test]
async fn ordinary_words_are_not_taken_for_commands_or_secrets() {
    let site = sqlite().await;
    install(&site).await;
    site.article("password/en", "I forgot my password", "Ask for a link.", "public").await;
    for mut customer in Customer::both(&site, 1).await {
        customer.give_order("I want a refund for EX-104").await;
        customer
            .talk(&[
                ["10115", "Shall I"],
                ["Yes, cancel", "Shall I"],
                ["Yes, that's it", "We have refunded"],
            ])
            .await;
        assert!(!customer.say("That was quick").await.contains("order"));
        customer
            .talk(&[
                ["I need a repair", "Which product"],
                ["That's all", "wrong"],
                ["Bye", "goodbye"],
            ])
            .await;
    }
    for mut customer in Customer::both(&site, 2).await {
        customer.talk(&[["I forgot my password", "Ask for a link"], ["Yes, thanks", "Glad"]]).await;
    }
    let lines = [
        ["How do I return an item?", "30 days"],
        ["Yes\nBut I need to talk to a person", "colleague"],
    ];
    Customer::chat(&site, 9).talk(&lines).await;
}

#[tokio::test]
async fn only_the_question_that_was_asked_last_is_confirmed() {
    let site = sqlite().await;
    let log = install(&site).await;
    let flow = "keywords = ['later']
        steps.start = { wait.minutes = 1, next = 'check' }
        steps.check = { confirm = 'Refund it?', next = 'refund' }
        steps.refund = { call = 'store.refund', input.order = '1' }";
    site.put("flow/later", flow, None).await.ok();
    let mut caller = Customer::call(&site, 1).await;
    caller.talk(&[["later", "anything else"]]).await;
    let mut visitor = Customer::chat(&site, 2);
    visitor.talk(&[["later", ""], ["Never mind", "colleague"]]).await;
    handle_deadlines(&site.desk, now() + 90 * SECOND).await.unwrap();
    site.reply(&site.newest_conversation().await, json!({ "text": "Is it about the kettle?" }))
        .await
        .ok();
    visitor.say("Yes").await;
    caller.talk(&[["Yes", "Refund it?"]]).await;
    assert!(caller.document.contains("<Response><Pause") && log.lock().unwrap().is_empty());
    caller.say("Yes").await;
    assert_eq!(log.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_thread_keeps_its_dialogue_after_it_was_resolved() {
    let site = sqlite().await;
    install(&site).await;
    add_mailbox(&site, "bot = true").await;
    let write = async |headers: &str, text: &str| {
        receive(&site, &format!("From: a@example.org\n{headers}"), text).await;
        site.run_jobs(now()).await;
        site.last_reply(&site.newest_conversation().await).await
    };
    assert!(write("Message-ID: <1@example.org>\nSubject: Card", "").await.contains("2. New card"));
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    let headers = "Message-ID: <2@example.org>\nReferences: <1@example.org>\nSubject: Re: Card";
    assert!(write(headers, "2\n\nRegards,\nAnna").await.contains("5 days"));
}

#[tokio::test]
async fn a_short_question_without_spaces_finds_its_article_by_words() {
    let site = sqlite().await;
    site.channel("chat", "", "bot = true").await;
    for (name, title, text) in [
        ("returns/zh", "如何退货退款", "签收后七天内可以申请。"),
        ("invoice/zh", "如何开具发票", "在订单详情页填写抬头。"),
        ("fee/ja", "送料について", "全国一律500円です。"),
        ("cancel/th", "การยกเลิกคำสั่งซื้อ", "กดปุ่มยกเลิกก่อนร้านจัดส่ง"),
    ] {
        site.article(name, title, text, "public").await;
    }
    for (number, line) in (1..).zip([
        ["我想退款", "如何退货退款"],
        ["你好请问一下我想要退货应该怎么弄呢", "如何退货退款"],
        ["能开票吗", "如何开具发票"],
        ["送料はいくらですか", "送料について"],
        ["อยากยกเลิกได้ไหมครับ", "การยกเลิกคำสั่งซื้อ"],
    ]) {
        Customer::chat(&site, number).talk(&[line]).await;
    }
    let reply = Customer::chat(&site, 9).say("我可以在这里吃饭吗").await;
    assert!(!reply.contains("如何"), "{reply}");
}

#[tokio::test]
async fn an_excluded_question_and_similar_ones_no_longer_get_the_article() {
    let site = sqlite().await;
    install(&site).await;
    let bikes = json!({
        "title": "Sending a bike back", "text": "Use the box.", "purpose": "public",
        "questions": "My bike was the wrong size\nMy bike was scratched",
    });
    site.api.send("PUT /v1/articles/bikes/en", bikes).await.ok();
    let number = std::cell::Cell::new(0);
    let finds = async |question: &str| {
        number.set(number.get() + 1);
        Customer::chat(&site, number.get()).say(question).await.contains("Sending a bike back")
    };
    let exclude = async |question: &str, article: Option<&str>| {
        let body = json!({ "question": question, "article": article });
        site.api.send("POST /v1/bot/exclusions", body).await
    };
    exclude("?", None).await.refused(400, "question");
    exclude("My bike was stolen", Some("cars")).await.refused(400, "article");
    for (article, is_found) in [(Some("card-lost"), true), (Some("bikes"), false), (None, false)] {
        assert!(finds("My bike was stolen").await);
        let id = exclude("My bike was stolen", article).await.id();
        for question in ["my bike was stolen!", "Bike stolen"] {
            assert_eq!(finds(question).await, is_found, "{question}, {article:?}");
        }
        assert!(finds("My bike was scratched").await && finds("my bike").await);
        let staff = site.api.send("POST /v1/article-searches", json!({ "query": "bike stolen" }));
        assert_eq!(staff.await.ok()["items"][0]["article"]["name"], "bikes");
        site.api.ask(&format!("DELETE /v1/bot/exclusions/{id}")).await.ok();
    }
}

#[tokio::test]
async fn an_untranslated_article_is_translated_or_else_sent_as_it_is() {
    let site = sqlite().await;
    install(&site).await;
    site.article("hours/zh", "营业时间", "九点到五点。", "public").await;
    site.article("esim/en", "eSIM", "Scan the code.", "public").await;
    let (url, _) =
        mock(|request, seen| match request.contains(r#""target":"zh"#) && seen.is_empty() {
            true => (200, json!({ "translatedText": "请扫描二维码。" })),
            false => (400, Value::Null),
        })
        .await;
    site.put("engine/translation", &format!("url = '{url}'"), None).await.ok();
    site.api.get("/v1/engines").await;
    for (number, expected) in [(1, "请扫描二维码。"), (2, "Scan the code.")] {
        let lines = [["在吗", "自动助手"], ["eSIM", "eSIM"], ["eSIM", expected]];
        let answer = Customer::chat(&site, number).talk(&lines).await;
        assert_eq!(answer.contains("机器翻译"), number == 1, "{answer}");
    }
}

#[tokio::test]
async fn a_greeting_gets_a_greeting_in_its_language_and_a_question_after_it_the_answer() {
    let site = sqlite().await;
    install(&site).await;
    site.article("warranty/zh", "保修期", "整机保修一年。", "public").await;
    let mut number = 0;
    for (texts, reply) in [
        (&["Hiii there!", "good evening 👋"][..], "How can I help"),
        (&["在吗", "亲，在吗？", "你好呀", "请问有人吗"], "有什么可以帮您"),
        (&["halo", "Selamat pagi kak"], "Ada yang bisa saya bantu"),
        (&["Selamat petang"], "pembantu automatik"),
        (&["xin chào", "chao shop"], "Tôi có thể giúp gì"),
        (&["สวัสดี", "สวัสดีครับ"], "มีอะไรให้ช่วย"),
        (&["こんにちは"], "ご用件"),
        (&["नमस्ते जी"], "क्या मदद"),
        (&["السلام عليكم ورحمة الله"], "كيف يمكنني"),
        (&["Bonjour madame"], "Comment puis-je"),
        (&["Oi, bom dia"], "Como posso ajudar"),
        (&["Buenas tardes"], "En qué puedo"),
        (&["Guten Tag"], "Wie kann ich helfen"),
        (&["Hello there, good morning team! Lost card"], "Block it"),
        (&["亲，在吗？保修期多久", "在不在保修期"], "保修一年"),
    ] {
        for text in texts {
            number += 1;
            Customer::chat(&site, number).talk(&[[text, reply]]).await;
        }
    }
    let lines =
        [["你好", "可以帮您"], ["在吗", "可以帮您"], ["在吗", "人工"], ["客服在吗", "转接"]];
    Customer::chat(&site, 99).talk(&lines).await;
    let reply = Customer::chat(&site, 98).say("Hi-Fi").await;
    assert!(!reply.contains("How can I help"), "{reply}");
}

#[tokio::test]
async fn a_conversation_follows_a_clear_change_of_language_and_nothing_less() {
    let site = sqlite().await;
    site.channel("chat", "", "").await;
    let mut customer = Customer::chat(&site, 1);
    for (text, language) in [
        ("我的订单还没有到", "zh"),
        ("ok thanks", "zh"),
        ("iPhone 15 Pro Max Silicone Case", "zh"),
        (
            "好的\n\nOn Monday, Support wrote:\n> Where is the parcel that you have sent to us?",
            "zh",
        ),
        ("Sorry, where is my parcel?", "en"),
        ("王小明", "en"),
        ("北京市朝阳区建国路88号", "en"),
        ("محمد عبد الله", "en"),
        ("أين طلبي؟", "ar"),
        ("Hola, ¿dónde está mi pedido?", "es"),
        ("ขอคืนเงินได้ไหมครับ", "th"),
        ("返品したいです", "ja"),
        ("注文番号確認", "ja"),
        ("Saya mau tanya, pesanan saya belum sampai", "id"),
        ("我想申请退款", "zh"),
    ] {
        customer.say(text).await;
        let id = site.newest_conversation().await;
        assert_eq!(site.conversation(&id).await["language"], language, "{text}");
    }
}

#[tokio::test]
async fn choosing_the_title_of_an_untranslated_article_keeps_the_language() {
    let site = sqlite().await;
    site.channel("chat", "", "bot = true").await;
    let title = "How can I get the eSIM for my phone?";
    site.article("hours/zh", "营业时间", "九点到五点。", "public").await;
    site.article("esim/en", title, "Scan the code.", "public").await;
    let lines = [["在吗", "自动助手"], ["eSIM", title], [title, "这对您有帮助吗"]];
    Customer::chat(&site, 1).talk(&lines).await;
}
