//! A store in an object store: S3 and what speaks it, Google Cloud Storage, Azure, or a web server to read from.
//!
//! Only one thing is asked of it beyond keeping objects: to refuse a second one of the same name where that is wanted.
//! [`Bucket::try_place`] finds out whether it does. Requests that are refused are repeated by the client below, within
//! [`PATIENCE`], and those whose answer breaks off here; what comes is compared with its hash, and read again once if
//! it does not fit.

mod client;
mod counted;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, SystemTime};

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error as Trouble, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions};
use tokio::runtime::{Builder, Runtime};

use crate::Result;
use crate::inventory::{LISTING, listed};
use crate::place::{self, FORMAT, Found, Place};

/// How long a request is repeated that fails.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// How often what an answer says is asked for that breaks off.
const ATTEMPTS: u32 = 6;
/// Before the second one, at most; it doubles.
const PAUSE: Duration = Duration::from_millis(50);
/// Requests of one call that are under way at a time.
const AT_A_TIME: usize = 32;
/// A thread that has had nothing to do for so long ends.
const IDLE_THREAD: Duration = Duration::from_secs(600);

type Objects = Arc<dyn ObjectStore>;

/// The objects below one prefix.
pub(crate) struct Bucket {
    objects: Objects,
    /// as it was named to us, for messages
    url: Arc<str>,
    /// of one process, which may put right what is damaged
    own: bool,
    /// its format was read or written
    is_made: AtomicBool,
    /// until it is dropped
    runtime: Option<Runtime>,
}

impl Bucket {
    /// Finds the bucket of `url`, with credentials from where its provider's own tools look for them.
    ///
    /// # Errors
    /// `CONFIG` for a URL or credentials that are none; `FORMAT_UNSUPPORTED` for a store of another format; those of
    /// the bucket.
    pub(crate) fn open(url: &str, own: bool) -> Result<Bucket> {
        Bucket::of(Arc::new(counted::Counted(client::connect(url)?)), url, own)
    }

    fn of(objects: Objects, url: &str, own: bool) -> Result<Bucket> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("annals-bucket")
            .thread_keep_alive(IDLE_THREAD)
            .enable_all()
            .build()
            .map_err(|error| Error::new(Code::Storage, format!("no thread to spare: {error}")))?;
        let is_made = AtomicBool::new(false);
        let bucket = Bucket { objects, url: url.into(), own, is_made, runtime: Some(runtime) };
        bucket.is_there()?;
        Ok(bucket)
    }

    fn is_there(&self) -> Result<bool> {
        if self.is_made.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let Some(format) = self.text("format")? else { return Ok(false) };
        place::check_format(&self.url, &format)?;
        self.is_made.store(true, Ordering::Relaxed);
        Ok(true)
    }

    /// Makes an object unless there is one; answers whether it did.
    fn create(&self, name: &str, bytes: Bytes) -> Result<bool> {
        let path = Path::from(name);
        self.wait(name, move |objects| {
            let (path, payload) = (path.clone(), bytes.clone().into());
            async move {
                let once = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
                match objects.put_opts(&path, payload, once).await {
                    Ok(_) => Ok(true),
                    Err(Trouble::AlreadyExists { .. } | Trouble::Precondition { .. }) => Ok(false),
                    Err(error) => Err(error),
                }
            }
        })
    }

    /// Waits for work on the bucket's own thread. Callers may block, and may be threads of another runtime.
    fn wait<T, F>(&self, what: &str, work: impl Fn(Objects) -> F + Send + Sync + 'static) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Trouble>> + Send + 'static,
    {
        let ((send, receive), objects) = (sync_channel(1), self.objects.clone());
        self.runtime().spawn(async move { send.send(patiently(|| work(objects.clone())).await) });
        let done = receive.recv().map_err(|_| stopping())?;
        done.map_err(|error| trouble(&self.url, what, &error))
    }

    /// Which answers with what is asked for by its name, and with nothing else.
    fn is_web_server(&self) -> bool {
        self.url.starts_with("http")
    }

    /// Does the same with each segment, many at a time.
    fn each<T, F>(
        &self,
        hashes: &[Hash],
        work: impl Fn(Objects, Hash) -> F + Copy + Send + Sync + 'static,
    ) -> Result<Vec<Result<T, Trouble>>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Trouble>> + Send + 'static,
    {
        let hashes = hashes.to_vec();
        self.wait("segments", move |objects| {
            let one = move |hash| {
                let objects = objects.clone();
                async move { patiently(|| work(objects.clone(), hash)).await }
            };
            let all = stream::iter(hashes.clone()).map(one).buffered(AT_A_TIME);
            async move { Ok(all.collect().await) }
        })
    }

    fn list(&self, folder: &str) -> Result<Vec<ObjectMeta>> {
        let within = Path::from(folder);
        self.wait(folder, move |objects| {
            let found = objects.list(Some(&within));
            async move { found.try_collect().await }
        })
    }

    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("it is there until the bucket is dropped")
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // It may be dropped by a task, which must not wait.
            runtime.shutdown_background();
        }
    }
}

