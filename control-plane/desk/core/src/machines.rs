//! Answering-machine detection by the cadence of a greeting, and by the beep.
//!
//! A person says a few words and waits. Doubt counts as a person.

use proto::sound::{Frame, VoiceDetector, level};

/// All in frames of 20 ms.
const DEADLINE: u32 = 195;
const GREETING_MIN: u32 = 135;
const PAUSE: u32 = 35;
const BEEP: u32 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answerer {
    Person,
    Machine,
}

#[derive(Debug, Default)]
pub struct Detector {
    voice: VoiceDetector,
    frames: u32,
    /// Since the speech began.
    greeting: u32,
    /// The cosine of the tone's step, and for how long it has lasted.
    tone: (f64, u32),
}

/// Returns the cosine of the step of a pure tone from 400 Hz to 2.5 kHz.
fn find_tone(frame: &Frame) -> Option<f64> {
    // Of a sine, each sample's neighbours add up to a fixed multiple of it.
    let (mut own, mut sum, mut both) = (0.0, 0.0, 0.0);
    for [before, sample, after] in frame.array_windows().map(|three| three.map(f64::from)) {
        own += sample * sample;
        sum += (before + after) * (before + after);
        both += sample * (before + after);
    }
    let cosine = both / own / 2.0;
    let is_pure = (sum - both * both / own) / own < 0.004 * (1.0 - cosine * cosine) * 4.0;
    (level(frame) > VoiceDetector::THRESHOLD_MIN && is_pure && (-0.39..0.952).contains(&cosine))
        .then_some(cosine)
}

impl Detector {
    /// Takes the callee's audio from the answer on, and decides within 3.9 s.
    pub fn push(&mut self, frame: &Frame) -> Option<Answerer> {
        self.voice.process_audio(frame);
        self.frames += 1;
        self.greeting += u32::from(self.voice.has_spoken);
        self.tone = match find_tone(frame) {
            Some(cosine) if (cosine - self.tone.0).abs() < 0.002 => (self.tone.0, self.tone.1 + 1),
            found => (found.unwrap_or(2.0), 1),
        };
        let spoken = self.greeting.saturating_sub(self.voice.quiet_frames);
        if self.tone.1 >= BEEP {
            Some(Answerer::Machine)
        } else if self.voice.has_spoken && self.voice.quiet_frames >= PAUSE {
            Some(Answerer::Person)
        } else if self.frames < DEADLINE {
            None
        } else {
            Some(if spoken >= GREETING_MIN { Answerer::Machine } else { Answerer::Person })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is 100 ms of noise (`#`), of a beep (`-`) or of silence.
    fn judge(script: &str) -> (Answerer, usize) {
        let mut detector = Detector::default();
        let mut seed = 1_u32;
        let kinds = script.chars().chain(std::iter::repeat('.')).flat_map(|kind| [kind; 5]);
        let mut frames = kinds.enumerate().map(|(index, kind)| {
            std::array::from_fn(|at| {
                seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let beep = ((index * 160 + at) as f64 * 0.77).sin() * 5_000.0;
                match kind {
                    '#' => (seed >> 16) as i16 / 8,
                    '-' => beep as i16,
                    _ => 0,
                }
            })
        });
        (1..).find_map(|count| Some((detector.push(&frames.next()?)?, count * 20))).unwrap()
    }

    #[test]
    fn only_a_long_greeting_or_a_beep_is_a_machine() {
        assert_eq!(judge("...######"), (Answerer::Person, 1_600));
        assert_eq!(judge(""), (Answerer::Person, 3_900));
        assert_eq!(judge("..####........############################").0, Answerer::Person);
        assert_eq!(judge("..................########################").0, Answerer::Person);
        assert_eq!(judge("...########...###########..##############"), (Answerer::Machine, 3_900));
        assert_eq!(judge("..######...----"), (Answerer::Machine, 1_300));
    }
}
