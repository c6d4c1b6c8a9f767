//! Reads what a domain has stored, and adds it to a run together with what its callers heard.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use mesh_storage::recordings::Store;
use mesh_storage::seal::PrivateKey;
use proto::time::Instant;
use serde_json::Value;
use tokio::time::sleep;

use super::callers::{Caller, Stage};
use super::judge::{self, HISTORY, LEADS, RECORDINGS};
use super::refunds::Refunds;
use super::{Centre, Outage, add_findings};
use crate::drill::figures::{self, WatchPeriod};
use crate::drill::file::Kind;
use crate::drill::recordings;
use crate::drill::records::{self, RecordIndex};
use crate::drill::timeline::{DAY_MS, stamped};
use crate::drill::verdict::{CallResult, Run};
use crate::endpoint::{self, Bye, End, Report, Side};
use crate::lab::Mesh;

/// An outbox waits long before it repeats what desk did not take.
const STORE_TIMEOUT: Duration = Duration::from_secs(75);
/// What the lost region did this close to the fault may not have left it.
const MARGIN: Duration = Duration::from_secs(1);

/// Returns the files with the CDRs of these POPs, each with whether its POP is lost. The first CDR of a call counts.
///
/// A call's end reaches desk at once, but its CDR is provisional until the standbys have confirmed it. At a lost
/// POP it stays so.
fn find_cdr_files<'a>(
    dir: &Path,
    pops: impl Iterator<Item = (&'a str, bool)> + Clone,
) -> Vec<(PathBuf, bool)> {
    let file = |name| move |(pop, is_lost)| (dir.join("data").join(pop).join(name), is_lost);
    let provisional = pops.clone().filter(|(_, is_lost)| *is_lost).map(file("provisional.jsonl"));
    pops.map(file("cdr.jsonl")).chain(provisional.filter(|(path, _)| path.exists())).collect()
}

