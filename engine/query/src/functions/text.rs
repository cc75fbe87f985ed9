//! Scalar functions on strings and names. String positions count characters (code points).

use std::fmt::{Debug, LowerExp};
use std::sync::Arc;

use annals_db::Value;
use annals_db::without_case_and_accents;
use annals_edn::{Error, Keyword, Symbol};

use super::refusal::wrong;
use super::text_builder::TextBuilder;
use crate::functions::CallResult;
use crate::values::datum::Datum;
use crate::values::saturating_usize;

/// The text of a string.
pub(super) fn text<'a>(function: &str, datum: &'a Datum) -> Result<&'a str, Error> {
    match datum {
        Datum::Value(Value::String(text)) => Ok(text),
        _ => Err(wrong(function, "a string", datum)),
    }
}

/// A string that sorts without regard to case and accents.
pub(super) fn sort_key(args: &[Datum]) -> CallResult {
    Ok(Datum::text(&without_case_and_accents(text("sort-key", &args[0])?)))
}

fn is(args: &[Datum], test: fn(&Value) -> bool) -> CallResult {
    Ok(Datum::bool(args[0].value().is_some_and(test)))
}

pub(super) fn is_string(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::String(_)))
}

pub(super) fn is_keyword(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Keyword(_)))
}

pub(super) fn is_symbol(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Symbol(_)))
}

pub(super) fn is_boolean(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Boolean(_)))
}

pub(super) fn is_inst(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Instant(_)))
}

pub(super) fn is_uuid(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Uuid(_)))
}

pub(super) fn is_uri(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Uri(_)))
}

pub(super) fn is_bytes(args: &[Datum]) -> CallResult {
    is(args, |value| matches!(value, Value::Bytes(_)))
}

pub(super) fn is_char(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(matches!(args[0], Datum::Char(_))))
}

/// Tests for a keyword or a symbol, as the flags allow. `qualified` requires or forbids a namespace.
fn is_name(datum: &Datum, keyword: bool, symbol: bool, qualified: Option<bool>) -> CallResult {
    let namespaced = match datum {
        Datum::Value(Value::Keyword(name)) if keyword => Some(name.namespace().is_some()),
        Datum::Value(Value::Symbol(name)) if symbol => Some(name.namespace().is_some()),
        _ => None,
    };
    Ok(Datum::bool(namespaced.is_some_and(|found| qualified.is_none_or(|wanted| wanted == found))))
}

pub(super) fn is_ident(args: &[Datum]) -> CallResult {
    is_name(&args[0], true, true, None)
}

pub(super) fn is_simple_ident(args: &[Datum]) -> CallResult {
    is_name(&args[0], true, true, Some(false))
}

pub(super) fn is_qualified_ident(args: &[Datum]) -> CallResult {
    is_name(&args[0], true, true, Some(true))
}

pub(super) fn is_simple_keyword(args: &[Datum]) -> CallResult {
    is_name(&args[0], true, false, Some(false))
}

pub(super) fn is_qualified_keyword(args: &[Datum]) -> CallResult {
    is_name(&args[0], true, false, Some(true))
}

pub(super) fn is_simple_symbol(args: &[Datum]) -> CallResult {
    is_name(&args[0], false, true, Some(false))
}

pub(super) fn is_qualified_symbol(args: &[Datum]) -> CallResult {
    is_name(&args[0], false, true, Some(true))
}

pub(super) fn inst_ms(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Value(Value::Instant(ms)) => Ok(Datum::long(*ms)),
        datum => Err(wrong("inst-ms", "an instant", datum)),
    }
}

/// `str` of one argument: a string is unchanged, nil is empty, and anything else is printed.
pub(crate) fn plain(datum: &Datum) -> String {
    match datum {
        Datum::Nil => String::new(),
        Datum::Char(char) => char.to_string(),
        Datum::Value(Value::String(text) | Value::Uri(text)) => text.to_string(),
        Datum::Value(Value::BigInt(x)) => x.to_string(),
        Datum::Value(Value::BigDec(_)) => datum.to_edn().to_string().trim_end_matches('M').to_owned(),
        Datum::Value(Value::Double(x)) => floating(x, *x),
        Datum::Value(Value::Float(x)) => floating(x, f64::from(*x)),
        Datum::Value(Value::Uuid(_)) => unquoted(datum, "#uuid "),
        Datum::Value(Value::Instant(_)) => unquoted(datum, "#inst "),
        Datum::Regex(text) => text.to_string(),
        _ => datum.to_edn().to_string(),
    }
}

