//! Predicates on datoms, which filters and policies share (docs/design/access.md#row-level-policies).
//!
//! A predicate is compiled once ([`DatomPredicate`]), bound to a caller and a database value ([`BoundPredicate`]), and
//! then evaluated on batches. Every predicate has a query that defines its meaning ([`call`], [`by_query`]). One that
//! only follows references from the datom to constants also has a [`shape`], which is evaluated by index lookups
//! ([`by_lookups`]) and gives the same result much faster. [`memo`] remembers verdicts. [`safety`] makes a policy fail
//! closed, and [`shared`] lets databases with the same definitions use one compiled policy.

mod by_lookups;
mod by_query;
mod call;
pub(super) mod memo;
mod safety;
mod shape;
pub(super) mod shared;

use std::sync::Arc;

use annals_db::schema::Fingerprint;
use annals_db::{Actor, AttrId, Batch, Columns, Db, Function, Supervisor, Value};
use annals_edn::{Dialect, Edn, Error, Kind};
use smallvec::SmallVec;

use crate::functions::Function as Callee;
use crate::functions::policies::with_keywords;
use crate::prepared::prepared_cell::PreparedCell;
use crate::syntax::ast::{Binding, Input, SourceId};
use crate::syntax::check::mistakes::check_parameters;
use crate::syntax::check::{CheckedQuery, Role};
use crate::values::datum::Datum;
use crate::values::identify;
use by_lookups::{Lookups, Test};
use by_query::KnownVerdicts;
use call::{CallQuery, Given};
use safety::Safety;
pub(super) use safety::{Link, Links, Reads, UnlinkedRead};
use shape::Shape;

/// What a predicate is used for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Filter,
    /// It may take the principal and claims, and has lower limits.
    Policy,
}

/// What to do if a predicate fails on a datom.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum OnFailure {
    Report,
    /// Treat the predicate as false, so that no error reveals the datom.
    Hide,
}

/// The database values that a predicate reads.
#[derive(Clone, Copy)]
pub(super) struct States<'a> {
    /// `$`
    pub db: &'a Db,
    /// `$before` and `$after`, if they differ from `$`
    pub around: Option<(&'a Db, &'a Db)>,
}

/// A compiled predicate. It depends on a schema and on stored functions, but not on other data or on the caller.
pub(super) struct DatomPredicate {
    /// the predicate as written
    name: String,
    purpose: Purpose,
    call: CallQuery,
    schema: Fingerprint,
    /// for each input that identifies an entity, the source in which it is resolved
    identifiers: Vec<Option<SourceId>>,
    shape: Option<Shape>,
    prepared: PreparedCell,
    /// its body may call `annals/principal` or `annals/claim`
    reads_actor: bool,
    /// only a policy has this
    safety: Option<Safety>,
    /// the same predicate with former names, which must hold too
    former: Vec<Arc<DatomPredicate>>,
}

/// The values of the inputs of a predicate's query.
type Inputs = SmallVec<Datum, 2>;

/// A predicate with the values of its arguments. It must be evaluated on the states that it was bound to.
pub(super) struct BoundPredicate {
    predicate: Arc<DatomPredicate>,
    evaluator: Evaluator,
    former: Vec<BoundPredicate>,
    supervisor: Option<Arc<dyn Supervisor>>,
}

enum Evaluator {
    Lookups(Test),
    Query(Inputs, KnownVerdicts),
}

/// True for an error of the store or the process, which says nothing about the predicate or the data.
pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Interrupted)
        || error.code() == annals_edn::Code::DataLoss
}

impl<'a> States<'a> {
    pub(super) fn of(db: &'a Db) -> States<'a> {
        States { db, around: None }
    }

    /// `$`, `$before` and `$after`.
    fn all(self) -> [&'a Db; 3] {
        let (before, after) = self.around.unwrap_or((self.db, self.db));
        [self.db, before, after]
    }
}

impl DatomPredicate {
    /// Compiles `predicate` with the definitions in `present`, which has no view.
    ///
    /// # Errors
    /// `INVALID_VIEW` if it is not a datom predicate, `UNKNOWN_FUNCTION`, `NOT_A_DATA_FUNCTION`, `ARGS_MISMATCH`, or an
    /// error in the function body.
    pub(super) fn compile(present: &Db, predicate: &Edn, purpose: Purpose) -> Result<DatomPredicate, Error> {
        DatomPredicate::compile_call(present, predicate, purpose, CallQuery::of(present, predicate, purpose)?)
    }

