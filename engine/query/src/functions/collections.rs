//! Scalar functions that inspect collections, and the most common collection constructors.

use annals_db::Value;
use annals_edn::{Code, Error};

use super::refusal::{MAX_PARTS, too_large, wrong};
use crate::functions::CallResult;
use crate::values::compare::equal;
use crate::values::datum::Datum;
use crate::values::saturating_usize;

/// The maximum number of elements that `range` returns.
pub(super) const MAX_RANGE: i64 = 1_000_000;

/// The elements of a collection or the characters of a string; nil has none.
pub(super) fn items(function: &str, datum: &Datum) -> Result<Vec<Datum>, Error> {
    match datum {
        Datum::Nil => Ok(Vec::new()),
        Datum::Value(Value::String(text)) => Ok(text.chars().map(Datum::Char).collect()),
        _ => datum.items().ok_or_else(|| wrong(function, "a collection", datum)),
    }
}

pub(super) fn vec(args: &[Datum]) -> CallResult {
    Ok(Datum::vector(items("vec", &args[0])?))
}

pub(super) fn set(args: &[Datum]) -> CallResult {
    Ok(Datum::set(items("set", &args[0])?))
}

pub(super) fn count(args: &[Datum]) -> CallResult {
    Ok(Datum::long(length("count", &args[0])? as i64))
}

fn length(function: &str, datum: &Datum) -> Result<usize, Error> {
    Ok(match datum {
        Datum::Value(Value::String(text)) => text.chars().count(),
        Datum::Value(Value::Tuple(slots)) => slots.len(),
        Datum::Map(entries) => entries.len(),
        Datum::Vector(items) | Datum::Set(items) => items.len(),
        datum => items(function, datum)?.len(),
    })
}

pub(super) fn is_empty(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(items("empty?", &args[0])?.is_empty()))
}

pub(super) fn first(args: &[Datum]) -> CallResult {
    Ok(items("first", &args[0])?.into_iter().next().unwrap_or(Datum::Nil))
}

pub(super) fn second(args: &[Datum]) -> CallResult {
    Ok(items("second", &args[0])?.into_iter().nth(1).unwrap_or(Datum::Nil))
}

pub(super) fn last(args: &[Datum]) -> CallResult {
    Ok(items("last", &args[0])?.pop().unwrap_or(Datum::Nil))
}

pub(super) fn rest(args: &[Datum]) -> CallResult {
    Ok(Datum::vector(items("rest", &args[0])?.into_iter().skip(1).collect()))
}

fn index(datum: &Datum) -> Option<usize> {
    match datum {
        Datum::Value(Value::Long(n)) => u64::try_from(*n).ok().map(saturating_usize),
        _ => None,
    }
}

pub(super) fn nth(args: &[Datum]) -> CallResult {
    if let Datum::Set(_) | Datum::Map(_) = &args[0] {
        return Err(wrong("nth", "a vector or a string", &args[0]));
    }
    let found = index(&args[1]).and_then(|at| items("nth", &args[0]).ok()?.into_iter().nth(at));
    match (found, args.get(2)) {
        (Some(item), _) => Ok(item),
        (None, None) if args[0] == Datum::Nil => Ok(Datum::Nil),
        (None, Some(default)) => Ok(default.clone()),
        (None, None) => Err(wrong("nth", "a collection and a valid index", &args[1])),
    }
}

/// The lookup of `get`; `None` if the key is absent.
pub(super) fn find(collection: &Datum, key: &Datum) -> Result<Option<Datum>, Error> {
    match (collection, key) {
        (Datum::Entity(entity), Datum::Value(Value::Keyword(key))) if key.as_str() == "db/id" => {
            Ok(Some(Value::Ref(entity.id()).into()))
        }
        (Datum::Entity(entity), Datum::Value(Value::Keyword(key))) => Ok(entity.get(key)?.map(Datum::from)),
        _ => Ok(find_held(collection, key)),
    }
}

fn find_held(collection: &Datum, key: &Datum) -> Option<Datum> {
    match collection {
        Datum::Map(entries) => {
            entries.iter().find(|(known, _)| equal(known, key)).map(|(_, value)| value.clone())
        }
        Datum::Set(items) => items.iter().find(|item| *item == key).cloned(),
        Datum::Value(Value::Tuple(slots)) => slots.get(index(key)?).cloned().map(Datum::from),
        Datum::Vector(items) => items.get(index(key)?).cloned(),
        Datum::Value(Value::String(text)) => text.chars().nth(index(key)?).map(Datum::Char),
        _ => None,
    }
}

pub(super) fn get(args: &[Datum]) -> CallResult {
    let default = || args.get(2).cloned().unwrap_or(Datum::Nil);
    Ok(find(&args[0], &args[1])?.unwrap_or_else(default))
}

pub(super) fn get_in(args: &[Datum]) -> CallResult {
    if let (Datum::Value(tuple), Datum::Value(Value::Tuple(path))) = (&args[0], &args[1])
        && let Some(found) = in_tuples(tuple, path)
    {
        return Ok(
            found.map_or_else(|| args.get(2).cloned().unwrap_or(Datum::Nil), |found| found.clone().into())
        );
    }
    let path = items("get-in", &args[1])?;
    let mut inside = args[0].clone();
    for key in &path {
        let Some(found) = find(&inside, key)? else { return Ok(args.get(2).cloned().unwrap_or(Datum::Nil)) };
        inside = found;
    }
    Ok(inside)
}

