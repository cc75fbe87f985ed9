//! Joins on computed keys and on ranges, and the other shapes of reports whose work must not be quadratic.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Error};
use annals_query::{Datum, QueryCtx, without_optimizations};

use crate::random::Random;
use crate::support::{all, answer, apply, arguments, by_every_plan, counted, index, memory_budget, prepared};

/// `count` sales with amounts below `10 * count`, a tenth as many customers, bands and shops, and five regions.
fn shop(count: usize) -> Db {
    let attribute = |name: &str| {
        let ty = match name {
            "s/email" | "c/email" => "string",
            "s/at" => "instant",
            _ => "long",
        };
        let is_indexed = name == "b/start";
        format!(
            "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one :db/index {is_indexed}}}"
        )
    };
    let names =
        "s/id s/email s/amount s/shop s/region s/at s/off c/email b/low b/start b/high b/region h/number";
    let schema = format!("[{}]", String::from_iter(names.split(' ').map(attribute)));
    let few = count / 10;
    let sale = |id: usize| {
        let at = annals_edn::Edn::from(annals_edn::Node::Instant(id as i64 * 8_640_000));
        let off = if id.is_multiple_of(3) { String::new() } else { format!(":s/off {}", id % 4) };
        format!(
            "{{:s/id {id} :s/email \"C{}@x\" :s/amount {} :s/shop {} :s/region {} :s/at {at} {off}}}",
            id % few,
            id * 7919 % (10 * count),
            id % few,
            id % 5
        )
    };
    let other = |id: usize| {
        let (low, high) = (id * 100, id * 100 + 90);
        format!(
            "{{:c/email \"c{}@x\"}} {{:h/number {id}}} {{:b/low {low} :b/start {low} :b/high {high} :b/region {}}}",
            id * 2,
            id % 5
        )
    };
    let facts = String::from_iter((0..count).map(sale).chain((0..few).map(other)));
    index(&apply(&apply(&Db::empty(Incarnation(7), Options::default()), &schema), &format!("[{facts}]")))
}

/// The optimization that each query needs, and its `:find` and `:where`.
const SHAPES: [(&str, &str); 20] = [
    // The types of these keys are known only when they are computed.
    (
        "condition-join",
        r#"?c ?s :where [?c :c/email ?e] [?s :s/email ?typed] [(= (re-find #"\d+" ?e) (re-find #"\d+" ?typed))]"#,
    ),
    (
        "condition-join",
        "?h ?s :where [?h :h/number ?n] [?s :s/amount ?a] [(= (max (+ ?n 715) 0.5) ?a)]",
    ),
    (
        "condition-join",
        "?b ?s :where [?b :b/low ?low] [?s :s/amount ?a] [(= (first (vector (bigdec ?low))) ?a)]",
    ),
    (
        "condition-join",
        "?c ?s :where [?c :c/email ?e] (optional [?s :s/email ?typed] [(clojure.string/lower-case ?typed) ?e])",
    ),
    (
        "condition-join",
        "?c ?s :where [?c :c/email ?e] [?s :s/email ?typed] [(clojure.string/lower-case ?typed) ?low] [(= ?low ?e)]",
    ),
    (
        "condition-join",
        "?c ?s :where [?c :c/email ?e] [(clojure.string/upper-case ?e) ?key]
         [?s :s/email ?typed] [(clojure.string/upper-case ?typed) ?key]",
    ),
    (
        "condition-join",
        "?day ?s :where [(q [:find ?i :where [_ :h/number ?i]] $) [[?i]]] [(date-add #inst \"1970\" ?i :day) ?day]
         (optional [?s :s/at ?t] [(date-trunc :day ?t) ?day])",
    ),
    (
        "condition-join",
        "?s ?b :where [?s :s/amount ?a] (optional [?b :b/low ?low] [?b :b/high ?high] [(<= ?low ?a)] [(< ?a ?high)])",
    ),
    (
        "condition-join",
        "?s ?b :where [?s :s/amount ?a] (optional [?b :b/start ?low] [?b :b/high ?high] [(<= ?low ?a)] [(< ?a ?high)])",
    ),
    (
        "condition-join",
        "?b ?s :where [?b :b/low ?low] [?b :b/high ?high] (optional [?s :s/amount ?a] [(<= ?low ?a)] [(< ?a ?high)])",
    ),
    ("condition-join", "?b ?s :where [?b :b/low ?low] [?b :b/high ?high] [?s :s/amount ?a] [(<= ?low ?a)] [(< ?a ?high)]"),
    (
        "condition-join",
        "?s ?b :where [?s :s/amount ?a] [?s :s/region ?r]
         (optional [?b :b/region ?r] [?b :b/low ?low] [?b :b/high ?high] [(<= ?low ?a)] [(< ?a ?high)])",
    ),
    (
        "condition-join",
        "?b :where [?b :b/low ?low] [(* 2 ?low) ?high] (not-join [?low ?high] [_ :s/amount ?a] [(< ?low ?a)] [(< ?a ?high)])",
    ),
    (
        "condition-join",
        "?c :where [?c :c/email ?e] (not-join [?e] [_ :s/email ?typed] [(clojure.string/lower-case ?typed) ?e])",
    ),
    ("condition-join", "?s ?h :where [?s :s/shop ?n] [(double ?n) ?x] (optional [?h :h/number ?m] [(== ?m ?x)])"),
    ("nil-tests", "?s ?other :where [?s :s/region ?r] (optional [?other :s/off ?r]) [(nil? ?other)]"),
    (
        "nil-tests",
        "?s :where [?s :s/region ?r] [?s :s/id ?id]
         (optional [?later :s/region ?r] [?later :s/id ?next] [(> ?next ?id)]) [(nil? ?later)]",
    ),
    ("", "?s :where [?s :s/region ?r] (optional [?other :s/off ?r]) [(some? ?other)]"),
    (
        "batched-subqueries",
        "?h ?a ?sum :where [?h :h/number ?n]
         [(q [:find ?a ?sum :in $ ?n :where [?s :s/shop ?n] [?s :s/amount ?a] [(over (sum ?a) :order-by ?a) ?sum]] $ ?n)
          [[?a ?sum]]]",
    ),
    (
        "batched-subqueries",
        "?h ?a :where [?h :h/number ?n]
         [(q [:find ?a :in $ ?n :where [?s :s/shop ?n] [?s :s/amount ?a] [(over (row-number) :order-by ?a) ?i] [(<= ?i 2)]]
             $ ?n) [[?a]]]",
    ),
];

