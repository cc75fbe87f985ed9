//! Finds aggregates that count equal values once, because nothing in `:find` or `:with` tells their rows apart.
//!
//! A value belongs to a *carrier*: its entity, or the rest of its row in a relation. Equal values of two carriers are
//! merged unless the variables of the result determine the carrier. The dependencies within a rule or a relation are
//! unknown. There, a variable that is counted or named in `:with` is assumed to be a key, and one that groups is not.

use annals_db::schema::TupleKind;
use annals_db::{AttrId, Attribute, Cardinality};
use annals_edn::Error;
use annals_edn::WarningCode;

use super::AnalyzedQuery;
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, FindElem, FindShape, Input, Pattern, Query, Term, VarId, visit_vars,
};
use crate::syntax::parse::parse;
use crate::values::variable::VarSet;

/// A value is traced through this many functions, and this many arguments of each.
const MAX_DEPTH: usize = 6;
const MAX_ARGUMENTS: usize = 4;
/// A value is traced into this many branches of a rule or an `or`, if they have at most this many clauses.
const MAX_BRANCHES: usize = 8;
const MAX_BRANCH_CLAUSES: usize = 32;

struct Dependencies<'q, 'a> {
    analyzed: &'q AnalyzedQuery<'a>,
    /// the data patterns with a known attribute
    patterns: Vec<(&'a Pattern, &'a Attribute)>,
    /// the columns of the other clauses and inputs that produce rows; `None` for a blank
    relations: Vec<Vec<Option<VarId>>>,
    /// the arguments and the results of the functions that produce one row
    functions: Vec<(Vec<VarId>, Vec<VarId>)>,
    /// the variables that are taken for keys, even if the schema does not say so
    named: Vec<VarId>,
    /// the variables that have one value in a run
    fixed: VarSet,
    /// the others that `:with` and the counted variables determine
    keys: VarSet,
    /// the variables that the whole result determines
    determined: VarSet,
}

/// What tells equal values apart.
#[derive(Clone, Copy)]
enum Carrier {
    Determined,
    /// The variable that is missing from `:with`, or `None` if it is a blank.
    Missing(Option<VarId>),
    /// The same, if it is local to a rule or an `or-join`.
    Hidden(Option<VarId>),
}

pub(super) fn check(analyzed: &AnalyzedQuery<'_>) -> Option<Error> {
    let query = analyzed.query;
    let dependencies = query.aggregates().then(|| Dependencies::of(analyzed))?;
    query.find.elements.iter().find_map(|element| {
        let FindElem::Aggregate { aggregate, var, at } = element else { return None };
        let carrier = match aggregate {
            Aggregate::Count if dependencies.is_single_value(*var) => dependencies.carrier(*var, 0),
            Aggregate::Count if has_one_row_per_group(query) && is_grouped(query, *var) => {
                dependencies.owner(*var, true)
            }
            Aggregate::Sum if has_one_row_per_group(query) && is_ground(query, *var) => {
                dependencies.any_entity()
            }
            _ if is_summed(query, element) => {
                dependencies.hidden_carrier(*var).or_else(|| dependencies.carrier(*var, 0))
            }
            _ => None,
        };
        let name = query.name(*var);
        let mut hint = match carrier? {
            Carrier::Determined => return None,
            Carrier::Missing(Some(it)) if query.with.is_empty() => format!("add :with {}", query.name(it)),
            Carrier::Missing(Some(it)) => format!("add {} to :with", query.name(it)),
            Carrier::Missing(None) => "replace _ with a variable, and name it in :with".to_owned(),
            Carrier::Hidden(entity) => {
                let entity = entity.map_or("its entity", |it| query.name(it).as_str());
                format!("add {entity} to the variables of the rule or or-join, and to :with")
            }
        };
        if *aggregate == Aggregate::Count {
            hint += &format!(", or write (count-distinct {name}) if that is intended");
        }
        let message =
            format!("equal values of {name} are merged before they are aggregated, so each counts once");
        Some(WarningCode::CollapsedDuplicates.warning(message, hint).at(at.0))
    })
}

/// Whether an element is a sum, or is derived from one.
fn is_summed(query: &Query, element: &FindElem) -> bool {
    use Aggregate::{Avg, Median, Stddev, Sum, Variance};
    matches!(element, FindElem::Aggregate { aggregate: Sum | Avg | Median | Variance | Stddev, .. })
        || query.percentile(element).is_some()
}

fn is_aggregate(element: &FindElem) -> bool {
    matches!(element, FindElem::Aggregate { .. })
}

