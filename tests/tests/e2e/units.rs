//! Nodes under the shipped units: they join, start, renew their certificates, and are checked.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use chaos::peers::check_installed;
use chaos::process::{Process, Signal};
use tests::host::Host;
use tests::unit::{Unit, days_later};

const TIMEOUT: Duration = Duration::from_secs(60);
/// A linearizable read, which needs a leader.
pub(crate) const HAS_LEADER: &str = "meshctl trunks list";
const SIGNER_LISTENS: &str = "grep voxmesh-signer/socket /proc/net/unix";
const CHECK_POP: &str = "pop-node check --config /etc/voxmesh/pop-node.toml";

/// Runs a script that changes nothing until it succeeds; none of `services` may end meanwhile.
pub(crate) fn retry_script(host: &Host, script: &str, services: &mut [Process]) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        services.iter_mut().try_for_each(Process::check)?;
        let (good, printed) = host.attempt(script)?;
        if good {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let logs: Vec<String> = services.iter().map(|service| service.log_tail(8)).collect();
            bail!("`{script}` still fails: {printed}\n{}", logs.join("\n\n"));
        }
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// A mesh of one control node, and an installed host beside it.
struct Pair {
    services: Vec<Process>,
    signer: Option<Process>,
    first: Host,
    second: Host,
    day: u32,
}

impl Pair {
    fn start() -> Result<Self> {
        check_installed("faketime", "faketime")?;
        let first = Host::switch("192.0.2.1")?;
        let second = first.attach("192.0.2.2")?;
        second.run("make install")?;
        first.run(
            "make install
             meshctl init --mesh acme --host one,eu,192.0.2.1,control
             meshctl setup acme/one.host --no-start",
        )?;
        let mut pair = Self { services: Vec::new(), signer: None, first, second, day: 0 };
        pair.wake_on(0)?;
        Ok(pair)
    }

    /// Ends everything, and starts the first control node on that day.
    fn wake_on(&mut self, day: u32) -> Result<()> {
        self.day = day;
        self.services.clear();
        self.services.push(Unit::shipped("control-plane")?.on_day(day).start(&self.first)?);
        self.signer = None;
        let mut signer = [Unit::shipped("control-signer")?.on_day(day).start(&self.first)?];
        retry_script(&self.first, SIGNER_LISTENS, &mut signer)?;
        self.signer = signer.into_iter().next();
        self.wait_for(HAS_LEADER)
    }

    fn start_second(&mut self, unit: &str) -> Result<()> {
        self.services.push(Unit::shipped(unit)?.on_day(self.day).start(&self.second)?);
        Ok(())
    }

    /// Repeats a meshctl command that only reads until it succeeds.
    fn wait_for(&mut self, command: &str) -> Result<()> {
        let command = format!("{} {command}", days_later(self.day));
        retry_script(&self.first, &command, &mut self.services)
    }

    fn meshctl(&mut self, line: &str) -> Result<()> {
        self.services.iter_mut().try_for_each(Process::check)?;
        self.first.run(&format!("{} meshctl {line}", days_later(self.day))).map(drop)
    }

    /// `PROGRAM join TOKEN`
    fn join_line(&self, who: &str) -> Result<String> {
        let printed = self.first.run(&format!("meshctl token create {who} --region eu"))?;
        Ok(printed.split(' ').take(3).collect::<Vec<_>>().join(" "))
    }

    /// Until a certificate of the second host is good beyond the first 90 days.
    fn renewed(&mut self, file: &str) -> Result<()> {
        retry_script(&self.second, &outlasts_day_100(file), &mut self.services)
    }

    /// Until the POP has a trunk that is made now, which only the mesh can have told it of.
    fn pop_follows(&mut self) -> Result<()> {
        let trunk = format!("made-on-day-{}", self.day);
        self.wait_for("meshctl pops | grep ^fra1")?;
        self.meshctl(&format!("trunks put {trunk} --pop fra1 --host 192.0.2.1"))?;
        retry_script(
            &self.second,
            &format!("grep -r {trunk} /var/lib/voxmesh/pop"),
            &mut self.services,
        )
    }
}

fn outlasts_day_100(file: &str) -> String {
    format!("openssl x509 -checkend {} -in /var/lib/{file}", 100 * 86_400)
}

