//! The Debian packages on fresh machines with systemd: install, upgrade, purge, and the way from released versions.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tempfile::TempDir;
use tests::container::{Container, Debian, SSH};

use crate::machine::{TIMEOUT, run_apart, sh};

const CALLS: usize = 100;
const PIDS: &str = "pidof pop-node control-plane";
/// Fails unless needrestart would leave all shipped units alone, and no others.
const NEEDRESTART: &str = r#"perl -e 'do $_ for glob "/etc/needrestart/conf.d/voxmesh-*.conf";
    %rules = %{$nrconf{override_rc}};
    @kept = grep { $unit = "$_.service"; grep { $unit =~ $_ && !$rules{$_} } keys %rules } @ARGV;
    die "kept: @kept" if "ssh @kept" ne "@ARGV"' ssh pop-node pop-announce pop-floating-address control-plane control-signer"#;

/// The operator's computer and the hosts from 192.0.2.1 on.
struct Site {
    _hosts: Vec<Container>,
    dir: TempDir,
}

impl Site {
    fn boot(hosts: usize) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        std::fs::write(dir.path().join("ssh"), SSH)?;
        sh("mount -t tmpfs run /run
            ip link add lan address 02:00:00:00:00:01 up type bridge
            for n in 10 20; do ip address add 192.0.2.$n/24 dev lan; done")?;
        let hosts = (1..=hosts)
            .map(|n| Container::boot(&format!("192.0.2.{n}"), dir.path(), Debian::default()));
        let site = Self { _hosts: hosts.collect::<Result<_>>()?, dir };
        site.run("chmod 755 . ssh; make -C $SOURCE deb CARGO_TARGET_DIR=$PWD")?;
        Ok(site)
    }

    fn run(&self, script: &str) -> Result<String> {
        let dir = self.dir.path();
        let source = tests::root();
        let programs = chaos::lab::bin_dir()?;
        sh(&format!(
            "cd {dir:?}; export SOURCE={source:?} FROM={programs:?} XDG_CONFIG_HOME=$PWD
             export PATH=$PWD:$FROM:$PATH DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1
             export DEB_BUILD_OPTIONS=noautodbgsym
             {script}"
        ))
    }

    fn on(&self, host: usize, script: &str) -> Result<String> {
        std::fs::write(self.dir.path().join("script"), script)?;
        self.run(&format!("ssh root@192.0.2.{host} 'cd /srv; . ./script'"))
            .context(script.to_owned())
    }

    async fn retry_script(&self, script: &str) -> Result<()> {
        let done = eventually(script, TIMEOUT, async || Ok(self.run(script).ok())).await;
        done.map(drop).with_context(|| self.journal())
    }

    fn journal(&self) -> String {
        self.on(1, "journalctl -n 25").unwrap_or_default()
    }
}

