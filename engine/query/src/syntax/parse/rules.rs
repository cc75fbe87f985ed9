//! Parses the rules passed for `%`: a vector of `[(name ?a ?b) clause …]`, a string that contains such a vector, or
//! nil.

use annals_edn::{Code, Edn, Error, Node, Symbol};
use rustc_hash::FxHashMap;

use super::names::Names;
use super::{aggregate_hint, clauses, plain_symbol, variable};
use crate::syntax::ast::{At, Branch, Clause, Rule, VarId, visit_clauses};

/// The parsed rules that are called, and the names of all rules.
pub(crate) struct Rules {
    pub(crate) called: Vec<Rule>,
    pub(crate) names: Vec<Symbol>,
}

/// Parses the rules that `clauses` call, directly or indirectly, grouped by name in call order. Errors in other rules
/// are ignored, because queries share rule sets. Validation finds components and recursion later.
pub(crate) fn parse(form: &Edn, names: &mut Names, clauses: &[Clause]) -> Result<Rules, Error> {
    let Node::Str(text) = &form.node else { return all(form, names, clauses) };
    // Spans in a quoted string do not refer to the enclosing text, so errors point at the whole string.
    let parsed = annals_edn::read_one(text).and_then(|rules| all(&rules.without_spans(), names, clauses));
    parsed.map_err(|error| error.without_span().at(form.span))
}

fn all(form: &Edn, names: &mut Names, clauses: &[Clause]) -> Result<Rules, Error> {
    let forms = match &form.node {
        Node::Nil => &[][..],
        Node::Set(items) => items,
        _ => form.as_seq().ok_or_else(|| {
            invalid(form, "expected a vector of rules")
                .hint("for example, [[(name ?a ?b) [?a :some/attribute ?b]]]")
        })?,
    };
    if forms.first().is_some_and(is_head) {
        return Err(invalid(form, "expected a vector of rules, found a single rule").hint(
            "enclose the rules in a vector, even a single one: [[(name ?a ?b) [?a :some/attribute ?b]]]",
        ));
    }
    let mut written: Vec<(&Symbol, Vec<RuleForms<'_>>)> = Vec::new();
    let mut places: FxHashMap<&Symbol, usize> = FxHashMap::default();
    for form in forms.iter().filter(|form| !is_nothing(form)) {
        let (name, rule) = RuleForms::of(form)?;
        let place = *places.entry(name).or_insert_with(|| {
            written.push((name, Vec::new()));
            written.len() - 1
        });
        written[place].1.push(rule);
    }
    let mut rules = Vec::new();
    let mut open = called(clauses);
    let mut at = 0;
    while let Some(name) = open.get(at) {
        at += 1;
        // Each rule is parsed once. An unknown name is reported at its call.
        let Some(place) = places.remove(name) else { continue };
        for rule in &written[place].1 {
            open.extend(called(add(written[place].0, rule, names, &mut rules)?));
        }
    }
    Ok(Rules { called: rules, names: written.into_iter().map(|(name, _)| name.clone()).collect() })
}

/// True for a rule head, such as `(name ?a ?b)`.
fn is_head(form: &Edn) -> bool {
    matches!(form.as_seq(), Some([name, vars @ ..]) if plain_symbol(name).is_some() && vars.iter().all(is_of_head))
}

/// `?a`, or `[?a]`
fn is_of_head(form: &Edn) -> bool {
    variable(form).is_some()
        || form.as_seq().is_some_and(|vars| vars.iter().all(|var| variable(var).is_some()))
}

/// True for `nil` and `[]`, which generated rule sets may contain.
fn is_nothing(form: &Edn) -> bool {
    matches!(form.node, Node::Nil) || form.as_seq().is_some_and(<[Edn]>::is_empty)
}

/// The names of the rules that clauses call.
fn called(clauses: &[Clause]) -> Vec<Symbol> {
    let mut names = Vec::new();
    visit_clauses(clauses, &mut |clause| {
        if let Clause::Rule(call) = clause {
            names.push(call.name.clone());
        }
    });
    names
}

fn invalid(form: &Edn, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidRule, message).at(form.span)
}

