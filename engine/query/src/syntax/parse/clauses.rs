//! The clauses of `:where` and of rules.

use annals_db::CompactSort;
use annals_edn::{Code, Edn, Error, Node, Span, Symbol};
use rustc_hash::FxHashSet;

use super::names::Names;
use super::{
    aggregate_hint, called, constructs, expressions, inputs, is_blank, is_symbol, plain_symbol, source, sql,
    variable,
};
use crate::functions::{Aggregate, Function, check_callee, decimal_constant};
use crate::syntax::ast::{Arg, At, Call, Clause, Not, Or, Pattern, RuleCall, SourceId, Term, VarId};
use crate::values::variable::VarSet;

/// A conjunction, in the order written.
pub(crate) fn conjunction(forms: &[Edn], names: &mut Names) -> Result<Vec<Clause>, Error> {
    let mut clauses = Vec::with_capacity(forms.len());
    for form in forms.iter().filter(|form| !is_empty_not(form)) {
        push(form, names, &mut clauses)?;
    }
    Ok(clauses)
}

/// The variable for `form`, which is a variable or a call, as the operand of an aggregate or a window. Appends the clauses
/// that compute it, unless an equal operand has them.
pub(super) fn operand(form: &Edn, names: &mut Names, clauses: &mut Vec<Clause>) -> Result<VarId, Error> {
    if let Some(name) = variable(form) {
        return Ok(names.var(name));
    }
    if called(form).is_none() {
        return Err(invalid(form, "expected a variable or a call")
            .hint("bind the value to a variable in an earlier clause"));
    }
    let name = expressions::operand_name(form);
    if names.known_var(&name).is_none() {
        expressions::reject_aggregate(form)?;
        push(&expressions::binding_clause(form.clone(), name.clone()), names, clauses)?;
    }
    Ok(names.var(&name))
}

/// Appends a clause, after those that compute its nested calls.
fn push(form: &Edn, names: &mut Names, clauses: &mut Vec<Clause>) -> Result<(), Error> {
    if let Some([call, rest @ ..]) = form.as_seq()
        && let Some([head, args @ ..]) = called(call)
        && is_symbol(head, constructs::WINDOW)
    {
        let window = constructs::window(form, (args, call.span), rest, names, clauses)?;
        clauses.push(window);
        return Ok(());
    }
    let flat = expressions::flatten(form, &names.calls)?;
    for form in flat.as_deref().unwrap_or(std::slice::from_ref(form)) {
        clauses.push(clause(form, names)?);
    }
    Ok(())
}

/// `(not)` excludes nothing.
fn is_empty_not(form: &Edn) -> bool {
    matches!(form.as_list(), Some([head]) if is_symbol(head, "not"))
}

/// Parses a clause. Its first element determines its kind, in round or square brackets alike.
fn clause(form: &Edn, names: &mut Names) -> Result<Clause, Error> {
    let Some(items) = form.as_seq() else {
        let hint = form.as_symbol().and_then(|word| sql::keyword_hint(word.as_str()));
        return Err(invalid(form, "invalid clause").hint(
            hint.unwrap_or("enclose each clause in its own brackets: :where [?e :some/attribute ?x]"),
        ));
    };
    let Some((first, rest)) = items.split_first() else { return Err(invalid(form, "empty clause")) };
    if let Some(call) = called(first) {
        return expression(form, call, first.span, rest, names);
    }
    let is_list = matches!(form.node, Node::List(_));
    let names_one = |items: &[Edn]| {
        items.first().and_then(plain_symbol).is_some_and(|name| is_list || names.names_clause(name))
            || constructs::parts(items).is_some()
    };
    match source(first) {
        Some(name) if is_list || names_one(rest) => scoped(form, name, first.span, rest, names),
        None if names_one(items) => compound(form, items, names),
        None if is_list && variable(first).is_none() && !is_blank(first) => {
            Err(invalid(form, "invalid clause").hint("enclose a function call in a vector: [(f ?x)]"))
        }
        _ => pattern(form, items, names),
    }
}

