//! `hosts add` and `join`, and what survives the loss of the first host.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{Browser, Page};
use chaos::peers::postgres::Postgres;
use chaos::peers::sipp::Sipp;
use chaos::process::start_in;
use chaos::wait::eventually;
use tests::cloud::{ACME, CARRIER, Cloud};
use tests::console::{self, shows};
use tests::host::Host;
use tests::peers::dnsmasq;

use super::{NUMBER, expect, link_in, log_in, start_carrier};
use crate::desk::page::click;
use crate::desk::test_call::{await_sound, await_state};
use crate::machine::{TIMEOUT, run_apart};

pub(super) const NAME: &str = "voice.example.com";
/// The ids and regions of servers 1 to 4.
pub(super) const HOSTS: [[&str; 2]; 4] =
    [["fra1", "eu"], ["iad1", "us"], ["sin1", "ap"], ["ams1", "eu"]];
pub(super) const THREE_VOTERS: &str = "test $(meshctl hosts list | grep -c ' up .* voter') = 3";
const VISITOR: &str = "-H 'Authorization: Bearer 0123456789abcdef0123456789abcdef'";

fn beside(file: &str) -> PathBuf {
    tests::root().join("tests/tests/e2e/up").join(file)
}

/// Repeats a script that changes nothing until it succeeds.
pub(super) async fn until(run: impl Fn() -> Result<String>) -> Result<String> {
    let attempt = async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        Ok(run().ok())
    };
    eventually("a script succeeds", TIMEOUT, attempt).await.or_else(|_| run())
}

/// Removes a lost host. Only the refusal that precedes every write, for a lease that has not run out, is waited out.
pub(super) async fn remove_lost(cloud: &Cloud, server: u8, id: &str) -> Result<()> {
    eventually("the lost host's lease runs out", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        match cloud.on(server, &format!("meshctl hosts remove {id}")) {
            Err(why) if format!("{why:#}").contains(&format!("{id} is running")) => Ok(None),
            outcome => outcome.map(|_| Some(())),
        }
    })
    .await
}

/// Boots a server that trusts pebble as it would a public CA, and admits browsers and carriers.
pub(super) fn boot(cloud: &mut Cloud, server: u8) -> Result<[&'static str; 2]> {
    let [id, region] = HOSTS[usize::from(server) - 1];
    cloud.boot(server)?;
    cloud.on(server, "cat root.pem >> /etc/ssl/certs/ca-certificates.crt")?;
    cloud.resolve(&format!("{id}.{NAME}"), &format!("203.0.113.{server}"))?;
    cloud.admit(server, "tcp", "80,443,5060")?;
    cloud.admit(server, "udp", "5060,20000-29999")?;
    Ok([id, region])
}

pub(super) fn admit_hosts(cloud: &Cloud, server: u8) -> Result<()> {
    cloud.admit(server, "tcp", "7000,7001")?;
    cloud.admit(server, "udp", "4433,4533")
}

/// Returns the cloud with a first host, and what `up` has printed.
pub(super) async fn first_host(more_flags: &str) -> Result<(Cloud, String)> {
    let mut cloud = Cloud::new().await?;
    let printed = start_first_host(&mut cloud, more_flags)?;
    Ok((cloud, printed))
}

pub(super) fn start_first_host(cloud: &mut Cloud, more_flags: &str) -> Result<String> {
    let [id, region] = boot(cloud, 1)?;
    cloud.resolve(NAME, "203.0.113.1")?;
    let flags = format!("--admin you@example.com --country DE --id {id} --region {region}");
    cloud.on(1, &format!("meshctl up --name {NAME} {flags} {ACME} {more_flags}"))
}

/// Runs both commands, with the internet in the place of the pipe.
pub(super) fn add(cloud: &Cloud, from: u8, server: u8, more_flags: &str) -> Result<String> {
    let [id, region] = HOSTS[usize::from(server) - 1];
    let add = format!("meshctl hosts add {id} --region {region} --name {id}.{NAME} {more_flags}");
    let began = Instant::now();
    let printed =
        cloud.run(&format!("./ssh 10.0.{from}.5 {add} | ./ssh 10.0.{server}.5 meshctl join -"))?;
    println!("{printed}adding {id} took {:.0?}", began.elapsed());
    Ok(printed)
}

fn refusal(outcome: Result<String>) -> Result<String> {
    outcome.err().map(|error| format!("{error:#}")).context("it has succeeded")
}

