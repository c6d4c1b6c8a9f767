//! Two calls are recorded while they lose their POP and then a recorder. One is paused meanwhile.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Node, SIP_PORT, Topology, admin};
use chaos::speech::{self, Voice};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::Value;
use tests::scene::{FRA, IAD, SIN, SOON, Scene, sum};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use crate::machine::{TIMEOUT, sh};
use crate::run;

const RECORDERS: [&str; 2] = ["rec1", "rec2"];
const PAYING: &str = "+493012345679";

#[test]
fn recordings_and_their_pauses_outlive_a_pop_and_a_recorder() {
    // On a busy machine each process may stand still for a while.
    run(async { Stage::start(false).await?.play(1_000).await });
}

#[test]
fn in_a_bucket_and_with_a_gap_as_long_as_the_silence() {
    run(async { Stage::start(true).await?.play(100).await });
}

struct Stage {
    scene: Scene,
    caller: Agent,
    callee: Agent,
    env: Vec<(String, String)>,
    bucket: Option<Child>,
}

/// Answers each request with a program that records and dials.
async fn serve(listener: TcpListener) -> Result<()> {
    let body =
        format!("<Response><Dial record=\"record-from-answer-dual\">{IAD}</Dial></Response>");
    let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: text/xml\r\nContent-Length:";
    loop {
        let (mut stream, _) = listener.accept().await?;
        stream.read_u8().await?;
        stream.write_all(format!("{head} {}\r\n\r\n{body}", body.len()).as_bytes()).await?;
        stream.read_to_end(&mut Vec::new()).await?;
    }
}

/// When the caller's channel lacks sound for this cause.
fn gaps(verified: &Value, cause: &str) -> Vec<std::ops::Range<usize>> {
    let all = verified["gaps"].as_array().into_iter().flatten();
    let ms = |value: &Value| value.as_u64().unwrap_or_default() as usize;
    let own = all.filter(|gap| gap["channel"] == 0 && gap["cause"] == cause);
    own.map(|gap| ms(&gap["from_ms"])..ms(&gap["to_ms"])).collect()
}

impl Stage {
    async fn start(in_bucket: bool) -> Result<Self> {
        let plan = |plan: &mut Topology| {
            plan.control.truncate(1);
            plan.apps.hosts = RECORDERS.map(|id| (id.into(), "eu".into())).into();
        };
        let scene = Scene::with(plan, |trunk| {
            trunk.sources.truncate(1);
            if trunk.pop_ids == ["fra1"] {
                trunk.pop_ids.push("iad1".into());
            }
        })
        .await?;
        let agent = |pop| Agent::start(Config::new((scene.carrier(pop)?, SIP_PORT).into()));
        let caller = agent("fra1")?;
        let callee = agent("iad1")?;
        let mut stage = Self { scene, caller, callee, env: Vec::new(), bucket: None };
        let listener = TcpListener::bind((stage.caller.address().ip(), 0)).await?;
        let url = format!("http://{}/", listener.local_addr()?);
        tokio::spawn(serve(listener));
        let place = match in_bucket {
            true => stage.start_bucket().await?,
            false => stage.scene.mesh.dir().join("place").display().to_string(),
        };
        stage.meshctl("recording keygen eu.key").await?;
        stage.meshctl(&format!("domains put eu --place {place} --public-key eu.key.pub")).await?;
        stage.meshctl(&format!("apps put desk --url {url} --domain eu")).await?;
        stage.meshctl("routes put desk --prefix 6561 --to app/desk").await?;
        Ok(stage)
    }

