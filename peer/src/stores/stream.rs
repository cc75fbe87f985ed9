//! Connects a stream of transactions to the log of a standalone database.

use std::sync::Arc;
use std::time::Duration;

use annals_server::Caller;
use annals_transactions::stream::{Outcome, Session, StreamWriter, start_of};
use annals_transactions::{Author, Request, RequestChain};
use annals_wire::sizes::limit;
use annals_wire::v1;
use futures_util::Stream;
use futures_util::stream::BoxStream;

use super::Stores;
use super::group::{Pending, Terms};
use super::open_log::OpenLog;
use super::writes::not_attempted;
use crate::Result;

/// The timeout for opening the database, and for each transaction, which may have to wait for an index job.
const TIMEOUT: Duration = Duration::from_secs(300);

struct LogWriter {
    log: Arc<OpenLog>,
    terms: Terms,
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
        let start = start_of(caller, first)?;
        let database =
            self.current_as(&start.database, &start.incarnation, TIMEOUT).await.map_err(not_attempted)?;
        let terms = Terms {
            incarnation: Some(database.incarnation),
            with_datoms: !start.omit_datoms,
            response_bytes: limit(start.answer_bytes),
            chain: None,
        };
        let writer = LogWriter { log: self.writable(&start.database).await?, terms };
        Ok(Session::new(writer, start.database, caller.clone(), rest).responses())
    }
}

impl StreamWriter for LogWriter {
    type Receipt = v1::TransactResponse;
    const TIMEOUT: Option<Duration> = Some(TIMEOUT);

    fn submit(
        &self,
        request: Request,
        author: Author,
        chain: &RequestChain,
    ) -> Result<(Outcome<Self::Receipt>, bool)> {
        let (pending, outcome) =
            Pending::new(request, author, Terms { chain: Some(chain.clone()), ..self.terms })?;
        self.log.submit(pending);
        Ok((outcome, false))
    }

    fn respond(&self, response: Self::Receipt, _: &Author) -> Result<v1::TransactResponse> {
        Ok(response)
    }
}
