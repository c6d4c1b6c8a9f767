//! `meshctl calls ladder`: the SIP messages and audio quality of all legs of a call, on one time axis.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use proto::control::LegsQuestion;
use proto::id::CallId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::find::{Leg, SearchResult, search};
use super::quality::CallQuality;
use crate::connect::Mesh;
use crate::survey;
use crate::table::Printer;

const ARROW_WIDTH: usize = 26;
/// A search by id also returns the calls that were merged into it.
const PARTS_MAX: u32 = 16;

/// One SIP message.
#[derive(Serialize, Deserialize)]
pub(crate) struct Step {
    pub(crate) unix_ns: u64,
    pub(crate) sent: bool,
    pub(crate) method: String,
    pub(crate) status: Option<u16>,
    pub(crate) sequence: u16,
    pub(crate) sdp: bool,
    pub(crate) peer: Option<String>,
}

impl Step {
    pub(crate) fn words(&self) -> String {
        let status = self.status.map_or(String::new(), |status| format!("{status} "));
        format!("{status}{}{}", self.method, if self.sdp { " SDP" } else { "" })
    }
}

struct LadderRow {
    unix_ns: u64,
    /// The cells from the caller to the callee.
    cells: [String; 5],
}

impl LadderRow {
    fn new(unix_ns: u64, leg: &Leg, peer: String, what: String) -> Self {
        let mut cells = [peer, what, leg.pop.clone(), String::new(), String::new()];
        if leg.direction == "out" {
            cells.reverse();
        }
        Self { unix_ns, cells }
    }
}

/// Apps identify a call by its CallSid.
fn parse_id(text: &str) -> Option<String> {
    CallId::parse(text.strip_prefix("CA").unwrap_or(text)).map(|id| id.to_string())
}

fn with_messages(text: &str) -> LegsQuestion {
    let limit = if parse_id(text).is_some() { PARTS_MAX } else { 2 };
    LegsQuestion { text: text.into(), limit, with_steps: true, ..<_>::default() }
}

/// Returns the id of the call that was named, or else of the newest.
fn choose(calls: &[Vec<Leg>], wanted: &str) -> Option<String> {
    // A call created by an attended transfer has only the legs that joined it.
    let is_found = |id: &String| {
        calls.iter().flatten().any(|leg| leg.call() == id.as_str() || leg.joined.contains(id))
    };
    parse_id(wanted).filter(is_found).or_else(|| Some(calls.last()?.first()?.call().to_owned()))
}

/// Digits alone are more likely a number than the start of an id.
fn unknown(wanted: &str) -> &'static str {
    let digits = wanted.strip_prefix("CA").unwrap_or(wanted);
    let is_part = digits.len() < 32
        && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        && digits.bytes().any(|digit| digit.is_ascii_alphabetic());
    if is_part {
        "no such call was found: a call id has 32 digits; see `meshctl calls find`"
    } else {
        "no such call was found: see `meshctl calls find`"
    }
}

/// One call and those that were merged into it.
pub(crate) struct Ladder {
    pub(crate) id: String,
    pub(crate) legs: Vec<Leg>,
    missing: Vec<serde_json::Value>,
}

/// Returns the legs of a call with their messages, or `None` if no POP knows it.
pub(crate) async fn collect(
    wanted: &str,
    search: impl AsyncFn(LegsQuestion) -> Result<SearchResult>,
) -> Result<Option<Ladder>> {
    let mut found = search(with_messages(wanted)).await?;
    let Some(id) = choose(&found.calls, wanted) else { return Ok(None) };
    // Only one POP knows a SIP Call-ID.
    if id != wanted {
        found = search(with_messages(&id)).await?;
    }
    let mut legs: Vec<Leg> = found.calls.into_iter().flatten().collect();
    let joined: BTreeSet<String> = legs.iter().flat_map(|leg| leg.joined.clone()).collect();
    for call in joined.iter().filter(|call| **call != id) {
        let more = search(with_messages(call)).await?.calls.into_iter().flatten();
        let known: BTreeSet<String> = legs.iter().map(|leg| leg.call().to_owned()).collect();
        legs.extend(more.filter(|leg| !known.contains(leg.call()) && !leg.steps.is_empty()));
    }
    Ok(Some(Ladder { id, legs, missing: found.missing }))
}

