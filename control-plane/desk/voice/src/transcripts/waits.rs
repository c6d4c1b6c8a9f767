//! When a caller waits in a queue or on hold, and so does not expect to be heard.
//!
//! The end of a ticket reports those times. Where it is missing or incomplete, all counts as private that the
//! stream has not brought, which carries only the time with an agent.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use desk_platform::mesh::timestamp;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Timestamp};
use desk_records::ids::CallId;
use proto::centre::events::Hold;
use serde::Deserialize;

use super::audio::{Channel, Recording, TOLERANCE};
use super::utterance::{Speaker, Utterance};

type Span = Range<Timestamp>;

#[derive(Deserialize)]
pub(super) struct Ticket {
    pub(super) agent: Option<String>,
    pub(super) queued_at: Timestamp,
    /// Null if its end was never reported.
    wait_ended_at: Option<Timestamp>,
    talk_ms: u64,
    hold_ms: u64,
    /// JSON.
    holds: Option<String>,
}

impl Ticket {
    /// Returns the oldest first.
    pub(super) async fn list(db: &mut Db, call: &CallId) -> Result<Vec<Self>> {
        let sql = "SELECT agent, queued_at, wait_ended_at, talk_ms, hold_ms, holds FROM ticket \
            WHERE call_id = $1 AND kind <> 'consultation' AND queued_at IS NOT NULL ORDER BY queued_at";
        db.all(sql, args![call]).await
    }

    pub(super) fn wait(&self) -> Option<Span> {
        Some(self.queued_at..self.wait_ended_at?)
    }

    /// Returns the time with its agent, including holds.
    pub(super) fn service(&self) -> Option<Span> {
        self.wait_ended_at.map(|at| at..at + Duration::from_millis(self.talk_ms + self.hold_ms))
    }

    /// Returns the holds that it has reported, or else those of the stream, and whether they are all.
    fn find_holds(&self, known: &[Utterance]) -> (Vec<Span>, bool) {
        let Some(service) = self.service() else { return (Vec::new(), false) };
        let total =
            |holds: &[Span]| holds.iter().map(|it| it.end.since(it.start)).sum::<Duration>();
        let expected = Duration::from_millis(self.hold_ms);
        let json = self.holds.as_deref().unwrap_or_default();
        let reported: Vec<Hold> = serde_json::from_str(json).unwrap_or_default();
        let span = |hold: &Hold| timestamp(hold.started_at.0)..timestamp(hold.ended_at.0);
        let mut holds = Vec::from_iter(reported.iter().map(span));
        if total(&holds) >= expected {
            return (holds, true);
        }
        // The stream reports all time between two agents as a hold, also that with a menu, the bot or voicemail.
        let streamed = known.iter().filter(|it| it.speaker == Speaker::Hold);
        let streamed =
            streamed.map(|it| service.start.max(it.started_at)..service.end.min(it.ended_at));
        let is_new = |it: &Span| {
            it.start + TOLERANCE < it.end
                && !holds.iter().any(|hold| hold.start < it.end && it.start < hold.end)
        };
        holds.extend(Vec::from_iter(streamed.filter(is_new)));
        let is_complete = total(&holds) + TOLERANCE >= expected;
        (holds, is_complete)
    }
}

/// Returns the times for which an agent has kept the caller on hold.
pub(super) fn list_holds(tickets: &[Ticket], known: &[Utterance]) -> Vec<Span> {
    let last = tickets.last().map(|it| it.service().map_or(it.queued_at, |service| service.end));
    // Only the stream knows those of a ticket that has not ended.
    let is_current = |it: &&Utterance| {
        it.speaker == Speaker::Hold && last.is_none_or(|last| it.started_at > last + TOLERANCE)
    };
    let ended = tickets.iter().flat_map(|ticket| ticket.find_holds(known).0);
    ended.chain(known.iter().filter(is_current).map(Utterance::time)).collect()
}

/// Returns the parts of a time in which the stream has brought no speech of the customer.
fn find_unheard(time: Span, known: &[Utterance]) -> Vec<Span> {
    let heard = known.iter().filter(|it| it.speaker == Speaker::Customer).map(Utterance::time);
    let mut heard = Vec::from_iter(heard.filter(|it| time.start < it.end && it.start < time.end));
    heard.sort_by_key(|it| it.start);
    let mut start = time.start;
    let mut unheard = Vec::new();
    for speech in heard {
        unheard.push(start..speech.start);
        start = start.max(speech.end + TOLERANCE);
    }
    unheard.push(start..time.end);
    unheard
}

fn find_private(tickets: &[Ticket], known: &[Utterance]) -> Vec<Span> {
    let mut private = Vec::new();
    for (index, ticket) in tickets.iter().enumerate() {
        let Some(service) = ticket.service() else {
            let end = tickets.get(index + 1).map_or(ticket.queued_at + DAY, |next| next.queued_at);
            private.extend(find_unheard(ticket.queued_at..end + TOLERANCE, known));
            continue;
        };
        let (mut spans, is_complete) = ticket.find_holds(known);
        spans.extend(ticket.wait());
        // A node of 0.4.0 lists none, and its calls must not lose all speech during an upgrade.
        if !is_complete && ticket.holds.is_some() {
            spans.extend(find_unheard(service.clone(), known));
        }
        // The end of a wait is spared for the first words to the agent, but none follow the end of the ticket.
        let extend =
            |it: Span| it.start..if it.end >= service.end { it.end + TOLERANCE } else { it.end };
        private.extend(spans.into_iter().map(extend));
    }
    private
}

