//! The answers of scripted POPs: those of real POPs with one call, renamed and multiplied.
//!
//! Only fields that the real answer has can be changed, so a change of its shape fails the benchmark.

use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::SIP_PORT;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{
    AskPopRequest, CallsQuestion, FactsQuestion, LegsQuestion, PathsQuestion, PopQuestion,
    SourcesQuestion, TrunkQuestion,
};
use serde_json::{Map, Value, json};

use super::fleet::pop_id;
use crate::scene::{FRA, IAD, SOON, Scene};

pub(super) const POPS: usize = 200;
const CALLS: usize = 50_000;
/// Every call crosses two POPs.
pub(super) const LEGS: usize = 2 * CALLS / POPS;
/// A POP's calls go to the POPs that are this far down the list.
const DISTANCES: [usize; 5] = [1, 2, 5, 17, 43];
/// Every so many POPs lose packets on their links.
const LOSSY_EVERY: usize = 67;

/// The POPs of a call's caller and callee. Later calls have higher numbers.
fn ends(call: usize) -> [usize; 2] {
    let distance = DISTANCES.get(call / POPS % DISTANCES.len()).unwrap_or(&1);
    [call % POPS, (call + distance) % POPS]
}

/// Returns the calls with a leg at a POP, newest first.
fn calls_at(pop: usize) -> impl Iterator<Item = usize> {
    (0..CALLS / POPS).rev().flat_map(move |round| {
        let [_, distance] = ends(round * POPS);
        [pop, (pop + POPS - distance) % POPS].map(|caller| round * POPS + caller)
    })
}

