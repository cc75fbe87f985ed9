//! A stream of transactions. They are queued while there is capacity, and acknowledged in order.
//!
//! It makes progress only while its responses are read. It ends at the first error, or when the requests have ended and
//! all are acknowledged.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transactions::errors::unknown_outcome;
use annals_transactions::{Author, RequestChain, request_of};
use annals_transport::Caller;
use annals_wire::sizes::limit;
use annals_wire::v1;
use annals_wire::v1::transact_stream_request::Request as Message;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Stores;
use super::group::{Pending, Terms};
use super::open_log::OpenLog;
use crate::Result;

/// The maximum number of unacknowledged transactions.
const MAX_IN_FLIGHT: usize = 1024;
/// Their maximum total size. Above it, no more are read.
const MAX_BYTES_IN_FLIGHT: usize = 16 << 20;
/// The timeout for opening the database, and for each transaction, which may have to wait for an index job.
const TIMEOUT: Duration = Duration::from_secs(300);

struct Session {
    log: Arc<OpenLog>,
    name: String,
    /// Authorized again for each transaction.
    caller: Caller,
    terms: Terms,
    /// `None` once no more are read.
    requests: Option<BoxStream<'static, Result<v1::TransactStreamRequest>>>,
    /// Oldest first.
    in_flight: VecDeque<InFlight>,
    bytes: usize,
    /// The error of a request that was not queued, which follows all outcomes.
    failure: Option<Error>,
}

struct InFlight {
    outcome: oneshot::Receiver<Result<v1::TransactResponse>>,
    bytes: usize,
    deadline: Instant,
}

impl Stores {
    /// Commits a stream of transactions in order, many in one log entry. `first` is the message that opens the stream.
    ///
    /// # Errors
    /// As [`Stores::transact`], if the stream cannot be opened. A later error is the last item of the stream.
    pub async fn transact_stream(
        &self,
        caller: &Caller,
        first: v1::TransactStreamRequest,
        rest: impl Stream<Item = Result<v1::TransactStreamRequest>> + Send + 'static,
    ) -> Result<BoxStream<'static, Result<v1::TransactStreamResponse>>> {
        let Some(Message::Start(start)) = first.request else {
            let message = "the first message of a transaction stream must be a start message";
            return Err(Error::new(Code::InvalidArgument, message));
        };
        caller.scope().check(&start.database)?;
        let database = self.current_as(&start.database, &start.incarnation, TIMEOUT).await?;
        let session = Session {
            log: self.writable(&start.database).await?,
            name: start.database,
            caller: caller.clone(),
            terms: Terms {
                incarnation: Some(database.incarnation),
                with_datoms: !start.omit_datoms,
                response_bytes: limit(start.answer_bytes),
                chain: Some(RequestChain::default()),
            },
            requests: Some(rest.boxed()),
            in_flight: VecDeque::new(),
            bytes: 0,
            failure: None,
        };
        let responses = stream::try_unfold(session, |mut session| async move {
            let committed = session.next().await?;
            Ok(committed.map(|it| (v1::TransactStreamResponse { committed: Some(it) }, session)))
        });
        Ok(responses.boxed())
    }
}

impl Session {
    /// The next response, or `None` after the last.
    async fn next(&mut self) -> Result<Option<v1::TransactResponse>> {
        while self.requests.is_some() || !self.in_flight.is_empty() {
            let has_room = self.in_flight.len() < MAX_IN_FLIGHT && self.bytes < MAX_BYTES_IN_FLIGHT;
            let (oldest, requests) =
                (self.in_flight.front_mut(), self.requests.as_mut().filter(|_| has_room));
            tokio::select! {
                biased;
                Some(outcome) = async { Some(oldest?.wait().await) } => {
                    self.bytes -= self.in_flight.pop_front().map_or(0, |oldest| oldest.bytes);
                    return outcome.map(Some);
                }
                Some(read) = async { Some(requests?.next().await) } => self.take(read),
            }
        }
        self.failure.take().map_or(Ok(None), Err)
    }

    fn take(&mut self, read: Option<Result<v1::TransactStreamRequest>>) {
        match read.map(|request| self.submit(request?)) {
            Some(Ok(())) => {}
            ended => (self.requests, self.failure) = (None, ended.and_then(Result::err)),
        }
    }

    fn submit(&mut self, message: v1::TransactStreamRequest) -> Result<()> {
        let Some(Message::Transaction(transaction)) = message.request else {
            let message = "only transactions may follow the start message of a stream";
            return Err(Error::new(Code::InvalidArgument, message));
        };
        let request = request_of(&transaction.tx_id, transaction.tx_data, transaction.data.as_ref())?;
        let (author, bytes) =
            (Author::of(&self.caller.on_behalf_of(b"")?, &self.name)?, request.tx_data.len());
        let (pending, outcome) = Pending::new(request, author, self.terms.clone())?;
        self.log.submit(pending);
        self.bytes += bytes;
        self.in_flight.push_back(InFlight { outcome, bytes, deadline: Instant::now() + TIMEOUT });
        Ok(())
    }
}

impl InFlight {
    async fn wait(&mut self) -> Result<v1::TransactResponse> {
        match tokio::time::timeout_at(self.deadline, &mut self.outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => Err(unknown_outcome()),
        }
    }
}