/// Formats a floating-point `number`, whose value is `size`, as Java does: `1.0`, `1.0E21`, `Infinity`.
fn floating(number: &(impl Debug + LowerExp), size: f64) -> String {
    let plain = size == 0.0 || (1e-3..1e7).contains(&size.abs());
    if size.is_nan() || plain {
        return format!("{number:?}");
    }
    if size.is_infinite() {
        return if size > 0.0 { "Infinity".to_owned() } else { "-Infinity".to_owned() };
    }
    let shortest = format!("{number:e}");
    let (digits, exponent) = shortest.split_once('e').unwrap_or((&shortest, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    format!("{digits}{point}E{exponent}")
}

/// The text inside a tagged literal.
fn unquoted(datum: &Datum, tag: &str) -> String {
    let written = datum.to_edn().to_string();
    written.trim_start_matches(tag).trim_matches('"').to_owned()
}

pub(super) fn str(args: &[Datum]) -> CallResult {
    match args {
        [one] => Ok(Datum::text(&plain(one))),
        _ => {
            let mut made = TextBuilder::default();
            args.iter().try_for_each(|arg| made.push(&plain(arg)))?;
            Ok(made.into_datum())
        }
    }
}

pub(super) fn subs(args: &[Datum]) -> CallResult {
    let whole = text("subs", &args[0])?;
    let index = |datum: &Datum| match datum {
        Datum::Value(Value::Long(n)) if *n >= 0 => Ok(saturating_usize(*n as u64)),
        _ => Err(wrong("subs", "indexes within the string", datum)),
    };
    let start = index(&args[1])?;
    let len = whole.chars().count();
    let end = args.get(2).map_or(Ok(len), index)?;
    if start > end || end > len {
        return Err(wrong("subs", "indexes within the string", args.last().expect("subs has arguments")));
    }
    Ok(Datum::text(&whole.chars().skip(start).take(end - start).collect::<String>()))
}

pub(super) fn name(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Value(Value::Keyword(keyword)) => Ok(Datum::text(keyword.name())),
        Datum::Value(Value::Symbol(symbol)) => Ok(Datum::text(symbol.name())),
        Datum::Value(Value::String(_)) => Ok(args[0].clone()),
        datum => Err(wrong("name", "a keyword, symbol or string", datum)),
    }
}

pub(super) fn namespace(args: &[Datum]) -> CallResult {
    let namespace = match &args[0] {
        Datum::Value(Value::Keyword(keyword)) => keyword.namespace(),
        Datum::Value(Value::Symbol(symbol)) => symbol.namespace(),
        datum => return Err(wrong("namespace", "a keyword or symbol", datum)),
    };
    Ok(namespace.map_or(Datum::Nil, Datum::text))
}

/// The text of a new keyword or symbol, from one argument or from a namespace and a name.
fn joined(function: &str, args: &[Datum]) -> Result<Arc<str>, Error> {
    let part = |datum: &Datum| match datum {
        Datum::Value(Value::Keyword(keyword)) => Ok(keyword.as_str().to_owned()),
        Datum::Value(Value::Symbol(symbol)) => Ok(symbol.as_str().to_owned()),
        datum => text(function, datum).map(str::to_owned),
    };
    Ok(match args {
        [Datum::Nil, name] => part(name)?.into(),
        [namespace, name] => format!("{}/{}", part(namespace)?, part(name)?).into(),
        _ => part(&args[0])?.into(),
    })
}

pub(super) fn keyword(args: &[Datum]) -> CallResult {
    Ok(Datum::Value(Value::Keyword(Keyword::new(joined("keyword", args)?))))
}

pub(super) fn symbol(args: &[Datum]) -> CallResult {
    Ok(Datum::Value(Value::Symbol(Symbol::new(joined("symbol", args)?))))
}

fn two<'a>(function: &str, args: &'a [Datum]) -> Result<(&'a str, &'a str), Error> {
    Ok((text(function, &args[0])?, text(function, &args[1])?))
}

pub(super) fn starts_with(args: &[Datum]) -> CallResult {
    let (whole, part) = two("starts-with?", args)?;
    Ok(Datum::bool(whole.starts_with(part)))
}

pub(super) fn ends_with(args: &[Datum]) -> CallResult {
    let (whole, part) = two("ends-with?", args)?;
    Ok(Datum::bool(whole.ends_with(part)))
}

pub(super) fn includes(args: &[Datum]) -> CallResult {
    let (whole, part) = two("includes?", args)?;
    Ok(Datum::bool(whole.contains(part)))
}

