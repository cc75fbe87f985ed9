//! Collects what the columns of a file contain. Every value is examined, so an inferred type fits all rows.

mod merge;

use std::net::Ipv4Addr;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::json;
use crate::record::{Datum, Record, plain_text};
use crate::spelling::{
    DayOrder, Decimal, array, boolean, has_offset, instant, is_below_millis, is_kept_by_double,
    is_kept_by_float, normalized, trimmed, uuid,
};

/// The number of slots that a tuple may have.
const TUPLE_SLOTS: RangeInclusive<usize> = 2..=8;
/// The length of the longest string that is inferred to be a tuple slot.
const MAX_SLOT_BYTES: usize = 256;

/// The instants of the years 1500 to 2199.
const USUAL_DATES: Range<i64> = -14_831_769_600_000..7_258_118_400_000;
/// Those of the years 2 to 9998. Applications use the other two years for "always" and "never".
const ORDINARY_DATES: Range<i64> = -62_104_060_800_000..253_370_764_800_000;

/// Every numeric type keeps all digits of the integers below this.
const SHORT_INTEGERS: u64 = 10_000_000;

/// A value and the record that contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// the record, counted from 0
    pub at: usize,
    /// the value as written
    pub text: String,
}

/// How well one interpretation fits the strings of a column.
#[derive(Clone, Debug, Default)]
pub struct FitCount {
    /// strings that fit
    pub fits: usize,
    /// strings that do not fit
    pub misfits: usize,
    /// the first that does not fit
    pub misfit: Option<Seen>,
}

impl FitCount {
    fn count(&mut self, fits: bool, at: usize, text: &str) {
        if fits {
            self.fits += 1;
        } else {
            self.misfits += 1;
            self.misfit.get_or_insert_with(|| Seen { at, text: text.to_owned() });
        }
    }

    /// True if all strings fit.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.fits > 0 && self.misfits == 0
    }
}

/// Two interpretations of the same strings: numbers with a decimal point or comma, or dates with the day or month
/// first.
#[derive(Clone, Debug, Default)]
pub struct Either {
    /// the fit of each
    pub ways: [FitCount; 2],
    /// the first string that fits both with different results
    pub differs: Option<Seen>,
}

/// Which of two interpretations fits a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// none
    Neither,
    /// both, and they agree
    Same,
    /// this one
    Only(usize),
    /// both, and they differ
    Doubtful(&'a Seen),
}

impl Either {
    fn count<T: PartialEq>(&mut self, found: &[Option<T>; 2], at: usize, text: &str) {
        for (way, found) in self.ways.iter_mut().zip(found) {
            way.count(found.is_some(), at, text);
        }
        if self.differs.is_none() && found.iter().all(Option::is_some) && found[0] != found[1] {
            self.differs = Some(Seen { at, text: text.to_owned() });
        }
    }

    /// The interpretation that fits all strings. With `some`, the one that fits the most, treating the rest as errors.
    #[must_use]
    pub fn verdict(&self, some: bool) -> Verdict<'_> {
        let [first, second] = self.ways.each_ref().map(|way| if some { way.fits > 0 } else { way.holds() });
        let misfits = self.ways[0].misfits.cmp(&self.ways[1].misfits);
        match (first, second) {
            (false, false) => Verdict::Neither,
            (true, true) if misfits.is_eq() => self.differs.as_ref().map_or(Verdict::Same, Verdict::Doubtful),
            (_, false) => Verdict::Only(0),
            (true, true) if misfits.is_lt() => Verdict::Only(0),
            _ => Verdict::Only(1),
        }
    }
}

/// The range and precision that the numbers of a column require.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// some have a fraction
    pub fractions: bool,
    /// some are integers that exceed 64 bits
    pub beyond_long: bool,
    /// some have digits that a double would lose
    pub beyond_double: bool,
    /// some have digits that a float would lose
    pub beyond_float: bool,
}

impl Size {
    fn count(&mut self, number: &str) {
        if number.bytes().any(|byte| matches!(byte, b'.' | b'e')) {
            self.fractions = true;
        } else {
            self.beyond_long |= number.len() > 18 && number.parse::<i64>().is_err();
        }
        self.beyond_double = self.beyond_double || !is_kept_by_double(number);
        self.beyond_float = self.beyond_float || !is_kept_by_float(number);
    }
}

