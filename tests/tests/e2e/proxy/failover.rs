//! Several proxies that forward desk's requests to the host whose desk serves.

use std::io::{BufReader, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::process::Signal;
use socket2::SockRef;

use super::site::{Client, Connection, NAME, Site, exchange, on_site};
use super::{WEB_PEM, open_events, upstream};

const NAMES: [&str; 4] = ["a.example.com", "b.example.com", "c.example.com", NAME];
const HOSTS: &str =
    "https://a.example.com:4430 https://b.example.com:4431 https://c.example.com:4432";
const KEY: &str = "the key that the hosts share";
const A: u16 = 0;
const B: u16 = 1;
const C: u16 = 2;

struct Desk {
    listener: TcpListener,
    is_active: AtomicBool,
    /// Other than probes.
    requests: AtomicUsize,
}

impl Desk {
    fn start(host: u16, is_active: bool) -> Result<Arc<Self>> {
        let listener = TcpListener::bind(("127.0.0.1", 8450 + host))?;
        let desk = Arc::new(Self { listener, is_active: is_active.into(), requests: 0.into() });
        let shared = desk.clone();
        std::thread::spawn(move || {
            for socket in shared.listener.incoming().map_while(Result::ok) {
                let desk = shared.clone();
                std::thread::spawn(move || desk.serve(host, socket));
            }
        });
        Ok(desk)
    }

    fn serve(&self, host: u16, mut socket: TcpStream) -> Result<()> {
        let mut input = Connection(BufReader::new(Box::new(socket.try_clone()?)));
        let request = input.read_until("\r\n\r\n")?;
        let is_active = self.is_active.load(SeqCst);
        if !request.starts_with("GET /healthz ") {
            self.requests.fetch_add(1, SeqCst);
            if is_active {
                return upstream::respond(NAMES[usize::from(host)], request, input, socket);
            }
        }
        let status = if is_active { "200 OK" } else { "503 Service Unavailable" };
        let head = format!("HTTP/1.1 {status}\r\nVoxmesh-Hosts: {HOSTS}\r\nContent-Length: 0");
        Ok(socket.write_all(format!("{head}\r\n\r\n").as_bytes())?)
    }

    fn stop(&self) -> Result<()> {
        Ok(SockRef::from(&self.listener).shutdown(Shutdown::Both)?)
    }
}

/// Returns the certificate that the hosts share.
fn start_proxies(site: &mut Site, keys: [&str; 3]) -> Result<String> {
    site.resolve(&NAMES.map(|name| (name, "127.0.0.1")))?;
    let root = site.write_certificate(WEB_PEM, &NAMES)?;
    for (host, key) in keys.into_iter().enumerate() {
        let file = format!("/etc/voxmesh/{host}.toml");
        site.host.write(&format!("/etc/voxmesh/{host}.key"), key)?;
        let config = format!(
            "listen = '127.0.0.1:443{host}'\nadmin = '127.0.0.1:910{host}'\nnames = ['{NAME}', '{}']
             data_dir = '/run/proxy{host}'\nforwarding_key = '{host}.key'
             upstreams.desk = '127.0.0.1:845{host}'\nlimits.connections_per_address = 32
             tls = {{ cert = 'web.pem', key = 'web.pem' }}",
            NAMES[host]
        );
        site.host.write(&file, &config)?;
        let roots = format!("SSL_CERT_FILE={WEB_PEM}");
        site.start(&format!("proxy{host}"), &["env", &roots, "meshctl", "proxy", &file])?;
    }
    site.until("for host in 0 1 2; do curl -fsS 127.0.0.1:910$host/healthz || exit 1; done")?;
    Ok(root)
}

fn client(host: u16, root: &str) -> Client<'_> {
    Client { port: 4430 + host, ..Client::https(NAME, root) }
}

fn until_forwarding(site: &mut Site, from: u16, to: Option<u16>) -> Result<()> {
    let origin = to.and_then(|to| HOSTS.split(' ').nth(to.into())).unwrap_or("null");
    site.until(&format!(
        "test $(curl -s 127.0.0.1:910{from}/status | jq -r .forwarding_to) = {origin}"
    ))
}

fn assert_ends(mut stream: Connection) {
    let error = stream.0.read_to_end(&mut Vec::new()).err();
    assert_ne!(error.map(|error| error.kind()), Some(ErrorKind::WouldBlock));
}

