//! Pages that filter by one attribute and sort by another, which a composite tuple of both can serve. The expected rows
//! come from the query without a limit, which never reads the composite.

use std::sync::Arc;

use annals_db::database::Restriction;
use annals_db::range::Batch;
use annals_db::reads::Recorder;
use annals_db::{AttrId, Columns, Db, Error, Filter, Incarnation, NoFunctions, Options, T};
use annals_edn::Code;
use annals_query::{Prepared, QueryCtx};
use annals_seeds::{first_seed, scaled, seeds};

use crate::compatible::{answer, prepared};
use crate::random::Random;
use crate::support::{all, apply, arguments, counted, index, rest, try_apply};

const ONE: &str = ":db/cardinality :db.cardinality/one";
const PAGE: &str =
    "[:find ?t ?n :in $ ?s :where [?i :i/state ?s] [?i :i/at ?t] [?i :i/no ?n] :order-by ?t :desc ?n";

/// The sort keys, each with its type and its values.
#[rustfmt::skip]
const KEYS: [(&str, &str, [&str; 6]); 4] = [
    ("at", "long", ["-9223372036854775808", "0", "1", "2", "5", "9223372036854775807"]),
    ("name", "string", ["\"\"", "\"a\"", "\"ab\"", "\"abc\"", "\"b\"", "\"é\""]),
    ("price", "bigdec", ["-1M", "1.5M", "1.50M", "2M", "2.00M", "1E+30M"]),
    ("score", "double", ["##-Inf", "-0.0", "0.0", "1.5", "2.0", "##NaN"]),
];

fn members(incarnation: Incarnation) -> Db {
    let all = KEYS.map(|(name, ty, _)| (name, ty)).into_iter().chain([("state", "keyword"), ("team", "ref")]);
    let all: String =
        all.map(|(name, ty)| format!("{{:db/ident :i/{name} :db/valueType :db.type/{ty} {ONE}}}")).collect();
    let number =
        format!("{{:db/ident :i/no :db/valueType :db.type/long :db/unique :db.unique/identity {ONE}}}");
    apply(
        &Db::empty(incarnation, Options::default()),
        &format!("[{all} {number} {{:db/ident :team/t0}} {{:db/ident :team/t1}}]"),
    )
}

fn with_composite(db: &Db, members: &str) -> Db {
    let name = members.replace(":i/", "").replace(' ', "+");
    apply(
        db,
        &format!(
            "[{{:db/ident :i/{name} :db/valueType :db.type/tuple :db/tupleAttrs [{members}] :db/index true {ONE}}}]"
        ),
    )
}

/// Writes 600 items, of which every tenth has no state.
fn with_items(db: &Db) -> Db {
    let state = |n: usize| if n % 10 == 3 { String::new() } else { format!(":i/state :s{}", n / 300) };
    apply(
        db,
        &format!(
            "[{}]",
            (0..600).map(|n| format!("{{:i/no {n} :i/at {} {}}}", n / 2, state(n))).collect::<String>()
        ),
    )
}

fn complete() -> Db {
    with_items(&with_composite(&members(Incarnation(7)), ":i/state :i/at"))
}

fn first_page(db: &Db) -> Prepared {
    prepared(&format!("{PAGE} :limit 5]"), &arguments(db, ":s0"))
}

/// Checks the rows of `page`, and returns whether it has scanned a composite.
fn runs_on_composite(page: &Prepared, db: &Db) -> bool {
    let (args, mut expected) =
        (arguments(db, ":s0"), answer(db, &format!("{PAGE}]"), ":s0").expect("it runs"));
    let mut rows = page.run(&args, QueryCtx::default()).expect("it starts");
    expected.truncate(5);
    assert_eq!(rest(&mut rows).expect("it runs"), expected);
    rows.explanation().to_string().contains(" under ")
}

fn uses_composite(db: &Db) -> bool {
    runs_on_composite(&first_page(db), db)
}

#[test]
fn first_and_later_pages_read_only_their_rows() {
    let db = complete();
    let keyset =
        PAGE.replace(":order-by", "(or-join [?t ?n] [(< ?t 20)] (and [(= ?t 20)] [(> ?n 40)])) :order-by");
    for (db, query) in [(index(&db), PAGE), (index(&db), &keyset), (db.clone(), PAGE), (db, &keyset)] {
        let args = arguments(&db, ":s0");
        let read = counted(&prepared(&format!("{query} :limit 5]"), &args), &args).datoms;
        assert!(read < 60, "{read} rows for {query}");
    }
}

#[test]
fn a_late_composite_is_used_once_it_is_backfilled_and_indexed() {
    let late = with_composite(&with_items(&members(Incarnation(7))), ":i/state :i/at");
    let page = first_page(&late);
    let others: String =
        (0..600).filter(|n| *n != 299).map(|n| format!("{{:i/no {n} :i/at {}}}", n / 2)).collect();
    let partly = index(&apply(&late, &format!("[{others}]")));
    let filled = index(&with_items(&partly));
    assert!(runs_on_composite(&page, &filled));
    for db in [filled.as_of(late.basis()), filled.at(late.basis()).expect("it has history"), partly, late] {
        assert!(!runs_on_composite(&page, &db));
    }
}

