//! POPs with an address of each family: every peer is told one that it can reach.

use proto::time::Duration;

use super::script::act;
use super::world::World;

fn play(world: &mut World, script: &str) {
    for line in script.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        assert!(act(world, &words).is_some(), "{line}?\n{}", world.trace);
    }
}

fn after(script: &str) -> World {
    let mut world = World::new();
    play(&mut world, script);
    world
}

/// Returns where a phone was told to send media.
fn told(world: &World, phone: &str) -> String {
    world.phones[phone].told.map_or("nowhere".to_owned(), |told| told.to_string())
}

#[test]
fn a_call_between_families_has_an_address_of_each() {
    let world = after("ipv6 fra1\nalice calls +48221234567 pcmu\nivan answers pcmu\nalice acks\n");
    assert_eq!(told(&world, "alice"), "127.0.1.1:20000");
    assert_eq!(told(&world, "ivan"), "[2001:db8:1::1]:20002");
    let joined = world.trace.contains("join 2 and 6");
    assert!(joined && world.trace.contains("SendRecv [2001:db8::9]:4000"), "{}", world.trace);
}

/// Ivan signals over IPv6; his media is elsewhere at first.
#[test]
fn an_answer_has_an_address_of_the_family_of_its_offer() {
    let mut world = after("ipv6 fra1\n");
    let call = "ivan calls +4930901820 pcmu\nbob answers pcmu\nivan acks\n";
    for (media, script, expected) in [
        ("10.0.0.9", call, "127.0.1.1:20000"),
        ("2001:db8::9", "ivan reinvites pcmu\nivan acks\n", "[2001:db8:1::1]:20000"),
    ] {
        world.phones.get_mut("ivan").unwrap().media = media.parse().unwrap();
        play(&mut world, script);
        assert_eq!(told(&world, "ivan"), expected, "{}", world.trace);
    }
}

/// Nina's first server is dead, the next one speaks IPv6, and another program has our port there.
#[test]
fn the_next_server_of_a_trunk_may_be_of_the_other_family() {
    let mut world = after(
        "ipv6 fra1\nalice calls +431234567890 pcmu\nwait 1s\ntaken 20002 20003\nwait 3s\n\
         nina answers pcmu\nalice acks\nalice hangs up\nnina oks\n",
    );
    assert_eq!(told(&world, "nina"), "[2001:db8:1::1]:20004", "{}", world.trace);
    world.wait(Duration::from_secs(60));
    assert!(world.pops.values().all(|pop| pop.is_idle()), "{}", world.trace);
}

/// A call of Ivan to another POP.
const ABROAD: &str = "ivan calls +6561234567 pcmu\nwait 50ms\ncarol answers pcmu\nwait 50ms\n\
                      ivan acks\nwait 1s\ndies fra1\nlost fra1\n";

#[test]
fn who_takes_a_half_over_speaks_to_its_peer_in_its_family() {
    let world = after(&format!("ipv6 fra1\nipv6 sin1\n{ABROAD}ivan answers pcmu\n"));
    assert_eq!(told(&world, "ivan"), "[2001:db8:2::1]:20002", "{}", world.trace);
}

#[test]
fn an_heir_has_the_addresses_of_both_families() {
    let mut world = after(&format!("ipv6 fra1\nipv6 iad1\nheir of fra1 iad1\n{ABROAD}"));
    let in_place = "iad1 media: open 2 at [2001:db8:1::1]:20000";
    assert!(world.trace.contains(in_place), "{}", world.trace);
    assert_eq!(told(&world, "ivan"), "[2001:db8:1::1]:20000");
    play(&mut world, "hears iad1 2\nwait 1s\nreturns fra1\nwait 50ms\n");
    assert_eq!(told(&world, "ivan"), "[2001:db8:3::1]:20000", "{}", world.trace);
}

/// Ivan signals over IPv6 and Bob over IPv4, and each has media only at the other version. Returns the world, and
/// for each of them their number and our address for their media.
fn crossed() -> [(World, &'static str, &'static str, &'static str); 2] {
    [
        ("ivan", "10.0.0.9", "+48221234567", "127.0.1.1:"),
        ("bob", "2001:db8::9", "+4930901820", "[2001:db8:1::1]:"),
    ]
    .map(|(name, media, number, ours)| {
        let mut world = after("ipv6 fra1\n");
        world.phones.get_mut(name).unwrap().media = media.parse().unwrap();
        (world, name, number, ours)
    })
}

#[test]
fn a_rejected_offer_is_made_at_the_other_family_and_later_ones_begin_there() {
    for (mut world, name, number, ours) in crossed() {
        let dial = format!("alice calls {number} pcmu\n");
        let talk = format!("{name} answers pcmu\nalice acks\nalice hangs up\n{name} oks\n");
        play(&mut world, &dial);
        assert!(!told(&world, name).starts_with(ours));
        play(&mut world, &format!("{name} rejects 488\n"));
        assert!(world.trace.contains(&format!("-> {name}: INVITE 2 ")), "{}", world.trace);
        assert!(told(&world, name).starts_with(ours), "{}", world.trace);

        play(&mut world, &format!("{talk}{dial}"));
        assert!(told(&world, name).starts_with(ours), "{}", world.trace);
        play(&mut world, &talk);
        world.phones.get_mut(name).unwrap().told = None;
        play(
            &mut world,
            &format!("{name} calls +6561234567\nwait 50ms\ncarol answers pcmu\nwait 50ms\n"),
        );
        assert!(told(&world, name).starts_with(ours), "{}", world.trace);
    }
}

#[test]
fn an_offer_that_is_rejected_at_both_families_fails() {
    let world =
        after("ipv6 fra1\nalice calls +48221234567 pcmu\nivan rejects 488\nivan rejects 488\n");
    assert_eq!(world.trace.matches("-> ivan: INVITE").count(), 2, "{}", world.trace);
    assert!(world.trace.contains("-> alice: 488"), "{}", world.trace);
}

#[test]
fn an_answer_of_the_other_family_is_followed_by_an_offer_of_that_one() {
    for (mut world, name, number, ours) in crossed() {
        play(&mut world, &format!("alice calls {number} pcmu\n{name} answers pcmu\nalice acks\n"));
        assert!(told(&world, name).starts_with(ours), "{}", world.trace);
        play(
            &mut world,
            &format!("{name} answers pcmu\nwait 5s\nalice hangs up\n{name} oks\nwait 60s\n"),
        );
        assert_eq!(
            world.trace.matches(&format!("-> {name}: INVITE")).count(),
            2,
            "{}",
            world.trace
        );
        assert!(world.pops.values().all(|pop| pop.is_idle()), "{}", world.trace);
    }
}
