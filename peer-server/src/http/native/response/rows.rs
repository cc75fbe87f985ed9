//! Encodes the chunks of a result as they arrive, in constant memory.

use std::collections::VecDeque;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error};
use annals_formats::csv;
use annals_formats::json::{self, Style};
use annals_transport::RequestId;
use annals_wire::v1::{ResultShape, ReturnKeyKind};
use annals_wire::{Cell, Rows, v1};

use super::format::{Format, Syntax};
use super::{Basis, or_nil, problem, text_or_nil, transaction_field};
use crate::Result;
use crate::api::read::cursor::log::RESYNC;
use crate::api::read::stream::Event;
use crate::http::buffering::Encoder;
use crate::http::native::operations::{CSV, NDJSON};
use crate::http::native::request::places::Places;

/// The columns of a datom: e, a, v, tx and added.
const DATOM_COLUMNS: usize = 5;
/// The column a of the log, whose first column is t.
const LOG_ATTRIBUTE_COLUMN: usize = 2;
/// The column tx of the log, whose first column is t.
const LOG_TX_COLUMN: usize = 4;

/// Encodes the result of a read in any format.
pub struct ResultEncoder {
    format: Format,
    /// The start of the response, until it has been written.
    start: Vec<u8>,
    items: Items,
    /// What closes the result in its envelope, or `None` if it is a single item.
    close: Option<u8>,
    /// The fields after the result, which have tokens.
    last_fields: Vec<(&'static str, Edn)>,
    places: Arc<Places>,
    request_id: RequestId,
}

/// Writes the items of a result: its rows or, for the log, its transactions.
pub struct Items {
    syntax: Syntax,
    framing: Framing,
    row: RowLayout,
    is_log: bool,
    is_empty: bool,
    /// The t of the transaction whose datoms are being written.
    open: Option<i64>,
    /// Whether the consumer must read again after that transaction.
    needs_resync: bool,
    /// The positions of the transactions that have not been started, which become the ids of their events.
    positions: VecDeque<v1::Position>,
}

/// What surrounds each item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// Separators, as in an array.
    Separated,
    /// A line each.
    Lines,
    /// A server-sent event each. Only for the log.
    Events,
}

/// The text around the cells of a row.
struct RowLayout {
    first_column: usize,
    before_cells: Vec<Vec<u8>>,
    after: &'static [u8],
}

impl ResultEncoder {
    /// With `has_columns`, the envelope describes the columns.
    pub fn new(
        format: Format,
        header: &v1::ResultHeader,
        has_columns: bool,
        places: Arc<Places>,
        request_id: RequestId,
    ) -> ResultEncoder {
        let syntax = format.syntax;
        let (open, close): (&[u8], _) = match (header.shape(), syntax) {
            (ResultShape::Scalar | ResultShape::Tuple, _) => (b"", None),
            (ResultShape::Set, Syntax::Edn) => (b"#{", Some(b'}')),
            _ => (b"[", Some(b']')),
        };
        let mut start = Vec::new();
        match (format.media_type, &header.return_keys) {
            (NDJSON, _) => {}
            (CSV, Some(keys)) => csv::write_header(&mut start, &keys.names),
            (CSV, None) => csv::write_header(&mut start, header.columns.iter().map(|column| &column.name)),
            _ => {
                let mut fields = Basis::new(header.basis_t, &header.incarnation, header.mark).fields();
                fields.extend(has_columns.then(|| ("columns", columns(syntax, header))));
                syntax.open(&mut start, &fields);
                syntax.field(&mut start, "result");
                start.extend_from_slice(open);
            }
        }
        let framing = if format.media_type == NDJSON { Framing::Lines } else { Framing::Separated };
        let items = Items::of(syntax, framing, header);
        ResultEncoder { format, start, items, close, last_fields: Vec::new(), places, request_id }
    }

    /// Marks the result as a page, and sets the token of the next one.
    pub fn set_next(&mut self, next: Option<String>) {
        self.last_fields.push(("next", or_nil(next.map(Edn::string))));
    }

    fn close_envelope(&mut self, out: &mut Vec<u8>) {
        let syntax = self.format.syntax;
        match self.close {
            Some(close) => out.push(close),
            None if self.items.is_empty => syntax.plain(out, &Edn::nil()),
            None => {}
        }
        for (name, value) in self.last_fields.drain(..) {
            syntax.field(out, name);
            syntax.plain(out, &value);
        }
        out.extend_from_slice(b"}\n");
    }
}