impl Centre<'_> {
    pub(super) async fn judge(
        &mut self,
        mesh: &Mesh,
        outage: &Outage,
        watch: WatchPeriod,
        run: &mut Run,
    ) -> Result<()> {
        let reports = self.callers.take_reports().await?;
        let mut ends = Vec::new();
        for caller in &self.callers.all {
            let is_own = |it: &&Report| it.side == Side::Caller && it.from == caller.number;
            let report = reports.iter().find(is_own).context("a call did not end")?;
            let call = self.judge_audio(caller, report, outage, watch);
            ends.push((
                report.ended,
                (caller.site.region == outage.region).then_some(call.audio_result.silent),
            ));
            run.calls.push(call);
        }

        let pops = Vec::from_iter(mesh.sites().iter().map(|site| site.id.clone()));
        let numbers = || self.callers.all.iter().map(|caller| (caller.number.as_str(), 1));
        // The mesh places a call again if its POP is lost before it has reported the answer.
        let is_cut_off = |call: &&Report| {
            let is_near = |at| at + MARGIN > outage.began && at < outage.began + MARGIN;
            call.end != End::Completed && call.answered.is_some_and(is_near)
        };
        let (cut_off, whole) = reports.iter().partition::<Vec<_>, _>(is_cut_off);
        let [mut excused, called] = [cut_off, whole].map(|calls| {
            Vec::from_iter(calls.iter().filter_map(|it| self.campaign.lead_of(&it.to)))
        });
        let expected = called.len()..=called.len() + excused.len();
        let deadline = endpoint::now() + STORE_TIMEOUT;
        loop {
            let index = records::read(&mesh.dir().join("data"), &pops)?;
            let mut cdrs = records::complaints(&index, numbers());
            let billed = index.get(&self.hotline).map_or(0, |records| records.billed.len());
            let words =
                format!("{}: {billed} records of {} calls to leads", self.hotline, called.len());
            cdrs.extend((!expected.contains(&billed)).then_some(words));
            let (calls, history) = self.check_history(mesh, &index, outage).await?;
            let (starts, recordings) = self.check_recordings(mesh, &index, &ends).await?;
            if cdrs.len() + history.len() + recordings.len() == 0 || endpoint::now() >= deadline {
                run.records.extend(cdrs);
                run.delays.extend(starts);
                add_findings(&mut self.run, HISTORY, calls, history);
                add_findings(&mut self.run, RECORDINGS, ends.len(), recordings);
                break;
            }
            sleep(Duration::from_secs(3)).await;
        }

        excused.extend(self.find_interrupted_leads(outage).await?);
        let mut leads = judge::check_leads(&called, self.domain.leads.into(), &excused);
        if !leads.is_empty() {
            leads.push(self.describe_unusual_attempts(outage).await?);
        }
        add_findings(&mut self.run, LEADS, self.domain.leads.into(), leads);
        run.crashed.extend(self.deployment.find_crashes());
        run.flaws.append(&mut self.run.flaws);
        run.checked.append(&mut self.run.checked);
        run.delays.append(&mut self.run.delays);
        Ok(())
    }

    /// desk never repeats an attempt that it has stored and perhaps placed.
    async fn find_interrupted_leads(&self, outage: &Outage) -> Result<Vec<u32>> {
        let sql = format!(
            "SELECT contact_id FROM attempt WHERE call_id IS NULL AND abs(placed_at - {}) < {}",
            outage.unix_ms,
            MARGIN.as_millis()
        );
        let mut leads = Vec::new();
        for id in self.deployment.query(&sql).await?.lines() {
            let contact = self.deployment.api.get(&format!("/v1/contacts/{id}")).await?;
            let number = contact.pointer("/profile/phones/0").and_then(Value::as_str);
            leads.extend(self.campaign.lead_of(number.context("a lead has no number")?));
        }
        Ok(leads)
    }

    async fn describe_unusual_attempts(&self, outage: &Outage) -> Result<String> {
        let sql = format!(
            "SELECT placed_at - {}, call_id, result FROM attempt \
             WHERE result IS DISTINCT FROM 'answered' ORDER BY placed_at",
            outage.unix_ms
        );
        let rows = self.deployment.query(&sql).await?.trim().replace('\n', ", ");
        Ok(format!("unanswered attempts (ms after the fault|call|result): {rows}"))
    }

    fn judge_audio(
        &self,
        caller: &Caller,
        report: &Report,
        outage: &Outage,
        watch: WatchPeriod,
    ) -> CallResult {
        let ear = caller.heard(caller.stage, &(Instant::ZERO..watch.end));
        let is_clean = matches!(report.bye, Some(Bye::Sent(Some(200..300))));
        let stage = match caller.stage {
            Stage::Menu => "menu",
            Stage::Queue => "queue",
            Stage::Agent => "agent",
        };
        CallResult {
            from: report.from.clone(),
            to: report.to.clone(),
            flow: format!("{} > {}/{stage}", caller.site.id, self.domain.name),
            kind: Kind::Plain,
            touched: caller.site.region == outage.region
                || self.domain.regions.contains(&outage.region),
            audio_result: figures::audio_result([&ear; 2], report.ended < watch.end, watch),
            bye_error: (!is_clean).then(|| format!("{:?}, BYE {:?}", report.end, report.bye)),
            moves: report.moves.iter().filter(|one| one.answer == 200).count(),
            ends: Vec::new(),
            stale: report.stale.len(),
        }
    }

    /// Returns the number of the tenant's CDRs, and how desk differs from them and from the callers.
    async fn check_history(
        &self,
        mesh: &Mesh,
        index: &RecordIndex,
        outage: &Outage,
    ) -> Result<(usize, Vec<String>)> {
        let mut line = "reconcile --dry-run".to_owned();
        let mut held_back = String::new();
        let is_recent = |cdr: &&str| {
            let ended = cdr
                .split_once("\"ended\":\"")
                .and_then(|(_, rest)| stamped(rest.split('"').next()?));
            ended.is_some_and(|at| (outage.unix_ms - at) % DAY_MS < MARGIN.as_millis())
        };
        let sites = mesh.sites().iter().map(|it| (it.id.as_str(), it.region == outage.region));
        for (file, is_lost) in find_cdr_files(&std::path::absolute(mesh.dir())?, sites) {
            line += &format!(" {}", file.display());
            if is_lost {
                held_back.extend(std::fs::read_to_string(file)?.lines().filter(is_recent));
            }
        }
        let printed = self
            .deployment
            .desk
            .run(&line)
            .await
            .unwrap_or_else(|why| why.to_string().replace(&format!("desk {line}: "), ""));
        let calls = printed.lines().find_map(|line| line.split_once(" calls, ")?.0.parse().ok());
        // The last events of a lost POP wait on its disk until it returns.
        let differences = printed.lines().filter(|line| {
            line.split_once(": ").is_some_and(|(id, _)| id.len() == 32 && !held_back.contains(id))
        });
        let mut found = Vec::from_iter(differences.map(str::to_owned));
        let sql = "SELECT id, (SELECT string_agg(COALESCE(result, 'open'), ',') FROM ticket WHERE call_id = call.id), \
                   (SELECT count(*) FROM recording WHERE call_id = call.id) FROM call WHERE is_outbound = 0";
        let stored = self.deployment.query(sql).await?;
        let mut rows = BTreeSet::from_iter(stored.lines());
        for number in self.refunds.iter().flat_map(Refunds::numbers) {
            let id = records::call_id(index, number);
            if !rows.remove(format!("{id}||0").as_str()) {
                found.push(format!("{number}: desk lacks {id} without a ticket"));
            }
        }
        for caller in &self.callers.all {
            let id = records::call_id(index, &caller.number);
            if !rows.remove(format!("{id}|answered|1").as_str()) {
                found.push(format!(
                    "{}: desk lacks {id} with one ticket and one recording",
                    caller.number
                ));
            }
        }
        found.extend(
            rows.iter().map(|row| format!("desk has the call, tickets and recordings {row}")),
        );
        Ok((calls.with_context(|| printed.clone())?, found))
    }

    /// `ends` has, for each caller, the end of its call and its silence if it lost its POP.
    ///
    /// Returns how late the recordings begin, and what is wrong with them.
    async fn check_recordings(
        &self,
        mesh: &Mesh,
        index: &RecordIndex,
        ends: &[(Instant, Option<Duration>)],
    ) -> Result<(Vec<(&'static str, Duration)>, Vec<String>)> {
        let store = Store::open(&self.deployment.recordings.display().to_string())?;
        let keys = [PrivateKey::read(&self.deployment.desk.dir.join("domain.key"))?];
        let stored = store.list(None).await?;
        let is_inside =
            |node: &str| mesh.app(node).is_ok_and(|it| self.domain.regions.contains(&it.region));
        let outside =
            stored.iter().flat_map(|entry| &entry.parts).filter(|part| !is_inside(&part.node));
        let mut found =
            Vec::from_iter(outside.map(|part| format!("{}: outside its domain", part.name)));
        let mut starts = Vec::new();
        for (caller, (ended, outage)) in self.callers.all.iter().zip(ends) {
            let id = records::call_id(index, &caller.number);
            let mut own = Vec::new();
            for entry in stored.iter().filter(|entry| entry.call.to_string() == id) {
                match store.read(entry, &keys).await {
                    Ok(opened) => own.push(opened.merged),
                    Err(why) => found.push(format!("{}: {why:#}", caller.number)),
                }
            }
            starts.extend(own.iter().map(recordings::start_delay));
            let queued = caller.queued.clone().unwrap_or(*ended..*ended);
            let length = *ended - queued.end..=*ended - queued.start;
            starts.extend(own.iter().map(|it| recordings::key_delay(it, *length.end())));
            let outage = outage.filter(|_| caller.stage != Stage::Menu);
            let checked = recordings::check(&own, length, outage);
            found.extend(checked.err().map(|why| format!("{}: {why}", caller.number)));
        }
        Ok((starts, found))
    }
}
