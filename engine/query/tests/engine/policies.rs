//! Read policies: their meaning in views, what they do not reveal, and their arguments.

use std::ops::Bound;

use annals_db::{
    Actor, AttrId, Batch, Columns, Context, Datom, Db, EntityId, Incarnation, Index, Options, Range, T,
    Value, transact,
};
use annals_edn::{Code, Edn, Error, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::{Argument, Datalog, Prepared, QueryCtx, answer, filter};

use crate::support::index;

const SCHEMA: &str = "[
 {:db/ident :user/id :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/member :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :todo/list :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :todo/key :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :todo/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :todo/size :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]";

const DATA: &str = r#"[
 {:db/id "ana" :user/id "ana"} {:db/id "bob" :user/id "bob"}
 {:db/id "home" :list/name "home" :list/member ["ana" "bob"]} {:db/id "work" :list/name "work" :list/member "bob"}
 {:todo/key "1" :todo/list "home" :todo/title "milk" :todo/size 2}
 {:todo/key "2" :todo/list "work" :todo/title "report" :todo/size 0}
 {:db/ident :app/read?
  :db/fn {:params [?e ?sub]
          :where [[?u :user/id ?sub]
                  (or-join [?e ?u] (and [?e :todo/list ?l] [?l :list/member ?u]) [?e :list/member ?u])]}}
 {:db/ident :app/titles :db/fn {:find [[?t ...]] :where [[_ :todo/title ?t]]}}]"#;

const MEMBER: &str = "(app/read? ?e ?claim/sub)";
const TITLES: &str = "[:find [?t ...] :where [_ :todo/title ?t]]";

/// Applies one transaction, whose client id is its t.
pub(crate) fn try_commit(db: &Db, text: &str) -> Result<Db, Error> {
    let (t, functions) = (db.basis().0 + 1, &Datalog::default());
    let (now, client_id) = (1_700_000_000_000 + t as i64, Some(t.into()));
    let context =
        Context { now, functions, client_id, request_hash: text.len() as u64, ..Context::default() };
    db.apply(&transact(db, &read_one(text)?, &context)?)
}

pub(crate) fn commit(db: &Db, text: &str) -> Db {
    try_commit(db, text).expect("the transaction is accepted")
}

/// A caller with the claims in an EDN map.
pub(crate) fn actor(claims: &str) -> Actor {
    let claims = read_one(claims).expect("the claims read");
    let claim = |(name, value): &(Edn, Edn)| (name.to_string()[1..].to_owned(), value.clone());
    Actor::new("key:ana".into(), claims.as_map().expect("a map").iter().map(claim).collect())
}

pub(crate) fn datoms(db: &Db, range: &Range) -> Vec<Datom> {
    let (mut scan, mut batch, mut all) = (db.scan(range, Columns::ALL), Batch::new(None), Vec::new());
    while scan.next(&mut batch).expect("it reads") {
        all.extend((0..batch.rows).map(|i| Datom {
            e: EntityId(batch.e[i]),
            a: AttrId(batch.a[i]),
            v: batch.v.get(i).to_value(),
            t: T(batch.t[i]),
            added: batch.added[i],
        }));
    }
    all
}

/// The result of a query as text, or its whole error.
pub(crate) fn outcome(db: &Db, query: &str) -> String {
    let args = [Argument::Db(db.clone())];
    let run = |prepared| answer(&prepared, &args, QueryCtx::default());
    match Prepared::new(&Edn::string(query), &args).and_then(run) {
        Ok(result) => result.to_string(),
        Err(error) => format!("{error:?}"),
    }
}

fn todos() -> Db {
    commit(&commit(&Db::empty(Incarnation(5), Options::default()), SCHEMA), DATA)
}

fn restrict(db: &Db, present: &Db, read: &str, claims: &str) -> Result<Db, Error> {
    Policies::default().restrict(db, present, &read_all(read)?, &actor(claims))
}

fn for_ana(db: &Db, present: &Db) -> Db {
    restrict(db, present, MEMBER, "{:sub \"ana\"}").expect("the policy is valid")
}

