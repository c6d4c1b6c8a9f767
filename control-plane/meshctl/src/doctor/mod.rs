//! `meshctl doctor`, `health` and `top`: three views of the same facts. `gather` asks for them, and `rules` turns
//! them into findings.

mod app_nodes;
pub(crate) mod centres;
pub(crate) mod gather;
pub(crate) mod health;
mod rules;
pub(crate) mod top;
pub(crate) mod web;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Args;
use mesh_host::diagnosis::Finding;
use proto::apps::APP_PREFIX;
use proto::id::CallId;
use proto::symptom::MEMORY;
use serde_json::json;

use self::gather::{Facts, gather};
use crate::connect::Mesh;
use crate::table::Printer;
use crate::trunks::failover::summarize;
use crate::values::duration_ms;

#[derive(Args)]
#[command(after_help = "Examples:
  meshctl doctor
  meshctl doctor carrier-de --since 30s
  meshctl doctor app/support
  meshctl doctor centre/acme
  meshctl doctor --bundle ticket.json")]
pub(crate) struct Doctor {
    /// Only this POP, app node, control node (control-1), trunk, phone account, app (app/NAME), contact
    /// centre (centre/TENANT) or call id [default: the whole mesh]
    #[arg(value_name = "NODE|TRUNK|APP|CALL")]
    subject: Option<String>,
    #[command(flatten)]
    since: Since,
    /// Also write a support bundle for the whole mesh to this file; it has no numbers, passwords or keys
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Since {
    /// How far to look back, up to 1h
    #[arg(long = "since", value_name = "DURATION", default_value = "10m", value_parser = seconds)]
    seconds: u32,
}

pub(crate) fn seconds(text: &str) -> Result<u32, String> {
    let seconds = Some(duration_ms(text)? / 1_000).filter(|n| (1..=MEMORY.as_secs()).contains(n));
    seconds.and_then(|n| n.try_into().ok()).ok_or_else(|| "must be from 1s to 1h".to_owned())
}

pub(crate) async fn run(args: Doctor, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let call = args.subject.as_deref().and_then(CallId::parse).map(|id| id.to_string());
    let mut facts = gather(mesh, args.since.seconds, call).await?;
    facts.api_tokens = crate::api_tokens::lifetimes(mesh).await;
    facts.web = web::gather(mesh, &facts.pops).await;
    facts.add_backups(mesh);
    facts.subject.clone_from(&args.subject);
    let Diagnosis { findings, is_whole } = diagnose(&facts)?;
    if let Some(path) = &args.bundle {
        let bundle =
            json!({ "meshctl": env!("CARGO_PKG_VERSION"), "findings": findings, "facts": facts });
        std::fs::write(path, format!("{bundle:#}\n"))
            .with_context(|| format!("--bundle {} cannot be written", path.display()))?;
    }
    let mut text: String = findings.iter().map(describe).collect();
    text += &name_missing(&facts);
    let mut failover = facts.failover.clone();
    // With one POP, no call can move.
    failover.retain(|one| {
        facts.pops.len() > 1 && facts.subject.as_ref().is_none_or(|it| *it == one.trunk)
    });
    text.extend(summarize(&failover).into_iter().map(|line| line + "\n"));
    let notes = if facts.subject.is_none() { rules::single_points(&facts) } else { Vec::new() };
    text += &describe_notes(&notes);
    text += &match (findings.is_empty(), &facts.call) {
        (true, Some(id)) => {
            format!("Nothing found. `meshctl calls ladder {id}` shows its messages.")
        }
        (true, None) => format!("Nothing found in the last {}.", span(facts.seconds.into())),
        (false, _) => "The troubleshooting guide explains each code.".to_owned(),
    };
    printer.done(
        &json!({ "findings": findings, "notes": notes, "missing": facts.missing, "failover": failover }),
        &text,
    )?;
    Ok(if findings.is_empty() && is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(crate) struct Diagnosis {
    pub(crate) findings: Vec<Finding>,
    /// Every node that matters has answered.
    is_whole: bool,
}

/// Returns the findings about the subject of the facts. Fails if there is no such subject.
pub(crate) fn diagnose(facts: &Facts) -> Result<Diagnosis> {
    let mut findings = rules::judge(facts);
    findings.extend(facts.transit_trunks.iter().map(|id| rules::open_transit(id)));
    findings.extend(rules::certificate_names(facts));
    findings.extend(facts.failover.iter().filter_map(rules::doubtful_failover));
    let mut is_whole = facts.missing.is_empty();
    if let Some(app) = facts.subject.as_deref().and_then(|subject| find_app(subject, facts)) {
        is_whole = !facts.app_nodes.iter().any(|node| facts.missing.contains_key(&node.name));
        findings.retain(|one| one.app.as_deref() == Some(app) || one.code == "no_app_node");
    } else if let Some(tenant) = facts.subject.as_deref().and_then(|s| s.strip_prefix("centre/")) {
        let mut centres = facts.centres.iter().flatten().map(|one| &one.centre);
        let centre = centres.find(|centre| centre.tenant == tenant).with_context(|| {
            format!("{}there is no centre {tenant}: see `meshctl centres`", name_missing(facts))
        })?;
        is_whole = !facts.app_nodes.iter().any(|node| facts.missing.contains_key(&node.name));
        findings.retain(|one| rules::centres::concerns(one, centre, facts));
    } else if let Some(subject) = &facts.subject {
        let nodes = nodes_of(subject, facts)?;
        is_whole = !nodes.iter().any(|node| facts.missing.contains_key(*node));
        findings.retain(|one| match &one.trunk {
            Some(trunk) if facts.call.is_none() => trunk == subject || one.node == *subject,
            _ => nodes.contains(&one.node.as_str()),
        });
    }
    Ok(Diagnosis { findings, is_whole })
}

/// The prefix may be omitted unless a trunk or POP has the same name.
fn find_app<'a>(subject: &'a str, facts: &Facts) -> Option<&'a str> {
    let is_taken =
        facts.trunks.contains_key(subject) || facts.pops.iter().any(|site| site.name == subject);
    let name = subject.strip_prefix(APP_PREFIX).unwrap_or(subject);
    (!is_taken && facts.apps.iter().any(|app| app == name)).then_some(name)
}

/// Returns the nodes whose faults can affect the subject.
fn nodes_of<'a>(subject: &str, facts: &'a Facts) -> Result<Vec<&'a str>> {
    let listed = facts.trunks.get(subject);
    let pops = facts.pops.iter().filter(|site| {
        let mut trunks = site.facts.iter().flat_map(|report| report.trunks.keys());
        site.name == subject
            || listed.is_some_and(|pops| pops.contains(&site.name))
            || trunks.any(|trunk| facts.call.is_some() || trunk == subject)
    });
    let members =
        facts.members.iter().map(|member| member.name.as_str()).filter(|name| *name == subject);
    let app_nodes = facts.app_nodes.iter().filter(|node| {
        let has_failures =
            node.facts.as_ref().is_some_and(|report| !report.process.failures.is_empty());
        node.name == subject || (facts.call.is_some() && has_failures)
    });
    let names = pops.map(|site| &site.name).chain(app_nodes.map(|node| &node.name));
    let nodes: Vec<&str> = names.map(String::as_str).chain(members).collect();
    ensure!(
        listed.is_some() || !nodes.is_empty(),
        "{}{subject:?} is not a POP, a trunk, an app, or a call in the last {}: look further back with \
         --since, or get the call id from `meshctl calls find`",
        name_missing(facts),
        span(facts.seconds.into())
    );
    Ok(nodes)
}

