//! Lowers a validated query to its logical form. Constants become variables, non-recursive rules are inlined, and
//! identifiers are resolved ([`names`]). [`binding`] computes the variables that clauses require and bind. [`inputs`]
//! lowers `:in` and `given`, [`local_inputs`] moves collections inward, and [`stages`] splits the clauses at windows.

mod binding;
mod inputs;
mod local_inputs;
mod names;
mod stages;

use std::cell::RefCell;
use std::sync::Arc;

use annals_db::Db;
use annals_db::identify::unwrapped_lookup_ref;
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::{
    AttributeLookup, AttributeTerm, Call, CallArg, ClauseId, Conjunction, DataPattern, Fixed, InputPattern,
    LogicalPlan, Node, NotNode, OrNode, RecursiveRule, RuleBranch, RuleComponent, RuleNode, RuleParam,
    TableDelta, TableNode, TuplePattern, WrittenClause, rewrite,
};
use crate::functions::{Function, no_transactions};
use crate::syntax::ast::{self, Arg, Binding, Clause, ConstId, Query, RuleCall, SourceId, Term};
use crate::syntax::check::nullable::Nullable;
use crate::syntax::check::{CheckedQuery, Given, Identifier};
use crate::syntax::constructs::{implied_call, with_inner_joins};
use crate::values::variable::{VarId, VarSet};
use names::{has_bigint, takes_ids_or_numbers};

/// The maximum number of clauses in a query after its rules are inlined.
const MAX_EXPANDED_CLAUSES: usize = 10_000;

/// The properties of the arguments that a logical form depends on.
#[derive(Clone, Copy)]
pub(crate) struct KnownArguments<'a> {
    /// by source number
    pub databases: &'a [Option<&'a Db>],
    /// whether an input is nil
    pub is_nil: &'a dyn Fn(usize) -> bool,
}

/// Lowers `checked`. Unless `optimistic`, it assumes nothing else about the arguments, as [`LogicalPlan::fallback`] does.
///
/// # Errors
/// `NOT_AN_ENTITY` for unknown attributes, `QUERY_TOO_COMPLEX` if rules expand to too many clauses.
pub(crate) fn lower(
    checked: &CheckedQuery,
    KnownArguments { databases, is_nil }: KnownArguments<'_>,
    optimistic: bool,
) -> Result<LogicalPlan, Error> {
    let query = &checked.query;
    let mut lowering = Lowering {
        query,
        given: &checked.given,
        identifiers: &checked.identifiers,
        as_given: checked.given.iter().map(|given| (given.resolved, given.given)).collect(),
        databases,
        width: query.vars.len() as u32,
        consts: FxHashMap::default(),
        fixed: Vec::new(),
        guards: FxHashMap::default(),
        local_inputs: Vec::new(),
        bigints: VarSet::default(),
        written: Vec::with_capacity(query.clauses.len()),
        names: FxHashMap::default(),
        rule: None,
        origin: ClauseId::NONE,
        component: None,
        params: Vec::new(),
        calls: 0,
        lookups: RefCell::default(),
    };
    let nullable = Nullable::of(checked);
    let mut inputs = lowering.inputs(&nullable.inputs, is_nil);
    lowering.take_local_inputs(&mut inputs, &checked.local_inputs);
    let (main, stages) = lowering.stages(inputs)?;
    let (width, lookups) = (lowering.width as usize, lowering.lookups.take());
    let Lowering { fixed, written, names, local_inputs, .. } = lowering;
    let mut logic = LogicalPlan {
        main,
        stages,
        local_inputs,
        nullable,
        width,
        fixed,
        written,
        names,
        lookups,
        ..LogicalPlan::default()
    };
    rewrite::rewrite(&mut logic, query, databases, optimistic);
    Ok(logic)
}

