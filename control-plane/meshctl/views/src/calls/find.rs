//! Calls by number, SIP Call-ID or time, from the legs that each POP remembers.

use std::collections::BTreeMap;

use anyhow::Result;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use meshctl_client::mesh::Mesh;
use meshctl_client::survey::{self, Answers};
use proto::control::LegsQuestion;
use proto::control::pop_question::About;
use serde::{Deserialize, Serialize};

use super::ladder::Step;

/// The tolerance of a search by time, since reported times are inexact.
const AROUND_MS: u64 = 60_000;

/// One side of a call at one POP.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Leg {
    pub pop: String,
    pub(crate) call_id: Option<String>,
    pub(crate) joined: Vec<String>,
    /// Only the record of an ended call has it.
    #[serde(skip_serializing)]
    pub(crate) parent_call_id: Option<String>,
    pub sip_call_id: String,
    pub direction: String,
    pub(crate) trunk: Option<String>,
    pub from: Option<String>,
    pub to: String,
    /// The app that the call reached, or that placed it.
    pub app: Option<String>,
    pub moved_from: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) moved_reason: Option<String>,
    #[serde(skip_serializing)]
    pub(crate) moved_at: Option<String>,
    pub started: String,
    pub(crate) answered: Option<String>,
    pub(crate) ended: Option<String>,
    pub(crate) cause: Option<String>,
    pub(crate) status: Option<u16>,
    pub steps: Vec<Step>,
    pub omitted: u32,
    /// Only the record of an ended call has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub screening: Option<Screening>,
}

#[derive(Serialize, Deserialize)]
pub struct Screening {
    tenant: String,
    action: String,
    reasons: Vec<String>,
    would: Option<String>,
}

impl Screening {
    pub fn words(&self) -> Option<String> {
        let action = match &self.would {
            Some(would) => format!("{}, would {would}", self.action),
            None => self.action.clone(),
        };
        (!self.reasons.is_empty()).then(|| format!("({action}: {})", self.reasons.join(", ")))
    }
}

impl Leg {
    /// An INVITE that was only challenged has no call id, only its SIP Call-ID.
    pub fn call(&self) -> &str {
        self.call_id.as_deref().unwrap_or(&self.sip_call_id)
    }

    pub fn place(&self) -> String {
        format!("{}@{}", self.trunk.as_deref().unwrap_or("(no trunk)"), self.pop)
    }

    pub fn state(&self) -> String {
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
pub struct SearchResult {
    /// The legs of each call, the caller's first; the newest call is the last.
    pub calls: Vec<Vec<Leg>>,
    pub missing: Vec<serde_json::Value>,
    pub unread_before: Option<String>,
}

pub async fn search(mesh: &Mesh, about: LegsQuestion) -> Result<SearchResult> {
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

pub fn unix_ms(at: Timestamp) -> u64 {
    at.as_millisecond().max(0).unsigned_abs()
}

/// Replaces a search text that is a time with the period around it.
pub fn narrow_to_time(about: &mut LegsQuestion, now: Timestamp) {
    if let Some(at) = parse_time(&about.text, now).map(unix_ms) {
        about.text.clear();
        about.from_ms = about.from_ms.max(at.saturating_sub(AROUND_MS));
        about.until_ms = at + AROUND_MS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
