//! Transactions. They are forwarded to the writer unparsed, together with their caller.

use std::time::{Duration, Instant};

use annals_transport::context::note_t;
use annals_transport::{Caller, child_span};
use annals_wire::v1;
use annals_wire::v1::transact_stream_request::Request as Message;
use futures_util::Stream;
use tracing::Instrument;

use super::{Api, timeout_or};
use crate::Result;
use crate::forward::Commits;

/// The timeout of a transaction that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

impl Api {
    /// Commits one transaction.
    ///
    /// # Errors
    /// `ROLE_MISSING`; the writer's error; `UNREACHABLE` or `UNKNOWN_OUTCOME` if no transactor responds in time.
    pub async fn transact(
        &self,
        caller: &Caller,
        request: v1::TransactRequest,
    ) -> Result<v1::TransactResponse> {
        let caller = caller.on_behalf_of(&request.caller)?;
        caller.scope().check(&request.database)?;
        let deadline = Instant::now() + timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        let span = child_span!(
            "forward",
            otel.kind = "client",
            rpc.system.name = "grpc",
            db.system.name = "annals",
            db.operation.name = "transact",
            db.namespace = request.database,
        );
        let response = self.forward.commit(&caller, request, deadline).instrument(span).await?;
        if let Some(report) = &response.report {
            note_t(report.t);
        }
        Ok(response)
    }

    /// Commits a stream of transactions in order. `first` is the message that opens the stream.
    ///
    /// # Errors
    /// As for [`Api::transact`], if the stream cannot be opened. A later error is the last item of the stream.
    pub async fn transact_stream(
        &self,
        caller: &Caller,
        first: v1::TransactStreamRequest,
        rest: impl Stream<Item = Result<v1::TransactStreamRequest>> + Send + 'static,
    ) -> Result<Commits> {
        // The writer rejects any other first message.
        if let Some(Message::Start(start)) = &first.request {
            caller.scope().check(&start.database)?;
        }
        self.forward.commit_stream(caller, first, rest, self.draining.clone()).await
    }

    /// Reports whether a transaction id has been committed.
    ///
    /// # Errors
    /// As for [`Api::transact`].
    pub async fn tx_status(
        &self,
        caller: &Caller,
        request: v1::TxStatusRequest,
    ) -> Result<v1::TxStatusResponse> {
        caller.scope().check(&request.database)?;
        self.forward.tx_status(caller, &request, Instant::now() + DEFAULT_TIMEOUT).await
    }
}
