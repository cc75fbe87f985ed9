//! Reads and parses request bodies, within the memory limit and without delaying other requests.

use std::sync::{Arc, LazyLock};

use annals_edn::{Code, Error};
use annals_server::front_end::Exchange;
use annals_server::process::memory::Held;
use annals_transport::context::RequestContext;
use annals_wire::footprint::Footprint;
use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::Result;
use crate::scheduler::REQUESTS;

/// The maximum size of a request body.
pub const BODY_BYTES: usize = 16 << 20;
/// A body up to this size is not measured.
const SMALL_BYTES: usize = 1 << 10;
/// A body up to this size is parsed on the runtime's own threads, which takes less than a millisecond.
const INLINE_BYTES: usize = 32 << 10;
/// A body over this size waits in its own queue, so that it does not delay the smaller ones.
const LARGE_BYTES: usize = 1 << 20;

/// Limits the cores that the process uses for parsing.
static MEDIUM_PARSERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new((cores() / 2).max(2)));
static LARGE_PARSERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new((cores() / 4).max(1)));

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Reads the body and passes it to `parse`, which should also translate it, so that its syntax tree is short-lived.
/// First waits for the memory that `measure` estimates, which is then [`Held`] by the call.
///
/// # Errors
/// `MESSAGE_TOO_LARGE`; `OVERLOADED`; an error in receiving the body; the error of `parse`.
pub(crate) async fn parse_body<T: Send + 'static>(
    exchange: &mut Exchange,
    measure: impl FnOnce(&Bytes) -> Footprint + Send + 'static,
    parse: impl FnOnce(Bytes) -> Result<T> + Send + 'static,
) -> Result<T> {
    let body = exchange.body(BODY_BYTES).await?;
    if body.len() <= SMALL_BYTES {
        return parse(body);
    }
    let footprint = process(body.clone(), move |body| measure(&body)).await?;
    let reservation = Arc::new(REQUESTS.reserve(footprint.peak_bytes()).await?);
    Held::current().hold(reservation.clone());
    let parse = move |body| {
        let _reservation = reservation;
        parse(body)
    };
    process(body, parse).await?
}

/// Runs `work` on another thread if the body is large. The thread continues if the client disconnects.
async fn process<T: Send + 'static>(
    body: Bytes,
    work: impl FnOnce(Bytes) -> T + Send + 'static,
) -> Result<T> {
    if body.len() <= INLINE_BYTES {
        return Ok(work(body));
    }
    let failed = || Error::new(Code::Internal, "the request body could not be parsed");
    let parsers = if body.len() > LARGE_BYTES { &LARGE_PARSERS } else { &MEDIUM_PARSERS };
    let permit = parsers.acquire().await.map_err(|_| failed())?;
    let context = RequestContext::current();
    let working = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        context.in_scope(|| work(body))
    });
    working.await.map_err(|_| failed())
}
