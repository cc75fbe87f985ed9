//! Encodes pulled maps in columnar form, with one column per attribute (`RecordColumn`).

use annals_edn::{Edn, Keyword, Node};
use annals_query::{Datum, DatumColumn};
use annals_wire::db::column_in_format;
use annals_wire::v1;
use annals_wire::v1::column::Kind;
use annals_wire::value::from_edn;

/// The first row format that supports record columns.
const FORMAT: u32 = 3;
/// Nested maps are columnar down to this depth. Protobuf runtimes stop at 100 messages, and a level takes three.
const DEPTH: usize = 4;

/// Encodes `forms` as a column in row format `format`.
pub fn column(forms: &[&Edn], format: u32) -> v1::Column {
    // A single map is shorter without columns, and takes half the time to encode.
    let depth = if format >= FORMAT && forms.len() > 1 { DEPTH } else { 0 };
    v1::Column { kind: Some(kind(forms, format, depth)) }
}

fn kind(forms: &[&Edn], format: u32, depth: usize) -> Kind {
    let found = if depth == 0 { None } else { records(forms, format, depth).map(Kind::Records) };
    found.unwrap_or_else(|| {
        Kind::Values(v1::ValueList { values: forms.iter().copied().map(from_edn).collect() })
    })
}

/// A record column has at most this many cells per value.
const SPARSE: usize = 16;

/// The values of one key, and the rows that have it.
struct Field<'f> {
    key: &'f Keyword,
    values: Vec<&'f Edn>,
    rows: Vec<usize>,
}

/// Encodes maps with keyword keys, or nil, preserving key order. Returns `None` for anything else.
fn records(forms: &[&Edn], format: u32, depth: usize) -> Option<v1::RecordColumn> {
    let mut fields: Vec<Field<'_>> = Vec::new();
    for (row, form) in forms.iter().enumerate() {
        let entries = match &form.node {
            Node::Nil => continue,
            Node::Map(entries) if !entries.is_empty() => entries,
            _ => return None,
        };
        let mut next = 0;
        for (key, value) in entries {
            let key = key.as_keyword()?;
            let ahead = fields[next..].iter().position(|field| field.key == key).map(|at| next + at);
            let at =
                ahead.or_else(|| fields.iter().position(|field| field.key == key)).unwrap_or_else(|| {
                    fields.insert(next, Field { key, values: Vec::new(), rows: Vec::new() });
                    next
                });
            fields[at].values.push(value);
            fields[at].rows.push(row);
            next = at + 1;
        }
    }
    // If the keys differ in each row, the columns would be almost empty.
    let values: usize = fields.iter().map(|field| field.rows.len()).sum();
    if fields.len() * forms.len() > SPARSE * values {
        return None;
    }
    let field = |field: &Field<'_>| field_to_wire(field, forms.len(), format, depth - 1);
    let fields: Vec<v1::RecordField> = fields.iter().map(field).collect();
    (!fields.is_empty()).then_some(v1::RecordColumn { row_count: forms.len() as u32, fields })
}

fn field_to_wire(field: &Field<'_>, rows: usize, format: u32, depth: usize) -> v1::RecordField {
    let mut present = Vec::new();
    if field.rows.len() < rows {
        present.resize(rows, false);
        field.rows.iter().for_each(|row| present[*row] = true);
    }
    let values = scalars(&field.values, format)
        .unwrap_or_else(|| v1::Column { kind: Some(kind(&field.values, format, depth)) });
    v1::RecordField { key: field.key.as_str().to_owned(), values: Some(values), present }
}

/// Encodes scalar values. Returns `None` if any value is not a scalar.
fn scalars(forms: &[&Edn], format: u32) -> Option<v1::Column> {
    let scalar = |form: &&Edn| match &form.node {
        Node::Nil | Node::Char(_) | Node::List(_) | Node::Vector(_) | Node::Set(_) | Node::Map(_) => None,
        _ => Datum::from_edn(form).ok().filter(|datum| matches!(datum, Datum::Value(_))),
    };
    let data = forms.iter().map(scalar).collect::<Option<Vec<Datum>>>()?;
    match DatumColumn::from_data(data) {
        DatumColumn::Stored(column) => Some(column_in_format(&column, 0..forms.len(), format)),
        DatumColumn::Any(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;
    use annals_wire::rows::Rows;

    use super::*;

    fn sent(text: &str, format: u32) -> (v1::Column, Vec<String>) {
        let form = read_one(text).expect("test data read");
        let forms: Vec<&Edn> = form.as_vector().expect("a vector").iter().collect();
        let column = column(&forms, format);
        let columns = vec![column.clone()];
        let chunk = v1::Chunk { row_count: forms.len() as u32, columns, ..Default::default() };
        let rows = Rows::new(&chunk).expect("a sound chunk");
        let read = (0..rows.len()).map(|row| rows.edn(row, 0).expect("EDN").to_string()).collect();
        (column, read)
    }

    fn keys(column: &v1::Column) -> Vec<&str> {
        match &column.kind {
            Some(Kind::Records(records)) => records.fields.iter().map(|field| field.key.as_str()).collect(),
            _ => Vec::new(),
        }
    }

    #[test]
    fn each_attribute_has_a_column_of_its_type() {
        let text = "[{:p/name \"Ann\" :p/born #inst \"1990\"} nil {:p/name \"Bob\" :p/age 7 :p/born #inst \"1991\"}]";
        let (column, read) = sent(text, 3);
        assert_eq!(keys(&column), ["p/name", "p/age", "p/born"]);
        let Some(Kind::Records(records)) = &column.kind else { panic!("{column:?}") };
        let age = &records.fields[1];
        assert_eq!(age.present, [false, false, true]);
        let longs = Kind::Longs(v1::LongColumn { values: vec![7] });
        assert_eq!(age.values.as_ref().and_then(|column| column.kind.clone()), Some(longs));
        assert_eq!(read, sent(text, 2).1);
    }

    #[test]
    fn every_form_reads_back_as_it_was_sent() {
        let texts = [
            "[{:a {:b 1 :c [{:d 2}]} :e #float 1.5} {:a {:b \"x\"}} {:a {:db/id 7}}]",
            "[{:a #uri \"x\" :b 1.50M :c x/y :d #{1} :e nil :f \\a} {:a #uri \"y\" :f \\b}]",
            "[{:a {:a {:a {:a {:a {:a 1}}}}}} nil]",
            "[nil nil]",
            "[{} {:a 1}]",
            "[{\"a\" 1} nil]",
            "[1 {:a 1}]",
            "[]",
        ];
        for text in texts {
            assert_eq!(sent(text, 3).1, sent(text, 2).1, "{text}");
        }
        assert_eq!(sent("[{:a 1} {:a 2}]", 2).0.kind.map(|kind| matches!(kind, Kind::Values(_))), Some(true));
    }
}
