//! Repeatable randomness for weights and for spreading work over time.

/// The next value of a small mixing generator: enough for weights, never for secrets.
pub const fn splitmix(state: u64) -> u64 {
    let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Continues a rendezvous hash. POPs of all releases must compute the same.
pub(crate) fn hash(start: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(start, |hash, byte| splitmix(hash ^ u64::from(*byte)))
}
