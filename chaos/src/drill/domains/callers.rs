//! A domain's callers. Each sends a tone, and hears the menu's tone, the music's, or its own from an agent.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use pop_media::codec::Codec;
use proto::time::Instant;

use crate::drill::agents::{CALLING, numbered};
use crate::drill::file::Domain;
use crate::endpoint::tones::TonePhone;
use crate::endpoint::{self, Agent, Config, Dial, Report};
use crate::lab::{Mesh, SIP_PORT, Site};
use crate::wait::eventually;

pub(super) const MENU_HZ: u16 = 500;
pub(super) const MUSIC_HZ: u16 = 700;
const FIRST_CALLER_HZ: u16 = 1_000;
/// Above the numbers of the carriers' calls.
const FIRST_NUMBER: u32 = 500_000;
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const END_TIMEOUT: Duration = Duration::from_secs(8);
/// A tone counts as heard if this much of the last half second had it.
const FRAMES_MIN: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Menu,
    Queue,
    Agent,
}

pub(super) struct Caller {
    pub(super) number: String,
    pub(super) site: Site,
    /// Where it is when the fault comes.
    pub(super) stage: Stage,
    /// From the key that chose the queue, which starts the recording, until it heard the queue or the agent.
    pub(super) queued: Option<Range<Instant>>,
    tone: TonePhone,
    call: u64,
}

impl Caller {
    /// Returns when it heard what belongs to a stage.
    pub(super) fn heard(&self, stage: Stage, period: &Range<Instant>) -> Vec<Instant> {
        let hz = match stage {
            Stage::Menu => MENU_HZ,
            Stage::Queue => MUSIC_HZ,
            Stage::Agent => self.tone.hz,
        };
        self.tone.hearing().times(hz, period)
    }

    fn is_at(&self, stage: Stage) -> bool {
        let now = endpoint::now();
        self.heard(stage, &(now.before(Duration::from_millis(500))..now)).len() >= FRAMES_MIN
    }

    async fn reach(&self, stage: Stage) -> Result<()> {
        let what = format!("{} at {} reaches the stage {stage:?}", self.number, self.site.id);
        eventually(&what, STEP_TIMEOUT, async || Ok(self.is_at(stage).then_some(()))).await
    }

    async fn choose_queue(&mut self, endpoint: &Agent, next: Stage) -> Result<()> {
        endpoint.press(self.call, "1");
        let key = endpoint::now();
        let reached = self.reach(next).await;
        let heard = self.heard(next, &(key..endpoint::now()));
        self.queued = Some(key..heard.first().copied().unwrap_or(key));
        reached
    }
}

pub(super) struct Callers {
    /// In the order in which agents must take them.
    pub(super) all: Vec<Caller>,
    /// By POP. They also answer the campaign's calls.
    endpoints: BTreeMap<String, Agent>,
}

impl Callers {
    pub(super) fn port(position: usize) -> Result<u16> {
        Ok(SIP_PORT + 2 + u16::try_from(position)?)
    }

    /// `position` is that of the domain.
    pub(super) fn new(mesh: &Mesh, domain: &Domain, position: usize) -> Result<Self> {
        let mut endpoints = BTreeMap::new();
        for site in mesh.sites() {
            let config = Config::beside(site, Self::port(position)?);
            endpoints.insert(site.id.clone(), Agent::start(Config { packet_log: true, ..config })?);
        }
        let counts = [
            (Stage::Agent, domain.agents),
            (Stage::Queue, domain.waiting),
            (Stage::Menu, domain.in_menu),
        ];
        let stages =
            counts.into_iter().flat_map(|(stage, count)| std::iter::repeat_n(stage, count.into()));
        let all =
            (0..).zip(stages).zip(mesh.sites().iter().cycle()).map(|((index, stage), site)| {
                Caller {
                    number: numbered(CALLING, position, FIRST_NUMBER + u32::from(index)),
                    site: site.clone(),
                    stage,
                    queued: None,
                    tone: TonePhone::new(FIRST_CALLER_HZ + index % 20 * 100),
                    call: 0,
                }
            });
        Ok(Self { all: all.collect(), endpoints })
    }

    /// Brings one caller after the other to its stage.
    pub(super) async fn dial(&mut self, hotline: &str) -> Result<()> {
        for caller in &mut self.all {
            let endpoint = self.endpoints.get(&caller.site.id).context("no endpoint")?;
            endpoint.add_tone(&caller.number, caller.tone.clone());
            caller.call =
                endpoint.dial(Dial::new(caller.site.sip, &caller.number, hotline, Codec::Pcmu));
            caller.reach(Stage::Menu).await?;
            if caller.stage != Stage::Menu {
                caller.choose_queue(endpoint, caller.stage).await?;
            }
        }
        Ok(())
    }

    /// Sends those in the menu to the queue, and frees one agent at a time.
    ///
    /// Returns a complaint for each caller who was not the next to be answered.
    pub(super) async fn drain(&mut self) -> Result<Vec<String>> {
        let mut complaints = Vec::new();
        for caller in self.all.iter_mut().filter(|caller| caller.stage == Stage::Menu) {
            let endpoint = self.endpoints.get(&caller.site.id).context("no endpoint")?;
            let queued = caller.choose_queue(endpoint, Stage::Queue).await;
            complaints.extend(queued.err().map(|why| why.to_string()));
        }
        let mut waiting = self.all.iter().filter(|caller| caller.stage != Stage::Agent);
        for caller in &self.all {
            self.endpoints.get(&caller.site.id).context("no endpoint")?.hang_up(caller.call);
            if let Some(next) = waiting.next() {
                complaints.extend(next.reach(Stage::Agent).await.err().map(|why| why.to_string()));
            }
        }
        Ok(complaints)
    }

    /// Waits for the end of all calls, and returns their reports.
    pub(super) async fn take_reports(&self) -> Result<Vec<Report>> {
        let endpoints = || self.endpoints.values();
        let have_ended = async || Ok(endpoints().all(|it| it.live().is_empty()).then_some(()));
        if eventually("the calls end", END_TIMEOUT, have_ended).await.is_err() {
            endpoints().for_each(Agent::give_up);
            eventually("the calls are given up", STEP_TIMEOUT, have_ended).await?;
        }
        Ok(endpoints().map(Agent::reports).collect::<Result<Vec<_>>>()?.concat())
    }
}
