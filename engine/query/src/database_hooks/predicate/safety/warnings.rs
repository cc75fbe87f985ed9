//! Likely mistakes in a policy's predicate: unused parameters, unconnected variables and constant comparisons.

use annals_db::bootstrap::attr;
use annals_db::{Schema, Value, ValueType};

use super::claims::{Relation, type_of};
use super::flow::{Atom, Flow, Form, Values, Variable};
use crate::database_hooks::predicate::call::CallQuery;
use crate::functions::Function;
use crate::functions::policies::keys;
use crate::syntax::ast::VarId;
use crate::values::datum::Datum;

/// The warnings that do not depend on the caller's claims.
pub(super) fn of(flow: &Flow, call: &CallQuery, schema: &Schema, values: &Values) -> Vec<String> {
    let mut warnings = Vec::new();
    let named = || flow.variables.iter().filter_map(|var| Some((var, reported_name(var)?)));
    let unused = named().filter(|(var, _)| var.is_parameter && var.uses == 0).map(|(_, name)| name);
    for name in call.unused.iter().map(|name| name.as_str()).filter(|name| !is_exempt(name)).chain(unused) {
        warnings.push(format!(
            "the parameter {name} is not used, so it restricts nothing; check its spelling, list it in every \
             or-join and not-join that needs it, or replace it with _"
        ));
    }
    for (_, name) in named().filter(|(var, _)| !var.is_parameter && var.uses == 1) {
        warnings.push(format!(
            "the variable {name} is not connected to any other clause, so it matches anything; check its spelling \
             and the variables of or-join and not-join, or replace it with _"
        ));
    }
    warnings.extend(unconnected_caller(flow));
    warnings.extend(unknown_names(flow, schema, values));
    warnings.extend(flow.atoms.iter().filter_map(|atom| constant_comparison(flow, atom, values)));
    warnings
}

fn reported_name(variable: &Variable) -> Option<&str> {
    variable.name.as_ref().map(|name| name.as_str()).filter(|name| !is_exempt(name))
}

fn is_exempt(name: &str) -> bool {
    name.starts_with("?_") || name.starts_with("?annals/")
}

/// A warning if the predicate looks up its arguments, but no chain of clauses leads from any of them to the datom.
fn unconnected_caller(flow: &Flow) -> Option<String> {
    let mut reached: Vec<bool> = vec![false; flow.variables.len()];
    let mut open: Vec<VarId> = flow.parts.iter().map(|(_, var)| *var).collect();
    let atoms: Vec<Vec<VarId>> = flow.atoms.iter().map(Atom::vars).collect();
    while let Some(var) = open.pop() {
        if !std::mem::replace(&mut reached[var.0 as usize], true) {
            open.extend(atoms.iter().filter(|vars| vars.contains(&var)).flatten());
        }
    }
    if flow.parts.is_empty() || flow.inputs.iter().any(|input| reached[input.0 as usize]) {
        return None;
    }
    // A branch may be meant for callers who can read everything.
    let required = flow.atoms.iter().filter(|atom| !atom.site.is_alternative && !atom.site.is_negative);
    let patterns = required.filter(|atom| matches!(atom.form, Form::Pattern { .. }));
    let argument = patterns
        .flat_map(Atom::vars)
        .map(|var| flow.var(var))
        .find(|var| var.is_parameter && var.is_fixed)?;
    Some(format!(
        "the variable {} is not connected to the datom, so every caller for whom it matches has the same access",
        argument.describe()
    ))
}

/// A warning for each keyword that is compared with an ident, and is the name of nothing.
fn unknown_names(flow: &Flow, schema: &Schema, values: &Values) -> Vec<String> {
    let name_of = |atom: &Atom| match &atom.form {
        Form::Pattern { terms, attribute: Some(attribute) } if attribute.id == attr::IDENT => Some(terms[2]),
        _ => None,
    };
    let names: Vec<VarId> = flow.atoms.iter().filter_map(name_of).collect();
    let compared = flow.atoms.iter().flat_map(|atom| match &atom.form {
        Form::Call { function, args, .. }
            if matches!(function.name(), "=" | "not=" | "contains?")
                && args.iter().any(|arg| names.contains(arg)) =>
        {
            args.as_slice()
        }
        _ => &[],
    });
    let sought = names.iter().chain(compared).flat_map(|var| values.of(*var));
    let sought = sought.flat_map(|value| keys(value).unwrap_or_else(|| vec![value.clone()]));
    let warning = |value: Datum| match value.value()? {
        Value::Keyword(name) if schema.entid(name).is_none() => {
            Some(format!("nothing has the ident {name}, so the test for it always has the same result"))
        }
        _ => None,
    };
    sought.filter_map(warning).collect()
}

/// A warning if the result of a comparison follows from the types of its operands, or from their identity.
fn constant_comparison(flow: &Flow, atom: &Atom, values: &Values) -> Option<String> {
    let describe = |var: VarId| flow.var(var).describe();
    let (what, relation, x, y) = match &atom.form {
        Form::Pattern { terms: [_, _, v, _], attribute: Some(attribute) } if !attribute.is_ref() => {
            let sought = known_type(flow, *v, values).filter(|_| flow.var(*v).is_fixed)?;
            let stored = (attribute.ident.to_string(), attribute.value_type?);
            ("the pattern".to_owned(), Relation::Equality, stored, (describe(*v), sought))
        }
        Form::Call { function, args, .. } => {
            let (name, &[x, y]) = (function.name(), &args[..]) else { return None };
            if Relation::of(*function).is_some() || *function == Function::SameNumber {
                let is_literal = |var| flow.var(var).literal.is_some();
                if x == y || is_literal(x) && is_literal(y) {
                    return Some(format!(
                        "({name} {} {}) always has the same result",
                        describe(x),
                        describe(y)
                    ));
                }
            }
            let (relation, x_type) = match name {
                "contains?" | "get" => (Relation::Equality, key_type(flow, x, values)?),
                _ => (Relation::of(*function)?, known_type(flow, x, values)?),
            };
            (name.to_owned(), relation, (describe(x), x_type), (describe(y), known_type(flow, y, values)?))
        }
        _ => return None,
    };
    (!relation.relates(x.1, y.1)).then(|| {
        let is_name = [x.1, y.1].contains(&ValueType::Ref) && [x.1, y.1].contains(&ValueType::Keyword);
        let advice =
            if is_name { "; to test the name of an entity, write [?a :db/ident :the/name]" } else { "" };
        let (x, y) = (format!("{} ({})", x.0, type_name(x.1)), format!("{} ({})", y.0, type_name(y.1)));
        format!("{what} compares {x} with {y}, so it always has the same result{advice}")
    })
}

/// The type of all values of a variable. Claims have their own check.
fn known_type(flow: &Flow, var: VarId, values: &Values) -> Option<ValueType> {
    match flow.var(var) {
        Variable { is_claim: true, .. } => None,
        Variable { is_fixed: true, .. } => common_type(values.of(var)),
        variable => variable.value_type(),
    }
}

fn key_type(flow: &Flow, var: VarId, values: &Values) -> Option<ValueType> {
    common_type(
        &values
            .of(var)
            .iter()
            .filter(|_| !flow.var(var).is_claim)
            .filter_map(keys)
            .flatten()
            .collect::<Vec<_>>(),
    )
}

fn common_type(values: &[Datum]) -> Option<ValueType> {
    type_of(values.first()?).filter(|first| values.iter().all(|value| type_of(value) == Some(*first)))
}

fn type_name(ty: ValueType) -> &'static str {
    if ty == ValueType::Ref { "entity id" } else { ty.name() }
}
