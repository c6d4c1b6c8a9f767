//! The e-mail of a saved report: its main figures, a link, and the CSV.

use anyhow::Result;
use desk_platform::access::users::User;
use desk_platform::names::{Kind, Names};
use desk_platform::store::args;
use desk_platform::{Desk, Timestamp};
use desk_records::outbox::{Purpose, TextFile, UserMail};
use serde_json::{Number, Value};

use super::definition::ReportDefinition;
use crate::reports::export::{find_figure, write_lines};
use crate::reports::{Hours, Selection, build};

#[derive(Clone, Copy)]
enum Unit {
    Count,
    /// A part of the line above, which is left out while it is 0.
    Part,
    Share,
    Seconds,
}

/// A label, and a column of the CSV.
type Line = (&'static str, &'static str, Unit);

const OF_CALLS: &[Line] = &[
    ("Incoming calls", "calls_total", Unit::Count),
    ("Answered", "calls_answered", Unit::Part),
    ("Abandoned", "calls_abandoned", Unit::Part),
    ("Short abandons", "calls_short_abandoned", Unit::Part),
    ("Asked for a call-back", "calls_callback", Unit::Part),
    ("Waited too long", "calls_timeout", Unit::Part),
    ("Queue full", "calls_full", Unit::Part),
    ("Left the queue", "calls_left", Unit::Part),
    ("Voicemail in opening hours", "calls_voicemail", Unit::Part),
    ("Forwarded to a number", "calls_forwarded", Unit::Part),
    ("After hours", "calls_closed", Unit::Part),
    ("Ended in the menu", "calls_menu", Unit::Part),
    ("Only the bot", "calls_bot", Unit::Part),
    ("Stopped by screening", "calls_screened", Unit::Part),
    ("Failed", "calls_failed", Unit::Part),
    ("End unknown", "calls_lost", Unit::Part),
    ("Service level", "service_level", Unit::Share),
    ("Abandon rate, without short abandons", "abandon_rate", Unit::Share),
    ("First-contact resolution", "first_contact_resolution", Unit::Share),
    ("Mean answer time", "answer_time_s", Unit::Seconds),
    ("Handle time", "handle_time_s", Unit::Seconds),
    ("Satisfaction", "csat", Unit::Share),
    ("Outbound, answered", "outbound", Unit::Count),
];
const OF_TEXT: &[Line] = &[
    ("Offered", "offered", Unit::Count),
    ("Answered", "answered", Unit::Part),
    ("Abandoned", "abandoned", Unit::Part),
    ("Needed no reply", "no_reply", Unit::Part),
    ("Still waiting", "waiting", Unit::Part),
    ("Resolved", "resolved", Unit::Count),
    ("Service level", "service_level", Unit::Share),
    ("First-contact resolution", "first_contact_resolution", Unit::Share),
    ("Median first response", "first_response_median_s", Unit::Seconds),
    ("Median resolution", "resolution_median_s", Unit::Seconds),
    ("Satisfaction", "csat", Unit::Share),
];

/// Leaves out a figure that has no value.
fn write_figure(figures: &Value, &(label, column, unit): &Line) -> Option<String> {
    let value = find_figure(figures, column).and_then(Number::as_f64)?;
    let seconds = value.round() as u64;
    Some(match unit {
        Unit::Count => format!("{label}: {value}\n"),
        Unit::Part if value == 0.0 => return None,
        Unit::Part => format!("  {label}: {value}\n"),
        Unit::Share => format!("{label}: {}%\n", (value * 100.0).round()),
        Unit::Seconds if seconds < 3_600 => {
            format!("{label}: {}:{:02}\n", seconds / 60, seconds % 60)
        }
        Unit::Seconds => format!("{label}: {} h {} min\n", seconds / 3_600, seconds / 60 % 60),
    })
}

/// The first columns of the CSV count waits, whereas the e-mail counts calls.
fn explain_call_columns(figures: &Value) -> String {
    let [offered, answered, abandoned] = ["offered", "answered", "abandoned"]
        .map(|column| find_figure(figures, column).and_then(Number::as_i64).unwrap_or(0));
    format!(
        "In the attached file, the incoming calls are in the last columns, which begin with calls_. \
         The columns offered ({offered} in all), answered ({answered}) and abandoned ({abandoned}, with short abandons) \
         count waits in a queue instead, and a call may wait twice or never.\n\n"
    )
}

async fn write_filters(desk: &Desk, selection: &Selection) -> Result<String> {
    let mut db = desk.store.read().await?;
    let agent = match &selection.agent {
        Some(id) => User::find(&mut db, "id", id).await?,
        None => None,
    };
    let label = db.one("SELECT name FROM label WHERE id = $1", args![&selection.label]).await?;
    let channels = Names::load(&mut db, Kind::Channel).await?;
    let queues = Names::load(&mut db, Kind::Queue).await?;
    let channel = selection.channel_name.as_deref().map(|id| channels.get(id).to_owned());
    let kind = match selection.channel.as_deref() {
        Some("chat") => "Chats and messages",
        Some("email") => "E-mail",
        Some("text") => "All conversations",
        _ => "Calls",
    };
    let is_in_business_hours =
        selection.has_conversations() && matches!(selection.hours, Hours::Business);
    let filters = [
        ("Channel", channel.or_else(|| Some(kind.to_owned()))),
        ("Queue", selection.queue.as_deref().map(|id| queues.get(id).to_owned())),
        ("Agent", agent.map(|user| user.name).or_else(|| selection.agent.clone())),
        ("Label", label.or_else(|| selection.label.clone())),
        ("Outcome", selection.disposition.clone()),
        ("Counted hours", is_in_business_hours.then(|| "Business hours".to_owned())),
    ];
    Ok(filters
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}: {}\n", value?)))
        .collect())
}

/// Writes the report of the period that is relative to `at`.
pub(super) async fn write(
    desk: &Desk,
    definition: &ReportDefinition,
    at: Timestamp,
) -> Result<UserMail> {
    let selection = definition.select(at)?;
    let report = build(desk, &selection).await?;
    let total = serde_json::to_value(&report.total)?;
    let lines = if selection.has_conversations() { OF_TEXT } else { OF_CALLS };
    let figures: String = lines.iter().filter_map(|line| write_figure(&total, line)).collect();
    let note =
        if selection.has_conversations() { String::new() } else { explain_call_columns(&total) };
    let filters = write_filters(desk, &selection).await?;
    let csv = write_lines(desk, &selection, report.rows).await?.collect::<Result<String>>()?;
    let (first, last) = definition.days(at)?.into_inner();
    let days = if first == last { first.to_string() } else { format!("{first} to {last}") };
    let ReportDefinition { name, time_zone, .. } = definition;
    let link = format!("{}{}", desk.config.url, definition.page(at)?);
    Ok(UserMail {
        purpose: Purpose::Report,
        subject: format!("{name}, {days}"),
        text: format!(
            "{name}\n\nPeriod: {days} ({time_zone})\n{filters}\n{figures}\n{note}\
             The attached file has all figures. To see the report, or to change who gets it, open\n{link}"
        ),
        file: Some(TextFile {
            name: format!("report-{first}.csv"),
            media_type: "text/csv; charset=utf-8".to_owned(),
            text: csv,
        }),
    })
}
