//! `meshctl calls find`: calls by number, SIP Call-ID or time, from the legs that each POP remembers.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use clap::Args;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use proto::control::LegsQuestion;
use proto::control::pop_question::About;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::ladder::Step;
use crate::connect::Mesh;
use crate::refusal::Refusal;
use crate::survey::{self, Answers};
use crate::table::{Printer, note, or_dash};
use crate::values::duration_ms;

/// The tolerance of a search by time, since reported times are inexact.
const AROUND_MS: u64 = 60_000;

#[derive(Args)]
#[command(
    after_help = "Examples:\n  meshctl calls find +4930123456\n  meshctl calls find 14:05 --trunk telco-de\n  \
                        meshctl calls find --failed --since 10m"
)]
pub(crate) struct Find {
    /// A number (at least its last five digits), SIP Call-ID, call id, is:moved, parent:ID, or a time such as 14:05 (UTC) or
    /// 2027-01-31T14:05+01:00 [default: any call]
    #[arg(value_name = "NUMBER|SIP-CALL-ID|TIME")]
    what: Option<String>,
    /// Only calls that came from this trunk or were attempted on it
    #[arg(long, value_name = "ID")]
    trunk: Option<String>,
    /// Only calls with a leg that was rejected, failed or dropped
    #[arg(long)]
    failed: bool,
    /// Only ended calls that matched a screening rule or were exempt from the rules
    #[arg(long)]
    screened: bool,
    /// Only calls within this period, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    since: Option<u64>,
    /// Maximum number of calls, newest first
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100))]
    limit: u32,
}

/// One side of a call at one POP.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Leg {
    pub(crate) pop: String,
    pub(crate) call_id: Option<String>,
    pub(crate) joined: Vec<String>,
    /// Only the record of an ended call has it.
    #[serde(skip_serializing)]
    pub(crate) parent_call_id: Option<String>,
    pub(crate) sip_call_id: String,
    pub(crate) direction: String,
    pub(crate) trunk: Option<String>,
    pub(crate) from: Option<String>,
    pub(crate) to: String,
    /// The app that the call reached, or that placed it.
    pub(crate) app: Option<String>,
    pub(crate) moved_from: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) moved_reason: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) moved_at: Option<String>,
    pub(crate) started: String,
    pub(crate) answered: Option<String>,
    pub(crate) ended: Option<String>,
    pub(crate) cause: Option<String>,
    pub(crate) status: Option<u16>,
    pub(crate) steps: Vec<Step>,
    pub(crate) omitted: u32,
    /// Only the record of an ended call has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    screening: Option<Screening>,
}

#[derive(Serialize, Deserialize)]
struct Screening {
    tenant: String,
    action: String,
    reasons: Vec<String>,
    would: Option<String>,
}

impl Screening {
    fn words(&self) -> Option<String> {
        let action = match &self.would {
            Some(would) => format!("{}, would {would}", self.action),
            None => self.action.clone(),
        };
        (!self.reasons.is_empty()).then(|| format!("({action}: {})", self.reasons.join(", ")))
    }
}

impl Leg {
    /// An INVITE that was only challenged has no call id, only its SIP Call-ID.
    pub(crate) fn call(&self) -> &str {
        self.call_id.as_deref().unwrap_or(&self.sip_call_id)
    }

    pub(super) fn place(&self) -> String {
        format!("{}@{}", self.trunk.as_deref().unwrap_or("(no trunk)"), self.pop)
    }

