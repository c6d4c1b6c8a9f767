//! Benchmarks: measured figures beside a peer's or a bound, in the same run.
//!
//! A bound marked "Guard" detects a regression. Its comment gives the measured figure that it comes
//! from, and it leaves about 25 % for noise.

mod callers;
mod centre;
mod console;
mod control;
mod desk;
mod dtmf;
mod earlier;
mod edge;
mod feed;
mod gaps;
mod growth;
mod guard;
mod guarding;
mod latency;
mod load;
mod media;
mod memory;
mod micro;
mod operate;
mod paths;
mod phones;
mod poor;
mod programs;
mod row;
mod scale;
mod setup;
pub mod sip;
mod survive;
mod table;
mod traffic;
mod voice;
mod withdrawn;

use anyhow::Result;
pub use table::{Figure, Table, Target};

/// Name, and what it measures.
pub const BENCHES: [(&str, &str); 20] = [
    (
        "callers",
        "the share of synthetic abusive and honest calls that screening stops, and the time that screening and STIR verification add (about 1 min; [SEED…])",
    ),
    (
        "centre",
        "routing decisions with 10,000 waiting tickets and 1,000 agents, the time from a free agent to two-way audio, the failover and CPU of browsers, and conferences ([--quick] [routing phones agents browsers legs rooms])",
    ),
    (
        "console",
        "the console's bundle and first paint, what ten tabs cost a POP, its pages with 200 scripted POPs and 50,000 calls, and `meshctl apply` of 10,000 objects (about 5 min; [load tabs large apply])",
    ),
    (
        "control",
        "the control plane beside etcd (about 11 min, as root; [--quick] writes allocate reads watchers size leader region)",
    ),
    (
        "desk",
        "a look-up among a million contacts, the screen pop, erasure, messages under load, the bot and search on public data, speech with Whisper, campaigns, planning, and 1,000 agents (about 60 min; [lookup pop erase timeline load bot articles speech cards ordinary pacing machines forecast staffing size search views rules year sentiment])",
    ),
    (
        "dtmf",
        "in-band DTMF: digits of 50 ms in noise, and false digits in 100 minutes of recorded speech (under 1 min; [DIRECTORY of Asterisk's sounds])",
    ),
    (
        "edge",
        "set-ups of one POP on one core beside Asterisk and Kamailio, memory over 100,000 calls, OPTIONS to 1,000 trunks (under 5 min; [--quick] [cost earlier load options])",
    ),
    (
        "gaps",
        "the audio gap of five kinds of failover, ten runs each (about 20 min, as root; [--quick] [region leader browser worker supervisor]); pages in tests/out/gaps",
    ),
    (
        "growth",
        "CPU and memory of a POP at n and 10n, a million numbers, call set-up during 25,000 trunk changes (about 7 min, as root; [--quick] has a tenth; [trunks accounts changes numbers calls takeovers drains])",
    ),
    (
        "guard",
        "ten times the calls that a POP can carry, junk beside calls, a starved POP, caps in a partition; each also without its defence (as root; [--quick] [overload junk starved caps members])",
    ),
    (
        "media",
        "G.711 relayed beside rtpengine and bare forwarders, and between two POPs: CPU, loss, latency, memory, and the most calls on one core (about 24 min; [--quick] [relay-500 relay-900 shared-500 shared-900 srtp-800 threads threads-across memory memory-across most two-pops-100 two-pops-300 two-pops-1000 six-peers-300 churn veth-relay-500 veth-two-pops-300 veth-six-peers-300])",
    ),
    ("mesh", "set-up time, 200 calls across two POPs, added latency, idle memory (about 3 min)"),
    (
        "micro",
        "single steps of the media plane, CPU of one thread: relay, SRTP, codecs, noise suppression (about 20 s); beside each median the least",
    ),
    (
        "operate",
        "CPU of history, traces and scrapes at 1,000 calls, and a scrape of 50,000 series (about 1 min; [--quick] has a tenth)",
    ),
    (
        "paths",
        "what calls hear when an upstream falls silent, is withdrawn in BGP, loses or flaps, how they sound, and what a full BGP table and a mesh of 200 POPs cost (about 13 min; [--quick] [silent withdrawn loss sound lossy-mesh clean overhead flap feed row poor])",
    ),
    (
        "phones",
        "10,000 registered phones on one core, who rings 10 s after their POP is killed, and what their calls hear (about 5 min; [--quick] has 1,000, under 2 min; [calls crowd])",
    ),
    (
        "programs",
        "the first prompt, 500 menus on one core, delay to a bot and barge-in, what recording and relaying cost a POP (under 3 min; [--quick] has a tenth of the calls; [menus bots recorded relay])",
    ),
    (
        "scale",
        "a simulation of 15 sites that lose a region under a million calls (about 70 min and 21 GiB; [CALLS [SLOWDOWN [MEMBERS [RATE_DIVISOR]]]])",
    ),
    (
        "survive",
        "calls through the loss of POPs, regions and the control plane: the drills (about 2 h; [--quick] about 8 min; [kill silent region leader pause upstream control drain restart cost]); pages in tests/out/survive",
    ),
    (
        "voice",
        "PESQ of recorded calls with and without loss, cost of transcoding (about 6 min; [g711 opus fec compared busy full-core suppression])",
    ),
];

