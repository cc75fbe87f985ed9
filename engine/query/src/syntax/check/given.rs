//! Inputs that identify entities, such as `:person/ann`, `[:email "ann"]` or `8N`.
//!
//! A pattern position that holds entity ids uses the id that such an input resolves to. Functions, the result and other
//! positions use the original value. If the two can differ, the input variable is split in two.

use annals_db::{CompactSort, Schema, ValueType};
use annals_edn::Node;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Given, Identifier, InputShape, Role};
use crate::functions::{Function, search};
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, Input, Pattern, Query, SourceId, Term, Var, VarId, visit_vars,
};

/// Splits each input variable whose resolved value can differ from its original one.
pub(crate) fn split(query: &mut Query, databases: &[bool], inputs: &[InputShape]) -> Vec<Given> {
    let mut bound: Vec<VarId> = Vec::new();
    for input in &query.inputs {
        if let Input::Binding(binding, _) = input {
            bound.extend(binding.vars());
        }
    }
    bound.compact().sort_unstable();
    bound.dedup();
    if bound.is_empty() {
        return Vec::new();
    }
    let mut given = Vec::new();
    for var in bound {
        let mut finder = RoleFinder { query, inputs, databases, best: None, seen: FxHashSet::default() };
        finder.clauses(&query.clauses, var, None);
        if let Some((source, role)) = finder.best {
            given.push(Given { given: var, resolved: var, source, role });
        }
    }
    for entry in &mut given {
        entry.resolved = VarId(query.vars.len() as u32);
        query.vars.push(Var { name: query.vars[entry.given.0 as usize].name.clone() });
    }
    let resolved: FxHashMap<VarId, VarId> = given.iter().map(|entry| (entry.given, entry.resolved)).collect();
    if !resolved.is_empty() {
        let mut clauses = std::mem::take(&mut query.clauses);
        let takes = |pattern: &Pattern| match pattern.a() {
            Term::Const(_) => value_role(query, inputs, pattern.source, pattern.a()).is_some(),
            _ => true,
        };
        substitute(&mut clauses, databases, &takes, &resolved);
        query.clauses = clauses;
    }
    given
}

/// The constants in rule calls that must be resolved against a database.
pub(crate) fn constants(query: &Query, databases: &[bool], inputs: &[InputShape]) -> Vec<Identifier> {
    let mut found = Vec::new();
    let mut caller = None;
    add_constants(query, databases, inputs, &query.clauses, &mut caller, &mut found);
    for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
        add_constants(query, databases, inputs, &branch.clauses, &mut caller, &mut found);
    }
    found
}

/// Whether a pattern has a constant other than an id, or than the ident of its attribute.
pub(crate) fn has_pattern_identifiers(query: &Query) -> bool {
    let is_identifier = |(at, term): (usize, &Term)| match term {
        Term::Const(id) if at == 1 => query.constant(*id).is_collection(),
        Term::Const(id) => query.constant(*id).as_long().is_none(),
        Term::Var(_) | Term::Blank => false,
    };
    let has_one = |clause: &Clause| matches!(clause, Clause::Pattern(it) if it.terms.iter().enumerate().any(is_identifier));
    query.find_clause(has_one).is_some()
}

/// `caller` is the first source that a rule is called on. Rule bodies are assumed to read that one.
fn add_constants(
    query: &Query,
    databases: &[bool],
    inputs: &[InputShape],
    clauses: &[Clause],
    caller: &mut Option<SourceId>,
    found: &mut Vec<Identifier>,
) {
    super::calls::visit(clauses, &mut |clause| {
        let Clause::Rule(call) = clause else { return Ok(()) };
        let source = if call.source == SourceId::CALLER { *caller } else { Some(call.source) };
        let Some(source) = source else { return Ok(()) };
        caller.get_or_insert(source);
        for (at, arg) in call.args.iter().enumerate() {
            let Term::Const(constant) = *arg else { continue };
            let mut finder = RoleFinder { query, inputs, databases, best: None, seen: FxHashSet::default() };
            finder.seen.insert((call.rule, at, source));
            for branch in &query.rules[call.rule].branches {
                finder.clauses(&branch.clauses, branch.head[at], Some(source));
            }
            found.extend(finder.best.map(|(source, role)| Identifier { constant, source, role }));
        }
        Ok(())
    })
    .expect("the visitor refuses nothing");
}

