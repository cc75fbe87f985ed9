//! Uploads the segments of a restore or a bulk load to a cluster.
//!
//! Three stages overlap: asking which segments are missing, reading those, and sending them in batches. The size of a batch
//! follows the speed of the link, so that each takes a few seconds. Its response is then a sign of progress, and an
//! interruption loses little.
//!
//! A client cannot see how far the data of a call has got, because the kernel and proxies buffer megabytes.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_client::internal::Upload;
use annals_client::{Client, Code, Error};
use annals_db::segment::Hash;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, future, stream};
use tokio::sync::mpsc;

use super::blocking;

/// The number of segments that one call asks about. Release 0.2.0 needs a round trip to its bucket for each.
const PROBED_SEGMENTS: usize = 256;
/// The number of those calls in flight.
const PROBES: usize = 4;
/// The number of segments that are read together.
const READ_SEGMENTS: usize = 32;
/// The number of those reads in flight.
const READS: usize = 2;
/// The number of batches in flight, so that one is sent while another is synced.
const BATCHES: usize = 3;
const FIRST_BATCH_BYTES: usize = 256 << 10;
const MIN_BATCH_BYTES: usize = 16 << 10;
const MAX_BATCH_BYTES: usize = 8 << 20;
/// How long a batch should take, which is far below the timeout of its call.
const BATCH_TIME: Duration = Duration::from_secs(4);
/// How often the segments are uploaded. Their claims may expire, and a member that fails may take the only copy of some with it.
const ATTEMPTS: u32 = 5;
/// The pause before the second attempt, which lets a member recover. Each later one is longer by as much.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns the stored bytes of some segments. Blocks.
type Read = dyn Fn(&[Hash]) -> Result<Vec<Bytes>, Error> + Send + Sync;

/// The segments that a cluster needs.
pub struct Segments<'a> {
    pub all: &'a [Hash],
    pub read: Arc<Read>,
    /// Receives the size of each batch that the cluster has stored.
    pub on_sent: &'a (dyn Fn(u64) + Sync),
}

/// The size at which a batch is sent. It is 0 from a timeout until a batch succeeds.
struct BatchSize(AtomicUsize);

/// Uploads those of the `segments` that the cluster is missing, and keeps them there until `publish` has an outcome.
pub async fn upload_and_publish<R, F: Future<Output = Result<R, Error>>>(
    client: &Client,
    segments: &Segments<'_>,
    publish: impl Fn() -> F,
) -> Result<R, Error> {
    let (upload, size, mut attempt) = (Upload::start(client), BatchSize(FIRST_BATCH_BYTES.into()), 1);
    let outcome = loop {
        match segments.send_missing(&upload, &size).await {
            // The link may have become much slower.
            Err(error) if error.code() == Code::DeadlineExceeded && size.shrink() => continue,
            Err(error) => break Err(error),
            Ok(()) => {}
        }
        match publish().await {
            Err(error) if error.code() == Code::SegmentUnavailable && attempt < ATTEMPTS => {
                tokio::time::sleep(PAUSE * attempt).await;
                attempt += 1;
            }
            outcome => break outcome,
        }
    };
    upload.end().await;
    outcome
}

impl Segments<'_> {
    async fn send_missing(&self, upload: &Upload, size: &BatchSize) -> Result<(), Error> {
        // The probes never wait for the other stages, because their calls have timeouts.
        let (found, mut missing) = mpsc::channel(self.all.len().max(1));
        let read = |some: Vec<Hash>| {
            let read = self.read.clone();
            blocking(move || read(&some))
        };
        let stored = stream::poll_fn(move |cx| missing.poll_recv(cx)).chunks(READ_SEGMENTS).map(read);
        let stored =
            stored.buffered(READS).map_ok(|some| stream::iter(some).map(Ok::<_, Error>)).try_flatten();
        let send = batches(stored, size).try_for_each_concurrent(BATCHES, |(batch, bytes)| async move {
            let started = Instant::now();
            upload.give_segments(batch).await?;
            size.adapt(bytes, started.elapsed());
            (self.on_sent)(bytes as u64);
            Ok(())
        });
        future::try_join(self.probe(upload, found), send).await.map(drop)
    }

    async fn probe(&self, upload: &Upload, found: mpsc::Sender<Hash>) -> Result<(), Error> {
        let lacking = |start: usize| async move {
            let some = self.all[start..].iter().take(PROBED_SEGMENTS);
            let names: Vec<Bytes> = some.map(|hash| hash.0.to_vec().into()).collect();
            upload.lacking_segments(&names).await
        };
        let starts = (0..self.all.len()).step_by(PROBED_SEGMENTS);
        let mut responses = stream::iter(starts).map(lacking).buffer_unordered(PROBES);
        while let Some(names) = responses.try_next().await? {
            for name in names {
                let hash = <[u8; 32]>::try_from(&name[..]).map(Hash);
                let hash =
                    hash.map_err(|_| Error::new(Code::Internal, "the response contains a malformed hash"))?;
                // The receiver outlives this function.
                let _ = found.send(hash).await;
            }
        }
        Ok(())
    }
}

/// Groups segments into batches, each with its size.
fn batches(
    stored: impl Stream<Item = Result<Bytes, Error>>,
    size: &BatchSize,
) -> impl Stream<Item = Result<(Vec<Bytes>, usize), Error>> {
    stream::try_unfold(Box::pin(stored.fuse()), move |mut stored| async move {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while (batch.is_empty() || bytes < size.0.load(Relaxed))
            && let Some(segment) = stored.try_next().await?
        {
            bytes += segment.len();
            batch.push(segment);
        }
        Ok((!batch.is_empty()).then_some(((batch, bytes), stored)))
    })
}

impl BatchSize {
    /// Records that a batch of `bytes` took `elapsed`.
    fn adapt(&self, bytes: usize, elapsed: Duration) {
        let next = bytes as f64 * BATCH_TIME.div_duration_f64(elapsed);
        self.0.store((next as usize).clamp(MIN_BATCH_BYTES, MAX_BATCH_BYTES), Relaxed);
    }

    /// Continues with single segments. Returns false if none of those has arrived since the last call.
    fn shrink(&self) -> bool {
        self.0.swap(0, Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn batches_follow_the_speed_of_the_link_and_give_up_only_without_progress() {
        let size = BatchSize(FIRST_BATCH_BYTES.into());
        let segments = stream::repeat(Ok(Bytes::from(vec![0; 64 << 10])));
        let mut batches = Box::pin(batches(segments, &size));
        let mut next = async || batches.try_next().await.unwrap().unwrap().0.len();
        assert_eq!(next().await, 4);
        size.adapt(256 << 10, Duration::from_millis(50));
        assert_eq!(next().await, 128);
        size.adapt(8 << 20, 16 * BATCH_TIME);
        assert_eq!(next().await, 8);
        assert!(size.shrink());
        assert_eq!(next().await, 1);
        size.adapt(64 << 10, 10 * BATCH_TIME);
        assert_eq!([size.shrink(), size.shrink()], [true, false]);
    }
}
