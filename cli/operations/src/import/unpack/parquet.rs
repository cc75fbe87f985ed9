//! Converts a Parquet file to NDJSON whose keys state the type of each column, as in `"price:bigdec"`.

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::widened;
use annals_edn::{Code, Edn, Error};
use annals_files::Spool;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::serialized_reader::ReadOptionsBuilder;
use parquet::record::{Field, Row};
use parquet::schema::types::{SchemaDescriptor, Type};
use serde::Serializer;
use serde_json::Value;

use super::{Unpacked, check_size};
use crate::import::parallel::in_order;

const DAY_MS: i64 = 86_400_000;
/// The start of 1970 as a Julian day.
const JULIAN_EPOCH: i64 = 2_440_588;
const SECOND_NS: i64 = 1_000_000_000;

/// A column, or a member of a struct.
struct Column {
    name: String,
    /// The name with its type.
    key: String,
    shape: Shape,
    /// It is a map or a list of lists, which becomes JSON in a string.
    is_json: bool,
}

/// What the row reader does not tell about a value. That of a list is that of its elements.
enum Shape {
    Plain,
    Uuid,
    /// A timestamp that is not adjusted to UTC.
    LocalTimestamp,
    TimestampNanos {
        is_local: bool,
    },
    /// A timestamp of the type `INT96`, as its bytes.
    Int96,
    TimeNanos,
    /// The members of a struct, or the key and the value of a map.
    Group(Vec<Column>),
}

/// Replaces the content of a Parquet file.
pub fn convert(file: &mut Unpacked) -> Result<(), Error> {
    let bytes = bytes::Bytes::from_owner(std::mem::replace(&mut file.bytes, Vec::new().into()));
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let outcome = without_panic(|| rows(bytes, file));
    std::panic::set_hook(hook);
    file.path.set_extension("ndjson");
    outcome
}

/// The library panics on some corrupt files, and on types that it does not implement.
fn without_panic<T>(read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|panic| {
        let why = panic.downcast_ref::<String>().map_or("it is corrupt", String::as_str);
        Err(unreadable(why.lines().next().unwrap_or_default()))
    })
}

fn rows(bytes: bytes::Bytes, file: &mut Unpacked) -> Result<(), Error> {
    let failed = |error: ParquetError| unreadable(&error.to_string());
    let mut reader = SerializedFileReader::new(bytes.clone()).map_err(failed)?;
    let schema = reader.metadata().file_metadata().schema_descr_ptr();
    let columns = columns(schema.root_schema(), &mut file.notes)?;
    if schema.columns().iter().any(|column| column.physical_type() == Physical::INT96) {
        let schema = SchemaDescriptor::new(Arc::new(with_int96_as_bytes(schema.root_schema())));
        let options = ReadOptionsBuilder::new().with_parquet_schema(Arc::new(schema)).build();
        reader = SerializedFileReader::new_with_options(bytes, options).map_err(failed)?;
    }
    let partition = partition(&columns, file);
    let size = AtomicUsize::new(0);
    let lines = |group: usize| {
        let group = reader.get_row_group(group).map_err(failed)?;
        let (mut lines, mut line) = (Spool::default(), Vec::new());
        for row in group.get_row_iter(None).map_err(failed)? {
            let row = row.map_err(failed)?;
            let entries =
                entries(&row, &columns, false).chain(partition.iter().map(|(key, it)| (key, it.clone())));
            serde_json::Serializer::new(&mut line)
                .collect_map(entries)
                .map_err(|it| unreadable(&it.to_string()))?;
            line.push(b'\n');
            check_size(size.fetch_add(line.len(), Relaxed) + line.len())?;
            lines.push(&line);
            line.clear();
        }
        lines.finish()
    };
    let worker = || |group| without_panic(|| lines(group));
    let mut text = Spool::default();
    in_order(reader.num_row_groups(), worker, |lines| lines.map(|lines| text.push(&lines)))?;
    file.bytes = text.finish()?;
    Ok(())
}

