//! The flows that the bot starts, and their confirmations.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{SECOND, now};
use serde_json::json;

use super::bot_customer::{Customer, install, site_with_bot};
use super::site::Site;

on_both!(a_refund_needs_a_yes_and_happens_once);

#[tokio::test]
async fn an_order_number_in_the_first_message_is_not_asked_for() {
    let site = site_with_bot().await;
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
    let site = site_with_bot().await;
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
async fn only_the_question_that_was_asked_last_is_confirmed() {
    let site = Site::start(false).await;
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
