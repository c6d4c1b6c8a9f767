//! What numbers cost the real binary in memory and on disk.

use std::fs;
use std::process::{Child, Command};

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message as _;

use super::*;
use crate::process::worker_of;

/// It only ends a test that has failed.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// Less than one decoded `Number`, with room for buffers and the allocator. The tests of `view::numbers` count exactly.
const BYTES_PER_NUMBER_MAX: u64 = 200;

pub(super) struct Process(pub(super) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _reaped = self.0.wait();
    }
}

struct Cost {
    peak_bytes: u64,
    bytes_per_change: u64,
}

fn number(n: u64) -> wire::Resource {
    let number = wire::Number {
        e164: format!("+4930{n:08}"),
        state: wire::NumberState::Active.into(),
        tenant: format!("tenant-{}", n % 1_000),
        candidates: vec![wire::RouteCandidate { trunk_id: "pbx".into(), ..<_>::default() }],
        etag: format!("{n:016x}"),
        ..wire::Number::default()
    };
    wire::Resource { kind: Some(resource::Kind::Number(number)) }
}

fn snapshot(revision: u64, numbers: std::ops::Range<u64>, last: bool) -> wire::WatchResponse {
    let resources = numbers.map(number).collect();
    say(Kind::Snapshot(wire::SnapshotPart { revision, resources, last }))
}

/// Returns the copy that 0.1.0 writes: one message with whole numbers.
fn released_copy(numbers: u64) -> Vec<u8> {
    let content = snapshot(1, 0..numbers, true).encode_to_vec();
    [b"vxview\x00\x01", digest(&SHA256, &content).as_ref(), &content].concat()
}

pub(super) async fn wait_for(what: &str, is_done: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + STEP_TIMEOUT;
    while !is_done() {
        assert!(tokio::time::Instant::now() < deadline, "still waiting for {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A POP starts from the copy of an older release, takes a snapshot and stores it. Then a number is added.
async fn measure(ip: &str, numbers: u64) -> Cost {
    let mesh = Authority::new("demo");
    let parts = (0..numbers).step_by(500).map(|n| snapshot(2, n..n + 500, n + 500 == numbers));
    let (address, node) = serve(&mesh, "1", Script::new()).await;
    node.history.lock().unwrap().insert(0, parts.collect());
    // The node fences the first registration.
    node.registered.lock().unwrap().push(wire::RegisterPopRequest::default());
    mesh.issue("fra1", "fra1", (-1, 30));
    let config = mesh.toml("fra1", "fra1", ip).replace(&format!("{ip}:7000"), &address.to_string());
    // Loading the kernel relay would set the peak of memory.
    let config = config.replace("[media]\n", "[media]\nkernel_relay = 'off'\n");
    fs::write(mesh.path("pop.toml"), config).unwrap();
    let data = mesh.path("data-fra1");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("view"), released_copy(numbers)).unwrap();
    let size = |name| fs::metadata(data.join(name)).map_or(0, |file| file.len());
    let released_bytes = size("view");

    let mut command = Command::new(env!("CARGO_BIN_EXE_pop-node"));
    // With huge pages memory comes in steps of 2 MiB.
    command.arg("--config").arg(mesh.path("pop.toml")).env("MIMALLOC_ALLOW_THP", "0");
    let process = Process(command.spawn().unwrap());
    wait_for("the new copy", || size("view") != released_bytes).await;
    let copy_bytes = size("view");

    let changes = vec![wire::Change { kind: Some(change::Kind::Put(number(99_999_999))) }];
    let event = say(Kind::Event(wire::Event { prev_revision: 2, revision: 3, changes }));
    node.history.lock().unwrap().insert(2, vec![event]);
    wait_for("the change", || size("view.journal") > 0 || size("view") != copy_bytes).await;
    let status = fs::read_to_string(format!("/proc/{}/status", worker_of(&process.0))).unwrap();
    drop(process);

    let view = ViewFile::new(&data).load();
    assert_eq!((view.revision(), view.numbers() as u64), (Revision(3), numbers + 1));
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    let rewritten = if size("view") == copy_bytes { 0 } else { size("view") };
    Cost { peak_bytes: peak_kib << 10, bytes_per_change: size("view.journal") + rewritten }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_times_the_numbers_take_little_memory_and_a_change_writes_no_more() {
    let (few, many) = tokio::join!(measure("127.0.44.2", 20_000), measure("127.0.44.3", 200_000));
    let bytes_per_number = many.peak_bytes.saturating_sub(few.peak_bytes) / 180_000;
    assert!(bytes_per_number <= BYTES_PER_NUMBER_MAX, "{bytes_per_number} bytes for each number");
    assert_eq!(few.bytes_per_change, many.bytes_per_change);
}
