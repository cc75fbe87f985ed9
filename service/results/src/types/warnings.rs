//! Finds comparisons whose result follows from the types of their operands. As in Datomic, they are not errors.
//!
//! Only patterns that every row of a clause must match give a variable its type, so that a query which handles several
//! types in the branches of an `or` gets no warning.

use annals_db::identify::{free_literal, show};
use annals_db::internal::intended_literal;
use annals_db::{Attribute, ValueType};
use annals_edn::{Edn, Node};
use annals_query::ast::{
    Arg, Binding, Call, Clause, Input, Pattern, Query, SourceId, Term, VarId, visit_vars,
};
use annals_query::internal::are_comparable_types;
use annals_query::{Argument, CheckedQuery};

use super::uses::database;

const MAX_WARNINGS: usize = 10;

/// What is known about a variable or a constant.
#[derive(Clone, Copy)]
enum Operand<'a> {
    Unknown,
    /// It can be an ident or a lookup ref, even where a pattern uses it as a reference.
    Computed,
    /// A value of this attribute.
    Stored(&'a Attribute, ValueType),
    Literal(&'a Edn),
    /// An input. Inside an `or`, it may be meant for another branch.
    Input(&'a Edn),
}

struct Finder<'a> {
    query: &'a Query,
    arguments: &'a [Argument],
    vars: Vec<Operand<'a>>,
    warnings: Vec<String>,
}

/// The warnings about a query with these converted `arguments`.
#[must_use]
pub fn warnings(checked: &CheckedQuery, arguments: &[Argument]) -> Vec<String> {
    let query = &checked.query;
    let mut finder =
        Finder { query, arguments, vars: vec![Operand::Unknown; query.vars.len()], warnings: Vec::new() };
    for (input, argument) in query.inputs.iter().zip(arguments) {
        match (input, argument) {
            (Input::Binding(Binding::Scalar(var), _), Argument::Form(form)) => {
                *finder.var(*var) = Operand::Input(form);
            }
            (Input::Binding(binding, _), _) => {
                binding.vars().for_each(|var| *finder.var(var) = Operand::Computed)
            }
            _ => {}
        }
    }
    checked.given.iter().for_each(|given| *finder.var(given.resolved) = *finder.var(given.given));
    finder.conjunction(&query.clauses, false);
    for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
        branch.head.iter().for_each(|var| *finder.var(*var) = Operand::Computed);
        finder.conjunction(&branch.clauses, false);
    }
    finder.warnings
}

impl<'a> Finder<'a> {
    fn var(&mut self, var: VarId) -> &mut Operand<'a> {
        &mut self.vars[var.0 as usize]
    }

    fn conjunction(&mut self, clauses: &'a [Clause], is_branch: bool) {
        let mut replaced = Vec::new();
        for clause in clauses {
            let binds_identifiers = match clause {
                Clause::Function(..) | Clause::Rule(_) | Clause::Or(_) => true,
                Clause::Pattern(pattern) => self.attribute(pattern).is_none_or(|attribute| {
                    matches!(attribute.value_type, None | Some(ValueType::Keyword | ValueType::Tuple))
                }),
                Clause::Predicate(_) | Clause::Not(_) => false,
            };
            if binds_identifiers {
                visit_vars(clause, &mut |var| {
                    if matches!(self.var(var), Operand::Unknown) {
                        *self.var(var) = Operand::Computed;
                    }
                });
            }
        }
        for clause in clauses {
            if let Clause::Pattern(pattern) = clause
                && let Some((var, stored)) = self.pattern(pattern, is_branch)
            {
                replaced.push((var, std::mem::replace(self.var(var), stored)));
            }
        }
        for clause in clauses {
            match clause {
                Clause::Predicate(call) | Clause::Function(call, _) => self.call(call, is_branch),
                Clause::Not(not) => self.conjunction(&not.clauses, is_branch),
                Clause::Or(or) => or.branches.iter().for_each(|branch| self.conjunction(branch, true)),
                Clause::Pattern(_) | Clause::Rule(_) => {}
            }
        }
        replaced.into_iter().for_each(|(var, outer)| *self.var(var) = outer);
    }

    /// Checks the value of a pattern. Returns its variable if the pattern gives that a type.
    fn pattern(&mut self, pattern: &Pattern, is_branch: bool) -> Option<(VarId, Operand<'a>)> {
        let attribute = self.attribute(pattern)?;
        let ty = attribute.value_type?;
        let stored = Operand::Stored(attribute, ty);
        let value = match pattern.v() {
            Term::Var(var) => match *self.var(var) {
                Operand::Unknown => return Some((var, stored)),
                Operand::Computed => return (ty != ValueType::Ref).then_some((var, stored)),
                known => known,
            },
            Term::Const(id) => Operand::Literal(self.query.constant(id)),
            Term::Blank => return None,
        };
        // A pattern resolves identifiers, and reads a string or a symbol as a keyword.
        let is_converted = matches!(ty, ValueType::Ref | ValueType::Keyword | ValueType::Tuple)
            || matches!(value, Operand::Stored(_, ValueType::Ref));
        if !is_converted {
            self.compare("a pattern", (stored, value), false, is_branch);
        }
        None
    }

    fn attribute(&self, pattern: &Pattern) -> Option<&'a Attribute> {
        let Term::Const(name) = pattern.a() else { return None };
        let source = match (pattern.source, &self.query.sources[..]) {
            (SourceId::CALLER, [only]) => only,
            (id, sources) => sources.get(usize::from(id.0))?,
        };
        let schema = database(self.arguments, Some(source.input))?.schema();
        schema.attribute_of(self.query.constant(name).as_keyword()?).map(AsRef::as_ref)
    }

    fn call(&mut self, call: &Call, is_branch: bool) {
        let operand = |at: usize| match call.args.get(at) {
            Some(Arg::Var(var)) => self.vars[var.0 as usize],
            Some(Arg::Const(id)) => Operand::Literal(self.query.constant(*id)),
            _ => Operand::Unknown,
        };
        let (name, x, y) = (call.function.name(), operand(0), operand(1));
        match (name, x) {
            ("=" | "not=", _) => self.compare(name, (x, y), false, is_branch),
            ("<" | "<=" | ">" | ">=", _) => self.compare(name, (x, y), true, is_branch),
            ("contains?", Operand::Literal(Edn { node: Node::Set(items), .. })) => {
                let mismatch = |item| mismatch(name, (y, Operand::Literal(item)), false);
                if items.iter().all(|item| mismatch(item).is_some()) {
                    self.add(items.first().and_then(mismatch));
                }
            }
            ("nil?", Operand::Stored(attribute, _)) => {
                self.add(Some(format!(
                    "a value of {} is never nil; {}",
                    attribute.ident,
                    use_missing(attribute)
                )));
            }
            _ => {}
        }
    }

    fn compare(&mut self, what: &str, (x, y): (Operand<'_>, Operand<'_>), is_order: bool, is_branch: bool) {
        if !(is_branch && [x, y].iter().any(|operand| matches!(operand, Operand::Input(_)))) {
            self.add(mismatch(what, (x, y), is_order).or_else(|| mismatch(what, (y, x), is_order)));
        }
    }

    fn add(&mut self, warning: Option<String>) {
        if let Some(warning) =
            warning.filter(|new| self.warnings.len() < MAX_WARNINGS && !self.warnings.contains(new))
        {
            self.warnings.push(warning);
        }
    }
}

