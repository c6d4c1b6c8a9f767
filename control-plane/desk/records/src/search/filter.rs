//! The Bloom filter of one record.
//!
//! New texts are added to it until it is half full. It is then built anew at a size that fits, so a record is
//! read whole only when its vocabulary has grown by a third.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use desk_platform::keys::Key;

/// With these, one in 13,000 new filters claims a token that it does not have, and one in 1,300 full ones.
const BITS_PER_TOKEN: usize = 20;
const PROBES: usize = 11;
const FULL_PERCENT: usize = 52;
/// A filter grows no further, and then makes more false candidates.
const TOKENS_MAX: usize = 100_000;

/// The places of a token's bits, as fractions of a filter's length.
pub(super) struct Probes([u32; PROBES]);

impl Probes {
    /// SplitMix64. Probes that are derived from each other would collide in the small filters of contacts.
    pub(super) fn new(mut token: u64) -> Self {
        Self(std::array::from_fn(|_| {
            token = token.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (token ^ (token >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 32) as u32
        }))
    }

    /// Returns the index and the mask of each bit.
    fn bits(&self, bytes: usize) -> impl Iterator<Item = (usize, u8)> {
        self.0.iter().map(move |fraction| {
            let bit = (u64::from(*fraction) * 8 * bytes as u64) >> 32;
            ((bit / 8) as usize, 1 << (bit % 8))
        })
    }
}

/// The default has no tokens.
#[derive(Default)]
pub(super) struct Filter(Box<[u8]>);

fn bytes_for(tokens: usize) -> usize {
    (tokens.min(TOKENS_MAX) * BITS_PER_TOKEN).div_ceil(8)
}

fn context(id: &str) -> String {
    format!("{id} search")
}

impl Filter {
    fn of(distinct: &[u64]) -> Self {
        let mut filter = Self(vec![0; bytes_for(distinct.len())].into());
        distinct.iter().for_each(|token| filter.insert(*token));
        filter
    }

    fn insert(&mut self, token: u64) {
        for (index, mask) in Probes::new(token).bits(self.0.len()) {
            if let Some(byte) = self.0.get_mut(index) {
                *byte |= mask;
            }
        }
    }

    pub(super) fn contains(&self, probes: &Probes) -> bool {
        let is_set = |(index, mask)| self.0.get(index).is_some_and(|byte: &u8| byte & mask != 0);
        probes.bits(self.0.len()).all(is_set)
    }

    fn should_grow(&self) -> bool {
        let ones: usize = self.0.iter().map(|byte| byte.count_ones() as usize).sum();
        100 * ones >= FULL_PERCENT * 8 * self.0.len() && self.0.len() < bytes_for(TOKENS_MAX)
    }

    pub(super) fn seal(self, key: &Key, id: &str) -> Result<String> {
        Ok(BASE64.encode(key.seal_bytes(&context(id), self.0.into())?))
    }

    pub(super) fn open(key: &Key, id: &str, sealed: &str) -> Result<Self> {
        // The copy leaves the spare capacity behind.
        Ok(Self(key.open_bytes(&context(id), BASE64.decode(sealed)?)?.as_slice().into()))
    }
}

pub(super) enum Builder {
    /// The tokens of a new filter, whose size is not known yet.
    Collecting(Vec<u64>),
    Filling(Filter),
}

fn deduplicate(tokens: &mut Vec<u64>) {
    tokens.sort_unstable();
    tokens.dedup();
}

impl Builder {
    pub(super) fn add(&mut self, token: u64) {
        match self {
            Self::Filling(filter) => filter.insert(token),
            Self::Collecting(tokens) => {
                tokens.push(token);
                if tokens.len() >= 2 * TOKENS_MAX {
                    deduplicate(tokens);
                    if tokens.len() >= TOKENS_MAX {
                        *self = Self::Filling(Filter::of(tokens));
                    }
                }
            }
        }
    }

    /// Returns whether it must begin again with all texts of its record.
    pub(super) fn needs_all(&self) -> bool {
        match self {
            Self::Collecting(_) => true,
            Self::Filling(filter) => filter.should_grow(),
        }
    }

    pub(super) fn finish(self) -> Filter {
        match self {
            Self::Filling(filter) => filter,
            Self::Collecting(mut tokens) => {
                deduplicate(&mut tokens);
                Filter::of(&tokens)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(tokens: std::ops::Range<u64>) -> Filter {
        let mut builder = Builder::Collecting(Vec::new());
        tokens.for_each(|token| builder.add(token));
        builder.finish()
    }

    fn count(filter: &Filter, tokens: std::ops::Range<u64>) -> usize {
        tokens.filter(|token| filter.contains(&Probes::new(*token))).count()
    }

    #[test]
    fn a_growing_record_is_rarely_read_whole_and_keeps_every_token() {
        let mut builder = Builder::Filling(Filter::default());
        let mut tokens_read = 0;
        for end in (10..=5_000).step_by(10) {
            (end - 10..end).for_each(|token| builder.add(token));
            if builder.needs_all() {
                builder = Builder::Filling(build(0..end));
                tokens_read += end;
            }
        }
        assert!(tokens_read < 5 * 5_000, "{tokens_read}");
        let filter = builder.finish();
        assert_eq!(count(&filter, 0..5_000), 5_000);
        assert!(count(&filter, 5_000..105_000) < 100);
    }

    #[test]
    fn a_filter_at_its_largest_size_still_has_every_token() {
        let filter = build(0..250_000);
        assert_eq!(filter.0.len(), 250_000);
        assert_eq!(count(&filter, 199_000..201_000), 2_000);
        assert!(!filter.should_grow());
    }
}