impl Encoder for ResultEncoder {
    fn event(&mut self, event: Event, out: &mut Vec<u8>) -> Result<()> {
        out.append(&mut self.start);
        if let Event::Trailer(trailer) = &event {
            self.last_fields.extend(transaction_field(&trailer.transaction_token));
        }
        let Event::Chunk(chunk) = event else { return Ok(()) };
        let rows = Rows::new(&chunk)?;
        match self.format.media_type {
            CSV => (0..rows.len()).try_for_each(|row| csv::write_row(out, &rows, row)),
            _ => self.items.write(out, &rows),
        }
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<()> {
        out.append(&mut self.start);
        self.items.finish(out);
        if !matches!(self.format.media_type, CSV | NDJSON) {
            self.close_envelope(out);
        }
        Ok(())
    }

    fn failure(&mut self, error: &Error, out: &mut Vec<u8>) {
        if self.format.media_type != NDJSON {
            return;
        }
        // An unfinished transaction stays invalid JSON, so that it cannot be mistaken for a complete one.
        out.extend(self.items.is_within_item().then_some(b'\n'));
        out.extend_from_slice(b"{\"#error\":");
        problem::write(out, &self.places.locate(error.clone()), Some(self.request_id));
        out.extend_from_slice(b"}\n");
    }
}

impl Items {
    /// The datoms of a report, separated as in an array.
    pub fn datoms(syntax: Syntax) -> Items {
        Items::new(syntax, Framing::Separated, RowLayout::array(syntax, 0, DATOM_COLUMNS))
    }

    /// The transactions of the log.
    pub fn transactions(syntax: Syntax, framing: Framing) -> Items {
        Items { is_log: true, ..Items::new(syntax, framing, RowLayout::array(syntax, 1, DATOM_COLUMNS)) }
    }

    pub fn write(&mut self, out: &mut Vec<u8>, rows: &Rows<'_>) -> Result<()> {
        if !rows.is_empty() && rows.width() != self.row.first_column + self.row.before_cells.len() {
            return Err(unexpected_columns());
        }
        for row in 0..rows.len() {
            if self.framing == Framing::Events
                && matches!(rows.cell(row, LOG_ATTRIBUTE_COLUMN), Cell::Keyword(RESYNC))
            {
                self.open_transaction(out, rows, row)?;
                self.needs_resync = true;
            } else if self.is_log {
                if !self.open_transaction(out, rows, row)? {
                    out.push(self.syntax.separator());
                }
                self.row.write(out, self.syntax, rows, row)?;
            } else {
                self.begin_item(out);
                self.row.write(out, self.syntax, rows, row)?;
                self.end_item(out);
            }
        }
        Ok(())
    }

    /// Writes a part of the change feed, given the position of each transaction in it.
    pub fn write_events(
        &mut self,
        out: &mut Vec<u8>,
        rows: &Rows<'_>,
        positions: Vec<v1::Position>,
    ) -> Result<()> {
        self.positions = positions.into();
        self.positions.pop_front_if(|first| Some(first.t.cast_signed()) == self.open);
        self.write(out, rows)
    }

