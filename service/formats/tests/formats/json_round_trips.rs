//! The JSON writer and the reader agree.

use annals_db::{Context, Db, Incarnation, Options, transact};
use annals_edn::{Edn, Node};
use annals_formats::json::{self, Style};
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::{from_edn, untyped_literal};
use fastrand::Rng;

use crate::{edn, random};

/// A model of `JSON.stringify(JSON.parse(text))`, applied to the parsed text.
fn through_javascript(form: &Edn) -> String {
    if let Some(literal) = untyped_literal(form) {
        return match literal.parse::<f64>().expect("a number") {
            0.0 => "0".to_owned(),
            x if x.abs() >= 1e21 => format!("{x:e}").replace('e', "e+"),
            x if x.abs() < 1e-6 => format!("{x:e}"),
            x => x.to_string(),
        };
    }
    match &form.node {
        Node::Vector(items) => {
            format!("[{}]", items.iter().map(through_javascript).collect::<Vec<_>>().join(","))
        }
        Node::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| key.as_str().and_then(|key| key.parse().ok()).unwrap_or(u32::MAX));
            let entry =
                |(key, value): &(Edn, Edn)| [through_javascript(key), through_javascript(value)].join(":");
            format!("{{{}}}", entries.into_iter().map(entry).collect::<Vec<_>>().join(","))
        }
        _ => json::to_string(form, Style::Plain),
    }
}

#[test]
fn typed_values_survive_javascript() {
    for form in random::forms(20_000) {
        let text = json::to_string(&form, Style::Typed);
        let parsed = json::read(text.as_bytes()).expect(&text);
        let again = through_javascript(&parsed);
        assert_eq!(json::value(parsed).expect(&text), form, "{text}");
        assert_eq!(json::read(again.as_bytes()).and_then(json::value).expect(&again), form, "{again}");
    }
}

#[test]
fn the_float_that_rounds_twice_keeps_its_value() {
    let form = json::read(br##"{"#float":7.038531e-26}"##).and_then(json::value).unwrap();
    assert_eq!(from_edn(&form).kind, Some(v1::value::Kind::FloatValue(7.038531e-26)));
}

/// A database with an attribute `:m/TYPE` for each type.
fn db() -> Db {
    let attribute = |ty: &str, rest: &str| {
        format!(
            "{{:db/ident :m/{ty} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one {rest}}}"
        )
    };
    let scalars = random::TYPES.map(|ty| attribute(ty, "")).concat();
    let tuple = attribute("tuple", ":db/tupleTypes [:db.type/keyword :db.type/double :db.type/long]");
    let schema = edn(&format!("[{scalars} {tuple} {}]", attribute("ref", "")));
    let db = Db::empty(Incarnation(1), Options::default());
    let context = Context { ..Context::default() };
    db.apply(&transact(&db, &schema, &context).expect("a valid schema")).expect("it applies")
}

#[test]
fn values_read_back_with_the_type_of_their_attribute() {
    let (db, mut random) = (db(), Rng::with_seed(annals_seeds::first_seed(1)));
    for _ in 0..1000 {
        let tuple =
            vec![random::scalar(&mut random, "keyword"), random::scalar(&mut random, "double"), Edn::nil()];
        let others = [("tuple", Edn::vector(tuple)), ("ref", Edn::long(random.i64(0..) >> random.u32(..63)))];
        let values = random::TYPES.map(|ty| (ty, random::scalar(&mut random, ty))).into_iter().chain(others);
        let entity = Edn::map(values.map(|(ty, value)| (Edn::keyword(format!("m/{ty}")), value)).collect());
        for style in [Style::Plain, Style::Typed] {
            let text = json::to_string(&entity, style);
            let form = json::read(text.as_bytes()).and_then(json::attribute_value).expect(&text);
            let data = Some(Data::Forms(v1::ValueList { values: vec![from_edn(&form)] }));
            let resolved = annals_wire::db::tx_data(&db, &v1::TransactionData { data }).expect(&text);
            assert_eq!(resolved.to_string(), format!("[{entity}]"), "{text}");
        }
    }
}
