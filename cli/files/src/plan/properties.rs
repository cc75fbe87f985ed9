//! Seeded property tests: inference loses nothing, keys stay distinct, and column order does not matter.

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::str::FromStr;

use annals_edn::Node;
use annals_seeds::seeds;
use bigdecimal::BigDecimal;
use fastrand::Rng;

use super::*;
use crate::{Reading, Type};

const SEEDS: u64 = 500;

struct Imported {
    plan: Plan,
    entities: Vec<Edn>,
}

impl Imported {
    fn values(&self, ident: &str) -> Vec<&Edn> {
        self.entities.iter().map(|entity| entity.get(ident).unwrap()).collect()
    }

    fn note(&self) -> &str {
        self.plan.columns[0].note.as_deref().unwrap_or_default()
    }
}

fn import(name: &str, text: &str, declared: &[Edn], choices: &Choices) -> Result<Imported, Error> {
    let source = Source::read(Path::new(name), Vec::<u8>::from(text).into(), &Reading::default())?;
    let plan = Plan::make(&source, "t", &Schema::of(declared), choices)?;
    let mut records = source.records();
    let entity = |at| plan.entity(&records.read(at).unwrap()?).unwrap();
    let entities = (0..source.len()).filter_map(entity).collect();
    Ok(Imported { plan, entities })
}

fn fresh(name: &str, text: &str) -> Result<Imported, Error> {
    import(name, text, &[], &Choices::default())
}

fn table(cells: &[String]) -> String {
    cells.iter().fold("v\tw\n".to_owned(), |text, cell| text + cell + "\tx\n")
}

fn json(values: &[String]) -> String {
    values.iter().map(|value| format!("{{\"s\": \"1.5\\\\\\\" 2\", \"v\": {value}}}\n")).collect()
}

fn digits(rng: &mut Rng, most: usize) -> String {
    let rest: String = (0..rng.usize(..most)).map(|_| rng.digit(10)).collect();
    format!("{}{rest}", rng.u8(1..=9))
}

fn number(rng: &mut Rng) -> String {
    let (sign, most) = (["", "-"][rng.usize(..2)], [4, 17, 24][rng.usize(..3)]);
    match rng.u8(..5) {
        0 | 1 => format!("{sign}{}", digits(rng, most)),
        2 => format!("{sign}{}.{}", digits(rng, 3), digits(rng, most)),
        3 => format!("{sign}{}e{}", digits(rng, most), rng.i32(-400..280)),
        _ => format!("{:?}", rng.f64() * 10_f64.powi(rng.i32(-300..300))),
    }
}

fn assert_names_a_flag(error: &Error) {
    assert!(error.hint_text().is_some_and(|hint| hint.contains("--")), "{error}");
}

#[test]
fn inferred_numbers_keep_every_digit() {
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let numbers: Vec<String> = (0..rng.usize(1..4)).map(|_| number(&mut rng)).collect();
        let point = Choices { decimal: Some(Decimal::Point), ..Choices::default() };
        for imported in [import("t.tsv", &table(&numbers), &[], &point), fresh("t.ndjson", &json(&numbers))] {
            for (value, written) in imported.unwrap().values("t/v").into_iter().zip(&numbers) {
                let stored = BigDecimal::from_str(value.to_string().trim_end_matches(['M', 'N']));
                assert_eq!(stored.ok(), BigDecimal::from_str(written).ok(), "seed {seed}: {numbers:?}");
            }
        }
    }
}

#[test]
fn inferred_instants_keep_the_date_and_every_digit() {
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let date = format!("{:04}-{:02}-{:02}", rng.u32(1..3000), rng.u8(1..=12), rng.u8(1..=28));
        let written = format!("{date}T{:02}:30:15.{}", rng.u8(..24), digits(&mut rng, 6));
        let imported = fresh("t.tsv", &table(std::slice::from_ref(&written))).unwrap();
        match imported.values("t/v")[0] {
            Edn { node: Node::Str(text), .. } => {
                assert_eq!(**text, written);
                assert!(imported.note().contains("--type v=instant"), "{}", imported.note());
            }
            value => assert!(value.to_string().contains(written.trim_end_matches('0')), "{written}: {value}"),
        }
    }
}

#[test]
fn addresses_are_strings_and_dotted_codes_are_not_guessed() {
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let address = [(); 4].map(|()| rng.u8(100..).to_string()).join(".");
        let imported = fresh("t.csv", &format!("v;price\n{address};12,5\n")).unwrap();
        assert_eq!(imported.values("t/v")[0].as_str(), Some(address.as_str()));
        let code = [(); 3].map(|()| rng.u16(100..1000).to_string()).join(".");
        assert_names_a_flag(&fresh("t.tsv", &table(&[code])).err().unwrap());
    }
}

