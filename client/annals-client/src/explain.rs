//! Query plans, with optional measurements.

use annals_edn::{Edn, read_one};
use annals_wire::v1;

use crate::Result;
use crate::client::{Client, Read, queries, timeout_of};
use crate::session_basis::position;

/// A query plan, with measurements if the query was executed.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// The plan as readable text, one line per step.
    pub text: String,
    /// The plan as a map.
    pub data: Edn,
    /// The basis of the first database that the query reads, or 0 if it reads none.
    pub basis_t: u64,
}

impl Client {
    /// Explains a query, given the same inputs as [`Client::query`]. With `analyze`, the query runs to completion, its
    /// rows are discarded, and each step is measured.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn explain(
        &self,
        database: &str,
        query: &str,
        args: &[String],
        read: &Read,
        analyze: bool,
    ) -> Result<Explanation> {
        let request =
            v1::ExplainRequest { query: Some(self.query_request(database, query, args, read)), analyze };
        let timeout = timeout_of(&read.options);
        let response = self
            .retry_read(database, timeout, &request, |channel, request| async move {
                queries(channel).explain(request).await
            })
            .await
            .map_err(|error| self.note_failure(database, error))?;
        if read.with.is_empty() {
            self.shared.basis.record(
                database,
                position(&response.incarnation, response.basis_t, response.mark),
                None,
            );
        }
        let v1::ExplainResponse { text, data, basis_t, .. } = response;
        Ok(Explanation { text, data: read_one(&data)?, basis_t })
    }
}