struct Lowering<'a> {
    query: &'a Query,
    given: &'a [Given],
    identifiers: &'a [Identifier],
    /// maps the resolved form of an input or constant to its original form
    as_given: FxHashMap<VarId, VarId>,
    databases: &'a [Option<&'a Db>],
    width: u32,
    consts: FxHashMap<ConstId, VarId>,
    fixed: Vec<(VarId, Fixed)>,
    /// the variables of the optional inputs, and whether each is present
    guards: FxHashMap<VarId, bool>,
    local_inputs: Vec<InputPattern>,
    /// inputs and constants that may be or contain bigints
    bigints: VarSet,
    written: Vec<WrittenClause>,
    names: FxHashMap<VarId, VarId>,
    /// the rule whose body is being lowered
    rule: Option<usize>,
    /// the clause that is being lowered
    origin: ClauseId,
    /// the recursive component whose bodies are being lowered, and its rules
    component: Option<(usize, Vec<usize>)>,
    /// the parameters of the component's rules, while identifiers in their bodies are resolved
    params: Vec<Vec<RuleParam>>,
    /// the number of calls added by lowering
    calls: u32,
    lookups: RefCell<Vec<AttributeLookup>>,
}

/// The variable scope of one body.
struct Scope {
    names: FxHashMap<VarId, VarId>,
    /// the default data source of a rule body
    caller: SourceId,
    /// variables that are not in `names` map to themselves
    open: bool,
}

impl Scope {
    fn source(&self, source: SourceId) -> SourceId {
        if source == SourceId::CALLER { self.caller } else { source }
    }
}

