//! Decides the type of a column and how its numbers and dates are spelled.
//!
//! A type is inferred only if it preserves every value of the column; otherwise the column is a string. Where a value
//! has two plausible readings, the decision fails with an error that names the flag that decides.

use annals_edn::{Code, Error};

use super::fields::Choices;
use crate::evidence::{Column, Either, FitCount, Seen, Size, Verdict};
use crate::schema::{Spelling, Type};
use crate::source::{Format, Source};
use crate::spelling::{DayOrder, Decimal, instant, number};

const DECIMALS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
const ORDERS: [DayOrder; 2] = [DayOrder::DayFirst, DayOrder::MonthFirst];
/// The indexes of [`DECIMALS`].
const POINT: usize = 0;
const COMMA: usize = 1;

/// How the values of a column are read.
pub struct Found {
    pub value_type: Type,
    pub spelling: Spelling,
    /// The reason for the type, or what it does not preserve.
    pub note: Option<String>,
}

impl Found {
    fn of(value_type: Type) -> Found {
        Found { value_type, spelling: Spelling::default(), note: None }
    }

    fn string(note: Option<String>) -> Found {
        Found { note, ..Found::of(Type::String) }
    }
}

/// The spelling that the unambiguous columns of a file share, as indexes of [`DECIMALS`] and [`ORDERS`].
#[derive(Clone, Copy, Default)]
pub struct Usual {
    decimal: Option<usize>,
    dates: Option<usize>,
}

impl Usual {
    /// Finds the spelling that `columns` agree on. None of them is known to contain anything but numbers or dates.
    pub fn of(source: &Source, columns: &[&Column]) -> Usual {
        let numbers = columns.iter().filter(|column| !column.may_be_dotted_codes());
        // A comma-separated file rarely has decimal commas, so one such column proves nothing about the others.
        let decimal = agreed(numbers.map(|column| &column.numbers))
            .filter(|way| *way == POINT || source.separator() != Some(',') || source.sheet().is_some());
        Usual { decimal, dates: agreed(columns.iter().map(|column| &column.dates)) }
    }
}

/// One column and the inputs that determine its type.
pub struct Typing<'a> {
    pub source: &'a Source,
    pub choices: &'a Choices,
    pub usual: Usual,
    pub name: &'a str,
    pub column: &'a Column,
    /// The file declares the attribute as an export does, so `2.375` has a decimal point.
    pub is_exported: bool,
    /// `--type` names the column.
    pub is_chosen: bool,
}