#[test]
fn joined_nodes_start_and_outlive_their_first_certificates() -> Result<()> {
    let mut pair = Pair::start()?;
    for (who, unit) in [("--pop fra1", "pop-node"), ("--control 2", "control-plane")] {
        pair.second.run(&format!("umask 077; {}", pair.join_line(who)?))?;
        let printed =
            pair.second.run(&format!("{unit} check --config /etc/voxmesh/{unit}.toml"))?;
        assert!(!printed.contains(".service"), "{printed}");
        pair.start_second(unit)?;
    }
    pair.pop_follows()?;
    retry_script(
        &pair.second,
        "grep -r made-on-day-0 /var/lib/voxmesh-control",
        &mut pair.services,
    )?;
    let status = std::fs::read_to_string(format!("/proc/{}/status", pair.services[1].pid()))?;
    for line in ["pop-node", "Umask:\t0027", "NoNewPrivs:\t1", "CapEff:\t0000000000000400"] {
        assert!(status.contains(line) && !status.contains("Uid:\t0"), "{status}");
    }
    // ExecReload ends none of them.
    pair.services.iter_mut().try_for_each(|service| service.signal(Signal::HUP))?;
    pair.second.refused(&outlasts_day_100("voxmesh/pop/fra1.pem"))?;
    pair.meshctl("pops")?;

    pair.wake_on(61)?;
    pair.start_second("pop-node")?;
    pair.start_second("control-plane")?;
    pair.renewed("voxmesh/pop/fra1.pem")?;
    pair.renewed("voxmesh-control/control-2.pem")?;
    retry_script(
        &pair.first,
        &outlasts_day_100("voxmesh-control/control-1.pem"),
        &mut pair.services,
    )?;

    pair.wake_on(95)?;
    pair.start_second("pop-node")?;
    pair.start_second("control-plane")?;
    pair.pop_follows()?;
    retry_script(
        &pair.second,
        "grep -r made-on-day-95 /var/lib/voxmesh-control",
        &mut pair.services,
    )
}

#[test]
fn check_mends_a_machine_that_joined_below_etc() -> Result<()> {
    let mut pair = Pair::start()?;
    pair.second.run(&format!("{} --dir /etc/voxmesh", pair.join_line("--pop fra1")?))?;
    let mut failed = Unit::shipped("pop-node")?.start(&pair.second)?;
    assert_eq!(failed.wait(TIMEOUT).and_then(|status| status.code()), Some(1));
    let printed = failed.log_tail(10);
    for part in ["Permission denied", "Read-only file system", "cannot write its data"] {
        assert!(printed.contains(part), "{printed}");
    }

    // What people did to make it start: it still does, but it would not renew.
    pair.second.run(
        "chown -R voxmesh /etc/voxmesh
         sed -i s,/etc/voxmesh/data,/var/lib/voxmesh/pop/old, /etc/voxmesh/pop-node.toml",
    )?;
    pair.start_second("pop-node")?;
    pair.pop_follows()?;
    let printed = pair.second.run(CHECK_POP)?;
    let advice = printed.lines().find(|line| line.contains("cannot be renewed"));
    let (_, fix) = advice.and_then(|line| line.split_once("as root: ")).context(printed.clone())?;

    pair.wake_on(61)?;
    let printed = pair.second.run(&format!("{fix}\n{CHECK_POP}"))?;
    assert!(!printed.contains(".service"), "{printed}");
    pair.start_second("pop-node")?;
    pair.renewed("voxmesh/pop/fra1.pem")?;
    let printed =
        pair.second.run(&format!("chown root /var/lib/voxmesh/pop/*.pem; {CHECK_POP} || :"))?;
    assert!(printed.contains("chown -R voxmesh: /var/lib/voxmesh/pop/fra1.pem"), "{printed}");
    Ok(())
}

#[test]
fn check_fails_for_a_file_that_the_units_user_cannot_read() -> Result<()> {
    let host = Host::switch("192.0.2.1")?;
    host.run(
        "make install
         meshctl init --mesh acme --host one,eu,192.0.2.1 --with apps
         meshctl setup acme/one.host --no-start
         mkdir -m 700 /etc/letsencrypt-test
         cd /etc/letsencrypt-test
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a \\
           -keyout key.pem -out cert.pem
         printf '[[sip.certificate]]\\ncert = \"%s/cert.pem\"\\nkey = \"%s/key.pem\"\\n' $PWD $PWD \\
           >> /etc/voxmesh/pop-node.toml",
    )?;
    let printed = host.refused("pop-node check")?;
    let named = "[[sip.certificate]] key /etc/letsencrypt-test/key.pem cannot be read by voxmesh";
    assert!(printed.contains(named) && !printed.contains("can start"), "{printed}");
    let printed = host.run("chown -R voxmesh /etc/letsencrypt-test; pop-node check")?;
    assert!(!printed.contains("speech engine"), "{printed}");
    let printed = host.run("echo '[apps.speech.say]\ncommand = [\"mute\"]' >> /etc/voxmesh/pop-node.toml; pop-node check")?;
    assert!(printed.contains("note: the speech engine mute is not installed"), "{printed}");

    host.run("control-plane check")?;
    for file in ["/var/lib/voxmesh-control/ca.pem", "/etc/voxmesh/control-plane.toml"] {
        let printed =
            host.refused(&format!("chown root: {file}; chmod 600 {file}; control-plane check"))?;
        assert!(
            printed.contains(&format!("{file} cannot be read by voxmesh-control")),
            "{printed}"
        );
    }
    Ok(())
}

