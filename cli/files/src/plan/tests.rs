//! Tests of the plans and entities for files in many locales.

use std::path::Path;

use annals_edn::read_one;

use super::*;
use crate::Reading;

fn schema(attributes: &[&str]) -> Schema {
    let system = [
        "{:db/ident :db/ident :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}",
        "{:db/ident :db/valueType :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}",
        "{:db/ident :db/cardinality :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}",
    ];
    Schema::of(&system.iter().chain(attributes).map(|text| read_one(text).unwrap()).collect::<Vec<_>>())
}

fn planned(
    name: &str,
    bytes: &[u8],
    schema: &Schema,
    choices: &Choices,
) -> Result<(Plan, Vec<String>), Error> {
    let source = Source::read(Path::new(name), bytes.to_vec().into(), &Reading::default())?;
    let plan = Plan::make(&source, name.split('.').next().unwrap(), schema, choices)?;
    let mut records = source.records();
    let entities =
        (0..source.len()).filter_map(|at| records.read(at).unwrap()).map(|record| plan.entity(&record));
    let entities = entities.filter_map(|entity| entity.transpose());
    let texts = entities
        .map(|entity| entity.map_or_else(|error| error.to_string(), |entity| entity.to_string()))
        .collect();
    Ok((plan, texts))
}

fn entities(name: &str, text: &str) -> Vec<String> {
    planned(name, text.as_bytes(), &schema(&[]), &Choices::default()).unwrap().1
}

fn refusal(text: &str, choices: &Choices) -> (String, String) {
    let error = planned("a.csv", text.as_bytes(), &schema(&[]), choices).err().unwrap();
    (error.message().to_owned(), error.hint_text().unwrap_or_default().to_owned())
}

#[test]
fn a_spreadsheet_of_four_locales_is_one_table() {
    let utf16: Vec<u8> = "\u{feff}Name\tPrice\tSince\tActive\r\nZoë\t1,234.50\t12/18/2026\tTRUE\r\nIan\t2.5\t1/2/2026\tFALSE\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let files: [&[u8]; 4] = [
        &utf16,
        b"Name;Price;Since;Active\r\nZo\xeb;1.234,50;18.12.2026;WAHR\r\nIan;2,5;02.01.2026;FALSCH\r\n",
        "\u{feff}Name;Price;Since;Active\r\nZoë;1\u{202f}234,50;18/12/2026;VRAI\r\nIan;2,5;02/01/2026;FAUX\r\n".as_bytes(),
        "Name,Price,Since,Active\nZoë,1234.50,2026-12-18,true\nIan,2.5,2026-01-02,false\n".as_bytes(),
    ];
    for file in files {
        let (plan, entities) = planned("shops.csv", file, &schema(&[]), &Choices::default()).unwrap();
        let date = |day: &str| format!("#inst \"{day}T00:00:00.000-00:00\"");
        let row = |name: &str, price: &str, day: &str, active: bool| {
            format!(
                "{{:shops/name \"{name}\" :shops/price {price} :shops/since {} :shops/active {active}}}",
                date(day)
            )
        };
        assert_eq!(
            entities,
            [row("Zoë", "1234.5", "2026-12-18", true), row("Ian", "2.5", "2026-01-02", false)]
        );
        assert_eq!(plan.declared.len(), 4);
    }
}

#[test]
fn doubt_names_the_flag_that_decides() {
    let (message, hint) = refusal("day\n01/02/2026\n", &Choices::default());
    assert!(message.contains("line 2") && message.contains("2026-02-01 or 2026-01-02"), "{message}");
    assert!(hint.contains("--dates month-first"), "{hint}");
    let (message, hint) = refusal("weight;n\n1.234;x\n", &Choices::default());
    assert!(message.contains("1.234 or 1234") && hint.contains("--decimal comma"), "{message} {hint}");
    let choices = Choices { decimal: Some(Decimal::Comma), ..Choices::default() };
    let (_, read) = planned("a.csv", b"weight;n\n1.234;x\n", &schema(&[]), &choices).unwrap();
    assert_eq!(read, ["{:a/weight 1234 :a/n \"x\"}"]);
    assert_eq!(entities("a.csv", "a;b\n1.234;1,5\n"), ["{:a/a 1234 :a/b 1.5}"], "another column decides");
}

