//! What an operator sees: Prometheus with the shipped files, and the logs.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use chaos::lab::{Node, admin};
use chaos::peers::check_installed;
use chaos::process::start_in;
use chaos::wait::eventually;
use serde_json::Value;
use tests::scene::sum;

use crate::machine::{TIMEOUT, logged, prepare, run_apart, set, sh};
use crate::run;

const PROMETHEUS: &str = "127.0.0.1:9099";

/// `[admin] listen` of an example file, for the first machine and so many behind it.
fn example_admin(file: &str, behind: u32) -> Result<SocketAddr> {
    let text = fs::read_to_string(tests::root().join("deploy").join(file))?;
    let mut table = text.lines().skip_while(|line| *line != "[admin]");
    let listen = table.find_map(|line| line.strip_prefix("listen = ")).context("no [admin]")?;
    let first: SocketAddrV4 = listen.trim_matches('"').parse()?;
    Ok((Ipv4Addr::from_bits(first.ip().to_bits() + behind), first.port()).into())
}

/// Waits until a query of PromQL comes to this value.
async fn finds(query: &str, value: &str) -> Result<()> {
    let path = format!("/api/v1/query?query={query}");
    eventually(&format!("{query} is {value}"), TIMEOUT, async || {
        let Ok(page) = admin::get(PROMETHEUS.parse()?, &path).await else { return Ok(None) };
        let answer: Value = serde_json::from_str(&page)?;
        Ok((answer["data"]["result"][0]["value"][1] == value).then_some(()))
    })
    .await
}

#[test]
fn prometheus_scrapes_with_the_shipped_file() {
    run_apart("monitoring::prometheus_scrapes_with_the_shipped_file", async {
        check_installed("prometheus", "prometheus")?;
        let mut mesh = prepare(3, 3)?;
        let mut pages = Vec::new();
        for (place, site) in (0_u32..).zip(mesh.sites()) {
            let control = (Node::Control(u64::from(place) + 1), "control-plane.toml");
            for (node, example) in [(Node::pop(&site.id), "pop-node.toml"), control] {
                let at = example_admin(example, place)?;
                sh(&format!("ip address replace {}/32 dev lo", at.ip()))?;
                set(&mesh.config(&node), "admin", "listen", at.to_string())?;
                pages.push(at);
            }
        }
        let begun = Instant::now();
        mesh.launch()?;
        let args = vec![
            format!("--config.file={}", tests::root().join("deploy/prometheus.yml").display()),
            format!("--web.listen-address={PROMETHEUS}"),
            "--storage.tsdb.path=series".to_owned(),
        ];
        let prometheus = start_in(mesh.dir(), "prometheus", "prometheus", args)?;
        finds("sum(up)", "6").await.with_context(|| prometheus.log_tail(5))?;
        // Three POPs, legs and streams, nine bounds.
        finds("count(pop_rated_jitter_seconds_bucket)", "54").await?;
        finds("count(pop_rated_jitter_seconds_sum/pop_rated_jitter_seconds_count)", "6").await?;
        // A label that both the file and a POP give would be renamed to `exported_…`.
        finds("count(pop_info%7Bexported_pop=''%7D)", "3").await?;

        let file = mesh.dir().join("metrics");
        for at in pages {
            let scrape = async || Ok(admin::get(at, "/metrics").await.ok());
            let text = eventually("a scrape", TIMEOUT, scrape).await?;
            fs::write(&file, &text)?;
            let printed = sh(&format!("promtool check metrics <{file:?}"))?;
            ensure!(printed.is_empty(), "{at}: {printed}");
            if text.contains("\npop_info{") {
                ensure!(text.contains("# TYPE pop_rated_jitter_seconds histogram\n"), "{text}");
                let uptime = sum(&text, "pop_uptime_seconds");
                ensure!(
                    uptime > 0.0 && uptime <= begun.elapsed().as_secs_f64(),
                    "up for {uptime} s"
                );
            }
        }
        Ok(())
    });
}

#[test]
fn one_variable_sets_the_level_and_files_get_no_colours() {
    run(async {
        let mesh = prepare(1, 1)?;
        let programs = [
            ("control-plane", Node::Control(1), "RUST_LOG"),
            ("pop-node", Node::pop("fra1"), "POP_LOG"),
        ];
        for (round, variables) in ["VOXMESH_LOG=debug OLD=off", "OLD=debug"].iter().enumerate() {
            let mut running = Vec::new();
            for (program, node, old) in &programs {
                let env = format!("-u NO_COLOR -u VOXMESH_LOG {}", variables.replace("OLD", old));
                let mut args: Vec<String> = env.split(' ').map(String::from).collect();
                args.push(mesh.bin_dir().join(program).display().to_string());
                args.push(format!("--config={}", mesh.config(node).display()));
                running.push(start_in(mesh.dir(), &format!("{node}-{round}"), "env", args)?);
            }
            for process in &running {
                let log = logged(process.log(), "DEBUG").await?;
                ensure!(!log.contains('\u{1b}'), "colours: {:?}", log.lines().next());
            }
        }
        Ok(())
    });
}
