//! A desk with its own database, its clients, and the mesh's side of the webhooks.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use aws_lc_rs::hmac;
use axum::Router;
use axum::http::{HeaderMap, Request};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::config::Config;
use desk_platform::keys::{new_secret, sha256_hex};
use desk_platform::store::{Folder, Store, args, tables};
use desk_platform::{Desk, MINUTE, SECOND, Timestamp, access, http, jobs, mesh, now, rfc3339};
use http_body_util::BodyExt as _;
use mesh_storage::http::signature;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use sqlx::Connection as _;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OnceCell;

pub(super) const SECRET: &str = "the-secret-of-the-app";
pub(super) const PHONE: &str = "+493023125901";
pub(super) const OTHER_PHONE: &str = "+12025550123";
/// 2026-03-02T09:00:00Z.
pub(super) const MONDAY: Timestamp = Timestamp::from_secs(1_772_442_000);
/// The start of every scenario: Wednesday, 2027-01-06T15:20:00Z, in the calling hours of Europe and America.
const START: Timestamp = Timestamp::from_secs(1_799_248_800);

thread_local! {
    /// How many sites this test has started.
    static SITES: Cell<u32> = const { Cell::new(0) };
}

/// Returns a server's URL. It ends with this process, which holds its input.
fn postgres_server() -> String {
    static SERVER: OnceLock<(Child, u16)> = OnceLock::new();
    let (_, port) = SERVER.get_or_init(|| {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chaos/src/peers/postgres.sh");
        let mut command = Command::new("setsid");
        command.args([script, &port.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut server = command.env("FSYNC", "off").spawn().unwrap();
        let ready = BufReader::new(server.stdout.take().unwrap()).lines().next();
        assert!(ready.is_some(), "PostgreSQL did not start");
        (server, port)
    });
    format!("postgres://desk@127.0.0.1:{port}")
}

async fn administer_postgres(sql: String) {
    let url = format!("{}/postgres", postgres_server());
    let mut admin = sqlx::PgConnection::connect(&url).await.unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&mut admin).await.unwrap();
}

async fn copy_postgres(template: &str) -> String {
    let name = format!("d{}", &new_secret().unwrap()[..12]);
    administer_postgres(format!("CREATE DATABASE {name} TEMPLATE {template} STRATEGY FILE_COPY"))
        .await;
    format!("{}/{name}", postgres_server())
}

/// Returns the URL of an empty database.
pub(super) async fn new_postgres() -> String {
    copy_postgres("template1").await
}

/// Returns the URL of a database with desk's schema, which is quicker to copy than to migrate.
pub(super) async fn migrated_postgres() -> String {
    static TEMPLATE: OnceCell<String> = OnceCell::const_new();
    let migrate = async || {
        let url = new_postgres().await;
        let name = url.rsplit_once('/').unwrap().1.to_owned();
        drop(Store::open(&[url]).await.unwrap());
        let sessions = format!("pg_stat_activity WHERE datname = '{name}'");
        administer_postgres(format!("SELECT pg_terminate_backend(pid) FROM {sessions}")).await;
        name
    };
    copy_postgres(TEMPLATE.get_or_init(migrate).await).await
}

/// Returns the name of a file in `dir` with desk's schema, which is quicker to copy than to migrate.
async fn migrated_sqlite(dir: &Path) -> String {
    static TEMPLATE: OnceCell<Vec<u8>> = OnceCell::const_new();
    let migrate = async || {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("template.sqlite");
        drop(Store::open(&[path.display().to_string()]).await.unwrap());
        assert!(!path.with_extension("sqlite-wal").exists(), "the database is still open");
        std::fs::read(path).unwrap()
    };
    let name = "desk.sqlite";
    std::fs::write(dir.join(name), TEMPLATE.get_or_init(migrate).await).unwrap();
    name.to_owned()
}

/// Keeps commits from waiting for the disk. SQLite refuses this setting within a transaction.
async fn stop_syncing(store: &Store) {
    let mut db = store.write().await.unwrap();
    for sql in ["COMMIT", "PRAGMA synchronous = OFF"] {
        db.run(sql, args![]).await.unwrap();
    }
}

/// Serves until the test ends, and returns the URL.
pub(super) async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(mesh_host::http::serve(listener, None, http::LIMITS, router, || ()));
    url
}

pub(super) async fn wait_until(holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(MINUTE, wait).await.unwrap();
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) bytes: Vec<u8>,
}

