//! Reads the messages of a client, and passes their parts to the session and to the forwarding of transactions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Database;
use annals_server::Caller;
use annals_wire::v1;
use futures_util::{Stream, StreamExt};
use tokio::sync::{mpsc, watch};

use super::LiveInput;
use super::hub::reloaded;
use super::writes::Writes;
use crate::Result;
use crate::api::Api;
use crate::api::read::request::{Resolver, deadline};

/// How long a client may take to send its first request, which can have thousands of subscriptions.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// Changes of the subscriptions of a stream.
pub(super) struct Command {
    pub(super) unsubscribe: Vec<u64>,
    pub(super) subscribe: Vec<v1::Subscription>,
    pub(super) at_least_t: u64,
}

/// The settings of the stream, and the rest of its first request.
pub(super) async fn first(
    inputs: &mut (impl Stream<Item = Result<LiveInput>> + Unpin),
    caller: &watch::Sender<Caller>,
) -> Result<(v1::LiveOpen, v1::LiveRequest)> {
    let timed_out =
        |_| Error::new(Code::DeadlineExceeded, "timed out waiting for the first message of the stream");
    let first = tokio::time::timeout(OPEN_TIMEOUT, next(inputs, caller)).await.map_err(timed_out)??;
    let mut first = first.unwrap_or_default();
    let open =
        first.open.take().ok_or_else(|| invalid("the first message of a live stream must have `open`"))?;
    Ok((open, first))
}

/// Reads the remaining requests. The stream continues after the last. If it is `linearizable`, new subscriptions start
/// at the latest state of that database.
pub(super) async fn read(
    mut inputs: impl Stream<Item = Result<LiveInput>> + Unpin,
    caller: &watch::Sender<Caller>,
    linearizable: Option<(&Api, Arc<Database>)>,
    writes: &Writes,
    commands: &mpsc::Sender<Command>,
) -> Result<Infallible> {
    while let Some(mut request) = next(&mut inputs, caller).await? {
        if request.open.is_some() {
            return Err(invalid("only the first message of a live stream may have `open`"));
        }
        if let Some((api, database)) = linearizable.as_ref().filter(|_| !request.subscribe.is_empty()) {
            let resolver = Resolver::for_caller(api, &caller.borrow(), deadline(0), None);
            if !Arc::ptr_eq(&resolver.latest(&database.name).await?, database) {
                return Err(reloaded(&database.name));
            }
            request.at_least_t = request.at_least_t.max(database.basis());
        }
        accept(request, writes, commands).await?;
        writes.room().await;
    }
    std::future::pending().await
}

/// Passes on the parts of one request.
pub(super) async fn accept(
    request: v1::LiveRequest,
    writes: &Writes,
    commands: &mpsc::Sender<Command>,
) -> Result<()> {
    let v1::LiveRequest { unsubscribe, subscribe, transactions, at_least_t, .. } = request;
    writes.accept(transactions)?;
    if !unsubscribe.is_empty() || !subscribe.is_empty() || at_least_t > 0 {
        // The session ends the stream when it ends.
        let _ = commands.send(Command { unsubscribe, subscribe, at_least_t }).await;
    }
    Ok(())
}

async fn next(
    inputs: &mut (impl Stream<Item = Result<LiveInput>> + Unpin),
    caller: &watch::Sender<Caller>,
) -> Result<Option<v1::LiveRequest>> {
    loop {
        match inputs.next().await.transpose()? {
            Some(LiveInput::Caller(renewed)) => drop(caller.send_replace(renewed)),
            Some(LiveInput::Request(request)) => return Ok(Some(request)),
            None => return Ok(None),
        }
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message.into()).hint("see LiveRequest in annals/v1/live.proto")
}
