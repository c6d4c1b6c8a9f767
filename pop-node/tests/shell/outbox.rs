//! The real binary delivers call records to an HTTPS server, to nats-server, and to moto's S3.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_nats::jetstream;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::{Request, Response};
use pop_shell::config::Config;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;

use crate::common::Authority;

const SECRET: [u8; 32] = [7; 32];

#[track_caller]
fn eventually(what: &str, is_so: &dyn Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_so() {
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Gets SIGKILL when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// The files of a POP with one outbox, `out`.
struct Site {
    mesh: Authority,
    ip: &'static str,
    /// Further environment variables.
    environment: Vec<(&'static str, String)>,
}

impl Site {
    fn new(ip: &'static str, outbox: &str) -> Self {
        let mesh = Authority::new("demo");
        mesh.issue("fra1", "fra1", (-1, 30));
        let toml = format!("{}[[outbox]]\nname = 'out'\n{outbox}", mesh.toml("fra1", "fra1", ip));
        std::fs::write(mesh.path("pop.toml"), toml).unwrap();
        std::fs::create_dir(mesh.path("data-fra1")).unwrap();
        std::fs::write(mesh.path("data-fra1/view"), crate::process::view(ip).encode()).unwrap();
        Self { mesh, ip, environment: Vec::new() }
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.mesh.path(name), text).unwrap();
    }

    fn pop_node(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pop-node"));
        command
            .current_dir(self.mesh.path(""))
            .env_clear()
            .env("VOXMESH_LOG", "error,pop_shell::outbox=info");
        // A slow machine would shed some of a burst of calls, and a shed call leaves no record.
        command.env("VOXMESH_SHED", "off");
        command.env("SSL_CERT_FILE", "trusted.pem").env("AWS_ALLOW_HTTP", "true");
        command.env("AWS_ENDPOINT_URL", format!("http://{}:9000", self.ip));
        command.env("AWS_ACCESS_KEY_ID", "anna").env("AWS_SECRET_ACCESS_KEY", "secret");
        command.envs(self.environment.clone());
        command
    }

    fn serve(&self, command: &mut Command, port: u16) -> Process {
        let process =
            Process(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")));
        eventually("it listens", &|| TcpStream::connect((self.ip, port)).is_ok());
        process
    }

    fn start(&self) -> Process {
        // The worker of a killed POP ends after its supervisor, and holds the ports until then.
        eventually("the last POP is gone", &|| {
            TcpStream::connect((self.ip, 9090)).is_err() && UdpSocket::bind((self.ip, 5060)).is_ok()
        });
        self.serve(self.pop_node().args(["--config", "pop.toml"]), 9090)
    }

    /// What `pop-node check` says about the outbox contains `words`; nothing if they are empty.
    #[track_caller]
    fn check_says(&self, words: &str) {
        let output = self.pop_node().args(["check", "--config", "pop.toml"]).output().unwrap();
        let error_text = String::from_utf8(output.stderr).unwrap();
        assert!(
            error_text.contains(words) && error_text.contains("[[outbox]]") != words.is_empty(),
            "{error_text}"
        );
    }

    fn http(&self, port: u16, request: &str) -> String {
        let mut stream = TcpStream::connect((self.ip, port)).unwrap();
        let mut answer = String::new();
        // moto wants to see a signature, and does not check it.
        let account = "AWS4-HMAC-SHA256 Credential=anna/20260101/us-east-1/s3/aws4_request";
        write!(
            stream,
            "{request} HTTP/1.0\r\nHost: {}:{port}\r\nAuthorization: {account}\r\n\r\n",
            self.ip
        )
        .unwrap();
        stream.read_to_string(&mut answer).unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    #[track_caller]
    fn await_metric(&self, name: &str, value: u64) {
        let line = format!("pop_outbox_{name}{{outbox=\"out\"}} {value}\n");
        eventually(&line, &|| self.http(9090, "GET /metrics").contains(&line));
    }

    fn records(&self) -> BTreeSet<String> {
        let text =
            std::fs::read_to_string(self.mesh.path("data-fra1/cdr.jsonl")).unwrap_or_default();
        text.lines().filter_map(|line| Some(line.parse::<Value>().ok()?.to_string())).collect()
    }

    /// Calls that have no route, each of which leaves a record.
    fn call(&self, calls: usize) {
        let socket = UdpSocket::bind((self.ip, 0)).unwrap();
        let from = socket.local_addr().unwrap();
        let before = self.records().len();
        for n in before..before + calls {
            let invite = format!(
                "INVITE sip:+4930231250{n:02}@pop SIP/2.0\r\nVia: SIP/2.0/UDP {from};branch=z9hG4bK{n}\r\n\
                 From: <sip:a@pbx>;tag=1\r\nTo: <sip:b@pop>\r\nCall-ID: {n}\r\nCSeq: 1 INVITE\r\n\r\n"
            );
            socket.send_to(invite.as_bytes(), (self.ip, 5060)).unwrap();
        }
        eventually("records are written", &|| self.records().len() == before + calls);
    }

    /// The POP is killed while records wait that its destination did not take.
    fn crash_with_backlog(&self, calls: usize) {
        let _pop = self.start();
        self.call(calls);
        self.await_metric("up", 0);
    }
}

fn record_in(event: &[u8]) -> String {
    let event: Value = serde_json::from_slice(event).unwrap();
    assert!(event["type"] == "call.ended" && event["id"] == event["data"]["call_id"], "{event}");
    event["data"].to_string()
}

#[derive(Default)]
struct Receiver {
    taken: BTreeSet<String>,
    /// It takes no record but those to this number.
    only: Option<&'static str>,
    /// It refuses the second POST, and asks for a pause of so many seconds.
    retry_after: Option<u64>,
    /// The time and content type of each POST.
    posts: Vec<(Instant, String)>,
}

async fn receive(
    request: Request<Incoming>,
    receiver: Arc<Mutex<Receiver>>,
) -> hyper::Result<Response<String>> {
    let answer = |status: u16| Ok(Response::builder().status(status).body(String::new()).unwrap());
    let (head, body) = request.into_parts();
    if head.method != "POST" || head.uri != "/calls?a=1" {
        return answer(405);
    }
    let body = body.collect().await?.to_bytes();
    let header = |name: &str| head.headers[format!("webhook-{name}")].to_str().unwrap();
    let signed = [format!("{}.{}.", header("id"), header("timestamp")).as_bytes(), &body].concat();
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &SECRET), &signed);
    assert_eq!(header("signature"), format!("v1,{}", STANDARD.encode(signature)));
    let record = record_in(&body);
    let mut receiver = receiver.lock().unwrap();
    receiver.posts.push((Instant::now(), head.headers["content-type"].to_str().unwrap().into()));
    if let Some(seconds) = receiver.retry_after.filter(|_| receiver.posts.len() == 2) {
        let busy = Response::builder().status(429).header("retry-after", seconds);
        return Ok(busy.body(String::new()).unwrap());
    }
    if receiver.only.is_some_and(|number| !record.contains(number)) {
        return answer(500);
    }
    receiver.taken.insert(record);
    answer(204)
}

/// Serves HTTPS, and returns its certificate.
fn serve_webhook(runtime: &Runtime, ip: &str, receiver: Arc<Mutex<Receiver>>) -> String {
    let own = rcgen::generate_simple_self_signed([ip, "0.0.0.0"].map(String::from)).unwrap();
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let tls = rustls::ServerConfig::builder().with_no_client_auth();
    let tls = Arc::new(tls.with_single_cert(vec![own.cert.der().clone()], key).unwrap());
    let listener = runtime.block_on(tokio::net::TcpListener::bind((ip, 8443))).unwrap();
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let accepted = tokio_rustls::TlsAcceptor::from(tls.clone()).accept(stream);
            let receiver = receiver.clone();
            tokio::spawn(async move {
                let io = hyper_util::rt::TokioIo::new(accepted.await.ok()?);
                let service =
                    hyper::service::service_fn(move |request| receive(request, receiver.clone()));
                hyper::server::conn::http1::Builder::new().serve_connection(io, service).await.ok()
            });
        }
    });
    own.cert.pem()
}

