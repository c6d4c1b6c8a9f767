//! The resolver against a name server on loopback.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::rdata::{NAPTR, SRV};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use hickory_resolver::system_conf::parse_resolv_conf;
use tokio::net::UdpSocket;

use super::records::Timeouts;
use super::*;

fn query(host: &str, port: u16) -> Query {
    Query { number: 7, host: host.to_owned(), port, transport: Transport::Udp }
}

#[test]
fn numbers_are_answered_at_once() {
    for (host, port, expected) in [
        ("127.0.0.1", 0, "127.0.0.1:5060"),
        ("127.0.0.1", 5070, "127.0.0.1:5070"),
        ("::1", 5062, "[::1]:5062"),
        ("[::1]", 0, "[::1]:5060"),
    ] {
        let answer = Resolver::literal(&query(host, port)).unwrap();
        assert_eq!(answer.number, 7);
        assert_eq!(answer.result.unwrap(), [expected.parse().unwrap()]);
    }
    assert!(Resolver::literal(&query("carrier.example", 0)).is_none());
}

#[tokio::test]
async fn too_many_questions_are_refused_at_once() {
    let (answers, _keep) = mpsc::channel(1);
    let drops = Drops::default();
    let resolver = Resolver::new(answers, drops.clone());
    let all = u32::try_from(QUERIES_MAX).unwrap();
    let _busy = resolver.queries.clone().try_acquire_many_owned(all).unwrap();
    let refusal = resolver.ask(query("carrier.example", 0)).unwrap();
    assert_eq!(refusal.result, Err(ResolveError::Timeout));
    assert_eq!(drops.get(Reason::ResolverBusy), 1);
}

#[derive(Default)]
struct Zone {
    records: Vec<(&'static str, RData)>,
    /// Questions of these types get SERVFAIL, or no answer at all.
    failing: Vec<RecordType>,
    dropped: Vec<RecordType>,
    queried: Vec<String>,
}

impl Zone {
    fn answer(&mut self, packet: &[u8]) -> Option<Message> {
        let mut message = Message::from_vec(packet).ok()?.into_response();
        let question = message.queries[0].clone();
        let name = question.name().to_ascii();
        let kind = question.query_type();
        let named: Vec<_> = self.records.iter().filter(|(owner, _)| *owner == name).collect();
        if self.failing.contains(&kind) {
            message.metadata.response_code = ResponseCode::ServFail;
        } else if named.is_empty() {
            message.metadata.response_code = ResponseCode::NXDomain;
        } else {
            for (_, data) in named.into_iter().filter(|(_, data)| data.record_type() == kind) {
                message.add_answer(Record::from_rdata(question.name().clone(), 0, data.clone()));
            }
        }
        self.queried.push(name);
        (!self.dropped.contains(&kind)).then_some(message)
    }
}

fn ip(address: &str) -> RData {
    address.parse::<IpAddr>().unwrap().into()
}

fn srv(priority: u16, weight: u16, port: u16, target: &str) -> SRV {
    SRV::new(priority, weight, port, Name::from_ascii(target).unwrap())
}

fn naptr(order: u16, service: &str, name: &str) -> RData {
    let [flags, service, regexp] = ["S", service, ""].map(|text| Box::from(text.as_bytes()));
    RData::NAPTR(NAPTR::new(order, 0, flags, service, regexp, Name::from_ascii(name).unwrap()))
}

const LONG: Duration = Duration::from_secs(60);

/// Starts a resolver that waits for each answer, however slow the machine is.
async fn serve() -> (Resolver, Arc<Mutex<Zone>>) {
    serve_with(Timeouts { locate: LONG, query: LONG, naptr: LONG, refresh: LONG }).await
}

/// Starts a resolver whose name server knows a carrier.
async fn serve_with(timeouts: Timeouts) -> (Resolver, Arc<Mutex<Zone>>) {
    let records = vec![
        ("carrier.example.", ip("127.0.0.2")),
        ("sbc.example.", ip("127.0.0.3")),
        ("_sip._udp.carrier.example.", RData::SRV(srv(2, 9, 5072, "sbc.example."))),
        ("_sip._udp.carrier.example.", RData::SRV(srv(1, 1, 5071, "sbc.example."))),
        ("_sips._tcp.carrier.example.", RData::SRV(srv(1, 1, 5081, "sbc.example."))),
        ("_sip._tcp.carrier.example.", RData::SRV(srv(0, 0, 0, "."))),
        ("brand.example.", naptr(1, "SIPS+D2T", "_sips._tcp.carrier.example.")),
        ("brand.example.", naptr(4, "SIP+D2U", "_sip._udp.pair.example.")),
        ("brand.example.", naptr(2, "SIP+D2U", "_sip._udp.gone.example.")),
        ("brand.example.", naptr(3, "sip+d2u", "_sip._udp.carrier.example.")),
        ("_sip._udp.pair.example.", RData::SRV(srv(1, 5, 1, "sbc.example."))),
        ("_sip._udp.pair.example.", RData::SRV(srv(1, 6, 2, "sbc.example."))),
        ("pbx.corp.example.", ip("127.0.0.9")),
    ];
    let zone = Arc::new(Mutex::new(Zone { records, ..Zone::default() }));
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let text = "nameserver 127.0.0.1\nsearch corp.example\noptions ndots:5\n";
    let (mut config, options) = parse_resolv_conf(text).unwrap();
    for connection in &mut config.name_servers[0].connections {
        connection.port = socket.local_addr().unwrap().port();
    }
    // It would be taken from this machine's name.
    config.domain = None;
    let served = zone.clone();
    tokio::spawn(async move {
        let mut buffer = [0; 1_500];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            let answer = served.lock().unwrap().answer(&buffer[..length]);
            if let Some(answer) = answer {
                socket.send_to(&answer.to_vec().unwrap(), from).await.unwrap();
            }
        }
    });
    let system = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let records = Records::new(system.with_options(options).build().unwrap(), timeouts);
    let resolver = Resolver::new(mpsc::channel(1).0, Drops::default());
    assert!(resolver.system.set(records).is_ok());
    (resolver, zone)
}

