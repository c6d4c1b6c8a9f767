//! Who may use each route of the calls API.

use std::collections::BTreeSet;

use proto::recording::RecordingId;

use super::*;

/// The request, and its outcome for the call's tenant and for another.
const ROUTES: &str = "
    POST   | Calls                     | From=%2B4930901820&To=%2B493012345678 | 201 call | 400
    GET    | Calls                     |                                 | 200 call     | 200
    GET    | Calls/sid                 |                                 | 200 call     | 404
    POST   | Calls/sid                 | Status=completed                | 200 call     | 404
    GET    | Calls/sid/Recordings      |                                 | 200 call     | 404
    POST   | Calls/sid/Recordings      |                                 | 201 call     | 404
    GET    | Calls/sid/Recordings/name |                                 | 200 call     | 404
    POST   | Calls/sid/Recordings/name | Status=paused                   | 200 call     | 404
    DELETE | Calls/sid/Recordings/name |                                 | store acme   | store other
    GET    | Recordings/name           |                                 | store acme   | store other
    DELETE | Recordings/name           |                                 | store acme   | store other
    POST   | Calls/sid/Streams         | Url=wss://app/                  | 201 call     | 404
    POST   | Calls/sid/Streams/name    | Status=stopped                  | 200 call     | 404
    POST   | Erasures                  | Number=%2B493012345678          | control acme | control other
    GET    | Callers                   | Number=%2B493012345678          | 200          | 200
    POST   | Callers                   | Number=%2B493012345678&List=block | control acme | control other
    POST   | Revocations               | User=u17                        | control acme | control other";

fn routes() -> impl Iterator<Item = [&'static str; 5]> {
    let cells = |line: &'static str| Vec::from_iter(line.split('|').map(str::trim));
    ROUTES.trim().lines().map(move |line| cells(line).try_into().unwrap())
}

/// Sends a request about a call of acme that has a recording and a stream. Returns the status and whether the body
/// names a call, or on whose behalf the request is passed on.
fn send(token: &str, method: &str, route: &str, form: &str) -> String {
    let mut world = World::new();
    world.call(MENU);
    let recording = world.ask("acme", "Calls/CA/Recordings", "RecordingTrack=both").body;
    let recording: RecordingId = recording["sid"].as_str().unwrap().parse().unwrap();
    world.ask("acme", "Calls/CA/Streams", &format!("Url=wss://app/&Name={recording}"));
    let path = route.replace("sid", &format!("CA{CALL}")).replace("name", &recording.to_string());
    let request = Request {
        token: token.into(),
        is_delete: method == "DELETE",
        is_post: method == "POST",
        path: format!("{ACCOUNTS}ACacme/{path}.json"),
        params: url::form_urlencoded::parse(form.as_bytes()).into_owned().collect(),
        fresh: CallId([8; 16]),
    };
    world.done.clear();
    world.nodes[2].handle_request(1, &request, world.now);
    world.settle();
    let outcome = |(_, done): &(usize, Command)| match done {
        Command::Reply { reply, .. } if reply.body.to_string().contains("\"CA") => {
            Some(format!("{} call", reply.status))
        }
        Command::Reply { reply, .. } => Some(reply.status.to_string()),
        Command::Fetch { wanted, .. } => Some(format!("store {}", wanted.tenant)),
        Command::Erase { token, .. }
        | Command::ListCaller { token, .. }
        | Command::RevokeUser { token, .. } => Some(format!("control {token}")),
        _ => None,
    };
    world.done.iter().find_map(outcome).unwrap()
}

#[test]
fn every_route_has_a_row() {
    let sources = [include_str!("../api/mod.rs"), include_str!("../api/stored.rs")];
    let lines = sources.into_iter().flat_map(str::lines);
    let arms = lines.filter_map(|line| line.trim().strip_prefix("[\"")?.split_once(']'));
    let known: BTreeSet<_> = arms
        .map(|(parts, _)| parts.replace('"', "").replace(", call,", ", sid,").replace(", ", "/"))
        .collect();
    assert_eq!(known, routes().map(|[_, route, ..]| route.to_owned()).collect());
}

#[test]
fn every_route_needs_a_valid_token_with_the_right_and_stays_within_its_tenant() {
    for [method, route, form, own, foreign] in routes() {
        let for_reader = if method == "GET" { own } else { "403" };
        let outcomes = ["", "expired", "reader", "acme", "other"]
            .map(|token| send(token, method, route, form));
        assert_eq!(outcomes, ["401", "401", for_reader, own, foreign], "{method} {route}");
    }
}

#[test]
fn a_revocation_that_would_miss_its_user_is_refused() {
    for form in [
        "",
        "User=a%40b",
        "User=a&User=b",
        "User=a&IssuedBefore=1800000000000",
        "User=a&IssuedBefore=now",
    ] {
        assert_eq!(send("acme", "POST", "Revocations", form), "400", "{form}");
    }
}