#[test]
fn a_webhook_gets_all_records_after_a_kill_and_refused_ones_hold_up_no_other() {
    let site = Site::new(
        "127.0.61.1",
        "url = 'https://127.0.61.1:8443/calls?a=1'\nsecret_file = 'secret'",
    );
    site.write("secret", "hunter2");
    site.check_says("openssl rand");
    site.write("secret", &format!("whsec_{}\n", STANDARD.encode(SECRET)));
    site.crash_with_backlog(70);

    let receiver = Arc::new(Mutex::new(Receiver { only: Some("+493023125069"), ..<_>::default() }));
    let runtime = Runtime::new().unwrap();
    let certificate = serve_webhook(&runtime, site.ip, receiver.clone());
    site.write("trusted.pem", "");
    site.check_says("UnknownIssuer");
    site.write("trusted.pem", &certificate);
    site.check_says("");
    let _pop = site.start();
    site.await_metric("delivered_total", 1);
    receiver.lock().unwrap().only = None;
    site.await_metric("pending_bytes", 0);
    site.await_metric("up", 1);
    let receiver = receiver.lock().unwrap();
    assert_eq!(receiver.taken, site.records());
    assert_eq!(receiver.posts[0].1, "application/json");
}

#[test]
fn a_webhook_gets_the_content_type_and_the_pause_that_it_asks_for() {
    let table = "url = 'https://127.0.61.6:8443/calls?a=1'\nsecret_file = 'secret'\n\
        content_type = 'application/cloudevents+json'";
    let site = Site::new("127.0.61.6", table);
    site.write("secret", &STANDARD.encode(SECRET));
    site.crash_with_backlog(2);
    let receiver = Arc::new(Mutex::new(Receiver { retry_after: Some(2), ..<_>::default() }));
    let runtime = Runtime::new().unwrap();
    site.write("trusted.pem", &serve_webhook(&runtime, site.ip, receiver.clone()));
    let _pop = site.start();
    site.await_metric("delivered_total", 2);
    let posts = &receiver.lock().unwrap().posts;
    assert!(posts[2].0 - posts[1].0 >= Duration::from_secs(2));
    assert_eq!(posts[0].1, "application/cloudevents+json");
}