#[test]
fn a_removed_member_reads_nothing_through_as_of_history_or_speculation() {
    let before = todos();
    assert_eq!(outcome(&for_ana(&before, &before), TITLES), "[\"milk\"]");
    let removed = commit(&before, r#"[[:db/retract [:list/name "home"] :list/member [:user/id "ana"]]]"#);
    let present = commit(&removed, r#"[{:todo/key "1" :todo/title "secret"}]"#);
    let again = commit(&present.fork(), r#"[[:db/add [:list/name "home"] :list/member [:user/id "ana"]]]"#);
    let ana = for_ana(&present, &present);
    let body = again.log(again.basis(), T(99), 1).unwrap().remove(0);
    let values = [
        ana.as_of(before.basis()),
        ana.at(before.basis()).unwrap(),
        ana.history(),
        ana.fork().apply(&body).unwrap(),
        ana.adopt(index(&present).base().unwrap().clone()).unwrap(),
        for_ana(&before, &present),
        for_ana(&again, &present),
        for_ana(&present.history(), &present.as_of(before.basis())),
    ];
    for db in values {
        assert!(db.unfiltered().present().is_restricted());
        assert_eq!(outcome(&db, TITLES), "[]");
    }
}

#[test]
fn hidden_values_change_no_result_and_no_error() {
    let with_hidden = |seed: usize| {
        let todo = |i: usize| {
            let (key, size) = (i * 31 + seed, i % (seed * 40 + 1));
            format!(
                r#"{{:todo/key "k{key}" :todo/list [:list/name "work"] :todo/title "t{seed}" :todo/size {size}}}"#
            )
        };
        let db = commit(&todos(), &format!("[{}]", String::from_iter((0..300).map(todo))));
        let db = commit(&db, &format!(r#"[[:db/add :todo/size :todo/key "note{seed}"]]"#));
        if seed == 0 { db } else { index(&db) }
    };
    let queries = [
        TITLES,
        "[:find ?x :where [_ :todo/size ?n] [(quot 8 ?n) ?x]]",
        "[:find ?x :where [_ :todo/title ?t] [(inc ?t) ?x]]",
        "[:find (max ?n) (count ?e) :where [?e :todo/size ?n]]",
        "[:find ?t :where [[:todo/key \"k31\"] :todo/title ?t]]",
        "[:find ?e :where [?e :todo/list [:todo/key \"k31\"]]]",
        "[:find ?e :where [?e [:todo/key \"note0\"]]]",
        "[:find ?t :where [(app/titles) ?t]]",
        "[:find ?d :where [(tx-ids $ 2 nil) [?tx ...]] [(tx-data $ ?tx) ?d]]",
        "[:find (pull ?u [* {:list/_member [* :todo/_list]}]) :where [_ :list/member ?u]]",
        "[:find (sample 2 ?v) :where [_ _ ?v]]",
    ];
    let observe = |db: &Db| {
        let ana = for_ana(db, db);
        let failing =
            ["(quot 8 ?v)", "(re-find #regex \"x\" ?v)"].map(|text| filter(&ana, &read_one(text).unwrap()));
        let mut seen: Vec<String> =
            failing.map(|db| outcome(&db.unwrap(), "[:find ?n :where [_ :todo/size ?n]]")).into();
        for view in [ana.clone(), ana.history(), ana.as_of(T(3))] {
            seen.extend(queries.map(|query| outcome(&view, query)));
            seen.push(format!("{:?} {:?}", view.tally(&|| true), datoms(&view, &Range::all(Index::Avet))));
        }
        seen.push(format!("{:?} {:?}", ana.log(T(1), T(9), 9), ana.transaction(T(3))));
        seen
    };
    let (first, second) = (observe(&with_hidden(0)), observe(&with_hidden(1)));
    first.iter().zip(&second).for_each(|(first, second)| assert_eq!(first, second));
    assert_eq!(first[0], "#{[2]}");
    assert_eq!(first[9], "#{[[\"milk\"]]}");
}

#[test]
fn hidden_values_between_visible_ones_change_no_error() {
    // One call fails on the smaller visible sizes, and one on 200.
    let query = Edn::string(
        r#"[:find ?n ?x ?y :where [?e :todo/size ?n] [(>= ?n 100)] [(< ?n 999)]
            [(- ?n 200) ?d] [(quot 1 ?d) ?x] [(- 200 ?n) ?i] [(subs "" ?i) ?y]]"#,
    );
    let observe = |hidden: u32| {
        let own = |size| format!(r#"{{:todo/list [:list/name "home"] :todo/size {size}}}"#);
        let own = [100, 101, 200, 201].map(own).concat();
        let db = commit(&todos(), &format!("[{own} {}]", format!("{{:todo/size {hidden}}}").repeat(5_000)));
        let db = index(&db);
        let ana = [Argument::Db(for_ana(&db, &db))];
        answer(&Prepared::new(&query, &ana).unwrap(), &ana, QueryCtx::default()).unwrap_err().code()
    };
    assert_eq!([observe(150), observe(500)], [Code::DivisionByZero; 2]);
}

#[test]
fn hidden_values_change_no_plan() {
    // The function fails on a visible row, unless the last pattern comes first and has no rows.
    let probe = |clauses: &str| {
        let query = format!(
            r#"[:find ?z :where [?m :todo/key "1"] [?m :todo/title ?t] [(subs ?t 99) ?z] {clauses}]"#
        );
        Edn::string(query)
    };
    let queries = [
        "[?z :todo/size 73125]",
        "[?z :todo/size ?n] [(> ?n 73124)]",
        "[?z :todo/key \"k73125\"]",
        "[?z :todo/title \"t73125\"]",
        "[?z :todo/title ?u] [(> ?u \"t73124\")]",
    ]
    .map(probe);
    let observe = |n: u32, layout: fn(&Db) -> Db| {
        let todo = |i: u32| format!(r#"{{:todo/key "k{}" :todo/title "t{n}" :todo/size {n}}}"#, n + i);
        let db = layout(&commit(&todos(), &format!("[{}]", String::from_iter((0..40).map(todo)))));
        let (whole, ana) = ([Argument::Db(db.clone())], [Argument::Db(for_ana(&db, &db))]);
        queries.each_ref().map(|query| {
            // An unrestricted run leaves its plan in the cache.
            let prepared = Prepared::new(query, &whole).unwrap();
            prepared.explain(&whole, None).unwrap();
            let result = answer(&prepared, &ana, QueryCtx::default()).map(|result| result.to_string());
            format!("{result:?} {:?}", prepared.explain(&ana, None).unwrap())
        })
    };
    for layout in [Db::clone as fn(&Db) -> Db, index] {
        assert_eq!(observe(73125, layout), observe(50000, layout));
    }
}

#[test]
fn restricted_estimates_follow_the_schema() {
    let todo = |i: u32| format!(r#"{{:todo/key "k{i}" :todo/size 7}}"#);
    let db = commit(&todos(), &format!("[{}]", String::from_iter((0..998).map(todo))));
    let id = |name| db.schema().attribute_of(&annals_db::Keyword::new(name)).unwrap().id;
    let (ana, key, size, seven) = (for_ana(&db, &db), id("todo/key"), id("todo/size"), Value::Long(7));
    let ranges = [
        Range::attr(size),
        Range::entity_attr(EntityId(1), size),
        Range::attr_value(key, Value::String("none".into())),
        Range::attr_value(size, seven.clone()),
        Range::attr_values(size, Bound::Excluded(seven.clone()), Bound::Unbounded),
    ];
    assert_eq!(ranges.map(|range| ana.count(&range).unwrap()), [1000, 1, 1, 10, 250]);
    assert_eq!((ana.count_value(size, &seven.as_ref()), ana.some_values(size, 9)), (None, Vec::new()));
    let greatest = "[:find ?n :where [?e :todo/size ?n] :order-by [[?n :desc]] :limit 1]";
    assert_eq!(outcome(&ana, greatest), "[[2]]");
}

#[test]
fn a_shared_prepared_query_does_not_reveal_a_hidden_attribute_key() {
    let db = commit(&todos(), r#"[[:db/add :todo/size :todo/key "note"]]"#);
    let query = Edn::string("[:find ?e :where [?e [:todo/key \"note\"]]]");
    let prepared = Prepared::new(&query, &[Argument::Db(db.clone())]).unwrap();
    let args = [Argument::Db(for_ana(&db, &db))];
    assert_eq!(answer(&prepared, &args, QueryCtx::default()).unwrap_err().code(), Code::NotAnEntity);
}

#[test]
fn only_the_schema_and_instants_are_public() {
    let db = commit(
        &todos(),
        r#"[{:db/id :todo/size :db/doc "in hours" :todo/title "on an attribute"}
            {:db/ident :todo/first :db/doc "on data" :todo/title "on an ident"}]"#,
    );
    let nobody = restrict(&db, &db, "", "{}").unwrap();
    let keys = |e: &str| outcome(&nobody, &format!("[:find [?k ...] :where [{e} ?a] [?a :db/ident ?k]]"));
    assert_eq!(keys(":todo/size"), "[:db/cardinality :db/doc :db/ident :db/index :db/valueType]");
    assert_eq!([keys(":todo/first"), keys(":app/read?")], ["[:db/ident]"; 2]);
    assert_eq!(outcome(&nobody, "[:find (count ?tx) . :where [?tx :db/txInstant]]"), "3");
    let by_id =
        "[:find ?i :where [[:annals.tx/id #uuid \"00000000-0000-0000-0000-000000000002\"] :db/txInstant ?i]]";
    assert_ne!(outcome(&db, by_id), "#{}");
    assert_eq!(outcome(&nobody, by_id), "#{}");
    assert_eq!(outcome(&nobody, "[:find ?id :where [_ :annals.tx/id ?id]]"), "#{}");
    assert!(nobody.transaction_by_client_id(2).unwrap().is_none());
}

#[test]
fn scans_of_many_batches_show_exactly_the_visible_rows() {
    const TODOS: usize = 5000;
    let todo = |i: usize| {
        let list = if i.is_multiple_of(7) { "home" } else { "work" };
        format!(r#"{{:todo/list [:list/name "{list}"] :todo/title "{list}" :todo/size {i}}}"#)
    };
    let db = commit(
        &commit(&todos(), &format!("[{}]", String::from_iter((1..=TODOS).map(todo)))),
        r#"[{:db/ident :app/titled? :db/fn {:params [?e [?t ...]] :where [[?e :todo/title ?t]]}}
            {:db/ident :app/in? :db/fn {:params [?e ?n] :where [[?e :todo/list ?l] [?l :list/name ?n]]}}
            {:db/ident :app/like? :db/fn {:params [?e] :where [[?e :todo/title ?t] [(re-find #regex "m" ?t)]]}}]"#,
    );
    let expected = format!("[{} {}]", (0..=TODOS).step_by(7).sum::<usize>() + 2, TODOS / 7 + 1);
    for db in [&db, &index(&db)] {
        for read in [MEMBER, r#"(app/titled? ?e ["home" "milk"])"#, r#"(app/in? ?e "home")"#, "app/like?"] {
            // Repeated reads change the layout of the attributes.
            for _ in 0..3 {
                let ana = restrict(db, db, read, "{:sub \"ana\"}").unwrap();
                let found = outcome(&ana, "[:find [(sum ?n) (count ?e)] :where [?e :todo/size ?n]]");
                assert_eq!(found, expected, "{read}");
            }
        }
    }
}

#[test]
fn excised_data_stays_hidden() {
    let db = commit(&todos(), r#"[{:db/excise [:todo/key "1"] :db.excise/attrs [:todo/title]}]"#);
    let ana = for_ana(&db, &db);
    assert_eq!(outcome(&ana.history(), TITLES), "[]");
    assert_eq!(outcome(&ana, "[:find [?n ...] :where [_ :todo/size ?n]]"), "[2]");
}

#[test]
fn claims_are_values_identifiers_or_collections_and_fail_closed() {
    let db = commit(
        &todos(),
        r#"[{:db/ident :app/in? :db/fn {:params [?e ?l] :where [[?e :todo/list ?l]]}}
            {:db/ident :app/any? :db/fn {:params [?e [?n ...]] :where [[?e :todo/list ?l] [?l :list/name ?n]]}}
            {:db/ident :app/not? :db/fn {:params [?e ?l] :where [(not [?e :todo/list ?l])]}}
            {:db/ident :app/own? :db/fn {:params [?e ?p] :where [[(subs ?p 4) ?s] [?u :user/id ?s]
                                                                 [?e :todo/list ?l] [?l :list/member ?u]]}}
            {:db/ident :app/part? :db/fn {:params [?e] :where [[?e :todo/size ?n] [(quot 8 ?n)]]}}]"#,
    );
    let (home, both) = ("[\"milk\"]", "[\"milk\" \"report\"]");
    for (read, claims, titles) in [
        ("(app/in? ?e ?claim/l)", r#"{:l [:list/name "home"]}"#, home),
        ("(app/in? ?e ?claim/l)", r#"{:l [:list/name "none"]}"#, "[]"),
        ("(app/in? ?e ?claim/l)", r#"{:l "home"}"#, "[]"),
        ("(app/in? ?e ?claim/l)", "{:l {:a 1.5}}", "[]"),
        ("(app/in? ?e ?claim/l)", "{:l #other/tag 1}", "[]"),
        ("(app/not? ?e ?claim/l)", "{}", "[]"),
        ("(app/not? ?e ?claim/l)", "{:l nil}", "[]"),
        ("(app/not? ?e ?claim/l)", "{:l true}", "[]"),
        ("(app/any? ?e ?claim/l)", r#"{:l ["home" "work" "none"]}"#, both),
        ("(app/any? ?e ?claim/l)", r#"{:l ["home" 7]}"#, home),
        ("(app/any? ?e ?claim/l)", "{:l []}", "[]"),
        ("(app/any? ?e ?claim/l)", r#"{:l "home"}"#, "[]"),
        (MEMBER, "{:sub 7}", "[]"),
        ("(app/own? ?e ?principal)", "{}", home),
        (r#"(app/in? ?e ?claim/l) (app/in? ?e [:list/name "home"]) (app/any? ?e ["work"])"#, "{}", both),
        ("(= ?claim/role \"auditor\")", r#"{:role "auditor"}"#, both),
        // The predicate divides by zero on the other entity.
        ("app/part?", "{}", home),
    ] {
        assert_eq!(outcome(&restrict(&db, &db, read, claims).unwrap(), TITLES), titles, "{read} {claims}");
    }
}

#[test]
fn an_invalid_policy_is_denied_without_its_cause() {
    let db = commit(
        &todos(),
        r#"[{:db/ident :app/typo? :db/fn {:params [?e ?s] :where [[?e :todo/typo] [?e :todo/key ?s]]}}]"#,
    );
    let (policies, ana) = (Policies::default(), actor("{:sub \"ana\"}"));
    for (read, cause) in [
        ("(app/missing? ?e)", Code::UnknownFunction),
        ("(app/read? ?e)", Code::ArgsMismatch),
        ("(app/read? ?e ?sub)", Code::InvalidView),
        ("(app/read? ?e [:user/id ?claim/sub])", Code::InvalidView),
        ("app/titles", Code::NotADataFunction),
        ("(app/typo? ?e ?claim/sub)", Code::NotAnEntity),
    ] {
        let read = read_all(read).unwrap();
        let error = policies.restrict(&db, &db, &read, &ana).err().expect("it is denied");
        assert_eq!((error.code(), error.details()), (Code::PolicyDenied, &[][..]));
        assert_eq!(policies.verdicts(&read[0], &db, &db, None, &ana, &[]).unwrap_err().code(), cause);
    }
}

#[test]
fn a_changed_function_applies_at_once() {
    let (policies, ana, read) = (Policies::default(), actor("{:sub \"ana\"}"), read_all(MEMBER).unwrap());
    let titles = |db: &Db| outcome(&policies.restrict(db, db, &read, &ana).unwrap(), TITLES);
    let define = |db: &Db, name: &str, clause: &str| {
        commit(db, &format!("[{{:db/ident :app/{name} :db/fn {{:params [?e ?sub] :where [{clause}]}}}}]"))
    };
    let first = todos();
    let inner = define(&first, "inner?", "[?e :todo/size 0]");
    let outer = define(&inner, "read?", "[(app/inner? ?e ?sub)]");
    let branches = ["[?e :todo/size 2]", "[?e :todo/size]"].map(|clause| define(&outer, "inner?", clause));
    let seen = [&first, &outer, &branches[0], &branches[1], &first].map(titles);
    assert_eq!(seen, ["[\"milk\"]", "[\"report\"]", "[\"milk\"]", "[\"milk\" \"report\"]", "[\"milk\"]"]);
}

#[test]
fn a_predicate_reads_the_states_before_and_after() {
    let before = commit(
        &todos(),
        "[{:db/ident :app/grows? :db/fn {:params [?e]
           :where [[$before ?e :todo/size ?old] [$after ?e :todo/size ?new] [(< ?old ?new)]]}}]",
    );
    let after = commit(&before, r#"[{:todo/key "1" :todo/size 1} {:todo/key "2" :todo/size 1}]"#);
    let size = after.schema().attribute_of(&annals_db::Keyword::new("todo/size")).unwrap().id;
    let (sizes, grows) = (datoms(&after, &Range::attr(size)), read_one("app/grows?").unwrap());
    let verdicts =
        |around| Policies::default().verdicts(&grows, &before, &after, around, &actor("{}"), &sizes);
    assert_eq!(verdicts(Some((&before, &after))).unwrap(), [false, true]);
    assert_eq!(verdicts(None).unwrap(), [false, false]);
    assert!(outcome(&after, "[:find ?e :where [?e :todo/key] [(app/grows? ?e)]]").contains("only a policy"));
}
