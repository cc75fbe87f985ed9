//! Rejects a product of unconnected clauses if a variable shows that they were meant to be joined.

use annals_db::{Attribute, Cardinality, ValueType};
use annals_edn::{Error, Span};
use rustc_hash::FxHashMap;

use super::{Joins, bindings, conjuncts, unjoined, variables};
use crate::functions::Aggregate;
use crate::syntax::ast::{Binding, Clause, FindElem, Pattern, Term, VarId};
use crate::values::variable::VarSet;

const JOIN_HINT: &str =
    "use the same variable on both sides of the join, or write _ for an entity that only has to exist";

/// Clauses of `:where` that are connected by their variables.
#[derive(Default)]
struct Component<'q> {
    vars: VarSet,
    /// not empty
    patterns: Vec<(&'q Pattern, &'q Attribute)>,
}

struct Product<'j, 'i, 'q> {
    joins: &'j Joins<'i, 'q>,
    components: Vec<Component<'q>>,
    returned: VarSet,
    /// the inputs that have one value
    single_inputs: VarSet,
}

pub(super) fn check(joins: &Joins<'_, '_>) -> Result<(), Error> {
    let query = joins.inference.query;
    let single = bindings(query).filter(|binding| matches!(binding, Binding::Scalar(_) | Binding::Tuple(_)));
    let product = Product {
        joins,
        components: components(joins),
        returned: query.basis().into_iter().collect(),
        single_inputs: single.flat_map(Binding::vars).collect(),
    };
    if product.components.len() < 2 || !product.components.iter().any(|it| product.is_returned(it)) {
        return Ok(());
    }
    let message = "this clause is not joined with all the others, so every combination of their rows matches";
    if let Some(span) = product.multiplied() {
        let hint =
            "join the clauses by a variable, or compute each aggregate in a query or a subquery of its own";
        return Err(unjoined(message, hint).at(span));
    }
    match product.loose_end().or_else(|| product.unused()) {
        Some(span) => Err(unjoined(message, JOIN_HINT).at(span)),
        None => Ok(()),
    }
}

/// The components that have patterns, in the order of their first ones.
fn components<'q>(joins: &Joins<'_, 'q>) -> Vec<Component<'q>> {
    let query = joins.inference.query;
    let mut clauses = conjuncts(&query.clauses);
    clauses.retain(|clause| !matches!(clause, Clause::Optional(_) | Clause::Given(_)));
    let mut parents = Vec::from_iter(0..query.vars.len());
    let rows = bindings(query).map(|binding| Vec::from_iter(binding.vars()));
    for vars in rows.chain(clauses.iter().map(|clause| variables(clause))) {
        for pair in vars.windows(2) {
            let x = root(&mut parents, pair[0]);
            parents[x] = root(&mut parents, pair[1]);
        }
    }
    let mut numbers: FxHashMap<usize, usize> = FxHashMap::default();
    let mut components: Vec<Component<'q>> = Vec::new();
    for clause in clauses {
        if let Clause::Pattern(pattern) = clause
            && let Some(attribute) = joins.inference.attribute_of(pattern, None)
            && let Some(var) = variables(clause).first()
        {
            let number = *numbers.entry(root(&mut parents, *var)).or_insert(components.len());
            components.resize_with(components.len().max(number + 1), Component::default);
            components[number].patterns.push((pattern, attribute));
        }
    }
    for var in (0..query.vars.len() as u32).map(VarId) {
        if let Some(number) = numbers.get(&root(&mut parents, var)) {
            components[*number].vars.add(var);
        }
    }
    components
}

fn root(parents: &mut [usize], var: VarId) -> usize {
    let mut at = var.0 as usize;
    while parents[at] != at {
        parents[at] = parents[parents[at]];
        at = parents[at];
    }
    at
}

