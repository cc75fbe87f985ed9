//! A governor changes how much memory a query uses, and never its result.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, ThreadId};

use annals_edn::{Code, Error};
use annals_query::{Argument, Datum, Governor, Prepared, QueryCtx, Resources, Timer};

use crate::disk::Disk;
use crate::random::Random;
use crate::support::{all, answer, arguments, index, memory_budget, people, prepared};

/// Between them, these reach every step that asks whether memory is available.
const QUERIES: [&str; 9] = [
    "[:find ?a ?m :where [?e :p/age ?a] [?e :p/email ?m] :order-by ?a :desc ?m]",
    "[:find ?a ?b :where [?e :p/age ?a] [?e :p/name ?n] [?f :p/name ?n] [?f :p/size ?b]]",
    "[:find ?a ?m :where [?e :p/age ?a] [?e :p/email ?m] :order-by ?m :desc :limit 7 :offset 3]",
    "[:find ?s (count ?e) (sum ?a) (median ?a) :where [?e :p/size ?s] [?e :p/age ?a]]",
    "[:find ?n (count-distinct ?a) :where [?e :p/name ?n] [?e :p/friend ?f] [?f :p/age ?a]]",
    "[:find ?a :where [?e :p/friend ?f] [?f :p/friend ?g] [?g :p/boss ?h] [?h :p/age ?a]]",
    "[:find ?e :where [?e :p/size ?s] (not-join [?s] [?f :p/age ?s] [?f :p/name \"Ann\"])]",
    "[:find ?e ?c :where [?e :p/size ?s] [(q [:find (count ?f) . :in $ ?s :where [?f :p/size ?s]] $ ?s) ?c]]",
    "[:find ?x (count ?y) :in $ % :where (above ?x ?y)]",
];
const RULES: &str = "[[(above ?x ?y) [?x :p/boss ?y]] [(above ?x ?z) (above ?x ?y) (above ?y ?z)]]";
const SEEDS: u64 = 4;

/// Refuses a share of the requests that can be refused.
struct Stingy {
    random: Mutex<Random>,
    percent: usize,
    refused: AtomicUsize,
}

impl Governor for Stingy {
    fn pace(&self, _: u64) {}

    fn try_reserve(&self, _: usize) -> bool {
        let is_refused = self.random.lock().expect("no holder panics").chance(self.percent);
        self.refused.fetch_add(usize::from(is_refused), Relaxed);
        !is_refused
    }

    fn reserve(&self, _: usize) {}
}

fn governed(prepared: &Prepared, args: &[Argument], governor: &Stingy) -> Result<Vec<Vec<Datum>>, Error> {
    let timer = Timer::since(&|| 0, 0).governed_by(governor);
    all(prepared.run(args, QueryCtx { timer: Some(timer), ..QueryCtx::default() })?)
}

#[test]
fn refusing_memory_at_random_never_changes_a_result() {
    let (db, disk, mut refused) = (index(&people(200)), Disk::default(), 0);
    for query in QUERIES {
        let rules = if query.contains('%') { RULES } else { "" };
        let (expected, args) = (answer(&db, query, rules).expect("it runs"), arguments(&db, rules));
        assert!(!expected.is_empty(), "{query}");
        let threads = || Resources::new(2).with_part_rows(1);
        for resources in
            [threads(), threads().with_spill(disk.clone()), Resources::new(1).with_spill(disk.clone())]
        {
            let prepared = prepared(query, &args).using(resources.into());
            for seed in 0..SEEDS {
                let percent = [5, 30, 70, 100][seed as usize % 4];
                let governor = Stingy { random: Random(seed).into(), percent, refused: 0.into() };
                assert_eq!(
                    governed(&prepared, &args, &governor).expect(query),
                    expected,
                    "seed {seed}: {query}"
                );
                refused += governor.refused.into_inner();
            }
        }
    }
    assert!(refused > 100 && disk.0.load(Relaxed) > QUERIES.len(), "{refused} refusals");
}

/// Allows helpers a number of times, and records the threads that ask.
struct Wary {
    allowed: AtomicUsize,
    threads: Mutex<HashSet<ThreadId>>,
}

impl Governor for Wary {
    fn pace(&self, _: u64) {}

    fn try_reserve(&self, _: usize) -> bool {
        true
    }

    fn reserve(&self, _: usize) {}

    fn allows_helpers(&self) -> bool {
        self.threads.lock().expect("no holder panics").insert(thread::current().id());
        self.allowed.try_update(Relaxed, Relaxed, |times| times.checked_sub(1)).is_ok()
    }
}

/// Builds 16,000 strings of 8,000 bytes with 64 cores, and returns the number of threads that took part.
fn threads_for_long_strings(limit_bytes: usize, allowed: usize) -> usize {
    let query = "[:find (sum ?length) :with ?k :in $ [?k ...] ?text
                  :where [(str ?k ?text) ?letter] [(count ?letter) ?length]]";
    let numbers: Vec<String> = (10_000..26_000).map(|k| k.to_string()).collect();
    let args = arguments(&people(1), &format!("[{}] \"{}\"", numbers.join(" "), "x".repeat(7995)));
    let prepared = prepared(query, &args).using(Resources::new(64).with_part_rows(100).into());
    let governor = Wary { allowed: allowed.into(), threads: Mutex::default() };
    let timer = Some(Timer::since(&|| 0, 0).governed_by(&governor));
    let found = prepared.run(&args, QueryCtx { timer, ..memory_budget(limit_bytes) }).and_then(all);
    assert_eq!(found.expect("it fits"), [[Datum::long(16_000 * 8000)]]);
    governor.threads.into_inner().expect("no holder panics").len()
}