impl Typing<'_> {
    /// How the values are read as a type that is already known.
    pub fn read_as(&self, value_type: &Type) -> Result<Found, Error> {
        let mut found = Found::of(value_type.clone());
        let element = match value_type {
            Type::Tuple(slots) if slots.len() == 1 => &slots[0],
            other => other,
        };
        if *element == Type::Instant {
            found.spelling.dates = ORDERS[self.dates(true)?.unwrap_or_default()];
            let note = |seen| format!("{} is truncated to milliseconds", self.shown(seen));
            found.note = self.column.below_millis.as_ref().filter(|_| self.is_chosen).map(note);
        } else if element.is_spelled() {
            let way = self.numbers(true)?.unwrap_or_default();
            found.spelling.decimal = DECIMALS[way];
            let size = self.column.sizes[way];
            let is_rounded = (*element == Type::Double && size.beyond_double)
                || (*element == Type::Float && size.beyond_float);
            found.note = is_rounded.then(|| match self.is_chosen {
                true => format!("some values are rounded to fit a {element}"),
                false => format!("values that a {element} would round are rejected"),
            });
        }
        Ok(found)
    }

    /// The type that preserves all values.
    pub fn infer(&self, is_key: bool) -> Result<Found, Error> {
        let mut found = self.infer_element()?;
        let column = self.column;
        if is_key && column.has_strings() && matches!(found.value_type, Type::Double | Type::Bigdec) {
            return Ok(Found::string(Some(
                "a key column, stored as strings so that 1.1 and 1.10 stay distinct".into(),
            )));
        }
        let is_numeric = found.value_type.is_spelled() && found.value_type != Type::Instant;
        if column.lists.are_tuples(column.values, is_numeric) {
            found.value_type = Type::Tuple(vec![found.value_type]);
        }
        found.note = found.note.or_else(|| self.alternative(&found.value_type));
        Ok(found)
    }

    /// The flag for a column that may have had another type in a SQL database.
    fn alternative(&self, inferred: &Type) -> Option<String> {
        let column = self.column;
        match inferred {
            Type::Double => Some(format!("approximate; {} is exact", self.flag("bigdec"))),
            Type::String if column.letters == column.values => {
                Some(format!("{} reads t and f as booleans", self.flag("boolean")))
            }
            Type::String if column.arrays == column.values => {
                Some(format!("{} reads {{a,b}} as several values", flag("--array", self.name)))
            }
            _ => None,
        }
    }

    fn infer_element(&self) -> Result<Found, Error> {
        let column = self.column;
        let numbers = column.longs + column.doubles;
        let typed = numbers + column.bools;
        match () {
            () if column.records > 0 => return Ok(Found::of(Type::Ref)),
            () if column.texts > 0 && self.source.sheet().is_some() => return Ok(self.text_cells()),
            () if column.values == numbers => return Ok(Found::of(number_type(column.sizes[POINT]))),
            () if column.values == column.bools => return Ok(Found::of(Type::Boolean)),
            () if column.codes > 0 && column.values == column.codes + column.plain_longs => {
                return Ok(Found::of(Type::String));
            }
            () if column.values == column.addresses => return Ok(Found::of(Type::String)),
            () if column.uuids.holds() && typed == 0 => return Ok(Found::of(Type::Uuid)),
            () if column.truth.holds() && typed + column.texts == 0 => return Ok(Found::of(Type::Boolean)),
            () => {}
        }
        // A JSON string may be a date, but is never a number.
        if column.texts + column.bools == 0
            && let Some(way) = self.numbers(false)?
        {
            self.check_dotted_codes()?;
            let spelling = Spelling { decimal: DECIMALS[way], ..Spelling::default() };
            return Ok(Found { spelling, ..Found::of(number_type(column.sizes[way])) });
        }
        if typed > 0 || column.dates.verdict(false) == Verdict::Neither {
            return Ok(Found::string(self.why_string()));
        }
        if column.has_strings() && !column.has_likely_date {
            let flag = self.flag("instant");
            return Ok(Found::string(Some(format!(
                "probably codes, because of their years; {flag} reads them as dates"
            ))));
        }
        if let Some(seen) = &column.below_millis {
            let (shown, flag) = (self.shown(seen), self.flag("instant"));
            return Ok(Found::string(Some(format!(
                "{shown} has sub-millisecond precision; {flag} truncates it"
            ))));
        }
        let Some(way) = self.dates(false)? else { return Ok(Found::string(self.why_string())) };
        let spelling = Spelling { dates: ORDERS[way], ..Spelling::default() };
        Ok(Found { spelling, ..Found::of(Type::Instant) })
    }

    /// The workbook declares these cells to be text, whatever they look like.
    fn text_cells(&self) -> Found {
        let column = self.column;
        let typed = column.longs + column.doubles + column.bools;
        let others = typed + column.numbers.ways[0].fits + column.dates.ways[0].fits;
        let first = column.first_text.as_ref().filter(|_| others * 2 >= column.values);
        Found::string(first.map(|Seen { at, text }| {
            let line = self.source.line(*at);
            format!("{text:?} in row {line} is a text cell; use --type to convert such cells, or --null to skip them")
        }))
    }

    /// Fails for `1.234.567` in a file that shows no decimal comma: it may be a code.
    fn check_dotted_codes(&self) -> Result<(), Error> {
        let is_decided = self.choices.decimal.is_some() || self.usual.decimal == Some(COMMA);
        match &self.column.numbers.ways[POINT].misfit {
            Some(seen) if self.column.may_be_dotted_codes() && !is_decided => {
                let hint = format!("--decimal comma reads it as a number, {} as a code", self.flag("string"));
                Err(self.ambiguous(seen, "a number or a code").hint(hint))
            }
            _ => Ok(()),
        }
    }

    /// Fails if plain values appear among objects, unless the type is known and none of them is a number.
    pub fn check_references(&self, is_known: bool) -> Result<(), Error> {
        let column = self.column;
        let is_mixed = if is_known { column.longs > 0 } else { column.records < column.values };
        let Some(seen) = column.first_plain.as_ref().filter(|_| is_mixed && column.records > 0) else {
            return Ok(());
        };
        let message = format!(
            "the key {:?} has both objects and plain values, such as {}",
            self.name,
            self.shown(seen)
        );
        Err(Error::new(Code::InvalidArgument, message).hint(format!(
            "write an object in every record; {} reads plain values as entity ids and idents of this database",
            self.flag("ref")
        )))
    }

    fn numbers(&self, some: bool) -> Result<Option<usize>, Error> {
        let numbers = &self.column.numbers;
        let is_json_number = self.source.format != Format::Csv && self.column.texts == 0;
        let chosen = self.choices.decimal.map(|decimal| decimal as usize);
        let chosen = if is_json_number { Some(POINT) } else { chosen };
        let usual = if self.is_exported && !self.column.has_comma { Some(POINT) } else { self.usual.decimal };
        way(numbers, chosen, usual, some).map_err(|seen| {
            let [point, comma] = DECIMALS.map(|decimal| number(&seen.text, decimal).unwrap_or_default());
            self.ambiguous(seen, &format!("{point} or {comma}"))
                .hint(format!("--decimal point reads {point}, --decimal comma reads {comma}"))
        })
    }

    fn dates(&self, some: bool) -> Result<Option<usize>, Error> {
        let chosen = self.choices.dates.map(|order| order as usize);
        way(&self.column.dates, chosen, self.usual.dates, some).map_err(|seen| {
            let [day, month] = ORDERS.map(|order| {
                let millis = instant(&seen.text, order).unwrap_or_default();
                annals_edn::Edn::instant(millis).to_string().chars().skip(7).take(10).collect::<String>()
            });
            self.ambiguous(seen, &format!("{day} or {month}"))
                .hint(format!("--dates day-first reads {day}, --dates month-first reads {month}"))
        })
    }

    fn ambiguous(&self, seen: &Seen, readings: &str) -> Error {
        let message =
            format!("{}, column {:?}, is ambiguous: it may be {readings}", self.shown(seen), self.name);
        Error::new(Code::InvalidArgument, message)
    }

    fn shown(&self, seen: &Seen) -> String {
        format!("{:?} in line {}", seen.text, self.source.line(seen.at))
    }

    fn flag(&self, value_type: &str) -> String {
        type_flag(self.name, value_type)
    }

    /// Why a column is a string although most of its values are something else.
    fn why_string(&self) -> Option<String> {
        let column = self.column;
        // JSON has its own numbers and booleans; only dates are strings that could be something else.
        let is_json = column.texts > 0;
        let typed = column.longs + column.doubles + column.bools;
        if let Some(seen) = column.first_text.as_ref().filter(|_| typed >= column.texts) {
            return Some(format!("{} is a string", self.shown(seen)));
        }
        let [point, comma] = &column.numbers.ways;
        let [day, month] = &column.dates.ways;
        let ways: [(&FitCount, &str); 5] = [
            (&column.truth, "true or false"),
            (point, "a number"),
            (comma, "a number"),
            (day, "a date"),
            (month, "a date"),
        ];
        let ways = ways.into_iter().skip(if is_json { 3 } else { 0 });
        let (way, what) = ways.rev().max_by_key(|(way, _)| way.fits)?;
        let misfit = way.misfit.as_ref().filter(|_| way.fits >= way.misfits)?;
        let text = &misfit.text;
        // Spreadsheet errors such as #DIV/0! have digits too.
        let is_code = !text.starts_with('#') && text.bytes().any(|byte| byte.is_ascii_digit());
        let hint =
            if is_code || is_json { String::new() } else { format!("; --null {text:?} skips such cells") };
        Some(format!("{} is not {what}{hint}", self.shown(misfit)))
    }
}

