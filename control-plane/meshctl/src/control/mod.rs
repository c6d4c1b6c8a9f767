//! `meshctl control`: the control nodes themselves.

pub(crate) mod data;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use meshctl_client::backup;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::is_refusal;
use meshctl_client::table::Printer;
use meshctl_client::values::Read;
use meshctl_client::write::{Write, options};
use proto::control::cluster_client::ClusterClient;
use proto::control::{
    ClusterMember, ListMembersRequest, MemberRole, RaiseFeatureLevelRequest, TransferLeaderRequest,
    member_change,
};
use serde::Serialize;
use serde_json::json;

use self::data::Data;

/// The polling interval while a learner catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Subcommand)]
pub(crate) enum Control {
    /// Show the control nodes; exits 0 if there is a leader and a quorum
    #[command(hide = true)]
    Status,
    /// Manage the members of the Raft cluster
    #[command(subcommand)]
    Members(Members),
    /// Transfer leadership to another voter
    TransferLeader {
        /// Node id [default: the best voter]
        id: Option<u64>,
    },
    #[command(flatten)]
    Data(Data),
    /// Enable a newer version's features once all members support them (normally automatic)
    RaiseFeatureLevel {
        /// New feature level
        level: u32,
        #[command(flatten)]
        write: Write,
    },
}

#[derive(Subcommand)]
pub(crate) enum Members {
    /// List members, including removed ones
    List(Read),
    /// Add a node as a learner, which replicates the log but does not vote
    Add(MemberArgs),
    /// Promote a learner that has caught up to voter
    Promote(MemberId),
    /// Demote a voter to learner
    Demote(MemberId),
    /// Remove a member; its id can never be reused
    Remove(MemberId),
    /// Promote a learner and remove another member in one change
    Replace {
        /// Id of the member to remove
        old: u64,
        /// Id of the learner that replaces it
        new: u64,
        /// Seconds to wait for the learner to catch up
        #[arg(long, default_value_t = 60)]
        wait: u64,
        #[command(flatten)]
        write: Write,
    },
    /// Change a member's address, region and priority
    #[command(alias = "update")]
    Set(MemberArgs),
}

#[derive(Args)]
pub(crate) struct MemberArgs {
    /// Node id; a new member needs one that was never used
    id: u64,
    /// API address, as host:port
    #[arg(long)]
    address: String,
    /// Region of the node
    #[arg(long)]
    region: String,
    /// Leadership priority; the highest wins among otherwise equal nodes
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    priority: i64,
    #[command(flatten)]
    write: Write,
}

#[derive(Args)]
pub(crate) struct MemberId {
    /// Node id
    id: u64,
    #[command(flatten)]
    write: Write,
}

#[derive(Serialize)]
struct MemberDoc {
    node_id: u64,
    role: &'static str,
    address: String,
    region: String,
    priority: i64,
}

