//! `meshctl calls ladder`: the SIP messages and audio quality of all legs of a call, on one time axis.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use meshctl_client::mesh::Mesh;
use meshctl_client::survey;
use meshctl_client::table::Printer;
use meshctl_views::calls::find::{Leg, search};
use meshctl_views::calls::ladder::{Ladder, collect};
use meshctl_views::calls::quality::CallQuality;
use serde_json::json;

const ARROW_WIDTH: usize = 26;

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

pub(super) async fn run(wanted: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let ladder = collect(wanted, async |about| search(mesh, about).await).await?;
    let Ladder { id, legs, missing } = ladder.with_context(|| unknown(wanted))?;
    let mut pops = survey::pops(mesh).await?;
    pops.retain(|(pop, _)| legs.iter().any(|leg| leg.pop == *pop && !leg.steps.is_empty()));
    let sounds = meshctl_views::calls::all(mesh, &pops, &id).await.sounds;
    let mut text = format!("call {}", id.escape_debug());
    if let Some(Leg { from, to, started, .. }) = legs.first() {
        text += &format!(" from {} to {to}, {started}\n", from.as_deref().unwrap_or("anonymous"));
    }
    text.extend(legs.iter().map(|leg| describe(leg, &legs)));
    text += "\n";
    text += &meshctl_client::table::table(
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
