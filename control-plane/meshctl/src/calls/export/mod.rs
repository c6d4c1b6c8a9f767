//! `meshctl calls export`

mod files;
mod merge;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Args;
use jiff::{SignedDuration, Timestamp};
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::survey;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::{counted, duration_ms};
use meshctl_views::calls::find::unix_ms;
use pop_core::billing::Page;
use pop_core::billing::line::Candidate;
use proto::control::CdrsQuestion;
use proto::control::pop_question::About;
use proto::id::CallId;

use self::merge::{Merge, Totals};

/// The records of one call differ by less in their start.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);
/// A call that has left its POP this shortly before may have arrived at one that was read already.
const MOVE_TIME: SignedDuration = SignedDuration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(after_help = "The output is JSON Lines, oldest call first.\n\nExamples:\n  \
    meshctl calls export --since 2027-01-01 --until 2027-02-01 > january.jsonl\n  \
    meshctl calls export --since 1h | jq -r '[.call_id, .talk_seconds, .price.amount] | @csv'\n  \
    meshctl calls export --since 2027-01-01 --allow-incomplete --with fra1-data\n  \
    zcat cdr.jsonl.*.gz | meshctl calls export --offline --with -")]
pub(crate) struct Export {
    /// Only calls that began at or after this: a UTC date, a time such as 2027-01-31T14:00+01:00, or a
    /// period before now such as 24h [default: all]
    #[arg(long, value_name = "TIME", value_parser = read_time)]
    since: Option<Timestamp>,
    /// Only calls that began before this [default: now]
    #[arg(long, value_name = "TIME", value_parser = read_time)]
    until: Option<Timestamp>,
    /// Also read this file of CDRs or events, or all in this folder, such as a lost POP's data_dir; - is
    /// standard input. Can be repeated
    #[arg(long, value_name = "PATH")]
    with: Vec<PathBuf>,
    /// Ask no POP, and read only the paths of --with
    #[arg(long, requires = "with")]
    offline: bool,
    /// Export although a POP does not answer or a file cannot be read
    #[arg(long)]
    allow_incomplete: bool,
}

fn read_time(text: &str) -> Result<Timestamp, String> {
    let ago = duration_ms(text).ok().map(Duration::from_millis);
    (ago.and_then(|ago| Timestamp::now().checked_sub(ago).ok()))
        .or_else(|| format!("{text}T00:00Z").parse().ok())
        .or_else(|| text.parse().ok())
        .ok_or_else(|| "write a UTC date such as 2027-01-31, 2027-01-31T14:00+01:00, or 24h".into())
}

impl Export {
    pub(crate) const fn is_offline(&self) -> bool {
        self.offline
    }

    fn period(&self) -> Result<Range<Timestamp>> {
        let since = self.since.unwrap_or_default();
        let until = self.until.unwrap_or_else(Timestamp::now);
        ensure!(since < until, "--since {since} is not before --until {until}");
        Ok(since..until)
    }

    fn read_files(&self) -> Result<(Merge, Vec<String>)> {
        let mut merge = Merge::new()?;
        let mut gaps = Vec::new();
        for path in &self.with {
            files::read(path, &mut merge, &mut gaps)?;
        }
        Ok((merge, gaps))
    }

    fn check_gaps(&self, gaps: &[String]) -> Result<()> {
        gaps.iter().for_each(|gap| note(gap));
        if !gaps.is_empty() && !self.allow_incomplete {
            bail!(
                "nothing was exported, because calls may be missing or too short: fix this, or add \
                 --allow-incomplete to export the records that can be read"
            );
        }
        Ok(())
    }
}

fn report(totals: Totals, period: &Range<Timestamp>) {
    let Totals { calls, estimated, running } = totals;
    note(&format!("exported {}, {estimated} with an estimated end", counted(calls, "call")));
    if period.end > Timestamp::now() {
        note(&format!("the period is not over: export it again after {}", period.end));
    }
    if running > 0 {
        let running = counted(running, "call");
        note(&format!("left out {running} in progress: export the period again later"));
    }
}

