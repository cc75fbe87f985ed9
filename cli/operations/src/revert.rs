//! Reverts one transaction, or a [`range`] of them. Both commit through a [`Record`], so that a range knows which of its
//! transactions are reverted already.

mod constraints;
pub mod range;
mod record;

use std::time::Duration;

use annals_client::{Read, Report, With};
use annals_edn::Error;

use crate::export::reader::Reader;
use crate::history::log::{Datom, Transaction};
pub use constraints::open_suspensions;
pub use record::Record;

/// The time limit of each request. A revert can be large, or scan a long log.
pub const TIMEOUT: Duration = Duration::from_secs(600);

/// Whether this command has reverted `t`, and has not undone that in turn.
pub async fn is_reverted(reader: &Reader<'_>, t: i64) -> Result<bool, Error> {
    Record::read(reader, t).await?.is_reverted(reader).await
}

/// Evaluates transactions without committing them.
async fn speculate(reader: &Reader<'_>, with: With) -> Result<Vec<Report>, Error> {
    let read = Read { with, ..reader.read.clone() };
    Ok(reader.client.with(reader.database, &read).await.map_err(Error::without_span)?.1)
}

/// The datoms of `tx_data`, apart from those about the transaction itself. `None` if they do not fit into a response.
pub async fn effect(reader: &Reader<'_>, tx_data: &str) -> Result<Option<Vec<Datom>>, Error> {
    let report = speculate(reader, With::new().and(tx_data)).await?.pop();
    let Some(report) = report.filter(|report| report.datoms.len() as u64 >= report.datom_count) else {
        return Ok(None);
    };
    let mut transaction = Transaction::of(report.t, &report.datoms);
    transaction.drop_void_retractions();
    let own = transaction.entity();
    Ok(Some(transaction.datoms.into_iter().filter(|datom| datom.e != own).collect()))
}
