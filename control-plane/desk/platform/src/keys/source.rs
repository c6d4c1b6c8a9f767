//! Reads the keys of `master_key` or `minors_key` from a file or a command. A new key is a further line.

use anyhow::{Context as _, Result, ensure};

use super::Key;
use crate::command;
use crate::config::{Config, KeySource, read_secret};

const CHARS_MIN: usize = 64;

#[derive(Clone)]
pub(super) struct Secret {
    pub(super) sealing: Key,
    pub(super) hashing: Key,
    /// Only a single line can become the next key, because the lines before it will be removed.
    pub(super) is_line: bool,
}

/// Returns every text that may be a key, the newest first. A key of 0.3.0 may have several lines.
fn candidates(text: &str) -> Vec<&str> {
    let lines = text.lines().rev().map(str::trim);
    let beginnings = text.match_indices('\n').filter_map(|(end, _)| text.get(..end)).map(str::trim);
    let newest = lines.clone().next();
    let mut all = Vec::new();
    for candidate in newest.into_iter().chain([text]).chain(lines).chain(beginnings) {
        if candidate.len() >= CHARS_MIN && !all.contains(&candidate) {
            all.push(candidate);
        }
    }
    all
}

async fn read_text(config: &Config, name: &str, source: &KeySource) -> Result<String> {
    match source {
        KeySource::File(path) => read_secret(name, path),
        KeySource::Command { command } => {
            let output = command::run(config, command, &[]).await.context(name.to_owned())?;
            ensure!(output.status.success(), "{name}: {}", command::describe_failure(&output));
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        }
    }
}

/// Returns at least one, the newest first.
pub(super) async fn read(config: &Config, name: &str, source: &KeySource) -> Result<Vec<Secret>> {
    let text = read_text(config, name, source).await?;
    let secrets = Vec::from_iter(candidates(&text).into_iter().map(|text| Secret {
        sealing: Key::derive(text.as_bytes(), "sealing"),
        hashing: Key::derive(text.as_bytes(), "hashing"),
        is_line: !text.contains('\n'),
    }));
    ensure!(
        !secrets.is_empty(),
        "{name}: {source} is too short: make it with openssl rand -hex 32"
    );
    Ok(secrets)
}

#[cfg(test)]
mod tests {
    use super::candidates;

    #[test]
    fn a_key_of_several_lines_is_still_found_after_a_new_one_is_appended() {
        let old = format!("{}\n{}==", "+".repeat(64), "x".repeat(22));
        let new = "a".repeat(64);
        assert_eq!(candidates(&old)[0], old);
        let both = format!("{old}\r\n\n{new}");
        assert_eq!(candidates(&both)[0], new);
        assert!(candidates(&both).contains(&old.as_str()));
    }
}
