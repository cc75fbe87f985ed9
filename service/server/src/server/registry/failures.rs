//! The failed authentications of one connection, which decide whether further ones are delayed.
//!
//! A connection of a proxy carries the requests of many callers. Failures are therefore counted separately for access
//! keys, for JWTs and for the key of each pair, so that one caller's wrong secret does not delay the others. The keys
//! of pairs are hashed to a fixed number of counters, whether they exist or not, so a delay reveals nothing about them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::auth::control::is_key;

/// The time in which one failed authentication is forgiven.
const FAILURE_INTERVAL: Duration = Duration::from_millis(20);
/// A credential is throttled while its counter has more failures than this that are not yet forgiven.
const FAILURE_BURST: u32 = 256;
/// The number of counters for key pairs. Access keys and JWTs have one more each.
const PAIR_COUNTERS: usize = 62;

/// Allocated by the first failure. Each method takes a credential in its bearer form.
#[derive(Default)]
pub(crate) struct Failures(OnceLock<Box<Counters>>);

struct Counters {
    started: Instant,
    /// When all failures of each counter are forgiven, since `started`.
    forgiven_us: [AtomicU64; PAIR_COUNTERS + 2],
}

impl Failures {
    /// Counts a credential that was not valid.
    pub(crate) fn add(&self, credential: &str) {
        let counters = self.0.get_or_init(|| {
            Box::new(Counters { started: Instant::now(), forgiven_us: std::array::from_fn(|_| 0.into()) })
        });
        let (now_us, latest_us) = (counters.after(0), counters.after(FAILURE_BURST * 2));
        let later = |us: u64| Some(latest_us.min(us.max(now_us) + FAILURE_INTERVAL.as_micros() as u64));
        let _ = counters.of(credential).try_update(Relaxed, Relaxed, later);
    }

    /// Whether a failure of such a credential is not yet forgiven.
    pub(crate) fn has_recent(&self, credential: &str) -> bool {
        self.has_more_than(0, credential)
    }

    /// Whether such credentials fail so often that further ones should be delayed.
    pub(crate) fn is_throttled(&self, credential: &str) -> bool {
        self.has_more_than(FAILURE_BURST, credential)
    }

    fn has_more_than(&self, count: u32, credential: &str) -> bool {
        self.0.get().is_some_and(|counters| counters.of(credential).load(Relaxed) > counters.after(count))
    }
}

impl Counters {
    fn of(&self, credential: &str) -> &AtomicU64 {
        let Some((key, _)) = credential.split_once([':', ',']) else {
            return &self.forgiven_us[PAIR_COUNTERS + usize::from(is_key(credential))];
        };
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        &self.forgiven_us[hasher.finish() as usize % PAIR_COUNTERS]
    }

    /// The time at which `count` failures from now are forgiven.
    fn after(&self, count: u32) -> u64 {
        u64::try_from((self.started.elapsed() + FAILURE_INTERVAL * count).as_micros()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_failures_throttles_only_credentials_like_its_own() {
        let credentials = ["app:secret", "app,other", "batch:secret", "annals_0_0", "a.b.c"];
        for (wrong, throttled) in [
            ("app:guess", [true, true, false, false, false]),
            ("annals_1_1", [false, false, false, true, false]),
            ("x.y.z", [false, false, false, false, true]),
        ] {
            let failures = Failures::default();
            (0..10).for_each(|_| failures.add(wrong));
            assert!(!failures.is_throttled(wrong), "{wrong}");
            (0..1_000).for_each(|_| failures.add(wrong));
            assert_eq!(credentials.map(|credential| failures.is_throttled(credential)), throttled, "{wrong}");
        }
    }
}
