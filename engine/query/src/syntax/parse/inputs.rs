//! `:in`, and the binding forms that inputs and functions share.

use annals_edn::{Code, Edn, Error, Node};

use super::names::Names;
use super::sections::Sections;
use super::{is_blank, is_symbol, source, variable};
use crate::syntax::ast::{At, Binding, Input};

/// The inputs; a query without `:in` has the one input `$`.
pub(crate) fn parse(sections: &Sections<'_>, names: &mut Names) -> Result<Vec<Input>, Error> {
    let Some(part) = sections.in_ else {
        let id = names.add_source(&annals_edn::Symbol::new("$"), 0);
        return Ok(vec![Input::Source(id, At::default())]);
    };
    let mut inputs = Vec::with_capacity(part.forms.len());
    for (at, form) in part.forms.iter().enumerate() {
        inputs.push(input(at, form, &inputs, names)?);
    }
    Ok(inputs)
}

fn input(number: usize, form: &Edn, before: &[Input], names: &mut Names) -> Result<Input, Error> {
    let at = At(form.span);
    if let Some(name) = source(form) {
        if names.sources.iter().any(|known| known.name == *name) {
            return Err(super::invalid(form.span, format!("duplicate input {name} in :in")));
        }
        return Ok(Input::Source(names.add_source(name, number), at));
    }
    match form.as_symbol() {
        Some(name) if name.as_str() == "%" => {
            match before.iter().any(|input| matches!(input, Input::Rules(_))) {
                true => Err(super::invalid(form.span, "duplicate input % in :in")),
                false => {
                    names.takes_rules = true;
                    Ok(Input::Rules(at))
                }
            }
        }
        Some(name) if variable(form).is_none() && !is_blank(form) => Ok(Input::Pull(name.clone(), at)),
        _ => {
            let binding = binding(form, names)?;
            if let Binding::Scalar(var) = binding {
                names.single_inputs.push(var);
            }
            Ok(Input::Binding(binding, at))
        }
    }
}

/// Parses `?x`, `_`, `[?x _]`, `[?x ...]`, or `[[?x _]]` and its equivalent `[[?x _] ...]`.
pub(crate) fn binding(form: &Edn, names: &mut Names) -> Result<Binding, Error> {
    if is_blank(form) {
        return Ok(Binding::Blank);
    }
    if let Some(name) = variable(form) {
        return Ok(Binding::Scalar(names.var(name)));
    }
    let Node::Vector(items) = &form.node else { return Err(not_a_binding(form)) };
    match items.as_slice() {
        [] => Err(not_a_binding(form)),
        [one, dots] if is_symbol(dots, "...") => match &one.node {
            // A collection of tuples is a relation.
            Node::Vector(row) if !row.is_empty() => Ok(Binding::Relation(slots(row, names)?)),
            _ => Ok(Binding::Collection(slot(one, names)?)),
        },
        [Edn { node: Node::Vector(row), .. }] if !row.is_empty() => Ok(Binding::Relation(slots(row, names)?)),
        items => Ok(Binding::Tuple(slots(items, names)?)),
    }
}

fn slots(items: &[Edn], names: &mut Names) -> Result<Vec<Option<crate::syntax::ast::VarId>>, Error> {
    items.iter().map(|item| slot(item, names)).collect()
}

fn slot(form: &Edn, names: &mut Names) -> Result<Option<crate::syntax::ast::VarId>, Error> {
    match variable(form) {
        Some(name) => Ok(Some(names.var(name))),
        None if is_blank(form) => Ok(None),
        None => Err(not_a_binding(form)),
    }
}

fn not_a_binding(form: &Edn) -> Error {
    Error::new(Code::NotABindingForm, "invalid binding form")
        .at(form.span)
        .hint("use ?x, [?x ?y], [?x ...] or [[?x ?y]]")
}
