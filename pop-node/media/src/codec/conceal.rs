//! Loss concealment by repeating pitch periods, after the idea of ITU-T G.711 Appendix I.
//!
//! Unlike the appendix it delays nothing: the first repeated period is bent to begin where the last real
//! sample ended. It repeats one period, after 10 ms two, to avoid a buzz; it fades from the beginning and is
//! silent after 50 ms. It is used for PCMU, PCMA and G.722; Opus conceals itself.
//!
//! Window, lags and fade were chosen by PESQ of two voices at 5 % random loss, 48 patterns: the
//! appendix's (20 ms, 5 to 15 ms, fade from 10 ms on) give 3.19, these 3.35; silence 2.79.
#![allow(
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "history is longer than two of the longest pitch periods and the window; audio arithmetic"
)]

/// Windows of this length are compared to find the pitch.
const WINDOW_MS: usize = 7;
/// Made-up audio fades to silence within this time.
const FADE_MS: usize = 50;
/// At most this many pitch periods are repeated.
const PERIODS: usize = 2;

#[derive(Debug, Clone)]
pub struct Concealer {
    rate: usize,
    /// The last 50 ms of output, oldest first.
    history: Vec<i16>,
    loss: Option<Loss>,
}

#[derive(Debug, Clone)]
struct Loss {
    pitch: usize,
    /// The end of `history` as it was, its last quarter period bent to lead to its own beginning.
    cycle: Vec<f32>,
    /// The next sample of `cycle` has this index.
    at: usize,
    /// Samples synthesized so far.
    made: usize,
    /// The first repeated sample lacks this much to continue the last real one.
    step: f32,
}

impl Concealer {
    /// `rate` is in samples per second.
    pub fn new(rate: u32) -> Self {
        let rate = rate as usize;
        Self { rate, history: vec![0; rate / 20], loss: None }
    }

    fn ms(&self, ms: usize) -> usize {
        self.rate * ms / 1_000
    }

    /// Takes real audio; after a loss its beginning is faded in over the made-up one.
    pub fn receive(&mut self, pcm: &mut [i16]) {
        if let Some(mut loss) = self.loss.take() {
            // Appendix I takes a quarter period plus 4 ms per 10 ms lost, at most 10 ms.
            let lost_ms = loss.made * 1_000 / self.rate;
            let overlap = loss.pitch / 4 + self.ms(4) * (lost_ms.saturating_sub(10) / 10);
            let overlap = overlap.min(self.ms(10)).min(pcm.len());
            for (n, sample) in pcm.iter_mut().take(overlap).enumerate() {
                let weight = (n + 1) as f32 / (overlap + 1) as f32;
                let made = self.make(&mut loss);
                *sample = (f32::from(*sample) * weight + made * (1.0 - weight)).round() as i16;
            }
        }
        self.remember(pcm);
    }

    /// Fills `out` with made-up audio.
    pub fn conceal(&mut self, out: &mut [i16]) {
        let mut loss = self.loss.take().unwrap_or_else(|| self.begin());
        for sample in out.iter_mut() {
            *sample = self.make(&mut loss).round() as i16;
        }
        self.loss = Some(loss);
        self.remember(out);
    }

    fn remember(&mut self, pcm: &[i16]) {
        let keep = self.history.len();
        let new = &pcm[pcm.len().saturating_sub(keep)..];
        self.history.drain(..new.len());
        self.history.extend_from_slice(new);
    }

    fn begin(&self) -> Loss {
        let pitch = pitch(&self.history, self.rate);
        let mut loss = Loss { pitch, cycle: Vec::new(), at: 0, made: 0, step: 0.0 };
        loss.cycle = cycle(&self.history, pitch, PERIODS);
        let end = self.history.len();
        loss.step = f32::from(self.history[end - 1]) - f32::from(self.history[end - pitch - 1]);
        // The newest period comes first.
        loss.at = (PERIODS - 1) * pitch;
        loss
    }

    fn make(&self, loss: &mut Loss) -> f32 {
        let sample = loss.cycle[loss.at];
        let ramp = (loss.pitch / 4).max(1);
        let bend = loss.step * (1.0 - (loss.made + 1) as f32 / ramp as f32).max(0.0);
        loss.at += 1;
        if loss.at == loss.cycle.len() {
            let periods = if loss.made < self.ms(10) { 1 } else { PERIODS };
            loss.at -= periods * loss.pitch;
        }
        let faded = loss.made as f32 / self.ms(FADE_MS) as f32;
        loss.made += 1;
        (sample + bend) * (1.0 - faded).max(0.0)
    }
}