/// The row reader truncates an `INT96` to milliseconds. Twelve bytes have the same encodings.
fn with_int96_as_bytes(field: &Type) -> Type {
    let mut field = field.clone();
    match &mut field {
        Type::PrimitiveType { physical_type: physical @ Physical::INT96, type_length, .. } => {
            (*physical, *type_length) = (Physical::FIXED_LEN_BYTE_ARRAY, 12);
        }
        Type::PrimitiveType { .. } => {}
        Type::GroupType { fields, .. } => {
            fields.iter_mut().for_each(|it| *it = Arc::new(with_int96_as_bytes(it)))
        }
    }
    field
}

/// The entries that every record gets from the directories. They are strings, because one file does not show all values.
fn partition(columns: &[Column], file: &mut Unpacked) -> Vec<(String, Value)> {
    let mut names: HashSet<String> = columns.iter().map(|column| column.name.to_lowercase()).collect();
    file.partition.retain(|(name, _)| names.insert(name.to_lowercase()));
    let note = |(name, _): &(String, _)| {
        format!(
            "the column {name:?} is read from the name of a directory, as a string unless --type converts it"
        )
    };
    file.notes.extend(file.partition.iter().map(note));
    let entry =
        |(name, value): &(String, Option<String>)| Some((format!("{name}:string"), value.clone()?.into()));
    file.partition.iter().filter_map(entry).collect()
}

fn unreadable(why: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("the Parquet file cannot be read: {why}"))
        .hint("copy it again, or rewrite it with Snappy, Zstandard, gzip or LZ4 compression")
}

fn columns(group: &Type, notes: &mut Vec<String>) -> Result<Vec<Column>, Error> {
    let mut names = HashSet::new();
    if let Some(repeated) = group.get_fields().iter().find(|field| !names.insert(field.name())) {
        let message = format!("the file has two columns named {:?}", repeated.name());
        return Err(Error::new(Code::InvalidArgument, message).hint("rewrite it with distinct names"));
    }
    group.get_fields().iter().map(|field| column(field, notes)).collect()
}

fn column(field: &Type, notes: &mut Vec<String>) -> Result<Column, Error> {
    let name = field.name().to_owned();
    let is_repeated = |field: &Type| field.get_basic_info().repetition() == Repetition::REPEATED;
    let converted = |field: &Type| field.get_basic_info().converted_type();
    let (mut element, is_list) = (field, converted(field) == ConvertedType::LIST);
    if is_list {
        element = &field.get_fields()[0];
        // Files of older writers have no group around the element.
        if element.is_group() && element.get_fields().len() == 1 && element.name() != "array" {
            element = &element.get_fields()[0];
        }
    }
    let many = if is_list || is_repeated(field) { ":many" } else { "" };
    notes.extend(
        caveat(element)
            .map_err(|what| unsupported(&name, what))?
            .map(|it| format!("the column {name:?} {it}")),
    );
    let (key, shape, is_json) = match converted(element) {
        ConvertedType::LIST => (format!("{name}:string"), column(element, notes)?.shape, true),
        ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE => {
            (format!("{name}:string"), Shape::Group(columns(&element.get_fields()[0], notes)?), true)
        }
        _ if element.is_group() => (name.clone(), Shape::Group(columns(element, notes)?), false),
        _ => {
            let (value_type, shape) = leaf(element);
            (format!("{name}:{value_type}{many}"), shape, false)
        }
    };
    Ok(Column { name, key, shape, is_json })
}

