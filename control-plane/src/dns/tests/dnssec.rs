//! Signed answers, checked here as validators do; `tests/hosts/dns.rs` has a real one check them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hickory_proto::dnssec::Verifier as _;
use hickory_proto::dnssec::rdata::{DNSSECRData, NSEC, RRSIG};
use hickory_proto::rr::Record;

use super::super::signer::{self, Signer};
use super::*;

const ZONE: &str = "sip.acme.example.";
const HOUR: u64 = 3_600;

fn signer() -> Arc<Signer> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("dns.key");
    signer::create("--out", &path).unwrap();
    Arc::new(Signer::load("dns.dnssec_key", &path, &name(ZONE)).unwrap())
}

fn signed(pops: &[Pop]) -> Zone {
    zone(pops).with_signer(Some(signer()))
}

fn secure(at: &str, kind: RecordType) -> Message {
    let mut message = query(at, kind);
    let mut edns = Edns::new();
    edns.set_max_payload(4_096).set_dnssec_ok(true);
    message.set_edns(edns);
    message
}

fn ask_at(zone: &Zone, message: &Message, now: u64) -> Message {
    let arrival = Arrival { now, ..by(Transport::Udp) };
    let (_, reply) = answer(zone, &message.to_vec().unwrap(), arrival);
    Message::from_vec(&reply.unwrap()).unwrap()
}

fn rrsig(record: &Record) -> Option<&RRSIG> {
    match &record.data {
        RData::DNSSEC(DNSSECRData::RRSIG(rrsig)) => Some(rrsig),
        _ => None,
    }
}

fn signatures(reply: &Message) -> Vec<Vec<u8>> {
    let all = reply.answers.iter().chain(&reply.authorities);
    all.filter_map(rrsig).map(|rrsig| rrsig.sig().to_vec()).collect()
}

/// Each set of records of a section has a good signature.
fn verify(zone: &Zone, section: &[Record]) {
    let (records, rrsigs): (Vec<_>, Vec<_>) =
        section.iter().partition(|record| rrsig(record).is_none());
    for record in &records {
        let at = &record.name;
        let kind = record.record_type();
        let of_set = |other: &&&Record| other.name == *at && other.record_type() == kind;
        let set: Vec<&Record> = records.iter().filter(of_set).copied().collect();
        let covers = |record: &&&Record| {
            record.name == *at && rrsig(record).unwrap().input().type_covered == kind
        };
        let covering: Vec<_> = rrsigs.iter().filter(covers).collect();
        assert_eq!(covering.len(), 1, "{at} {kind}");
        let key = zone.signer().unwrap().dnskey();
        let rrsig = rrsig(covering[0]).unwrap();
        key.verify_rrsig(at, DNSClass::IN, rrsig, set.into_iter()).unwrap();
    }
}

/// The reply proves that it leaves out nothing (RFC 4035 §5.4).
fn is_denied(reply: &Message, asked: &Name, kind: RecordType) -> bool {
    let nsec = |record: &Record| match &record.data {
        RData::DNSSEC(DNSSECRData::NSEC(nsec)) => Some((record.name.clone(), nsec.clone())),
        _ => None,
    };
    let all: Vec<(Name, NSEC)> = reply.authorities.iter().filter_map(nsec).collect();
    let is_gap = |name: &Name| {
        let last = |next: &Name| *next == self::name(ZONE);
        let within = |next: &Name| name < next || last(next);
        all.iter().any(|(owner, nsec)| owner < name && within(nsec.next_domain_name()))
    };
    if reply.metadata.response_code == ResponseCode::NoError {
        let lacks = |nsec: &NSEC| !nsec.type_set().contains(kind);
        return all.iter().any(|(owner, nsec)| owner == asked && lacks(nsec));
    }
    // The closest encloser is what the name has in common with an end of its gap.
    let ends = all.iter().flat_map(|(owner, nsec)| [owner, nsec.next_domain_name()]);
    let shared = ends.filter_map(|end| {
        let mut above = (0..=end.num_labels()).rev().map(|labels| end.trim_to(labels.into()));
        above.find(|above| above.zone_of(asked))
    });
    let closest = shared.max_by_key(Name::num_labels).unwrap();
    is_gap(asked) && is_gap(&closest.prepend_label("*").unwrap())
}

