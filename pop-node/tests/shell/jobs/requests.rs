use app_core::job::{Method, Reason, Request};

use super::*;

fn request(url: &Url) -> Request {
    Request {
        url: url.clone(),
        method: Method::Post,
        params: vec![("From".into(), "+49 ü".into())],
        key: "CA1-7".into(),
    }
}

#[tokio::test]
async fn a_failure_that_may_pass_is_tried_once_more_under_the_same_key() {
    for (statuses, outcome) in [
        (&["503 X", "200 OK"][..], Ok(())),
        (&["500 X", "500 X"], Err(Reason::HttpStatus)),
        (&["404 X"], Err(Reason::HttpStatus)),
    ] {
        let server =
            Server::start(statuses.iter().map(|status| answer(status, "")).collect()).await;
        let url =
            format!("http://me:p%40ss@{}/a?token=hidden", server.url.authority()).parse().unwrap();
        let fetched = Node::plain(&url).work(Job::Fetch(request(&url))).await.map(drop);
        assert!(!["hidden", "me:p"].iter().any(|secret| format!("{fetched:?}").contains(secret)));
        assert_eq!(fetched.map_err(|fault| fault.reason), outcome);
        let first = server.requests().remove(0);
        for part in ["idempotency-key: CA1-7", "Basic bWU6cEBzcw==", "\r\n\r\nFrom=%2B49+%C3%BC"] {
            assert!(first.contains(part), "{first}");
        }
        assert_eq!(server.requests(), vec![first; statuses.len()]);
    }
}

#[tokio::test]
async fn neither_a_redirect_nor_a_name_nor_a_kept_connection_leads_out_of_reach() {
    let other = Server::start(vec![answer("200 OK", b"gr\xfc\xdf"); 9]).await;
    let named: Url = other.url.as_str().replace("127.0.0.1", "localhost").parse().unwrap();
    let app = Server::start(vec![answer(&format!("307 X\r\nlocation: {named}"), ""); 9]).await;
    let mut node = Node::plain(&app.url);
    node.access.reach = vec!["127.0.0.1".into()];
    let document = Report::Document { url: named.clone(), xml: "grüß".into() };
    assert_eq!(node.work(Job::Fetch(request(&app.url))).await, Ok(document));
    node.access.reach = vec!["127.0.0.2".into()];
    let socket = Job::Open(named.as_str().replace("http", "ws").parse().unwrap());
    for job in [Job::Fetch(request(&app.url)), Job::Fetch(request(&other.url)), socket] {
        assert_eq!(node.work(job).await.unwrap_err().reason, Reason::OutOfReach);
    }
    assert!(matches!(&other.requests()[..], [only] if only.starts_with("POST")));
}

#[tokio::test]
async fn the_url_of_a_redirected_document_keeps_no_digits() {
    let moved = answer("308 X\r\nlocation: /pay/?order=7&Digits=4111", "");
    let app = Server::start(vec![moved, answer("200 OK", "x")]).await;
    let url = app.url.join("/pay/?order=7").unwrap();
    let fetched = Node::plain(&app.url).work(Job::Fetch(request(&app.url))).await;
    assert_eq!(fetched, Ok(Report::Document { url, xml: "x".into() }));
}

#[tokio::test]
async fn endless_redirects_and_endless_answers_end() {
    let app = Server::start(vec![answer("302 X\r\nlocation: /", ""); 9]).await;
    let fault = Node::plain(&app.url).work(Job::Fetch(request(&app.url))).await.unwrap_err();
    assert_eq!((fault.reason, app.requests().len()), (Reason::Loop, 6));
    let app = Server::start(vec![format!("HTTP/1.1 200 OK\r\n\r\n{:20000}", "").into()]).await;
    let report = Node::plain(&app.url).work(Job::Fetch(request(&app.url))).await;
    assert!(matches!(report, Ok(Report::Document { xml, .. }) if xml.len() > 16 << 10));
}

#[tokio::test]
async fn a_voice_message_outlasts_its_call_and_a_failed_upload() {
    let app = Server::start(vec![answer("503 X", ""), answer("200 OK", "")]).await;
    let mut node = Node::plain(&app.url);
    node.start(JobId(1), Job::Deliver(request(&app.url), vec![0x6968; 2].into()));
    node.jobs.forget(node.program);
    until("a second try", || app.requests().len() == 2).await;
    assert!(app.requests()[1].contains("hihi\r\n--"));
}
