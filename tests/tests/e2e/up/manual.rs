//! The manual on a host of `up`: in a shell, and served by desk, the console and a proxy without desk.

use anyhow::{Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::process::Process;
use tests::console::{self, check_no_errors, go, shows};

use super::directory::{DIR, Laptop, MESHCTL};
use super::{expect, link_in};
use crate::desk::page::fill;
use crate::machine::{logged, run_apart, sh};

const MANUAL: &str = "http://localhost:8000/manual/";
const PROXY: &str = "listen = '127.0.0.1:8002'\nnames = ['localhost']\n\
                     [upstreams]\nsip = '127.0.0.1:8080'\n";

fn read_in_a_shell(laptop: &Laptop) -> Result<()> {
    expect(&laptop.meshctl("docs")?, &["Get started:", "  backups ", MANUAL])?;
    let section = laptop.meshctl("docs findings#pop_lost")?;
    expect(&section, &["### pop_lost", &format!("{MANUAL}findings/#pop_lost")])?;
    ensure!(section.matches("### ").count() == 1, "{section}");
    expect(&laptop.meshctl("docs coturn")?, &["network#configure-coturn"])?;
    expect(&laptop.refused("docs xylophone")?, &["lists its pages"])
}

async fn read_from_other_servers(laptop: &Laptop) -> Result<()> {
    let config = format!("{DIR}/meshctl.toml");
    let console = [MESHCTL, "--config", &config, "console", "--listen", "127.0.0.1:8001"];
    let _console = Process::start(laptop.0.recipe("console", &console))?;
    laptop.0.write("/run/proxy.toml", PROXY)?;
    let _proxy = Process::start(laptop.0.recipe("proxy", &[MESHCTL, "proxy", "/run/proxy.toml"]))?;
    for host in ["127.0.0.1:8001", "localhost:8002"] {
        laptop.until(&format!("curl -fsSL http://{host}/manual/backups | grep '<h1'")).await?;
    }
    Ok(())
}

/// Returns `up`, with what it has printed until the login link.
async fn start_with_markdown(laptop: &Laptop) -> Result<(Process, String)> {
    // The host has no generator.
    expect(&laptop.0.run("make install")?, &["installed as Markdown"])?;
    let (up, _) = laptop.up("--admin you@example.com").await?;
    let printed = logged(up.log(), "#login=").await?;
    let markdown = laptop.0.run(&format!("curl -fsS {MANUAL}backups/"))?;
    expect(&markdown, &["make manual", "\n# Backups"])?;
    Ok((up, printed))
}

#[test]
fn it_is_served_without_a_login_and_searched_in_a_shell() {
    run_apart("up::manual::it_is_served_without_a_login_and_searched_in_a_shell", async {
        let laptop = Laptop::new()?;
        let _up = start_with_markdown(&laptop).await?;
        read_in_a_shell(&laptop)
    });
}

#[test]
fn long_it_is_read_and_searched_in_a_browser() {
    run_apart("up::manual::long_it_is_read_and_searched_in_a_browser", async {
        let laptop = Laptop::new()?;
        let dir = tempfile::tempdir()?;
        let (_up, printed) = start_with_markdown(&laptop).await?;
        let site = dir.path().join("manual");
        sh(&format!("{:?} {site:?}", tests::root().join("deploy/manual")))?;
        laptop.0.run(&format!("make install MANUAL={site:?}"))?;
        read_from_other_servers(&laptop).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = console::open_blank(&browser).await?;
        page.navigate(MANUAL).await?;
        fill(&page, "[type=search]", "configuring coturn").await?;
        shows(&page, "› Configure coturn").await?;
        check_no_errors(&page).await?;
        page.click("#results a").await?;
        page.wait_for("document.querySelector(':target')?.innerText === 'Configure coturn'")
            .await?;
        check_no_errors(&page).await?;

        let workspace = console::open(&browser, link_in(&printed)?).await?;
        shows(&workspace, "Manual").await?;
        go(&workspace, "/settings/teams").await?;
        workspace.wait_for("document.querySelector('a.manual[href$=\"#form-teams\"]')").await?;
        page.navigate(&workspace.eval::<String>("document.querySelector('a.manual').href").await?)
            .await?;
        page.wait_for("document.querySelector(':target')?.innerText === 'Form teams'").await
    });
}
