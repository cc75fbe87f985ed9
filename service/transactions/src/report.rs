//! Committed transactions, and their reports to clients.

use std::cell::OnceCell;
use std::sync::Arc;

use annals_db::{Db, EntityId, Incarnation, Lineage, Mark, TxBody};
use annals_edn::{Code, Error};
use annals_query::policy::Policies;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use annals_wire::{as_final, datoms_with_idents};
use bytes::Bytes;

use crate::author::Author;
use crate::errors::reused;
use crate::fence::{check_fenced, is_fence};
use crate::request::Request;

/// A committed transaction, as reported to its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The database.
    pub incarnation: Incarnation,
    /// The transaction number.
    pub t: u64,
    /// The encoded `TxBody`: instant, tempids and datoms.
    pub body: Bytes,
    /// The lineage after the transaction; `None` for a replayed one.
    pub lineage: Option<Lineage>,
    /// Whether an earlier request had already committed the transaction.
    pub replayed: bool,
}

/// A committed transaction, looked up by the id that its client chose.
#[derive(Clone, Debug)]
pub struct CommittedRequest {
    /// The transaction number.
    pub t: u64,
    /// The hash of the original request's data.
    pub request_hash: u64,
    /// The encoded `TxBody`.
    pub body: Bytes,
}

impl CommittedRequest {
    /// Looks up the transaction that is stored under `tx_id`.
    ///
    /// # Errors
    /// Store errors.
    pub fn find(value: &Db, tx_id: u128) -> Result<Option<CommittedRequest>, Error> {
        let found = value.transaction_by_client_id(tx_id)?;
        Ok(found.map(|body| CommittedRequest {
            t: body.t.0,
            request_hash: body.request_hash,
            body: body.encode().into(),
        }))
    }

    /// The receipt for `request`, which has the id of this transaction.
    ///
    /// # Errors
    /// `TX_ID_REUSED` if it has different data, or if the id was used up by a rejection.
    pub fn replay(self, incarnation: Incarnation, request: &Request) -> Result<Receipt, Error> {
        if is_fence(&self) {
            check_fenced(request)?;
        } else if self.request_hash != request.request_hash {
            return Err(as_final(reused()));
        }
        Ok(Receipt { incarnation, t: self.t, body: self.body, lineage: None, replayed: true })
    }
}

fn full_report(value: &Db, receipt: &Receipt, datoms: bool) -> Result<v1::TransactionReport, Error> {
    let spared = match value.has_excised() {
        true => Some(value.told(TxBody::decode(&receipt.body)?)?.encode().into()),
        false => None,
    };
    let body: &Bytes = spared.as_ref().unwrap_or(&receipt.body);
    let head = TxBody::head(body)?;
    let tempid = |(name, e): &(Arc<str>, EntityId)| v1::Tempid { name: name.to_string(), entity: e.0 };
    Ok(v1::TransactionReport {
        incarnation: incarnation_to_wire(receipt.incarnation),
        t: head.t.0,
        tx: EntityId::of_tx(head.t).0,
        instant_ms: head.instant,
        mark: Mark::of(head.instant, head.client_id).0,
        tempids: head.tempids.iter().map(tempid).collect(),
        datoms: datoms.then(|| datom_chunk(value, body)).transpose()?,
        lineage: receipt.lineage.map_or_else(Bytes::new, |lineage| Bytes::copy_from_slice(&lineage.0)),
        // The transaction's instant is a datom too.
        datom_count: head.datom_count as u64 + 1,
        ..v1::TransactionReport::default()
    })
}

/// Builds the report of a committed transaction, optionally with its datoms. It has only what `author` can read. `value`
/// is any later value of the same database.
///
/// # Errors
/// `UNKNOWN_OUTCOME` if the report cannot be built. Any other code would imply that the transaction had no effect.
pub fn report(
    policies: &Policies,
    value: &Db,
    receipt: &Receipt,
    author: &Author,
    datoms: bool,
) -> Result<v1::TransactionReport, Error> {
    readable_report(policies, value, receipt, author, datoms).map_err(|cause| {
        let (t, cause) = (receipt.t, cause.message());
        let message =
            format!("the transaction was committed at t {t}, but its report is unavailable: {cause}");
        Error::new(Code::UnknownOutcome, message).with("t", t).hint("retry only with the same transaction id")
    })
}

fn readable_report(
    policies: &Policies,
    value: &Db,
    receipt: &Receipt,
    author: &Author,
    datoms: bool,
) -> Result<v1::TransactionReport, Error> {
    let Some(policy) = author.policy() else { return full_report(value, receipt, datoms) };
    let body = TxBody::decode(&receipt.body)?;
    let readable = policies.report(value, value, &body, policy.read, author.actor())?;
    // The lineage is a hash over hidden data, and so is a mark if the policy hides the id.
    let report =
        full_report(value, &Receipt { body: readable.encode().into(), lineage: None, ..*receipt }, datoms)?;
    Ok(v1::TransactionReport { mark: Mark(report.mark).without_id().0, ..report })
}

/// A transaction's datoms as columns. Attributes have the names of that time, so that a resend gets the same report.
fn datom_chunk(value: &Db, body: &Bytes) -> Result<v1::Chunk, Error> {
    let (body, failure) = (TxBody::decode(body)?, OnceCell::new());
    let chunk = datoms_with_idents(&body, |a, idents| {
        let ident = value.ident_at(a.entity(), body.t).map_err(|error| failure.set(error));
        match ident.ok().flatten() {
            Some(ident) => idents.push_str(ident.as_str()),
            None => idents.push_str(&a.entity().to_string()),
        }
    });
    failure.into_inner().map_or(Ok(chunk), Err)
}
