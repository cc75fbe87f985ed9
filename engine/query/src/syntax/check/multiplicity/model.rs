//! The rows of a conjunction, as SQL would join them: which variables tell them apart, and what holds each value.
//!
//! Blanks, constants and the positions in lists get variables too, which are numbered after those of the query.

mod calls;
mod patterns;

use annals_db::{Attribute, Schema};
use annals_edn::Symbol;
use rustc_hash::FxHashMap;

use super::dependencies::{Certainty, Dependencies, Trust};
use super::tables::Table;
use crate::functions::window::{Frame, WindowFunction};
use crate::syntax::ast::{
    Binding, Clause, ConstId, Input, OptionalClause, Query, SourceId, Term, WindowClause, visit_clauses,
};
use crate::syntax::multiplicity::ViewShape;
use crate::values::variable::{VarId, VarSet};

/// What is known about the sources, rules and subqueries of a query.
pub(super) struct Catalog<'q> {
    pub query: &'q Query,
    /// by source
    databases: Vec<Option<Database<'q>>>,
    /// the sources that the clauses of the query call rules on
    pub rule_sources: Vec<SourceId>,
    /// by the source that it reads, and its number
    pub rules: FxHashMap<(SourceId, usize), Table>,
    pub subqueries: FxHashMap<ConstId, Table>,
}

/// A source that is a database.
#[derive(Clone, Copy)]
pub(super) struct Database<'q> {
    pub schema: &'q Schema,
    pub view: ViewShape,
}

/// The model of one conjunction.
pub(super) struct RowModel<'c> {
    catalog: &'c Catalog<'c>,
    /// the source of the rule that it belongs to
    caller: SourceId,
    /// the variables that tell its rows apart
    pub rows: VarSet,
    pub entities: VarSet,
    pub dependencies: Dependencies,
    origins: FxHashMap<VarId, Origin<'c>>,
    unnamed: Vec<Unnamed>,
    /// the number of clauses so far, including those in an `optional`
    clause_count: usize,
    /// the keys of the `optional` clauses around the current one, which it tests instead of binding them
    outer_keys: VarSet,
}

/// What a variable stands for that the query does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unnamed {
    Constant,
    /// A term or a slot, by its index.
    Blank(Place, usize),
    /// The position of an element in a list.
    Position(Place),
}

/// An input, or a clause by its number in pre-order. Only an `optional` is entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Place {
    Input(usize),
    Clause(usize),
}

/// Where the value of a variable comes from.
pub(super) struct Origin<'c> {
    pub binder: Binder,
    /// the variables that identify one occurrence of it
    holders: Vec<VarId>,
    /// the variables that it is computed from, whose holders it shares
    arguments: Vec<VarId>,
    hidden: Option<Hidden>,
    pub attribute: Option<&'c Attribute>,
}

/// The kinds of clauses that bind a variable. If there are several, the first kind supplies it, and the others filter it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Binder {
    Pattern,
    Function,
    Table,
    List,
    Input,
}

/// Why a rule, an `or` or a subquery has merged equal values before they are aggregated.
#[derive(Clone, Debug)]
pub(super) struct Hidden {
    /// such as "the rule spent"
    pub within: String,
    pub cause: Cause,
    /// whether the value is that of an attribute
    pub is_stored: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Cause {
    /// The holder is a local variable, or a blank.
    Local(Option<Symbol>),
    /// Two branches read different attributes of one entity.
    Branches,
}

/// The variables that identify one occurrence of a value. A constant has none.
#[derive(Default)]
pub(super) struct Holders {
    pub vars: VarSet,
    pub hidden: Option<Hidden>,
}

impl<'q> Catalog<'q> {
    pub(super) fn new(query: &'q Query, databases: Vec<Option<Database<'q>>>) -> Catalog<'q> {
        let mut rule_sources = Vec::new();
        visit_clauses(&query.clauses, &mut |clause| match clause {
            Clause::Rule(call) if !rule_sources.contains(&call.source) => rule_sources.push(call.source),
            _ => {}
        });
        Catalog {
            query,
            databases,
            rule_sources,
            rules: FxHashMap::default(),
            subqueries: FxHashMap::default(),
        }
    }

    pub(super) fn database(&self, source: SourceId) -> Option<Database<'q>> {
        *self.databases.get(usize::from(source.0))?
    }

    /// `source`, or in a rule, the first that any rule is called on.
    pub(super) fn source(&self, source: SourceId) -> SourceId {
        self.rule_sources.first().filter(|_| source == SourceId::CALLER).copied().unwrap_or(source)
    }
}

