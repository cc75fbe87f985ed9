//! Finds variables and clauses that were probably meant to be joined with the rest of their query.
//!
//! A variable that occurs once is common and harmless, so it gets a warning only together with further evidence: a
//! similar name, an unused input, or clauses that share no variable with the others.

use annals_db::{Attribute, Cardinality, ValueType};
use annals_edn::WarningCode;
use annals_edn::{Error, Span};

use super::AnalyzedQuery;
use super::spelling::is_typo;
use crate::functions::Aggregate;
use crate::syntax::ast::{Binding, Clause, FindElem, Input, Pattern, Term, VarId, visit_clauses, visit_vars};
use crate::values::variable::VarSet;

struct Joins<'q, 'a> {
    analyzed: &'q AnalyzedQuery<'a>,
    /// by variable: the number of its occurrences, not counting the headers of `or-join` and `not-join`
    occurrences: Vec<u32>,
    inputs: Vec<VarId>,
    warnings: Vec<Error>,
}

/// Clauses of `:where` that are connected by their variables.
#[derive(Default)]
struct Component<'a> {
    vars: VarSet,
    patterns: Vec<(&'a Pattern, &'a Attribute)>,
}

pub(super) fn check(analyzed: &AnalyzedQuery<'_>) -> Vec<Error> {
    let query = analyzed.query;
    let bindings = query.inputs.iter().filter_map(|input| match input {
        Input::Binding(binding, _) => Some(binding.vars()),
        _ => None,
    });
    let (inputs, occurrences) = (Vec::from_iter(bindings.flatten()), vec![0; query.vars.len()]);
    let mut joins = Joins { analyzed, occurrences, inputs: inputs.clone(), warnings: Vec::new() };
    joins.count(query.basis().iter().chain(&inputs), &query.clauses);
    joins.names(&query.clauses, &inputs);
    if joins.warnings.is_empty() {
        joins.warnings.extend(joins.unused_input().or_else(|| joins.disconnected()));
    }
    for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
        joins.count(branch.head.iter(), &branch.clauses);
        joins.names(&branch.clauses, &branch.head);
    }
    joins.warnings
}

