//! Infers the [`Kind`] of each variable in each conjunction.
//!
//! A variable has the types that all its clauses allow, and in an `or` those that any branch allows. The body of a rule
//! is analyzed once for all its calls. The time is linear in the size of the query times its depth, unless functions are
//! written in the opposite order of their dependencies.

use annals_db::{Attribute, EntityId, Schema, ValueType};
use annals_edn::{Error, Node};
use rustc_hash::FxHashMap;

use super::results;
use super::subqueries::Subquery;
use super::types::{Kind, Types};
use crate::functions::{Function, search};
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, ConstId, Input, Pattern, Query, SourceId, Term, VarId, visit_clauses,
    visit_vars,
};
use crate::syntax::check::InputShape;

/// What holds for a whole query.
pub(super) struct Inference<'q> {
    pub query: &'q Query,
    pub inputs: &'q [InputShape],
    /// by rule: a database that it is called on, if all of them have the same schema
    pub rule_sources: Vec<Option<SourceId>>,
    /// by rule: what it binds its arguments to; `None` while no branch is known to have a solution
    outputs: Vec<Option<Vec<Kind>>>,
    /// by rule: what its callers pass
    received: Vec<Option<Vec<Kind>>>,
    /// by the constant that holds the query
    pub subqueries: FxHashMap<ConstId, Subquery>,
}

/// What holds in one conjunction.
#[derive(Default)]
pub(super) struct Scope<'s> {
    kinds: FxHashMap<VarId, Kind>,
    pub outer: Option<&'s Scope<'s>>,
    /// the database of the enclosing rule
    pub caller: Option<SourceId>,
    /// Whether it is in one of several branches, which can be meant for different types.
    pub is_alternative: bool,
    /// Whether the enclosing clauses are ignored. One of them can bind a variable in an entity position to an ident.
    is_isolated: bool,
}

/// Receives each clause with its scope and the clauses of its conjunction.
pub(super) type Visitor<'v, 'q> =
    &'v mut dyn FnMut(&Scope<'_>, &'q [Clause], &'q Clause) -> Result<(), Error>;

impl Scope<'_> {
    pub(super) fn kind(&self, var: VarId) -> Kind {
        match (self.kinds.get(&var), self.outer) {
            (Some(kind), _) => *kind,
            (None, Some(outer)) => outer.kind(var),
            (None, None) => Kind::default(),
        }
    }

    /// The kind of a variable to which a function passes the value of `var`.
    pub(super) fn copy(&self, var: VarId) -> Kind {
        let kind = self.kind(var);
        let types = if self.is_isolated { kind.held.unwrap_or(Types::ANY) } else { kind.types() };
        Kind { held: Some(types), ..kind }
    }

    /// Returns whether that has changed anything.
    fn restrict(&mut self, var: VarId, kind: Kind) -> bool {
        let before = self.kind(var);
        let after = before.and(kind);
        self.kinds.insert(var, after);
        after != before
    }
}

