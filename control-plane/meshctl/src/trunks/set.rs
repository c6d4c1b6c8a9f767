//! `meshctl trunks set`: a read-modify-write that retries after concurrent changes.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use clap::Args;
use control_core::state::hide_passwords;
use proto::control::Trunk;
use proto::control::review_request::Subject;
use proto::profile::settings::find;
use serde_json::json;

use super::{fetch, profile_names, report, update};
use crate::cli::Write;
use crate::connect::{Mesh, options};
use crate::docs::TrunkDoc;
use crate::refusal::Refusal;
use crate::review;
use crate::table::Printer;

/// Attempts before giving up on concurrent writers.
const TRIES: u32 = 16;

/// Lists that allow everything while they are empty.
const ALL_IF_EMPTY: [&str; 8] = [
    "accepts",
    "codecs",
    "inbound_auth.algorithms",
    "identity.allowed_callers",
    "matching.to_prefixes",
    "matching.to_domains",
    "matching.from_domains",
    "matching.tls_names",
];

#[derive(Args)]
pub(crate) struct SetTrunk {
    /// Trunk id
    id: String,
    /// KEY=VALUE; KEY= resets to the default; KEY=@FILE reads a file; KEY+=ENTRY and KEY-=ENTRY edit a list.
    /// See `trunks options` for the keys
    #[arg(value_name = "KEY=VALUE", required_unless_present = "like")]
    settings: Vec<String>,
    /// First apply the profile for this kind of peer
    #[arg(long, value_name = "PEER", value_parser = profile_names())]
    like: Option<String>,
    #[command(flatten)]
    write: Write,
}

pub(super) async fn run(change: &SetTrunk, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let settings = with_files(&change.settings)?;
    // A request id is tied to one content, and a retry would have different content.
    let mut tries = if change.write.request_id.is_some() { 1 } else { TRIES };
    let is_overtaken = |refusal: &Refusal| refusal.has_reason("ETAG_MISMATCH");
    loop {
        tries -= 1;
        match attempt(change, &settings, mesh, printer).await {
            Err(error) if tries > 0 && error.downcast_ref().is_some_and(is_overtaken) => {}
            outcome => return outcome,
        }
    }
}

async fn attempt(
    change: &SetTrunk,
    settings: &[String],
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let previous = fetch(&change.id, mesh).await?;
    let mut trunk = previous.clone();
    change.like.iter().try_for_each(|name| proto::profile::like(&mut trunk, name))?;
    let before = trunk.clone();
    apply(&mut trunk, settings)?;
    check_lists(before, trunk.clone(), settings)?;
    if trunk == previous {
        let answer = json!({ "trunk": TrunkDoc::from(trunk), "revision": null, "warnings": [] });
        return printer.done(&answer, &format!("trunk {} is so already", change.id));
    }
    trunk.profile.get_or_insert_default();
    let mut warnings = review::ask(Subject::Trunk(trunk.clone()), mesh).await?;
    // What is removed here was asked for by name.
    warnings.retain(|warning| match warning.field.as_str() {
        "profile" => false,
        "inbound_auth" => trunk.inbound_auth.is_some(),
        "outbound_auth" => trunk.outbound_auth.is_some(),
        _ => true,
    });
    let answer = update(options(&change.write), trunk.clone(), Some(previous), mesh).await?;
    hide_passwords(&mut trunk);
    report(trunk, answer, warnings, printer)
}

/// Puts the text of the file in the place of each `@FILE`.
pub(crate) fn with_files(settings: &[String]) -> Result<Vec<String>> {
    let read = |setting: &String| {
        let (key, value) = setting.split_once('=').unwrap_or_default();
        let Some(path) = value.strip_prefix('@') else { return Ok(setting.clone()) };
        let text = crate::text::read(Path::new(path))?;
        Ok(format!("{key}={}", text.trim_end_matches(['\r', '\n'])))
    };
    settings.iter().map(read).collect()
}

/// A repeated key adds to its list, so that no argument silently overrides another.
pub(crate) fn apply(trunk: &mut Trunk, settings: &[String]) -> Result<()> {
    let mut seen = BTreeSet::new();
    for setting in settings {
        match setting.split_once('=') {
            Some((key, value)) if !key.ends_with(['+', '-']) && !seen.insert(key) => {
                proto::profile::set(trunk, &format!("{key}+={value}"))?;
            }
            _ => proto::profile::set(trunk, setting)?,
        }
    }
    Ok(())
}

/// Refuses a `+=` that would allow less than before, and a `-=` that would allow more.
fn check_lists(mut before: Trunk, mut after: Trunk, settings: &[String]) -> Result<()> {
    for key in ALL_IF_EMPTY {
        let has =
            |sign| settings.iter().any(|setting| setting.starts_with(&format!("{key}{sign}")));
        let list = find(key)?;
        let is_all = list.slot(&mut after).is_default();
        if has("=") || is_all == list.slot(&mut before).is_default() {
            continue;
        }
        ensure!(
            is_all,
            "{key} allows all now, and += would leave only that entry: write the whole list, as {key}=A,B"
        );
        ensure!(
            !has("-="),
            "{key} would allow all without its last entry: if that is meant, write {key}="
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_to_a_list_never_allows_less_nor_taking_out_more() {
        for (stored, change, message) in [
            ("codecs=", "codecs+=G729", "only that entry"),
            ("identity.allowed_callers=+49", "identity.allowed_callers-=+49", "last entry"),
            ("codecs=", "codecs=PCMA codecs+=G729", "taken"),
            ("codecs=PCMA", "codecs-=PCMA codecs+=G729", "taken"),
            ("codecs=PCMA", "codecs=", "taken"),
            ("inbound_auth.algorithms=MD5", "inbound_auth=", "taken"),
        ] {
            let mut before = Trunk::default();
            proto::profile::set(&mut before, stored).unwrap();
            let mut after = before.clone();
            let settings = Vec::from_iter(change.split(' ').map(String::from));
            apply(&mut after, &settings).unwrap();
            let error = check_lists(before, after, &settings).err().map(|error| error.to_string());
            assert!(error.as_deref().unwrap_or("taken").contains(message), "{change}: {error:?}");
        }
    }
}