/// Whether only the variable of the single aggregate could tell the rows of a group apart.
fn has_one_row_per_group(query: &Query) -> bool {
    query.with.is_empty() && query.find.elements.iter().filter(|it| is_aggregate(it)).nth(1).is_none()
}

fn is_grouped(query: &Query, var: VarId) -> bool {
    query.find.elements.iter().any(|element| !is_aggregate(element) && element.var() == var)
}

fn is_ground(query: &Query, var: VarId) -> bool {
    query.clauses.iter().any(|clause| {
        matches!(clause, Clause::Function(call, Binding::Scalar(bound))
            if call.function == Function::Ground && *bound == var && call.vars().next().is_none())
    })
}

/// Whether a call is a nested query that returns only aggregates, and thus at most one row.
fn returns_one_row(query: &Query, call: &Call) -> bool {
    let (Function::Query, Some(Arg::Const(id))) = (call.function, call.args.first()) else { return false };
    parse(query.constant(*id)).is_ok_and(|nested| {
        matches!(nested.find.shape, FindShape::Relation | FindShape::Collection)
            && nested.find.elements.iter().all(is_aggregate)
    })
}

impl<'q, 'a> Dependencies<'q, 'a> {
    fn new(analyzed: &'q AnalyzedQuery<'a>, named: Vec<VarId>) -> Dependencies<'q, 'a> {
        let (patterns, relations, functions, fixed, keys, determined) = Default::default();
        Dependencies { analyzed, patterns, relations, functions, named, fixed, keys, determined }
    }

    fn of(analyzed: &'q AnalyzedQuery<'a>) -> Dependencies<'q, 'a> {
        // Naming a summed value in `:with` has no effect.
        let summed: VarSet = analyzed
            .query
            .find
            .elements
            .iter()
            .filter(|it| is_summed(analyzed.query, it))
            .map(FindElem::var)
            .collect();
        let named = analyzed.query.with.iter().copied().filter(|var| !summed.has(*var));
        let mut all = Dependencies::new(analyzed, named.collect());
        for input in &analyzed.query.inputs {
            match input {
                Input::Binding(Binding::Relation(slots), _) => all.relations.push(slots.clone()),
                Input::Binding(binding @ (Binding::Scalar(_) | Binding::Tuple(_)), _) => {
                    all.determined.extend(binding.vars());
                }
                _ => {}
            }
        }
        analyzed.query.clauses.iter().for_each(|clause| all.add(clause));
        while all.propagate(false) {}
        all.fixed = all.determined.clone();
        let counted = analyzed.query.find.elements.iter().filter(|element| {
            matches!(
                element,
                FindElem::Aggregate { aggregate: Aggregate::Count | Aggregate::CountDistinct, .. }
            )
        });
        all.determined.extend(counted.map(FindElem::var).chain(all.named.iter().copied()));
        while all.propagate(true) {}
        all.keys = all.determined.without(&all.fixed);
        all.determined.extend(analyzed.query.basis());
        while all.propagate(false) {}
        all
    }

    fn add(&mut self, clause: &'a Clause) {
        let analyzed = self.analyzed;
        let mut columns = Vec::new();
        visit_vars(clause, &mut |var| columns.push(Some(analyzed.written(var))));
        match clause {
            Clause::Pattern(pattern) => match analyzed.attribute(pattern) {
                Some(attribute) => self.patterns.push((pattern, attribute)),
                None => {
                    columns.extend(pattern.terms.contains(&Term::Blank).then_some(None));
                    self.relations.push(columns);
                }
            },
            Clause::Function(call, binding)
                if matches!(binding, Binding::Scalar(_) | Binding::Tuple(_))
                    || returns_one_row(analyzed.query, call) =>
            {
                let written = |var| analyzed.written(var);
                self.functions
                    .push((call.vars().map(written).collect(), binding.vars().map(written).collect()));
            }
            Clause::Function(_, binding) => {
                columns.extend(
                    matches!(binding, Binding::Relation(slots) if slots.contains(&None)).then_some(None),
                );
                self.relations.push(columns);
            }
            Clause::Window(over) => {
                let written = |var| analyzed.written(var);
                self.functions.push((
                    over.window.vars().map(written).collect(),
                    [over.result].into_iter().map(written).collect(),
                ));
            }
            Clause::Or(_) | Clause::Optional(_) | Clause::Given(_) | Clause::Rule(_) => {
                self.relations.push(columns)
            }
            Clause::Predicate(_) | Clause::Not(_) => {}
        }
    }