pub(super) async fn run(wanted: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let ladder = collect(wanted, async |about| search(mesh, about).await).await?;
    let Ladder { id, legs, missing } = ladder.with_context(|| unknown(wanted))?;
    let mut pops = survey::pops(mesh).await?;
    pops.retain(|(pop, _)| legs.iter().any(|leg| leg.pop == *pop && !leg.steps.is_empty()));
    let sounds = super::all(mesh, &pops, &id).await.sounds;
    let mut text = format!("call {}", id.escape_debug());
    if let Some(Leg { from, to, started, .. }) = legs.first() {
        text += &format!(" from {} to {to}, {started}\n", from.as_deref().unwrap_or("anonymous"));
    }
    text.extend(legs.iter().map(|leg| describe(leg, &legs)));
    text += "\n";
    text += &crate::table::table(
        &["SECONDS", "CALLER", "", "POP", "", "CALLEE"],
        &to_rows(&legs, &sounds),
    );
    let document = json!({ "call_id": id, "legs": legs, "sound": sounds, "missing": missing });
    printer.done(&document, text.trim_end())
}

/// A POP that handed a call over still reports its messages; one that died does not.
fn lacks_early_messages(leg: &Leg, legs: &[Leg]) -> bool {
    let has_messages =
        |pop: &String| legs.iter().any(|one| one.pop == *pop && !one.steps.is_empty());
    leg.moved_from.as_ref().is_some_and(|pop| !has_messages(pop))
}

fn started_ns(leg: &Leg) -> Option<u64> {
    leg.started.parse::<jiff::Timestamp>().ok()?.as_nanosecond().try_into().ok()
}

fn describe(leg: &Leg, legs: &[Leg]) -> String {
    let mut parts = vec![leg.state()];
    if !leg.sip_call_id.is_empty() {
        parts.push(format!("Call-ID {}", leg.sip_call_id.escape_debug()));
    }
    parts.extend(leg.moved_from.iter().map(|pop| format!("moved here from {pop}")));
    if lacks_early_messages(leg, legs) {
        parts.push("earlier messages were lost with that POP".into());
    }
    if leg.omitted > 0 {
        parts.push(format!("{} messages in the middle are left out", leg.omitted));
    }
    if leg.steps.is_empty() {
        parts.push("no message of it is known".into());
    }
    format!("{:3} {}: {}\n", leg.direction, leg.place(), parts.join("; "))
}

