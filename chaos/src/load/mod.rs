//! `chaos load`: calls through a user's own mesh, from one SIP address of this process to another.
//!
//! Three things keep it from ringing people: numbers are of a reserved area code unless the user
//! insists, one call must arrive here before a second is placed, and any call that rings elsewhere
//! stops the run.

mod tally;

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use pop_media::codec::Codec;
use proto::e164::E164;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tally::Tally;

use crate::drill::units;
use crate::endpoint::{Agent, CALLS_MAX, Config, Dial};
use crate::screen::Screen;

/// The North American plan keeps the area codes N9X for its expansion, so they have no subscribers.
const RESERVED_CODE: &str = "+1299";
/// In the range for fiction.
const CALLER: &str = "+12025550100";
/// Each call has its own number: the prefix and so many digits.
const DIGITS: usize = 6;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The rest is room for calls that ring or end.
const CONCURRENT_MAX: usize = CALLS_MAX * 9 / 10;
/// RTP and RTCP of both sides of each call, and some more.
const FILES_NEEDED: u64 = 4 * CALLS_MAX as u64 + 100;
/// `--find-limit` raises the rate by this factor.
const STEP: f64 = 1.5;

/// Options of `chaos load`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  chaos load --target 192.0.2.10:5060 --caller 192.0.2.99:5060 \
    --callee 192.0.2.99:5062 \\\n    --prefix +12992 --duration 60s --rate 10\n\n\
    The mesh needs a trunk with this host as its source and the --callee as its address, and a route from the\n\
    prefix to that trunk. Exit code 0: at least 98 % were answered and none was dropped; 1: not so; 2: no result.")]
pub struct Options {
    /// SIP address (UDP) of a POP; repeat it to call several in turn
    #[arg(long, required = true, value_name = "IP:PORT")]
    target: Vec<SocketAddr>,
    /// Local SIP address that places the calls
    #[arg(long, value_name = "IP:PORT")]
    caller: SocketAddr,
    /// Local SIP address that answers them
    #[arg(long, value_name = "IP:PORT")]
    callee: SocketAddr,
    /// Start of the called numbers, such as +12992; six digits are added
    #[arg(long)]
    prefix: String,
    /// Allow a prefix outside +1299, which has no subscribers. If the route is wrong, the first call rings a real number
    #[arg(long)]
    allow_real_numbers: bool,
    /// How long to place calls, such as 60s or 10min
    #[arg(long, value_parser = units::duration)]
    duration: Duration,
    /// New calls per second, whether or not earlier ones were answered
    #[arg(long, default_value_t = 1.0)]
    rate: f64,
    /// Length of each call
    #[arg(long, value_parser = units::duration, default_value = "30s")]
    hold: Duration,
    /// The codec that callers offer
    #[arg(long, default_value = "PCMU", ignore_case = true, value_parser = ["PCMU", "PCMA", "G722", "opus"])]
    codec: String,
    /// Callers require SRTP
    #[arg(long)]
    srtp: bool,
    /// Share of the calls that carry audio
    #[arg(long, value_parser = units::percent, default_value = "100%")]
    audio: f64,
    /// Each side answers 503 to more re-INVITEs per second than this, as a carrier would
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reinvite_rate: Option<u32>,
    /// Repeat at 1.5 times the rate until fewer than 98 % are answered
    #[arg(long)]
    find_limit: bool,
}

impl Options {
    fn check(&self) -> Result<()> {
        let Self { prefix, rate, .. } = self;
        if let Err(why) = E164::parse(&format!("{prefix}{}", "0".repeat(DIGITS))) {
            bail!("--prefix {prefix:?} with six more digits {why}: write {RESERVED_CODE}2");
        }
        ensure!(
            self.allow_real_numbers || prefix.starts_with(RESERVED_CODE),
            "--prefix {prefix} may have real subscribers: route {RESERVED_CODE}2 to the test trunk and use that, or add --allow-real-numbers"
        );
        ensure!((0.01..=10_000.0).contains(rate), "--rate is {rate}: write 0.01 to 10000");
        for (flag, time) in [("--duration", self.duration), ("--hold", self.hold)] {
            ensure!((1..=86_400).contains(&time.as_secs()), "{flag} must be from 1s to a day");
        }
        for (flag, address) in [("--caller", self.caller), ("--callee", self.callee)] {
            let is_exact = !address.ip().is_unspecified() && address.port() != 0;
            ensure!(is_exact, "{flag} is {address}: write the address and port that POPs send to");
        }
        ensure!(
            self.fits(*rate),
            "--rate and --hold make more than {} concurrent calls: run several generators, each with its own prefix",
            concurrent_max()
        );
        Ok(())
    }

    fn fits(&self, rate: f64) -> bool {
        rate * self.hold.min(self.duration).as_secs_f64() <= concurrent_max() as f64
    }
}

/// Without sockets the callee would refuse calls, which would look like a limit of the mesh.
fn concurrent_max() -> u64 {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).min(FILES_NEEDED);
    CONCURRENT_MAX as u64 * files.saturating_sub(100) / (FILES_NEEDED - 100)
}

struct Generator<'a> {
    options: &'a Options,
    caller: Agent,
    callee: Agent,
    codec: Codec,
    placed: usize,
}

