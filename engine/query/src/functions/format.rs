//! `format`, with the specifiers of `java.util.Formatter`, in English and UTC.
//!
//! Widths and precisions are limited, and the whole result is limited as every string is.

pub(super) mod dates;
mod numbers;
mod specifier;

use annals_db::Value;
use annals_edn::Error;

use super::refusal::wrong;
use super::text_builder::TextBuilder;
use super::{CallResult, text};
use crate::values::datum::Datum;
use specifier::{ArgumentIndex, Specifier};

pub(super) fn format(args: &[Datum]) -> CallResult {
    let (mut rest, values) = (text::text("format", &args[0])?, &args[1..]);
    let (mut made, mut next, mut previous) = (TextBuilder::default(), 0, None);
    while let Some(start) = rest.find('%') {
        made.push(&rest[..start])?;
        let specifier = Specifier::parse(&rest[start..])?;
        rest = &rest[start + specifier.source.len()..];
        let piece = match specifier.conversion {
            '%' => "%".to_owned(),
            'n' => "\n".to_owned(),
            _ => {
                previous = match specifier.argument {
                    ArgumentIndex::Next => values.get(next),
                    ArgumentIndex::Previous => previous,
                    ArgumentIndex::At(at) => values.get(at),
                };
                next += usize::from(specifier.argument == ArgumentIndex::Next);
                convert(&specifier, previous.ok_or_else(|| specifier.invalid("has no argument"))?)?
            }
        };
        made.push(&specifier.padded(if specifier.upper_case { piece.to_uppercase() } else { piece }))?;
    }
    made.push(rest)?;
    Ok(made.into_datum())
}

/// Formats one value according to its specifier, before padding with spaces.
fn convert(specifier: &Specifier<'_>, value: &Datum) -> Result<String, Error> {
    let truncated = |text: String| match specifier.precision {
        Some(most) => text.chars().take(most).collect(),
        None => text,
    };
    let mismatch = |wanted: &str| wrong("format", &format!("{wanted} for {}", specifier.source), value);
    match (specifier.conversion, value) {
        ('b', _) => Ok(truncated(value.truthy().to_string())),
        (_, Datum::Nil) => Ok(truncated("null".to_owned())),
        ('s', _) | ('c', Datum::Char(_)) => Ok(truncated(text::plain(value))),
        ('c', _) => Err(mismatch("a character")),
        ('t', Datum::Value(Value::Instant(ms) | Value::Long(ms))) => {
            dates::field(specifier.date_field, *ms).ok_or_else(|| specifier.invalid("is not supported"))
        }
        ('t', _) => Err(mismatch("an instant")),
        ('d' | 'x' | 'o', _) => numbers::integer(specifier, value).ok_or_else(|| {
            mismatch("an integer").hint("use %.0f for a double or a decimal, or %s for any value")
        }),
        _ => numbers::fractional(specifier, value)?.ok_or_else(|| {
            mismatch("a double or a decimal").hint("use %d for an integer, or convert it: [(bigdec ?x) ?y]")
        }),
    }
}
