//! `fulltext` and `fulltext-positions`, and the argument that describes a search.

use std::cell::Cell;

use annals_db::SearchScope;
use annals_db::database::{Match, Progress};
use annals_db::text::{Language, Search};
use annals_db::{AttrId, CompactSort, Db, EntityId, Value, ValueType};
use annals_edn::{Code, Error};

use super::refusal::wrong;
use super::{CallResult, Nested};
use crate::values::datum::{Datum, show};
use crate::values::identify;

/// The columns of a match, in the order of the binding `[[?e ?text ?tx ?score]]`.
pub(crate) const ENTITY: usize = 0;
pub(crate) const TEXT: usize = 1;
pub(crate) const TX: usize = 2;
pub(crate) const SCORE: usize = 3;
/// The columns that hold ids, and so accept idents and lookup refs like the positions of a pattern.
pub(crate) const IDS: [usize; 2] = [ENTITY, TX];

/// A search reports its progress for every text, which is more often than limits need to be checked.
const REPORTS_PER_CHECK: u32 = 16;

const OPTIONS: &str =
    "write {:search \"red fox\" :limit 10 :syntax :plain :language :english}; only :search is required";

/// The weights that an attribute can have.
const WEIGHTS: std::ops::RangeInclusive<f64> = 0.001..=1000.0;

/// The scope and the search that the arguments of `fulltext` describe.
pub(crate) fn arguments(db: &Db, attributes: &Datum, search: &Datum) -> Result<(SearchScope, Search), Error> {
    Ok((scope(db, attributes)?, parse(search)?))
}

/// Reads one attribute, a collection of attributes, or a map of attributes to weights.
pub(crate) fn scope(db: &Db, attributes: &Datum) -> Result<SearchScope, Error> {
    let one = Datum::long(1);
    let entries: Vec<(Datum, &Datum)> = match attributes {
        Datum::Map(entries) => entries.iter().map(|(a, weight)| (a.clone(), weight)).collect(),
        Datum::Set(items) | Datum::Vector(items) => items.iter().map(|a| (a.clone(), &one)).collect(),
        // A pair can also be the lookup ref of one attribute.
        Datum::Value(Value::Tuple(items))
            if items.len() != 2 || identify::attribute(db, attributes).is_err() =>
        {
            items.iter().map(|a| (a.clone().into(), &one)).collect()
        }
        _ => return Ok(SearchScope::strings(searched(db, attributes)?)),
    };
    if entries.len() > SearchScope::MAX_ATTRIBUTES {
        let message = format!("a search has at most {} attributes", SearchScope::MAX_ATTRIBUTES);
        let error = Error::new(Code::InvalidArgument, message).with("limit", SearchScope::MAX_ATTRIBUTES);
        return Err(error.hint("search fewer attributes"));
    }
    let weighted = entries.iter().map(|(a, number)| Ok((searched(db, a)?, weight(a, number)?)));
    Ok(SearchScope::entities(weighted.collect::<Result<_, Error>>()?))
}

fn searched(db: &Db, attribute: &Datum) -> Result<AttrId, Error> {
    let attribute = identify::attribute(db, attribute)?;
    if let Some(other) = attribute.value_type.filter(|ty| *ty != ValueType::String) {
        let message = format!("cannot search {}, whose type is {}", attribute.ident, other.name());
        let error = Error::new(Code::InvalidArgument, message).with("attribute", &attribute.ident);
        return Err(error.hint("fulltext searches attributes of type string"));
    }
    Ok(attribute.id)
}

fn weight(attribute: &Datum, number: &Datum) -> Result<f64, Error> {
    let weight = match number.value() {
        Some(Value::Long(weight)) => *weight as f64,
        Some(Value::Double(weight)) => *weight,
        Some(Value::Float(weight)) => f64::from(*weight),
        _ => f64::NAN,
    };
    WEIGHTS.contains(&weight).then_some(weight).ok_or_else(|| {
        let message = format!(
            "the weight of {} must be a number from 0.001 to 1000, not {}",
            show(attribute),
            show(number)
        );
        Error::new(Code::InvalidArgument, message).hint("write {:book/title 3 :book/summary 1}")
    })
}

