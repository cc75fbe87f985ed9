//! A native pull returns all values, and rejects what could never select anything.

use std::sync::Arc;

use annals_db::reads::Recorder;
use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Dialect, Edn, read_one};
use annals_query::{IndexPull, Pattern, Pull, QueryCtx, answer, pull};

use crate::aggregates::{printed, shop};
use crate::support::{apply, arguments, memory_budget, prepared};

/// Order 3 has 1,500 tags, and Cid has 1,200 orders.
fn long_lists() -> Db {
    let tags = String::from_iter((0..1500).map(|at| format!("\"tag{at}\" ")));
    let order = |at| {
        format!("{{:order/number {at} :order/total {} :order/customer [:customer/name \"Cid\"]}}", at % 97)
    };
    let orders = String::from_iter((100..1300).map(order));
    apply(&shop(), &format!("[{{:order/number 3 :order/tags [{tags}]}} {orders}]"))
}

fn pattern(text: &str) -> Pattern {
    Pattern::parse(&read_one(text).expect("it is valid")).expect("it is valid")
}

#[test]
fn only_the_compatible_dialect_has_a_default_limit() {
    let db = long_lists();
    for (text, entity, word, all) in [
        ("[:order/tags]", "[:order/number 3]", "\"tag", 1500),
        ("[*]", "[:order/number 3]", "\"tag", 1500),
        ("[{:order/_customer [:order/number]}]", "[:customer/name \"Cid\"]", ":order/number", 1200),
    ] {
        for (dialect, expected) in [(Dialect::Native, all), (Dialect::Compatible, 1000)] {
            let alone = pull(&db, &pattern(text).with_dialect(dialect), &read_one(entity).unwrap()).unwrap();
            let walk = format!("{{:index :avet :selector {text} :start {entity} :limit 1}}");
            let walk = IndexPull::parse(&db, &read_one(&walk).unwrap()).unwrap().with_dialect(dialect);
            let ask =
                |query: &str, more: &str| printed(&db, query, &format!("{entity} {more}"), dialect).unwrap();
            for result in [
                alone.to_string(),
                Edn::vector(walk.run(&db).unwrap()).to_string(),
                ask(&format!("[:find (pull ?e {text}) :in $ ?e]"), ""),
                ask("[:find (pull ?e p) :in $ ?e p]", text),
                ask(&format!("[:find ?m :in $ ?e :where [(pull $ {text} ?e) ?m]]"), ""),
            ] {
                assert_eq!(result.matches(word).count(), expected, "{text} in {dialect:?}");
            }
        }
    }
}

#[test]
fn a_pull_that_exceeds_the_memory_budget_fails() {
    let args = arguments(&long_lists(), "");
    let query = prepared("[:find (pull ?c [{:order/_customer [*]}]) :where [?c :customer/name]]", &args);
    assert!(answer(&query, &args, QueryCtx::default()).is_ok());
    assert_eq!(answer(&query, &args, memory_budget(100_000)).unwrap_err().code(), Code::MemoryBudgetExceeded);
}

#[test]
fn a_part_that_selects_nothing_is_rejected_wherever_the_pattern_comes_from() {
    let (db, order) = (shop(), read_one("[:order/number 1]").unwrap());
    for (marked, code, hint) in [
        ("[«:order/totl]", Code::NotAnEntity, "mean :order/total?"),
        ("[{:order/customer [[«:customer/nmae :as :n]]}]", Code::NotAnEntity, "mean :customer/name?"),
        ("[(limit «:order/_custmer 5)]", Code::NotAnEntity, "mean :order/customer?"),
        ("[[:order/lines :order-by «:line/quantty]]", Code::NotAnEntity, "mean :line/quantity?"),
        ("«\"[:order/totl]\"", Code::NotAnEntity, "mean :order/total?"),
        ("[«:db/ID]", Code::NotAnEntity, "mean :db/id?"),
        ("[«:order/_total]", Code::InvalidAttrSpec, "[?e :order/total"),
        ("[[:order/tags «:limt 5]]", Code::InvalidAttrSpec, "mean :limit?"),
        ("[{[:order/lines «:where 1] [*]}]", Code::InvalidAttrSpec, "use a query"),
        ("«{:order/customer [*]}", Code::InvalidPull, "in a vector"),
    ] {
        let text = marked.replace('«', "");
        let error = pull(&db, &pattern(&text), &order).expect_err(marked);
        assert_eq!(error.code(), code, "{marked}");
        assert_eq!(error.span().map(|span| span.start as usize), marked.find('«'), "{marked}");
        assert!(error.hint_text().unwrap().contains(hint), "{marked}: {error:?}");
        for (query, input) in [
            (format!("[:find (pull ?o {text}) :where [?o :order/number]]"), ""),
            (format!("[:find ?m :where [?o :order/number] [(pull $ {text} ?o) ?m]]"), ""),
            ("[:find (pull ?o p) :in $ p :where [?o :order/number]]".to_owned(), &text),
        ] {
            assert_eq!(
                printed(&db, &query, input, Dialect::Native).expect_err(&query).code(),
                code,
                "{query}"
            );
            assert!(printed(&db, &query, input, Dialect::Compatible).is_ok(), "{query}");
        }
    }
    let correct = r#"[* :db/id ":order/number" :db.ref/target (default :order/total 0) {:order/_lines ...}
                      [:order/lines :limit nil :as :lines :default [] :order-by [:db/id :desc]]]"#;
    assert!(pull(&db, &pattern(correct), &order).is_ok());
}

#[test]
fn a_schema_on_read_database_keeps_unknown_attributes() {
    let db = Db::empty(Incarnation(7), Options { schema_on_write: false, ..Options::default() });
    let db = apply(&db, "[{:person/name \"Ann\"}]");
    let query = "[:find (pull ?e [:person/name :person/age]) :where [?e :person/name]]";
    assert_eq!(printed(&db, query, "", Dialect::Native).unwrap(), r#"[[{:person/name "Ann"}]]"#);
}

#[test]
fn the_list_of_a_shared_parent_is_sorted_once() {
    let db = long_lists();
    let id = |key: &str| {
        let found = pull(&db, &pattern("[:db/id]"), &read_one(key).unwrap()).unwrap();
        found.get("db/id").and_then(Edn::as_long).unwrap() as u64
    };
    let orders = [id("[:order/number 1]"), id("[:order/number 100]"), id("[:order/number 101]")];
    let latest =
        "[{:order/customer [{[:order/_customer :order-by [:order/total :desc] :limit 2] [:order/number]}]}]";
    let expected = Pull::new(&db, &pattern(latest)).unwrap().run(&orders).unwrap();
    assert!(expected[1].to_string().contains("[{:order/number 193} {:order/number 290}]"), "{}", expected[1]);

    let recorder = Arc::new(Recorder::new(1 << 20));
    let recorded = db.recorded(recorder.clone());
    let mut pull = Pull::new(&recorded, &pattern(latest)).unwrap();
    assert_eq!(pull.run(&orders[1..2]).unwrap(), expected[1..2]);
    assert!(recorder.finish().0.len() >= 1200);
    assert_eq!(pull.run(&orders).unwrap(), expected);
    assert!(recorder.finish().0.len() < 20);
}
