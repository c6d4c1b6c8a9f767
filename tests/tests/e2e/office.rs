//! Registration with real peers, told as stories in `tests/stories`. Each runs on a machine of its own,
//! where fra1 is 127.0.1.1 and iad1 is 127.0.2.1.
//!
//! | line | meaning |
//! |---|---|
//! | `== TITLE` | A scene begins when no call is left. What the parties have logged no longer counts. |
//! | `$ COMMAND` | The shell runs it in the directory of the mesh, with `meshctl` at hand. |
//! | `until COMMAND` | The same, until it succeeds. |
//! | `settle` | The POPs learn of all changes. |
//! | `kill POP`, `start POP` | kill -9; it starts again, and all POPs reach each other. |
//! | `NAME is PROGRAM ADDRESS …` | A party starts; see `Party::start`. |
//! | `NAME types …` | It gets a command; Asterisk an action, and its fields after `, `. |
//! | `NAME logs TEXT` | Its log has the text, after what was last found there. |
//! | `NAME hears HZ` | It hears half a second of this tone, from now on. |

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::process::{Process, start_in};
use chaos::wait::eventually;
use tests::peers::asterisk::Pbx;
use tests::peers::baresip::{Baresip, Phone};
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tests::peers::linphone::Linphone;
use tests::peers::tone;
use tests::scene::Scene;

use crate::machine::{TIMEOUT, run_apart, sh};

#[test]
fn trunks_register_at_kamailio_and_asterisk_and_outlive_their_pop() {
    run_apart(
        "office::trunks_register_at_kamailio_and_asterisk_and_outlive_their_pop",
        play("carriers"),
    );
}

#[test]
fn baresip_linphone_asterisk_and_kamailio_share_an_office() {
    run_apart("office::baresip_linphone_asterisk_and_kamailio_share_an_office", play("office"));
}

async fn play(story: &str) -> Result<()> {
    let file = format!("tests/stories/{story}.txt");
    let text: &'static str = std::fs::read_to_string(tests::root().join(&file))?.leak();
    let mut plan = Topology { phones: true, sip_tls: true, ..Topology::three_regions(&bin_dir()?) };
    plan.control.truncate(1);
    plan.pops.truncate(2);
    let scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
    let mut stage = Stage { parties: BTreeMap::new(), scene };
    let began = Instant::now();
    for (number, line) in
        (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        println!("{:5.1} {line}", began.elapsed().as_secs_f64());
        stage
            .act(line)
            .await
            .with_context(|| format!("{}\n{file}:{number}: {line}", stage.unread()))?;
    }
    stage.scene.idle(TIMEOUT).await
}

struct Stage {
    /// With each party stands how many bytes of its log are read.
    parties: BTreeMap<&'static str, (Party, usize)>,
    scene: Scene,
}

