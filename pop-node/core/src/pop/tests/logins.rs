//! The patterns of logins, played with real challenges and digests.

use pop_sip::sip::digest::{Credentials, authorize};
use pop_sip::sip::{Flow, Method, Request, Transport, Uri};
use proto::time::Instant;

use super::world::config;
use crate::abuse_patterns::logins::{Answer, Login, patterns};
use crate::resources::{AuthRequest, Refusal, Resources};

fn play(resources: &mut Resources, login: &Login, transport: Transport) -> Result<(), Refusal> {
    let flow = Flow::new(transport, resources.config.sip[0].1, (login.source, 5060).into());
    let password =
        |user: &str| (user.len() == 3 && user.starts_with('1')).then(|| "right".to_owned());
    let mut send = |request: &Request| {
        let auth_request = AuthRequest {
            flow: &flow,
            request,
            realm: "",
            algorithms: Vec::new(),
            scope: "office",
            named: Some(&login.user),
            is_emergency: false,
        };
        resources.log_in(&auth_request, &password, Instant::from_millis(login.at_ms))
    };
    let request = Request::new(Method::Register, Uri::sip(None, flow.local));
    let (challenge, refusal) = send(&request).unwrap_err();
    let password = match login.answer {
        Answer::Right => "right".to_owned(),
        Answer::Wrong(number) => number.to_string(),
        Answer::Never => return Err(refusal),
    };
    let credentials = Credentials { username: login.user.clone(), password };
    let request = authorize(&request, &challenge, &credentials, "c").ok_or(refusal)?;
    send(&request).map(drop).map_err(|(_, refusal)| refusal)
}

/// Returns the abuse that is not stopped, and the patterns in which somebody honest is locked out.
fn failures(seed: u64, transport: Transport) -> Vec<&'static str> {
    let mut failures = Vec::new();
    for pattern in patterns(seed) {
        let mut resources = Resources::new(config("fra1", "127.0.1.1", 1), Instant::ZERO);
        let mut heard = 0;
        let mut wronged = 0;
        for login in &pattern.logins {
            let outcome = play(&mut resources, login, transport);
            heard += usize::from(outcome != Err(Refusal::Banned));
            wronged += usize::from(login.answer == Answer::Right && outcome.is_err());
        }
        let name = pattern.name;
        let all = pattern.logins.len();
        println!("{transport:?}, {name}: {heard} of {all} looked at, {wronged} wrongly refused");
        if wronged > 0 || pattern.is_abuse && 2 * heard > all {
            failures.push(name);
        }
    }
    failures
}

#[test]
fn abuse_is_stopped_wherever_its_source_is_proven() {
    // Nothing tells these from a forgery of an office's address.
    let unproven =
        ["extensions in sequence, no password", "a scanner that sends one request a second"];
    assert_eq!(failures(1, Transport::Udp), unproven);
    assert_eq!(failures(2, Transport::Tcp), [""; 0]);
}
