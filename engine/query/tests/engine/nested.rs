//! Nested queries give the same results under any plan as one evaluation per row.

use annals_db::{Db, T};
use annals_edn::{Code, Edn, Error};
use annals_query::{Argument, Datum, QueryCtx};

use crate::random::Random;
use crate::support::{all, answer, apply, arguments, counted, memory_budget, people, prepared, row_budget};

/// Clauses that bind what the nested query is given.
const GIVEN: &[&str] = &[
    "[?r :p/size ?a] [?r :p/name ?b]",
    "[?r :p/age ?a] [(- ?a 45) ?b]",
    "[?r :p/boss ?a] [?r :p/nick ?b]",
    "[?r :p/nick ?a] [?r :p/friend ?b]",
    "[?r :p/size ?n] [(/ ?n 2.0) ?a] [?r :p/email ?b]",
    "[?r :p/size ?n] [(bigint ?n) ?a] [(tuple ?n ?r) ?b]",
    "[?r :p/size ?n] [(bigdec ?n) ?a] [?r :p/name ?b]",
    "[?r :p/email ?m] [(ground :p/email) ?k] [(tuple ?k ?m) ?a] [?r :p/size ?b]",
    "[?r :p/size ?a] [(ground \"Ann\") ?b]",
    "[?r :p/nick ?k] [(str ?k) ?a] [?r :p/size ?b]",
];

/// What the nested query asks: they bind ?e, ?x and ?y.
const BODIES: &[&str] = &[
    "[?e :p/size ?a] [?e :p/age ?x] [?e :p/name ?y]",
    "[?e :p/boss ?a] [?e :p/age ?x] [?e :p/email ?y]",
    "[?a :p/friend ?e] [?e :p/size ?x] [?e :p/name ?y]",
    "[?e :p/name ?b] [?e :p/age ?x] [(< ?x ?a)] [?e :p/nick ?y]",
    "[?e :p/size ?x] [(= ?x ?a)] [?e :p/name ?y]",
    "[?e :p/size ?x] [?e :p/name ?y] (not [?e :p/age ?a])",
    "[?e :p/size ?x] [?e :p/name ?y] (or-join [?e ?a] [?e :p/boss ?a] [?a :p/friend ?e])",
    "[?e :p/size ?a] [(quot 60 ?a) ?x] [?e :p/name ?y]",
    "[?e :p/name ?b] [?e :p/age ?x] [(q [:find (count ?f) . :in $ ?e ?a
       :where [?e :p/friend ?f] [?f :p/size ?s] [(!= ?s ?a)]] $ ?e ?a) ?y]",
    "[?e :p/size 3] [?e :p/age ?x] [(str ?a ?b) ?y]",
    "[?e :p/age ?a ?t] [?e :p/size ?x] [?e :p/name ?y]",
    "[?e :p/nick ?a] [?e :p/size ?x] [?e :p/name ?y]",
    "[?e _ ?a] [?e :p/size ?x] [?e :p/name ?y]",
];

/// What it finds of that, and what comes behind `:where`.
const FOUND: &[(&str, &str)] = &[
    ("(max ?x) .", ""),
    ("(count ?e) .", ""),
    ("(sum ?x) . :with ?e", ""),
    ("(max 1 ?x) .", ""),
    ("(min 2 ?x) .", ""),
    ("(distinct ?y) .", ""),
    ("(rand ?x) .", ""),
    ("[(avg ?x) (count ?y)]", ""),
    ("?x .", ""),
    ("[?x ...]", ""),
    ("[?y ?x]", ""),
    ("?x ?y", ""),
    ("?y (count ?e)", ""),
    ("?a ?x", ""),
    ("?x :with ?e", ""),
    ("?x ?y :keys x y", ""),
    ("(pull ?e [:p/name :p/size])", ""),
    ("(pull ?e [:p/name]) .", ""),
    ("?e ?x", ":order-by [[?x :desc]] :limit 2"),
    ("[?x ...]", ":order-by [[?x :asc]] :limit 3 :offset 1"),
];

