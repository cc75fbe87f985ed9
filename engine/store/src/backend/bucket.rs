//! A store in an object store: S3 and compatible services, Google Cloud Storage or Azure Blob Storage.
//!
//! Beyond storing objects, the service must support conditional creation (`If-None-Match`), which
//! [`Bucket::check_writable`] tests. [`crate::backend::remote`] describes retries and deadlines.

mod client;
mod connections;
mod credentials;
mod shared;
mod uplink;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::SystemTime;

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::Error::{AlreadyExists, NotFound, Precondition};
use object_store::path::Path;
use object_store::{Attribute, GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions};
use url::Url;

use crate::Result;
use crate::backend::remote::{
    Cause, Failure, MAX_CONCURRENT, Remote, Response, Retry, download, report_progress,
};
use crate::backend::shared::Tagged;
use crate::backend::{self, Backend, FORMAT, Found};
use crate::location::Provider;
use crate::parallel::for_each;
use crate::traffic::{self, Request};
use uplink::Uplink;

/// Objects that are deleted under one deadline. Some services delete them one by one.
const DELETE_BATCH: usize = 256;
/// A listing gets 1,000 names per round trip. A store with this many segments lists its 256 directories concurrently.
const SERIAL_LISTING: usize = 8_000;
/// A request for the first byte costs no bandwidth, so a long list of them has up to this many in flight.
const MAX_PROBES: usize = 128;
/// A list gets more than the usual number of requests only as far as it would need more round trips than this.
const PROBE_ROUND_TRIPS: usize = 8;

type Objects = Arc<dyn ObjectStore>;

/// The objects below one prefix.
pub(crate) struct Bucket {
    objects: Objects,
    remote: Remote,
    /// Whether the `format` file has been read or written.
    is_made: AtomicBool,
    uplink: Arc<Uplink>,
}

impl Bucket {
    /// Opens a bucket with the credentials and options in the environment.
    ///
    /// # Errors
    /// `CONFIG` for invalid settings; `FORMAT_UNSUPPORTED` for a store of another format; `STORAGE`.
    pub(crate) fn open(provider: Provider, url: &Url) -> Result<Bucket> {
        let (objects, timeouts) = client::connect(provider, url, &client::environment())?;
        Bucket::of(objects, Remote::new(url.to_string(), timeouts)?)
    }

    fn of(objects: Objects, remote: Remote) -> Result<Bucket> {
        let bucket = Bucket { objects, remote, is_made: AtomicBool::new(false), uplink: Arc::default() };
        bucket.is_there()?;
        Ok(bucket)
    }

    fn is_there(&self) -> Result<bool> {
        if self.is_made.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let Some(format) = self.text("format")? else { return Ok(false) };
        backend::check_format(&self.remote.name, &format)?;
        self.is_made.store(true, Ordering::Relaxed);
        Ok(true)
    }

    /// Creates an object unless it exists, and returns whether it did.
    fn create(&self, name: &str, bytes: Bytes) -> Result<bool> {
        let (objects, path) = (self.objects.clone(), Path::from(name));
        let created = self.upload(bytes, move |bytes| create(objects.clone(), path.clone(), bytes));
        created.map_err(|failure| self.remote.error(name, &failure))
    }

