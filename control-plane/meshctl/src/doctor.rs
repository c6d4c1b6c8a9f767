//! `meshctl doctor`

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use mesh_host::diagnosis::Finding;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::trunks::failover::{FailoverStatus, summarize};
use meshctl_client::values::span;
use meshctl_views::doctor::gather::{Facts, gather};
use meshctl_views::doctor::{Diagnosis, diagnose, name_missing, place, rules, seconds, web};
use meshctl_views::outcomes::{self, CallOutcome, TrunkOutcome, depends_on_reinvite};
use proto::id::CallId;
use serde_json::{Value, json};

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
    period: Since,
    /// Also write a support bundle for the whole mesh to this file; it has no numbers, passwords or keys
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Since {
    /// How far to look back, up to 1h; faults that have ended then count too [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    since: Option<u32>,
}

impl Since {
    pub(crate) fn seconds(self) -> u32 {
        self.since.unwrap_or(600)
    }

    /// Makes findings of the faults that have ended, if the operator has asked about a period.
    pub(crate) fn apply(self, findings: &mut Vec<Finding>, ended: &mut Vec<Finding>) {
        if self.since.is_some() {
            findings.append(ended);
        }
    }

    /// Returns the JSON of the findings and of the faults that have ended, each followed by their effects.
    pub(crate) fn list(
        self,
        findings: &[Finding],
        ended: &[Finding],
        effects: &[rules::Effect],
    ) -> (Value, Value) {
        let counts = |effect: &rules::Effect| !effect.has_ended || self.since.is_some();
        let list = |causes: &[Finding], is_counted: bool| {
            let effects = effects.iter().filter(|it| counts(it) == is_counted).map(|it| json!(it));
            Value::from_iter(causes.iter().map(|it| json!(it)).chain(effects))
        };
        (list(findings, true), list(ended, false))
    }
}

/// Facts without members come from this host alone, because no control node has answered.
pub(crate) fn exit_code(is_well: bool, facts: &Facts) -> ExitCode {
    match is_well {
        true => ExitCode::SUCCESS,
        false if facts.members.is_empty() => ExitCode::from(crate::EXIT_UNREACHABLE),
        false => ExitCode::FAILURE,
    }
}

pub(crate) async fn run(args: Doctor, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let call = args.subject.as_deref().and_then(CallId::parse).map(|id| id.to_string());
    let mut facts = gather(mesh, args.period.seconds(), call).await?;
    if !facts.members.is_empty() {
        facts.api_tokens = meshctl_client::api_tokens::lifetimes(mesh).await;
    }
    facts.web = web::gather(mesh, &facts.pops).await;
    facts.add_backups(mesh);
    facts.subject.clone_from(&args.subject);
    let Diagnosis { mut findings, mut ended, effects, is_whole } = diagnose(&facts)?;
    args.period.apply(&mut findings, &mut ended);
    let (listed, listed_ended) = args.period.list(&findings, &ended, &effects);
    if let Some(path) = &args.bundle {
        let bundle = json!({ "meshctl": env!("CARGO_PKG_VERSION"), "findings": listed, "ended": listed_ended, "facts": facts });
        std::fs::write(path, format!("{bundle:#}\n"))
            .with_context(|| format!("--bundle {} cannot be written", path.display()))?;
    }
    let mut text: String = findings.iter().map(describe).collect();
    text += &describe_ended(&ended);
    text += &name_missing(&facts);
    let mut failover = facts.failover.clone();
    // With one POP, no call can move.
    failover.retain(|one| {
        facts.pops.len() > 1 && facts.subject.as_ref().is_none_or(|it| *it == one.trunk)
    });
    let mut outcomes = outcomes::of_trunks(&facts);
    outcomes.retain(|one| facts.subject.as_ref().is_none_or(|it| *it == one.trunk));
    if facts.pops.len() > 1 {
        text += &describe_failover(&outcomes, failover.clone());
    }
    let mut notes = Vec::new();
    if facts.subject.is_none() && !facts.members.is_empty() {
        for (heading, group) in [
            ("What depends on one host", rules::single_points(&facts)),
            (
                "Lax settings",
                [rules::lax_settings(&facts), rules::lax_caller_settings(&facts)].concat(),
            ),
        ] {
            text += &describe_notes(heading, &group);
            notes.extend(group);
        }
    }
    text += &match (findings.is_empty(), &facts.call) {
        (true, Some(id)) => {
            format!("Nothing found. `meshctl calls ladder {id}` shows its messages.")
        }
        (true, None) if !ended.is_empty() => "Nothing is wrong now.".to_owned(),
        (true, None) => format!("Nothing found in the last {}.", span(facts.seconds.into())),
        (false, _) => "`meshctl docs findings#CODE` explains each code.".to_owned(),
    };
    printer.done(
        &json!({ "findings": listed, "ended": listed_ended, "notes": notes, "missing": facts.missing, "failover": failover, "outcomes": outcomes }),
        &text,
    )?;
    Ok(exit_code(findings.is_empty() && is_whole, &facts))
}

fn describe_failover(outcomes: &[TrunkOutcome], mut statuses: Vec<FailoverStatus>) -> String {
    let line = |what: &str, of: fn(&TrunkOutcome) -> CallOutcome| {
        let all = Vec::from_iter(outcomes.iter().map(|it| (it.trunk.as_str(), of(it))));
        (!all.is_empty())
            .then(|| format!("If a {what} fails, calls are {}.", outcomes::describe(&all)))
    };
    statuses.retain(|status| {
        let own = outcomes.iter().find(|it| it.trunk == status.trunk);
        own.is_none_or(|it| {
            it.region_loss == CallOutcome::Moved || depends_on_reinvite(status, it.pop_loss)
        })
    });
    let lines = [line("POP", |it| it.pop_loss), line("region", |it| it.region_loss)];
    lines.into_iter().flatten().chain(summarize(&statuses)).map(|line| line + "\n").collect()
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

fn describe_ended(ended: &[Finding]) -> String {
    let describe = |one: &Finding| format!("  {}: {}. {}\n", one.code, place(one), one.sentence);
    let lines = String::from_iter(ended.iter().map(describe));
    if lines.is_empty() {
        lines
    } else {
        format!("Ended, with details under --since 10m:\n{lines}\n")
    }
}

fn describe_notes(heading: &str, notes: &[Finding]) -> String {
    let describe = |Finding { code, sentence, evidence, fix, .. }: &Finding| {
        format!("  {code}: {sentence} ({})\n    {fix}\n", evidence.join("; "))
    };
    let notes: String = notes.iter().map(describe).collect();
    if notes.is_empty() { notes } else { format!("{heading}:\n{notes}\n") }
}