/// Does nothing if the times do not fit the recording, because that would erase speech with an agent.
///
/// Takes the utterances out of `known` that it has silenced, and returns them. They were transcribed before their
/// ticket was known.
pub(super) fn silence(
    recording: &mut Recording,
    customer: &mut Channel,
    tickets: &[Ticket],
    known: &mut Vec<Utterance>,
) -> Vec<Utterance> {
    if !recording.agrees_with(known) {
        return Vec::new();
    }
    let private = find_private(tickets, known);
    recording.silence_waits(customer, &private);
    let is_private = |it: &mut Utterance| {
        let covers =
            |span: &Span| span.start <= it.started_at && it.ended_at + TOLERANCE <= span.end;
        it.speaker == Speaker::Customer && recording.covers(it) && private.iter().any(covers)
    };
    known.extract_if(.., is_private).collect()
}

#[cfg(test)]
mod tests {
    use desk_platform::SECOND;
    use proto::recording::{Encoding, Format, Merged};

    use super::*;

    fn at(second: u32) -> Timestamp {
        Timestamp::EPOCH + (1_000 + second) * SECOND
    }

    /// Returns a ticket as a node of 0.4.0 reports it.
    fn ticket(wait: Range<u32>, talk_s: u64, hold_s: u64) -> Ticket {
        Ticket {
            agent: None,
            queued_at: at(wait.start),
            wait_ended_at: Some(at(wait.end)),
            talk_ms: talk_s * 1_000,
            hold_ms: hold_s * 1_000,
            holds: None,
        }
    }

    fn with_holds(ticket: Ticket, holds: &[(u64, u64)]) -> Ticket {
        let time = |second| proto::centre::events::Time((1_000 + second) * 1_000);
        let holds =
            holds.iter().map(|&(start, end)| Hold { started_at: time(start), ended_at: time(end) });
        Ticket { holds: serde_json::to_string(&Vec::from_iter(holds)).ok(), ..ticket }
    }

    fn utterances(known: &[(Speaker, Range<u32>)]) -> Vec<Utterance> {
        known.iter().map(|(who, time)| Utterance::new(*who, at(time.start)..at(time.end))).collect()
    }

    /// The caller speaks in the seconds `spoken`. Returns those that can still be heard.
    fn find_audible(
        spoken: &[u32],
        tickets: &[Ticket],
        known: &[(Speaker, Range<u32>)],
    ) -> Vec<u32> {
        let level = |second| if spoken.contains(&second) { 2_000 } else { 0 };
        let samples = (0..60).flat_map(|second| [level(second); 8_000]).collect();
        let format = Format { encoding: Encoding::Narrow, channels: 1 };
        let merged = Merged { format, samples, length_ms: 60_000, gaps: Vec::new(), has_end: true };
        let (mut recording, mut channels) = Recording::new(merged, at(0), true);
        silence(&mut recording, &mut channels[0], tickets, &mut utterances(known));
        let seconds = (0..).zip(recording.merged.samples.chunks(8_000));
        seconds.filter(|(_, samples)| !samples.contains(&0)).map(|(second, _)| second).collect()
    }

    #[test]
    fn a_voicemail_between_two_agents_stays_and_the_hold_and_the_waits_around_it_do_not() {
        let tickets = [ticket(0..5, 10, 5), ticket(20..20, 0, 0), ticket(35..45, 10, 5)];
        let known = [(Speaker::Customer, 7..8), (Speaker::Hold, 15..45), (Speaker::Hold, 50..55)];
        assert_eq!(find_audible(&[2, 7, 17, 25, 40, 47, 52], &tickets, &known), [7, 25, 47]);
        assert_eq!(list_holds(&tickets, &utterances(&known)), [at(15)..at(20), at(50)..at(55)]);
    }

    #[test]
    fn holds_are_silenced_without_a_stream_and_if_the_call_ends_in_one() {
        let tickets = [with_holds(ticket(0..5, 30, 25), &[(15, 20), (40, 60)])];
        assert_eq!(find_audible(&[2, 7, 17, 25, 45, 59], &tickets, &[]), [7, 25]);
        assert_eq!(list_holds(&tickets, &[]), [at(15)..at(20), at(40)..at(60)]);
    }

    #[test]
    fn where_a_hold_or_the_end_is_not_reported_only_what_the_stream_has_brought_stays() {
        let lost = Ticket { wait_ended_at: None, ..ticket(5..5, 0, 0) };
        let partly_reported = with_holds(ticket(5..8, 27, 25), &[(15, 20)]);
        for ticket in [lost, partly_reported] {
            let heard = [(Speaker::Customer, 10..11)];
            assert_eq!(find_audible(&[2, 6, 10, 17, 25, 45], &[ticket], &heard), [2, 10]);
        }
        assert_eq!(find_audible(&[6, 10, 25], &[ticket(5..8, 27, 25)], &[]), [10, 25], "0.4.0");
    }

    #[test]
    fn during_a_call_the_wait_after_a_transfer_is_no_hold() {
        let tickets = [ticket(0..5, 10, 0), Ticket { wait_ended_at: None, ..ticket(15..15, 0, 0) }];
        let known = utterances(&[(Speaker::Hold, 15..30), (Speaker::Hold, 40..45)]);
        assert_eq!(list_holds(&tickets, &known), [at(40)..at(45)]);
    }

    #[test]
    fn nothing_is_silenced_if_the_clock_of_the_recording_is_wrong() {
        let tickets = [ticket(0..10, 50, 0)];
        assert_eq!(find_audible(&[2, 12], &tickets, &[(Speaker::Customer, 12..13)]), [12]);
        assert_eq!(find_audible(&[2, 7], &tickets, &[(Speaker::Customer, 12..13)]), [2, 7]);
    }
}