async fn found(resolver: &Resolver, host: &str, transport: Transport) -> String {
    match resolver.look_up(&Query { transport, ..query(host, 0) }).await {
        Ok(addresses) => format!("{addresses:?}"),
        Err(error) => format!("{error:?}"),
    }
}

const SERVERS: &str = "[127.0.0.3:5071, 127.0.0.3:5072]";

#[tokio::test]
async fn rfc3263_naptr_then_srv_then_the_host_itself() {
    let (resolver, _) = serve().await;
    for (host, transport, expected) in [
        ("carrier.example", Transport::Udp, SERVERS),
        ("carrier.example.", Transport::Udp, SERVERS),
        ("carrier.example", Transport::Tls, "[127.0.0.3:5081]"),
        ("carrier.example", Transport::Tcp, "NotFound"),
        ("brand.example", Transport::Udp, SERVERS),
        ("brand.example", Transport::Tls, "[127.0.0.3:5081]"),
        ("sbc.example", Transport::Udp, "[127.0.0.3:5060]"),
        ("sbc.example", Transport::Tls, "[127.0.0.3:5061]"),
    ] {
        assert_eq!(found(&resolver, host, transport).await, expected, "{host} {transport:?}");
    }
    let with_port = resolver.look_up(&query("carrier.example", 5070)).await;
    assert_eq!(with_port, Ok(vec!["127.0.0.2:5070".parse().unwrap()]));
}

#[tokio::test]
async fn only_a_single_label_goes_through_search_domains() {
    let (resolver, zone) = serve().await;
    assert_eq!(found(&resolver, "typo.example", Transport::Udp).await, "NotFound");
    assert!(zone.lock().unwrap().queried.iter().all(|name| !name.contains("corp")));
    assert_eq!(found(&resolver, "pbx", Transport::Udp).await, "[127.0.0.9:5060]");
}

