//! Call records: one JSON object per line in `data_dir/cdr.jsonl`, and an event for the outbox.
//!
//! A thread of its own writes, so that a slow disk delays no call. Numbers stand in full here and in the copies;
//! the files are readable by their owner and group only.

mod claims;
mod copies;
mod disk;
pub(crate) mod export;
mod failures;
mod files;
mod journal;
mod line;
pub(crate) mod retention;
pub(crate) mod search;
mod store;

use std::io;
use std::path::Path;
use std::sync::PoisonError;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;

use app_core::call_params::describe_check;
use pop_core::call::{Cdr, CdrRole, Settlement};
use pop_core::caps::Alarm;
use proto::e164::E164;
use proto::id::{CallId, PopId};
use proto::time::Instant;
use serde_json::json;

pub use self::claims::Claims;
pub use self::copies::{Copies, PendingCopy};
use self::disk::{Decisions, Disk, Ending, Entry, QUEUE_MAX};
use self::failures::Failures;
use self::files::append;
use crate::clock::{Clock, rfc3339};
use crate::drops::{Drops, Reason};
use crate::outbox::{CALL_EGRESS_ENDED, CALL_ENDED, Event, FRAUD_ALARM, Outbox};

/// Up to this many decisions wait beside the queue, so that they displace no record.
const DECISIONS_MAX: usize = 65_536;

pub struct Writer {
    queue: Option<SyncSender<Entry>>,
    outbox: Outbox,
    thread: Option<JoinHandle<()>>,
    clock: Clock,
    drops: Drops,
    failures: Failures,
    recovered: Vec<CallId>,
    decisions: Decisions,
    claims: Claims,
}

impl Writer {
    pub fn start(data_dir: &Path, clock: Clock, drops: Drops, outbox: Outbox) -> io::Result<Self> {
        let claims = Claims::new(data_dir, drops.clone(), outbox.clone());
        let disk = Disk::open(data_dir, claims.clone(), drops.clone(), outbox.clone());
        let recovered = disk.provisional_calls();
        let (queue, entries) = sync_channel(QUEUE_MAX);
        let decisions = Decisions::default();
        let thread = std::thread::Builder::new().name("cdr".into()).spawn({
            let decisions = decisions.clone();
            move || disk.run(&entries, &decisions)
        })?;
        Ok(Self {
            queue: Some(queue),
            outbox,
            thread: Some(thread),
            clock,
            drops,
            failures: Failures::default(),
            recovered,
            decisions,
            claims,
        })
    }

    pub fn claims(&self) -> Claims {
        self.claims.clone()
    }

    /// Returns the calls whose records the previous process has left provisional.
    pub fn take_recovered(&mut self) -> Vec<CallId> {
        std::mem::take(&mut self.recovered)
    }

    /// Writes one record, soon, and logs it if the call failed. Returns its copy if it is billed.
    pub fn write(&mut self, cdr: &Cdr, is_provisional: bool) -> Option<PendingCopy> {
        self.failures.log(cdr);
        let line = line::write(cdr, &self.clock);
        if cdr.role == CdrRole::Egress {
            let event = self.egress_event(cdr, line.trim_end());
            self.enqueue(Entry::Unbilled { line: Some(line), event });
            return None;
        }
        let mut copy = PendingCopy::new(cdr.call_id, line.clone());
        let at = self.clock.wall(cdr.ended);
        self.enqueue(Entry::Billable {
            call: cdr.call_id,
            line,
            ending: Ending { at, is_only_record: cdr.details.is_only_record },
            // An app does not wait: it bills nothing, and a dialler needs to know at once.
            for_app: self.event_for_app(cdr),
            on_disk: is_provisional.then(|| copy.await_own_disk()),
        });
        Some(copy)
    }

    pub fn write_interim(&self, cdr: &Cdr) {
        self.enqueue(Entry::Interim { call: cdr.call_id, line: line::write(cdr, &self.clock) });
    }

    pub fn close_interim(&self, call: CallId, ended: Instant) {
        self.enqueue(Entry::Closed { call, ended: self.clock.wall(ended) });
    }

    pub fn write_partial(&self, cdr: &Cdr) {
        self.enqueue(Entry::Partial { line: line::write(cdr, &self.clock) });
    }

    /// Exports or discards a provisional record.
    pub fn settle(&self, call: CallId, settlement: Settlement) {
        self.decide(Entry::Settled { call, settlement });
    }

    fn enqueue(&self, entry: Entry) {
        let Some(queue) = &self.queue else { return };
        let Err(TrySendError::Full(entry) | TrySendError::Disconnected(entry)) =
            queue.try_send(entry)
        else {
            return;
        };
        match entry {
            Entry::Billable { call, line, ending, .. } => {
                files::log_lost(&line, &self.drops);
                self.decide(Entry::Closed { call, ended: ending.at });
            }
            Entry::Unbilled { line: Some(line), .. } | Entry::Partial { line } => {
                files::log_lost(&line, &self.drops);
            }
            Entry::Closed { .. } => self.decide(entry),
            _ => self.drops.count(Reason::CdrNotWritten),
        }
    }