/// Serves as a proxy that leads every tunnel to `to`. Returns its port and the heads of its requests.
fn serve_proxy(runtime: &Runtime, to: (&'static str, u16)) -> (u16, Arc<Mutex<String>>) {
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let port = listener.local_addr().unwrap().port();
    let heads = Arc::new(Mutex::new(String::new()));
    let seen = heads.clone();
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let seen = seen.clone();
            tokio::spawn(async move {
                let mut stream = tokio::io::BufReader::new(stream);
                let mut head = String::new();
                while stream.read_line(&mut head).await? > 2 {}
                seen.lock().unwrap().push_str(&head);
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                let mut server = tokio::net::TcpStream::connect(to).await?;
                tokio::io::copy_bidirectional(&mut stream, &mut server).await
            });
        }
    });
    (port, heads)
}

/// The destination is the proxy's port at 0.0.0.0: that address is proxied, unlike 127.0.0.1, and a direct
/// connection to it stays on this host.
#[test]
fn webhooks_and_buckets_are_reached_through_a_proxy() {
    let runtime = Runtime::new().unwrap();
    let (port, heads) = serve_proxy(&runtime, ("127.0.61.7", 8443));
    let proxy = format!("http://anna:p%40ss@127.0.0.1:{port}/");
    let table = format!("url = 'https://0.0.0.0:{port}/calls?a=1'\nsecret_file = 'secret'");
    let mut site = Site::new("127.0.61.7", &table);
    let certificate = serve_webhook(&runtime, site.ip, Arc::default());
    site.write("trusted.pem", &certificate);
    site.write("secret", &STANDARD.encode(SECRET));
    site.environment = vec![("HTTPS_PROXY", proxy.clone())];
    let pop = site.start();
    site.call(1);
    site.await_metric("delivered_total", 1);
    drop(pop);
    let head = heads.lock().unwrap().clone();
    assert!(head.starts_with(&format!("CONNECT 0.0.0.0:{port} ")), "{head}");
    assert!(head.contains(&format!("Basic {}", STANDARD.encode("anna:p@ss"))), "{head}");

    let mut site = Site::new("127.0.61.7", "url = 's3://bills'");
    site.write("trusted.pem", &certificate);
    site.environment =
        vec![("AWS_PROXY_URL", proxy), ("AWS_ENDPOINT_URL", format!("https://0.0.0.0:{port}"))];
    site.check_says("405 Method Not Allowed");
}

