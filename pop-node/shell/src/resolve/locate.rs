//! Locating SIP servers: without a port NAPTR and SRV, then A and AAAA (RFC 3263 §4).
//!
//! The transport is the trunk's own: NAPTR only says where the SRV records for it are, so DNS can
//! never take TLS away.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;

use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{RData, RecordType};
use pop_core::pop::ResolveError;
use pop_sip::sip::Transport;
use tokio::time::Instant;

use super::Query;
use super::records::Records;

/// Up to this many servers of one name are looked up.
const SERVERS_MAX: usize = 16;
/// One name gives at most this many addresses of each family: a POP may speak only one.
const ADDRESSES_MAX: usize = 16;

type Located = Result<Vec<SocketAddr>, ResolveError>;

/// Returns the addresses of a name, in the order in which they are to be tried.
pub(super) async fn locate(dns: &Records, query: &Query) -> Located {
    let host = absolute(&query.host);
    let deadline = Instant::now() + dns.timeouts().locate;
    if query.port != 0 {
        return find_addresses(dns, vec![(host, query.port)], deadline).await;
    }
    let servers = tokio::time::timeout_at(deadline, find_servers(dns, &host, query.transport));
    let servers = servers.await.map_err(|_| ResolveError::Timeout)?;
    let is_answered = servers.is_some();
    let Some(servers) = servers.filter(|servers| !servers.is_empty()) else {
        let found =
            find_addresses(dns, vec![(host, query.transport.default_port())], deadline).await;
        return found.map_err(|error| if is_answered { error } else { ResolveError::Timeout });
    };
    let servers = draw(servers, || RandomState::new().hash_one(0_u8)).into_iter();
    // The target "." says that there is no such service.
    let servers = servers.filter(|server| !server.target.is_root() && server.port != 0);
    find_addresses(dns, servers.map(|srv| (srv.target.to_ascii(), srv.port)).collect(), deadline)
        .await
}

/// A name with a dot means the same at every POP. Tried below a machine's search domains it would
/// keep the caller waiting, and a wildcard there would get the call. A single label needs them.
fn absolute(host: &str) -> String {
    if host.contains('.') && !host.ends_with('.') { format!("{host}.") } else { host.to_owned() }
}

async fn find_servers(dns: &Records, host: &str, transport: Transport) -> Option<Vec<SRV>> {
    let (service, usual) = match transport {
        Transport::Udp => ("SIP+D2U", format!("_sip._udp.{host}")),
        Transport::Tcp => ("SIP+D2T", format!("_sip._tcp.{host}")),
        Transport::Tls => ("SIPS+D2T", format!("_sips._tcp.{host}")),
        Transport::Ws | Transport::Wss => return None,
    };
    let (pointers, servers) =
        tokio::join!(dns.get(host, RecordType::NAPTR, dns.timeouts().naptr), get_srv(dns, &usual));
    for name in srv_names(&pointers.unwrap_or_default(), service) {
        if name.eq_ignore_ascii_case(&usual) {
            break;
        }
        if let Some(servers) = get_srv(dns, &name).await.filter(|servers| !servers.is_empty()) {
            return Some(servers);
        }
    }
    servers
}

/// Returns the names of SRV records that NAPTR records give for a service, best first.
fn srv_names(records: &[RData], service: &str) -> Vec<String> {
    let mut names = Vec::new();
    for record in records {
        if let RData::NAPTR(pointer) = record
            && pointer.flags.eq_ignore_ascii_case(b"s")
            && pointer.services.eq_ignore_ascii_case(service.as_bytes())
        {
            names.push((pointer.order, pointer.preference, pointer.replacement.to_ascii()));
        }
    }
    names.sort();
    names.into_iter().take(SERVERS_MAX).map(|(.., name)| name).collect()
}

async fn get_srv(dns: &Records, name: &str) -> Option<Vec<SRV>> {
    let records = dns.get(name, RecordType::SRV, dns.timeouts().query).await?.into_iter();
    Some(records.filter_map(|r| if let RData::SRV(srv) = r { Some(srv) } else { None }).collect())
}

/// Orders servers by priority, and within one by lot according to the weights (RFC 2782).
pub(super) fn draw(mut servers: Vec<SRV>, mut random: impl FnMut() -> u64) -> Vec<SRV> {
    // Weight 0 has a very small chance beside others, and an even one among its like.
    let lots = |server: &SRV| (u64::from(server.weight) * 1_000).max(1);
    servers.sort_by_key(|server| server.priority);
    let mut drawn = Vec::new();
    while let Some(best) = servers.first().map(|server| server.priority)
        && drawn.len() < SERVERS_MAX
    {
        let equals = servers.iter().take_while(|server| server.priority == best);
        let lot = random() % equals.map(lots).sum::<u64>();
        let mut sum = 0;
        let winner = servers.iter().position(|server| {
            sum += lots(server);
            lot < sum
        });
        drawn.push(servers.remove(winner.unwrap_or(0)));
    }
    drawn
}

/// All are asked for at once, so that one whose name servers are away does not use up the time.
async fn find_addresses(dns: &Records, servers: Vec<(String, u16)>, deadline: Instant) -> Located {
    let mut lookups = Vec::new();
    for (name, port) in servers {
        for kind in [RecordType::AAAA, RecordType::A] {
            let dns = dns.clone();
            let name = name.clone();
            lookups.push((
                tokio::spawn(async move { dns.get(&name, kind, dns.timeouts().query).await }),
                port,
            ));
        }
    }
    let mut found = Vec::<SocketAddr>::new();
    let mut failure = ResolveError::NotFound;
    for (answer, port) in lookups {
        let Ok(Ok(Some(records))) = tokio::time::timeout_at(deadline, answer).await else {
            failure = ResolveError::Timeout;
            continue;
        };
        for ip in records.iter().filter_map(RData::ip_addr) {
            let address = SocketAddr::new(ip, port);
            let alike = found.iter().filter(|other| other.is_ipv4() == ip.is_ipv4()).count();
            if alike < ADDRESSES_MAX && !found.contains(&address) {
                found.push(address);
            }
        }
    }
    if found.is_empty() { Err(failure) } else { Ok(found) }
}
