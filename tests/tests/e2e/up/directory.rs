//! `up --dir` as an ordinary user.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::peers::sipp::Sipp;
use chaos::process::{Process, Signal};
use chaos::wait::eventually;
use tests::console::{go, shows};
use tests::host::Host;

use super::{INTERRUPT, NUMBER, expect, is_answered, link_in, log_in, start_carrier, test_call};
use crate::console::pages::load_axe;
use crate::desk::page::{click, submit};
use crate::machine::{TIMEOUT, logged, run_apart, sh};

pub(super) const DIR: &str = "/var/lib/user/mesh";
pub(super) const AS_USER: &str =
    "setpriv --reuid=nobody --regid=nogroup --clear-groups env HOME=/var/lib/user";
pub(super) const MESHCTL: &str = "/run/built/meshctl";
pub(super) const CARRIER: &str = "127.0.0.20";
const PROCESSES: &str = "pgrep --uid nobody --ns $$ --nslist mnt --runstates DRS";

pub(super) struct Laptop(pub(super) Host);

impl Laptop {
    pub(super) fn new() -> Result<Self> {
        sh("ip link add wifi up type veth peer name router; ip link set router up
            ip address add 192.168.1.5/24 dev wifi")?;
        let host = Host::beside()?;
        host.run("install -d -o nobody /var/lib/user")?;
        Ok(Self(host))
    }

    /// Returns once it is ready, with what it has printed.
    pub(super) async fn up(&self, flags: &str) -> Result<(Process, String)> {
        self.start(&format!("{MESHCTL} up --dir {DIR} {flags}")).await
    }

    pub(super) async fn start(&self, command: &str) -> Result<(Process, String)> {
        let line = format!("{AS_USER} {command}");
        let recipe = self.0.recipe("up", &Vec::from_iter(line.split_whitespace()));
        std::fs::write(&recipe.log, "")?;
        let process = Process::start(recipe)?;
        let printed = logged(process.log(), "For a new login link").await?;
        Ok((process, printed))
    }

    pub(super) fn meshctl(&self, line: &str) -> Result<String> {
        self.0.run(&format!("{AS_USER} VOXMESH_CONFIG={DIR}/meshctl.toml {MESHCTL} {line}"))
    }

    pub(super) fn refused(&self, line: &str) -> Result<String> {
        self.0.refused(&format!(
            "{AS_USER} VOXMESH_CONFIG={DIR}/meshctl.toml timeout 60 {MESHCTL} {line}"
        ))
    }

    pub(super) async fn until(&self, script: &str) -> Result<()> {
        eventually(script, TIMEOUT, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            Ok(self.0.run(script).ok().map(drop))
        })
        .await
    }

    /// Lists the files that hold settings and keys, with the time of their last change.
    fn files(&self) -> Result<String> {
        let names = r"\( -name '*.toml' -o -name '*.pem' -o -name '*.key' -o -name '*.token' -o -name '*.state' \)";
        self.0.run(&format!("find {DIR} {names} -printf '%p %i %T@\\n' | sort"))
    }
}

/// Returns `up`, and the browser and page of an administrator who has taken a test call.
async fn start_and_call(laptop: &Laptop, dir: &Path) -> Result<(Process, Browser, Page)> {
    let (up, printed) = laptop.up("--admin you@example.com").await?;
    expect(&printed, &["http://localhost:8000", "192.168.1.5", "20000-20001", "VOXMESH_CONFIG"])?;
    let printed = logged(up.log(), "#login=").await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(dir).await?;
    let agent = log_in(&browser, link_in(&printed)?).await?;
    test_call(&browser, &agent).await?;
    laptop.0.refused(&format!("ls {DIR}/recordings/main"))?;
    go(&agent, "/settings/features").await?;
    load_axe(&agent).await?;
    click(&agent, "Record calls").await?;
    submit(&agent, "record-calls", &[]).await?;
    shows(&agent, "Menus that record: 1 of 1").await?;
    expect(&laptop.refused(&format!("up --dir {DIR}"))?, &["another `meshctl up`"])?;
    Ok((up, browser, agent))
}