impl Reply {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    #[track_caller]
    pub(super) fn ok(&self) -> Value {
        assert!(self.status < 300, "{}: {}", self.status, self.text());
        serde_json::from_slice(&self.bytes).unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn id(&self) -> String {
        self.ok()["id"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub(super) fn refused(&self, status: u16, part: &str) {
        let text = self.text();
        assert!(self.status == status && text.contains(part), "{}: {text}", self.status);
    }
}

#[derive(Clone)]
pub(super) struct Client {
    pub(super) url: String,
    headers: Vec<(&'static str, String)>,
}

impl Client {
    /// Sends a head that announces so many bytes, and none of them.
    pub(super) async fn open(&self, line: &str, length: usize) -> TcpStream {
        let mut head = format!(
            "{line} HTTP/1.1\r\nhost: desk\r\nconnection: close\r\ncontent-length: {length}\r\n"
        );
        head.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let mut socket = TcpStream::connect(self.url.trim_start_matches("http://")).await.unwrap();
        socket.write_all((head + "\r\n").as_bytes()).await.unwrap();
        socket
    }

    pub(super) async fn send_head(&self, line: &str, length: usize) -> Reply {
        let mut bytes = Vec::new();
        self.open(line, length).await.read_to_end(&mut bytes).await.unwrap();
        let status = str::from_utf8(&bytes[9..12]).unwrap().parse().unwrap();
        Reply { status, headers: HeaderMap::new(), bytes }
    }

    pub(super) fn with_headers_of(&self, other: &Self) -> Self {
        Self { url: self.url.clone(), headers: other.headers.clone() }
    }

    pub(super) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.push((name, value.to_owned()));
        client
    }

    pub(super) fn with_session(&self, login: &Reply) -> Self {
        login.ok();
        self.with(
            "cookie",
            login.headers["set-cookie"].to_str().unwrap().split(';').next().unwrap(),
        )
    }

    /// `line` is like `POST /v1/contacts`.
    pub(super) async fn send_bytes(&self, line: &str, body: Vec<u8>) -> Reply {
        let (method, path) = line.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        if !self.headers.iter().any(|(name, _)| *name == "content-type") {
            request = request.header("content-type", "application/json");
        }
        let request = request.body(body.into());
        let client = mesh_storage::http::client(5 * MINUTE);
        let (head, body) = client.execute(request.unwrap()).await.unwrap().into_parts();
        let bytes = body.collect().await.unwrap().to_bytes().into();
        Reply { status: head.status.as_u16(), headers: head.headers, bytes }
    }

    pub(super) async fn send(&self, line: &str, body: Value) -> Reply {
        self.send_bytes(line, body.to_string().into()).await
    }

    pub(super) async fn ask(&self, line: &str) -> Reply {
        self.send_bytes(line, Vec::new()).await
    }

    pub(super) async fn get(&self, path: &str) -> Value {
        self.ask(&format!("GET {path}")).await.ok()
    }

    pub(super) async fn items(&self, path: &str) -> Vec<Value> {
        self.get(path).await["items"].as_array().unwrap().clone()
    }
}

pub(super) struct Site {
    pub(super) desk: Arc<Desk>,
    pub(super) anybody: Client,
    /// A token with every scope.
    pub(super) api: Client,
    pub(super) dir: Arc<TempDir>,
    pub(super) is_postgres: bool,
    _folders: FolderCheck,
}

/// Fails every scenario that has written to a folder without a declaration.
struct FolderCheck(Arc<Desk>, Arc<TempDir>);

impl Drop for FolderCheck {
    fn drop(&mut self) {
        let entries = self.1.path().join("files").read_dir().into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.path().is_dir() && !std::thread::panicking()) {
            let name = entry.file_name();
            let is_declared = self.0.app.all::<Folder>().iter().any(|folder| name == folder.name);
            assert!(is_declared, "declare {name:?} by App::folder or App::personal_folder");
        }
    }
}

impl Site {
    pub(super) async fn start(is_postgres: bool) -> Self {
        let number = SITES.replace(SITES.get() + 1);
        if number == 0 {
            desk_platform::simulate_clock(START);
            // With a scenario for each of many cores, the process exceeds the usual 1,024 files.
            let maximum = getrlimit(Resource::Nofile).maximum;
            setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
        }
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let signing_key = mesh_identity::user_token::SigningKey::generate().unwrap().to_pem();
        // Fixed keys give every run the same hashes, and the same false positives in the search index.
        let [master, minors] =
            ["master", "minors"].map(|name| sha256_hex(format!("{name} {number}").as_bytes()));
        for (name, text) in [
            ("master", master),
            ("minors", minors),
            ("signing", signing_key),
            ("app", SECRET.into()),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let database =
            if is_postgres { migrated_postgres().await } else { migrated_sqlite(dir.path()).await };
        Self::open(dir, &database, &|text| text).await.unwrap()
    }

    /// Starts an instance with the keys and files in `dir`. `edit` changes its configuration.
    pub(super) async fn open(
        dir: Arc<TempDir>,
        database: &str,
        edit: &dyn Fn(String) -> String,
    ) -> anyhow::Result<Self> {
        let text = edit(format!(
            "listen = '127.0.0.1:0'\nurl = 'http://127.0.0.1:8445'\ndatabase = ['{database}']\n\
             master_key = 'master'\nminors_key = 'minors'\nreach = ['127.0.0.1']\n\
             [mesh]\ntenant = 'acme'\ntrunk = 'acme-web'\nsigning_key = 'signing'\nsecret_file = 'app'\n\
             pops = ['ws://127.0.0.1:1']\ncentre = ['ws://127.0.0.1:1']\n"
        ));
        let desk = crate::open(Config::parse(&text, dir.path())?).await?;
        let is_postgres = desk.store.postgres_url().is_some();
        if !is_postgres {
            stop_syncing(&desk.store).await;
        }
        let anybody =
            Client { url: serve(crate::server::router(&desk)?).await, headers: Vec::new() };
        let mut db = desk.store.write().await?;
        let scopes = <desk_platform::roles::Scope as clap::ValueEnum>::value_variants()
            .iter()
            .copied()
            .collect();
        let token = access::create_token(&mut db, &desk_platform::new_id(), &scopes, 1).await?;
        db.commit().await?;
        let api = anybody.with("authorization", &format!("Bearer {token}"));
        let _folders = FolderCheck(desk.clone(), dir.clone());
        Ok(Self { desk, anybody, api, dir, is_postgres, _folders })
    }

    /// Starts a second instance on the same database.
    pub(super) async fn sibling(&self, edit: &dyn Fn(String) -> String) -> Self {
        Self::open(self.dir.clone(), &self.desk.config.database[0], edit).await.unwrap()
    }

    /// Returns a client with an API token.
    pub(super) async fn program(&self, name: &str, scopes: Value) -> Client {
        let token = json!({ "name": name, "scopes": scopes, "days": 1 });
        let secret = self.api.send("POST /v1/tokens", token).await.ok()["secret"].take();
        self.anybody.with("authorization", &format!("Bearer {}", secret.as_str().unwrap()))
    }

    /// Creates a user, who logs in by a link.
    pub(super) async fn user(&self, name: &str, rights: Value) -> (String, Client) {
        let user =
            json!({ "email": format!("{name}@example.com"), "name": name, "rights": rights });
        let id = self.api.send("POST /v1/users", user).await.id();
        let link = self.api.ask(&format!("POST /v1/users/{id}/link")).await.ok();
        let secret = link["secret"].as_str().unwrap().split_once('=').unwrap().1;
        let login = self.anybody.send("POST /auth/link", json!({ "secret": secret })).await;
        // An open page would keep the session in use while a scenario advances the clock.
        self.sql(&format!("UPDATE credential SET idle_ms = NULL WHERE account_id = '{id}'")).await;
        (id, self.anybody.with_session(&login))
    }

    pub(super) async fn contact(&self, profile: Value) -> String {
        self.api.send("POST /v1/contacts", json!({ "profile": profile })).await.id()
    }

    pub(super) async fn note(&self, contact: &str, text: &str) {
        self.api
            .send(&format!("POST /v1/contacts/{contact}/notes"), json!({ "text": text }))
            .await
            .ok();
    }

    pub(super) async fn timeline(&self, contact: &str) -> Vec<Value> {
        self.api.items(&format!("/v1/contacts/{contact}/timeline")).await
    }

    pub(super) async fn search(&self, query: &str) -> Vec<Value> {
        let found = self.api.send("POST /v1/contact-searches", json!({ "query": query })).await;
        found.ok()["items"].as_array().unwrap().clone()
    }

    pub(super) async fn put(&self, document: &str, text: &str, secret: Option<&str>) -> Reply {
        let body = json!({ "text": text, "secret": secret });
        self.api.send(&format!("PUT /v1/documents/{document}"), body).await
    }

    pub(super) async fn post_event(&self, event: &Value, secret: &str, at: Timestamp) -> Reply {
        let body = event.to_string();
        let timestamp = at.as_secs().unsigned_abs();
        let key = [desk_records::calls::intake::event_key(secret)];
        let signed = signature::sign(&key, "id", timestamp, body.as_bytes());
        let client = self.anybody.with("webhook-id", "id").with("webhook-signature", &signed);
        let client = client.with("webhook-timestamp", &timestamp.to_string());
        client.send_bytes("POST /mesh/events", body.into()).await
    }

    pub(super) async fn receive(&self, events: &[Value]) {
        for event in events {
            self.post_event(event, SECRET, now()).await.ok();
        }
    }

    /// Sends a menu's request.
    pub(super) async fn hook(&self, path: &str, fields: &[(&str, &str)]) -> Reply {
        let (client, form) = self.sign(path, fields);
        let body = serde_urlencoded::to_string(form).unwrap().into();
        client.send_bytes(&format!("POST {path}"), body).await
    }

    /// Returns a client with the signature of a menu's request, and all its fields.
    pub(super) fn sign(&self, path: &str, fields: &[(&str, &str)]) -> (Client, mesh::hooks::Form) {
        let fields = fields.iter().chain(&[("AccountSid", "ACacme")]);
        let form: BTreeMap<_, _> =
            fields.map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let text = mesh::hooks::signed_text(&format!("{}{path}", self.anybody.url), &form);
        (self.anybody.with("x-twilio-signature", &twilio_signature(&text)), form)
    }

    /// Runs the jobs that are due at this time.
    pub(super) async fn run_jobs(&self, at: Timestamp) {
        for _ in 0..50 {
            if !jobs::run_next(&self.desk, at, jobs::ALL_QUEUES).await.unwrap() {
                break;
            }
        }
    }

    /// Returns the tickets that the router should have.
    pub(super) async fn tickets<T: mesh::submission::Tickets>(&self) -> Vec<String> {
        T::list(&self.desk).await.unwrap().into_iter().map(|listed| listed.ticket).collect()
    }

    pub(super) async fn sql(&self, sql: &str) {
        self.desk.store.run(sql, args![]).await.unwrap();
    }

    pub(super) async fn rows(&self, table: &str) -> Vec<BTreeMap<String, Value>> {
        let sql = format!("SELECT * FROM {table} ORDER BY id");
        self.desk.store.all(&sql, args![]).await.unwrap()
    }

    /// Returns every row, and every file but the keys.
    pub(super) async fn everything(&self) -> String {
        let mut text = String::new();
        for table in tables() {
            text += &serde_json::to_string(&self.rows(table).await).unwrap();
        }
        let mut paths: Vec<PathBuf> = vec![self.dir.path().into()];
        while let Some(path) = paths.pop() {
            paths.extend(path.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()));
            text += &String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default());
        }
        text
    }
}

pub(super) fn twilio_signature(text: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
    STANDARD.encode(hmac::sign(&key, text.as_bytes()))
}

pub(super) fn call_id(number: u32) -> String {
    format!("{number:032x}")
}

pub(super) fn event(kind: &str, id: &str, data: Value) -> Value {
    json!({ "specversion": "1.0", "type": kind, "id": id, "data": data })
}

/// Returns the events of a call that waited for 10 s, and talked with `anna` for 60 s. `ticket` has the fields
/// of `ticket.ended` that differ.
pub(super) fn call(number: u32, from: &str, at: Timestamp, ticket: &Value) -> Vec<Value> {
    let id = call_id(number);
    let ticket_id = format!("CA{id}-1");
    let with = |more: Value| {
        let mut data = json!({ "call_id": id, "app": "line", "from": from, "to": "+493023125098" });
        data.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        data
    };
    let time = |seconds: u32| rfc3339(at + seconds * SECOND);
    let queued = with(
        json!({ "tenant": "acme", "ticket": ticket_id, "queue": "support", "entered_at": time(2) }),
    );
    let mut ended = queued.clone();
    let usual = json!({ "result": "answered", "ended_by": "caller", "agent": "anna", "wait_ms": 10_000, "talk_ms": 60_000 });
    for more in [&usual, ticket] {
        ended.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    }
    let wrapped =
        json!({ "ticket": ticket_id, "agent": ended["agent"], "code": "Sale", "wrap_ms": 20_000 });
    let mut events = vec![
        event(
            "program.started",
            &id,
            with(json!({ "direction": "inbound", "date_created": time(0) })),
        ),
        event("ticket.queued", &id, queued),
        event("ticket.ended", &id, ended.clone()),
        event(
            "call.ended",
            &id,
            with(
                json!({ "started": time(0), "answered": time(1), "ended": time(72), "cause": "normal" }),
            ),
        ),
    ];
    events.extend((ended["result"] == "answered").then(|| event("ticket.wrapped", &id, wrapped)));
    events
}

pub(super) fn preset(name: &str) -> &'static str {
    static APP: LazyLock<desk_platform::App> = LazyLock::new(crate::app);
    APP.all::<desk_platform::documents::Preset>()
        .iter()
        .find(|preset| preset.name == name)
        .unwrap()
        .text
}
