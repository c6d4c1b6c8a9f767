//! `pop-node check --peer`: asks a SIP server which source address it sees (RFC 3581), and compares
//! it with the advertised one.
//!
//! The question leaves from a port of the system's choice, so it can be asked beside the running POP.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use pop_sip::sip::{
    CSeq, Flow, HeaderName, MAX_MESSAGE_BYTES, Message, Method, NameAddr, Request, Text, Transport,
    Uri, Via, is_public, parse,
};

use crate::config::{Config, advertised_address};

const TRIES: usize = 5;
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns a sentence on whether `peer` sees the advertised addresses.
pub fn compare(config: &Config, peer: &str) -> Result<String, String> {
    let found =
        peer.to_socket_addrs().or_else(|_| (peer, Transport::Udp.default_port()).to_socket_addrs());
    let pair = |remote: SocketAddr| {
        let listen =
            config.sip.iter().find(|listen| listen.address.is_ipv4() == remote.is_ipv4())?;
        Some((listen.address.ip(), remote))
    };
    let (sip, remote) = found.into_iter().flatten().find_map(pair).ok_or_else(|| {
        format!("--peer {peer} has no address of a family of [sip] listen; write HOST or HOST:PORT")
    })?;
    let see = |local| {
        let fix = "name a SIP server that accepts UDP from this machine";
        ask(local, remote)
            .ok_or_else(|| format!("{peer} does not answer OPTIONS from {local}; {fix}"))
    };
    let reported = see(sip)?;
    if reported.is_none() && is_public(remote.ip()) && !is_public(sip) {
        return Ok(without_report(config, peer, sip));
    }
    // A server may leave it out if it saw the address that Via names (RFC 3261 §18.2.1).
    let seen = reported.unwrap_or(sip);
    let mut wrong = Vec::new();
    let name = config.advertised_name();
    if let Some(name) = name
        && !(name, 0).to_socket_addrs().into_iter().flatten().any(|at| at.ip() == seen)
    {
        wrong.push(format!("{peer} sees {seen}, but {name} of [sip] advertise does not resolve to it; correct its DNS record"));
    }
    let mut judge = |table, hosts, local, seen| {
        let advertised = advertised_address(hosts, local).unwrap_or(local);
        if advertised != seen {
            wrong.push(format!("{peer} sees {seen}, but [{table}] advertises {advertised}; put \"{seen}\" into [{table}] advertise"));
        }
    };
    judge("sip", &config.advertise.sip, sip, seen);
    if let Some(media) = config.media_addresses.of_family(sip) {
        judge(
            "media",
            &config.advertise.media,
            media,
            if media == sip { seen } else { see(media)?.unwrap_or(media) },
        );
    }
    match wrong.is_empty() {
        true => Ok(format!("{peer} sees {seen}, as advertised to carriers")),
        false => Err(wrong.join("\n")),
    }
}

/// Judges the configuration alone. A peer on the internet cannot have seen the private address `sip`, although
/// it reports no other.
fn without_report(config: &Config, peer: &str, sip: IpAddr) -> String {
    let media = config.media_addresses.of_family(sip).unwrap_or(sip);
    let named = config.advertised_name().is_some();
    let tables = [("sip", &config.advertise.sip, sip), ("media", &config.advertise.media, media)];
    let warnings = tables.into_iter().filter_map(|(table, hosts, local)| {
        let advertised = advertised_address(hosts, local).unwrap_or(local);
        (!(is_public(advertised) || named && table == "sip")).then(|| {
            format!(
                "\nwarning: [{table}] advertises the private address {advertised} to a peer on the \
                 internet, so calls would fail; put this host's public address into [{table}] advertise"
            )
        })
    });
    format!(
        "{peer} answers, but does not report the address that it sees{}",
        String::from_iter(warnings)
    )
}

/// Returns the source address that the response reports, if any. A refusal will do, too.
fn ask(local: IpAddr, remote: SocketAddr) -> Option<Option<IpAddr>> {
    let socket = UdpSocket::bind((local, 0)).ok()?;
    socket.connect(remote).ok()?;
    socket.set_read_timeout(Some(INTERVAL)).ok()?;
    let request = options(&Flow::udp(socket.local_addr().ok()?, remote)).serialize();
    let mut buffer = vec![0; MAX_MESSAGE_BYTES];
    (0..TRIES).find_map(|_| {
        socket.send(&request).ok()?;
        let length = socket.recv(&mut buffer).ok()?;
        let bytes = Bytes::copy_from_slice(buffer.get(..length)?);
        let Ok(Message::Response(response)) = parse(&bytes, Transport::Udp) else { return None };
        let via = response.headers.via()?;
        Some(via.params.get("received").and_then(|seen| seen.trim_matches(['[', ']']).parse().ok()))
    })
}

fn options(flow: &Flow) -> Request {
    let unique = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let token = Text::from(format!("z9hG4bK{unique:x}"));
    let mut request = Request::new(Method::Options, Uri::sip(None, flow.remote));
    let headers = &mut request.headers;
    headers.push(HeaderName::Via, &Via::ours(flow, token.clone()));
    headers.push(HeaderName::MaxForwards, 70);
    headers
        .push(HeaderName::From, &NameAddr::new(Uri::sip(None, flow.local)).with_tag(token.clone()));
    headers.push(HeaderName::To, &NameAddr::new(Uri::sip(None, flow.remote)));
    headers.push(HeaderName::CallId, token);
    headers.push(HeaderName::CSeq, &CSeq { number: 1, method: Method::Options });
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_private_address_for_a_peer_on_the_internet_is_a_warning() {
        let example =
            include_str!("../../../../deploy/pop-node.toml").replace("192.0.2.1", "10.0.0.5");
        let warnings = |advertised: usize| {
            let text = example.replacen(
                "# advertise = \"203.0.113.5",
                "advertise = \"198.18.0.5",
                advertised,
            );
            let config = Config::parse(&text, "file".as_ref()).unwrap();
            let report = without_report(&config, "carrier", [10, 0, 0, 5].into());
            ["sip", "media"].map(|table| report.contains(&format!("warning: [{table}] advertises")))
        };
        assert_eq!([0, 1, 2].map(warnings), [[true, true], [false, true], [false, false]]);
    }
}