pub(crate) fn from_files(export: &Export, printer: &Printer) -> Result<()> {
    let period = export.period()?;
    let (merge, gaps) = export.read_files()?;
    export.check_gaps(&gaps)?;
    report(merge.write(&period, |_| false, |bytes| printer.raw(bytes))?, &period);
    Ok(())
}

pub(super) async fn from_pops(export: &Export, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let period = export.period()?;
    let recently = Timestamp::now() - MOVE_TIME;
    let (merge, mut gaps) = export.read_files()?;
    let pops = survey::members(mesh).await?.pops.into_iter().filter_map(|entry| entry.pop);
    let pops = Vec::from_iter(pops.map(|pop| (pop.pop_id, pop.region)));
    let about = CdrsQuestion {
        from_ms: unix_ms(period.start.saturating_sub(MARGIN)?),
        until_ms: unix_ms(period.end.saturating_add(MARGIN)?),
        ..CdrsQuestion::default()
    };
    let mut known = merge.pops.clone();
    known.extend(pops.iter().map(|(pop, _)| pop.clone()));
    let merge = RefCell::new(merge);
    let mut running = BTreeSet::new();
    let mut has_source = !export.with.is_empty();
    let read = async |pop: &str| read_pop(mesh, pop, about.clone(), &merge).await;
    for (pop, outcome) in survey::each(&pops, read).await {
        match outcome {
            Ok(page) => {
                has_source = true;
                running.extend(page.running.iter().filter_map(|call| CallId::parse(call)));
                gaps.extend(page.unread.iter().map(|why| format!("{pop} cannot read {why}")));
            }
            Err(error) if is_denied(&error) => return Err(error),
            Err(error) => gaps.push(format!("the CDRs of {pop} are missing: {error:#}")),
        }
    }
    ensure!(has_source || gaps.is_empty(), "no POP answers: {}", gaps.join("; "));
    export.check_gaps(&gaps)?;
    let is_running = |best: &Candidate| {
        best.rank.is_estimated() && (running.contains(&best.call) || best.ended > recently)
    };
    let merge = merge.into_inner();
    for pop in merge.pops.difference(&known) {
        note(&format!(
            "{pop} has left the mesh, so calls that it could not copy to another POP are missing: add \
             its data_dir or a sink's files with --with"
        ));
    }
    let unrecorded = running.iter().filter(|call| !merge.has(**call)).count();
    let totals = merge.write(&period, is_running, |bytes| printer.raw(bytes))?;
    report(Totals { running: totals.running + unrecorded, ..totals }, &period);
    Ok(())
}

fn is_denied(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|refusal: &Refusal| refusal.has_reason("PERMISSION_DENIED"))
}

/// Returns the calls in progress and the unread files of all pages.
async fn read_pop(
    mesh: &Mesh,
    pop: &str,
    mut about: CdrsQuestion,
    merge: &RefCell<Merge>,
) -> Result<Page> {
    let mut all = Page::default();
    let mut records = 0;
    let mut reported = Instant::now();
    loop {
        let page: Page = survey::read(mesh, pop, About::Cdrs(about.clone()), 0).await?;
        for record in &page.records {
            merge.borrow_mut().add(record)?;
        }
        all.running.extend(page.running);
        all.unread.extend(page.unread);
        records += page.records.len();
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        about.page_token = page.next_page_token;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            reported = Instant::now();
            note(&format!("read {} from {pop} so far", counted(records, "record")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_an_offset_is_not_guessed() {
        let read = |text| read_time(text).map(|time| time.to_string());
        assert_eq!(read("2027-01-31").unwrap(), "2027-01-31T00:00:00Z");
        assert_eq!(read("2027-01-31T14:00+01:00").unwrap(), "2027-01-31T13:00:00Z");
        assert!(read_time("1h").unwrap() < Timestamp::now());
        for wrong in ["2027-01-31T14:00", "31.01.2027", "2027-02-30", "99999999999d", ""] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
