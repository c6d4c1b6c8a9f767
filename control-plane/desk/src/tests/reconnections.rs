//! Call-backs of customers whom a failure of the mesh has dropped.

use desk_platform::events::publish;
use desk_platform::maintenance::{Tick, announce_restore};
use desk_platform::mesh::submission::{self, Tickets as _};
use desk_platform::mesh::unix_ms;
use desk_platform::{HOUR, MINUTE, SECOND, advance_clock, now, rfc3339};
use desk_voice::callbacks::reconnect::submission::Reconnections;
use desk_voice::callbacks::submission::Callbacks;
use proto::centre::Put;
use serde_json::{Value, json};

use super::router::MockRouter;
use super::site::{OTHER_PHONE, PHONE, Site, call, call_id};

on_both!(
    a_talking_customer_waits_20_seconds_for_the_same_agent_and_a_waiting_one_keeps_the_place,
    nobody_is_called_who_must_not_be,
    only_a_phone_that_has_not_rung_is_dialled_again,
    repeated_events_two_instances_and_a_restore_make_one_call,
    a_customer_who_calls_first_gets_the_agent_and_counts_once,
    only_its_agent_cancels_a_reconnection,
    a_reconnection_is_linked_and_is_no_abandon_and_no_outbound_call,
);

async fn turn_on(site: &Site) {
    site.put("settings/workspace", "reconnect_dropped_calls = true", None).await.ok();
}

/// Returns the events of a call that began 72 s ago and is dropped now.
fn dropped(number: u32, from: &str, more: &Value) -> Vec<Value> {
    let mut ticket =
        json!({ "lost_by": "pop_lost", "ended_by": "failure", "ended_at": rfc3339(now()) });
    ticket.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    call(number, from, now() - 72 * SECOND, &ticket)
}

fn waiting() -> Value {
    json!({ "result": "dropped", "agent": null, "priority_s": 7, "language": "de" })
}

fn ticket(number: u32, attempt: u32) -> String {
    format!("re-{}.{attempt}", call_id(number))
}

async fn due_after(site: &Site, seconds: u32) -> Vec<String> {
    advance_clock(seconds * SECOND);
    site.tickets::<Reconnections>().await
}

async fn describe(site: &Site, ticket: &str) -> Option<Put> {
    Reconnections::describe(&site.desk, ticket).await.unwrap()
}

async fn report(site: &Site, ticket: &str, mut update: Value) {
    update["ticket"] = ticket.into();
    Reconnections::handle_state(&site.desk, &serde_json::from_value(update).unwrap())
        .await
        .unwrap();
}

async fn figures(site: &Site, names: &str) -> Value {
    let period = format!("from={}&to={}", now() - HOUR, now() + HOUR);
    let report = site.api.get(&format!("/v1/report?{period}")).await;
    names.split(' ').map(|name| report["total"].pointer(&format!("/{name}")).cloned()).collect()
}

async fn a_talking_customer_waits_20_seconds_for_the_same_agent_and_a_waiting_one_keeps_the_place(
    site: Site,
) {
    turn_on(&site).await;
    let entered_at = unix_ms(now() - 70 * SECOND);
    site.receive(&dropped(1, PHONE, &json!({}))).await;
    site.receive(&dropped(2, OTHER_PHONE, &waiting())).await;
    assert_eq!(due_after(&site, 1).await, [""; 0]);
    assert_eq!(due_after(&site, 2).await, [ticket(1, 1), ticket(2, 1)]);
    assert_eq!(site.tickets::<Callbacks>().await, [""; 0]);
    assert!(!site.everything().await.contains(&PHONE[1..]));

    let Put { task, dial, once, .. } = describe(&site, &ticket(1, 1)).await.unwrap();
    assert_eq!(json!([dial, once]), json!([{ "to": PHONE, "from": "+493023125098" }, true]));
    assert_eq!(json!([task.agent, task.data["auto_answer"]]), json!(["anna", true]));
    assert_eq!(task.data["reconnects"], format!("CA{}-1", call_id(1)));
    let Put { task, .. } = describe(&site, &ticket(2, 1)).await.unwrap();
    assert_eq!(json!([task.agent, task.priority_s, task.language]), json!([null, 7, "de"]));
    assert!(task.entered_at.unwrap().abs_diff(entered_at) < 1_000);

    advance_clock(18 * SECOND);
    let Put { task, .. } = describe(&site, &ticket(1, 1)).await.unwrap();
    let routing = json!([task.agent, task.data["auto_answer"], task.priority_s]);
    assert_eq!(routing, json!([null, false, 86_400]));
    assert_eq!(due_after(&site, 100).await, [ticket(2, 1)]);
    assert_eq!(due_after(&site, 1_800).await, [""; 0]);
    let mut db = site.desk.store.write().await.unwrap();
    publish(&site.desk, &mut db, Tick { now: now() + 2 * MINUTE }).await.unwrap();
    db.commit().await.unwrap();
    assert_eq!(site.rows("callback").await, []);
}