/// Returns whether the mesh carried the load. When `interrupted` ends, all calls are ended.
pub async fn run(
    options: &Options,
    screen: &mut Screen,
    interrupted: impl Future<Output = &str>,
) -> Result<bool> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    options.check()?;
    // POPs would take the Call-IDs of an earlier run for retransmissions.
    let seed = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_nanos() as u64;
    let start = |address| {
        let audio_percent = options.audio.round() as u8;
        let reinvite_rate = options.reinvite_rate;
        Agent::start(Config {
            seed,
            packet_log: true,
            audio_percent,
            reinvite_rate,
            ..Config::new(address)
        })
    };
    let codec = Codec::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(&options.codec));
    let mut generator = Generator {
        options,
        caller: start(options.caller).context("--caller")?,
        callee: start(options.callee).context("--callee")?,
        codec: codec.context("--codec is unknown")?,
        placed: 0,
    };
    let signal = tokio::select! {
        result = measure(&mut generator, screen) => return result,
        signal = interrupted => signal,
    };
    generator.hang_up().await;
    bail!("{signal}: all calls were ended, and there is no result")
}

async fn measure(generator: &mut Generator<'_>, screen: &mut Screen) -> Result<bool> {
    let options = generator.options;
    generator.probe().await?;
    let mut rate = options.rate;
    let mut carried = None;
    loop {
        screen.line(&format!("{rate:.1} calls per second for {} s", options.duration.as_secs()));
        let tally = generator.offer(rate, screen).await?;
        tally.lines().iter().for_each(|line| screen.line(line));
        let so_far = carried.map(|rate| format!("; the mesh carried {rate:.1} calls per second"));
        let so_far = so_far.unwrap_or_default();
        ensure!(
            !tally.is_late(),
            "no result, because this generator was too slow: lower --audio or run several{so_far}"
        );
        if !options.find_limit || !tally.is_carried() {
            carried.inspect(|rate| {
                screen.line(&format!(
                    "The limit is between {rate:.1} and {:.1} calls per second.",
                    rate * STEP
                ))
            });
            return Ok(tally.is_carried() || carried.is_some());
        }
        carried = Some(rate);
        rate *= STEP;
        ensure!(
            options.fits(rate),
            "the mesh carried {:.1} calls per second, and one generator holds no more: shorten --hold",
            rate / STEP
        );
    }
}

impl Generator<'_> {
    fn dial(&mut self, talk: Duration) -> String {
        // The last two digits decide whether a call has audio, so they must not count up.
        let number = self.placed / 100 * 100 % 1_000_000 + self.placed * 37 % 100;
        let to = format!("{}{number:0DIGITS$}", self.options.prefix);
        let targets = &self.options.target;
        if let Some(&proxy) = targets.get(self.placed % targets.len()) {
            self.caller.dial(Dial {
                proxy,
                from: CALLER.to_owned(),
                to: to.clone(),
                codecs: vec![self.codec],
                talk: Some(talk),
                digits: String::new(),
                srtp: self.options.srtp,
            });
        }
        self.placed += 1;
        to
    }

    /// Places one call through each POP in turn.
    async fn probe(&mut self) -> Result<()> {
        for target in &self.options.target {
            let number = self.dial(Duration::ZERO);
            let mut tally = Tally::new(1);
            let outcome = self.finish(&mut tally, ANSWER_TIMEOUT).await;
            if outcome.is_err() || !tally.is_carried() {
                let what = outcome.err().map_or_else(|| tally.failures(), |why| why.to_string());
                bail!(
                    "the first call through {target}, to {number}, did not arrive at --callee ({what}), so no more were placed: \
                     check the trunk's source and address, and `meshctl routes explain {number}`"
                );
            }
        }
        Ok(())
    }

    async fn offer(&mut self, rate: f64, screen: &mut Screen) -> Result<Tally> {
        let calls = (rate * self.options.duration.as_secs_f64()).ceil() as usize;
        let mut tally = Tally::new(calls);
        let began = Instant::now();
        let (mut polled, mut shown) = (began, began);
        for call in 0..calls {
            let due = began + Duration::from_secs_f64(call as f64 / rate);
            loop {
                if polled.elapsed() >= POLL_INTERVAL {
                    polled = Instant::now();
                    self.poll(&mut tally).await?;
                }
                if Instant::now() >= due {
                    break;
                }
                tokio::time::sleep_until(due.min(polled + POLL_INTERVAL).into()).await;
            }
            tally.note_dial(due.elapsed());
            self.dial(self.options.hold);
            if shown.elapsed() >= PROGRESS_INTERVAL {
                shown = Instant::now();
                screen.line(&format!(
                    "  {} of {calls} placed, {} in progress",
                    call + 1,
                    self.caller.open()
                ));
            }
        }
        self.finish(&mut tally, self.options.hold + ANSWER_TIMEOUT).await?;
        Ok(tally)
    }

    async fn poll(&self, tally: &mut Tally) -> Result<()> {
        for agent in [&self.caller, &self.callee] {
            tally.note_lateness(agent.take_lateness());
            tally.note_agent(&agent.live(), &agent.reports()?, self.options.audio);
        }
        let Some(number) = tally.find_stranger(Instant::now()) else { return Ok(()) };
        self.hang_up().await;
        bail!("the call to {number} reached somebody other than --callee: all calls were ended")
    }

    /// Waits for the calls to end, and ends those that take too long.
    async fn finish(&self, tally: &mut Tally, timeout: Duration) -> Result<()> {
        let began = Instant::now();
        while self.caller.open() > 0 && began.elapsed() < timeout {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.poll(tally).await?;
        }
        self.hang_up().await;
        self.poll(tally).await?;
        tokio::time::sleep(tally::ARRIVAL_TIMEOUT).await;
        self.poll(tally).await
    }

    async fn hang_up(&self) {
        self.caller.hang_up_all();
        let began = Instant::now();
        while self.caller.open() > 0 && began.elapsed() < Duration::from_secs(2) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.caller.give_up();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
