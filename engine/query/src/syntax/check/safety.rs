//! The safety check: whether the clauses can be ordered so that each one's required variables are bound before it runs.
//!
//! The written order of the clauses does not matter. A clause can run as soon as its required variables are bound, and
//! it then binds the others. A clause that can never run is an error, and so is a variable that is never bound. A rule
//! is checked for every combination of bound arguments that it is called with.

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use crate::functions::Function;
use crate::syntax::ast::{
    Call, Clause, FindElem, Input, Or, Pattern, Query, RuleCall, SourceId, Term, VarId, visit_vars,
};
use crate::syntax::parse::free;

/// The maximum depth of a chain of rule calls, which protects the stack.
const MAX_CHAIN: usize = 200;

/// Which variables are bound, by number.
type BoundVariables = Vec<bool>;

/// Checks that every result variable is bound and every clause can run. `recent` lists the inputs with `since`.
pub(crate) fn check(query: &Query, databases: &[bool], recent: &[usize]) -> Result<(), Error> {
    let mut safety = Safety::new(query, databases, recent);
    let mut bound = vec![false; query.vars.len()];
    for input in &query.inputs {
        if let Input::Binding(binding, _) = input {
            binding.vars().for_each(|var| bound[var.0 as usize] = true);
        }
    }
    let mut named = bound.clone();
    for clause in &query.clauses {
        if safety.asks_nothing(clause, &named) {
            return Err(safety.explain(clause, &bound));
        }
        visit_vars(clause, &mut |var| named[var.0 as usize] = true);
    }
    for stage in query.clauses.split_inclusive(Clause::is_window) {
        if let Some(&first) = safety.run(stage, &mut bound)?.first() {
            return Err(safety.explain(&stage[first], &bound));
        }
    }
    for elem in &query.find.elements {
        if !bound[elem.var().0 as usize] {
            return Err(unbound(query, elem));
        }
    }
    match query.with.iter().find(|var| !bound[var.0 as usize]) {
        Some(var) => {
            let name = query.name(*var);
            Err(Error::new(Code::UnboundQueryVariables, format!("unbound variable {name}"))
                .with("variable", name)
                .hint("bind every variable of :with in :where"))
        }
        None => Ok(()),
    }
}

fn unbound(query: &Query, elem: &FindElem) -> Error {
    let (FindElem::Var(_, at) | FindElem::Pull { at, .. } | FindElem::Aggregate { at, .. }) = elem;
    let name = query.name(elem.var());
    Error::new(Code::UnboundQueryVariables, format!("unbound variable {name}"))
        .at(at.0)
        .with("variable", name)
        .hint(format!("bind {name} in :in, or in a :where clause outside any not or given clause"))
}

/// The safety of a rule for one set of bound arguments.
#[derive(Clone, Copy, PartialEq)]
enum RuleStatus {
    /// being checked, and assumed safe meanwhile
    Open,
    Safe,
    Unsafe,
}

/// A rule and which of its arguments are bound.
type BoundRule = (usize, Vec<bool>);

struct Safety<'a> {
    query: &'a Query,
    databases: &'a [bool],
    /// the inputs that are views with `since`
    recent: &'a [usize],
    /// the variables that are compared or that order a page, which selects a part of the log if they are transactions
    limited: Vec<VarId>,
    /// rules are called on databases, not on relations
    rules_read_databases: bool,
    known: FxHashMap<BoundRule, RuleStatus>,
    chain: usize,
    /// by rule: whether it can produce a row for some data
    productive: Vec<bool>,
    /// the rules currently being searched for the cause of an error
    explained: Vec<usize>,
}