/// The warning if the first operand is a stored value, and the second has a type that it cannot be compared with.
fn mismatch(what: &str, operands: (Operand<'_>, Operand<'_>), is_order: bool) -> Option<String> {
    let (Operand::Stored(attribute, ty), other) = operands else { return None };
    let (other, advice) = match other {
        Operand::Stored(other, other_ty) if !are_comparable_types(ty, other_ty, is_order) => {
            let advice =
                are_comparable_types(ty, other_ty, true).then(|| "compare two variables with ==".to_owned());
            (format!("{} ({})", other.ident, other_ty.name()), advice)
        }
        Operand::Literal(form) | Operand::Input(form) if is_null(form) && ty != ValueType::Symbol => {
            (show(form), Some(use_missing(attribute)))
        }
        Operand::Literal(form) | Operand::Input(form) => {
            let other_ty = type_of(form).filter(|other| !are_comparable_types(ty, *other, is_order))?;
            let advice = match (ty, other_ty) {
                (ValueType::Ref, ValueType::Keyword | ValueType::Tuple) => {
                    Some(format!("match it in a pattern: [?e {} {}]", attribute.ident, show(form)))
                }
                (_, ValueType::Symbol) if show(form).starts_with(['<', '>', '=', '!']) => Some(format!(
                    "bind a variable and compare it: [?e {} ?x] [({form} ?x …)]",
                    attribute.ident
                )),
                _ => intended_literal(ty, form).map(|intended| format!("write {intended}")),
            };
            (format!("{} ({})", show(form), other_ty.name()), advice)
        }
        _ => return None,
    };
    let effect = if what == "a pattern" { "it never matches" } else { "its result is always the same" };
    let advice = advice.map_or_else(String::new, |advice| format!("; {advice}"));
    Some(format!("{what} compares {} ({}) with {other}, so {effect}{advice}", attribute.ident, ty.name()))
}

fn type_of(form: &Edn) -> Option<ValueType> {
    match form.node {
        // The usual input of a point read is not copied.
        Node::Str(_) => Some(ValueType::String),
        _ => free_literal(form).map(|value| value.value_type()),
    }
}

fn is_null(form: &Edn) -> bool {
    matches!(form.node, Node::Nil)
        || form.as_symbol().is_some_and(|name| name.as_str().eq_ignore_ascii_case("null"))
}

fn use_missing(attribute: &Attribute) -> String {
    format!("to find entities without a value, write [(missing? $ ?e {})]", attribute.ident)
}