#[test]
fn a_pop_without_apps_deletes_the_view_of_its_former_child() {
    let site = Site::new("127.0.61.8", "url = 'nats://127.0.61.8'");
    std::fs::create_dir(site.mesh.path("data-fra1/apps")).unwrap();
    let files = ["data-fra1/apps/view", "data-fra1/apps/view.journal"];
    files.iter().for_each(|file| site.write(file, "secrets"));
    let _pop = site.start();
    eventually("they are gone", &|| files.iter().all(|file| !site.mesh.path(file).exists()));
}

#[test]
fn a_stream_of_nats_holds_each_record_once_whoever_is_killed() {
    let site = Site::new("127.0.61.2", "url = 'nats://127.0.61.2'\nsecret_file = 'secret'");
    site.write("secret", "pop:word\n");
    // Debian has it outside the path of ordinary users.
    let debian = Some("/usr/sbin/nats-server").filter(|path| Path::new(path).exists());
    let mut command = Command::new(debian.unwrap_or("nats-server"));
    command.args(["-a", site.ip, "--user", "pop", "--pass", "word", "-js", "-sd"]);
    let server = site.serve(command.arg(site.mesh.path("nats")).stderr(Stdio::null()), 4222);
    site.check_says("create a JetStream stream for the subject voxmesh.call.ended");
    site.crash_with_backlog(3);

    let runtime = Runtime::new().unwrap();
    let open_stream = async || {
        let options =
            async_nats::ConnectOptions::with_user_and_password("pop".into(), "word".into());
        let context = jetstream::new(options.connect(site.ip).await.unwrap());
        let name = "calls".into();
        let subjects = vec!["voxmesh.>".into()];
        let config = jetstream::stream::Config { name, subjects, ..<_>::default() };
        context.get_or_create_stream(config).await.unwrap()
    };
    runtime.block_on(async { drop(open_stream().await) });
    site.check_says("");
    let pop = site.start();
    site.await_metric("delivered_total", 3);
    drop(server);
    site.call(2);
    let _server = site.serve(&mut command, 4222);
    site.await_metric("delivered_total", 5);
    // A loss of power may take the cursor, and the last two are sent again.
    drop(pop);
    site.write("data-fra1/outbox/out/cursor", "");
    let _pop = site.start();
    site.await_metric("delivered_total", 2);
    runtime.block_on(async {
        let stream = open_stream().await;
        let mut held = BTreeSet::new();
        for sequence in 1..=stream.cached_info().state.messages {
            assert!(
                held.insert(record_in(&stream.get_raw_message(sequence).await.unwrap().payload))
            );
        }
        assert_eq!(held, site.records());
    });
}

