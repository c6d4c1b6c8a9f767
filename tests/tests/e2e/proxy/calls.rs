//! Calls in Chromium through the proxy of `meshctl up --dir`, with each kind of certificate.

use std::path::Path;

use anyhow::{Result, ensure};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::process::Process;
use tests::console::{self, shows};
use tests::host::Host;

use super::certificates::{SERIAL, start_pebble};
use super::phones::{CERTBOT_PEM, start_nginx};
use super::site::{CONSOLE, Client, NAME, Site};
use crate::desk::page::click;
use crate::desk::test_call::{await_sound, await_state};
use crate::machine::{TIMEOUT, logged, run_apart, sh};
use crate::up::{link_in, log_in, test_call};

const ADDRESS: &str = "192.168.1.5";
const MESHCTL: &str = "meshctl --config /var/lib/mesh/meshctl.toml";

async fn up(site: &Site, name: &str, flags: &str) -> Result<Process> {
    let line = format!("meshctl up --dir /var/lib/mesh {flags}");
    let up = Process::start(site.host.recipe(name, &Vec::from_iter(line.split_whitespace())))?;
    logged(up.log(), "For a new login link").await?;
    Ok(up)
}

async fn start_browser(site: &Site, dir: &Path) -> Result<Browser> {
    site.write_certificate(CERTBOT_PEM, &[NAME, CONSOLE])?;
    let trusted = dir.join("own.pem");
    let issuer = dir.join("issuer.pem");
    std::fs::write(&trusted, site.host.run(&format!("cat {CERTBOT_PEM}"))?)?;
    std::fs::write(&issuer, site.host.run("curl -fsk https://127.0.0.1:15000/intermediates/0")?)?;
    let hosts = dir.join("hosts");
    std::fs::write(&hosts, format!("127.0.0.1 localhost\n{ADDRESS} {NAME}\n"))?;
    sh(&format!("mount --bind {} /etc/hosts", hosts.display()))?;
    let certificates = &[&*trusted, &*issuer];
    BrowserOptions { certificates, ..BrowserOptions::new(Engine::Chromium) }.start(dir).await
}

#[test]
fn long_a_call_outlives_a_renewal_and_restarts_and_works_with_own_certificates_and_nginx() {
    let name = "proxy::calls::long_a_call_outlives_a_renewal_and_restarts_and_works_with_own_certificates_and_nginx";
    run_apart(name, async {
        sh(&format!(
            "ip link add lan up type veth peer name router; ip link set router up
             ip address add {ADDRESS}/24 dev lan"
        ))?;
        let mut site = Site { services: Vec::new(), proxy: None, host: Host::beside()? };
        site.host.run("make install")?;
        site.resolve(&[(NAME, ADDRESS), (CONSOLE, ADDRESS)])?;
        let root = start_pebble(&mut site, 45)?;
        let dir = tempfile::tempdir()?;
        let browser = start_browser(&site, dir.path()).await?;
        let acme =
            "--acme https://localhost:14000/dir --acme-ca /etc/voxmesh/pebble.pem --accept-terms";
        let mut mesh =
            up(&site, "acme", &format!("--name {NAME} --admin you@example.com {acme}")).await?;
        let agent = log_in(&browser, link_in(&logged(mesh.log(), "#login=").await?)?).await?;
        keep_a_call(&mut site, &mesh, &browser, &agent).await?;
        check_origins_and_limits(&root)?;

        let own = format!("--cert {CERTBOT_PEM} --key {CERTBOT_PEM} --port web=443");
        for (name, flags) in
            [("own", &*own), ("behind", "--behind-proxy 127.0.0.1/32 --port web=8000")]
        {
            mesh.stop(TIMEOUT);
            if name == "behind" {
                start_nginx(&mut site)?;
            }
            mesh = up(&site, name, flags).await?;
            agent.reload().await?;
            shows(&agent, "Connected").await?;
            if agent.eval("document.body.innerText.includes('Start taking calls')").await? {
                click(&agent, "Start taking calls").await?;
            }
            test_call(&browser, &agent).await?;
            site.until(&format!("{MESHCTL} phones list | grep ws:{ADDRESS}:"))?;
        }
        mesh.stop(TIMEOUT);
        Ok(())
    });
}

async fn keep_a_call(
    site: &mut Site,
    mesh: &Process,
    browser: &Browser,
    agent: &Page,
) -> Result<()> {
    let caller = console::open_blank(browser).await?;
    caller.navigate(&format!("https://{NAME}/test-call")).await?;
    await_state(&caller, "active").await?;
    shows(agent, "Ringing").await?;
    click(agent, "Answer").await?;
    shows(agent, "On call").await?;
    let first = site.host.run(SERIAL)?;
    site.until(&format!("test $({SERIAL}) != {first}"))?;
    for (unit, command) in [("voxmesh-proxy", "meshctl proxy"), ("voxmesh-desk", "desk ")] {
        sh(&format!("kill -9 $(pgrep --parent {} --full '/{command}')", mesh.pid()))?;
        logged(mesh.log(), &format!("restarting {unit}")).await?;
        site.until(&format!("curl -fsk https://{NAME}/healthz"))?;
        site.until(&format!("test $({MESHCTL} phones list | grep -c ws:{ADDRESS}:) -ge 1"))?;
        shows(agent, "Connected").await?;
        tokio::try_join!(
            await_sound(agent, true, "the agent hears the caller"),
            await_sound(&caller, true, "the caller hears the agent"),
        )?;
        await_state(&caller, "active").await?;
        shows(agent, "On call").await?;
    }
    // The BYE shows that both sides have signaling again.
    click(&caller, "End call").await?;
    click(agent, "Done").await?;
    shows(agent, "Waiting for a call").await?;
    caller.close().await
}

fn check_origins_and_limits(root: &str) -> Result<()> {
    let desk = Client::https(NAME, root);
    let console = Client::https(CONSOLE, root).request("GET /v1/pops", CONSOLE, "")?;
    ensure!(console.starts_with("HTTP/1.1 401"), "{console}");
    for (path, expected) in [("/v1/pops", "HTTP/1.1 404"), ("/centre/", "<title>Voxmesh Desk<")] {
        let response = desk.request(&format!("GET {path}"), NAME, "")?;
        ensure!(response.contains(expected), "{path}: {response}");
    }
    let is_throttled = |client: Client<'_>, number: u8| {
        let body = r#"{"email":"nobody@example.com","password":"wrong"}"#;
        let mut connection = client.connect()?;
        connection.send(&format!(
            "POST /auth/password HTTP/1.1\r\nHost: {NAME}\r\nX-Forwarded-For: 203.0.113.{number}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{}",
            body.len() + 3,
            body.replace("nobody", &format!("nobody{number:03}"))
        ))?;
        anyhow::Ok(connection.response()?.starts_with("HTTP/1.1 429"))
    };
    let mut number = 0;
    while !is_throttled(desk, number)? {
        number += 1;
        ensure!(number < 100, "a forged header escapes desk's limit on wrong passwords");
    }
    ensure!(!is_throttled(desk.at("127.0.0.8"), number)?, "another address shares the limit");
    Ok(())
}