/// What the values of `field` lose or become, or the kind of a type that cannot be imported. A type that is not listed here is
/// reported.
fn caveat(field: &Type) -> Result<Option<&'static str>, &'static str> {
    use {ConvertedType as C, LogicalType as L};
    let info = field.get_basic_info();
    Ok(Some(match (info.logical_type_ref(), info.converted_type()) {
        (_, C::INTERVAL) => return Err("the type INTERVAL"),
        (Some(L::Variant(_)), _) => return Err("the type VARIANT"),
        (_, C::LIST | C::MAP | C::MAP_KEY_VALUE | C::JSON) => "is stored as JSON in a string",
        (_, C::BSON) => "is stored as bytes, in BSON",
        (Some(L::Geometry(_) | L::Geography(_)), _) => {
            "is stored as bytes, in WKB, without its coordinate reference system"
        }
        (Some(L::Time(_)), _) | (_, C::TIME_MILLIS | C::TIME_MICROS) => {
            "has times of day, which are stored as strings"
        }
        (None, _) if field.is_primitive() && field.get_physical_type() == Physical::INT96 => {
            "has the type INT96, whose times are read as UTC"
        }
        (None | Some(L::String | L::Enum | L::Uuid | L::Unknown | L::Date | L::Timestamp(_)), _)
        | (Some(L::Integer(_) | L::Decimal(_) | L::Float16), _) => return Ok(None),
        _ if field.is_group() => return Err("an unknown type"),
        _ => "has an unknown type, and is stored as its encoded values",
    }))
}

fn unsupported(name: &str, what: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("the column {name:?} has {what}, which cannot be imported"))
        .hint("rewrite the file with that column as text or a number")
}

fn leaf(field: &Type) -> (&'static str, Shape) {
    use ConvertedType as C;
    let info = field.get_basic_info();
    let value_type = match (info.logical_type_ref(), info.converted_type(), field.get_physical_type()) {
        (Some(LogicalType::Uuid), ..) => return ("uuid", Shape::Uuid),
        (Some(LogicalType::Timestamp(it)), ..) if it.unit == TimeUnit::NANOS => {
            return ("instant", Shape::TimestampNanos { is_local: !it.is_adjusted_to_u_t_c });
        }
        (Some(LogicalType::Timestamp(it)), ..) if !it.is_adjusted_to_u_t_c => {
            return ("instant", Shape::LocalTimestamp);
        }
        (.., Physical::INT96) => return ("instant", Shape::Int96),
        (Some(LogicalType::Time(it)), ..) if it.unit == TimeUnit::NANOS => {
            return ("string", Shape::TimeNanos);
        }
        (Some(LogicalType::Float16), ..) | (.., Physical::FLOAT | Physical::DOUBLE) => "double",
        (_, C::DATE | C::TIMESTAMP_MILLIS | C::TIMESTAMP_MICROS, _) => "instant",
        (_, C::UTF8 | C::ENUM | C::JSON | C::TIME_MILLIS | C::TIME_MICROS, _) => "string",
        (_, C::DECIMAL, _) => "bigdec",
        (_, C::UINT_64, _) => "bigint",
        (.., Physical::BOOLEAN) => "boolean",
        (.., Physical::INT32 | Physical::INT64) => "long",
        _ => "bytes",
    };
    (value_type, Shape::Plain)
}

/// With `is_json`, the row is a part of a value that becomes a string, so its keys have no types.
fn entries<'a>(
    row: &'a Row,
    columns: &'a [Column],
    is_json: bool,
) -> impl Iterator<Item = (&'a String, Value)> {
    let fields = row.get_column_iter().zip(columns);
    fields.map(move |((_, field), column)| match (is_json, column.is_json) {
        (true, _) => (&column.name, value(field, &column.shape, true)),
        (false, true) if *field != Field::Null => {
            (&column.key, value(field, &column.shape, true).to_string().into())
        }
        (false, _) => (&column.key, value(field, &column.shape, false)),
    })
}