fn invalid(form: &Edn, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidClause, message).at(form.span)
}

/// `($source not …)` and similar forms, whose inner clauses read that source.
fn scoped(form: &Edn, name: &Symbol, at: Span, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let source = names.source(name, at)?;
    let outer = names.set_default(Some(source));
    let clause = compound(form, rest, names);
    names.set_default(outer);
    clause
}

fn compound(form: &Edn, items: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let [head, rest @ ..] = items else { return Err(invalid(form, "empty clause")) };
    let Some(name) = plain_symbol(head) else { return Err(invalid(form, "invalid clause")) };
    match name.as_str() {
        "not" => not(form, rest, names),
        "not-join" => not_join(form, rest, names),
        "or" => or(form, rest, names),
        "or-join" => or_join(form, rest, names),
        "and" => Err(invalid(form, "an and clause is allowed only inside or and or-join")
            .hint("remove the and; consecutive clauses already form a conjunction")),
        _ if let Some(parts) = constructs::parts(items) => constructs::clause(form, parts, names),
        _ => rule_call(form, name, rest, names),
    }
}

fn pattern(form: &Edn, items: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let (from, items) = match source(&items[0]) {
        Some(name) => (names.source(name, items[0].span)?, &items[1..]),
        None => (names.default_source(form.span)?, items),
    };
    if items.is_empty() {
        return Err(invalid(form, "empty pattern"));
    }
    if let Node::Vector(parts) = &items[0].node
        && parts.iter().any(|part| variable(part).is_some())
    {
        return Err(invalid(&items[0], "a lookup ref cannot contain a variable")
            .hint("match the entity with a separate pattern: [?e :a/name ?x]"));
    }
    let mut terms = Vec::with_capacity(items.len());
    for (position, item) in items.iter().enumerate() {
        terms.push(term(item, position == 1, names)?);
    }
    Ok(Clause::Pattern(Pattern { source: from, terms, at: At(form.span) }))
}

fn term(form: &Edn, structural: bool, names: &mut Names) -> Result<Term, Error> {
    match &form.node {
        Node::Nil => Err(invalid(form, "nil never matches a value")
            .hint("use _ to match any value, or missing? to test for a missing attribute")),
        _ if is_blank(form) => Ok(Term::Blank),
        Node::List(items)
            if items.iter().any(is_variable)
                && let Some(hint) = aggregate_hint(form) =>
        {
            Err(invalid(form, "an aggregate cannot appear in a pattern or a rule call").hint(hint))
        }
        _ => Ok(match variable(form) {
            Some(name) => Term::Var(names.var(name)),
            None => Term::Const(names.constant(form, structural)),
        }),
    }
}

fn expression(form: &Edn, items: &[Edn], at: Span, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let [head, args @ ..] = items else {
        return Err(invalid(form, "a call must start with a function name"));
    };
    let number = names.call();
    let (function, args) = match (plain_symbol(head), &head.node) {
        (Some(name), _) if expressions::is_pull(name) => pull(args, at, names)?,
        (Some(name), _) => {
            let function = Function::resolve(name, args.len()).map_err(|error| match error.code() {
                Code::UnknownFunction => unknown_function(error, name, names).at(head.span),
                _ => error.at(at),
            })?;
            let mut args = arguments(function, args, names)?;
            if matches!(function, Function::Principal | Function::Claim) {
                // The database value knows the actor.
                args.insert(0, Arg::Source(names.default_source(at)?));
            }
            (function, args)
        }
        (None, Node::Keyword(_) | Node::Set(_) | Node::Map(_)) => look_up(head, args, at, names)?,
        _ => {
            let hint = sql::infix_hint(items);
            return Err(invalid(form, "a call must start with a function name")
                .hint(hint.as_deref().unwrap_or("call the function by name; a variable cannot be called")));
        }
    };
    let call = Call { function, args, number, at: At(form.span) };
    match rest {
        [] => Ok(Clause::Predicate(call)),
        [binding] => Ok(Clause::Function(call, inputs::binding(binding, names)?)),
        _ => Err(invalid(form, "a call can have at most one binding form")),
    }
}