#[test]
fn a_record_by_itself_is_read_as_it_was_among_others() {
    let plain = |name: &str, text: &str, attributes: &[&str]| {
        let source =
            Source::read(Path::new(name), Vec::<u8>::from(text).into(), &Reading::default()).unwrap();
        let plan = Plan::make(&source, "items", &schema(attributes), &Choices::default()).unwrap();
        plan.plain(&source, source.piece(1).to_owned())
    };
    let due = ["{:db/ident :items/due :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}"];
    let cases = [
        // One way for all: as it stands there.
        ("price;due\n12,50;31.01.2026\n1.234;31.02.2026\n", "1.234;31.02.2026"),
        ("price;version;due\n12,50;2.5;31.01.2026\n1.234;2.5;31.02.2026\n", "1234;2.5;31.02.2026"),
        (
            "due;paid;price\n31/01/2026;12/31/2025;1,5\n01/02/2026;01/02/2026;1.234\n",
            "2026-02-01;2026-01-02;1.234",
        ),
    ];
    for (text, expected) in cases {
        assert_eq!(plain("items.csv", text, &due), expected);
    }
    let text = "{\"a\": \"31/01/2026\", \"b\": \"12/31/2025\"}\n{\"a\": \"01/02/2026\", \"b\": \"01/02/2026 14:05\"}\n";
    let expected = "{\"a\":\"2026-02-01\",\"b\":\"2026-01-02T14:05:00.000\"}";
    assert_eq!(plain("items.ndjson", text, &[]), expected);
}

#[test]
fn codes_and_mixtures_are_texts_and_say_why() {
    let text = "zip,phone,price\n01234,+49 30 1,5\n10115,030 1,n/a\n10117,1,6\n";
    let (plan, entities) = planned("a.csv", text.as_bytes(), &schema(&[]), &Choices::default()).unwrap();
    assert_eq!(entities[1], "{:a/zip \"10115\" :a/phone \"030 1\" :a/price \"n/a\"}");
    assert!(plan.columns[2].note.as_ref().unwrap().contains("\"n/a\" in line 3"));
}

#[test]
fn codes_that_look_like_exponents_stay_strings() {
    let found = entities("a.csv", "lot,size\n12E345,1E5\n130012,2E3\n");
    assert!(found[0].starts_with("{:a/lot \"12E345\"") && !found[0].contains("\"1E5\""), "{found:?}");
}

