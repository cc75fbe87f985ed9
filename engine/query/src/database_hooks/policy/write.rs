//! Write policies: evaluates the predicates for [`annals_db::Guard`], which has the rules, and filters reports.

use std::sync::Arc;

use annals_db::{Actor, Context, Datom, Db, Guard, T, TxBody, transact};
use annals_edn::{Code, Edn, Error};
use rustc_hash::FxHashSet;

use super::{Policies, Policy, Requester, denied, is_transient};

/// The maximum number of datoms per run of a predicate, which bounds its memory.
const BATCH_DATOMS: usize = 4096;

impl Policies {
    /// Evaluates a transaction on behalf of `actor`, under `policy` if there is one. `db` is db-before, unrestricted.
    /// `present` is `$` of the read policy and has the definitions of all predicates: it is `db` on the writer, and the
    /// newest committed value in a speculation. With `explain`, a rejection includes its cause, which may reveal hidden
    /// facts, so it is for administrators only.
    ///
    /// # Errors
    /// As [`annals_db::transact`], and `POLICY_DENIED`.
    #[allow(clippy::too_many_arguments)]
    pub fn transact(
        &self,
        db: &Db,
        present: &Db,
        tx_data: &Edn,
        context: &Context<'_>,
        actor: &Actor,
        policy: Option<Policy<'_>>,
        explain: bool,
    ) -> Result<Arc<TxBody>, Error> {
        let context = Context { actor: Some(actor), ..*context };
        let Some(policy) = policy else { return transact(db, tx_data, &context) };
        let requester = Requester { actor, supervisor: context.supervisor };
        let verdicts = |predicate: &Edn, db: &Db, around: Option<(&Db, &Db)>, datoms: &[Datom]| {
            let run = |datoms: &[Datom]| self.verdicts(predicate, present, db, around, requester, datoms);
            run(datoms).or_else(|error| match error {
                _ if is_transient(&error) => Err(error),
                _ if explain => Err(cannot_evaluate(predicate, &error)),
                // A predicate that compiles may have failed on a hidden value, so that must look like false.
                _ if run(&[]).is_ok() => Ok(vec![false; datoms.len()]),
                _ => Err(denied()),
            })
        };
        if explain {
            // `restrict` would hide the cause.
            for predicate in policy.read.unwrap_or_default() {
                verdicts(predicate, present, None, &[])?;
            }
        }
        let restricted = policy.read.map(|read| self.restrict(db, present, read, requester)).transpose()?;
        let permits = |db: &Db, around: (&Db, &Db), datoms: &[Datom]| -> Result<Vec<bool>, Error> {
            let mut permitted = Vec::with_capacity(datoms.len());
            for batch in datoms.chunks(BATCH_DATOMS) {
                let mut any = vec![false; batch.len()];
                for predicate in policy.write {
                    let more = verdicts(predicate, db, Some(around), batch)?;
                    any.iter_mut().zip(more).for_each(|(any, more)| *any |= more);
                }
                permitted.append(&mut any);
            }
            Ok(permitted)
        };
        let readable = restricted.as_ref().unwrap_or(db);
        let guard = Guard { readable, functions: policy.functions, permits: &permits, explain };
        transact(db, tx_data, &Context { guard: Some(guard), ..context })
    }

    /// `body` as it is reported to its author: the datoms that `read` permits with `$` = `present`, and the retractions
    /// that it permitted until this transaction, such as those of a deleted entity. `db` is an unrestricted value that
    /// includes `body`. If the policy cannot be evaluated, no datom is reported.
    ///
    /// # Errors
    /// If the store fails.
    pub fn report(
        &self,
        db: &Db,
        present: &Db,
        body: &TxBody,
        read: Option<&[Edn]>,
        actor: &Actor,
    ) -> Result<TxBody, Error> {
        let body = db.told(body.clone())?;
        let Some(read) = read else { return Ok(body) };
        let readable = |then: &Db, datoms: Vec<Datom>| {
            or_none(self.restrict(db, then, read, actor).and_then(|db| db.shown(datoms)))
        };
        let mut shown = readable(present, body.datoms.clone())?;
        let retracted: Vec<Datom> =
            without(&body.datoms, &shown).filter(|datom| !datom.added).cloned().collect();
        // A speculation is not part of the present, and does not change what can be read.
        if !retracted.is_empty() && body.t <= present.basis() {
            let readable_at = |t, datoms| or_none(present.at(T(t)).and_then(|then| readable(&then, datoms)));
            let before = readable_at(body.t.0 - 1, retracted)?;
            let after = readable_at(body.t.0, before.clone())?;
            let all: FxHashSet<&Datom> = shown.iter().chain(without(&before, &after)).collect();
            shown = body.datoms.iter().filter(|datom| all.contains(datom)).cloned().collect();
        }
        Ok(TxBody { datoms: shown, ..body })
    }
}

/// The datoms of `all` that are not in `some`, in their order.
fn without<'a>(all: &'a [Datom], some: &'a [Datom]) -> impl Iterator<Item = &'a Datom> {
    let some: FxHashSet<&Datom> = some.iter().collect();
    all.iter().filter(move |datom| !some.contains(datom))
}

/// Treats a policy that cannot be evaluated, or a state that is no longer stored, as showing nothing.
fn or_none(datoms: Result<Vec<Datom>, Error>) -> Result<Vec<Datom>, Error> {
    datoms.or_else(|error| if is_transient(&error) { Err(error) } else { Ok(Vec::new()) })
}

fn cannot_evaluate(predicate: &Edn, error: &Error) -> Error {
    Error::new(Code::PolicyDenied, format!("the predicate {predicate} cannot be evaluated: {error}"))
}