impl Product<'_, '_, '_> {
    fn is_returned(&self, component: &Component<'_>) -> bool {
        component.vars.meets(&self.returned)
    }

    /// The second of two components that are both counted or summed, so that each multiplies the other's result.
    fn multiplied(&self) -> Option<Span> {
        let mut counted = VarSet::default();
        for element in &self.joins.inference.query.find.elements {
            if let FindElem::Aggregate { aggregate: Aggregate::Count | Aggregate::Sum, var, .. } = element {
                counted.add(*var);
            }
        }
        let second = self.components.iter().filter(|component| component.vars.meets(&counted)).nth(1)?;
        Some(second.patterns[0].0.at.0)
    }

    /// A pattern with an entity that occurs once: the target of a reference, or one whose other attributes are elsewhere.
    fn loose_end(&self) -> Option<Span> {
        let joinable = Vec::from_iter(self.components.iter().filter(|component| self.is_joinable(component)));
        // Of two patterns that were meant to share an entity, the later one is reported.
        for component in self.components.iter().rev() {
            let others = joinable.iter().filter(|other| !std::ptr::eq(**other, component));
            let others = others.flat_map(|other| &other.patterns).map(|(_, attribute)| &attribute.ident);
            if others.clone().next().is_none() {
                continue;
            }
            for pattern @ (written, attribute) in &component.patterns {
                let is_single = |term| self.joins.occurrences.single(term).is_some();
                let namespace = attribute.ident.namespace();
                let is_split = || {
                    others.clone().all(|ident| *ident != attribute.ident)
                        && others.clone().any(|ident| namespace.is_some() && ident.namespace() == namespace)
                };
                let is_loose_reference = attribute.is_ref()
                    && is_single(written.v())
                    && !is_known(written.e(), &self.single_inputs);
                if is_loose_reference || (is_single(written.e()) && !names_entity(pattern) && is_split()) {
                    return Some(written.at.0);
                }
            }
        }
        None
    }

    /// A component that contributes nothing to the result.
    fn unused(&self) -> Option<Span> {
        let unused = self.components.iter().find(|it| !self.is_returned(it) && !self.is_test(it))?;
        Some(unused.patterns[0].0.at.0)
    }

    /// A test of a flag is separate on purpose. So is one in which no entity is left to be joined, such as a permission.
    fn is_test(&self, Component { patterns, .. }: &Component<'_>) -> bool {
        let is_flag = patterns.iter().any(|(_, attribute)| attribute.value_type == Some(ValueType::Boolean));
        is_flag || patterns.iter().all(|(pattern, _)| self.joins.occurrences.single(pattern.e()).is_none())
    }

    /// A single row that is returned, or that has no entity to join, is meant to be combined with all others.
    fn is_joinable(&self, component: &Component<'_>) -> bool {
        let is_constant = component.patterns.iter().all(|(pattern, _)| matches!(pattern.e(), Term::Const(_)));
        !((is_constant || self.is_returned(component)) && self.is_one_row(component))
    }

    /// Whether constants and single inputs determine all entities and values of a component.
    fn is_one_row(&self, component: &Component<'_>) -> bool {
        let mut known = self.single_inputs.clone();
        let mut open = component.patterns.clone();
        loop {
            let before = open.len();
            open.retain(|(pattern, attribute)| {
                let is_determined = match (is_known(pattern.e(), &known), is_known(pattern.v(), &known)) {
                    (true, false) => attribute.cardinality == Cardinality::One || pattern.v() == Term::Blank,
                    (e, v) => e || (v && attribute.unique.is_some()),
                };
                for term in pattern.terms.iter().filter(|_| is_determined) {
                    if let Term::Var(var) = term {
                        known.add(*var);
                    }
                }
                !is_determined
            });
            if open.len() == before {
                return open.is_empty();
            }
        }
    }
}

fn is_known(term: Term, known: &VarSet) -> bool {
    match term {
        Term::Var(var) => known.has(var),
        Term::Const(_) => true,
        Term::Blank => false,
    }
}

/// Whether a pattern identifies its entity by a constant.
fn names_entity((pattern, attribute): &(&Pattern, &Attribute)) -> bool {
    matches!(pattern.e(), Term::Const(_))
        || (attribute.unique.is_some() && matches!(pattern.v(), Term::Const(_)))
}