impl Origin<'_> {
    fn new(binder: Binder, holders: Vec<VarId>, arguments: Vec<VarId>) -> Self {
        Origin { binder, holders, arguments, hidden: None, attribute: None }
    }
}

impl<'c> RowModel<'c> {
    pub(super) fn new(catalog: &'c Catalog<'c>, caller: SourceId) -> RowModel<'c> {
        RowModel {
            catalog,
            caller,
            rows: VarSet::default(),
            entities: VarSet::default(),
            dependencies: Dependencies::default(),
            origins: FxHashMap::default(),
            unnamed: Vec::new(),
            clause_count: 0,
            outer_keys: VarSet::default(),
        }
    }

    pub(super) fn query(&self) -> &'c Query {
        self.catalog.query
    }

    pub(super) fn origin(&self, var: VarId) -> Option<&Origin<'c>> {
        self.origins.get(&var)
    }

    /// `None` for a variable of the query.
    pub(super) fn unnamed(&self, var: VarId) -> Option<Unnamed> {
        (var.0 as usize).checked_sub(self.query().vars.len()).map(|at| self.unnamed[at])
    }

    pub(super) fn is_position(&self, var: VarId) -> bool {
        matches!(self.unnamed(var), Some(Unnamed::Position(_)))
    }

    pub(super) fn determined_by(&self, vars: impl IntoIterator<Item = VarId>, trust: Trust<'_>) -> VarSet {
        self.dependencies.closure(vars, trust)
    }

    /// A few of `wanted` that, with `known`, determine the others. Entities are preferred, and computed values come last.
    pub(super) fn keys(&self, known: &VarSet, wanted: &VarSet, trust: Trust<'_>) -> Vec<VarId> {
        let mut candidates = Vec::from_iter(wanted.iter());
        candidates.sort_by_key(|var| {
            let is_computed = self.origin(*var).is_some_and(|origin| origin.binder == Binder::Function);
            (is_computed, !self.entities.has(*var) && !self.is_position(*var))
        });
        self.dependencies.keys(known, candidates, trust)
    }

    /// The holders of `value`, through the functions that compute it.
    pub(super) fn holders(&self, value: VarId) -> Holders {
        let (mut holders, mut seen) = (Holders::default(), VarSet::default());
        let mut open = vec![value];
        while let Some(var) = open.pop() {
            if !seen.add(var) {
                continue;
            }
            let Some(origin) = self.origin(var) else {
                holders.vars.add(var);
                continue;
            };
            holders.vars.extend(origin.holders.iter().copied());
            holders.hidden = holders.hidden.or_else(|| origin.hidden.clone());
            open.extend(&origin.arguments);
        }
        holders
    }

    /// As [`RowModel::holders`], where a constant occurs once in each row.
    pub(super) fn occurrences(&self, value: VarId) -> Holders {
        let holders = self.holders(value);
        if holders.vars.is_empty() { Holders { vars: self.rows.clone(), ..holders } } else { holders }
    }

    /// A list is a filter, which tells rows apart only once a clause joins on it.
    pub(super) fn add_inputs(&mut self) {
        let query = self.query();
        for (at, input) in query.inputs.iter().enumerate() {
            let Input::Binding(binding, _) = input else { continue };
            let is_list = matches!(binding, Binding::Collection(_) | Binding::Relation(_));
            if is_list && query.multiplicity.batched_input != Some(at) {
                self.add_list(binding, &[], Place::Input(at));
                continue;
            }
            for var in binding.vars() {
                self.dependencies.add(&[], var, Certainty::Certain);
                self.set_origin(var, Origin::new(Binder::Input, Vec::new(), Vec::new()));
            }
        }
    }

    /// Adds all `clauses` but a window.
    pub(super) fn add_conjunction(&mut self, clauses: &'c [Clause]) {
        let transactions = patterns::transactions(clauses);
        for clause in clauses {
            let place = Place::Clause(self.clause_count);
            self.clause_count += 1;
            match clause {
                Clause::Pattern(pattern) => self.add_pattern(pattern, &transactions, place),
                Clause::Predicate(call) => self.add_predicate(call),
                Clause::Function(call, binding) => self.add_function(call, binding, place),
                Clause::Or(or) => self.add_table(&Table::of_or(self.catalog, self.caller, or), &or.join, &[]),
                Clause::Rule(call) => self.add_rule_call(call, place),
                Clause::Optional(optional) => self.add_optional(optional),
                Clause::Not(_) | Clause::Given(_) | Clause::Window(_) => {}
            }
        }
        self.add_composite_keys(clauses);
    }

    pub(super) fn add_window(&mut self, over: &WindowClause) {
        let (window, result) = (&over.window, over.result);
        self.rows.extend(window.vars());
        let rows = Vec::from_iter(self.rows.iter());
        match window.function {
            WindowFunction::Aggregate(_, Frame::PARTITION) | WindowFunction::Percentile(_) => {
                self.dependencies.add(&window.partition, result, Certainty::Certain);
            }
            _ => self.dependencies.add(&rows, result, Certainty::Certain),
        }
        if let WindowFunction::RowNumber = window.function {
            let number = [&window.partition[..], &[result]].concat();
            for var in rows.iter().filter(|var| (var.0 as usize) < self.catalog.query.vars.len()) {
                self.dependencies.add(&number, *var, Certainty::Certain);
            }
        }
        self.rows.add(result);
        self.set_origin(result, Origin::new(Binder::Function, rows, Vec::new()));
    }

    fn add_optional(&mut self, optional: &'c OptionalClause) {
        let (start, first_unnamed) = (self.dependencies.end(), self.unnamed.len());
        let outer_keys = self.outer_keys.clone();
        self.outer_keys.extend(optional.keys.iter().copied());
        self.add_conjunction(&optional.clauses);
        self.outer_keys = outer_keys;
        let unnamed = (first_unnamed..self.unnamed.len()).filter(|at| self.unnamed[*at] != Unnamed::Constant);
        let outputs =
            unnamed.map(|at| self.unnamed_var(at)).chain(optional.outputs.iter().copied()).collect();
        self.dependencies.make_optional(start, &optional.keys, outputs);
        // A constant is the same with and without a match.
        for at in first_unnamed..self.unnamed.len() {
            if self.unnamed[at] == Unnamed::Constant {
                self.dependencies.add(&[], self.unnamed_var(at), Certainty::Certain);
            }
        }
    }

    /// Adds the rows of `table`, which depend on `arguments`.
    fn add_table(&mut self, table: &Table, columns: &[VarId], arguments: &[VarId]) {
        let vars = |indexes: &[usize]| Vec::from_iter(indexes.iter().map(|at| columns[*at]));
        for (column, var) in table.columns.iter().zip(columns) {
            self.rows.extend(column.is_bound.then_some(*var));
            self.entities.extend(column.is_entity.then_some(*var));
            let Some(source) = &column.source else { continue };
            let holders = [&vars(&source.holders)[..], arguments].concat();
            let origin = Origin::new(Binder::Table, holders, vars(&source.arguments));
            self.set_origin(*var, Origin { hidden: source.hidden.clone(), ..origin });
        }
        for dependency in &table.dependencies {
            let from = [&vars(&dependency.from)[..], arguments].concat();
            self.dependencies.add(&from, columns[dependency.to], dependency.certainty);
        }
    }

    /// Adds a list, which is computed from `arguments` and may have equal elements.
    fn add_list(&mut self, binding: &Binding, arguments: &[VarId], place: Place) {
        let position = self.add_unnamed(Unnamed::Position(place));
        let element = [arguments, &[position]].concat();
        for var in binding.vars() {
            self.dependencies.add(&element, var, Certainty::Certain);
            self.set_origin(var, Origin::new(Binder::List, vec![position], arguments.to_vec()));
        }
    }

    fn set_origin(&mut self, var: VarId, mut origin: Origin<'c>) {
        if self.outer_keys.has(var) {
            return;
        }
        match self.origins.get_mut(&var) {
            Some(known) if known.binder < origin.binder => {}
            Some(known) if known.binder == origin.binder => {
                known.holders.append(&mut origin.holders);
                known.arguments.append(&mut origin.arguments);
                // One clause that keeps equal values apart is enough.
                known.hidden = origin.hidden.and(known.hidden.take());
            }
            _ => drop(self.origins.insert(var, origin)),
        }
    }

    /// The variable for the term at `index` of a clause.
    fn term(&mut self, term: Term, place: Place, index: usize) -> VarId {
        match term {
            Term::Var(var) => var,
            Term::Blank => self.add_unnamed(Unnamed::Blank(place, index)),
            Term::Const(_) => {
                let var = self.add_unnamed(Unnamed::Constant);
                self.dependencies.add(&[], var, Certainty::Certain);
                var
            }
        }
    }

    fn add_unnamed(&mut self, unnamed: Unnamed) -> VarId {
        self.unnamed.push(unnamed);
        self.unnamed_var(self.unnamed.len() - 1)
    }

    fn unnamed_var(&self, at: usize) -> VarId {
        VarId((self.query().vars.len() + at) as u32)
    }

    /// The source that a clause reads if it names `source`.
    fn source(&self, source: SourceId) -> SourceId {
        if source == SourceId::CALLER { self.caller } else { source }
    }
}
