//! A release's scripts, run with today's programs.

use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use crate::commands::PROGRAMS;
use crate::json::{fields_lost, values_lost};
use crate::{FIRST_RELEASE, hold_since, read};

/// Each release's scripts extend those of the one before, so only the long tests replay the earlier ones.
const NEWEST_RELEASE: &str = "0.4.0";

/// The scripts of all releases use the same addresses.
static ADDRESSES: Mutex<()> = Mutex::new(());

/// Each question that a script noted, with its answer.
pub(crate) fn answers(file: &Path) -> Vec<(String, Value)> {
    let text = read(file);
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    let mut answers = Vec::new();
    while let Some(question) = values.next() {
        let (Ok(Value::String(question)), Some(Ok(answer))) = (question, values.next()) else {
            panic!("an answer is not one JSON value, at or after {:?}", answers.last());
        };
        answers.push((question, answer));
    }
    answers
}

/// Runs a script of each release from `first` on, and compares its answers with the recorded ones.
fn replay(first: &str, words: &[&str], lost: fn(&str, &Value, &Value) -> Vec<String>) {
    let _alone = ADDRESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let programs = chaos::lab::bin_dir().unwrap();
    let needed: &[&str] = match words[0] {
        "desk" | "desk-open" => &["desk"],
        "host" | "host-open" => &["meshctl", "control-plane", "pop-node", "desk"],
        _ => &PROGRAMS,
    };
    for program in needed {
        // Otherwise an installed one would be tested.
        assert!(programs.join(program).exists(), "{program} is not built: run `cargo build`");
    }
    hold_since(first, |release| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new("bash");
        if words[0] == "desk-open" {
            // The script of 0.3.0 would take the clock of a test under faketime for its own.
            command.env_remove("FAKETIME").env_remove("FAKETIME_SHARED").env_remove("LD_PRELOAD");
        }
        let output = command
            .arg(release.join(format!("{}.sh", words[0])))
            .args(&words[1..])
            .env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()))
            // As in the lab: on a shared machine, other tests would make a POP unhealthy.
            .envs([("VOXMESH_SICKNESS", "off"), ("VOXMESH_SHED", "off")])
            .current_dir(&dir)
            .output()
            .unwrap();
        if !output.status.success() {
            return vec![format!("{words:?}: {}", String::from_utf8_lossy(&output.stderr))];
        }
        let then = answers(&release.join(format!("recorded/{}.txt", words.join("-"))));
        let now = answers(&dir.path().join("answers"));
        assert_eq!(then.len(), now.len(), "the script is not the one that was recorded");
        let lost = then.iter().zip(&now).flat_map(|((question, then), (query, now))| {
            assert_eq!(question, query, "the script is not the one that was recorded");
            lost(&format!("{question}: "), then, now)
        });
        lost.collect()
    });
}

#[test]
fn an_operators_script_and_files_are_taken_and_get_all_their_fields() {
    replay(NEWEST_RELEASE, &["mesh"], fields_lost);
}

#[test]
fn drills_and_labs_are_taken_and_get_all_their_fields() {
    replay(NEWEST_RELEASE, &["lab"], fields_lost);
}

#[test]
fn long_the_scripts_and_labs_of_every_release_get_all_their_fields() {
    replay(FIRST_RELEASE, &["mesh"], fields_lost);
    replay(FIRST_RELEASE, &["lab"], fields_lost);
    replay("0.3.0", &["desk", "sqlite"], fields_lost);
}

#[test]
fn a_data_directory_opens_whole() {
    replay(FIRST_RELEASE, &["open", "data"], values_lost);
}

#[test]
fn a_backup_opens_whole() {
    replay(FIRST_RELEASE, &["open", "backup"], values_lost);
}

#[test]
fn an_archive_opens_whole() {
    replay(FIRST_RELEASE, &["open", "archive"], values_lost);
}

#[test]
fn a_pop_routes_a_call_by_its_old_copy() {
    replay(FIRST_RELEASE, &["open", "copy"], values_lost);
}

#[test]
fn undelivered_events_are_delivered_unchanged() {
    replay("0.2.0", &["open", "events"], values_lost);
}

#[test]
fn stored_and_pending_recordings_open_with_the_same_sound() {
    replay("0.2.0", &["open", "recordings"], values_lost);
}

#[test]
fn a_pop_reads_the_journal_of_its_old_copy() {
    replay("0.3.0", &["open", "journal"], values_lost);
}

#[test]
fn pending_callbacks_and_voicemail_are_delivered_unchanged() {
    replay("0.3.0", &["open", "callbacks"], values_lost);
}

#[test]
fn a_provisional_cdr_is_exported_unchanged() {
    replay("0.4.0", &["open", "provisional"], values_lost);
}

#[test]
fn desk_on_sqlite_takes_a_script_and_gives_all_its_fields() {
    replay(NEWEST_RELEASE, &["desk", "sqlite"], fields_lost);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn desk_on_postgres_takes_a_script_and_gives_all_its_fields() {
    replay("0.3.0", &["desk", "postgres"], fields_lost);
}

#[test]
fn desks_sqlite_database_and_files_open_whole() {
    replay("0.3.0", &["desk-open", "sqlite"], values_lost);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn desks_postgres_database_and_files_open_whole() {
    replay("0.3.0", &["desk-open", "postgres"], values_lost);
}

#[test]
fn desks_backup_opens_whole() {
    replay("0.3.0", &["desk-open", "backup"], values_lost);
}

#[test]
fn desks_journal_adds_later_changes_to_a_backup() {
    replay("0.4.0", &["desk-open", "journal"], values_lost);
}

#[test]
fn a_host_takes_a_script_and_gives_all_its_fields() {
    replay("0.4.0", &["host"], fields_lost);
}

#[test]
fn a_hosts_directory_starts_whole() {
    replay("0.4.0", &["host-open", "directory"], values_lost);
}

#[test]
fn a_hosts_backup_is_restored_whole() {
    replay("0.4.0", &["host-open", "backup"], values_lost);
}