pub(super) fn upper_case(args: &[Datum]) -> CallResult {
    Ok(Datum::text(&text("upper-case", &args[0])?.to_uppercase()))
}

pub(super) fn lower_case(args: &[Datum]) -> CallResult {
    Ok(Datum::text(&text("lower-case", &args[0])?.to_lowercase()))
}

pub(super) fn capitalize(args: &[Datum]) -> CallResult {
    let whole = text("capitalize", &args[0])?;
    let first = whole.chars().next().map_or(0, char::len_utf8);
    Ok(Datum::text(&(whole[..first].to_uppercase() + &whole[first..].to_lowercase())))
}

pub(super) fn trim(args: &[Datum]) -> CallResult {
    Ok(Datum::text(text("trim", &args[0])?.trim()))
}

pub(super) fn triml(args: &[Datum]) -> CallResult {
    Ok(Datum::text(text("triml", &args[0])?.trim_start()))
}

pub(super) fn trimr(args: &[Datum]) -> CallResult {
    Ok(Datum::text(text("trimr", &args[0])?.trim_end()))
}

pub(super) fn is_blank(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Nil => Ok(Datum::bool(true)),
        datum => Ok(Datum::bool(text("blank?", datum)?.trim().is_empty())),
    }
}

pub(super) fn reverse(args: &[Datum]) -> CallResult {
    Ok(Datum::text(&text("reverse", &args[0])?.chars().rev().collect::<String>()))
}

pub(super) fn trim_newline(args: &[Datum]) -> CallResult {
    Ok(Datum::text(text("trim-newline", &args[0])?.trim_end_matches(['\n', '\r'])))
}

pub(super) fn join(args: &[Datum]) -> CallResult {
    let items = super::collections::items("join", args.last().expect("join has arguments"))?;
    let separator = if args.len() == 2 { plain(&args[0]) } else { String::new() };
    let mut made = TextBuilder::default();
    for (at, item) in items.iter().enumerate() {
        made.push(if at > 0 { &separator } else { "" })?;
        made.push(&plain(item))?;
    }
    Ok(made.into_datum())
}

pub(super) fn join_bytes(args: &[Datum]) -> usize {
    args.last().map_or(0, Datum::heap_bytes).min(super::refusal::MAX_TEXT)
}

/// Replaces the first `most` occurrences of a substring.
fn replaced(function: &str, args: &[Datum], most: usize) -> CallResult {
    let ((whole, part), by) = (two(function, args)?, text(function, &args[2])?);
    let (mut made, mut from) = (TextBuilder::default(), 0);
    for (at, found) in whole.match_indices(part).take(most) {
        made.push(&whole[from..at])?;
        made.push(by)?;
        from = at + found.len();
    }
    made.push(&whole[from..])?;
    Ok(made.into_datum())
}

pub(super) fn replace(args: &[Datum]) -> CallResult {
    replaced("replace", args, usize::MAX)
}

pub(super) fn replace_first(args: &[Datum]) -> CallResult {
    replaced("replace-first", args, 1)
}

/// Converts a byte offset to a character position.
fn characters_before(whole: &str, found: Option<usize>) -> CallResult {
    Ok(found.map_or(Datum::Nil, |at| Datum::long(whole[..at].chars().count() as i64)))
}

pub(super) fn index_of(args: &[Datum]) -> CallResult {
    let (whole, part) = two("index-of", args)?;
    let from = match args.get(2) {
        None => 0,
        Some(Datum::Value(Value::Long(n))) => u64::try_from(*n).map_or(0, saturating_usize),
        Some(datum) => return Err(wrong("index-of", "an index within the string", datum)),
    };
    let start = whole.char_indices().map(|(at, _)| at).chain([whole.len()]).nth(from);
    let found = start.and_then(|start| whole[start..].find(part).map(|at| at + start));
    characters_before(whole, found)
}

pub(super) fn last_index_of(args: &[Datum]) -> CallResult {
    let (whole, part) = two("last-index-of", args)?;
    characters_before(whole, whole.rfind(part))
}

pub(super) fn split_lines(args: &[Datum]) -> CallResult {
    let mut lines: Vec<&str> = text("split-lines", &args[0])?.split('\n').collect();
    lines.iter_mut().for_each(|line| *line = line.strip_suffix('\r').unwrap_or(line));
    while lines.len() > 1 && lines.last().is_some_and(|line| line.is_empty()) {
        lines.pop();
    }
    Ok(Datum::vector(lines.into_iter().map(Datum::text).collect()))
}
