//! Numbers as an operator brings them in with meshctl: files, mistakes, repetitions, long lists.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::cluster::Cluster;

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(crate::cluster::meshctl_program());
    command.current_dir(cluster.path()).args(cluster.connection("anna"));
    command.args(["--timeout", "60"]).args(line.split(' '));
    command
}

/// What it prints, and what it says beside that.
fn run(cluster: &Cluster, line: &str, code: i32) -> (String, String) {
    let output = command(cluster, line).output().unwrap();
    let [out, error] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(output.status.code(), Some(code), "{line}: {out}{error}");
    (out, error)
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("--output json {line}"), 0).0).unwrap()
}

fn refused(cluster: &Cluster, line: &str, because: &str) -> String {
    let (_, error) = run(cluster, line, 1);
    assert!(error.contains(because), "{line}: {error}");
    error
}

fn save(cluster: &Cluster, name: &str, bytes: impl AsRef<[u8]>) {
    std::fs::write(cluster.path().join(name), bytes).unwrap();
}

fn pools(cluster: &Cluster) -> Vec<String> {
    let pool = |pool: &Value| format!("{} {}", pool["pool"].as_str().unwrap(), pool["numbers"]);
    json(cluster, "numbers pools").as_array().unwrap().iter().map(pool).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_as_people_save_them() {
    let cluster = &Cluster::start().await;
    save(cluster, "a.csv", "number,pool,count\n+496990008000,a,1\n+496990009000,a,1,000\n");
    refused(cluster, "numbers import --csv a.csv", "line 3: 4 cells");
    save(cluster, "a.csv", b"Number;Count;Area\r\n(0221) 4710000;10;K\xf6ln\r\n;;\r\n");
    let (_, error) = run(cluster, "numbers import --csv a.csv --pool a --country DE", 0);
    assert!(error.contains("Windows-1252"), "{error}");
    assert_eq!(json(cluster, "numbers get tel:0049-221-4710009")["area"], "Köln");
    // Neighbours as integers, in two areas.
    let list = "\u{feff}12029999999\r\n12030000000\r\n".encode_utf16();
    save(cluster, "b.txt", list.flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    json(cluster, "numbers import --file b.txt --pool b --without-plus");
    assert_eq!(pools(cluster), ["a 10", "b 2"]);
    save(
        cluster,
        "t.json",
        "\u{feff}{\"id\": \"t\", \"pops\": [\"fra1\"], \"host\": \"192.0.2.1\"}",
    );
    json(cluster, "trunks put --file t.json");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_import_goes_on_after_a_refusal_and_counts_what_is_new() {
    let cluster = &Cluster::start().await;
    let import = "numbers import --csv a.csv --pool a --batch 1";
    save(cluster, "a.csv", "number,count\n+496990009000,10\n+496990009100,10\n");
    json(cluster, "numbers import +496990009105 --pool wrong");
    refused(cluster, import, "line 3: +496990009105: already in the inventory, in another pool");
    assert_eq!(pools(cluster), ["wrong 1"]);
    assert_eq!(json(cluster, &format!("{import} --skip-existing"))["imported"], 19);
    json(cluster, "compliance policies put DE --quarantine 0s");
    json(cluster, "numbers decommission +496990009105");
    let done = json(cluster, import);
    assert_eq!((done["imported"].as_u64(), done["existing"].as_u64()), (Some(1), Some(19)));
    assert_eq!(json(cluster, import)["imported"], 0);
    assert_eq!(pools(cluster), ["a 20"]);
    refused(cluster, &format!("{import} --carrier other"), "with another country, area");
    json(cluster, "compliance policies put DE --quarantine 1d");
    json(cluster, "numbers decommission +496990009001");
    refused(cluster, import, "line 2: +496990009001: decommissioned");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistaken_import_is_undone_or_moved() {
    let cluster = &Cluster::start().await;
    let import = "numbers import-block +496990000000 --pool a --count";
    json(cluster, &format!("{import} 2000"));
    assert_eq!(json(cluster, &format!("{import} 9000"))["imported"], 7_000);
    let error = refused(cluster, &format!("{import} 9000 --undo"), "7000 of them");
    let since = error.split_whitespace().find(|word| word.ends_with('Z')).unwrap();
    let undo = format!("{import} 9000 --undo --since {since}");
    assert_eq!(json(cluster, &format!("{undo} --dry-run"))["removed"], 7_000);
    assert_eq!(json(cluster, &undo)["removed"], 7_000);
    json(cluster, "numbers allocate +496990000007 --tenant acme");
    refused(cluster, &format!("{import} 2000 --undo"), "+496990000007: is or was in use");
    // More touched numbers than one request moves.
    json(cluster, "numbers block +496990000500 --count 1100 --reason test");
    json(cluster, "numbers move +496990000005 --count 5 --from a --to b");
    json(cluster, "numbers move --all --from a --to c");
    assert_eq!(pools(cluster), ["b 5", "c 1995"]);
    let number = json(cluster, "numbers get +496990000007");
    assert_eq!([&number["pool"], &number["tenant"], &number["state"]], ["b", "acme", "active"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_say_where_they_stop_and_stream() {
    let cluster = &Cluster::start().await;
    assert_eq!(run(cluster, "--output json numbers list", 0).0, "[]\n");
    json(cluster, "numbers import-block +49301000000 --count 2000 --pool a");
    json(cluster, "numbers import-block +4915100000000 --count 100000000 --pool b");
    let (out, error) = run(cluster, "numbers list", 0);
    assert!(out.lines().count() == 1_001 && error.contains("stops at 1000"), "{error}");
    assert!(run(cluster, "numbers blocks --limit 1", 0).1.contains("stops at 1,"));
    let (out, error) = run(cluster, "--output json numbers list --prefix +4930 --limit 2000", 0);
    assert_eq!((serde_json::from_str::<Vec<Value>>(&out).unwrap().len(), &*error), (2_000, ""));
    // No machine holds all of them, so lines come only if they are printed page by page.
    let mut all = command(cluster, "numbers list --all").stdout(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(all.stdout.take().unwrap()).lines().nth(3_001);
    assert!(all.wait().unwrap().success(), "it ends when nobody reads on");
    assert!(line.unwrap().unwrap().starts_with("+4915100001000 "));
}