/// Looks for the role of one variable.
struct RoleFinder<'a> {
    query: &'a Query,
    inputs: &'a [InputShape],
    databases: &'a [bool],
    best: Option<(SourceId, Role)>,
    /// the rule arguments already visited
    seen: FxHashSet<(usize, usize, SourceId)>,
}

impl RoleFinder<'_> {
    /// `caller` is the source of a rule's body.
    fn clauses(&mut self, clauses: &[Clause], var: VarId, caller: Option<SourceId>) {
        for clause in clauses {
            match clause {
                Clause::Pattern(pattern) => self.pattern(pattern, var, caller),
                Clause::Rule(call) => {
                    let source = caller.unwrap_or(call.source);
                    for (at, arg) in call.args.iter().enumerate() {
                        if *arg == Term::Var(var) && self.seen.insert((call.rule, at, source)) {
                            let query = self.query;
                            for branch in &query.rules[call.rule].branches {
                                self.clauses(&branch.clauses, branch.head[at], Some(source));
                            }
                        }
                    }
                }
                Clause::Function(call, Binding::Relation(slots))
                    if search::IDS.iter().any(|at| slots.get(*at) == Some(&Some(var))) =>
                {
                    if let Some(source) = searched(call).and_then(|source| self.database(source, caller)) {
                        self.offer(source, Role::Entity);
                    }
                }
                _ => clause.bodies().iter().for_each(|body| self.clauses(body, var, caller)),
            }
        }
    }

    /// The source that a clause reads, if it is a database.
    fn database(&self, source: SourceId, caller: Option<SourceId>) -> Option<SourceId> {
        let source = if source == SourceId::CALLER { caller } else { Some(source) };
        source.filter(|source| self.databases.get(source.0 as usize) == Some(&true))
    }

    fn pattern(&mut self, pattern: &Pattern, var: VarId, caller: Option<SourceId>) {
        let Some(source) = self.database(pattern.source, caller) else { return };
        let is = |term: Term| term == Term::Var(var);
        let role = if is(pattern.e()) || is(pattern.tx()) {
            Some(Role::Entity)
        } else if is(pattern.a()) {
            Some(Role::Attribute)
        } else if is(pattern.v()) {
            value_role(self.query, self.inputs, source, pattern.a())
        } else {
            None
        };
        role.into_iter().for_each(|role| self.offer(source, role));
    }

    fn offer(&mut self, source: SourceId, role: Role) {
        let rank = |role: &Role| match role {
            Role::Entity => 0,
            Role::Attribute => 1,
            Role::ValueOf(_) => 2,
        };
        if self.best.as_ref().is_none_or(|(_, best)| rank(&role) < rank(best)) {
            self.best = Some((source, role));
        }
    }
}

/// The source of a full-text search.
fn searched(call: &Call) -> Option<SourceId> {
    match (call.function, call.args.first()) {
        (Function::Fulltext, Some(Arg::Source(source))) => Some(*source),
        _ => None,
    }
}

/// The role of a value of `attribute`, if its resolved form can differ from the original.
fn value_role(query: &Query, inputs: &[InputShape], source: SourceId, attribute: Term) -> Option<Role> {
    let Term::Const(id) = attribute else { return None };
    let InputShape::Db(schema) = &inputs[query.sources.get(source.0 as usize)?.input] else { return None };
    let attribute = attribute_of(schema, &query.constant(id).node)?;
    match attribute.value_type {
        Some(ValueType::Ref) => Some(Role::Entity),
        Some(ValueType::Long | ValueType::BigInt | ValueType::Float) => Some(Role::ValueOf(attribute.id)),
        _ => None,
    }
}

