//! The seeds of randomized tests. They are fixed, unless these variables are set, as they are in `tests/run long`:
//!
//! - `ANNALS_SEED` replaces the first seed of each test.
//! - `ANNALS_SCALE` multiplies its number of seeds or rounds.
//!
//! Every function panics if one of them is invalid. The crate has no dependencies, so that any test can use it.

use std::num::NonZeroU64;
use std::ops::Range;
use std::str::FromStr;

/// Consecutive seeds. If the test panics while it iterates, they print how to reproduce the failure.
#[derive(Debug)]
pub struct SeedIterator {
    remaining: Range<u64>,
    current: Option<u64>,
}

/// The seeds of a test that runs `fixed` by default.
pub fn seeds(fixed: Range<u64>) -> SeedIterator {
    let first = first_seed(fixed.start);
    let end = first.checked_add(scaled(fixed.end - fixed.start)).expect("ANNALS_SEED is too large");
    SeedIterator { remaining: first..end, current: None }
}

/// The seed of a test that has only one, which is `fixed` by default.
pub fn first_seed(fixed: u64) -> u64 {
    read_variable("ANNALS_SEED", "a non-negative integer").unwrap_or(fixed)
}

/// The number of seeds or rounds of a test that runs `count` by default.
pub fn scaled(count: u64) -> u64 {
    count * read_variable("ANNALS_SCALE", "a positive integer").map_or(1, NonZeroU64::get)
}

fn read_variable<T: FromStr>(name: &str, expected: &str) -> Option<T> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be {expected}, but is {text:?}")))
}

impl Iterator for SeedIterator {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.current = self.remaining.next();
        self.current
    }
}

impl Drop for SeedIterator {
    #[allow(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        if let Some(seed) = self.current.filter(|_| std::thread::panicking()) {
            eprintln!("to reproduce the failure, run this test with ANNALS_SEED={seed}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    /// Makes the test act as a randomized one that fails at seed 41.
    const CHILD: &str = "ANNALS_TEST_CHILD";

    #[test]
    fn variables_select_the_seeds_and_a_failure_reports_its_seed() {
        if std::env::var_os(CHILD).is_some() {
            super::seeds(3..5).for_each(|seed| assert_ne!(seed, 41));
            panic!("ran {:?}", Vec::from_iter(super::seeds(3..5)));
        }
        for (seed, scale, expected) in [
            ("", "", "ran [3, 4]"),
            ("7", "", "ran [7, 8]"),
            ("7", "2", "ran [7, 8, 9, 10]"),
            ("40", "2", "ANNALS_SEED=41"),
            ("x", "", "ANNALS_SEED must be"),
            ("", "0", "ANNALS_SCALE must be"),
        ] {
            let mut child = Command::new(std::env::current_exe().unwrap());
            child.arg("--nocapture").envs([(CHILD, "1"), ("ANNALS_SEED", seed), ("ANNALS_SCALE", scale)]);
            let errors = String::from_utf8(child.output().unwrap().stderr).unwrap();
            assert!(errors.contains(expected), "{errors}");
        }
    }
}
