//! Forwards a stream of transactions to the writer, and its responses back, without buffering either.
//!
//! A transactor accepts the stream by sending response headers after it has read the first message. Until then no
//! further message is taken from the client, so another transactor can be tried. An accepted stream is never moved: if
//! it breaks, the client opens a new one and resends its unacknowledged transactions. The same happens when
//! this server is cut off from the transactors.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_transport::{CancellationToken, Channel};
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_stream_request::Request as Message;
use annals_wire::{from_status, to_status, v1};
use futures_util::{FutureExt, Stream, StreamExt, future, stream};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

use super::contact::{Contact, cut_off};
use super::status::error_of;
use super::{Forward, MESSAGE_BYTES};
use crate::Result;

/// How long one transactor may take to accept the stream.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long all attempts together may take. An election takes a second or two.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// The responses to a stream of transactions, in order. An error is the last item.
pub type Commits = Pin<Box<dyn Stream<Item = Result<v1::TransactStreamResponse>> + Send>>;

/// The writer's responses, and the channel through which it is given the client's remaining messages.
type Accepted<S> = (Streaming<v1::TransactStreamResponse>, oneshot::Sender<S>);

impl Forward {
    /// Forwards a stream until the client or the writer ends it. Once `draining` is cancelled, no more is read.
    pub(crate) async fn commit_stream(
        &self,
        caller: &Caller,
        first: v1::TransactStreamRequest,
        rest: impl Stream<Item = Result<v1::TransactStreamRequest>> + Send + 'static,
        draining: CancellationToken,
    ) -> Result<Commits> {
        let database = match &first.request {
            Some(Message::Start(start)) => start.database.as_str(),
            _ => "",
        };
        let read_error = Arc::new(OnceLock::new());
        let connect = |endpoint: &str| self.streams.to(endpoint);
        let opened = self.call_over(
            &first,
            (Instant::now() + OPEN_TIMEOUT, super::ATTEMPT_TIMEOUT),
            connect,
            |channel, first| {
                let first = caller.attach(Request::new(first), database);
                open(channel, first, Arc::clone(&read_error), draining.clone())
            },
        );
        let (responses, hand_over) = opened.await.map_err(error_of)?;
        if hand_over.send(rest).is_err() {
            return Err(Error::new(Code::Unreachable, "the writer closed the stream immediately"));
        }
        let responses = until_cut_off(responses, Arc::clone(&self.contact));
        // An unreadable message was never forwarded, so its error follows all responses.
        let unread = future::lazy(move |_| read_error.get().cloned().map(Err));
        Ok(Box::pin(responses.chain(unread.into_stream().filter_map(future::ready))))
    }
}

/// The writer's responses, ending in an error if this server is cut off from the transactors.
fn until_cut_off(
    responses: Streaming<v1::TransactStreamResponse>,
    contact: Arc<Contact>,
) -> impl Stream<Item = Result<v1::TransactStreamResponse>> {
    stream::unfold(Some((responses, contact)), |open| async move {
        let (mut responses, contact) = open?;
        match contact.wait(responses.next(), None).await {
            Some(Some(Ok(response))) => {
                contact.responded();
                Some((Ok(response), Some((responses, contact))))
            }
            // A broken connection becomes an Annals error, so that the client can tell it from the writer's rejection.
            Some(Some(Err(status))) => Some((Err(from_status(&status)), None)),
            Some(None) => None,
            None => Some((Err(cut_off(true)), None)),
        }
    })
}

/// Offers the stream to one transactor.
async fn open<S: Stream<Item = Result<v1::TransactStreamRequest>> + Send + 'static>(
    channel: Channel,
    first: Request<v1::TransactStreamRequest>,
    read_error: Arc<OnceLock<Error>>,
    draining: CancellationToken,
) -> Result<Response<Accepted<S>>, Status> {
    let (hand_over, handed) = oneshot::channel::<S>();
    let rest = handed.into_stream().filter_map(|handed| future::ready(handed.ok())).flatten();
    // Ends at the first unreadable message, and records its error.
    let rest = rest.take_until(draining.cancelled_owned()).scan(read_error, |read_error, message| {
        future::ready(message.map_err(|error| read_error.set(error)).ok())
    });
    let outbound = first.map(|first| stream::iter([first]).chain(rest));
    let mut client = TransactServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
    let accepted = tokio::time::timeout(ACCEPT_TIMEOUT, client.transact_stream(outbound)).await;
    let timed_out =
        |_| to_status(&Error::new(Code::Unreachable, "a transactor did not accept the stream in time"));
    Ok(accepted.map_err(timed_out)??.map(|responses| (responses, hand_over)))
}
