//! `meshctl trunks headers`: header rules tried on a message, without a call.

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use proto::call::SipHeader;
use proto::control::HeaderOptions;
use proto::profile::headers::{Outgoing, apply_in, apply_out, check};
use serde_json::json;

/// Compact header names. A POP expands them before it applies rules.
const COMPACT: [(&str, &str); 6] = [
    ("b", "Referred-By"),
    ("k", "Supported"),
    ("o", "Event"),
    ("r", "Refer-To"),
    ("s", "Subject"),
    ("y", "Identity"),
];

#[derive(Args)]
pub(crate) struct TryHeaders {
    /// File with an INVITE or only its headers; "-" for standard input
    file: PathBuf,
    /// Inbound trunk, whose `in` rules apply
    #[arg(long, value_name = "TRUNK", required_unless_present = "to")]
    from: Option<String>,
    /// Outbound trunk, whose `out` rules apply. Without --from, FILE is the message that a POP would send
    #[arg(long, value_name = "TRUNK")]
    to: Option<String>,
    /// Extra rule to apply after the stored ones; repeatable
    #[arg(long)]
    rule: Vec<String>,
    /// Value for {caller}
    #[arg(long, value_name = "NUMBER", default_value = "+12025550101")]
    caller: String,
    /// Value for {called}
    #[arg(long, value_name = "NUMBER", default_value = "+12025550100")]
    called: String,
}

pub(super) async fn run(trial: &TryHeaders, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let bytes = meshctl_client::text::read_bytes(&trial.file)?;
    let mut headers = read(&String::from_utf8_lossy(&bytes))?;
    let mut rows = Vec::new();
    let mut passed = Vec::new();
    if let Some(id) = &trial.from {
        let before = headers.clone();
        passed = apply_in(&rules(id, trial, mesh).await?, &mut headers);
        rows.extend(effects("in", &before, &headers, &passed));
        // The outgoing INVITE is built from scratch.
        headers.clear();
    }
    if let Some(id) = &trial.to {
        let before = headers.clone();
        let call = Outgoing { caller: Some(&trial.caller), called: &trial.called, passed: &passed };
        apply_out(&rules(id, trial, mesh).await?, &mut headers, call);
        rows.extend(effects("out", &[before, passed.clone()].concat(), &headers, &passed));
        printer.hint("if the caller withholds the number, rules with {caller} are skipped, and only a trusted trunk gets passed headers");
    }
    let document = |[direction, effect, header]: &[String; 3]| json!({ "direction": direction, "effect": effect, "header": header });
    let documents: Vec<_> = rows.iter().map(document).collect();
    let rows: Vec<Vec<String>> = rows.into_iter().map(Vec::from).collect();
    printer.list(&documents, &["DIRECTION", "EFFECT", "HEADER"], &rows)
}

async fn rules(id: &str, trial: &TryHeaders, mesh: &Mesh) -> Result<HeaderOptions> {
    let profile = meshctl_client::trunks::fetch(id, mesh).await?.profile;
    let mut options = profile.and_then(|profile| profile.headers).unwrap_or_default();
    options.rules.extend_from_slice(&trial.rule);
    check(&options)?;
    Ok(options)
}

/// A row for each header that was dropped, set or passed.
fn effects(
    direction: &str,
    before: &[SipHeader],
    after: &[SipHeader],
    passed: &[SipHeader],
) -> Vec<[String; 3]> {
    let dropped =
        before.iter().filter(|header| !after.contains(header)).map(|header| ("dropped", header));
    let set = after.iter().filter(|header| !before.contains(header)).map(|header| ("set", header));
    let passed =
        after.iter().filter(|header| passed.contains(header)).map(|header| ("passed", header));
    let row = |(effect, header): (&str, &SipHeader)| {
        let line = format!("{}: {}", header.name, String::from_utf8_lossy(&header.value));
        [direction.to_owned(), effect.to_owned(), line]
    };
    dropped.chain(set).chain(passed).map(row).collect()
}

fn read(message: &str) -> Result<Vec<SipHeader>> {
    let mut headers: Vec<SipHeader> = Vec::new();
    let lines = message.trim_start_matches(['\u{feff}', '\r', '\n']).lines();
    for line in
        lines.skip_while(|line| line.starts_with("INVITE ")).take_while(|line| !line.is_empty())
    {
        if let Some(folded) = headers.last_mut().filter(|_| line.starts_with([' ', '\t'])) {
            folded.value.extend(format!(" {}", line.trim()).bytes());
        } else if let Some((name, value)) = line.split_once(':')
            && !name.trim().contains(' ')
        {
            let compact = COMPACT.iter().find(|(short, _)| short.eq_ignore_ascii_case(name.trim()));
            let name = compact.map_or(name.trim(), |(_, long)| long).to_owned();
            headers.push(SipHeader { name, value: value.trim().into() });
        } else {
            bail!("{line:?} is not a header: provide an INVITE, or lines of NAME: VALUE");
        }
    }
    Ok(headers)
}