/// Returns the lag of 2.5 to 15 ms (66 to 400 Hz) at which the last 7 ms best resemble what came before. A
/// longer window finds the pitch more surely, but of what was said earlier.
fn pitch(history: &[i16], rate: usize) -> usize {
    let window = rate * WINDOW_MS / 1_000;
    let newest = &history[history.len() - window..];
    let score = |lag: usize| {
        let older = &history[history.len() - window - lag..history.len() - lag];
        let (mut cross, mut energy) = (0.0_f32, 1.0_f32);
        for (&a, &b) in newest.iter().zip(older) {
            cross += f32::from(a) * f32::from(b);
            energy += f32::from(b) * f32::from(b);
        }
        cross / energy.sqrt()
    };
    let best = |lags: &mut dyn Iterator<Item = usize>| {
        lags.map(|lag| (lag, score(lag))).max_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |b| b.0)
    };
    let low = rate / 400;
    let high = rate * 3 / 200;
    let coarse = best(&mut (low..=high).step_by(2)).max(low);
    best(&mut (coarse.saturating_sub(1).max(low)..=(coarse + 1).min(high))).max(low)
}

/// Returns the last `periods` pitch periods, the end of each bent to lead into the period's beginning.
fn cycle(history: &[i16], pitch: usize, periods: usize) -> Vec<f32> {
    let start = history.len() - periods * pitch;
    let mut cycle: Vec<f32> = history[start..].iter().map(|&s| f32::from(s)).collect();
    let quarter = pitch / 4;
    let length = cycle.len();
    for n in 0..quarter {
        let weight = (n + 1) as f32 / quarter as f32;
        // What came a period earlier continues into the newest period's beginning.
        let before = cycle[length - pitch - quarter + n];
        let end = &mut cycle[length - quarter + n];
        *end = *end * (1.0 - weight) + before * weight;
    }
    cycle
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voice(n: usize, rate: usize) -> i16 {
        let t = n as f64 / rate as f64;
        let tone = |hz: f64, level: f64| level * (std::f64::consts::TAU * hz * t).sin();
        (tone(125.0, 6_000.0) + tone(250.0, 3_000.0) + tone(750.0, 1_500.0)) as i16
    }

    #[test]
    fn a_periodic_voice_goes_on_and_fades() {
        for rate in [8_000, 16_000] {
            let mut concealer = Concealer::new(rate);
            let rate = rate as usize;
            let mut pcm: Vec<i16> = (0..rate / 10).map(|n| voice(n, rate)).collect();
            concealer.receive(&mut pcm);
            let mut made = vec![0; rate / 100];
            concealer.conceal(&mut made);
            let error: f64 = made
                .iter()
                .enumerate()
                .map(|(n, &s)| {
                    let faded = 1.0 - n as f64 / (rate * FADE_MS / 1_000) as f64;
                    (f64::from(s) - f64::from(voice(rate / 10 + n, rate)) * faded).powi(2)
                })
                .sum();
            let power: f64 = made.iter().map(|&s| f64::from(s).powi(2)).sum();
            assert!(error < power / 100.0, "{rate}: {error} of {power}");
            let mut rest = vec![0; rate / 10];
            concealer.conceal(&mut rest);
            assert!(rest[rate * 6 / 100..].iter().all(|&s| s == 0));
        }
    }

    #[test]
    fn losses_leave_no_clicks() {
        let mut concealer = Concealer::new(8_000);
        let mut out = Vec::new();
        for frame in 0..50 {
            let mut pcm: Vec<i16> =
                (frame * 160..frame * 160 + 160).map(|n| voice(n, 8_000)).collect();
            if frame % 7 == 3 {
                concealer.conceal(&mut pcm);
            } else {
                concealer.receive(&mut pcm);
            }
            out.extend(pcm);
        }
        let largest = |pcm: &[i16]| {
            pcm.windows(2).map(|w| (i32::from(w[1]) - i32::from(w[0])).abs()).max().unwrap()
        };
        let clean: Vec<i16> = (0..8_000).map(|n| voice(n, 8_000)).collect();
        assert!(largest(&out) <= largest(&clean) * 5 / 4, "{} {}", largest(&out), largest(&clean));
    }

    #[test]
    fn silence_and_extremes_do_not_panic() {
        let mut concealer = Concealer::new(8_000);
        concealer.conceal(&mut [0; 7]);
        concealer.receive(&mut [i16::MIN; 3]);
        concealer.conceal(&mut [0; 960]);
        concealer.receive(&mut [i16::MAX; 2_000]);
        concealer.receive(&mut []);
        concealer.conceal(&mut []);
    }
}
