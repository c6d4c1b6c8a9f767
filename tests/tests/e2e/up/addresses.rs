//! The address that `up` advertises on a cloud image that knows its own name.

use anyhow::ensure;
use tests::peers::dnsmasq;

use super::directory::{DIR, Laptop};
use super::expect;
use super::hosts::NAME;
use crate::machine::{run_apart, sh};

#[test]
fn dns_counts_and_not_what_the_machine_says_of_its_own_name() {
    run_apart("up::addresses::dns_counts_and_not_what_the_machine_says_of_its_own_name", async {
        let laptop = Laptop::new()?;
        sh("sysctl -qw net.ipv4.ip_unprivileged_port_start=0
            ip address add 2001:db8::5/64 dev wifi nodad
            for n in 2 53; do ip address add 127.0.0.$n/32 dev lo; done")?;
        let private = format!("{NAME},192.168.1.5");
        let records =
            [&format!("{NAME},203.0.113.5,2001:db8::5"), "old.example.com,203.0.113.5,2001:db8::9"];
        let _upstream = dnsmasq::start(&laptop.0, "127.0.0.2", &records).await?;
        let _stub = dnsmasq::start(&laptop.0, "127.0.0.53", &[&private]).await?;
        laptop.0.run(&format!(
            "echo '192.168.1.5 {NAME} intranet.example.com' > /run/hosts; mount --bind /run/hosts /etc/hosts
             echo nameserver 127.0.0.2 > /run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf"
        ))?;
        let plan = |flags: &str| {
            format!("up --dir {DIR} --admin you@example.com --dry-run --name {flags} 2>&1")
        };
        let printed = laptop.meshctl(&plan(NAME))?;
        expect(&printed, &["its public address 203.0.113.5", "5061"])?;
        ensure!(!printed.contains("warning"), "{printed}");
        expect(&laptop.meshctl(&plan("old.example.com"))?, &["an AAAA record with 2001:db8::9"])?;

        let refusal = "with the private address 192.168.1.5";
        expect(&laptop.refused(&plan("intranet.example.com"))?, &[refusal, "--public"])?;
        let confirmed = laptop.meshctl(&plan("intranet.example.com --public 192.168.1.5"))?;
        ensure!(!confirmed.contains("warning"), "{confirmed}");

        laptop.0.run("echo nameserver 127.0.0.53 > /run/resolv.conf")?;
        expect(&laptop.refused(&plan(NAME))?, &[refusal])?;
        laptop.0.run(
            "mkdir -p /run/systemd/resolve; echo nameserver 127.0.0.2 > /run/systemd/resolve/resolv.conf",
        )?;
        expect(&laptop.meshctl(&plan(NAME))?, &["its public address 203.0.113.5"])
    });
}
