//! Rewrites rejected records so that their numbers and dates are unambiguous without the rest of the file.

use serde_json::{Map, Value};

use super::Plan;
use super::fields::{Choices, Field, Fields};
use crate::evidence::{Columns, Either, Verdict};
use crate::json::{self, literals};
use crate::spelling::{DayOrder, Decimal, instant, number};
use crate::{Source, Type};

/// The suffix of an instant that is a plain date.
const MIDNIGHT: &str = "T00:00:00.000-00:00";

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
        row.or_else(|| self.plain_object(&record)).unwrap_or(record)
    }

    fn plain_cell(&self, column: &str, cell: &str) -> String {
        let Some(Some(field)) = self.fields.get(column) else { return cell.to_owned() };
        let mut value = match serde_json::from_str(cell) {
            Ok(several @ Value::Array(_)) => several,
            _ => Value::String(cell.trim().to_owned()),
        };
        match (self.change(field, &mut value), value) {
            (false, _) => cell.to_owned(),
            (true, Value::String(text)) => text,
            (true, several) => several.to_string(),
        }
    }

    fn plain_object(&self, record: &str) -> Option<String> {
        // A record with a duplicate key is left as it is.
        json::value(record)?;
        let mut entries: Map<String, Value> = serde_json::from_str(record).ok()?;
        self.change_all(&self.fields, &mut entries)
            .then(|| literals::respell(record, &Value::Object(entries).to_string()))
    }

    /// Normalizes the numbers and dates in `entries`, and returns whether there are any.
    fn change_all(&self, fields: &Fields, entries: &mut Map<String, Value>) -> bool {
        let mut is_changed = false;
        for (name, value) in entries {
            if let Some(Some(field)) = fields.get(name.as_str()) {
                is_changed |= self.change(field, value);
            }
        }
        is_changed
    }

    fn change(&self, field: &Field, value: &mut Value) -> bool {
        match value {
            Value::String(text) => match self.plain_text(field, text) {
                Some(plain) => {
                    *text = plain;
                    true
                }
                None => false,
            },
            Value::Array(items) => {
                let mut is_changed = false;
                for item in items {
                    is_changed |= self.change(field, item);
                }
                is_changed
            }
            Value::Object(entries) => self.change_all(&field.inner, entries),
            _ => false,
        }
    }

    fn plain_text(&self, field: &Field, text: &str) -> Option<String> {
        let value_type = &field.attribute.value_type;
        if *value_type != Type::Instant {
            let is_wanted = self.mixed_numbers && value_type.is_spelled();
            return number(text, field.spelling.decimal).filter(|_| is_wanted);
        }
        let millis = instant(text, field.spelling.dates).filter(|_| self.mixed_dates)?;
        let mut plain = String::new();
        annals_edn::instant::write(&mut plain, millis).ok()?;
        if plain.ends_with(MIDNIGHT) {
            plain.truncate(plain.len() - MIDNIGHT.len());
        }
        Some(plain)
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