#[test]
fn check_tests_a_change_beside_the_running_node_and_says_all() -> Result<()> {
    let mut pair = Pair::start()?;
    pair.first.run(&pair.join_line("--pop fra1")?)?;
    pair.services.push(Unit::shipped("pop-node")?.start(&pair.first)?);
    pair.wait_for("meshctl pops | grep serving")?;
    for (program, ports, wrong) in [
        ("pop-node", "9091/9090", "[limits]\nmax_calls = 0\ntakeover_rate = 0"),
        ("control-plane", "9090/9091", "[storage]\nlog_entries = 3\n[timers]\ntick = \"1ms\""),
    ] {
        let file = format!("/etc/voxmesh/{program}.toml");
        let check = format!("{program} check --config new");
        pair.first.run(&format!("cp {file} new; {check}"))?;
        // Two unknown keys, two wrong values, a missing file, and the other program's port.
        let printed = pair.first.refused(&format!(
            "sed 's/{ports}/; s/^cert = .*/cert = \"gone.pem\"/' {file} > new
             echo 'colour = 1\n{wrong}\nsize = 2' >> new
             {check}"
        ))?;
        let keys = wrong.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
        let values: Vec<String> = keys.map(|key| format!("{key} is ")).collect();
        for part in ["`colour`", "`size`", &values[0], &values[1], "gone.pem", "is taken"] {
            assert!(printed.contains(part), "no {part} in: {printed}");
        }
        assert_eq!(printed.lines().count(), 6, "{printed}");
        // To another node these ports are taken.
        let printed = pair.first.refused(&format!("sed s,/data,/other, {file} > new; {check}"))?;
        assert!(printed.contains("is taken"), "{printed}");
    }
    Ok(())
}