/// The JSON lists of a column.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lists {
    /// The length of the longest list.
    pub longest: usize,
    /// The number of values in lists that fit a tuple.
    in_tuples: usize,
    /// Some list does not fit a tuple.
    has_misfit: bool,
    lengths_differ: bool,
    /// Some list has a null or a repeated value, so it is not a set.
    has_repeats: bool,
    /// Some list contains a list.
    pub is_nested: bool,
}

impl Lists {
    fn take(&mut self, items: &[Option<Datum>]) {
        self.lengths_differ |= self.longest > 0 && self.longest != items.len();
        self.longest = self.longest.max(items.len());
        self.is_nested |= items.iter().flatten().any(|item| matches!(item, Datum::Many(_)));
        let is_slot = |item: &Datum| match item {
            Datum::Cell(text) | Datum::Text(text) => text.len() <= MAX_SLOT_BYTES,
            other => !matches!(other, Datum::Many(_) | Datum::Record(_)),
        };
        if TUPLE_SLOTS.contains(&items.len()) && items.iter().flatten().all(is_slot) {
            self.in_tuples += items.iter().flatten().count();
            self.has_repeats |=
                items.iter().enumerate().any(|(at, item)| item.is_none() || items[..at].contains(item));
        } else {
            self.has_misfit = true;
        }
    }

    /// True if the lists are too long for tuples and have one length, as embeddings do.
    pub fn are_long_and_uniform(&self) -> bool {
        self.longest > *TUPLE_SLOTS.end() && !self.lengths_differ
    }

    /// True if all `values` of the column are in lists that fit a tuple and are not sets: they have repeats, or they
    /// are numbers in lists of one length, such as coordinates.
    pub fn are_tuples(&self, values: usize, is_numeric: bool) -> bool {
        self.in_tuples == values
            && !self.has_misfit
            && (self.has_repeats || (is_numeric && !self.lengths_differ))
    }
}

/// How the lists of a column differ from sets, whose values ascend.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// Some list has more than one element, or a null.
    pub has_several: bool,
    /// Some list has a null, or an object without values.
    pub has_null: bool,
    /// Some list does not ascend strictly if its elements are strings.
    pub differs_as_text: bool,
    /// The same if they are numbers.
    pub differs_as_numbers: bool,
}

impl Order {
    const UNKNOWN: Order =
        Order { has_several: true, has_null: false, differs_as_text: true, differs_as_numbers: true };

    fn take(&mut self, items: &[Option<Datum>]) {
        if items.contains(&None) {
            *self = Order { has_null: true, ..Order::UNKNOWN };
        }
        let text = |item: &Option<Datum>| plain_text(item.as_ref()?);
        let number = |item| text(item)?.parse::<f64>().ok();
        for [one, next] in items.array_windows() {
            self.has_several = true;
            self.differs_as_text =
                self.differs_as_text || text(one).zip(text(next)).is_none_or(|(a, b)| a >= b);
            self.differs_as_numbers =
                self.differs_as_numbers || !number(one).zip(number(next)).is_some_and(|(a, b)| a < b);
        }
    }
}

/// A summary of the values in one column.
#[derive(Clone, Debug, Default)]
pub struct Column {
    /// all values
    pub values: usize,
    /// some record has several
    pub many: bool,
    /// values that have a type in the file
    pub longs: usize,
    /// see `longs`
    pub doubles: usize,
    /// see `longs`
    pub bools: usize,
    /// values that the file marks as strings
    pub texts: usize,
    /// the first of them
    pub first_text: Option<Seen>,
    /// entities
    pub records: usize,
    /// strings that parse as booleans
    pub truth: FitCount,
    /// strings that parse as UUIDs
    pub uuids: FitCount,
    /// strings that parse as numbers, with a decimal point and with a comma
    pub numbers: Either,
    /// the size of the numbers under each interpretation
    pub sizes: [Size; 2],
    /// strings that parse as dates, with the day first and with the month first
    pub dates: Either,
    /// the columns of its entities
    pub inner: Columns,
    /// its JSON lists
    pub(crate) lists: Lists,
    /// the order of its lists in any notation
    pub(crate) order: Order,
    /// some date is unlike a code such as `4711-10-12`
    pub(crate) has_likely_date: bool,
    /// some date has no offset
    pub(crate) has_local_times: bool,
    /// the first value that is not an object
    pub(crate) first_plain: Option<Seen>,
    /// the first date that is finer than a millisecond
    pub(crate) below_millis: Option<Seen>,
    /// strings that are IPv4 addresses
    pub(crate) addresses: usize,
    /// strings such as `12E345`, which parse as numbers but are more likely codes
    pub(crate) codes: usize,
    /// strings that are a long in canonical form
    pub(crate) plain_longs: usize,
    /// cells that are `t` or `f`, as PostgreSQL writes booleans
    pub(crate) letters: usize,
    /// cells that are arrays as PostgreSQL writes them
    pub(crate) arrays: usize,
    /// some number is written with a comma
    pub(crate) has_comma: bool,
    /// the last record that had a value
    last: usize,
}

