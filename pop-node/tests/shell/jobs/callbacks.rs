use std::path::PathBuf;

use super::requests::{request, untimed};
use super::*;

fn voicemail(url: &Url) -> Job {
    Job::Deliver(request(url), vec![0x6968; 2].into())
}

pub(super) fn message(url: &Url) -> Job {
    let params = [("TranscriptionStatus", "failed"), ("TranscriptionText", "")];
    let params = params.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Job::TranscribeMessage(app_core::job::Request { params, ..request(url) }, vec![0; 100].into())
}

fn files(dir: PathBuf) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut files: Vec<_> =
        entries.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    files.sort();
    files
}

impl Node {
    fn pending(&self) -> Vec<PathBuf> {
        files(self.data_dir.path().join("callbacks"))
    }

    fn undelivered(&self) -> Vec<PathBuf> {
        files(self.data_dir.path().join("callbacks/undelivered"))
    }
}

#[tokio::test]
async fn a_callback_and_a_voicemail_outlast_their_node_without_secrets_on_disk() {
    let notify: fn(&Url) -> Job = |url| Job::Notify(request(url));
    for (job, body) in [(notify, "From=%2B49+%C3%BC"), (voicemail, "hihi\r\n--")] {
        let login = answer("200 OK\r\nset-cookie: id=hidden", "");
        let app = Server::start(vec![login, answer("503 X", ""), answer("200 OK", "")]).await;
        let url = format!("http://me:hidden@{}/?hidden", app.url.authority()).parse().unwrap();
        let mut node = Node::plain(&url);
        node.start(JobId(1), Job::Fetch(request(&url)));
        assert!(matches!(node.next().await, Report::Cookies(_)));
        node.start(JobId(2), job(&url));
        // Polled without a timer, so that the node stops before its retry is due.
        while app.requests().len() < 2 {
            tokio::task::yield_now().await;
        }
        let Node { jobs, data_dir, access, .. } = node;
        jobs.stop().await;
        let saved = || files(data_dir.path().join("callbacks"));
        let is_json = |file: &PathBuf| file.extension().is_some_and(|ending| ending == "json");
        until("it is saved", || saved().iter().any(is_json)).await;
        for file in saved() {
            let text = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
            let readable = ["hidden", "secret", "+49 ", "WAVEfmt"].map(|word| text.contains(word));
            assert_eq!(readable, [false; 4], "{text}");
        }
        assert_eq!(app.requests().len(), 2);

        let node = Node::with_data(access, data_dir, Path::new("unused"), "");
        until("it is sent again", || app.requests().len() == 3).await;
        let requests = app.requests();
        assert_eq!(untimed(&requests[1]), untimed(&requests[2]));
        assert!(requests[2].contains(body) && requests[2].contains("cookie: id=hidden"));
        until("its files are gone", || node.pending().is_empty()).await;
        assert!(node.undelivered().is_empty());
    }
}