fn work(db: &Db, query: &str) -> u64 {
    let args = arguments(db, "");
    let counters = counted(&prepared(query, &args), &args);
    counters.datoms + counters.produced
}

#[test]
fn the_work_of_each_shape_grows_with_the_sum_of_its_sides() {
    let sizes = [1500, 4500];
    let databases = sizes.map(shop);
    let mut failures = Vec::new();
    for (_, shape) in SHAPES {
        let query = format!("[:find {shape}]");
        let [small, large] = databases.each_ref().map(|db| work(db, &query));
        if large >= 4 * small || large >= 25 * sizes[1] as u64 {
            failures.push(format!("{small} and {large} rows: {query}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn each_shape_has_the_rows_of_its_plain_plan() {
    let db = shop(120);
    for (optimization, shape) in SHAPES.into_iter().filter(|(optimization, _)| !optimization.is_empty()) {
        let (query, args) = (format!("[:find {shape}]"), arguments(&db, ""));
        let plain = without_optimizations(&[optimization], || answer(&db, &query, "")).0.unwrap();
        assert!(!plain.is_empty(), "{query}");
        assert_eq!(by_every_plan(&query, &prepared(&query, &args), &args), plain, "{query}");
    }
}

#[test]
fn joins_of_random_values_have_the_rows_and_errors_of_the_cross_product() {
    let kinds: [&[&str]; 6] = [
        &["0", "1", "2", "3", "-4", "9007199254740992", "9007199254740993"],
        &[
            "0.0",
            "-0.0",
            "1",
            "1.0",
            "1M",
            "1.00M",
            "1N",
            "2.5",
            "0.1M",
            "0.1",
            "##NaN",
            "##-Inf",
            "#float 2.5",
        ],
        &[r#""""#, r#""a""#, r#""ab""#, r#""b""#, r#""é""#, ":a"],
        &[r#"#inst "1960""#, r#"#inst "2020""#, r#"#inst "2021""#, r#"#inst "2022""#],
        &["[1 2]", "[1N 2]", "[1.0 2]", "[0.0]", "[-0.0]", "[2]", "#{1}", "{1 1N}", "{1 1}"],
        &["nil", "true", "1", "2", r#""a""#, r#"#inst "2020""#, "[1]"],
    ];
    let conditions = [
        "[(= ?a ?x)]",
        "[(identity ?a) ?x]",
        "[(inc ?a) ?x]",
        "[(inc ?a) ?c] [(< ?x ?c)] [(<= ?c ?y)]",
        "[(== ?x ?a)]",
        "[(< ?a ?x)]",
        "[(>= ?a ?x)]",
        "[(<= ?a ?x)] [(< ?x ?b)]",
        "[(< ?x ?a)] [(<= ?a ?y)]",
        "[(< ?a ?y)] [(> ?b ?x)]",
        "[(= ?b ?y)] [(<= ?a ?x)]",
    ];
    let db = Db::empty(Incarnation(7), Options::default());
    let mut applied = 0;
    for seed in annals_seeds::seeds(0..600) {
        let random = &mut Random(seed);
        let kind = random.below(kinds.len());
        let mut relation = || {
            let values = kinds[if random.chance(90) { kind } else { random.below(kinds.len()) }];
            let row = |id: usize| format!("[{id} {} {}]", random.pick(values), random.pick(values));
            format!("[{}]", String::from_iter((0..12).map(row)))
        };
        let given = format!("{} {}", relation(), relation());
        let body = format!("[$inner ?j ?a ?b] {}", random.pick(&conditions));
        let (find, clause) = match random.below(3) {
            0 => ("?i ?j", body),
            1 => ("?i ?j", format!("(optional {body})")),
            _ => ("?i", format!("(not-join [?x ?y] {body})")),
        };
        let query = format!("[:find {find} :in $ $outer $inner :where [$outer ?i ?x ?y] {clause}]");
        let run = || answer(&db, &query, &given).map_err(|error: Error| error.code());
        let (rows, counts) = without_optimizations(&[], run);
        applied += usize::from(counts.iter().any(|(name, _)| *name == "condition-join"));
        assert_eq!(rows, without_optimizations(&["condition-join"], run).0, "seed {seed}: {query} {given}");
    }
    assert!(applied > 400, "only {applied} queries had such a join");
}

#[test]
fn a_failed_key_reports_its_own_error() {
    let query = "[:find ?h ?s :where [?h :h/number ?n] (optional [?s :s/off ?off] [(quot 6 ?off) ?n])]";
    assert_eq!(answer(&shop(120), query, "").unwrap_err().code(), Code::DivisionByZero);
}

#[test]
fn a_side_that_exceeds_the_memory_limit_is_read_in_parts() {
    let db = shop(9000);
    let query =
        "[:find ?h ?s :where [?h :h/number ?n] [(< ?n 20)] (optional [?s :s/amount ?a] [(quot ?a 100) ?n])]";
    let args = arguments(&db, "");
    let run = |ctx: QueryCtx<'static>| all(prepared(query, &args).run(&args, ctx).unwrap()).unwrap();
    assert_eq!(run(memory_budget(800_000)), run(QueryCtx::default()));
}

#[test]
fn a_filter_on_the_partition_runs_before_the_window() {
    let db = shop(1500);
    let rows = "[?s :s/shop ?n] [?s :s/amount ?a] [?h :h/number ?n]";
    for (windows, filter) in [
        ("[(over (sum ?a) :partition-by ?n :order-by ?a) ?x]", "[(= ?n 7)]"),
        ("[(over (sum ?a) :partition-by ?n :order-by ?a) ?x]", "[(contains? #{7 8} ?n)]"),
        ("[(over (rank) :partition-by ?h :order-by ?a) ?x]", "[(< ?n 3)] [(> ?x 1)]"),
        ("[(over (rank) :partition-by ?s :order-by ?a) ?x]", "[?s :s/id ?id] [(< ?id 9)]"),
        (
            "[(over (max ?a) :partition-by ?n) ?m] [(over (rank) :partition-by ?n :order-by ?m) ?x]",
            "(or [(= ?n 1)] [(= ?n 2)])",
        ),
    ] {
        let query = format!("[:find ?s ?x :where {rows} {windows} {filter}]");
        let run = || (answer(&db, &query, "").unwrap(), work(&db, &query));
        let (filtered, plain) = (run(), without_optimizations(&["partition-filters"], run).0);
        assert!(filtered.0 == plain.0 && !plain.0.is_empty(), "{query}");
        assert!(filtered.1 + 1500 < plain.1, "{} and {} rows: {query}", filtered.1, plain.1);
    }
    // Other filters change the rows of a partition.
    let query = format!("[:find ?x :where {rows} [(over (count ?s) :partition-by ?n) ?x] [(< ?a 1000)]]");
    assert_eq!(answer(&db, &query, "").unwrap(), [[Datum::long(10)]]);
}

#[test]
fn a_function_of_an_optional_value_adds_no_rows() {
    let db = shop(1500);
    let query =
        |clause: &str| format!("[:find ?s ?x :where [?s :s/amount ?a] (optional [?s :s/off ?off]) {clause}]");
    let plain = work(&db, "[:find ?s ?a ?off :where [?s :s/amount ?a] (optional [?s :s/off ?off])]");
    assert_eq!(work(&db, &query("[(- ?a ?off) ?x]")), plain + 1500);
    let by_rows = "(optional [?s :s/off ?other] [(- ?a ?other) ?x])";
    assert_eq!(
        answer(&db, &query("[(- ?a ?off) ?x]"), "").unwrap(),
        answer(&db, &query(by_rows), "").unwrap()
    );
    let by_rows = "[(get-else $ ?s :s/off 7) ?x]";
    assert_eq!(
        answer(&db, &query("[(or ?off 7) ?x]"), "").unwrap(),
        answer(&db, &query(by_rows), "").unwrap()
    );
}

#[test]
fn a_result_of_the_whole_partition_leaves_one_row_of_each() {
    let (db, clauses) = (shop(1500), "[?s :s/region ?r] [?s :s/shop ?n]");
    let query = format!(
        "[:find ?r ?shops ?size :where {clauses} [(over (distinct ?n) :partition-by ?r) ?shops] [(count ?shops) ?size]]"
    );
    let grouped = format!("[:find ?r (distinct ?n) (count-distinct ?n) :where {clauses}]");
    assert_eq!(answer(&db, &query, "").unwrap(), answer(&db, &grouped, "").unwrap());
    assert!(work(&db, &query) < work(&db, &grouped) + 100);
}
