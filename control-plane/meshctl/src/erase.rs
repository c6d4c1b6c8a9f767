//! `meshctl erase`: removes a person's number from all POPs, and prints a receipt of what it could not reach.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use mesh_numbers::{Error, Format};
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh};
use meshctl_client::survey;
use meshctl_client::table::Printer;
use meshctl_client::write::new_request_id;
use proto::control::audit_client::AuditClient;
use proto::control::pops_client::PopsClient;
use proto::control::{EraseRequest, Erasure, ListPopsRequest};
use proto::identity::CHILD_SUFFIX;
use serde::{Deserialize, Serialize};

use crate::recordings;

/// The polling interval while a POP is still scanning.
const PAUSE: Duration = Duration::from_millis(200);
/// Data that an erasure cannot remove.
const OUT_OF_REACH: [&str; 5] = [
    "calls in progress, and recordings that a recorder has not stored yet",
    "what outboxes, programs and carriers have received",
    "records that were moved out of a POP's data_dir, and disks of POPs that were removed",
    "records that a POP wrote to its log because its disk failed",
    "a number of your own inventory: in tables, audit log and backups",
];

#[derive(Args)]
pub(crate) struct Erase {
    /// The person's number, such as +4930123456
    number: String,
    /// Only report where the number is stored
    #[arg(long)]
    dry_run: bool,
}

/// What a POP reports.
#[derive(Default, Serialize, Deserialize)]
struct Report {
    #[serde(default)]
    pop: String,
    files: u64,
    records: u64,
    left: u64,
    unread: Vec<String>,
    #[serde(skip_serializing)]
    calls: BTreeSet<String>,
}