/// Parses `(:a/name ?map)` and `(#{1 2} ?x)` as calls of `get`.
fn look_up(head: &Edn, args: &[Edn], at: Span, names: &mut Names) -> Result<(Function, Vec<Arg>), Error> {
    let function = Function::resolve(&Symbol::new("get"), args.len() + 1).map_err(|error| error.at(at))?;
    let mut forms = args.to_vec();
    let is_key = matches!(head.node, Node::Keyword(_));
    forms.insert(usize::from(is_key), head.clone());
    Ok((function, arguments(function, &forms, names)?))
}

/// Parses `(pull $ pattern ?e)` as a nested query that pulls from that entity.
fn pull(args: &[Edn], at: Span, names: &mut Names) -> Result<(Function, Vec<Arg>), Error> {
    let [from, pattern, e] = args else {
        return Err(Error::new(Code::ArgsMismatch, "pull takes a database, a pattern and an entity")
            .at(at)
            .hint("write [(pull $ [:some/attribute] ?e) ?map], or (pull ?e [:some/attribute]) in :find"));
    };
    let mut inputs = vec![Edn::symbol("$"), Edn::symbol("?e")];
    let mut given = vec![from.clone(), e.clone()];
    let mut pattern = quoted(pattern).unwrap_or(pattern).clone();
    if variable(&pattern).is_some() {
        inputs.push(Edn::symbol("pattern"));
        given.push(std::mem::replace(&mut pattern, Edn::symbol("pattern")));
    }
    let pulled = Edn::list(vec![Edn::symbol("pull"), Edn::symbol("?e"), pattern]);
    let mut query = vec![Edn::keyword("find"), pulled, Edn::symbol("."), Edn::keyword("in")];
    query.append(&mut inputs);
    given.insert(0, Edn::vector(query));
    Ok((Function::Query, arguments(Function::Query, &given, names)?))
}

/// Adds a hint that an unknown function may be a rule.
fn unknown_function(error: Error, name: &Symbol, names: &Names) -> Error {
    const RULE: &str = "to call a rule, omit the outer brackets: (rule ?x)";
    let near = error.hint_text().filter(|hint| hint.starts_with("did you mean")).map(str::to_owned);
    match (names.takes_rules && !Aggregate::is_named(name), near) {
        (false, _) => error,
        (true, Some(near)) => error.hint(format!("{near} {RULE}")),
        (true, None) => error.hint(RULE),
    }
}

fn arguments(function: Function, forms: &[Edn], names: &mut Names) -> Result<Vec<Arg>, Error> {
    let mut args = Vec::with_capacity(forms.len());
    for (position, form) in forms.iter().enumerate() {
        let quoted = quoted(form);
        let arg = match (variable(form), source(form)) {
            (Some(name), _) => Arg::Var(names.var(name)),
            (_, Some(name)) => Arg::Source(names.source(name, form.span)?),
            _ if function == Function::Query && is_symbol(form, "%") => {
                return Err(invalid(form, "% cannot be passed to a nested query").hint(
                    "declare the rules as an ordinary input, :in $ ?rules, and pass that variable: \
                     [(q [… :in $ % …] $ ?rules) ?x]",
                ));
            }
            _ => {
                // Queries and rules are data that legitimately contains variables.
                if quoted.is_none() && function != Function::Query {
                    plain_data(form)?;
                }
                let named = form.as_symbol().and_then(decimal_constant);
                let data = quoted.or(named.as_ref()).unwrap_or(form);
                if function.takes_function(position, forms.len()) {
                    check_callee(data).map_err(|error| error.at(form.span))?;
                }
                Arg::Const(names.constant(data, function.decides_plan(position)))
            }
        };
        args.push(arg);
    }
    Ok(args)
}

