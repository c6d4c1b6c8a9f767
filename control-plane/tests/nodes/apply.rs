//! `meshctl apply`, `diff` and `export` against control nodes.

use std::fs;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command, Stdio};

use mesh_storage::seal::PrivateKey;
use serde_json::json;

use crate::cluster::{Cluster, Program, meshctl_program};
use crate::routing::{json, meshctl};

const GUIDE: &str = include_str!("../../../docs/operate/configuration.md");
const HEAD: &str = "mesh = 'demo'\nset = 'main'\n";

fn write(cluster: &Cluster, name: &str, text: &str) {
    fs::write(cluster.path().join(name), text).unwrap();
}

/// Runs a command as `who`, and checks its exit code and a part of its output.
#[track_caller]
fn check(cluster: &Cluster, who: &str, line: &str, code: i32, words: &str) -> String {
    let (found, out, stderr) = meshctl(cluster, who, line);
    let printed = out + &stderr;
    assert!(found == code && printed.contains(words), "{line}: {found}\n{printed}");
    assert!(!printed.contains("hunter"), "{line} has printed a secret: {printed}");
    printed
}

/// Starts `apply` on a terminal, and waits for its question.
fn start_at_terminal(cluster: &Cluster, file: &str) -> Child {
    let connection = cluster.connection("anna").join(" ");
    let line = format!("{} {connection} apply -f {file}", meshctl_program().display());
    let mut script = Command::new("script");
    script.args(["-qec", &line, "/dev/null"]).current_dir(cluster.path());
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = Vec::new();
    while !printed.ends_with(b"[y/N] ") {
        let mut byte = [0];
        let read = child.stdout.as_mut().unwrap().read_exact(&mut byte);
        assert!(read.is_ok(), "{}", String::from_utf8_lossy(&printed));
        printed.extend(byte);
    }
    child
}

