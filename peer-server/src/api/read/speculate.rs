//! Speculative transactions: the database value that would result from transactions that are not committed
//! (docs/design/speculation.md).
//!
//! The transactions are evaluated as on the writer, on a private branch that is discarded with the response. Any
//! database value in a request can have them. Their number is limited, and each is subject to the transaction limits
//! and fuel.

use annals_wire::db::incarnation_to_wire;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use annals_peer::db::{Context, Db, EntityId, Limits, TxBody, transact};
use annals_peer::query::Datalog;
use annals_wire::db::{datoms_of, tx_data};
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;

use crate::Result;

/// The maximum number of transactions in one speculation.
const MAX_TRANSACTIONS: usize = 64;

/// The result of speculative transactions.
pub struct Speculation {
    /// The database value after the last transaction.
    pub db: Db,
    /// The effects of each transaction.
    pub bodies: Vec<Arc<TxBody>>,
}

/// Evaluates `transactions` in order on a branch of `db`, each within `limits`. `now` is their instant, by default the
/// current time. `field` is their location in the request.
///
/// # Errors
/// The error of the first transaction that fails, with its index in the detail `with`.
pub fn speculate(
    db: &Db,
    transactions: &[v1::TransactionData],
    now: Option<i64>,
    limits: Limits,
    functions: &Datalog,
    field: &str,
) -> Result<Speculation> {
    let count = transactions.len();
    if count > MAX_TRANSACTIONS {
        let message = format!("{count} speculative transactions exceed the maximum of {MAX_TRANSACTIONS}");
        return Err(Error::new(Code::InvalidArgument, message)
            .with("limit", MAX_TRANSACTIONS)
            .hint("combine some of the transactions"));
    }
    let now = now.unwrap_or_else(clock);
    let mut speculation = Speculation { db: db.fork(), bodies: Vec::with_capacity(count) };
    for (at, given) in transactions.iter().enumerate() {
        let before = &speculation.db;
        let context = Context { now, limits, functions, client_id: None, request_hash: 0 };
        let decided = tx_data(before, given).and_then(|tx_data| {
            let body = transact(before, &tx_data, &context)?;
            Ok((before.apply(&body)?, body))
        });
        let (after, body) = decided.map_err(|error| {
            let text = match &given.data {
                Some(Data::Edn(text)) => Some(text.as_str()),
                _ => None,
            };
            // A span would be read as one in the query.
            in_field(error, format_args!("{field}[{at}]"), text).without_span().with("with", at)
        })?;
        speculation.db = after;
        speculation.bodies.push(body);
    }
    Ok(speculation)
}

fn clock() -> i64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX)
}

impl Speculation {
    /// The report that each transaction would produce.
    #[must_use]
    pub fn reports(&self) -> Vec<v1::TransactionReport> {
        self.bodies.iter().map(|body| self.report(body)).collect()
    }

    fn report(&self, body: &TxBody) -> v1::TransactionReport {
        let schema = self.db.schema();
        let datoms = datoms_of(body, |a| {
            let ident = schema.attribute(a).map(|attribute| attribute.ident.as_str().to_string());
            ident.unwrap_or_else(|| a.entity().to_string())
        });
        let tempid = |(name, e): &(Arc<str>, EntityId)| v1::Tempid { name: name.to_string(), entity: e.0 };
        v1::TransactionReport {
            incarnation: incarnation_to_wire(self.db.incarnation()),
            t: body.t.0,
            tx: EntityId::of_tx(body.t).0,
            instant_ms: body.instant,
            tempids: body.tempids.iter().map(tempid).collect(),
            datom_count: datoms.row_count.into(),
            datoms: Some(datoms),
            lineage: Vec::new().into(),
            ..v1::TransactionReport::default()
        }
    }
}
