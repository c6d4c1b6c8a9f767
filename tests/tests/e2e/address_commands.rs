//! The announcers of a pair, the shipped commands that move its address, and what the operator is told.

use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::demo::Console;
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tests::console::{check_no_errors, go, has_loaded, open, save_screenshots};
use tests::peers::bgp::{Edge, RouteState, address, route_state};

use crate::machine::{TIMEOUT, logged, run_apart, sh};

const FLOATING: [&str; 2] = ["192.0.2.50", "2001:db8::50"];
const PUT_TRUNK: &str = "trunks put telco --pop fra1 --pop fra2 --source 127.0.0.9 --may-call own";

fn script(name: &str) -> String {
    tests::root().join("deploy/floating-address").join(name).display().to_string()
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}

/// fra1 begins as the active POP.
fn prepare_pair() -> Result<Mesh> {
    let mut topology = Topology::three_regions(&bin_dir()?);
    topology.control.truncate(1);
    topology.pops = ["fra1", "fra2"].map(|id| (id.to_owned(), "eu".to_owned())).into();
    topology.pairs = vec![["fra1", "fra2"].map(String::from)];
    Mesh::prepare(&topology)
}

/// Waits until the command prints these words, and returns its output and whether it succeeded.
async fn says(mesh: &Mesh, line: &str, wanted: &str) -> Result<(String, bool)> {
    let mut last = String::new();
    let found = eventually(wanted, TIMEOUT, async || {
        let output = mesh.meshctl_command(&words(line)).output().await?;
        last = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(last.contains(wanted).then(|| (last.clone(), output.status.success())))
    });
    found.await.with_context(|| last.clone())
}

/// Makes a LAN with a namespace for each POP's host, which has the interface `eth0`. Its neighbor is this machine.
fn lay_lan() -> Result<()> {
    sh(
        "mount -t tmpfs none /run; ip link add lan type bridge mcast_snooping 0; ip link set lan up
        for n in 1 2; do
          ip netns add fra$n; ip link add fra$n type veth peer name eth0 netns fra$n
          ip link set fra$n master lan up; ip -n fra$n link set eth0 address 02:00:00:00:00:0$n up
          ip -n fra$n address add 192.0.2.$n/24 dev eth0
          ip -n fra$n address add 2001:db8::$n/64 dev eth0 nodad
        done
        ip address add 192.0.2.254/24 dev lan; ip address add 2001:db8::254/64 dev lan nodad",
    )?;
    for address in FLOATING {
        sh(&format!("ip neighbor add {address} lladdr 02:00:00:00:00:09 nud stale dev lan"))?;
    }
    Ok(())
}

/// Its command runs the LAN's script on the POP's host, unless the file `broken` exists.
fn start_announcer(mesh: &Mesh, pop: &str, name: &str) -> Result<Process> {
    let command = mesh.dir().join(format!("{name}.sh"));
    let lan = script("lan");
    let text = format!(
        "#!/bin/sh\n[ ! -e broken ] || [ $1 != take ] || exit 0\nexec ip netns exec {pop} {lan} \"$@\"\n"
    );
    fs::write(&command, text)?;
    fs::set_permissions(&command, PermissionsExt::from_mode(0o755))?;
    let [ipv4, ipv6] = FLOATING;
    let args = format!(
        "announce --config {} --to command --command {} --address {ipv4}/24 --address {ipv6}",
        mesh.config(&Node::pop(pop)).display(),
        command.display()
    );
    start_in(mesh.dir(), name, &mesh.bin_dir().join("pop-node").display().to_string(), words(&args))
}

/// The neighbor sends nothing to the addresses, so only an announcement can change its table.
fn is_only_at(host: u8) -> Result<bool> {
    let mut is_there = true;
    for address in FLOATING {
        let has =
            |n: u8| sh(&format!("ip -n fra{n} address show to {address}")).map(|it| !it.is_empty());
        let neighbor = sh(&format!("ip neighbor show {address}"))?;
        is_there &= has(host)? && !has(3 - host)? && neighbor.contains(&format!(":00:0{host} "));
    }
    Ok(is_there)
}

async fn wait_for_address(what: &str, host: u8) -> Result<()> {
    eventually(what, TIMEOUT, async || Ok(is_only_at(host)?.then_some(()))).await
}