#[test]
fn long_three_hosts_survive_the_first_and_a_fourth_replaces_it() {
    run_apart("up::hosts::long_three_hosts_survive_the_first_and_a_fourth_replaces_it", async {
        let (mut cloud, printed) = first_host("").await?;
        let _carrier = start_carrier(CARRIER, cloud.dir())?;
        cloud.on(1, &format!("meshctl connect --host {CARRIER} --number {NUMBER} --no-test"))?;
        grow(&mut cloud).await?;

        let browser = cloud.browser().await?;
        let agent = log_in(&browser, link_in(&printed)?).await?;
        let caller = answer_test_call(&browser, &agent).await?;
        let local = SocketAddr::new(CARRIER.parse()?, 5062);
        let waiting = Sipp::caller("waiting", local, "203.0.113.2:5060".parse()?, NUMBER, 1);
        let _waiting = Sipp { hold: Duration::from_secs(600), ..waiting }.start(cloud.dir())?;
        until(|| cloud.on(2, "meshctl tickets list --tenant main | grep ' waiting'")).await?;
        // The first host's own menu has reached desk by its name.
        cloud.refused(1, "meshctl doctor | grep desk_unreachable")?;

        cloud.destroy(1);
        let began = Instant::now();
        until(|| cloud.on(3, "meshctl hosts list | grep 'fra1 .* lost'")).await?;
        await_sound(&agent, true, "the agent still hears the caller").await?;
        await_sound(&caller, true, "the caller still hears the agent").await?;
        await_state(&caller, "active").await?;
        shows(&agent, "On call").await?;
        println!("audio was confirmed {:.0?} after the loss", began.elapsed());
        click(&caller, "End call").await?;
        click(&agent, "Done").await?;
        shows(&agent, "Ringing").await?;
        click(&agent, "Answer").await?;
        shows(&agent, "On call").await?;
        drop(browser);

        boot(&mut cloud, 4)?;
        admit_hosts(&cloud, 4)?;
        expect(&cloud.refused(3, "meshctl hosts add ams1")?, &["no CA key"])?;
        let advice =
            ["runs: control, pop, proxy.", "meshctl hosts remove fra1", "cannot reach desk"];
        expect(&add(&cloud, 2, 4, "")?, &advice)?;
        expect(&cloud.refused(4, "meshctl hosts remove iad1")?, &["iad1 is running"])?;
        remove_lost(&cloud, 4, "fra1").await?;
        until(|| cloud.on(4, THREE_VOTERS)).await?;
        expect(&add(&cloud, 2, 4, "")?, &["runs: signer, control"])?;
        until(|| cloud.refused(3, "meshctl doctor | grep -E 'one_signer|few_voters'")).await?;
        cloud.refused(3, "meshctl trunks list | grep fra1").map(drop)
    });
}

/// Adds the second and third host, and first meets each closed firewall.
async fn grow(cloud: &mut Cloud) -> Result<()> {
    let pop = cloud.on(1, "systemctl show -P MainPID pop-node")?;
    boot(cloud, 2)?;
    let closed = "fra1: TCP 7000, TCP 7001, UDP 4433, UDP 4533\nAdmit them from 203.0.113.2";
    expect(&refusal(add(cloud, 1, 2, ""))?, &[closed])?;
    assert_eq!(cloud.on(2, "ls /etc/voxmesh")?, "");
    admit_hosts(cloud, 1)?;
    expect(&refusal(add(cloud, 1, 2, ""))?, &["admit TCP 7000 from them"])?;
    admit_hosts(cloud, 2)?;
    expect(
        &add(cloud, 1, 2, "")?,
        &["runs: signer,", "trunks test carrier --pop iad1", "add a third"],
    )?;
    boot(cloud, 3)?;
    admit_hosts(cloud, 3)?;
    expect(&add(cloud, 1, 3, "")?, &["runs: control, pop, proxy.", "iad1: TCP 7000, TCP 7001"])?;
    until(|| cloud.on(3, THREE_VOTERS)).await?;
    assert_eq!(cloud.on(1, "systemctl show -P MainPID pop-node")?, pop);

    let key = cloud.on(1, "sed -n 3p /var/lib/voxmesh-signer/ca.key")?;
    let find = format!("grep -rlF -- '{}' /etc /root /var/lib/voxmesh* || :", key.trim());
    for (server, files) in [(2, "/var/lib/voxmesh-signer/ca.key\n"), (3, "")] {
        assert_eq!(cloud.on(server, &find)?, files);
        expect(&cloud.on(server, "meshctl up")?, &["nothing had to be restarted"])?;
    }
    let doctor = cloud.on(1, "meshctl doctor || :")?;
    println!("{doctor}");
    expect(&doctor, &["SQLite on fra1, files in a directory on fra1, the only instance on fra1"])?;
    for code in ["few_voters", "one_signer", "trunk_one_pop", "centre_one_node"] {
        ensure!(!doctor.contains(code), "{doctor}");
    }
    cloud.on(1, &format!("timeout 2 bash -c ': < /dev/tcp/{NAME}/443'"))?;
    let policy = format!("curl -fsSi --cacert root.pem https://{NAME}/ | grep wss://sin1");
    until(|| cloud.run(&policy)).await.map(drop)
}

