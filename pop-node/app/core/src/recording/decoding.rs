//! Sound at one rate from packets of any codec.

use pop_media::codec::resample::{Downsampler, Upsampler};
use pop_media::codec::{Codec, Decoder};

/// Decodes one track, whose codec may change with any packet.
#[derive(Debug)]
pub struct Decoding {
    rate: u32,
    decoder: Option<Decoder>,
    up: Option<Upsampler>,
    down: Option<Downsampler>,
}

impl Decoding {
    /// Decodes to 8,000 or 16,000 samples a second.
    pub fn new(rate: u32) -> Self {
        Self { rate, decoder: None, up: None, down: None }
    }

    /// Returns `None` for a broken packet, and for a codec that the mesh only relays.
    pub fn decode(&mut self, codec: Codec, payload: &[u8]) -> Option<Vec<i16>> {
        let rate = if codec == Codec::Opus { self.rate } else { codec.sample_rate() };
        if self.decoder.as_ref().is_none_or(|decoder| decoder.codec() != codec) {
            self.decoder = Decoder::new(codec, rate).ok();
        }
        let mut decoded = Vec::new();
        let mut resampled = Vec::new();
        self.decoder.as_mut()?.decode(payload, &mut decoded).ok()?;
        if rate == self.rate {
            return Some(decoded);
        }
        if rate < self.rate {
            self.up.get_or_insert_default().process(&decoded, &mut resampled);
        } else {
            self.down.get_or_insert_default().process(&decoded, &mut resampled);
        }
        Some(resampled)
    }
}
