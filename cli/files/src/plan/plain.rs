//! Rewrites rejected records so that their numbers and dates are unambiguous without the rest of the file.

use super::Plan;
use super::fields::{Choices, Field, Fields};
use crate::evidence::{Columns, Either, Verdict};
use crate::spelling::{DayOrder, Decimal, below_millis, has_offset, instant, number};
use crate::{Source, Type, json};

/// The suffix of an instant that is a plain date.
const MIDNIGHT: &str = "T00:00:00.000";
/// The offset with which an instant is written.
const UTC: &str = "-00:00";

impl Plan {
    /// Determines whether all `columns` use the same decimal mark and date order.
    pub(super) fn compare_spellings(&mut self, columns: &Columns, choices: &Choices) {
        let (mut decimals, mut orders) = (Vec::new(), Vec::new());
        spellings(columns, &self.fields, &mut decimals, &mut orders);
        let (decimal, mixed_numbers) = agreement(&decimals);
        let (dates, mixed_dates) = agreement(&orders);
        (self.decimal, self.dates) = (choices.decimal.or(decimal), choices.dates.or(dates));
        (self.mixed_numbers, self.mixed_dates) = (mixed_numbers, mixed_dates);
    }

    /// Normalizes a record that `source` has written. If columns use different decimal marks, all numbers get a decimal
    /// point. If they use different date orders, all dates get the form `2026-12-31`. Unparsable values are unchanged.
    #[must_use]
    pub fn plain(&self, source: &Source, record: String) -> String {
        if !self.mixed_numbers && !self.mixed_dates {
            return record;
        }
        let row = source.rewrite(&record, |column, cell| self.plain_cell(column, cell));
        // A record with a duplicate key is left as it is.
        row.or_else(|| json::record(&record).ok().and_then(|_| self.plain_json(None, &record)))
            .unwrap_or(record)
    }

    fn plain_cell(&self, column: &str, cell: &str) -> String {
        let Some(Some(field)) = self.fields.get(column) else { return cell.to_owned() };
        let plain = match cell.trim_start().starts_with('[') {
            true => self.plain_json(Some(field), cell),
            false => self.plain_text(field, cell.trim()),
        };
        plain.unwrap_or_else(|| cell.to_owned())
    }

    /// Normalizes the numbers and dates in a record, or in a value of `column`; `None` if there are none.
    fn plain_json(&self, column: Option<&Field>, json: &str) -> Option<String> {
        let mut is_changed = false;
        let plain = json::rewrite(json, &mut |keys, text| {
            let mut field = column;
            for key in keys {
                field = Some(field.map_or(&self.fields, |outer| &outer.inner).get(key.as_str())?.as_ref()?);
            }
            self.plain_text(field?, text).inspect(|_| is_changed = true)
        });
        plain.filter(|_| is_changed)
    }

    fn plain_text(&self, field: &Field, text: &str) -> Option<String> {
        let value_type = &field.attribute.value_type;
        if *value_type != Type::Instant {
            let is_wanted = self.mixed_numbers && value_type.is_spelled();
            return number(text, field.spelling.decimal).filter(|_| is_wanted);
        }
        let millis = instant(text, field.spelling.dates).filter(|_| self.mixed_dates)?;
        let mut written = String::new();
        annals_edn::instant::write(&mut written, millis).ok()?;
        let plain = [written.strip_suffix(UTC)?, below_millis(text)].concat();
        Some(match has_offset(text) {
            true => plain + UTC,
            false => plain.strip_suffix(MIDNIGHT).unwrap_or(&plain).to_owned(),
        })
    }
}

/// Collects the decimal mark or date order of each field whose parsing depends on it.
fn spellings(columns: &Columns, fields: &Fields, decimals: &mut Vec<Decimal>, orders: &mut Vec<DayOrder>) {
    let matters = |either: &Either| matches!(either.verdict(true), Verdict::Only(_) | Verdict::Doubtful(_));
    for (name, column) in columns.iter() {
        let Some(Some(field)) = fields.get(name) else { continue };
        match &field.attribute.value_type {
            Type::Instant => orders.extend(matters(&column.dates).then_some(field.spelling.dates)),
            spelled if spelled.is_spelled() => {
                decimals.extend(matters(&column.numbers).then_some(field.spelling.decimal));
            }
            _ => spellings(&column.inner, &field.inner, decimals, orders),
        }
    }
}

/// The common value, if there is one, and whether the values differ.
fn agreement<T: Copy + PartialEq>(all: &[T]) -> (Option<T>, bool) {
    let differ = all.windows(2).any(|pair| pair[0] != pair[1]);
    (all.first().copied().filter(|_| !differ), differ)
}