    fn decide(&self, decision: Entry) {
        let mut decisions = self.decisions.lock().unwrap_or_else(PoisonError::into_inner);
        if decisions.len() >= DECISIONS_MAX {
            // Its record is exported when the process ends or the next one starts.
            return self.drops.count(Reason::CdrNotWritten);
        }
        decisions.push(decision);
        if let Some(queue) = self.queue.as_ref().filter(|_| decisions.len() == 1) {
            // A full queue wakes the thread by itself.
            let _ = queue.try_send(Entry::Wake);
        }
    }

    /// Hands an alarm to the outbox. It has no line among the records.
    pub fn write_alarm(&self, alarm: &Alarm, pop: &PopId) {
        if !self.outbox.wants(FRAUD_ALARM) {
            return;
        }
        let data = json!({
            "kind": alarm.kind.name(), "subject": alarm.subject, "about": alarm.about,
            "stops_calls": alarm.stops_calls, "pop": pop.as_str(),
        });
        let now = self.clock.now();
        let id = format!("alarm-{pop}-{}", now.as_nanos());
        let event = Some(Event::new(FRAUD_ALARM, id, self.clock.wall(now), &data.to_string()));
        self.enqueue(Entry::Unbilled { line: None, event });
    }

    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Leaves out what is the operator's, such as trunks and prices, and a withheld number.
    fn event_for_app(&self, cdr: &Cdr) -> Option<Event> {
        let app = cdr.details.app.as_deref()?;
        let apps =
            Some(self.outbox.find_subscribers(Some(app), None)).filter(|all| !all.is_empty())?;
        let wall = |at| rfc3339(self.clock.wall(at));
        let mut data = json!({
            "call_id": cdr.call_id.to_string(),
            "app": app,
            "parent_call_id": cdr.details.parent.map(|id| id.to_string()),
            "direction": if cdr.trunk_in.is_some() { "inbound" } else { "outbound" },
            "from": cdr.from.as_ref().filter(|_| !cdr.details.withheld).map(E164::as_str),
            "to": cdr.to.as_str(),
            "started": wall(cdr.started),
            "answered": cdr.answered.map(wall),
            "ended": wall(cdr.ended),
            "cause": cdr.cause.name(),
            "status": cdr.status,
        });
        if let Some((fields, check)) = data.as_object_mut().zip(cdr.details.check.as_deref()) {
            fields.extend(describe_check(check));
        }
        // The rules were those of the number that has forwarded the call.
        if let Some(fields) = data.as_object_mut().filter(|_| cdr.details.diverted_by.is_some()) {
            fields.remove("screening");
        }
        let time = self.clock.wall(cdr.ended);
        Some(
            Event::new(CALL_ENDED, cdr.call_id.to_string(), time, &data.to_string()).for_apps(apps),
        )
    }

    fn egress_event(&self, cdr: &Cdr, json: &str) -> Option<Event> {
        self.outbox.wants(CALL_EGRESS_ENDED).then(|| {
            let id = format!("{}-{}-{}", cdr.call_id, cdr.pop, cdr.started.as_nanos());
            Event::new(CALL_EGRESS_ENDED, id, self.clock.wall(cdr.ended), json)
        })
    }
}

impl Drop for Writer {
    /// Waits until everything is on disk.
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // It cannot panic: nothing to report.
            let _ = thread.join();
        }
    }
}

/// Returns which part of the call a POP has, in records and on the status page.
pub const fn role(role: CdrRole) -> &'static str {
    match role {
        CdrRole::Egress => "egress",
        CdrRole::Ingress => "ingress",
        CdrRole::Local => "local",
    }
}

#[cfg(test)]
mod tests {
    use pop_core::call::{CalledParty, EndCause};
    use pop_media::codec::Codec;
    use pop_media::media::QualityReport;
    use proto::id::TrunkId;
    use serde_json::Value;

    use super::*;

    pub(super) fn cdr() -> Cdr {
        Cdr {
            call_id: CallId([7; 16]),
            pop: PopId::new("fra1").unwrap(),
            role: CdrRole::Ingress,
            from: None,
            to: CalledParty::Number(E164::parse("+4930123456").unwrap()),
            trunk_in: Some(TrunkId::new("pbx").unwrap()),
            trunk_out: None,
            peer: Some(PopId::new("sin1").unwrap()),
            started: Instant::ZERO,
            ringing: None,
            answered: Some(Instant::from_millis(1)),
            ended: Instant::from_millis(2_501),
            cause: EndCause::CallerHungUp,
            status: 200,
            attempts: 1,
            moved_from: None,
            codec_in: Some(Codec::Opus),
            codec_out: None,
            quality_in: Some(QualityReport { received: 1, mos: 4.25, ..QualityReport::default() }),
            quality_out: None,
            details: pop_core::call::Details::default(),
        }
    }

