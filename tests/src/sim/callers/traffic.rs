//! Synthetic calls to a tenant's block of 1,000 numbers, of which every tenth is a honeypot.

use chaos::rng::Rng;
use proto::time::Duration;

pub(super) const NUMBERS: u64 = 1_000;
const DAY_S: f64 = 8.0 * 3_600.0;
/// Of each abuse pattern.
const CAMPAIGNS: usize = 2;

pub const HONEST: [&str; 4] = ["single calls", "redials", "switchboards", "rush after an outage"];
pub const ABUSE: [&str; 8] = [
    "flood",
    "harassment",
    "one-ring scam",
    "sequential dialler",
    "invalid caller IDs",
    "spoofed own numbers",
    "random dialler",
    "forged signatures",
];
/// Only its calls to honeypots can be told from honest ones.
pub const ROTATING: &str = "a new valid caller ID for each call";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Signature {
    None,
    Valid,
    Forged,
}

#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) pattern: &'static str,
    pub(super) at: Duration,
    pub(super) region: usize,
    pub(super) from: String,
    pub(super) to: u64,
    /// Until the answer, or until the caller gives up.
    pub(super) rings: Duration,
    pub(super) talks: Option<Duration>,
    pub(super) signature: Signature,
}

pub(super) fn number(index: u64) -> String {
    format!("+1202555{index:04}")
}

pub(super) const fn is_honeypot(index: u64) -> bool {
    index % 10 == 7
}

struct Traffic<'a> {
    rng: &'a mut Rng,
    calls: Vec<Call>,
}

pub(super) fn draw(rng: &mut Rng, honest_calls: usize) -> Vec<Call> {
    let mut traffic = Traffic { rng, calls: Vec::new() };
    let switchboards = [(); 5].map(|()| traffic.caller());
    let outage_s = traffic.between(0.0, DAY_S);
    let [single, redials, switchboard, rush] = HONEST;
    for (pattern, percent) in [(single, 55), (redials, 70), (switchboard, 85), (rush, 100)] {
        while traffic.calls.len() < honest_calls * percent / 100 {
            let at_s = traffic.between(0.0, DAY_S);
            let mut call = traffic.honest_call(pattern, at_s);
            if pattern == switchboard {
                call.from = traffic.pick(&switchboards);
            } else if pattern == rush {
                call.at = Duration::from_secs_f64(outage_s + traffic.between(0.0, 600.0));
                traffic.redial(&mut call, 0.6);
            } else if pattern == redials {
                traffic.redial(&mut call, 0.5);
            } else if traffic.rng.below(30) == 0 {
                (call.from, call.signature) = ("anonymous".into(), Signature::None);
            }
            traffic.calls.push(call);
        }
    }
    traffic.calls.truncate(honest_calls);
    for pattern in ABUSE.into_iter().chain([ROTATING]) {
        (0..CAMPAIGNS).for_each(|_| traffic.add_campaign(pattern, honest_calls));
    }
    traffic.calls
}

impl Traffic<'_> {
    fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * self.rng.next_f64()
    }

    fn seconds(&mut self, (low, high): (f64, f64)) -> Duration {
        Duration::from_secs_f64(self.between(low, high))
    }

    #[allow(clippy::indexing_slicing, reason = "the index is drawn below the length")]
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize].clone()
    }

    fn caller(&mut self) -> String {
        let area = self.pick(&[212, 312, 415, 617, 713]);
        format!("+1{area}{}", 2_000_000 + self.rng.below(8_000_000))
    }

    fn extension(&mut self) -> u64 {
        let index = self.rng.below(NUMBERS);
        index + u64::from(is_honeypot(index))
    }

    /// Half go to the hotline. One in ten is abandoned, and the others last three minutes on average.
    fn honest_call(&mut self, pattern: &'static str, at_s: f64) -> Call {
        let talk_s = 1.0 - 180.0 * (1.0 - self.rng.next_f64()).ln();
        Call {
            pattern,
            at: Duration::from_secs_f64(at_s),
            region: self.pick(&[0, 1, 2]),
            from: self.caller(),
            to: if self.rng.below(2) == 0 { 0 } else { self.extension() },
            rings: self.seconds((0.5, 30.0)),
            talks: (self.rng.below(10) > 0).then(|| Duration::from_secs_f64(talk_s)),
            signature: self.pick(&[Signature::None, Signature::Valid]),
        }
    }

    /// Adds attempts that the caller gives up, and moves `call` after them.
    fn redial(&mut self, call: &mut Call, fails_again: f64) {
        loop {
            let attempt = Call { rings: self.seconds((1.0, 40.0)), talks: None, ..call.clone() };
            call.at += attempt.rings + self.seconds((3.0, 90.0));
            call.region = self.pick(&[0, 1, 2]);
            self.calls.push(attempt);
            if self.rng.next_f64() >= fails_again {
                return;
            }
        }
    }

    /// One caller makes 100 to 400 calls, through all POPs. A small run has the shortest campaigns.
    fn add_campaign(&mut self, pattern: &'static str, honest_calls: usize) {
        let length = 100 + self.rng.below(honest_calls as u64 * 3 / 100 + 1);
        let mut at = self.seconds((0.0, DAY_S / 2.0));
        let (caller, victim, first) = (self.caller(), self.extension(), self.rng.below(NUMBERS));
        let step = 1 + self.rng.below(2);
        for n in 0..length {
            // A robocall plays its message to whoever answers.
            let mut call = Call {
                pattern,
                at,
                region: self.pick(&[0, 1, 2]),
                from: caller.clone(),
                to: self.rng.below(NUMBERS),
                rings: self.seconds((3.0, 10.0)),
                talks: Some(self.seconds((12.0, 45.0))),
                signature: Signature::None,
            };
            let mut pause = (35.0, 90.0);
            match pattern {
                "flood" => (call.to, pause) = (0, (0.1, 3.0)),
                "harassment" => (call.to, call.talks) = (victim, Some(self.seconds((1.0, 12.0)))),
                "one-ring scam" => (call.rings, call.talks) = (self.seconds((0.5, 4.0)), None),
                "sequential dialler" => call.to = (first + n * step) % NUMBERS,
                "invalid caller IDs" => {
                    let prefix = self.pick(&["+1123", "+1312055", "+131255501", "+999", "+4900"]);
                    call.from = format!("{prefix}{}", 1_000 + self.rng.below(9_000));
                }
                "spoofed own numbers" => call.from = number(self.rng.below(NUMBERS)),
                "forged signatures" => {
                    (call.from, call.signature) = (self.caller(), Signature::Forged)
                }
                ROTATING => call.from = self.caller(),
                _ => {}
            }
            at += self.seconds(pause);
            self.calls.push(call);
        }
    }
}