#[test]
fn a_query_with_large_batches_does_not_use_all_cores() {
    assert!((1..=2).contains(&threads_for_long_strings(64 << 20, usize::MAX)));
}

#[test]
fn a_query_that_loses_its_helpers_still_finishes() {
    // One thread processes the whole input as one batch.
    for allowed in [1, 10] {
        assert!(threads_for_long_strings(512 << 20, allowed) > 0);
    }
}

/// Binds `?long` to a string of 2,000 bytes.
const LONG: &str = "[(repeat 200 \"ten bytes \") ?parts] [(clojure.string/join ?parts) ?long]";

#[test]
fn large_values_count_toward_the_memory_limit() {
    let db = people(1);
    let numbers = "[(range 2000) [?k ...]]";
    let cases = [
        (
            format!("[:find (count ?n) :with ?n :in $ % :where {LONG} (grown ?long ?n _)]"),
            "[[(grown ?p ?n ?s) [(ground 0) ?n] [(identity ?p) ?s]]
           [(grown ?p ?n ?s) (grown ?p ?m _) [(< ?m 2000)] [(inc ?m) ?n] [(str ?n ?p) ?s]]]",
        ),
        (
            "[:find (count ?n) :with ?n :in $ % :where (grown 0 ?n _)]".to_owned(),
            "[[(grown ?z ?n ?v) [(identity ?z) ?n] [(range 1) ?v]]
           [(grown ?z ?n ?v) (grown ?z ?m ?w) [(< ?m 2000)] [(inc ?m) ?n] [(conj ?w ?n) ?v]]]",
        ),
        (format!("[:find (count ?v) :with ?v :where {numbers} [(range ?k) ?v]]"), ""),
        ("[:find ?n :where [(range 1000000) ?v] [(count ?v) ?n]]".to_owned(), ""),
    ];
    for (query, rules) in cases {
        let args = arguments(&db, rules);
        let ended = prepared(&query, &args).run(&args, memory_budget(1 << 20)).and_then(all);
        assert_eq!(ended.map_err(|error| error.code()), Err(Code::MemoryBudgetExceeded), "{query}");
    }
}

#[test]
fn groups_that_are_larger_than_their_rows_spill() {
    let args = arguments(&people(1), "");
    let many = "(sum ?v) (avg ?v) (median ?v) (variance ?v) (stddev ?v) (min 2 ?v) (max 2 ?v) (distinct ?v)";
    for (aggregates, spills) in [("(count ?v)", false), (many, true)] {
        let query = format!(
            "[:find ?g {aggregates} :with ?v :where [(range 5000) [?k ...]] [(quot ?k 1) ?g] [(mod ?k 7) ?v]]"
        );
        let disk = Disk::default();
        let prepared = prepared(&query, &args).using(Resources::new(1).with_spill(disk.clone()).into());
        let found = prepared.run(&args, memory_budget(512 << 10)).and_then(all).expect("it runs");
        assert_eq!((found.len(), disk.0.load(Relaxed) > 0), (5000, spills), "{aggregates}");
    }
}

#[test]
fn a_long_string_is_not_copied_for_each_row() {
    let args = arguments(&people(1), "");
    let query = format!(
        "[:find ?s (count ?k) :with ?k :where {LONG} [(range 3) [?n ...]] [(* ?n 999) ?end] [(subs ?long 0 ?end) ?s]
                                     [(range ?n 2000) [?k ...]] :order-by (count ?k) :desc]"
    );
    let prepared = prepared(&query, &args).using(Resources::new(1).with_spill(Disk::default()).into());
    let row =
        |n: usize| vec![Datum::text(&"ten bytes ".repeat(200)[..n * 999]), Datum::long(2000 - n as i64)];
    let found = prepared.run(&args, memory_budget(2 << 20)).and_then(all);
    assert_eq!(found.expect("it fits"), [row(0), row(1), row(2)]);
}

#[test]
fn a_query_with_rules_or_a_costly_call_is_not_simple() {
    let db = people(1);
    for (clause, rules, is_simple) in [
        ("[(< ?n \"b\")] [(str ?n) ?s]", "", true),
        ("[(re-find \"a\" ?n)]", "", false),
        ("(not (or [(re-find \"a\" ?n)] [(= ?n \"b\")]))", "", false),
        ("(above ?e _)", RULES, false),
    ] {
        let inputs = if rules.is_empty() { "$" } else { "$ %" };
        let query = format!("[:find ?e :in {inputs} :where [?e :p/name ?n] {clause}]");
        assert_eq!(prepared(&query, &arguments(&db, rules)).is_simple(), is_simple, "{query}");
    }
}
