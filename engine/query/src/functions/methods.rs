//! Java date and string methods that Datomic queries call and that have no Clojure equivalent, and accessors for the
//! fields of an instant. All times are in UTC.

use annals_db::{EntityId, Partition, T, Value};
use annals_edn::{Error, instant};

use super::refusal::wrong;
use super::text::{index_of, last_index_of, text};
use crate::functions::CallResult;
use crate::values::compare::{compare_rounded, equal};
use crate::values::datum::{Datum, show};

pub(super) const DAY_MS: i64 = 86_400_000;

pub(super) fn millis(function: &str, datum: &Datum) -> Result<i64, Error> {
    match datum {
        Datum::Value(Value::Instant(ms)) => Ok(*ms),
        datum => Err(wrong(function, "an instant", datum)),
    }
}

/// Year, month and day. Months and days start at 1.
fn date(function: &str, args: &[Datum]) -> Result<(i64, i64, i64), Error> {
    Ok(instant::civil_from_days(millis(function, &args[0])?.div_euclid(DAY_MS)))
}

pub(super) fn year(args: &[Datum]) -> CallResult {
    date("year", args).map(|(year, _, _)| Datum::long(year))
}

pub(super) fn month(args: &[Datum]) -> CallResult {
    date("month", args).map(|(_, month, _)| Datum::long(month))
}

pub(super) fn day(args: &[Datum]) -> CallResult {
    date("day", args).map(|(_, _, day)| Datum::long(day))
}

/// `.getYear`, which Java counts from 1900.
pub(super) fn get_year(args: &[Datum]) -> CallResult {
    date(".getYear", args).map(|(year, _, _)| Datum::long(year - 1900))
}

/// `.getMonth`, which Java counts from 0.
pub(super) fn get_month(args: &[Datum]) -> CallResult {
    date(".getMonth", args).map(|(_, month, _)| Datum::long(month - 1))
}

/// `.getDay`: the day of the week, Sunday 0.
pub(super) fn get_day(args: &[Datum]) -> CallResult {
    Ok(Datum::long((millis(".getDay", &args[0])?.div_euclid(DAY_MS) + 4).rem_euclid(7)))
}

/// The number of `unit`s elapsed in the `whole` period that contains an instant.
pub(super) fn part(function: &str, args: &[Datum], whole: i64, unit: i64) -> CallResult {
    Ok(Datum::long(millis(function, &args[0])?.rem_euclid(whole) / unit))
}

pub(super) fn before(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(millis(".before", &args[0])? < millis(".before", &args[1])?))
}

pub(super) fn after(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(millis(".after", &args[0])? > millis(".after", &args[1])?))
}

/// `clojure.instant/read-instant-date`
pub(super) fn read_instant(args: &[Datum]) -> CallResult {
    let ms = instant::parse(text("read-instant-date", &args[0])?).map_err(Error::without_span)?;
    Ok(Datum::Value(Value::Instant(ms)))
}

/// `java.util.Date.`: converts milliseconds since 1970 to an instant.
pub(super) fn instant_of_millis(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Value(Value::Long(ms)) => Ok(Datum::Value(Value::Instant(*ms))),
        datum => Err(wrong("java.util.Date.", "milliseconds since 1970 as a long", datum)
            .hint("convert a number with long, or parse a string with clojure.instant/read-instant-date")),
    }
}

/// `.toInstant`: Java's dates and instants are one type here.
pub(super) fn to_instant(args: &[Datum]) -> CallResult {
    millis(".toInstant", &args[0]).map(|_| args[0].clone())
}

/// Equal, and of one type and scale: 1 and 1N are not, nor are 1.0M and 1.00M.
pub(super) fn equals(args: &[Datum]) -> CallResult {
    let form = |datum: &Datum| match datum {
        Datum::Value(Value::BigInt(_)) => Some(0),
        Datum::Value(Value::BigDec(decimal)) => Some(decimal.fractional_digit_count()),
        _ => None,
    };
    Ok(Datum::bool(equal(&args[0], &args[1]) && form(&args[0]) == form(&args[1])))
}

/// Negative, zero or positive as the first value is less, equal or greater. For strings, it is the difference of the
/// first unequal characters, or else of the lengths.
pub(super) fn compare_any(args: &[Datum]) -> CallResult {
    Ok(Datum::long(match (&args[0], &args[1]) {
        (Datum::Value(Value::String(x)), Datum::Value(Value::String(y))) => distance(x, y),
        (x, y) => compare_rounded(x, y) as i64,
    }))
}

/// `.compareTo`, which requires two values of the same type.
pub(super) fn compare_to(args: &[Datum]) -> CallResult {
    match (&args[0], &args[1]) {
        (Datum::Value(x), Datum::Value(y)) if x.value_type() == y.value_type() => compare_any(args),
        (x, y) => Err(wrong(".compareTo", &format!("a value of the same type as {}", show(x)), y)),
    }
}

fn distance(x: &str, y: &str) -> i64 {
    let unequal = x.chars().zip(y.chars()).find(|(x, y)| x != y);
    let length = |text: &str| text.chars().count() as i64;
    unequal.map_or_else(|| length(x) - length(y), |(x, y)| i64::from(u32::from(x)) - i64::from(u32::from(y)))
}

pub(super) fn compare_ignoring_case(args: &[Datum]) -> CallResult {
    let lower = |datum: &Datum| Ok::<_, Error>(text(".compareToIgnoreCase", datum)?.to_lowercase());
    Ok(Datum::long(distance(&lower(&args[0])?, &lower(&args[1])?)))
}

pub(super) fn equals_ignoring_case(args: &[Datum]) -> CallResult {
    let lower = |datum: &Datum| Ok::<_, Error>(text(".equalsIgnoreCase", datum)?.to_lowercase());
    Ok(Datum::bool(lower(&args[0])? == lower(&args[1])?))
}

fn or_minus_one(found: Datum) -> Datum {
    if found == Datum::Nil { Datum::long(-1) } else { found }
}

/// `.indexOf`: -1 where `index-of` is nil.
pub(super) fn index(args: &[Datum]) -> CallResult {
    index_of(args).map(or_minus_one)
}

/// `.lastIndexOf`
pub(super) fn last_index(args: &[Datum]) -> CallResult {
    last_index_of(args).map(or_minus_one)
}

/// The t of a transaction. A t is returned unchanged.
pub(super) fn t_of_tx(args: &[Datum]) -> CallResult {
    transaction("tx->t", &args[0]).map(|t| Datum::long(t.0 as i64))
}

/// The entity of the transaction with that t.
pub(super) fn tx_of_t(args: &[Datum]) -> CallResult {
    transaction("t->tx", &args[0]).map(|t| Datum::Value(Value::Ref(EntityId::of_tx(t))))
}

fn transaction(function: &str, datum: &Datum) -> Result<T, Error> {
    let id = match datum {
        Datum::Value(Value::Ref(e)) => Some(*e),
        Datum::Value(Value::Long(n)) => EntityId::from_long(*n),
        _ => None,
    };
    let written = |id: EntityId| (id.partition() == Partition::EXPLICIT).then_some(T(id.0));
    id.and_then(|id| id.as_t().or_else(|| written(id)))
        .ok_or_else(|| wrong(function, "a transaction or its t", datum))
}
