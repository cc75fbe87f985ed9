//! A cell is written like its form, and the command line's JSON and CSV are those of earlier releases.

use annals_edn::{Edn, Node};
use annals_formats::json::{self, Style};
use annals_formats::transit::{self, Encoding, Writer};
use annals_formats::{csv, instant_text, uuid_text};
use annals_wire::v1::value::Kind;
use annals_wire::value::from_edn;
use annals_wire::{Cell, Rows, v1};
use serde_json::Value;

use crate::{edn, random, written};

/// The cell that a column of the value's type would have.
fn typed_cell(value: &v1::Value) -> Cell<'_> {
    match value.kind.as_ref().expect("a known kind") {
        Kind::LongValue(id @ 0..) if id % 2 == 0 => Cell::Ref(id.cast_unsigned()),
        Kind::LongValue(value) => Cell::Long(*value),
        Kind::InstantValue(millis) => Cell::Instant(*millis),
        Kind::DoubleValue(value) => Cell::Double(*value),
        Kind::FloatValue(value) => Cell::Float(*value),
        Kind::BooleanValue(value) => Cell::Bool(*value),
        Kind::UuidValue(bytes) => Cell::Uuid(u128::from_be_bytes(bytes[..].try_into().expect("16 bytes"))),
        Kind::StringValue(text) => Cell::String(text),
        Kind::KeywordValue(text) => Cell::Keyword(text),
        Kind::SymbolValue(text) => Cell::Symbol(text),
        Kind::UriValue(text) => Cell::Uri(text),
        Kind::BigintValue(text) => Cell::BigInt(text),
        Kind::BigdecValue(text) => Cell::BigDec(text),
        Kind::BytesValue(bytes) => Cell::Bytes(bytes),
        _ => Cell::Value(value),
    }
}

#[test]
fn a_cell_is_written_like_its_form() {
    let deep = edn(&format!("{}:a{}", "[".repeat(40), "]".repeat(40)));
    for form in random::forms(10_000).chain([deep]) {
        let value = from_edn(&form);
        for cell in [Cell::Value(&value), typed_cell(&value)] {
            assert_eq!(written(|out| annals_formats::edn::write_cell(out, cell).unwrap()), form.to_string());
            for style in [Style::Plain, Style::Typed, Style::Untagged] {
                assert_eq!(
                    written(|out| json::write_cell(out, cell, style).unwrap()),
                    json::to_string(&form, style)
                );
            }
            for encoding in [Encoding::Json, Encoding::MessagePack] {
                let mut writer = Writer::new(encoding);
                writer.cell(cell).unwrap();
                assert_eq!(writer.take(), transit::to_bytes(&form, encoding), "{form}");
            }
        }
    }
}

#[test]
fn every_character_is_escaped_as_in_edn() {
    for text in ('\0'..='\u{ffff}').map(String::from) {
        let found = written(|out| annals_formats::edn::write_cell(out, Cell::String(&text)).unwrap());
        assert_eq!(found, Edn::string(text).to_string());
    }
}

#[test]
fn a_malformed_value_is_an_error() {
    let uneven = Kind::MapValue(v1::ValueMap { keys: vec![from_edn(&Edn::nil())], values: Vec::new() });
    for kind in [None, Some(Kind::CharValue(0xd800)), Some(Kind::UuidValue(vec![1].into())), Some(uneven)] {
        let value = v1::Value { kind };
        assert!(json::write_cell(&mut Vec::new(), Cell::Value(&value), Style::Plain).is_err(), "{value:?}");
    }
}

/// The definition of the command line's JSON in earlier releases.
fn released_json(form: &Edn) -> Value {
    let key = |key: &Edn| match released_json(key) {
        Value::String(text) => text,
        other => other.to_string(),
    };
    match &form.node {
        Node::Nil => Value::Null,
        Node::Bool(value) => (*value).into(),
        Node::Long(value) => (*value).into(),
        Node::Double(value) if value.is_finite() => (*value).into(),
        Node::Double(value) => value.to_string().replace("inf", "Infinity").into(),
        Node::BigInt(value) => value.to_string().into(),
        Node::BigDec(value) => value.to_plain_string().into(),
        Node::Char(value) => value.to_string().into(),
        Node::Str(text) => text.to_string().into(),
        Node::Keyword(keyword) => keyword.as_str().into(),
        Node::Symbol(symbol) => symbol.as_str().into(),
        Node::Instant(_) | Node::Uuid(_) => {
            form.to_string().replace("-00:00\"", "Z\"").split('"').nth(1).expect("a string").into()
        }
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            items.iter().map(released_json).collect()
        }
        Node::Map(entries) => entries.iter().map(|(name, value)| (key(name), released_json(value))).collect(),
        Node::Tagged(tag, inner) if ["uri", "bytes", "float"].contains(&tag.as_str()) => released_json(inner),
        Node::Tagged(..) => form.to_string().into(),
    }
}

#[test]
fn the_untagged_style_is_the_released_output() {
    for form in random::forms(20_000) {
        let released = released_json(&form);
        assert_eq!(json::to_string(&form, Style::Untagged), released.to_string(), "{form}");
        let cell = match released {
            Value::Null => String::new(),
            Value::String(text) => text,
            other => other.to_string(),
        };
        assert_eq!(csv::cell_text(&form, str::to_owned), cell, "{form}");
    }
    assert_eq!(instant_text(-1), "1969-12-31T23:59:59.999Z");
    assert_eq!(uuid_text(0xab << 120 | 1), "ab000000-0000-0000-0000-000000000001");
}

#[test]
fn csv_quotes_and_guards_only_where_needed() {
    for (row, line) in [
        (r#"["plain" "a,\"b\"" "" nil "x\ny"]"#, "plain,\"a,\"\"b\"\"\",,,\"x\ny\""),
        ("[nil]", r#""""#),
        (r#"["=1+1" " @a" "-5" :+x]"#, r#""""=1+1""",""" @a""",-5,"""+x""""#),
        (
            "[-1.5 -1.5M ##-Inf #float -1.5 9007199254740993 1E+3M]",
            "-1.5,-1.5,-Infinity,-1.5,9007199254740993,1000",
        ),
        ("[{:a [1 2]}]", r#""{""a"":[1,2]}""#),
    ] {
        let row = edn(row);
        let row = row.as_vector().unwrap();
        let column = |form| v1::column::Kind::Values(v1::ValueList { values: vec![from_edn(form)] });
        let columns = row.iter().map(|form| v1::Column { kind: Some(column(form)) }).collect();
        let chunk = v1::Chunk { row_count: 1, columns, ..Default::default() };
        assert_eq!(
            written(|out| csv::write_row(out, &Rows::new(&chunk).unwrap(), 0).unwrap()),
            format!("{line}\r\n")
        );
        assert_eq!(written(|out| csv::write_forms(out, row)), format!("{line}\r\n"));
    }
    assert_eq!(written(|out| csv::write_header(out, ["?a", "=b"])), "?a,\"\"\"=b\"\"\"\r\n");
    assert_eq!(written(|out| csv::write_line(out, b'\t', ["=a,b", "c\td"])), "=a,b\t\"c\td\"\r\n");
}
