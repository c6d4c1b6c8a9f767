//! Reports are queries over the tickets that have ended, and over the responses and resolutions of conversations.
//! A ticket counts in the interval in which it entered.

mod cache;
mod calls;
mod conversations;
mod export;
mod figures;
mod first_contact;
pub mod saved;
mod source;
mod sums;
mod text;
mod tickets;
pub(crate) mod today;

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::access::Principal;
use desk_platform::error::invalid;
use desk_platform::http::{Api, Context, Empty};
use desk_platform::maintenance::Tick;
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, args};
use desk_platform::{App, DAY, Desk, Timestamp};
use desk_records::confinement::Record;
use desk_records::timeline::IS_WARM_TRANSFER;
use jiff::tz::TimeZone;
use proto::centre::VOICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::cache::IS_OUTBOUND;
use self::calls::{CallCounts, SHORT_ABANDON_MS};
pub(crate) use self::figures::ratio;
use self::figures::{Figures, IS_LOST};
pub(crate) use self::source::offered;
use self::source::{IS_OF_CONVERSATION, Source};
use self::sums::Totals;

/// The channel that selects everything but calls.
const TEXT: &str = "text";
const QUARTER: Duration = Duration::from_mins(15);
const PERIOD_MAX: Duration = DAY.saturating_mul(400);
/// In the year 2286.
const TIME_MAX: Timestamp = Timestamp::from_secs(10_000_000_000);

#[derive(Clone, Copy, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Group {
    Quarter,
    #[default]
    Hour,
    Day,
    Queue,
    Agent,
    Disposition,
    Channel,
    /// A conversation counts in the row of each of its labels.
    Label,
    #[serde(skip)]
    QuarterQueueAndChannel,
}

