//! Decides which requests are traced.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use annals_transport::context::{TraceParent, random};

/// The sampling policy of a process.
pub(super) struct Sampler {
    /// The probability for a request without a decision. It does not depend on the trace id, which a client can choose.
    pub(super) ratio: f64,
    /// Whether a client's decision counts.
    pub(super) follows_clients: bool,
    forced_per_second: u32,
    /// The start of the current second, and the requests that clients have forced since.
    forced: Mutex<(Instant, u32)>,
}

impl Sampler {
    pub(super) fn new(ratio: f64, follows_clients: bool, forced_per_second: u32) -> Self {
        Self { ratio, follows_clients, forced_per_second, forced: Mutex::new((Instant::now(), 0)) }
    }

    /// Whether to trace a request. A node has already applied this policy, so its decision is final.
    pub(super) fn samples(&self, parent: Option<TraceParent>, is_from_node: bool) -> bool {
        let by_chance = || random(fastrand::Rng::f64) < self.ratio;
        match parent {
            Some(parent) if is_from_node => parent.is_sampled,
            Some(parent) if self.follows_clients => {
                parent.is_sampled && (by_chance() || self.admits_forced(Instant::now()))
            }
            _ => by_chance(),
        }
    }

    fn admits_forced(&self, now: Instant) -> bool {
        let mut forced = self.forced.lock().expect("no holder panics");
        if now.saturating_duration_since(forced.0) >= Duration::from_secs(1) {
            *forced = (now, 0);
        }
        forced.1 = forced.1.saturating_add(1);
        forced.1 <= self.forced_per_second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forced_sampling_is_capped_in_every_second() {
        let sampler = Sampler::new(0.0, true, 3);
        let start = Instant::now() + Duration::from_secs(1);
        let admitted =
            |ms| (0..10).filter(|_| sampler.admits_forced(start + Duration::from_millis(ms))).count();
        assert_eq!([0, 999, 1_000, 9_000].map(admitted), [3, 0, 3, 3]);
    }

    #[test]
    fn only_a_node_is_exempt_from_the_cap() {
        let parent = |is_sampled| Some(TraceParent { is_sampled, ..TraceParent::random() });
        let (never, always) = (Sampler::new(0.0, true, 0), Sampler::new(1.0, true, 0));
        assert!(never.samples(parent(true), true) && !never.samples(parent(true), false));
        assert!(!always.samples(parent(false), true) && !always.samples(parent(false), false));
        assert!(always.samples(None, false) && always.samples(parent(true), false));
        assert!(Sampler::new(1.0, false, 0).samples(parent(false), false));
    }
}
