//! `meshctl console` in front of real control nodes, used through curl.

mod access;
mod api;
mod schemathesis;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

use crate::cluster::{Cluster, meshctl_program};

const JSON: &str = "Content-Type: application/json";

struct Console {
    child: Child,
    output: BufReader<ChildStdout>,
    url: String,
    /// The `Authorization` header of a session.
    session: String,
}

#[derive(Debug)]
struct Reply {
    status: u16,
    /// By lowercase name.
    headers: BTreeMap<String, String>,
    text: String,
    json: Value,
}

impl Console {
    /// Starts with the connection flags of `meshctl`, and logs in.
    fn start(connection: &[String]) -> Self {
        let mut command = Command::new(meshctl_program());
        command.args(connection).arg("console").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut console = Self { child, output, url: String::new(), session: String::new() };
        let secret = console.read_link();
        let token = console.log_in(&secret).ok()["token"].take();
        console.session = format!("Authorization: Bearer {}", token.as_str().unwrap());
        console
    }

    /// Starts as an administrator, once the nodes take all commands.
    async fn as_admin(cluster: &Cluster) -> Self {
        let console = Self::start(&cluster.connection("anna"));
        let level = || console.get("/v1/cluster/members").json["feature_level"].as_u64();
        crate::cluster::eventually("feature level 10", async || level().filter(|n| *n >= 10)).await;
        console
    }

    fn read_link(&mut self) -> String {
        let mut link = String::new();
        self.output.read_line(&mut link).unwrap();
        let (url, secret) = link.trim().split_once("/#login=").unwrap();
        self.url = url.into();
        secret.into()
    }

    fn press_enter(&mut self) -> String {
        self.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        self.read_link()
    }

    fn log_in(&self, secret: &str) -> Reply {
        self.curl("POST /auth/session", &[JSON], &json!({ "secret": secret }).to_string())
    }

    fn get(&self, path: &str) -> Reply {
        self.send(&format!("GET {path}"), &[], "")
    }

    /// Sends a request in the session.
    fn send(&self, request: &str, headers: &[&str], body: &str) -> Reply {
        self.curl(request, &[&[self.session.as_str(), JSON], headers].concat(), body)
    }

    /// `request` is the method and the path.
    fn curl(&self, request: &str, headers: &[&str], body: &str) -> Reply {
        let (method, path) = request.split_once(' ').unwrap();
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sSig", "--noproxy", "*", "--compressed", "-X", method]);
        curl.arg(format!("{}{path}", self.url));
        curl.args(headers.iter().flat_map(|header| ["-H", header]));
        curl.args((!body.is_empty()).then_some(["--data-binary", "@-"]).into_iter().flatten());
        let mut curl = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        curl.stdin.take().unwrap().write_all(body.as_bytes()).unwrap();
        let output = String::from_utf8(curl.wait_with_output().unwrap().stdout).unwrap();
        let output = output.trim_start_matches("HTTP/1.1 100 Continue\r\n\r\n");
        let (head, text) = output.split_once("\r\n\r\n").unwrap();
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        Reply {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            headers: headers.map(|(name, value)| (name.into(), value.into())).collect(),
            json: serde_json::from_str(text).unwrap_or_default(),
            text: text.into(),
        }
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Reply {
    #[track_caller]
    fn ok(self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.json
    }

    #[track_caller]
    fn refused(self, status: u16, reason: &str) -> Self {
        assert_eq!((self.status, self.json["reason"].as_str()), (status, Some(reason)), "{self:?}");
        assert_eq!(self.headers["content-type"], "application/problem+json");
        assert_eq!(self.json["status"], status);
        assert!(self.json["detail"] != "" && self.json["fix"] != "", "{self:?}");
        self
    }
}