fn attribute_of<'a>(schema: &'a Schema, form: &Node) -> Option<&'a annals_db::Attribute> {
    match form {
        Node::Keyword(ident) => schema.attribute_of(ident).map(|attribute| &**attribute),
        Node::Long(id) => {
            let a = annals_db::EntityId::from_long(*id)?.as_attr()?;
            schema.attribute(a).map(|attribute| &**attribute)
        }
        _ => None,
    }
}

/// Substitutes the resolved variables in database reads. A pattern's value is replaced only if `takes` accepts the
/// pattern.
fn substitute(
    clauses: &mut [Clause],
    databases: &[bool],
    takes: &dyn Fn(&Pattern) -> bool,
    resolved: &FxHashMap<VarId, VarId>,
) {
    let replace = |term: &mut Term| {
        if let Term::Var(var) = term
            && let Some(to) = resolved.get(var)
        {
            *var = *to;
        }
    };
    for clause in clauses {
        match clause {
            Clause::Pattern(pattern) if databases.get(pattern.source.0 as usize) == Some(&true) => {
                let takes = takes(pattern);
                let places = pattern.terms.iter_mut().enumerate().take(4);
                places.filter(|(at, _)| *at != 2 || takes).for_each(|(_, term)| replace(term));
            }
            Clause::Function(call, Binding::Relation(slots)) if searched(call).is_some() => {
                let ids = slots.iter_mut().enumerate().filter(|(at, _)| search::IDS.contains(at));
                ids.flat_map(|(_, slot)| slot).for_each(|var| *var = *resolved.get(var).unwrap_or(var));
            }
            Clause::Rule(call) => call.args.iter_mut().for_each(replace),
            Clause::Not(not) => {
                substitute(&mut not.clauses, databases, takes, resolved);
                not.join = joined(&not.join, 0, &[&not.clauses], resolved).0;
            }
            Clause::Or(or) => {
                or.branches.iter_mut().for_each(|branch| substitute(branch, databases, takes, resolved));
                let branches: Vec<&[Clause]> = or.branches.iter().map(Vec::as_slice).collect();
                (or.join, or.required) = joined(&or.join, or.required, &branches, resolved);
            }
            Clause::Optional(optional) => {
                substitute(&mut optional.clauses, databases, takes, resolved);
                let mut keys = joined(&Vec::from_iter(optional.join()), 0, &[&optional.clauses], resolved).0;
                keys.retain(|var| !optional.outputs.contains(var) || optional.keys.contains(var));
                optional.keys = keys;
            }
            Clause::Given(given) => {
                substitute(&mut given.clauses, databases, takes, resolved);
                given.shared = joined(&Vec::from_iter(given.join()), 0, &[&given.clauses], resolved).0;
                given.shared.retain(|var| *var != given.guard);
            }
            _ => {}
        }
    }
}

/// The join variables, each in the forms that the clauses use, and the number that are required.
fn joined(
    join: &[VarId],
    required: usize,
    branches: &[&[Clause]],
    resolved: &FxHashMap<VarId, VarId>,
) -> (Vec<VarId>, usize) {
    let mut used = FxHashSet::default();
    for clause in branches.iter().copied().flatten() {
        visit_vars(clause, &mut |var| {
            used.insert(var);
        });
    }
    let (mut vars, mut count) = (Vec::with_capacity(join.len()), 0);
    for (at, var) in join.iter().enumerate() {
        let twin = resolved.get(var).filter(|twin| used.contains(twin));
        if used.contains(var) || twin.is_none() {
            vars.push(*var);
        }
        vars.extend(twin);
        if at < required {
            count = vars.len();
        }
    }
    (vars, count)
}
