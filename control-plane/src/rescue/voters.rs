//! A restored cluster knows only the ids of its voters, so `[[members]]` must supply their addresses. That
//! list is read only once in a cluster's life, so it can be out of date unnoticed after a node was replaced.

use std::path::Path;

use control_core::state::State;

use crate::config::Config;
use crate::problem::Problem;

#[derive(Debug, Clone, Copy, Default)]
pub struct Voters<'a> {
    /// An empty list means the voters of the backup.
    pub ids: &'a [u64],
    /// The path and content of the configuration that the node will be started with.
    pub config: Option<(&'a Path, &'a Config)>,
}

impl<'a> Voters<'a> {
    /// Uses these voters, without checking a configuration.
    pub const fn named(ids: &'a [u64]) -> Self {
        Self { ids, config: None }
    }

    /// Returns the voters in order; `saved` are those of the backup.
    pub(super) fn choose(&self, saved: &[u64]) -> Result<Vec<u64>, Problem> {
        let mut voters = if self.ids.is_empty() { saved } else { self.ids }.to_vec();
        voters.sort_unstable();
        voters.dedup();
        if let Some((file, config)) = self.config {
            check(&voters, config, &file.display().to_string())?;
        }
        Ok(voters)
    }
}

/// Refuses a first start after which a voter could never be reached.
pub fn check_members(state: &State, config: &Config) -> Result<(), Problem> {
    if state.members().next().is_some() {
        return Ok(());
    }
    check(&state.voters(), config, "the file given by --config")
}

fn check(voters: &[u64], config: &Config, file: &str) -> Result<(), Problem> {
    let listed: Vec<u64> = config.members.iter().map(|member| member.id.0).collect();
    let Some(missing) = voters.iter().find(|id| !listed.contains(id)) else { return Ok(()) };
    let what = format!("in {file} lacks node {missing}, one of the voters {}", id_list(voters));
    let other = if listed.is_empty() {
        String::from("in place of node.join")
    } else {
        format!("or restore every node with --voters {}", id_list(&listed))
    };
    let fix = format!("list exactly these voters in the configuration of every node, {other}");
    Err(Problem::new("[[members]]", what, fix))
}

/// Formats the ids as `--voters` takes them.
pub fn id_list(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
