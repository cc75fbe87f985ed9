//! Transaction evaluation: a pure function from tx-data and a database value to a transaction or an error.
//!
//! This module implements the write semantics as a pipeline of stages, each with its own type. It appends nothing,
//! holds no state and reads no clock. The writer and speculation call [`transact`], which fails if the transaction is
//! rejected or a read from the store fails. It always terminates: limits bound the expansion, and all later stages are
//! linear in its size.

mod ahead;
mod bodies;
mod calls;
mod context;
mod coverage;
mod delete;
mod directives;
mod ensure;
mod excise;
mod expand;
mod functions;
mod guard;
mod install;
mod limits;
mod mint;
mod op;
mod paths;
mod places;
mod predicates;
mod principal;
mod references;
mod refusal;
mod resolve;
pub(crate) mod revert;
mod revival;
mod sequence;
mod settle;
mod temp;
#[cfg(test)]
mod tests;

use std::mem::take;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error};

use crate::Result;
use crate::database::{Db, View};
use crate::datoms::id::T;
use crate::transaction::TxBody;
pub use context::{Context, Supervisor};
#[cfg(test)]
pub(crate) use excise::end_excised;
use functions::Caller;
pub use functions::{
    Call, Computation, Expansion, Fuel, Function, Functions, NoFunctions, RuleChange, TempidLookup, Update,
};
pub use guard::{Guard, WritePredicate};
pub use limits::Limits;
pub use principal::recorded_principal;
pub use revert::log_scans::LogScans;
pub use sequence::Sequence;

/// The operation with which a replica retracts one component as a patch would. No retraction of that reference in the same
/// transaction then detaches it, so the replica can add those that check it (docs/design/live-queries.md#replicas).
pub const REMOVE_COMPONENT: &str = "annals.replica/remove";

/// The last operation of a transaction of an import. Its maps then replace the attributes that they name, and nil removes
/// a value.
const REPLACE: &str = "annals.import/replace";

/// Evaluates `tx_data` against `db`. Apply the result to `db` to get the database after the transaction.
///
/// The stages are: forms to operations ([`expand`]); operations to facts about entities ([`resolve`]), plus those of
/// cascades and replaced components ([`delete`]); value checks ([`predicates`]); facts to non-redundant datoms
/// ([`settle`]); deleted entities ([`revival`]); the datoms of new attributes ([`mint`]) and excisions ([`excise`]); schema
/// checks ([`install`]); checked references ([`references`]); entity specs ([`ensure`]); existing data under new
/// constraints ([`coverage`]). Every stage except the last three sees only db-before. O(datoms · log n), unless the
/// transaction adds a constraint. Any order of the forms produces the same datoms or the same error code, unless a call
/// depends on an earlier form ([`calls`]).
///
/// # Errors
/// The reason for the rejection, with its code, the index and path of the form, the attribute and the value.
pub fn transact(db: &Db, tx_data: &Edn, context: &Context<'_>) -> Result<Arc<TxBody>> {
    let caller = &Caller::new(context);
    if db.view() != View::default() || db.is_filtered() || db.is_restricted() {
        return Err(Error::new(
            Code::InvalidView,
            "cannot run a transaction against a view or a filtered database value",
        ));
    }
    let made = mint::NewAttributes::new();
    let (mut expanded, mut deletions, calls) = expand::expand(db, tx_data, context, &made, caller)?;
    let (named, directives) = (take(&mut expanded.named), take(&mut expanded.directives));
    let extended = (!made.is_empty()).then(|| db.with_attributes(&made));
    let seen = extended.as_ref().unwrap_or(db);
    let readable = caller.readable(seen);
    let limits = context.limits.plus(expanded.allowance);
    let mut resolved = resolve::resolve(readable, expanded, context)?;
    deletions.cascade(readable, &mut resolved, (caller, &limits))?;
    let recorded = principal::attribute(db.schema());
    recorded.map_or(Ok(()), |a| principal::check_stated(db, a, &resolved))?;
    if caller.guard.is_none() {
        predicates::check(db, &resolved.facts, &resolved.paths, caller)?;
    }
    let (datoms, places) = settle::settle(seen, readable, resolved.facts, resolved.paths)?;
    let mut body = TxBody {
        t: T(db.basis().0 + 1),
        instant: resolved.instant,
        client_id: context.client_id,
        request_hash: context.request_hash,
        next_counter: resolved.next_counter,
        tempids: resolved.tempids,
        datoms,
    };
    if let (Some(a), Some(actor)) = (recorded, caller.actor) {
        principal::record(a, actor, body.t, &mut body.datoms);
    }
    if let Some(guard) = caller.guard {
        // The constraints read hidden facts, so they are checked only if the policy permits the transaction.
        guard.check(db, &body, &places, &resolved.ensures, &limits)?;
        predicates::check(db, places.facts(), places.paths(), caller)?;
        // Upsert did not see the hidden entities, so the values that it found to be new may be taken.
        resolved.new_keys.clear();
    }
    revival::check(readable, named, &directives, &body.datoms, &places, caller)?;
    settle::check_unique(seen, &body.datoms, &resolved.new_keys, &places, caller.guard.is_some())?;
    predicates::check_composites(db, &body.datoms, &places, caller)?;
    mint::install(db, &made, &mut body.datoms)?;
    excise::end_excised(db, &mut body.datoms)?;
    excise::complete(db, &mut body.datoms, &places, &context.limits)?;
    excise::check_new_tuples(db, &body, &places)?;
    let altered = install::install(db, &mut body, &places)?;
    if altered.is_some() {
        install::check_former_names(db, &directives, &places, caller)?;
    }
    references::check((db, readable), altered.as_ref(), &body, &places, caller.guard.is_some())?;
    let body = Arc::new(body);
    bodies::check(db, &body, &places, caller.functions)?;
    ensure::ensure(db, seen.schema(), &body, &resolved.ensures, &places, caller)?;
    coverage::check(db, &body, directives.checked, &places, caller)?;
    calls.check(&calls::Evaluated {
        db: readable,
        creates_attributes: extended.is_some(),
        body: &body,
        places: &places,
        deleted: &deletions.deleted,
        tempids: &resolved.entities,
        caller,
    })?;
    revival::check_own_deletions(seen, &deletions.deleted, &directives, &places, caller.actor)?;
    Ok(body)
}
