//! Tests of type resolution. In the cases, `#t "…"` is an untyped string, `#d "…"` a decimal and `#n 1.0` a number.

use annals_db::{Context, Incarnation, Options, transact};
use annals_edn::{Code, read_one};

use super::*;
use crate::v1;
use crate::v1::transaction_data::Data;
use crate::value::{NESTING_MAX, from_edn};

const SCHEMA: &str = "[
  {:db/ident :m/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :m/pair :db/valueType :db.type/tuple :db/tupleTypes [:db.type/ref :db.type/double]
   :db/cardinality :db.cardinality/one}
  {:db/ident :m/pairs :db/valueType :db.type/tuple :db/tupleType :db.type/keyword :db/cardinality :db.cardinality/many}
  {:db/ident :m/doubles :db/valueType :db.type/double :db/cardinality :db.cardinality/many}
  {:db/ident :m/vectors :db/valueType :db.type/bytes :db/cardinality :db.cardinality/many}
  {:db/ident :m/refs :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
  {:db/ident :color/red} {:db/ident :blue}]";

fn db() -> Db {
    let scalar = |ty: &ValueType| {
        format!(
            "{{:db/ident :m/{0} :db/valueType :db.type/{0} :db/cardinality :db.cardinality/one}}",
            ty.name()
        )
    };
    let scalars: String = ValueType::ALL.iter().filter(|ty| **ty != ValueType::Tuple).map(scalar).collect();
    let context = Context { ..Context::default() };
    [SCHEMA, &format!("[{scalars}]")]
        .iter()
        .fold(Db::empty(Incarnation(1), Options::default()), |db, text| {
            db.apply(&transact(&db, &read_one(text).unwrap(), &context).unwrap()).unwrap()
        })
}

fn form(text: &str) -> Edn {
    let text = text.replace("#t ", "#annals/text ").replace("#d ", "#annals/decimal ");
    read_one(&text.replace("#n ", "#annals/number ")).expect(&text)
}

/// Sends transaction forms as messages, and resolves them.
fn resolved(db: &Db, forms: &str) -> Result<Edn, Error> {
    let values = form(&format!("[{forms}]")).as_seq().unwrap().iter().map(from_edn).collect();
    crate::db::tx_data(db, &v1::TransactionData { data: Some(Data::Forms(v1::ValueList { values })) })
}

fn check(cases: &[(&str, &str)]) {
    let db = db();
    for (given, expected) in cases {
        let found = resolved(&db, given).expect(given);
        assert_eq!(found.to_string(), form(&format!("[{expected}]")).to_string(), "{given}");
    }
}

