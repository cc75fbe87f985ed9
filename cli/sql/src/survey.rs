//! The first pass over a table: the form of each column, what that loses, and which keys have no target.

use annals_edn::{Code, Edn, Error};
use annals_files::Type;
use annals_files::spelling::array::elements;
use annals_files::spelling::has_offset;

use crate::catalog::{Column, IndexKind, Source, quoted};
use crate::selection::Selected;
use crate::spool::Recorder;
use crate::value::{Cell, Converted, Form, Scalar};

/// The default limit of a server for a string or bytes.
const MAX_VALUE_BYTES: usize = 1 << 20;
/// What the default limit of a transaction leaves for the last row of a batch, and what it counts for each value.
const MAX_ROW_BYTES: usize = 5 << 19;
const DATOM_BYTES: usize = 24;
/// Only a row with more text than this is measured.
const LONG_ROW_BYTES: usize = 128 << 10;
/// From 2001 to 2033.
const RECENT_SECONDS: std::ops::Range<i64> = 1_000_000_000..2_000_000_000;
/// The maximum length of a value in a message.
const SHOWN_CHARS: usize = 40;

/// What the rows of a table contain.
pub(crate) struct Survey {
    pub rows: u64,
    /// The rows in which every column is NULL.
    pub empty_rows: u64,
    pub columns: Vec<Values>,
    /// For each link, the rows whose key has no target.
    pub orphans: Vec<u64>,
    /// For each link, the first such key.
    pub first_orphans: Vec<String>,
    /// For each link, whether a key is spelled differently than that of its target.
    pub has_respelled_keys: Vec<bool>,
    /// A column whose value makes a row exceed the default limits of a server.
    pub oversized: Option<usize>,
    /// The unique keys with rows that are equal if NULL is equal to NULL.
    pub keys_with_duplicates: Vec<Vec<String>>,
}

/// What a column contains.
pub(crate) struct Values {
    /// The forms that fit all values so far, each with the number of values that it does not preserve.
    forms: Vec<(Form, u64)>,
    /// The first value that does not have the form which the SQL type suggests.
    pub misfit: Option<String>,
    pub nulls: u64,
    pub empty_arrays: u64,
    /// The whole numbers that are read as milliseconds, but would be a recent time as seconds.
    pub possible_seconds: u64,
    /// Its arrays are imported as their text, because sets would not be exact.
    pub keeps_arrays_as_text: bool,
    /// Some text would be a time without an offset.
    has_local_times: bool,
    /// The spelling of the first text, as long as a time or UUID may have several.
    spelling: Option<Vec<u8>>,
    has_spellings: bool,
}

impl Values {
    pub fn form(&self) -> Form {
        let form = self.forms[0].0;
        if self.keeps_arrays_as_text { Form { scalar: Scalar::Text, is_array: false, ..form } } else { form }
    }

    /// The number of values that the form does not preserve.
    pub fn inexact(&self) -> u64 {
        if self.keeps_arrays_as_text { 0 } else { self.forms[0].1 }
    }

    /// Whether its values depend on the zone of the import.
    pub fn has_local_times(&self) -> bool {
        self.has_local_times && self.form().scalar.value_type() == Type::Instant
    }

    /// Whether its values lose digits, an order or repetitions that the user has not given up.
    pub fn needs_exact_text(&self) -> bool {
        let form = self.form();
        !form.is_chosen && self.inexact() > 0 && (form.is_array || form.scalar == Scalar::Instant)
    }

    /// Whether distinct cells have distinct values that can be part of a key.
    pub fn can_be_key(&self) -> bool {
        let form = self.form();
        let is_respelled = match form.scalar {
            Scalar::Instant | Scalar::Uuid | Scalar::Boolean => self.has_spellings || form.is_chosen,
            Scalar::Any => false,
            _ => form.is_chosen,
        };
        self.inexact() == 0 && !form.is_array && form.scalar != Scalar::Bytes && !is_respelled
    }

    fn of(column: &Column) -> Values {
        let forms = column.forms.iter().map(|form| (*form, 0)).collect();
        Values {
            forms,
            misfit: None,
            nulls: 0,
            empty_arrays: 0,
            possible_seconds: 0,
            keeps_arrays_as_text: false,
            has_local_times: false,
            spelling: None,
            has_spellings: false,
        }
    }

