//! Stories of logins.

use super::Outcome::{Accepted, UnknownUser, WrongPassword};
use super::*;

#[derive(Default)]
struct Listener {
    bans: Bans,
    now: Instant,
    is_emergency: bool,
}

impl Listener {
    /// Takes a second, and returns whether the password was looked at.
    fn knock(&mut self, source: &str, user: &str, outcome: Outcome) -> bool {
        self.now += Duration::from_secs(1);
        let source = source.parse().unwrap();
        let is_emergency = self.is_emergency;
        let login = Login { source, user, is_emergency };
        let is_heard = self.bans.bars(&login, self.now).is_none();
        if is_heard {
            self.bans.note(&login, outcome, self.now);
        }
        is_heard
    }

    fn offences(&self) -> Vec<BanReason> {
        self.bans.list(self.now).map(|ban| ban.offence).collect()
    }
}

#[test]
fn a_phone_with_an_old_password_locks_out_nobody_else_behind_its_nat() {
    let mut listener = Listener::default();
    listener.knock("192.0.2.1:1", "201", Accepted);
    let tries = (0..3_600).filter(|_| listener.knock("192.0.2.1:2", "201", WrongPassword)).count();
    assert!(tries < 40, "{tries}");
    assert!(
        listener.knock("192.0.2.1:1", "201", Accepted)
            && listener.knock("192.0.2.1:3", "202", Accepted)
    );
    assert_eq!(listener.offences(), [BanReason::Guessing]);
    listener.now += Duration::from_secs(600);
    assert!(listener.knock("192.0.2.1:2", "201", Accepted));
}

#[test]
fn extensions_in_sequence_ban_a_whole_ipv6_network_until_it_is_lifted() {
    let mut listener = Listener::default();
    let mut knock =
        |n| listener.knock(&format!("[2001:db8::{n}]:1"), &format!("{n}@b2"), UnknownUser);
    assert_eq!((100..200).filter(|n| knock(*n)).count(), 5);
    assert_eq!(listener.offences(), [BanReason::Sequence]);
    assert_eq!(listener.bans.lift("2001:db8::7".parse().unwrap(), listener.now), 1);
    assert!(listener.knock("[2001:db8::1]:1", "300", Accepted));
}

#[test]
fn a_scanner_in_an_office_does_not_lock_out_its_phones() {
    let mut listener = Listener::default();
    listener.knock("192.0.2.1:1", "anna", Accepted);
    let names =
        ('a'..='z').filter(|name| listener.knock("192.0.2.1:2", &name.to_string(), UnknownUser));
    assert_eq!(names.count(), 11);
    assert_eq!(listener.offences(), [BanReason::Scanning]);
    assert!(listener.knock("192.0.2.1:9", "anna", Accepted));
}

#[test]
fn emergency_calls_are_no_quick_way_to_guess() {
    let mut listener = Listener::default();
    while listener.knock("192.0.2.1:1", "201", WrongPassword) {}
    listener.is_emergency = true;
    assert_eq!((0..50).filter(|_| listener.knock("192.0.2.1:1", "201", WrongPassword)).count(), 10);
}

#[test]
fn nor_are_emergency_calls_under_many_names() {
    let mut bans = Bans::default();
    let now = Instant::from_millis(100_000);
    let source = "192.0.2.1:1".parse().unwrap();
    bans.note(&Login { source, user: "anna", is_emergency: false }, Accepted, now);
    let mut heard = 0;
    for number in 0..1_000 {
        let user = number.to_string();
        let login = Login { source, user: &user, is_emergency: true };
        if bans.bars(&login, now).is_none() {
            bans.note(&login, WrongPassword, now);
            heard += 1;
        }
    }
    assert_eq!(heard, 11);
    let moved = "192.0.2.1:2".parse().unwrap();
    assert_eq!(bans.bars(&Login { source: moved, user: "anna", is_emergency: true }, now), None);
    let newcomer = Login { source, user: "ben", is_emergency: true };
    assert_eq!(bans.bars(&newcomer, now + Duration::from_secs(1)), None);
}

#[test]
fn a_botnet_gets_one_guess_an_address_and_fills_no_memory() {
    let mut listener = Listener::default();
    for n in 0..2 * SUSPECTS_MAX {
        let source = format!("10.0.{}.{}:1", n / 256, n % 256);
        assert!(listener.knock(&source, "201", WrongPassword));
        assert_eq!(listener.knock(&source, "201", WrongPassword), n < 9);
    }
    assert!(listener.bans.suspects.len() <= SUSPECTS_MAX);
    assert!(listener.knock("192.0.2.1:1", "201", Accepted));
}

#[test]
fn phones_that_ask_under_their_extensions_and_then_log_in_are_no_scanner() {
    let mut listener = Listener::default();
    for extension in 200..220 {
        for source in ["192.0.2.1:1", "192.0.2.66:1"] {
            listener.bans.note_probe(source.parse().unwrap(), &extension.to_string(), listener.now);
        }
    }
    assert!(listener.knock("192.0.2.1:1", "anna", Accepted));
    let bans =
        listener.bans.note_probe("192.0.2.1:1".parse().unwrap(), "220", listener.now + GRACE);
    assert_eq!(bans.iter().map(|ban| ban.source.to_string()).collect::<Vec<_>>(), ["192.0.2.66"]);
}