    fn compile_call(
        present: &Db,
        predicate: &Edn,
        purpose: Purpose,
        call: CallQuery,
    ) -> Result<DatomPredicate, Error> {
        let of_call = |call| DatomPredicate::of_call(present, predicate, purpose, call);
        let written = of_call(call)?;
        if purpose == Purpose::Filter {
            return Ok(written);
        }
        let (safety, replacements) =
            Safety::of(present, &written.call).map_err(|error| written.blamed(error))?;
        let mut replacements = replacements.into_iter().map(of_call);
        let current = replacements.next().unwrap_or(Ok(written))?;
        let former = replacements.map(|former| former.map(Arc::new)).collect::<Result<_, Error>>()?;
        Ok(DatomPredicate { safety: Some(safety), former, ..current })
    }

    fn of_call(
        present: &Db,
        predicate: &Edn,
        purpose: Purpose,
        call: CallQuery,
    ) -> Result<DatomPredicate, Error> {
        let mut compiled = DatomPredicate {
            name: predicate.to_string(),
            purpose,
            call,
            schema: present.schema().fingerprint(),
            identifiers: Vec::new(),
            shape: None,
            prepared: PreparedCell::default(),
            reads_actor: true,
            safety: None,
            former: Vec::new(),
        };
        let prepared = compiled.prepare(States::of(present)).map_err(|error| compiled.blamed(error))?;
        let (checked, rows) = (prepared.checked(), compiled.call.rows_input());
        if checked.query.has_constructs() {
            return Err(compiled.blamed(unsupported_construct()));
        }
        compiled.check_mistakes(checked, present).map_err(|error| compiled.blamed(error))?;
        let inputs = &checked.query.inputs[rows + 1..];
        // A filter that destructures an argument gets all of them as written, as it did in release ca32940.
        let is_plain =
            |input: &Input| matches!(input, Input::Binding(Binding::Scalar(_) | Binding::Blank, _));
        let resolves = purpose == Purpose::Policy || inputs.iter().all(is_plain);
        let source = |input| identifier_source(checked, input).filter(|_| resolves);
        compiled.identifiers = inputs.iter().map(source).collect();
        compiled.shape = Shape::of(checked, present.schema(), rows, &compiled.call.parts);
        let is_personal = |function| matches!(function, Callee::Principal | Callee::Claim | Callee::Query);
        compiled.reads_actor = checked.query.find_call(is_personal).is_some();
        Ok(compiled)
    }

    /// Rejects the mistakes that its query does not show.
    fn check_mistakes(&self, checked: &CheckedQuery, present: &Db) -> Result<(), Error> {
        if checked.query.dialect == Dialect::Native {
            check_parameters(&checked.query, &self.call.unused)?;
        }
        self.check_constants(checked, States::of(present))
    }

    /// The values of its arguments for `actor`; `None` if its body may read more of the actor.
    pub(super) fn arguments_for(&self, actor: &Actor) -> Option<Vec<Edn>> {
        let form = |given: &Given| given.value(Some(actor)).map_or_else(Edn::nil, |value| value.to_edn());
        (!self.reads_actor).then(|| self.call.given.iter().map(form).collect())
    }

    /// Its estimated memory.
    pub(super) fn bytes(&self) -> usize {
        // The analysis of a policy is about as large as its prepared query.
        let prepared = self.prepared.bytes() * (1 + usize::from(self.safety.is_some()));
        size_of::<Self>()
            + self.name.len()
            + prepared
            + self.former.iter().map(|former| former.bytes()).sum::<usize>()
    }

    /// The predicate as written.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The parts of a datom that the result depends on.
    pub(super) fn columns(&self) -> Columns {
        self.call.columns
    }

    /// The stored functions that it consists of.
    pub(super) fn functions(&self) -> &[Function] {
        &self.call.functions
    }

    /// The facts that a policy reads.
    pub(super) fn reads(&self, present: &Db) -> Reads {
        self.safety.as_ref().map(|safety| safety.reads(present)).unwrap_or_default()
    }

    /// How a policy reaches the facts that it reads for `actor`.
    ///
    /// # Errors
    /// Store errors.
    pub(super) fn links(&self, present: &Db, actor: &Actor) -> Result<Links, Error> {
        let Some(safety) = &self.safety else { return Ok(Links::default()) };
        safety.links(present, actor, &self.written(actor))
    }