async fn nobody_is_called_who_must_not_be(site: Site) {
    site.receive(&dropped(1, PHONE, &json!({}))).await;
    turn_on(&site).await;
    let (minor, refusing, listed) = ("+493023125902", "+493023125903", "+493023125904");
    let child = json!({ "profile": { "phones": [minor] }, "is_minor": true });
    site.api.send("POST /v1/contacts", child).await.ok();
    site.contact(json!({ "phones": [refusing], "tags": ["do not call"] })).await;
    site.api.send_bytes("PUT /v1/do-not-call-lists/own", listed.into()).await.ok();
    let special = ["anonymous", "+19005550100", "+881612345678", "112", "+49112", "+4930112"];
    for (number, from) in (2..).zip(special.into_iter().chain([minor, refusing, listed])) {
        site.receive(&dropped(number, from, &json!({}))).await;
        assert_eq!(site.rows("callback").await, [], "{from}");
    }
    site.receive(&dropped(20, PHONE, &json!({ "lost_by": null }))).await;
    site.receive(&dropped(21, PHONE, &json!({ "ended_at": rfc3339(now() - 2 * MINUTE) }))).await;
    assert_eq!(site.rows("callback").await, []);
    site.receive(&dropped(22, PHONE, &json!({}))).await;
    assert_eq!(due_after(&site, 3).await, [ticket(22, 1)]);
}

async fn only_a_phone_that_has_not_rung_is_dialled_again(site: Site) {
    turn_on(&site).await;
    let ended = |result: &str| json!({ "state": "ended", "result": result });
    site.receive(&dropped(1, PHONE, &json!({}))).await;
    let congested = json!({ "state": "ended", "result": "failed", "congestion": "carrier" });
    for (attempt, (end, pause)) in
        (1..).zip([(ended("missed"), 1), (congested, 2), (ended("busy"), 15)])
    {
        for _delivery in 0..2 {
            report(&site, &ticket(1, attempt), end.clone()).await;
        }
        assert_eq!(due_after(&site, pause - 1).await, [""; 0]);
        assert_eq!(due_after(&site, 1).await, [ticket(1, attempt + 1)]);
    }
    assert_eq!(describe(&site, &ticket(1, 4)).await.unwrap().task.agent.unwrap(), "anna");
    report(&site, &ticket(1, 4), ended("busy")).await;
    // A voicemail that answers is an answer.
    for (number, result) in (2..).zip(["answered", "no_answer", "unknown", "canceled", "failed"]) {
        site.receive(&dropped(number, OTHER_PHONE, &json!({}))).await;
        report(&site, &ticket(number, 1), ended(result)).await;
        assert_eq!(due_after(&site, 16).await, [""; 0], "{result}");
    }
}

