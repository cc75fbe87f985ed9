//! Speculation: reading a database as if some transactions had been committed.

use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::Span;
use annals_wire::v1;
use tonic::codegen::Bytes;

use crate::client::{Client, MESSAGE_BYTES, Read, millis, queries, timeout_of};
use crate::session_basis::position;
use crate::transact::Report;
use crate::{Code, Error, Result};

/// A list of speculative transactions, applied in order. The server keeps no state for them: every read sends the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct With {
    pub(crate) tx_data: Vec<String>,
    /// The basis that they are applied to; the latest if `None`.
    pub(crate) basis_t: Option<u64>,
    /// The incarnation that `basis_t` refers to; any if empty.
    pub(crate) incarnation: Bytes,
    /// The mark of `basis_t`, or 0 if it is unknown.
    pub(crate) mark: u64,
    /// Their transaction time.
    pub(crate) instant_ms: i64,
}

impl With {
    /// An empty list, applied to the latest basis at the time of each read.
    #[must_use]
    pub fn new() -> With {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        With { instant_ms: i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX), ..With::default() }
    }

    /// Appends a transaction, given in EDN.
    #[must_use]
    pub fn and(mut self, tx_data: impl Into<String>) -> With {
        self.tx_data.push(tx_data.into());
        self
    }

    /// Fixes the basis at `t`, so that every read sees the same value regardless of later commits.
    #[must_use]
    pub fn at(mut self, t: u64) -> With {
        if self.basis_t.replace(t) != Some(t) {
            self.mark = 0;
        }
        self
    }

    /// Whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tx_data.is_empty()
    }

    /// The transaction in this list that caused `error`, and the position in its text. Such an error has no
    /// [`Error::span`], which would refer to the query.
    #[must_use]
    pub fn locate(&self, error: &Error) -> Option<(&str, Span)> {
        let text = self.tx_data.get(error.detail("with")?.parse::<usize>().ok()?)?;
        let (start, end) = error.detail("bytes")?.split_once("..")?;
        Some((text.as_str(), Span { start: start.parse().ok()?, end: end.parse().ok()? }))
    }
}

impl Client {
    /// Evaluates the transactions in `read.with` without committing them. Returns the basis that they were applied to,
    /// which can be passed to [`With::at`], and their reports.
    ///
    /// # Errors
    /// The error of the first rejected transaction, with its index in the detail `with` (see [`With::locate`]), and the
    /// errors of [`Client::query`].
    pub async fn with(&self, database: &str, read: &Read) -> Result<(u64, Vec<Report>)> {
        let (basis_t, reports) = self.speculate(database, read).await?;
        match reports.len() == read.with.tx_data.len() {
            true => Ok((basis_t, reports)),
            false => Err(Error::new(Code::Internal, "the response has the wrong number of reports")),
        }
    }

    pub(crate) async fn speculate(&self, database: &str, read: &Read) -> Result<(u64, Vec<Report>)> {
        let timeout = timeout_of(&read.options);
        let request = v1::SpeculateRequest {
            database: Some(self.value(database, read)),
            timeout_ms: millis(timeout),
            answer_bytes: MESSAGE_BYTES as u32,
        };
        let response = self
            .retry_read(database, timeout, &request, |channel, request| async move {
                queries(channel).speculate(request).await
            })
            .await
            .map_err(|error| self.note_failure(database, error))?;
        self.shared.basis.record(
            database,
            position(&response.incarnation, response.basis_t, response.mark),
            None,
        );
        self.note_token(&response.transaction_token);
        let reports = response.reports.into_iter().map(|report| Report::of(report, false));
        Ok((response.basis_t, reports.collect::<Result<_>>()?))
    }
}
