//! Commands that make the state grow are refused while the disk is low. Everything that frees, ends or keeps
//! the mesh running goes on.

use proto::control::ApiTokenKind;
use proto::raft::command::Kind;
use tonic::Code;

use super::Failure;
use crate::wal::Health;

/// Refuses growth while the disk of this node is low, or that of a voter, which has to store all that the
/// leader takes.
pub(super) fn check(
    node: proto::id::NodeId,
    health: &Health,
    kind: Option<&Kind>,
) -> Result<(), Failure> {
    if !kind.is_some_and(grows) {
        return Ok(());
    }
    if !health.is_low() {
        let Some(voter) = health.low_voter() else { return Ok(()) };
        let message = format!(
            "the disk of node {voter} is below its low-water mark: free space there, or go on \
             without that node by stopping it"
        );
        let failure = Failure::new(Code::ResourceExhausted, "STORAGE_LOW", message);
        return Err(failure.with("node", voter));
    }
    let free = health.unclaimed_bytes() / (1024 * 1024);
    let path = health.dir().display();
    let low = health.marks().low_bytes / (1024 * 1024);
    let message = format!(
        "the disk of node {node} has {free} MiB free below {path}, the low-water mark is {low} MiB"
    );
    Err(Failure::new(Code::ResourceExhausted, "STORAGE_LOW", message)
        .with("node", node)
        .with("path", path))
}

fn grows(kind: &Kind) -> bool {
    if let Kind::ApplyConfig(apply) = kind {
        return control_core::config::commands(apply).any(|command| grows(&command));
    }
    // Sessions are few and small, and people must be able to log in to see what is wrong.
    if let Kind::CreateApiToken(create) = kind {
        return create.token.as_ref().is_some_and(|token| token.kind() == ApiTokenKind::Program);
    }
    !matches!(
        kind,
        Kind::RegisterPop(_)
            | Kind::DeleteTrunk(_)
            | Kind::DeleteRoute(_)
            | Kind::DeletePrices(_)
            | Kind::DeleteApp(_)
            | Kind::RevokeAppToken(_)
            | Kind::DeleteDomain(_)
            | Kind::DeleteObject(_)
            // A full disk must keep nobody from stopping a fraud.
            | Kind::PutCap(_)
            | Kind::DeleteCap(_)
            | Kind::LeaseCaps(_)
            | Kind::EditDestinations(_)
            | Kind::EditCallers(_)
            | Kind::ReleaseNumber(_)
            | Kind::AdvanceClock(_)
            | Kind::InitCluster(_)
            | Kind::HashCheck(_)
            | Kind::RecordPops(_)
            | Kind::SteerPop(_)
            | Kind::ChangeMembers(_)
            | Kind::SetFeatureLevel(_)
            | Kind::RevokeToken(_)
            | Kind::RevokeApiToken(_)
            | Kind::RevokeUser(_)
            | Kind::Revoke(_)
            | Kind::RemovePop(_)
            | Kind::NameFirstAdmin(_)
            | Kind::RecordReads(_)
            | Kind::DeleteRole(_)
            | Kind::Unbind(_)
            | Kind::CancelReservation(_)
            | Kind::RejectNumber(_)
            | Kind::SuspendNumber(_)
            | Kind::ResumeNumber(_)
            | Kind::DecommissionNumbers(_)
            | Kind::UnimportBlocks(_)
            | Kind::DeleteTenant(_)
            | Kind::DeleteRequirement(_)
            | Kind::DeleteNumberPolicy(_)
            | Kind::DeleteComplianceRecord(_)
    )
}

#[cfg(test)]
mod tests {
    use proto::control::{ConfigChange, ConfigObject, config_object};
    use proto::id::NodeId;

    use super::*;

    #[test]
    fn a_low_disk_refuses_growth_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let health = Health::new(dir.path(), Some(u64::MAX / 16));
        let put = Kind::PutTrunk(<_>::default());
        let release = Kind::ReleaseNumber(<_>::default());
        assert_eq!(check(NodeId(2), &health, Some(&put)), Ok(()));
        health.measure_space();
        let refused = check(NodeId(2), &health, Some(&put)).unwrap_err();
        assert_eq!(
            (refused.code, refused.reason.as_str()),
            (Code::ResourceExhausted, "STORAGE_LOW")
        );
        let path = dir.path().display().to_string();
        assert!(refused.message.contains("node 2") && refused.message.contains(&path));
        assert_eq!(check(NodeId(2), &health, Some(&release)), Ok(()));
        let delete = ConfigChange { key: "routes/de".into(), ..<_>::default() };
        let kind = Some(config_object::Kind::Route(<_>::default()));
        let put = ConfigChange { object: Some(ConfigObject { kind }), ..delete.clone() };
        for (changes, is_allowed) in [(vec![delete.clone()], true), (vec![delete, put], false)] {
            let apply = Kind::ApplyConfig(proto::raft::ApplyConfig { changes, ..<_>::default() });
            assert_eq!(check(NodeId(2), &health, Some(&apply)).is_ok(), is_allowed);
        }
    }
}