#[test]
fn are_installed_upgraded_and_purged() {
    run_apart("packages::are_installed_upgraded_and_purged", async {
        let site = Site::boot(1)?;
        site.run("lintian --fail-on error,warning deb/*.deb")?;
        site.on(
            1,
            "apt-get install -y ./deb/*.deb
             test $(systemctl is-enabled pop-node) = disabled
             test $(systemctl is-enabled voxmesh-proxy) = disabled; id voxmesh-proxy
             test $(stat -c %U /var/lib/voxmesh) = voxmesh",
        )?;
        site.on(1, NEEDRESTART)?;
        site.on(1, &format!("touch /etc/voxmesh/host.toml; {NEEDRESTART} voxmesh-desk; rm /etc/voxmesh/host.toml"))?;
        site.run(
            "meshctl init --mesh acme --host fra1,eu,192.0.2.1
             ssh root@192.0.2.1 meshctl setup - < acme/fra1.host",
        )?;
        site.retry_script(
            "meshctl pops | grep serving; meshctl pki renew; meshctl doctor fra1 || test $? = 1",
        )
        .await?;

        site.on(
            1,
            "desk init --admin you@example.com --tenant acme --pop ws://127.0.0.1:1 --centre ws://127.0.0.1:1
             systemctl enable --now voxmesh-desk",
        )?;
        site.retry_script(
            "ssh root@192.0.2.1 'journalctl -u voxmesh-desk | grep \"desk is ready\"'",
        )
        .await?;

        let running = site.on(1, PIDS)?;
        site.run("make -C $SOURCE deb CARGO_TARGET_DIR=$PWD/next SUFFIX=+1")?;
        site.on(1, "apt-get install -y ./next/deb/*.deb | grep 'meshctl upgrade'")?;
        assert_eq!(site.on(1, PIDS)?, running, "a node was restarted");
        site.on(
            1,
            "systemctl is-enabled pop-node; test $(systemctl show -P NRestarts pop-node) = 0",
        )?;

        site.on(1, "pkill -STOP -x pop-node")?;
        site.retry_script("ssh root@192.0.2.1 'systemctl show -P NRestarts pop-node | grep 1'")
            .await?;

        site.on(1, "touch /etc/voxmesh/desk.env; systemctl start voxmesh-backup.timer")?;
        site.on(1, "apt-get purge -y voxmesh voxmesh-desk voxmesh-pop voxmesh-control meshctl")?;
        ensure!(site.on(1, PIDS).is_err(), "a node still runs");
        site.on(1, "! systemctl is-active voxmesh-backup.timer")?;
        site.on(1, "test -z \"$(pidof desk)\"; ls /var/lib/voxmesh-desk/master.key")?;
        let left =
            site.on(1, "find /etc /usr ! -type d | grep -E 'mesh|pop-|control-[ps]' || :")?;
        assert_eq!(left, "");
        site.on(1, "ls /var/lib/voxmesh-control/data/* /var/lib/voxmesh/pop/fra1.pem").map(drop)
    });
}