/// Rows as text, sorted.
fn shown(rows: Vec<Vec<Datum>>) -> Vec<String> {
    let mut rows: Vec<String> = rows.into_iter().map(|row| Datum::vector(row).to_edn().to_string()).collect();
    rows.sort();
    rows.dedup();
    rows
}

fn run(query: &str, args: &[Argument], ctx: QueryCtx<'_>) -> Result<Vec<Vec<Datum>>, Error> {
    all(crate::compatible::prepare(&Edn::string(query), args)?.run(args, ctx)?)
}

/// The rows of `given` with what `call` answers for each by itself, and the errors.
fn one_by_one(given: &str, call: &str, dbs: &[Argument; 2]) -> (Vec<String>, Vec<Code>) {
    let questions = run(&format!("[:find ?a ?b :in $ $o :where {given}]"), dbs, QueryCtx::default());
    let (mut rows, mut errors) = (Vec::new(), Vec::new());
    for question in questions.expect("what is given can be found") {
        let mut args = dbs.to_vec();
        args.extend(question.iter().cloned().map(Argument::Data));
        match run(&format!("[:find ?found :in $ $o ?a ?b :where {call}]"), &args, QueryCtx::default()) {
            Ok(found) => rows.extend(found.into_iter().map(|found| [question.clone(), found].concat())),
            Err(error) => errors.push(error.code()),
        }
    }
    (shown(rows), errors)
}

#[test]
fn what_is_asked_at_once_is_answered_as_one_by_one() {
    let (db, other) = (people(120), people(40));
    let early = db.as_of(T(db.basis().0 - 1));
    let views: [&Db; 4] = [&db, &early, &db.history(), &other];
    let mut random = Random(annals_seeds::first_seed(16));
    let (mut answered, mut refused) = (0, 0);
    for _ in 0..220 {
        let (given, body) = (random.pick(GIVEN), random.pick(BODIES));
        let (found, rest) = FOUND[random.below(FOUND.len())];
        let asked = views[random.below(views.len())];
        let dbs = [Argument::Db(db.clone()), Argument::Db(asked.clone())];
        let binding = if random.chance(80) { "?found" } else { "[?found ...]" };
        let call = format!("[(q [:find {found} :in $ ?a ?b :where {body} {rest}] $o ?a ?b) {binding}]");
        let whole = format!("[:find ?a ?b ?found :in $ $o :where {given} {call}]");
        let (rows, errors) = one_by_one(given, &call, &dbs);
        let what = || format!("{whole} on {:?}", asked.view());
        // Little memory means that fewer are asked at a time.
        for bytes in [1 << 30, 100_000] {
            match run(&whole, &dbs, memory_budget(bytes)) {
                Ok(found) => assert!(errors.is_empty() && shown(found) == rows, "{}", what()),
                Err(error) if error.code() == Code::MemoryBudgetExceeded && bytes < 1 << 30 => {}
                Err(error) => assert!(errors.contains(&error.code()), "{error:?}: {}", what()),
            }
        }
        (answered, refused) =
            (answered + usize::from(!rows.is_empty()), refused + usize::from(!errors.is_empty()));
    }
    assert!(answered > 100 && refused > 5, "{answered} had answers, {refused} errors");
}