    pub(super) fn to_json(cdr: &Cdr) -> Value {
        serde_json::from_str(&line::write(cdr, &Clock::start())).unwrap()
    }

    #[test]
    fn each_record_is_one_line_also_after_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cdr.jsonl");
        let writer = || {
            Writer::start(directory.path(), Clock::start(), Drops::default(), Outbox::default())
                .unwrap()
        };
        let mut first = writer();
        (0..3).for_each(|_| drop(first.write(&cdr(), false)));
        drop(first);
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 3);
        assert!(text.starts_with(r#"{"call_id":"0707"#));
        let line = &lines[0];
        assert_eq!(line["to"], "+4930123456");
        assert_eq!(line["from"], Value::Null);
        assert_eq!(line["cause"], "caller_hung_up");
        assert_eq!(line["talk_seconds"], 2.5);
        assert_eq!(line["quality_in"]["mos"], 4.25);
        assert_eq!(line["quality_in"]["mos_min"], Value::Null, "no 5 s of it");
        std::fs::rename(&path, directory.path().join("cdr.jsonl.1")).unwrap();
        let mut second = writer();
        second.write(&cdr(), false);
        drop(second);
        assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 1);
    }

    #[test]
    fn a_provisional_record_is_exported_once_unless_another_pop_bills_the_call() {
        let [crashed, restarted] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let start = |dir: &Path| {
            Writer::start(dir, Clock::start(), Drops::default(), Outbox::default()).unwrap()
        };
        let calls = [1, 2, 3].map(|byte| CallId([byte; 16]));
        let mut writer = start(crashed.path());
        for call_id in calls {
            let copy = writer.write(&Cdr { call_id, ..cdr() }, true).unwrap();
            copy.on_disk.unwrap().blocking_recv().unwrap_err();
        }
        assert!(!crashed.path().join("cdr.jsonl").exists());
        let [from, to] = [&crashed, &restarted].map(|dir| dir.path().join("provisional.jsonl"));
        std::fs::copy(from, &to).unwrap();

        let mut writer = start(restarted.path());
        assert_eq!(writer.take_recovered(), calls);
        writer.settle(calls[0], Settlement::Discarded);
        writer.settle(calls[1], Settlement::Confirmed);
        writer.settle(calls[1], Settlement::Confirmed);
        drop(writer);
        let text = std::fs::read_to_string(restarted.path().join("cdr.jsonl")).unwrap();
        assert_eq!(calls.map(|call| text.matches(&call.to_string()).count()), [0, 1, 1]);
        assert!(!to.exists());
        let partial = std::fs::read_to_string(restarted.path().join("partial.jsonl")).unwrap();
        assert!(partial.contains(&calls[0].to_string()));
    }

    #[test]
    fn a_call_in_progress_ends_when_its_pop_was_last_alive() {
        let [crashed, restarted] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let clock = Clock::start();
        let start = |dir: &Path| Writer::start(dir, clock, Drops::default(), Outbox::default());
        let mut writer = start(crashed.path()).unwrap();
        let now = clock.now();
        let interim = Cdr { answered: Some(now), ended: now, cause: EndCause::PopLost, ..cdr() };
        let over = Cdr { call_id: CallId([8; 16]), ..interim.clone() };
        writer.write_interim(&interim);
        writer.write_interim(&over);
        writer.write(&Cdr { cause: EndCause::CallerHungUp, ..over }, false);
        let [from, to] = [&crashed, &restarted].map(|dir| dir.path().join("running.jsonl"));
        while !std::fs::read_to_string(&from).is_ok_and(|text| text.contains("alive")) {
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        std::fs::copy(from, &to).unwrap();

        drop(start(restarted.path()));
        let partial = std::fs::read_to_string(restarted.path().join("partial.jsonl")).unwrap();
        let record: Value = serde_json::from_str(&partial).unwrap();
        assert_eq!(record["call_id"], interim.call_id.to_string());
        assert!(record["talk_seconds"].as_f64().unwrap() > 0.5, "{record}");
        assert!(!to.exists() && !restarted.path().join("cdr.jsonl").exists());
    }

    #[test]
    fn a_record_that_cannot_be_written_is_counted() {
        let drops = Drops::default();
        let nowhere = Path::new("/nonexistent");
        let mut writer =
            Writer::start(nowhere, Clock::start(), drops.clone(), Outbox::default()).unwrap();
        writer.write(&cdr(), false);
        drop(writer);
        assert_eq!(drops.get(Reason::CdrNotWritten), 1);
    }
}
