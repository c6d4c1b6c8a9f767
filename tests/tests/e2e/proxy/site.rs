//! A host with the proxy under its unit, and clients that choose their own address.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::process::Process;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use socket2::{Domain, Socket, Type};
use tests::host::Host;
use tests::unit::Unit;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{self, WebSocket};

use crate::units::retry_script;

pub(super) const NAME: &str = "voice.example.com";
pub(super) const CONSOLE: &str = "console.voice.example.com";
pub(super) const CONFIG: &str = "/etc/voxmesh/proxy.toml";
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Site {
    pub(super) services: Vec<Process>,
    pub(super) proxy: Option<Process>,
    pub(crate) host: Host,
}

/// Runs a scenario on a thread whose sockets are those of a new host.
pub(super) fn on_site(scenario: fn(&mut Site) -> Result<()>) -> Result<()> {
    let run = move || {
        let host = Host::alone()?;
        host.run("make install")?;
        let pid = host.entrance().swap_remove(1);
        let network = std::fs::File::open(format!("/proc/{pid}/ns/net"))?;
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        let mut site = Site::on(host);
        site.resolve(&[(NAME, "127.0.0.1")])?;
        scenario(&mut site)
    };
    std::thread::spawn(run).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The shipped example, with another table for its certificates.
pub(super) fn example_with(certificates: &str) -> String {
    let example = include_str!("../../../../deploy/proxy.toml");
    format!("{}\n{certificates}", example.split("\n[acme]").next().unwrap_or_default())
}

/// The same for plain HTTP on port 8000.
pub(super) fn plain_example() -> String {
    example_with("").replace("[::]:443", "127.0.0.1:8000").replace("\nhttp_listen", "\n#")
}

impl Site {
    pub(crate) const fn on(host: Host) -> Self {
        Self { services: Vec::new(), proxy: None, host }
    }

    /// These become the only names that resolve.
    pub(super) fn resolve(&self, names: &[(&str, &str)]) -> Result<()> {
        let lines: String = names.iter().map(|(name, ip)| format!("{ip} {name}\n")).collect();
        self.host.write("/run/hosts", &format!("127.0.0.1 localhost\n{lines}"))?;
        self.host.run(
            "cp /run/hosts /etc/hosts.new; mv /etc/hosts.new /etc/hosts
             echo 'hosts: files' > /etc/nsswitch.conf; rm -f /etc/resolv.conf",
        )?;
        Ok(())
    }

    /// Writes a self-signed certificate and its key into one file, and returns its content.
    pub(super) fn write_certificate(&self, path: &str, names: &[&str]) -> Result<String> {
        let names = Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let issued = rcgen::generate_simple_self_signed(names)?;
        let pem = issued.cert.pem() + &issued.signing_key.serialize_pem();
        self.host.write("/run/new.pem", &pem)?;
        self.host.run(&format!("install -D -m 644 /run/new.pem {path}"))?;
        Ok(pem)
    }

    pub(super) fn start_proxy(&mut self, config: &str) -> Result<()> {
        self.proxy = None;
        self.host.write(CONFIG, config)?;
        let mut proxy = [Unit::shipped("voxmesh-proxy")?.start(&self.host)?];
        retry_script(&self.host, "curl -fsS 127.0.0.1:9092/healthz", &mut proxy)?;
        self.proxy = proxy.into_iter().next();
        Ok(())
    }

    pub(super) fn start(&mut self, name: &str, command: &[&str]) -> Result<()> {
        self.services.push(Process::start(self.host.recipe(name, command))?);
        Ok(())
    }

    /// Starts a control node, and a POP that is set up as the guide says for a host with a proxy.
    pub(super) fn start_mesh(&mut self, web_url: &str, behind_proxy: bool) -> Result<()> {
        self.host.run(&format!(
            r#"meshctl init --mesh acme --host fra1,eu,127.0.0.1
               meshctl setup acme/fra1.host --no-start
               sed -i '/^\[pop\]/a web_url = "{web_url}"' /etc/voxmesh/pop-node.toml
               printf '\n[phones]\nlisten = ["ws:127.0.0.1:8080"]\nbehind_proxy = {behind_proxy}\nmax_connections = 8\n' \
                 >> /etc/voxmesh/pop-node.toml"#
        ))?;
        for unit in ["control-signer", "control-plane", "pop-node"] {
            self.services.push(Unit::shipped(unit)?.on_shared_machine().start(&self.host)?);
        }
        self.until("meshctl pops | grep serving")
    }

    pub(super) fn until(&mut self, script: &str) -> Result<()> {
        let outcome = retry_script(&self.host, script, &mut self.services);
        outcome.with_context(|| self.proxy.iter().map(|it| it.log_tail(10)).collect::<String>())
    }

    /// Waits until a jq condition holds for a name's entry in `/status`.
    pub(super) fn until_status(&mut self, name: &str, condition: &str) -> Result<()> {
        self.until(&format!(
            "curl -s 127.0.0.1:9092/status > /run/status; cat /run/status
             jq -e '.certificates[] | select(.name == \"{name}\") | {condition}' /run/status"
        ))
    }

    pub(super) fn until_metric(&mut self, line: &str) -> Result<()> {
        self.until(&format!("curl -s 127.0.0.1:9092/metrics > /run/metrics; cat /run/metrics; grep -Fx '{line}' /run/metrics"))
    }

    /// Returns the doctor's findings about HTTPS, one line each.
    pub(super) fn findings(&self) -> Result<String> {
        self.host.run(
            r#"meshctl doctor -o json | jq -r '.findings[] | select(.code | test("^(proxy|web)_"))
               | "\(.code) \(.node): \(.sentence) \(.evidence)"'"#,
        )
    }
}

pub(super) trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pub(super) source: &'a str,
    pub(super) port: u16,
    /// The server's name, and the PEM of its root.
    pub(super) tls: Option<(&'a str, &'a str)>,
}