#[test]
fn what_a_value_stands_for_is_found_for_many_as_for_one() {
    let schema = "[{:db/ident :p/big :db/valueType :db.type/bigint :db/cardinality :db.cardinality/one}
                   {:db/ident :p/part :db/valueType :db.type/float :db/cardinality :db.cardinality/one}]";
    let db = apply(&people(40), schema);
    let db = Argument::Db(apply(&db, "[{:p/email \"1@x\" :p/big 17N :p/part #float 8.5}]"));
    let dbs = [db.clone(), db];
    for (given, body) in [
        ("[?b :db/ident ?k] [(str ?k) ?a]", "[?e :db/ident ?a]"),
        ("[?b :db/valueType ?t] [?t :db/ident ?a]", "[?e _ ?a]"),
        ("[?b :p/size ?a]", "[?e _ ?a]"),
        ("[?b :p/size ?n] [(/ ?n 2.0) ?a]", "[?e _ ?a]"),
        ("[?b :p/size ?a]", "[?e :p/big ?a] [_ :p/size ?a]"),
    ] {
        let call = format!("[(q [:find [?e ...] :in $ ?a :where {body}] $o ?a) [?found ...]]");
        let whole = format!("[:find ?a ?b ?found :in $ $o :where {given} {call}]");
        let (rows, errors) = one_by_one(given, &call, &dbs);
        assert!(!rows.is_empty() && errors.is_empty(), "{errors:?}: {whole}");
        assert_eq!(shown(run(&whole, &dbs, QueryCtx::default()).expect("it runs")), rows, "{whole}");
    }
}

#[test]
fn decimals_and_tuples_are_batched_and_keep_their_scales() {
    let schema = "[{:db/ident :amount :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
                   {:db/ident :pair :db/valueType :db.type/tuple :db/tupleTypes [:db.type/bigdec :db.type/long]
                    :db/cardinality :db.cardinality/one}]";
    let mut random = Random(annals_seeds::first_seed(38));
    let mut amount = || format!("{}.5{}M", random.below(40), random.pick(&["", "0", "00"]));
    let rows: Vec<String> =
        (0..300).map(|_| format!("{{:amount {} :pair [{} 1]}}", amount(), amount())).collect();
    let db = Argument::Db(apply(&apply(&people(1), schema), &format!("[{}]", rows.join(" "))));
    let dbs = [db.clone(), db];
    for (attribute, found, body, is_batched) in [
        (":amount", "(count ?e) .", "[?e :amount ?a]", true),
        (":amount", "(sum ?a) . :with ?e", "[?e :amount ?a]", true),
        (":amount", "[?s ...]", "[?e :amount ?a] [(str ?a) ?s]", true),
        (
            ":amount",
            "?s . :limit 1",
            "[?e :amount ?a] (or-join [?a ?s] [(str ?a) ?s] [(ground \"z\") ?s])",
            true,
        ),
        (":amount", "[?s ...]", "(or [?e :amount ?a] [?e :pair ?a]) [(str ?a) ?s]", false),
        (":pair", "[(count ?e) (max ?a)]", "[?e :pair ?a]", true),
    ] {
        let given = format!("[?b {attribute} ?a]");
        let call = format!("[(q [:find {found} :in $ ?a :where {body}] $o ?a) ?found]");
        let whole = format!("[:find ?a ?b ?found :in $ $o :where {given} {call}]");
        let (rows, errors) = one_by_one(&given, &call, &dbs);
        assert!(rows.len() == 300 && errors.is_empty(), "{errors:?}: {whole}");
        assert_eq!(shown(run(&whole, &dbs, QueryCtx::default()).expect("it runs")), rows, "{whole}");
        let read = counted(&prepared(&whole, &dbs), &dbs).datoms;
        assert!(!is_batched || read <= 4 * 300, "{read} rows read: {whole}");
    }
}