#[test]
fn distinct_keys_stay_distinct() {
    let families: [&[&str]; 5] = [
        &["1.1", "1.10", "1.2", "1", "1.0", "1e0"],
        &["1000", "1'000", "0", "-0", "7"],
        &["2026-01-02", "2026/01/02", "2 Jan 2026", "2026-01-03", "2026-01-02T00:00:00.0001"],
        &["true", "TRUE", "false"],
        &["f81d4fae-7dec-11d0-a765-00a0c91e6bf6", "F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6"],
    ];
    let choices = Choices { key: Some("v".into()), ..Choices::default() };
    let mut accepted = 0;
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let family = families[rng.usize(..families.len())];
        let keys: Vec<String> = (0..3).map(|_| family[rng.usize(..family.len())].to_owned()).collect();
        match import("t.tsv", &table(&keys), &[], &choices) {
            Ok(imported) => {
                let stored: HashSet<String> =
                    imported.values("t/v").iter().map(ToString::to_string).collect();
                assert_eq!(stored.len(), keys.iter().collect::<HashSet<_>>().len(), "{keys:?}");
                accepted += 1;
            }
            Err(error) => assert!(error.hint_text().unwrap().contains("--type v=string"), "{error}"),
        }
    }
    assert!(accepted > SEEDS / 3);
}

#[test]
fn columns_keep_their_attributes_in_any_order() {
    let names = ["Price ($)", "Price (€)", "Price 2", "%", "#", "A+", "A-", "Size"];
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let (mut declared, mut columns) = (Vec::new(), BTreeMap::new());
        for _ in 0..3 {
            let mut chosen = names.to_vec();
            rng.shuffle(&mut chosen);
            chosen.truncate(rng.usize(1..=names.len()));
            // Alone in a file, either name of such a pair is only another spelling of the other.
            for pair in [["id", "ID"], ["Q1.1", "Q11"]].into_iter().filter(|_| rng.bool()) {
                chosen.extend(pair);
            }
            rng.shuffle(&mut chosen);
            let row = chosen.join("\t");
            let imported =
                import("t.tsv", &format!("{row}\n{row}\n"), &declared, &Choices::default()).unwrap();
            for (ident, value) in imported.entities.iter().flat_map(|entity| entity.as_map().unwrap()) {
                let column = value.as_str().unwrap().to_owned();
                assert_eq!(
                    *columns.entry(ident.to_string()).or_insert(column.clone()),
                    column,
                    "seed {seed}"
                );
            }
            declared.extend(imported.plan.declared);
        }
        assert_eq!(columns.values().collect::<HashSet<_>>().len(), columns.len(), "seed {seed}: {columns:?}");
    }
}

#[test]
fn two_columns_that_fit_one_attribute_are_rejected() {
    let declared = fresh("t.csv", "price\n5\n").unwrap().plan.declared;
    let error = import("t.csv", "Price ($),Price (€)\n1,2\n", &declared, &Choices::default()).err().unwrap();
    assert!(error.message().contains("both match the attribute :t/price"), "{error}");
}

#[test]
fn lists_are_kept_as_tuples_or_as_text() {
    for seed in seeds(0..SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let items: &[&str] = if rng.bool() { &["1", "2", "3"] } else { &["\"a\"", "\"b\"", "\"c\""] };
        let mut list = || {
            let chosen: Vec<&str> = (0..rng.usize(2..11)).map(|_| items[rng.usize(..3)]).collect();
            format!("[{}]", chosen.join(","))
        };
        let lists = [list(), list()];
        let imported =
            fresh("t.ndjson", &lists.iter().map(|list| format!("{{\"v\":{list}}}\n")).collect::<String>());
        let imported = imported.unwrap();
        let stored = imported.values("t/v").into_iter().map(|value| value.to_string().replace(' ', ","));
        let texts = || imported.values("t/v-exact").into_iter().map(|it| it.as_str().unwrap().to_owned());
        assert!(stored.eq(lists.clone()) || texts().eq(lists.clone()), "{lists:?}");
    }
    let place = fresh("t.ndjson", "{\"v\": [7.5, 7.5]}").unwrap();
    assert_eq!(place.values("t/v")[0].to_string(), "[7.5 7.5]");
}

#[test]
fn a_number_among_objects_is_not_taken_for_an_id() {
    let text = "{\"v\": {\"name\": \"Ann\"}}\n{\"v\": 7}\n";
    assert!(fresh("t.ndjson", text).err().unwrap().hint_text().unwrap().contains("--type v=ref"));
    let choices = Choices { types: vec![("v".into(), Type::Ref)], ..Choices::default() };
    assert_eq!(import("t.ndjson", text, &[], &choices).unwrap().values("t/v")[1].as_long(), Some(7));
}

#[test]
fn a_rejected_json_record_keeps_its_digits() {
    let text = "{\"a\":\"31/01/2026\",\"b\":\"12/31/2025\",\"n\":0.1234567890123456789}\n";
    let source =
        Source::read(Path::new("t.ndjson"), Vec::<u8>::from(text).into(), &Reading::default()).unwrap();
    let plan = Plan::make(&source, "t", &Schema::default(), &Choices::default()).unwrap();
    let expected = "{\"a\":\"2026-01-31\",\"b\":\"2025-12-31\",\"n\":0.1234567890123456789}";
    assert_eq!(plan.plain(&source, source.piece(0).to_owned()), expected);
}
