//! An object store whose requests are counted.

use std::fmt;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error as Trouble, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

use super::Objects;
use crate::traffic::{Request, Wait, asked};

/// Passes everything on.
#[derive(Debug)]
pub(super) struct Counted(pub(super) Objects);

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An answer, if not the one that was hoped for.
fn is_done<T>(outcome: &Result<T>) -> bool {
    let refused = |error: &Trouble| {
        matches!(
            error,
            Trouble::NotFound { .. }
                | Trouble::AlreadyExists { .. }
                | Trouble::Precondition { .. }
                | Trouble::NotModified { .. }
        )
    };
    outcome.as_ref().err().is_none_or(refused)
}

#[async_trait::async_trait]
impl ObjectStore for Counted {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        let (bytes, _waiting) = (payload.content_length() as u64, Wait::Bucket.begin());
        let outcome = self.0.put_opts(location, payload, opts).await;
        asked(Request::Put, bytes, is_done(&outcome));
        outcome
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.0.put_multipart_opts(location, opts).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let _waiting = Wait::Bucket.begin();
        let (outcome, head) = (self.0.get_opts(location, options.clone()).await, options.head);
        let bytes =
            outcome.as_ref().map_or(0, |found| if head { 0 } else { found.range.end - found.range.start });
        asked(Request::Get, bytes, is_done(&outcome));
        outcome
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let gone = self.0.delete_stream(locations);
        gone.inspect(|outcome| asked(Request::Delete, 0, is_done(outcome))).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        asked(Request::List, 0, true);
        self.0.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let outcome = self.0.list_with_delimiter(prefix).await;
        asked(Request::List, 0, is_done(&outcome));
        outcome
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.0.copy_opts(from, to, options).await
    }
}
