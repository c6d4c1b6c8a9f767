//! Log settings from the environment, the same for both programs.

use std::io::IsTerminal as _;

/// The filter in `VOXMESH_LOG`, or else in the variable that the program read before that one.
pub fn filter(older: &str) -> Option<String> {
    variable("VOXMESH_LOG").or_else(|| variable(older))
}

/// Colours are for a terminal, and not even there with `NO_COLOR`.
pub fn has_colours() -> bool {
    std::io::stderr().is_terminal() && variable("NO_COLOR").is_none()
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
