//! Shopify and Salesforce are mocks that follow the vendors' documentation. Tryton has an end-to-end test.

use axum::Router;
use desk_platform::{DAY, MINUTE, now};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::oauth::form_of;
use super::providers::mock;
use super::site::{PHONE, Site, serve};

on_both!(
    the_shopify_preset_shows_orders,
    a_shopify_token_is_renewed_after_its_day_and_a_refusal_has_its_code,
    the_salesforce_preset_renews_its_token_and_retries_a_write,
    the_salesforce_preset_finds_numbers_as_they_were_typed,
    an_error_shows_its_code_and_nothing_of_the_customer,
    a_slow_or_dead_system_gives_a_notice_and_delays_no_lookup,
    a_connector_stays_within_reach_and_the_domain,
);

fn preset(name: &str, url: &str) -> String {
    let text = super::site::preset(name);
    text.replace("https://SHOP.myshopify.com", url)
        .replace("https://COMPANY.my.salesforce.com", url)
}

/// The preset for a custom app from before 2026, which has a permanent token.
fn old_shopify(url: &str) -> String {
    preset("shopify", url).replace("\nauth", "\n#new").replace("#auth", "auth")
}

async fn card(site: &Site, contact: &str, connector: &str) -> Value {
    site.api.get(&format!("/v1/contacts/{contact}/cards/{connector}")).await
}