/// The forms of one rule, of which only the name has been parsed.
struct RuleForms<'a> {
    form: &'a Edn,
    head_form: &'a Edn,
    vars: &'a [Edn],
    body: &'a [Edn],
}

impl<'a> RuleForms<'a> {
    fn of(form: &'a Edn) -> Result<(&'a Symbol, RuleForms<'a>), Error> {
        let Some([head_form, body @ ..]) = form.as_seq() else {
            return Err(invalid(form, "a rule must be a vector of a head and clauses"));
        };
        let Some([name, vars @ ..]) = head_form.as_seq() else {
            return Err(invalid(form, "a rule must start with its head")
                .hint("a rule is a vector of a head and clauses: [(name ?a ?b) [?a :some/attribute ?b]]"));
        };
        let name = plain_symbol(name)
            .ok_or_else(|| invalid(head_form, "a rule head must start with the rule name"))?;
        Ok((name, RuleForms { form, head_form, vars, body }))
    }
}

/// Adds a rule and returns its clauses.
fn add<'r>(
    name: &Symbol,
    rule: &RuleForms<'_>,
    names: &mut Names,
    rules: &'r mut Vec<Rule>,
) -> Result<&'r [Clause], Error> {
    if matches!(name.as_str(), "not" | "not-join" | "or" | "or-join" | "and") {
        return Err(invalid(rule.head_form, format!("{name} is reserved and cannot be used as a rule name")));
    }
    if rule.body.is_empty() {
        return Err(invalid(rule.form, format!("rule {name} has no body")));
    }
    let outer = names.enter();
    let parsed = head(rule.vars, names).and_then(|head| Ok((head, clauses::conjunction(rule.body, names)?)));
    names.leave(outer);
    let (RuleHead { vars: head, at: head_at, required }, clauses) = parsed?;
    let branch = Branch { head, head_at, clauses, at: At(rule.form.span) };
    join(rules, name, branch, required, rule.head_form)
}

/// Adds a branch to the rule with its name, and returns its clauses.
fn join<'r>(
    rules: &'r mut Vec<Rule>,
    name: &Symbol,
    branch: Branch,
    required: usize,
    head_form: &Edn,
) -> Result<&'r [Clause], Error> {
    let arity = branch.head.len();
    let at = rules.iter().position(|rule| rule.name == *name).unwrap_or_else(|| {
        let (name, required) = (name.clone(), vec![false; arity]);
        let rule = Rule { name, arity, required, branches: vec![], component: 0, recursive: false };
        rules.push(rule);
        rules.len() - 1
    });
    let rule = &mut rules[at];
    if rule.arity != arity {
        let message = format!("rule {name} is defined with both {} and {arity} arguments", rule.arity);
        return Err(invalid(head_form, message));
    }
    rule.required[..required].iter_mut().for_each(|required| *required = true);
    rule.branches.push(branch);
    Ok(rule.branches.last().map_or(&[], |branch| &branch.clauses))
}

/// The variables of a head.
struct RuleHead {
    vars: Vec<VarId>,
    at: Vec<At>,
    /// the number of leading variables that are in brackets
    required: usize,
}

fn head(items: &[Edn], names: &mut Names) -> Result<RuleHead, Error> {
    if let Some((item, hint)) = items.iter().find_map(|item| Some((item, aggregate_hint(item)?))) {
        return Err(invalid(item, "an aggregate cannot appear in a rule head").hint(hint));
    }
    let (required, rest) = clauses::required_first(items);
    let mut vars: Vec<VarId> = Vec::with_capacity(required.len() + rest.len());
    for item in required.iter().chain(rest) {
        let Some(name) = variable(item) else {
            return Err(invalid(item, "a rule head can contain only variables")
                .hint("list the required variables first, in one vector"));
        };
        if names.known_var(name).is_some() {
            return Err(invalid(item, format!("duplicate variable {name} in the rule head")));
        }
        vars.push(names.var(name));
    }
    let at = required.iter().chain(rest).map(|item| At(item.span)).collect();
    Ok(RuleHead { vars, at, required: required.len() })
}
