//! What the detector of in-band DTMF finds in G.711: short digits in noise, and none in speech.
//!
//! The detector was developed with Asterisk's English and Spanish prompts. Do not tune it with the voices here.

use std::f64::consts::TAU;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use chaos::rng::Rng;
use pop_media::codec::dtmf::Detector;
use pop_media::codec::{alaw_decode, alaw_encode, ulaw_decode, ulaw_encode};

use super::micro::cpu;
use super::{Table, Target};

const SOUNDS: &str = "/usr/share/asterisk/sounds";
const VOICES: [&str; 4] =
    ["fr_CA_f_June", "it_IT_f_Menardi", "it_IT_m_Carlo", "ru_RU_f_IvrvoiceRU"];
type Law = fn(i16) -> i16;
const LAWS: [(&str, Law); 2] =
    [("PCMU", |it| ulaw_decode(ulaw_encode(it))), ("PCMA", |it| alaw_decode(alaw_encode(it)))];
/// The low and the high tone of each event code (ITU-T Q.23).
const LOW_HZ: [u16; 16] =
    [941, 697, 697, 697, 770, 770, 770, 852, 852, 852, 941, 941, 697, 770, 852, 941];
const HIGH_HZ: [u16; 16] = [
    1336, 1209, 1336, 1477, 1209, 1336, 1477, 1209, 1336, 1477, 1209, 1477, 1633, 1633, 1633, 1633,
];
const DIGITS: u32 = 10_000;
const HOUR: f64 = 8_000.0 * 3_600.0;

pub(super) fn run(arguments: &[String]) -> Result<Table> {
    let sounds = Path::new(arguments.first().map_or(SOUNDS, String::as_str));
    let mut table = Table::new("dtmf");
    digits(&mut table);
    table.end_group("digits", Ok(()))?;
    let measured = speech(&mut table, sounds);
    table.end_group("speech", measured)?;
    Ok(table)
}

/// Returns the codes of the keys in audio, and how many of its packets of 20 ms are silenced.
fn detect(detector: &mut Detector, pcm: &[i16]) -> (Vec<u8>, usize) {
    let mut keys = Vec::new();
    let silenced = pcm.chunks(160).filter(|packet| detector.push(packet, &mut keys)).count();
    (keys.iter().map(|key| key.code).collect(), silenced)
}

/// Returns 50 ms of a key and 50 to 55 ms of pause, in Gaussian noise. Levels, twist and frequencies are anywhere
/// within what ITU-T Q.24 accepts.
fn digit(frequencies_hz: [u16; 2], snr_db: f64, rng: &mut Rng) -> Vec<i16> {
    let mut between =
        |low: f64, high: f64| low + (high - low) * rng.below(1 << 20) as f64 / f64::from(1 << 20);
    let low_dbm0 = between(-17.0, -8.0);
    let amplitudes =
        [low_dbm0, low_dbm0 + between(-8.0, 4.0)].map(|it| 22_827.0 * 10_f64.powf(it / 20.0));
    let steps = frequencies_hz.map(|hz| TAU * f64::from(hz) * between(0.985, 1.015) / 8_000.0);
    let phases = [between(0.0, TAU), between(0.0, TAU)];
    let power: f64 = amplitudes.iter().map(|it| it * it / 2.0).sum();
    let noise = (power / 10_f64.powf(snr_db / 10.0)).sqrt();
    let length = between(800.0, 840.0) as u32;
    let sample = |n: u32| {
        let tones = amplitudes.iter().zip(steps).zip(phases).filter(|_| n < 400);
        let tones: f64 = tones
            .map(|((amplitude, step), phase)| amplitude * (step * f64::from(n) + phase).sin())
            .sum();
        let gaussian = (-2.0 * between(1e-6, 1.0).ln()).sqrt() * between(0.0, TAU).cos();
        (tones + noise * gaussian) as i16
    };
    (0..length).map(sample).collect()
}

fn digits(table: &mut Table) {
    for (name, law) in LAWS {
        for (snr_db, target) in [
            (20_u8, Target::AtLeast(100.0)),
            (10, Target::AtLeast(100.0)),
            (6, Target::Informational),
        ] {
            let mut rng = Rng::new(snr_db.into());
            let mut detector = Detector::default();
            let keypad = (0_u8..).zip(LOW_HZ.into_iter().zip(HIGH_HZ)).collect::<Vec<_>>();
            let is_found = |&&(code, (low, high)): &&(u8, (u16, u16))| {
                let pcm = digit([low, high], f64::from(snr_db), &mut rng);
                detect(&mut detector, &Vec::from_iter(pcm.into_iter().map(law))).0 == [code]
            };
            let found = keypad.iter().cycle().take(DIGITS as usize).filter(is_found).count();
            let name = format!("{name}, {snr_db} dB above noise: digits found once, of {DIGITS}");
            table.record(&name, 100.0 * found as f64 / f64::from(DIGITS), target, "%");
        }
    }
}

/// Appends the audio of all WAV files below a directory, in the order of their names.
fn read_all(dir: &Path, pcm: &mut Vec<i16>) -> Result<()> {
    let entries = std::fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))?;
    let mut paths: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    paths.sort();
    for path in paths {
        if path.is_dir() {
            read_all(&path, pcm)?;
        } else if path.extension().is_some_and(|ending| ending == "wav") {
            let file = std::fs::read(&path)?;
            // A few prompts are empty.
            pcm.extend(app_core::sound::decode(&file).iter().flat_map(|samples| samples.iter()));
        }
    }
    Ok(())
}

fn speech(table: &mut Table, sounds: &Path) -> Result<()> {
    let spoken = super::unpack_spoken_digits()?;
    let mut pcm = Vec::new();
    for dir in VOICES.map(|voice| sounds.join(voice)).iter().chain([&spoken.path().to_owned()]) {
        read_all(dir, &mut pcm)?;
    }
    let hours = pcm.len() as f64 / HOUR;
    ensure!(hours >= 1.0, "only {hours:.2} hours of speech were found");
    table.record("speech", hours * 60.0, Target::Informational, "min");
    for (name, law) in LAWS {
        let pcm = Vec::from_iter(pcm.iter().copied().map(law));
        let before = cpu()?;
        let (keys, silenced) = detect(&mut Detector::default(), &pcm);
        let micros = (cpu()? - before).as_secs_f64() * 1e6 * 160.0 / pcm.len() as f64;
        table.record(&format!("{name}: false digits"), keys.len() as f64 / hours, 1.0, "/h");
        let silenced_ms = silenced as f64 * 20.0 / hours;
        table.record(
            &format!("{name}: speech silenced"),
            silenced_ms,
            Target::Informational,
            "ms/h",
        );
        table.record(&format!("{name}: CPU for 20 ms"), micros, Target::Informational, "µs");
    }
    Ok(())
}
