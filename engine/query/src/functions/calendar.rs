//! `date-trunc`, `date-part`, `date-add` and `date-format`: calendar units in a time zone, with the results of PostgreSQL.

use std::ops::Range;

use annals_db::{Column, Value};
use annals_edn::days_from_civil;
use annals_edn::instant::civil_from_days;
use annals_edn::{Code, Error};

use super::CallResult;
use super::format::dates;
use super::kernels::TypedOperand;
use super::methods::{DAY_MS, millis};
use super::refusal::wrong;
use super::text::text;
use super::text_builder::TextBuilder;
use super::zones::Zone;
use crate::values::datum::Datum;

pub(super) const TRUNC: &str = "date-trunc";
pub(super) const PART: &str = "date-part";
pub(super) const ADD: &str = "date-add";
pub(super) const FORMAT: &str = "date-format";
/// The functions that [`call`] implements.
pub(super) const NAMES: [&str; 3] = [TRUNC, PART, ADD];

/// The years 1 to 9999.
const SUPPORTED: Range<i64> = -62_135_596_800_000..253_402_300_800_000;

#[derive(Clone, Copy)]
enum Unit {
    /// a fixed number of milliseconds
    Millis(i64),
    Days(i64),
    Months(i64),
}

/// Computes a field from a local time.
type Field = fn(i64) -> i64;

const UNITS: [(&str, Unit); 8] = [
    ("second", Unit::Millis(1000)),
    ("minute", Unit::Millis(60_000)),
    ("hour", Unit::Millis(3_600_000)),
    ("day", Unit::Days(1)),
    ("week", Unit::Days(7)),
    ("month", Unit::Months(1)),
    ("quarter", Unit::Months(3)),
    ("year", Unit::Months(12)),
];

const FIELDS: [(&str, Field); 11] = [
    ("second", |local| local.rem_euclid(60_000) / 1000),
    ("minute", |local| local.rem_euclid(3_600_000) / 60_000),
    ("hour", |local| local.rem_euclid(DAY_MS) / 3_600_000),
    ("day", |local| civil_from_days(day_of(local)).2),
    ("week", |local| days_into_year(thursday_of(local)) / 7 + 1),
    ("month", |local| civil_from_days(day_of(local)).1),
    ("quarter", |local| (civil_from_days(day_of(local)).1 + 2) / 3),
    ("year", |local| civil_from_days(day_of(local)).0),
    ("day-of-week", |local| days_into_week(day_of(local)) + 1),
    ("day-of-year", |local| days_into_year(day_of(local)) + 1),
    ("week-year", |local| civil_from_days(thursday_of(local)).0),
];

/// A call without its instant.
struct Operation {
    kind: Kind,
    zone: Zone,
}

enum Kind {
    Trunc(Unit),
    Part(Field),
    Add(i64, Unit),
}

/// Calls the function with one of [`NAMES`].
pub(super) fn call(function: &str, args: &[Datum]) -> CallResult {
    let operation = Operation::of(function, &Vec::from_iter(args.iter().map(Some)))?;
    let instant = millis(function, &args[instant_position(function)])?;
    let result = operation.apply(instant).ok_or_else(|| unsupported_year(function))?;
    Ok(Datum::Value(if function == PART { Value::Long(result) } else { Value::Instant(result) }))
}

