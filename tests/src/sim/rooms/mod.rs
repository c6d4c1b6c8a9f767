//! A contact centre on the real cores of three POPs and three application nodes, with audio. People consult,
//! supervise, take over, dial and confer at random, and meanwhile hang up, reload, and lose POPs and nodes.
#![allow(clippy::indexing_slicing, reason = "a missing field of JSON reads as null")]

mod check;
mod mesh;
mod pages;
mod phones;
mod view;

use std::collections::BTreeMap;

use chaos::rng::Rng;
use proto::time::{Duration, Instant};
use serde_json::{Value, json};

pub use self::check::STAGES;
use self::mesh::{MEMBERS, Mesh};
use self::pages::Page;
use self::phones::{AGENTS, CUSTOMERS, EXPERT, PHONES, Phones, SUPERVISOR};
use self::view::{CONFERENCE, HOTLINE};

const STEP: Duration = Duration::from_millis(5);
const ACTIONS: usize = 50;
/// Longer than the recovery of an agent, and the wait for a lost guest.
const SETTLING: Duration = Duration::from_secs(50);

struct World {
    rng: Rng,
    mesh: Mesh,
    phones: Phones,
    /// Those of the agents and the supervisor have the indexes of their phones. The last is a service's.
    pages: Vec<Page>,
    /// In the other runs, no customer may ever hear the supervisor.
    may_barge: bool,
    callbacks: u32,
}

/// Returns what went wrong, and counts the stages that calls were found in.
pub fn run(seed: u64, stages: &mut BTreeMap<&'static str, u32>) -> Vec<String> {
    let mut world = World {
        rng: Rng::split(seed, "people"),
        mesh: Mesh::new(seed),
        phones: Phones::new(seed),
        pages: (0..=SUPERVISOR + 1).map(Page::new).collect(),
        may_barge: seed.is_multiple_of(2),
        callbacks: 0,
    };
    world.wait(Duration::from_secs(2));
    for _ in 0..ACTIONS {
        world.act();
        // Short pauses let an action meet the effects of the previous one.
        let pause_ms = world.pick(&[100, 500, 3_000, 3_000]);
        let pause = Duration::from_millis(world.rng.below(pause_ms));
        world.wait(pause);
        world.count_stages(stages);
    }
    // A queue that is not empty would keep changing who talks to whom.
    world.pages.iter_mut().for_each(|page| page.takes_calls = false);
    world.wait(SETTLING);
    let mut complaints = world.check_conversations();
    world.pages.iter_mut().for_each(Page::withdraw_callbacks);
    for phone in CUSTOMERS {
        world.phones.hang_up(phone, false, world.mesh.now);
    }
    world.phones.is_refusing = true;
    world.wait(SETTLING + SETTLING / 2);
    complaints.extend(world.check_end());
    complaints
}

impl World {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        let index = self.rng.below(all.len() as u64) as usize;
        all.get(index).cloned().expect("something to pick from")
    }

    fn wait(&mut self, time: Duration) {
        let end = self.mesh.now + time;
        while self.mesh.now < end {
            let now = self.mesh.now + STEP;
            self.phones.step(&mut self.mesh, now);
            for (index, page) in self.pages.iter_mut().enumerate() {
                page.step(&mut self.mesh, index < PHONES && self.phones.has_call(index));
            }
            self.mesh.step(now);
        }
    }

    fn act(&mut self) {
        let now = self.mesh.now;
        let customer = self.pick(&Vec::from_iter(CUSTOMERS));
        let is_idle = !self.phones.has_call(customer);
        let is_quiet = self.answered_items().is_empty();
        match self.rng.below(if is_quiet { 4 } else { 22 }) {
            0..2 if is_idle => self.phones.dial(customer, HOTLINE, &self.mesh),
            2 if is_idle => self.phones.dial(customer, CONFERENCE, &self.mesh),
            3 if is_idle && self.rng.below(2) == 0 => {
                let agent = self.pick(&Vec::from_iter(AGENTS));
                self.send(agent, json!({ "type": "dial", "to": phones::number(customer) }));
            }
            3 if is_idle => {
                self.callbacks += 1;
                let id = format!("callback-{}", self.callbacks);
                let service = self.pages.last_mut().expect("a service");
                service.put_callback(id, &phones::number(customer));
            }
            4..6 => {
                let phone = self.rng.below(PHONES as u64) as usize;
                self.note(&format!("{phone} hangs up"));
                self.phones.hang_up(phone, false, now);
            }
            6..8 => {
                let user = self.rng.below(SUPERVISOR as u64 + 1) as usize;
                self.note(&format!("{user} reloads"));
                self.phones.hang_up(user, true, now);
                self.pages.get_mut(user).expect("a page").reload(&mut self.mesh);
            }
            8..10 => {
                let member = self.rng.below(MEMBERS as u64) as usize;
                self.mesh.kill(member);
            }
            _ if is_quiet => {}
            _ => self.command(),
        }
    }

    /// Returns the agents with the calls that they have.
    fn answered_items(&self) -> Vec<(usize, Value)> {
        let pages = self.pages.iter().enumerate();
        let items = pages.flat_map(|(agent, page)| page.items().map(move |it| (agent, it.clone())));
        items.filter(|(_, item)| item["state"] == "active" || item["state"] == "held").collect()
    }

    fn command(&mut self) {
        let (agent, item) = self.pick(&self.answered_items());
        let colleague = pages::name(self.pick(&Vec::from_iter(AGENTS)));
        let to = self.pick(&[
            json!({ "agent": colleague }),
            json!({ "queue": "support" }),
            json!({ "number": phones::number(EXPERT) }),
        ]);
        let mode = self.pick(&["listen", "whisper", "whisper", "off", "barge", "barge"]);
        let is_monitored = !self.pages[SUPERVISOR].monitor_mode(&item).is_null();
        let mode = match mode {
            "barge" if !self.may_barge => "listen",
            "off" | "listen" if self.may_barge && is_monitored => "take_over",
            mode => mode,
        };
        let (user, mut command) = match (self.rng.below(12), check::is_consulting(&item)) {
            (0..3, _) => (SUPERVISOR, json!({ "type": "monitor", "mode": mode })),
            (3, _) => (agent, json!({ "type": "hold", "on": item["state"] == "active" })),
            (4, false) => (agent, json!({ "type": "transfer", "to": to })),
            (_, false) => (agent, json!({ "type": "consult", "to": to })),
            (4..7, true) => (agent, json!({ "type": "end" })),
            (7, true) => (agent, json!({ "type": "drop" })),
            (_, true) => {
                let with = self.pick(&["caller", "guest", "all", "all"]);
                (agent, json!({ "type": "talk", "with": with }))
            }
        };
        command["ticket"] = item["ticket"].clone();
        self.send(user, command);
    }

    fn send(&mut self, user: usize, command: Value) {
        self.pages.get_mut(user).expect("a page").send(command);
    }

    fn note(&mut self, line: &str) {
        self.mesh.trace.note(self.mesh.now, format_args!("{line}"), &[]);
    }

    fn last(&self, time: Duration) -> std::ops::Range<Instant> {
        self.mesh.now.before(time)..self.mesh.now
    }
}
