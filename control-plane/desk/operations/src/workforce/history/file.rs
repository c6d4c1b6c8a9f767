//! A table of volumes: each row has the start of an interval and its calls, and may name its queue.

use anyhow::{Result, ensure};
use desk_platform::Timestamp;
use desk_platform::error::invalid;
use desk_platform::names::Names;
use desk_platform::words::fold;
use desk_records::table::values::{Vocabulary, is_placeholder, letters};
use desk_records::table::{self, Options, Record, Report, Table};
use jiff::tz::TimeZone;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cells::{DateOrder, read_number, read_start};
use super::intervals::Volume;
use super::{is_in_last_ten_years, whole_calls};

const ROWS_MAX: usize = 1_000_000;

static DATES: Vocabulary = Vocabulary::new("date day datum tag fecha día jour data 日期 日付");
static TIMES: Vocabulary = Vocabulary::new(
    "time timestamp datetime interval period hour start zeit uhrzeit zeitpunkt intervall stunde beginn \
     hora intervalo inicio heure intervalle début 时间 时段 時間",
);
static CALLS: Vocabulary = Vocabulary::new(
    "calls offered received volume contacts tickets count nco anrufe angeboten anzahl llamadas ofrecidas \
     recibidas appels présentés reçus chamadas 来电 呼入 话务量",
);
static QUEUES: Vocabulary = Vocabulary::new("queue skill split warteschlange cola fila 队列");
static QUALIFIERS: Vocabulary =
    Vocabulary::new("total inbound incoming number no of name half local date and de 量 数");

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "HistoryField")]
pub(super) enum Field {
    Date,
    Time,
    Calls,
    Queue,
    Ignore,
}

impl table::Field for Field {
    const OTHER: Self = Self::Ignore;

    fn of_heading(heading: &str) -> Self {
        // That is its name in the JSON of the API.
        let key = if heading == "at" { "start".to_owned() } else { letters(heading) };
        let all = [
            (&TIMES, Self::Time),
            (&DATES, Self::Date),
            (&CALLS, Self::Calls),
            (&QUEUES, Self::Queue),
        ];
        all.iter()
            .find(|(words, _)| words.makes_up(&key, &QUALIFIERS))
            .map_or(Self::Ignore, |(_, field)| *field)
    }

    fn is_key(self) -> bool {
        matches!(self, Self::Date | Self::Time)
    }
}

/// The options that other imports have too mean the same here.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FileOptions {
    pub(super) queue: String,
    /// That of times without an offset. The default is that of the workforce settings.
    pub(super) time_zone: Option<String>,
    /// The length of an interval, up to 240. Lengths of up to an hour are detected.
    pub(super) interval_minutes: Option<u32>,
    /// For dates such as 02/11/2026, if no other date of the file shows it.
    date_order: Option<DateOrder>,
    /// The fields are `date`, `time`, `calls`, `queue` and `ignore`, as in `1=date,Handled=calls`.
    columns: Option<String>,
    encoding: Option<String>,
    sheet: Option<String>,
    skip_hidden: Option<bool>,
    heading_row: Option<u64>,
    #[serde(default)]
    pub(super) skip_bad_rows: bool,
    #[serde(default)]
    pub(super) dry_run: bool,
}

impl FileOptions {
    pub(super) fn for_table(&self) -> Options {
        let Self { skip_hidden, heading_row, skip_bad_rows, dry_run, .. } = *self;
        let [columns, encoding, sheet] =
            [&self.columns, &self.encoding, &self.sheet].map(Clone::clone);
        Options {
            columns,
            encoding,
            sheet,
            skip_hidden,
            heading_row,
            skip_bad_rows,
            dry_run,
            ..Options::default()
        }
    }
}

fn cells<'a>(
    table: &'a Table<Field>,
    record: &'a Record,
    field: Field,
) -> impl Iterator<Item = &'a str> {
    table.cells(record).filter(move |(column, _)| column.field == field).map(|(_, cell)| cell)
}