pub(crate) async fn run(command: Control, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    match command {
        Control::Status => return crate::status::run(mesh, printer).await,
        Control::Members(command) => members(command, mesh, printer).await?,
        Control::Data(Data::Backup { to, data_dir: None, seal_with }) => {
            let (manifest, summary) = backup::download(&to, seal_with.as_deref(), mesh).await?;
            printer.done(&manifest, &summary)?;
        }
        // Done before a connection is needed.
        Control::Data(_) => {}
        Control::TransferLeader { id } => {
            let leader = transfer(id.unwrap_or(0), mesh).await?;
            let sentence = format!("node {leader} leads");
            printer.done(&json!({ "leader_id": leader }), &sentence)?;
        }
        Control::RaiseFeatureLevel { level, write } => {
            let request =
                RaiseFeatureLevelRequest { options: options(&write), feature_level: level };
            let ask = async |channel, request| {
                ClusterClient::new(channel).raise_feature_level(request).await
            };
            mesh.call(request, ask).await?;
            let sentence = format!("the feature level is {level}");
            printer.done(&json!({ "feature_level": level }), &sentence)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Tries each node, since only the leader can transfer leadership.
async fn transfer(node_id: u64, mesh: &Mesh) -> Result<u64> {
    let request = TransferLeaderRequest { node_id };
    let ask = async |channel, request| ClusterClient::new(channel).transfer_leader(request).await;
    Ok(mesh.call(request, ask).await?.leader_id)
}

async fn members(command: Members, mesh: &Mesh, printer: &Printer) -> Result<()> {
    use member_change::Kind::{AddLearner, Demote, Promote, Remove, Update};
    let (sentence, kinds, write) = match command {
        Members::List(read) => return list(read, mesh, printer).await,
        Members::Replace { old, new, wait, write } => {
            return replace(old, new, Duration::from_secs(wait), &write, mesh, printer).await;
        }
        Members::Add(new) => {
            (format!("node {} learns", new.id), AddLearner(member(&new)), new.write)
        }
        Members::Set(new) => {
            (format!("node {} is at {}", new.id, new.address), Update(member(&new)), new.write)
        }
        // The leader may have been quicker than a script that joins and promotes.
        Members::Promote(one) if is_voter(one.id, mesh).await => {
            let sentence = format!("node {} votes", one.id);
            return printer.done(&json!({ "done": sentence }), &sentence);
        }
        Members::Promote(one) => (format!("node {} votes", one.id), Promote(one.id), one.write),
        Members::Demote(one) => (format!("node {} learns", one.id), Demote(one.id), one.write),
        Members::Remove(one) => (format!("node {} is removed", one.id), Remove(one.id), one.write),
    };
    change(&sentence, vec![kinds], &write, mesh, printer).await
}

async fn is_voter(id: u64, mesh: &Mesh) -> bool {
    let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
    let request = ListMembersRequest { addresses_only: true, ..<_>::default() };
    let members = mesh.call(request, ask).await.map(|answer| answer.members).unwrap_or_default();
    members.iter().any(|member| member.node_id == id && member.role() == MemberRole::Voter)
}

fn member(new: &MemberArgs) -> ClusterMember {
    ClusterMember {
        node_id: new.id,
        address: new.address.clone(),
        region: new.region.clone(),
        priority: new.priority,
        ..ClusterMember::default()
    }
}

/// The new member becomes a voter before the old one is removed.
async fn replace(
    old: u64,
    new: u64,
    wait: Duration,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let deadline = Instant::now() + wait;
    let sentence = format!("node {new} votes in place of node {old}");
    loop {
        let kinds = vec![member_change::Kind::Promote(new), member_change::Kind::Remove(old)];
        match change(&sentence, kinds, write, mesh, printer).await {
            Ok(()) => return Ok(()),
            Err(error) => {
                let waits = ["NOT_CAUGHT_UP", "NOT_HEARD"].iter().any(|it| is_refusal(&error, it));
                if !waits || Instant::now() >= deadline {
                    bail!("{error:#}");
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn change(
    sentence: &str,
    kinds: Vec<member_change::Kind>,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    meshctl_client::members::change(kinds, write, mesh).await?;
    printer.done(&json!({ "done": sentence }), sentence)
}

async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let answer = meshctl_client::members::list(read, mesh).await?;
    let members: Vec<MemberDoc> = answer.members.iter().map(document).collect();
    let rows: Vec<Vec<String>> = members.iter().map(row).collect();
    let document = json!({
        "feature_level": answer.feature_level,
        "joint": answer.joint,
        "members": members,
    });
    printer.list(&document, &["NODE", "ROLE", "ADDRESS", "REGION", "PRIORITY"], &rows)
}

fn document(member: &ClusterMember) -> MemberDoc {
    let role = match member.role() {
        MemberRole::Voter => "voter",
        MemberRole::Learner => "learner",
        MemberRole::Removed => "removed",
        MemberRole::Unspecified => "unknown",
    };
    MemberDoc {
        node_id: member.node_id,
        role,
        address: member.address.clone(),
        region: member.region.clone(),
        priority: member.priority,
    }
}

fn row(member: &MemberDoc) -> Vec<String> {
    let MemberDoc { node_id, role, address, region, priority } = member;
    vec![node_id.to_string(), (*role).into(), address.clone(), region.clone(), priority.to_string()]
}
