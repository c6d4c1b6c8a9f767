//! What the disk has, as opposed to what the page cache shows.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use control_core::replica::{HardState, LogEntry, Persist, Position};
use control_core::state::TableChange;
use control_plane::wal::{Opened, Options, Owner, Wal};
use proto::id::NodeId;

use crate::cluster::Cluster;
use crate::disks::Disk;

fn open(disk: &Disk) -> Opened {
    let owner = Owner { mesh: "demo".into(), node: NodeId(1) };
    let options = Options { low_bytes: Some(0), alone: false, segment_bytes: Some(8 << 20) };
    Wal::open(&disk.0.join("data"), &owner, "disk", options, &|_| Ok(())).unwrap()
}

fn append(index: u64, bytes: usize) -> Persist {
    Persist {
        number: index,
        snapshot: None,
        entries: vec![LogEntry { index, term: 1, bytes: vec![7; bytes].into() }],
        changes: Vec::new(),
        hard_state: HardState { term: 1, vote: 0, commit: 1 },
        applied: 1,
        compact_to: None,
    }
}

/// The failure is the kernel's own: ext4 on a thinly provisioned device whose pool runs out.
#[test]
fn what_a_start_reads_after_a_failed_sync_is_on_the_disk() {
    let home = tempfile::tempdir().unwrap();
    let pool = Disk::of_mib(home.path().join("pool"), 32);
    let image = pool.0.join("image");
    File::create(&image).unwrap().set_len(64 << 20).unwrap();
    // A journal that cannot be written would end the whole file system.
    let format = ["-q", "-b", "4096", "-O", "^has_journal"];
    let made = Command::new("mkfs.ext4").args(format).arg(&image).status();
    assert!(made.expect("e2fsprogs is installed").success());
    let mount = || Disk::mount(home.path().join("disk"), &["-o", "loop", image.to_str().unwrap()]);
    let indices = |opened: &Opened| -> Vec<u64> {
        opened.restored.entries.iter().map(|entry| entry.index).collect()
    };

    let disk = mount();
    let mut wal = open(&disk).wal;
    let changes = vec![TableChange { key: b"k".to_vec(), value: Some(vec![1].into()) }];
    let compact_to = Some(Position { index: 1, term: 1 });
    wal.persist(&Persist { changes, compact_to, ..append(2, 100) }).unwrap();
    rustix::fs::syncfs(File::open(&disk.0).unwrap()).unwrap();
    let mut filler = File::create(pool.0.join("filler")).unwrap();
    while filler.write_all(&[1; 4096]).is_ok() {}
    wal.persist(&append(3, 3 << 20)).unwrap_err();
    drop(wal);
    filler.set_len(0).unwrap();

    let mut restarted = open(&disk);
    assert_eq!(indices(&restarted), [2, 3], "the cache shows what was never written");
    restarted.wal.persist(&append(4, 100)).unwrap();
    drop(restarted);
    drop(disk);
    let disk = mount();
    let rebooted = open(&disk);
    assert_eq!((indices(&rebooted), rebooted.repair), (vec![2, 3, 4], None));
}

/// Names that were made and whose directory was not synced afterwards, by what `strace -y` saw.
fn unsynced(trace: &str) -> BTreeSet<&Path> {
    let mut names = BTreeSet::<&Path>::new();
    let mut made = 0;
    for line in trace.lines() {
        if line.contains("fsync(") {
            let synced = line.split(['<', '>']).nth(1).map(Path::new);
            names.retain(|name| name.parent() != synced);
        } else if ["O_CREAT", " mkdir", " rename"].iter().any(|call| line.contains(call)) {
            names.extend(line.rsplit('"').nth(1).map(Path::new));
            made += 1;
        }
    }
    assert!(made > 0, "{trace}");
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_every_new_file_is_synced() {
    let cluster = Cluster::start().await;
    let home = cluster.path().canonicalize().unwrap();
    let trace = home.join("trace");
    let home = home.display();
    let mut lost = Vec::new();
    for arguments in [
        format!("control backup --to {home}/a/saved"),
        format!(
            "control restore --from {home}/a/saved --data-dir {home}/b/data --mesh demo --node 1"
        ),
        format!("audit export {home}/audit.ndjson"),
        format!("pki init --mesh other --out {home}/c/pki"),
    ] {
        let output = Command::new("strace")
            .args(["-f", "-y", "-z", "-e", "trace=%file,fsync", "-o"])
            .arg(&trace)
            .arg(crate::cluster::meshctl_program())
            .args(cluster.connection("anna"))
            .args(arguments.split(' '))
            .output()
            .expect("strace is installed");
        assert!(output.status.success(), "{arguments}: {output:?}");
        let trace = fs::read_to_string(&trace).unwrap();
        lost.extend(unsynced(&trace).into_iter().map(Path::to_owned));
    }
    assert!(lost.is_empty(), "a loss of power may take {lost:#?}");
}