impl Lowering<'_> {
    fn fresh(&mut self) -> VarId {
        self.width += 1;
        VarId(self.width - 1)
    }

    /// Replaces each repeated occurrence of a variable with a fresh variable and an equality.
    fn distinct_terms(
        &mut self,
        mut terms: Vec<Option<VarId>>,
        nodes: &mut Conjunction,
    ) -> Vec<Option<VarId>> {
        for i in 1..terms.len() {
            if let Some(var) = terms[i].filter(|_| terms[..i].contains(&terms[i])) {
                let twin = self.fresh();
                self.names.insert(twin, self.names.get(&var).copied().unwrap_or(var));
                terms[i] = Some(twin);
                nodes.push(Node::Same(var, twin));
            }
        }
        terms
    }

    /// Records `clause` as the origin of the nodes that follow.
    fn enter(&mut self, clause: &Clause) -> Result<(), Error> {
        self.origin = ClauseId(self.written.len() as u32);
        if self.written.len() < MAX_EXPANDED_CLAUSES {
            let rule = self.rule.map(|rule| self.query.rules[rule].name.clone());
            self.written.push(WrittenClause { clause: clause.clone(), rule });
            return Ok(());
        }
        let message = format!(
            "the query exceeds the maximum of {MAX_EXPANDED_CLAUSES} clauses after its rules are expanded"
        );
        Err(Error::new(Code::QueryTooComplex, message).with("limit", MAX_EXPANDED_CLAUSES))
    }

    fn var(&mut self, var: VarId, scope: &mut FxHashMap<VarId, VarId>, open: bool) -> VarId {
        if let Some(known) = scope.get(&var) {
            return *known;
        }
        if open {
            return var;
        }
        let fresh = self.fresh();
        self.names.insert(fresh, var);
        scope.insert(var, fresh);
        fresh
    }

    fn constant(&mut self, id: ConstId) -> VarId {
        if let Some(var) = self.consts.get(&id) {
            return *var;
        }
        let var = self.fresh();
        self.consts.insert(id, var);
        self.fixed.push((var, Fixed::Const(id)));
        if has_bigint(self.query.constant(id)) {
            self.bigints.add(var);
        }
        var
    }

    /// The variable for a constant in a rule call, resolved if it is an identifier. Functions still see the constant as
    /// written.
    fn rule_constant(&mut self, id: ConstId) -> VarId {
        let given = self.constant(id);
        let Some(at) = self.identifiers.iter().position(|known| known.constant == id) else { return given };
        if let Some((known, _)) = self.as_given.iter().find(|(_, as_given)| **as_given == given) {
            return *known;
        }
        let var = self.fresh();
        self.fixed.push((var, Fixed::Identifier(given, at)));
        self.as_given.insert(var, given);
        var
    }

    /// The unresolved form of `var`, which functions and plain value positions use for inputs.
    fn plain(&self, var: VarId) -> VarId {
        self.as_given.get(&var).copied().unwrap_or(var)
    }

    /// The variables that `bodies` share with the enclosing clauses, including both forms of an input if both are used.
    fn joined(&self, mut join: Vec<VarId>, bodies: &[Conjunction]) -> Vec<VarId> {
        let given = join.iter().filter_map(|var| self.as_given.get(var)).copied();
        let used = |var: &VarId| bodies.iter().flatten().any(|node| node.vars().has(*var));
        let more: Vec<VarId> = given.filter(|var| !join.contains(var) && used(var)).collect();
        join.extend(more);
        join
    }

    fn conj(&mut self, clauses: &[Clause], scope: &mut Scope) -> Result<Conjunction, Error> {
        let mut out = Conjunction::new();
        for clause in with_inner_joins(clauses).iter() {
            self.clause_in(clause, scope, &mut out)?;
        }
        inputs::drop_absent_filters(&mut out);
        Ok(out)
    }

    fn clause_in(&mut self, clause: &Clause, scope: &mut Scope, out: &mut Conjunction) -> Result<(), Error> {
        self.enter(clause)?;
        let origin = self.origin;
        match clause {
            Clause::Pattern(pattern) => self.pattern(pattern, scope, out),
            Clause::Predicate(call) => {
                let call = self.call(call, scope);
                self.end_prefix(&call);
                out.push(Node::Filter(call));
                Ok(())
            }
            Clause::Function(call, binding) => {
                let call = self.call(call, scope);
                let binding = self.binding(&call, binding, scope);
                match self.fixed_comparand(&call, &binding) {
                    Some(fixed) => self.fixed.push(fixed),
                    None => out.push(Node::Bind(call, binding)),
                }
                Ok(())
            }
            // An empty `not` keeps every row.
            Clause::Not(not) if not.clauses.is_empty() => Ok(()),
            Clause::Not(not) => {
                let join = not.join.iter().map(|v| self.var(*v, &mut scope.names, scope.open)).collect();
                let body = self.conj(&not.clauses, scope)?;
                let join = self.joined(join, std::slice::from_ref(&body));
                out.push(Node::Not(NotNode { join, body, origin }));
                Ok(())
            }
            Clause::Or(or) => self.or(or, scope, out),
            Clause::Rule(call) => self.rule(call, scope, out),
            Clause::Optional(optional) => self.optional(optional, scope, out),
            Clause::Given(given) => self.given(given, scope, out),
            Clause::Window(_) => {
                unreachable!("a window ends a stage, and validation has rejected nested ones")
            }
        }
    }

    /// In a plan, an `optional` is the alternative between its body and [`Function::NO_MATCH`].
    fn optional(
        &mut self,
        optional: &ast::OptionalClause,
        scope: &mut Scope,
        out: &mut Conjunction,
    ) -> Result<(), Error> {
        let outputs = Binding::Tuple(optional.outputs.iter().copied().map(Some).collect());
        let no_match = implied_call(Function::NO_MATCH, optional.nil_keys.iter().copied(), optional.at);
        let branches = vec![optional.clauses.clone(), vec![Clause::Function(no_match, outputs)]];
        let or = ast::Or {
            join: optional.join().collect(),
            required: optional.keys.len(),
            branches,
            at: optional.at,
        };
        self.or(&or, scope, out)
    }

    fn or(&mut self, or: &ast::Or, scope: &mut Scope, out: &mut Conjunction) -> Result<(), Error> {
        let origin = self.origin;
        let join: Vec<VarId> = or.join.iter().map(|v| self.var(*v, &mut scope.names, scope.open)).collect();
        let required: VarSet = join[..or.required].iter().copied().collect();
        let mut branches = Vec::with_capacity(or.branches.len());
        for branch in &or.branches {
            branches.push(self.conj(branch, scope)?);
        }
        out.push(self.either(join, required, branches, origin));
        Ok(())
    }

    /// An `or` of `branches`. It may require more variables of `join` than the written `required`.
    fn either(
        &self,
        join: Vec<VarId>,
        mut required: VarSet,
        branches: Vec<Conjunction>,
        origin: ClauseId,
    ) -> Node {
        let join = self.joined(join, &branches);
        self.require(&join, &branches, &mut required);
        let gives = self.given_by(&join, &branches);
        Node::Or(OrNode { join, required, gives, branches, origin })
    }

    fn term(&mut self, term: Term, scope: &mut Scope) -> Option<VarId> {
        match term {
            Term::Var(var) => Some(self.var(var, &mut scope.names, scope.open)),
            Term::Const(id) => Some(self.constant(id)),
            Term::Blank => None,
        }
    }

    fn pattern(
        &mut self,
        pattern: &ast::Pattern,
        scope: &mut Scope,
        out: &mut Conjunction,
    ) -> Result<(), Error> {
        let source = scope.source(pattern.source);
        let (at, origin) = (pattern.at.0, self.origin);
        let Some(db) = self.databases.get(source.0 as usize).copied().flatten() else {
            let terms = pattern.terms.iter().map(|term| self.term(*term, scope).map(|var| self.plain(var)));
            let terms = terms.collect();
            let terms = self.distinct_terms(terms, out);
            out.push(Node::Tuple(TuplePattern { source, terms, at, origin }));
            return Ok(());
        };
        if db.is_replica() && !matches!(pattern.term(3), Term::Blank) {
            return Err(no_transactions().at(at));
        }
        let known = match pattern.a() {
            Term::Const(id) => {
                let form = self.query.constant(id);
                Some(self.attribute(source, db, form).map_err(|error| {
                    let hint = match pattern.e() {
                        Term::Const(key) => unwrapped_lookup_ref(db, self.query.constant(key), form),
                        _ => None,
                    };
                    hint.into_iter().fold(error, Error::hint).at(form.span)
                })?)
            }
            _ => None,
        };
        let mut terms: Vec<Option<VarId>> = Vec::with_capacity(5);
        for i in 0..5 {
            let skip = i == 1 && known.is_some();
            terms.push(if skip { None } else { self.term(pattern.term(i), scope) });
        }
        if known.as_ref().is_some_and(|attribute| !takes_ids_or_numbers(attribute)) {
            terms[2] = terms[2].map(|var| self.plain(var));
        }
        let terms = self.distinct_terms(terms, out);
        let a = match (known, terms[1]) {
            (Some(attribute), _) => AttributeTerm::Known(attribute),
            (None, Some(var)) => AttributeTerm::Var(var),
            (None, None) => AttributeTerm::Blank,
        };
        let [e, v, tx, op] = [terms[0], terms[2], terms[3], terms[4]];
        out.push(Node::Data(DataPattern { source, e, a, v, tx, op, at, origin }));
        Ok(())
    }

    fn call(&mut self, call: &ast::Call, scope: &mut Scope) -> Call {
        let arg = |arg: &Arg| match arg {
            Arg::Var(var) => {
                let var = self.var(*var, &mut scope.names, scope.open);
                CallArg::Var(self.plain(var))
            }
            Arg::Const(id)
                if call.function == Function::Query
                    && (call.args.first() == Some(arg) || is_rules(self.query.constant(*id))) =>
            {
                CallArg::Form(Arc::new(self.query.constant(*id).clone()))
            }
            Arg::Const(id) => CallArg::Var(self.constant(*id)),
            Arg::Source(source) => {
                let source = if *source == SourceId::CALLER { scope.caller } else { *source };
                CallArg::Source(source)
            }
        };
        let args = call.args.iter().map(arg).collect();
        let (function, number, at, origin) = (call.function, call.number, call.at.0, self.origin);
        Call { function, args, is_sort_key: false, listed_rows: None, defers_text: false, number, at, origin }
    }

    /// For a fixed prefix, adds a variable for the end of its range of strings, so that scans can be bounded.
    fn end_prefix(&mut self, call: &Call) {
        let Some((_, prefix)) = call.prefix() else { return };
        let is_fixed = self.fixed.iter().any(|(var, _)| *var == prefix);
        if is_fixed && !self.fixed.iter().any(|(_, from)| *from == Fixed::After(prefix)) {
            let end = self.fresh();
            self.fixed.push((end, Fixed::After(prefix)));
        }
    }

    fn binding(&mut self, call: &Call, binding: &Binding, scope: &mut Scope) -> Binding {
        let mut rename = |var: VarId, takes_id: bool| {
            let var = self.var(var, &mut scope.names, scope.open);
            if takes_id { var } else { self.plain(var) }
        };
        let mut columns = |slots: &[Option<VarId>], ids: &[usize]| {
            slots
                .iter()
                .enumerate()
                .map(|(at, slot)| slot.map(|var| rename(var, ids.contains(&at))))
                .collect()
        };
        match binding {
            Binding::Blank => Binding::Blank,
            Binding::Scalar(var) => Binding::Scalar(rename(*var, false)),
            Binding::Collection(var) => Binding::Collection(var.map(|var| rename(var, false))),
            Binding::Tuple(slots) => Binding::Tuple(columns(slots, &[])),
            Binding::Relation(slots) => Binding::Relation(columns(slots, call.id_columns())),
        }
    }

    /// Lowers a rule call: inlined if the rule is not recursive, a table read within its own component, and a call of
    /// the component otherwise.
    fn rule(&mut self, call: &RuleCall, scope: &mut Scope, out: &mut Conjunction) -> Result<(), Error> {
        let origin = self.origin;
        let source = scope.source(call.source);
        let term = |term: &Term| match term {
            Term::Const(id) => Some(self.rule_constant(*id)),
            _ => self.term(*term, scope),
        };
        let mut args: Vec<Option<VarId>> = call.args.iter().map(term).collect();
        for arg in args.iter_mut().filter(|arg| arg.is_none()) {
            *arg = Some(self.fresh());
        }
        let args = self.distinct_terms(args, out);
        let args: Vec<VarId> = args.into_iter().flatten().collect();
        let rule = &self.query.rules[call.rule];
        if !rule.recursive {
            return self.inline(call.rule, &args, source, out);
        }
        if let Some((component, members)) = &self.component
            && *component == rule.component
        {
            let pred = members.iter().position(|member| *member == call.rule);
            let pred = pred.expect("a component lists its own rules");
            out.push(Node::Table(TableNode {
                pred,
                part: TableDelta::Whole,
                args,
                keys: Vec::new(),
                origin,
            }));
            return Ok(());
        }
        let (program, goal) = self.program(call.rule, source)?;
        out.push(Node::Rule(RuleNode { program: Arc::new(program), goal, args, origin }));
        Ok(())
    }

    fn inline(
        &mut self,
        at: usize,
        args: &[VarId],
        source: SourceId,
        out: &mut Conjunction,
    ) -> Result<(), Error> {
        let (origin, rule) = (self.origin, &self.query.rules[at]);
        let mut branches = Vec::with_capacity(rule.branches.len());
        for branch in &rule.branches {
            branches.push(self.body(at, branch, args, source)?);
        }
        if branches.len() == 1 {
            out.append(&mut branches[0]);
            return Ok(());
        }
        let required = args.iter().zip(&rule.required).filter(|(_, required)| **required);
        let required: VarSet = required.map(|(var, _)| *var).collect();
        out.push(self.either(args.to_vec(), required, branches, origin));
        Ok(())
    }

    /// Lowers a branch's body, with its head variables renamed to `args`.
    fn body(
        &mut self,
        rule: usize,
        branch: &ast::Branch,
        args: &[VarId],
        source: SourceId,
    ) -> Result<Conjunction, Error> {
        let mut names = FxHashMap::default();
        let mut same = Conjunction::new();
        for (head, arg) in branch.head.iter().zip(args) {
            if let Some(first) = names.insert(*head, *arg) {
                names.insert(*head, first);
                same.push(Node::Same(first, *arg));
            }
        }
        let mut scope = Scope { names, caller: source, open: false };
        let outer = self.rule.replace(rule);
        let mut body = self.conj(&branch.clauses, &mut scope)?;
        self.rule = outer;
        body.append(&mut same);
        Ok(body)
    }

    fn program(&mut self, rule: usize, source: SourceId) -> Result<(RuleComponent, usize), Error> {
        let component = self.query.rules[rule].component;
        let rules = self.query.rules.iter().enumerate();
        let members: Vec<usize> =
            rules.filter(|(_, rule)| rule.component == component).map(|(i, _)| i).collect();
        let goal = members.iter().position(|member| *member == rule).expect("a rule is of its component");
        let outer = self.component.replace((component, members.clone()));
        let mut preds = Vec::with_capacity(members.len());
        for member in members {
            preds.push(self.pred(member, source)?);
        }
        self.component = outer;
        self.resolve_names_in_rules(&mut preds);
        self.require_arguments(&mut preds);
        Ok((RuleComponent { preds }, goal))
    }

    fn pred(&mut self, at: usize, source: SourceId) -> Result<RecursiveRule, Error> {
        let rule = &self.query.rules[at];
        let mut branches = Vec::with_capacity(rule.branches.len());
        for branch in &rule.branches {
            let head: Vec<VarId> = (0..rule.arity).map(|_| self.fresh()).collect();
            self.names.extend(head.iter().copied().zip(branch.head.iter().copied()));
            let body = self.body(at, branch, &head, source)?;
            branches.extend(flatten(body).into_iter().map(|body| RuleBranch { head: head.clone(), body }));
        }
        let params = vec![RuleParam::default(); rule.arity];
        Ok(RecursiveRule { arity: rule.arity, required: rule.required.clone(), branches, params })
    }
}

