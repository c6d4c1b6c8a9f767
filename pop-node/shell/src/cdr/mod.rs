//! Call records: one JSON object per line in `data_dir/cdr.jsonl`, and an event for the outbox.
//!
//! A thread of its own writes, so that a slow disk delays no call. A record that cannot be
//! written goes to the log as a whole: it is money. Numbers stand in full here and in the copies;
//! the file is readable by its owner and group only.

mod copies;
mod failures;
pub(crate) mod price;
pub(crate) mod search;
mod store;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use pop_core::call::{Cdr, CdrRole};
use pop_core::caps::Alarm;
use pop_media::codec::Codec;
use proto::call::SipSide;
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use serde_json::{Value, json};

pub use self::copies::Copies;
use self::failures::Failures;
use crate::clock::{Clock, rfc3339};
use crate::drops::{Drops, Reason};
use crate::outbox::{CALL_EGRESS_ENDED, CALL_ENDED, Event, FRAUD_ALARM, Outbox};
use crate::quality;

/// Up to this many records may wait for the disk: ten seconds of the busiest POP.
const QUEUE_MAX: usize = 4_096;
/// Up to this many records are written at once.
const BATCH_MAX: usize = 1_024;
/// Records gather this long after a sync, so that a busy POP does not sync for each call.
const BATCH_DELAY: Duration = Duration::from_millis(20);

struct Entry {
    line: String,
    /// The events that an outbox or an app wants.
    events: [Option<Event>; 2],
}

pub struct Writer {
    queue: Option<SyncSender<Entry>>,
    outbox: Outbox,
    thread: Option<JoinHandle<()>>,
    clock: Clock,
    drops: Drops,
    failures: Failures,
}

impl Writer {
    pub fn start(data_dir: &Path, clock: Clock, drops: Drops, outbox: Outbox) -> io::Result<Self> {
        let path = data_dir.join("cdr.jsonl");
        let (queue, records) = sync_channel(QUEUE_MAX);
        let thread = std::thread::Builder::new().name("cdr".into()).spawn({
            let drops = drops.clone();
            let outbox = outbox.clone();
            move || write_all(&path, &records, &drops, &outbox)
        })?;
        Ok(Self {
            queue: Some(queue),
            outbox,
            thread: Some(thread),
            clock,
            drops,
            failures: Failures::default(),
        })
    }

    /// Writes one record, soon, and logs it if the call failed. Returns its line if it is billed.
    pub fn write(&mut self, cdr: &Cdr) -> Option<String> {
        self.failures.log(cdr);
        let line = format!("{}\n", to_json(cdr, &self.clock));
        let billed = (cdr.role != CdrRole::Egress).then(|| line.clone());
        let record =
            Entry { events: [self.event(cdr, line.trim_end()), self.event_for_app(cdr)], line };
        let Some(queue) = &self.queue else { return billed };
        if let Err(TrySendError::Full(record) | TrySendError::Disconnected(record)) =
            queue.try_send(record)
        {
            lost(&record.line, &self.drops);
        }
        billed
    }

    /// Hands an alarm to the outbox. It has no line among the records.
    pub fn write_alarm(&self, alarm: &Alarm, pop: &PopId) {
        let Some(queue) = self.queue.as_ref().filter(|_| self.outbox.wants(FRAUD_ALARM)) else {
            return;
        };
        let data = json!({
            "kind": alarm.kind.name(), "subject": alarm.subject, "about": alarm.about,
            "stops_calls": alarm.stops_calls, "pop": pop.as_str(),
        });
        let now = self.clock.now();
        let id = format!("alarm-{pop}-{}", now.as_nanos());
        let event = Some(Event::new(FRAUD_ALARM, id, self.clock.wall(now), &data.to_string()));
        if queue.try_send(Entry { line: String::new(), events: [event, None] }).is_err() {
            self.drops.count(Reason::CdrNotWritten);
        }
    }

    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Leaves out what is the operator's, such as trunks and prices, and a withheld number.
    fn event_for_app(&self, cdr: &Cdr) -> Option<Event> {
        let app = cdr.details.app.as_deref().filter(|_| cdr.role != CdrRole::Egress)?;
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
        add_check(&mut data, cdr);
        // The rules were those of the number that has forwarded the call.
        if let Some(fields) = data.as_object_mut().filter(|_| cdr.details.diverted_by.is_some()) {
            fields.remove("screening");
        }
        let time = self.clock.wall(cdr.ended);
        Some(
            Event::new(CALL_ENDED, cdr.call_id.to_string(), time, &data.to_string()).for_apps(apps),
        )
    }

