//! Schemas, seed data and queries in the style of Datomic's samples.

use annals_db::{Db, Incarnation, NoFunctions, Options};
use annals_edn::{Code, Edn, read_one};
use annals_query::{Pattern, pull};

use crate::support::{answer, apply, try_apply};

const SCHEMA: &str = "[
 {:db/id #db/id[:db.part/db] :db/ident :stop/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one
  :db/fulltext true :db/index true :db/doc \"on the sign\" :db.install/_attribute :db.part/db}
 {:db/id #db/id [:db.part/db -7] :db/ident :stop/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/many
  :db.install/_attribute :db.part/db}
 {:db/id #db/id[:db.part/db] :db/ident :stop/signs :db/valueType :db.type/ref :db/cardinality :db.cardinality/many
  :db/isComponent true :db.install/_attribute :db.part/db}
 {:db/id #db/id[:db.part/db] :db/ident :stop/codes :db/valueType :db.type/symbol :db/cardinality :db.cardinality/many
  :db.install/_attribute :db.part/db}
 {:db/id #db/id[:db.part/db] :db/ident :part/rail :db.install/_partition :db.part/db}
 [:db/add #db/id[:db.part/user] :db/ident :stop.kind/tram]
 {:db/id #db/id[:db.part/user] :db/ident :stop/rename :db/fn #db/fn {:lang \"clojure\" :params [db e] :code (first e)}}
 {:db/id #db/id[:db.part/tx] :db/txInstant #inst \"1970\"}]";

fn refused(db: &Db, text: &str) -> Code {
    try_apply(db, text, &NoFunctions).err().expect("it is refused").code()
}

fn rows(db: &Db, query: &str) -> String {
    let rows = answer(db, query, "").expect("the query is sound");
    let cells = rows.iter().flatten().map(|cell| cell.to_edn().to_string());
    cells.collect::<Vec<_>>().join(" ")
}

fn railway() -> Db {
    apply(&Db::empty(Incarnation(7), Options::default()), SCHEMA)
}

#[test]
fn a_literal_tempid_is_one_entity_a_number_and_partition() {
    let db = apply(
        &railway(),
        "[{:db/id #db/id[:db.part/user -1] :stop/name \"Quay\" :stop/next [#db/id[:db.part/user -2] #db/id[db.part/user -2]]}
          {:db/id #db/id[:db.part/user -2] :stop/name \"Market\"} {:db/id #db/id[:part/rail -2] :stop/name \"Yard\"}
          {:db/id #db/id[:db.part/user] :stop/name \"Depot\"} [:db/add #db/id[:db.part/user] :stop/name \"Pier\"]
          {:db/id -1 :stop/name \"Hill\"} [:db/add #db/id[:db.part/tx] :db/doc \"first\"]
          [:db/retractEntity nil] [:db/retractEntity #db/id[:db.part/user -9]]]",
    );
    let names = "[:find [?n ...] :where [_ :stop/name ?n] :order-by ?n]";
    assert_eq!(rows(&db, names), r#""Depot" "Hill" "Market" "Pier" "Quay" "Yard""#);
    let next = "[:find ?a ?b :where [?x :stop/next ?y] [?x :stop/name ?a] [?y :stop/name ?b]]";
    assert_eq!(rows(&db, next), r#""Quay" "Market""#);
    assert_eq!(rows(&db, "[:find ?d . :where [_ :stop/name \"Depot\" ?tx] [?tx :db/doc ?d]]"), "\"first\"");
    for (text, code) in [
        ("[{:db/id #db/id[:part/none -1] :stop/name \"x\"}]", Code::NotAnEntity),
        ("[{:db/id #db/id[:db.part/user 5] :stop/name \"x\"}]", Code::NotAnEntity),
        ("[{:stop/name \"x\" :stop/next #db/id[:db.part/user]}]", Code::TempidNotAnEntity),
        ("[[:db/add nil :stop/name \"x\"]]", Code::NotAnEntity),
    ] {
        assert_eq!(refused(&db, text), code, "{text}");
    }
}

#[test]
fn an_attribute_with_data_is_indexed_and_then_unique() {
    let mut db =
        apply(&railway(), "[{:stop/codes [shift arith/sub bit/and zip bit.wide/or]} {:stop/codes a}]");
    assert_eq!(
        refused(&db, "[{:db/id :stop/codes :db/unique :db.unique/value}]"),
        Code::InvalidAlterAttribute
    );
    db = apply(
        &db,
        "[{:db/id :stop/codes :db/cardinality :db.cardinality/many :db/index true :db.alter/_attribute :db.part/db}]",
    );
    let codes = "[:find [?c ...] :where [_ :stop/codes ?c]]";
    assert_eq!(rows(&db, codes), "a shift zip arith/sub bit/and bit.wide/or");
    let named =
        apply(&db, "[{:db/ident :line/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]");
    let named = apply(&named, "[{:line/no 4} {:db/id \"x\" :line/no 5}]");
    let indexed = apply(&named, "[[:db/add :line/no :db/index true]]");
    let unique = apply(&indexed, "[[:db/add :line/no :db/unique :db.unique/identity]]");
    let again = apply(&unique, "[{:line/no 5 :stop/name \"end\"}]");
    assert_eq!(rows(&again, "[:find (count ?l) . :where [?l :line/no]]"), "2");
}

#[test]
fn a_part_is_shown_whole_below_a_second_star() {
    let db = apply(
        &railway(),
        "[{:db/id \"s\" :stop/name \"Quay\" :stop/signs [{:db/id \"a\" :stop/name \"A\" :stop/next \"s\"}]}]",
    );
    let pattern = Pattern::parse(
        &read_one("[:stop/name {:stop/next [:stop/name {:stop/signs [*]}]}]").expect("it reads"),
    );
    let sign = answer(&db, "[:find ?s . :where [?s :stop/name \"A\"]]", "").expect("it runs")[0][0].to_edn();
    let plain = pull(&db, &pattern.expect("it is sound"), &sign).expect("it pulls").to_string();
    assert!(plain.contains(":stop/signs [{"), "{plain}");
    let star = Pattern::parse(&read_one("[* {:stop/next [*]}]").expect("it reads")).expect("it is sound");
    let whole = pull(&db, &star, &sign).expect("it pulls");
    let owner = whole.get("stop/next").and_then(Edn::as_vector).expect("it has an owner")[0].clone();
    let again = owner.get("stop/signs").and_then(Edn::as_vector).expect("the owner has parts")[0].clone();
    assert_eq!(again.get("stop/name"), Some(&Edn::string("A")), "{whole}");
}