/// The value at `path`, if any, found without copies. `None` unless the path consists of indexes into nested tuples.
fn in_tuples<'v>(mut inside: &'v Value, path: &[Option<Value>]) -> Option<Option<&'v Value>> {
    for key in path {
        let (Value::Tuple(slots), Some(Value::Long(at))) = (inside, key) else { return None };
        let Some(slot) = slots.get(saturating_usize(u64::try_from(*at).ok()?)) else { return Some(None) };
        inside = slot.as_ref()?;
    }
    Some(Some(inside))
}

pub(super) fn contains(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Value(Value::String(_) | Value::Tuple(_)) | Datum::Nil => {}
        Datum::Value(_) | Datum::Char(_) | Datum::Regex(_) | Datum::Failed => {
            return Err(wrong("contains?", "a collection", &args[0]));
        }
        Datum::Vector(_) | Datum::Set(_) | Datum::Map(_) | Datum::Entity(_) => {}
    }
    let at_nil = |slots: &[Option<Value>]| index(&args[1]).is_some_and(|at| at < slots.len());
    Ok(Datum::bool(match &args[0] {
        Datum::Value(Value::Tuple(slots)) => at_nil(slots),
        collection => find(collection, &args[1])?.is_some(),
    }))
}

pub(super) fn concat(args: &[Datum]) -> CallResult {
    joined("concat", args)
}

/// Concatenates collections. Their lengths are checked first, because one shared collection may occur many times at no
/// cost until it is copied.
pub(super) fn joined(function: &str, parts: &[Datum]) -> CallResult {
    let mut count = 0;
    for part in parts {
        count += length(function, part)?;
        if count > MAX_PARTS {
            return Err(too_large());
        }
    }
    let parts: Vec<Vec<Datum>> = parts.iter().map(|part| items(function, part)).collect::<Result<_, _>>()?;
    Ok(Datum::vector(parts.concat()))
}

pub(super) fn distinct(args: &[Datum]) -> CallResult {
    let mut seen = rustc_hash::FxHashSet::default();
    let mut all = items("distinct", &args[0])?;
    all.retain(|item| seen.insert(item.clone()));
    Ok(Datum::vector(all))
}

pub(super) fn reverse(args: &[Datum]) -> CallResult {
    let mut all = items("reverse", &args[0])?;
    all.reverse();
    Ok(Datum::vector(all))
}

/// A count argument. Negative counts are treated as zero.
pub(super) fn how_many(datum: &Datum) -> Option<usize> {
    match datum {
        Datum::Value(Value::Long(..0)) => Some(0),
        _ => index(datum),
    }
}

pub(super) fn take(args: &[Datum]) -> CallResult {
    let count = how_many(&args[0]).ok_or_else(|| wrong("take", "a number and a collection", &args[0]))?;
    Ok(Datum::vector(items("take", &args[1])?.into_iter().take(count).collect()))
}

pub(super) fn drop(args: &[Datum]) -> CallResult {
    let count = how_many(&args[0]).ok_or_else(|| wrong("drop", "a number and a collection", &args[0]))?;
    Ok(Datum::vector(items("drop", &args[1])?.into_iter().skip(count).collect()))
}

pub(super) fn range(args: &[Datum]) -> CallResult {
    let (start, step, count) = progression(args)?;
    Ok(Datum::vector((0..count).map(|at| Datum::long(start + at * step)).collect()))
}

pub(super) fn range_bytes(args: &[Datum]) -> usize {
    progression(args).map_or(0, |(_, _, count)| count as usize * size_of::<Datum>())
}

/// The start, the step and the number of elements of a call of `range`.
fn progression(args: &[Datum]) -> Result<(i64, i64, i64), Error> {
    let long = |datum: &Datum| match datum {
        Datum::Value(Value::Long(n)) => Ok(*n),
        _ => Err(wrong("range", "longs", datum)),
    };
    let numbers: Vec<i64> = args.iter().map(long).collect::<Result<_, _>>()?;
    let (start, end, step) = match numbers[..] {
        [end] => (0, end, 1),
        [start, end] => (start, end, 1),
        [start, end, step] if step != 0 => (start, end, step),
        _ => return Err(wrong("range", "a nonzero step", &args[2])),
    };
    let count = (i128::from(end) - i128::from(start) + i128::from(step) - i128::from(step.signum()))
        / i128::from(step);
    if count > i128::from(MAX_RANGE) {
        return Err(Error::new(
            Code::FunctionFailed,
            format!("range can return at most {MAX_RANGE} elements"),
        ));
    }
    Ok((start, step, count.max(0) as i64))
}

pub(super) fn is_vector(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(matches!(args[0], Datum::Vector(_) | Datum::Value(Value::Tuple(_)))))
}

pub(super) fn is_map(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(matches!(args[0], Datum::Map(_))))
}

pub(super) fn is_set(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(matches!(args[0], Datum::Set(_))))
}

pub(super) fn is_coll(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(args[0].items().is_some()))
}