    /// The record to bill has the id of its call, so a second one after a takeover counts as a double.
    fn event(&self, cdr: &Cdr, json: &str) -> Option<Event> {
        let is_billed = cdr.role != CdrRole::Egress;
        let kind = if is_billed { CALL_ENDED } else { CALL_EGRESS_ENDED };
        self.outbox.wants(kind).then(|| {
            let id = match is_billed {
                true => cdr.call_id.to_string(),
                false => format!("{}-{}-{}", cdr.call_id, cdr.pop, cdr.started.as_nanos()),
            };
            Event::new(kind, id, self.clock.wall(cdr.ended), json)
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

fn lost(record: &str, drops: &Drops) {
    drops.count(Reason::CdrNotWritten);
    tracing::error!(cdr = record.trim_end(), "a call record was not written");
}

/// Takes what waits, writes and syncs it at once, and looks at the path again each time: a renamed
/// file (logrotate) is followed by a new one.
fn write_all(path: &Path, records: &Receiver<Entry>, drops: &Drops, outbox: &Outbox) {
    while let Ok(first) = records.recv() {
        let mut batch = Vec::new();
        let mut events = Vec::new();
        for entry in std::iter::once(first).chain(records.try_iter().take(BATCH_MAX)) {
            batch.extend(Some(entry.line).filter(|line| !line.is_empty()));
            events.extend(entry.events.into_iter().flatten());
        }
        // The events go first, so that a crash leaves no record in the file that the outbox has not seen.
        outbox.store(&events);
        let written = append(path, batch.concat().as_bytes());
        if let Err(error) = written {
            tracing::error!(path = %path.display(), %error, "cannot write call records");
            batch.iter().for_each(|record| lost(record, drops));
        }
        if batch.len() < BATCH_MAX {
            std::thread::sleep(BATCH_DELAY);
        }
    }
}

/// Returns when the lines are on disk.
fn append(path: &Path, lines: &[u8]) -> io::Result<()> {
    let mut file =
        OpenOptions::new().create(true).read(true).append(true).mode(0o640).open(path)?;
    let mut last = *b"\n";
    match file.metadata()?.len().checked_sub(1) {
        Some(end) => _ = file.read_at(&mut last, end)?,
        None => mesh_host::durable::sync_name(path)?,
    }
    if last != *b"\n" {
        // A crash tore the last line, which must not spoil the next.
        file.write_all(b"\n")?;
    }
    file.write_all(lines)?;
    match file.sync_data() {
        // The path may lead to a pipe or a device.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

fn to_json(cdr: &Cdr, clock: &Clock) -> Value {
    let wall = |at| rfc3339(clock.wall(at));
    let quality = |report| quality::report(report, clock);
    let side = |side: &SipSide| {
        let mut fields = json!({ "call_id": side.call_id, "from": side.from, "to": side.to });
        if let Some(fields) = fields.as_object_mut().filter(|_| !side.signature.is_empty()) {
            fields.insert("signature".into(), side.signature.as_str().into());
        }
        fields
    };
    let mut record = json!({
        "call_id": cdr.call_id.to_string(),
        "pop": cdr.pop.as_str(),
        "role": role(cdr.role),
        "peer": cdr.peer.as_ref().map(PopId::as_str),
        "from": cdr.from.as_ref().map(E164::as_str),
        "to": cdr.to.as_str(),
        "trunk_in": cdr.trunk_in.as_ref().map(TrunkId::as_str),
        "trunk_out": cdr.trunk_out.as_ref().map(TrunkId::as_str),
        "started": wall(cdr.started),
        "ringing": cdr.ringing.map(wall),
        "answered": cdr.answered.map(wall),
        "ended": wall(cdr.ended),
        "talk_seconds": cdr.answered.map(|at| cdr.ended.since(at).as_secs_f64()),
        "cause": cdr.cause.name(),
        "status": cdr.status,
        "q850": cdr.q850(),
        "withheld": cdr.details.withheld,
        "sip_in": cdr.details.side_in.as_ref().map(side),
        "sip_out": cdr.details.side_out.as_ref().map(side),
        "price": price::of_call(cdr),
        "attempts": cdr.attempts,
        "moved_from": cdr.moved_from.as_ref().map(PopId::as_str),
        "codec_in": cdr.codec_in.map(Codec::name),
        "codec_out": cdr.codec_out.map(Codec::name),
    });
    // The macro would copy these, and they are most of a record.
    if let Some(fields) = record.as_object_mut() {
        if let Some(trunk) = &cdr.details.diverted_by {
            fields.insert("diverted_by".into(), trunk.as_str().into());
            fields.insert(
                "transferred_from".into(),
                cdr.details.transferred_from.map(|id| id.to_string()).into(),
            );
        }
        if let Some(app) = &cdr.details.app {
            fields.insert("app".into(), app.as_str().into());
            fields.insert(
                "parent_call_id".into(),
                cdr.details.parent.map(|id| id.to_string()).into(),
            );
        }
        fields.insert("quality_in".into(), cdr.quality_in.as_ref().map(quality).into());
        fields.insert("quality_out".into(), cdr.quality_out.as_ref().map(quality).into());
    }
    add_check(&mut record, cdr);
    record
}

fn add_check(record: &mut Value, cdr: &Cdr) {
    if let Some((fields, check)) = record.as_object_mut().zip(cdr.details.check.as_deref()) {
        fields.extend(app_core::call_params::describe_check(check));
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
    use pop_media::media::QualityReport;
    use proto::id::CallId;
    use proto::time::Instant;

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

    #[test]
    fn each_record_is_one_line_also_after_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cdr.jsonl");
        let writer = || {
            Writer::start(directory.path(), Clock::start(), Drops::default(), Outbox::default())
                .unwrap()
        };
        let mut first = writer();
        (0..3).for_each(|_| drop(first.write(&cdr())));
        drop(first);
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 3);
        let line = &lines[0];
        assert_eq!(line["to"], "+4930123456");
        assert_eq!(line["from"], Value::Null);
        assert_eq!(line["cause"], "caller_hung_up");
        assert_eq!(line["talk_seconds"], 2.5);
        assert_eq!(line["quality_in"]["mos"], 4.25);
        assert_eq!(line["quality_in"]["mos_min"], Value::Null, "no 5 s of it");
        std::fs::rename(&path, directory.path().join("cdr.jsonl.1")).unwrap();
        let mut second = writer();
        second.write(&cdr());
        drop(second);
        assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 1);
    }

    #[test]
    fn a_record_that_cannot_be_written_is_counted() {
        let drops = Drops::default();
        let nowhere = Path::new("/nonexistent");
        let mut writer =
            Writer::start(nowhere, Clock::start(), drops.clone(), Outbox::default()).unwrap();
        writer.write(&cdr());
        drop(writer);
        assert_eq!(drops.get(Reason::CdrNotWritten), 1);
    }
}
