//! Analytical queries on many rows give identical output on any number of threads, in memory and on disk, and wherever
//! the data is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{LazyLock, Mutex};

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Code, Error};
use annals_query::{Position, QueryCtx, QueryLimits, Resources, SpillFile, SpillSpace, Timer, answer};

use crate::disk::Disk;
use crate::support::{apply, arguments, counted, index, memory_budget, prepared, row_budget};

const LINES: usize = 40_000;
const PRODUCTS: usize = 700;
const LITTLE: usize = 600 << 10;
const MUCH: usize = 1 << 30;

/// Questions that need more than a little memory.
const LARGE: [&str; 9] = [
    "[:find ?note ?a :where [?l :l/note ?note] [?l :l/amount ?a]]",
    "[:find ?a ?n :where [?l :l/number ?n] [?l :l/amount ?a] :order-by ?a :desc :offset 39000]",
    "[:find ?note (sum ?a) (avg ?a) (max ?a) :with ?l :where [?l :l/note ?note] [?l :l/amount ?a]]",
    "[:find ?a (count ?l) (median ?n) :where [?l :l/amount ?a] [?l :l/number ?n] :order-by (count ?l)]",
    "[:find (sum ?a) . :with ?a :where [_ :l/amount ?a]]",
    "[:find (count-distinct ?note) . :where [_ :l/note ?note]]",
    "[:find ?note (distinct ?a) (sample 1 ?a) :where [?l :l/note ?note] [?l :l/amount ?a]]",
    "[:find ?m :where [_ :l/number ?n] [(vector ?n nil) ?v] [(hash-map :v ?v) ?m]]",
    "[:find ?note (count ?k) :where [?l :l/note ?note] [?k :l/note ?note] [(!= ?l ?k)]]",
];

const BY_KIND: &str = "[:find ?kind (sum ?a) (count-distinct ?p) :with ?l
                        :where [?l :l/product ?p] [?p :p/kind ?kind] [?l :l/amount ?a] :order-by ?kind]";

/// In novelty; and in segments, with the last lines and corrections of others in novelty.
static SHOPS: LazyLock<[Db; 2]> = LazyLock::new(|| [shop(false), shop(true)]);

fn product(line: usize) -> usize {
    line * 7919 % PRODUCTS
}

fn cents(line: usize) -> usize {
    line * 104_729 % 30_011
}

/// Whole amounts are written with cents or without, so equal ones differ in scale.
fn amount(line: usize) -> String {
    match (cents(line) / 100, cents(line) % 100) {
        (whole, 0) if line.is_multiple_of(2) => format!("{whole}M"),
        (whole, cents) => format!("{whole}.{cents:02}M"),
    }
}

fn shop(indexed: bool) -> Db {
    let attributes = [
        ("p/kind", "long"),
        ("l/number", "long"),
        ("l/product", "ref"),
        ("l/amount", "bigdec"),
        ("l/note", "string"),
    ];
    let schema = attributes.map(|(name, ty)| {
        format!("{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one}}")
    });
    let all = |db: &Db, forms: String| apply(db, &format!("[{forms}]"));
    let mut db = all(&Db::empty(Incarnation(7), Options::default()), schema.concat());
    db = all(&db, "{:db/ident :key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}".into());
    // The first product is of no kind.
    let kind = |p: usize| if p > 0 { format!(":p/kind {}", p % 90) } else { String::new() };
    db = all(&db, (0..PRODUCTS).map(|p| format!("{{:key {} {}}}", LINES + p, kind(p))).collect());
    let line = |n: usize| {
        let first = if n.is_multiple_of(17) { "1E+30M".into() } else { amount(n) };
        let (product, note) = (LINES + product(n), n * 31 % 25_013);
        let amount = if n < LINES / 4 { first } else { amount(n) };
        format!(
            "{{:key {n} :l/number {n} :l/product [:key {product}] :l/amount {amount} :l/note \"note {note}\"}}"
        )
    };
    for from in (0..LINES).step_by(2_000) {
        db = if indexed && from == LINES - 2_000 { index(&db) } else { db };
        db = all(&db, (from..from + 2_000).map(line).collect());
    }
    all(&db, (0..LINES / 4).step_by(17).map(|n| format!("{{:key {n} :l/amount {}}}", amount(n))).collect())
}

fn cores(count: usize) -> Resources {
    Resources::new(count).with_part_rows(1_000)
}

/// As text, which tells scales.
fn ask(db: &Db, query: &str, resources: Resources, bytes: usize) -> Result<String, Error> {
    let args = arguments(db, "");
    let prepared = prepared(query, &args).using(resources.into());
    Ok(answer(&prepared, &args, memory_budget(bytes))?.to_string())
}