#[tokio::test]
async fn a_transcript_is_reported_once_and_as_failed_if_its_node_stops_first() {
    let unused = Path::new("unused");
    let app = Server::start(vec![answer("200 OK", ""); 2]).await;
    let engine = Server::start(vec![answer("200 OK", r#"{"text":"hello"}"#)]).await;
    let mut node = Node::new(&app.url, unused, &format!("transcribe.url = '{}'", engine.url));
    node.start(JobId(1), message(&app.url));
    until("it is sent", || app.requests().len() == 1 && node.pending().is_empty()).await;
    assert!(app.requests()[0].ends_with("TranscriptionStatus=completed&TranscriptionText=hello"));

    let (_silent_engine, url) = listen("http").await;
    let mut node = Node::new(&app.url, unused, &format!("transcribe.url = '{url}'"));
    node.start(JobId(1), message(&app.url));
    let Node { jobs, data_dir, access, .. } = node;
    jobs.stop().await;
    assert_eq!(app.requests().len(), 1);
    let _node = Node::with_data(access, data_dir, unused, "");
    until("the next process sends it", || app.requests().len() == 2).await;
    assert!(app.requests()[1].ends_with("TranscriptionStatus=failed&TranscriptionText="));
}

#[tokio::test]
async fn with_a_key_elsewhere_the_data_directory_opens_no_voicemail_and_older_ones_still_arrive() {
    let unused = Path::new("unused");
    for is_configured_later in [false, true] {
        let elsewhere = tempfile::tempdir().unwrap();
        let key = elsewhere.path().join("key");
        let stop = async |node: Node| {
            let Node { jobs, access, data_dir, .. } = node;
            jobs.stop().await;
            (access, data_dir)
        };
        let app = Server::start(vec![answer("503 X", ""); 99]).await;
        let first_key = (!is_configured_later).then_some(&*key);
        let access = Node::plain(&app.url).access;
        let data_dir = tempfile::tempdir().unwrap();
        let mut node = Node::with_key(access, data_dir, unused, "", STREAM_BYTES_MAX, first_key);
        node.start(JobId(1), voicemail(&app.url));
        until("it is saved", || node.pending().iter().any(|it| it.extension().unwrap() == "json"))
            .await;
        let (access, data_dir) = stop(node).await;
        // One copy was given up.
        let dir = data_dir.path().to_owned();
        std::fs::create_dir(dir.join("callbacks/undelivered")).unwrap();
        for file in files(dir.join("callbacks")) {
            let copy =
                dir.join("callbacks/undelivered/1-0").with_extension(file.extension().unwrap());
            std::fs::copy(file, copy).unwrap();
        }
        let old_key = std::fs::read(dir.join("callbacks.key")).ok();
        assert_eq!(old_key.is_some(), is_configured_later);

        let sent = app.requests().len();
        let node = Node::with_key(access, data_dir, unused, "", STREAM_BYTES_MAX, Some(&key));
        until("it is sent again", || app.requests().len() > sent).await;
        assert!(app.requests()[sent].contains("hihi\r\n--"));
        let _data_dir = stop(node).await;
        let count_exported = |key: Option<&Path>| {
            let outcomes = app_shell::jobs::export_voicemail(&dir, key, elsewhere.path());
            outcomes.unwrap_or_default().iter().filter(|(_, outcome)| outcome.is_ok()).count()
        };
        assert_eq!([count_exported(None), count_exported(Some(&key))], [0, 2]);
        if let Some(old_key) = old_key {
            std::fs::write(dir.join("callbacks.key"), old_key).unwrap();
            assert_eq!(count_exported(None), 0, "the key of an earlier copy is of no use");
        }
    }
}

#[tokio::test]
async fn a_refused_or_redirected_voicemail_is_uploaded_again() {
    for refusal in ["413 X", "302 X\r\nlocation: /login", "303 X\r\nlocation: /login", "304 X"] {
        let app = Server::start(vec![answer(refusal, ""), answer("200 OK", "")]).await;
        let mut node = Node::plain(&app.url);
        node.start(JobId(1), voicemail(&app.url));
        until("a second request", || app.requests().len() == 2).await;
        assert_eq!(untimed(&app.requests()[0]), untimed(&app.requests()[1]), "{refusal}");
    }
}

#[tokio::test]
async fn what_is_given_up_is_counted_and_a_voicemail_is_kept() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let app = Server::start(vec![answer("404 X", "")]).await;
    let mut node = Node::plain(&app.url);
    node.access.app = "given-up".into();
    let fault = node.work(Job::Notify(request(&app.url))).await.unwrap_err();
    assert_eq!(fault.reason, Reason::HttpStatus);
    // More than a tenant may have waiting.
    let long = Job::Deliver(request(&app.url), vec![0; 4096 * 16_000].into());
    assert_eq!(node.work(long).await.unwrap_err().reason, Reason::Overloaded);
    let scrape = recorder.handle().render();
    for line in ["pop_app_notifications_lost_total 2\n", "pop_app_callbacks_pending 0\n"] {
        assert!(scrape.contains(line), "{scrape}");
    }
    for reason in ["queue_full", "disk", "expired"] {
        let line = format!("pop_app_callback_spool_drops_total{{reason=\"{reason}\"}} 0\n");
        assert!(scrape.contains(&line), "{scrape}");
    }
    let question = proto::control::FactsQuestion { seconds: 600, call_id: String::new() };
    let failures = pop_shell::facts::of_process(&question).failures;
    assert!(failures.iter().any(|failure| failure.subject == "given-up"), "{failures:?}");
    until("it is kept", || node.undelivered().len() == 2 && node.pending().is_empty()).await;
    let target = node.data_dir.path().join("exported");
    let outcomes = app_shell::jobs::export_voicemail(node.data_dir.path(), None, &target).unwrap();
    assert!(matches!(outcomes[..], [(_, Ok(()))]), "{outcomes:?}");
    let exported = files(target);
    let description = std::fs::read_to_string(&exported[0]).unwrap();
    assert!(description.contains(r#""from":"+49 ü""#), "{description}");
    assert!(std::fs::read(&exported[1]).unwrap().starts_with(b"RIFF"));
}

#[tokio::test]
async fn an_erasure_deletes_a_callers_callbacks_and_voicemail_and_no_others() {
    const CALLERS: [&str; 2] = ["+493023125001", "+493023125002"];
    let app = Server::start(vec![answer("503 X", ""); 99]).await;
    let mut node = Node::plain(&app.url);
    node.access.app = "line".into();
    let old = node.data_dir.path().join("callbacks/undelivered");
    for (number, caller) in CALLERS.into_iter().enumerate() {
        let params = vec![("From".into(), caller.into())];
        let request = app_core::job::Request { params, ..request(&app.url) };
        let long = Job::Deliver(request.clone(), vec![0; 4096 * 16_000].into());
        if number == 0 {
            node.work(long).await.unwrap_err();
            // It is slow to write, and the callbacks below must not use up their retries meanwhile.
            until("it is kept", || node.undelivered().len() == 2).await;
        }
        node.start(JobId(1), Job::Notify(request.clone()));
        node.start(JobId(2), Job::Deliver(request, vec![0; 2].into()));
        // As 0.3.0 has left it.
        let description = serde_json::json!({ "app": "line", "from": caller, "request": "" });
        std::fs::create_dir_all(&old).unwrap();
        std::fs::write(old.join(format!("1-{number}.wav")), "RIFF").unwrap();
        std::fs::write(old.join(format!("1-{number}.json")), description.to_string()).unwrap();
    }
    until("all are saved", || (node.pending().len(), node.undelivered().len()) == (6, 6)).await;

    let eraser = pop_shell::erase::Eraser::new(node.data_dir.path(), &<_>::default());
    let mut eraser = eraser.with(node.store.clone());
    let mut erase = async |app: &str, validate_only| {
        let (erasure_id, e164) = (app.into(), CALLERS[0].into());
        let erasure =
            Some(proto::control::Erasure { erasure_id, e164, validate_only, begin: true });
        let wanted =
            proto::control::TenantErasure { erasure, app_ids: vec![app.into()], ..<_>::default() };
        loop {
            let document = eraser.answer_for_tenant(&wanted).unwrap().document;
            if let Ok(report) = serde_json::from_str::<serde_json::Value>(&document) {
                assert_eq!(report["unread"], serde_json::json!([]));
                return [&report["records"], &report["left"]].map(|count| count.as_u64().unwrap());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert_eq!(erase("rival", false).await, [0, 0]);
    assert_eq!(erase("line", true).await, [4, 4]);
    assert_eq!(erase("line", false).await, [4, 0]);
    assert_eq!((node.pending().len(), node.undelivered().len()), (3, 2));
    let sent = |caller: &str| app.requests().iter().filter(|it| it.contains(&caller[1..])).count();
    until("the next retries", || sent(CALLERS[1]) >= 4).await;
    let before = sent(CALLERS[0]);
    until("further retries", || sent(CALLERS[1]) >= 6).await;
    assert_eq!(sent(CALLERS[0]), before);
}

#[tokio::test]
async fn a_start_keeps_the_audio_of_a_damaged_voicemail_and_deletes_that_of_last_month() {
    let data_dir = tempfile::tempdir().unwrap();
    let dir = data_dir.path().join("callbacks");
    std::fs::create_dir_all(dir.join("undelivered")).unwrap();
    for name in ["undelivered/1-0.wav", "undelivered/1-0.json", "2-0.json", "3-0.wav", "3-0.json"] {
        std::fs::write(dir.join(name), "{").unwrap();
    }
    let old = std::fs::File::open(dir.join("undelivered/1-0.wav")).unwrap();
    old.set_modified(std::time::SystemTime::now() - Duration::from_secs(31 * 86_400)).unwrap();
    let node = Node::with_data(Access::default(), data_dir, Path::new("unused"), "");
    until("all is read", || node.pending().is_empty()).await;
    let kept = ["undelivered/3-0.json", "undelivered/3-0.wav"].map(|name| dir.join(name));
    assert_eq!(node.undelivered(), kept);
}