impl Group {
    const fn is_by_time(self) -> bool {
        matches!(self, Self::Quarter | Self::Hour | Self::Day)
    }
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Direction {
    Inbound,
    Outbound,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Hours {
    #[default]
    Calendar,
    Business,
}

impl Hours {
    /// Returns the SQL of the length of the response or resolution `t`.
    const fn duration_ms(self) -> &'static str {
        match self {
            Self::Calendar => "t.duration_ms",
            Self::Business => "COALESCE(t.business_ms, t.duration_ms)",
        }
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Selection {
    /// It is rounded down to a quarter of an hour, and `to` is rounded up.
    from: Timestamp,
    to: Timestamp,
    /// `voice`, which is the default, `chat`, `email`, or `text` for all but calls.
    channel: Option<String>,
    /// One of the configured channels that `channel` includes.
    channel_name: Option<String>,
    /// Whether the times of conversations leave out the hours in which their queue was closed.
    #[serde(default)]
    hours: Hours,
    queue: Option<String>,
    agent: Option<String>,
    disposition: Option<String>,
    /// The id of a label, which only conversations have.
    label: Option<String>,
    /// For lists of tickets only, such as `abandoned`. Those with `closed` are listed only if it is given.
    /// `lost` includes the results that desk does not know. `resolved` lists the conversations resolved in the period.
    /// `short_abandoned` and `long_abandoned` divide `abandoned`. `answered` leaves out `warm_transfer` and `reconnected`.
    /// `after_transfer` lists the answers of calls that a colleague had answered first.
    result: Option<String>,
    /// For lists of tickets only: each incoming call with this result once, or with any for `all`.
    call_result: Option<String>,
    /// For lists of tickets only. Either leaves out consultations.
    direction: Option<Direction>,
    /// For `GET /v1/tickets` only: whether to name the customers, which needs the scope `contacts` and is audited.
    with_customers: Option<bool>,
    cursor: Option<String>,
    /// For figures only.
    #[serde(default)]
    group: Group,
    /// An IANA name. The default is UTC.
    time_zone: Option<String>,
    #[serde(skip)]
    confinement: Option<Confinement>,
}

/// What a confined reader may select, as SQL.
struct Confinement {
    /// For the row `t` of any source.
    queue: String,
    /// For the conversation `c`, which may have left the queue in which it counts.
    conversation: String,
}

impl Selection {
    fn for_reader(self, reader: &Principal) -> Self {
        let confinement = reader.queues.is_some().then(|| Confinement {
            queue: reader.queue_condition("t.queue"),
            conversation: Record::Conversation.condition(reader, "c"),
        });
        Self { confinement, ..self }
    }

    fn period(&self) -> Result<Range<Timestamp>> {
        ensure!(
            (Timestamp::EPOCH..TIME_MAX).contains(&self.from),
            invalid("from", "must be Unix milliseconds")
        );
        ensure!(
            self.to > self.from && self.to.since(self.from) <= PERIOD_MAX,
            invalid("to", "must be after from, by at most 400 days")
        );
        let last = self.to - Duration::from_millis(1);
        Ok(self.from.floor(QUARTER)..last.floor(QUARTER) + QUARTER)
    }

    fn zone(&self) -> Result<TimeZone> {
        TimeZone::get(self.time_zone.as_deref().unwrap_or("UTC"))
            .map_err(|_| invalid("time_zone", "must be a name such as Europe/Berlin"))
    }

    fn has_conversations(&self) -> bool {
        matches!(self.channel.as_deref(), Some(TEXT | "chat" | "email"))
    }

    /// Returns the condition on the SQL of a call's result, if the calls with a result are wanted.
    fn call_condition(&self, result: &str) -> Result<Option<String>> {
        let Some(wanted) = &self.call_result else { return Ok(None) };
        let known = CallCounts::RESULTS.split(' ').find(|known| known == wanted);
        let choices = CallCounts::RESULTS.replace(' ', ", ");
        ensure!(
            known.is_some() || wanted == "all",
            invalid("call_result", format!("must be all, or one of {choices}"))
        );
        Ok(Some(known.map_or(format!("{result} <> ''"), |known| format!("{result} = '{known}'"))))
    }

    /// Returns the stored result that `result` stands for, and a further condition on a ticket.
    fn stored_result(&self) -> (Option<&str>, Option<String>) {
        match self.result.as_deref() {
            Some("lost") => (None, Some(IS_LOST.to_owned())),
            Some("answered") => {
                (Some("answered"), Some(format!("{IS_WARM_TRANSFER} + t.is_reconnection = 0")))
            }
            Some("reconnected") => (Some("answered"), Some("t.is_reconnection = 1".to_owned())),
            Some("warm_transfer") => (Some("answered"), Some(format!("{IS_WARM_TRANSFER} = 1"))),
            Some("after_transfer") => (
                Some("answered"),
                Some(format!("t.is_reconnection = 0 AND {} = ''", calls::result_of_ticket())),
            ),
            Some("short_abandoned") => {
                (Some("abandoned"), Some(format!("t.wait_ms <= {SHORT_ABANDON_MS}")))
            }
            Some("long_abandoned") => {
                (Some("abandoned"), Some(format!("t.wait_ms > {SHORT_ABANDON_MS}")))
            }
            result => (result, None),
        }
    }

    /// Returns the condition on the source's table, and its parameters, which are the same for every source.
    fn condition(&self, source: Source, part: &Range<Timestamp>) -> (String, Vec<Cell>) {
        let own = source.owner();
        let (is, channel) = match self.channel.as_deref().unwrap_or(VOICE) {
            TEXT => ("<>", VOICE),
            channel => ("=", channel),
        };
        let mut sql = format!(
            "{own}.entered_at >= $1 AND {own}.entered_at < $2 AND t.result IS NOT NULL AND t.channel {is} $3"
        );
        let mut args = args![part.start, part.end, channel];
        let (result, ticket_condition) = self.stored_result();
        for (column, value) in [
            ("t.queue", &self.queue),
            (&format!("{own}.agent"), &self.agent),
            ("t.result", &result.map(str::to_owned)),
            (source.disposition(), &self.disposition),
            (source.channel_name(), &self.channel_name),
        ] {
            if value.is_some() {
                args.push(value.into());
                sql += &format!(" AND {column} = ${}", args.len());
            }
        }
        if let Some(label) = &self.label {
            args.push(label.into());
            let ids = format!("' ' || {} || ' '", source.label_ids());
            sql += &format!(" AND REPLACE({ids}, ' ' || ${} || ' ', '') <> {ids}", args.len());
        }
        let has_tickets = matches!(source, Source::Tickets | Source::Offers);
        if let Some(Confinement { queue, .. }) = &self.confinement {
            // The router gives an agent's outbound call any queue.
            let kind = if has_tickets { " AND t.kind <> 'outbound'" } else { "" };
            sql += &format!(" AND {queue}{kind}");
        }
        if !has_tickets {
            let is_of_tickets = matches!(
                self.result.as_deref(),
                Some(
                    "lost" | "reconnected" | "warm_transfer" | "after_transfer" | "short_abandoned"
                )
            );
            if is_of_tickets || self.direction == Some(Direction::Outbound) {
                sql += " AND 0 = 1";
            }
            return (sql, args);
        }
        if source == Source::Tickets && self.has_conversations() {
            sql += &format!(" AND NOT {IS_OF_CONVERSATION}");
        }
        if let Some(condition) = ticket_condition {
            sql += &format!(" AND {condition}");
        }
        if let Some(direction) = self.direction {
            let flag = u8::from(direction == Direction::Outbound);
            sql += &format!(" AND t.kind <> 'consultation' AND {IS_OUTBOUND} = {flag}");
        }
        (sql, args)
    }
}

#[derive(Serialize, JsonSchema)]
struct Report {
    total: Figures,
    /// Groups without tickets or agents' time are left out.
    rows: Vec<ReportRow>,
}

#[derive(Serialize, JsonSchema)]
struct ReportRow {
    /// The queue, agent, disposition, channel or label. It is empty for tickets without one, and for an interval.
    key: String,
    /// The start of an interval.
    from: Option<Timestamp>,
    figures: Figures,
}

async fn build(desk: &Desk, selection: &Selection) -> Result<Report> {
    let Totals { all, rows, .. } = Totals::read(&desk.store, selection).await?;
    let has_text = selection.has_conversations();
    let rows = rows.into_iter().map(|((from, key), sums)| ReportRow {
        key,
        from,
        figures: sums.figures(has_text),
    });
    Ok(Report { total: all.figures(has_text), rows: rows.collect() })
}

pub(crate) fn register(app: &mut App) {
    app.routes(routes);
    cache::register(app);
    app.on::<Tick>(first_contact::settle_resolutions);
    saved::register(app);
}

fn routes(api: &mut Api) {
    api.by_queue().route(
        "GET /v1/text-report",
        Scope::Supervise,
        "Compute the figures of conversations and cases",
        text::report,
    );
    api.by_queue().route(
        "GET /v1/report",
        Scope::Supervise,
        "Compute the figures of a period",
        report,
    );
    api.by_queue().route(
        "GET /v1/report.csv",
        Scope::Supervise,
        "Export the figures of a period",
        export::report,
    );
    api.by_queue().route(
        "GET /v1/tickets",
        Scope::Supervise,
        "List the tickets behind a report, newest first",
        tickets::list,
    );
    api.by_queue().route(
        "GET /v1/tickets.csv",
        Scope::Supervise,
        "Export those tickets, with pseudonyms and without minors",
        export::tickets,
    );
    api.route(
        "GET /v1/me/figures",
        Scope::Phone,
        "Compute an agent's own figures of today",
        today::read_own,
    );
    api.by_queue().route(
        "GET /v1/live/today",
        Scope::Supervise,
        "Compute today's service level of each hour, queue and channel",
        today::read_centre,
    );
}

async fn report(cx: Context, selection: Selection, _: Empty) -> Result<Report> {
    build(&cx, &selection.for_reader(&cx.principal)).await
}
