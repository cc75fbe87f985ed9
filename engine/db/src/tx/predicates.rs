//! Evaluates attribute predicates against db-before: for every asserted value, even a redundant one, and for composites
//! whose members change.

use annals_edn::{Code, Edn, Error, Node, Symbol};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::form::form;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::identify::show;
use crate::schema::TupleKind;
use crate::tx::ahead::each;
use crate::tx::functions::{Caller, Function, ident_of};
use crate::tx::op::ResolvedFact;
use crate::tx::paths::Paths;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{Refusals, attribute_name, show_value};

/// Evaluates the predicates of `facts`. Costs nothing if the schema has no predicates.
///
/// # Errors
/// `ATTR_PRED`, with the attribute, value, predicate and its result; predicate failures.
pub(super) fn check(db: &Db, facts: &[ResolvedFact], paths: &Paths, caller: &Caller<'_>) -> Result<()> {
    if db.schema().checks.predicates().is_empty() {
        return Ok(());
    }
    PredicateChecks::run(db, caller, facts.iter().filter(|fact| fact.added), |asking, fact| {
        asking.ask(fact.e, fact.a, &fact.v, &|error| paths.placed(db, error, fact.place, Some(fact.a)))
    })
}

/// Evaluates the predicates of composites on the values derived from their members.
///
/// # Errors
/// As [`check`].
pub(super) fn check_composites(
    db: &Db,
    datoms: &[Datom],
    places: &FactPlaces,
    caller: &Caller<'_>,
) -> Result<()> {
    let predicates = db.schema().checks.predicates().iter();
    let composites: Vec<AttrId> = predicates.map(|(a, _)| *a).filter(|a| is_composite(db, *a)).collect();
    if composites.is_empty() {
        return Ok(());
    }
    let derived = datoms.iter().filter(|datom| datom.added && composites.contains(&datom.a));
    PredicateChecks::run(db, caller, derived, |asking, datom| {
        asking.ask(datom.e, datom.a, &datom.v, &|error| places.of_datom(db, error, datom))
    })
}

fn is_composite(db: &Db, a: AttrId) -> bool {
    let attribute = db.schema().attribute(a);
    attribute.is_some_and(|attribute| matches!(attribute.tuple, Some(TupleKind::Composite(_))))
}

struct PredicateChecks<'a> {
    db: &'a Db,
    caller: &'a Caller<'a>,
    refusals: Refusals,
    /// cached lookups of stored predicates
    known: FxHashMap<Symbol, Option<Function>>,
}

impl<'a> PredicateChecks<'a> {
    fn new(db: &'a Db, caller: &'a Caller<'a>) -> PredicateChecks<'a> {
        PredicateChecks { db, caller, refusals: Refusals::default(), known: FxHashMap::default() }
    }

    /// Checks all `items`, and returns the highest-priority error.
    fn run<X: Copy>(
        db: &'a Db,
        caller: &'a Caller<'a>,
        items: impl Iterator<Item = X>,
        check: impl Fn(&mut PredicateChecks<'_>, X) -> Result<()>,
    ) -> Result<()> {
        let mut asking = PredicateChecks::new(db, caller);
        let hint =
            |item: &X| caller.ahead(&|caller| drop(check(&mut PredicateChecks::new(db, caller), *item)));
        each(db, items, hint, |item| check(&mut asking, item))?;
        asking.refusals.finish()
    }

    fn ask(&mut self, e: EntityId, a: AttrId, v: &Value, placed: &dyn Fn(Error) -> Error) -> Result<()> {
        for name in self.db.schema().checks.predicates_of(a) {
            if !self.known.contains_key(name) {
                self.known.insert(name.clone(), Function::find(self.db, &ident_of(name))?);
            }
            if let Err(error) = self.one(a, v, name) {
                let error = error
                    .with("attribute", attribute_name(self.db, a))
                    .with("value", self.shown(a, v))
                    .with("predicate", name)
                    .with("entity", e);
                self.refusals.note(placed(error))?;
            }
        }
        Ok(())
    }

    fn one(&self, a: AttrId, v: &Value, name: &Symbol) -> Result<()> {
        let function = self.known.get(name).and_then(Option::as_ref);
        let answer = match self.caller.ask(self.db, name, function, &[form(v)]) {
            // A policy can hide the function from a replica.
            Err(error) if error.code() == Code::UnknownFunction && self.db.is_replica() => return Ok(()),
            answer => answer?,
        };
        if passes(&answer) {
            return Ok(());
        }
        let attribute = attribute_name(self.db, a);
        let message =
            format!("{} is not a valid value for {attribute}: predicate {name} failed", self.shown(a, v));
        Err(Error::new(Code::AttrPred, message).with("pred-return", show(&answer)))
    }

    /// A value for a message. A composite may contain members that the caller cannot read.
    fn shown(&self, a: AttrId, v: &Value) -> String {
        match self.caller.guard.is_some() && is_composite(self.db, a) {
            true => "the tuple".to_owned(),
            false => show_value(v),
        }
    }
}

/// A predicate passes only if it returns exactly `true`.
pub(super) fn passes(answer: &Edn) -> bool {
    matches!(answer.node, Node::Bool(true))
}
