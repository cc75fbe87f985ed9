//! Serializable transactions (docs/design/writing.md#serializable-transactions): their tokens, the evaluation of their
//! writes, and the check of their reads. Peer servers use this module for reads, and writers for commits. It keeps no
//! state.

mod check;
mod conflict;
pub(crate) mod token;

use std::sync::Arc;

use annals_db::tx::Sequence;
use annals_db::{Actor, Context, Db, TxBody};
use annals_edn::{Code, Error};
use annals_query::policy::{Policies, Policy, Requester, Visibility};
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;
pub use conflict::Cause;
pub use token::{Snapshot, TokenSeal};

/// The maximum number of writes in one transaction.
const MAX_WRITES: usize = 1000;
/// The location of a commit in its request.
const COMMIT_FIELD: &str = "data.transaction";

/// Evaluates the writes of one caller.
pub struct Writes<'a> {
    policies: &'a Policies,
    context: &'a Context<'a>,
    actor: &'a Actor,
    policy: Option<Policy<'a>>,
}

impl<'a> Writes<'a> {
    /// Evaluates on behalf of `actor`, under `policy` if there is one.
    #[must_use]
    pub fn new(
        policies: &'a Policies,
        context: &'a Context<'a>,
        actor: &'a Actor,
        policy: Option<Policy<'a>>,
    ) -> Writes<'a> {
        Writes { policies, context, actor, policy }
    }

    /// Applies `writes` in order to the committed value `db`. `field` is the location of their transaction in the request.
    ///
    /// # Errors
    /// The error of the first write that fails, with its index in the detail `write`.
    pub fn apply(
        &self,
        db: &'a Db,
        writes: &[v1::TransactionData],
        seed: u32,
        field: &str,
    ) -> Result<Sequence<'a>, Error> {
        if writes.len() > MAX_WRITES {
            let message =
                format!("{} writes exceed the maximum of {MAX_WRITES} in one transaction", writes.len());
            return Err(Error::new(Code::TransactionTooLarge, message)
                .with("limit", MAX_WRITES)
                .hint("write several entities in one call"));
        }
        let mut sequence = Sequence::new(db, self.context, seed)?;
        for (at, write) in writes.iter().enumerate() {
            let applied = sequence.write(|branch, context| self.transact((branch, db), write, context));
            applied.map_err(|error| locate(error, field, at, write))?;
        }
        Ok(sequence)
    }

    /// Evaluates a commit against `db`, the latest value on the writer.
    pub(crate) fn commit(
        self,
        db: &'a Db,
        state: &v1::TransactionState,
        seal: &TokenSeal,
    ) -> Result<Arc<TxBody>, Error> {
        let snapshot = seal.open(&state.token)?;
        if let Some(snapshot) = &snapshot {
            let read = self.policy.and_then(|policy| policy.read);
            let visibility =
                read.map(|read| Visibility::new(self.policies, db, read, self.requester())).transpose()?;
            check::check(snapshot, db, visibility.as_ref())?;
        }
        let seed = snapshot.as_ref().map_or(0, Snapshot::seed);
        let body = match &state.writes[..] {
            [write] => (self.transact((db, db), write, self.context))
                .map_err(|error| locate(error, COMMIT_FIELD, 0, write))?,
            writes => self.apply(db, writes, seed, COMMIT_FIELD)?.finish()?,
        };
        // Its reads saw its own datoms at the t after the snapshot, which another transaction has taken since.
        if snapshot.is_some_and(|snapshot| body.names_transaction_after(snapshot.t)) {
            return Err(
                Error::from(Cause::Data).hint("refer to the current transaction as \"annals.tx\", not by id")
            );
        }
        Ok(body)
    }

    fn requester(&self) -> Requester<'a> {
        Requester { actor: self.actor, supervisor: self.context.supervisor }
    }

    fn transact(
        &self,
        (branch, committed): (&Db, &Db),
        write: &v1::TransactionData,
        context: &Context<'_>,
    ) -> Result<Arc<TxBody>, Error> {
        let tx_data = &annals_wire::db::tx_data(branch, write)?;
        self.policies.transact(branch, committed, tx_data, context, self.actor, self.policy, false)
    }
}

fn locate(error: Error, field: &str, at: usize, write: &v1::TransactionData) -> Error {
    let text = if let Some(Data::Edn(text)) = &write.data { Some(text.as_str()) } else { None };
    // A span would be read as one in the query.
    in_field(error, format_args!("{field}.writes[{at}]"), text).without_span().with("write", at)
}