/// Rejects a collection that contains a variable or a call. Treating it as data would silently give a wrong result.
fn plain_data(form: &Edn) -> Result<(), Error> {
    match &form.node {
        _ if variable(form).is_some() => Err(invalid(form, "a collection literal cannot contain a variable")
            .hint("build the collection with a function call: [(vector ?x 1) ?v]")),
        Node::List(items) if items.first().is_some_and(|head| is_symbol(head, "fn")) => {
            Err(invalid(form, "function literals are not supported in queries").hint(
                "pass a function name, or call the function for each element: \
                 [(identity ?xs) [?x ...]] [(* ?x ?x) ?y]",
            ))
        }
        _ if expressions::is_never_literal(form) => {
            Err(invalid(form, "a collection literal cannot contain a call")
                .hint("build the collection with a function call: [(vector (inc ?x) 1) ?v]"))
        }
        Node::List(items) | Node::Vector(items) | Node::Set(items) => items.iter().try_for_each(plain_data),
        Node::Map(entries) => {
            entries.iter().try_for_each(|(key, value)| plain_data(key).and_then(|()| plain_data(value)))
        }
        _ => Ok(()),
    }
}

fn is_variable(form: &Edn) -> bool {
    variable(form).is_some()
}

/// What `(quote x)` quotes.
pub(super) fn quoted(form: &Edn) -> Option<&Edn> {
    match called(form)? {
        [head, inner] if is_symbol(head, "quote") => Some(inner),
        _ => None,
    }
}

fn rule_call(form: &Edn, name: &Symbol, args: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let from = names.implied().unwrap_or(SourceId::CALLER);
    let args = args.iter().map(|arg| match source(arg) {
        Some(_) => {
            Err(invalid(form, "a database cannot be an argument of a rule").hint("write ($db rule ?x)"))
        }
        None => term(arg, false, names),
    });
    let args = args.collect::<Result<_, _>>()?;
    Ok(Clause::Rule(RuleCall { source: from, name: name.clone(), rule: usize::MAX, args, at: At(form.span) }))
}

fn not(form: &Edn, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let clauses = conjunction(rest, names)?;
    let join = written_vars(&clauses, names);
    Ok(Clause::Not(Not { join, clauses, at: At(form.span) }))
}

fn not_join(form: &Edn, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let [head, body @ ..] = rest else {
        return Err(invalid(form, "not-join requires a vector of variables followed by clauses"));
    };
    let (shared, required) = join_head(head, names)?;
    if required > 0 {
        return Err(invalid(head, "not-join takes a flat vector: all of its variables are required"));
    }
    let clauses = inside(&shared, names, |names| conjunction(body, names))?;
    let join = shared.into_iter().map(|(_, var)| var).collect();
    Ok(Clause::Not(Not { join, clauses, at: At(form.span) }))
}

fn or(form: &Edn, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    if rest.is_empty() {
        return Err(invalid(form, "an or clause requires at least one branch"));
    }
    let branches: Vec<Vec<Clause>> = rest.iter().map(|form| branch(form, names)).collect::<Result<_, _>>()?;
    let join = written_vars(&branches[0], names);
    let first: FxHashSet<VarId> = join.iter().copied().collect();
    for (clauses, branch_form) in branches.iter().zip(rest) {
        let vars: FxHashSet<VarId> = written_vars(clauses, names).into_iter().collect();
        if vars != first {
            return Err(different_vars(branch_form, &first, &vars, names));
        }
    }
    Ok(Clause::Or(Or { join, required: 0, branches, at: At(form.span) }))
}

fn different_vars(form: &Edn, first: &FxHashSet<VarId>, vars: &FxHashSet<VarId>, names: &Names) -> Error {
    let mut odd: Vec<&str> =
        first.symmetric_difference(vars).map(|var| names.vars[var.0 as usize].name.as_str()).collect();
    odd.compact().sort_unstable();
    invalid(form, format!("the branches of the or clause use different variables: {}", odd.join(" ")))
        .hint("list the join variables with or-join")
}

