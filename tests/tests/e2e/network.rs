//! Machines with several addresses, names with several, and links to a POP that began anew.

use std::fs;

use anyhow::{bail, ensure};
use chaos::lab::Node;
use chaos::wait::eventually;

use crate::machine::{TIMEOUT, logged, prepare, run_apart, set, sh};
use crate::run;

#[test]
fn every_address_of_an_advertised_name_is_dialed() {
    run_apart("network::every_address_of_an_advertised_name_is_dialed", async {
        let mut mesh = prepare(1, 2)?;
        let at = mesh.site("iad1")?.overlay;
        let dir = mesh.dir().to_owned();
        // The other family, an address where nobody listens, and only then the POP.
        let addresses = ["::1".to_owned(), "127.0.0.2".to_owned(), at.ip().to_string()];
        fs::write(dir.join("hosts"), addresses.join(" iad1.example\n") + " iad1.example\n")?;
        sh(&format!(
            "cd {dir:?}; echo multi on >host.conf
             mount --bind hosts /etc/hosts; mount --bind host.conf /etc/host.conf"
        ))?;
        let name = format!("iad1.example:{}", at.port());
        let found = tokio::net::lookup_host(name.clone()).await?.map(|at| at.ip().to_string());
        assert_eq!(found.collect::<Vec<_>>(), addresses);
        set(&mesh.config(&Node::pop("iad1")), "overlay", "advertise", name)?;
        mesh.launch()?;
        logged(&dir.join("log/fra1.log"), "path up").await.map(drop)
    });
}

#[test]
fn a_restarted_pop_resets_the_connections_of_the_process_before() {
    run(async {
        let mut mesh = prepare(1, 2)?;
        mesh.launch()?;
        let log = mesh.dir().join("log/fra1.log");
        // On a busy machine a start may take longer than the idle timeout, which proves nothing.
        for links in 1..=5 {
            let text = eventually("fra1 has dialed iad1", TIMEOUT, async || {
                let text = fs::read_to_string(&log)?;
                Ok((text.matches("path up").count() >= links).then_some(text))
            })
            .await?;
            if text.lines().any(|line| line.contains("path down") && line.contains("reset by peer"))
            {
                return Ok(());
            }
            mesh.restart(&Node::pop("iad1"))?;
        }
        bail!("fra1 always waited for its timeout:\n{}", fs::read_to_string(&log)?)
    });
}

#[test]
fn dns_answers_from_the_address_that_was_asked() {
    run_apart("network::dns_answers_from_the_address_that_was_asked", async {
        sh("ip address add 2001:db8::53/128 dev lo nodad")?;
        let mut mesh = prepare(1, 1)?;
        let file = mesh.config(&Node::Control(1));
        let dns = "[dns]\nlisten = ['0.0.0.0:53', '[::]:54']\nzone = 'sip.example'\n\
                   servers = ['ns1.sip.example=127.0.0.53']\n";
        fs::write(&file, fs::read_to_string(&file)? + dns)?;
        mesh.launch()?;
        logged(&mesh.dir().join("log/fra1.log"), "registered").await?;
        // dig takes no answer from another address, and the kernel would choose the client's own.
        for way in [
            "-b 127.0.0.1 @127.0.0.53 -p 53",
            "-b 127.0.0.1 @127.0.0.53 -p 54",
            "-b ::1 @2001:db8::53 -p 54",
        ] {
            let printed = sh(&format!("dig {way} +short sip.example NS"))?;
            ensure!(printed.ends_with("ns1.sip.example.\n"), "{way}: {printed}");
        }
        Ok(())
    });
}