/// The flag that sets the type of a column, quoted for a shell.
pub fn type_flag(column: &str, value_type: &str) -> String {
    flag("--type", &format!("{column}={value_type}"))
}

fn flag(name: &str, value: &str) -> String {
    match value.chars().all(|c| c.is_alphanumeric() || "=/_-".contains(c)) {
        true => format!("{name} {value}"),
        false => format!("{name} '{}'", value.replace(char::is_control, " ").replace('\'', "'\\''")),
    }
}

fn number_type(size: Size) -> Type {
    match size {
        Size { fractions: true, beyond_double: true, .. } => Type::Bigdec,
        Size { fractions: true, .. } => Type::Double,
        Size { beyond_long: true, .. } => Type::Bigint,
        _ => Type::Long,
    }
}

/// The spelling that all unambiguous columns share.
fn agreed<'a>(columns: impl Iterator<Item = &'a Either>) -> Option<usize> {
    let mut ways = columns.filter_map(|either| match either.verdict(false) {
        Verdict::Only(way) => Some(way),
        _ => None,
    });
    let first = ways.next()?;
    ways.all(|way| way == first).then_some(first)
}

/// The spelling of a column: as chosen, as its values show, or as the other columns show.
fn way(
    either: &Either,
    chosen: Option<usize>,
    usual: Option<usize>,
    some: bool,
) -> Result<Option<usize>, &Seen> {
    match (either.verdict(some), chosen) {
        (Verdict::Neither, _) => Ok(None),
        (_, Some(way)) => Ok(Some(way).filter(|way| some || either.ways[*way].holds())),
        (Verdict::Same, None) => Ok(usual.or(Some(0))),
        (Verdict::Only(way), None) => Ok(Some(way)),
        (Verdict::Doubtful(seen), None) => usual.map(Some).ok_or(seen),
    }
}
