//! Cell-by-cell access to the rows of a chunk.
//!
//! [`Rows::new`] validates a chunk once, so a hostile or corrupt chunk cannot make a later access fail. Each cell is
//! then borrowed in O(1).

use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol};

use crate::v1;
use crate::v1::TextKind;
use crate::v1::column::Kind;
use crate::v1::value::Kind as ValueKind;
use crate::value::{self, invalid};

/// One cell of a chunk.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell<'a> {
    /// An entity id.
    Ref(u64),
    /// A long.
    Long(i64),
    /// Milliseconds since 1970.
    Instant(i64),
    /// A double.
    Double(f64),
    /// A float.
    Float(f32),
    /// A boolean.
    Bool(bool),
    /// A uuid.
    Uuid(u128),
    /// A string.
    String(&'a str),
    /// A keyword, without the colon.
    Keyword(&'a str),
    /// A symbol.
    Symbol(&'a str),
    /// A URI.
    Uri(&'a str),
    /// A bigint in decimal digits.
    BigInt(&'a str),
    /// A bigdec in decimal notation.
    BigDec(&'a str),
    /// Bytes.
    Bytes(&'a [u8]),
    /// Any other value, including nil.
    Value(&'a v1::Value),
}

/// A validated chunk.
pub struct Rows<'a> {
    len: usize,
    columns: Vec<Column<'a>>,
}

enum Column<'a> {
    Refs(&'a [u64]),
    Longs(&'a [i64]),
    Instants(&'a [i64]),
    Doubles(&'a [f64]),
    Floats(&'a [f32]),
    Bools(&'a [bool]),
    Uuids(&'a [u8]),
    Texts(Texts<'a>),
    Dictionary(Texts<'a>, &'a [u32]),
    Values(&'a [v1::Value]),
    Records(Vec<v1::Value>),
}

/// A text column with the end offset of each value. The data is validated as UTF-8, and each offset is on a character
/// boundary.
struct Texts<'a> {
    kind: TextKind,
    data: &'a [u8],
    ends: Vec<usize>,
}

impl<'a> Rows<'a> {
    /// Validates that every column has a known kind and the right number of rows.
    ///
    /// # Errors
    /// [`Code::InvalidArgument`] if the chunk is malformed.
    pub fn new(chunk: &'a v1::Chunk) -> Result<Self, Error> {
        let len = chunk.row_count as usize;
        let columns = chunk.columns.iter().map(Column::new).collect::<Result<Vec<_>, _>>()?;
        match columns.iter().all(|column| column.len() == len) {
            true => Ok(Self { len, columns }),
            false => Err(Error::new(Code::InvalidArgument, "the columns of a chunk have different lengths")),
        }
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of columns.
    #[must_use]
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// Returns a cell in O(1). Panics if `row` or `column` is not less than [`Rows::len`] or [`Rows::width`],
    /// respectively.
    #[must_use]
    pub fn cell(&self, row: usize, column: usize) -> Cell<'_> {
        self.columns[column].cell(row)
    }

    /// Returns a cell as EDN. Panics in the same cases as [`Rows::cell`].
    ///
    /// # Errors
    /// [`Code::InvalidArgument`] if an encoded number is invalid.
    pub fn edn(&self, row: usize, column: usize) -> Result<Edn, Error> {
        Ok(match self.cell(row, column) {
            Cell::Ref(id) => Node::Long(id.cast_signed()),
            Cell::Long(value) => Node::Long(value),
            Cell::Instant(millis) => Node::Instant(millis),
            Cell::Double(value) => Node::Double(value),
            Cell::Float(value) => value::float_node(value),
            Cell::Bool(value) => Node::Bool(value),
            Cell::Uuid(bits) => Node::Uuid(bits.into()),
            Cell::String(text) => Node::Str(text.into()),
            Cell::Keyword(text) => Node::Keyword(Keyword::new(text)),
            Cell::Symbol(text) => Node::Symbol(Symbol::new(text)),
            Cell::Uri(text) => value::uri_node(text),
            Cell::BigInt(text) => Node::BigInt(value::bigint(text)?.into()),
            Cell::BigDec(text) => Node::BigDec(value::bigdec(text)?.into()),
            Cell::Bytes(bytes) => value::bytes_node(bytes),
            Cell::Value(value) => return value::to_edn(value),
        }
        .into())
    }

    /// Returns a row as EDN.
    ///
    /// # Errors
    /// The same as [`Rows::edn`].
    pub fn row(&self, row: usize) -> Result<Vec<Edn>, Error> {
        (0..self.width()).map(|column| self.edn(row, column)).collect()
    }
}

impl<'a> Column<'a> {
    fn new(column: &'a v1::Column) -> Result<Self, Error> {
        let Some(kind) = &column.kind else { return Err(invalid("column", "unknown kind")) };
        Ok(match kind {
            Kind::Refs(column) => Column::Refs(&column.ids),
            Kind::Longs(column) => Column::Longs(&column.values),
            Kind::Instants(column) => Column::Instants(&column.millis),
            Kind::Doubles(column) => Column::Doubles(&column.values),
            Kind::Floats(column) => Column::Floats(&column.values),
            Kind::Bools(column) => Column::Bools(&column.values),
            Kind::Uuids(bytes) if bytes.len() % 16 == 0 => Column::Uuids(bytes),
            Kind::Uuids(bytes) => return Err(invalid("uuid column", format!("{} bytes", bytes.len()))),
            Kind::Texts(column) => Column::Texts(Texts::new(column)?),
            Kind::Dictionary(column) => dictionary(column)?,
            Kind::Values(column) => Column::Values(&column.values),
            Kind::Records(column) => Column::Records(records(column)?),
        })
    }

    fn len(&self) -> usize {
        match self {
            Column::Refs(column) => column.len(),
            Column::Longs(column) | Column::Instants(column) => column.len(),
            Column::Doubles(column) => column.len(),
            Column::Floats(column) => column.len(),
            Column::Bools(column) => column.len(),
            Column::Uuids(bytes) => bytes.len() / 16,
            Column::Texts(texts) => texts.ends.len(),
            Column::Dictionary(_, codes) => codes.len(),
            Column::Values(values) => values.len(),
            Column::Records(records) => records.len(),
        }
    }

    fn cell(&self, row: usize) -> Cell<'_> {
        match self {
            Column::Refs(column) => Cell::Ref(column[row]),
            Column::Longs(column) => Cell::Long(column[row]),
            Column::Instants(column) => Cell::Instant(column[row]),
            Column::Doubles(column) => Cell::Double(column[row]),
            Column::Floats(column) => Cell::Float(column[row]),
            Column::Bools(column) => Cell::Bool(column[row]),
            Column::Uuids(bytes) => {
                let exact = bytes[row * 16..][..16].try_into().expect("a slice of sixteen");
                Cell::Uuid(u128::from_be_bytes(exact))
            }
            Column::Texts(texts) => texts.cell(row),
            Column::Dictionary(texts, codes) => texts.cell(codes[row] as usize),
            Column::Values(values) => Cell::Value(&values[row]),
            Column::Records(records) => Cell::Value(&records[row]),
        }
    }
}

fn dictionary(column: &v1::DictionaryColumn) -> Result<Column<'_>, Error> {
    let Some(entries) = &column.entries else { return Err(invalid("dictionary", "no entries")) };
    let texts = Texts::new(entries)?;
    match column.codes.iter().find(|&&code| code as usize >= texts.ends.len()) {
        Some(code) => Err(invalid("dictionary", format!("no entry {code}"))),
        None => Ok(Column::Dictionary(texts, &column.codes)),
    }
}

/// Converts a record column to one map per row.
fn records(column: &v1::RecordColumn) -> Result<Vec<v1::Value>, Error> {
    let rows = column.row_count as usize;
    let mut maps: Option<Vec<v1::ValueMap>> = None;
    for field in &column.fields {
        let Some(values) = &field.values else { return Err(invalid("record column", "no values")) };
        let values = Column::new(values)?;
        let having = field.present.iter().filter(|present| **present).count();
        let is_sound = match field.present.is_empty() {
            true => values.len() == rows,
            false => field.present.len() == rows && values.len() == having,
        };
        if !is_sound {
            return Err(invalid("record column", format!("{} values for {rows} rows", values.len())));
        }
        let places = (0..rows).filter(|row| field.present.get(*row).copied().unwrap_or(true));
        // Only now is it known that the rows are there.
        let maps = maps.get_or_insert_with(|| vec![v1::ValueMap::default(); rows]);
        for (at, row) in places.enumerate() {
            let key = one(ValueKind::KeywordValue(field.key.clone()));
            maps[row].keys.push(key);
            maps[row].values.push(values.cell(at).to_value());
        }
    }
    let Some(maps) = maps else { return Err(invalid("record column", "no fields")) };
    let value = |map: v1::ValueMap| match map.keys.is_empty() {
        true => value::nil(),
        false => one(ValueKind::MapValue(map)),
    };
    Ok(maps.into_iter().map(value).collect())
}

fn one(kind: ValueKind) -> v1::Value {
    v1::Value { kind: Some(kind) }
}

impl Cell<'_> {
    pub(crate) fn to_value(self) -> v1::Value {
        let kind = match self {
            Cell::Ref(id) => ValueKind::RefValue(id),
            Cell::Long(value) => ValueKind::LongValue(value),
            Cell::Instant(millis) => ValueKind::InstantValue(millis),
            Cell::Double(value) => ValueKind::DoubleValue(value),
            Cell::Float(value) => ValueKind::FloatValue(value),
            Cell::Bool(value) => ValueKind::BooleanValue(value),
            Cell::Uuid(bits) => ValueKind::UuidValue(value::uuid_bytes(bits)),
            Cell::String(text) => ValueKind::StringValue(text.to_owned()),
            Cell::Keyword(text) => ValueKind::KeywordValue(text.to_owned()),
            Cell::Symbol(text) => ValueKind::SymbolValue(text.to_owned()),
            Cell::Uri(text) => ValueKind::UriValue(text.to_owned()),
            Cell::BigInt(text) => ValueKind::BigintValue(text.to_owned()),
            Cell::BigDec(text) => ValueKind::BigdecValue(text.to_owned()),
            Cell::Bytes(bytes) => ValueKind::BytesValue(bytes.to_vec().into()),
            Cell::Value(value) => return value.clone(),
        };
        one(kind)
    }
}

impl<'a> Texts<'a> {
    fn new(column: &'a v1::TextColumn) -> Result<Self, Error> {
        let kind = column.kind();
        if kind == TextKind::Unspecified {
            return Err(invalid("text column", "unknown kind"));
        }
        let mut ends = Vec::with_capacity(column.lengths.len());
        let mut end = 0_usize;
        for &len in &column.lengths {
            end = end.saturating_add(len as usize);
            ends.push(end);
        }
        if end != column.data.len() {
            return Err(invalid(
                "text column",
                format!("the lengths add up to {end} bytes, but the data has {}", column.data.len()),
            ));
        }
        if kind != TextKind::Bytes {
            let text = std::str::from_utf8(&column.data).map_err(|error| invalid("text", error))?;
            if ends.iter().any(|&end| !text.is_char_boundary(end)) {
                return Err(invalid("text", "a value ends in the middle of a character"));
            }
        }
        Ok(Self { kind, data: &column.data, ends })
    }

    fn cell(&self, index: usize) -> Cell<'a> {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        let bytes = &self.data[start..self.ends[index]];
        if self.kind == TextKind::Bytes {
            return Cell::Bytes(bytes);
        }
        let text = std::str::from_utf8(bytes).expect("it was checked when the rows were made");
        match self.kind {
            TextKind::Keyword => Cell::Keyword(text),
            TextKind::Symbol => Cell::Symbol(text),
            TextKind::Uri => Cell::Uri(text),
            TextKind::Bigint => Cell::BigInt(text),
            TextKind::Bigdec => Cell::BigDec(text),
            TextKind::String | TextKind::Bytes | TextKind::Unspecified => Cell::String(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(kind: TextKind, parts: &[&str]) -> v1::TextColumn {
        v1::TextColumn {
            kind: kind as i32,
            data: parts.concat().into(),
            lengths: parts.iter().map(|part| part.len() as u32).collect(),
        }
    }

    fn chunk(rows: u32, columns: Vec<Kind>) -> v1::Chunk {
        let columns = columns.into_iter().map(|kind| v1::Column { kind: Some(kind) }).collect();
        v1::Chunk { row_count: rows, columns, ..Default::default() }
    }

    #[test]
    fn cells_are_what_was_sent() {
        let entries = Some(texts(TextKind::Keyword, &["a/b", "c"]));
        let chunk = chunk(
            2,
            vec![
                Kind::Refs(v1::RefColumn { ids: vec![7, 8] }),
                Kind::Texts(texts(TextKind::String, &["", "é"])),
                Kind::Dictionary(v1::DictionaryColumn { entries, codes: vec![1, 0] }),
                Kind::Uuids(vec![0; 32].into()),
                Kind::Values(v1::ValueList { values: vec![value::nil(); 2] }),
            ],
        );
        let rows = Rows::new(&chunk).expect("a sound chunk");
        assert_eq!((rows.len(), rows.width()), (2, 5));
        let shown = |row| rows.row(row).expect("EDN").iter().map(ToString::to_string).collect::<Vec<_>>();
        let nil_uuid = "#uuid \"00000000-0000-0000-0000-000000000000\"";
        assert_eq!(shown(0), ["7", "\"\"", ":c", nil_uuid, "nil"]);
        assert_eq!(shown(1), ["8", "\"é\"", ":a/b", nil_uuid, "nil"]);
    }

    #[test]
    fn unsound_chunks_are_refused() {
        let split = v1::TextColumn { kind: TextKind::String as i32, data: "é".into(), lengths: vec![1, 1] };
        let entries = Some(texts(TextKind::Keyword, &["a"]));
        let one = v1::Column { kind: Some(Kind::Longs(v1::LongColumn { values: vec![1] })) };
        let field = |present| v1::RecordField { key: "a".into(), values: Some(one.clone()), present };
        for (rows, kind) in [
            (1, Kind::Refs(v1::RefColumn { ids: vec![] })),
            (2, Kind::Texts(split)),
            (1, Kind::Texts(v1::TextColumn { lengths: vec![5], ..texts(TextKind::String, &["a"]) })),
            (1, Kind::Texts(texts(TextKind::Unspecified, &["a"]))),
            (1, Kind::Uuids(vec![0; 15].into())),
            (1, Kind::Dictionary(v1::DictionaryColumn { entries, codes: vec![1] })),
            (u32::MAX, Kind::Records(v1::RecordColumn { row_count: u32::MAX, fields: vec![] })),
            (2, Kind::Records(v1::RecordColumn { row_count: 2, fields: vec![field(vec![])] })),
            (2, Kind::Records(v1::RecordColumn { row_count: 2, fields: vec![field(vec![true, true])] })),
            (2, Kind::Records(v1::RecordColumn { row_count: 2, fields: vec![field(vec![true])] })),
        ] {
            let error = Rows::new(&chunk(rows, vec![kind.clone()])).err().expect("unsound");
            assert_eq!(error.code(), Code::InvalidArgument, "{kind:?}");
        }
    }
}
