//! `meshctl dns`: the DNSSEC key of the SIP domain, and the answers that callers get.
//!
//! `show` queries a control node like a resolver, over TCP so that nothing is truncated.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use control_plane::dns::answer::REGION;
use control_plane::dns::signer::{self, Signer};
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsOption};
use hickory_proto::rr::{Name, RData, RecordType};
use meshctl_client::mesh::Unreachable;
use meshctl_client::table::Printer;
use meshctl_host::connection::{self, Connection};
use serde::Serialize;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Dns {
    /// Generate a DNSSEC signing key and print its DS record for the parent zone
    #[command(alias = "key")]
    Keygen {
        /// SIP domain, as in `zone` under [dns]
        #[arg(long, value_name = "NAME", value_parser = name)]
        zone: Name,
        /// Key file to create; install the same file on all control nodes
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Print the DS record for a key from `dns keygen` (--key FILE)
    Ds {
        /// SIP domain, as in `zone` under [dns]
        #[arg(long, value_name = "NAME", value_parser = name)]
        zone: Name,
    },
    /// Show the current DNS answers: services, POPs (at most 12, in rotation if there are more) and addresses
    #[command(after_help = "Example: the answers for a caller in Europe
  meshctl dns show --zone sip.acme.example --region eu")]
    Show(Show),
}

#[derive(Args)]
pub(crate) struct Show {
    /// SIP domain, as in `zone` under [dns]
    #[arg(long, value_name = "NAME", value_parser = name)]
    zone: Name,
    /// Show the answers for callers in this region [default: that of this host]
    #[arg(long, conflicts_with = "from")]
    region: Option<String>,
    /// Show the answers for a caller with this address
    #[arg(long, value_name = "ADDRESS")]
    from: Option<IpAddr>,
    /// DNS addresses of control nodes, tried in order [default: --endpoint, port 53]
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,…")]
    server: Vec<String>,
}

/// The DNS answers that callers receive.
#[derive(Serialize)]
struct ZoneAnswers {
    zone: String,
    server: String,
    services: Vec<Service>,
    /// For callers that know neither NAPTR nor SRV.
    addresses: Vec<IpAddr>,
}

#[derive(Serialize)]
struct Service {
    order: u16,
    service: String,
    name: String,
    targets: Vec<Target>,
}

#[derive(Serialize)]
struct Target {
    priority: u16,
    weight: u16,
    target: String,
    port: u16,
    addresses: Vec<IpAddr>,
}

pub(crate) fn run(command: &Dns, connection: &Connection, printer: &Printer) -> Result<()> {
    match command {
        Dns::Keygen { zone, out } => {
            signer::create("--out", out)?;
            let next = "if the parent zone has a DS record already, have it removed and wait for its TTL: \
                        answers signed by another key are not believed. Name this file as dnssec_key in \
                        [dns] of every control node, restart them one by one, and then give this record \
                        to the parent zone:";
            print_ds(zone, out, &format!("{}: {next}\n", out.display()), printer)
        }
        Dns::Ds { zone } => {
            let key = connection.key.as_deref();
            let key =
                key.context("--key is required: specify the file from `meshctl dns keygen`")?;
            print_ds(zone, key, "", printer)
        }
        Dns::Show(show) => {
            let answers = query_in_turn(show, connection)?;
            let head = ["ORDER", "SERVICE", "PRIORITY", "WEIGHT", "TARGET", "PORT", "ADDRESSES"];
            printer.list(&answers, &head, &rows(&answers))
        }
    }
}

fn print_ds(zone: &Name, key: &Path, before: &str, printer: &Printer) -> Result<()> {
    let signer = Signer::load("--key", key, zone)?;
    let ds = signer.ds()?.to_string();
    let dnskey = signer.dnskey().to_string();
    let record = format!("{zone} IN DS {ds}");
    let document = json!({ "zone": plain(zone), "key": key, "ds": ds, "dnskey": dnskey });
    printer.done(&document, &format!("{before}{record}"))
}

fn query_in_turn(show: &Show, connection: &Connection) -> Result<ZoneAnswers> {
    let mut servers = show.server.clone();
    if servers.is_empty() {
        let endpoints = connection::endpoints(connection)?;
        let host = |at: &String| at.rsplit_once(':').map_or(at.clone(), |(host, _)| host.into());
        servers = endpoints.iter().map(|at| format!("{}:53", host(at))).collect();
    }
    let timeout = Duration::from_secs(connection.timeout);
    let timeout = timeout / u32::try_from(servers.len())?.max(1);
    let mut failures = Vec::new();
    for server in &servers {
        match query_server(show, server, timeout) {
            Err(error) if error.is::<io::Error>() => failures.push(format!("{server} ({error})")),
            answered => return answered,
        }
    }
    let message =
        format!("{}; use --server if [dns] listens on a different address", failures.join(", "));
    Err(Unreachable::new(message).into())
}

fn query_server(show: &Show, server: &str, timeout: Duration) -> Result<ZoneAnswers> {
    let mut stream = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
    for address in server.to_socket_addrs()? {
        stream = stream.or_else(|_| TcpStream::connect_timeout(&address, timeout));
    }
    let mut stream = stream?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let mut query = |name: &Name, kind| exchange(&mut stream, &query(show, name, kind));
    let mut services = Vec::new();
    for record in query(&show.zone, RecordType::NAPTR)?.answers {
        let RData::NAPTR(naptr) = record.data else { continue };
        let found = query(&naptr.replacement, RecordType::SRV)?;
        let addresses = |name: &Name| {
            let records = found.additionals.iter().filter(|record| record.name == *name);
            records.filter_map(|record| record.data.ip_addr()).collect()
        };
        let target = |data: &RData| match data {
            RData::SRV(srv) => Some(Target {
                priority: srv.priority,
                weight: srv.weight,
                target: plain(&srv.target),
                port: srv.port,
                addresses: addresses(&srv.target),
            }),
            _ => None,
        };
        let mut targets: Vec<_> =
            found.answers.iter().filter_map(|record| target(&record.data)).collect();
        targets.sort_by_key(|target| target.priority);
        let service = String::from_utf8_lossy(&naptr.services).into_owned();
        let name = plain(&naptr.replacement);
        services.push(Service { order: naptr.order, service, name, targets });
    }
    let mut addresses = Vec::new();
    for kind in [RecordType::A, RecordType::AAAA] {
        let found = query(&show.zone, kind)?.answers;
        addresses.extend(found.iter().filter_map(|record| record.data.ip_addr()));
    }
    Ok(ZoneAnswers { zone: plain(&show.zone), server: server.into(), services, addresses })
}

fn query(show: &Show, name: &Name, kind: RecordType) -> Message {
    let mut message = Message::new(0, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(name.clone(), kind));
    let mut edns = Edns::new();
    if let Some(region) = &show.region {
        edns.options_mut().insert(EdnsOption::Unknown(REGION, region.clone().into_bytes()));
    }
    if let Some(from) = show.from {
        let length = if from.is_ipv6() { 128 } else { 32 };
        edns.options_mut().insert(EdnsOption::Subnet(ClientSubnet::new(from, length, 0)));
    }
    message.set_edns(edns);
    message
}

/// RFC 1035 §4.2.2: each message is prefixed with its length.
fn exchange(stream: &mut TcpStream, query: &Message) -> Result<Message> {
    let bytes = query.to_vec()?;
    stream.write_all(&[&u16::try_from(bytes.len())?.to_be_bytes(), &*bytes].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut reply)?;
    let reply = Message::from_vec(&reply)?;
    match reply.metadata.response_code {
        ResponseCode::NoError => Ok(reply),
        ResponseCode::Refused => bail!("the control node serves another zone: correct --zone"),
        code => {
            bail!("the control node responded with \"{code}\": check that it runs this version")
        }
    }
}

fn rows(answers: &ZoneAnswers) -> Vec<Vec<String>> {
    let list = |all: &[IpAddr]| all.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ");
    let of_service = |service: &Service| {
        let order = service.order.to_string();
        let name = service.service.clone();
        let row = move |target: &Target| {
            let priority = target.priority.to_string();
            let weight = target.weight.to_string();
            let at = target.target.clone();
            let port = target.port.to_string();
            vec![order.clone(), name.clone(), priority, weight, at, port, list(&target.addresses)]
        };
        service.targets.iter().map(row).collect::<Vec<_>>()
    };
    let mut rows: Vec<_> = answers.services.iter().flat_map(of_service).collect();
    if !answers.addresses.is_empty() {
        let [none, kind] = ["-", "A/AAAA"].map(str::to_owned);
        let zone = answers.zone.clone();
        let addresses = list(&answers.addresses);
        rows.push(vec![none.clone(), kind, none.clone(), none.clone(), zone, none, addresses]);
    }
    rows
}

/// Without the trailing dot.
fn plain(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}

fn name(text: &str) -> Result<Name, String> {
    let name = Name::from_ascii(text).map_err(|error| error.to_string())?;
    if name.is_root() {
        return Err("expected a domain name, such as \"sip.acme.example\"".into());
    }
    let mut name = name.to_lowercase();
    name.set_fqdn(true);
    Ok(name)
}
