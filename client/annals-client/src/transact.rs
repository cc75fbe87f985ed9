//! Single transactions. Each has a client-chosen id and is retried under that id until its outcome is known.

use std::fmt;
use std::time::{Duration, Instant};

use annals_edn::{Code, Edn, Error};
use annals_transport::Transactions;
use annals_wire::error::REQUEST_ID;
use annals_wire::error_location::FIELD;
use annals_wire::is_final;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{MaybeApplied, v1};
use tonic::Request;
use uuid::Uuid;

use crate::Result;
use crate::client::{Client, DEFAULT_TIMEOUT, MESSAGE_BYTES, millis, retry, retry_over};
use crate::connections::{Link, track};
use crate::results::rows_of;
use crate::session_basis::{Floor, position};
use crate::unknown_outcomes::UnknownOutcomes;

/// The id of a transaction: 16 bytes chosen by the client. Requests with the same id and data are applied only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TxId(pub [u8; 16]);

impl TxId {
    /// A new, time-ordered id (UUID version 7).
    #[must_use]
    pub fn random() -> TxId {
        TxId(*Uuid::now_v7().as_bytes())
    }

    /// Parses a UUID in any of the common formats.
    ///
    /// # Errors
    /// `TX_ID_INVALID` if `text` is not a UUID.
    pub fn parse(text: &str) -> Result<TxId> {
        let id = Uuid::parse_str(text).map_err(|error| {
            Error::new(Code::TransactionIdInvalid, format!("invalid transaction id {text:?}: {error}"))
                .hint("use a UUID, preferably version 7")
        })?;
        Ok(TxId(*id.as_bytes()))
    }

    /// Derives a deterministic id from a digest (UUID version 8).
    #[must_use]
    pub fn of_digest(digest: [u8; 16]) -> TxId {
        TxId(*uuid::Builder::from_custom_bytes(digest).into_uuid().as_bytes())
    }
}

impl fmt::Display for TxId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).fmt(f)
    }
}

/// The effects of a committed transaction.
#[derive(Clone, Debug)]
pub struct Report {
    /// The transaction's number.
    pub t: u64,
    /// The transaction's entity id.
    pub tx: u64,
    /// Its `:db/txInstant`, in milliseconds since 1970.
    pub instant_ms: i64,
    /// Each tempid and the entity id that it resolved to.
    pub tempids: Vec<(String, u64)>,
    /// The datoms as `[e a v tx added]`, with attributes as idents and `:db/txInstant` first. Empty if they were not
    /// requested.
    pub datoms: Vec<Edn>,
    /// The number of datoms, even if they were not requested.
    pub datom_count: u64,
    /// Whether an earlier request had already committed the transaction.
    pub replayed: bool,
}

impl Report {
    /// The report as one EDN map: `{:t 5 :tx 123 :tempids {"alice" 456} :datoms [[e a v tx true] …]}`.
    #[must_use]
    pub fn to_edn(&self) -> Edn {
        let tempids = self.tempids.iter().map(|(name, e)| (Edn::string(name.as_str()), Edn::long(*e as i64)));
        Edn::map(vec![
            (Edn::keyword("t"), Edn::long(self.t as i64)),
            (Edn::keyword("tx"), Edn::long(self.tx as i64)),
            (Edn::keyword("tempids"), Edn::map(tempids.collect())),
            (Edn::keyword("datoms"), Edn::vector(self.datoms.clone())),
        ])
    }

    /// Converts a report from its wire format.
    pub(crate) fn of(report: v1::TransactionReport, replayed: bool) -> Result<Report> {
        let datoms = match &report.datoms {
            Some(rows) => rows_of(rows)?.into_iter().map(Edn::vector).collect(),
            None => Vec::new(),
        };
        let datom_count = report.datom_count;
        let tempids = report.tempids.into_iter().map(|tempid| (tempid.name, tempid.entity)).collect();
        let (t, tx, instant_ms) = (report.t, report.tx, report.instant_ms);
        Ok(Report { t, tx, instant_ms, tempids, datoms, datom_count, replayed })
    }
}

impl TryFrom<v1::TransactionReport> for Report {
    type Error = Error;

    fn try_from(report: v1::TransactionReport) -> Result<Report> {
        Report::of(report, false)
    }
}

impl Client {
    /// Commits `tx_data`, an EDN vector of forms, under a new id.
    ///
    /// # Errors
    /// The reason for a rejection; `UNKNOWN_OUTCOME` if the outcome is still unknown when the timeout expires.
    pub async fn transact(&self, database: &str, tx_data: &str) -> Result<Report> {
        self.transact_as(database, tx_data, TxId::random(), DEFAULT_TIMEOUT).await
    }

    /// Commits `tx_data` under `id`. The request is retried under the same id until the outcome is known or `timeout`
    /// expires, and the transaction is applied at most once.
    ///
    /// # Errors
    /// As [`Client::transact`].
    pub async fn transact_as(
        &self,
        database: &str,
        tx_data: &str,
        id: TxId,
        timeout: Duration,
    ) -> Result<Report> {
        let request = v1::TransactRequest { tx_data: tx_data.to_string(), ..v1::TransactRequest::default() };
        self.commit(database, request, id, timeout).await
    }

