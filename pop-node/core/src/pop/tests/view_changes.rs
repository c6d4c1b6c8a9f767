//! The indexes of trunks agree with a POP that got a snapshot, and with a search through all trunks.

use bytes::Bytes;
use pop_sip::sip::peek::{RequestPeek, may_be_emergency};
use pop_sip::sip::{Flow, Message, Transport, parse};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proto::control::resource::Kind;
use proto::id::{PopId, TrunkId};

use super::numbers::POPS;
use super::trunk_costs::trunk;
use super::world::{World, config};
use crate::admission::{Caller, may_be_emergency_at};
use crate::pop::{Pop, TlsPeer};

const OPTIONS: [&str; 14] = [
    "pops=sin1,fra1",
    "pops=iad1,sin1",
    "host=10.1.0.{n}",
    "host=10.1.0.{n} register.on=true register.user=u{n}",
    "health.off=true",
    "health.interval_seconds=30",
    "sources=10.2.0.0/16,10.2.0.{n}",
    "matching.to_prefixes=9{n}",
    "advertise.sip=192.0.2.{n}",
    "sip.udp_only=true",
    "sip.nat=always",
    "phone.kind=desk",
    "phone.kind=desk phone.also_ring=t1,t2",
    "phone.kind=desk phone.also_ring=t2,t3",
];

const CONDITIONS: [&str; 16] = [
    "sources=10.2.0.1",
    "matching.to_prefixes=9",
    "matching.to_prefixes=91,8",
    "matching.to_domains=A.example,b.example",
    "matching.from_domains=a.example",
    "matching.tls_names=b.example",
    "matching.source_port=5070",
    "matching.port=5061",
    "inbound_auth.username=u1",
    "inbound_auth.username=u2",
    "transport=tls",
    "tls.mutual=true",
    "tls.only_tls13=true",
    "numbers.strip_prefix=91000",
    "numbers.strip_prefix=8",
    "numbers.called_header_in=To",
];

#[derive(Debug, Clone)]
enum Change {
    Put(usize, Vec<&'static str>),
    Delete(usize),
    Pop { place: usize, cordoned: bool, takes_phones: bool },
}

fn change() -> impl Strategy<Value = Change> {
    let put = (0..5_usize, subsequence(&OPTIONS[..], 0..5));
    let pop = (0..POPS.len(), any::<bool>(), any::<bool>());
    prop_oneof![
        4 => put.prop_map(|(number, options)| Change::Put(number, options)),
        1 => (0..5_usize).prop_map(Change::Delete),
        2 => pop.prop_map(|(place, cordoned, takes_phones)| Change::Pop { place, cordoned, takes_phones }),
    ]
}

fn invite() -> impl Strategy<Value = Bytes> {
    let number = || select(&["+4930901820", "9301234567", "91000112", "8112", "110"][..]);
    let domain = || select(&["a.example", "B.example.", "c.example"][..]);
    let parts = (number(), number(), domain(), domain(), 0..3);
    parts.prop_map(|(called, to, to_domain, from_domain, user)| {
        Bytes::from(format!(
            "INVITE sip:{called}@pop SIP/2.0\r\nVia: SIP/2.0/UDP pbx;branch=z9hG4bK1\r\n\
             From: <sip:a@{from_domain}>;tag=1\r\nTo: <sip:{to}@{to_domain}>\r\nCall-ID: 1\r\n\
             CSeq: 1 INVITE\r\nAuthorization: Digest username=\"u{user}\"\r\nContent-Length: 0\r\n\r\n"
        ))
    })
}

fn tls_peer() -> impl Strategy<Value = Option<TlsPeer>> {
    let ids: Vec<_> = (0..8).map(|number| TrunkId::new(&format!("t{number}")).unwrap()).collect();
    let parts = (select(&["a.example", "b.example"][..]), any::<bool>(), subsequence(ids, 0..4));
    prop::option::of(parts.prop_map(|(name, is_tls13, certified)| TlsPeer {
        server_name: Some(name.to_owned()),
        is_tls13,
        certified,
    }))
}

fn fra1(world: &World) -> &Pop {
    &world.pops[&PopId::new("fra1").unwrap()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn indexes_after_changes_equal_those_of_a_snapshot(changes in prop::collection::vec(change(), 0..30)) {
        let mut world = World::new();
        for change in changes {
            match change {
                Change::Put(number, options) => world.publish(Kind::Trunk(trunk(number, &options.join(" ")))),
                Change::Delete(number) => world.delete_trunk(&format!("t{number}")),
                Change::Pop { place, cordoned, takes_phones } => world.declare(POPS[place].0, |pop| {
                    pop.cordoned = cordoned;
                    pop.phone_addresses = takes_phones.then(|| "udp:192.0.2.1:5070".into()).into_iter().collect();
                }),
            }
        }
        let now = world.now;
        let changed = fra1(&world);
        let mut fresh = Pop::new(config("fra1", "127.0.1.1", 1), now);
        fresh.restore_view(changed.view().clone(), now);
        prop_assert_eq!(changed.watched_trunks(now), fresh.watched_trunks(now));
        prop_assert_eq!(changed.registrations(now), fresh.registrations(now));
        let [changed, fresh] = [&changed.resources, &fresh.resources];
        prop_assert_eq!(&changed.callers, &fresh.callers);
        prop_assert_eq!(&changed.phones.review.ring_groups, &fresh.phones.review.ring_groups);
        prop_assert_eq!(&changed.endpoint.advertised.by_trunk, &fresh.endpoint.advertised.by_trunk);
        prop_assert_eq!(&changed.endpoint.large.udp_only, &fresh.endpoint.large.udp_only);
    }

    #[test]
    fn the_index_finds_what_a_search_through_all_trunks_of_a_source_finds(
        trunks in prop::collection::vec(subsequence(&CONDITIONS[..], 0..4), 0..8),
        calls in prop::collection::vec((invite(), tls_peer(), select(&[5060_u16, 5070][..])), 20),
    ) {
        let mut world = World::new();
        for (number, conditions) in trunks.iter().enumerate() {
            let options = format!("sources=10.2.0.0/16 {}", conditions.join(" "));
            world.publish(Kind::Trunk(trunk(number, &options)));
        }
        let resources = &fra1(&world).resources;
        let view = &resources.view;
        for (bytes, tls, port) in calls {
            let Ok(Message::Request(request)) = parse(&bytes, Transport::Udp) else { panic!("{bytes:?}") };
            let flow = Flow::udp(([127, 0, 1, 1], port + 1).into(), ([10, 2, 0, 1], port).into());
            let all = || view.acl().trunks(flow.remote.ip());
            let caller = Caller { flow: &flow, tls: tls.as_ref(), request: &request };
            let searched = caller.choose(all().map(|ids| ids.iter().collect()), view);
            prop_assert_eq!(caller.find_trunk(resources), searched);

            let invite = RequestPeek::at(&bytes).unwrap();
            let mut plans = all().flatten().filter_map(|id| view.trunk(id)?.profile.as_ref()?.numbers.as_ref());
            let searched = plans.any(|plan| {
                may_be_emergency(invite.header(&plan.called_header_in).unwrap_or(invite.uri), &plan.strip_prefix)
            });
            prop_assert_eq!(may_be_emergency_at(resources, flow.remote.ip(), &invite), searched);
        }
    }
}