#[test]
fn groups_are_what_a_loop_adds_up_and_hold_no_rows() {
    let mut kinds: BTreeMap<usize, (usize, BTreeSet<usize>)> = BTreeMap::new();
    for line in (0..LINES).filter(|line| product(*line) > 0) {
        let (sum, products) = kinds.entry(product(line) % 90).or_default();
        *sum += cents(line);
        products.insert(product(line));
    }
    let rows = kinds
        .iter()
        .map(|(kind, (sum, of))| format!("[{kind} {}.{:02}M {}]", sum / 100, sum % 100, of.len()));
    let expected = format!("[{}]", Vec::from_iter(rows).join(" "));
    for (db, count) in SHOPS.iter().flat_map(|db| [(db, 1), (db, 5)]) {
        assert_eq!(ask(db, BY_KIND, cores(count), LITTLE).unwrap(), expected);
    }
}

#[test]
fn the_first_rows_are_those_of_the_whole_order_and_hold_no_others() {
    for (find, order) in
        [("?a ?note", "?a :desc"), ("?a", "?a"), ("?note", "?note :desc"), ("?p", "?p :desc")]
    {
        let query = |limit: &str| {
            format!(
                "[:find {find} :where [?l :l/amount ?a] [?l :l/note ?note] [?l :l/product ?p] :order-by {order} {limit}]"
            )
        };
        let whole = ask(&SHOPS[0], &query(""), cores(1), MUCH).unwrap();
        let expected = Vec::from_iter(whole.split("] [").skip(5).take(60)).join("] [");
        assert_eq!(
            ask(&SHOPS[1], &query(":offset 5 :limit 60"), cores(3), LITTLE).unwrap(),
            format!("[[{expected}]]")
        );
    }
}

#[test]
fn what_does_not_fit_the_memory_is_the_same_from_a_disk() {
    for query in LARGE {
        let expected = ask(&SHOPS[0], query, cores(1), MUCH).unwrap();
        assert!(ask(&SHOPS[1], query, cores(4), MUCH).unwrap() == expected, "on threads: {query}");
        let disk = Disk::default();
        let found = ask(&SHOPS[1], query, cores(2).with_spill(disk.clone()), LITTLE);
        assert!(found.expect(query) == expected, "on a disk: {query}");
        assert!(disk.0.load(Ordering::Relaxed) > 0, "{query}");
    }
}

#[test]
fn a_function_of_texts_that_repeat_answers_for_each_row() {
    let people = crate::support::people(3_000);
    let query = r#"[:find ?r (count ?e) (max 2 ?age) :where [?e :p/name ?n] [?e :p/age ?age] [(contains? #{"Ann" "Cid"} ?n)]
                    [(clojure.string/reverse ?n) ?r] :order-by ?r]"#;
    assert_eq!(ask(&people, query, cores(1), MUCH).unwrap(), r#"[["diC" 600 [86 86]] ["nnA" 600 [85 85]]]"#);
}

#[test]
fn without_room_on_a_disk_it_is_refused() {
    struct Small;
    impl SpillSpace for Small {
        fn create(&self) -> io::Result<Box<dyn SpillFile>> {
            Ok(Box::new(io::Cursor::new([0; 10_000])))
        }
    }
    for resources in [cores(2), cores(2).with_spill(Small)] {
        assert_eq!(
            ask(&SHOPS[0], LARGE[0], resources, LITTLE).unwrap_err().code(),
            Code::MemoryBudgetExceeded
        );
    }
}

#[test]
fn an_error_names_the_same_row_on_any_number_of_threads() {
    for query in [
        "[:find (sum ?x) :with ?l :where [?l :l/note ?note] [(inc ?note) ?x]]",
        "[:find (sum ?note) :with ?l :where [?l :l/note ?note]]",
    ] {
        let [one, many] =
            [1, 4].map(|count| ask(&SHOPS[1], query, cores(count), MUCH).unwrap_err().to_string());
        assert!(one == many && one.contains("note 0"), "{one}, {many}");
    }
}

#[test]
fn threads_share_the_limit_of_rows_and_count_as_one() {
    let args = arguments(&SHOPS[1], "");
    let [one, many] = [1, 4].map(|count| prepared(BY_KIND, &args).using(cores(count).into()));
    let alone = counted(&one, &args);
    assert_eq!(counted(&many, &args).steps, alone.steps);
    for (rows, code) in [(alone.produced, None), (alone.produced - 1, Some(Code::RowsBudgetExceeded))] {
        let ctx = row_budget(rows);
        assert_eq!(answer(&many, &args, ctx).err().map(|error| error.code()), code);
    }
}