    /// Adds what the determined variables determine, within relations only if they `are_keys`. Returns whether that is
    /// anything new.
    fn propagate(&mut self, are_keys: bool) -> bool {
        let analyzed = self.analyzed;
        let is_named = |var: &VarId| self.named.contains(var) && self.determined.has(*var);
        let is_key = |term: Term| analyzed.variable(term).is_some_and(|var| is_named(&var));
        let mut found: Vec<VarId> = Vec::new();
        for (pattern, attribute) in &self.patterns {
            let (e, v) = (self.is_determined(pattern.e()), self.is_determined(pattern.v()));
            let identifies = attribute.unique.is_some() || attribute.component;
            if (v && identifies)
                || (is_key(pattern.v()) && !attribute.is_ref() && attribute.cardinality == Cardinality::One)
                || is_key(pattern.tx())
                || self.has_composite_key(pattern)
            {
                found.extend(analyzed.variable(pattern.e()));
            }
            if e && (v || attribute.cardinality == Cardinality::One) {
                found.extend([pattern.v(), pattern.tx()].into_iter().filter_map(|it| analyzed.variable(it)));
            }
        }
        for (arguments, results) in &self.functions {
            if arguments.iter().all(|var| self.determined.has(*var)) {
                found.extend(results);
            }
            if results.iter().any(is_named) {
                found.extend(arguments);
            }
        }
        for columns in self.relations.iter().filter(|_| are_keys) {
            if columns.iter().flatten().any(|var| self.determined.has(*var) && !self.fixed.has(*var)) {
                found.extend(columns.iter().flatten());
            }
        }
        found.into_iter().filter(|var| self.determined.add(*var)).count() > 0
    }

    fn is_determined(&self, term: Term) -> bool {
        matches!(term, Term::Const(_))
            || self.analyzed.variable(term).is_some_and(|it| self.determined.has(it))
    }

    /// Whether all members of a unique composite of the pattern's entity are determined.
    fn has_composite_key(&self, pattern: &Pattern) -> bool {
        let Some(schema) = self.analyzed.database(pattern.source).map(|db| db.schema()) else { return false };
        let has_member = |a: &AttrId| {
            let mut same = self.patterns.iter().filter(|(other, _)| other.e() == pattern.e());
            same.any(|(other, attribute)| attribute.id == *a && self.is_determined(other.v()))
        };
        schema.composites().iter().filter_map(|a| schema.attribute(*a)).any(|composite| {
            let Some(TupleKind::Composite(members)) = &composite.tuple else { return false };
            composite.unique.is_some() && members.iter().all(has_member)
        })
    }

    /// Whether `var` is a plain value of which an entity has one. Other counts are usually meant to be distinct.
    fn is_single_value(&self, var: VarId) -> bool {
        self.patterns.iter().any(|(pattern, attribute)| {
            self.analyzed.variable(pattern.v()) == Some(var)
                && attribute.value_type.is_some()
                && !attribute.is_ref()
                && attribute.cardinality == Cardinality::One
        })
    }

    /// The carrier of `var`, or `None` if it has none, like an entity or an element of a collection.
    fn carrier(&self, var: VarId, depth: usize) -> Option<Carrier> {
        if self.fixed.has(var) || depth > MAX_DEPTH {
            return Some(Carrier::Determined);
        }
        // An argument that is determined, such as an entity, needs no other column.
        let is_traced = depth == 0 || !self.determined.has(var);
        let listed = self.relations.iter().filter(|columns| is_traced && columns.contains(&Some(var)));
        let listed = listed.filter_map(|columns| {
            let others = columns.iter().filter(|it| it.is_none_or(|it| it != var && !self.fixed.has(it)));
            let has_key = others.clone().flatten().any(|it| self.keys.has(*it));
            let missing = others.clone().find(|it| !has_key && it.is_none_or(|it| !self.determined.has(it)));
            others.clone().next().map(|_| missing.map_or(Carrier::Determined, |it| Carrier::Missing(*it)))
        });
        let computed = self.functions.iter().find(|(_, results)| results.contains(&var));
        let computed = computed.map(|(arguments, _)| self.carrier_of_arguments(arguments, depth + 1));
        any_determined(self.owner(var, false).into_iter().chain(listed).chain(computed))
    }

