//! Inputs for campaigns and forecasts: scripted greetings, and the calls of a bank.

use anyhow::{Context as _, Result};
use chaos::rng::Rng;
use desk_core::machines::{Answerer, Detector};
use jiff::civil::Date;
use proto::g711::{ulaw_decode, ulaw_encode};

use super::engines::speak;

/// A voice, and what it says. `|` is a pause of a second in which a person waits, and `~` a beep.
pub const PEOPLE: [(&str, &str); 14] = [
    ("en-us", "Hello?"),
    ("en-us", "Hello?|Hello, who is this?"),
    ("en", "Yes, speaking."),
    ("en", "Hi, who's calling please?"),
    ("en", "Good morning, reception."),
    ("en", "Accounts, how can I help?"),
    ("en-us", "Hang on a second.|Okay, hello?"),
    ("en", ""),
    ("es", "¿Sí, dígame?"),
    ("es", "Bueno.|¿Quién habla?"),
    ("de", "Hallo, wer ist da?"),
    ("de", "Werkstatt, guten Tag."),
    ("fr", "Allô, oui, bonjour?"),
    ("pt", "Alô, quem fala?"),
];
pub const MACHINES: [(&str, &str); 14] = [
    (
        "en-us",
        "The person you are calling is not available. Please leave a message after the tone.~",
    ),
    ("en-us", "Your call has been forwarded to an automated voice messaging system.~"),
    (
        "en",
        "Sorry, we can't come to the phone right now, but leave your number and we'll call back.~",
    ),
    ("en", "Hi, you've reached the workshop. Our opening hours are nine to five.~"),
    ("en", "Welcome to the voicemail service. The mailbox is full."),
    ("en-us", "Leave a message.~"),
    ("en", "Hello!|Just kidding, this is my voicemail.~"),
    ("en", "~"),
    ("es", "El número al que llama no está disponible. Deje su mensaje después de la señal.~"),
    ("es", "Buzón de voz. La llamada se cobrará al terminar los tonos siguientes.~"),
    (
        "de",
        "Der gewünschte Teilnehmer ist zurzeit nicht erreichbar. Bitte sprechen Sie nach dem Ton.~",
    ),
    ("de", "Guten Tag, Sie rufen außerhalb unserer Geschäftszeiten an.~"),
    ("fr", "Vous êtes bien sur le répondeur. Laissez votre message après le bip.~"),
    ("pt", "Sua chamada está sendo encaminhada para a caixa de mensagens.~"),
];

/// Returns a greeting after G.711, with a random voice, level, start, noise and beep.
pub async fn make_greeting(voice: &str, script: &str, rng: &mut Rng) -> Result<Vec<i16>> {
    let variant =
        ["m1", "m3", "m7", "f2", "f4"].get(rng.below(5) as usize).context("no variant")?;
    let mut samples = vec![0; 800 + rng.below(5_600) as usize];
    for (index, part) in
        script.trim_end_matches('~').split('|').filter(|it| !it.is_empty()).enumerate()
    {
        samples.resize(samples.len() + if index > 0 { 8_000 } else { 0 }, 0);
        samples.extend(speak(&format!("{voice}+{variant}"), part).await?);
    }
    samples.resize(samples.len() + 2_400, 0);
    let step = std::f64::consts::TAU * (440.0 + rng.next_f64() * 1_000.0) / 8_000.0;
    let beep = (0..3_200).map(|at| (8_000.0 * (step * f64::from(at)).sin()) as i16);
    samples.extend(beep.filter(|_| script.ends_with('~')));
    samples.resize(samples.len().max(40_000), 0);
    let (gain, noise) = (0.3 + 0.7 * rng.next_f64(), 200.0 * rng.next_f64());
    let send = |sample: i16| {
        ulaw_decode(ulaw_encode((f64::from(sample) * gain + noise * (rng.next_f64() - 0.5)) as i16))
    };
    Ok(samples.into_iter().map(send).collect())
}

/// Returns the share of so many variants of each greeting that is taken for a machine within 4 s.
pub async fn count_machines(scripts: &[(&str, &str)], variants: u32, seed: u64) -> Result<f64> {
    let mut rng = Rng::new(seed);
    let mut machines = 0_u32;
    for (voice, script) in scripts.iter().flat_map(|it| std::iter::repeat_n(it, variants as usize))
    {
        let samples = make_greeting(voice, script, &mut rng).await?;
        let mut detector = Detector::default();
        let verdict = samples.as_chunks().0.iter().take(200).find_map(|frame| detector.push(frame));
        machines += u32::from(verdict == Some(Answerer::Machine));
    }
    Ok(f64::from(machines) / f64::from(variants) / scripts.len() as f64)
}

/// Returns the days of `bank-calls.csv`, each with its 28 half hours from 07:00.
pub fn read_bank_calls() -> Result<Vec<(Date, Vec<u32>)>> {
    let text = std::fs::read_to_string(crate::root().join("../shared/data/bank-calls.csv"))?;
    let read = |line: &str| {
        let (date, counts) = line.split_once(',').context("no date")?;
        let counts = counts.split(',').map(str::parse).collect::<Result<Vec<u32>, _>>()?;
        Ok((date.parse()?, counts.chunks_exact(6).map(|six| six.iter().sum()).collect()))
    };
    text.lines().skip(1).map(read).collect()
}
