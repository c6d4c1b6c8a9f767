//! Hosts behind 1:1 NAT without hairpinning, as in a cloud. Host N has 10.0.N.5 and the public 198.18.0.N.

use anyhow::Result;
use chaos::peers::check_installed;
use chaos::process::Process;
use tests::host::Host;
use tests::unit::Unit;

use crate::units::{HAS_LEADER, retry_script};

/// Hosts reach each other only at their public addresses, and none reaches its own.
fn internet() -> Result<Host> {
    check_installed("nft", "nftables")?;
    let router = Host::switch("198.18.0.254")?;
    router.run(
        "echo 1 > /proc/sys/net/ipv4/ip_forward
         nft add table nat
         nft add chain nat in '{ type nat hook prerouting priority -100; }'
         nft add chain nat out '{ type nat hook postrouting priority 100; }'
         nft add chain nat pass '{ type filter hook forward priority 0; policy drop; }'
         nft add rule nat pass ct status dnat accept",
    )?;
    Ok(router)
}

fn host(router: &Host, n: u8) -> Result<Host> {
    let host = router.attach(&format!("10.0.{n}.5"))?;
    router.run(&format!(
        "ip address add 10.0.{n}.1/24 dev lan
         nft add rule nat in ip saddr != 10.0.{n}.0/24 ip daddr 198.18.0.{n} dnat to 10.0.{n}.5
         nft add rule nat out ip saddr 10.0.{n}.5 snat to 198.18.0.{n}"
    ))?;
    host.run(&format!("ip route add default via 10.0.{n}.1; make install"))?;
    Ok(host)
}

fn start(unit: &str, host: &Host) -> Result<Process> {
    Unit::shipped(unit)?.start(host)
}

fn has_path(from: &str, to: &str) -> String {
    format!(
        "meshctl --output json paths list {from} |
           jq -e '.[0].peers[] | select(.peer == \"{to}\") | .primary'"
    )
}

/// Joins host `n` with a token from the first one.
fn join(first: &Host, who: &str, host: &Host, n: u8) -> Result<()> {
    let printed = first.run(&format!("meshctl tokens create {who} --region eu"))?;
    let command = printed.split(' ').take(3).collect::<Vec<_>>().join(" ");
    let refused = host.refused(&format!("{command} --address 198.18.0.{n}"))?;
    assert!(refused.contains(&format!("use --public 198.18.0.{n}")), "{refused}");
    host.run(&format!("{command} --public 198.18.0.{n}")).map(drop)
}

#[test]
fn one_host_grows_to_three_voters_and_outlives_its_control_node() -> Result<()> {
    let router = internet()?;
    let (one, two, three) = (host(&router, 1)?, host(&router, 2)?, host(&router, 3)?);
    one.run(
        "meshctl init --mesh acme --host one,eu,10.0.1.5=198.18.0.1 --with apps
         meshctl setup acme/one.host --no-start
         sed -i '/^.pop.$/a web_url = \"https://one.example.com\"' /etc/voxmesh/pop-node.toml",
    )?;
    let first_control = start("control-plane", &one)?;
    let mut all = vec![start("control-signer", &one)?, start("pop-node", &one)?];
    let listed = "meshctl pops | grep 'serving .* udp:198.18.0.1:5060 .* https://one.example.com'";
    retry_script(&one, listed, &mut all)?;
    retry_script(&one, &has_path("one", "one--apps"), &mut all)?;
    let doctor = one.attempt("meshctl doctor")?.1;
    assert!(doctor.contains("few_voters") && doctor.contains("one_signer"), "{doctor}");

    // The POP joins before its host's control node, so its file does not name that one.
    join(&one, "--pop two", &two, 2)?;
    join(&one, "--control 2", &two, 2)?;
    all.extend([start("pop-node", &two)?, start("control-plane", &two)?]);
    retry_script(&one, "meshctl status | grep -E '^2 +198.18.0.2:7000 +learner'", &mut all)?;
    retry_script(&one, "meshctl health | grep -E '^control-2 +learner'", &mut all)?;
    retry_script(&one, "meshctl doctor | grep 'Two hosts do not survive'", &mut all)?;
    retry_script(&one, &has_path("two", "one--apps"), &mut all)?;
    let heard = r#"curl -s --noproxy '*' 127.0.0.1:9091/status |
        jq -e '.control[] | select(.endpoint == "10.0.2.5:7000" and .heard)'"#;
    retry_script(&two, heard, &mut all)?;

    join(&one, "--control 3", &three, 3)?;
    all.push(start("control-plane", &three)?);
    retry_script(&one, "[ $(meshctl control members list | grep -c voter) = 3 ]", &mut all)?;
    one.run("meshctl control members promote 2")?;
    // A fourth control node joins through the one on its own host, and asks for no vote.
    let printed = one.run("meshctl tokens create --control 4 --region eu")?;
    let command = printed.split(' ').take(3).collect::<Vec<_>>().join(" ");
    let file = one.run(&format!("{command} --public 198.18.0.1 --dir four; cat four/*.toml"))?;
    assert!(file.contains("join = [\"10.0.1.5:7000\"") && !file.contains("auto_promote"), "{file}");

    drop(first_control);
    retry_script(&one, HAS_LEADER, &mut all)?;
    one.run("meshctl trunks put carrier --pop two --host 198.18.0.254")?;
    retry_script(&two, "grep -r carrier /var/lib/voxmesh/pop", &mut all)
}

#[test]
fn a_lone_voter_moves_to_another_address() -> Result<()> {
    let host = Host::switch("10.0.1.5")?;
    host.run(
        "make install
         meshctl init --mesh acme --host one,eu,10.0.1.5,control
         meshctl setup acme/one.host --no-start",
    )?;
    let file = "/etc/voxmesh/control-plane.toml";
    let restart = |script: &str, expected: &str| {
        host.run(script)?;
        let mut control = [start("control-plane", &host)?];
        retry_script(&host, expected, &mut control).map(|()| control)
    };
    restart("", "meshctl control members list | grep 10.0.1.5:7000")?;
    let mut control = restart(
        &format!(
            "ip address del 10.0.1.5/24 dev lan; ip address add 10.0.1.6/24 dev lan
             sed -i s/10.0.1.5/10.0.1.6/ {file} .config/voxmesh/meshctl.toml"
        ),
        &format!("{HAS_LEADER}; meshctl doctor > found && exit 1; grep member_moved found"),
    )?;
    host.run(
        "fix=$(grep -o 'meshctl control members set 1 --address 10.0.1.6:7000.*' found); $fix",
    )?;
    retry_script(&host, "meshctl doctor && meshctl health", &mut control)?;
    drop(control);
    restart(
        &format!("sed -i '/^.node.$/a address = \"198.18.0.1:7000\"' {file}"),
        "meshctl control members list | grep 198.18.0.1:7000 && meshctl doctor",
    )
    .map(drop)
}