/// Expands an `or` that contains recursive calls into one body per branch, so that no such call is inside an `or`.
fn flatten(body: Conjunction) -> Vec<Conjunction> {
    let recurses = |node: &Node| matches!(node, Node::Or(or) if or.branches.iter().any(calls_table));
    let Some(at) = body.iter().position(recurses) else { return vec![body] };
    let Node::Or(or) = body[at].clone() else { return vec![body] };
    let with = |branch: &Conjunction| {
        let rest = body.iter().enumerate().filter(|(i, _)| *i != at).map(|(_, node)| node.clone());
        rest.chain(branch.iter().cloned()).collect::<Conjunction>()
    };
    or.branches.iter().flat_map(|branch| flatten(with(branch))).collect()
}

fn calls_table(body: &Conjunction) -> bool {
    body.iter().any(|node| match node {
        Node::Table(_) => true,
        Node::Or(or) => or.branches.iter().any(calls_table),
        _ => false,
    })
}

/// True for a vector of rules, `[[(name ?x) …] …]`. Converting it to a datum would lose which parts are lists.
fn is_rules(form: &annals_edn::Edn) -> bool {
    use annals_edn::Node::{List, Vector};
    let Vector(rules) = &form.node else { return false };
    let head = |rule: &annals_edn::Edn| match &rule.node {
        Vector(parts) => parts.first().is_some_and(|head| matches!(head.node, List(_))),
        _ => false,
    };
    rules.first().is_some_and(head)
}