/// Installs a control node and a POP of the last release as the README of 0.1.0 said.
fn install_released(site: &Site, n: usize) -> Result<()> {
    let ip = format!("192.0.2.{n}");
    let etc = "/etc/voxmesh";
    let tls = |name: &str| {
        format!(
            "tls = {{ ca = '{etc}/ca.pem', cert = '{etc}/{name}.pem', key = '{etc}/{name}.key' }}"
        )
    };
    let members = [1, 2, 3]
        .map(|n| format!("{{ id = {n}, address = '192.0.2.{n}:7000', region = 'r{n}' }}"))
        .join(", ");
    let (control_tls, pop_tls) = (tls(&format!("control-{n}")), tls(&format!("pop{n}")));
    let script = format!(
        r#"install -t /usr/local/bin old/control-plane old/pop-node old/meshctl
        cp old/*.service /etc/systemd/system
        useradd --system voxmesh
        meshctl pki issue --ca pki --kind control --name {n} --region r{n} --out {etc}
        meshctl pki issue --ca pki --kind pop --name pop{n} --region r{n} --out {etc}
        echo "node = {{ id = {n}, region = 'r{n}', mesh = 'acme', data_dir = '/var/lib/voxmesh/control' }}
          api.listen = '{ip}:7000'
          admin.listen = '127.0.0.1:9090'
          members = [{members}]
          {control_tls}" > {etc}/control-plane.toml
        echo "pop = {{ id = 'pop{n}', region = 'r{n}', mesh = 'acme', data_dir = '/var/lib/voxmesh/pop' }}
          sip.listen = ['udp:{ip}:5060']
          media = {{ address = '{ip}', ports = '20000-29999' }}
          overlay.listen = '{ip}:4433'
          control.endpoints = ['192.0.2.1:7000', '192.0.2.2:7000', '192.0.2.3:7000']
          admin.listen = '127.0.0.1:9091'
          {pop_tls}" > {etc}/pop-node.toml
        cp pki/ca.pem {etc}
        chown -R voxmesh {etc}
        systemctl enable --now control-plane pop-node"#
    );
    site.on(n, &script).map(drop).with_context(|| site.journal())
}

async fn start_released() -> Result<Site> {
    let site = Site::boot(3)?;
    site.run(
        r#"mkdir old voxmesh
        for program in control-plane pop-node meshctl; do cp "${VOXMESH_PREVIOUS:?}/$program" old; done
        for unit in control-plane.service pop-node.service; do
          git -C $SOURCE show $(cat $SOURCE/tests/released/0.1.0/commit):deploy/$unit > old/$unit
        done
        old/meshctl pki init --mesh acme --out pki
        old/meshctl pki issue --ca pki --kind operator --name ops --region r1 --out voxmesh
        echo "endpoints = ['192.0.2.1:7000']
          ca = '../pki/ca.pem'
          cert = 'ops.pem'
          key = 'ops.key'" > voxmesh/meshctl.toml"#,
    )?;
    (1..=3).try_for_each(|n| install_released(&site, n))?;
    add_routes(&site).await?;
    Ok(site)
}

/// Connects two carriers with the released `old/meshctl`.
async fn add_routes(site: &Site) -> Result<()> {
    site.retry_script("test $(meshctl pops | grep -c serving) = 3").await?;
    site.run(
        "export VOXMESH_CONFIG=voxmesh/meshctl.toml
         old/meshctl trunks put in --pop pop1,pop2,pop3 --host 192.0.2.10 --source 192.0.2.10
         old/meshctl trunks put out --pop pop2,pop3 --host 192.0.2.20 --source 192.0.2.20
         old/meshctl routes put all --prefix 49 --to out --output json | jq .revision > revision",
    )?;
    site.retry_script(
        r#"meshctl pops --output json | jq -e "all(.view_revision >= $(cat revision))""#,
    )
    .await
}

/// Waits until both sides of every call have heard the other from now on.
async fn all_talk(agents: &[Agent; 2]) -> Result<()> {
    let since = Some(chaos::endpoint::now());
    let hearing =
        || agents.iter().flat_map(Agent::live).filter(|side| side.last_voice > since).count();
    let all = async || Ok((hearing() == 2 * CALLS).then_some(()));
    eventually("all calls are heard", TIMEOUT, all)
        .await
        .with_context(|| format!("{} sides hear", hearing()))
}

/// Returns both carriers once their calls run through all hosts.
async fn start_calls() -> Result<[Agent; 2]> {
    let agent = |at: &str| Agent::start(Config { packet_log: true, ..Config::new(at.parse()?) });
    let agents = [agent("192.0.2.10:5060")?, agent("192.0.2.20:5060")?];
    let mut pace = tokio::time::interval(Duration::from_millis(50));
    for call in 0..CALLS {
        pace.tick().await;
        agents[0].dial(Dial {
            proxy: format!("192.0.2.{}:5060", 1 + call % 3).parse()?,
            from: format!("+4930123{call:04}"),
            to: format!("+4989123{call:04}"),
            codecs: vec![Codec::Pcmu],
            talk: None,
            digits: String::new(),
            srtp: false,
        });
    }
    all_talk(&agents).await?;
    Ok(agents)
}

#[test]
fn three_hosts_of_the_newest_release_are_adopted_and_upgraded_under_calls() {
    run_apart(
        "packages::three_hosts_of_the_newest_release_are_adopted_and_upgraded_under_calls",
        async {
            let site = Site::boot(3)?;
            site.run(
            r#"release=${VOXMESH_PREVIOUS:?}
            make -C "$release/../sources" deb FROM="$release" CARGO_TARGET_DIR=$PWD/old
            cp "$release/meshctl" old
            old/meshctl init --mesh acme --host pop1,r1,192.0.2.1 --host pop2,r2,192.0.2.2 --host pop3,r3,192.0.2.3"#,
        )?;
            for n in 1..=3 {
                site.on(
                    n,
                    &format!("apt-get install -y ./old/deb/*.deb; meshctl setup acme/pop{n}.host"),
                )?;
            }
            add_routes(&site).await?;
            let token = site.on(
            1,
            "desk init --admin you@example.com --tenant acme --pop ws://127.0.0.1:1 --centre ws://127.0.0.1:1 > log 2>&1
             systemctl enable --now voxmesh-desk 2> log
             runuser -u voxmesh-desk -- desk token test --scopes admin 2> log",
        )?;
            let has_user = format!(
                r#"nsenter -n -t $(cat 192.0.2.1.pid) curl -fsS -H "Authorization: Bearer {}" 127.0.0.1:8445/v1/users |
               grep you@example.com"#,
                token.trim()
            );
            site.retry_script(&has_user).await?;
            let agents = start_calls().await?;

            for n in 1..=3 {
                site.on(n, "apt-get install -y ./deb/*.deb | grep 'meshctl upgrade'")?;
                let running = site.on(n, PIDS)?;
                let printed = site.on(n, "meshctl up 2>&1")?;
                println!("{printed}");
                ensure!(printed.contains(&format!("adopted pop{n}")), "{printed}");
                ensure!(printed.contains("pop, desk") == (n == 1), "{printed}");
                assert_eq!(site.on(n, PIDS)?, running);
            }
            all_talk(&agents).await?;
            let printed =
                site.run("meshctl upgrade --wait-at-most 60s").with_context(|| site.journal())?;
            ensure!(printed.contains("6 nodes upgraded"), "{printed}");
            all_talk(&agents).await.context(printed)?;
            for n in 1..=3 {
                site.on(n, "! ls -l /proc/[0-9]*/exe 2> /dev/null | grep deleted")?;
            }
            site.retry_script(&has_user).await?;
            let printed = site.on(1, "meshctl backup --to /srv/backups")?;
            ensure!(printed.contains("sealed") && !printed.contains("elsewhere"), "{printed}");
            agents[0].hang_up_all();
            eventually("all calls end", TIMEOUT, async || {
                Ok(agents[1].live().is_empty().then_some(()))
            })
            .await
        },
    );
}

