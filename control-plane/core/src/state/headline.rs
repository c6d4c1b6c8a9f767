//! A summary of the tables, read from their rows without loading them, for snapshots and backups.

use std::collections::BTreeSet;

use proto::control::ClusterMember;
use proto::id::Revision;

use super::Conf;
use super::tables::{Meta, Record as _};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableSummary {
    /// The id is empty before the cluster has a name.
    pub cluster_id: String,
    pub revision: Revision,
    /// Leaders stamp this in Unix milliseconds.
    pub log_time_ms: u64,
    pub feature_level: u32,
    pub conf: Conf,
    /// Former members are included.
    members: BTreeSet<u64>,
}

impl TableSummary {
    /// Reads one row; most are irrelevant.
    pub fn note(&mut self, key: &[u8], value: &[u8]) {
        let number = || value.try_into().map_or(0, u64::from_le_bytes);
        if key == Meta::Cluster.key() {
            self.cluster_id = String::from_utf8_lossy(value).into_owned();
        } else if key == Meta::Revision.key() {
            self.revision = Revision(number());
        } else if key == Meta::LogTime.key() {
            self.log_time_ms = number();
        } else if key == Meta::FeatureLevel.key() {
            self.feature_level = u32::try_from(number()).unwrap_or(u32::MAX);
        } else if key == Meta::Conf.key() {
            self.conf = prost::Message::decode(value).unwrap_or_default();
        } else if key.first() == Some(&ClusterMember::TABLE) {
            let member: ClusterMember = prost::Message::decode(value).unwrap_or_default();
            self.members.insert(member.node_id);
        }
    }

    pub fn is_removed(&self, id: u64) -> bool {
        !self.conf.voters.is_empty() && !self.conf.contains(id) && self.members.contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::super::State;
    use super::*;

    #[test]
    fn rows_say_what_the_state_says() {
        let mut state = State::bootstrap(&[1, 2, 3]);
        state.restore_as_new_cluster(&[4, 5, 6], "a-cluster", 77);
        let mut headline = TableSummary::default();
        state.entries().for_each(|(key, value)| headline.note(key, value));
        assert_eq!(headline.cluster_id, state.cluster_id());
        assert_eq!((headline.revision, &headline.conf), (state.revision(), &state.conf()));
        assert_eq!(headline.log_time_ms, state.log_time_ms());
        assert!(headline.conf.is_sound() && !headline.is_removed(4));
    }
}
