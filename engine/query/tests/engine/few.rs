//! Point queries: frequently read data switches to another access path, and the results stay the same.

use annals_db::{Db, Incarnation, Options, T};
use annals_query::QueryCtx;

use crate::support::{all, answer, apply, arguments, by_every_plan, counted, index, people, prepared};

const QUESTIONS: &[(&str, &str)] = &[
    ("[:find ?v :in $ ?m :where [?e :p/email ?m] [?e :p/name ?v]]", "\"7@x\""),
    ("[:find ?m :in $ ?m0 :where [?e :p/email ?m0] [?e :p/friend ?f] [?f :p/email ?m]]", "\"8@x\""),
    ("[:find ?m :in $ ?m0 :where [?e :p/email ?m0] [?f :p/friend ?e] [?f :p/email ?m]]", "\"9@x\""),
    ("[:find ?n ?k :in $ ?m :where [?e :p/email ?m] [?e :p/nick ?k] [?e :p/name ?n]]", "\"6@x\""),
    (
        "[:find ?m :in $ ?m0 :where [?e :p/email ?m0] [?e :p/boss ?b] [?b :p/boss ?c] [?c :p/email ?m]]",
        "\"40@x\"",
    ),
    ("[:find ?m ?tx :in $ ?m :where [?e :p/email ?m ?tx] [?e :p/nick _]]", "\"11@x\""),
    ("[:find ?e :in $ ?m :where [?e :p/email ?m]]", "\"nobody\""),
    ("[:find ?e :where [?e :p/size 3] [?e :p/name \"Ann\"]]", ""),
    ("[:find ?e :where [?e :p/size 3N]]", ""),
    ("[:find ?n :where [[:p/email \"5@x\"] :p/name ?n]]", ""),
    ("[:find ?m :in $ ?m0 :where [?b :p/email ?m0] [?e :p/boss ?b] [?e :p/email ?m]]", "\"5@x\""),
    ("[:find ?e ?f :in $ ?m :where [?e :p/email ?m] [?e :p/boss ?f] [?e :p/friend ?f]]", "\"1@x\""),
];

/// Asks each question until all that it reads is known as columns.
fn ask_often(db: &Db) {
    for (query, args) in QUESTIONS {
        let args = arguments(db, args);
        let prepared = prepared(query, &args);
        let expected = by_every_plan(query, &prepared, &args);
        let read = counted(&prepared, &args).datoms;
        for _ in 0..150 {
            let rows = prepared.run(&args, QueryCtx::default()).expect("it starts");
            assert_eq!(all(rows).expect("it runs"), expected, "{query}");
            assert_eq!(counted(&prepared, &args).datoms, read, "budgets hold for {query} as before");
        }
    }
}

#[test]
fn what_is_asked_often_is_answered_alike() {
    let db = people(300);
    ask_often(&db);
    let changed = apply(
        &db,
        "[{:p/email \"7@x\" :p/name \"New\" :p/nick :z :p/boss [:p/email \"8@x\"]}
          [:db/retract [:p/email \"9@x\"] :p/name] [:db/retractEntity [:p/email \"40@x\"]]]",
    );
    ask_often(&changed);
    ask_often(&changed.as_of(db.basis()));
    ask_often(&changed.since(T(db.basis().0 - 1)));
    ask_often(&db);
}

#[test]
fn point_queries_on_segments_and_novelty_agree_with_novelty_alone() {
    let change = "[{:p/email \"7@x\" :p/name \"New\" :p/boss [:p/email \"8@x\"]}
                   [:db/retract [:p/email \"6@x\"] :p/name] [:db/retractEntity [:p/email \"40@x\"]]]";
    let before = people(300);
    let (plain, stored) = (apply(&before, change), apply(&index(&before), change));
    let views: [fn(&Db, T) -> Db; 4] = [|db, _| db.clone(), Db::as_of, Db::since, |db, _| db.history()];
    for ((query, args), view) in QUESTIONS.iter().flat_map(|question| views.map(|view| (question, view))) {
        let on = |db: &Db| answer(&view(db, before.basis()), query, args).map_err(|error| error.code());
        assert_eq!(on(&stored), on(&plain), "{query}");
    }
}

#[test]
fn a_cached_plan_is_replaced_after_many_changes() {
    let query = "[:find ?e :where [?e :p/size 3] [?e :p/name \"Zed\"]]";
    let db = people(2000);
    let cached = prepared(query, &arguments(&db, ""));
    assert_eq!(counted(&cached, &arguments(&db, "")).datoms, 0);
    let added = (0..1500).map(|i| format!("{{:p/email \"{i}@y\" :p/name \"Zed\"}}"));
    let args = arguments(&apply(&db, &format!("[{}]", added.collect::<Vec<_>>().join(" "))), "");
    assert_eq!(counted(&cached, &args), counted(&prepared(query, &args), &args));
    assert!(counted(&cached, &args).datoms < 200);
}

#[test]
fn an_entity_is_asked_by_its_number_too() {
    let db = people(300);
    let args = arguments(&db, "");
    let ids = all(prepared("[:find ?e ?n :where [?e :p/name ?n]]", &args)
        .run(&args, QueryCtx::default())
        .expect("it starts"));
    for row in ids.expect("it runs") {
        let number = row[0].to_edn().to_string();
        let args = arguments(&db, &number);
        let found = prepared("[:find ?n :in $ ?e :where [?e :p/name ?n]]", &args);
        for _ in 0..3 {
            let rows = found.run(&args, QueryCtx::default()).expect("it starts");
            assert_eq!(all(rows).expect("it runs"), [row[1..].to_vec()], "{number}");
        }
    }
}

#[test]
fn what_was_read_often_changes_no_plan() {
    let attribute = |name: &str| {
        format!(
            "{{:db/ident :{name} :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}}"
        )
    };
    let schema: Vec<String> = ["kind", "sort", "big"].map(attribute).into();
    let mut db = apply(&Db::empty(Incarnation(7), Options::default()), &format!("[{}]", schema.join(" ")));
    // Fourteen of one kind, fourteen others of one sort, all else different; few bigs.
    for first in (0..3000).step_by(500) {
        let one = |i: usize| {
            let (kind, sort) = (if i < 14 { 0 } else { i }, if (14..28).contains(&i) { 0 } else { i + 1 });
            format!("{{:kind {kind} :sort {sort} :big {}}}", i % 3)
        };
        let some: Vec<String> = (first..first + 500).map(one).collect();
        db = apply(&db, &format!("[{}]", some.join(" ")));
    }
    for name in ["kind", "sort"] {
        let args = arguments(&db, "0");
        let often = prepared(&format!("[:find ?e :in $ ?k :where [?e :{name} ?k]]"), &args);
        (0..800).for_each(|_| assert_eq!(counted(&often, &args).datoms, 14));
    }
    let query = "[:find ?f :in $ ?k ?s :where [?e :kind ?k] [?e :big ?b] [?f :big ?b] [?f :sort ?s]]";
    let (none, many) = (arguments(&db, "0 -1"), arguments(&db, "0 0"));
    let (first, other) = (prepared(query, &many), prepared(query, &none));
    counted(&other, &none);
    assert_eq!(counted(&other, &many), counted(&first, &many));
}
