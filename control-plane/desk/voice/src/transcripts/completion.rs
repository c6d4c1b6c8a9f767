//! The job after a call: it transcribes what the stream has missed, and redacts the recordings.
//!
//! Each utterance is committed by itself, so another attempt goes on where this one has failed.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use desk_platform::engines::transcription::{Request, transcribe_whole};
use desk_platform::events::publish;
use desk_platform::jobs::{self, Job};
use desk_platform::packs::Packs;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::args;
use desk_platform::{DAY, Desk, Timestamp, now};
use desk_records::contacts::{Contact, Person};
use desk_records::ids::CallId;
use desk_records::recordings::{self, Original, Release};
use desk_records::search::mark_stale;
use proto::recording::Merged;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::audio::{Channel, Recording, silence_wav};
use super::utterance::{self, Speaker, Status, Utterance};
use super::waits::{self, Ticket};
use super::{Languages, Transcript, TranscriptCompleted, WHOLE_CALL};

const ENGINE_TIMEOUT: Duration = Duration::from_secs(110);
/// For this long after a recording's end, desk looks for parts that were missing.
const UPLOAD_TIMEOUT: Duration = DAY;
const RECHECK_PAUSE_MIN: Duration = Duration::from_mins(5);

#[derive(Deserialize)]
struct RecordingRow {
    id: String,
    started_at: Timestamp,
    duration_s: i64,
    has_customer: bool,
    is_unchecked: bool,
    place: String,
}

impl RecordingRow {
    fn age(&self) -> Duration {
        let length = Duration::from_secs(self.duration_s.try_into().unwrap_or(0));
        now().since(self.started_at + length)
    }
}

struct Completion<'a> {
    desk: &'a Desk,
    call: &'a CallId,
    contact: Contact,
    languages: Languages,
    tickets: Vec<Ticket>,
    transcribes_waiting: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Transcribe {
    pub(super) call: CallId,
}

#[async_trait]
impl Job for Transcribe {
    const KIND: &str = "transcribe";
    const QUEUE: jobs::Queue = jobs::Queue::Transcription;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        complete(desk, &self.call).await
    }
}

async fn complete(desk: &Desk, call: &CallId) -> Result<()> {
    let mut db = desk.store.read().await?;
    let Some(transcript) = Transcript::find(&mut db, call).await? else { return Ok(()) };
    let contact = Contact::of_row(&mut db, "call", call, "").await?;
    let languages = transcript.languages(desk, &mut db, call).await?;
    let tickets = Ticket::list(&mut db, call).await?;
    let sql = "SELECT * FROM recording WHERE call_id = $1 AND place IN ('mesh', 'file') AND started_at IS NOT NULL \
               ORDER BY id";
    let rows: Vec<RecordingRow> = db.all(sql, args![call]).await?;
    let (unchecked, released): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| row.is_unchecked);
    let transcribes_waiting = Settings::load(&mut db).await?.transcribe_waiting;
    drop(db);
    let unreadable = match contact {
        Some(contact) => {
            let completion =
                Completion { desk, call, contact, languages, tickets, transcribes_waiting };
            let unreadable = completion.check_all(&unchecked).await?;
            unreadable.or(completion.redact_again(&released).await.err())
        }
        None => None,
    };
    let mut db = desk.store.write().await?;
    db.run(
        "UPDATE utterance SET status = 'missing' WHERE call_id = $1 AND status = 'interim'",
        args![call],
    )
    .await?;
    let sql = "UPDATE transcript SET state = 'complete', completed_at = $2 WHERE id = $1 AND state = 'queued'";
    db.run(sql, args![call, now()]).await?;
    db.mark_changed(call);
    mark_stale(&mut db, "call", call).await?;
    publish(desk, &mut db, TranscriptCompleted { call_id: call.to_owned() }).await?;
    db.commit().await?;
    unreadable.map_or(Ok(()), Err)
}

/// Has a recording checked again, of which parts were missing.
#[derive(Serialize, Deserialize)]
pub(super) struct RecheckRecording {
    id: String,
}

#[async_trait]
impl Job for RecheckRecording {
    const KIND: &str = "recheck_recording";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        reopen(desk, &self.id).await
    }
}