fn to_rows(legs: &[Leg], sounds: &[CallQuality]) -> Vec<Vec<String>> {
    let mut rungs = Vec::new();
    for leg in legs {
        let mut seen = BTreeSet::new();
        for step in &leg.steps {
            let is_new = seen.insert((step.words(), step.sent, step.sequence, &step.peer));
            let words = format!(" {}{} ", step.words(), if is_new { "" } else { " again" });
            let arrow = match step.sent == (leg.direction == "out") {
                true => format!("{words:-^ARROW_WIDTH$}>"),
                false => format!("<{words:-^ARROW_WIDTH$}"),
            };
            rungs.push(LadderRow::new(
                step.unix_ns,
                leg,
                step.peer.clone().unwrap_or_default(),
                arrow,
            ));
        }
    }
    for sound in sounds {
        for direction in ["in", "out"] {
            let leg = legs.iter().find(|leg| leg.pop == sound.pop && leg.direction == direction);
            let Some(leg) = leg else { continue };
            for (unix_ns, words) in sound.changes(direction) {
                rungs.push(LadderRow::new(
                    unix_ns,
                    leg,
                    String::new(),
                    format!("{words:^ARROW_WIDTH$}"),
                ));
            }
        }
    }
    rungs.sort_by_key(|rung| rung.unix_ns);
    let starts = legs.iter().filter(|leg| lacks_early_messages(leg, legs)).filter_map(started_ns);
    let first = starts.chain(rungs.first().map(|rung| rung.unix_ns)).min().unwrap_or(0);
    let to_row = |rung: LadderRow| {
        let seconds = format!("{:7.3}", (rung.unix_ns - first) as f64 / 1e9);
        [seconds].into_iter().chain(rung.cells).collect()
    };
    rungs.into_iter().map(to_row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_is_named_goes_before_those_that_joined_it() {
        let [first, second, made] = ["a", "b", "c"].map(|digit| digit.repeat(32));
        let calls = [&first, &second].map(|id| json!([{ "call_id": id, "joined": [made] }]));
        let calls: Vec<Vec<Leg>> = serde_json::from_value(json!(calls)).unwrap();
        assert_eq!(choose(&calls, &made).as_ref(), Some(&made));
        assert_eq!(choose(&calls, &format!("CA{first}")).as_ref(), Some(&first));
        assert_eq!(choose(&calls, "+4930123456").as_ref(), Some(&second));
        assert_eq!(choose(&[], &first), None);
    }

    #[test]
    fn the_start_of_an_id_is_told_from_a_number() {
        assert!(unknown("aa030b87").contains("32 digits"));
        for text in ["30123456", "a84b4c76@pbx", "a".repeat(32).as_str()] {
            assert!(!unknown(text).contains("32 digits"), "{text}");
        }
    }

    #[test]
    fn a_call_that_was_taken_over_counts_from_its_start() {
        let step = json!({ "unix_ns": 14_000_000_000_u64, "sent": true, "method": "INVITE", "sequence": 2, "sdp": true });
        let legs = json!([
            { "pop": "b", "moved_from": "a", "started": "1970-01-01T00:00:01Z", "steps": [step] },
            { "pop": "a", "steps": [step] },
        ]);
        let legs: Vec<Leg> = serde_json::from_value(legs).unwrap();
        assert_eq!(to_rows(&legs[..1], &[])[0][0].trim(), "13.000");
        assert!(describe(&legs[0], &legs[..1]).contains("lost with that POP"));
        assert!(!describe(&legs[0], &legs).contains("lost with that POP"));
    }

    #[test]
    fn both_sides_repeats_and_changes_of_sound_share_one_axis() {
        let invite = |ms: u64, sent| json!({ "unix_ns": ms * 1_000_000, "sent": sent, "method": "INVITE", "sequence": 1, "sdp": false });
        let legs = json!([
            { "pop": "a", "direction": "out", "steps": [invite(10, true), invite(510, true)] },
            { "pop": "b", "direction": "in", "steps": [invite(0, false)] },
        ]);
        let point =
            |second: u8, mos| json!({ "end": format!("1970-01-01T00:00:{second}Z"), "mos": mos });
        let timeline = [point(10, 4.4), point(15, 4.3), point(20, 2.1)];
        let sound =
            json!({ "pop": "b", "legs": [{ "leg": "in", "quality": null, "timeline": timeline }] });
        let legs: Vec<Leg> = serde_json::from_value(legs).unwrap();
        let rows = to_rows(&legs, &[serde_json::from_value(sound).unwrap()]);
        let rows: Vec<_> = rows.iter().map(|row| row.join("|").replace(['-', ' '], "")).collect();
        let wanted = "0.000||INVITE>|b|| 0.010|||a|INVITE>| 0.510|||a|INVITEagain>| \
                      10.000||(voice:MOS4.4)|b|| 20.000||(voice:MOS2.1)|b||";
        assert_eq!(rows.join(" "), wanted);
    }
}