/// Runs a benchmark; `None`: no such name.
pub async fn run(name: &str, arguments: &[String]) -> Option<Result<Table>> {
    match name {
        "callers" => Some(callers::run(arguments)),
        "centre" => Some(centre::run(arguments).await),
        "console" => Some(console::run(arguments).await),
        "control" => Some(control::control(arguments).await),
        "desk" => Some(desk::run(arguments).await),
        "dtmf" => Some(dtmf::run(arguments)),
        "edge" => Some(edge::run(arguments).await),
        "growth" => Some(growth::run(arguments).await),
        "guard" => Some(guard::run(arguments).await),
        "mesh" => Some(mesh().await),
        "operate" => Some(operate::run(arguments).await),
        "paths" => Some(paths::run(arguments).await),
        "phones" => Some(phones::run(arguments).await),
        "programs" => Some(programs::run(arguments).await),
        "micro" => Some(micro::run()),
        "scale" => Some(scale::run(arguments)),
        "gaps" => Some(gaps::run(arguments).await),
        "survive" => Some(survive::run(arguments).await),
        "voice" => Some(voice::run(arguments).await),
        "media" => Some(media::run(arguments).await),
        _ => None,
    }
}

/// Processes that benchmarks start from their own binary; `None`: no such process.
pub fn process(name: &str, arguments: &[String]) -> Option<Result<()>> {
    let kind = arguments.first().map_or("", String::as_str);
    (name == media::BARE).then(|| media::bare(kind))
}

/// Returns a directory with the recordings `spoken-digits/DIGIT_SPEAKER_TAKE.wav`.
fn unpack_spoken_digits() -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    let archive = crate::root().join("../shared/data/spoken-digits.tar.gz");
    let unpacked =
        std::process::Command::new("tar").arg("xzf").arg(archive).current_dir(&dir).status()?;
    anyhow::ensure!(unpacked.success(), "the spoken digits cannot be unpacked");
    Ok(dir)
}

async fn mesh() -> Result<Table> {
    let mut table = Table::new("mesh");
    let measured = memory::idle(&mut table).await;
    table.end_group("idle memory", measured)?;
    let measured = setup::one_region(&mut table).await;
    table.end_group("set-up in one region", measured)?;
    let measured = setup::two_pops(&mut table).await;
    table.end_group("set-up over two POPs", measured)?;
    let measured = latency::two_pops(&mut table).await;
    table.end_group("latency", measured)?;
    let measured = load::two_pops(&mut table).await;
    table.end_group("load", measured)?;
    Ok(table)
}

/// The value below which `share` of the sorted values lie.
fn percentile(sorted: &[f64], share: f64) -> f64 {
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "an index into a short list"
    )]
    let index = ((sorted.len().saturating_sub(1)) as f64 * share).round() as usize;
    sorted.get(index).copied().unwrap_or(f64::NAN)
}

/// Returns the order of the candidates. Each turn begins with another, because the first place costs more.
fn rotate(turns: usize, candidates: usize) -> impl Iterator<Item = usize> {
    (0..turns).flat_map(move |turn| (0..candidates).map(move |place| (turn + place) % candidates))
}
