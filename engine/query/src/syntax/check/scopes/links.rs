//! The paths by which clauses lead from one variable to another.

use annals_db::{Attribute, Cardinality};
use annals_edn::Node;
use rustc_hash::FxHashMap;

use super::Catalog;
use crate::syntax::ast::{Binding, Clause, Pattern, SourceId, Term, VarId};
use crate::syntax::check::InputShape;
use crate::values::variable::VarSet;

/// A clause can bind `to` once it has `from`.
pub(super) struct Link {
    /// empty if the clause starts from a constant
    pub from: Vec<VarId>,
    pub to: VarId,
    /// it leads from a value to its entity, or to an earlier argument of a rule
    pub is_reverse: bool,
    /// it binds at most one value
    pub is_single: bool,
    /// the index of the outermost clause
    pub clause: usize,
}

/// The links of some clauses.
#[derive(Default)]
pub(super) struct Links {
    all: Vec<Link>,
    /// by variable: the indexes of the links that start from it
    by_source: FxHashMap<VarId, Vec<usize>>,
}

impl Links {
    pub(super) fn of<'c>(catalog: Catalog<'_>, clauses: impl IntoIterator<Item = &'c Clause>) -> Links {
        let mut links = Links::default();
        clauses.into_iter().enumerate().for_each(|(at, clause)| links.add(catalog, clause, at));
        links
    }

    /// Adds the links of `clause`, which is part of the outermost clause `at`.
    fn add(&mut self, catalog: Catalog<'_>, clause: &Clause, at: usize) {
        match clause {
            Clause::Pattern(pattern) => {
                let attribute = catalog.attribute(pattern);
                let is_single = |from: usize, to: usize| match (attribute, from, to) {
                    (Some(attribute), 0, 2) => attribute.cardinality == Cardinality::One,
                    (Some(attribute), 2, 0) => attribute.unique.is_some(),
                    _ => false,
                };
                // A constant attribute selects no entity.
                let mut terms = pattern.terms.clone();
                if let Some(term @ Term::Const(_)) = terms.get_mut(1) {
                    *term = Term::Blank;
                }
                self.add_terms(&terms, &catalog.binders(true, clause), at, is_single);
            }
            Clause::Rule(call) => {
                self.add_terms(&call.args, &catalog.binders(true, clause), at, |_, _| false)
            }
            Clause::Function(call, binding) => {
                let is_single = matches!(binding, Binding::Scalar(_) | Binding::Tuple(_));
                for to in binding.vars() {
                    self.push(Link {
                        from: call.vars().collect(),
                        to,
                        is_reverse: false,
                        is_single,
                        clause: at,
                    });
                }
            }
            Clause::Or(or) => {
                let first = self.all.len();
                or.branches.iter().flatten().for_each(|clause| self.add(catalog, clause, at));
                self.all[first..].iter_mut().for_each(|link| link.is_single = false);
            }
            Clause::Optional(optional) => {
                let first = self.all.len();
                optional.clauses.iter().for_each(|clause| self.add(catalog, clause, at));
                // All rows without a match have the same outputs.
                self.all[first..]
                    .iter_mut()
                    .for_each(|link| link.is_single &= !optional.keys.contains(&link.to));
            }
            Clause::Predicate(_) | Clause::Not(_) | Clause::Given(_) | Clause::Window(_) => {}
        }
    }

    /// Links each of `terms` to the others that are among `targets`. `is_single` receives both positions.
    fn add_terms(
        &mut self,
        terms: &[Term],
        targets: &VarSet,
        clause: usize,
        is_single: impl Fn(usize, usize) -> bool,
    ) {
        for (end, target) in terms.iter().enumerate() {
            let &Term::Var(to) = target else { continue };
            for (start, source) in terms.iter().enumerate() {
                let from = match source {
                    Term::Var(var) => vec![*var],
                    Term::Const(_) => Vec::new(),
                    Term::Blank => continue,
                };
                if source != target && targets.has(to) {
                    self.push(Link {
                        from,
                        to,
                        is_reverse: end < start,
                        is_single: is_single(start, end),
                        clause,
                    });
                }
            }
        }
    }

    fn push(&mut self, link: Link) {
        link.from.iter().for_each(|var| self.by_source.entry(*var).or_default().push(self.all.len()));
        self.all.push(link);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Link> {
        self.all.iter()
    }

    /// The links that start from `var`.
    pub(super) fn leaving(&self, var: VarId) -> impl Iterator<Item = &Link> {
        self.by_source.get(&var).into_iter().flatten().map(|at| &self.all[*at])
    }

    /// `start`, and the variables that it leads to by links that satisfy `is_followed`. A path ends at any of `ends`.
    pub(super) fn reach(&self, start: &VarSet, ends: &VarSet, is_followed: impl Fn(&Link) -> bool) -> VarSet {
        let mut reached = start.clone();
        let mut open = Vec::from_iter(start.iter());
        while let Some(var) = open.pop() {
            for link in self.leaving(var) {
                if is_followed(link) && reached.add(link.to) && !ends.has(link.to) {
                    open.push(link.to);
                }
            }
        }
        reached
    }

    /// `given`, and the variables that have at most one value once those have theirs.
    pub(super) fn determined_by(&self, given: &VarSet) -> VarSet {
        let constants = self.all.iter().filter(|link| link.is_single && link.from.is_empty());
        let mut known = VarSet::default();
        for var in given.iter().chain(constants.map(|link| link.to)) {
            self.determine(&mut known, var);
        }
        known
    }

    /// Adds `var` to `known`, and the variables that then have at most one value.
    pub(super) fn determine(&self, known: &mut VarSet, var: VarId) {
        let mut open = Vec::from_iter(known.add(var).then_some(var));
        while let Some(var) = open.pop() {
            for link in self.leaving(var) {
                if link.is_single && link.from.iter().all(|var| known.has(*var)) && known.add(link.to) {
                    open.push(link.to);
                }
            }
        }
    }
}

impl<'q> Catalog<'q> {
    /// The attribute that `pattern` names. A rule is assumed to read the first source.
    fn attribute(self, pattern: &Pattern) -> Option<&'q Attribute> {
        let source = if pattern.source == SourceId::CALLER { 0 } else { usize::from(pattern.source.0) };
        let InputShape::Db(schema) = self.shapes?.get(self.query.sources.get(source)?.input)? else {
            return None;
        };
        let Term::Const(id) = pattern.a() else { return None };
        let Node::Keyword(ident) = &self.query.constant(id).node else { return None };
        schema.attribute_of(ident).map(|attribute| &**attribute)
    }
}