pub(super) fn call_id(call: usize) -> String {
    format!("{:016x}{call:016x}", (call as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn find_call(id: &str, pop: usize) -> Option<usize> {
    usize::from_str_radix(id.get(16..)?, 16).ok().filter(|call| ends(*call).contains(&pop))
}

fn field<'a>(document: &'a mut Value, pointer: &str) -> Result<&'a mut Value> {
    document.pointer_mut(pointer).with_context(|| format!("a real POP's answer has no {pointer}"))
}

/// An answer with placeholders for the call's id and its POPs.
struct Template(String);

impl Template {
    fn new(document: &Value, call: &str) -> Self {
        let names = [(call, "@call"), ("fra1", "@caller"), ("iad1", "@callee"), ("sin1", "@third")];
        let rename = |text: String, (name, placeholder)| text.replace::<&str>(name, placeholder);
        Self(names.into_iter().fold(document.to_string(), rename))
    }

    fn fill(&self, call: usize) -> Result<Value> {
        let [caller, callee] = ends(call);
        let text = self.0.replace("@caller", &pop_id(caller)).replace("@callee", &pop_id(callee));
        let text = text.replace("@third", &pop_id((caller + POPS / 2) % POPS));
        Ok(serde_json::from_str(&text.replace("@call", &call_id(call)))?)
    }
}

/// What one of a call's two POPs says about it.
struct Side {
    /// The live leg without its messages.
    leg: Template,
    ladder: Template,
    /// The call, its standby POPs and its audio.
    call: Template,
    summary: Template,
}

pub(super) struct Script {
    /// The caller's and the callee's.
    sides: [Side; 2],
    /// The legs in the record of an ended call.
    recorded: Template,
    facts: Template,
    paths: Template,
    trunk: Template,
    idle_trunk: Template,
    sources: Value,
}

async fn ask(scene: &Scene, pop: &str, about: About) -> Result<Value> {
    let node = scene.mesh.client().channel(0).context("no control node")?;
    let question = Some(PopQuestion { number: 0, about: Some(about) });
    let request = AskPopRequest { pop_id: pop.into(), question, max_age_ms: 0 };
    let answer = PopsClient::new(node).ask(request).await?.into_inner().answer;
    Ok(serde_json::from_str(&answer.context("no answer")?.document)?)
}

fn legs(text: &str, with_steps: bool) -> About {
    About::Legs(LegsQuestion { text: text.into(), limit: 1, with_steps, ..<_>::default() })
}

fn calls(call_id: &str) -> About {
    About::Calls(CallsQuestion { call_id: call_id.into(), ..CallsQuestion::default() })
}

impl Side {
    async fn record(scene: &Scene, pop: &str, id: &str) -> Result<Self> {
        let mut call = eventually("the audio is rated twice", 3 * SOON, async || {
            let call = ask(scene, pop, calls(id)).await?;
            Ok(call.pointer("/sound/legs/0/timeline/1").is_some().then_some(call))
        })
        .await?;
        Ok(Self {
            leg: Template::new(field(&mut ask(scene, pop, legs(id, false)).await?, "/legs/0")?, id),
            ladder: Template::new(&ask(scene, pop, legs(id, true)).await?, id),
            summary: Template::new(field(&mut call, "/calls/0")?, id),
            call: Template::new(&call, id),
        })
    }
}

impl Script {
    /// Places two calls in a real mesh, of which one goes on, and asks its POPs.
    pub(super) async fn record() -> Result<Self> {
        let scene = Scene::with(|_| {}, |trunk| trunk.accepted_pop_ids = vec!["*".into()]).await?;
        let agent = |pop| Agent::start(Config::new(SocketAddr::new(scene.carrier(pop)?, SIP_PORT)));
        let caller = agent("fra1")?;
        let _callee = agent("iad1")?;
        let proxy = scene.sip("fra1")?;
        let dial = |talk| Dial {
            proxy,
            from: FRA.into(),
            to: IAD.into(),
            codecs: vec![Codec::Pcmu],
            talk,
            digits: String::new(),
            srtp: false,
        };
        caller.dial(dial(Some(Duration::from_secs(2))));
        scene.wait_for_cdrs("fra1", 1).await?;
        scene.idle(SOON).await?;
        let mut ended = ask(&scene, "fra1", legs("", false)).await?;
        let ended_id =
            field(&mut ended, "/recorded/0/call_id")?.as_str().context("no id")?.to_owned();
        caller.dial(dial(None));
        let id = eventually("the call has started", SOON, async || {
            let listed = ask(&scene, "fra1", calls("")).await?;
            Ok(listed.pointer("/calls/0/call_id").and_then(Value::as_str).map(str::to_owned))
        })
        .await?;
        let template =
            async |about| anyhow::Ok(Template::new(&ask(&scene, "fra1", about).await?, &id));
        let trunk = |id: &str| About::Trunk(TrunkQuestion { trunk_id: id.into(), seconds: 900 });
        Ok(Self {
            sides: [
                Side::record(&scene, "fra1", &id).await?,
                Side::record(&scene, "iad1", &id).await?,
            ],
            recorded: Template::new(field(&mut ended, "/recorded")?, &ended_id),
            facts: template(About::Facts(FactsQuestion { seconds: 600, call_id: String::new() }))
                .await?,
            paths: template(About::Paths(PathsQuestion::default())).await?,
            trunk: template(trunk("carrier-fra1")).await?,
            idle_trunk: template(trunk("carrier-sin1")).await?,
            sources: ask(&scene, "fra1", About::Sources(SourcesQuestion::default())).await?,
        })
    }

    /// Returns a POP's document. Its own first call, whose number is that of the POP, supplies the names.
    pub(super) fn answer(&self, pop: usize, about: &About) -> Result<String> {
        let document = match about {
            About::Facts(_) => self.facts(pop)?,
            About::Legs(question) => self.legs(pop, question)?,
            About::Calls(question) => self.calls(pop, question)?,
            About::Paths(_) => self.paths(pop)?,
            About::Sources(_) => self.sources.clone(),
            About::Trunk(question) if question.trunk_id.ends_with(&pop_id(pop)) => {
                self.trunk.fill(pop)?
            }
            About::Trunk(_) => self.idle_trunk.fill(pop)?,
            other => bail!("the script has no answer to {other:?}"),
        };
        Ok(document.to_string())
    }

    fn side(&self, pop: usize, call: usize) -> &Side {
        let [caller, callee] = &self.sides;
        if call % POPS == pop { caller } else { callee }
    }

    fn facts(&self, pop: usize) -> Result<Value> {
        let mut facts = self.facts.fill(pop)?;
        *field(&mut facts, "/unix_ms")? = json!(u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?);
        *field(&mut facts, "/calls")? = json!(LEGS);
        for name in ["calls", "attempts", "answered"] {
            *field(&mut facts, &format!("/trunks/carrier-{}/{name}", pop_id(pop)))? = json!(LEGS);
        }
        let mut link = field(&mut facts, &format!("/links/{}", pop_id((pop + 1) % POPS)))?.take();
        *field(&mut link, "/calls")? = json!(CALLS / POPS / DISTANCES.len());
        *field(&mut link, "/loss")? =
            json!(if pop.is_multiple_of(LOSSY_EVERY) { 0.03 } else { 0.0 });
        let peers = DISTANCES.iter().flat_map(|far| [pop + far, pop + POPS - far]);
        let links: Map<_, _> = peers.map(|peer| (pop_id(peer % POPS), link.clone())).collect();
        *field(&mut facts, "/links")? = links.into();
        Ok(facts)
    }

    fn legs(&self, pop: usize, question: &LegsQuestion) -> Result<Value> {
        if let Some(call) = find_call(&question.text, pop) {
            return self.side(pop, call).ladder.fill(call);
        }
        let limit = if question.text.is_empty() { question.limit as usize } else { 0 };
        let mut live = Vec::new();
        let mut recorded = Vec::new();
        for call in calls_at(pop).take(limit) {
            let mut leg = self.side(pop, call).leg.fill(call)?;
            let started = field(&mut leg, "/started")?;
            let second = started.as_str().and_then(|time| time.get(..19)).context("no start")?;
            *started = json!(format!("{second}.{call:06}Z"));
            live.push(leg);
            if question.from_ms == 0 {
                let ended = self.recorded.fill(CALLS + pop + recorded.len() * POPS)?;
                recorded.extend(ended.as_array().into_iter().flatten().cloned());
            }
        }
        let mut document = self.side(pop, pop).ladder.fill(pop)?;
        *field(&mut document, "/legs")? = live.into();
        *field(&mut document, "/recorded")? = recorded.into();
        Ok(document)
    }

    fn calls(&self, pop: usize, question: &CallsQuestion) -> Result<Value> {
        if let Some(call) = find_call(&question.call_id, pop) {
            return self.side(pop, call).call.fill(call);
        }
        let page = calls_at(pop).take(question.page_size as usize);
        let page: Result<Value> =
            page.map(|call| self.side(pop, call).summary.fill(call)).collect();
        let mut document = self.side(pop, pop).call.fill(pop)?;
        *field(&mut document, "/calls")? = page?;
        *field(&mut document, "/sound")? = Value::Null;
        Ok(document)
    }

    fn paths(&self, pop: usize) -> Result<Value> {
        let mut document = self.paths.fill(pop)?;
        let mut path = field(&mut document, "/peers/1")?.take();
        let mut peers = Vec::new();
        for peer in (0..POPS).filter(|peer| *peer != pop) {
            *field(&mut path, "/peer")? = json!(pop_id(peer));
            peers.push(path.clone());
        }
        *field(&mut document, "/peers")? = peers.into();
        Ok(document)
    }
}