/// Installs the packages over files that were installed by hand. Returns the guide's script for the switch.
fn install_packages_over_files(site: &Site) -> Result<&'static str> {
    for n in 1..=3 {
        site.on(n, "apt-get install -y ./deb/*.deb | grep 'hides the unit'")?;
    }
    // An operator who overlooks that note is stopped at the first node.
    let printed = site.run("! meshctl upgrade --wait-at-most 60s")?;
    ensure!(printed.contains("that its unit starts") && !printed.contains("[2/6]"), "{printed}");
    let blocks = include_str!("../../../docs/install/packages.md").split("```");
    let mut scripts = blocks.filter_map(|block| block.strip_prefix("shell\n"));
    let script = scripts.find(|script| script.contains("reenable"));
    script.context("the page does not say how to change to packages")
}

async fn expect_packaged_programs(site: &Site, agents: &[Agent; 2]) -> Result<()> {
    for n in 1..=3 {
        let programs =
            site.on(n, &format!("for id in $({PIDS}); do readlink /proc/$id/exe; done"))?;
        assert_eq!(programs, "/usr/bin/pop-node\n/usr/bin/pop-node\n/usr/bin/control-plane\n");
    }
    site.run("meshctl pops --output json | jq -e 'all(.cordoned | not)'; meshctl upgrade | grep '^nothing to do'")?;
    agents[0].hang_up_all();
    eventually("all calls end", TIMEOUT, async || Ok(agents[1].live().is_empty().then_some(())))
        .await
}

#[test]
fn three_hosts_come_from_the_release_under_calls() {
    run_apart("packages::three_hosts_come_from_the_release_under_calls", async {
        let site = start_released().await?;
        let agents = start_calls().await?;
        let switch = install_packages_over_files(&site)?;
        (1..=3).try_for_each(|n| site.on(n, switch).map(drop))?;

        let printed =
            site.run("meshctl upgrade --wait-at-most 60s").with_context(|| site.journal())?;
        ensure!(printed.contains("6 nodes upgraded"), "{printed}");
        all_talk(&agents).await.context(printed)?;
        expect_packaged_programs(&site, &agents).await
    });
}

#[test]
fn three_hosts_switch_to_packages_with_all_nodes_stopped() {
    run_apart("packages::three_hosts_switch_to_packages_with_all_nodes_stopped", async {
        let site = start_released().await?;
        let switch = install_packages_over_files(&site)?;
        let guide = include_str!("../../../docs/operate/upgrade.md");
        let (_, section) = guide.split_once("## Upgrade with all").context("no such section")?;
        let (section, _) = section.split_once("\n## ").context("no further section")?;
        let mut script: Vec<_> =
            section.split("```").filter_map(|block| block.strip_prefix("shell\n")).collect();
        ensure!(script.len() == 3, "the guide should stop all nodes, and start them in two steps");
        script.insert(1, switch);
        for step in script {
            (1..=3).try_for_each(|n| site.on(n, step).map(drop))?;
        }

        site.retry_script("test $(meshctl pops | grep -c serving) = 3").await?;
        site.retry_script("meshctl upgrade | grep '^nothing to do'").await?;
        expect_packaged_programs(&site, &start_calls().await?).await
    });
}