/// Finds the productive rules: those with a branch that calls only productive rules. A rule without a base case, even
/// if it recurses through others, never produces a first row.
fn productive(query: &Query) -> Vec<bool> {
    fn starts(clauses: &[Clause], known: &[bool]) -> bool {
        clauses.iter().all(|clause| match clause {
            Clause::Rule(call) => known[call.rule],
            Clause::Or(or) => or.branches.iter().any(|branch| starts(branch, known)),
            _ => true,
        })
    }
    let mut known = vec![false; query.rules.len()];
    loop {
        let new = |(at, rule): (usize, &crate::syntax::ast::Rule)| {
            (!known[at] && rule.branches.iter().any(|branch| starts(&branch.clauses, &known))).then_some(at)
        };
        let found: Vec<usize> = query.rules.iter().enumerate().filter_map(new).collect();
        if found.is_empty() {
            return known;
        }
        found.into_iter().for_each(|at| known[at] = true);
    }
}

/// The variables of the top-level comparisons, and the first sort key of a query with a limit.
fn limited(query: &Query) -> Vec<VarId> {
    let compared = query.clauses.iter().filter_map(|clause| match clause {
        Clause::Predicate(call) if matches!(call.function, Function::Compare(_) | Function::Equal) => {
            Some(call.vars())
        }
        _ => None,
    });
    let key = query.order_by.first().filter(|_| query.limit.is_some());
    compared
        .flatten()
        .chain(key.and_then(|key| query.find.elements.get(key.column)).map(FindElem::var))
        .collect()
}