/// As [`call`], if only the instant differs between rows.
pub(super) fn of_column(function: &str, args: &[TypedOperand<'_>]) -> Option<Column> {
    let TypedOperand::Stored(Column::Instant(instants)) = args[instant_position(function)] else {
        return None;
    };
    let constants =
        args.iter().map(|arg| if let TypedOperand::Const(datum) = arg { Some(*datum) } else { None });
    let operation = Operation::of(function, &Vec::from_iter(constants)).ok()?;
    let results = instants.iter().map(|instant| operation.apply(*instant)).collect::<Option<_>>()?;
    Some(if function == PART { Column::Long(results) } else { Column::Instant(results) })
}

/// `(date-format template instant zone)`. The conversions are those that follow `%t` in `format`.
pub(super) fn format(args: &[Datum]) -> CallResult {
    let instant = millis(FORMAT, &args[1])?;
    let zone = args.get(2).map_or(Ok(Zone::UTC), |name| Zone::named(text(FORMAT, name)?))?;
    if !SUPPORTED.contains(&instant) {
        return Err(unsupported_year(FORMAT));
    }
    let local = zone.local(instant);
    let mut rest = text(FORMAT, &args[0])?;
    let mut made = TextBuilder::default();
    while let Some((literal, conversion)) = rest.split_once('%') {
        let mut letters = conversion.chars();
        let field = letters.next().and_then(|letter| formatted_field(letter, instant, local));
        made.push(literal)?;
        made.push(&field.ok_or_else(|| {
            wrong(FORMAT, "a template with known conversions", &args[0])
                .hint("write % and one of FDTRYymBbhdejAaHkIlpMSLsQz, as in \"%Y-%m-%d %H:%M\", or %% for a percent sign")
        })?)?;
        rest = letters.as_str();
    }
    made.push(rest)?;
    Ok(made.into_datum())
}

/// `None` for an unknown conversion.
fn formatted_field(letter: char, instant: i64, local: i64) -> Option<String> {
    match letter {
        '%' => Some("%".to_owned()),
        'z' => {
            let minutes = (local - instant).abs() / 60_000;
            Some(format!("{}{:02}{:02}", if local < instant { '-' } else { '+' }, minutes / 60, minutes % 60))
        }
        // The abbreviations of zones are ambiguous.
        'Z' => None,
        's' | 'Q' => dates::field(letter, instant),
        _ => dates::field(letter, local),
    }
}

fn unsupported_year(function: &str) -> Error {
    Error::new(Code::FunctionFailed, format!("{function} supports only the years 1 to 9999"))
        .with("function", function)
}

fn instant_position(function: &str) -> usize {
    usize::from(function != ADD)
}

impl Operation {
    /// An argument that is `None` is rejected, unless it is the instant.
    fn of(function: &str, args: &[Option<&Datum>]) -> Result<Operation, Error> {
        let arg = |at: usize| args[at].unwrap_or(&Datum::Nil);
        let (kind, zone) = match function {
            TRUNC => (Kind::Trunc(named(function, &UNITS, arg(0))?), 2),
            PART => (Kind::Part(named(function, &FIELDS, arg(0))?), 2),
            _ => {
                let amount = arg(1).value().and_then(|amount| amount.as_ref().as_integer());
                let amount = amount.ok_or_else(|| wrong(function, "a whole number of units", arg(1)))?;
                (Kind::Add(amount, named(function, &UNITS, arg(2))?), 3)
            }
        };
        let zone = if zone < args.len() { Zone::named(text(function, arg(zone))?)? } else { Zone::UTC };
        Ok(Operation { kind, zone })
    }

    /// `None` if the instant or the result is not supported.
    #[inline]
    fn apply(&self, instant: i64) -> Option<i64> {
        let supported = |time: i64| SUPPORTED.contains(&time).then_some(time);
        let local = self.zone.local(supported(instant)?);
        let (day, time) = (day_of(local), local.rem_euclid(DAY_MS));
        let at = |day: i64, time: i64| self.zone.instant(day.checked_mul(DAY_MS)?.checked_add(time)?);
        supported(match self.kind {
            Kind::Part(field) => return Some(field(local)),
            Kind::Trunc(Unit::Millis(length)) => instant - local.rem_euclid(length),
            Kind::Trunc(Unit::Days(1)) => at(day, 0)?,
            Kind::Trunc(Unit::Days(_)) => at(day - days_into_week(day), 0)?,
            Kind::Trunc(Unit::Months(length)) => at(first_day(month_of(day) / length * length), 0)?,
            Kind::Add(0, _) => instant,
            Kind::Add(amount, Unit::Millis(length)) => instant.checked_add(amount.checked_mul(length)?)?,
            Kind::Add(amount, Unit::Days(length)) => at(day.checked_add(amount.checked_mul(length)?)?, time)?,
            Kind::Add(amount, Unit::Months(length)) => {
                let (from, months) = (month_of(day), i32::try_from(amount).ok()?);
                let to = from + i64::from(months) * length;
                at((first_day(to) + day - first_day(from)).min(first_day(to + 1) - 1), time)?
            }
        })
    }
}

/// The entry of `table` that a keyword or a string names.
fn named<T: Copy>(function: &str, table: &[(&str, T)], name: &Datum) -> Result<T, Error> {
    let text = match name {
        Datum::Value(Value::Keyword(name)) => name.as_str(),
        Datum::Value(Value::String(name)) => name.trim_start_matches(':'),
        _ => "",
    };
    table.iter().find(|(known, _)| *known == text).map(|(_, entry)| *entry).ok_or_else(|| {
        let names = Vec::from_iter(table.iter().map(|(known, _)| *known));
        wrong(function, "a calendar unit", name).hint(format!("the units are :{}", names.join(" :")))
    })
}

fn day_of(local: i64) -> i64 {
    local.div_euclid(DAY_MS)
}

/// Counts from January of the year 0.
fn month_of(day: i64) -> i64 {
    let (year, month, _) = civil_from_days(day);
    year * 12 + month - 1
}

fn first_day(month: i64) -> i64 {
    days_from_civil(month.div_euclid(12), month.rem_euclid(12) + 1, 1)
}

/// A week starts on Monday.
fn days_into_week(day: i64) -> i64 {
    (day + 3).rem_euclid(7)
}

fn days_into_year(day: i64) -> i64 {
    day - days_from_civil(civil_from_days(day).0, 1, 1)
}

/// The day that determines the year of an ISO week.
fn thursday_of(local: i64) -> i64 {
    day_of(local) - days_into_week(day_of(local)) + 3
}
