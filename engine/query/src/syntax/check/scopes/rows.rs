//! Where the rows of a conjunction come from, before any `optional` extends them.

use rustc_hash::FxHashMap;

use super::links::Links;
use super::{Catalog, has_optional};
use crate::functions::Function;
use crate::syntax::ast::{Binding, Clause, Term, VarId, visit_clauses};
use crate::syntax::parse::free;
use crate::values::variable::VarSet;

/// A conjunction with optional clauses.
pub(super) struct Conjunction<'c> {
    pub catalog: Catalog<'c>,
    pub clauses: &'c [Clause],
    pub links: Links,
    pub optionals: Vec<Candidate>,
    pub rows: RowSources,
    pub groups: Groups,
}

/// An `optional`, or an `or` that contains one.
pub(super) struct Candidate {
    /// the index of its clause
    pub at: usize,
    pub vars: VarSet,
    /// those that it can bind
    pub binds: VarSet,
}

/// The variables that are bound without an `optional`, by the kind of clause that binds them.
#[derive(Default)]
pub(super) struct RowSources {
    pub all: VarSet,
    /// by the enclosing clauses, apart from the inputs
    pub context: VarSet,
    /// by the context, a pattern, an `or`, a subquery or a search
    pub read: VarSet,
    /// by a function that returns a list
    pub listed: VarSet,
    /// by rule calls, and by nothing else
    pub by_rules: VarSet,
    /// by an input, or by a pattern with a constant entity or value
    pub selected: VarSet,
    /// as the value of an entity, or the result of a function
    pub values: VarSet,
    /// those that have one value for each value of the inputs
    pub single: VarSet,
    /// the inputs that a pattern uses as its entity
    pub input_entities: VarSet,
    /// the index of the first clause that binds each
    pub first_clause: FxHashMap<VarId, usize>,
}

/// The sets of variables that clauses connect. Their rows form a cross product.
#[derive(Default)]
pub(super) struct Groups(Vec<VarSet>);

impl<'c> Conjunction<'c> {
    /// `outer` has the variables that are bound before `clauses`.
    pub(super) fn new(catalog: Catalog<'c>, clauses: &'c [Clause], outer: &VarSet) -> Conjunction<'c> {
        let rows = RowSources::of(catalog, clauses, outer);
        let mut groups = Groups::default();
        groups.connect(rows.context.clone());
        let mut optionals = Vec::new();
        for (at, clause) in clauses.iter().enumerate() {
            let vars = VarSet::from_iter(free(std::slice::from_ref(clause)));
            if has_optional(clause) {
                optionals.push(Candidate { at, vars, binds: catalog.binders(true, clause) });
            } else if !clause.is_window() {
                groups.connect(vars);
            }
        }
        Conjunction { catalog, clauses, links: Links::of(catalog, clauses), optionals, rows, groups }
    }
}

impl RowSources {
    fn of(catalog: Catalog<'_>, clauses: &[Clause], outer: &VarSet) -> RowSources {
        let context = outer.without(catalog.inputs);
        let required = Links::of(catalog, clauses.iter().filter(|clause| !has_optional(clause)));
        let mut rows = RowSources {
            values: required.iter().filter(|link| !link.is_reverse).map(|link| link.to).collect(),
            single: required.determined_by(catalog.inputs),
            all: outer.clone(),
            read: context.clone(),
            context,
            selected: catalog.inputs.clone(),
            ..RowSources::default()
        };
        let mut by_others = outer.clone();
        for (at, clause) in clauses.iter().enumerate() {
            let bound = catalog.binders(false, clause);
            rows.add(clause, &bound);
            if !matches!(clause, Clause::Rule(_)) {
                by_others.join(&bound);
            }
            for var in bound.without(outer).iter() {
                rows.first_clause.entry(var).or_insert(at);
            }
        }
        rows.by_rules = rows.all.without(&by_others);
        visit_clauses(clauses, &mut |clause| {
            if let Clause::Pattern(pattern) = clause
                && let Term::Var(entity) = pattern.e()
                && catalog.inputs.has(entity)
            {
                rows.input_entities.add(entity);
            }
        });
        rows
    }

    fn add(&mut self, clause: &Clause, bound: &VarSet) {
        self.all.join(bound);
        match clause {
            Clause::Pattern(pattern) => {
                self.read.join(bound);
                if matches!(pattern.e(), Term::Const(_)) || matches!(pattern.v(), Term::Const(_)) {
                    self.selected.join(bound);
                }
            }
            Clause::Or(_) => self.read.join(bound),
            Clause::Function(call, Binding::Collection(_) | Binding::Relation(_)) => match call.function {
                Function::Query | Function::Fulltext => self.read.join(bound),
                _ => self.listed.join(bound),
            },
            _ => {}
        }
    }
}

impl Groups {
    pub(super) fn connect(&mut self, vars: VarSet) {
        let mut merged = vars.clone();
        self.0.extract_if(.., |group| group.meets(&vars)).for_each(|group| merged.join(&group));
        self.0.push(merged);
    }

    /// The group of `var`.
    pub(super) fn of(&self, var: VarId) -> VarSet {
        let group = self.0.iter().find(|group| group.has(var));
        group.cloned().unwrap_or_else(|| VarSet::from_iter([var]))
    }
}