#[test]
fn a_result_bound_in_columns_equals_its_destructured_value() {
    let db = Argument::Db(people(120));
    let (dbs, mut random, mut answered) = ([db.clone(), db], Random(annals_seeds::first_seed(38)), 0);
    let forms = [
        ("?x ?y", "", "[[?u ?v]]"),
        ("?y (count ?e) (max ?x)", "", "[[?u _ ?v]]"),
        ("?x ?y", "", "[[?u ?b]]"),
        ("?x ?x", "", "[[?u ?u]]"),
        ("?e ?x", ":order-by [[?x :desc]] :limit 2", "[[?v ?u]]"),
        ("?x ?y", ":order-by [[?x :asc]] :limit 1 :offset 1", "[[?u]]"),
        ("[(sum ?x) (count ?e)]", "", "[?u ?v]"),
        ("[?x ...]", "", "[?u ...]"),
    ];
    for _ in 0..80 {
        let (given, body) = (random.pick(GIVEN), random.pick(BODIES));
        let (found, rest, binding) = forms[random.below(forms.len())];
        let call = format!("(q [:find {found} :in $ ?a ?b :where {body} {rest}] $o ?a ?b)");
        let columns = if binding.contains("?v") { "?u ?v" } else { "?u" };
        let result = |clauses: String| {
            let query = format!("[:find ?a ?b {columns} :in $ $o :where {given} {clauses}]");
            run(&query, &dbs, QueryCtx::default()).map(shown).ok()
        };
        let expected = result(format!("[{call} ?all] [(identity ?all) {binding}]"));
        assert_eq!(result(format!("[{call} {binding}]")), expected, "{given} [{call} {binding}]");
        answered += usize::from(expected.is_some_and(|rows| !rows.is_empty()));
    }
    assert!(answered > 20, "{answered} had rows");
}

#[test]
fn two_grouped_subqueries_are_joined_by_key() {
    let query = "[:find (sum ?n) (sum ?m) :with ?k :where
                  [(q [:find ?k (count ?e) :where [?e :p/boss ?k]] $) [[?k ?n]]]
                  [(q [:find ?k (count ?f) :where [?k :p/nick ?f]] $) [[?k ?m]]]]";
    let args = arguments(&people(3000), "");
    // All pairs would exceed this limit.
    let rows = run(query, &args, row_budget(50_000));
    assert_eq!(rows.expect("it runs"), [[Datum::long(3000), Datum::long(2000)]]);
}

#[test]
fn an_offset_does_not_hide_that_a_subquery_ran_out_of_memory() {
    let query =
        "[:find ?k ?n :where [(q [:find ?k (count ?f) :where [?k :p/friend ?f]] $) [[?k ?n]]] :offset 3]";
    let rows = run(query, &arguments(&people(2000), ""), memory_budget(20_000));
    assert_eq!(rows.map_err(|error| error.code()), Err(Code::MemoryBudgetExceeded));
}

#[test]
fn the_first_rows_of_each_argument_survive_ties_and_duplicates() {
    let db = Argument::Db(people(600));
    let (dbs, given) = ([db.clone(), db], "[_ :p/name ?a] [(ground 1) ?b]");
    for (found, rest) in [
        ("?x ?e", ":order-by [[?x :desc]] :limit 3"),
        ("[?x ...]", ":order-by [[?x :asc]] :limit 4 :offset 2"),
        ("?m .", ":order-by [[?m :desc]] :limit 1"),
    ] {
        let body = "[?e :p/nick ?k] [?e :p/age ?x] [?e :p/email ?m] [?e :p/name ?n] [(str ?n) ?a]";
        let call = format!("[(q [:find {found} :in $ ?a :where {body} {rest}] $o ?a) ?found]");
        let whole = format!("[:find ?a ?b ?found :in $ $o :where {given} {call}]");
        let found = shown(run(&whole, &dbs, QueryCtx::default()).expect("it runs"));
        assert_eq!((found.len(), one_by_one(given, &call, &dbs)), (5, (found, Vec::new())), "{whole}");
    }
}

#[test]
fn rules_that_differ_from_row_to_row_are_not_taken_for_each_other() {
    let query = "[:find ?k ?x :in $ [[?k ?rules]]
                  :where [(q [:find [?n ...] :in $ % :where (r ?n)] $ ?rules) ?x]]";
    let db = people(3);
    let (name, size) =
        ("[[(r ?n) [[:p/email \"0@x\"] :p/name ?n]]]", "[[(r ?n) [[:p/email \"0@x\"] :p/size ?n]]]");
    let given = |first: &str, second: &str| arguments(&db, &format!("[[1 {first}] [2 {second}]]"));
    let prepared = prepared(query, &given(name, size));
    for (first, second, wanted) in
        [(name, size, ["[1 [\"Ann\"]]", "[2 [0]]"]), (size, name, ["[1 [0]]", "[2 [\"Ann\"]]"])]
    {
        let args = given(first, second);
        let found = all(prepared.run(&args, QueryCtx::default()).expect("it starts")).expect("it runs");
        assert_eq!(shown(found), wanted);
    }
}

