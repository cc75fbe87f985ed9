//! `:limit ?n`, `:offset ?n` and `(percentile ?p ?x)`. The plan depends on them, so their inputs are written into the query.

use annals_edn::{Code, Edn, Error, Node};

use super::argument_shape::ArgumentShape;
use crate::functions::PERCENTILE;
use crate::syntax::ast::{Binding, Input, Query};
use crate::syntax::parse::order::is_sort_option;
use crate::syntax::parse::{called, invalid, is_symbol, parse_inputs, variable};
use crate::values::argument::Argument;
use crate::values::datum::Datum;
use crate::values::number::Number;

/// The inputs that have been written into a query, each with its value.
pub(super) type Counts = Vec<(usize, ArgumentShape)>;

/// `query` with the values of those inputs, if it has any.
pub(super) fn with_counts(query: &Edn, args: &[Argument]) -> Result<Option<(Edn, Counts)>, Error> {
    let mut section = "";
    let has_input = match &query.node {
        Node::Vector(items) | Node::List(items) => items.iter().any(|item| {
            section = section_after(item).unwrap_or(section);
            takes_input(section, item)
        }),
        Node::Map(entries) => {
            entries.iter().any(|(key, value)| takes_input(section_after(key).unwrap_or(""), value))
        }
        _ => false,
    };
    if !has_input {
        return Ok(None);
    }
    let mut writer = InputWriter { declared: parse_inputs(query)?, args, counts: Counts::new() };
    let mut written = query.clone();
    match &mut written.node {
        Node::Vector(items) | Node::List(items) => {
            let mut section = "";
            for (item, original) in items.iter_mut().zip(query.as_seq().unwrap_or_default()) {
                section = section_after(original).unwrap_or(section);
                writer.write(section, item)?;
            }
        }
        Node::Map(entries) => {
            entries
                .iter_mut()
                .try_for_each(|(key, value)| writer.write(section_after(key).unwrap_or(""), value))?;
        }
        _ => {}
    }
    Ok(Some((written, writer.counts)))
}

/// The section that `form` starts, if it does.
fn section_after(form: &Edn) -> Option<&str> {
    form.as_keyword().map(|name| name.as_str()).filter(|name| !is_sort_option(name))
}

/// Whether `form`, which is in `section`, has a variable where the plan needs a value.
fn takes_input(section: &str, form: &Edn) -> bool {
    match (section, called(form)) {
        ("limit" | "offset", _) => variable(form).is_some(),
        ("find" | "order-by", Some(call)) => {
            matches!(call, [head, fraction, _] if is_symbol(head, PERCENTILE) && variable(fraction).is_some())
        }
        ("find" | "order-by", None) => {
            form.as_seq().unwrap_or_default().iter().any(|item| takes_input(section, item))
        }
        _ => false,
    }
}

struct InputWriter<'a> {
    declared: Query,
    args: &'a [Argument],
    counts: Counts,
}

impl InputWriter<'_> {
    fn write(&mut self, section: &str, form: &mut Edn) -> Result<(), Error> {
        if !takes_input(section, form) {
            return Ok(());
        }
        let is_call = called(form).is_some();
        match &mut form.node {
            Node::Vector(items) | Node::List(items) if is_call => self.write_fraction(&mut items[1]),
            Node::Vector(items) | Node::List(items) => {
                items.iter_mut().try_for_each(|item| self.write(section, item))
            }
            _ => self.write_count(form),
        }
    }

    fn write_count(&mut self, form: &mut Edn) -> Result<(), Error> {
        let input = self.input(form)?;
        let count = self
            .args
            .get(input)
            .and_then(count_of)
            .ok_or_else(|| mismatch(form, "a non-negative integer"))?;
        form.node = Node::Long(count);
        self.counts.push((input, ArgumentShape::Count(count)));
        Ok(())
    }

    fn write_fraction(&mut self, form: &mut Edn) -> Result<(), Error> {
        let input = self.input(form)?;
        let fraction = self
            .args
            .get(input)
            .and_then(fraction_of)
            .ok_or_else(|| mismatch(form, "a fraction from 0 to 1"))?;
        form.node = Node::Double(fraction);
        self.counts.push((input, ArgumentShape::Fraction(fraction)));
        Ok(())
    }

    /// The number of the input that the variable `form` is.
    fn input(&self, form: &Edn) -> Result<usize, Error> {
        let binds = |input: &Input| match input {
            Input::Binding(Binding::Scalar(var), _) => Some(self.declared.name(*var)) == variable(form),
            _ => false,
        };
        self.declared.inputs.iter().position(binds).ok_or_else(|| {
            invalid(form.span, format!("{form} is not an input")).hint("add it to :in, or write a number")
        })
    }
}

fn mismatch(input: &Edn, expected: &str) -> Error {
    Error::new(Code::ArgsMismatch, format!("the input {input} must be {expected}")).at(input.span)
}

/// The value of an argument as the fraction of a percentile.
pub(super) fn fraction_of(argument: &Argument) -> Option<f64> {
    let fraction = match argument {
        Argument::Form(form) => number(form),
        Argument::Data(datum) => number(&datum.to_edn()),
        _ => None,
    };
    fraction.filter(|fraction| (0.0..=1.0).contains(fraction))
}

/// As [`integer`], for any number.
fn number(form: &Edn) -> Option<f64> {
    match &form.node {
        Node::Tagged(_, inner) => number(inner),
        Node::Str(digits) => digits.parse().ok(),
        _ => Some(Number::from_datum(&Datum::from_edn(form).ok()?).ok()?.to_f64()),
    }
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