struct Without(AttrId);

impl Filter for Without {
    fn keep(&self, _: &Db, rows: &Batch) -> Result<Vec<bool>, Error> {
        Ok(rows.a.iter().map(|a| AttrId(*a) != self.0).collect())
    }

    fn name(&self) -> &str {
        "without"
    }
}

impl Restriction for Without {
    fn columns(&self) -> Columns {
        Columns::A
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        Ok(rows.a.iter().map(|a| AttrId(*a) != self.0).collect())
    }

    fn keep_entities(&self, _: &[u64]) -> Result<Vec<bool>, Error> {
        unreachable!("it depends on the attribute")
    }

    fn keep_entity(&self, _: u64) -> Result<bool, Error> {
        unreachable!("it depends on the attribute")
    }
}

#[test]
fn the_read_set_has_the_changes_of_the_page() {
    let (db, recorder, decoded) = (complete(), Arc::new(Recorder::new(1000)), Recorder::new(1000));
    assert!(counted(&first_page(&db), &arguments(&db.recorded(recorder.clone()), ":s0")).datoms < 60);
    decoded.decode(&mut recorder.finish().0.encode(1 << 16).as_slice()).expect("it decodes");
    let (reads, _) = decoded.finish();
    for (change, is_read) in [
        ("{:i/no 1 :i/at 900}", true),
        ("{:i/no 599 :i/state :s0}", true),
        ("[:db/retract [:i/no 299] :i/state]", true),
        ("{:i/no 599 :i/at 900}", false),
    ] {
        let after = apply(&db, &format!("[{change}]"));
        let log = after.log(after.basis(), T(after.basis().0 + 1), 1).expect("it is in novelty");
        assert_eq!(log[0].datoms.iter().any(|datom| reads.contains(&datom.as_ref())), is_read, "{change}");
    }
}

#[test]
fn a_shared_plan_depends_on_whether_the_composite_is_complete() {
    let page = first_page(&complete());
    for incarnation in 10..18 {
        runs_on_composite(&page, &with_composite(&members(Incarnation(incarnation)), ":i/state :i/at"));
    }
    assert!(runs_on_composite(&page, &complete()));
    assert!(!runs_on_composite(
        &page,
        &with_composite(&with_items(&members(Incarnation(8))), ":i/state :i/at")
    ));
}

#[test]
fn a_cached_plan_is_not_used_where_tuples_may_be_missing() {
    let db = apply(&complete(), "[{:i/no 1 :i/at 900}]");
    let (page, before) = (first_page(&db), T(db.basis().0 - 1));
    assert!(runs_on_composite(&page, &db) && runs_on_composite(&page, &db.as_of(before)));
    let replica = with_items(&with_composite(&members(Incarnation::REPLICA), ":i/state :i/at"));
    let hidden = Arc::new(Without(db.schema().composites()[0]));
    for view in [db.since(before), db.filtered(hidden.clone()), db.restricted(hidden), replica] {
        assert!(!runs_on_composite(&page, &view));
    }
    assert!(!uses_composite(&db.history()));
}

#[test]
fn excisions_and_schema_changes_do_not_change_a_page() {
    let db = complete();
    let excised = apply(&db, "[{:db/excise [:i/no 299]}]");
    assert!(!uses_composite(&excised) && !uses_composite(&index(&excised)));
    for excision in [
        "[{:db/excise [:i/no 299] :db.excise/attrs [:i/state+at]}]",
        "[{:db/excise [:i/no 299] :db.excise/attrs [:i/at]}]",
    ] {
        assert!(!uses_composite(&index(&apply(&db, excision))), "{excision}");
    }
    let many = apply(&db, "[{:db/id :i/at :db/cardinality :db.cardinality/many}]");
    let many = apply(&apply(&many, "[{:i/no 299 :i/at 7}]"), "[[:db/retract [:i/no 299] :i/at 7]]");
    assert!(
        !uses_composite(&many)
            && !uses_composite(&index(&apply(&many, &format!("[{{:db/id :i/at {ONE}}}]"))))
    );
    let renamed = apply(&db, "[{:db/id :i/at :db/ident :i/time}]");
    let reused = apply(
        &renamed,
        &format!("[{{:db/ident :i/at :db/valueType :db.type/long {ONE}}} [:db/reuse-name :i/at]]"),
    );
    assert!(uses_composite(&renamed) && !uses_composite(&apply(&reused, "[{:i/no 1 :i/at 1}]")));
}

