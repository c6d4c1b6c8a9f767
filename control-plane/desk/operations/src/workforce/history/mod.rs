//! The volumes that a queue had in another system. An import replaces the half hours that it has.

mod cells;
mod file;
mod intervals;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use desk_platform::error::{check_name, invalid};
use desk_platform::http::{Api, Context, Done, Empty, Upload};
use desk_platform::mesh::client::ask_any;
use desk_platform::names::{Kind, Names};
use desk_platform::roles::Scope::Supervise;
use desk_platform::settings::Section as _;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::{DAY, Timestamp, now};
use desk_records::table::preview::Preview;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::file::{Field, FileOptions, HistoryFile};
use self::intervals::{Volume, spread};
use super::demand::{slot_of, slot_start};
use super::settings::Workforce;

const CALLS_MAX: i64 = 1_000_000;
const BATCH: usize = 500;

pub(super) fn routes(api: &mut Api) {
    api.route(
        "POST /v1/forecasts/{queue}/history",
        Supervise,
        "Import a queue's earlier volumes",
        import,
    );
    api.route(
        "POST /v1/forecasts/{queue}/history-imports",
        Supervise,
        "Import a queue's earlier volumes from CSV or a workbook",
        upload,
    );
    api.route(
        "POST /v1/forecasts/{queue}/history-previews",
        Supervise,
        "Show how such a file would be read",
        preview,
    );
    api.route(
        "DELETE /v1/forecasts/{queue}/history",
        Supervise,
        "Delete a queue's imported volumes",
        delete,
    );
}

fn is_in_last_ten_years(time: Timestamp, now: Timestamp) -> bool {
    (now - 3_660 * DAY..now).contains(&time)
}

fn whole_calls(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && (0.0..=CALLS_MAX as f64).contains(&number)).then_some(number as i64)
}

/// Returns the settings, unless the queue is unknown. Any name passes while desk knows no queue at all.
async fn check_queue(cx: &Context, queue: &str) -> Result<Workforce> {
    check_name("queue", queue)?;
    let settings = Workforce::load(&mut cx.store.read().await?).await?;
    let mut known = BTreeSet::from_iter(settings.queues.keys().cloned());
    if !known.contains(queue) {
        known.extend(match ask_any(cx).await {
            Ok(centre) => Vec::from_iter(centre.queues.into_iter().map(|queue| queue.name)),
            Err(_) => {
                let sql = "SELECT DISTINCT queue FROM ticket WHERE entered_at >= $1";
                cx.store.all(sql, args![now() - 28 * DAY]).await?
            }
        });
    }
    if known.is_empty() || known.contains(queue) {
        return Ok(settings);
    }
    let names = Vec::from_iter(known).join(", ");
    let why = format!(
        "{queue} is not known: use one of {names:.500}, or add [queues.{queue}] to the workforce settings"
    );
    Err(invalid("queue", why))
}

async fn store(cx: &Context, queue: &str, slots: BTreeMap<i64, i64>) -> Result<Done> {
    for batch in Vec::from_iter(slots).chunks(BATCH) {
        let mut db = cx.store.write().await?;
        db.lock("volume").await?;
        let id = |slot: i64| Cell::from(format!("{queue} {slot}"));
        let sql = format!("DELETE FROM volume WHERE id IN ({})", placeholders(1, batch.len()));
        db.run(&sql, batch.iter().map(|(slot, _)| id(*slot)).collect()).await?;
        let rows =
            batch.iter().map(|&(slot, calls)| args![id(slot), queue, slot, calls.min(CALLS_MAX)]);
        db.insert("volume (id, queue, slot, calls)", rows.collect()).await?;
        db.commit().await?;
    }
    cx.commit(cx.store.write().await?, "history.import", queue).await
}

