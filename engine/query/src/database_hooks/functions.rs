//! Stored functions written in Datalog with templates (docs/design/writing.md#stored-functions).
//!
//! This module implements [`annals_db::Functions`] for the transactor and for speculation. The transaction, not this
//! module, looks up function bodies and expands forms. Compiled bodies are cached by their text. All work is bounded by
//! the fuel of the call.

use std::sync::{Arc, Mutex, PoisonError};

use annals_db::{Call, Db, Expansion, Fuel, Function, Functions, RuleChange};
use annals_edn::{Code, Edn, Error, Keyword, Symbol, read_one};

use crate::database_hooks::computations::updates;
use crate::database_hooks::stored_query::StoredQuery;
use crate::database_hooks::supervision::Supervision;
use crate::functions::{Nested, Operand};
use crate::governor::weighted_cache::WeightedCache;
use crate::prepared::size::compiled_bytes;
use crate::prepared::stored_rules::review;
use crate::syntax::stored::body::check_arity;
use crate::syntax::stored::body::{Body, DefaultAnswer, FunctionKind, Refusal, TransactionTemplate};
use crate::syntax::stored::template::Bindings;
use crate::values::datum::Datum;

/// The capacity of the cache of compiled bodies.
const CACHE_BYTES: usize = 8 << 20;

/// Evaluates stored functions and caches their compiled form.
pub struct Datalog {
    bodies: Mutex<WeightedCache<Arc<str>, Arc<CompiledFunction>>>,
}

/// A compiled body, with its most recently prepared queries.
struct CompiledFunction {
    body: Body,
    /// for [`Body::ask`]
    query: StoredQuery,
    /// one for each of [`Body::require`]
    requirements: Vec<StoredQuery>,
    /// the estimated memory of `body`
    body_bytes: usize,
}

impl Default for Datalog {
    fn default() -> Datalog {
        let weigh = |text: &Arc<str>, compiled: &Arc<CompiledFunction>| {
            let queries = compiled.requirements.iter().chain([&compiled.query]);
            text.len() + compiled.body_bytes + queries.map(StoredQuery::bytes).sum::<usize>()
        };
        Datalog { bodies: Mutex::new(WeightedCache::new(CACHE_BYTES, weigh)) }
    }
}

impl Functions for Datalog {
    fn check(&self, db: &Db, body: &Edn) -> Result<(), Error> {
        Body::parse(body)?.verify(db)
    }

    fn review(&self, db: &Db, text: &str) -> Result<Option<RuleChange>, Error> {
        review(db, text)
    }

    fn call(&self, function: &Function, call: &Call<'_>) -> Result<Expansion, Error> {
        Supervision::new(call.supervisor).check()?;
        let compiled = self.compiled(function)?;
        let body = &compiled.body;
        let FunctionKind::Transaction(transaction) = &body.kind else {
            let message = format!("{} is not a transaction function because it has no :tx", function.name);
            return Err(Error::new(Code::NotADataFunction, message));
        };
        check_arity(&function.name, body, call.args.len())?;
        for (at, (requirement, query)) in body.require.iter().zip(&compiled.requirements).enumerate() {
            if !query.holds(&requirement.ask, call)? {
                return Err(refused(&function.name, &requirement.refusal).with("requirement", at));
            }
        }
        expand(function, &compiled, transaction, call)
    }

    fn ask(&self, name: &Symbol, function: Option<&Function>, call: &Call<'_>) -> Result<Edn, Error> {
        Supervision::new(call.supervisor).check()?;
        let Some(function) = function else { return ask_built_in(name, call) };
        let compiled = self.compiled(function)?;
        let body = &compiled.body;
        check_arity(&function.name, body, call.args.len())?;
        match (&body.kind, &body.ask) {
            (FunctionKind::Predicate | FunctionKind::Query, Some(ask)) => compiled.query.answer(ask, call),
            _ => {
                let message = format!("{} is a transaction function, not a predicate", function.name);
                Err(Error::new(Code::NotADataFunction, message).with("function", &function.name))
            }
        }
    }

    fn ahead(&self, run: &dyn Fn(&dyn Functions)) {
        run(self);
    }
}

