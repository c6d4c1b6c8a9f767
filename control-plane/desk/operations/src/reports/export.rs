//! Reports as CSV that spreadsheets open as it is: UTF-8 with a byte order mark, and no cell is a formula.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use axum::body::Body;
use desk_platform::access::users::User;
use desk_platform::http::{Context, Download, Empty};
use desk_platform::names::{Kind, Names};
use desk_platform::{Desk, Timestamp};
use futures_util::{StreamExt as _, stream};
use jiff::tz::TimeZone;
use serde_json::{Number, Value};

use super::calls::CallCounts;
use super::figures::{Figures, TextFigures};
use super::tickets::{self, TicketRow};
use super::{Group, ReportRow, Selection, build};

const BATCH: i64 = 500;
const TICKET_COLUMNS: &str = "ticket call_id contact entered_at queue result ended_by agent wait_ms talk_ms hold_ms wrap_ms disposition score direction conversation_id call_result is_warm_transfer queue_name";

fn line(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let cell = |text: &str| {
        let is_formula =
            text.trim_start().starts_with(['=', '+', '-', '@']) || text.starts_with(['\t', '\r']);
        let quote = if is_formula { "'" } else { "" };
        // A spreadsheet of another locale splits at semicolons and tabs.
        match is_formula || text.contains(['"', ',', ';', '\t', '\r', '\n']) {
            true => format!("\"{quote}{}\"", text.replace('"', "\"\"")),
            false => text.to_owned(),
        }
    };
    cells.into_iter().map(|text| cell(text.as_ref())).collect::<Vec<_>>().join(",") + "\r\n"
}

fn local_time(time: Timestamp, zone: &TimeZone) -> String {
    jiff::Timestamp::from_millisecond(time.as_millis())
        .unwrap_or_default()
        .to_zoned_datetime(zone.clone())
        .strftime("%Y-%m-%dT%H:%M:%S%:z")
        .to_string()
}

fn download(name: &str, body: Body) -> Download {
    Download::new("text/csv; charset=utf-8", body).named(format!("{name}.csv"))
}

async fn user_names(desk: &Desk) -> Result<BTreeMap<String, String>> {
    Ok(User::all(&mut desk.store.read().await?)
        .await?
        .into_iter()
        .map(|user| (user.id.to_string(), user.name))
        .collect())
}

async fn load_names(desk: &Desk, kind: Kind) -> Result<Names> {
    Names::load(&mut desk.store.read().await?, kind).await
}

const fn heading(group: Group) -> &'static str {
    match group {
        Group::Queue => "queue",
        Group::Agent => "agent",
        Group::Disposition => "disposition",
        Group::Channel => "channel",
        Group::Label => "label",
        _ => "from",
    }
}

fn columns(selection: &Selection) -> Vec<String> {
    let names = |list: &'static str| list.split(' ').map(str::to_owned);
    let mut columns = Vec::from_iter(names(Figures::COLUMNS));
    if selection.has_conversations() {
        columns.extend(names(TextFigures::COLUMNS).chain(names(Figures::LATER_COLUMNS)));
    } else {
        let of_calls = names("total").chain(names(CallCounts::RESULTS));
        columns
            .extend(names(Figures::LATER_COLUMNS).chain(of_calls.map(|it| format!("calls_{it}"))));
    }
    columns.extend(names("reconnected"));
    columns
}

/// Returns the figure of a column from the JSON of [`Figures`].
pub(super) fn find_figure<'a>(figures: &'a Value, column: &str) -> Option<&'a Number> {
    let found = match column.strip_prefix("calls_") {
        Some(result) => figures.get("calls")?.get(result),
        None => figures.get(column).or_else(|| figures.get("text")?.get(column)),
    };
    found?.as_number()
}

