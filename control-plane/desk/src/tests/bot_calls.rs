//! What only the bot's callers can do. Calls with audio are in the end-to-end tests.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{HOUR, SECOND, advance_clock, now};
use serde_json::json;

use super::bot_customer::{Customer, install, site_with_bot};
use super::site::Site;

on_both!(a_caller_who_hangs_up_during_an_action_reaches_the_inbox);

#[tokio::test]
async fn a_caller_hears_forty_words_at_a_time_and_noise_is_no_miss() {
    let site = site_with_bot().await;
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
    let site = site_with_bot().await;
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
    let site = site_with_bot().await;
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
