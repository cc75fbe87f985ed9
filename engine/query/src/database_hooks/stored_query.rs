//! Runs the queries of stored functions. They are prepared for the current schema and limited by fuel.

use std::sync::Arc;

use annals_db::{Call, Schema, ValueType};
use annals_edn::{Code, Edn, Error, Node, Symbol};
use rustc_hash::FxHashSet;

use crate::database_hooks::supervision::Supervision;
use crate::functions::Function;
use crate::prepared::Prepared;
use crate::prepared::prepared_cell::{PreparedCell, PreparedWithNote};
use crate::prepared::stored_rules::dialect_of;
use crate::result::shaper::Shaper;
use crate::run::budget::QueryLimits;
use crate::syntax::ast::{Arg, Clause};
use crate::syntax::check::{CheckedQuery, Role};
use crate::syntax::stored::ask::BodyQuery;
use crate::syntax::stored::renames::{follow_renames, following_renames};
use crate::values::argument::Argument;
use crate::values::variable::VarId;

/// The memory limit for one query of a stored function.
const MAX_BYTES: usize = 64 << 20;

/// One query of a body, cached in prepared form.
pub(super) struct StoredQuery {
    /// a function with that body
    function: annals_db::Function,
    prepared: PreparedCell<PreparedForSchema>,
}

/// What was derived from the schema that a query was prepared for.
struct PreparedForSchema {
    /// the parameters that are used as entities
    entities: FxHashSet<Symbol>,
}

impl StoredQuery {
    pub(super) fn new(function: &annals_db::Function) -> StoredQuery {
        StoredQuery { function: function.clone(), prepared: PreparedCell::default() }
    }

    /// The estimated memory of its prepared forms.
    pub(super) fn bytes(&self) -> usize {
        self.prepared.bytes()
    }

    /// Whether the condition `ask` is satisfied.
    pub(super) fn holds(&self, ask: &BodyQuery, call: &Call<'_>) -> Result<bool, Error> {
        Ok(matches!(self.answer(ask, call)?.node, Node::Bool(true)))
    }

    /// The result of `ask`, in the shape of its `:find`.
    pub(super) fn answer(&self, ask: &BodyQuery, call: &Call<'_>) -> Result<Edn, Error> {
        self.run(ask, call, |shaper, rows| shaper.shape(rows))
    }

    /// The rows of `ask` in canonical order. An existence test yields one empty row or none.
    pub(super) fn rows(&self, ask: &BodyQuery, call: &Call<'_>) -> Result<Vec<Vec<Edn>>, Error> {
        self.run(ask, call, |_, rows| rows)
    }

    fn run<X>(
        &self,
        ask: &BodyQuery,
        call: &Call<'_>,
        end: impl FnOnce(&Shaper<'_>, Vec<Vec<Edn>>) -> X,
    ) -> Result<X, Error> {
        let mut args = vec![Argument::Db(call.db.clone())];
        args.extend(ask.arguments(call.args).map(Argument::Form));
        if let Some(Argument::Form(rules)) = args.get_mut(1).filter(|_| ask.rules().is_some()) {
            follow_renames(rules, call.db.schema());
        }
        let PreparedWithNote { prepared, note } = &*self.prepared(ask, call, &args)?;
        let first = args.len() - ask.params.len();
        for ((_, name), arg) in ask.params.iter().zip(&mut args[first..]) {
            let Argument::Form(form) = arg else { continue };
            if name.as_ref().is_some_and(|name| note.entities.contains(name)) && is_tempid(form) {
                // Until it is resolved, a tempid refers to no existing entity, so substitute an id that none has.
                *form = Edn::long((call.entity_of_tempid)(form).map_or(-1, |e| e.0.cast_signed()));
            }
        }
        let left = call.fuel.left();
        let limits = QueryLimits { rows: left, datoms: left, bytes: MAX_BYTES, ..QueryLimits::default() };
        let supervision = Supervision::new(call.supervisor);
        let ctx = supervision.ctx(limits);
        let mut shaper = Shaper::new(prepared.checked(), &args)?.within(&ctx);
        let mut rows = prepared.run(&args, ctx)?;
        let mut found = Vec::new();
        loop {
            match rows.next() {
                Ok(Some(batch)) => found.append(&mut shaper.rows(&batch)?),
                Ok(None) => break,
                Err(error) if error.code() == Code::RowsBudgetExceeded => return Err(call.fuel.exhausted()),
                Err(error) => return Err(error.without_span()),
            }
        }
        let counters = rows.counters();
        call.fuel.burn(counters.datoms + counters.produced)?;
        Ok(end(&shaper, found))
    }

    fn prepared(
        &self,
        ask: &BodyQuery,
        call: &Call<'_>,
        args: &[Argument],
    ) -> Result<Arc<PreparedWithNote<PreparedForSchema>>, Error> {
        let schema = call.db.schema();
        let prepare = || {
            let dialect = dialect_of(call.db, &self.function)?;
            let prepared = Prepared::with_dialect(&following_renames(&ask.query, schema), args, dialect)?;
            let entities = entities(prepared.checked(), schema);
            Ok((prepared, PreparedForSchema { entities }))
        };
        self.prepared.get(args, |_| true, prepare)
    }
}

/// True for a negative number, or a string that does not spell an ident.
fn is_tempid(form: &Edn) -> bool {
    match &form.node {
        Node::Str(text) => !text.starts_with(':'),
        Node::Long(n) => *n < 0,
        _ => false,
    }
}

/// The input variables that are used in entity positions.
fn entities(checked: &CheckedQuery, schema: &Schema) -> FxHashSet<Symbol> {
    let is_ref =
        |a| schema.attribute(a).is_some_and(|attribute| attribute.value_type == Some(ValueType::Ref));
    let mut vars: Vec<VarId> = Vec::new();
    for given in &checked.given {
        match given.role {
            Role::Entity => vars.push(given.given),
            Role::ValueOf(a) if is_ref(a) => vars.push(given.given),
            _ => {}
        }
    }
    of_calls(&checked.query.clauses, &mut vars);
    vars.into_iter().map(|var| checked.query.name(var).clone()).collect()
}

/// Collects the entity arguments of `get-else`, `get-some` and `missing?`, and what is compared with a reference.
fn of_calls(clauses: &[Clause], vars: &mut Vec<VarId>) {
    for clause in clauses {
        match clause {
            Clause::Predicate(call) | Clause::Function(call, _) => {
                let reads =
                    matches!(call.function, Function::GetElse | Function::GetSome | Function::Missing);
                let is_compared = call.function == Function::Resolve && call.args.len() == 2;
                if let (true, Some(Arg::Var(var))) = (reads || is_compared, call.args.get(1)) {
                    vars.push(*var);
                }
            }
            _ => clause.bodies().iter().for_each(|body| of_calls(body, vars)),
        }
    }
}