    /// Commits the data of `request`.
    pub(crate) async fn commit(
        &self,
        database: &str,
        request: v1::TransactRequest,
        id: TxId,
        timeout: Duration,
    ) -> Result<Report> {
        let request = v1::TransactRequest {
            database: database.to_string(),
            tx_id: id.0.to_vec().into(),
            timeout_ms: millis(timeout),
            answer_bytes: MESSAGE_BYTES as u32,
            ..request
        };
        let (deadline, floor) = (Instant::now() + timeout, self.shared.basis.floor(database));
        let attempts = &CommitAttempts::new(id, &self.shared.peers.unknown_outcomes);
        let answer = retry_over(
            self.shared.peers.attempts(deadline),
            timeout,
            &request,
            Link::transactions,
            |transactions: Transactions, mut request: Request<v1::TransactRequest>| {
                let left = deadline.saturating_duration_since(Instant::now());
                request.get_mut().timeout_ms = millis(left).max(1);
                request.get_mut().resent = attempts.has_unanswered();
                async move { track(&attempts.maybe_applied, transactions.transact(request)).await }
            },
        )
        .await;
        let answer = answer.map_err(|error| self.note_failure(database, error));
        self.committed(
            database,
            answer.map_err(|error| outcome(error, id, attempts.has_unanswered()))?,
            floor,
        )
    }

    /// Returns the report in a response and records its basis, so that later reads see the transaction. `floor` is
    /// what the client had seen before the transaction was sent, if that is known.
    pub(crate) fn committed(
        &self,
        database: &str,
        response: v1::TransactResponse,
        floor: Option<Floor>,
    ) -> Result<Report> {
        let report = response
            .report
            .ok_or_else(|| Error::new(Code::Internal, "the response does not include a report"))?;
        let floor = floor.filter(|_| !response.replayed);
        self.shared.basis.record_write(database, position(&report.incarnation, report.t, report.mark), floor);
        self.note_commit(database, report.t);
        Report::of(report, response.replayed)
    }

    /// Returns the t of the transaction with this id, or `None` if it has not been committed.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `UNREACHABLE`.
    pub async fn transaction_status(&self, database: &str, id: TxId) -> Result<Option<u64>> {
        let request = v1::TxStatusRequest {
            database: database.to_string(),
            incarnation: Vec::new().into(),
            tx_id: id.0.to_vec().into(),
        };
        let response = retry(&self.shared.peers, DEFAULT_TIMEOUT, &request, |channel, request| async move {
            TransactServiceClient::new(channel).tx_status(request).await
        })
        .await?;
        Ok(response.t)
    }
}

/// Whether a server has ignored the data of a commit that it does not know, and has found the text empty.
pub(crate) fn has_dropped_state(error: &Error) -> bool {
    error.detail(FIELD) == Some("tx_data")
}

/// Makes `client` treat the next transaction with this id as a resend after an unanswered attempt.
pub fn mark_as_resent(client: &Client, id: TxId) {
    client.shared.peers.unknown_outcomes.insert(id.0);
}

/// The attempts of one call. If one is unanswered when the call ends or is cancelled, the client remembers the id.
struct CommitAttempts<'a> {
    id: TxId,
    unknown_outcomes: &'a UnknownOutcomes,
    /// Whether an earlier call with this id has an unanswered attempt.
    is_resent: bool,
    maybe_applied: MaybeApplied,
}

impl<'a> CommitAttempts<'a> {
    fn new(id: TxId, unknown_outcomes: &'a UnknownOutcomes) -> Self {
        let is_resent = unknown_outcomes.contains(id.0);
        Self { id, unknown_outcomes, is_resent, maybe_applied: MaybeApplied::default() }
    }

    fn has_unanswered(&self) -> bool {
        self.is_resent || self.maybe_applied.remains()
    }
}

impl Drop for CommitAttempts<'_> {
    fn drop(&mut self) {
        if self.maybe_applied.remains() {
            self.unknown_outcomes.insert(self.id.0);
        }
    }
}

/// Converts the error of the last attempt to `UNKNOWN_OUTCOME` if it is a timeout, or if an attempt is unanswered and
/// the error is not a final rejection.
pub(crate) fn outcome(error: Error, id: TxId, has_unanswered: bool) -> Error {
    let is_open = has_unanswered || matches!(error.code(), Code::DeadlineExceeded | Code::UnknownOutcome);
    if !is_open || is_final(&error) {
        return error;
    }
    let unknown = Error::new(Code::UnknownOutcome, error.message())
        .hint(format!("check the status of transaction {id}, or retry the same transaction with that id"))
        .with("tx-id", id);
    let request_id = error.details().iter().filter(|(name, _)| name == REQUEST_ID);
    request_id.fold(unknown, |unknown, (_, request_id)| unknown.with(REQUEST_ID, request_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_that_may_have_been_applied_outweighs_a_later_unreachable_server() {
        let of = |code, maybe_applied| {
            outcome(Error::new(code, "").with(REQUEST_ID, 7), TxId::random(), maybe_applied)
        };
        assert_eq!(of(Code::Unreachable, false).code(), Code::Unreachable);
        assert_eq!(of(Code::Storage, false).code(), Code::Storage);
        assert_eq!(of(Code::Storage, true).code(), Code::UnknownOutcome);
        assert_eq!(of(Code::DiskFull, true).code(), Code::UnknownOutcome);
        assert_eq!(of(Code::CasFailed, true).code(), Code::UnknownOutcome);
        let verdict = annals_wire::as_final(Error::new(Code::CasFailed, ""));
        assert_eq!(outcome(verdict, TxId::random(), true).code(), Code::CasFailed);
        assert_eq!(of(Code::Unauthenticated, false).code(), Code::Unauthenticated);
        assert_eq!(of(Code::Unauthenticated, true).code(), Code::UnknownOutcome);
        let unknown = of(Code::Unreachable, true);
        assert_eq!(unknown.code(), Code::UnknownOutcome);
        assert_eq!(unknown.details().last(), Some(&(REQUEST_ID.into(), "7".to_owned())));
    }
}