impl Place for Bucket {
    fn make(&self) -> Result<()> {
        if !self.is_there()? {
            self.create("format", Bytes::from_static(FORMAT.as_bytes()))?;
            self.is_there()?;
        }
        Ok(())
    }

    fn try_place(&self) -> Result<()> {
        let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let name = format!("trial-{}-{since}", std::process::id());
        self.create(&name, Bytes::new())?;
        let is_replaced = self.create(&name, Bytes::new())?;
        self.remove(vec![name])?;
        if !is_replaced {
            return Ok(());
        }
        let message = format!("{} lets a second object take the place of the first", self.url);
        Err(Error::new(Code::Config, message)
            .hint("use an object store that knows If-None-Match, or let each member keep its own segments"))
    }

    fn is_afar(&self) -> bool {
        true
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        let found = |(stored, hash): (Result<Bytes, Trouble>, &Hash)| match stored {
            Err(Trouble::NotFound { .. }) => Err(missing(hash)),
            stored => stored.map_err(|error| out_of_reach(&self.url, &error)),
        };
        match self.each(hashes, read_one) {
            Ok(read) => read.into_iter().zip(hashes).map(found).collect(),
            Err(error) => hashes.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        let found = self.each(hashes, |objects, hash| async move { objects.head(&path_of(&hash)).await });
        let is_there = |found| match found {
            Ok(_) => Ok(true),
            Err(Trouble::NotFound { .. }) => Ok(false),
            Err(error) => Err(trouble(&self.url, "a segment", &error)),
        };
        found?.into_iter().map(is_there).collect()
    }

    fn set_aside(&self, hash: &Hash) -> Result<()> {
        if self.own { self.remove(vec![place::segment(hash)]) } else { Ok(()) }
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        let (send, receive) = sync_channel(AT_A_TIME);
        Box::new(Uploads { bucket: self, under_way: 0, send, receive, has_failed: false })
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        let path = Path::from(name);
        let read = self.wait(name, move |objects| {
            let path = path.clone();
            async move {
                match objects.get(&path).await {
                    Ok(found) => found.bytes().await.map(Some),
                    Err(Trouble::NotFound { .. }) => Ok(None),
                    Err(error) => Err(error),
                }
            }
        });
        Ok(read?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.make()?;
        self.create(name, Bytes::copy_from_slice(text.as_bytes())).map(drop)
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        let (path, text) = (Path::from(name), Bytes::copy_from_slice(text.as_bytes()));
        self.wait(name, move |objects| {
            let (path, payload) = (path.clone(), text.clone().into());
            async move { objects.put(&path, payload).await.map(drop) }
        })
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        let name = |path: &str| path.strip_prefix(folder)?.strip_prefix('/').map(str::to_owned);
        if self.is_web_server() {
            let listing = self.text(LISTING)?.ok_or_else(|| unlisted(&self.url))?;
            return Ok(listed(&listing)?.filter_map(name).collect());
        }
        Ok(self.list(folder)?.iter().filter_map(|object| name(object.location.as_ref())).collect())
    }

    fn segments(&self) -> Result<Vec<Found>> {
        let segment = |object: ObjectMeta| {
            let hash = Hash::from_hex(object.location.filename()?)?;
            Some(Found { hash, bytes: object.size, written: object.last_modified.into() })
        };
        Ok(self.list("seg")?.into_iter().filter_map(segment).collect())
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        let paths: Vec<Path> = names.into_iter().map(Path::from).collect();
        self.wait("what is no longer needed", move |objects| {
            let paths = stream::iter(paths.clone().into_iter().map(Ok)).boxed();
            async move {
                let gone = objects.delete_stream(paths).filter_map(async |removed| match removed {
                    Err(Trouble::NotFound { .. }) => None,
                    removed => Some(removed.map(drop)),
                });
                gone.try_collect::<()>().await
            }
        })
    }
}

/// Tries again what has failed without a reason.
async fn patiently<T, F>(attempt: impl Fn() -> F) -> Result<T, Trouble>
where
    F: Future<Output = Result<T, Trouble>>,
{
    let mut pause = PAUSE;
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(Trouble::Generic { .. }) => crate::traffic::retried(),
            done => return done,
        }
        tokio::time::sleep(pause.mul_f64(0.5 + fastrand::f64() / 2.0)).await;
        pause *= 2;
    }
    attempt().await
}