impl<'a> Joins<'_, 'a> {
    fn count<'v>(&mut self, head: impl Iterator<Item = &'v VarId>, clauses: &[Clause]) {
        let mut count = |var: VarId| self.occurrences[self.analyzed.written(var).0 as usize] += 1;
        head.copied().for_each(&mut count);
        visit_clauses(clauses, &mut |clause| match clause {
            Clause::Or(_) | Clause::Not(_) => {}
            Clause::Optional(optional) => {
                optional.outputs.iter().chain(&optional.nil_keys).copied().for_each(&mut count)
            }
            // It is both tested and, as a guard, meant to be unjoined.
            Clause::Given(given) => [given.guard; 2].into_iter().for_each(&mut count),
            _ => visit_vars(clause, &mut count),
        });
    }

    fn name(&self, var: VarId) -> &'a str {
        self.analyzed.query.name(var).as_str()
    }

    /// Whether `var` occurs once, and is not named like a blank.
    fn is_single(&self, var: VarId) -> bool {
        self.occurrences[var.0 as usize] == 1 && !self.name(var).starts_with("?_")
    }

    fn single(&self, term: Term) -> Option<VarId> {
        self.analyzed.variable(term).filter(|var| self.is_single(*var))
    }

    fn vars(&self, clause: &Clause) -> Vec<VarId> {
        let mut vars = Vec::new();
        visit_vars(clause, &mut |var| vars.push(self.analyzed.written(var)));
        vars
    }

    /// Compares the variables of a conjunction with each other, and with those of the `outer` scopes.
    fn names(&mut self, clauses: &[Clause], outer: &[VarId]) {
        let all: VarSet = outer.iter().copied().chain(clauses.iter().flat_map(|it| self.vars(it))).collect();
        let visible = Vec::from_iter(all.iter());
        for clause in clauses {
            match clause {
                _ if !clause.bodies().is_empty() => {
                    clause.bodies().iter().for_each(|body| self.names(body, &visible))
                }
                _ if self.warnings.len() >= super::MAX_WARNINGS => {}
                _ => {
                    let vars = self.vars(clause);
                    let warning = vars.iter().find_map(|var| self.lookalike(*var, &vars, &visible));
                    self.warnings.extend(warning.map(|warning| warning.at(clause.span())));
                }
            }
        }
    }

    /// The `neighbors` of a variable are in the same clause, where their names differ on purpose.
    fn lookalike(&self, var: VarId, neighbors: &[VarId], visible: &[VarId]) -> Option<Error> {
        let (name, is_single) = (self.name(var), self.is_single(var));
        let others = || visible.iter().copied().filter(|other| *other != var);
        let is_hidden = |outer: VarId| self.inputs.contains(&outer) || is_single;
        if others().any(|outer| self.name(outer) == name && is_hidden(outer)) && !self.inputs.contains(&var) {
            let message = format!("{name} is not a join variable, so it differs from the {name} outside");
            return Some(unjoined(message, format!("add {name} to the or-join or not-join, or rename it")));
        }
        // Of two variables that both occur once, the later is reported, unless it is the plural of the other.
        let is_meant = |other: &VarId| {
            let is_plural = [(name, self.name(*other)), (self.name(*other), name)]
                .iter()
                .any(|(x, y)| x.strip_suffix('s') == Some(y));
            (!self.is_single(*other) || (*other < var && !is_plural))
                && is_typo(name, self.name(*other))
                && !neighbors.contains(other)
        };
        let meant = self.name(is_single.then(|| others().find(is_meant))??);
        let message = format!("{name} occurs only once, so it matches anything");
        Some(unjoined(message, format!("did you mean {meant}? If the value is not needed, write _")))
    }

    /// An input that nothing uses, next to a value that nothing constrains.
    fn unused_input(&self) -> Option<Error> {
        use Binding::{Collection, Scalar};
        let input = self.analyzed.query.inputs.iter().find_map(|input| match input {
            Input::Binding(Scalar(var) | Collection(Some(var)), _) if self.is_single(*var) => {
                Some(self.name(*var))
            }
            _ => None,
        })?;
        self.analyzed.query.clauses.iter().find_map(|clause| {
            let Clause::Pattern(pattern) = clause else { return None };
            let name = self.name(self.single(pattern.v())?);
            let message = format!("the input {input} is not used, and {name} matches anything");
            let hint = format!("did you mean {input}? If the value is not needed, write _");
            Some(unjoined(message, hint).at(pattern.at.0))
        })
    }

    fn components(&self) -> Vec<Component<'a>> {
        let query = self.analyzed.query;
        let mut components: Vec<Component<'a>> = Vec::new();
        let rows = query.inputs.iter().filter_map(|input| match input {
            Input::Binding(binding, _) => Some((Vec::from_iter(binding.vars()), None)),
            _ => None,
        });
        let clauses = query.clauses.iter().map(|clause| match clause {
            Clause::Pattern(pattern) => {
                (self.vars(clause), self.analyzed.attribute(pattern).map(|it| (pattern, &**it)))
            }
            _ => (self.vars(clause), None),
        });
        for (vars, pattern) in rows.chain(clauses).filter(|(vars, _)| !vars.is_empty()) {
            let mut merged = Component::default();
            for other in components.extract_if(.., |other| vars.iter().any(|var| other.vars.has(*var))) {
                merged.vars.join(&other.vars);
                merged.patterns.extend(other.patterns);
            }
            merged.vars.extend(vars);
            merged.patterns.extend(pattern);
            components.push(merged);
        }
        components.retain(|component| !component.patterns.is_empty());
        components
    }

    fn disconnected(&self) -> Option<Error> {
        let (components, basis) = (self.components(), self.analyzed.query.basis());
        let is_returned = |component: &Component<'_>| basis.iter().any(|var| component.vars.has(*var));
        if components.len() < 2 || !components.iter().any(is_returned) {
            return None;
        }
        // A single row that is returned, or that has no entity to join, is meant to be combined with all others.
        let is_joinable = Vec::from_iter(components.iter().map(|component| {
            let is_constant =
                component.patterns.iter().all(|(pattern, _)| matches!(pattern.e(), Term::Const(_)));
            !((is_constant || is_returned(component)) && self.is_one_row(component))
        }));
        let span = self
            .loose_end(&components, &is_joinable)
            .or_else(|| self.multiplied(&components))
            .or_else(|| {
                // A test of the inputs or of one entity, such as a permission, or of a flag is disconnected on purpose.
                let is_test = |Component { vars, patterns }: &Component<'_>| {
                    patterns.iter().any(|(_, attribute)| attribute.value_type == Some(ValueType::Boolean))
                        || ((self.inputs.iter().any(|var| vars.has(*var))
                            || patterns.iter().any(names_entity))
                            && patterns.iter().all(|(pattern, _)| self.single(pattern.e()).is_none()))
                };
                let unused =
                    components.iter().find(|component| !is_returned(component) && !is_test(component));
                Some(unused?.patterns[0].0.at.0)
            })?;
        let message =
            "this clause is not joined with all the others, so every combination of their rows matches";
        let hint = "use the same variable on both sides of the join, or write _ for an entity that only has to exist";
        Some(unjoined(message.to_owned(), hint.to_owned()).at(span))
    }

    /// Whether constants and single inputs determine all entities and values of a component.
    fn is_one_row(&self, component: &Component<'_>) -> bool {
        let inputs = self.analyzed.query.inputs.iter().filter_map(|input| match input {
            Input::Binding(binding @ (Binding::Scalar(_) | Binding::Tuple(_)), _) => Some(binding.vars()),
            _ => None,
        });
        let (mut known, mut open) = (VarSet::from_iter(inputs.flatten()), component.patterns.clone());
        loop {
            let is_known = |term: Term| {
                matches!(term, Term::Const(_))
                    || self.analyzed.variable(term).is_some_and(|var| known.has(var))
            };
            let next = open.iter().position(|(pattern, attribute)| {
                match (is_known(pattern.e()), is_known(pattern.v())) {
                    (true, false) => attribute.cardinality == Cardinality::One || pattern.v() == Term::Blank,
                    (e, v) => e || (v && attribute.unique.is_some()),
                }
            });
            let Some((pattern, _)) = next.map(|at| open.swap_remove(at)) else { return open.is_empty() };
            known.extend(pattern.terms.iter().filter_map(|term| self.analyzed.variable(*term)));
        }
    }

    /// A pattern with an entity that occurs once: the target of a reference, or one whose other attributes are elsewhere.
    fn loose_end(&self, components: &[Component<'_>], is_joinable: &[bool]) -> Option<Span> {
        components.iter().enumerate().find_map(|(at, component)| {
            let others =
                components.iter().enumerate().filter(move |(other, _)| *other != at && is_joinable[*other]);
            let others = others.flat_map(|(_, other)| &other.patterns).map(|(_, attribute)| &attribute.ident);
            others.clone().next()?;
            let loose = component.patterns.iter().find(|(pattern, attribute)| {
                let namespace = attribute.ident.namespace();
                let is_split = || {
                    others.clone().any(|ident| namespace.is_some() && ident.namespace() == namespace)
                        && others.clone().all(|ident| *ident != attribute.ident)
                };
                let is_lookup = attribute.unique.is_some() && matches!(pattern.v(), Term::Const(_));
                (attribute.is_ref() && self.single(pattern.v()).is_some())
                    || (self.single(pattern.e()).is_some() && !is_lookup && is_split())
            });
            Some(loose?.0.at.0)
        })
    }

    /// The second of two components that are both counted or summed, so that each multiplies the other's result.
    fn multiplied(&self, components: &[Component<'_>]) -> Option<Span> {
        let is_counted = |component: &&Component<'_>| {
            self.analyzed.query.find.elements.iter().any(|element| {
                matches!(element, FindElem::Aggregate { aggregate: Aggregate::Count | Aggregate::Sum, var, .. }
                    if component.vars.has(*var))
            })
        };
        Some(components.iter().filter(is_counted).nth(1)?.patterns[0].0.at.0)
    }
}

/// Whether a pattern identifies its entity by a constant.
fn names_entity((pattern, attribute): &(&Pattern, &Attribute)) -> bool {
    matches!(pattern.e(), Term::Const(_))
        || (attribute.unique.is_some() && matches!(pattern.v(), Term::Const(_)))
}

fn unjoined(message: String, hint: String) -> Error {
    WarningCode::UnjoinedVariable.warning(message, hint)
}
