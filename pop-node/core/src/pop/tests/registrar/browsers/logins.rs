//! Tokens at the registrar.

use super::*;
use crate::history::TraceOrder;
use crate::resources::phones::{Account, USERS_MAX};

fn reason(response: &Response) -> String {
    format!("{} {}", response.status.code(), String::from_utf8_lossy(&response.reason))
}

#[test]
fn each_refusal_is_named_to_the_page_in_a_counter_and_to_the_operator() {
    let mut office = Office::with_browsers(&[]);
    office.load_page("page", "u17", "sin1");
    let expiring = |exp| sign(&Claims { exp, ..claims("u17") });
    for (token, status, refusal) in [
        (expiring(NOW_S - 1), 401, Refusal::TokenExpired),
        (expiring(NOW_S + 90_000), 401, Refusal::TokenLifetime),
        (forge(&claims("u17")), 401, Refusal::TokenForeign),
        (unsigned(&claims("u17")), 401, Refusal::TokenUnsigned),
        (sign(&claims("u 17")), 401, Refusal::TokenSubject),
        (sign(&claims("u18")), 403, Refusal::TokenUser),
    ] {
        let response = office.log_in("page", &token);
        assert_eq!(reason(&response), format!("{status} {}", refusal.name()));
        let challenge = response.headers.get_str(&HeaderName::WwwAuthenticate).unwrap_or_default();
        assert_eq!(challenge.contains("error=\"invalid_token\""), status == 401);
        let pop = office.pop("sin1");
        assert_eq!(pop.counters().refused(refusal), 1);
        assert_eq!(pop.failed_logins().next().unwrap().fault.name(), refusal.name());
        assert!(office.listed_users("sin1").is_empty());
    }
    assert_eq!(reason(&office.log_in("page", "nonsense")), "401 token_malformed");
    assert_eq!(reason(&office.log_in("page", &sign(&claims("u17")))), "200 OK");
    assert_eq!(office.listed_users("sin1"), ["u17"]);
}

#[test]
fn a_token_counts_only_on_a_websocket_and_a_password_only_elsewhere() {
    let mut office = Office::with_browsers(&[]);
    office.plug_in("phone", "web", "sin1");
    let lines = format!("Contact: <sip:a@b>\nAuthorization: Bearer {}", sign(&claims("web")));
    let request = office.write_register("phone", &lines);
    assert_eq!(office.ask("phone", &request).status, 401);
    let request = office.sign("phone", "Contact: <sip:a@b>", "");
    assert_eq!(office.ask("phone", &request).status, 403);
    office.load_page("page", "desk", "sin1");
    let request = office.write_register("page", "Contact: <sip:a@b>");
    let response = office.ask("page", &request);
    assert!(response.headers.get_str(&HeaderName::WwwAuthenticate).unwrap().starts_with("Bearer "));
}

#[test]
fn forged_tokens_are_banned_but_expired_ones_and_colleagues_are_not() {
    let mut office = Office::with_browsers(&[]);
    for user in ["late", "forger", "colleague"] {
        office.load_page(user, user, "sin1");
    }
    for exp in [NOW_S - 1, 1].repeat(40) {
        let token = sign(&Claims { exp, ..claims("late") });
        assert_eq!(reason(&office.log_in("late", &token)), "401 token_expired");
    }
    let forged = forge(&claims("forger"));
    let reasons: Vec<_> = (0..12).map(|_| reason(&office.log_in("forger", &forged))).collect();
    assert_eq!([&reasons[0], &reasons[11]], ["401 token_foreign", "403 banned"]);
    for user in ["late", "colleague"] {
        assert_eq!(office.log_in(user, &sign(&claims(user))).status, 200);
    }
}

#[test]
fn a_full_trunk_refuses_only_new_users() {
    let mut office = Office::with_browsers(&[]);
    office.open_page("page", "sin1");
    let web = TrunkId::new("web").unwrap();
    let until = office.0.now + Duration::from_secs(60);
    for user in 1..USERS_MAX {
        let watchers = BTreeMap::from([(PopId::new("fra1").unwrap(), until)]);
        let table = &mut office.pop("sin1").resources.phones.table;
        table.keep(&Aor::new(&web, &format!("u{user}")), Account { watchers, ..<_>::default() });
    }
    office.load_page("new", "new", "sin1");
    assert_eq!(reason(&office.log_in("new", &sign(&claims("new")))), "503 too_many_users");
    assert_eq!(office.log_in("page", &sign(&claims(USER))).status, 200);
    office.play("fail page");
    assert_eq!(office.log_in("new", &sign(&claims("new"))).status, 200);
}

#[test]
fn users_are_listed_in_pages_and_go_with_their_trunk() {
    let mut office = Office::with_browsers(&[]);
    for user in ["u1", "u2"] {
        office.load_page(user, user, "sin1");
        office.log_in(user, &sign(&claims(user)));
    }
    let web = TrunkId::new("web").ok();
    let question = PhonesQuestion { only: web.clone(), after: web, after_user: "u1".into() };
    let now = office.0.now;
    let rest = office.pop("sin1").list_phones(&question, now).phones;
    assert_eq!(rest.iter().map(|phone| phone.user.as_deref()).collect::<Vec<_>>(), [Some("u2")]);
    office.account("web", &[]);
    office.play("wait 100ms");
    assert!(office.listed_users("sin1").is_empty());
}

#[test]
fn no_trace_has_a_token() {
    let mut office = Office::with_browsers(&[]);
    let order = TraceOrder { id: "t".into(), trunk: None, is_whole: true };
    let now = office.0.now;
    office.pop("sin1").read_trace(&order, 0, now);
    let token = sign(&Claims { dial: vec!["+".into()], ..claims(USER) });
    office.load_page("page", USER, "sin1");
    office.log_in("page", &token);
    office.phone("page").extra.push((HeaderName::Authorization, format!("Bearer {token}")));
    office.page_does("page", "calls +41446681800 pcmu");
    let messages = office.pop("sin1").read_trace(&order, 0, now).unwrap().messages;
    let text: String = messages.into_iter().map(|message| message.text).collect();
    assert!(text.contains("Authorization: xxx"), "{text}");
    assert!(token.split('.').all(|part| !text.contains(part)), "{text}");
}