#[test]
fn json_numbers_that_may_be_distinct_keys_are_not_merged() {
    let choices = Choices { key: Some("k".into()), ..Choices::default() };
    let plan = |text: &str| planned("a.json", text.as_bytes(), &schema(&[]), &choices);
    assert!(plan(r#"[{"k": 1.10}, {"k": 1.2}]"#).is_ok());
    assert!(plan(r#"[{"k": 1.10}, {"k": 1.1}]"#).err().unwrap().message().contains("the same number"));
}

#[test]
fn columns_that_an_earlier_release_numbered_by_position_are_not_guessed() {
    let string = ":db/valueType :db.type/string :db/cardinality :db.cardinality/one";
    let [first, second] = ["name", "name-2"].map(|name| format!("{{:db/ident :a/{name} {string}}}"));
    let planned = planned("a.csv", b"Name,name\nx,y\n", &schema(&[&first, &second]), &Choices::default());
    assert!(planned.err().unwrap().message().contains("both match"));
}

#[test]
fn a_text_among_the_numbers_of_json_is_named() {
    let notes = |text: &str| {
        let (plan, _) = planned("a.json", text.as_bytes(), &schema(&[]), &Choices::default()).unwrap();
        plan.columns[0].note.clone()
    };
    let note = notes("{\"n\": 1}\n{\"n\": \"x\"}\n{\"n\": 2}\n").unwrap();
    assert!(note.contains("\"x\" in line 2"), "{note}");
    assert_eq!(notes("{\"n\": \"x\"}\n{\"n\": \"y\"}\n{\"n\": 2}\n"), None);
    let note = notes("{\"n\": \"2026-12-18\"}\n{\"n\": \"soon\"}\n").unwrap();
    assert!(note.contains("\"soon\" in line 2 is not a date") && !note.contains("--null"), "{note}");
}

#[test]
fn a_column_without_values_is_told() {
    let (plan, entities) =
        planned("a.csv", b"name,,note\nAnn,,\nBob,,\n", &schema(&[]), &Choices::default()).unwrap();
    let told = &plan.columns[1];
    assert_eq!((told.column.as_str(), told.attribute.is_none(), plan.declared.len()), ("note", true, 1));
    assert!(told.note.as_ref().unwrap().contains("has no values"));
    assert_eq!(entities[0], "{:a/name \"Ann\"}");
}

#[test]
fn columns_map_onto_known_attributes() {
    let known = schema(&[
        "{:db/ident :person/first-name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}",
        "{:db/ident :person/tags :db/valueType :db.type/keyword :db/cardinality :db.cardinality/many}",
        "{:db/ident :person/age :db/valueType :db.type/long :db/cardinality :db.cardinality/one}",
        "{:db/ident :person/boss :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}",
    ]);
    let text = "FIRST_NAME,tags,age,person/boss,City\nAnn,\"[\"\"a\"\",\"\"b/c\"\"]\",x,\"{\"\"person/first-name\"\":\"\"Bo\"\"}\",Rome\n\
                Bob,a,3,role/chief,Oslo\n";
    let (plan, entities) = planned("export (2).csv", text.as_bytes(), &known, &Choices::default()).unwrap();
    assert!(entities[0].contains("takes a long, not \"x\""), "{entities:?}");
    let due = ["{:db/ident :a/due :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}"];
    let (_, refused) = planned("a.csv", b"due\nsoon\n", &schema(&due), &Choices::default()).unwrap();
    assert!(refused[0].contains("takes an instant, not \"soon\""), "{refused:?}");
    assert_eq!(
        entities[1],
        "{:person/first-name \"Bob\" :person/tags (:a) :person/age 3 :person/boss :role/chief :person/city \"Oslo\"}"
    );
    assert_eq!((plan.adopted.as_deref(), plan.declared.len()), (Some("person"), 1));
}

#[test]
fn a_plan_stays_the_same_when_its_attributes_are_declared() {
    let text = "Name,Born,Price €,Price $,%\nAnn,31/12/2020,\"1,5\",2,3\n";
    let choices = Choices { key: Some("name".into()), ..Choices::default() };
    let (first, entities) = planned("people.csv", text.as_bytes(), &schema(&[]), &choices).unwrap();
    assert!(first.declared[0].to_string().contains(":db.unique/identity"));
    let declared: Vec<String> = first.declared.iter().map(Edn::to_string).collect();
    let declared: Vec<&str> = declared.iter().map(String::as_str).collect();
    let (second, again) = planned("people.csv", text.as_bytes(), &schema(&declared), &choices).unwrap();
    assert_eq!((second.declared.len(), second.fingerprint(), again), (0, first.fingerprint(), entities));
}

#[test]
fn json_keeps_its_types() {
    let text = r#"[{"name": "Ann", "zip": "01234", "n": 1, "w": 1, "tags": ["a"], "address": {"city": "Rome"}, "at": "2026-12-18T12:05:00Z"},
                   {"name": "Bob", "w": 1.5, "tags": ["b", "c"], "none": null}]"#;
    let found = entities("people.json", text);
    assert_eq!(
        found[0],
        "{:people/name \"Ann\" :people/zip \"01234\" :people/n 1 :people/w 1.0 :people/tags (\"a\") \
         :people/address {:people.address/city \"Rome\"} :people/at #inst \"2026-12-18T12:05:00.000-00:00\"}"
    );
    assert_eq!(found[1], "{:people/name \"Bob\" :people/w 1.5 :people/tags (\"b\" \"c\")}");
}

#[test]
fn files_declare_attributes_and_name_entities() {
    let text = "{\"db/ident\":\"a/k\",\"db/valueType\":\"db.type/keyword\",\"db/cardinality\":\"db.cardinality/one\"}\n\
                {\"db/id\":\"e1\",\"a/k\":\"x/y\",\"a/next:ref\":{\"db/id\":\"e2\"}}\n";
    let (plan, entities) = planned("a.ndjson", text.as_bytes(), &schema(&[]), &Choices::default()).unwrap();
    assert_eq!(entities, ["{:db/id #annals/name \"e1\" :a/k :x/y :a/next #annals/name \"e2\"}"]);
    assert_eq!(plan.declared.len(), 2);
    assert_eq!(
        plan.declared[0].to_string(),
        "{:db/ident :a/k :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}"
    );
}

#[test]
fn texts_of_users_stay_texts() {
    let found = entities("a.csv", "name,note\n\"Eve\"\" :user/admin? true\",\"] [:db/retractEntity 1\"\n");
    assert_eq!(found, ["{:a/name \"Eve\\\" :user/admin? true\" :a/note \"] [:db/retractEntity 1\"}"]);
}

#[test]
fn only_tables_that_annals_wrote_lose_their_guards() {
    let cell = r#""""@ann: hi""""#;
    let (kept, restored) = (r#""\"@ann: hi\"""#, r#" "@ann: hi""#);
    let cases = [
        ("n,text\n", kept),
        ("\u{feff}n,text\r\n", kept),
        ("a/n,a/text\n", kept),
        ("a/n:long,text\n", kept),
        ("a/n:long,a/text:string\n", restored),
        ("\u{feff}Date/Time,In/Out\r\n", kept),
        ("\u{feff}db/id,a/text\r\n", restored),
        ("(count ?e),(max ?text)\r\n", restored),
        ("(n),(text?)\r\n", kept),
        ("?n,?text\r\n", restored),
    ];
    for (header, expected) in cases {
        let found = entities("a.csv", &format!("{header}1,{cell}\n"));
        assert!(found[0].contains(expected), "{header:?}: {found:?}");
    }
}

#[test]
fn quoted_blanks_belong_to_strings_but_not_to_keys_or_numbers() {
    let choices = Choices { key: Some("k".into()), ..Choices::default() };
    let text = b"k,n,quoted,bare\n\" a \",\" 1 \", \"  b\n\" , c \n";
    let (_, found) = planned("a.csv", text, &schema(&[]), &choices).unwrap();
    assert_eq!(found, [r#"{:a/k "a" :a/n 1 :a/quoted "  b\n" :a/bare "c"}"#]);
}

#[test]
fn a_short_date_is_not_guessed() {
    let (message, _) = refusal("day\n9/3/18\n1/2/19\n", &Choices::default());
    assert!(message.contains("2018-03-09 or 2018-09-03"), "{message}");
    assert!(entities("a.csv", "day\n9/3/18\n1/31/19\n")[0].contains("2018-09-03"));
    assert!(entities("a.csv", "day\n9/3/18\n31/1/19\n")[0].contains("2018-03-09"));
}

#[test]
fn a_key_must_be_a_column() {
    let choices = Choices { key: Some("code".into()), ..Choices::default() };
    let (message, hint) = refusal("a,b\nx,y\n", &choices);
    assert!(message.contains("code") && hint.contains("a, b"));
}

/// The entity of a file with one record, or its error, for two bytes attributes.
fn with_vectors(name: &str, text: &str) -> String {
    let known = schema(&[
        "{:db/ident :a/one :db/valueType :db.type/bytes :db/cardinality :db.cardinality/one}",
        "{:db/ident :a/many :db/valueType :db.type/bytes :db/cardinality :db.cardinality/many}",
    ]);
    planned(name, text.as_bytes(), &known, &Choices::default()).unwrap().1.remove(0)
}

#[test]
fn lists_of_numbers_for_bytes_are_vectors() {
    let vector = "#bytes \"AACAPwAAAAA=\"";
    for (name, text, expected) in [
        ("a.ndjson", r#"{"one": [1, 0.0]}"#, "{:a/one V}"),
        ("a.ndjson", r#"{"one": [1.00000000000000000001, 0]}"#, "{:a/one V}"),
        ("a.ndjson", r#"{"many": [1, 0]}"#, "{:a/many (V)}"),
        ("a.ndjson", r#"{"many": [[1, 0], "AAEC"]}"#, "{:a/many (V #bytes \"AAEC\")}"),
        ("a.ndjson", r#"{"many:string": "[[1.0,0.0]]"}"#, "{:a/many (V)}"),
        ("a.ndjson", r#"{"one": "1234", "many": []}"#, "{:a/one #bytes \"1234\" :a/many ()}"),
        ("a.ndjson", r#"{"one": [], "many": [1, 0]}"#, "{:a/many (V) :a/one nil}"),
        ("a.csv", "one,many\n[],\"[1,0]\"\n", "{:a/many (V) :a/one nil}"),
        ("a.csv", "one,many\n\"[1, 0]\",\"[[1,0],[1,0]]\"\n", "{:a/one V :a/many (V V)}"),
    ] {
        assert_eq!(with_vectors(name, text), expected.replace('V', vector), "{text}");
    }
}

#[test]
fn an_invalid_vector_names_its_attribute_and_element() {
    for (name, text, expected) in [
        ("a.ndjson", r#"{"one": [1, null]}"#, ":a/one: element 2 is nil, which is not a number"),
        ("a.ndjson", r#"{"many": [1, null]}"#, ":a/many: element 2 is nil"),
        ("a.ndjson", r#"{"one": [1, "2"]}"#, "element 2 is \"2\", which is not a number"),
        ("a.ndjson", r#"{"one": [[1, 2]]}"#, "element 1 is a list"),
        ("a.ndjson", r#"{"one": [1e39]}"#, "not finite as a 32-bit float"),
        ("a.csv", "n,one\n1,\"[0.5,NaN]\"\n", "element 2 is ##NaN, which is not finite"),
    ] {
        let found = with_vectors(name, text);
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn a_new_column_of_long_lists_names_the_flag_for_vectors() {
    let column = |text: &str, choices: &Choices| {
        planned("a.ndjson", text.as_bytes(), &schema(&[]), choices).unwrap().0.columns.remove(0)
    };
    let long = r#"{"v:double:many": [0.5, 1, 2, 3, 4, 5, 6, 7, 8]}"#;
    let note = column(long, &Choices::default()).note.unwrap();
    assert!(note.contains("--type v=bytes stores each list as a vector"), "{note}");
    let choices = Choices { types: vec![("v".into(), crate::Type::Bytes)], ..Choices::default() };
    for (text, is_many) in [(long, false), (r#"{"v": [[1, 2]]}"#, true), (r#"{"v": ["AAEC"]}"#, true)] {
        assert_eq!(column(text, &choices).attribute.unwrap().many, is_many, "{text}");
    }
}
