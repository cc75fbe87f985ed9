//! Transactions. They are forwarded to the writer unparsed, together with their caller, or committed to a
//! standalone store.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::db::{Db, T};
use annals_server::Caller;
use annals_transport::context::note_t;
use annals_wire::db::datoms_of;
use annals_wire::v1;
use annals_wire::v1::transact_stream_request::Request as Message;
use futures_util::Stream;

use super::read::cursor::datoms::ident;
use super::read::request::{Resolver, deadline};
use super::{Api, at_level, timeout_or};
use crate::Result;
use crate::forward::{Commits, MESSAGE_BYTES};

/// The timeout of a transaction that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest report that a transactor can send.
const REPORT_BYTES: u32 = (MESSAGE_BYTES - (1 << 20)) as u32;

impl Api {
    /// Commits one transaction.
    ///
    /// # Errors
    /// `ROLE_MISSING`; the writer's error; `UNREACHABLE` or `UNKNOWN_OUTCOME` if no transactor responds in time.
    pub async fn transact(
        &self,
        caller: &Caller,
        mut request: v1::TransactRequest,
    ) -> Result<v1::TransactResponse> {
        let caller = caller.sender_of(&request)?;
        let timeout = timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        let response =
            self.writer_of(&caller, &request.database)?.transact(&caller, &mut request, timeout).await?;
        if let Some(report) = &response.report {
            note_t(report.t);
        }
        Ok(response)
    }

    /// As [`Api::transact`], but the report has every datom that the caller may see, whatever its size. It returns once
    /// reads at this server see the transaction, unless that takes more than a few seconds.
    ///
    /// # Errors
    /// As for [`Api::transact`]. If the report cannot be completed, the error has the detail `t`: the transaction is
    /// committed, and can be sent again with the same id.
    pub async fn transact_whole(
        &self,
        caller: &Caller,
        request: v1::TransactRequest,
    ) -> Result<v1::TransactResponse> {
        let (name, wants_datoms) = (request.database.clone(), !request.omit_datoms);
        let request = v1::TransactRequest { answer_bytes: REPORT_BYTES, ..request };
        let mut response = self.transact(caller, request).await?;
        let Some(report) = &mut response.report else { return Ok(response) };
        let lacks_datoms = wants_datoms && report.datoms.is_none();
        // A database that is only written to need not be loaded.
        if lacks_datoms || !self.peer.databases().require_on_load(&report.incarnation, report.t) {
            let committed = at_level(&name, v1::read_level::Level::AtLeastT(report.t));
            let database = v1::DatabaseValue { incarnation: report.incarnation.clone(), ..committed };
            let mut resolver = Resolver::for_caller(self, caller, deadline(0), None);
            // A committed transaction must not appear to have failed only because this server lags.
            let db = resolver.database(Some(&database)).await;
            if lacks_datoms {
                let (t, job) = (T(report.t), resolver.job("log", String::new()));
                let datoms = self.workers.call(job, deadline(0), move || logged_datoms(&db?, t)).await;
                report.datoms = datoms.map_err(|cause| incomplete(t, cause.message()))?;
            }
        }
        if (report.tempids.len() as u64) < report.tempid_count {
            return Err(incomplete(T(report.t), "it has too many tempids"));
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
        let writer = match &first.request {
            Some(Message::Start(start)) => self.writer_of(caller, &start.database)?,
            // The writer rejects any other first message.
            _ => self.writer(),
        };
        writer.transact_stream(caller, first, rest, self.draining.clone()).await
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
        self.writer_of(caller, &request.database)?.tx_status(caller, &request, DEFAULT_TIMEOUT).await
    }
}

/// The datoms of transaction `t`, as in its report.
fn logged_datoms(db: &Db, t: T) -> Result<Option<v1::Chunk>> {
    Ok(db.log(t, T(t.0 + 1), 1)?.first().map(|body| datoms_of(body, |a| ident(db, a))))
}

fn incomplete(t: T, cause: &str) -> Error {
    let message =
        format!("the transaction was committed at t {}, but its report is incomplete: {cause}", t.0);
    // Any other code would imply that the transaction had no effect.
    Error::new(Code::UnknownOutcome, message).with("t", t.0).hint("read its datoms from the log")
}