#[test]
fn a_test_call_has_audio_and_is_not_recorded_unasked() {
    run_apart("up::directory::a_test_call_has_audio_and_is_not_recorded_unasked", async {
        let laptop = Laptop::new()?;
        let dir = tempfile::tempdir()?;
        let (mut up, _browser, _agent) = start_and_call(&laptop, dir.path()).await?;
        ensure!(up.stop(TIMEOUT).is_some_and(|status| status.success()), "{}", up.log_tail(20));
        laptop.0.refused(PROCESSES).map(drop)
    });
}

#[test]
fn long_users_and_settings_survive_a_kill_and_a_new_address() {
    run_apart("up::directory::long_users_and_settings_survive_a_kill_and_a_new_address", async {
        let laptop = Laptop::new()?;
        let dir = tempfile::tempdir()?;
        let (mut up, browser, agent) = start_and_call(&laptop, dir.path()).await?;

        up.signal(Signal::KILL)?;
        laptop.until(&format!("! {PROCESSES}")).await?;
        sh("ip address flush dev wifi; ip address add 10.1.2.3/24 dev wifi")?;
        for command in ["health", "doctor"] {
            expect(&laptop.refused(command)?, &["host_address_gone", "address 192.168.1.5"])?;
        }
        let (mut up, printed) = laptop.up("").await?;
        expect(&printed, &["media.address = \"10.1.2.3\""])?;
        laptop.0.refused(&format!("grep -r --include '*.toml' 192.168.1.5 {DIR}"))?;
        go(&agent, "/settings").await?;
        agent.reload().await?;
        shows(&agent, "you@example.com").await?;
        go(&agent, "/").await?;
        shows(&agent, "Connected").await?;
        if agent.eval("document.body.innerText.includes('Start taking calls')").await? {
            click(&agent, "Start taking calls").await?;
        }
        test_call(&browser, &agent).await?;
        laptop.0.run(&format!("test $(grep -c . {DIR}/pop/data/cdr.jsonl) -ge 3"))?;
        laptop.until(&format!("find {DIR}/recordings -name '*.end' | grep .")).await?;
        let listed = laptop.meshctl("recordings list")?;
        let id = listed.split_whitespace().find(|it| it.len() == 34 && it.starts_with("RE"));
        let key = format!("--private-key {DIR}/desk/recording-store.key");
        laptop.meshctl(&format!("recordings verify {} {key}", id.unwrap_or_default()))?;
        go(&agent, "/settings/health").await?;
        shows(&agent, "desk reads what the menus record").await?;

        ensure!(up.stop(TIMEOUT).is_some_and(|status| status.success()), "{}", up.log_tail(20));
        laptop.0.refused(PROCESSES).map(drop)
    });
}