/// Sets or, for existing items, retracts most of their attributes.
fn with_changes(db: &Db, random: &mut Random, numbers: std::ops::Range<usize>, exist: bool) -> Db {
    let mut forms = String::new();
    for n in numbers {
        let filters =
            [("state", random.pick(&[":s0", ":s1"])), ("team", random.pick(&[":team/t0", ":team/t1"]))];
        for (name, value) in
            KEYS.map(|(name, _, values)| (name, random.pick(&values))).into_iter().chain(filters)
        {
            if random.chance(80) {
                forms += &format!("{{:i/no {n} :i/{name} {value}}}");
            } else if exist {
                forms += &format!("[:db/retract [:i/no {n}] :i/{name}]");
            }
        }
    }
    apply(db, &format!("[{forms}]"))
}

#[test]
fn random_pages_agree_with_the_whole_result() {
    let (random, mut db, mut used) = (&mut Random(first_seed(54)), members(Incarnation(7)), 0);
    for (key, ..) in KEYS {
        db = with_composite(
            &with_composite(&db, &format!(":i/state :i/{key}")),
            &format!(":i/team :i/state :i/{key} :i/no"),
        );
    }
    let db = with_changes(&index(&with_changes(&db, random, 0..120, false)), random, 0..40, true);
    for seed in 0..scaled(300) {
        let (key, _, values) = KEYS[random.below(4)];
        let mut clauses = random
            .pick(&[
                "[?i :i/state ?s]",
                "[?i :i/state ?x] [(= ?x ?s)]",
                "[?i :i/state ?s] [?i :i/team :team/t1]",
            ])
            .to_owned();
        for _ in 0..random.below(3) {
            let values = if random.chance(75) { values } else { KEYS[random.below(4)].2 };
            clauses += &format!("[({} ?v {})]", random.pick(&["<", "<=", ">", ">="]), random.pick(&values));
        }
        let order = random.pick(&["", ":order-by ?v", ":order-by ?v :desc ?n", ":order-by ?v ?n :desc"]);
        let query = format!("[:find ?v ?n :in $ ?s :where [?i :i/{key} ?v] [?i :i/no ?n] {clauses} {order}");
        let (args, limit) =
            (arguments(&db, random.pick(&[":s0", ":s1", "\":s1\"", ":s2"])), 1 + random.below(12));
        let limited = |limit: usize| prepared(&format!("{query} :limit {limit}]"), &args);
        let (whole, page, longer) =
            (prepared(&format!("{query}]"), &args), limited(limit), limited(2 * limit));
        let mut expected = all(whole.run(&args, QueryCtx::default()).expect("it starts")).expect("it runs");
        expected.truncate(2 * limit);
        let mut rows = page.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts");
        let mut found = rest(&mut rows).expect("it runs");
        used += usize::from(rows.explanation().to_string().contains(" under "));
        found.extend(
            all(longer.run_from(&args, QueryCtx::default(), rows.position()).expect("it resumes"))
                .expect("it runs"),
        );
        assert_eq!(format!("{found:?}"), format!("{expected:?}"), "seed {seed}: {query}");
    }
    assert!(used > 150, "{used} pages used a composite");
}

#[test]
fn an_excised_value_cannot_survive_in_a_new_tuple() {
    let db = with_composite(&members(Incarnation(7)), ":i/team :i/at :i/name");
    let db = apply(&db, r#"[{:db/id "t" :i/no 0} {:i/no 1 :i/team "t" :i/at 5 :i/name "a"}]"#);
    for (target, removal) in [
        ("[:i/no 1] :db.excise/attrs [:i/at]", "[:db/retract [:i/no 1] :i/at]"),
        (":i/at", "[:db/retract [:i/no 1] :i/at]"),
        ("[:i/no 1]", "[:db/retractEntity [:i/no 1]]"),
        ("[:i/no 0]", "[:db/retractEntity [:i/no 0]]"),
    ] {
        let with = |change| {
            try_apply(&db, &format!("[{{:db/excise {target}}} {change}]"), &NoFunctions)
                .err()
                .map(|error| error.code())
        };
        assert_eq!(with("[:db/retract [:i/no 1] :i/name]"), Some(Code::InvalidExcision), "{target}");
        assert_eq!(with(removal), None, "{target}");
    }
}

#[test]
fn a_point_query_never_uses_a_composite() {
    let db = apply(
        &complete(),
        "[{:db/ident :i/parts :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]",
    );
    let parts: String = (0..600).map(|n| format!("[:db/add [:i/no 0] :i/parts [:i/no {n}]]")).collect();
    let args = arguments(&index(&apply(&db, &format!("[{parts}]"))), "0 :s0");
    let query = "[:find ?t ?i :in $ ?key ?s :where [?p :i/no ?k] [(= ?k ?key)] [?p :i/parts ?i]
                  [?i :i/state ?s] [?i :i/at ?t] :order-by ?t :limit 5]";
    let page = prepared(query, &args);
    for seed in seeds(0..16) {
        let mut rows = page.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts");
        assert_eq!(rest(&mut rows).expect("it runs").len(), 5);
        assert!(!rows.explanation().to_string().contains(" under "));
    }
}