async fn reopen(desk: &Desk, id: &str) -> Result<()> {
    if desk.config.engines.transcription.is_none() {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    let sql = "UPDATE recording SET place = 'mesh', is_unchecked = 1 WHERE id = $1 AND place IN ('mesh', 'file') RETURNING call_id";
    if let Some(call) = db.one::<CallId>(sql, args![id]).await? {
        super::open(desk, &mut db, &call, false).await?;
    }
    db.commit().await
}

impl Completion<'_> {
    async fn load(&self) -> Result<Vec<Utterance>> {
        let key = self.contact.key(&self.desk.keys)?;
        utterance::load(&mut self.desk.store.read().await?, self.call, &key, WHOLE_CALL).await
    }

    /// Returns the error of a recording that cannot be read, which does not hold up the others.
    async fn check_all(&self, unchecked: &[RecordingRow]) -> Result<Option<anyhow::Error>> {
        // A secret may begin in one recording and end in the next, so all are transcribed first.
        for row in unchecked.iter().skip(1) {
            if let Ok(Original::Merged(merged)) =
                recordings::read_original(self.desk, &row.id).await
            {
                self.transcribe_all(row, merged).await?;
            }
        }
        let mut unreadable = None;
        for row in unchecked {
            match recordings::read_original(self.desk, &row.id).await {
                Ok(Original::Merged(merged)) => {
                    self.redact(row, self.transcribe_all(row, merged).await?).await?;
                }
                Ok(Original::Absent) if row.age() < UPLOAD_TIMEOUT => self.check_later(row).await?,
                Ok(Original::Absent | Original::Deleted) => {
                    recordings::delete(self.desk, &row.id).await?
                }
                Err(error) => unreadable = Some(error),
            }
        }
        Ok(unreadable)
    }

    async fn check_later(&self, row: &RecordingRow) -> Result<()> {
        let job = RecheckRecording { id: row.id.clone() };
        let at = now() + (2 * row.age()).max(RECHECK_PAUSE_MIN);
        let mut db = self.desk.store.write().await?;
        jobs::add_at(self.desk, &mut db, &job, None, at).await?;
        db.commit().await
    }

    async fn redact(&self, row: &RecordingRow, mut recording: Recording) -> Result<()> {
        let all = self.load().await?;
        let may_wait = row.age() < UPLOAD_TIMEOUT && !self.contact.is_minor;
        // A ticket's late end may show that less is private.
        let lacks_end = self.tickets.iter().any(|ticket| ticket.wait().is_none());
        let may_change = recording.may_grow() || lacks_end && recording.has_silenced_wait;
        let redact = move || match (recording.silence(&all), may_change) {
            (false, false) if !recording.has_silenced_wait => Release::Original,
            // A late part would bring audio that nobody has checked, so desk plays what it has seen.
            (false, true) if may_wait => Release::Copy(recording.merged.to_wav()),
            _ => Release::Replacement(recording.merged.to_wav()),
        };
        let release = spawn_blocking(redact).await?;
        let is_provisional = matches!(release, Release::Copy(_));
        recordings::release(self.desk, &row.id, release).await?;
        if is_provisional { self.check_later(row).await } else { Ok(()) }
    }

    /// A later recording or utterance may have shown that digits in a released one are secret.
    async fn redact_again(&self, released: &[RecordingRow]) -> Result<()> {
        if released.is_empty() {
            return Ok(());
        }
        let all = Arc::new(self.load().await?);
        let person = Person::find(&mut self.desk.store.read().await?, &self.contact.id).await?;
        let Some(person) = person.filter(|_| all.iter().any(|it| it.content.is_masked)) else {
            return Ok(());
        };
        for row in released {
            let Some(wav) = recordings::read(self.desk, &person, &row.id).await? else { continue };
            let RecordingRow { started_at, has_customer, .. } = *row;
            let all = all.clone();
            let silenced = spawn_blocking(move || silence_wav(wav, started_at, has_customer, &all));
            let Some(wav) = silenced.await?? else { continue };
            // The original of a file is deleted already, or will be checked again.
            let release =
                if row.place == "mesh" { Release::Replacement(wav) } else { Release::Copy(wav) };
            recordings::release(self.desk, &row.id, release).await?;
        }
        Ok(())
    }

    /// Deletes the utterances that the recording will give anew, and returns those that it need not.
    async fn remove_unreliable(
        &self,
        id: &str,
        recording: &Recording,
        known: Vec<Utterance>,
    ) -> Result<Vec<Utterance>> {
        let is_aligned = recording.agrees_with(&known);
        if !is_aligned {
            // Text that is only misplaced is kept until the engine works.
            self.recognize(&self.languages.customer, vec![0; 4_000]).await?;
        }
        let is_replaced = |it: &Utterance| {
            let is_misplaced =
                (!is_aligned || it.time().is_empty()) && it.is_speech() && !it.content.is_masked;
            recording.covers(it) && (it.status != Status::Final || is_misplaced)
        };
        let (replaced, kept): (Vec<_>, Vec<_>) = known.into_iter().partition(is_replaced);
        let mut db = self.desk.store.write().await?;
        if !is_aligned {
            // Without the misplaced utterances, a later pass cannot tell.
            db.run("UPDATE recording SET is_misaligned = 1 WHERE id = $1", args![id]).await?;
        }
        for utterance in replaced {
            db.run("DELETE FROM utterance WHERE id = $1", args![utterance.id]).await?;
        }
        db.commit().await?;
        Ok(if is_aligned { kept } else { Vec::new() })
    }

    async fn transcribe_all(&self, row: &RecordingRow, merged: Merged) -> Result<Recording> {
        let RecordingRow { started_at, has_customer, .. } = *row;
        let (mut recording, mut channels) =
            spawn_blocking(move || Recording::new(merged, started_at, has_customer)).await?;
        let mut known = self.load().await?;
        let sql = "SELECT id FROM recording WHERE id = $1 AND is_misaligned = 0";
        let aligned: Option<String> =
            self.desk.store.read().await?.one(sql, args![&row.id]).await?;
        let customer = channels.iter_mut().find(|channel| channel.is_customer);
        if let Some(customer) = customer.filter(|_| !self.transcribes_waiting && aligned.is_some())
        {
            let private = waits::silence(&mut recording, customer, &self.tickets, &mut known);
            let mut db = self.desk.store.write().await?;
            for utterance in private {
                db.run("DELETE FROM utterance WHERE id = $1", args![utterance.id]).await?;
            }
            db.commit().await?;
        }
        let kept = self.remove_unreliable(&row.id, &recording, known).await?;
        let waits = Vec::from_iter(self.tickets.iter().filter_map(Ticket::wait));
        let find = move || {
            let with_unknown =
                |mut channel: Channel| (channel.find_unknown(&kept, &waits), channel);
            Vec::from_iter(channels.into_iter().map(with_unknown))
        };
        let channels = spawn_blocking(find).await?;
        let unknown = channels
            .iter()
            .flat_map(|(times, channel)| times.iter().map(move |time| (time, channel)));
        let mut unknown = Vec::from_iter(unknown);
        unknown.sort_by_key(|(time, _)| time.start);
        for (time, channel) in unknown {
            self.transcribe(channel, time).await?;
        }
        Ok(recording)
    }

    /// Returns who is heard on a channel at a time.
    fn find_speaker(&self, channel: &Channel, time: &Range<Timestamp>) -> Utterance {
        let ticket = self.tickets.iter().rfind(|ticket| ticket.queued_at <= time.start);
        let ticket =
            ticket.filter(|it| it.service().is_none_or(|service| time.start < service.end));
        let speaker = match ticket {
            _ if channel.is_customer => Speaker::Customer,
            Some(_) => Speaker::Agent,
            None => Speaker::Announcement,
        };
        let mut utterance = Utterance::new(speaker, time.clone());
        utterance.agent = ticket.and_then(|it| it.agent.clone()).filter(|_| !channel.is_customer);
        utterance
    }

    async fn recognize(&self, language: &str, samples: Vec<i16>) -> Result<String> {
        let hints = Packs::current(self.desk).await?.locale(language).hints();
        transcribe_whole(self.desk, &Request { language, hints, timeout: ENGINE_TIMEOUT }, samples)
            .await
    }

    async fn transcribe(&self, channel: &Channel, time: &Range<Timestamp>) -> Result<()> {
        let mut utterance = self.find_speaker(channel, time);
        let Languages { customer, agent } = &self.languages;
        let language = if utterance.speaker == Speaker::Agent { agent } else { customer };
        let text = self.recognize(language, channel.cut(time)).await?;
        utterance.set_text(&text, &*Packs::current(self.desk).await?, language);
        utterance::add(self.desk, self.call, utterance)
            .await?
            .map(drop)
            .context("the contact was erased")
    }
}