async fn repeated_events_two_instances_and_a_restore_make_one_call(site: Site) {
    turn_on(&site).await;
    let mut router = MockRouter::start(|_| Vec::new()).await;
    let instances = [router.serve(&site, "").await, router.serve(&site, "").await];
    let events = dropped(1, PHONE, &json!({}));
    for instance in &instances {
        instance.receive(&events).await;
        tokio::spawn(submission::run::<Reconnections>(instance.desk.clone()));
    }
    assert_eq!(due_after(&site, 3).await, [ticket(1, 1)]);
    assert_eq!(router.next("put").await["ticket"], ticket(1, 1));
    report(&site, &ticket(1, 1), json!({ "state": "active" })).await;
    assert!(describe(&site, &ticket(1, 1)).await.is_none(), "a new router would dial again");
    report(&site, &ticket(1, 1), json!({ "state": "ended", "result": "answered" })).await;
    site.receive(&events).await;
    assert_eq!(due_after(&site, 3).await, [""; 0]);

    // The backup has the first of these, and the mesh sends the second again.
    site.receive(&dropped(2, OTHER_PHONE, &json!({}))).await;
    let late = dropped(3, "+493023125902", &json!({}));
    let mut db = site.desk.store.write().await.unwrap();
    announce_restore(&site.desk, &mut db).await.unwrap();
    db.commit().await.unwrap();
    site.receive(&late).await;
    assert_eq!(site.rows("callback").await, []);
}

async fn a_customer_who_calls_first_gets_the_agent_and_counts_once(site: Site) {
    site.put("settings/workspace", "reconnect_dropped_calls = true\nlast_agent_days = 0", None)
        .await
        .ok();
    site.receive(&dropped(1, PHONE, &json!({}))).await;
    let again = call(2, PHONE, now() + SECOND, &json!({}));
    site.receive(&again[..1]).await;
    assert_eq!(due_after(&site, 3).await, [""; 0]);
    let answer = site.hook("/mesh/lookup", &[("From", PHONE)]).await.ok();
    let routing =
        json!([answer["last_agent"], answer["priority_s"], answer["data"]["dropped_call"]]);
    assert_eq!(routing, json!(["anna", 86_400, call_id(1)]));
    site.receive(&again).await;
    assert!(site.hook("/mesh/lookup", &[("From", PHONE)]).await.ok()["priority_s"].is_null());
    let names = "calls/total offered reconnected repeat_contacts first_contacts_resolved";
    assert_eq!(figures(&site, names).await, json!([1, 1, 1, 0, 1]));

    // desk learns of the new call before it learns of the drop.
    site.receive(&call(4, OTHER_PHONE, now() - 30 * SECOND, &json!({}))[..1]).await;
    site.receive(&dropped(3, OTHER_PHONE, &json!({}))).await;
    assert_eq!(due_after(&site, 3).await, [""; 0]);
}

async fn only_its_agent_cancels_a_reconnection(site: Site) {
    turn_on(&site).await;
    let (id, own) = site.user("own", json!({ "roles": ["agent"] })).await;
    let (_, other) = site.user("other", json!({ "roles": ["agent"] })).await;
    site.receive(&dropped(1, PHONE, &json!({ "agent": id }))).await;
    let path = format!("/v1/calls/{}/reconnection", call_id(1));
    for (client, is_pending) in [(other, true), (own, false)] {
        client.ask(&format!("DELETE {path}")).await.ok();
        assert_eq!(client.get(&path).await["is_pending"], is_pending);
    }
    assert_eq!(due_after(&site, 3).await, [""; 0]);
}

async fn a_reconnection_is_linked_and_is_no_abandon_and_no_outbound_call(site: Site) {
    turn_on(&site).await;
    site.receive(&dropped(1, PHONE, &waiting())).await;
    let names = "offered abandoned lost callbacks outbound reconnected";
    assert_eq!(figures(&site, names).await, json!([1, 0, 1, 0, 0, 0]));
    let back = json!({
        "ticket": ticket(1, 1), "kind": "callback", "direction": "outbound-api", "to": PHONE,
    });
    site.receive(&call(2, "+493023125098", now(), &back)[2..3]).await;
    assert_eq!(figures(&site, names).await, json!([1, 0, 0, 1, 0, 1]));
    let contact = site.rows("call").await[0]["contact_id"].as_str().unwrap().to_owned();
    let links = site.timeline(&contact).await.into_iter();
    let links = links.map(|call| json!([call["lost_by"], call["continued_by"], call["continues"]]));
    let expected = json!([[null, null, call_id(1)], ["pop_lost", call_id(2), null]]);
    assert_eq!(Value::from_iter(links), expected);
}