#[derive(Default, Serialize)]
struct Receipt {
    dry_run: bool,
    complete: bool,
    salt: String,
    fingerprint: String,
    pops: Vec<Report>,
    calls: BTreeSet<String>,
    recordings: usize,
    /// Why it is not complete.
    problems: Vec<String>,
    out_of_reach: [&'static str; 5],
}

pub(crate) async fn run(args: Erase, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let number = mesh_numbers::read(&args.number, Format::default());
    let number = number.map_err(|error| match error {
        Error::NoCountry { .. } => anyhow!("NUMBER has no country code: write it like +4930123456"),
        error => anyhow!("NUMBER {error}"),
    })?;
    let erasure = Erasure {
        erasure_id: new_request_id(),
        e164: number.e164.as_str().to_owned(),
        validate_only: args.dry_run,
        begin: true,
    };
    let pops = all_pops(mesh).await?;
    // Recordings are erased first, because only the CDRs identify them.
    let mut receipt =
        query_all(mesh, &pops, &Erasure { validate_only: true, ..erasure.clone() }).await;
    let mut recordings = erase_recordings(mesh, &receipt.calls, args.dry_run).await;
    if !args.dry_run {
        let mut calls = receipt.calls;
        receipt = query_all(mesh, &pops, &erasure).await;
        receipt.calls.append(&mut calls);
        // A call may have ended meanwhile.
        let late = erase_recordings(mesh, &receipt.calls, false).await;
        recordings = late.map(|late| late + recordings.unwrap_or_default());
    }
    match recordings {
        Ok(count) => receipt.recordings = count,
        Err(error) => receipt.problems.push(format!(
            "recordings: {error:#}: remove by hand the files that are named after the calls {:?}",
            receipt.calls
        )),
    }
    receipt.complete = receipt.problems.is_empty();
    printer.done(&receipt, &receipt.words())?;
    Ok(if receipt.complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn erase_recordings(mesh: &Mesh, calls: &BTreeSet<String>, dry_run: bool) -> Result<usize> {
    if calls.is_empty() { Ok(0) } else { recordings::erase(mesh, calls, dry_run).await }
}

/// POPs and app nodes, also those that are lost: their disks still hold records.
async fn all_pops(mesh: &Mesh) -> Result<Vec<(String, String)>> {
    let ask = async |channel, request| {
        PopsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    let listed = mesh.call(ListPopsRequest::default(), ask).await?;
    let entries = listed.pops.into_iter().chain(listed.app_nodes);
    Ok(entries.filter_map(|entry| entry.pop).map(|p| (p.pop_id, p.region)).collect())
}

async fn query_all(mesh: &Mesh, pops: &[(String, String)], erasure: &Erasure) -> Receipt {
    let dry_run = erasure.validate_only;
    let salt = erasure.erasure_id.clone();
    let mut receipt = Receipt { dry_run, salt, out_of_reach: OUT_OF_REACH, ..Receipt::default() };
    for (pop, reply) in
        survey::each(pops, async |pop| erase_at_pop(mesh, pop, erasure.clone()).await).await
    {
        match reply {
            Ok((mut report, fingerprint)) => {
                receipt.fingerprint = fingerprint;
                receipt.calls.append(&mut report.calls);
                receipt.problems.extend(report.unread.iter().map(|why| format!("{pop}: {why}")));
                if report.left > 0 && !dry_run {
                    receipt.problems.push(format!("{pop}: records are left: erase again"));
                }
                receipt.pops.push(Report { pop, ..report });
            }
            Err(error) => receipt.problems.push(format!("{pop}: {error:#}")),
        }
    }
    if dry_run {
        subtract_children(&mut receipt.pops);
    }
    receipt
}

/// A POP also searches the directory of its own application node, which an erasure clears only once.
fn subtract_children(reports: &mut [Report]) {
    let child = |it: &Report| Some((it.pop.strip_suffix(CHILD_SUFFIX)?.to_owned(), it.records));
    for (pop, records) in Vec::from_iter(reports.iter().filter_map(child)) {
        if let Some(parent) = reports.iter_mut().find(|it| it.pop == pop) {
            parent.records = parent.records.saturating_sub(records);
            parent.left = parent.records;
        }
    }
}

/// Waits for the report of one POP, which comes with the fingerprint.
async fn erase_at_pop(mesh: &Mesh, pop: &str, mut erasure: Erasure) -> Result<(Report, String)> {
    loop {
        let request = EraseRequest { pop_id: pop.to_owned(), erasure: Some(erasure.clone()) };
        let ask = async |channel, request| AuditClient::new(channel).erase(request).await;
        let reply = mesh.call(request, ask).await?;
        if !reply.report.is_empty() {
            return Ok((serde_json::from_str(&reply.report)?, reply.fingerprint));
        }
        erasure.begin = false;
        tokio::time::sleep(PAUSE).await;
    }
}

impl Receipt {
    fn words(&self) -> String {
        let done = if self.dry_run { "found" } else { "erased" };
        let line = |Report { pop, files, records, left, .. }: &Report| match self.dry_run {
            true => format!("{pop}: found in {records} records"),
            false => {
                format!("{pop}: erased in {records} records; {left} are left in {files} files")
            }
        };
        let mut lines: Vec<String> = self.pops.iter().map(line).collect();
        lines.push(format!("{done} {} recordings of {} calls", self.recordings, self.calls.len()));
        if !self.dry_run && !self.pops.is_empty() {
            let Self { fingerprint, salt, .. } = self;
            lines.push(format!("in the audit log as people/{fingerprint}; keep its salt, {salt}"));
        }
        lines.extend(OUT_OF_REACH.map(|what| format!("out of reach: {what}")));
        lines.extend(self.problems.iter().map(|problem| format!("NOT COMPLETE: {problem}")));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_counts_the_records_of_a_pops_application_node_once() {
        let report =
            |(pop, records): (&str, u64)| Report { pop: pop.into(), records, ..Report::default() };
        let mut reports = [("fra1", 14), ("fra1--apps", 8), ("sin1", 3)].map(report);
        subtract_children(&mut reports);
        assert_eq!(reports.map(|it| it.records), [6, 8, 3]);
    }
}
