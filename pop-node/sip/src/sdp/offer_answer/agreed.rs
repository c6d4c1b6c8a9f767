//! What a later offer keeps of our description that is in force, beside its codecs (RFC 3264 §8).

use std::collections::BTreeSet;

use pop_media::codec::Codec;

use super::remote::Formats;
use crate::sdp::description::MediaDescription;

#[derive(Debug, Clone, Default)]
pub(super) struct Agreed {
    codecs: Vec<Codec>,
    event_clocks: Vec<u32>,
    /// The payload type of comfort noise.
    pub(super) comfort_noise: Option<u8>,
    /// The payload type of redundant audio, and the codec that it carries.
    pub(super) redundant: Option<(u8, Codec)>,
    pub(super) rtcp_mux: bool,
    pub(super) rtcp_xr: bool,
}

impl Agreed {
    /// Reads an audio section of ours.
    pub(super) fn of(media: &MediaDescription) -> Self {
        let formats = Formats::of(media);
        let redundant = formats.redundant.first().and_then(|red| {
            let carried =
                formats.codecs.iter().find(|it| red.carries.contains(&it.payload_type))?;
            Some((red.payload_type, carried.codec))
        });
        Self {
            codecs: formats.codecs.iter().map(|format| format.codec).collect(),
            event_clocks: formats.telephone_events.iter().map(|event| event.clock_rate).collect(),
            comfort_noise: formats.comfort_noise,
            redundant,
            rtcp_mux: media.has("rtcp-mux"),
            rtcp_xr: media.has("rtcp-xr"),
        }
    }

    /// Returns the clock rates at which telephone events are offered with these codecs.
    pub(super) fn event_clocks(&self, codecs: &[Codec]) -> BTreeSet<u32> {
        let mut clocks = BTreeSet::from_iter(self.event_clocks.iter().copied());
        let is_first = clocks.is_empty();
        let new = codecs.iter().filter(|codec| is_first || !self.codecs.contains(codec));
        clocks.extend(new.map(|codec| codec.clock_rate()));
        // Some phones, and Firefox, have them only at this rate, whatever the codec.
        clocks.extend(is_first.then_some(8_000));
        clocks
    }
}