fn or_join(form: &Edn, rest: &[Edn], names: &mut Names) -> Result<Clause, Error> {
    let [head, body @ ..] = rest else {
        return Err(invalid(form, "or-join requires a vector of variables followed by branches"));
    };
    if body.is_empty() {
        return Err(invalid(form, "or-join requires at least one branch"));
    }
    let (shared, required) = join_head(head, names)?;
    let mut branches = Vec::with_capacity(body.len());
    for form in body {
        branches.push(inside(&shared, names, |names| branch(form, names))?);
    }
    let join = shared.into_iter().map(|(_, var)| var).collect();
    Ok(Clause::Or(Or { join, required, branches, at: At(form.span) }))
}

fn branch(form: &Edn, names: &mut Names) -> Result<Vec<Clause>, Error> {
    match &form.node {
        Node::List(items) | Node::Vector(items)
            if items.first().is_some_and(|head| is_symbol(head, "and")) =>
        {
            match items.len() {
                1 => Err(invalid(form, "empty and clause")),
                _ => conjunction(&items[1..], names),
            }
        }
        _ => {
            let mut clauses = Vec::new();
            push(form, names, &mut clauses).map(|()| clauses)
        }
    }
}

/// Parses `[?a ?b]` or `[[?a] ?b]`. Returns the variables and the number of leading ones that are required.
fn join_head(form: &Edn, names: &mut Names) -> Result<(Vec<(Symbol, VarId)>, usize), Error> {
    let Some(items) = form.as_seq() else {
        return Err(invalid(form, "the join variables must be in a vector"));
    };
    let (required, rest) = required_first(items);
    let mut shared: Vec<(Symbol, VarId)> = Vec::with_capacity(required.len() + rest.len());
    for item in required.iter().chain(rest) {
        let name = variable(item).ok_or_else(|| invalid(item, "expected a join variable"))?;
        if shared.iter().any(|(known, _)| known == name) {
            return Err(invalid(item, format!("duplicate join variable {name}")));
        }
        shared.push((name.clone(), names.var(name)));
    }
    Ok((shared, required.len()))
}

/// Splits a head into its required variables, which come first in their own brackets, and the others.
pub(crate) fn required_first(items: &[Edn]) -> (&[Edn], &[Edn]) {
    match items.split_first().map(|(first, rest)| (first.as_seq(), rest)) {
        Some((Some(required), rest)) => (required, rest),
        _ => (&[], items),
    }
}

/// Runs `parse` in a new scope that inherits only the `shared` variables.
fn inside<T>(
    shared: &[(Symbol, VarId)],
    names: &mut Names,
    parse: impl FnOnce(&mut Names) -> Result<T, Error>,
) -> Result<T, Error> {
    let outer = names.enter();
    shared.iter().for_each(|(name, var)| names.share(name, *var));
    let parsed = parse(names);
    names.leave(outer);
    parsed
}

/// [`free`] without the variables of the nested calls in `clauses`, which are local.
pub(super) fn written_vars(clauses: &[Clause], names: &Names) -> Vec<VarId> {
    let mut vars = free(clauses);
    if !vars.iter().any(|var| names.vars[var.0 as usize].is_generated()) {
        return vars;
    }
    // The guards of a policy can use the result of a call that is outside.
    let mut local = VarSet::default();
    crate::syntax::ast::visit_clauses(clauses, &mut |clause| {
        if let Clause::Function(_, binding) = clause {
            local.extend(binding.vars().filter(|var| names.vars[var.0 as usize].is_generated()));
        }
    });
    vars.retain(|var| !local.has(*var));
    vars
}

/// The variables that `clauses` share with their context, in order of appearance.
pub(crate) fn free(clauses: &[Clause]) -> Vec<VarId> {
    let (mut vars, mut seen) = (Vec::new(), VarSet::default());
    for clause in clauses {
        crate::syntax::ast::visit_vars(clause, &mut |var| vars.extend(seen.add(var).then_some(var)));
    }
    vars
}