    /// Returns false if no form is left.
    fn add(&mut self, cell: Cell<'_>) -> bool {
        let first = self.form();
        if let (Cell::Text(text), false) = (cell, self.has_local_times)
            && first.scalar.value_type() == Type::Instant
        {
            self.has_local_times = match first.is_array {
                true => elements(text).into_iter().flatten().flatten().any(|element| is_local_time(&element)),
                false => is_local_time(text),
            };
        }
        match cell {
            Cell::Null => self.nulls += 1,
            Cell::Text("{}") if first.is_array => self.empty_arrays += 1,
            _ if first.is_chosen && cell.integer().is_some_and(|n| RECENT_SECONDS.contains(&n)) => {
                self.possible_seconds += 1;
            }
            Cell::Text(text)
                if matches!(first.scalar, Scalar::Instant | Scalar::Uuid) && !first.parses_text =>
            {
                self.add_spelling(text);
            }
            Cell::Text(_) if first.scalar == Scalar::Boolean => self.has_spellings = !first.parses_text,
            _ => {}
        }
        self.forms.retain_mut(|(form, inexact)| match (form.scalar, cell) {
            (_, Cell::Null) => true,
            (Scalar::Text | Scalar::Any, Cell::Text(_)) if !form.is_array => true,
            (Scalar::Any, _) => {
                *inexact += 1;
                true
            }
            _ => form.convert(cell).inspect(|converted| *inexact += u64::from(!converted.is_exact)).is_some(),
        });
        if self.misfit.is_none() && self.forms.first().is_none_or(|(form, _)| *form != first) {
            self.misfit = Some(cell.text(true).chars().take(SHOWN_CHARS).collect());
        }
        !self.forms.is_empty()
    }

    /// The size of the largest value of a cell and that of all, in the form that fits so far.
    fn size(&self, cell: Cell<'_>) -> (usize, usize) {
        let Some(Converted { value, .. }) = self.form().convert(cell) else { return (0, 0) };
        let size = |value: &Edn| match value.as_tagged() {
            Some((_, base64)) => base64.as_str().map_or(0, |text| text.trim_end_matches('=').len() * 3 / 4),
            None => value.as_str().map_or(0, str::len),
        };
        let sizes = value.as_vector().unwrap_or(std::slice::from_ref(&value)).iter().map(size);
        sizes.fold((0, 0), |(largest, total), size| (size.max(largest), total + size + DATOM_BYTES))
    }

    /// Two texts with the same spelling are the same time or UUID only if they are equal.
    fn add_spelling(&mut self, text: &str) {
        let is_uuid = self.form().scalar == Scalar::Uuid;
        let mut signs = text.match_indices(['+', '-']).map(|(at, _)| at);
        let offset = signs.find(|at| *at > "2026-12-31".len() && !is_uuid).unwrap_or(text.len());
        let masked = |(at, byte): (usize, u8)| match byte {
            b'0'..=b'9' | b'a'..=b'f' if at < offset => b'0',
            other => other,
        };
        let spelling = text.bytes().enumerate().map(masked);
        let first = self.spelling.get_or_insert_with(|| spelling.clone().collect());
        self.has_spellings |= !spelling.eq(first.iter().copied());
    }
}

/// Whether `text` is a date without an offset, and without the name `UTC` or `GMT`.
fn is_local_time(text: &str) -> bool {
    text.get(4..5) == Some("-") && text.ends_with(|c: char| c.is_ascii_digit()) && !has_offset(text)
}

