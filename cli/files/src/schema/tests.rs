//! Conversions of values, and declarations of attributes.

use annals_edn::read_one;

use super::*;

fn read(value_type: &str, text: &str) -> Option<String> {
    let value_type = Type::named(value_type).unwrap();
    value_type.read(&Datum::Cell(text.into()), Spelling::default()).map(|form| form.to_string())
}

#[test]
fn cells_become_values_of_every_type() {
    let cases = [
        ("string", "a \"b\"", "\"a \\\"b\\\"\""),
        ("keyword", ":a/b", ":a/b"),
        ("symbol", "a/b", "a/b"),
        ("boolean", "yes", "true"),
        ("long", "1,234", "1234"),
        ("long", "12.0", "12"),
        ("bigint", "18446744073709551616", "18446744073709551616N"),
        ("double", "1.50", "1.5"),
        ("double", "-Infinity", "##-Inf"),
        ("float", "0.123456789", "0.123456789"),
        ("float", "7.038531e-26", "7.038530691851209e-26"),
        ("bigdec", "1.50", "1.50M"),
        ("instant", "2026-12-18", "#inst \"2026-12-18T00:00:00.000-00:00\""),
        ("uuid", "f81d4fae-7dec-11d0-a765-00a0c91e6bf6", "#uuid \"f81d4fae-7dec-11d0-a765-00a0c91e6bf6\""),
        ("uri", "http://x", "#uri \"http://x\""),
        ("bytes", "AAEC", "#bytes \"AAEC\""),
        ("tuple[long string]", "[1, \"x\"]", "[1 \"x\"]"),
        ("tuple[keyword]", "[\"a/b\", null]", "[:a/b nil]"),
    ];
    for (value_type, text, expected) in cases {
        assert_eq!(read(value_type, text).as_deref(), Some(expected), "{value_type} {text}");
    }
}

#[test]
fn a_json_number_and_a_cell_become_the_same_float() {
    for text in ["7.038531e-26", "-7.038531e-26", "0.1", "1.5", "0.0", "1e39"] {
        let number = Type::Float.read(&json::value(text).unwrap(), Spelling::default());
        assert_eq!(number.map(|form| form.to_string()), read("float", text), "{text}");
    }
}

#[test]
fn nothing_else_becomes_a_name() {
    for text in ["a b", "a} {:db/id 1", "", "a;b", "\"a\""] {
        assert_eq!((read("keyword", text), read("symbol", text)), (None, None), "{text}");
    }
    assert_eq!((read("symbol", "nil"), read("symbol", "12"), read("symbol", ":a")), (None, None, None));
    assert_eq!((read("long", "1.5"), read("double", "1e999")), (None, None));
}

#[test]
fn declarations_read_back() {
    let attribute = Attribute {
        ident: Keyword::new("a/b"),
        value_type: Type::named("tuple[long string]").unwrap(),
        many: true,
        unique: Some(Unique::Value),
        component: false,
        composite: false,
    };
    let text = attribute.declaration().to_string();
    assert_eq!(Attribute::of(&read_one(&text).unwrap()), Some(attribute), "{text}");
    let pulled = "{:db/ident :a/c :db/valueType {:db/ident :db.type/long} :db/cardinality {:db/ident :db.cardinality/one}}";
    assert_eq!(Attribute::of(&read_one(pulled).unwrap()).unwrap().value_type, Type::Long);
}
