//! SplitMix64: a seeded pseudorandom generator whose output is the same on every node.

/// The increment between successive states of the generator.
pub(crate) const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The output of the generator in this state. As a hash function, every input bit affects every output bit.
#[must_use]
pub fn split_mix(state: u64) -> u64 {
    let mut x = state.wrapping_add(STEP);
    x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ x >> 31
}

/// Advances `state` and returns the next number.
pub fn next(state: &mut u64) -> u64 {
    let number = split_mix(*state);
    *state = state.wrapping_add(STEP);
    number
}

/// The number at position `place` of the stream with seed 0.
#[must_use]
pub fn nth(place: u64) -> u64 {
    split_mix(place.wrapping_mul(STEP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_is_the_published_one() {
        let mut state = 0;
        // The first numbers for seed 0.
        let first = [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4];
        assert_eq!([next(&mut state), next(&mut state)], first);
        assert_eq!([nth(0), nth(1)], first);
    }
}
