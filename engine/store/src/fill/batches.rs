//! Fetches a long list of segments in batches, one batch ahead of the thread that stores them.
//!
//! The connection is idle for one round trip between two batches, so a batch grows until it reaches a size or takes long.

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::cache::CachedPort;
use crate::remote_segments::{self, RemoteSegments};

/// A batch has a multiple of this number of segments, which a bucket serves in one round trip.
const MIN_SEGMENTS: usize = 32;
const MAX_SEGMENTS: usize = 256;
const TARGET_BYTES: usize = 8 << 20;
/// An interrupted copy loses the batch that is on its way.
const TARGET_TIME: Duration = Duration::from_secs(2);

/// The outcome for some segments.
pub(super) struct Batch {
    /// Each with its height, and with bytes that have not been verified.
    pub(super) found: Vec<(Hash, u8, Bytes)>,
    /// Those that were not found.
    pub(super) left: Vec<Hash>,
    /// Why they may exist nevertheless. No batch follows.
    pub(super) failure: Option<Error>,
}

/// Looks for the `wanted` segments in the caches of `port` and then in `others`, and passes the outcomes to `take`.
pub(super) fn fetch_ahead(
    port: &CachedPort,
    others: &RemoteSegments,
    wanted: &[(Hash, u8)],
    take: impl FnMut(Batch) -> Result<()>,
) -> Result<()> {
    let (mut rest, mut count) = (wanted, MIN_SEGMENTS);
    let mut batches = std::iter::from_fn(move || {
        let (some, later) = rest.split_at(count.min(rest.len()));
        let started = Instant::now();
        let batch = (!some.is_empty()).then(|| fetch(port, others, some))?;
        count =
            next_count(count, batch.found.iter().map(|(.., stored)| stored.len()).sum(), started.elapsed());
        rest = if batch.failure.is_none() { later } else { &[] };
        Some(batch)
    });
    if wanted.len() <= MIN_SEGMENTS {
        return batches.try_for_each(take);
    }
    std::thread::scope(|scope| {
        let (send, receive) = sync_channel(0);
        let thread = std::thread::Builder::new().name("annals-fill".to_owned());
        thread
            .spawn_scoped(scope, move || batches.all(|batch| send.send(batch).is_ok()))
            .map_err(|error| Error::new(Code::Storage, format!("cannot start a thread: {error}")))?;
        receive.into_iter().try_for_each(take)
    })
}

fn fetch(port: &CachedPort, others: &RemoteSegments, wanted: &[(Hash, u8)]) -> Batch {
    let (mut found, mut left, mut failure) = (Vec::new(), BTreeMap::new(), None);
    for &(hash, height) in wanted {
        match port.cached_bytes(&hash) {
            Some(stored) => found.push((hash, height, stored)),
            None => _ = left.insert(hash, height),
        }
    }
    if !left.is_empty() {
        match remote_segments::fetch(others, &Vec::from_iter(left.keys().copied())) {
            Ok(all) => {
                found.extend(all.filter_map(|(hash, stored)| Some((hash, left.remove(&hash)?, stored))))
            }
            Err(error) => failure = Some(error),
        }
    }
    Batch { found, left: left.into_keys().collect(), failure }
}

/// The number of segments in the batch after one that had `count` of them.
fn next_count(count: usize, bytes: usize, elapsed: Duration) -> usize {
    let excess = (bytes as f64 / TARGET_BYTES as f64).max(elapsed.div_duration_f64(TARGET_TIME));
    ((count as f64 / excess) as usize).clamp(MIN_SEGMENTS, MAX_SEGMENTS) / MIN_SEGMENTS * MIN_SEGMENTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_grows_until_it_is_large_or_slow() {
        assert_eq!(next_count(32, 0, Duration::ZERO), 256);
        assert_eq!(next_count(32, 2 << 20, Duration::from_millis(50)), 128);
        assert_eq!(next_count(256, 1 << 20, Duration::from_secs(7)), 64);
        assert_eq!(next_count(32, 64 << 20, Duration::from_secs(60)), 32);
    }
}
