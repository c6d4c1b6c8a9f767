//! Log settings from the environment, the same for both programs.

use std::io::IsTerminal as _;

/// Module paths of 0.2.0, and where their code is now. Of two directives for one target the later
/// counts, so the more specific path comes last.
const MOVED_TARGETS: [(&str, &str); 6] = [
    ("pop_node", "pop_shell"),
    ("pop_node", "app_shell"),
    ("pop_node::app", "app_shell"),
    ("enroll", "mesh_host"),
    ("enroll", "mesh_identity"),
    ("enroll", "mesh_storage"),
];

/// The filter in `VOXMESH_LOG`, or else in the variable that the program read before that one.
pub fn filter(older: &str) -> Option<String> {
    variable("VOXMESH_LOG").or_else(|| variable(older)).map(|text| with_moved_targets(&text))
}

fn with_moved_targets(filter: &str) -> String {
    let mut directives = vec![filter.to_owned()];
    for (old, new) in MOVED_TARGETS {
        let moved = filter.split(',').filter_map(|directive| directive.strip_prefix(old));
        directives.extend(moved.map(|rest| format!("{new}{rest}")));
    }
    directives.join(",")
}

/// Colours are for a terminal, and not even there with `NO_COLOR`.
pub fn has_colours() -> bool {
    std::io::stderr().is_terminal() && variable("NO_COLOR").is_none()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_written_for_an_earlier_release_selects_the_same_code() {
        assert_eq!(with_moved_targets("info,raft=debug"), "info,raft=debug");
        assert!(
            with_moved_targets("pop_node::app=warn,pop_node=debug").ends_with("app_shell=warn")
        );
        for (old, new) in [
            ("pop_node=debug", "app_shell=debug"),
            ("warn,pop_node::link=trace", "pop_shell::link=trace"),
            ("pop_node::app::jobs=debug", "app_shell::jobs=debug"),
            ("enroll::renew", "mesh_identity::renew"),
        ] {
            assert!(with_moved_targets(old).split(',').any(|directive| directive == new), "{old}");
        }
    }
}
