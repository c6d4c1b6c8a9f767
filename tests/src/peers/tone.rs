//! Who is heard: each party of a call plays a tone of its own. Unlike a score of speech, that does
//! not depend on how busy the machine is.

use std::f64::consts::TAU;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use chaos::wait::eventually;

use super::baresip::Baresip;

/// 20 ms at 8 kHz and 16 bits.
const FRAME_BYTES: usize = 320;
/// More than a jitter buffer holds of what was said before.
const FRAMES: usize = 25;

/// Waits until a phone has heard half a second of this tone, from now on.
pub async fn hear(phone: &Baresip, hz: u16, timeout: Duration) -> Result<()> {
    hear_in(&|| phone.heard().unwrap_or_default(), hz, timeout).await
}

/// The same for any recording that grows; `newest` says where it is.
pub async fn hear_in(newest: &dyn Fn() -> PathBuf, hz: u16, timeout: Duration) -> Result<()> {
    hear_frames(newest, hz, FRAMES, timeout).await
}

/// Waits until a phone has heard the first 20 ms of this tone, from now on.
pub async fn hear_onset(phone: &Baresip, hz: u16, timeout: Duration) -> Result<()> {
    hear_frames(&|| phone.heard().unwrap_or_default(), hz, 1, timeout).await
}

async fn hear_frames(
    newest: &dyn Fn() -> PathBuf,
    hz: u16,
    wanted: usize,
    timeout: Duration,
) -> Result<()> {
    let recording = || -> (PathBuf, Vec<u8>) {
        let path = newest();
        let bytes = std::fs::read(&path).unwrap_or_default();
        (path, bytes)
    };
    let (mut file, before) = recording();
    let mut read = before.len();
    let mut frames = 0;
    eventually(&format!("{hz} Hz is heard"), timeout, async || {
        let (path, bytes) = recording();
        // Each call has a recording of its own.
        if path != file || bytes.len() < read {
            file = path;
            read = 0;
        }
        for frame in bytes.get(read..).unwrap_or_default().chunks_exact(FRAME_BYTES) {
            read += FRAME_BYTES;
            frames += usize::from(is_tone(frame, hz));
        }
        Ok((frames >= wanted).then_some(()))
    })
    .await
}

/// Counts the pieces of 20 ms in which a recording has this tone.
pub fn count_frames(recording: &[u8], hz: u16) -> usize {
    recording.chunks_exact(FRAME_BYTES).filter(|frame| is_tone(frame, hz)).count()
}

/// Whether the frame is audible, and most of its energy is at this frequency.
fn is_tone(frame: &[u8], hz: u16) -> bool {
    let (mut count, mut energy, mut real, mut imaginary) = (0.0, 0.0, 0.0, 0.0);
    for sample in frame.as_chunks().0 {
        let sample = f64::from(i16::from_le_bytes(*sample));
        let (sin, cos) = (TAU * f64::from(hz) * count / 8_000.0).sin_cos();
        real += sample * cos;
        imaginary += sample * sin;
        energy += sample * sample;
        count += 1.0;
    }
    energy > 1e4 * count && 2.0 * (real * real + imaginary * imaginary) > 0.8 * energy * count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tone_is_told_from_another_and_from_silence() {
        let samples = chaos::peers::tone(400, 8_000).into_iter();
        let frame: Vec<u8> = samples.flat_map(i16::to_le_bytes).take(FRAME_BYTES).collect();
        assert!(is_tone(&frame, 400));
        assert!(!is_tone(&frame, 500));
        assert!(!is_tone(&[0; FRAME_BYTES], 400));
    }
}
