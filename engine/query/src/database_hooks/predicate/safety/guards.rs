//! Checks of types at run time, for claims that are compared with values whose type only the data reveals.
//!
//! On a mismatch, a guarded clause takes the result that denies access: false, or true under a negation. A clause for
//! which neither is safe fails, which hides the datom.

use annals_edn::{Edn, Span};
use rustc_hash::FxHashMap;

use super::flow::Site;
use super::rewrite::{Draft, call_clause, edit_clauses, visit};
use crate::database_hooks::predicate::call::CallQuery;
use crate::syntax::parse::variable;

/// The guards of a predicate, by clause.
#[derive(Default)]
pub(super) struct Guards(FxHashMap<Span, Guarded>);

/// What is checked.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Guard {
    /// The arguments of a call are comparable in this way (see `comparable?`).
    Arguments(&'static str),
    /// The value of a pattern, or the variable with this number in a binding form, can equal what the clause finds.
    Result(usize),
}

/// A clause of a rule can be reached both with and without a negation.
#[derive(Default)]
struct Guarded {
    guards: Vec<Guard>,
    is_positive: bool,
    is_negative: bool,
}

impl Guards {
    pub(super) fn add(&mut self, site: &Site, guard: Guard) {
        let guarded = self.0.entry(site.span).or_default();
        guarded.is_positive |= site.is_positive;
        guarded.is_negative |= site.is_negative;
        if !guarded.guards.contains(&guard) {
            guarded.guards.push(guard);
        }
    }

    /// `call` with the guards; `None` if there are none.
    pub(super) fn apply(&self, call: &CallQuery) -> Option<CallQuery> {
        let mut call = (!self.0.is_empty()).then(|| call.clone())?;
        edit_clauses(&mut call, "guard", &|span| self.0.contains_key(&span), &|span, draft| {
            self.0[&span].edit(draft)
        });
        Some(call)
    }
}

impl Guarded {
    fn edit(&self, draft: &mut Draft) {
        // The numbers refer to the binding form as it is written.
        for guard in &self.guards {
            if let Guard::Result(number) = guard {
                let found = draft.variable();
                let sought = replace_variable(draft.result(), *number, &found);
                self.add(draft, "equality", vec![Edn::symbol("="), found, sought], None);
            }
        }
        let how = self.guards.iter().find_map(|guard| match guard {
            Guard::Arguments(how) => Some(*how),
            Guard::Result(_) => None,
        });
        if let (Some(how), Some(call)) = (how, draft.call()) {
            let result = std::mem::take(&mut draft.items).into_iter().nth(1);
            self.add(draft, how, call, result);
        }
    }

    /// Adds the clause `[call result]` with its guard.
    fn add(&self, draft: &mut Draft, how: &str, mut call: Vec<Edn>, result: Option<Edn>) {
        let args: Vec<Edn> = std::iter::once(Edn::keyword(how)).chain(call[1..].iter().cloned()).collect();
        let (test, is_predicate) = (call_clause("comparable?", args.clone(), None), result.is_none());
        let clause = |call| Edn::vector(std::iter::once(Edn::list(call)).chain(result).collect());
        if !self.is_negative {
            draft.added.extend([test, clause(call)]);
        } else if !self.is_positive && is_predicate {
            let mismatch = Edn::list(vec![Edn::symbol("not"), test]);
            draft.added.push(Edn::list(vec![Edn::symbol("or"), clause(call), mismatch]));
        } else {
            // The call uses the checked value, so it cannot discard the row before the check fails.
            call[1] = draft.variable();
            draft.added.extend([call_clause("comparable", args, Some(call[1].clone())), clause(call)]);
        }
    }
}

/// Replaces the variable with this number in `form`, and returns it.
fn replace_variable(form: &mut Edn, number: usize, new: &Edn) -> Edn {
    let (mut seen, mut old) = (0, new.clone());
    visit(form, &mut |part| {
        if variable(part).is_some() {
            if seen == number {
                old = std::mem::replace(part, new.clone());
            }
            seen += 1;
        }
    });
    old
}