#[test]
fn the_address_follows_the_active_pop_on_a_lan() {
    run_apart("address_commands::the_address_follows_the_active_pop_on_a_lan", async {
        lay_lan()?;
        let mut mesh = prepare_pair()?.bring_up().await?;
        mesh.meshctl_line(PUT_TRUNK).await?;
        mesh.meshctl_line("trunks set telco failover.reinvite=false").await?;
        let mut first = start_announcer(&mesh, "fra1", "first")?;
        let _second = start_announcer(&mesh, "fra2", "second")?;
        wait_for_address("the active POP has the address", 1).await?;

        ensure!(first.stop(TIMEOUT).is_some_and(|it| it.success()), "{}", first.log_tail(5));
        ensure!(is_only_at(1)?, "the address has left with the announcer");
        let _again = start_announcer(&mesh, "fra1", "again")?;
        let kept = "kept at their address (telco)";
        says(&mesh, "drills preview pop-loss fra1", kept).await?;
        says(&mesh, "drills preview region-loss eu", "calls are lost (telco)").await?;

        mesh.meshctl_line("pops drain fra1").await?;
        wait_for_address("a drain moves it", 2).await?;
        let (printed, is_well) = says(&mesh, "health", "drained, standby").await?;
        ensure!(is_well, "{printed}");
        mesh.meshctl_line("pops uncordon fra1").await?;
        let (printed, is_well) = says(&mesh, "doctor", kept).await?;
        ensure!(is_well, "{printed}");

        fs::write(mesh.dir().join("broken"), "")?;
        mesh.kill(&Node::pop("fra2"))?;
        says(&mesh, "doctor", "announcer_failing: fra1").await?;
        let (printed, _) = says(&mesh, "doctor", "`take` succeeded, but `check` says").await?;
        ensure!(printed.contains("partner_lost"), "{printed}");
        fs::remove_file(mesh.dir().join("broken"))?;
        wait_for_address("a crash moves it", 1).await
    });
}

#[test]
fn long_exabgp_announces_only_the_active_pop_that_has_its_ports() {
    const PREFIX: &str = "192.0.2.0/24";
    let route_is = async |what: &str, wanted: RouteState| {
        eventually(what, TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let state = route_state(address(1), PREFIX)?;
            ensure!(state != RouteState::GracefulShutdown, "a pair has no other route to prefer");
            Ok((state == wanted).then_some(()))
        })
        .await
    };
    let name = "address_commands::long_exabgp_announces_only_the_active_pop_that_has_its_ports";
    run_apart(name, async {
        let mut mesh = prepare_pair()?.bring_up().await?;
        let args = format!(
            "announce --config {} --prefix {PREFIX}",
            mesh.config(&Node::pop("fra1")).display()
        );
        let _edge = Edge::announcing(mesh.dir(), &mesh.bin_dir().join("pop-node"), &args)?;
        route_is("the active POP is announced", RouteState::Route).await?;
        mesh.meshctl_line("pops cordon fra1").await?;
        route_is("the standby is withdrawn", RouteState::NoRoute).await?;
        mesh.kill(&Node::pop("fra2"))?;
        route_is("it takes over although it is cordoned", RouteState::Route).await?;
        mesh.meshctl_line("pops uncordon fra1").await?;
        mesh.kill(&Node::pop("fra1"))?;
        route_is("a POP that has died is withdrawn", RouteState::NoRoute).await?;

        let sip = mesh.site("fra1")?.sip;
        let other =
            eventually("the port is free", TIMEOUT, async || Ok(UdpSocket::bind(sip).ok())).await?;
        mesh.restart(&Node::pop("fra1"))?;
        let (printed, _) = says(&mesh, "doctor", "pair_port_taken: fra1").await?;
        ensure!(printed.contains(&sip.to_string()), "{printed}");
        ensure!(route_state(address(1), PREFIX)? == RouteState::NoRoute);
        drop(other);
        route_is("it has its port", RouteState::Route).await
    });
}

#[test]
fn long_the_console_shows_the_standby_and_what_a_failure_would_do() {
    let name = "address_commands::long_the_console_shows_the_standby_and_what_a_failure_would_do";
    run_apart(name, async {
        let mesh = prepare_pair()?.bring_up().await?;
        mesh.meshctl_line(PUT_TRUNK).await?;
        let mut console = Console::start(&mesh, &[])?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &console.link().await?).await?;
        for (name, path, pattern) in [
            ("overview", "/", "POPs serving.*1 standby"),
            ("pops", "/pops", "fra2.*Standby"),
            ("pop", "/pops/fra2", "Standby.*Partner.*fra1"),
            ("hosts", "/hosts", "fra2.*Standby"),
            ("trunks", "/trunks", "telco.*Kept at its address"),
            ("trunk", "/trunks/telco", "POP fails.*Kept at its address.*region fails.*Lost"),
        ] {
            go(&page, path).await?;
            has_loaded(&page, pattern).await?;
            save_screenshots(&page, &format!("pair-{name}")).await?;
        }
        check_no_errors(&page).await
    });
}

/// Returns the exit status of a shipped command, and then its output.
fn execute(variables: &str, name: &str, arguments: &str) -> Result<String> {
    let command = format!(
        "timeout 60 env -i PATH=/usr/sbin:/usr/bin {variables} {} {arguments}",
        script(name)
    );
    sh(&format!("status=0; output=$({command} 2>&1) || status=$?; printf '%s' \"$status $output\""))
        .map(|printed| printed.trim().to_owned())
}

