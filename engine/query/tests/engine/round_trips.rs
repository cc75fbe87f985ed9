//! Cold reads of a remote store return what warm ones do, in about one round trip for each dependent step.

use std::sync::Arc;

use annals_db::segment::Hash;
use annals_db::{Batch, Columns, Db, Direction, Incarnation, Keyword, Options, T};
use annals_db::{LogSelection, Transactions, scan_log, to_the_end};
use annals_edn::{Edn, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::{Pattern, QueryCtx, Resources, answer, entities, index_pull, pull_many};

use crate::policies::{actor, commit};
use crate::segments::{open_remote, write_small_leaves};
use crate::support::{arguments, prepared};

const PARCELS: usize = 2_000;
const SCHEMA: &str = r#"[
 {:db/ident :p/code :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :p/a :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :p/b :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :p/c :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :p/open :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :p/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/fulltext true}
 {:db/ident :p/label :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
 {:db/ident :l/size :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :app/open? :db/fn {:params [?e] :where [[?e :p/open true]]}}]"#;

/// A database in memory, its root in a store, and the reads that have cost too much.
struct Depot {
    warm: Db,
    root: Hash,
    failures: Vec<String>,
}

impl Depot {
    fn new(parcels: usize, leaf_bytes: usize) -> Depot {
        let parcel = |n: usize| {
            let (b, c, open) = (n * 7 % parcels, n % 100, !n.is_multiple_of(5));
            format!(
                "{{:p/code \"P{n:05}\" :p/a {n} :p/b {b} :p/c {c} :p/open {open} :p/note \"w{n}x lot{c}x\" \
                 :p/label {{:l/size {n}}}}}"
            )
        };
        let add =
            |db, first| commit(&db, &format!("[{}]", String::from_iter((first..first + 10).map(parcel))));
        let warm = (0..parcels)
            .step_by(10)
            .fold(commit(&Db::empty(Incarnation(9), Options::default()), SCHEMA), add);
        Depot { root: write_small_leaves(&warm, leaf_bytes), warm, failures: Vec::new() }
    }

    /// Checks a read with this many dependent `steps`, which needs at most this many `segments`.
    fn check(&mut self, name: &str, (steps, segments): (usize, usize), read: impl Fn(&Db) -> Edn) {
        let (base, remote) = open_remote(self.root);
        let cold = Db::open(base);
        remote.take_counts();
        assert_eq!(read(&cold), read(&self.warm), "{name}");
        let (trips, fetched) = remote.take_counts();
        if trips > steps + fetched / 32 || fetched > segments {
            self.failures.push(format!("{trips} round trips for {fetched} segments: {name}"));
        }
    }

    fn check_query(&mut self, cost: (usize, usize), query: &str, args: &str) {
        self.check(query, cost, |db| ask(db, query, args));
    }

    #[track_caller]
    fn finish(self) {
        assert!(self.failures.is_empty(), "{:#?}", self.failures);
    }
}

fn ask(db: &Db, query: &str, args: &str) -> Edn {
    let args = arguments(db, args);
    answer(&prepared(query, &args), &args, QueryCtx::default()).expect("it runs")
}

/// The codes of `count` scattered parcels, each in the place of `%` in `form`.
fn keys(count: usize, form: &str) -> String {
    (0..count).map(|i| form.replace('%', &format!("\"P{:05}\"", i * 997 % PARCELS))).collect()
}

fn pull(db: &Db, pattern: &str, count: usize) -> Edn {
    let pattern = Pattern::parse(&read_one(pattern).expect("it reads")).expect("it reads");
    Edn::vector(
        pull_many(db, &pattern, &read_all(&keys(count, "[:p/code %]")).expect("it reads")).expect("it reads"),
    )
}

/// The number of events in `transactions`.
fn logged(db: &Db, transactions: Transactions) -> Edn {
    let (history, selection) = (db.history(), LogSelection { transactions, e: None, a: None, added: None });
    let mut scan = to_the_end(scan_log(&history, selection, Columns::E, usize::MAX));
    let (mut batch, mut rows) = (Batch::new(None), 0);
    while scan.next(&mut batch).expect("it reads") {
        rows += batch.rows as i64;
    }
    Edn::long(rows)
}

fn under_policy(db: &Db) -> Db {
    Policies::default()
        .restrict(db, db, &read_all("(app/open? ?e)").expect("it reads"), &actor("{}"))
        .expect("it reads")
}

#[test]
fn a_pull_takes_a_round_trip_for_each_depth() {
    let mut depot = Depot::new(PARCELS, 1024);
    for (pattern, count, cost) in [
        ("[:p/a :p/b :p/c :p/open :p/note]", 10, (2, 26)),
        ("[:p/a :p/b :p/c :p/open :p/note]", 100, (2, 150)),
        ("[*]", 100, (3, 270)),
        ("[* {:p/label [:l/size {:p/_label [:p/code :p/a]}]}]", 10, (4, 42)),
    ] {
        depot.check(pattern, cost, |db| pull(db, pattern, count));
    }
    depot.check("under a policy", (8, 400), |db| pull(&under_policy(db), "[*]", 100));
    for names in [vec![], vec![Keyword::new("p/a"), Keyword::new("p/_label")]] {
        let identifiers = read_all(&keys(20, "[:p/code %]")).unwrap();
        depot.check("entities", (3, 42), |db| {
            Edn::vector(entities(db, &identifiers, &names, &false.into()).unwrap())
        });
    }
    let request = read_one("{:index :avet :selector [:p/code :p/c] :start [:p/b 100] :limit 20}").unwrap();
    depot.check("index-pull", (3, 20), |db| Edn::vector(index_pull(db, &request).unwrap()));
    depot.finish();
}

#[test]
fn lookups_for_many_keys_share_their_round_trips() {
    let mut depot = Depot::new(PARCELS, 1024);
    let (codes, refs) = (format!("[{}]", keys(12, "%")), format!("[{}]", keys(12, "[:p/code %]")));
    for (cost, find, clauses) in [
        ((2, 25), "?a ?b ?c ?n", "[?e :p/a ?a] [?e :p/b ?b] [?e :p/c ?c] [(get-else $ ?e :p/note 0) ?n]"),
        ((2, 22), "?a ?v", "[?e ?a ?v]"),
        // The components are in the same leaves, and one more round trip fetches those that were evicted meanwhile.
        ((4, 36), "(pull ?e [*])", ""),
    ] {
        let query = format!("[:find {find} :in $ [?code ...] :where [?e :p/code ?code] {clauses}]");
        depot.check_query(cost, &query, &codes);
    }
    depot.check_query((2, 12), "[:find ?a :in $ [?e ...] :where [?e :p/a ?a]]", &refs);
    depot.check_query((2, 8), "[:find ?e :in $ [?key ...] :where [(entid $ ?key) ?e]]", &refs);
    let versions = "[:find ?a ?v ?tx ?op :in $ [?code ...] :where [?e :p/code ?code] [?e ?a ?v ?tx ?op]]";
    depot.check(versions, (4, 22), |db| ask(&db.history(), versions, &codes));
    depot.check_query((5, 8), "[:find ?e :where [?e :p/a 700] [?e :p/b 900] [?e :p/c 0]]", "");
    depot.check_query((4, 90), "[:find ?e ?a :where [?e ?a 77]]", "");
    let ranges = "[:find ?e :in $ [[?from ?to]] :where [?e :p/a ?a] [(<= ?from ?a)] [(< ?a ?to)]]";
    let bounds = String::from_iter((0..8).map(|i| format!("[{} {}]", i * 250, i * 250 + 2)));
    depot.check_query((3, 70), ranges, &format!("[{bounds}]"));
    depot.finish();
}

#[test]
fn a_join_of_whole_attributes_fetches_many_leaves_for_each_batch() {
    let mut depot = Depot::new(16_000, 16 << 10);
    let sums = "[:find (sum ?a) (sum ?b) (sum ?c) :with ?e :where [?e :p/a ?a] [?e :p/b ?b] [?e :p/c ?c]]";
    depot.check_query((2, 110), sums, "");
    depot.check_query((2, 85), "[:find ?e ?a ?b :where [?e :p/a ?a] [?e :p/b ?b]]", "");
    depot.check_query((3, 90), "[:find (count ?e) :where [?e :p/a] (not [?e :p/open true])]", "");
    depot.check_query((2, 3), "[:find ?e ?a ?b :where [?e :p/a ?a] [?e :p/b ?b] :order-by ?a :limit 10]", "");
    depot.check("the log", (2, 60), |db| logged(db, Transactions::Range(1..=u64::MAX, Direction::Forward)));
    depot.check("in reverse", (2, 60), |db| {
        logged(db, Transactions::Range(1..=u64::MAX, Direction::Backward))
    });
    let some = || Transactions::List(Vec::from_iter((1..1_600).step_by(150)).into_iter());
    depot.check("some transactions", (2, 20), |db| logged(db, some()));
    let total = "[:find (sum ?a) :where [_ :p/a ?a]]";
    depot.check("under a policy", (6, 85), |db| ask(&under_policy(db), total, ""));
    depot.check("in morsels", (4, 125), |db| {
        let (args, resources) = (arguments(db, ""), Arc::new(Resources::new(2).with_part_rows(256)));
        answer(&prepared(sums, &args).using(resources), &args, QueryCtx::default()).unwrap()
    });
    depot.finish();
}

#[test]
fn searches_and_reads_of_the_log_fetch_their_leaves_together() {
    let mut depot = Depot::new(PARCELS, 1024);
    let search = "[:find ?e ?text :in $ ?words :where [(fulltext $ :p/note ?words) [[?e ?text]]]]";
    // Planning, the key of the plan and the search each read the catalog and the postings, which this cache evicts.
    depot.check_query((8, 90), search, "\"w7x w500x w900x w1300x w1700x lot3x\"");
    let changes = "[:find ?e ?a ?v :where [?e ?a ?v]]";
    let since = T(depot.warm.basis().0 - 20);
    depot.check("since", (4, 65), |db| ask(&db.since(since), changes, ""));
    depot.check("changes", (2, 4), |db| ask(&db.since(since).history(), changes, ""));
    let audit = "[:find ?v :in $ [?code ...] :where [?e :p/code ?code ?tx] [_ :p/a ?v ?tx true]]";
    let codes = format!("[{}]", keys(12, "%"));
    depot.check(audit, (4, 10), |db| ask(&db.history(), audit, &codes));
    let rows = "[:find ?v :in $ [?t ...] :where [(tx-data $ ?t) [[_ _ ?v]]]]";
    depot.check_query((1, 4), rows, "[10 40 70 100 130 160 190]");
    depot.finish();
}