    pub(super) fn state(&self) -> String {
        let millis = |time: &Option<String>| {
            Some(time.as_ref()?.parse::<Timestamp>().ok()?.as_millisecond())
        };
        match (&self.cause, millis(&self.answered)) {
            (None, None) => "setting up".into(),
            (None, Some(_)) => "talking".into(),
            (Some(cause), None) => format!("{} {cause}", self.status.unwrap_or(0)),
            (Some(cause), Some(at)) => {
                format!("{cause} after {} s", (millis(&self.ended).unwrap_or(at) - at) / 1_000)
            }
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct PopLegs {
    pub(crate) legs: Vec<Leg>,
    pub(crate) recorded: Vec<Leg>,
    unread_before: Option<String>,
}

/// The combined search results of all POPs.
pub(crate) struct SearchResult {
    /// The legs of each call, the caller's first; the newest call is the last.
    pub(crate) calls: Vec<Vec<Leg>>,
    pub(super) missing: Vec<serde_json::Value>,
    pub(crate) unread_before: Option<String>,
}

pub(super) async fn search(mesh: &Mesh, about: LegsQuestion) -> Result<SearchResult> {
    let Answers::<PopLegs> { replies, missing } = survey::gather(mesh, &About::Legs(about)).await?;
    Ok(SearchResult { missing, ..merge(replies) })
}

/// Groups the legs that POPs remember or have records of by call.
pub(crate) fn merge(replies: Vec<(String, PopLegs)>) -> SearchResult {
    let mut calls = BTreeMap::<_, Vec<Leg>>::new();
    let mut recorded = Vec::new();
    let mut unread_before = None;
    for (_, reply) in replies {
        reply
            .legs
            .into_iter()
            .for_each(|leg| calls.entry(leg.call().to_owned()).or_default().push(leg));
        recorded.extend(reply.recorded);
        unread_before = unread_before.max(reply.unread_before);
    }
    for leg in recorded {
        let known = calls.entry(leg.call().to_owned()).or_default();
        let is_same =
            |other: &&mut Leg| other.direction == leg.direction && other.place() == leg.place();
        match known.iter_mut().find(is_same) {
            // The POP of a dialled leg does not know which app dialled.
            Some(same) => {
                same.app = same.app.take().or(leg.app);
                same.parent_call_id = same.parent_call_id.take().or(leg.parent_call_id);
                same.screening = leg.screening;
            }
            None => known.push(leg),
        }
    }
    let mut calls: Vec<_> = calls.into_values().collect();
    for legs in &mut calls {
        legs.sort_by_key(|leg| (leg.direction.clone(), leg.ended.is_none(), leg.ended.clone()));
    }
    calls.sort_by_key(|legs| legs.first().map(|leg| leg.started.clone()));
    SearchResult { calls, missing: Vec::new(), unread_before }
}

/// Reads a time; without a zone it is UTC, and without a day the last such time.
fn parse_time(text: &str, now: Timestamp) -> Option<Timestamp> {
    // Digits alone can be a date or a time in ISO 8601, too.
    let hours = text.find(':')?;
    let text = &format!("{}{text}", if hours == 1 { "0" } else { "" });
    if hours > 2 {
        let in_utc = || TimeZone::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
        return text.parse().ok().or_else(in_utc);
    }
    let today = TimeZone::UTC.to_datetime(now).date();
    let in_utc = || TimeZone::UTC.to_timestamp(today.to_datetime(text.parse::<Time>().ok()?)).ok();
    let at = format!("{today}T{text}").parse().ok().or_else(in_utc)?;
    // In another time zone, the date may differ by a day.
    let days = (now.as_second() - at.as_second()).div_euclid(86_400);
    at.checked_add(SignedDuration::from_hours(24 * days)).ok()
}

pub(crate) fn unix_ms(at: Timestamp) -> u64 {
    at.as_millisecond().max(0).unsigned_abs()
}

/// Replaces a search text that is a time with the period around it.
pub(crate) fn narrow_to_time(about: &mut LegsQuestion, now: Timestamp) {
    if let Some(at) = parse_time(&about.text, now).map(unix_ms) {
        about.text.clear();
        about.from_ms = about.from_ms.max(at.saturating_sub(AROUND_MS));
        about.until_ms = at + AROUND_MS;
    }
}

pub(super) async fn run(find: Find, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let now = Timestamp::now();
    let mut about = LegsQuestion {
        text: find.what.unwrap_or_default().trim().to_owned(),
        trunk_id: find.trunk.clone().unwrap_or_default(),
        from_ms: find.since.map_or(0, |since| unix_ms(now).saturating_sub(since)),
        only_failed: find.failed,
        only_screened: find.screened,
        limit: find.limit,
        ..LegsQuestion::default()
    };
    narrow_to_time(&mut about, now);
    let SearchResult { mut calls, missing, unread_before } = search(mesh, about).await?;
    if let Some(time) = &unread_before {
        note(&format!("call records from before {time} were not searched"));
    }
    if calls.is_empty() {
        // Checked last, because a deleted trunk may still have calls. A caller who may not read trunks gets
        // the generic message.
        if let Some(trunk) = find.trunk.as_deref().filter(|trunk| !trunk.is_empty())
            && let Err(error) = crate::trunks::fetch(trunk, mesh).await
            && error.downcast_ref().is_some_and(|why: &Refusal| why.has_reason("NOT_FOUND"))
        {
            return Err(error);
        }
        ensure!(!find.screened, "no such call has matched a screening rule");
        bail!(
            "no such call was found; if the caller got no SIP response, see `meshctl trunks unknown`"
        );
    }
    if let Some(more) = calls.len().checked_sub(find.limit as usize) {
        calls.drain(..more);
        printer.hint("there may be older calls: narrow the search, or raise --limit");
    }
    let rows: Vec<_> = calls.iter().filter_map(|legs| to_row(legs)).collect();
    let calls: Vec<_> = calls
        .iter()
        .map(|legs| json!({ "call_id": legs.first().map(Leg::call), "legs": legs }))
        .collect();
    let document = json!({ "calls": calls, "missing": missing, "unread_before": unread_before });
    printer.list(&document, &["STARTED", "CALL", "FROM", "TO", "IN", "OUT", "STATE"], &rows)
}

fn to_row(legs: &[Leg]) -> Option<Vec<String>> {
    // An app has no SIP leg, so it stands on the side that has none.
    let app = legs.iter().find_map(|leg| leg.app.as_ref()).map(|app| format!("app/{app}"));
    let places = |direction: &str| {
        let legs = legs.iter().filter(|leg| leg.direction == direction);
        let places = legs.map(Leg::place).collect::<Vec<_>>().join(",");
        if places.is_empty() { or_dash(app.clone().unwrap_or_default()) } else { places }
    };
    let caller = legs.iter().rfind(|leg| leg.direction == "in").or(legs.last())?;
    let screening = caller.screening.as_ref().and_then(Screening::words);
    Some(vec![
        caller.started.clone(),
        caller.call().escape_debug().to_string(),
        or_dash(caller.from.clone().unwrap_or_default()),
        caller.to.clone(),
        places("in"),
        places("out"),
        [caller.state()].into_iter().chain(screening).collect::<Vec<_>>().join(" "),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_stands_on_the_side_without_a_leg() {
        for (direction, app, expected) in [
            ("in", Some("shop"), ["telco@fra1", "app/shop"]),
            ("out", Some("shop"), ["app/shop", "telco@fra1"]),
            ("in", None, ["telco@fra1", "-"]),
        ] {
            let leg =
                json!({ "pop": "fra1", "trunk": "telco", "direction": direction, "app": app });
            assert_eq!(to_row(&[serde_json::from_value(leg).unwrap()]).unwrap()[4..6], expected);
        }
    }

    #[test]
    fn times_are_told_from_numbers_and_call_ids() {
        let read =
            |text| parse_time(text, "2027-01-31T12:00Z".parse().unwrap()).map(|at| at.to_string());
        for text in
            ["9:05", "09:05:00", "10:05+01:00", "2027-01-31 09:05", "2027-01-31T10:05+01:00"]
        {
            assert_eq!(read(text).as_deref(), Some("2027-01-31T09:05:00Z"), "{text}");
        }
        assert_eq!(read("23:50").as_deref(), Some("2027-01-30T23:50:00Z"));
        assert_eq!(read("00:30+13:00").as_deref(), Some("2027-01-31T11:30:00Z"));
        assert_eq!(read("23:30-13:00").as_deref(), Some("2027-01-30T12:30:00Z"));
        for text in ["20270131", "120000", "12:34@pbx", "a1@10.0.0.1:5060", ""] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
