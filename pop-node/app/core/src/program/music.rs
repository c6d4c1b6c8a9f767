//! The built-in hold music.

use crate::sound::{FRAME, FRAMES_A_SECOND, Frame, SILENCE, tone};

/// The frequencies are even, so that each note of half a second ends at a zero crossing.
const NOTES_HZ: [usize; 8] = [392, 494, 588, 494, 440, 524, 660, 524];
const NOTE_FRAMES: u32 = FRAMES_A_SECOND / 2;

pub(super) fn play_notes(number: u32) -> Frame {
    let hz = NOTES_HZ.get((number / NOTE_FRAMES) as usize % NOTES_HZ.len());
    let mut frame = hz.map_or(SILENCE, |hz| tone(*hz, number));
    let first = (number % NOTE_FRAMES) as usize * FRAME;
    for (at, sample) in (first..).zip(&mut frame) {
        let elapsed = at as f32 / (NOTE_FRAMES as usize * FRAME) as f32;
        *sample = (f32::from(*sample) * (0.5 - 0.4 * elapsed)) as i16;
    }
    frame
}