pub(super) async fn count(db: &mut Db, queue: &str) -> Result<i64> {
    let sql = "SELECT CAST(COALESCE(SUM(calls), 0) AS BIGINT) FROM volume WHERE queue = $1";
    Ok(db.one(sql, args![queue]).await?.unwrap_or(0))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct QueueName {
    queue: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Item {
    /// The start of an interval.
    at: Timestamp,
    // Some tools write a whole number as 212.0, which JSON Schema counts as an integer.
    #[schemars(with = "u32")]
    calls: f64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Volumes {
    /// Those of one half hour are added up, and replace what was imported for it.
    items: Vec<Item>,
    /// The length of an interval, up to 240. The default is half an hour, unless the items are an hourly series.
    interval_minutes: Option<u32>,
}

async fn import(cx: Context, QueueName { queue }: QueueName, input: Volumes) -> Result<Done> {
    let now = now();
    let read = |(index, Item { at, calls }): (usize, Item)| {
        let wrong = |field: &str, why| invalid(&format!("items[{index}].{field}"), why);
        ensure!(
            is_in_last_ten_years(at, now),
            wrong("at", "must be Unix milliseconds of the last ten years")
        );
        let calls = whole_calls(calls);
        Ok(Volume {
            at,
            calls: calls
                .ok_or_else(|| wrong("calls", "must be a whole number from 0 to 1,000,000"))?,
        })
    };
    let volumes = input.items.into_iter().enumerate().map(read).collect::<Result<Vec<_>>>()?;
    let zone = check_queue(&cx, &queue).await?.zone()?;
    // Programs for 0.3.0 post half hours, and may leave out those without calls.
    let length = match input.interval_minutes {
        None if !intervals::is_regular(&volumes) => None,
        minutes => intervals::find_length(&volumes, minutes, &zone)?,
    };
    store(&cx, &queue, spread(&volumes, length)).await
}

#[derive(Serialize, JsonSchema)]
struct HistoryImport {
    /// The rows that were read.
    rows: usize,
    calls: i64,
    /// The start of the first half hour.
    from: Timestamp,
    /// The end of the last.
    to: Timestamp,
    /// The rows that `skip_bad_rows` has left out.
    skipped: usize,
    /// The first 1,000 of those, each with its line.
    problems: Vec<String>,
    /// How the file was read.
    notes: Vec<String>,
}

/// Returns the file, and the calls of each half hour.
async fn read_file(
    cx: &Context,
    options: FileOptions,
    bytes: Vec<u8>,
) -> Result<(HistoryFile, BTreeMap<i64, i64>)> {
    let settings = check_queue(cx, &options.queue).await?;
    let zone_name = options.time_zone.as_deref().unwrap_or(&settings.time_zone);
    let zone = proto::hours::time_zone(zone_name).map_err(|why| invalid("", why))?;
    let table_options = options.for_table().with_country(cx).await?;
    let names = Names::load(&mut cx.store.read().await?, Kind::Queue).await?;
    let now = now();
    let read = move || {
        let mut file = file::read(&bytes, &table_options, &options, &names, &zone, now)?;
        let length = intervals::find_length(&file.volumes, options.interval_minutes, &zone)?;
        if let Some(minutes) = length.map(|it| it.as_secs() / 60).filter(|minutes| *minutes > 30) {
            file.report.note(format!("each row is spread over {minutes} minutes"));
        }
        let slots = spread(&file.volumes, length);
        Ok((file, slots))
    };
    tokio::task::spawn_blocking(read).await?
}

async fn preview(
    cx: Context,
    options: FileOptions,
    Upload(bytes): Upload,
) -> Result<Preview<Field>> {
    let (file, _) = read_file(&cx, options, bytes.into()).await?;
    Ok(Preview::new(&file.table, file.problem, file.volumes.len(), &file.report))
}

async fn upload(cx: Context, options: FileOptions, Upload(bytes): Upload) -> Result<HistoryImport> {
    let FileOptions { skip_bad_rows, dry_run, .. } = options;
    let queue = options.queue.clone();
    let (HistoryFile { volumes, report, problem, .. }, slots) =
        read_file(&cx, options, bytes.into()).await?;
    if let Some(why) = problem {
        return Err(invalid("", format!("the file cannot be read: {why}")));
    }
    if !skip_bad_rows || volumes.is_empty() {
        report.check_complete()?;
    }
    let result = HistoryImport {
        rows: volumes.len(),
        calls: slots.values().sum(),
        from: slot_start(slots.keys().next().map_or(0, |first| *first)),
        to: slot_start(slots.keys().next_back().map_or(0, |last| last + 1)),
        skipped: report.skipped,
        problems: report.problem_lines(),
        notes: report.notes(),
    };
    if !dry_run {
        store(&cx, &queue, slots).await?;
    }
    Ok(result)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Deletion {
    queue: String,
    /// Keeps the half hours before the one of this time.
    from: Option<Timestamp>,
    /// Keeps the half hour of this time, and the later ones.
    to: Option<Timestamp>,
}

async fn delete(cx: Context, Deletion { queue, from, to }: Deletion, _: Empty) -> Result<Done> {
    check_name("queue", &queue)?;
    let mut db = cx.store.write().await?;
    let sql = "DELETE FROM volume WHERE queue = $1 AND slot >= $2 AND slot < $3";
    db.run(sql, args![&queue, from.map_or(0, slot_of), to.map_or(i64::MAX, slot_of)]).await?;
    cx.commit(db, "history.delete", &queue).await
}