#[test]
fn a_scalar_takes_the_type_of_its_attribute() {
    let db = db();
    for (ty, given, expected) in [
        ("string", r#"#t ":a/b ""#, r#"":a/b ""#),
        ("keyword", r#"#t "a/b""#, ":a/b"),
        ("keyword", r#"#t ":a/b""#, ":a/b"),
        ("symbol", r#"#t "a/b""#, "a/b"),
        ("boolean", r#"#t "TRUE""#, "true"),
        ("instant", r#"#t "2026-01""#, r#"#inst "2026-01-01""#),
        ("instant", r#"#t "2026-01-31 12:00:00z""#, r#"#inst "2026-01-31T12""#),
        (
            "uuid",
            r#"#t "00000000-0000-0000-0000-0000000000FF""#,
            r#"#uuid "00000000-0000-0000-0000-0000000000ff""#,
        ),
        ("uri", r#"#t "urn:a""#, r#"#uri "urn:a""#),
        ("bytes", r#"#t "_-8""#, r#"#bytes "/+8=""#),
        ("long", r#"#t " -007 ""#, "-7"),
        ("long", r#"#d "9223372036854775807""#, "9223372036854775807"),
        ("long", r#"#d "1.20e2""#, "120"),
        ("long", r#"#d "1.5""#, "1.5"),
        ("long", "#n 2.0", "2"),
        ("bigint", r#"#d "3""#, "3N"),
        ("bigint", r#"#t "1e20""#, "100000000000000000000N"),
        ("bigint", r#"#d "1e9999""#, "1E+9999M"),
        ("bigint", "#n 3.0", "3N"),
        ("bigdec", r#"#d "12.50""#, "12.50M"),
        ("bigdec", r#"#t "0.1234567890123456789012345""#, "0.1234567890123456789012345M"),
        ("bigdec", "#n 9.5", "9.5M"),
        ("double", r#"#d "2""#, "2.0"),
        ("double", r#"#t "-Infinity""#, "##-Inf"),
        ("float", r#"#d "0.1""#, "#float 0.1"),
        ("float", r#"#t "NaN""#, "#float ##NaN"),
        ("float", "#n 0.1", "#float 0.1"),
        ("ref", r#"#d "5.0""#, "5"),
    ] {
        let found = resolved(&db, &format!("{{:m/{ty} {given}}}")).expect(given);
        assert_eq!(found.to_string(), form(&format!("[{{:m/{ty} {expected}}}]")).to_string());
    }
}

#[test]
fn a_value_without_an_attribute_loses_no_digit() {
    for (literal, expected) in [
        ("-0", "0"),
        ("9223372036854775808", "9223372036854775808N"),
        ("2.0", "2.0"),
        ("1e2", "100.0"),
        ("0.30000000000000004", "0.30000000000000004"),
        ("0.10000000000000001", "0.1"),
        ("5e-324", "5e-324"),
        ("9007199254740993.0", "9007199254740993.0M"),
        ("1e999", "1E+999M"),
        ("1e-999", "1E-999M"),
    ] {
        let mut found = crate::value::untyped_decimal(literal);
        without_schema(&mut found);
        assert_eq!(found.to_string(), form(expected).to_string(), "{literal}");
    }
}

#[test]
fn an_invalid_value_names_its_form_and_attribute() {
    let db = db();
    for (attribute, given, code) in [
        (":m/instant", r#"#t "2026-02-30""#, Code::WrongTypeForAttribute),
        (":m/keyword", r#"#t "a b""#, Code::WrongTypeForAttribute),
        (":m/symbol", r#"#t "nil""#, Code::WrongTypeForAttribute),
        (":m/uuid", r#"#t "1""#, Code::WrongTypeForAttribute),
        (":m/bytes", r#"#t "*""#, Code::WrongTypeForAttribute),
        (":m/long", r#"#t """#, Code::WrongTypeForAttribute),
        (":m/double", r#"#t "1e""#, Code::WrongTypeForAttribute),
        (":m/pair", r#"[nil #t "x"]"#, Code::WrongTypeForAttribute),
        (":m/double", r#"#d "1e999""#, Code::ValueOutOfRange),
        (":m/float", r#"#d "1e-60""#, Code::ValueOutOfRange),
        (":m/bigdec", r#"#t "1e99999999999999999999""#, Code::ValueOutOfRange),
    ] {
        let error = resolved(&db, &format!("{{}} {{{attribute} {given}}}")).expect_err(given);
        let detail = |name: &str| error.detail(name).unwrap();
        assert_eq!((error.code(), detail("form"), detail("attribute")), (code, "1", attribute), "{given}");
    }
    assert_eq!(resolved(&db, r#"{:x #d "1e10001"}"#).unwrap_err().code(), Code::ValueOutOfRange);
    assert_eq!(resolved(&db, r#"{:x #d "--1"}"#).unwrap_err().code(), Code::EdnInvalidNumber);
}

#[test]
fn values_are_resolved_in_every_position() {
    check(&[
        (r#"{#t "m/doubles" [#d "1" #n 2.0]}"#, "{:m/doubles [1.0 2.0]}"),
        (r#"{:m/pair [[#t "m/id" #t "7"] #d "1"]}"#, "{:m/pair [[:m/id 7] 1.0]}"),
        (r#"{:m/pairs [[#t "a" #t "b"]]}"#, "{:m/pairs [[:a :b]]}"),
        (r#"[#t "db/add" #d "1" #t "m/pairs" [#t "a" nil]]"#, "[:db/add 1 :m/pairs [:a nil]]"),
        (
            r#"{:m/refs [{#t "m/double" #d "1"} [:m/id #n 7.0] #n 5.0]}"#,
            "{:m/refs [{:m/double 1.0} [:m/id 7] 5]}",
        ),
        (r#"{:m/refs [:m/id #d "7"]}"#, "{:m/refs [[:m/id 7]]}"),
        (r#"{:m/refs [#t "m/id" #t "m/long"]}"#, "{:m/refs [:m/id :m/long]}"),
        (r#"[:db/cas [:m/id #n 1.0] :m/double #n 1.0 #d "2"]"#, "[:db/cas [:m/id 1] :m/double 1.0 2.0]"),
        (r#"[:my/function #n 1.0 #t "blue" [#d "2.0"]]"#, r#"[:my/function 1 "blue" [2.0]]"#),
        (
            r#"{:new/one #t "blue" :new/map {#t "m/keyword" #t "a"}}"#,
            r#"{:new/one "blue" :new/map {:m/keyword :a}}"#,
        ),
    ]);
}

#[test]
fn a_reference_is_a_tempid_if_the_transaction_defines_it() {
    check(&[
        (r#"{:m/ref #t "blue"}"#, "{:m/ref :blue}"),
        (r#"{:m/ref #t "c/d"} [:db/add "c/d" :m/id 1]"#, r#"{:m/ref "c/d"} [:db/add "c/d" :m/id 1]"#),
        (r#"{:m/ref #t ":blue" :db/id "blue"}"#, r#"{:m/ref :blue :db/id "blue"}"#),
        (r#"{:db/id #t ":blue" :m/ref #t "annals.tx"}"#, r#"{:db/id :blue :m/ref "annals.tx"}"#),
        (r#"{:m/refs [#t "a/b" {:db/id #t "a/b"}]}"#, r#"{:m/refs ["a/b" {:db/id "a/b"}]}"#),
        (r#"{:m/_ref #t "color/red"} {:m/_ref #t "a/b"}"#, r#"{:m/_ref :color/red} {:m/_ref "a/b"}"#),
        (r#"{:m/refs [#t "bob" #t "color/rde"]}"#, r#"{:m/refs ["bob" :color/rde]}"#),
        (r#"{:m/ref #t "a/b"} [:my/function]"#, r#"{:m/ref "a/b"} [:my/function]"#),
        (r#"[:db/retractEntity #t "green"]"#, "[:db/retractEntity :green]"),
        (r#"[:db/retract #t "blue" :m/ref #t "blue"]"#, "[:db/retract :blue :m/ref :blue]"),
    ]);
}

#[test]
fn a_tempid_with_the_name_of_an_ident_is_rejected() {
    let db = db();
    for forms in [r#"{:db/id #t "color/red" :m/id 1}"#, r#"[:db/add #t "blue" :m/id 1]"#] {
        assert_eq!(resolved(&db, forms).unwrap_err().code(), Code::InvalidEntityId, "{forms}");
    }
}

#[test]
fn values_are_resolved_beyond_the_nesting_of_messages() {
    for depth in NESTING_MAX - 2..NESTING_MAX + 3 {
        let nested = |inner: &str| format!("{}{inner}{}", "{:m/ref ".repeat(depth), "}".repeat(depth));
        let given = nested(r#"{:m/bigdec #d "1.50" :m/keyword #t "a"}"#);
        check(&[(&given, &nested("{:m/bigdec 1.50M :m/keyword :a}"))]);
    }
}

#[test]
fn an_entity_that_is_an_attribute_does_not_decide_the_type_of_a_component() {
    let db = db();
    let id = db.schema().entid(&Keyword::new("m/double")).unwrap().0;
    let mut forms = [form(r#"#t "m/long""#), form(&format!(r#"#d "{id}""#)), form(r#"#d "1""#)];
    Untyped::of(&db).in_components(&mut forms, 1, &(2..3)).unwrap();
    assert_eq!(Edn::vector(forms.into()).to_string(), format!("[:m/long {id} 1.0]"));
}

#[test]
fn a_list_of_numbers_for_bytes_is_a_vector() {
    check(&[
        (r#"{:m/bytes [#d "1" #n 0.0]}"#, r#"{:m/bytes #bytes "AACAPwAAAAA="}"#),
        ("{:m/ref {:m/bytes [1N 0.0M]}}", r#"{:m/ref {:m/bytes #bytes "AACAPwAAAAA="}}"#),
        ("[:db/add 1 :m/vectors [#float 1.0 0]]", r#"[:db/add 1 :m/vectors #bytes "AACAPwAAAAA="]"#),
        ("{:m/vectors [1 0]}", r#"{:m/vectors #bytes "AACAPwAAAAA="}"#),
        (r#"{:m/vectors [[1 0] #t "AAEC"]}"#, r#"{:m/vectors [#bytes "AACAPwAAAAA=" #bytes "AAEC"]}"#),
        ("{:m/bytes [] :m/vectors []}", "{:m/bytes [] :m/vectors []}"),
        ("[:my/function {:m/bytes [1 0]}]", "[:my/function {:m/bytes [1 0]}]"),
    ]);
}

#[test]
fn an_invalid_vector_names_its_attribute_and_element() {
    let db = db();
    for (element, code, cause) in [
        ("nil", Code::WrongTypeForAttribute, "nil, which is not a number"),
        (r#"#t "2""#, Code::WrongTypeForAttribute, r#""2", which is not a number"#),
        (r#"#d "1e39""#, Code::ValueOutOfRange, "not finite as a 32-bit float"),
        ("##NaN", Code::ValueOutOfRange, "not finite as a 32-bit float"),
    ] {
        let error = resolved(&db, &format!("{{:m/bytes [1 {element}]}}")).expect_err(element);
        let message = error.message();
        assert_eq!(error.code(), code, "{element}");
        assert!(message.contains(":m/bytes: element 2 is") && message.ends_with(cause), "{message}");
    }
}