#[tokio::test]
async fn rfc2782_weights_are_drawn_for_each_call() {
    let mut firsts = [0; 4];
    for lot in 0..4_001 {
        let servers = [(1, 3, 0), (2, 9, 1), (1, 0, 2), (1, 1, 3)];
        let drawn = locate::draw(servers.map(|(p, w, port)| srv(p, w, port, ".")).into(), || lot);
        firsts[usize::from(drawn[0].port)] += 1;
        assert_eq!(drawn[3].priority, 2);
    }
    assert_eq!(firsts, [3_000, 0, 1, 1_000]);
    let (resolver, _) = serve().await;
    let mut orders = BTreeSet::new();
    for _ in 0..40 {
        orders.insert(found(&resolver, "pair.example", Transport::Udp).await);
    }
    assert_eq!(orders.len(), 2, "{orders:?}");
}

#[tokio::test]
#[ignore = "measures time"]
async fn the_host_itself_is_called_when_questions_for_srv_fail() {
    let (resolver, zone) = serve_with(TIMEOUTS).await;
    zone.lock().unwrap().failing = vec![RecordType::NAPTR, RecordType::SRV];
    assert_eq!(found(&resolver, "carrier.example", Transport::Udp).await, "[127.0.0.2:5060]");
    assert_eq!(found(&resolver, "pair.example", Transport::Udp).await, "Timeout");
    zone.lock().unwrap().dropped = vec![RecordType::NAPTR, RecordType::SRV];
    assert_eq!(found(&resolver, "sbc.example", Transport::Udp).await, "[127.0.0.3:5060]");
}

#[tokio::test]
#[ignore = "measures time"]
async fn rfc8767_the_last_answer_serves_while_name_servers_are_away() {
    let all = vec![RecordType::NAPTR, RecordType::SRV, RecordType::A, RecordType::AAAA];
    for dropped in [Vec::new(), all.clone()] {
        let (resolver, zone) = serve_with(TIMEOUTS).await;
        assert_eq!(found(&resolver, "carrier.example", Transport::Udp).await, SERVERS);
        *zone.lock().unwrap() = Zone { failing: all.clone(), dropped, ..Zone::default() };
        assert_eq!(found(&resolver, "carrier.example", Transport::Udp).await, SERVERS);
        assert!(zone.lock().unwrap().queried.iter().any(|name| name.starts_with("_sip")));
        // They are back, and say that the name is gone.
        *zone.lock().unwrap() = Zone::default();
        let gone = async {
            while found(&resolver, "carrier.example", Transport::Udp).await != "NotFound" {
                resolver.system.get().unwrap().recheck();
            }
        };
        tokio::time::timeout(LONG, gone).await.unwrap();
    }
}

#[tokio::test]
async fn many_addresses_of_one_family_leave_room_for_the_other() {
    let (resolver, zone) = serve().await;
    let many = (1..=17).map(|n| ("sbc.example.", ip(&format!("2001:db8::{n}"))));
    zone.lock().unwrap().records.extend(many);
    let addresses = resolver.look_up(&query("sbc.example", 5060)).await.unwrap();
    assert_eq!((addresses.len(), addresses[16].is_ipv4()), (17, true));
}

#[tokio::test]
#[ignore = "measures time"]
async fn what_was_found_serves_when_the_time_is_over() {
    let (resolver, zone) = serve_with(TIMEOUTS).await;
    let (answers, mut answered) = mpsc::channel(1);
    // The name is known before, so that a busy machine cannot make this answer late, too.
    let dns = resolver.system.get().unwrap();
    dns.get("sbc.example.", RecordType::A, LONG).await.unwrap();
    zone.lock().unwrap().dropped = vec![RecordType::NAPTR, RecordType::SRV, RecordType::AAAA];
    assert!(Resolver { answers, ..resolver }.ask(query("sbc.example", 0)).is_none());
    assert_eq!(answered.recv().await.unwrap().result, Ok(vec!["127.0.0.3:5060".parse().unwrap()]));
}

#[test]
fn what_was_found_reaches_the_call_before_it_gives_up() {
    assert!(TIMEOUTS.locate < pop_core::pop::Timing::default().first_response);
}
