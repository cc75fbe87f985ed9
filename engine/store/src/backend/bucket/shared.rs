//! A bucket as the backend of a standalone store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::SystemTime;

use annals_edn::{Code, Error};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::Error::{AlreadyExists, Precondition};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, PutMode};
use url::Url;

use super::{Bucket, Objects, client, entity_tag, get, get_tagged};
use crate::Result;
use crate::backend::remote::{Cause, Failure, Remote, Response, Retry};
use crate::backend::shared::{SharedBackend, Tagged, in_doubt};
use crate::location::Provider;
use crate::traffic::{self, Request};

/// Enough concurrent requests to read all log entries after a root in one round trip.
const CONCURRENT_READS: usize = 128;
/// The number of objects in one response to a list request.
const PAGE: usize = 1_000;

impl Bucket {
    /// Opens the bucket of a standalone store without sending a request.
    pub(crate) fn standalone(provider: Provider, url: &Url) -> Result<Bucket> {
        let (objects, timeouts) = client::connect(provider, url, &client::environment())?;
        let remote = Remote::new(url.to_string(), timeouts)?;
        Ok(Bucket { objects, remote, is_made: AtomicBool::new(true), uplink: Arc::default() })
    }
}

impl SharedBackend for Bucket {
    fn get(&self, names: &[String]) -> Result<Vec<Option<Bytes>>> {
        Ok(self.get_tagged(names)?.into_iter().map(|found| found.map(|(bytes, _)| bytes)).collect())
    }

    fn get_tagged(&self, names: &[String]) -> Result<Vec<Option<Tagged<Bytes>>>> {
        let Some(first) = names.first() else { return Ok(Vec::new()) };
        let (objects, timeouts) = (self.objects.clone(), self.remote.timeouts);
        let one = move |name: String| {
            let (objects, path) = (objects.clone(), Path::from(name));
            let attempt = move || get_tagged(objects.clone(), path.clone());
            async move { if_found(Retry::new(Request::Get, timeouts).run(attempt).await) }
        };
        let responses = stream::iter(names.to_vec()).map(one).buffered(CONCURRENT_READS).boxed();
        self.remote.run(responses.try_collect()).map_err(|failure| self.remote.error(first, &failure))
    }

    fn create_or_get(&self, name: &str, bytes: &Bytes) -> Result<Bytes> {
        let (objects, path, undecided) =
            (self.objects.clone(), Path::from(name), Arc::<AtomicU32>::default());
        let counter = undecided.clone();
        let attempt = move |bytes| create_or_get(objects.clone(), path.clone(), bytes, counter.clone());
        self.upload(bytes.clone(), attempt).map_err(|failure| {
            let error = self.remote.error(name, &failure);
            if undecided.load(Ordering::SeqCst) > 0 { in_doubt(error) } else { error }
        })
    }

    fn names_after(&self, folder: &str, after: &str) -> Result<Vec<Tagged<String>>> {
        let tagged = |object: ObjectMeta| Some((relative_name(&object, folder)?, entity_tag(object.e_tag)));
        Ok(self.list_range(folder, Some(after), usize::MAX)?.into_iter().filter_map(tagged).collect())
    }

    fn few_names(&self, folder: &str) -> Result<Option<Vec<String>>> {
        let objects = self.list_first(folder, PAGE)?;
        let names = objects.iter().filter_map(|object| relative_name(object, folder));
        Ok((objects.len() < PAGE).then(|| names.collect()))
    }

    fn write_times(&self, folder: &str) -> Result<Vec<(String, SystemTime)>> {
        let time = |object: &ObjectMeta| Some((relative_name(object, folder)?, object.last_modified.into()));
        Ok(self.list(folder)?.iter().filter_map(time).collect())
    }

    /// Empty objects do not count: consoles create them as folders, and so does the test for write access.
    fn occupant(&self) -> Result<Option<String>> {
        let objects = self.list_first("", PAGE)?;
        Ok(objects.iter().find(|object| object.size > 0).map(|object| object.location.to_string()))
    }

    fn check_listings(&self) -> Result<()> {
        check_ordered(&self.remote.name)
    }
}

/// Rejects an S3 directory bucket and its access points, which AWS marks with suffixes that no other bucket may have.
fn check_ordered(url: &str) -> Result<()> {
    let bucket = url.strip_prefix("s3").and_then(|rest| rest.split('/').nth(2)).unwrap_or_default();
    if !bucket.ends_with("--x-s3") && !bucket.ends_with("--xa-s3") {
        return Ok(());
    }
    let message =
        format!("{url} is in an S3 directory bucket, whose unordered listings cannot fence writers");
    Err(Error::new(Code::Config, message).hint("keep a standalone store in a general purpose bucket"))
}

/// A rejected write may be a retry of one that succeeded, or S3's 409, which only means that another request for the
/// same name was in flight. Reading the object back distinguishes them.
///
/// `undecided` counts the attempts that the bucket has not clearly rejected, which includes one that is cancelled.
async fn create_or_get(
    objects: Objects,
    path: Path,
    bytes: Bytes,
    undecided: Arc<AtomicU32>,
) -> Response<Bytes> {
    traffic::transferred(Request::Put, bytes.len());
    undecided.fetch_add(1, Ordering::SeqCst);
    match objects.put_opts(&path, bytes.clone().into(), PutMode::Create.into()).await {
        Ok(_) => Ok(bytes),
        Err(AlreadyExists { .. } | Precondition { .. }) => if_found(get(objects, path).await)?
            .ok_or_else(|| Failure::new(Cause::Busy, "the upload conflicts with another request")),
        Err(error) => {
            let failure = Failure::from(error);
            if failure.is_clear_rejection() {
                undecided.fetch_sub(1, Ordering::SeqCst);
            }
            Err(failure)
        }
    }
}

fn if_found<T>(response: Response<T>) -> Response<Option<T>> {
    match response {
        Err(failure) if failure.cause == Cause::NotFound => Ok(None),
        response => response.map(Some),
    }
}

fn relative_name(object: &ObjectMeta, folder: &str) -> Option<String> {
    object.location.as_ref().strip_prefix(folder)?.strip_prefix('/').map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_buckets_are_rejected() {
        let urls = ["s3://a--use1-az4--x-s3/b", "s3a://a--use1-az4--xa-s3", "s3://a/b--x-s3", "gs://a--x-s3"];
        assert_eq!(urls.map(|url| check_ordered(url).is_ok()), [false, false, true, true]);
    }
}
