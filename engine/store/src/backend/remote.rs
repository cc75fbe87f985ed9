//! Requests to buckets and web servers: the threads that run them, their retries and their deadline.
//!
//! [`retry`] repeats a request that stalls or fails for a transient reason. Any other failure is returned at once.
//! Callers block, and may be threads of another runtime.

mod failure;
mod retry;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use tokio::runtime::{Builder, Runtime};

use crate::Result;
use crate::traffic::{self, Request};
pub use failure::is_outage;
pub(crate) use failure::{Cause, Failure, causes, is_remote};
pub(crate) use retry::{Retry, Timeouts, is_resent, report_progress};

/// The maximum number of concurrent requests of one call.
pub(crate) const MAX_CONCURRENT: usize = 32;
/// There is one thread to decrypt and hash downloads for this many cores.
const CORES_PER_THREAD: usize = 4;
/// How long an idle helper thread is kept.
const IDLE_THREAD: Duration = Duration::from_secs(600);

/// No file of a store is this large, so a longer download gets no more time.
const MAX_DOWNLOAD_BYTES: usize = 256 << 20;

/// The result of a request.
pub(crate) type Response<T> = Result<T, Failure>;

/// Runs the requests to one location.
pub(crate) struct Remote {
    /// The location, for messages.
    pub(crate) name: String,
    pub(crate) timeouts: Timeouts,
    /// Present until this is dropped.
    runtime: Option<Runtime>,
}

impl Remote {
    pub(crate) fn new(name: String, timeouts: Timeouts) -> Result<Remote> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(
                std::thread::available_parallelism()
                    .map_or(1, |cores| cores.get().div_ceil(CORES_PER_THREAD)),
            )
            .thread_name("annals-bucket")
            .thread_keep_alive(IDLE_THREAD)
            .enable_all()
            .build()
            .map_err(|error| Error::new(Code::Storage, format!("cannot start a thread: {error}")))?;
        Ok(Remote { name, timeouts, runtime: Some(runtime) })
    }

    /// Starts `work` and sends its result to `done`, which must have room for it.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = Response<T>> + Send + 'static,
        done: SyncSender<Response<T>>,
    ) {
        self.runtime.as_ref().expect("it is present until this is dropped").spawn(async move {
            let result = AssertUnwindSafe(work).catch_unwind().await;
            // The receiver is gone if the caller has given up.
            let _ = done.send(result.unwrap_or_else(|_| Err(Failure::client())));
        });
    }

    /// Runs `work` and waits for it.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Response<T>> + Send + 'static,
    ) -> Response<T> {
        let (done, result) = sync_channel(1);
        self.spawn(work, done);
        result.recv().unwrap_or_else(|_| Err(Failure::client()))
    }

    /// Sends one request, with retries.
    pub(crate) fn call<T, F>(&self, request: Request, attempt: impl Fn() -> F + Send + 'static) -> Response<T>
    where
        T: Send + 'static,
        F: Future<Output = Response<T>> + Send + 'static,
    {
        self.run(Retry::new(request, self.timeouts).run(attempt))
    }

    /// Sends a read request for each segment, concurrently. Once one has reached its deadline the rest fail with it, so
    /// that an outage costs one deadline regardless of their number.
    pub(crate) fn each<T, F>(
        &self,
        hashes: &[Hash],
        attempt: impl Fn(Hash) -> F + Clone + Send + 'static,
    ) -> Vec<Response<T>>
    where
        T: Send + 'static,
        F: Future<Output = Response<T>> + Send + 'static,
    {
        let (timeouts, count) = (self.timeouts, hashes.len());
        let one = move |hash: Hash| {
            let attempt = attempt.clone();
            Retry::new(Request::Get, timeouts).run(move || attempt(hash))
        };
        let mut responses = stream::iter(hashes.to_vec()).map(one).buffered(MAX_CONCURRENT).boxed();
        let all = self.run(async move {
            let mut all = Vec::with_capacity(count);
            while let Some(response) = responses.next().await {
                match response {
                    Err(failure) if failure.is_transient() => {
                        all.resize_with(count, || Err(failure.clone()));
                        break;
                    }
                    response => all.push(response),
                }
            }
            Ok(all)
        });
        all.unwrap_or_else(|failure| hashes.iter().map(|_| Err(failure.clone())).collect())
    }

    /// Downloads segments with `get`. One that does not match its hash is downloaded a second time, in case it was
    /// corrupted in transit; the decoder reports it if it is still wrong.
    pub(crate) fn segments<F>(
        &self,
        hashes: &[Hash],
        get: impl Fn(Hash) -> F + Clone + Send + 'static,
    ) -> Vec<Result<Bytes>>
    where
        F: Future<Output = Response<Bytes>> + Send + 'static,
    {
        let read = self.each(hashes, move |hash| {
            let (first, second) = (get(hash), get(hash));
            async move {
                let stored = first.await?;
                if Hash::of(&stored) == hash { Ok(stored) } else { second.await }
            }
        });
        let unavailable = |failure: Failure, hash: &Hash| {
            let error = failure.error(Code::SegmentUnavailable, &self.name, "a segment");
            match failure.cause {
                Cause::NotFound => missing(hash),
                Cause::Archived => error.with("segment", hash),
                _ => error,
            }
        };
        let read = read.into_iter().zip(hashes);
        read.map(|(read, hash)| read.map_err(|failure| unavailable(failure, hash))).collect()
    }

    /// The error for a failed request about `what`.
    pub(crate) fn error(&self, what: &str, failure: &Failure) -> Error {
        failure.error(Code::Storage, &self.name, what)
    }

    /// The text of a small file, or `None` if it does not exist.
    pub(crate) fn text(&self, name: &str, response: Response<Bytes>) -> Result<Option<String>> {
        match response {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(failure) if failure.cause == Cause::NotFound => Ok(None),
            Err(failure) => Err(self.error(name, &failure)),
        }
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // This may run in an async task, which must not block.
            runtime.shutdown_background();
        }
    }
}

/// Reads a response body within a [`Retry`]. Each part restarts the deadline, so a slow link finishes it.
pub(crate) async fn download<E>(parts: impl Stream<Item = Result<Bytes, E>>) -> Result<Bytes, E> {
    let (mut parts, mut body) = (pin!(parts), Vec::new());
    while let Some(part) = parts.next().await {
        let part = part?;
        traffic::transferred(Request::Get, part.len());
        body.extend_from_slice(&part);
        if body.len() < MAX_DOWNLOAD_BYTES {
            report_progress(body.len());
        }
    }
    Ok(body.into())
}