impl<'q> Inference<'q> {
    pub(super) fn new(query: &'q Query, inputs: &'q [InputShape]) -> Inference<'q> {
        let mut inference = Inference {
            query,
            inputs,
            rule_sources: Vec::new(),
            outputs: vec![None; query.rules.len()],
            received: vec![None; query.rules.len()],
            subqueries: FxHashMap::default(),
        };
        inference.rule_sources = inference.find_rule_sources();
        inference.subqueries = Subquery::all(&inference);
        if !query.rules.is_empty() {
            let mut callees_first = Vec::from_iter(0..query.rules.len());
            callees_first.sort_by_key(|rule| query.rules[*rule].component);
            while inference.learn_outputs(&callees_first) {}
            while inference.learn_arguments(&callees_first) {}
        }
        inference
    }

    /// Visits every clause of the query and its rules.
    pub(super) fn walk(&self, visit: Visitor<'_, 'q>) -> Result<(), Error> {
        self.walk_query(visit)?;
        (0..self.query.rules.len()).try_for_each(|rule| self.walk_rule(rule, visit))
    }

    /// Visits the clauses of `:where`, and returns the scope of the result.
    pub(super) fn walk_query(&self, visit: Visitor<'_, 'q>) -> Result<Scope<'static>, Error> {
        let mut scope = self.input_scope();
        for stage in self.query.clauses.split_inclusive(Clause::is_window) {
            self.walk_conjunction(stage, &mut scope, visit)?;
        }
        Ok(scope)
    }

    /// The clauses of the query and of each branch of its rules, with the database of the rule.
    pub(super) fn bodies(&self) -> impl Iterator<Item = (&'q [Clause], Option<SourceId>)> {
        let rules = self.query.rules.iter().zip(&self.rule_sources);
        let branches =
            rules.flat_map(|(rule, source)| rule.branches.iter().map(|it| (&it.clauses[..], *source)));
        std::iter::once((&self.query.clauses[..], None)).chain(branches)
    }

    /// The database that a clause reads, if its schema is known.
    pub(super) fn database(&self, source: SourceId, caller: Option<SourceId>) -> Option<SourceId> {
        let source = if source == SourceId::CALLER { caller? } else { source };
        self.schema(source).map(|_| source)
    }

    pub(super) fn schema(&self, source: SourceId) -> Option<&'q Schema> {
        match &self.inputs[self.query.sources.get(usize::from(source.0))?.input] {
            InputShape::Db(schema) => Some(schema),
            _ => None,
        }
    }

    /// The attribute that the constant `name` identifies in `source`.
    pub(super) fn attribute(&self, source: SourceId, name: ConstId) -> Option<&'q Attribute> {
        let schema = self.schema(source)?;
        let attribute = match &self.query.constant(name).node {
            Node::Keyword(ident) => schema.attribute_of(ident)?,
            Node::Long(id) => schema.attribute(EntityId::from_long(*id)?.as_attr()?)?,
            _ => return None,
        };
        Some(attribute)
    }

    /// The kind of what a function reads from the attribute `name`.
    pub(super) fn stored_kind(&self, source: SourceId, name: ConstId) -> Option<Kind> {
        Some(match self.attribute(source, name)?.value_type? {
            ValueType::Ref => Kind::id(source),
            ty => Kind::of(ty.into()),
        })
    }

    pub(super) fn attribute_of(&self, pattern: &Pattern, caller: Option<SourceId>) -> Option<&'q Attribute> {
        let Term::Const(name) = pattern.a() else { return None };
        self.attribute(self.database(pattern.source, caller)?, name)
    }

    fn find_rule_sources(&self) -> Vec<Option<SourceId>> {
        let fingerprint = |source: Option<SourceId>| Some(self.schema(source?)?.fingerprint());
        let mut found: Vec<Option<Option<SourceId>>> = vec![None; self.query.rules.len()];
        let mut open = vec![(&self.query.clauses, None)];
        while let Some((clauses, caller)) = open.pop() {
            visit_clauses(clauses, &mut |clause| {
                let Clause::Rule(call) = clause else { return };
                let source = self.database(call.source, caller);
                let merged = match found[call.rule] {
                    Some(known) if fingerprint(known) == fingerprint(source) => known,
                    Some(_) => None,
                    None => source,
                };
                if found[call.rule].replace(merged) != Some(merged) {
                    open.extend(self.query.rules[call.rule].branches.iter().map(|it| (&it.clauses, merged)));
                }
            });
        }
        found.into_iter().map(Option::flatten).collect()
    }

    /// True if a recursive rule has another output.
    fn learn_outputs(&mut self, callees_first: &[usize]) -> bool {
        let mut is_changed = false;
        for number in callees_first {
            let rule = &self.query.rules[*number];
            for branch in &rule.branches {
                let Some(scope) = self.isolated(&branch.clauses, self.rule_sources[*number]) else {
                    continue;
                };
                // A head that repeats a variable copies one argument to another.
                let is_repeated = |var: &VarId| branch.head.iter().filter(|other| *other == var).count() > 1;
                let kind = |var: &VarId| if is_repeated(var) { scope.copy(*var) } else { scope.kind(*var) };
                is_changed |=
                    widen(&mut self.outputs[*number], branch.head.iter().map(kind)) && rule.recursive;
            }
        }
        is_changed
    }

    /// True if a recursive rule receives another argument.
    fn learn_arguments(&mut self, callees_first: &[usize]) -> bool {
        let mut is_changed = false;
        for caller in std::iter::once(None).chain(callees_first.iter().rev().map(Some)) {
            let mut calls: Vec<(usize, Vec<Kind>)> = Vec::new();
            let mut note = |scope: &Scope<'_>, _: &[Clause], clause: &Clause| {
                if let Clause::Rule(call) = clause {
                    calls.push((call.rule, call.args.iter().map(|arg| passed(*arg, scope)).collect()));
                }
                Ok(())
            };
            let walked = match caller {
                Some(rule) => self.walk_rule(*rule, &mut note),
                None => self.walk_query(&mut note).map(drop),
            };
            walked.expect("the visitor rejects nothing");
            for (rule, kinds) in calls {
                is_changed |=
                    widen(&mut self.received[rule], kinds.into_iter()) && self.query.rules[rule].recursive;
            }
        }
        is_changed
    }

    fn input_scope(&self) -> Scope<'static> {
        let mut scope = Scope::default();
        for (input, shape) in self.query.inputs.iter().zip(self.inputs) {
            let Input::Binding(binding, _) = input else { continue };
            let types = if let InputShape::Columns(types) = shape { &types[..] } else { &[] };
            for (at, var) in binding.vars().enumerate() {
                let kind = match types.get(at) {
                    Some(Some(ValueType::Ref)) => Kind::id(SourceId(0)),
                    Some(Some(ty)) => Kind::of((*ty).into()),
                    _ => Kind::UNKNOWN,
                };
                scope.restrict(var, kind);
            }
        }
        scope
    }

    fn walk_rule(&self, number: usize, visit: Visitor<'_, 'q>) -> Result<(), Error> {
        let rule = &self.query.rules[number];
        // Among mutually recursive rules, no call of this one may have been seen yet.
        let Some(received) = &self.received[number] else { return Ok(()) };
        for branch in &rule.branches {
            let mut head = Scope::default();
            for (var, kind) in branch.head.iter().zip(received) {
                head.restrict(*var, *kind);
                head.kinds.entry(*var).and_modify(|kind| kind.is_inherited = true);
            }
            let mut scope = Scope {
                outer: Some(&head),
                caller: self.rule_sources[number],
                is_alternative: rule.branches.len() > 1,
                ..Scope::default()
            };
            self.walk_conjunction(&branch.clauses, &mut scope, visit)?;
        }
        Ok(())
    }

    fn walk_conjunction(
        &self,
        clauses: &'q [Clause],
        scope: &mut Scope<'_>,
        visit: Visitor<'_, 'q>,
    ) -> Result<(), Error> {
        self.bind(clauses, scope);
        for clause in clauses {
            visit(scope, clauses, clause)?;
            for body in clause.bodies() {
                let is_alternative = scope.is_alternative || clause.bodies().len() > 1;
                let mut inner =
                    Scope { outer: Some(scope), caller: scope.caller, is_alternative, ..Scope::default() };
                self.walk_conjunction(body, &mut inner, visit)?;
            }
        }
        Ok(())
    }

    /// What `clauses` bind in any context; `None` if they are not known to have a solution.
    fn isolated(&self, clauses: &[Clause], caller: Option<SourceId>) -> Option<Scope<'static>> {
        let mut scope = Scope { caller, is_isolated: true, ..Scope::default() };
        self.bind(clauses, &mut scope).then_some(scope)
    }

    /// Adds what `clauses` bind to `scope`. False if they are not known to have a solution.
    fn bind(&self, clauses: &[Clause], scope: &mut Scope<'_>) -> bool {
        let mut has_solution = true;
        for clause in clauses {
            has_solution &= self.bind_clause(clause, scope);
        }
        // A function can use the result of a later one. Conflicting results never settle, so the rounds are limited.
        for _ in clauses {
            let mut is_changed = false;
            for (call, binding) in clauses.iter().filter_map(function) {
                for (var, kind) in self.results(call, binding, scope) {
                    is_changed |= scope.restrict(var, kind);
                }
            }
            if !is_changed {
                break;
            }
        }
        if let Some(Clause::Window(over)) = clauses.last() {
            let values = over.window.value.map_or(Kind::UNKNOWN, |var| scope.copy(var));
            scope.restrict(over.result, results::of_window(&over.window.function, values));
        }
        has_solution
    }

    fn bind_clause(&self, clause: &Clause, scope: &mut Scope<'_>) -> bool {
        match clause {
            Clause::Pattern(pattern) => match self.database(pattern.source, scope.caller) {
                Some(source) => self.bind_pattern(pattern, source, scope),
                None => visit_vars(clause, &mut |var| _ = scope.restrict(var, Kind::UNKNOWN)),
            },
            Clause::Function(call, binding) => {
                for (var, kind) in self.results(call, binding, scope) {
                    // Other results depend on arguments whose kinds are not known yet.
                    scope.restrict(var, if kind.held.is_none() { kind } else { Kind::UNKNOWN });
                }
            }
            Clause::Rule(call) => {
                let Some(outputs) = &self.outputs[call.rule] else { return false };
                let source = self.database(call.source, scope.caller);
                for (arg, kind) in call.args.iter().zip(outputs) {
                    if let Term::Var(var) = arg {
                        scope.restrict(*var, Kind { source: kind.source.and(source), ..*kind });
                    }
                }
            }
            Clause::Or(or) => {
                let branches =
                    Vec::from_iter(or.branches.iter().filter_map(|it| self.isolated(it, scope.caller)));
                for var in &or.join {
                    let kind = branches.iter().map(|branch| branch.kind(*var)).reduce(Kind::or);
                    scope.restrict(*var, kind.unwrap_or_default());
                }
                return !branches.is_empty();
            }
            Clause::Optional(optional) => {
                let body = self.isolated(&optional.clauses, scope.caller);
                for var in &optional.outputs {
                    scope.restrict(*var, body.as_ref().map_or(Kind::UNKNOWN, |body| body.kind(*var)));
                }
            }
            Clause::Predicate(_) | Clause::Not(_) | Clause::Given(_) | Clause::Window(_) => {}
        }
        true
    }

    fn bind_pattern(&self, pattern: &Pattern, source: SourceId, scope: &mut Scope<'_>) {
        let entity = Kind::position(source);
        let value = match (pattern.a(), self.attribute_of(pattern, scope.caller).and_then(|it| it.value_type))
        {
            (_, Some(ValueType::Ref)) => entity,
            (_, Some(ty)) => Kind::of(ty.into()),
            (Term::Const(_), None) => Kind { source: Some(source), ..Kind::UNKNOWN },
            // The values of a variable attribute are not resolved as identifiers.
            (_, None) => Kind { source: Some(source), ..Kind::default() },
        };
        let kinds = [entity, entity, value, entity, Kind::of(ValueType::Boolean.into())];
        for (term, kind) in pattern.terms.iter().zip(kinds) {
            if let Term::Var(var) = term {
                scope.restrict(*var, kind);
            }
        }
    }

    /// The kind of each variable that a call binds.
    pub(super) fn results(&self, call: &Call, binding: &Binding, scope: &Scope<'_>) -> Vec<(VarId, Kind)> {
        let slots: &[Option<VarId>] = match binding {
            Binding::Blank => &[],
            Binding::Scalar(var) => &[Some(*var)],
            Binding::Collection(slot) => std::slice::from_ref(slot),
            Binding::Tuple(slots) | Binding::Relation(slots) => slots,
        };
        let result = |(at, slot): (usize, &Option<VarId>)| {
            Some(((*slot)?, self.result(call, binding, at, scope).unwrap_or(Kind::UNKNOWN)))
        };
        slots.iter().enumerate().filter_map(result).collect()
    }

    /// The kind of position `at` of `binding`, if it is known.
    fn result(&self, call: &Call, binding: &Binding, at: usize, scope: &Scope<'_>) -> Option<Kind> {
        let argument = |arg: &Arg| match arg {
            Arg::Var(var) => scope.copy(*var),
            Arg::Const(id) => Kind::of(Types::of_form(self.query.constant(*id))),
            Arg::Source(_) => Kind::UNKNOWN,
        };
        let source = match call.args.first() {
            Some(Arg::Source(source)) => self.database(*source, scope.caller),
            _ => None,
        };
        Some(match (call.function, &call.args[..], binding) {
            (Function::Query, [Arg::Const(form), ..], _) => self.subqueries.get(form)?.result(binding, at)?,
            (Function::GetElse, [_, _, Arg::Const(name), default], Binding::Scalar(_)) => {
                let stored = self.stored_kind(source?, *name)?;
                let name =
                    if let Arg::Const(id) = default { self.query.constant(*id).as_keyword() } else { None };
                let is_ident =
                    name.is_some_and(|name| source.and_then(|it| self.schema(it)?.entid(name)).is_some());
                // An ident is replaced with its id.
                if stored.is_entity && is_ident { stored } else { stored.or(argument(default)) }
            }
            (Function::Entid, _, Binding::Scalar(_)) | (Function::TxIds, _, Binding::Collection(_)) => {
                Kind::id(source?)
            }
            (Function::GetSome, _, Binding::Tuple(_)) if at == 0 => Kind::id(source?),
            (Function::GetSome, [_, _, names @ ..], Binding::Tuple(_)) => {
                let kind = |arg: &Arg| {
                    if let Arg::Const(name) = arg { self.stored_kind(source?, *name) } else { None }
                };
                names.iter().map(kind).collect::<Option<Vec<_>>>()?.into_iter().reduce(Kind::or)?
            }
            (Function::TxData, _, Binding::Relation(_)) if matches!(at, 0 | 1 | 3) => Kind::id(source?),
            (Function::Fulltext, _, Binding::Relation(_)) if search::IDS.contains(&at) => {
                Kind::position(source?)
            }
            (Function::Fulltext, _, Binding::Relation(_)) if at == search::SCORE => {
                Kind::of(ValueType::Double.into())
            }
            (Function::Ground, [Arg::Const(id)], Binding::Collection(_)) => {
                results::of_elements(self.query.constant(*id))
            }
            (function, _, Binding::Collection(_)) if function.name() == "range" => {
                Kind::of(ValueType::Long.into())
            }
            (function, args, Binding::Scalar(_)) => {
                results::of_function(function, &Vec::from_iter(args.iter().map(argument)))
            }
            _ => return None,
        })
    }
}

fn function(clause: &Clause) -> Option<(&Call, &Binding)> {
    if let Clause::Function(call, binding) = clause { Some((call, binding)) } else { None }
}

/// What a rule receives for `arg`. A constant is converted later, to the type that the rule needs.
fn passed(arg: Term, scope: &Scope<'_>) -> Kind {
    match arg {
        // The branch, and so the rule that it calls, can be meant for the types of another caller.
        Term::Var(var) if scope.is_alternative && scope.kind(var).is_inherited => Kind::UNKNOWN,
        Term::Var(var) => scope.kind(var),
        Term::Const(_) => Kind::UNKNOWN,
        Term::Blank => Kind::default(),
    }
}

/// Makes `known` include `kinds`. True if that has changed it.
fn widen(known: &mut Option<Vec<Kind>>, kinds: impl Iterator<Item = Kind>) -> bool {
    let widened = Some(match known {
        Some(known) => known.iter().zip(kinds).map(|(known, kind)| known.or(kind)).collect(),
        None => kinds.collect(),
    });
    let is_changed = *known != widened;
    *known = widened;
    is_changed
}
