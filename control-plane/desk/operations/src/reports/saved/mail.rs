//! The e-mail of a saved report: its main figures, a link, and the CSV.

use anyhow::Result;
use desk_platform::access::users::User;
use desk_platform::names::{Kind, Names};
use desk_platform::store::args;
use desk_platform::user_language::Translator;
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
fn write_figure(
    translator: &Translator,
    figures: &Value,
    &(label, column, unit): &Line,
) -> Option<String> {
    let value = find_figure(figures, column).and_then(Number::as_f64)?;
    let label = translator.text(label);
    let seconds = value.round() as u64;
    Some(match unit {
        Unit::Count => format!("{label}: {value}\n"),
        Unit::Part if value == 0.0 => return None,
        Unit::Part => format!("  {label}: {value}\n"),
        Unit::Share => format!("{label}: {}%\n", (value * 100.0).round()),
        Unit::Seconds if seconds < 3_600 => {
            format!("{label}: {}:{:02}\n", seconds / 60, seconds % 60)
        }
        Unit::Seconds => {
            let [hours, minutes] = [seconds / 3_600, seconds / 60 % 60].map(|it| it.to_string());
            format!("{label}: {}\n", translator.fill("{0} h {1} min", &[&hours, &minutes]))
        }
    })
}

/// The first columns of the CSV count waits, whereas the e-mail counts calls.
fn explain_call_columns(translator: &Translator, figures: &Value) -> String {
    let counts = ["offered", "answered", "abandoned"].map(|column| {
        find_figure(figures, column).and_then(Number::as_i64).unwrap_or(0).to_string()
    });
    let text = "In the attached file, the incoming calls are in the last columns, which begin with calls_. \
        The columns offered ({0} in all), answered ({1}) and abandoned ({2}, with short abandons) \
        count waits in a queue instead, and a call may wait twice or never.";
    translator.fill(text, &counts.each_ref().map(String::as_str)) + "\n\n"
}

/// A report of one period, which each recipient gets in their own language.
pub(super) struct ReportMail {
    name: String,
    time_zone: String,
    days: [String; 2],
    link: String,
    selection: Selection,
    channels: Names,
    queues: Names,
    agent_name: Option<String>,
    label_name: Option<String>,
    total: Value,
    csv: String,
}

impl ReportMail {
    /// Builds the report of the period that is relative to `at`.
    pub(super) async fn build(
        desk: &Desk,
        definition: &ReportDefinition,
        at: Timestamp,
    ) -> Result<Self> {
        let selection = definition.select(at)?;
        let report = build(desk, &selection).await?;
        let total = serde_json::to_value(&report.total)?;
        let csv = write_lines(desk, &selection, report.rows).await?.collect::<Result<String>>()?;
        let (first, last) = definition.days(at)?.into_inner();
        let mut db = desk.store.read().await?;
        let agent = match &selection.agent {
            Some(id) => User::find(&mut db, "id", id).await?,
            None => None,
        };
        let label = db.one("SELECT name FROM label WHERE id = $1", args![&selection.label]).await?;
        Ok(Self {
            name: definition.name.clone(),
            time_zone: definition.time_zone.clone(),
            days: [first.to_string(), last.to_string()],
            link: format!("{}{}", desk.config.url, definition.page(at)?),
            channels: Names::load(&mut db, Kind::Channel).await?,
            queues: Names::load(&mut db, Kind::Queue).await?,
            agent_name: agent.map(|user| user.name).or_else(|| selection.agent.clone()),
            label_name: label.or_else(|| selection.label.clone()),
            selection,
            total,
            csv,
        })
    }

    fn write_filters(&self, translator: &Translator, period: &str) -> String {
        let selection = &self.selection;
        let kind = translator.text(match selection.channel.as_deref() {
            Some("chat") => "Chats and messages",
            Some("email") => "E-mail",
            Some("text") => "All conversations",
            _ => "Calls",
        });
        let is_in_business_hours =
            selection.has_conversations() && matches!(selection.hours, Hours::Business);
        let filters = [
            ("Period", Some(period)),
            (
                "Channel",
                selection.channel_name.as_deref().map(|id| self.channels.get(id)).or(Some(kind)),
            ),
            ("Queue", selection.queue.as_deref().map(|id| self.queues.get(id))),
            ("Agent", self.agent_name.as_deref()),
            ("Label", self.label_name.as_deref()),
            ("Outcome", selection.disposition.as_deref().map(|name| translator.text(name))),
            ("Counted hours", is_in_business_hours.then(|| translator.text("Business hours"))),
        ];
        filters
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{}: {}\n", translator.text(name), value?)))
            .collect()
    }

    pub(super) fn write(&self, translator: &Translator) -> UserMail {
        let Self { name, time_zone, days: [first, last], link, total, .. } = self;
        let (lines, note) = match self.selection.has_conversations() {
            true => (OF_TEXT, String::new()),
            false => (OF_CALLS, explain_call_columns(translator, total)),
        };
        let figures: String =
            lines.iter().filter_map(|line| write_figure(translator, total, line)).collect();
        let days = match first == last {
            true => first.clone(),
            false => translator.fill("{0} to {1}", &[first, last]),
        };
        let filters = self.write_filters(translator, &format!("{days} ({time_zone})"));
        let closing = translator.text(
            "The attached file has all figures. To see the report, or to change who gets it, open",
        );
        UserMail {
            purpose: Purpose::Report,
            subject: format!("{name}, {days}"),
            text: format!("{name}\n\n{filters}\n{figures}\n{note}{closing}\n{link}"),
            file: Some(TextFile {
                name: format!("report-{first}.csv"),
                media_type: "text/csv; charset=utf-8".to_owned(),
                text: self.csv.clone(),
            }),
        }
    }
}