fn value(field: &Field, shape: &Shape, is_json: bool) -> Value {
    match (field, shape) {
        (Field::Null, _) => Value::Null,
        (Field::Group(row), Shape::Group(members)) => {
            entries(row, members, is_json).map(|(key, it)| (key.clone(), it)).collect()
        }
        (Field::ListInternal(list), _) => {
            list.elements().iter().map(|item| value(item, shape, is_json)).collect()
        }
        (Field::MapInternal(map), Shape::Group(members)) => {
            let entries = map.entries().iter().map(|(key, item)| {
                let key = value(key, &members[0].shape, true);
                (
                    key.as_str().map_or_else(|| key.to_string(), str::to_owned),
                    value(item, &members[1].shape, true),
                )
            });
            Value::Object(entries.collect())
        }
        (Field::Bytes(bytes), Shape::Uuid) if let Ok(bits) = bytes.data().try_into() => {
            untagged(&Edn::uuid(u128::from_be_bytes(bits))).into()
        }
        // DuckDB writes infinite times as the largest numbers. As text, they are rejected with their rows.
        (Field::Date(n), _) if n.unsigned_abs() >= i32::MAX as u32 => "infinity".into(),
        (Field::TimestampMillis(n) | Field::TimestampMicros(n), _)
        | (Field::Long(n), Shape::TimestampNanos { .. })
            if n.unsigned_abs() >= i64::MAX as u64 =>
        {
            "infinity".into()
        }
        (Field::Long(nanos), Shape::TimestampNanos { is_local }) => instant(0, *nanos, *is_local),
        (Field::Bytes(bytes), Shape::Int96)
            if let Some((nanos, &[a, b, c, d])) = bytes.data().split_first_chunk() =>
        {
            let days = i64::from(i32::from_le_bytes([a, b, c, d])) - JULIAN_EPOCH;
            instant(days * DAY_MS, i64::from_le_bytes(*nanos), false)
        }
        (Field::Long(nanos), Shape::TimeNanos) => time(*nanos),
        _ => scalar(field, matches!(shape, Shape::LocalTimestamp)),
    }
}

fn scalar(field: &Field, is_local: bool) -> Value {
    match field {
        Field::Bool(value) => (*value).into(),
        Field::Str(text) => text.as_str().into(),
        Field::Bytes(bytes) => BASE64_STANDARD.encode(bytes.data()).into(),
        Field::Decimal(it) => {
            decimal(&BigDecimal::new(BigInt::from_signed_bytes_be(it.data()), it.scale().into()))
        }
        Field::Float16(x) => double(x.to_f64()),
        // The shortest decimal that identifies the float, which is what its writer displays.
        Field::Float(x) => double(widened(*x)),
        Field::Double(x) => double(*x),
        Field::Date(days) => instant(i64::from(*days) * DAY_MS, 0, true),
        Field::TimestampMillis(millis) => instant(*millis, 0, is_local),
        Field::TimestampMicros(micros) => {
            instant(micros.div_euclid(1000), micros.rem_euclid(1000) * 1000, is_local)
        }
        Field::TimeMillis(millis) => time(i64::from(*millis) * 1_000_000),
        Field::TimeMicros(micros) => time(micros.saturating_mul(1000)),
        Field::Int(n) => (*n).into(),
        Field::Long(n) => (*n).into(),
        integer => integer.to_string().parse().unwrap_or_default(),
    }
}

/// With an exponent, `1.500` cannot be taken for 1,500, and keeps its scale.
fn decimal(value: &BigDecimal) -> Value {
    let (digits, scale) = value.as_bigint_and_scale();
    format!("{digits}e{}", -scale).into()
}

fn double(x: f64) -> Value {
    match x {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if x.is_nan() => "NaN".into(),
        _ => x.into(),
    }
}

/// The time `nanos` after `millis`, with all its digits. A local one has no offset, so the zone of the import applies.
fn instant(millis: i64, nanos: i64, is_local: bool) -> Value {
    let text = untagged(&Edn::instant(millis + nanos.div_euclid(1_000_000)));
    let below = format!("{:06}", nanos.rem_euclid(1_000_000));
    let offset = if is_local { "" } else { "Z" };
    format!("{}{}{offset}", text.trim_end_matches("-00:00"), below.trim_end_matches('0')).into()
}

fn time(nanos: i64) -> Value {
    let (seconds, fraction) = (nanos / SECOND_NS, format!(".{:09}", nanos % SECOND_NS));
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60).into()
}

/// The text in the quotes of a tagged literal.
fn untagged(literal: &Edn) -> String {
    literal.to_string().split('"').nth(1).unwrap_or_default().to_owned()
}
