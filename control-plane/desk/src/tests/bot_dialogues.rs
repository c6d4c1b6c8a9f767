//! The bot's answers, offers and commands, by chat and by call.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{HOUR, now};
use serde_json::{Value, json};

use super::bot_customer::{Customer, site_with_bot};
use super::identity::{add_mailbox, receive};
use super::site::Site;

async fn outcome(site: &Site) -> Value {
    site.rows("conversation").await.pop().unwrap()["bot_outcome"].clone()
}

#[tokio::test]
async fn an_answer_names_its_source_and_is_never_sent_twice() {
    let site = site_with_bot().await;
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
        let expected = "did not help.\nFirst question: How do I return an item?\nArticles sent: How do I return an item?\nSender: ";
        assert!(note.contains(expected), "{note}");
    }
}

#[tokio::test]
async fn an_unsure_bot_offers_titles_and_counts_a_yes_as_confirmed() {
    let site = site_with_bot().await;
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
        assert!(customer.note().await.contains("Offered: Lost card, New card"));
    }
}

#[tokio::test]
async fn a_follow_up_is_searched_together_with_the_question_before_it() {
    let site = site_with_bot().await;
    site.article("phone-lost/en", "Lost phone", "Log out everywhere.", "public").await;
    for mut customer in Customer::both(&site, 1).await {
        customer.talk(&[["card", "None of these"], ["lost", "Block it"]]).await;
    }
}

#[tokio::test]
async fn a_person_is_reached_in_any_words_and_a_flow_can_be_cancelled() {
    let site = site_with_bot().await;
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
async fn ordinary_words_are_not_taken_for_commands_or_secrets() {
    let site = site_with_bot().await;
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
async fn a_thread_keeps_its_dialogue_after_it_was_resolved() {
    let site = site_with_bot().await;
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
async fn an_excluded_question_and_similar_ones_no_longer_get_the_article() {
    let site = site_with_bot().await;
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