impl Survey {
    /// Reads all rows of a table, adds them to `recorder`, and calls `counted` for each.
    ///
    /// # Errors
    /// The source fails, or a value does not have the type that the user has chosen.
    pub fn of(
        source: &mut dyn Source,
        selected: &Selected,
        recorder: &mut Recorder,
        counted: &mut dyn FnMut(),
    ) -> Result<Survey, Error> {
        let Selected { table, links, query } = selected;
        let columns = table.columns.iter().map(Values::of).collect();
        let orphans = vec![0; links.len()];
        let mut survey = Survey {
            rows: 0,
            empty_rows: 0,
            columns,
            orphans,
            first_orphans: vec![String::new(); links.len()],
            has_respelled_keys: vec![false; links.len()],
            oversized: None,
            keys_with_duplicates: Vec::new(),
        };
        let mut is_misfit = false;
        let scanned = source.scan(query, &mut |cells| {
            recorder.add(cells);
            counted();
            survey.add(selected, cells).inspect_err(|_| is_misfit = true)
        });
        scanned.map_err(|error| if is_misfit { error } else { table.failed(error) })?;
        recorder.end_table();
        if !links.is_empty()
            && source.strings(&format!("SELECT count(*) FROM {}", table.from))?[0][0]
                != survey.rows.to_string()
        {
            let message = format!("a foreign key of {} matches several rows", table.label());
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("omit the key's column or its target with --exclude"));
        }
        for (values, column) in survey.columns.iter_mut().zip(&table.columns) {
            values.keeps_arrays_as_text =
                values.form().is_array && values.needs_exact_text() && !column.is_set;
        }
        survey.find_duplicates(source, selected)?;
        Ok(survey)
    }

    fn add(&mut self, Selected { table, links, .. }: &Selected, cells: &[Cell<'_>]) -> Result<(), Error> {
        let (own, targets) = cells.split_at(self.columns.len());
        self.rows += 1;
        self.empty_rows += u64::from(own.iter().all(|cell| *cell == Cell::Null));
        for ((values, cell), column) in self.columns.iter_mut().zip(own).zip(&table.columns) {
            if !values.add(*cell) {
                let (misfit, chosen) =
                    (values.misfit.take().unwrap_or_default(), column.forms[0].scalar.value_type());
                let message = format!(
                    "{}.{} has the value {misfit}, which does not fit the type {chosen}",
                    table.label(),
                    column.name
                );
                return Err(
                    Error::new(Code::InvalidArgument, message).hint("correct the value, or omit --type")
                );
            }
        }
        for (at, (link, target)) in links.iter().zip(targets).enumerate() {
            let is_orphan = *target == Cell::Null && link.columns.iter().all(|at| own[*at] != Cell::Null);
            if is_orphan && self.orphans[at] == 0 {
                let key = Vec::from_iter(link.columns.iter().map(|at| own[*at].text(false))).join(", ");
                self.first_orphans[at] = key.escape_debug().take(SHOWN_CHARS).collect();
            }
            self.orphans[at] += u64::from(is_orphan);
            self.has_respelled_keys[at] |= target.integer().is_some_and(i64::is_negative);
        }
        if self.oversized.is_none()
            && own.iter().map(|cell| cell.bytes().len()).sum::<usize>() > LONG_ROW_BYTES
        {
            let sizes: Vec<_> =
                self.columns.iter().zip(own).map(|(values, cell)| values.size(*cell)).collect();
            let is_large = sizes.iter().any(|(largest, _)| *largest > MAX_VALUE_BYTES)
                || sizes.iter().map(|(_, total)| total).sum::<usize>() > MAX_ROW_BYTES;
            self.oversized = (0..sizes.len()).max_by_key(|at| sizes[*at].1).filter(|_| is_large);
        }
        Ok(())
    }

    /// Whether the references of a link have all the information of its columns.
    pub fn is_lossless(&self, link: usize) -> bool {
        self.orphans[link] == 0 && !self.has_respelled_keys[link]
    }

    /// In SQL, keys with a NULL never conflict. In a composite, missing values are equal.
    fn find_duplicates(
        &mut self,
        source: &mut dyn Source,
        Selected { table, .. }: &Selected,
    ) -> Result<(), Error> {
        for key in
            table.indexes.iter().filter(|index| index.kind != IndexKind::Plain && index.columns.len() > 1)
        {
            if !table
                .positions(&key.columns)
                .is_some_and(|all| all.iter().any(|at| self.columns[*at].nulls > 0))
            {
                continue;
            }
            let names: Vec<String> = key.columns.iter().map(|name| quoted(name)).collect();
            let nulls: Vec<String> = names.iter().map(|name| format!("{name} IS NULL")).collect();
            let query = format!(
                "SELECT 1 FROM {} WHERE ({}) AND NOT ({}) GROUP BY {} HAVING count(*) > 1 LIMIT 1",
                table.from,
                nulls.join(" OR "),
                nulls.join(" AND "),
                names.join(", ")
            );
            if !source.strings(&query)?.is_empty() {
                self.keys_with_duplicates.push(key.columns.clone());
            }
        }
        Ok(())
    }
}
