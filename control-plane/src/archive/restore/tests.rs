//! Archives with damage in and behind what is wanted.

use std::fs;

use control_core::group::GroupId;
use control_core::level::LEVELS;
use control_core::replica::{Replica, ReplicaCommand, ReplicaConfig, Restored};
use mesh_storage::seal::{self, PrivateKey};
use proto::control::Trunk;
use proto::id::NodeId;
use proto::raft::Command;
use proto::raft::command::Kind;

use super::super::{encode, tables_name, write_segment};
use super::*;
use crate::rescue::SealOptions;
use crate::signature::{Trust, member};
use crate::wal::Tables;

/// The number of trunks in the archive, and of entries in one part of its log.
const TRUNKS: u64 = 12;
const PART: usize = 4;

fn drain(replica: &mut Replica) {
    while let Some(command) = replica.poll_command() {
        if let ReplicaCommand::Persist(persist) = command {
            replica.handle_persisted(persist.number);
        }
    }
}

/// Leads alone.
fn leader() -> Replica {
    let config = ReplicaConfig {
        id: NodeId(1),
        group: GroupId::ROOT,
        voters: vec![NodeId(1)],
        heartbeat_ticks: 1,
        election_ticks: (4, 8),
        priority: 0,
        members: Vec::new(),
        levels: LEVELS,
        incarnation: "disk".into(),
    };
    let mut replica = Replica::new(config, Restored::default()).unwrap();
    for tick in 0..40 {
        replica.handle_tick(1_000 + tick);
        drain(&mut replica);
    }
    replica
}

fn put(replica: &mut Replica, n: u64) {
    let trunk = Trunk { trunk_id: format!("trunk-{n}."), ..Trunk::default() };
    let command = Command {
        request_id: format!("r{n}"),
        principal: "operator/anna".into(),
        kind: Some(Kind::PutTrunk(trunk)),
    };
    replica.propose(n, command, 2_000 + n).unwrap();
    drain(replica);
}

/// Writes tables without a trunk, and the log of trunks 1 to 12 in three parts: each a revision. Returns
/// where the tables stand, and their revision.
fn archive(dir: &Path) -> (u64, u64) {
    let mut replica = leader();
    let at = replica.log_end();
    let rows: Vec<_> = replica
        .state()
        .entries()
        .map(|(key, value)| (key.to_vec(), bytes::Bytes::copy_from_slice(value)))
        .collect();
    let to = dir.join(tables_name(at.index));
    let beside = rescue::begin(&to).unwrap();
    Tables::of_rows(&beside, at, &rows);
    let revision = rescue::finish(&beside, &to).unwrap().revision;
    (1..=TRUNKS).for_each(|n| put(&mut replica, n));
    let log = replica.applied_after(at.index, usize::MAX).unwrap();
    assert_eq!(log.len() as u64, TRUNKS);
    for part in log.chunks(PART) {
        let (segment, text) = encode(part).unwrap().unwrap();
        write_segment(dir, &segment, &text).unwrap();
    }
    (at.index, revision)
}

/// Flips a bit in the entry of this trunk.
fn damage(dir: &Path, n: u64) {
    let name = format!("trunk-{n}.").into_bytes();
    for segment in Contents::of(dir).unwrap().segments {
        let mut bytes = fs::read(&segment.path).unwrap();
        if let Some(at) = bytes.windows(name.len()).position(|part| part == name) {
            bytes[at] ^= 1;
            return fs::write(&segment.path, bytes).unwrap();
        }
    }
    panic!("no trunk {n}");
}

fn trunks(dir: &Path, revision: Option<u64>) -> usize {
    find(dir, revision, None).unwrap().state.trunks().count()
}

