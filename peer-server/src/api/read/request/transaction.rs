//! Resolves the database values of a read in a serializable transaction
//! (docs/design/writing.md#serializable-transactions).

use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_peer::Database;
use annals_peer::db::{Db, TxBody};
use annals_transactions::serializable::{Cause, Snapshot, TokenSeal};
use annals_wire::db::incarnation_to_wire;
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use bytes::Bytes;

use super::{Resolver, level_of};
use crate::Result;
use crate::api::at_level;
use crate::api::read::policy::{Restriction, actor_of};
use crate::api::read::speculate::{Speculation, Speculator, clock};

/// How long a transaction can read. This bounds how far in the past a policy is evaluated.
const LIFETIME_MS: i64 = 5 * 60 * 1000;

/// The transaction that a request is part of.
pub(super) struct Transaction {
    pub(super) database: Arc<Database>,
    state: v1::TransactionState,
    /// The snapshot with the writes, as far as the caller can read it.
    pub(super) db: Db,
    /// The net effect of the writes, if they were evaluated.
    pub(super) bodies: Vec<Arc<TxBody>>,
    pub(super) snapshot: Snapshot,
    seal: TokenSeal,
}

/// Creates the transaction token of a response, once its read has ended.
#[derive(Default)]
pub(in crate::api::read) struct NextToken(Option<Box<(TokenSeal, Snapshot)>>);

impl NextToken {
    pub(in crate::api::read) fn is_needed(&self) -> bool {
        self.0.is_some()
    }

    /// Empty outside a transaction.
    pub(in crate::api::read) fn issue(self) -> Result<Bytes> {
        self.0.map_or_else(|| Ok(Bytes::new()), |token| token.0.close(token.1))
    }
}

impl Resolver<'_> {
    /// Joins the transaction of the request's main database value, if it has one. The response must then have the token
    /// of the result. A read that does not call this rejects transactions. With `needs_report`, even an empty list of
    /// writes is evaluated.
    pub(in crate::api::read) async fn join(
        &mut self,
        wanted: Option<&v1::DatabaseValue>,
        needs_report: bool,
    ) -> Result<NextToken> {
        let Some((wanted, state)) = wanted.and_then(|wanted| Some((wanted, wanted.transaction.as_ref()?)))
        else {
            return Ok(NextToken::default());
        };
        let transaction = Box::pin(self.open_transaction(wanted, state, needs_report)).await?;
        let token = NextToken(Some(Box::new((transaction.seal.clone(), transaction.snapshot.clone()))));
        self.transaction = Some(Box::new(transaction));
        Ok(token)
    }

    /// The transaction that `wanted` is part of, if any.
    pub(super) fn transaction_of(&self, wanted: &v1::DatabaseValue) -> Result<Option<&Transaction>> {
        let is_plain = wanted.with.is_empty()
            && wanted.speculated.is_empty()
            && !matches!(level_of(wanted), Some(Level::ExactlyT(_)));
        let message = match (self.transaction.as_deref(), &wanted.transaction) {
            (None, None) => return Ok(None),
            (None, Some(_)) => "this read cannot be part of a serializable transaction",
            _ if !is_plain => {
                "a serializable transaction cannot read at an exact t or with speculative transactions"
            }
            (Some(open), Some(state)) if *open.database.name == *wanted.name && open.state == *state => {
                return Ok(Some(open));
            }
            (Some(_), _) => {
                "a read in a serializable transaction can use only the database values of that transaction"
            }
        };
        Err(in_field(Error::new(Code::InvalidArgument, message), &self.within, None))
    }

    async fn open_transaction(
        &mut self,
        wanted: &v1::DatabaseValue,
        state: &v1::TransactionState,
        needs_report: bool,
    ) -> Result<Transaction> {
        if self.fixed.is_some() {
            return Err(Cause::Interrupted.into());
        }
        let seal = TokenSeal::of(&self.caller, &wanted.name);
        let (database, snapshot, db) = self.snapshot(wanted, seal.open(&state.token)?).await?;
        let restriction =
            self.caller.policy(&wanted.name).map(|policy| Restriction { policy, present: db.clone() });
        self.policies
            .push(restriction.as_ref().map(|restriction| restriction.basis(&self.caller, &database)));
        self.dependencies.is_volatile = true;
        let speculator = Speculator::new(self.api, actor_of(self.caller.principal()), restriction);
        let schema = db.schema().clone();
        let Speculation { db, bodies } = if state.writes.is_empty() && !needs_report {
            speculator.restricted(Speculation { db, bodies: Vec::new() })?
        } else {
            let (writes, snapshot) = (state.writes.clone(), snapshot.clone());
            let run = move |supervisor: &_| speculator.preview(&db, &writes, &snapshot, supervisor);
            self.speculate(run).await?
        };
        self.speculates = !Arc::ptr_eq(&schema, db.schema());
        Ok(Transaction { database, state: state.clone(), db, bodies, snapshot, seal })
    }

    /// Returns to the `known` snapshot, or takes a new one that includes every acknowledged transaction.
    async fn snapshot(
        &mut self,
        wanted: &v1::DatabaseValue,
        known: Option<Snapshot>,
    ) -> Result<(Arc<Database>, Snapshot, Db)> {
        let mut latest = match known.as_ref().map(Snapshot::basis) {
            Some((incarnation, t)) => v1::DatabaseValue {
                seen_incarnation: incarnation_to_wire(incarnation),
                ..at_level(&wanted.name, Level::AtLeastT(t.0))
            },
            None => at_level(&wanted.name, Level::Linearizable(v1::LinearizableRead {})),
        };
        latest.incarnation = wanted.incarnation.clone();
        let (database, latest) = self.committed(&latest).await?;
        let snapshot = known.unwrap_or_else(|| Snapshot::new(&latest, clock()));
        if clock().saturating_sub(snapshot.started_ms()) > LIFETIME_MS {
            return Err(Cause::TooOld.into());
        }
        let db = snapshot.read(&latest)?;
        Ok((database, snapshot, db))
    }
}