#[test]
fn every_answer_is_signed_for_those_who_ask() {
    let zone = signed(&pops());
    for (at, kind) in [
        (ZONE, RecordType::SOA),
        (ZONE, RecordType::NS),
        (ZONE, RecordType::NAPTR),
        (ZONE, RecordType::A),
        (ZONE, RecordType::DNSKEY),
        (ZONE, RecordType::NSEC),
        (UDP, RecordType::SRV),
        ("2.sin1.sip.acme.example.", RecordType::AAAA),
    ] {
        let reply = ask_at(&zone, &secure(at, kind), NOW);
        assert!(reply.edns.as_ref().unwrap().flags().dnssec_ok);
        assert!(reply.answers.iter().any(|record| record.record_type() == kind), "{at} {kind}");
        for section in [&reply.answers, &reply.authorities, &reply.additionals] {
            verify(&zone, section);
        }
        let rrsig = rrsig(reply.answers.last().unwrap()).unwrap().input();
        let times = (rrsig.sig_inception.get(), rrsig.sig_expiration.get());
        let now = u32::try_from(NOW).unwrap();
        assert!(times.0 <= now - 3_600 && times.1 >= now + 86_400, "{times:?}");
        // Others get what an unsigned zone tells.
        let plain = query(at, kind);
        assert!(signatures(&ask_at(&zone, &plain, NOW)).is_empty());
    }
    let reply = ask_at(&zone, &secure(UDP, RecordType::RRSIG), NOW);
    let covered: Vec<_> = reply.answers.iter().map(|r| rrsig(r).unwrap().input()).collect();
    assert_eq!(covered.iter().map(|i| i.type_covered).collect::<Vec<_>>(), [RecordType::SRV]);
    let unsigned = super::zone(&pops());
    let reply = ask_at(&unsigned, &secure(ZONE, RecordType::DNSKEY), NOW);
    assert!(reply.answers.is_empty() && signatures(&reply).is_empty());
}

#[test]
fn a_client_may_be_denied_what_another_one_gets() {
    // Only the POP of another region has IPv6.
    let zone = signed(&pops());
    let reply = ask_at(&zone, &secure(ZONE, RecordType::AAAA), NOW);
    assert!(reply.answers.is_empty());
    assert!(is_denied(&reply, &name(ZONE), RecordType::AAAA));
    let mut far = secure(ZONE, RecordType::AAAA);
    let option = EdnsOption::Unknown(REGION, b"ap".to_vec());
    far.edns.as_mut().unwrap().options_mut().insert(option);
    assert_eq!(answers(&ask_at(&zone, &far, NOW))[0], "2001:db8::3");
}

#[test]
fn a_signature_is_made_once_an_hour_and_none_for_made_up_names() {
    let zone = signed(&pops());
    let at = |now| signatures(&ask_at(&zone, &secure(UDP, RecordType::SRV), now));
    // ECDSA has a random part: equal ones were made once.
    assert_eq!(at(NOW), at(NOW + 60));
    let before = at(NOW);
    assert_ne!(before, at(NOW + HOUR));
    let flood = (0..2_000).flat_map(|n| {
        let made_up = format!("x{}.{n}.sip.acme.example.", n * 7_919 % 1_000);
        signatures(&ask_at(&zone, &secure(&made_up, RecordType::A), NOW))
    });
    let made: BTreeSet<Vec<u8>> = flood.collect();
    assert!(made.len() < 12, "the SOA, and less than each name of the zone: {}", made.len());
}

#[test]
fn signed_answers_fit_by_leaving_out_what_was_not_asked_for() {
    let many: Vec<Pop> =
        (0..40).map(|n| pop(&format!("pop-{n}"), "eu", &format!("203.0.113.{n}"))).collect();
    let zone = signed(&many);
    let reply = ask_at(&zone, &secure(UDP, RecordType::SRV), NOW);
    assert!(!reply.metadata.truncation && reply.additionals.is_empty());
    assert_eq!(reply.answers.len(), 13);
    verify(&zone, &reply.answers);
    let mut small = secure(UDP, RecordType::SRV);
    small.edns.as_mut().unwrap().set_max_payload(512);
    let reply = ask_at(&zone, &small, NOW);
    assert!(reply.metadata.truncation && reply.answers.is_empty());
}

#[test]
fn a_file_without_such_a_key_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("dns.key");
    let error = || Signer::load("dns.dnssec_key", &path, &name(ZONE)).unwrap_err().to_string();
    assert!(error().starts_with("dns.dnssec_key ") && error().contains("cannot be read"));
    std::fs::write(&path, "x").unwrap();
    assert!(error().contains("holds no private key"), "{}", error());
    let other = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    std::fs::write(&path, other.serialize_pem()).unwrap();
    assert!(error().contains("holds no key of the required type"), "{}", error());
    assert!(signer::create("--out", &path).unwrap_err().to_string().contains("exists"));
}

proptest! {
    /// Whatever is asked for is there, or proven not to be.
    #[test]
    fn what_is_not_there_is_proven(
        labels in proptest::collection::vec(
            prop_oneof![proptest::collection::vec(any::<u8>(), 1..3),
                prop::sample::select(vec!["_udp", "sin1", "2", "fra1", "*"]).prop_map(Vec::from)],
            0..4),
        kind in prop_oneof![Just(RecordType::A), Just(RecordType::AAAA), Just(RecordType::SRV),
            Just(RecordType::TXT), Just(RecordType::DS)],
    ) {
        let below = |above: Name, label: &Vec<u8>| above.prepend_label(label.as_slice()).unwrap();
        let at = labels.iter().fold(name(ZONE), below);
        let mut message = secure(ZONE, kind);
        message.queries[0].set_name(at.clone());
        let zone = signed(&pops());
        let reply = ask_at(&zone, &message, NOW);
        verify(&zone, &reply.authorities);
        prop_assert!(!reply.answers.is_empty() || is_denied(&reply, &at, kind), "{reply}");
    }
}
