//! The scorecard, and its checks by rules. The same transcript always gives the same checks.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, invalid};
use desk_platform::packs::{Locale, Required};
use desk_platform::phrases::Phrase;
use desk_platform::settings::Section;
use desk_platform::{SECOND, Timestamp, millis, preset};
use desk_records::conversations::channel;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{Check, CheckKind};
use crate::dialogue::{Turn, VOICE};
use crate::transcripts::utterance::Speaker;

const QUESTIONS_MAX: usize = 10;
const EVIDENCE_MAX: usize = 3;
const EXPECTED_MAX: usize = 10;
/// A shorter overlap is an "okay".
const TALK_OVER_MIN: Duration = SECOND;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scorecard {
    required: Weight,
    forbidden: Weight,
    silence: Silence,
    talk_over: TalkOver,
    response_time: ResponseTime,
    pub questions: Vec<Question>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Weight {
    weight: u8,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Silence {
    weight: u8,
    max_s: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TalkOver {
    weight: u8,
    max_count: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ResponseTime {
    weight: u8,
    call_s: u32,
    message_s: u32,
    email_s: u32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Question {
    pub(super) text: String,
    pub(super) weight: u8,
}

impl Section for Scorecard {
    const NAME: &str = "quality";
    const DEFAULT: &str = preset!("quality");

    fn check(&self) -> Result<()> {
        let count = self.questions.len();
        ensure!(
            count <= QUESTIONS_MAX,
            invalid("questions", format!("has more than {QUESTIONS_MAX}"))
        );
        let texts =
            std::collections::BTreeSet::from_iter(self.questions.iter().map(|it| it.text.trim()));
        ensure!(
            texts.len() == count && !texts.contains(""),
            invalid("questions", "must differ, and not be empty")
        );
        texts.into_iter().try_for_each(|text| check_line("questions.text", text, 300))
    }
}

/// A recorded prompt may say it for the agent.
pub(crate) fn find_required<'a>(turns: &'a [Turn], phrases: &[Phrase]) -> Option<&'a Turn> {
    let mut own =
        turns.iter().filter(|turn| matches!(turn.speaker, Speaker::Agent | Speaker::Announcement));
    own.find(|turn| phrases.iter().any(|phrase| phrase.is_in(&turn.tokens)))
}

pub(crate) fn find_forbidden<'a>(
    turns: &'a [Turn],
    locale: &Locale<'a>,
) -> Vec<(&'a Turn, &'a Phrase)> {
    let own = turns.iter().filter(|turn| turn.speaker == Speaker::Agent);
    own.filter_map(|turn| Some((turn, locale.find_forbidden(&turn.tokens)?))).collect()
}

/// Returns the longest silence from the agent's first words to the last, and the turn that has ended it.
fn find_silence(turns: &[Turn]) -> Option<(Duration, &Turn)> {
    let is_agent = |turn: &Turn| turn.speaker == Speaker::Agent;
    let talk = turns.get(turns.iter().position(is_agent)?..=turns.iter().rposition(is_agent)?)?;
    let mut quiet_since = talk.first()?.started_at;
    let silences = talk.iter().map(|turn| {
        let silence = turn.started_at.since(quiet_since);
        quiet_since = quiet_since.max(turn.ended_at);
        (silence, turn)
    });
    silences.max_by_key(|(silence, _)| *silence)
}

fn find_talk_overs(turns: &[Turn]) -> Vec<&Turn> {
    let mut customer_until = Timestamp::MIN;
    let interrupts = |turn: &&Turn| {
        if turn.speaker == Speaker::Customer {
            customer_until = turn.ended_at;
        }
        turn.speaker == Speaker::Agent
            && turn.ended_at.min(customer_until) >= turn.started_at + TALK_OVER_MIN
    };
    turns.iter().filter(interrupts).collect()
}

/// A caller waits from the last word, and a writer from the first unanswered message.
fn find_responses(turns: &[Turn], is_call: bool) -> Vec<(Duration, &Turn)> {
    let mut waiting_since = None;
    let mut responses = Vec::new();
    // What a caller says before the agent's first words may have been said in the queue.
    for turn in turns.iter().skip_while(|turn| is_call && turn.speaker != Speaker::Agent) {
        match turn.speaker {
            Speaker::Customer if is_call => waiting_since = waiting_since.max(Some(turn.ended_at)),
            Speaker::Customer => waiting_since = waiting_since.or(Some(turn.ended_at)),
            Speaker::Hold | Speaker::Interpreter => {
                waiting_since = waiting_since.map(|at| at.max(turn.ended_at))
            }
            Speaker::Agent => {
                responses.extend(waiting_since.take().map(|at| (turn.started_at.since(at), turn)))
            }
            Speaker::Bot | Speaker::Announcement => {}
        }
    }
    responses
}

fn quote<'a>(turns: impl IntoIterator<Item = &'a Turn>) -> Vec<String> {
    let texts = turns.into_iter().map(|turn| desk_platform::words::excerpt(&turn.text, 300));
    texts.filter(|text| !text.is_empty()).take(EVIDENCE_MAX).collect()
}

fn measure(kind: CheckKind, weight: u8, value: i64, limit: i64, evidence: Vec<String>) -> Check {
    let is_passed = value <= limit;
    let evidence = if is_passed { Vec::new() } else { evidence };
    let check = Check::new(kind, "", weight);
    Check { is_passed: Some(is_passed), value: Some(value), limit: Some(limit), evidence, ..check }
}

impl Scorecard {
    /// Returns the checks that apply. `is_partial` means that a missing phrase may have been said.
    pub(super) fn apply(
        &self,
        channel: &str,
        turns: &[Turn],
        required: &Required,
        locale: &Locale<'_>,
        is_partial: bool,
    ) -> Vec<Check> {
        let Self { silence, talk_over, response_time, .. } = self;
        let is_call = channel == VOICE;
        let ms = |seconds: u32| millis(seconds * SECOND);
        if is_call && turns.iter().all(|turn| turn.text.is_empty()) {
            return Vec::new();
        }
        let mut checks = Vec::from_iter(required.iter().map(|(name, phrases)| {
            let found = find_required(turns, phrases);
            let is_passed = Some(found.is_some()).filter(|is_found| *is_found || !is_partial);
            let expected = phrases.iter().filter(|_| found.is_none()).take(EXPECTED_MAX);
            Check {
                is_passed,
                evidence: quote(found),
                expected: expected.map(|phrase| phrase.text.clone()).collect(),
                ..Check::new(CheckKind::Required, name, self.required.weight)
            }
        }));
        let forbidden =
            Vec::from_iter(find_forbidden(turns, locale).into_iter().map(|(turn, _)| turn));
        checks.push(measure(
            CheckKind::Forbidden,
            self.forbidden.weight,
            forbidden.len() as i64,
            0,
            quote(forbidden),
        ));
        if let Some((longest, turn)) = find_silence(turns).filter(|_| is_call) {
            checks.push(measure(
                CheckKind::Silence,
                silence.weight,
                millis(longest),
                ms(silence.max_s),
                quote([turn]),
            ));
            let found = find_talk_overs(turns);
            let limit = talk_over.max_count.into();
            checks.push(measure(
                CheckKind::TalkOver,
                talk_over.weight,
                found.len() as i64,
                limit,
                quote(found),
            ));
        }
        let responses = find_responses(turns, is_call);
        if let Some((_, slowest)) = responses.iter().max_by_key(|(delay, _)| *delay) {
            let mean = responses.iter().map(|(delay, _)| millis(*delay)).sum::<i64>()
                / responses.len() as i64;
            let limit = match channel {
                VOICE => response_time.call_s,
                channel::EMAIL => response_time.email_s,
                _ => response_time.message_s,
            };
            checks.push(measure(
                CheckKind::ResponseTime,
                response_time.weight,
                mean,
                ms(limit),
                quote([*slowest]),
            ));
        }
        checks.retain(|check| check.weight > 0);
        checks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use desk_platform::packs::Packs;

    #[test]
    fn holds_are_no_silence_and_an_okay_is_no_talk_over() {
        use Speaker::{Agent, Customer, Hold};
        let turns = [
            (Agent, 0, 2_000, "Hello"),
            (Customer, 3_000, 9_000, "My parcel is late"),
            (Agent, 4_000, 4_500, "Okay"),
            (Agent, 6_000, 10_000, "Calm down"),
            (Customer, 11_000, 12_000, "Well?"),
            (Hold, 13_000, 90_000, ""),
            (Agent, 98_000, 99_000, "It comes tomorrow"),
        ];
        let at = Timestamp::from_millis;
        let turns = turns
            .map(|(speaker, from, to, text)| Turn::new(speaker, at(from)..at(to), text.into()));
        let packs = Packs::parse(&[], &[]).unwrap();
        let locale = packs.locale("en");
        let checks =
            Scorecard::parse("").unwrap().apply(VOICE, &turns, &locale.required(), &locale, false);
        let results =
            Vec::from_iter(checks.iter().map(|it| (it.is_passed.unwrap(), it.value.unwrap_or(-1))));
        // Closing, greeting, forbidden phrases, silence, talk-over and response time.
        assert_eq!(
            results,
            [(false, -1), (true, -1), (false, 1), (true, 8_000), (true, 1), (true, 4_000)]
        );
        assert!(!checks[0].expected.is_empty() && checks[1].expected.is_empty());
    }
}