fn open(bytes: &[u8], options: &Options) -> Result<Table<Field>> {
    let mut table = Table::<Field>::open(bytes, options)?;
    if table.columns.iter().any(|column| column.field == Field::Calls && column.is_mapped) {
        let others =
            table.columns.iter_mut().filter(|it| it.field == Field::Calls && !it.is_mapped);
        others.for_each(|column| column.field = Field::Ignore);
    }
    let why = "the file has more than 1,000,000 rows: split it, and import each part";
    ensure!(table.records().nth(ROWS_MAX).is_none(), invalid("", why));
    Ok(table)
}

fn has_its_columns(table: &Table<Field>) -> bool {
    let fields = || table.columns.iter().map(|column| column.field);
    fields().any(table::Field::is_key)
        && fields().filter(|field| *field == Field::Calls).count() == 1
}

fn find_date_order(table: &Table<Field>) -> Option<DateOrder> {
    let mut orders = table.records().filter_map(|record| {
        [Field::Time, Field::Date]
            .into_iter()
            .find_map(|field| cells(table, &record, field).find_map(DateOrder::of))
    });
    orders.next().filter(|first| orders.all(|order| order == *first))
}

/// Returns whether all counts are like `212.000`, which then has no separator of thousands.
fn has_three_decimals(table: &Table<Field>) -> bool {
    let has_them =
        |cell: &str| is_placeholder(cell) || cell.ends_with(".000") || cell.ends_with(",000");
    table.records().all(|record| cells(table, &record, Field::Calls).all(has_them))
}

pub(super) struct HistoryFile {
    pub(super) table: Table<Field>,
    pub(super) volumes: Vec<Volume>,
    pub(super) report: Report,
    /// Why it gives no volumes, unless its rows are to blame.
    pub(super) problem: Option<&'static str>,
}

pub(super) fn read(
    bytes: &[u8],
    table_options: &Options,
    options: &FileOptions,
    queues: &Names,
    zone: &TimeZone,
    now: Timestamp,
) -> Result<HistoryFile> {
    let table = open(bytes, table_options)?;
    let order = options.date_order.or_else(|| find_date_order(&table));
    let decimal_bytes = if has_three_decimals(&table) { ".000".len() } else { 0 };
    let read_row = |record: &Record| {
        let start = Vec::from_iter(
            [Field::Time, Field::Date].into_iter().flat_map(|field| cells(&table, record, field)),
        );
        let at = read_start(&start, order, zone)?;
        let count = cells(&table, record, Field::Calls).find(|cell| !is_placeholder(cell));
        let count =
            count.map_or(Some(0.0), |cell| read_number(cell.get(..cell.len() - decimal_bytes)?));
        let calls = count
            .and_then(whole_calls)
            .ok_or("its calls are no whole number from 0 to 1,000,000")?;
        is_in_last_ten_years(at, now)
            .then_some(Volume { at, calls })
            .ok_or("its time is not in the last ten years")
    };
    let mut report = Report::default();
    table.notes.iter().for_each(|note| report.note(note.clone()));
    let mut volumes = Vec::new();
    if !has_its_columns(&table) {
        let problem = table.check_empty().or(Some(
            "the headings must name a date or time and one column of calls; or set columns, as in 1=date,2=time,3=calls",
        ));
        return Ok(HistoryFile { table, volumes, report, problem });
    }
    let mut problem = "it has no rows";
    let own = [options.queue.as_str(), queues.get(&options.queue)].map(fold);
    for record in table.records() {
        let queue = cells(&table, &record, Field::Queue).next();
        if record.fault.is_none() && queue.is_some_and(|name| !own.contains(&fold(name))) {
            report.note_row(record.line, "it is of another queue, and is left out".to_owned());
            problem =
                "it has only other queues: to import all rows, ignore the column of the queue";
            continue;
        }
        match record.fault.as_deref().map_or_else(|| read_row(&record), Err) {
            Ok(volume) => volumes.push(volume),
            Err(cause) => report.skip(record.line, cause.to_owned()),
        }
    }
    let problem = Some(problem).filter(|_| volumes.is_empty() && report.skipped == 0);
    Ok(HistoryFile { table, volumes, report, problem })
}