    /// Ends the transaction that is being written, if any.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        if self.open.take().is_some() {
            out.push(b']');
            if std::mem::take(&mut self.needs_resync) {
                self.syntax.field(out, "resync");
                self.syntax.plain(out, &Edn::bool(true));
            }
            out.push(b'}');
            self.end_item(out);
        }
    }

    pub fn is_within_item(&self) -> bool {
        self.open.is_some()
    }

    fn new(syntax: Syntax, framing: Framing, row: RowLayout) -> Items {
        let positions = VecDeque::new();
        Items {
            syntax,
            framing,
            row,
            is_log: false,
            is_empty: true,
            open: None,
            needs_resync: false,
            positions,
        }
    }

    fn of(syntax: Syntax, framing: Framing, header: &v1::ResultHeader) -> Items {
        let row = match (header.shape(), &header.return_keys) {
            (ResultShape::Log, _) => return Items::transactions(syntax, framing),
            (ResultShape::Scalar | ResultShape::Collection, _) => {
                RowLayout { first_column: 0, before_cells: vec![Vec::new()], after: b"" }
            }
            (_, Some(keys)) => RowLayout::object(syntax, keys),
            (_, None) => RowLayout::array(syntax, 0, header.columns.len()),
        };
        Items::new(syntax, framing, row)
    }

    /// Starts the transaction of a datom of the log. Returns false if it has been started already.
    fn open_transaction(&mut self, out: &mut Vec<u8>, rows: &Rows<'_>, row: usize) -> Result<bool> {
        let Cell::Long(t) = rows.cell(row, 0) else { return Err(unexpected_columns()) };
        if self.open == Some(t) {
            return Ok(false);
        }
        self.finish(out);
        self.begin_item(out);
        if self.framing == Framing::Events {
            let position = self.positions.pop_front().filter(|position| position.t == t.cast_unsigned());
            let position =
                position.ok_or_else(|| Error::new(Code::Internal, "a transaction has no position"))?;
            out.extend_from_slice(format!("id: {position}\ndata: ").as_bytes());
        }
        self.open = Some(t);
        self.syntax.open(out, &[("t", Edn::long(t)), ("tx", rows.edn(row, LOG_TX_COLUMN)?)]);
        self.syntax.field(out, "datoms");
        out.push(b'[');
        Ok(true)
    }

    fn begin_item(&mut self, out: &mut Vec<u8>) {
        if !std::mem::take(&mut self.is_empty) && self.framing == Framing::Separated {
            out.push(self.syntax.separator());
        }
    }

    fn end_item(&self, out: &mut Vec<u8>) {
        match self.framing {
            Framing::Separated => {}
            Framing::Lines => out.push(b'\n'),
            Framing::Events => out.extend_from_slice(b"\n\n"),
        }
    }
}

impl RowLayout {
    fn array(syntax: Syntax, first_column: usize, width: usize) -> RowLayout {
        let before = |at| vec![if at == 0 { b'[' } else { syntax.separator() }];
        RowLayout { first_column, before_cells: (0..width).map(before).collect(), after: b"]" }
    }

    fn object(syntax: Syntax, keys: &v1::ReturnKeys) -> RowLayout {
        // In typed JSON, only a map of keywords is an object.
        let is_tagged = matches!(syntax, Syntax::Json(Style::Typed))
            && matches!(keys.kind(), ReturnKeyKind::String | ReturnKeyKind::Symbol);
        let before = |(at, name): (usize, &String)| {
            let key = match keys.kind() {
                ReturnKeyKind::String => Edn::string(name.as_str()),
                ReturnKeyKind::Symbol => Edn::symbol(name.as_str()),
                _ => Edn::keyword(name.as_str()),
            };
            if is_tagged {
                let open = if at == 0 { "{\"#map\":[[" } else { "],[" };
                return format!("{open}{},", json::to_string(&key, Style::Typed)).into_bytes();
            }
            let mut before = vec![if at == 0 { b'{' } else { syntax.separator() }];
            syntax.key(&mut before, &key);
            before
        };
        RowLayout {
            first_column: 0,
            before_cells: keys.names.iter().enumerate().map(before).collect(),
            after: if is_tagged { b"]]}" } else { b"}" },
        }
    }

    fn write(&self, out: &mut Vec<u8>, syntax: Syntax, rows: &Rows<'_>, row: usize) -> Result<()> {
        for (column, before) in (self.first_column..).zip(&self.before_cells) {
            put(out, before);
            syntax.cell(out, rows.cell(row, column))?;
        }
        put(out, self.after);
        Ok(())
    }
}

/// Appends bytes, and avoids a call of `memcpy` for a single one.
#[inline]
fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes {
        [byte] => out.push(*byte),
        bytes => out.extend_from_slice(bytes),
    }
}

fn columns(syntax: Syntax, header: &v1::ResultHeader) -> Edn {
    let column = |column: &v1::ColumnInfo| {
        syntax.object([("name", Edn::string(column.name.as_str())), ("type", text_or_nil(&column.r#type))])
    };
    Edn::vector(header.columns.iter().map(column).collect())
}

fn unexpected_columns() -> Error {
    Error::new(Code::Internal, "the columns of a chunk do not match the header of its result")
}
