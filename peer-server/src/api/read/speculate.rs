//! Speculative transactions: the database value that would result from transactions that are not committed
//! (docs/design/reading.md#views-and-filters).
//!
//! The transactions are evaluated as on the writer, on a private branch that is discarded with the response. Any
//! database value in a request can have them. Their number is limited, and each is subject to the transaction limits
//! and fuel, and to the write policy of the caller.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Edn, Error};
use annals_peer::db::{Actor, Context, Db, EntityId, Limits, Supervisor, TxBody};
use annals_peer::query::Datalog;
use annals_server::process::memory::RequestMemory;
use annals_transactions::serializable::{Snapshot, Writes};
use annals_wire::db::{datoms_of, incarnation_to_wire, tx_data};
use annals_wire::error_location::in_field;
use annals_wire::footprint::edn_bytes;
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;

use super::plans::Plans;
use super::policy::Restriction;
use crate::Result;
use crate::api::Api;

/// The maximum number of transactions in one speculation.
const MAX_TRANSACTIONS: usize = 64;
/// The memory that evaluating a transaction takes for each of its datoms.
const DATOM_BYTES: usize = 256;

/// The memory for evaluating speculative transactions, which stored functions can make far larger than their request.
static EVALUATIONS: RequestMemory = RequestMemory::new();

/// The result of speculative transactions.
pub struct Speculation {
    /// The database value after the last transaction.
    pub db: Db,
    /// The effects of each transaction.
    pub bodies: Vec<Arc<TxBody>>,
}

/// Evaluates transactions on behalf of one principal.
pub(crate) struct Speculator {
    pub(crate) actor: Actor,
    pub(crate) restriction: Option<Restriction>,
    pub(crate) plans: Arc<Plans>,
    functions: Arc<Datalog>,
    limits: Limits,
}

impl Speculator {
    pub(crate) fn new(api: &Api, actor: Actor, restriction: Option<Restriction>) -> Speculator {
        let (plans, functions) = (api.plans.clone(), api.functions.clone());
        Speculator { actor, restriction, plans, functions, limits: api.peer.limits() }
    }

    /// Evaluates `transactions` in order on a branch of `db`. `now` is their instant, by default the current time.
    /// `field` is their location in the request. The result has only the facts that the principal can read.
    ///
    /// # Errors
    /// The error of the first transaction that fails, with its index in the detail `with`.
    pub(super) fn run(
        &self,
        db: &Db,
        transactions: &[v1::TransactionData],
        now: Option<i64>,
        field: &str,
        supervisor: &Arc<dyn Supervisor>,
    ) -> Result<Speculation> {
        let count = transactions.len();
        if count > MAX_TRANSACTIONS {
            let message =
                format!("{count} speculative transactions exceed the maximum of {MAX_TRANSACTIONS}");
            return Err(Error::new(Code::InvalidArgument, message)
                .with("limit", MAX_TRANSACTIONS)
                .hint("combine some of the transactions"));
        }
        let now = now.unwrap_or_else(clock);
        let mut speculation = Speculation { db: db.fork(), bodies: Vec::with_capacity(count) };
        let context = Context { supervisor: Some(supervisor), ..self.context(now) };
        for (at, given) in transactions.iter().enumerate() {
            let before = &speculation.db;
            let text = text_of(given);
            // What functions will add is unknown, so the previous transaction serves as the estimate.
            let expanded = speculation.bodies.last().map_or(0, |body| body.datoms.len() * DATOM_BYTES);
            let parsed = text.map_or(0, |text| edn_bytes(text.as_bytes()));
            let datoms = parsed.min(self.limits.datoms.saturating_mul(DATOM_BYTES)).max(expanded);
            let kept = speculation.bodies.iter().map(|body| body.datoms.len() * DATOM_BYTES).sum();
            let _reservation = EVALUATIONS.reserve_blocking(parsed + datoms, kept)?;
            // A span would be read as one in the query.
            let locate =
                |error| in_field(error, format_args!("{field}[{at}]"), text).without_span().with("with", at);
            let tx_data = tx_data(before, given).map_err(locate)?;
            let (after, body) = self.transact(before, &tx_data, &context, false).map_err(locate)?;
            speculation.db = after;
            speculation.bodies.push(body);
        }
        self.restricted(speculation)
    }

    /// Returns the unrestricted value after one transaction, and its effects. With `explain`, a rejection by the policy
    /// has its cause, which only an administrator may see.
    pub(crate) fn transact(
        &self,
        before: &Db,
        tx_data: &Edn,
        context: &Context<'_>,
        explain: bool,
    ) -> Result<(Db, Arc<TxBody>)> {
        let present = self.restriction.as_ref().map_or(before, |restriction| &restriction.present);
        let policy = self.restriction.as_ref().map(Restriction::policy);
        let body =
            self.plans.policies.transact(before, present, tx_data, context, &self.actor, policy, explain)?;
        Ok((before.apply(&body)?, body))
    }

    /// Evaluates the writes of a serializable transaction on `db`, its snapshot. They have one body together.
    pub(super) fn preview(
        &self,
        db: &Db,
        writes: &[v1::TransactionData],
        snapshot: &Snapshot,
        supervisor: &Arc<dyn Supervisor>,
    ) -> Result<Speculation> {
        let parsed: usize = writes.iter().filter_map(text_of).map(|text| edn_bytes(text.as_bytes())).sum();
        let datoms = parsed.min(self.limits.datoms.saturating_mul(DATOM_BYTES));
        let _reservation = EVALUATIONS.reserve_blocking(parsed + datoms, 0)?;
        let context = Context { supervisor: Some(supervisor), ..self.context(snapshot.started_ms()) };
        let policy = self.restriction.as_ref().map(Restriction::policy);
        let evaluator = Writes::new(&self.plans.policies, &context, &self.actor, policy);
        let (db, body) = evaluator.apply(db, writes, snapshot.seed(), "database.transaction")?.preview()?;
        self.restricted(Speculation { db, bodies: vec![body] })
    }

    pub(crate) fn context(&self, now: i64) -> Context<'_> {
        Context { now, limits: self.limits, functions: &*self.functions, ..Context::default() }
    }

    pub(super) fn restricted(&self, speculation: Speculation) -> Result<Speculation> {
        let Some(restriction) = &self.restriction else { return Ok(speculation) };
        let db = restriction.apply(&self.plans.policies, &self.actor, speculation.db)?;
        // Not `Policies::report`, which would take a speculation on a past basis for the transaction committed at its
        // t, and show what the principal could read then.
        let report = |body| db.told(Arc::unwrap_or_clone(body)).map(Arc::new);
        let bodies = speculation.bodies.into_iter().map(report).collect::<Result<_>>()?;
        Ok(Speculation { db, bodies })
    }
}

fn text_of(given: &v1::TransactionData) -> Option<&str> {
    if let Some(Data::Edn(text)) = &given.data { Some(text) } else { None }
}

/// The current time, in milliseconds since 1970.
pub(crate) fn clock() -> i64 {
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