/// Returns the caller's page.
pub(super) async fn answer_test_call(browser: &Browser, agent: &Page) -> Result<Page> {
    let caller = console::open_blank(browser).await?;
    caller.navigate(&format!("https://{NAME}/test-call")).await?;
    await_state(&caller, "active").await?;
    shows(agent, "Ringing").await?;
    click(agent, "Answer").await?;
    shows(agent, "On call").await?;
    await_sound(agent, true, "the agent hears the caller").await?;
    Ok(caller)
}

#[test]
fn long_desk_on_a_managed_database_survives_the_first_host() {
    run_apart("up::hosts::long_desk_on_a_managed_database_survives_the_first_host", async {
        let (mut cloud, printed) = first_host(&format!("--host-name fra1.{NAME}")).await?;
        admit_hosts(&cloud, 1)?;
        let curl = format!("curl -fsS -m 3 --cacert root.pem https://{NAME}");
        let write = format!(
            r#"{curl}/chat/web/messages {VISITOR} --json "{{\"id\":\"m$n\",\"text\":\"text$n.\"}}""#
        );
        cloud.on(1, "desk preset chat > chat.toml; desk put channel web chat.toml")?;
        until(|| cloud.run(&format!("n=0; {write}; echo 0 > acknowledged"))).await?;
        for server in [2, 3] {
            boot(&mut cloud, server)?;
            admit_hosts(&cloud, server)?;
        }
        expect(&refusal(add(&cloud, 1, 2, "--desk"))?, &["first run `meshctl up --database"])?;
        add(&cloud, 1, 2, "")?;

        let database = Postgres::start().await?;
        cloud.publish("db.example.com", database.port)?;
        let arguments =
            "-m moto.server -H 198.51.100.1 -p 9000".split(' ').map(Into::into).collect();
        let _moto = start_in(cloud.dir(), "moto", &std::env::var("VOXMESH_S3")?, arguments)?;
        until(|| cloud.run("curl -fsS http://198.51.100.1:9000")).await?;
        cloud.run("curl -fsS -X PUT http://198.51.100.1:9000/desk")?;
        let url = format!("postgres://desk@db.example.com:{}/desk", database.port);
        let up = format!(
            "AWS_ENDPOINT_URL=http://198.51.100.1:9000 AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=desk \
             AWS_SECRET_ACCESS_KEY=secret meshctl up --database {url} --files s3://desk/eu"
        );
        let wrong = cloud.refused(1, &up)?;
        expect(&wrong, &["does not exist", "keeps its old storage"])?;
        until(|| cloud.run(&format!("{curl}/healthz"))).await?;
        database.query("CREATE DATABASE desk").await?;
        println!("{}", cloud.on(1, &format!("PGPASSWORD='a secret' {up}"))?);
        expect(&add(&cloud, 1, 2, "--desk")?, &["proxy, desk.", "health check"])?;
        add(&cloud, 1, 3, "--desk")?;
        assert_eq!(cloud.on(2, "stat -c '%a %U' /etc/voxmesh/desk.env")?, "600 root\n");
        until(|| cloud.on(3, THREE_VOTERS)).await?;
        until(|| cloud.refused(1, "meshctl doctor | grep desk_one_host")).await?;
        until(|| cloud.run(&format!("{curl}/healthz --resolve {NAME}:443:203.0.113.2"))).await?;
        cloud.on(3, "systemctl stop voxmesh-desk")?;
        let read = format!("{curl}/chat/web/messages {VISITOR} --resolve {NAME}:443:203.0.113.3");
        until(|| cloud.run(&format!("{read} | grep -F text0."))).await?;

        let script =
            format!("for n in $(seq 50); do ! {write} || echo $n >> acknowledged; sleep 0.2; done");
        let writer = start_in(cloud.dir(), "writer", "sh", vec!["-c".into(), script])?;
        until(|| cloud.run("test $(wc -l < acknowledged) -gt 10")).await?;
        let began = Instant::now();
        cloud.power_off(1)?;
        cloud.resolve(NAME, "203.0.113.2")?;
        let (_, secret) = link_in(&printed)?.split_once("#login=").context("no secret")?;
        let login = format!(
            r#"{} --json '{{"secret":"{secret}"}}'"#,
            curl.replace("-m 3", "-m 15") + "/auth/link"
        );
        until(|| cloud.run(&login)).await?;
        println!("a login worked {:.0?} after the loss", began.elapsed());
        ensure!(began.elapsed() < Duration::from_secs(60));
        drop(writer);
        let check = format!(
            "{curl}/chat/web/messages {VISITOR} > stored
             for n in $(cat acknowledged); do grep -qF text$n. stored; done; wc -l < acknowledged"
        );
        println!("acknowledged and stored: {}", cloud.run(&check)?);
        Ok(())
    });
}