impl<'a> Safety<'a> {
    fn new(query: &'a Query, databases: &'a [bool], recent: &'a [usize]) -> Safety<'a> {
        let mut rules_read_databases = true;
        super::calls::visit(&query.clauses, &mut |clause| {
            if let Clause::Rule(call) = clause
                && call.source != SourceId::CALLER
            {
                rules_read_databases &= databases.get(call.source.0 as usize) == Some(&true);
            }
            Ok(())
        })
        .expect("the visitor refuses nothing");
        let (known, explained) = (FxHashMap::default(), Vec::new());
        let productive = productive(query);
        let limited = limited(query);
        Safety {
            query,
            databases,
            recent,
            limited,
            rules_read_databases,
            known,
            chain: 0,
            productive,
            explained,
        }
    }

    /// Runs the clauses that can run, and returns the indexes of the others. Rule calls go last, so that as many of
    /// their arguments as possible are bound.
    fn run(&mut self, clauses: &[Clause], bound: &mut BoundVariables) -> Result<Vec<usize>, Error> {
        let mut pending: Vec<usize> = (0..clauses.len()).collect();
        loop {
            let before = pending.len();
            for calls in [false, true] {
                let mut left = Vec::with_capacity(pending.len());
                for &at in &pending {
                    let clause = &clauses[at];
                    let turn = matches!(clause, Clause::Rule(_)) == calls;
                    match turn && self.ready(clause, bound)? {
                        true => visit_vars(clause, &mut |var| bound[var.0 as usize] = true),
                        false => left.push(at),
                    }
                }
                let progress = left.len() < pending.len();
                pending = left;
                if progress {
                    break;
                }
            }
            if pending.is_empty() || pending.len() == before {
                return Ok(pending);
            }
        }
    }

    fn ready(&mut self, clause: &Clause, bound: &BoundVariables) -> Result<bool, Error> {
        let is_bound = |var: VarId| bound[var.0 as usize];
        match clause {
            Clause::Pattern(pattern) => Ok(self.pattern_ready(pattern, bound)),
            Clause::Predicate(call) | Clause::Function(call, _) => Ok(call.vars().all(is_bound)),
            Clause::Not(not) => {
                if !not.join.iter().copied().all(is_bound) {
                    return Ok(false);
                }
                Ok(self.run(&not.clauses, &mut only(bound, &not.join))?.is_empty())
            }
            Clause::Or(or) => Ok(self.unready_branch(or, bound)?.is_none()),
            Clause::Rule(call) => self.call_ready(call, bound),
            Clause::Optional(optional) => {
                if !optional.keys.iter().copied().all(is_bound) {
                    return Ok(false);
                }
                let mut inside = only(bound, &Vec::from_iter(optional.join()));
                let stuck = self.run(&optional.clauses, &mut inside)?;
                Ok(stuck.is_empty() && optional.outputs.iter().all(|var| inside[var.0 as usize]))
            }
            Clause::Given(given) => {
                let mut inside = only(bound, &Vec::from_iter(given.join()));
                Ok(given.join().all(is_bound) && self.run(&given.clauses, &mut inside)?.is_empty())
            }
            Clause::Window(over) => Ok(over.window.vars().all(is_bound)),
        }
    }

    /// True for `[?e _ _]`, which matches every entity, if nothing before it mentions `?e`.
    fn asks_nothing(&self, clause: &Clause, named: &BoundVariables) -> bool {
        let Clause::Pattern(pattern) = clause else { return false };
        let [Term::Var(e), rest @ ..] = pattern.terms.as_slice() else { return false };
        let reads_database = self.databases.get(usize::from(pattern.source.0)).copied().unwrap_or(false);
        let blank = rest.len() >= 2 && rest.iter().all(|term| *term == Term::Blank);
        reads_database && blank && !named[e.0 as usize] && !self.selects_transactions(pattern)
    }

    fn pattern_ready(&self, pattern: &Pattern, bound: &BoundVariables) -> bool {
        let reads_database = match pattern.source {
            SourceId::CALLER => self.rules_read_databases,
            SourceId(at) => self.databases[at as usize],
        };
        let known = |term: &Term| match term {
            Term::Var(var) => bound[var.0 as usize],
            Term::Const(_) => true,
            Term::Blank => false,
        };
        !reads_database || pattern.terms.iter().any(known) || self.selects_transactions(pattern)
    }

    fn selects_transactions(&self, pattern: &Pattern) -> bool {
        // A rule can be called on any source.
        let is_read = |at: &usize| pattern.source == SourceId::CALLER || *at == usize::from(pattern.source.0);
        let mut sources =
            (0..self.query.sources.len()).filter(is_read).map(|at| self.query.sources[at].input);
        (!self.recent.is_empty() && sources.all(|input| self.recent.contains(&input)))
            || matches!(pattern.term(3), Term::Var(tx) if self.limited.contains(&tx))
    }

    /// The first branch that cannot run, with the variables that it leaves unbound.
    fn unready_branch(
        &mut self,
        or: &Or,
        bound: &BoundVariables,
    ) -> Result<Option<(usize, Vec<VarId>)>, Error> {
        let free = |vars: &[VarId], bound: &BoundVariables| -> Vec<VarId> {
            vars.iter().copied().filter(|var| !bound[var.0 as usize]).collect()
        };
        let missing = free(&or.join[..or.required], bound);
        if !missing.is_empty() {
            return Ok(Some((0, missing)));
        }
        for (at, branch) in or.branches.iter().enumerate() {
            let mut inside = only(bound, &or.join);
            let stuck = self.run(branch, &mut inside)?;
            let missing = free(&or.join, &inside);
            if !stuck.is_empty() || !missing.is_empty() {
                return Ok(Some((at, missing)));
            }
        }
        Ok(None)
    }

    fn call_ready(&mut self, call: &RuleCall, bound: &BoundVariables) -> Result<bool, Error> {
        let adornment: Vec<bool> = call.args.iter().map(|arg| is_given(arg, bound)).collect();
        let rule = &self.query.rules[call.rule];
        if rule.required.iter().zip(&adornment).any(|(required, bound)| *required && !bound) {
            return Ok(false);
        }
        self.rule_safe((call.rule, adornment))
    }

    fn rule_safe(&mut self, adorned: BoundRule) -> Result<bool, Error> {
        match self.known.get(&adorned) {
            Some(RuleStatus::Safe | RuleStatus::Open) => return Ok(true),
            Some(RuleStatus::Unsafe) => return Ok(false),
            None => {}
        }
        if self.chain == MAX_CHAIN {
            let message = format!("rule calls exceed the maximum depth of {MAX_CHAIN}");
            return Err(Error::new(Code::QueryTooComplex, message));
        }
        self.known.insert(adorned.clone(), RuleStatus::Open);
        self.chain += 1;
        let safe = self.branches_safe(&adorned);
        self.chain -= 1;
        let safe = safe?;
        if !safe {
            // Rules found safe in the meantime may have relied on this one.
            self.known.retain(|_, status| *status != RuleStatus::Safe);
        }
        self.known.insert(adorned, if safe { RuleStatus::Safe } else { RuleStatus::Unsafe });
        Ok(safe)
    }

    fn branches_safe(&mut self, adorned: &BoundRule) -> Result<bool, Error> {
        let query = self.query;
        let (rule, adornment) = (&query.rules[adorned.0], &adorned.1);
        for branch in &rule.branches {
            let mut bound = vec![false; query.vars.len()];
            for (var, given) in branch.head.iter().zip(adornment) {
                bound[var.0 as usize] = *given;
            }
            let stuck = self.run(&branch.clauses, &mut bound)?;
            if !stuck.is_empty() || branch.head.iter().any(|var| !bound[var.0 as usize]) {
                return Ok(false);
            }
        }
        Ok(self.productive[adorned.0] || adornment.iter().all(|bound| *bound))
    }

    /// The error for a clause that can never run.
    fn explain(&mut self, clause: &Clause, bound: &BoundVariables) -> Error {
        if let Clause::Rule(call) = clause
            && !self.explained.contains(&call.rule)
        {
            self.explained.push(call.rule);
            let fault = self.fault_of_rule(call, bound);
            self.explained.pop();
            if let Some(error) = fault {
                return error.at(call.at.0);
            }
        }
        if let Some(error) = self.fault_of_construct(clause, bound) {
            return error;
        }
        let mut missing: Vec<&str> = Vec::new();
        visit_vars(clause, &mut |var| {
            let name = self.query.name(var).as_str();
            if !bound[var.0 as usize] && !missing.contains(&name) {
                missing.push(name);
            }
        });
        let names = missing.join(" ");
        let (message, hint) = match clause {
            Clause::Pattern(_) => (
                "the pattern would scan the whole database".to_owned(),
                "specify an attribute, bind one of the pattern's variables, or select transactions with since",
            ),
            Clause::Predicate(call) | Clause::Function(call, _) => {
                let unbound = self.names(call.vars(), bound);
                (
                    format!("{unbound} is not bound in the call to {}", call_name(call)),
                    "bind it with a pattern or an input",
                )
            }
            Clause::Window(over) => (
                format!("{} is not bound in the call to over", self.names(over.window.vars(), bound)),
                "a window sees the rows of the clauses before it; bind it there",
            ),
            Clause::Optional(_) | Clause::Given(_) => {
                (format!("the clause does not bind {names}"), "bind it with a pattern or an input")
            }
            Clause::Not(not) => match not.join.iter().all(|var| bound[var.0 as usize]) {
                true => (
                    self.inside(&not.clauses, &only(bound, &not.join)),
                    "a not clause is evaluated as a separate query",
                ),
                false => (
                    format!("{names} is not bound outside the not clause"),
                    "bind it outside the not clause, or list the join variables with not-join",
                ),
            },
            Clause::Or(_) => (
                format!(
                    "a branch of the or clause does not bind {}",
                    if names.is_empty() { "its required variables" } else { &names }
                ),
                "bind each join variable in every branch, or outside the or clause",
            ),
            Clause::Rule(call) if names.is_empty() || self.requires_blank(call) => (
                format!("rule {} requires a bound argument, but the call passes _", call.name),
                "pass a variable that another clause binds, or bind the argument in the rule",
            ),
            Clause::Rule(call) => (
                format!("{} is not bound in the call to rule {}", self.required(call, bound), call.name),
                "bind the argument with a pattern or an input, or pass a constant",
            ),
        };
        Error::new(Code::InsufficientBinding, message).at(clause.span()).hint(hint)
    }

    /// The error for an `optional` or a `given` that can never run.
    fn fault_of_construct(&mut self, clause: &Clause, bound: &BoundVariables) -> Option<Error> {
        let (name, missing, body) = match clause {
            Clause::Optional(it) => ("optional", self.names(it.keys.iter().copied(), bound), &it.clauses),
            Clause::Given(it) => ("given", self.names(it.join(), bound), &it.clauses),
            _ => return None,
        };
        if !missing.is_empty() {
            let error = Error::new(
                Code::InsufficientBinding,
                format!("{missing} is not bound outside the {name} clause"),
            );
            return Some(error.at(clause.span()).hint("bind it with a pattern or an input"));
        }
        let mut inside = only(bound, &free(std::slice::from_ref(clause)));
        let stuck = *self.run(body, &mut inside).ok()?.first()?;
        Some(self.explain(&body[stuck], &inside))
    }

    /// An error in the rule rather than in its call: a clause that cannot run even with all arguments bound, or an
    /// argument that no clause uses.
    fn fault_of_rule(&mut self, call: &RuleCall, bound: &BoundVariables) -> Option<Error> {
        let query = self.query;
        for branch in &query.rules[call.rule].branches {
            let mut inside = vec![false; query.vars.len()];
            branch.head.iter().for_each(|var| inside[var.0 as usize] = true);
            let stuck = self.run(&branch.clauses, &mut inside).ok()?;
            let stuck = stuck.into_iter().map(|at| &branch.clauses[at]);
            if let Some(clause) = stuck.min_by_key(|clause| matches!(clause, Clause::Rule(_))) {
                return Some(self.explain(clause, &inside));
            }
            let used = free(&branch.clauses);
            let free = |(var, arg): (&VarId, &Term)| !is_given(arg, bound) && !used.contains(var);
            if let Some(at) = branch.head.iter().zip(&call.args).position(free) {
                let name = query.name(branch.head[at]);
                let message = format!("unbound variable {name} in rule {}", call.name);
                return Some(
                    Error::new(Code::InsufficientBinding, message)
                        .at(branch.head_at[at].0)
                        .hint(format!("bind {name} in a clause of the rule, or before calling the rule")),
                );
            }
        }
        None
    }

    /// True if the call passes `_` for an argument that the rule requires to be bound.
    fn requires_blank(&self, call: &RuleCall) -> bool {
        let required = &self.query.rules[call.rule].required;
        call.args.iter().zip(required).any(|(arg, required)| *required && *arg == Term::Blank)
    }

    /// The names of the unbound required arguments or, if there are none, of all unbound arguments.
    fn required(&self, call: &RuleCall, bound: &BoundVariables) -> String {
        let rule = &self.query.rules[call.rule];
        let unbound = call.args.iter().zip(&rule.required).filter_map(|(arg, required)| match arg {
            Term::Var(var) if !bound[var.0 as usize] => Some((*var, *required)),
            _ => None,
        });
        let any = unbound.clone().any(|(_, required)| required);
        self.names(unbound.filter(|(_, required)| !any || *required).map(|(var, _)| var), bound)
    }

    fn names(&self, vars: impl Iterator<Item = VarId>, bound: &BoundVariables) -> String {
        let unbound = vars.filter(|var| !bound[var.0 as usize]).map(|var| self.query.name(var).as_str());
        unbound.collect::<Vec<_>>().join(" ")
    }

    /// The error message for the body of a `not` whose join variables are all bound.
    fn inside(&mut self, clauses: &[Clause], bound: &BoundVariables) -> String {
        let mut bound = bound.clone();
        match self.run(clauses, &mut bound) {
            Ok(stuck) => match stuck.first() {
                Some(&first) => self.explain(&clauses[first], &bound).message().to_owned(),
                None => "the not clause cannot be evaluated".to_owned(),
            },
            Err(error) => error.message().to_owned(),
        }
    }
}

fn call_name(call: &Call) -> &'static str {
    call.function.name()
}

fn is_given(arg: &Term, bound: &BoundVariables) -> bool {
    match arg {
        Term::Var(var) => bound[var.0 as usize],
        Term::Const(_) => true,
        Term::Blank => false,
    }
}

/// `bound` restricted to `vars`.
fn only(bound: &BoundVariables, vars: &[VarId]) -> BoundVariables {
    let mut inside = vec![false; bound.len()];
    vars.iter().for_each(|var| inside[var.0 as usize] = bound[var.0 as usize]);
    inside
}
