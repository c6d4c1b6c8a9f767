//! What backups, erasures and retention do with each entry of a node's `data_dir`.

use std::path::Path;

use self::Backup::{Beside, Copied, LeftOut, Nested, Snapshot};
use self::Erasure::{Missed, NoCallers, Removed, Repeated};
use self::Retention::{Bounded, Forever, Setting, UntilDelivered};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Backup {
    Copied,
    /// It is copied to the target whenever it changes.
    Beside,
    /// The backup has a snapshot of the mesh's database instead.
    Snapshot,
    /// It is made again, or would be sent twice.
    LeftOut,
    /// It is the `data_dir` of the POP's application node.
    Nested,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Erasure {
    NoCallers,
    Removed,
    /// A restore removes the person's data from it too.
    Repeated,
    /// `docs/security/privacy.md#data-that-erasure-covers` lists it as not covered.
    Missed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Retention {
    /// New data replaces the old.
    Bounded,
    UntilDelivered,
    /// Forever, unless the operator limits it.
    Setting,
    Forever,
}

/// Names, of which one that ends in `*` is a prefix, and their treatment. A name also covers its extensions.
pub type Entry = (&'static [&'static str], Backup, Erasure, Retention);

/// For POPs and application nodes.
pub const POP: &[Entry] = &[
    (&["cdr*", "partial"], Copied, Repeated, Setting),
    (&["copies"], Copied, Repeated, Bounded),
    (&["recordings"], Copied, Repeated, UntilDelivered),
    (&["erasures"], Beside, NoCallers, Forever),
    (&["provisional", "retention", "outbox", "callbacks"], LeftOut, Removed, UntilDelivered),
    (&["running", "claims"], LeftOut, Removed, UntilDelivered),
    // The view has the hashes of the caller lists.
    (&["view"], LeftOut, Removed, Bounded),
    // A restored POP would take an old list of emergency calls for complete.
    (&["speech", "emergency-calls"], LeftOut, Missed, Bounded),
    (&["members", "overlay", "menu-files", "crashes"], LeftOut, NoCallers, Bounded),
    (&["revoked", "disk-probe", ".pop-node-check"], LeftOut, NoCallers, Bounded),
    (&["apps"], Nested, NoCallers, Bounded),
];

pub const CONTROL: &[Entry] = &[
    // They have the hashes of the caller lists.
    (&["log", "state", "control.redb"], Snapshot, Missed, Bounded),
    (&["incoming", "outgoing"], LeftOut, Missed, UntilDelivered),
    (&["audit"], LeftOut, NoCallers, Setting),
    (&["owner", "vote", "acked", "peers", "repair"], LeftOut, NoCallers, Bounded),
    (&["reserve", "writable"], LeftOut, NoCallers, Bounded),
];

/// Takes a path below the `data_dir`, and returns `None` if nothing declares it.
pub(super) fn find(table: &[Entry], path: &Path) -> Option<Backup> {
    let mut parts = path.components();
    let Some(first) = parts.next() else { return Some(Nested) };
    let name = first.as_os_str().to_string_lossy();
    let matches = |pattern: &&str| {
        let rest = name.strip_prefix(pattern.trim_end_matches('*'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.') || pattern.ends_with('*'))
    };
    match table.iter().find(|(names, ..)| names.iter().any(matches))?.1 {
        Nested => find(table, parts.as_path()),
        backup => Some(backup),
    }
}

#[cfg(test)]
mod tests {
    use super::super::contents::list;
    use super::*;

    /// Returns the sources below a path, without their tests.
    fn read_sources(path: &Path) -> Vec<String> {
        if path.to_string_lossy().ends_with("tests.rs") {
            return Vec::new();
        } else if path.is_dir() {
            return list(path).unwrap().iter().flat_map(|it| read_sources(it)).collect();
        }
        let text = String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
        vec![text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned()]
    }

    /// Returns the literals and constants that the sources join to a directory.
    fn find_names(path: &Path, receiver: &str) -> Vec<String> {
        let sources = read_sources(path);
        let mut names = Vec::new();
        for source in &sources {
            let name = |rest: &str| {
                let argument = rest.split_once(')')?.0;
                let head = format!("const {}: &str = ", argument.rsplit("::").next()?);
                let constant =
                    [source].into_iter().chain(&sources).find_map(|it| it.split_once(&head));
                let literal = constant.map_or(argument, |(_, value)| value).strip_prefix('"')?;
                Some(literal.split_once('"')?.0.to_owned())
            };
            names.extend(source.split(&format!("{receiver}.join(")).skip(1).filter_map(name));
        }
        names
    }

    #[test]
    fn everything_that_a_node_writes_is_declared() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        for (table, sources, receiver) in [
            (POP, "pop-node/shell/src", "data_dir"),
            (POP, "pop-node/app/src", "data_dir"),
            (CONTROL, "control-plane/src", "data_dir"),
            (CONTROL, "control-plane/src", "health.dir()"),
            (CONTROL, "control-plane/src/wal", "dir"),
        ] {
            let mut names = find_names(&root.join(sources), receiver);
            assert!(!names.is_empty(), "{sources}");
            names.retain(|name| find(table, Path::new(name)).is_none());
            assert!(names.is_empty(), "declare {names:?} of {sources} in data_dirs.rs");
        }
        assert_eq!(find(POP, Path::new(mesh_storage::erased::FOLDER)), Some(Beside));
    }

    #[test]
    fn no_backup_undoes_an_erasure_and_nothing_keeps_callers_forever() {
        for (names, backup, erasure, retention) in POP.iter().chain(CONTROL) {
            assert!(*backup != Copied || [Repeated, NoCallers].contains(erasure), "{names:?}");
            assert!(*retention != Forever || *erasure == NoCallers, "{names:?}");
        }
    }
}