/// Installs Voxmesh, and a `systemctl` that runs its units.
pub(crate) fn install(host: &Host, name_server: &str) -> Result<()> {
    host.write("/run/systemctl", &std::fs::read_to_string(beside("systemctl.sh"))?)?;
    host.run(&format!(
        r"make install; install -D /run/systemctl /usr/local/sbin/systemctl
          mkdir -p /run/systemd/system; echo {} > /run/systemd/test
          echo 127.0.0.1 localhost > /run/hosts; mount --bind /run/hosts /etc/hosts
          echo nameserver {name_server} > /run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf",
        std::process::id()
    ))
    .map(drop)
}

#[test]
fn a_second_host_joins_in_a_private_network_and_each_mistake_names_its_fix() {
    run_apart(
        "up::hosts::a_second_host_joins_in_a_private_network_and_each_mistake_names_its_fix",
        async {
            let first = Host::switch("10.9.0.1")?;
            let second = first.attach("10.9.0.2")?;
            let pem = first.run(&format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own -keyout - \
             -addext subjectAltName=DNS:{NAME},DNS:*.{NAME} -addext basicConstraints=CA:FALSE 2> /dev/null"
        ))?;
            for host in [&first, &second] {
                install(host, "10.9.0.1")?;
                host.write("/run/web.pem", &pem)?;
            }
            let records = [&*format!("{NAME},10.9.0.1"), &format!("iad1.{NAME},10.9.0.2")];
            let _dns = dnsmasq::start(&first, "10.9.0.1", &records).await?;
            let add = format!("meshctl hosts add iad1 --region us --name iad1.{NAME}");
            expect(&first.refused(&add)?, &["that `meshctl up` has set up"])?;
            first.run(&format!(
            "meshctl up --name {NAME} --admin you@example.com --cert /run/web.pem --key /run/web.pem
             meshctl connect --host 10.9.0.9 --number {NUMBER} --no-test
             meshctl trunks put pbx --pop host1 --host 10.9.0.8 --may-call any
             meshctl menus get main-line | sed s/Welcome/Hello/ > menu.toml; meshctl menus put main-line menu.toml"
        ))?;
            for (line, fix) in [
                (format!("script -qec '{add}' /dev/null"), "not for a terminal"),
                (add.replace("iad1.", "typo."), "has no DNS record"),
                (format!("{add} --public 10.9.0.1"), "leads to host1"),
                (format!("{add} --desk"), "meshctl up --database"),
                (add.clone(), "update-ca-certificates"),
                ("meshctl join - < /dev/null".into(), "no host file"),
                ("meshctl join /run/web.pem".into(), "not a complete file"),
            ] {
                expect(&first.refused(&line)?, &[fix])?;
            }
            for host in [&first, &second] {
                host.run("openssl x509 -in /run/web.pem >> /etc/ssl/certs/ca-certificates.crt")?;
            }
            first.run(&format!("echo 127.0.0.1 localhost {NAME} > /run/hosts"))?;
            expect(&first.refused(&add)?, &["is not allowed", "/etc/hosts"])?;
            first
                .run(&format!("printf '127.0.0.1 localhost\\n127.0.1.1 {NAME}\\n' > /run/hosts"))?;
            let send = |flags: &str| {
                second.write(
                    "/run/file",
                    &first.run(&format!(
                        "{add} {flags} > /run/file 2> /run/log || cat /run/log; cat /run/file"
                    ))?,
                )
            };
            send("--keep-regions")?;
            first.refused("meshctl centres get main | grep '\"us\"'")?;
            expect(&first.refused("meshctl join /run/file")?, &["already host1"])?;
            second.run("cp /run/file /run/old")?;
            send("")?;
            expect(&second.refused("meshctl join /run/old")?, &["for new tokens"])?;
            second.refused("test -e /var/lib/voxmesh-signer/ca.key")?;
            let printed = second.run("meshctl join /run/file")?;
            expect(&printed, &["runs: signer, control, pop, proxy.", "private address 10.9.0.2"])?;
            ensure!(!printed.contains("cannot reach desk"), "{printed}");
            assert_eq!(second.run(super::tls::READERS)?, "voxmesh\n");
            first.run("ip address add 10.9.0.9/24 dev lan")?;
            let as_carrier = "openssl s_client -bind 10.9.0.9:0 -verify_return_error < /dev/null";
            until(|| first.run(&format!("{as_carrier} -connect iad1.{NAME}:5061"))).await?;
            let processes = second.run("cat /run/systemd/*.pid")?;
            send("")?;
            second.run("meshctl join /run/file")?;
            assert_eq!(second.run("cat /run/systemd/*.pid")?, processes);

            second.run(
                "meshctl hosts | grep -E '^iad1 +us +up +10.9.0.2 +learner 2 +https://iad1'",
            )?;
            let lookup = format!("https://{NAME}/mesh/lookup");
            expect(&second.run("meshctl menus get main-line")?, &["Hello", &lookup])?;
            expect(&second.run("meshctl apps get main-line")?, &["10.9.0.1", "127.0.1.1"])?;
            expect(&second.run("meshctl centres get main")?, &[r#"["home", "us"]"#])?;
            let trunks = second.run("meshctl trunks list | awk '/iad1/ { print $1 }'")?;
            assert_eq!(trunks, "carrier\nmain-web\n");
            for host in [&first, &second] {
                host.run("grep -E '^advertise = .*:7001.*:7001' /etc/voxmesh/control-plane.toml")?;
            }
            first.run("meshctl control members add 9 --address 10.9.0.3:7000 --region ap")?;
            let advice = ["at 10.9.0.3:7000 has no POP", "control members remove 9"];
            expect(&first.refused("meshctl hosts remove sin1")?, &advice)
        },
    );
}

#[test]
fn long_two_hosts_with_two_members_each_make_one_site() {
    run_apart("up::hosts::long_two_hosts_with_two_members_each_make_one_site", async {
        let (mut cloud, printed) = first_host("--members 2 --site fra").await?;
        expect(&printed, &["20000-33999", "5102", "5202", "4602"])?;
        cloud.on(1, &format!("meshctl connect --host {CARRIER} --number {NUMBER} --no-test"))?;
        boot(&mut cloud, 4)?;
        for server in [1, 4] {
            admit_hosts(&cloud, server)?;
            cloud.admit(server, "udp", "4602,5102,30000-33999")?;
        }
        add(&cloud, 1, 4, "--members 2 --site fra")?;
        // This NAT keeps the second member from its own host's apps, and it must take a call at once.
        let local = SocketAddr::new(CARRIER.parse()?, 5062);
        let caller = Sipp::caller("caller", local, "203.0.113.4:5102".parse()?, NUMBER, 1);
        let outcome = caller.start(cloud.dir())?.finish(TIMEOUT).await?;
        let why = "cat caller.errors; journalctl -u pop-node@2";
        ensure!(outcome.successful == 1, "{}", cloud.on(4, why)?);
        cloud.on(4, "meshctl sites list | grep '4 of 4 .* ams1 ams1-2 fra1 fra1-2'")?;
        expect(&cloud.on(1, "meshctl trunks list")?, &["fra1 fra1-2 ams1 ams1-2"])?;
        expect(&cloud.on(4, "meshctl up")?, &["nothing had to be restarted"])?;
        expect(&cloud.on(4, "meshctl up --members 1")?, &["ams1-2 no longer runs"])?;
        cloud.refused(4, "systemctl is-active pop-node@2").map(drop)
    });
}