#[test]
fn answers_take_no_more_memory_than_a_query_has() {
    let args = arguments(&people(1000), "");
    let counted = |found: &str, bytes| {
        let query = format!(
            "[:find (count ?m) . :where [_ :p/email ?m]
              [(q [:find {found} :in $ ?m :where [_ :p/email ?o] [(!= ?o ?m)]] $ ?m) ?all]]"
        );
        let rows = run(&query, &args, memory_budget(bytes));
        rows.map(|rows| rows[0][0].clone()).map_err(|error| error.code())
    };
    assert_eq!(counted("[?o ...]", 1 << 30), Ok(Datum::long(1000)));
    assert_eq!(counted("[?o ...]", 1 << 22), Err(Code::MemoryBudgetExceeded));
    // What is found for all of them is too much, but not what is shown of it.
    assert_eq!(counted("?o . :limit 1", 1 << 22), Ok(Datum::long(1000)));
}

#[test]
fn the_latest_of_each_group_is_one_run_without_an_index_too() {
    let db = people(1000);
    let args = arguments(&db, "");
    for found in ["(max ?s) .", "(max 1 ?s) .", "[?s ...]", "?s ?x", "(count ?x) .", "?x . :limit 1"] {
        // 90 ages, which no index holds by value.
        for given in ["[_ :p/age ?a]", "[?e :p/age ?a] [?e :p/name ?n]"] {
            let query = format!(
                "[:find ?a ?m :where {given}
                  [(q [:find {found} :in $ ?a :where [?x :p/age ?a] [?x :p/size ?s]] $ ?a) ?m]]"
            );
            let read = counted(&prepared(&query, &args), &args).datoms;
            assert!(read <= 5 * 1000, "{read} rows read: {query}");
        }
    }
}

#[test]
fn what_one_index_range_answers_is_not_paired_with_everything() {
    // Each decade is a range of its own; together they would be compared with every person.
    let query = "[:find ?from ?n :in $ [?from ...] :where [(+ ?from 4) ?to]
                  [(q [:find (count ?e) . :in $ ?from ?to
                       :where [?e :p/size ?s] [(<= ?from ?s)] [(< ?s ?to)]] $ ?from ?to) ?n]]";
    let args = arguments(&people(4000), "[0 4 8 12 16 20 24 28 32 36]");
    let counters = counted(&prepared(query, &args), &args);
    assert!(counters.datoms + counters.produced <= 5 * 4000, "{counters:?}");
}

#[test]
fn a_group_without_rows_has_a_row_only_if_it_is_counted() {
    let query = |found: &str| {
        format!(
            "[:find ?s ?n :in $ [?s ...] :where [(q [:find {found} :in $ ?s :where [?e :p/size ?s]] $ ?s) ?n]]"
        )
    };
    for (found, rows) in [
        ("(max ?e) .", 1),
        ("[(max ?e)]", 1),
        ("(count ?e) .", 3),
        ("[(count ?e)]", 3),
        ("[?e ...]", 3),
        ("?e", 3),
    ] {
        assert_eq!(
            answer(&people(400), &query(found), "[3 700 800]").expect("it runs").len(),
            rows,
            "{found}"
        );
    }
}

#[test]
fn nested_queries_share_the_budget_of_rows() {
    let args = arguments(&people(1000), "");
    let query = "[:find ?a ?m :where [_ :p/age ?a]
                  [(q [:find (count ?x) . :with ?y :in $ ?a :where [?x :p/age ?a] [?y :p/size _]] $ ?a) ?m]]";
    let limited = |rows| run(query, &args, row_budget(rows)).map(|rows| rows.len()).map_err(|e| e.code());
    assert_eq!(limited(2_000_000), Ok(90));
    assert_eq!(limited(500_000), Err(Code::RowsBudgetExceeded));
}
