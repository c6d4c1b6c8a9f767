//! `meshctl proxy` under its unit: routes, headers, streams, limits and `--check`.

mod bodies;
mod calls;
mod certificates;
mod failover;
mod phones;
mod site;
mod upstream;

use std::io::Read as _;
use std::net::TcpListener;

use anyhow::Result;

pub(crate) use self::certificates::start_pebble;
pub(crate) use self::site::Site;
use self::site::{CONFIG, CONSOLE, Client, NAME, example_with, exchange, on_site};

const WEB_PEM: &str = "/etc/voxmesh/web.pem";
const OWN_CERTIFICATE: &str = "[tls]\ncert = 'web.pem'\nkey = 'web.pem'";

/// Returns the certificate.
fn start_with_own_certificate(site: &mut Site) -> Result<String> {
    let root = site.write_certificate(WEB_PEM, &[NAME, CONSOLE])?;
    site.start_proxy(&example_with(OWN_CERTIFICATE))?;
    Ok(root)
}

#[test]
fn each_request_reaches_its_upstream_and_no_other() -> Result<()> {
    on_site(|site| {
        let root = start_with_own_certificate(site)?;
        let desk = Client::https(NAME, &root);
        let down = desk.request("GET /", NAME, "")?;
        assert!(down.starts_with("HTTP/1.1 502") && down.contains("meshctl doctor"), "{down}");
        upstream::start(&["sip", "centre", "api", "desk", "console"])?;
        for (server_name, host, line, expected) in [
            (NAME, NAME, "GET /sip?a=1", "sip got GET /sip?a=1 "),
            (NAME, NAME, "GET /centre/v1", "centre got"),
            (NAME, NAME, "POST /2010-04-01/Accounts/a/Calls.json", "api got POST /2010-04-01/A"),
            (NAME, "Voice.Example.com.:443", "GET /v1/pops", "desk got GET /v1/pops "),
            (CONSOLE, CONSOLE, "GET /v1/pops", "console got"),
            (CONSOLE, CONSOLE, "GET /sip", "console got"),
            (NAME, NAME, "GET /centre/", "desk got"),
            (NAME, NAME, "GET /centre/example.js", "desk got"),
            (NAME, NAME, "GET /centre/v1/", "desk got"),
            (NAME, NAME, "GET //centre/v1", "desk got GET //centre/v1 "),
            (NAME, NAME, "GET /centre/v1%2f..%2f", "desk got GET /centre/v1%2f..%2f "),
            (NAME, NAME, "GET /centre/v1/../", "HTTP/1.1 400"),
            (NAME, NAME, "GET /2010-04-01/%2E%2e/centre/", "HTTP/1.1 400"),
            (NAME, NAME, "GET https://voice.example.com/sip", "sip got GET /sip "),
            (NAME, NAME, "GET https://console.voice.example.com/v1/pops", "HTTP/1.1 400"),
            (NAME, NAME, "CONNECT voice.example.com:443", "HTTP/1.1 400"),
            (NAME, NAME, "OPTIONS *", "HTTP/1.1 400"),
            (NAME, "console.voice.example.com@voice.example.com", "GET /", "HTTP/1.1 400"),
            (NAME, "voice.example.com\r\nHost: console.voice.example.com", "GET /", "HTTP/1.1 400"),
            (NAME, CONSOLE, "GET /v1/pops", "HTTP/1.1 421"),
            (CONSOLE, NAME, "GET /", "HTTP/1.1 421"),
        ] {
            let response = Client::https(server_name, &root).request(line, host, "")?;
            assert!(response.contains(expected), "{line} for {host}: {response}");
        }
        let moved = Client::http(80).request("GET //a.example/?b", NAME, "")?;
        assert!(moved.contains("location: https://voice.example.com//a.example/?b\r"), "{moved}");
        assert!(Client::http(80).request("GET /", "a.example", "")?.starts_with("HTTP/1.1 421"));
        site.until_metric(r#"proxy_drops_total{reason="unknown_host"} 3"#)?;
        site.until_metric(r#"proxy_drops_total{reason="upstream_down"} 1"#)
    })
}

#[test]
fn both_address_families_are_served_and_ipv4_alone_where_ipv6_is_off() -> Result<()> {
    on_site(|site| {
        start_with_own_certificate(site)?;
        upstream::start(&["desk"])?;
        let is_seen_as = |address: &str| {
            let own = address.trim_matches(['[', ']']);
            format!(
                "curl -fsSk --resolve {NAME}:443:{address} https://{NAME} | grep -F 'x-forwarded-for: {own}'"
            )
        };
        let ipv4 = is_seen_as("127.0.0.1");
        site.host.run(&format!("{ipv4}; {}", is_seen_as("[::1]")))?;

        site.host.run("sysctl -w net.ipv6.conf.all.disable_ipv6=1")?;
        site.start_proxy(&example_with(OWN_CERTIFICATE))?;
        site.host.run(&ipv4)?;

        // A kernel that was booted with ipv6.disable=1 refuses the socket itself.
        site.proxy = None;
        let refuse = "--inject=socket:error=EAFNOSUPPORT:when=1";
        site.start(
            "proxy",
            &["strace", "-D", "--trace=socket", refuse, "meshctl", "proxy", CONFIG],
        )?;
        site.until(&format!("{ipv4}; ss -ltn | grep 0.0.0.0:443"))
    })
}

#[test]
fn headers_are_replaced_and_bodies_are_streamed() -> Result<()> {
    on_site(|site| {
        let root = start_with_own_certificate(site)?;
        upstream::start(&["api", "desk"])?;
        let client = Client::https(NAME, &root);
        let forged = "X-Forwarded-For: 203.0.113.66\r\nX-Forwarded-Proto: http\r\nCookie: session=1\r\n\
            Forwarded: for=203.0.113.66\r\nX-Real-IP: 203.0.113.66\r\nX-Inner: 1\r\nUpgrade: h2c\r\n\
            Connection: Upgrade, X-Inner, X-Forwarded-For, Host\r\n";
        let response = client.request("GET /", NAME, forged)?;
        for line in ["x-forwarded-for: 127.0.0.7", "x-forwarded-proto: https", "cookie: session=1"]
        {
            assert!(response.contains(&format!("\n{line}\r")), "{response}");
        }
        assert!(response.contains("set-cookie: a=1\r\nset-cookie: b=2") && response.contains(NAME));
        for gone in ["203.0.113.66", "x-inner", "h2c"] {
            assert!(!response.to_lowercase().contains(gone), "{response}");
        }
        assert!(!client.request("GET /2010-04-01/", NAME, forged)?.contains("session=1"));

        // Each piece must come back before the next is sent.
        let piece = "x".repeat(64 << 10);
        let mut upload = client.connect()?;
        let length = 500 * piece.len();
        upload.send(&format!(
            "PUT /echo HTTP/1.1\r\nHost: {NAME}\r\nContent-Length: {length}\r\n\r\n"
        ))?;
        upload.read_until("\r\n\r\n")?;
        let mut echo = vec![0; piece.len()];
        for _ in 0..500 {
            upload.send(&piece)?;
            upload.0.read_exact(&mut echo)?;
        }
        let chunked = "Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n";
        upload
            .send(&format!("POST / HTTP/1.1\r\nHost: {NAME}\r\nContent-Length: 1\r\n{chunked}"))?;
        let response = upload.response()?;
        assert!(response.ends_with("5\r\nhello\r\n0\r\n\r\n"), "{response}");
        assert_eq!(response.matches("content-length").count(), 1, "{response}");

        let events = open_events(client)?;
        site.until_metric("proxy_requests 1")?;
        drop(events);
        site.until_metric("proxy_requests 0")?;
        assert_eq!(exchange(&mut client.websocket("/mesh/stream")?, "audio")?, "audio");
        site.until_metric("proxy_requests 0")
    })
}

fn open_events(client: Client<'_>) -> Result<site::Connection> {
    let mut events = client.connect()?;
    events.send(&format!("GET /events HTTP/1.1\r\nHost: {NAME}\r\n\r\n"))?;
    assert!(!events.read_until("data: 1\n")?.contains("authenticated"), "it is for the proxy");
    Ok(events)
}

#[test]
fn load_on_desk_and_idle_connections_leave_room_for_phones() -> Result<()> {
    on_site(|site| {
        let config = site::plain_example()
            .replace("#connections = 20000", "connections = 8")
            .replace("#connections_per_address = 4000", "connections_per_address = 4");
        site.start_proxy(&config)?;
        upstream::start(&["sip", "desk"])?;
        let [office, home, other] =
            ["127.0.0.7", "127.0.0.8", "127.0.0.9"].map(|source| Client::http(8000).at(source));
        let status = |client: Client<'_>| -> Result<String> {
            let forged = "X-Forwarded-For: 203.0.113.66\r\n";
            Ok(client.request("GET /", NAME, forged)?[9..12].to_owned())
        };
        let _office_events = [open_events(office)?, open_events(office)?, open_events(office)?];
        assert_eq!(status(office)?, "429");
        let _home_events = [open_events(home)?, open_events(home)?, open_events(home)?];
        assert_eq!(status(other)?, "503");
        site.until_metric("proxy_connections 6")?;

        let mut idle = [other.connect()?, other.connect()?];
        site.until_metric("proxy_connections 8")?;
        let mut phones = vec![office.websocket("/sip")?];
        assert_eq!(idle[0].0.read(&mut [0])?, 0, "the oldest idle connection is closed");
        site.until_metric("proxy_connections 7")?;
        phones.push(office.websocket("/sip")?);
        site.until_metric("proxy_connections 7")?;
        assert!(
            office.websocket("/sip").err().is_some_and(|error| error.to_string().contains("429"))
        );
        phones.push(home.websocket("/sip")?);
        for phone in &mut phones {
            assert_eq!(exchange(phone, "ping")?, "ping");
        }
        site.until_metric("proxy_connections 7")?;
        let _last = office.connect()?;
        assert!(status(office).is_err(), "a fifth connection is closed");
        site.until_metric(r#"proxy_drops_total{reason="address_limit"} 3"#)?;
        site.until_metric(r#"proxy_drops_total{reason="total_limit"} 1"#)?;
        drop(phones);
        site.until_metric("proxy_sockets 0")
    })
}

#[test]
fn unfinished_logins_leave_room_for_staff_and_for_new_addresses() -> Result<()> {
    on_site(|site| {
        site.start_proxy(
            &site::plain_example().replace("#connections = 20000", "connections = 40"),
        )?;
        upstream::start(&["desk"])?;
        let staff = Client::http(8000);
        let mut held = vec![open_events(staff)?];
        for count in 0..30 {
            let mut login = staff.at(&format!("127.0.0.{}", 10 + count % 5)).connect()?;
            login.send(&format!(
                "POST /silent HTTP/1.1\r\nHost: {NAME}\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n"
            ))?;
            // It is now either forwarded or refused.
            login.read_until("\r\n\r\n")?;
            held.push(login);
        }
        for _ in 0..5 {
            held.push(open_events(staff)?);
        }
        let response = staff.at("127.0.0.99").request("GET /", NAME, "")?;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        // The six of the staff, and three quarters of 30 less the one that the new address has evicted.
        site.until_metric("proxy_requests 28")?;
        site.until_metric(r#"proxy_drops_total{reason="evicted"} 8"#)
    })
}

#[test]
fn a_check_fails_exactly_when_the_service_could_not_start() -> Result<()> {
    on_site(|site| {
        let as_root = format!("meshctl proxy {CONFIG} --check");
        let user = "setpriv --reuid=voxmesh-proxy --regid=voxmesh-proxy --init-groups";
        let checks = [as_root.clone(), format!("{user} {as_root}")];
        let all_refuse = |site: &Site, words: &str| {
            for check in &checks {
                let printed = site.host.refused(check)?;
                assert!(printed.contains(words), "{check}: {printed}");
            }
            anyhow::Ok(())
        };
        site.host.write(CONFIG, &example_with(OWN_CERTIFICATE))?;
        all_refuse(site, "tls.cert")?;
        site.write_certificate(WEB_PEM, &[NAME])?;
        site.host.run(&format!("chmod 600 {WEB_PEM}"))?;
        all_refuse(site, "tls.cert")?;
        site.host.run(&format!("chown voxmesh-proxy {WEB_PEM}"))?;
        let web_server = TcpListener::bind("127.0.0.1:80")?;
        all_refuse(site, "http_listen: cannot use [::]:80: another program")?;
        drop(web_server);
        site.host.run(&checks.join("\n"))?;
        site.start_proxy(&example_with(OWN_CERTIFICATE))?;
        site.host.run(&checks.join("\n"))?;

        site.host.run(
            "meshctl init --mesh acme --host a,eu,127.0.0.1 --gateway https://localhost:8443
             meshctl setup acme/gateway.host --dir .",
        )?;
        let check = "meshctl serve gateway/gateway.toml --check";
        let phones = TcpListener::bind("127.0.0.1:8443")?;
        assert!(site.host.refused(check)?.contains("listen: cannot use 0.0.0.0:8443: another"));
        drop(phones);
        site.start("gateway", &["meshctl", "serve", "gateway/gateway.toml"])?;
        site.until("curl -fk https://127.0.0.1:8443/healthz")?;
        site.host.run(check).map(drop)
    })
}

#[test]
fn the_documented_services_can_share_a_host() {
    let page = include_str!("../../../../docs/install/network.md");
    let cells = page.lines().filter_map(|line| line.split(" | ").nth(1));
    let mut ports: Vec<u16> = cells
        .flat_map(|cell| cell.split("TCP ").skip(1))
        .filter_map(|rest| rest.split([';', ',', ' ']).next()?.parse().ok())
        .collect();
    ports.sort_unstable();
    assert!(ports.len() > 10 && ports.windows(2).all(|pair| pair[0] != pair[1]), "{ports:?}");
}