async fn read_one(objects: Objects, hash: Hash) -> Result<Bytes, Trouble> {
    let path = path_of(&hash);
    let stored = objects.get(&path).await?.bytes().await?;
    if Hash::of(&stored) == hash {
        return Ok(stored);
    }
    // Damaged on its way, or there: whoever decodes it tells.
    objects.get(&path).await?.bytes().await
}

fn path_of(hash: &Hash) -> Path {
    Path::from(place::segment(hash))
}

/// Segments on their way into a bucket.
struct Uploads<'a> {
    bucket: &'a Bucket,
    under_way: usize,
    send: SyncSender<Result<(), Trouble>>,
    receive: Receiver<Result<(), Trouble>>,
    /// a segment of this job is not there, so nothing may count that comes after it
    has_failed: bool,
}

impl Uploads<'_> {
    /// Waits for one of those under way.
    fn settle(&mut self) -> Result<()> {
        self.under_way -= 1;
        let done = self.receive.recv().map_err(|_| stopping())?;
        self.has_failed |= done.is_err();
        done.map_err(|error| trouble(&self.bucket.url, "a segment", &error))
    }
}

impl SegmentSink for Uploads<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.bucket.make()?;
        if self.under_way == AT_A_TIME {
            self.settle()?;
        }
        let (objects, send) = (self.bucket.objects.clone(), self.send.clone());
        let stored = Bytes::copy_from_slice(stored);
        self.under_way += 1;
        self.bucket.runtime().spawn(async move {
            // Under its hash it is the same whoever puts it, so it may be put twice.
            let put = patiently(|| async { objects.put(&path_of(&hash), stored.clone().into()).await }).await;
            // Nobody listens any more when the job was given up.
            let _ = send.send(put.map(drop));
        });
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        while self.under_way > 0 {
            self.settle()?;
        }
        if self.has_failed {
            return Err(Error::new(Code::Storage, "an earlier segment could not be written"));
        }
        Ok(())
    }
}

fn unlisted(url: &str) -> Error {
    let message = format!("{url} has no file '{LISTING}', and a web server does not say what it has");
    Error::new(Code::Config, message).hint("'annals backup' writes one")
}

fn stopping() -> Error {
    Error::new(Code::SegmentUnavailable, "this process is stopping")
}

/// What a bucket says, with a way out where there is one.
fn trouble(url: &str, what: &str, error: &Trouble) -> Error {
    let (code, hint) = match error {
        Trouble::PermissionDenied { .. } | Trouble::Unauthenticated { .. } => {
            (Code::Storage, "check its credentials, and what they allow there")
        }
        Trouble::NotFound { .. } => {
            (Code::Storage, "check that the bucket is there, and its name and region")
        }
        Trouble::NotImplemented { .. } | Trouble::NotSupported { .. } => {
            (Code::Config, "this store can be read only: name a bucket to write to")
        }
        _ => (Code::Storage, "check that it can be reached from here, and its endpoint"),
    };
    Error::new(code, format!("{url}: {what}: {}", causes(error))).hint(hint)
}

/// The same of a segment that is read: it may be there in a moment.
fn out_of_reach(url: &str, error: &Trouble) -> Error {
    match trouble(url, "a segment", error) {
        error if error.code() == Code::Storage => {
            Error::new(Code::SegmentUnavailable, error.message().to_owned())
                .hint(error.hint_text().unwrap_or_default().to_owned())
        }
        error => error,
    }
}

/// An error and what is behind it, each once.
fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