#[test]
fn it_resumes_after_each_step_keeps_edits_and_connects_carriers() {
    run_apart(
        "up::directory::it_resumes_after_each_step_keeps_edits_and_connects_carriers",
        async {
            let laptop = Laptop::new()?;
            let up =
                format!("{AS_USER} {MESHCTL} up --dir {DIR} --admin you@example.com --country DE");
            let steps = laptop
                .0
                .run(&format!("{INTERRUPT}; LAST='starting voxmesh-desk'; interrupt {DIR} {up}"))?;
            ensure!(steps.lines().count() >= 8, "{steps}");
            let (mut up, _) = laptop.up("").await?;
            logged(up.log(), "#login=").await?;

            laptop.meshctl("roles explain service/desk-main write telephony/main")?;
            let plan = laptop.meshctl(&format!("up --dir {DIR} --dry-run"))?;
            ensure!(!plan.contains("start "), "the services are running: {plan}");
            connect_carriers(&laptop).await?;
            laptop.0.run(&format!("kill -9 $({PROCESSES} -x desk)"))?;
            logged(up.log(), "restarting voxmesh-desk").await?;
            laptop.until("curl -fs http://localhost:8000/healthz").await?;

            laptop.0.run(&format!(
                "cd {DIR}; printf '[limits]\\nmax_calls = 7\\n' >> pop/pop-node.toml"
            ))?;
            laptop.0.run(&format!("sed s/Welcome/Hello/ {DIR}/desk/menu.toml > /run/menu.toml"))?;
            laptop.meshctl("menus put main-line /run/menu.toml")?;
            laptop.meshctl("roles unbind user/you@example.com admin")?;
            up.signal(Signal::INT)?;
            ensure!(up.wait(TIMEOUT).is_some_and(|status| status.success()), "{}", up.log_tail(20));
            let files = laptop.files()?;
            let plan = laptop.meshctl(&format!("up --dir {DIR} --name 192.168.1.5 --dry-run"))?;
            expect(&plan, &["desk.toml: url = \"https://192.168.1.5:8000\""])?;
            let (mut up, printed) = laptop.up("").await?;
            ensure!(!printed.contains("#login=") && !printed.contains("changed"), "{printed}");
            let unchanged = |list: &str| {
                Vec::from_iter(
                    list.lines().filter(|it| !it.contains(".state") && !it.contains("/backup/")),
                )
                .join("\n")
            };
            assert_eq!(unchanged(&laptop.files()?), unchanged(&files));
            expect(&laptop.meshctl("menus get main-line")?, &["Hello"])?;
            laptop.refused("roles explain user/you@example.com read pops")?;

            up.stop(TIMEOUT);
            let _up = laptop.up("--name 192.168.1.5").await?;
            let fetch = format!(
                "curl -fs --cacert {DIR}/proxy/self-signed-*.pem https://192.168.1.5:8000/healthz"
            );
            laptop
                .0
                .run(&format!("{fetch}; grep 'max_calls = 7' {DIR}/pop/pop-node.toml"))
                .map(drop)
        },
    );
}