/// Parses a string, or a map of a string and options.
fn parse(search: &Datum) -> Result<Search, Error> {
    let invalid = |message: String| Error::new(Code::InvalidArgument, message).hint(OPTIONS);
    let entries = match search {
        Datum::Value(Value::String(text)) => return Search::parse(text, None),
        Datum::Map(entries) => entries,
        _ => return Err(invalid(format!("a search is a string or a map, not {}", show(search)))),
    };
    let (mut text, mut limit, mut is_plain, mut language) = (None, None, false, None);
    for (key, value) in entries.iter() {
        match (name(key), value.value(), name(value)) {
            (Some("search"), Some(Value::String(search)), _) => text = Some(search),
            (Some("limit"), Some(Value::Long(most @ 0..)), _) => {
                limit = Some(usize::try_from(*most).unwrap_or(usize::MAX))
            }
            (Some("syntax"), _, Some(syntax @ ("plain" | "lucene"))) => is_plain = syntax == "plain",
            (Some("language"), _, Some("english")) => language = Some(Language::English),
            (Some("limit" | "syntax" | "language"), ..) if *value == Datum::Nil => {}
            _ => {
                return Err(invalid(format!(
                    "a search cannot have the option {} {}",
                    show(key),
                    show(value)
                )));
            }
        }
    }
    let text = text.ok_or_else(|| invalid("the map of a search has no :search".to_owned()))?;
    let search = if is_plain { Search::plain(text, language) } else { Search::parse(text, language)? };
    Ok(limit.into_iter().fold(search, Search::with_limit))
}

/// A keyword, or a string in its place, as JSON has it.
fn name(datum: &Datum) -> Option<&str> {
    match datum.value()? {
        Value::Keyword(keyword) => Some(keyword.as_str()),
        Value::String(text) => Some(text.strip_prefix(':').unwrap_or(text)),
        _ => None,
    }
}

/// Runs `search` with a callback that calls `check` often enough, with the rows since its last call and the bytes held.
pub(crate) fn checked<R>(
    check: impl Fn(usize, usize) -> Result<(), Error>,
    search: impl FnOnce(Progress<'_>) -> Result<R, Error>,
) -> Result<R, Error> {
    let (reports, unchecked, most) = (Cell::new(0), Cell::new(0), Cell::new(0));
    let result = search(&|rows, bytes| {
        reports.set((reports.get() + 1) % REPORTS_PER_CHECK);
        unchecked.set(unchecked.get() + rows);
        let has_grown = bytes > most.get() + (1 << 16);
        most.set(if has_grown { bytes } else { most.get() });
        if has_grown || reports.get() == 0 { check(unchecked.take(), most.get()) } else { Ok(()) }
    })?;
    check(unchecked.get(), most.get()).map(|()| result)
}

/// One column of a match; `None` for a string that was not requested.
pub(crate) fn column(found: &Match, column: usize) -> Option<Value> {
    match column {
        ENTITY => Some(Value::Ref(found.e)),
        TEXT => found.text.clone().map(Value::String),
        TX => Some(Value::Ref(EntityId::of_tx(found.t))),
        _ => Some(Value::Double(found.score)),
    }
}

/// `(fulltext $ attributes search)`, as a collection of tuples.
pub(super) fn fulltext(db: &Db, attributes: &Datum, search: &Datum, nested: &dyn Nested) -> CallResult {
    let (scope, search) = arguments(db, attributes, search)?;
    let mut matches = checked(
        |rows, bytes| nested.called(rows, bytes),
        |progress| scope.search(db, &search, true, progress),
    )?;
    // The order of a collection can be observed, so it must not depend on the indexes.
    matches.compact().sort_by(|x, y| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t)));
    let tuple = |found| Datum::Value(Value::Tuple((ENTITY..=SCORE).map(|at| column(found, at)).collect()));
    Ok(Datum::vector(matches.iter().map(tuple).collect()))
}

/// `(fulltext $ attributes entity key)`, which only the planner writes: the string of a match whose text was deferred. A
/// search need not defer it, so `key` can be that string.
pub(super) fn deferred_text(
    db: &Db,
    [attributes, entity, key]: [&Datum; 3],
    nested: &dyn Nested,
) -> CallResult {
    let (Some(e), Some(Value::Long(key))) = (identify::entity(db, entity)?, key.value()) else {
        return Ok(key.clone());
    };
    let (scope, matches) = (scope(db, attributes)?, [(e.0, key.cast_unsigned())]);
    let mut texts =
        checked(|rows, bytes| nested.called(rows, bytes), |progress| scope.texts(db, &matches, progress))?;
    Ok(texts.pop().map(Value::String).into())
}

/// `(fulltext-positions text search)`: the start and the end of each match, in characters, as `subs` takes them.
pub(super) fn positions(args: &[Datum]) -> CallResult {
    let Some(Value::String(text)) = args[0].value() else {
        return Err(wrong("fulltext-positions", "a string and a search", &args[0]));
    };
    let (mut bytes, mut chars) = (0, 0);
    let mut offset = |at: usize| {
        chars += text[std::mem::replace(&mut bytes, at)..at].chars().count();
        Datum::long(chars as i64)
    };
    let ranges = parse(&args[1])?.positions(text).into_iter();
    Ok(Datum::vector(
        ranges.map(|range| Datum::vector(vec![offset(range.start), offset(range.end)])).collect(),
    ))
}