#[test]
fn damage_behind_a_revision_is_not_in_its_way() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let (index, first) = archive(dir);
    assert_eq!((trunks(dir, None), trunks(dir, Some(first + 7))), (12, 7));
    // The damage is in the part that holds trunks 5 to 8.
    damage(dir, 8);
    for wanted in 1..=7 {
        let found = find(dir, Some(first + wanted), None).unwrap();
        assert_eq!((found.state.revision().0, found.at.index), (first + wanted, index + wanted));
        assert_eq!(found.state.trunks().count() as u64, wanted);
    }
    // Now comes the next whole part.
    let contents = Contents::of(dir).unwrap();
    fs::write(&contents.segments[2].path, "nothing").unwrap();
    assert_eq!(trunks(dir, Some(first + 7)), 7);
    for wanted in [Some(first + 8), None] {
        let error = format!("{:#}", find(dir, wanted, None).err().unwrap());
        let way_out = format!("`--to-revision {}` restores the state before", first + 7);
        assert!(error.contains("is damaged") && error.contains(&way_out), "{error}");
    }
}

#[test]
fn a_sealed_archive_refuses_what_was_changed_forged_or_removed() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let (index, first) = archive(&path("plain"));
    let key = PrivateKey::generate().unwrap();
    let by = |mesh: &str, who: &str| SealOptions {
        key: key.public().clone(),
        signer: member(&path(mesh), who),
    };
    let node = by("ours", "control/1");
    let dir = path("sealed");
    let plain = Contents::of(&path("plain")).unwrap();
    let manifest = rescue::manifest(&plain.tables[0].1).unwrap();
    node.backup(&plain.tables[0].1, &manifest, &dir.join(tables_name(index))).unwrap();
    let label = |n: usize| plain.segments[n].label(&manifest.cluster_id);
    let text = |n: usize| fs::read(&plain.segments[n].path).unwrap();
    let file = |n: usize| dir.join(plain.segments[n].path.file_name().unwrap());
    (0..3).for_each(|n| fs::write(file(n), node.seal(&label(n), &text(n)).unwrap()).unwrap());

    let trust = Trust::read(&node.signer.ca).unwrap();
    let opening =
        UnsealOptions { key: key.clone(), trust, signed_by: None, scratch: path("scratch") };
    let trunks = |revision| find(&dir, revision, Some(&opening)).unwrap().state.trunks().count();
    let refused = |why: &str| {
        let error = format!("{:#}", find(&dir, None, Some(&opening)).err().unwrap());
        assert!(error.contains(why) && !path("scratch").exists(), "{why}: {error}");
    };
    assert_eq!(trunks(None), 12);
    let mut flipped = fs::read(file(1)).unwrap();
    let mut inside = seal::open(std::slice::from_ref(&key), label(1).as_bytes(), &flipped).unwrap();
    *flipped.last_mut().unwrap() ^= 1;
    *inside.last_mut().unwrap() ^= 1;
    let anybody = |content: &[u8]| seal::seal(key.public(), label(1).as_bytes(), content).unwrap();
    for (content, why) in [
        (flipped, "changed or renamed"),
        (node.seal(&plain.segments[1].label("another"), &text(1)).unwrap(), "changed or renamed"),
        (text(1), "not a sealed file"),
        (anybody(&text(1)), "not signed"),
        (anybody(&inside), "changed after it was signed"),
        (by("ours", "pop/fra1").seal(&label(1), &text(1)).unwrap(), "pop/fra1 signed it"),
        (by("theirs", "control/1").seal(&label(1), &text(1)).unwrap(), "outside this mesh"),
    ] {
        fs::write(file(1), content).unwrap();
        refused(why);
    }
    assert_eq!(trunks(Some(first + 4)), 4);
    fs::remove_file(file(1)).unwrap();
    refused("is missing");
    let changed = serde_json::to_vec(&Manifest { voters: vec![7], ..manifest.clone() }).unwrap();
    fs::write(dir.join(tables_name(index)).join(rescue::MANIFEST), changed).unwrap();
    refused("changed or renamed");
}