impl Column {
    /// True if any value is written as a string or a cell.
    pub(crate) fn has_strings(&self) -> bool {
        self.truth.fits + self.truth.misfits > 0
    }

    /// True if the values are nested objects, in JSON or in cells.
    pub(crate) fn has_objects(&self) -> bool {
        self.records > 0 || self.first_plain.as_ref().is_some_and(|seen| seen.text.contains('{'))
    }

    /// True if the column has lists, and its values are mostly numbers.
    pub(crate) fn has_number_lists(&self) -> bool {
        self.lists.longest > 0 && self.longs + self.doubles > self.texts + self.bools + self.records
    }

    /// True if the values are numbers only where points separate thousands, and none shows a decimal comma.
    pub(crate) fn may_be_dotted_codes(&self) -> bool {
        !self.has_comma && self.numbers.verdict(false) == Verdict::Only(Decimal::Comma as usize)
    }

    fn take(&mut self, at: usize, datum: &Datum) {
        if let Datum::Many(items) = datum {
            self.many = true;
            self.lists.take(items);
            self.order.take(items);
            return items.iter().flatten().for_each(|item| self.take(at, item));
        }
        self.values += 1;
        if self.first_plain.is_none() {
            self.first_plain = plain_text(datum).map(|text| Seen { at, text });
        }
        match datum {
            Datum::Cell(text) => self.cell(at, trimmed(text)),
            Datum::Text(text) => {
                self.texts += 1;
                self.first_text.get_or_insert_with(|| Seen { at, text: text.clone() });
                self.text(at, text);
            }
            Datum::Long(long) => {
                self.longs += 1;
                if long.unsigned_abs() >= SHORT_INTEGERS {
                    self.typed_number(&long.to_string());
                }
            }
            Datum::Double(double, _) => {
                self.doubles += 1;
                self.typed_number(&format!("{double:?}"));
            }
            Datum::Bool(_) => self.bools += 1,
            Datum::Record(record) => {
                self.records += 1;
                self.inner.take(at, record);
            }
            Datum::Null | Datum::Many(_) => {}
        }
    }

    fn typed_number(&mut self, number: &str) {
        self.sizes.iter_mut().for_each(|size| size.count(number));
    }

    fn cell(&mut self, at: usize, text: &str) {
        self.letters += usize::from(matches!(text, "t" | "f"));
        self.arrays += usize::from(array::elements(text).is_some());
        if let Some(Datum::Many(items)) = text.starts_with('[').then(|| json::value(text)).flatten() {
            self.order.take(&items);
        }
        self.text(at, text);
    }

    fn text(&mut self, at: usize, text: &str) {
        self.truth.count(boolean(text).is_some(), at, text);
        self.uuids.count(uuid(text).is_some(), at, text);
        let numbers = [Decimal::Point, Decimal::Comma].map(|decimal| normalized(text, decimal));
        for (size, number) in self.sizes.iter_mut().zip(&numbers) {
            number.iter().for_each(|number| size.count(number));
        }
        self.numbers.count(&numbers, at, text);
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            self.plain_longs += usize::from(numbers[0].is_some() && text.parse::<i64>().is_ok());
            return self.dates.count::<i64>(&[None, None], at, text);
        }
        if numbers.iter().any(Option::is_some) {
            self.has_comma |= text.contains(',');
            // Scientific notation has one digit before the exponent, or a decimal mark.
            let is_code = |(digits, exponent): (&str, &str)| {
                digits.len() > 1 && digits.bytes().chain(exponent.bytes()).all(|byte| byte.is_ascii_digit())
            };
            self.addresses += usize::from(text.parse::<Ipv4Addr>().is_ok());
            self.codes += usize::from(text.split_once('E').is_some_and(is_code));
            self.plain_longs += usize::from(text != "-0" && text.parse::<i64>().is_ok());
        }
        // A date that begins with its year has one order.
        let has_year_first = text.as_bytes().get(..4).is_some_and(|year| year.iter().all(u8::is_ascii_digit));
        let day_first = instant(text, DayOrder::DayFirst);
        let dates = [day_first, if has_year_first { day_first } else { instant(text, DayOrder::MonthFirst) }];
        self.dates.count(&dates, at, text);
        let Some(millis) = dates[0].or(dates[1]) else { return };
        self.has_likely_date = self.has_likely_date
            || USUAL_DATES.contains(&millis)
            || !ORDINARY_DATES.contains(&millis)
            || text.contains(|c: char| c == ':' || c.is_alphabetic());
        self.has_local_times = self.has_local_times || !has_offset(text);
        if self.below_millis.is_none() && is_below_millis(text) {
            self.below_millis = Some(Seen { at, text: text.to_owned() });
        }
    }
}