/// Runs steps of `[variables, arguments, how the result begins]`.
fn expect(common: &str, name: &str, steps: &[[&str; 3]]) -> Result<()> {
    for [variables, arguments, expected] in steps {
        let result = execute(&format!("{common} {variables}"), name, arguments)?;
        ensure!(result.starts_with(expected), "{variables} {name} {arguments}: {result}");
    }
    Ok(())
}

async fn serve(dir: &Path, program: &str, args: &str) -> Result<Process> {
    let server = start_in(dir, "api", program, words(args))?;
    let listens = async || Ok(std::net::TcpStream::connect("127.0.0.1:9000").ok());
    eventually("the API listens", TIMEOUT, listens).await.with_context(|| server.log_tail(5))?;
    Ok(server)
}

#[test]
fn long_awscli_moves_an_elastic_ip() {
    run_apart("address_commands::long_awscli_moves_an_elastic_ip", async {
        let dir = tempfile::tempdir()?;
        let moto = std::env::var("VOXMESH_S3").context("VOXMESH_S3: use tests/run")?;
        let server = serve(dir.path(), &moto, "-m moto.server -H 127.0.0.1 -p 9000").await?;
        let common = format!(
            "HOME={} AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_REGION=eu-central-1 AWS_ACCESS_KEY_ID=dummy \
             AWS_SECRET_ACCESS_KEY=dummy AWS_EC2_METADATA_DISABLED=true",
            dir.path().display()
        );
        let ec2 = |line: &str| {
            let aws = "/usr/bin/aws --endpoint-url http://127.0.0.1:9000 --output text";
            sh(&format!("env -i {common} {aws} ec2 {line}")).map(|it| words(&it))
        };
        let ids = ec2("run-instances --image-id ami-12345678 --count 2 \
                       --query 'Instances[].[InstanceId, NetworkInterfaces[0].NetworkInterfaceId]'")?;
        let address = ec2("allocate-address --domain vpc --query PublicIp")?.concat();
        let one = &format!("AWS_INSTANCE_ID={}", ids[0]);
        let two = &format!("AWS_INTERFACE_ID={}", ids[3]);
        let [take, release, check] =
            &["take", "release", "check"].map(|verb| format!("{verb} {address}"));
        let steps = [
            ["", take, "2 set AWS_INSTANCE_ID"],
            [one, "check 203.0.113.9", "2"],
            [one, check, "1"],
            [one, take, "0"],
            [one, check, "0"],
            [two, take, "0"],
            [one, check, "1"],
            [one, release, "0"],
            [two, check, "0"],
        ];
        expect(&common, "aws", &steps).with_context(|| server.log_tail(10))?;
        let association = || ec2("describe-addresses --query 'Addresses[].AssociationId'");
        let before = association()?;
        expect(&common, "aws", &[[two, take, "0"]])?;
        ensure!(association()? == before, "it was associated again");
        expect(&common, "aws", &[[two, release, "0"], [two, check, "1"]])
    });
}

#[test]
fn long_hcloud_moves_a_floating_ip() {
    run_apart("address_commands::long_hcloud_moves_a_floating_ip", async {
        let dir = tempfile::tempdir()?;
        let mock = tests::root().join("tests/peers/hetzner.py");
        let server = serve(dir.path(), "python3", &format!("{} 9000", mock.display())).await?;
        let common = format!(
            "HOME={} HCLOUD_ENDPOINT=http://127.0.0.1:9000 HCLOUD_TOKEN={}",
            dir.path().display(),
            "t".repeat(64)
        );
        let [one, two] = ["HCLOUD_SERVER=fra1", "HCLOUD_SERVER=fra2"];
        for address in ["203.0.113.50", "2001:db8:1:2::1"] {
            let [take, release, check] =
                &["take", "release", "check"].map(|verb| format!("{verb} {address}"));
            let steps = [
                [one, check, "1"],
                [one, take, "0"],
                [one, take, "0"],
                [one, check, "0"],
                [two, take, "0"],
                [one, check, "1"],
                [two, check, "0"],
                [two, release, "0"],
                [two, check, "1"],
            ];
            expect(&common, "hetzner", &steps).with_context(|| server.log_tail(10))?;
        }
        let wrong = format!("HCLOUD_TOKEN={}", "w".repeat(64));
        let steps = [
            [one, "take 203.0.113.9", "2 203.0.113.9 is no Floating IP"],
            [&wrong, "take 203.0.113.50", "2 hcloud: unable to authenticate"],
        ];
        expect(&common, "hetzner", &steps)?;
        let log = logged(server.log(), "POST").await?;
        ensure!(log.matches("POST").count() == 4, "an address was assigned again: {log}");
        Ok(())
    });
}