pub(super) struct Connection(pub(super) BufReader<Box<dyn Stream>>);

impl<'a> Client<'a> {
    pub(super) const fn https(name: &'a str, root: &'a str) -> Self {
        Self { source: "127.0.0.7", port: 443, tls: Some((name, root)) }
    }

    pub(super) const fn http(port: u16) -> Self {
        Self { source: "127.0.0.7", port, tls: None }
    }

    pub(super) const fn at(self, source: &'a str) -> Self {
        Self { source, ..self }
    }

    fn stream(self) -> Result<Box<dyn Stream>> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(self.source.parse()?, 0).into())?;
        socket.connect(&SocketAddr::from(([127, 0, 0, 1], self.port)).into())?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_tcp_nodelay(true)?;
        let socket = TcpStream::from(socket);
        let Some((name, root)) = self.tls else { return Ok(Box::new(socket)) };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(root.as_bytes())?)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider);
        let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        let config = Arc::new(config.with_no_client_auth());
        let tls = ClientConnection::new(config, name.to_owned().try_into()?)?;
        Ok(Box::new(StreamOwned::new(tls, socket)))
    }

    pub(super) fn connect(self) -> Result<Connection> {
        Ok(Connection(BufReader::new(self.stream()?)))
    }

    /// Sends `line` with these header lines, and returns the whole response.
    pub(super) fn request(self, line: &str, host: &str, headers: &str) -> Result<String> {
        let mut connection = self.connect()?;
        connection.send(&format!("{line} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n"))?;
        connection.response()
    }

    /// Opens a WebSocket that claims to come from 203.0.113.66.
    pub(super) fn websocket(self, path: &str) -> Result<WebSocket<Box<dyn Stream>>> {
        let mut request = format!("ws://{NAME}{path}").into_client_request()?;
        request.headers_mut().insert("sec-websocket-protocol", "sip".parse()?);
        request.headers_mut().insert("x-forwarded-for", "203.0.113.66".parse()?);
        let opened = tungstenite::client(request, self.stream()?);
        Ok(opened.map_err(|error| anyhow::anyhow!("{error}"))?.0)
    }
}

impl Connection {
    pub(super) fn send(&mut self, text: &str) -> Result<()> {
        self.0.get_mut().write_all(text.as_bytes())?;
        Ok(self.0.get_mut().flush()?)
    }

    pub(super) fn read_until(&mut self, end: &str) -> Result<String> {
        let mut text = String::new();
        while !text.ends_with(end) {
            anyhow::ensure!(self.0.read_line(&mut text)? > 0, "closed after {text:?}");
        }
        Ok(text)
    }

    pub(super) fn response(&mut self) -> Result<String> {
        let head = self.read_until("\r\n\r\n")?;
        let mut body = vec![0; content_length(&head)];
        self.0.read_exact(&mut body)?;
        Ok(head + &String::from_utf8(body)?)
    }
}

pub(super) fn content_length(head: &str) -> usize {
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.and_then(|length| length.parse().ok()).unwrap_or(0)
}

/// Sends a message, and returns the next one that arrives.
pub(super) fn exchange(socket: &mut WebSocket<Box<dyn Stream>>, text: &str) -> Result<String> {
    socket.send(text.into())?;
    Ok(socket.read()?.into_text()?.to_string())
}
