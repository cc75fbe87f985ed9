//! Reads and parses request bodies, without delaying other requests.

use annals_edn::{Code, Error};
use annals_transport::context::RequestContext;
use annals_transport::front_end::Exchange;
use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::Result;

/// The maximum size of a request body.
pub const BODY_BYTES: usize = 16 << 20;
/// A body up to this size is parsed on the runtime's own threads, which takes less than a millisecond.
const INLINE_BYTES: usize = 32 << 10;
/// A body over this size waits in its own queue, so that it does not delay the smaller ones.
const LARGE_BYTES: usize = 1 << 20;

/// Limits the bodies that the process parses at once. A syntax tree can be a hundred times as large as its text.
static MEDIUM_PARSERS: Semaphore = Semaphore::const_new(2);
static LARGE_PARSERS: Semaphore = Semaphore::const_new(1);

/// Reads the body and passes it to `parse`, which should also translate it, so that its syntax tree is short-lived.
///
/// # Errors
/// `MESSAGE_TOO_LARGE`; an error in receiving the body; the error of `parse`.
pub async fn parsed<T: Send + 'static>(
    exchange: &mut Exchange,
    parse: impl FnOnce(Bytes) -> Result<T> + Send + 'static,
) -> Result<T> {
    let body = exchange.body(BODY_BYTES).await?;
    if body.len() <= INLINE_BYTES {
        return parse(body);
    }
    let failed = || Error::new(Code::Internal, "the request body could not be parsed");
    let parsers = if body.len() > LARGE_BYTES { &LARGE_PARSERS } else { &MEDIUM_PARSERS };
    let permit = parsers.acquire().await.map_err(|_| failed())?;
    let context = RequestContext::current();
    let parsing = tokio::task::spawn_blocking(move || {
        // The thread keeps the permit, because it continues if the client disconnects.
        let _permit = permit;
        context.in_scope(|| parse(body))
    });
    parsing.await.map_err(|_| failed())?
}