    /// Sends one request with this body, with retries.
    fn upload<T, F>(&self, body: Bytes, attempt: impl Fn(Bytes) -> F + Send + 'static) -> Response<T>
    where
        T: Send + 'static,
        F: Future<Output = Response<T>> + Send + 'static,
    {
        let retry = self.uplink.retry(body.len(), self.remote.timeouts);
        self.remote.run(retry.run(move || attempt(body.clone())))
    }

    fn list(&self, directory: &str) -> Result<Vec<ObjectMeta>> {
        self.list_first(directory, usize::MAX)
    }

    fn list_first(&self, directory: &str, limit: usize) -> Result<Vec<ObjectMeta>> {
        self.list_range(directory, None, limit)
    }

    /// Lists up to `limit` objects in a directory. `after` is relative to it.
    fn list_range(&self, directory: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectMeta>> {
        let (objects, prefix) = (self.objects.clone(), Path::from(directory));
        let offset = after.map(|after| Path::from(format!("{directory}/{after}")));
        let listed = self
            .remote
            .call(Request::List, move || list(objects.clone(), prefix.clone(), offset.clone(), limit));
        listed.map_err(|failure| self.remote.error(directory, &failure))
    }
}

impl Backend for Bucket {
    fn make(&self) -> Result<()> {
        if !self.is_there()? {
            self.create("format", Bytes::from_static(FORMAT.as_bytes()))?;
            self.is_there()?;
        }
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        // One name per process, so that repeated tests leave one object behind where deletion is denied.
        static FIRST_TEST: OnceLock<u128> = OnceLock::new();
        // Another thread would remove the object between the two writes.
        static TURN: Mutex<()> = Mutex::new(());
        let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let since =
            FIRST_TEST.get_or_init(|| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos());
        let name = format!("trial-{}-{since}", std::process::id());
        self.create(&name, Bytes::new())?;
        let is_replaced = self.create(&name, Bytes::new())?;
        self.remove(vec![name])?;
        if !is_replaced {
            return Ok(());
        }
        let message = format!("{} overwrites an existing object in a conditional write", self.remote.name);
        Err(Error::new(Code::Config, message).hint(
            "use an object store that supports If-None-Match, or let each member store segments locally",
        ))
    }

    fn is_afar(&self) -> bool {
        true
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        let objects = self.objects.clone();
        self.remote.segments(hashes, move |hash| get(objects.clone(), path_of(&hash)))
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        let (objects, timeouts) = (self.objects.clone(), self.remote.timeouts);
        let probe = move |hash: Hash| {
            let objects = objects.clone();
            Retry::new(Request::Get, timeouts).run(move || is_readable(objects.clone(), path_of(&hash)))
        };
        let concurrency = (hashes.len() / PROBE_ROUND_TRIPS).clamp(MAX_CONCURRENT, MAX_PROBES);
        let probed = stream::iter(hashes.to_vec()).map(probe).buffered(concurrency).boxed();
        self.remote.run(probed.try_collect()).map_err(|failure| self.remote.error("a segment", &failure))
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        let (send, receive) = sync_channel(MAX_CONCURRENT);
        Box::new(Uploads { bucket: self, in_flight: 0, send, receive, has_failed: false })
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        let (objects, path) = (self.objects.clone(), Path::from(name));
        let read = self.remote.call(Request::Get, move || get(objects.clone(), path.clone()));
        self.remote.text(name, read)
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.make()?;
        self.create(name, Bytes::copy_from_slice(text.as_bytes())).map(drop)
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        let (objects, path) = (self.objects.clone(), Path::from(name));
        let (bytes, mut options) = (Bytes::copy_from_slice(text.as_bytes()), PutOptions::default());
        // A CDN in front of the bucket must not serve an earlier version.
        options.attributes.insert(Attribute::CacheControl, "no-cache".into());
        let attempt = move |bytes| put(objects.clone(), path.clone(), bytes, options.clone());
        self.upload(bytes, attempt).map_err(|failure| self.remote.error(name, &failure))
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let name = |path: &str| path.strip_prefix(&prefix).map(str::to_owned);
        Ok(self.list(folder)?.iter().filter_map(|object| name(object.location.as_ref())).collect())
    }

    fn segments(&self) -> Result<Vec<Found>> {
        let segment = |object: ObjectMeta| {
            let hash = backend::segment_hash(object.location.as_ref())?;
            Some(Found { hash, bytes: object.size, written: object.last_modified.into() })
        };
        let first = self.list_first("seg", SERIAL_LISTING)?;
        if first.len() < SERIAL_LISTING {
            return Ok(first.into_iter().filter_map(segment).collect());
        }
        let list = |digits: &u8| {
            Ok(self.list(&format!("seg/{digits:02x}"))?.into_iter().filter_map(segment).collect())
        };
        let listed: Vec<Result<Vec<Found>>> = for_each(&Vec::from_iter(0..=u8::MAX), MAX_CONCURRENT, list);
        Ok(listed.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        names.chunks(DELETE_BATCH).try_for_each(|batch| {
            let paths: Vec<Path> = batch.iter().map(|name| Path::from(name.as_str())).collect();
            let objects = self.objects.clone();
            let deleted = self.remote.call(Request::Delete, move || delete(objects.clone(), paths.clone()));
            deleted.map_err(|failure| self.remote.error("deleting objects", &failure))
        })
    }
}

async fn get(objects: Objects, path: Path) -> Response<Bytes> {
    get_tagged(objects, path).await.map(|(body, _)| body)
}

/// Reads an object and its entity tag.
async fn get_tagged(objects: Objects, path: Path) -> Response<Tagged<Bytes>> {
    let response = objects.get(&path).await?;
    let tag = entity_tag(response.meta.e_tag.clone());
    let body = download(response.into_stream()).await;
    // An interrupted body is resumed, which fails with any status if the object is gone by then. A retry finds out.
    Ok((body.map_err(|error| Failure::new(Cause::Unreachable, Failure::from(error).message))?, tag))
}

/// Reads the first byte of an object. An archived object still appears in listings and responds to `HEAD`.
async fn is_readable(objects: Objects, path: Path) -> Response<bool> {
    let first_byte = GetOptions { range: Some((0..1).into()), ..GetOptions::default() };
    match objects.get_opts(&path, first_byte).await.map_err(Failure::from) {
        // Reading the body lets the connection be reused.
        Ok(response) => Ok(!response.bytes().await?.is_empty()),
        Err(Failure { cause: Cause::NotFound | Cause::Archived, .. }) => Ok(false),
        // The object is empty.
        Err(failure) if failure.message.contains("status code: 416") => Ok(false),
        // The service ignores ranges and has begun to send the whole object.
        Err(failure) if failure.message.contains("non-partial response") => Ok(true),
        Err(failure) => Err(failure),
    }
}

async fn put(objects: Objects, path: Path, bytes: Bytes, options: PutOptions) -> Response<()> {
    traffic::transferred(Request::Put, bytes.len());
    Ok(objects.put_opts(&path, bytes.into(), options).await.map(drop)?)
}

/// Creates an object unless it exists. The client reports S3's 409, which only means that another request for the same
/// name was in flight, as `AlreadyExists` too, so the object is looked up before that is believed.
async fn create(objects: Objects, path: Path, bytes: Bytes) -> Response<bool> {
    traffic::transferred(Request::Put, bytes.len());
    match objects.put_opts(&path, bytes.into(), PutMode::Create.into()).await {
        Ok(_) => Ok(true),
        Err(AlreadyExists { .. } | Precondition { .. }) => match objects.head(&path).await {
            Ok(_) => Ok(false),
            Err(NotFound { .. }) => {
                Err(Failure::new(Cause::Busy, "the upload conflicts with another request"))
            }
            Err(error) => Err(error.into()),
        },
        Err(error) => Err(error.into()),
    }
}

async fn delete(objects: Objects, paths: Vec<Path>) -> Response<()> {
    let mut deleted = objects.delete_stream(stream::iter(paths.into_iter().map(Ok)).boxed()).enumerate();
    while let Some((before, result)) = deleted.next().await {
        match result {
            Ok(_) | Err(NotFound { .. }) => report_progress(before + 1),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Lists up to `limit` objects below a prefix. That may take many requests, so each object counts as progress.
async fn list(
    objects: Objects,
    prefix: Path,
    offset: Option<Path>,
    limit: usize,
) -> Response<Vec<ObjectMeta>> {
    let listing = match &offset {
        Some(offset) => objects.list_with_offset(Some(&prefix), offset),
        None => objects.list(Some(&prefix)),
    };
    let (mut listing, mut found) = (listing.take(limit), Vec::new());
    while let Some(object) = listing.try_next().await? {
        found.push(object);
        report_progress(found.len());
    }
    Ok(found)
}

/// Some services quote a tag only in a header, and not in a listing.
fn entity_tag(quoted: Option<String>) -> Option<String> {
    quoted.map(|tag| tag.trim_matches('"').to_owned()).filter(|tag| !tag.is_empty())
}

fn path_of(hash: &Hash) -> Path {
    Path::from(backend::segment(hash))
}

/// Concurrent uploads of segments.
struct Uploads<'a> {
    bucket: &'a Bucket,
    in_flight: usize,
    send: SyncSender<Response<()>>,
    receive: Receiver<Response<()>>,
    /// An upload has failed, so no later flush may succeed.
    has_failed: bool,
}

impl Uploads<'_> {
    /// Waits for one upload.
    fn settle(&mut self) -> Result<()> {
        let done = self.receive.recv().expect("this holds a sender");
        self.record(done)
    }

    fn record(&mut self, done: Response<()>) -> Result<()> {
        self.in_flight -= 1;
        self.has_failed |= done.is_err();
        done.map_err(|failure| self.bucket.remote.error("a segment", &failure))
    }
}

impl SegmentSink for Uploads<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.bucket.make()?;
        if self.in_flight == MAX_CONCURRENT {
            self.settle()?;
        }
        let share = self.bucket.uplink.admit(stored.len());
        // During an outage, every wait for the uplink would last until another deadline.
        while let Ok(done) = self.receive.try_recv() {
            self.record(done)?;
        }
        let (remote, objects) = (&self.bucket.remote, self.bucket.objects.clone());
        let retry = self.bucket.uplink.retry(stored.len(), remote.timeouts);
        let stored = Bytes::copy_from_slice(stored);
        // A segment is named by its content, so overwriting it is harmless.
        let attempt = move || put(objects.clone(), path_of(&hash), stored.clone(), PutOptions::default());
        self.in_flight += 1;
        remote.spawn(async move { share.finish(retry.run(attempt).await) }, self.send.clone());
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        while self.in_flight > 0 {
            self.settle()?;
        }
        if self.has_failed {
            return Err(Error::new(Code::Storage, "an earlier segment could not be written"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