#[test]
fn a_standby_forwards_to_the_active_host_and_follows_a_switch() -> Result<()> {
    on_site(|site| {
        let desks = [Desk::start(A, false)?, Desk::start(B, true)?, Desk::start(C, false)?];
        let root = start_proxies(site, [KEY; 3])?;
        until_forwarding(site, A, Some(B))?;
        let standby = client(A, &root);
        let forged = "Voxmesh-Forwarded: AAAA 203.0.113.66 http evil.example\r\n\
            Voxmesh-Probe: AAAA 1\r\nX-Forwarded-For: 203.0.113.66\r\nCookie: session=1\r\n";
        for client in [standby, client(B, &root)] {
            let response = client.request("GET /", NAME, forged)?;
            for line in [
                "b.example.com got GET / ",
                "\nhost: voice.example.com\r",
                "\nx-forwarded-for: 127.0.0.7\r",
                "\nx-forwarded-proto: https\r",
                "\ncookie: session=1\r",
            ] {
                assert!(response.contains(line), "{response}");
            }
            assert!(!response.contains("voxmesh-") && !response.contains("203.0."), "{response}");
            let health = client.request("GET /healthz", NAME, forged)?;
            assert!(health.starts_with("HTTP/1.1 200") && !health.contains("voxmesh-"), "{health}");
        }
        site.until(r#"curl -s 127.0.0.1:9100/metrics | grep -Fx 'proxy_forwarded_requests_total{direction="sent"} 2'"#)?;
        assert_eq!(exchange(&mut standby.websocket("/mesh/stream")?, "audio")?, "audio");
        let mut upload = standby.connect()?;
        upload.send(&format!("PUT /echo HTTP/1.1\r\nHost: {NAME}\r\nContent-Length: 4\r\n\r\n"))?;
        for piece in ["1\n", "2\n"] {
            upload.send(piece)?;
            upload.read_until(piece)?;
        }

        // More than one address may have.
        let streams = (10..50).map(|n| open_events(standby.at(&format!("127.0.0.{n}"))));
        let streams = streams.collect::<Result<Vec<_>>>()?;
        desks[1].is_active.store(false, SeqCst);
        desks[2].is_active.store(true, SeqCst);
        streams.into_iter().for_each(assert_ends);
        until_forwarding(site, A, Some(C))?;
        assert!(standby.request("GET /", NAME, "")?.contains("c.example.com got"));

        desks[0].is_active.store(true, SeqCst);
        until_forwarding(site, A, None)?;
        assert!(standby.request("GET /", NAME, "")?.contains("a.example.com got"));
        desks[0].stop()?;
        assert!(standby.request("GET /", NAME, "")?.contains("c.example.com got"));

        site.until("grep c.example.com /run/proxy0/hosts")?;
        site.services[0].restart()?;
        until_forwarding(site, A, Some(C))
    })
}

#[test]
fn streams_to_a_silent_host_end_but_outlast_a_short_outage() -> Result<()> {
    on_site(|site| {
        let _desks = [Desk::start(A, false)?, Desk::start(B, true)?];
        let root = start_proxies(site, [KEY; 3])?;
        until_forwarding(site, A, Some(B))?;
        let standby = client(A, &root);
        let events = open_events(standby)?;
        let mut socket = standby.websocket("/mesh/stream")?;
        site.services[1].signal(Signal::STOP)?;
        std::thread::sleep(Duration::from_secs(3));
        site.services[1].signal(Signal::CONT)?;
        assert_eq!(exchange(&mut socket, "audio")?, "audio");

        site.services[1].signal(Signal::STOP)?;
        let lost = standby.request("GET /silent", NAME, "Accept: text/html\r\n")?;
        assert!(lost.starts_with("HTTP/1.1 502") && lost.contains("refresh: 5\r"), "{lost}");
        assert_ends(events);
        let ended = socket.read().err().context("the WebSocket is open")?;
        assert!(!format!("{ended:?}").contains("WouldBlock"), "{ended}");
        let own = standby.request("GET /", NAME, "Accept: text/html\r\n")?;
        assert!(own.starts_with("HTTP/1.1 503") && own.contains("refresh: 5\r"), "{own}");
        site.services[1].signal(Signal::CONT)?;
        until_forwarding(site, A, Some(B))
    })
}

#[test]
fn a_host_without_the_key_gets_no_request() -> Result<()> {
    on_site(|site| {
        let desks = [Desk::start(A, false)?, Desk::start(B, true)?, Desk::start(C, false)?];
        let root = start_proxies(site, [KEY, "the key of another mesh", KEY])?;
        let is_rejected = |_| {
            std::thread::sleep(Duration::from_millis(100));
            site.services[0].log_tail(20).contains("not the same forwarding_key")
        };
        assert!((0..300).any(is_rejected), "{}", site.services[0].log_tail(20));
        let standby = client(A, &root);
        assert!(standby.request("GET /", NAME, "")?.starts_with("HTTP/1.1 503"));
        desks[2].is_active.store(true, SeqCst);
        until_forwarding(site, A, Some(C))?;
        assert!(standby.request("GET /", NAME, "")?.contains("c.example.com got"));
        assert_eq!(desks[1].requests.load(SeqCst), 0);
        Ok(())
    })
}

#[test]
fn a_host_that_relays_probes_to_the_active_host_gets_no_request() -> Result<()> {
    on_site(|site| {
        let _desks = [Desk::start(A, false)?, Desk::start(B, true)?];
        let relay = TcpListener::bind("127.0.0.1:4439")?;
        let root = start_proxies(site, [KEY; 3])?;
        site.host.run("mkdir -p /run/proxy2; echo http://127.0.0.1:4439 > /run/proxy2/hosts")?;
        site.services[2].restart()?;
        SockRef::from(&relay).set_read_timeout(Some(Duration::from_secs(30)))?;
        for host in ["127.0.0.1:4439", "b.example.com:4431"].repeat(2) {
            let mut socket = Connection(BufReader::new(Box::new(relay.accept()?.0)));
            let probe = socket.read_until("\r\n\r\n")?;
            assert!(probe.starts_with("GET /healthz "), "{probe}");
            let mut active = Client { port: 4431, ..Client::https(NAMES[1], &root) }.connect()?;
            active.send(&probe.replace("127.0.0.1:4439", host))?;
            let response = active.response()?;
            assert!(!response.contains("voxmesh-"), "{response}");
            socket.send(&response)?;
        }
        assert!(client(C, &root).request("GET /", NAME, "")?.starts_with("HTTP/1.1 502"));
        Ok(())
    })
}