pub(crate) fn place(finding: &Finding) -> String {
    let app = finding.app.as_ref().map(|app| format!("app {app}"));
    if let Some(owner) = app.or_else(|| Some(format!("centre {}", finding.centre.as_ref()?))) {
        return if finding.node.is_empty() {
            owner
        } else {
            format!("{owner} at {}", finding.node)
        };
    }
    match (finding.node.as_str(), &finding.trunk) {
        ("", None) => "mesh".to_owned(),
        ("", Some(trunk)) => format!("trunk {trunk}"),
        (node, None) => node.to_owned(),
        (node, Some(trunk)) => format!("trunk {trunk} at {node}"),
    }
}

fn describe(finding: &Finding) -> String {
    let mut text = format!("{}: {}", finding.code, place(finding));
    if finding.calls_hurt > 0 {
        // A queue also holds chats, e-mail and voicemail.
        let unit = if finding.code.starts_with("queue_") { "tickets" } else { "calls" };
        text += &format!(", {unit} affected: {}", finding.calls_hurt);
    }
    if finding.last_seconds_ago > 0 {
        text += &format!(", last seen {} ago", span(finding.last_seconds_ago));
    }
    text += &format!("\n  {}\n", finding.sentence);
    text.extend(finding.evidence.iter().map(|line| format!("    {line}\n")));
    if !finding.calls.is_empty() {
        text += &format!("    calls: {}\n", finding.calls.join(" "));
    }
    text + &format!("  Fix: {}\n\n", finding.fix)
}

fn describe_notes(notes: &[Finding]) -> String {
    let describe = |Finding { code, sentence, evidence, fix, .. }: &Finding| {
        format!("  {code}: {sentence} ({})\n    {fix}\n", evidence.join("; "))
    };
    let notes: String = notes.iter().map(describe).collect();
    if notes.is_empty() { notes } else { format!("What depends on one host:\n{notes}\n") }
}

fn name_missing(facts: &Facts) -> String {
    facts.missing.iter().map(|(who, why)| format!("Missing: {who}: {why}\n")).collect()
}

/// Formats a duration in the most readable unit.
pub(crate) fn span(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn bytes(count: u64) -> String {
    if count >= 10 << 30 { format!("{} GiB", count >> 30) } else { format!("{} MiB", count >> 20) }
}
