//! What predicates, functions and rule calls add to a model.

use std::hash::BuildHasher;

use rustc_hash::{FxBuildHasher, FxHashSet};

use super::{Binder, Certainty, Origin, Place, RowModel};
use crate::functions::{Function, search};
use crate::syntax::ast::{Arg, Binding, Call, FindShape, RuleCall, Term};
use crate::syntax::check::multiplicity::tables::Table;
use crate::values::datum::Datum;
use crate::values::variable::VarId;

/// The functions whose results have no equal elements.
const DISTINCT: [&str; 4] = ["range", "distinct", "set", "keys"];

impl<'c> RowModel<'c> {
    pub(super) fn add_predicate(&mut self, call: &Call) {
        match (call.function, &call.args[..]) {
            (Function::Equal, [Arg::Var(x), Arg::Var(y)]) => {
                self.dependencies.add(&[*x], *y, Certainty::Intended);
                self.dependencies.add(&[*y], *x, Certainty::Intended);
            }
            // Distinct values can be equal, such as the two zeros.
            (Function::Equal, [Arg::Var(var), Arg::Const(_)] | [Arg::Const(_), Arg::Var(var)]) => {
                self.dependencies.add(&[], *var, Certainty::Intended);
            }
            _ => {}
        }
    }

    pub(super) fn add_rule_call(&mut self, call: &RuleCall, place: Place) {
        let columns = Vec::from_iter(call.args.iter().enumerate().map(|(at, it)| self.term(*it, place, at)));
        let catalog = self.catalog;
        match catalog.rules.get(&(self.source(call.source), call.rule)) {
            Some(table) => self.add_table(table, &columns, &[]),
            None => self.add_table(&Table::unknown(columns.len()), &columns, &[]),
        }
    }

    pub(super) fn add_function(&mut self, call: &Call, binding: &Binding, place: Place) {
        let arguments = Vec::from_iter(call.vars());
        self.rows.extend(binding.vars());
        let table = self.subquery(call, binding);
        match (binding, table) {
            (Binding::Blank, _) => {}
            (Binding::Scalar(_) | Binding::Tuple(_), _) => {
                let columns = table.map_or(&[][..], |table| &table.columns);
                let entities = slots(binding).into_iter().zip(columns).filter(|(_, column)| column.is_entity);
                self.entities.extend(entities.filter_map(|(slot, _)| slot));
                self.add_results(call, binding, &arguments);
            }
            (_, Some(table)) => {
                let columns = self.columns(binding, table.columns.len(), place);
                self.add_table(table, &columns, &arguments);
            }
            _ if self.returns_set(call) => self.add_set(call, binding, &arguments, place),
            _ => self.add_list(binding, &arguments, place),
        }
    }

    /// The result of the subquery that `call` runs, if `binding` takes its columns.
    fn subquery(&self, call: &Call, binding: &Binding) -> Option<&'c Table> {
        let (Function::Query, Some(Arg::Const(id))) = (call.function, call.args.first()) else { return None };
        let table = self.catalog.subqueries.get(id)?;
        let shape = match binding {
            Binding::Blank => return None,
            Binding::Scalar(_) => FindShape::Scalar,
            Binding::Tuple(_) => FindShape::Tuple,
            Binding::Collection(_) => FindShape::Collection,
            Binding::Relation(_) => FindShape::Relation,
        };
        (table.shape == shape).then_some(table)
    }

    /// Adds a call that binds one row.
    fn add_results(&mut self, call: &Call, binding: &Binding, arguments: &[VarId]) {
        let returns_entity = match (call.function, &call.args[..]) {
            (Function::GetElse, [Arg::Source(source), _, Arg::Const(name), ..]) => {
                let db = self.catalog.database(self.source(*source));
                db.and_then(|db| db.attribute(self.query().constant(*name))).is_some_and(|it| it.is_ref())
            }
            (function, _) => function == Function::Entid,
        };
        for var in binding.vars() {
            self.dependencies.add(arguments, var, Certainty::Certain);
            self.entities.extend(returns_entity.then_some(var));
            // What is read about an argument belongs to it, wherever the argument comes from.
            let origin = match call.function.reads() {
                true => Origin::new(Binder::Function, arguments.to_vec(), Vec::new()),
                false => Origin::new(Binder::Function, Vec::new(), arguments.to_vec()),
            };
            self.set_origin(var, origin);
        }
    }

    fn returns_set(&self, call: &Call) -> bool {
        match (call.function, &call.args[..]) {
            (Function::Fulltext | Function::TxIds | Function::TxData, _) => true,
            (Function::Ground, [Arg::Const(id)]) => {
                // Only hashes are kept, because a literal can be large. A collision makes it a list, which is also right.
                let mut seen = FxHashSet::default();
                let elements = self.query().constant(*id).as_seq().unwrap_or_default();
                let hash = |element| FxBuildHasher.hash_one(Datum::from_edn(element).ok());
                elements.iter().all(|element| seen.insert(hash(element)))
            }
            (function, _) => DISTINCT.contains(&function.name()),
        }
    }

    /// Adds a call that returns distinct elements.
    fn add_set(&mut self, call: &Call, binding: &Binding, arguments: &[VarId], place: Place) {
        let columns = self.columns(binding, slots(binding).len(), place);
        let entities: &[usize] = match call.function {
            Function::Fulltext => &search::IDS,
            Function::TxIds => &[0],
            Function::TxData => &[0, 1, 3],
            _ => &[],
        };
        self.entities.extend(entities.iter().filter_map(|at| columns.get(*at).copied()));
        for var in &columns {
            self.set_origin(*var, Origin::new(Binder::List, columns.clone(), arguments.to_vec()));
            // A search usually finds one value of an entity.
            if call.function == Function::Fulltext {
                self.dependencies.add(&[arguments, &columns[..1]].concat(), *var, Certainty::Assumed);
            }
        }
    }

    /// The variables for the first `width` slots of `binding`, also those that it omits.
    fn columns(&mut self, binding: &Binding, width: usize, place: Place) -> Vec<VarId> {
        let slots = slots(binding);
        let term = |at: usize| slots.get(at).copied().flatten().map_or(Term::Blank, Term::Var);
        (0..width).map(|at| self.term(term(at), place, at)).collect()
    }
}

fn slots(binding: &Binding) -> Vec<Option<VarId>> {
    match binding {
        Binding::Blank => Vec::new(),
        Binding::Scalar(var) => vec![Some(*var)],
        Binding::Collection(slot) => vec![*slot],
        Binding::Tuple(slots) | Binding::Relation(slots) => slots.clone(),
    }
}