#[test]
fn a_bucket_gets_all_records_after_a_kill_and_the_last_ones_at_a_stop() {
    let site = Site::new("127.0.61.3", "url = 's3://bills/calls'");
    let python =
        std::env::var_os("VOXMESH_S3").expect("VOXMESH_S3 names the Python of moto: use tests/run");
    site.crash_with_backlog(3);
    let mut command = Command::new(python);
    command.args(["-m", "moto.server", "-H", site.ip, "-p", "9000"]);
    let _server = site.serve(command.stdout(Stdio::null()).stderr(Stdio::null()), 9000);
    site.http(9000, "PUT /bills");
    let mut pop = site.start();
    site.await_metric("delivered_total", 3);
    site.check_says("");
    site.call(2);
    assert!(Command::new("kill").arg(pop.0.id().to_string()).status().unwrap().success());
    assert!(pop.0.wait().unwrap().success());
    eventually("the bucket has all", &|| {
        let list = site.http(9000, "GET /bills?prefix=calls/fra1/");
        let keys = list.split("<Key>").skip(1).map(|rest| rest.split_once('<').unwrap().0);
        let lines: String = keys.map(|key| site.http(9000, &format!("GET /bills/{key}"))).collect();
        lines.lines().map(|line| record_in(line.as_bytes())).collect::<BTreeSet<_>>()
            == site.records()
    });
}

#[test]
fn a_full_outbox_counts_what_it_drops_and_a_forgotten_one_is_named() {
    let site = Site::new("127.0.61.4", "url = 'nats://127.0.61.4'\nmax_megabytes = 1");
    std::fs::create_dir_all(site.mesh.path("data-fra1/outbox/out")).unwrap();
    let event = format!(
        "{{\"id\":\"1\",\"type\":\"t\",\"time\":\"\",\"data\":\"{}\"}}\n",
        "x".repeat(1 << 20)
    );
    site.write("data-fra1/outbox/out/000000000001.jsonl", &event);
    let _pop = site.start();
    site.call(2);
    let metrics = site.http(9090, "GET /metrics");
    assert!(
        metrics.contains("pop_outbox_dropped_total{outbox=\"out\",reason=\"full\"} 2\n"),
        "{metrics}"
    );
    site.await_metric("pending_bytes", event.len() as u64);
    site.write("pop.toml", &site.mesh.toml("fra1", "fra1", site.ip));
    site.check_says("outbox/out holds events that were not delivered");
}

#[test]
fn mistakes_in_an_outbox_are_named() {
    let toml = Authority::new("demo").toml("fra1", "fra1", "127.0.61.5");
    for (table, words) in [
        ("url = 'ftp://a'", "[[outbox]] url of \"a\" is not a valid destination; write"),
        ("url = 'nats://a:99999'", "is not a valid destination"),
        ("url = 'https://a'", "secret_file of \"a\" is missing"),
        ("url = 'nats://u:hunter2@a'", "holds credentials"),
        ("url = 'nats://a'\nsubject = 'a.>'", "without wildcards"),
        ("url = 's3://a'\nevents = ['cdr']", "call.ended"),
        ("url = 's3://a'\ncontent_type = 'application/json'", "is for webhooks only"),
        ("url = 'https://a'\nsecret_file = 's'\ncontent_type = 'json'", "cloudevents+json"),
        ("url = 's3://a'\nmax_megabytes = 0", "is 0"),
        ("url = 's3://a'\n[[outbox]]\nname = 'a'\nurl = 's3://b'", "used twice"),
        (
            "url = 's3://a'\n[[outbox]]\nname = '../a'\nurl = 's3://b'",
            "not usable as a directory name",
        ),
    ] {
        let toml = format!("{toml}[[outbox]]\nname = 'a'\n{table}");
        let error_text = Config::parse(&toml, Path::new("pop.toml")).unwrap_err().to_string();
        assert!(error_text.contains(words) && !error_text.contains("hunter2"), "{error_text}");
    }
}