impl Stage {
    async fn act(&mut self, line: &'static str) -> Result<()> {
        match split(line) {
            ("==", _) => {
                self.scene.idle(TIMEOUT).await?;
                self.parties.values_mut().for_each(|(party, read)| *read = party.log().len());
                Ok(())
            }
            ("$", command) => self.shell(command).map(drop),
            ("until", command) => {
                let deadline = Instant::now() + TIMEOUT;
                while let Err(why) = self.shell(command) {
                    anyhow::ensure!(Instant::now() < deadline, why);
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
                Ok(())
            }
            ("settle", _) => {
                let header = self.scene.mesh.client().pops().await?.header.context("no header")?;
                self.scene.mesh.in_view(header.revision, TIMEOUT).await
            }
            ("kill", pop) => self.scene.mesh.kill(&Node::pop(pop)),
            ("start", pop) => {
                self.scene.mesh.restart(&Node::pop(pop))?;
                self.scene.mesh.ready(TIMEOUT).await?;
                self.scene.mesh.linked(TIMEOUT).await
            }
            (name, rest) => self.direct(name, rest).await,
        }
    }

    async fn direct(&mut self, name: &'static str, line: &'static str) -> Result<()> {
        let (verb, rest) = split(line);
        if verb == "is" {
            self.parties.insert(name, (Party::start(name, rest, &self.scene.mesh).await?, 0));
            return Ok(());
        }
        let (party, read) = self.parties.get_mut(name).context("no such party")?;
        match (verb, party) {
            ("types", Party::Baresip(phone)) => phone.command(split(rest).0, split(rest).1).await,
            ("types", Party::Linphone(phone)) => phone.command(rest),
            ("types", Party::Asterisk(pbx)) => {
                let (action, fields) = split(rest);
                let fields: Vec<_> =
                    fields.split(", ").filter_map(|field| field.split_once(": ")).collect();
                pbx.act(action, &fields).await.map(drop)
            }
            ("hears", Party::Baresip(phone)) => tone::hear(phone, rest.parse()?, TIMEOUT).await,
            ("hears", Party::Linphone(phone)) => {
                tone::hear_in(&|| phone.heard(), rest.parse()?, TIMEOUT).await
            }
            ("logs", party) => {
                let from = *read;
                let find = async || Ok(party.log().get(from..).and_then(|news| news.find(rest)));
                *read += eventually(rest, TIMEOUT, find).await? + rest.len();
                Ok(())
            }
            _ => bail!("{name} cannot do that"),
        }
    }

    fn shell(&self, command: &str) -> Result<String> {
        let dir = self.scene.mesh.dir();
        let meshctl = self.scene.mesh.bin_dir().join("meshctl");
        sh(&format!(
            "cd {dir:?}; meshctl() {{ {meshctl:?} --config operator.toml \"$@\"; }}; {command}"
        ))
    }

    fn unread(&self) -> String {
        let mut text = String::new();
        for (name, (party, read)) in &self.parties {
            text += &format!("---- {name}\n{}", party.log().get(*read..).unwrap_or_default());
        }
        text
    }
}

enum Party {
    Baresip(Baresip),
    Linphone(Linphone),
    Asterisk(Pbx),
    Kamailio(Kamailio),
    Dnsmasq(Process),
}

impl Party {
    /// After its address baresip takes a tone, its account and its contacts; linphone a tone; Asterisk and
    /// Kamailio a role; dnsmasq flags. `NAME=VALUE` fills the files of `tests/peers`.
    async fn start(name: &'static str, line: &'static str, mesh: &Mesh) -> Result<Self> {
        let words: Vec<&'static str> = line.split(' ').collect();
        let [program, host, first, more @ ..] = words.as_slice() else { bail!("too few words") };
        let dir = mesh.dir().join(name);
        let address = host.parse()?;
        let pairs = more.iter().filter_map(|word| word.split_once('='));
        let values =
            pairs.fold(Values::default(), |values, (name, value)| values.with(name, value));
        Ok(match *program {
            "baresip" => {
                let port =
                    30_000 + 100 * host.rsplit('.').next().unwrap_or_default().parse::<u16>()?;
                // It binds its media to no address, so on loopback that would come from 127.0.0.1.
                let rule = format!(
                    "ip saddr 127.0.0.1 udp sport {port}-{} ip saddr set {host}",
                    port + 99
                );
                sh(&format!(
                    "nft 'table ip {name} {{ chain media {{ type filter hook output priority raw; {rule}; }}; }}'"
                ))?;
                let certificate = mesh.carrier_certificate(name, &[host])?;
                let phone = Phone {
                    tone: Some(first.parse()?),
                    account: more.first().copied(),
                    contacts: more.get(1).copied().unwrap_or_default(),
                    tls: line.contains("transport=tls").then_some(&certificate),
                    ..Phone::new(name, address, port)
                };
                Self::Baresip(phone.start(mesh.dir()).await?)
            }
            "linphone" => Self::Linphone(Linphone::start(
                &dir,
                first.parse()?,
                &values.with("address", host),
            )?),
            "asterisk" => Self::Asterisk(Pbx::start_as(&dir, first, address, values).await?),
            "kamailio" => Self::Kamailio(Kamailio::start(&dir, first, address, values).await?),
            "dnsmasq" => {
                let file = mesh.dir().join("resolv.conf");
                sh(&format!(
                    "echo nameserver {host} >{file:?}; mount --bind {file:?} /etc/resolv.conf"
                ))?;
                let flags = format!("-d -C /dev/null -R -h -z --local=/test/ -a {}", split(line).1);
                Self::Dnsmasq(start_in(
                    &dir,
                    name,
                    "/usr/sbin/dnsmasq",
                    flags.split(' ').map(str::to_owned).collect(),
                )?)
            }
            _ => bail!("no program {program}"),
        })
    }

    fn log(&self) -> String {
        let read = |path: &Path| {
            String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
        };
        match self {
            Self::Baresip(phone) => phone.log(),
            Self::Linphone(phone) => read(phone.log()),
            Self::Asterisk(pbx) => read(pbx.log()),
            Self::Kamailio(proxy) => read(proxy.log()),
            Self::Dnsmasq(process) => read(process.log()),
        }
    }
}

/// Returns the first word, and the rest.
fn split(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}