#[test]
fn a_large_query_takes_the_threads_that_it_may() {
    let (args, seen, changed) = (arguments(&SHOPS[0], ""), Mutex::new(Vec::new()), std::sync::Condvar::new());
    // Every thread looks at the clock, and waits there for the others.
    let clock = || {
        let (mut seen, own) = (seen.lock().unwrap(), std::thread::current().id());
        if !seen.contains(&own) {
            seen.push(own);
            changed.notify_all();
            drop(changed.wait_timeout_while(seen, std::time::Duration::from_secs(30), |seen| seen.len() < 3));
        }
        0
    };
    let limits = QueryLimits { time: 1, ..QueryLimits::default() };
    let ctx = QueryCtx { limits, timer: Some(Timer::since(&clock, 0)), ..QueryCtx::default() };
    answer(&prepared(LARGE[4], &args).using(cores(8).with_threads_per_query(3).into()), &args, ctx).unwrap();
    assert_eq!(seen.lock().unwrap().len(), 3);
}

#[test]
fn leaves_beyond_the_bounds_are_passed_over() {
    let query = "[:find (count ?l) . :where [?l :l/number ?n] [(>= ?n 20000)] [(< ?n 20100)]]";
    assert_eq!(ask(&SHOPS[1], query, cores(1), MUCH).unwrap(), "100");
    // The present of so short an attribute is read from a fold.
    let args = arguments(&SHOPS[1].since(annals_db::T(1)), "");
    let [_, again] = [(); 2].map(|()| counted(&prepared(query, &args), &args).datoms);
    assert!(again < LINES as u64 * 2 / 3);
}

#[test]
fn estimates_that_are_far_out_are_told() {
    let args = arguments(&SHOPS[1], "");
    let told = |test: &str| {
        let prepared = prepared(&format!("[:find (count ?l) :where [?l :l/number ?n] [{test}]]"), &args);
        let all = (&Position::default(), u64::MAX);
        prepared.analyze(&args, QueryCtx::default(), Timer::new(&|| 0), all).unwrap().to_string()
    };
    assert!(told("(zero? ?n)").contains("misestimated: #1 produced 1 row, expected about 20000"));
    assert!(!told("(< ?n 300)").contains("misestimated"));
}

#[test]
fn only_a_failed_row_that_is_given_out_fails_the_query() {
    let found = "[:find ?n ?q :where [?l :l/number ?n] [(- ?n 25000) ?d] [(quot 10 ?d) ?q] :order-by ?n";
    for (cut, fails) in
        [(":limit 2", false), (":limit 25000", false), (":limit 25001", true), (":offset 25001", false)]
    {
        let [in_memory, on_disk] = [MUCH, LITTLE].map(|bytes| {
            let resources = cores(2).with_spill(Disk::default());
            ask(&SHOPS[1], &format!("{found} {cut}]"), resources, bytes).map_err(|error| error.code())
        });
        assert!(in_memory == on_disk && on_disk.is_err() == fails, "{cut}");
    }
}

#[test]
fn rows_that_fit_the_memory_can_be_grouped() {
    for find in ["(count-distinct ?n) (count ?l)", "?n (sum ?l)"] {
        let query = format!("[:find {find} :where [?l :l/number ?n] :limit 2]");
        let expected = ask(&SHOPS[1], &query, cores(1), MUCH).unwrap();
        for resources in [cores(2), cores(2).with_spill(Disk::default())] {
            assert_eq!(ask(&SHOPS[1], &query, resources, LINES * 33).unwrap(), expected);
        }
    }
}

#[test]
fn a_not_sees_each_decimal_as_it_is_written() {
    let query = r#"[:find (count ?l) . :where [?l :l/amount ?a]
                    (not-join [?a] [(str ?a) ?s] [(clojure.string/includes? ?s ".")])]"#;
    let expected = (0..LINES).filter(|line| !amount(*line).contains('.')).count();
    for count in [1, 4] {
        assert_eq!(ask(&SHOPS[1], query, cores(count), MUCH).unwrap(), expected.to_string());
    }
}

#[test]
fn a_side_that_does_not_fit_is_scanned_a_few_times() {
    let query = "[:find (count ?l) . :where [?l :l/number ?n] [(inc ?n) ?m] (not-join [?m ?l] [?k :l/number ?m] [(!= ?k ?l)])]";
    let args = arguments(&SHOPS[1], "");
    let limits = QueryLimits { bytes: LINES * 31, rows: LINES as u64 * 20, ..QueryLimits::default() };
    let found = answer(
        &prepared(query, &args).using(cores(2).into()),
        &args,
        QueryCtx { limits, ..QueryCtx::default() },
    );
    assert_eq!(found.unwrap().to_string(), "1");
}