    async fn start_bucket(&mut self) -> Result<String> {
        let address = SocketAddr::new(self.callee.address().ip(), 9_000);
        let mut moto =
            Command::new(std::env::var("VOXMESH_S3").context("VOXMESH_S3: use tests/run")?);
        moto.args(["-m", "moto.server", "-p", "9000", "-H", &address.ip().to_string()]);
        self.bucket =
            Some(moto.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn()?);
        eventually("moto listens", TIMEOUT, async || Ok(TcpStream::connect(address).await.ok()))
            .await?;
        sh(&format!("curl -sSf --noproxy '*' -X PUT http://{address}/calls"))?;
        let url = format!("http://{address}");
        let env = [
            ("ENDPOINT_URL", url.as_str()),
            ("ALLOW_HTTP", "true"),
            ("ACCESS_KEY_ID", "a"),
            ("SECRET_ACCESS_KEY", "b"),
        ];
        self.env = env.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())).into();
        for node in RECORDERS.map(Node::pop) {
            self.scene.mesh.kill(&node)?;
            self.scene.mesh.recipe_mut(&node)?.env.extend(self.env.clone());
            self.scene.mesh.restart(&node)?;
        }
        Ok("s3://calls/eu".into())
    }

    async fn meshctl(&self, line: &str) -> Result<Value> {
        let words: Vec<&str> = line.split(' ').chain(["--output", "json"]).collect();
        let mut command = self.scene.mesh.meshctl_command(&words);
        let output =
            command.current_dir(self.scene.mesh.dir()).envs(self.env.clone()).output().await?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    async fn await_recorders(&self, name: &str, count: f64) -> Result<()> {
        for node in self.scene.mesh.apps() {
            eventually(&format!("{name} of {} is {count}", node.id), TIMEOUT, async || {
                let metrics = admin::get(node.admin, "/metrics").await.unwrap_or_default();
                Ok((sum(&metrics, name) == count).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until the callees of so many calls have heard another second.
    async fn talk(&self, calls: usize) -> Result<()> {
        let before = self.callee.live();
        eventually("they talk", TIMEOUT, async || {
            let had = |number| {
                before.iter().find(|call| call.number == number).map_or(0, |call| call.received)
            };
            let live = self.callee.live();
            let talking = live.iter().filter(|call| call.received >= had(call.number) + 50);
            Ok((talking.count() == calls).then_some(()))
        })
        .await
    }

    fn dial(&self, from: &str) -> Result<()> {
        let proxy = self.scene.sip("fra1")?;
        let from = from.into();
        let to = SIN.into();
        let codecs = vec![Codec::Pcmu];
        let digits = String::new();
        self.caller.dial(Dial { proxy, from, to, codecs, talk: None, digits, srtp: false });
        Ok(())
    }

    async fn find_call(&self) -> Result<String> {
        let mut ids = Vec::new();
        for node in self.scene.mesh.apps() {
            ids.extend(node.status().await?["programs"][0]["call_id"].as_str().map(str::to_owned));
        }
        ids.pop().context("no program runs")
    }

    async fn play(mut self, tolerance_ms: u128) -> Result<()> {
        let token = self.meshctl("apps token create desk --role operator").await?;
        let token = token["token"].as_str().context("no token")?;
        let revision = self.scene.route("1202", &["iad1"]).await?;
        self.scene.mesh.in_view(revision, TIMEOUT).await?;
        self.dial(PAYING)?;
        self.talk(1).await?;
        let paying = self.find_call().await?;
        let api = self.scene.mesh.app("rec1")?.api;
        let set = async |status: &str| {
            let url = format!(
                "http://{api}/2010-04-01/Accounts/AC/Calls/CA{paying}/Recordings/Twilio.CURRENT.json"
            );
            let line = format!(
                "curl -sS --fail-with-body --noproxy '*' -u 'AC:{token}' -d Status={status} {url}"
            );
            let output = || format!("{:?}", sh(&line));
            eventually(status, SOON, async || Ok(sh(&line).ok())).await.with_context(output)
        };
        set("paused").await?;
        self.dial(FRA)?;
        self.talk(2).await?;
        eventually("all halves are guarded", TIMEOUT, async || {
            let unguarded = self.scene.metric(&Node::pop("fra1"), "pop_unguarded_halves").await?;
            Ok((unguarded == 0.0).then_some(()))
        })
        .await?;
        self.scene.mesh.kill(&Node::pop("fra1"))?;
        self.talk(2).await?;
        let silence = self
            .callee
            .live()
            .iter()
            .find(|call| call.from == FRA)
            .context("it is over")?
            .longest_gap;
        set("in-progress").await?;
        self.await_recorders("pop_recording_active", 2.0).await?;
        self.scene.mesh.kill_app("rec2").await?;
        self.scene.mesh.restart(&Node::pop("rec2"))?;
        self.await_recorders("pop_recording_active", 2.0).await?;
        self.caller.hang_up_all();

        let [plain, paused] = self.await_stored(&paying).await?;
        let unheard: usize = gaps(&plain, "unheard").iter().map(ExactSizeIterator::len).sum();
        println!("silence heard {silence:?}, gap {unheard} ms\n{plain}\n{paused}");
        assert!(unheard > 0 && silence.as_millis().abs_diff(unheard as u128) <= tolerance_ms);
        let [caller, callee] = self.fetch(&plain).await?;
        let speech = speech::samples(Voice::English, 8_000)?;
        assert!(quotes(&caller, &speech) && !quotes(&callee, &speech));

        let [pause] = &gaps(&paused, "paused")[..] else { panic!("{paused}") };
        assert!(pause.len() > unheard, "the takeover ended the pause");
        for channel in self.fetch(&paused).await? {
            // Packets on their way at its beginning may reach so far into it.
            let during = &channel[(pause.start + 1_000) * 8..pause.end * 8];
            assert!(during.iter().all(|sample| *sample == 0));
            assert!(channel[pause.end * 8..].iter().any(|sample| *sample > 1_000));
        }
        self.delete(&paused, token).await
    }

    async fn delete(&self, verified: &Value, token: &str) -> Result<()> {
        let id = verified["id"].as_str().context("no id")?;
        let api = self.scene.mesh.app("rec1")?.api;
        let line = format!(
            "curl -sS -o /dev/null -w '%{{http_code}}' --noproxy '*' -u 'AC:{token}' -X DELETE \
             http://{api}/2010-04-01/Accounts/AC/Recordings/{id}.json"
        );
        assert_eq!([sh(&line)?, sh(&line)?], ["204", "404"]);
        let [left]: [Value; 1] = serde_json::from_value(self.meshctl("recording list").await?)?;
        assert_ne!(left["id"], id);
        Ok(())
    }

    /// What `verify` says of both recordings once all their parts are there; the paused one last.
    async fn await_stored(&self, paying: &str) -> Result<[Value; 2]> {
        self.await_recorders("pop_recording_active", 0.0).await?;
        for node in RECORDERS {
            let spool = self.scene.mesh.dir().join("data").join(node).join("recordings");
            let is_empty = async || Ok(std::fs::read_dir(&spool)?.next().is_none().then_some(()));
            eventually("all is uploaded", TIMEOUT, is_empty).await?;
        }
        let mut all: [Value; 2] = serde_json::from_value(self.meshctl("recording list").await?)?;
        all.sort_by_key(|listed| listed["call_id"] == paying);
        for one in &mut all {
            let id = one["id"].as_str().context("no id")?;
            *one = self.meshctl(&format!("recording verify {id} --private-key eu.key")).await?;
            let states = one["parts"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|part| part["state"].as_str());
            let mut states: Vec<&str> = states.collect();
            states.sort_unstable();
            assert_eq!(states, ["cut", "intact", "intact"], "{one}");
        }
        Ok(all)
    }

    /// Both channels as sox reads them from `get`, which is what `play` plays.
    async fn fetch(&self, verified: &Value) -> Result<[Vec<i16>; 2]> {
        let id = verified["id"].as_str().context("no id")?;
        let dir = self.scene.mesh.dir();
        self.meshctl(&format!("recording get {id} --private-key eu.key")).await?;
        let mut play =
            self.scene.mesh.meshctl_command(&["recording", "play", id, "--private-key", "eu.key"]);
        play.args(["--player", &format!("cmp {id}.wav -")]).current_dir(dir).envs(self.env.clone());
        ensure!(play.status().await?.success(), "play and get differ");
        let mut sox = Command::new("sox");
        let raw =
            sox.arg(dir.join(format!("{id}.wav"))).args(["-t", "s16", "-"]).output().await?.stdout;
        assert_eq!(verified["length_ms"], raw.len() / 32);
        let samples = raw.as_chunks::<2>().0.iter().map(|bytes| i16::from_ne_bytes(*bytes));
        Ok([0, 1].map(|channel| samples.clone().skip(channel).step_by(2).collect()))
    }
}

/// Is the loudest moment of a channel a piece of this speech, as far as G.711 keeps it?
fn quotes(channel: &[i16], speech: &[i16]) -> bool {
    let loudest =
        channel.chunks_exact(40).max_by_key(|piece| piece.iter().map(|s| s.unsigned_abs()).min());
    let is_near =
        |(heard, sent): (&i16, &i16)| heard.abs_diff(*sent) <= 16 + sent.unsigned_abs() / 16;
    loudest.is_some_and(|piece| speech.windows(40).any(|sent| piece.iter().zip(sent).all(is_near)))
}
