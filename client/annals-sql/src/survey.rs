//! The first pass over a table: the form of each column, what that loses, and which keys have no target.

use annals_edn::{Code, Error};

use crate::catalog::{Column, IndexKind, Source, quoted};
use crate::selection::Selected;
use crate::value::{Cell, Form, Scalar};

/// The default limit of a server for a string or bytes.
pub(crate) const MAX_VALUE_BYTES: usize = 1 << 20;
/// The amount of input that is hashed at a time, which is much faster than hashing each cell.
const HASHED_BYTES: usize = 64 << 10;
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
    /// The values above [`MAX_VALUE_BYTES`].
    pub oversized: u64,
    /// The spelling of the first text, as long as a time or UUID may have several.
    spelling: Option<Vec<u8>>,
    has_spellings: bool,
}

impl Values {
    pub fn form(&self) -> Form {
        self.forms[0].0
    }

    /// The number of values that the form does not preserve.
    pub fn inexact(&self) -> u64 {
        self.forms[0].1
    }

    /// Whether distinct cells have distinct values that can be part of a key.
    pub fn can_be_key(&self) -> bool {
        let form = self.form();
        let is_respelled = self.has_spellings && matches!(form.scalar, Scalar::Instant | Scalar::Uuid);
        self.inexact() == 0 && !form.is_array && form.scalar != Scalar::Bytes && !is_respelled
    }

    fn of(column: &Column) -> Values {
        let forms = column.forms.iter().map(|form| (*form, 0)).collect();
        Values { forms, misfit: None, nulls: 0, oversized: 0, spelling: None, has_spellings: false }
    }

    /// Returns false if no form is left.
    fn add(&mut self, cell: Cell<'_>) -> bool {
        let first = self.form();
        match cell {
            Cell::Null => self.nulls += 1,
            Cell::Text(text)
                if matches!(first.scalar, Scalar::Instant | Scalar::Uuid) && !first.parses_text =>
            {
                self.add_spelling(text);
            }
            Cell::Text(text) if first.scalar == Scalar::Bytes => {
                self.oversized += u64::from(text.len() / 2 > MAX_VALUE_BYTES)
            }
            Cell::Text(text) => self.oversized += u64::from(text.len() > MAX_VALUE_BYTES),
            Cell::Blob(bytes) => self.oversized += u64::from(bytes.len() > MAX_VALUE_BYTES),
            Cell::Integer(_) | Cell::Real(_) => {}
        }
        self.forms.retain_mut(|(form, inexact)| match (form.scalar, cell) {
            (_, Cell::Null) => true,
            (Scalar::Text | Scalar::Any, Cell::Text(_)) if !form.is_array => true,
            (Scalar::Any, _) => (*inexact += 1, true).1,
            _ => form.convert(cell).inspect(|converted| *inexact += u64::from(!converted.is_exact)).is_some(),
        });
        if self.misfit.is_none() && self.forms.first().is_none_or(|(form, _)| *form != first) {
            self.misfit = Some(cell.text(true).chars().take(SHOWN_CHARS).collect());
        }
        !self.forms.is_empty()
    }

    /// Two texts with the same spelling are the same time or UUID only if they are equal.
    fn add_spelling(&mut self, text: &str) {
        let is_uuid = self.form().scalar == Scalar::Uuid;
        let offset =
            text.rfind(['+', '-']).filter(|at| *at > "2026-12-31".len() && !is_uuid).unwrap_or(text.len());
        let masked = |(at, byte): (usize, u8)| match byte {
            b'0'..=b'9' | b'a'..=b'f' if at < offset => b'0',
            other => other,
        };
        let spelling = text.bytes().enumerate().map(masked);
        let first = self.spelling.get_or_insert_with(|| spelling.clone().collect());
        self.has_spellings |= !spelling.eq(first.iter().copied());
    }
}

impl Survey {
    /// Reads all rows of a table, adds them to `digest`, and calls `counted` for each.
    ///
    /// # Errors
    /// The source fails, or a value does not have the type that the user has chosen.
    pub fn of(
        source: &mut dyn Source,
        selected: &Selected,
        digest: &mut blake3::Hasher,
        counted: &mut dyn FnMut(),
    ) -> Result<Survey, Error> {
        let Selected { table, links, query } = selected;
        let columns = table.columns.iter().map(Values::of).collect();
        let (orphans, mut input) = (vec![0; links.len()], Vec::new());
        let mut survey =
            Survey { rows: 0, empty_rows: 0, columns, orphans, keys_with_duplicates: Vec::new() };
        source.scan(query, &mut |cells| {
            cells.iter().for_each(|cell| encode(*cell, &mut input));
            if input.len() >= HASHED_BYTES {
                digest.update(&input);
                input.clear();
            }
            counted();
            survey.add(selected, cells)
        })?;
        digest.update(&input).update(&survey.rows.to_le_bytes());
        if !links.is_empty()
            && source.strings(&format!("SELECT count(*) FROM {}", table.from))?[0][0]
                != survey.rows.to_string()
        {
            let message = format!("a foreign key of {} matches several rows", table.label());
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("omit the key's column or its target with --exclude"));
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
                    "{}.{} has the value {misfit}, which is not a {chosen}",
                    table.label(),
                    column.name
                );
                return Err(
                    Error::new(Code::InvalidArgument, message).hint("correct the value, or omit --type")
                );
            }
        }
        for ((orphans, link), target) in self.orphans.iter_mut().zip(links).zip(targets) {
            *orphans +=
                u64::from(*target == Cell::Null && link.columns.iter().all(|at| own[*at] != Cell::Null));
        }
        Ok(())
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

fn encode(cell: Cell<'_>, out: &mut Vec<u8>) {
    let (tag, number, bytes): (u8, u64, &[u8]) = match cell {
        Cell::Null => return out.push(0),
        Cell::Integer(n) => (1, n as u64, &[]),
        Cell::Real(x) => (2, x.to_bits(), &[]),
        Cell::Text(text) => (3, text.len() as u64, text.as_bytes()),
        Cell::Blob(bytes) => (4, bytes.len() as u64, bytes),
    };
    out.push(tag);
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(bytes);
}