async fn connect_carriers(laptop: &Laptop) -> Result<()> {
    let dir = tempfile::tempdir()?;
    sh(&format!("ip address add {CARRIER}/32 dev lo"))?;
    let _carrier = start_carrier(CARRIER, dir.path())?;
    for (flags, fix) in [
        (format!("--number {NUMBER}"), "add --host"),
        ("--host sip.carrier.example".into(), "add --source"),
        (format!("--host {CARRIER} --source 0.0.0.0/0"), "admit strangers"),
        (format!("--host {CARRIER} --number 12"), "--number"),
        (format!("--host {CARRIER} --id main-web"), "not a carrier's"),
    ] {
        expect(&laptop.refused(&format!("connect {flags}"))?, &[fix])?;
    }
    let connect =
        format!("connect --host {CARRIER} --number '030 23125000' --outbound-auth acme:secret");
    let plan = laptop.meshctl(&format!("{connect} --dry-run"))?;
    ensure!(plan.contains("meshctl trunks put carrier") && !plan.contains("secret"), "{plan}");
    let plan = laptop.meshctl(&format!("{connect} --inbound-auth them:hidden --dry-run"))?;
    ensure!(plan.contains("inbound_auth") && !plan.contains("hidden"), "{plan}");
    laptop.refused("trunks get carrier")?;
    expect(&laptop.meshctl(&connect)?, &["trunk carrier works", "udp:192.168.1.5:5060", NUMBER])?;
    laptop.meshctl("connect --id carrier")?;
    let chosen = laptop.meshctl("connect --id carrier --emergency")?;
    ensure!(!chosen.contains("trunk carrier works"), "a choice places no call: {chosen}");
    let tests_with_caller_id = format!(r#"grep -c '"from":"{NUMBER}"' {DIR}/pop/data/cdr.jsonl"#);
    laptop.until(&format!("test $({tests_with_caller_id}) = 2")).await?;
    let stored = laptop.meshctl("export")?;
    laptop.meshctl(&format!("{connect} --no-test"))?;
    assert_eq!(laptop.meshctl("export")?, stored);
    let call = async |number| {
        is_answered(CARRIER, "192.168.1.5", number, Duration::ZERO, dir.path()).await
    };
    ensure!(
        call(NUMBER).await? && !call("+4989123456").await?,
        "the carrier calls only our numbers"
    );

    let silent = "connect --host 127.0.0.21 --number +12025550123";
    expect(&laptop.refused(silent)?, &["meshctl connect --id carrier-2", "may now fail"])?;
    expect(&laptop.meshctl("routes list")?, &["out-1 ", "out-49 ", "carrier:0:1 carrier-2:1:1"])?;
    expect(&laptop.meshctl("caps list")?, &["main-minutes", "3000"])?;
    for allowed in ["+4989123456", "+12125550100"] {
        laptop.meshctl(&format!("routes explain {allowed} --from main-web"))?;
    }
    for closed in ["+499001234567", "+18765550100", "+33199001200"] {
        laptop.refused(&format!("routes explain {closed} --from main-web"))?;
    }
    laptop.meshctl("destinations close --tenant main DE")?;
    laptop.meshctl("connect --number +493023125001,+442079460142 --countries FR")?;
    laptop.refused("routes explain +4989123456 --from main-web")?;
    for allowed in ["+442079460143", "+33199001200"] {
        laptop.meshctl(&format!("routes explain {allowed} --from main-web"))?;
    }
    connect_without_a_cap(laptop)
}

/// A tenant that calls out gets a warning, and one that has only destinations gets the cap.
fn connect_without_a_cap(laptop: &Laptop) -> Result<()> {
    let connect = "connect --id carrier --countries FR --no-test";
    laptop.meshctl("caps delete main-minutes")?;
    expect(&laptop.meshctl(connect)?, &["tenant main has no cap on its outbound minutes"])?;
    laptop.meshctl("tenants set main --destinations +43")?;
    expect(&laptop.meshctl(connect)?, &["limited to 3000 minutes a day"])?;
    expect(&laptop.meshctl("caps list")?, &["main-minutes", "3000"])
}

#[test]
fn bad_input_names_its_fix_and_leaves_nothing_behind() {
    run_apart("up::directory::bad_input_names_its_fix_and_leaves_nothing_behind", async {
        let laptop = Laptop::new()?;
        laptop.0.run(
            "echo '127.0.0.1 localhost\n203.0.113.9 voice.example.com' > /run/hosts; mount --bind /run/hosts /etc/hosts
             mount --bind /dev/null /etc/resolv.conf
             mkdir /var/lib/small; mount -t tmpfs -o size=20m,uid=nobody small /var/lib/small
             cd /var/lib/user; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
               -subj /CN=a -addext subjectAltName=DNS:other.example.com -keyout own.pem -out own.pem
             mkdir -p old/pop; touch old/pop/pop-node.toml; chown -R nobody .",
        )?;
        let _busy = std::net::TcpListener::bind("127.0.0.1:8080")?;
        let first = format!("--dir {DIR} --admin you@example.com");
        let named = format!("{first} --acme https://127.0.0.1:1/dir --name voice.example.com");
        let own = "--cert /var/lib/user/own.pem --key /var/lib/user/own.pem";
        for (flags, fix) in [
            ("--admin you@example.com".to_owned(), "use sudo, or use --dir"),
            (format!("--dir {DIR}"), "--admin is required"),
            (first.clone(), "TCP port 8080 is in use: stop the program"),
            (format!("{first} --port websocket=8445"), "desk and websocket have the same port"),
            (format!("{first} --address 203.0.113.9"), "and --public the address that leads to it"),
            (format!("{first} --name voice.example.com {own}"), "is not for voice.example.com"),
            (named.clone(), "add --accept-terms"),
            (format!("{named} --accept-terms --port websocket=8081"), "port 443 needs root"),
            (format!("{named} --public 203.0.113.5"), "points to 203.0.113.9, but this host is at"),
            (named.replace("voice.", "typo."), "typo.example.com has no A record"),
            ("--dir /var/lib/small --admin you@example.com".into(), "free some space"),
            ("--dir /var/lib/user/old --admin you@example.com".into(), "choose another --dir"),
        ] {
            expect(&laptop.refused(&format!("up {flags}"))?, &[fix])?;
        }
        assert_eq!(laptop.0.run(&format!("find {DIR} /var/lib/small -mindepth 1"))?, "");

        let by_hand = "make install; meshctl init --mesh acme --host a,eu,127.0.0.1; meshctl setup acme/a.host --no-start";
        laptop.0.run(by_hand)?;
        let printed =
            laptop.0.refused("meshctl up --name localhost --admin you@example.com --dry-run")?;
        expect(&printed, &["SIP trunks alone"])
    });
}

#[test]
fn desk_moves_to_postgresql_with_its_users_and_stays_on_sqlite_after_a_failure() {
    run_apart(
        "up::directory::desk_moves_to_postgresql_with_its_users_and_stays_on_sqlite_after_a_failure",
        async {
            let laptop = Laptop::new()?;
            let server = chaos::peers::postgres::Postgres::start().await?;
            let url = server.url.replace("desk@", "desk:a-secret@");
            let first = format!("up --dir {DIR} --admin you@example.com --database {url}");
            let printed = laptop.refused(&format!("{first}-typo"))?;
            expect(&printed, &["postgres-typo", "keeps its old storage"])?;
            let ca = server.enable_tls().await?;
            let unknown = laptop.refused(&format!("{first}?sslmode=verify-full"))?;
            expect(&unknown, &["UnknownIssuer", "add sslrootcert="])?;
            let options = "?sslmode=verify-full&sslrootcert=/var/lib/user/ca.pem";
            let missing = laptop.refused(&format!("{first}'{options}'"))?;
            expect(&missing, &["sslrootcert: /var/lib/user/ca.pem cannot be read"])?;
            laptop.0.run(&format!("echo '{ca}' > /var/lib/user/ca.pem"))?;
            let url = format!("{url}{options}");
            laptop.0.refused(&format!("grep ^database {DIR}/desk/desk.toml"))?;

            let (mut up, printed) = laptop.up(&format!("--database {url}")).await?;
            expect(&printed, &["rows, and verified them"])?;
            ensure!(!printed.contains("a-secret"), "{printed}");
            let printed = logged(up.log(), "#login=").await?;
            let secret = link_in(&printed)?.rsplit('=').next().unwrap_or_default();
            let files = laptop.0.run(&format!("cd {DIR}; stat -c '%n %a' $(grep -rl a-secret)"))?;
            assert_eq!(files, "desk.env 600\n");
            let doctor = laptop.meshctl("doctor | grep -A3 desk_one_host")?;
            ensure!(
                doctor.contains("files in a directory") && !doctor.contains("SQLite"),
                "{doctor}"
            );
            up.stop(TIMEOUT);

            laptop.0.run(&format!("rm {DIR}/desk/desk.sqlite"))?;
            let (mut up, printed) = laptop.up(&format!("--database {url}")).await?;
            ensure!(!printed.contains("copied"), "{printed}");
            sh(&format!(r#"curl -fsS localhost:8000/auth/link --json '{{"secret":"{secret}"}}'"#))?;
            up.stop(TIMEOUT);
            Ok(())
        },
    );
}

#[test]
fn further_members_join_the_carriers_trunk_and_answer_calls() {
    run_apart("up::directory::further_members_join_the_carriers_trunk_and_answer_calls", async {
        let laptop = Laptop::new()?;
        let dir = tempfile::tempdir()?;
        let (mut up, _) =
            laptop.up("--admin you@example.com --address 127.0.0.1 --members 2").await?;
        laptop.meshctl(&format!("connect --host {CARRIER} --number {NUMBER} --no-test"))?;
        expect(&laptop.meshctl("trunks list")?, &["host1 host1-2"])?;
        ensure!(up.stop(TIMEOUT).is_some_and(|status| status.success()), "{}", up.log_tail(20));

        let (_up, printed) = laptop.up("--members 3").await?;
        expect(&printed, &["starting pop-node@3", "the members of host1 to the trunk carrier"])?;
        expect(&laptop.meshctl("sites list")?, &["3 of 3", "host1 host1-2 host1-3"])?;
        expect(&laptop.meshctl("hosts list")?, &["host1 host1-2 host1-3"])?;
        let local = (CARRIER.parse::<std::net::IpAddr>()?, 5062).into();
        let caller = Sipp::caller("caller", local, "127.0.0.1:5103".parse()?, NUMBER, 1);
        ensure!(caller.start(dir.path())?.finish(TIMEOUT).await?.successful == 1);
        laptop.until(&format!("grep -F {NUMBER} {DIR}/pop-3/data/cdr.jsonl")).await
    });
}
