//! Makes a policy fail closed where a plain query would not (docs/design/access.md#failing-closed).
//!
//! A query compares values of different types, and matches `:db/ident` by its current value. Under a negation, either
//! would let a mistyped claim or a rename grant access. [`flow`] finds out where the values of a predicate come from.
//! [`claims`] derives the types that claims must have, and adds [`guards`] where only the data reveals them. [`renames`]
//! makes names follow their entities. Both [`rewrite`] clauses, after [`nesting`] has given each call its own.
//! [`warnings`] reports likely mistakes.

mod claims;
mod flow;
mod guards;
mod nesting;
mod renames;
mod rewrite;
mod warnings;

use annals_db::{Actor, AttrId, Db};
use annals_edn::Error;

use super::call::CallQuery;
use crate::values::datum::Datum;
use claims::ClaimTypes;
use flow::Flow;
pub(in crate::database_hooks) use flow::{Link, Links, UnlinkedRead};
use guards::Guards;
use renames::Renames;
use rewrite::number_forms;

/// What must be checked, beyond its query, before a policy's predicate may be true.
pub(super) struct Safety {
    flow: Flow,
    claims: ClaimTypes,
    renames: Renames,
}

/// The facts that a predicate reads.
#[derive(Default)]
pub(in crate::database_hooks) struct Reads {
    /// `None` stands for an attribute that is known only at run time
    pub attributes: Vec<Option<AttrId>>,
    /// those of them that it reads of other entities than the entity and the transaction of the datom
    pub of_unrelated: Vec<Option<AttrId>>,
    /// whether it holds names in variables, so that a rename can change its result
    pub names: bool,
    /// whether it can read attributes that it does not name
    pub is_open: bool,
}

impl Safety {
    /// Analyzes `call`, which is valid. Also returns the queries that replace it and must all be true, if it needs any.
    ///
    /// # Errors
    /// `QUERY_TOO_COMPLEX`; store errors.
    pub(super) fn of(present: &Db, call: &CallQuery) -> Result<(Safety, Vec<CallQuery>), Error> {
        let analyzed = |mut call: CallQuery| {
            number_forms(&mut call);
            Flow::of(&call, present.schema()).map(|flow| (call, flow))
        };
        let (mut call, mut flow) = analyzed(call.clone())?;
        if nesting::flatten_calls(&mut call, &flow)? {
            (call, flow) = analyzed(call)?;
        }
        let mut guards = Guards::default();
        let claims = ClaimTypes::of(&flow, present.schema(), &mut guards);
        let (guarded, renames) = (guards.apply(&call), Renames::of(present, &call, &flow)?);
        let mut replacements = Vec::new();
        if renames.namings.is_empty() {
            replacements.extend(guarded);
        } else {
            let (call, flow) = analyzed(guarded.unwrap_or(call))?;
            for naming in &renames.namings {
                let names = Some(Datum::from_edn(&naming.form())?);
                replacements.push(CallQuery { names, ..naming.apply(&call, &flow, present.schema()) });
            }
        }
        Ok((Safety { flow, claims, renames }, replacements))
    }

    /// True if the history of the idents in `present` has the same effect on `call` as in the analyzed database.
    pub(super) fn has_renames_of(&self, present: &Db, call: &CallQuery) -> bool {
        Renames::of(present, call, &self.flow).is_ok_and(|renames| renames == self.renames)
    }

    /// False if the predicate must be false for this caller. `written` are its arguments, and `inputs` are the same
    /// with identifiers resolved.
    pub(super) fn admits(&self, db: &Db, actor: Option<&Actor>, written: &[Datum], inputs: &[Datum]) -> bool {
        self.renames.reassigned(written).is_none() && self.claims.admit(&self.flow, db, actor, inputs)
    }

    /// Likely mistakes in the predicate and in the caller's claims. Nil stands for a missing argument.
    pub(super) fn warnings(
        &self,
        db: &Db,
        call: &CallQuery,
        actor: &Actor,
        written: &[Datum],
        inputs: &[Datum],
    ) -> Vec<String> {
        let values = self.flow.values(Some(actor), inputs);
        let mut all = warnings::of(&self.flow, call, db.schema(), &values);
        all.extend(self.claims.mismatches(&self.flow, db, &values));
        all.extend(self.renames.reassigned(written).map(|name| {
            format!(
                "the name {name} has passed to another entity since the function was defined, so the predicate is \
                 false; correct the argument, or confirm it by changing each function of the policy, such as its :doc"
            )
        }));
        all
    }

    /// How the predicate reaches the facts that it reads, for a caller with these `inputs`.
    ///
    /// # Errors
    /// Store errors.
    pub(super) fn links(&self, db: &Db, actor: &Actor, inputs: &[Datum]) -> Result<Links, Error> {
        self.flow.links(db, &self.flow.values(Some(actor), inputs))
    }

    /// The facts that the predicate reads.
    pub(super) fn reads(&self, db: &Db) -> Reads {
        self.flow.reads(db.schema())
    }
}
