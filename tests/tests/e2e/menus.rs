//! A menu that the mesh keeps, as its callers hear it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::endpoint::prompts::{CODEC, Prompts};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::web::WebServer;
use chaos::lab::{Apps, Mesh, SIP_PORT, Topology, bin_dir};
use chaos::wait::eventually;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::run;

const TIMEOUT: Duration = Duration::from_secs(40);
const NUMBER: &str = "+493023125099";

/// No route leads to the number of `sales`, so its callers get the voicemail.
const MENU: &str = "languages = ['en', 'de']
[steps]
start = { play.en = 'WEB/0.wav', play.de = 'WEB/1.wav', keys.2 = 'sales', seconds = 60 }
sales = { language = 'de', dial = ['+493023125000'], next = 'message' }
message = { play.en = 'WEB/2.wav', play.de = 'WEB/3.wav', voicemail = 'MAIL', seconds = 3 }";
const LATER: &str = "languages = ['en']
[steps]
start = { play.en = 'WEB/4.wav', keys.477 = 'extension', seconds = 60 }
extension.play.en = 'WEB/5.wav'";

/// Runs a command, and waits until all nodes know what it changed.
async fn operate(mesh: &Mesh, line: &str) -> Result<()> {
    mesh.meshctl_line(line).await?;
    mesh.in_view(mesh.client().pops().await?.header.unwrap_or_default().revision, TIMEOUT).await
}

async fn store(mesh: &Mesh, menu: &str, web: &WebServer) -> Result<()> {
    let file = mesh.dir().join("menu.toml");
    std::fs::write(&file, menu.replace("WEB", &web.url))?;
    // The later version does not name the server for voicemail.
    let reach = mesh.site("fra1")?.carrier;
    operate(mesh, &format!("menus put desk {} --tenant acme --reach {reach}", file.display())).await
}

/// The one call is in the menu's first step.
async fn look_as_operator(mesh: &Mesh) -> Result<()> {
    let listed = mesh.meshctl(&["call", "list"]).await?;
    let id = listed.split(|c: char| !c.is_ascii_hexdigit()).find(|word| word.len() == 32);
    for (line, wanted) in [
        (format!("call show CA{}", id.unwrap_or_default()), "Gather"),
        (format!("routes explain {NUMBER} --pop fra1"), "app/desk at fra1--apps"),
        ("drill preview pop-loss fra1".into(), "No node would be left"),
    ] {
        let printed = mesh.meshctl_line(&line).await?;
        ensure!(printed.contains(wanted), "{line}: {printed}");
    }
    Ok(())
}

async fn dial_extension_by_tones(agent: &Agent, dial: Dial) -> Result<()> {
    let number = agent.dial(dial);
    let greeted = async || {
        Ok(agent
            .live()
            .iter()
            .any(|call| call.number == number && call.received > 75)
            .then_some(()))
    };
    eventually("the later greeting", TIMEOUT, greeted).await?;
    agent.play_tones(number, "477");
    Ok(())
}

#[test]
fn a_caller_keeps_his_version_of_the_menu_on_a_new_node_and_leaves_a_message() {
    run(async {
        let mut mesh = Mesh::start(&Topology {
            control: vec!["eu".into()],
            pops: vec![("fra1".into(), "eu".into())],
            apps: Apps { children: vec!["fra1".into()], ..Apps::default() },
            wan: None,
            ..Topology::three_regions(&bin_dir()?)
        })
        .await?;
        let site = mesh.site("fra1")?.clone();
        let prompts = Prompts::cut(8)?;
        let served = prompts.clone();
        let web = WebServer::start(
            site.carrier,
            Box::new(move |request| served.file(&request.path).unwrap_or_default()),
        )
        .await?;
        let mail = TcpListener::bind((site.carrier, 0)).await?;
        let menu = MENU.replace("MAIL", &format!("http://{}/mail", mail.local_addr()?));
        store(&mesh, &menu, &web).await?;
        mesh.client().import("de", &[NUMBER.into()]).await?;
        operate(&mesh, "tenants put acme --destinations +4930").await?;
        let trunk = "trunks put telco --pop fra1 --set media.inband_dtmf=true --source";
        operate(&mesh, &format!("{trunk} {}", site.carrier)).await?;
        operate(&mesh, &format!("numbers allocate {NUMBER} --tenant acme --to app/desk")).await?;

        let agent = Agent::start(Config {
            packet_log: true,
            ..Config::new(SocketAddr::new(site.carrier, SIP_PORT))
        })?;
        let from = "+493023125911".into();
        let to = NUMBER.into();
        let codecs = vec![CODEC];
        let dial = Dial {
            proxy: site.sip,
            from,
            to,
            codecs,
            talk: None,
            digits: String::new(),
            srtp: false,
        };
        let first = agent.dial(dial.clone());
        let received = || agent.live().iter().map(|call| call.received).sum::<u64>();
        let greeted = async || Ok(agent.live().iter().find_map(|call| call.last_voice));
        eventually("the greeting", TIMEOUT, greeted).await?;
        look_as_operator(&mesh).await?;
        store(&mesh, LATER, &web).await?;
        mesh.kill_app("fra1--apps").await?;
        // The count lags, so only packets for 1.5 s more are surely those of another node.
        let before = received();
        let resumed = async || Ok((received() > before + 75).then_some(()));
        eventually("the new node", TIMEOUT, resumed).await?;
        agent.press(first, "2");
        dial_extension_by_tones(&agent, dial).await?;
        let ended = async || Ok((agent.open() == 0).then_some(()));
        eventually("the end of both calls", TIMEOUT, ended).await?;

        let mut reports = agent.reports()?;
        reports.sort_by_key(|report| report.number);
        let heard: Vec<_> = reports
            .iter()
            .flat_map(|report| &report.packet_log)
            .map(|packet_log| prompts.heard(packet_log))
            .collect();
        assert_eq!(heard, [vec![0, 3], vec![4, 5]]);
        receive_after_a_crash(&mut mesh, &mail, &web).await
    });
}

/// Leaves the first upload unanswered, kills its node, and passes the next one on to `web`.
async fn receive_after_a_crash(mesh: &mut Mesh, mail: &TcpListener, web: &WebServer) -> Result<()> {
    let _unanswered = timeout(TIMEOUT, mail.accept()).await??;
    let spool = mesh.dir().join(format!("data/{}/apps/callbacks", mesh.app("fra1--apps")?.host()));
    let saved = || std::fs::read_dir(&spool).into_iter().flatten().flatten();
    eventually("the saved message", TIMEOUT, async || {
        Ok(saved().find(|file| file.path().extension().is_some_and(|ending| ending == "json")))
    })
    .await?;
    mesh.kill_app("fra1--apps").await?;
    let (mut node, _) = timeout(TIMEOUT, mail.accept()).await??;
    let mut server = TcpStream::connect(web.url.trim_start_matches("http://")).await?;
    timeout(TIMEOUT, tokio::io::copy_bidirectional(&mut node, &mut server)).await??;
    let is_message =
        |body: &[u8]| body.len() > 8_000 && body.windows(4).any(|mark| mark == b"WAVE");
    assert!(web.posts().iter().any(|post| post.path == "/mail" && is_message(&post.body)));
    eventually("an empty spool", TIMEOUT, async || Ok(saved().next().is_none().then_some(()))).await
}