/// The columns of a file, or of the entities in one of its columns, in order of first appearance.
#[derive(Clone, Debug, Default)]
pub struct Columns {
    list: Vec<(Arc<str>, Column)>,
    places: FxHashMap<Arc<str>, usize>,
    records: usize,
}

impl Columns {
    /// Examines record `at` of the file.
    pub fn take(&mut self, at: usize, record: &Record) {
        self.records += 1;
        let mut next = 0;
        for (name, datum) in record {
            // Most records have the columns in the same order.
            let is_next = self.list.get(next).is_some_and(|(expected, _)| expected == name);
            let place = if is_next { next } else { self.place(name) };
            next = place + 1;
            let column = &mut self.list[place].1;
            if *datum == Datum::Null {
                continue;
            }
            if column.last == self.records {
                (column.many, column.order) = (true, Order::UNKNOWN);
            }
            column.last = self.records;
            column.take(at, datum);
        }
    }

    /// Adds a column without values, unless one has that name.
    pub(crate) fn add(&mut self, name: &str) {
        self.place(&name.into());
    }

    /// The position of a column, which is added if it is new.
    fn place(&mut self, name: &Arc<str>) -> usize {
        *self.places.entry(Arc::clone(name)).or_insert_with(|| {
            self.list.push((Arc::clone(name), Column::default()));
            self.list.len() - 1
        })
    }

    /// The number of records.
    pub(crate) fn records(&self) -> usize {
        self.records
    }

    /// The columns with their names.
    pub fn iter(&self) -> impl Iterator<Item = &(Arc<str>, Column)> {
        self.list.iter()
    }

    /// True if a record has a value under that name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.places.contains_key(name)
    }

    /// The number of columns.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// True if there are no columns.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(texts: &[&str]) -> Column {
        let mut columns = Columns::default();
        for (at, text) in texts.iter().enumerate() {
            columns.take(at, &vec![("a".into(), Datum::Cell((*text).into()))]);
        }
        columns.list.remove(0).1
    }

    #[test]
    fn one_text_decides_for_the_column() {
        assert_eq!(column(&["1.234", "12,5"]).numbers.verdict(false), Verdict::Only(1));
        assert_eq!(column(&["1.234", "12.5"]).numbers.verdict(false), Verdict::Only(0));
        assert_eq!(column(&["5", "12"]).numbers.verdict(false), Verdict::Same);
        let doubt = column(&["5", "1.234"]);
        assert_eq!(doubt.numbers.verdict(false), Verdict::Doubtful(&Seen { at: 1, text: "1.234".into() }));
        assert_eq!(column(&["01/02/2026", "13/02/2026"]).dates.verdict(false), Verdict::Only(0));
        assert_eq!(column(&["01/02/2026", "02/13/2026"]).dates.verdict(false), Verdict::Only(1));
        assert!(matches!(column(&["01/02/2026"]).dates.verdict(false), Verdict::Doubtful(_)));
        assert_eq!(column(&["02/02/2026"]).dates.verdict(false), Verdict::Same);
    }

    #[test]
    fn mistakes_are_told_from_another_type() {
        let prices = column(&["12.5", "n/a", "13.5"]);
        assert_eq!(
            (prices.numbers.verdict(false), prices.numbers.verdict(true)),
            (Verdict::Neither, Verdict::Only(0))
        );
        assert_eq!(prices.numbers.ways[0].misfit, Some(Seen { at: 1, text: "n/a".into() }));
    }

    #[test]
    fn digits_are_counted_before_they_are_lost() {
        assert!(column(&["9223372036854775808"]).sizes[0].beyond_long);
        assert!(!column(&["0.30000000000000004", "41.40338999999999"]).sizes[0].beyond_double);
        assert!(column(&["3.14159265358979323846"]).sizes[0].beyond_double);
    }
}