    /// The entity whose value is `var`.
    fn owner(&self, var: VarId, may_be_reference: bool) -> Option<Carrier> {
        let analyzed = self.analyzed;
        let stored = self.patterns.iter().filter(|(pattern, attribute)| {
            analyzed.variable(pattern.v()) == Some(var) && (may_be_reference || !attribute.is_ref())
        });
        any_determined(stored.map(|(pattern, attribute)| {
            match attribute.unique.is_some() || self.is_determined(pattern.e()) {
                true => Carrier::Determined,
                false => Carrier::Missing(analyzed.variable(pattern.e())),
            }
        }))
    }

    /// The first entity that the result does not determine.
    fn any_entity(&self) -> Option<Carrier> {
        let (pattern, _) = self.patterns.iter().find(|(pattern, attribute)| {
            !(self.is_determined(pattern.e())
                || (attribute.unique.is_some() && self.is_determined(pattern.v())))
        })?;
        Some(Carrier::Missing(self.analyzed.variable(pattern.e())))
    }

    /// The carrier of `var`, if only a rule or an `or` binds it, and their other variables do not determine its entity.
    fn hidden_carrier(&self, var: VarId) -> Option<Carrier> {
        let (analyzed, query) = (self.analyzed, self.analyzed.query);
        let is_input =
            |input: &Input| matches!(input, Input::Binding(it, _) if it.vars().any(|it| it == var));
        let mut binders = query.clauses.iter().filter(|clause| {
            let mut has_var = false;
            visit_vars(clause, &mut |it| has_var |= it == var);
            has_var && !matches!(clause, Clause::Predicate(_) | Clause::Not(_))
        });
        let branches: Vec<(Vec<VarId>, VarId, &'a [Clause])> = match (binders.next()?, binders.next()) {
            _ if query.inputs.iter().any(is_input) => return None,
            (Clause::Or(or), None) => or.branches.iter().map(|it| (or.join.clone(), var, &it[..])).collect(),
            (Clause::Optional(it), None) => vec![(it.join().collect(), var, &it.clauses[..])],
            (Clause::Rule(call), None) => {
                let at = call.args.iter().position(|term| *term == Term::Var(var))?;
                let branches = query.rules.get(call.rule)?.branches.iter();
                branches
                    .filter_map(|it| Some((it.head.clone(), *it.head.get(at)?, &it.clauses[..])))
                    .collect()
            }
            _ => return None,
        };
        let small = branches.into_iter().filter(|(.., clauses)| clauses.len() <= MAX_BRANCH_CLAUSES);
        small.take(MAX_BRANCHES).find_map(|(head, value, clauses)| {
            let others = head.iter().filter(|it| **it != value).map(|it| analyzed.written(*it));
            let mut branch = Dependencies::new(analyzed, others.clone().collect());
            clauses.iter().for_each(|clause| branch.add(clause));
            branch.determined.extend(others);
            while branch.propagate(true) {}
            branch.determined.add(value);
            while branch.propagate(false) {}
            let Carrier::Missing(entity) = branch.owner(value, false)? else { return None };
            Some(Carrier::Hidden(entity))
        })
    }

    /// If one varying argument tells the rows apart, the others may be settings.
    fn carrier_of_arguments(&self, arguments: &[VarId], depth: usize) -> Carrier {
        let itself =
            |var| if self.determined.has(var) { Carrier::Determined } else { Carrier::Missing(Some(var)) };
        let varying = arguments.iter().filter(|var| !self.fixed.has(**var)).take(MAX_ARGUMENTS);
        let carriers = Vec::from_iter(varying.map(|var| self.carrier(*var, depth).unwrap_or(itself(*var))));
        let needed =
            carriers.iter().find(|it| matches!(it, Carrier::Missing(Some(it)) if !self.is_setting(*it)));
        needed.copied().or_else(|| any_determined(carriers.iter().copied())).unwrap_or(Carrier::Determined)
    }

    /// Whether an entity is joined with nothing and supplies one value, like a tax rate by which every row is multiplied.
    fn is_setting(&self, entity: VarId) -> bool {
        let is = |term: Term| self.analyzed.variable(term) == Some(entity);
        let values = self.patterns.iter().filter(|(it, _)| is(it.e()) && matches!(it.v(), Term::Var(_)));
        values.count() == 1
            && !self.patterns.iter().any(|(pattern, _)| is(pattern.v()))
            && !self.relations.iter().any(|columns| columns.contains(&Some(entity)))
    }
}

/// One determined carrier suffices. Otherwise the first is the one to add.
fn any_determined(carriers: impl Iterator<Item = Carrier>) -> Option<Carrier> {
    carriers.reduce(|first, next| if matches!(next, Carrier::Determined) { next } else { first })
}
