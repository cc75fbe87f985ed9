//! `:limit ?n` and `:offset ?n`. The plan depends on both, so their inputs are written into the query.

use annals_edn::{Code, Edn, Error, Node};

use crate::syntax::ast::{Binding, Input};
use crate::syntax::parse::{invalid, parse_inputs, variable};
use crate::values::argument::Argument;

/// The inputs that a query has as its limit or offset, each with its value.
pub(super) type Counts = Vec<(usize, i64)>;

/// `query` with the values of those inputs, if it has any.
pub(super) fn with_counts(query: &Edn, args: &[Argument]) -> Result<Option<(Edn, Counts)>, Error> {
    let is_input = |key: &Edn, value: &Edn| {
        key.as_keyword().is_some_and(|key| matches!(key.as_str(), "limit" | "offset"))
            && variable(value).is_some()
    };
    let places: Vec<usize> = match &query.node {
        Node::Vector(items) | Node::List(items) => {
            (1..items.len()).filter(|at| is_input(&items[at - 1], &items[*at])).collect()
        }
        Node::Map(entries) => {
            (0..entries.len()).filter(|at| is_input(&entries[*at].0, &entries[*at].1)).collect()
        }
        _ => Vec::new(),
    };
    if places.is_empty() {
        return Ok(None);
    }
    let (declared, mut query, mut counts) = (parse_inputs(query)?, query.clone(), Counts::new());
    for at in places {
        let form = match &mut query.node {
            Node::Vector(items) | Node::List(items) => &mut items[at],
            Node::Map(entries) => &mut entries[at].1,
            _ => continue,
        };
        let binds = |input: &Input| matches!(input, Input::Binding(Binding::Scalar(var), _) if Some(declared.name(*var)) == variable(form));
        let input = declared.inputs.iter().position(binds).ok_or_else(|| {
            invalid(form.span, format!("{form} is not an input")).hint("add it to :in, or write a number")
        })?;
        let count = args.get(input).and_then(count_of).ok_or_else(|| {
            Error::new(Code::ArgsMismatch, format!("the input {form} must be a non-negative integer"))
                .at(form.span)
        })?;
        form.node = Node::Long(count);
        counts.push((input, count));
    }
    Ok(Some((query, counts)))
}

/// The value of an argument as a number of rows.
pub(super) fn count_of(argument: &Argument) -> Option<i64> {
    let count = match argument {
        Argument::Form(form) => integer(form),
        Argument::Data(datum) => integer(&datum.to_edn()),
        _ => None,
    };
    count.filter(|count| *count >= 0)
}

/// A number without a type is still a tagged double or string here, because types are inferred from the prepared query.
fn integer(form: &Edn) -> Option<i64> {
    match &form.node {
        Node::Tagged(_, inner) => integer(inner),
        Node::Double(number) if number.fract() == 0.0 => Some(*number as i64),
        Node::Str(digits) => digits.parse().ok(),
        _ => form.as_long(),
    }
}