pub(super) async fn write_lines(
    desk: &Desk,
    selection: &Selection,
    rows: Vec<ReportRow>,
) -> Result<impl Iterator<Item = Result<String>> + Send + use<>> {
    let zone = selection.zone()?;
    let names = match selection.group {
        Group::Agent => user_names(desk).await?,
        Group::Label => {
            BTreeMap::from_iter(desk.store.all("SELECT id, name FROM label", Vec::new()).await?)
        }
        _ => BTreeMap::new(),
    };
    let columns = columns(selection);
    // The first column keeps the id, which programs rely on.
    let (last_heading, last_names) = match selection.group {
        Group::Queue => (Some("queue_name"), load_names(desk, Kind::Queue).await?),
        Group::Channel => (Some("channel_name"), load_names(desk, Kind::Channel).await?),
        _ => (None, Names::default()),
    };
    let headings = [heading(selection.group)].into_iter().chain(columns.iter().map(String::as_str));
    let head = format!("\u{feff}{}", line(headings.chain(last_heading)));
    let write = move |row: ReportRow| {
        let last = last_heading.map(|_| last_names.get(&row.key).to_owned());
        let name = names.get(&row.key);
        let key = row.from.map(|from| local_time(from, &zone)).or(name.cloned()).unwrap_or(row.key);
        let figures = serde_json::to_value(&row.figures)?;
        let cell = |name: &str| find_figure(&figures, name).map(ToString::to_string);
        let cells = columns.iter().map(|name| cell(name).unwrap_or_default());
        anyhow::Ok(line([key].into_iter().chain(cells).chain(last)))
    };
    Ok(std::iter::once(Ok(head)).chain(rows.into_iter().map(write)))
}

pub(super) async fn report(cx: Context, selection: Selection, _: Empty) -> Result<Download> {
    let selection = selection.for_reader(&cx.principal);
    let report = build(&cx, &selection).await?;
    let lines = write_lines(&cx, &selection, report.rows).await?;
    cx.audit("report.export", heading(selection.group)).await?;
    Ok(download("report", Body::from_stream(stream::iter(lines))))
}

struct TicketExport {
    cx: Context,
    selection: Selection,
    zone: TimeZone,
    names: BTreeMap<String, String>,
    queues: Names,
}

impl TicketExport {
    fn line(&self, row: &TicketRow) -> String {
        let ticket = &row.ticket;
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let agent = ticket.agent.as_ref().map(|id| self.names.get(id).unwrap_or(id).clone());
        let contact = row.contact_id.as_ref().map(|id| self.cx.keys.pseudonym(id));
        let start = [
            ticket.id.clone(),
            ticket.call_id.as_deref().unwrap_or_default().to_owned(),
            text(&contact),
            local_time(ticket.entered_at, &self.zone),
            ticket.queue.clone(),
        ];
        let end = [text(&ticket.result), text(&ticket.ended_by), text(&agent)];
        let times = [ticket.wait_ms, ticket.talk_ms, ticket.hold_ms, ticket.wrap_ms]
            .map(|ms| ms.to_string());
        let outcome = [text(&ticket.disposition), text(&row.score.map(|score| score.to_string()))];
        let conversation = row.conversation_id.as_deref().unwrap_or_default().to_owned();
        let is_warm_transfer = u8::from(ticket.is_warm_transfer).to_string();
        let last = [row.direction.clone(), conversation, text(&row.call_result), is_warm_transfer];
        let queue = [self.queues.get(&ticket.queue).to_owned()];
        line(start.into_iter().chain(end).chain(times).chain(outcome).chain(last).chain(queue))
    }

    /// Returns the lines after a cursor, and the next cursor.
    async fn batch(&self, cursor: Option<String>) -> Result<Option<(String, Option<String>)>> {
        let rows = tickets::select(
            &mut self.cx.store.read().await?,
            &self.selection,
            cursor.as_deref(),
            BATCH,
        )
        .await?;
        let text = rows.iter().filter(|row| row.minor == 0).map(|row| self.line(row)).collect();
        Ok(rows.last().map(|last| (text, Some(last.cursor()))))
    }
}

pub(super) async fn tickets(cx: Context, selection: Selection, _: Empty) -> Result<Download> {
    selection.period()?;
    selection.call_condition("")?;
    let export = Arc::new(TicketExport {
        zone: selection.zone()?,
        names: user_names(&cx).await?,
        queues: load_names(&cx, Kind::Queue).await?,
        selection: selection.for_reader(&cx.principal),
        cx,
    });
    export.cx.audit("report.export", "tickets").await?;
    let head = format!("\u{feff}{}", line(TICKET_COLUMNS.split(' ')));
    let batches = stream::try_unfold(None, move |cursor| {
        let export = export.clone();
        async move { export.batch(cursor).await }
    });
    Ok(download("tickets", Body::from_stream(stream::iter([Ok(head)]).chain(batches))))
}