#[test]
fn a_node_that_shares_user_and_key_goes_on_and_is_separated_as_the_page_says() -> Result<()> {
    let host = Host::alone()?;
    // As 0.1.0 was installed: one user, and the keys beside the configuration.
    host.run(
        "make install
         meshctl init --mesh acme --host one,eu,127.0.0.1,control
         meshctl pki issue --ca acme --kind control --name 1 --region eu --out /etc/voxmesh
         cp acme/ca.key /etc/voxmesh
         chown voxmesh /etc/voxmesh/*.key",
    )?;
    let config = "[node]\nid = 1\nregion = 'eu'\nmesh = 'acme'\n\
        data_dir = '/var/lib/voxmesh/control-1'\n[api]\nlisten = '127.0.0.1:7000'\n\
        [[members]]\nid = 1\naddress = '127.0.0.1:7000'\nregion = 'eu'\n\
        [tls]\nca = '/etc/voxmesh/ca.pem'\ncert = '/etc/voxmesh/control-1.pem'\n\
        key = '/etc/voxmesh/control-1.key'\n[admin]\nlisten = '127.0.0.1:9090'\n\
        [ca]\nkey = '/etc/voxmesh/ca.key'\nlisten = '127.0.0.1:7001'\n";
    host.write("/etc/voxmesh/control-plane.toml", config)?;
    host.run("chmod a+r /etc/voxmesh/*.toml /etc/voxmesh/*.pem")?;
    let start = |unit| Unit::shipped(unit)?.start(&host);
    let mut services = [start("control-plane")?];
    retry_script(&host, HAS_LEADER, &mut services)?;
    host.run("meshctl roles bind service/kept viewer; meshctl pki renew")?;
    drop(services);

    let page = include_str!("../../../docs/install/custom-installation.md");
    let steps = page.split("```").find(|block| block.contains("systemctl stop control-plane"));
    let steps = steps.and_then(|block| block.strip_prefix("shell")).context("no such commands")?;
    host.run(&format!("systemctl() {{ :; }}{steps}"))?;
    let mut services = [start("control-signer")?, start("control-plane")?];
    retry_script(&host, &format!("{SIGNER_LISTENS}; {HAS_LEADER}"), &mut services)?;
    host.run("meshctl roles explain service/kept read trunks; meshctl pki renew")?;
    assert_eq!(host.run("find /etc/voxmesh /var/lib/voxmesh-* -user voxmesh")?, "");
    Ok(())
}

/// Returns the commands of the operations guide that contain `word`, with systemctl left to the test.
fn documented(word: &str) -> Result<String> {
    let page = include_str!("../../../docs/operate/control-nodes.md");
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let steps = blocks.find(|block| block.contains(word)).context("no such commands")?;
    Ok(format!("systemctl() {{ :; }}\n{steps}"))
}

#[test]
fn a_backup_is_restored_twice_as_the_page_says() -> Result<()> {
    let mut pair = Pair::start()?;
    pair.second.run(&pair.join_line("--pop fra1")?)?;
    pair.start_second("pop-node")?;
    pair.wait_for("meshctl pops | grep serving")?;
    pair.first.run(&documented("control backup --to backup")?)?;
    for trunk in ["before", "after-first", "after-second"] {
        if trunk != "before" {
            drop(pair.services.remove(0));
            pair.first.run(&documented("control restore")?)?;
            assert_eq!(pair.first.run("find /var/lib/voxmesh-control -user root")?, "");
            pair.services.insert(0, Unit::shipped("control-plane")?.start(&pair.first)?);
            pair.wait_for(HAS_LEADER)?;
        }
        pair.meshctl(&format!("trunks put {trunk} --pop fra1 --host 192.0.2.1"))?;
        let only_it = format!(
            "test $(grep -aoE 'before|after-(first|second)' /var/lib/voxmesh/pop/data/view | sort -u) = {trunk}"
        );
        retry_script(&pair.second, &only_it, &mut pair.services)?;
    }
    Ok(())
}

#[test]
fn services_read_their_environment_files() -> Result<()> {
    let mut pair = Pair::start()?;
    for (who, unit) in [("--pop fra1", "pop-node"), ("--control 2", "control-plane")] {
        pair.second.run(&pair.join_line(who)?)?;
        pair.second.run(&format!("umask 077; echo AWS_REGION=eu > /etc/voxmesh/{unit}.env"))?;
        pair.start_second(unit)?;
        let pid = pair.services[pair.services.len() - 1].pid();
        let has_it = format!("grep -z ^AWS_REGION=eu /proc/{pid}/environ");
        retry_script(&pair.second, &has_it, &mut pair.services)?;
    }
    Ok(())
}

#[test]
fn pki_renew_says_when_it_shortens() -> Result<()> {
    let pair = Pair::start()?;
    let printed = pair.first.run("meshctl pki renew")?;
    assert!(printed.contains("valid for 90 days, the old one was for 397"), "{printed}");
    let printed = pair.first.run("meshctl pki renew")?;
    assert!(printed.contains("valid 90 days") && !printed.contains("warning"), "{printed}");
    Ok(())
}

#[test]
fn systemd_takes_the_units_and_never_gives_up_on_them() -> Result<()> {
    let host = Host::alone()?;
    host.run("make install")?;
    for name in
        ["control-plane", "control-signer", "pop-node", "pop-announce", "pop-floating-address"]
    {
        let unit = Unit::shipped(name)?;
        assert_eq!(unit.value("Unit", "StartLimitIntervalSec")?, "0");
        assert_eq!(unit.value("Service", "Restart")?, "always");
        assert!(unit.value("Service", "RestartSec")?.parse::<u32>()? > 1);
        assert_eq!(unit.value("Service", "LimitCORE")?, "0");
        assert_eq!(unit.value("Service", "ProtectSystem")?, "strict");
        // A key that it does not know, or that is in the wrong section, is only a warning.
        let printed = host.run(&format!("systemd-analyze verify {name}.service"))?;
        assert!(!printed.contains(name), "{printed}");
        host.run(&format!(
            "systemd-analyze security --offline=true --threshold=20 {name}.service"
        ))?;
    }
    Ok(())
}

#[test]
fn the_programs_print_their_example_configurations() -> Result<()> {
    Host::alone()?.run(
        "for program in pop-node control-plane; do
           /run/built/$program --example-config | cmp - deploy/$program.toml
         done",
    )?;
    Ok(())
}
