//! Likely mistakes in a policy's predicate that are valid in a query: unused parameters, unconnected variables, unknown
//! values of `:db/ident` and constant comparisons.

use annals_db::bootstrap::attr;
use annals_db::{Schema, Value};

use super::claims::Relation;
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
    warnings.extend(flow.atoms.iter().filter_map(|atom| constant_comparison(flow, atom)));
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

/// A warning if a comparison has only literals, or the same variable twice.
fn constant_comparison(flow: &Flow, atom: &Atom) -> Option<String> {
    let Form::Call { function, args, .. } = &atom.form else { return None };
    let &[x, y] = &args[..] else { return None };
    let is_comparison = Relation::of(*function).is_some() || *function == Function::SameNumber;
    let is_constant = x == y || [x, y].iter().all(|var| flow.var(*var).literal.is_some());
    (is_comparison && is_constant).then(|| {
        let (x, y) = (flow.var(x).describe(), flow.var(y).describe());
        format!("({} {x} {y}) always has the same result", function.name())
    })
}
