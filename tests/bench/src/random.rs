//! Pseudo-random numbers that are the same on every machine.

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    /// An independent sequence for each name and number.
    pub fn keyed(name: &str, number: u64) -> Random {
        Random(Random(hash(name) ^ Random(number).next()).next())
    }

    /// The next 64 bits.
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `n`, which is not 0.
    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    /// A number below `n`; small ones are likelier, as famous artists are.
    pub fn skewed(&mut self, n: u64) -> u64 {
        let (x, y) = (self.below(n), self.below(n));
        x.min(y)
    }

    /// A number below `n`, with a probability that is about inversely proportional to the number plus one.
    pub fn zipf(&mut self, n: u64) -> u64 {
        (((n + 1) as f64).powf(self.fraction()) as u64).clamp(1, n) - 1
    }

    /// A number below `n` that follows Zipf's law within each `group` of numbers, so the skew does not depend on `n`.
    pub fn clustered(&mut self, n: u64, group: u64) -> u64 {
        (self.below(n.div_ceil(group)) * group + self.zipf(group)) % n
    }

    /// A number from `min` to `max` with a heavy tail: a Pareto distribution of shape 1.25.
    pub fn pareto(&mut self, min: u64, max: u64) -> u64 {
        ((min as f64 / (1.0 - self.fraction()).powf(0.8)) as u64).min(max)
    }

    fn fraction(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// One of `from`, which is not empty.
    pub fn pick(&mut self, from: &[&'static str]) -> &'static str {
        from[self.below(from.len() as u64) as usize]
    }
}

/// FNV-1a, which unlike the standard hasher is the same in every release of Rust.
pub fn hash(text: &str) -> u64 {
    text.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}
