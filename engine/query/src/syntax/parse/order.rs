//! `:order-by`, `:limit` and `:offset`.
//!
//! `:order-by` takes columns of `:find` or variables of `:with`, each optionally followed by `:asc` (the default) or
//! `:desc`, and by `:nil-first` or `:nil-last`. Brackets around them are allowed and ignored.

use annals_edn::{Edn, Error, Node};

use super::find::{column_fraction, known_operand};
use super::names::Names;
use super::sections::{Section, Sections};
use super::{called, invalid, is_symbol, variable};
use crate::batches::sort::SortKey;
use crate::functions::{Aggregate, PERCENTILE};
use crate::syntax::ast::{Find, FindElem, OrderKey, VarId};

const DIRECTIONS: &str = "the sort direction must be :asc or :desc";

/// The keys of `:order-by`.
pub(crate) fn order_by(
    sections: &Sections<'_>,
    find: &Find,
    with: &[VarId],
    names: &Names,
) -> Result<Vec<OrderKey>, Error> {
    let Some(part) = sections.order_by else { return Ok(Vec::new()) };
    let keys = sort_keys(part.forms, &mut |form| match form.as_keyword() {
        Some(_) => Err(invalid(form.span, DIRECTIONS)),
        None => column(form, find, with, names),
    })?;
    Ok(keys
        .iter()
        .map(|key| OrderKey {
            column: key.column,
            descending: key.descending,
            nil_is_greatest: key.nil_is_greatest,
        })
        .collect())
}

/// Whether the keyword `name` modifies the sort key before it.
pub(crate) fn is_sort_option(name: &str) -> bool {
    matches!(name, "asc" | "desc" | "nil-first" | "nil-last")
}

/// The sort keys of a query, a window or a pull. `column` reads one without its options.
pub(crate) fn sort_keys(
    forms: &[Edn],
    column: &mut dyn FnMut(&Edn) -> Result<usize, Error>,
) -> Result<Vec<SortKey>, Error> {
    // Each key, and whether nil is last if that is specified.
    let mut keys: Vec<(SortKey, Option<bool>)> = Vec::new();
    let mut flat = Vec::new();
    forms.iter().for_each(|form| flatten(form, &mut flat));
    for form in flat {
        match (&form.node, keys.last_mut()) {
            (Node::Keyword(word), Some((key, nil_is_last))) if is_sort_option(word.as_str()) => {
                match word.as_str() {
                    "asc" | "desc" => key.descending = word.as_str() == "desc",
                    word => *nil_is_last = Some(word == "nil-last"),
                }
            }
            (Node::Symbol(word), Some(_))
                if let word @ ("asc" | "desc") = word.as_str().to_lowercase().as_str() =>
            {
                return Err(invalid(form.span, DIRECTIONS).hint(format!("write :{word} with a colon")));
            }
            _ => keys.push((SortKey::compared(column(form)?, false), None)),
        }
    }
    let with_nil = |(key, nil_is_last): (SortKey, Option<bool>)| SortKey {
        nil_is_greatest: nil_is_last.is_some_and(|is_last| is_last != key.descending),
        ..key
    };
    Ok(keys.into_iter().map(with_nil).collect())
}

fn flatten<'a>(form: &'a Edn, into: &mut Vec<&'a Edn>) {
    match &form.node {
        Node::Vector(items) if called(form).is_none() => items.iter().for_each(|item| flatten(item, into)),
        _ => into.push(form),
    }
}

fn column(form: &Edn, find: &Find, with: &[VarId], names: &Names) -> Result<usize, Error> {
    let found = match variable(form) {
        Some(name) => names.known_var(name).and_then(|var| {
            let shown = |elem: &FindElem| matches!(elem, FindElem::Var(column, _) if *column == var);
            let hidden = || with.iter().position(|&kept| kept == var).map(|at| at + find.elements.len());
            find.elements.iter().position(shown).or_else(hidden)
        }),
        None => find.elements.iter().position(|elem| is_aggregate(form, elem, names)),
    };
    found.ok_or_else(|| {
        invalid(form.span, "invalid :order-by column")
            .hint("order by a variable or aggregate in :find, or by a variable in :with")
    })
}

/// Whether `form` is the aggregate of that column, written again.
fn is_aggregate(form: &Edn, elem: &FindElem, names: &Names) -> bool {
    let FindElem::Aggregate { aggregate, var, .. } = elem else { return false };
    let Some(items @ [head, args @ .., last]) = form.as_seq() else { return false };
    let same_var = known_operand(last, names) == Some(*var);
    if let (Aggregate::Stored(constant), true) = (aggregate, is_symbol(head, PERCENTILE)) {
        let known = &names.constants[*constant as usize].form;
        return same_var
            && column_fraction(&items[1..], form.span, names).is_ok_and(|it| Edn::double(it) == *known);
    }
    let number = match args {
        [] => None,
        [Edn { node: Node::Long(n), .. }] => Some(*n as u64),
        _ => return false,
    };
    let Some(name) = head.as_symbol() else { return false };
    if let Aggregate::Stored(constant) = aggregate {
        let spelled = names.constants[*constant as usize].form.as_seq().unwrap_or_default();
        return same_var && spelled.last().and_then(Edn::as_symbol) == Some(name);
    }
    same_var && Aggregate::resolve(name, number).is_ok_and(|found| found == *aggregate)
}

/// `:limit`; nil and -1 mean all.
pub(crate) fn limit(sections: &Sections<'_>) -> Result<Option<u64>, Error> {
    match sections.limit {
        None => Ok(None),
        Some(part) => match part.forms {
            [Edn { node: Node::Nil | Node::Long(-1), .. }] => Ok(None),
            _ => Ok(Some(whole(part, "limit")?)),
        },
    }
}

/// `:offset`
pub(crate) fn offset(sections: &Sections<'_>) -> Result<u64, Error> {
    sections.offset.map_or(Ok(0), |part| whole(part, "offset"))
}

fn whole(part: Section<'_>, name: &str) -> Result<u64, Error> {
    match part.forms {
        [Edn { node: Node::Long(n), .. }] if *n >= 0 => Ok(*n as u64),
        _ => Err(invalid(part.span, format!(":{name} requires a single non-negative integer"))),
    }
}