    /// The arguments that are the same for all datoms. Nil stands for a missing claim.
    fn written(&self, actor: &Actor) -> Inputs {
        self.call.given.iter().map(|given| given.value(Some(actor)).unwrap_or(Datum::Nil)).collect()
    }

    /// Likely mistakes in a policy and in the claims of `actor`.
    ///
    /// # Errors
    /// Store errors.
    pub(super) fn warnings(&self, present: &Db, actor: &Actor) -> Result<Vec<String>, Error> {
        let Some(safety) = &self.safety else { return Ok(Vec::new()) };
        let written = self.written(actor);
        let inputs = self.resolved(States::of(present), written.clone())?;
        let mut warnings = Vec::new();
        for warning in safety.warnings(present, &self.call, actor, &written, &inputs) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        Ok(warnings)
    }

    /// True if `present` has the functions that this was compiled with.
    ///
    /// # Errors
    /// Store errors.
    pub(super) fn has_functions_of(&self, present: &Db) -> Result<bool, Error> {
        for function in &self.call.functions {
            if Function::find(present, &function.name)?.as_ref() != Some(function) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Binds the arguments. If a claim is missing or has an unsuitable type, the result is false for every datom.
    ///
    /// # Errors
    /// An invalid constant in the call or in the function body; store errors.
    pub(super) fn bind(
        self: Arc<Self>,
        states: States<'_>,
        actor: Option<&Actor>,
    ) -> Result<BoundPredicate, Error> {
        let evaluator = self.evaluator(states, actor).map_err(|error| self.blamed(error))?;
        let former = self.former.iter().map(|former| former.clone().bind(states, actor));
        let former = former.collect::<Result<_, Error>>()?;
        Ok(BoundPredicate { predicate: self, evaluator, former, supervisor: None })
    }

    /// `inputs`, with the identifiers among them replaced by entity ids.
    fn resolved(&self, states: States<'_>, mut inputs: Inputs) -> Result<Inputs, Error> {
        for (input, source) in inputs.iter_mut().zip(&self.identifiers) {
            if let Some(source) = source {
                *input = resolved(states.all()[usize::from(source.0)], input.clone())?;
            }
        }
        Ok(inputs)
    }

    fn evaluator(&self, states: States<'_>, actor: Option<&Actor>) -> Result<Evaluator, Error> {
        let never = Ok(Evaluator::Lookups(Test::Const(false)));
        let written: Option<Inputs> = self.call.given.iter().map(|given| given.value(actor)).collect();
        let Some(written) = written else { return never };
        let mut inputs = self.resolved(states, written.clone())?;
        if self.safety.as_ref().is_some_and(|safety| !safety.admits(states.db, actor, &written, &inputs)) {
            return never;
        }
        if let Some(names) = &self.call.names {
            inputs.iter_mut().for_each(|input| *input = with_keywords(names, input));
        }
        if let Some(shape) = &self.shape
            && self.allows_lookups(states)?
            && let Some(test) = shape.bind(states.db, &inputs)?
        {
            return Ok(Evaluator::Lookups(test));
        }
        if self.purpose == Purpose::Filter {
            return Ok(Evaluator::Query(inputs, KnownVerdicts::default()));
        }
        match self.check_inputs(states, &inputs) {
            Ok(()) => Ok(Evaluator::Query(inputs, KnownVerdicts::default())),
            Err(error) if is_transient(&error) => Err(error),
            // The caller's values are at fault if the predicate is valid without them.
            Err(_) => {
                let constant = |(given, value): (&Given, Datum)| match given {
                    Given::Constant(_) => value,
                    Given::Principal | Given::Claim(_) => Datum::Nil,
                };
                let constants: Inputs = self.call.given.iter().zip(inputs).map(constant).collect();
                self.check_known_inputs(states, &constants).and(never)
            }
        }
    }

    /// True if `states` are one database value in which the compiled schema holds.
    fn allows_lookups(&self, States { db, around }: States<'_>) -> Result<bool, Error> {
        Ok(self.schema == db.schema().fingerprint()
            && (around.is_none() || self.call.sources == 1)
            && !db.view().history
            && !db.is_older_than_constraints()?)
    }

    /// Attributes an error to the predicate, and drops its span, which does not refer to the reader's query.
    fn blamed(&self, error: Error) -> Error {
        let detail = if self.purpose == Purpose::Filter { "filter" } else { "predicate" };
        error.without_span().with(detail, &self.name)
    }
}

/// The source in which a scalar input is used as an entity.
fn identifier_source(checked: &CheckedQuery, input: &Input) -> Option<SourceId> {
    let Input::Binding(Binding::Scalar(var), _) = input else { return None };
    let given = checked.given.iter().find(|given| given.given == *var)?;
    matches!(given.role, Role::Entity | Role::Attribute).then_some(given.source)
}

/// The id of the entity that `value` identifies, so that functions can compare it with ids; otherwise `value`.
fn resolved(db: &Db, value: Datum) -> Result<Datum, Error> {
    match identify::entity(db, &value) {
        Ok(Some(e)) => Ok(Value::Ref(e).into()),
        Err(error) if is_transient(&error) => Err(error),
        _ => Ok(value),
    }
}

impl BoundPredicate {
    /// Lets `supervisor` interrupt its queries.
    pub(super) fn supervised_by(self, supervisor: Option<&Arc<dyn Supervisor>>) -> BoundPredicate {
        let former = self.former.into_iter().map(|former| former.supervised_by(supervisor)).collect();
        BoundPredicate { former, supervisor: supervisor.cloned(), ..self }
    }

    /// The parts of a datom that the result depends on.
    pub(super) fn columns(&self) -> Columns {
        self.predicate.call.columns
    }

    /// True if the predicate compares `a` of an entity with an argument, or follows it to another entity.
    pub(super) fn selects_by(&self, a: AttrId) -> bool {
        self.predicate.shape.as_ref().is_some_and(|shape| shape.root.selects_by(a))
    }

    /// For each row, whether it satisfies the predicate. At least [`BoundPredicate::columns`] must be filled.
    ///
    /// # Errors
    /// Store errors; an exceeded limit; with [`OnFailure::Report`], any failure of the predicate.
    pub(super) fn keep(
        &self,
        states: States<'_>,
        rows: &Batch,
        on_failure: OnFailure,
    ) -> Result<Vec<bool>, Error> {
        let mut keep = self.evaluate(states, rows, on_failure)?;
        for former in &self.former {
            let more = former.evaluate(states, rows, on_failure)?;
            keep.iter_mut().zip(more).for_each(|(keep, more)| *keep &= more);
        }
        Ok(keep)
    }

    fn evaluate(&self, states: States<'_>, rows: &Batch, on_failure: OnFailure) -> Result<Vec<bool>, Error> {
        match &self.evaluator {
            Evaluator::Lookups(test) if self.columns() == Columns::E => {
                test.select_unordered(Lookups { db: states.db, rows: None }, &rows.e)
            }
            Evaluator::Lookups(test) => {
                let numbers: Vec<u64> = (0..rows.rows as u64).collect();
                test.select(Lookups { db: states.db, rows: Some(rows) }, &numbers)
            }
            Evaluator::Query(inputs, known) => {
                let supervisor = self.supervisor.as_deref();
                let run = by_query::Run {
                    predicate: &self.predicate,
                    states,
                    inputs,
                    rows,
                    on_failure,
                    supervisor,
                };
                run.keep(known).map_err(|error| self.predicate.blamed(error))
            }
        }
    }

    /// [`BoundPredicate::keep`] with [`OnFailure::Hide`], for a predicate that depends only on the entity.
    ///
    /// # Errors
    /// As [`BoundPredicate::keep`].
    pub(super) fn keep_entities(&self, db: &Db, entities: &[u64]) -> Result<Vec<bool>, Error> {
        if let (Evaluator::Lookups(test), []) = (&self.evaluator, &self.former[..]) {
            return test.select_unordered(Lookups { db, rows: None }, entities);
        }
        let rows = Batch { rows: entities.len(), e: entities.to_vec(), ..Batch::new(None) };
        self.keep(States::of(db), &rows, OnFailure::Hide)
    }

    /// [`BoundPredicate::keep_entities`] for one entity.
    ///
    /// # Errors
    /// As [`BoundPredicate::keep`].
    pub(super) fn keep_entity(&self, db: &Db, e: u64) -> Result<bool, Error> {
        match &self.evaluator {
            Evaluator::Lookups(test) if self.former.is_empty() => test.holds(Lookups { db, rows: None }, e),
            _ => Ok(self.keep_entities(db, &[e])? == [true]),
        }
    }
}

/// A window would see other datoms of the batch, and a missing value must never grant access.
fn unsupported_construct() -> Error {
    Error::new(annals_edn::Code::InvalidView, "a filter or a policy cannot use optional, given or a window")
        .hint(
            "test for a missing value with missing? or not; a nested call is optional if a conditional may skip it or \
             its nil is used, so bind that call in a clause of its own",
        )
}
