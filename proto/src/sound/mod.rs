//! Sound as application nodes and `desk` have it: 16-bit samples at 8 kHz, in frames of 20 ms.

#[cfg(feature = "mp3")]
pub mod decode;
pub mod file;
pub mod language;
pub mod model;

pub const RATE: usize = 8000;
pub const FRAME: usize = 160;

pub type Frame = [i16; FRAME];
pub type Sound = std::sync::Arc<[i16]>;

/// Returns the mean amplitude.
pub fn level(frame: &[i16]) -> u32 {
    frame.iter().map(|s| u32::from(s.unsigned_abs())).sum::<u32>() / frame.len().max(1) as u32
}

/// Tells speech from the noise of the line by its level.
#[derive(Debug, Default)]
pub struct VoiceDetector {
    /// The mean amplitude between words: it falls at once and rises slowly.
    noise: u32,
    loud_frames: u32,
    pub has_spoken: bool,
    /// Frames since the last speech, or since the beginning.
    pub quiet_frames: u32,
}

impl VoiceDetector {
    /// About -43 and -30 dBFS: nothing below the minimum is speech, and everything above the
    /// maximum is.
    pub const THRESHOLD_MIN: u32 = 200;
    const THRESHOLD_MAX: u32 = 900;
    /// Anything shorter is a click.
    const SPEECH_FRAMES_MIN: u32 = 4;

    /// Takes the first frame for noise. By default, a noisy line counts as speech for some seconds.
    pub fn expecting_noise() -> Self {
        Self { noise: Self::THRESHOLD_MAX, ..Self::default() }
    }

    pub fn process_audio(&mut self, frame: &Frame) {
        let level = level(frame);
        self.noise = level.min(self.noise + 2);
        let loud = level > (3 * self.noise).clamp(Self::THRESHOLD_MIN, Self::THRESHOLD_MAX);
        self.loud_frames = if loud { self.loud_frames + 1 } else { 0 };
        let speaks = self.loud_frames >= Self::SPEECH_FRAMES_MIN;
        self.has_spoken |= speaks;
        self.quiet_frames = if speaks { 0 } else { self.quiet_frames + 1 };
    }
}
