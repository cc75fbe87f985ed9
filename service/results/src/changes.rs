//! Encodes the rows and differences of subscriptions. The encoding depends only on the rows, and not on their slices.

use annals_db::Column;
use annals_edn::Edn;
use annals_live::{Cell, Difference, Row};
use annals_wire::db::column_in_format;
use annals_wire::v1;

use crate::records;

/// A whole difference as one change, without an id.
#[must_use]
pub fn change(difference: &Difference, row_format: u32) -> v1::LiveChange {
    let splices = difference.splices.iter().map(|splice| v1::Splice {
        at: splice.at as u32,
        removed: splice.removed as u32,
        inserted: splice.inserted as u32,
    });
    v1::LiveChange {
        splices: splices.collect(),
        rows: chunk(difference.inserted.iter(), row_format),
        left: difference.left.clone(),
        retracted: chunk(difference.retracted.iter(), row_format),
        asserted: chunk(difference.asserted.iter(), row_format),
        ..Default::default()
    }
}

/// `rows` as a chunk; `None` if there are none.
pub fn chunk<'a>(rows: impl IntoIterator<Item = Row<'a>>, row_format: u32) -> Option<v1::Chunk> {
    let mut columns: Vec<Vec<Cell>> = Vec::new();
    for (at, cell) in rows.into_iter().flat_map(|row| row.cells().enumerate()) {
        match columns.get_mut(at) {
            Some(column) => column.push(cell),
            None => columns.push(vec![cell]),
        }
    }
    let row_count = columns.first()?.len() as u32;
    let columns = columns.into_iter().map(|cells| column(cells, row_format)).collect();
    Some(v1::Chunk { row_count, columns, ..Default::default() })
}

fn column(cells: Vec<Cell>, row_format: u32) -> v1::Column {
    let values = cells.iter().map(|cell| if let Cell::Value(value) = cell { Some(value) } else { None });
    if let Some(values) = values.collect::<Option<Vec<_>>>() {
        let mut column = Column::of(values.first().map(|value| value.value_type()));
        values.iter().for_each(|value| column.push(value.as_ref()));
        return column_in_format(&column, 0..column.len(), row_format);
    }
    let forms: Vec<Edn> = cells.into_iter().map(Cell::into_form).collect();
    records::column(&forms.iter().collect::<Vec<_>>(), row_format)
}
