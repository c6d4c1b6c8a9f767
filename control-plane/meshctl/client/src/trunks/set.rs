//! Changes to a trunk's settings: a read-modify-write that retries after concurrent changes.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use control_core::state::hide_passwords;
use proto::control::Trunk;
use proto::control::review_request::Subject;
use proto::profile::settings::find;

use super::{StoredTrunk, fetch, like, update};
use crate::documents::AuthDoc;
use crate::mesh::Mesh;
use crate::refusal::is_refusal;
use crate::review;
use crate::write::{Write, options};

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

/// Applies a peer's profile, if one is named, and then settings such as `pops+=fra1`.
pub async fn change(
    id: &str,
    profile: Option<&str>,
    settings: &[String],
    write: &Write,
    mesh: &Mesh,
) -> Result<StoredTrunk> {
    let settings = normalize(settings)?;
    // A request id is tied to one content, and a retry would have different content.
    let mut tries = if write.request_id.is_some() { 1 } else { TRIES };
    loop {
        tries -= 1;
        match attempt(id, profile, &settings, write, mesh).await {
            Err(error) if tries > 0 && is_refusal(&error, "ETAG_MISMATCH") => {}
            outcome => return outcome,
        }
    }
}

async fn attempt(
    id: &str,
    profile: Option<&str>,
    settings: &[String],
    write: &Write,
    mesh: &Mesh,
) -> Result<StoredTrunk> {
    let previous = fetch(id, mesh).await?;
    let mut trunk = previous.clone();
    profile.iter().try_for_each(|name| proto::profile::like(&mut trunk, name))?;
    let unset = match profile {
        None => Vec::new(),
        Some(_) => like::fit_to_mesh(&mut trunk, mesh).await,
    };
    let settings = &crate::sites::expand_settings(settings.to_vec(), &trunk, mesh).await?;
    let before = trunk.clone();
    apply(&mut trunk, settings)?;
    check_lists(before, trunk.clone(), settings)?;
    if trunk == previous {
        return Ok(StoredTrunk { trunk, revision: None, warnings: Vec::new() });
    }
    trunk.profile.get_or_insert_default();
    let mut warnings = review::warnings(Subject::Trunk(trunk.clone()), mesh).await?;
    // Do not warn about removals that the user requested explicitly.
    warnings.retain(|warning| match warning.field.as_str() {
        "profile" => false,
        "inbound_auth" => trunk.inbound_auth.is_some(),
        "outbound_auth" => trunk.outbound_auth.is_some(),
        _ => true,
    });
    warnings.extend(unset);
    let answer = update(options(write), trunk.clone(), Some(previous), mesh).await?;
    hide_passwords(&mut trunk);
    Ok(StoredTrunk { trunk, revision: Some(answer.header.unwrap_or_default().revision), warnings })
}

/// Rewrites settings to use only the keys of `trunks options`, and reads each `@FILE`.
pub fn normalize(settings: &[String]) -> Result<Vec<String>> {
    let mut normalized = Vec::new();
    for setting in settings {
        let Some((left, value)) = setting.split_once('=') else {
            normalized.push(setting.clone());
            continue;
        };
        let name = left.trim_end_matches(['+', '-']);
        let sign = left.strip_prefix(name).unwrap_or_default();
        let key = key_of(name);
        let value = match value.strip_prefix('@') {
            Some(path) => crate::text::read(Path::new(path))?.trim_end_matches(['\r', '\n']).into(),
            None => value.to_owned(),
        };
        let is_auth = matches!(key.as_str(), "inbound_auth" | "outbound_auth");
        if is_auth && sign.is_empty() && value.contains(':') {
            let AuthDoc { username, password, realm, .. } = AuthDoc::parse(&value)?;
            normalized.push(format!("{key}.username={username}"));
            normalized.push(format!("{key}.password={password}"));
            normalized.extend((!realm.is_empty()).then(|| format!("{key}.realm={realm}")));
        } else {
            normalized.push(format!("{key}{sign}={value}"));
        }
    }
    Ok(normalized)
}

/// Returns the key for a name that may be a flag of `trunks put`.
fn key_of(name: &str) -> String {
    match name {
        "pop" | "source" | "codec" => format!("{name}s"),
        "srtp" => "media_encryption".to_owned(),
        "may-call" | "may_call" => "routing.may_call".to_owned(),
        _ => name.replace('-', "_"),
    }
}

/// A repeated key adds to its list, so that no argument silently overrides another.
pub fn apply(trunk: &mut Trunk, settings: &[String]) -> Result<()> {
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
            "{key} is empty and so allows everything; += would allow only that entry: set the \
             whole list, as in {key}=A,B"
        );
        ensure!(
            !has("-="),
            "{key} would allow everything without its last entry: if you intend that, use {key}="
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn flags_as_keys_keep_their_sign_and_value() {
        for (given, expected) in [
            ("srtp=required", "media_encryption=required"),
            ("pop-=fra-1", "pops-=fra-1"),
            ("codec+=AMR-WB", "codecs+=AMR-WB"),
            ("may-call=own", "routing.may_call=own"),
            ("max-calls=5", "max_calls=5"),
            ("outbound-auth=u:p", "outbound_auth.username=u outbound_auth.password=p"),
            (
                "inbound-auth=u:p:r",
                "inbound_auth.username=u inbound_auth.password=p inbound_auth.realm=r",
            ),
            ("inbound_auth.password=a:b", "inbound_auth.password=a:b"),
        ] {
            assert_eq!(normalize(&[given.to_owned()]).unwrap().join(" "), expected);
        }
    }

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