async fn the_shopify_preset_shows_orders(site: Site) {
    let (url, log) = mock(|request, _| {
        assert!(request.contains(r#""x-shopify-access-token": "shpat""#), "{request}");
        let body: Value = serde_json::from_str(request.split_once('\n').unwrap().1).unwrap();
        let money = json!({ "amount": "59.0", "currencyCode": "EUR" });
        let order = json!({ "name": "#1001", "displayFulfillmentStatus": "ON_HOLD", "totalPriceSet": { "shopMoney": money } });
        let customer = json!({
            "legacyResourceId": "7", "displayName": "{{ 1 + 1 }}", "numberOfOrders": "1", "amountSpent": money,
            "orders": { "nodes": [order] },
        });
        (200, json!({ "data": { "customer": (body["variables"]["phone"] == PHONE).then_some(customer) } }))
    })
    .await;
    site.put("connector/shop", &old_shopify(&url), Some("shpat")).await.ok();
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    let rows = json!([{ "label": "Orders", "value": "1 for 59.0 EUR" }, { "label": "#1001", "value": "59.0 EUR, on hold" }]);
    let expected =
        json!({ "title": "{{ 1 + 1 }}", "link": format!("{url}/admin/customers/7"), "rows": rows });
    for _ in 0..2 {
        assert_eq!(card(&site, &id, "shop").await["card"], expected);
    }
    assert_eq!(log.lock().unwrap().len(), 1);
    let unknown = site.contact(json!({ "phones": ["+493023125902"] })).await;
    assert_eq!(card(&site, &unknown, "shop").await, json!({ "card": null, "notice": null }));
    assert!(!site.api.get("/v1/documents").await.to_string().contains("shpat"));
}

async fn a_shopify_token_is_renewed_after_its_day_and_a_refusal_has_its_code(site: Site) {
    let (url, log) = mock(|request, earlier| {
        let is_grant = |text: &str| text.starts_with("POST /admin/oauth/access_token");
        let issued = earlier.iter().filter(|text| is_grant(text)).count();
        if is_grant(request) {
            let form = form_of(request);
            assert_eq!(
                [&form["grant_type"], &form["client_id"]],
                ["client_credentials", "CLIENT_ID"]
            );
            return match form["client_secret"].as_str() {
                "shpss" => (
                    200,
                    json!({ "access_token": format!("t{}", issued + 1), "expires_in": 86_399 }),
                ),
                _ => (400, json!("<title>400 - Oauth error shop_not_permitted</title>")),
            };
        }
        let is_current = request.contains(&format!(r#""x-shopify-access-token": "t{issued}""#));
        match earlier.last().is_some_and(|last| last == "a day has passed") || !is_current {
            true => (401, json!({ "errors": "[API] Invalid API key or access token" })),
            false => (200, json!({ "data": { "customer": { "displayName": "Sample" } } })),
        }
    })
    .await;
    let text = preset("shopify", &url);
    site.put("connector/shop", &text, Some("shpss")).await.ok();
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    for _ in 0..2 {
        for _ in 0..2 {
            assert_eq!(card(&site, &id, "shop?refresh=true").await["card"]["title"], "Sample");
        }
        log.lock().unwrap().push("a day has passed".into());
    }
    assert_eq!(log.lock().unwrap().iter().filter(|text| text.contains("grant_type")).count(), 2);

    site.put("connector/shop", &text, Some("of another organization")).await.ok();
    let notice = card(&site, &id, "shop").await["notice"].take();
    assert_eq!(notice, "auth.token_url: it answered 400 Bad Request: shop_not_permitted");
    site.put("connector/shop", &text.replace("X-Shopify-", "X "), None)
        .await
        .refused(400, "auth.header");
}

async fn the_salesforce_preset_finds_numbers_as_they_were_typed(site: Site) {
    let (url, _) = mock(|request, _| {
        let is_sought = |typed: &&str| {
            request.contains(&format!("?q={}&", typed.replace(|it: char| !it.is_ascii_digit(), "")))
        };
        let found =
            ["(202) 555-0142", "020 7946 0143", "+49 30 23125901", "030 23125901", "06 6988 0144"];
        let found = found.into_iter().filter(is_sought).map(|typed| json!({ "Name": typed }));
        (200, json!({ "access_token": "t", "searchRecords": Vec::from_iter(found) }))
    })
    .await;
    site.put("connector/crm", &preset("salesforce", &url), Some("s")).await.ok();
    for (phone, typed) in [
        ("+12025550142", Some("(202) 555-0142")),
        ("+442079460143", Some("020 7946 0143")),
        ("+390669880144", Some("06 6988 0144")),
        (PHONE, Some("+49 30 23125901")),
        ("+12025550143", None),
    ] {
        let id = site.contact(json!({ "phones": [phone] })).await;
        let answer = card(&site, &id, "crm").await;
        assert_eq!([&answer["card"]["title"], &answer["notice"]], [&json!(typed), &Value::Null]);
    }
}

async fn an_error_shows_its_code_and_nothing_of_the_customer(site: Site) {
    let (url, _) = mock(|request, _| match request.split('/').nth(1).unwrap() {
        "salesforce" => (403, json!([{ "errorCode": "REQUEST_LIMIT_EXCEEDED", "message": PHONE }])),
        "graphql" => (
            200,
            json!({ "errors": [{ "message": PHONE, "extensions": { "code": "THROTTLED" } }] }),
        ),
        "numeric" => (500, json!({ "error": { "code": 20_429, "message": PHONE } })),
        _ => (500, json!({ "error": "Sample", "errorCode": PHONE, "code": 493_023_125_901_u64 })),
    })
    .await;
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    for (system, notice) in [
        (
            "salesforce",
            "403 Forbidden (REQUEST_LIMIT_EXCEEDED): check the secret and its permissions",
        ),
        ("graphql", "the request shop with an error (THROTTLED)"),
        ("numeric", "500 Internal Server Error (20429)"),
        ("careless", "500 Internal Server Error"),
    ] {
        site.put("connector/shop", &old_shopify(&format!("{url}/{system}")), Some("s")).await.ok();
        assert_eq!(card(&site, &id, "shop").await["notice"], format!("it answered {notice}"));
    }
}

async fn the_salesforce_preset_renews_its_token_and_retries_a_write(site: Site) {
    let (url, log) = mock(|request, earlier| {
        let count = |start: &str| earlier.iter().filter(|text| text.starts_with(start)).count();
        match request.split(' ').next().unwrap() {
            "POST" => (200, json!({ "access_token": format!("t{}", count("POST")) })),
            _ if request.contains("Bearer t0") => (401, json!([{ "errorCode": "INVALID_SESSION_ID" }])),
            "GET" => (200, json!({ "searchRecords": [{ "Id": "003", "Name": "Sample", "Title": null, "Email": "s@example.com", "AccountId": "001" }] })),
            _ => (if count("PATCH") == 0 { 503 } else { 201 }, json!({})),
        }
    })
    .await;
    site.put("connector/crm", &preset("salesforce", &url), Some("s")).await.ok();
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    assert_eq!(
        card(&site, &id, "crm").await["card"]["rows"],
        json!([{ "label": "E-mail", "value": "s@example.com" }])
    );

    let line = format!("POST /v1/contacts/{id}/actions/crm/opportunity");
    site.api
        .send(&line, json!({ "input": { "name": "x" } }))
        .await
        .refused(400, "input.close_date");
    let name = "\", \"Amount\": \"1";
    site.api
        .send(&line, json!({ "input": { "name": name, "close_date": "2027-01-31" } }))
        .await
        .ok();
    site.run_jobs(now() + DAY).await;
    assert!(site.rows("job").await.is_empty());
    let log = log.lock().unwrap();
    let writes: Vec<_> = log.iter().filter(|text| text.starts_with("PATCH")).collect();
    assert!(writes.len() == 2 && writes[0] == writes[1], "{writes:?}");
    let sent: Value = serde_json::from_str(writes[0].split_once('\n').unwrap().1).unwrap();
    assert_eq!([&sent["Name"], &sent["AccountId"]], [name, "001"]);
}

async fn a_slow_or_dead_system_gives_a_notice_and_delays_no_lookup(site: Site) {
    let (arrivals, mut requests) = mpsc::unbounded_channel();
    // The sender of each request closes when desk gives that request up.
    let hold = async move || {
        let (request, released) = oneshot::channel::<()>();
        arrivals.send(request).unwrap();
        let _ = released.await;
    };
    let silent = serve(Router::new().fallback(hold)).await;
    let (broken, _) = mock(|_, _| (200, json!({ "errors": [{ "message": "Throttled" }] }))).await;
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    site.put("connector/never", &format!("timeout_s = 30\n{}", old_shopify(&silent)), Some("s"))
        .await
        .ok();
    site.hook("/mesh/lookup", &[("From", PHONE)]).await.ok();
    let request = tokio::time::timeout(MINUTE, requests.recv()).await.unwrap().unwrap();
    assert!(!request.is_closed(), "the lookup has waited for the connector");
    for (url, timeout_s, notice) in [
        (&*silent, 1, "did not answer within 1s"),
        ("http://127.0.0.1:1", 30, "cannot be reached"),
        (&broken, 30, "with an error"),
    ] {
        site.put(
            "connector/shop",
            &format!("timeout_s = {timeout_s}\n{}", old_shopify(url)),
            Some("s"),
        )
        .await
        .ok();
        let answer = card(&site, &id, "shop").await;
        assert!(answer["notice"].as_str().unwrap().contains(notice), "{answer}");
    }
}

async fn a_connector_stays_within_reach_and_the_domain(site: Site) {
    let (url, log) = mock(|_, _| (200, json!({}))).await;
    let text = preset("shopify", &url);
    let strict = |text: String| {
        text.replace("reach = ['127.0.0.1']", "")
            + "[residency]\nregions = ['eu']\ntransfers = ['agreed']"
    };
    let site = site.sibling(&strict).await;
    site.put("connector/shop", &text, Some("s")).await.refused(400, "region must be one of eu");
    site.put("connector/agreed", &text, Some("s")).await.ok();
    let id = site.contact(json!({ "phones": [PHONE] })).await;
    assert!(card(&site, &id, "agreed").await["notice"].is_string());
    assert!(log.lock().unwrap().is_empty());
    site.put("connector/agreed", &preset("shopify", "http://127.0.0.1:1"), None)
        .await
        .refused(400, "entered again");
    site.put("connector/agreed", &text.replace("{{ item.name }}", "{{ item."), None)
        .await
        .refused(400, "lookup.card.rows.label");
    site.put("connector/agreed", "title = 'a'\nurl = 5", None).await.refused(400, "line 2");
}