impl Datalog {
    fn compiled(&self, function: &Function) -> Result<Arc<CompiledFunction>, Error> {
        let mut bodies = self.bodies.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = bodies.get_and_weigh(&function.body) {
            return Ok(known.clone());
        }
        let body = read_one(&function.body).and_then(|form| Ok((Body::parse(&form)?, compiled_bytes(&form))));
        let (body, body_bytes) = body.map_err(|error| error.with("function", &function.name))?;
        let requirements = body.require.iter().map(|_| StoredQuery::new(function)).collect();
        let compiled =
            Arc::new(CompiledFunction { body, query: StoredQuery::new(function), requirements, body_bytes });
        bodies.insert(function.body.clone(), compiled.clone());
        Ok(compiled)
    }
}

/// Expands one call to transaction forms.
fn expand(
    function: &Function,
    compiled: &CompiledFunction,
    transaction: &TransactionTemplate,
    call: &Call<'_>,
) -> Result<Expansion, Error> {
    let body = &compiled.body;
    let mut forms = Vec::new();
    let mut bindings = Bindings::default();
    for (param, arg) in body.params.iter().zip(call.args) {
        if let Some(name) = &param.scalar {
            bindings.set(name, arg.clone());
        }
    }
    let Some(ask) = &body.ask else {
        stand(transaction, &transaction.forms, &mut bindings, call, &mut forms)?;
        return Ok(Expansion { tx_data: Edn::vector(forms), updates: Vec::new() });
    };
    let rows = compiled.query.rows(ask, call)?;
    // The columns after those of the template only tell the computations of its updates apart.
    let width = transaction.row.len();
    let instances = Vec::from_iter(rows.chunk_by(|x, y| x.len() > width && x[..width] == y[..width]));
    for instance in &instances {
        for (name, value) in transaction.row.iter().zip(&instance[0]) {
            bindings.set(name, value.clone());
        }
        stand(transaction, &transaction.forms, &mut bindings, call, &mut forms)?;
    }
    match (&transaction.otherwise, rows.is_empty()) {
        (Some(DefaultAnswer::Forms(other)), true) => {
            stand(transaction, other, &mut bindings, call, &mut forms)?;
        }
        (Some(DefaultAnswer::Refuse(refusal)), true) => return Err(refused(&function.name, refusal)),
        _ => {}
    }
    let updates = updates(call.db.schema(), transaction, &rows, &instances);
    Ok(Expansion { tx_data: Edn::vector(forms), updates })
}

/// Instantiates the template once, with fresh tempids.
fn stand(
    transaction: &TransactionTemplate,
    template: &[Edn],
    bindings: &mut Bindings,
    call: &Call<'_>,
    forms: &mut Vec<Edn>,
) -> Result<(), Error> {
    for name in &transaction.new {
        bindings.set(name, call.new_tempid());
    }
    for form in template {
        forms.push(bindings.fill(form, call.fuel)?);
    }
    Ok(())
}

fn refused(name: &Keyword, refusal: &Refusal) -> Error {
    let code = if refusal.conflict { Code::FunctionConflict } else { Code::FunctionRefused };
    let message = match &refusal.message {
        Some(message) => format!("{name} rejected the transaction: {message}"),
        None => format!("{name} rejected the transaction: a requirement is not met"),
    };
    Error::new(code, message)
}

/// The context of a built-in function called in a transaction: it cannot run queries, and inner calls consume fuel.
struct FuelledFunction<'f>(&'f Fuel);

impl Nested for FuelledFunction<'_> {
    fn run(&self, _: &Edn, _: &[Operand<'_>]) -> Result<Datum, Error> {
        Err(Error::new(Code::Internal, "a built-in predicate cannot run a query"))
    }

    fn called(&self, calls: usize, _: usize) -> Result<(), Error> {
        self.0.burn(calls as u64)
    }
}

fn ask_built_in(name: &Symbol, call: &Call<'_>) -> Result<Edn, Error> {
    let function = crate::functions::Function::resolve(name, call.args.len())?;
    if function.reads() {
        let message = format!("{name} reads a database, so it cannot be used directly as a predicate");
        return Err(Error::new(Code::UnknownFunction, message).with("function", name));
    }
    let args = call.args.iter().map(Datum::from_edn).collect::<Result<Vec<_>, _>>()?;
    Ok(function.call_within(&args, &FuelledFunction(call.fuel))?.to_edn())
}
