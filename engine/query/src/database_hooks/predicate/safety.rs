//! Makes a policy fail closed where a plain query would not (docs/design/policies.md).
//!
//! A query compares values of different types, and matches `:db/ident` by its current value. Under a negation, either
//! would let a mistyped claim or a rename grant access. [`flow`] finds out where the values of a predicate come from.
//! [`claims`] derives the types that claims must have, [`renames`] makes names follow their entities, and both
//! [`rewrite`] the clauses that need it. [`warnings`] reports likely mistakes.

mod claims;
mod flow;
mod renames;
mod rewrite;
mod warnings;

use annals_db::{Actor, AttrId, Db};
use annals_edn::Error;

use super::call::CallQuery;
use crate::syntax::check::CheckedQuery;
use crate::values::datum::Datum;
use claims::ClaimTypes;
use flow::Flow;
use renames::Renames;
pub(super) use rewrite::number_forms;
use rewrite::{Edits, rewritten};

/// What must be checked, beyond its query, before a policy's predicate may be true.
pub(super) struct Safety {
    flow: Flow,
    claims: ClaimTypes,
    renames: Renames,
}

/// The queries that replace the query of a predicate.
pub(super) struct Rewritten {
    /// `None` if the query is safe as written
    pub current: Option<CallQuery>,
    /// the same with former names, all of which must be true as well
    pub former: Vec<CallQuery>,
}

/// The facts that a predicate reads.
#[derive(Default)]
pub(in crate::database_hooks) struct Reads {
    /// `None` stands for an attribute that is known only at run time
    pub attributes: Vec<Option<AttrId>>,
    /// whether it reads other entities than that of the datom, apart from their idents
    pub other_entities: bool,
}

impl Safety {
    /// Analyzes `call`, whose forms are numbered and whose validated query is `checked`.
    ///
    /// # Errors
    /// `QUERY_TOO_COMPLEX`; `POLICY_DENIED` if it cannot follow a rename; store errors.
    pub(super) fn of(
        present: &Db,
        call: &CallQuery,
        checked: &CheckedQuery,
    ) -> Result<(Safety, Rewritten), Error> {
        let flow = Flow::of(checked, call, present.schema())?;
        let mut edits = Edits::default();
        let claims = ClaimTypes::of(&flow, &mut edits);
        let renames = Renames::of(present, call, &flow)?;
        let with = |naming| {
            let mut edits = edits.clone();
            renames.edit(&flow, naming, &mut edits)?;
            Ok((!edits.is_empty()).then(|| rewritten(call, &edits)))
        };
        let former = renames.former_namings().iter().filter_map(|naming| with(Some(naming)).transpose());
        let rewritten = Rewritten { former: former.collect::<Result<_, Error>>()?, current: with(None)? };
        Ok((Safety { flow, claims, renames }, rewritten))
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
        let mut all = warnings::of(&self.flow, call, &values);
        all.extend(self.claims.mismatches(&self.flow, db, &values));
        all.extend(self.renames.warnings(written));
        all
    }

    /// The facts that the predicate reads.
    pub(super) fn reads(&self) -> Reads {
        self.flow.reads()
    }
}