/// Returns what a command prints after the answer, which must make it fail.
fn answer_in_vain(mut child: Child, answer: &str) -> String {
    let mut input = child.stdin.take().unwrap();
    writeln!(input, "{answer}").unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    printed.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the guide's example of every kind, with the kinds that need a key.
fn every_kind() -> String {
    let example = GUIDE.split("```toml\n").find(|block| block.starts_with("# office.toml"));
    let example = example.unwrap().split("```").next().unwrap();
    let token_key = proto::token_key::encode(&[4; 65]);
    let pem = PrivateKey::generate().unwrap().public().to_pem();
    example.replace("mesh = \"voxmesh\"", "mesh = \"demo\"")
        + &format!(
            "[domains.eu]\nplace = '/r'\npublic_key_pem = '''{pem}'''\n\
             [trunks.web]\npops = ['fra1']\nprofile.phone = {{ kind = 'browser', token_keys = ['{token_key}'] }}\n\
             [centres.shop]\ntrunk = 'web'\nqueues.support = {{}}\n"
        )
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_is_applied_exported_and_pruned() {
    let cluster = Cluster::start().await;
    apply_export_and_prune(&cluster);
    review_secrets_and_conflicts(&cluster);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_large_plan_is_applied_in_parts_and_resumed() {
    let cluster = Cluster::start().await;
    apply_export_and_prune(&cluster);
    resume_a_large_plan(&cluster);
    cluster.stop().await;
}

fn apply_export_and_prune(cluster: &Cluster) {
    let anna = |line: &str, code, words: &str| check(cluster, "anna", line, code, words);
    let text = every_kind();
    write(cluster, "a.toml", &text);
    anna("diff -f a.toml", 4, "+ centres/shop");
    anna("apply -f a.toml", 1, "no terminal to confirm the plan on: add --yes");
    anna("tenants get shop", 1, "NOT_FOUND");
    anna("apply -f a.toml --yes", 0, "changes applied");
    anna("diff -f a.toml", 0, "no differences");

    let mut printed = json!({ "mesh": "demo", "set": "office" });
    for name in [
        "trunks pbx",
        "trunks web",
        "routes reception",
        "tenants shop",
        "roles ci",
        "apps bot",
        "caps shop",
        "domains eu",
        "centres shop",
    ] {
        let (kind, id) = name.split_once(' ').unwrap();
        printed[kind][id] = json(cluster, "anna", &format!("{kind} get {id}"));
    }
    let plan_of = |file: &str| {
        let (_, out, stderr) = meshctl(cluster, "anna", &format!("diff -f {file} -o json"));
        serde_json::from_str::<serde_json::Value>(&out).expect(&stderr)
    };
    printed["menus"]["reception"] = json(cluster, "anna", "menus get reception");
    write(cluster, "get.json", &printed.to_string());
    let plan = plan_of("get.json");
    assert!(
        plan["steps"].as_array().unwrap().iter().all(|step| step["action"] == "delete"),
        "{plan}"
    );

    anna("trunks put old --pop fra1 --host 192.0.2.7 --outbound-auth u:hunter2", 0, "stored");
    anna("export", 1, "the objects are in the sets main, office");
    anna("export --out git", 0, "meshctl apply -f git/main --take-over");
    anna("export --out git", 1, "exists");
    anna("diff -f git/office", 0, "no differences");
    anna("apply -f git/main --yes", 1, "add --take-over");
    anna("apply -f git/main --yes --take-over", 0, "trunks/old (taken over");
    anna("diff -f git/main", 0, "no differences");
    assert!(meshctl(cluster, "anna", "trunks list -o json").1.contains("hunter2"));

    write(cluster, "a.toml", &text.replace("mesh = \"demo\"", "mesh = \"test\""));
    anna("apply -f a.toml --yes", 1, "a.toml:2: INVALID");
    write(cluster, "a.toml", "mesh = 'demo'\nset = 'office'\n");
    let count = plan_of("a.toml")["steps"].as_array().unwrap().len();
    anna("apply -f a.toml --yes", 1, &format!("add --delete {count}"));
    anna(&format!("apply -f a.toml --yes --delete {count}"), 0, "- tenants/shop");
    anna("export --set office", 1, "nothing to export");
    anna("trunks get old", 0, "192.0.2.7");
}

fn review_secrets_and_conflicts(cluster: &Cluster) {
    let anna = |line: &str, code, words: &str| check(cluster, "anna", line, code, words);
    let text = "mesh = 'demo'\nset = 'carriers'\n[trunks.telco]\npops = ['fra1']\nhost = 'a.example'\n\
                outbound_auth = { username = 'u', password = { file = 'pw' } }\n";
    write(cluster, "b.toml", text);
    write(cluster, "pw", "hunter2\n");
    anna("apply -f b.toml --yes -o json", 0, "\"applied\": 1");
    write(cluster, "pw", "hunter3\n");
    anna("diff -f b.toml", 4, "outbound_auth.password: (secret, changed)");
    anna("diff -f b.toml --without-secrets", 0, "(secret, not compared)");
    anna("roles bind service/portal viewer", 0, "");
    check(cluster, "portal", "diff -f b.toml", 0, "(secret, not compared)");
    write(cluster, "b.toml", &text.replace("a.example", "b.example"));
    check(cluster, "portal", "diff -f b.toml", 4, "host: \"a.example\" -> \"b.example\"");
    check(cluster, "portal", "apply -f b.toml --yes", 1, "PERMISSION_DENIED");

    assert!(answer_in_vain(start_at_terminal(cluster, "b.toml"), "").contains("cancelled"));
    let waiting = start_at_terminal(cluster, "b.toml");
    anna("trunks set telco host=c.example", 0, "");
    let printed = answer_in_vain(waiting, "y");
    assert!(printed.contains("host \"a.example\" \"c.example\" \"b.example\""), "{printed}");
    assert!(printed.contains("b.toml:3: ETAG_MISMATCH"), "{printed}");
    anna("trunks get telco", 0, "c.example");
    write(cluster, "b.toml", &text.replace("a.example", "a.example:5060"));
    anna("diff -f b.toml", 1, "b.toml:5: INVALID");
}

/// The second part meets a concurrent change, and a second run does the rest.
fn resume_a_large_plan(cluster: &Cluster) {
    let anna = |line: &str, code, words: &str| check(cluster, "anna", line, code, words);
    let route =
        |n| format!("routes.r{n} = {{ prefix = '49{n}', candidates = [{{ trunk = 'bulk' }}] }}\n");
    let routes: String = (1_000..5_100).map(route).collect();
    let trunk = "trunks.bulk = { pops = ['fra1'], host = 'bulk.example' }";
    write(cluster, "c.toml", &format!("mesh = 'demo'\nset = 'bulk'\n{routes}{trunk}"));
    let waiting = start_at_terminal(cluster, "c.toml");
    anna("routes put r3500 --prefix 493500 --to old", 0, "");
    let printed = answer_in_vain(waiting, "yes");
    for words in
        ["part 1 of 3 applied", "routes/r3500 was created", "2000 of 4101 changes are applied"]
    {
        assert!(printed.contains(words), "{printed}");
    }
    let printed = anna("apply -f c.toml --yes --take-over", 0, "applied in 2 parts");
    assert!(printed.contains("2100 to create, 1 to change, 0 to delete, 2000 unchanged"));
    anna("diff -f c.toml", 0, "no differences in 4101 objects");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mesh_below_level_10_asks_for_an_upgrade() {
    let cluster = Cluster::start_as(&Program { level_max: Some(9), ..Program::current() }).await;
    write(&cluster, "a.toml", &format!("{HEAD}caps.all.calls = 1"));
    check(&cluster, "anna", "apply -f a.toml --yes", 1, "upgrade all control nodes");
    check(&cluster, "anna", "diff -f a.toml", 4, "1 to create");
    cluster.stop().await;
}
