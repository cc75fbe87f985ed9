//! What a change costs, counted in evaluations, rows and keys. Also the limits, and the reports of `explain`.

use std::sync::{Arc, LazyLock};

use annals_db::reads::Recorder;
use annals_db::{Db, Options};
use annals_edn::Code;
use annals_live::{Context, Limits, Report, explain};

use crate::client::Session;
use crate::spec::{Kind, Lens, Observed, Spec};
use crate::timeline::Timeline;

const SCHEMA: &str = "[
 {:db/ident :user/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/member :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :list/item :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :todo/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :todo/list :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :todo/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :todo/done :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :note/todo :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :app/read? :db/fn {:params [?e ?sub]
   :where [[?u :user/id ?sub]
           (or-join [?e ?u] (and [?e :todo/list ?l] [?l :list/member ?u]) [?e :list/member ?u])]}}]";

const TITLES: &str = "[:find ?e ?t :in $ ?l :where [?e :todo/list ?l] [?e :todo/title ?t]]";
const ITEMS: &str = "[:find ?e :in $ ?id :where [?l :list/id ?id] [?e :todo/list ?l]]";
const FIRST_LIST: &str = "[:list/id 0]";

const LARGE: usize = 20_000;
/// The most rows and the most keys that the evaluation of one slice of 100 rows may read.
const SLICE_READS: usize = 1_000;

/// `todos` items, dealt to `lists` lists in turn. User 1 is a member of all lists.
fn lists(lists: usize, todos: usize) -> Timeline {
    let mut timeline = Timeline::of(Options::default(), &[SCHEMA, "[{:user/id 1} {:user/id 2}]"]);
    let list = |id| format!("{{:list/id {id} :list/member [[:user/id 1]]}}");
    timeline.commit(&format!("[{}]", (0..lists).map(list).collect::<String>()));
    for first in (0..todos).step_by(1000) {
        let some: String = (first..todos.min(first + 1000)).map(|id| todo(id, id % lists)).collect();
        timeline.commit(&format!("[{some}]"));
    }
    timeline.index();
    timeline
}

fn todo(id: usize, list: usize) -> String {
    format!(
        "{{:db/id \"{id}\" :todo/id {id} :todo/list [:list/id {list}] :todo/title \"t{id}\" :todo/done false}}
         [:db/add [:list/id {list}] :list/item \"{id}\"]"
    )
}

/// Asserts that an edit, an insertion, a removal and `more` each evaluate one slice of a large result.
fn assert_one_slice(spec: Spec, more: &[&str]) {
    static DB: LazyLock<Db> = LazyLock::new(|| lists(1, LARGE).db);
    let (mut timeline, slice_rows) = (Timeline::at(DB.fork()), Limits::default().slice_rows);
    let mut session = Session::new(&timeline.db, Limits::default());
    session.subscribe(spec);
    session.follow(&timeline.db);
    assert_eq!(session.subscriptions[0].answer.slices(), LARGE / slice_rows);
    session.context.query.limits.datoms = SLICE_READS as u64;
    let (edit, insertion) = (r#"[{:todo/id 7777 :todo/title "new"}]"#, format!("[{}]", todo(LARGE, 0)));
    for text in [edit, &insertion, "[[:db/retractEntity [:todo/id 12345]]]"].iter().chain(more) {
        timeline.commit(text);
        let recorder = Arc::new(Recorder::new(usize::MAX));
        session.follow_with(&timeline.db, |evaluation, context| {
            evaluation.definition().state().recorder = Some(recorder.clone());
            evaluation.run(context).expect("nothing interrupts it");
            let mut state = evaluation.definition().state();
            (state.recorder, state.runs) = (None, 0);
        });
        let subscription = &session.subscriptions[0];
        assert_eq!(subscription.answer.error().map(ToString::to_string), None, "{text}");
        assert_eq!(subscription.definition.state().runs, 1, "{text}");
        assert!(
            (slice_rows..=SLICE_READS).contains(&recorder.count()),
            "{} keys for {text}",
            recorder.count()
        );
        assert!((1..=4).contains(&subscription.edits), "{} edits for {text}", subscription.edits);
    }
    timeline.commit("[{:user/id 3}]");
    assert_eq!(session.follow(&timeline.db), 0);
    let (subscription, db) = (&session.subscriptions[0], &timeline.db);
    assert!(subscription.outcome() == subscription.spec().fresh(db, Default::default()));
}

#[test]
fn a_list_by_argument_evaluates_one_slice() {
    assert_one_slice(Spec::new(Kind::Query, TITLES, FIRST_LIST), &[]);
}

#[test]
fn a_list_through_a_join_evaluates_one_slice() {
    let query = "[:find ?e ?t :in $ ?id
                  :where [?u :user/id ?id] [?l :list/member ?u] [?e :todo/list ?l] [?e :todo/title ?t]]";
    assert_one_slice(Spec::new(Kind::Query, query, "1"), &[]);
}

#[test]
fn a_many_valued_list_evaluates_one_slice() {
    let query = "[:find ?e ?t :in $ ?id :where [?l :list/id ?id] [?l :list/item ?e] [?e :todo/title ?t]]";
    assert_one_slice(Spec::new(Kind::Query, query, "0"), &[]);
}

#[test]
fn a_pull_through_a_reverse_reference_evaluates_one_slice() {
    let query =
        "[:find (pull ?e [:todo/title {:note/_todo [:note/text]}]) :in $ ?l :where [?e :todo/list ?l]]";
    let note = r#"[{:note/todo [:todo/id 500] :note/text "soon"}]"#;
    assert_one_slice(Spec::new(Kind::Query, query, FIRST_LIST), &[note]);
}

#[test]
fn a_scope_evaluates_one_slice() {
    assert_one_slice(Spec::new(Kind::Scope(None), ITEMS, "0"), &[]);
}

#[test]
fn a_scope_with_a_pattern_evaluates_one_slice() {
    let scope = Spec::new(Kind::Scope(Some("[:db/id {:note/_todo [:db/id :note/text]}]")), ITEMS, "0");
    assert_one_slice(scope, &[r#"[{:note/todo [:todo/id 500] :note/text "soon"}]"#]);
}

fn as_member() -> Lens {
    Lens { policy: Some("(app/read? ?e ?claim/sub)"), ..Lens::default() }
}

#[test]
fn a_list_under_a_membership_policy_evaluates_one_slice() {
    assert_one_slice(Spec::new(Kind::Query, TITLES, FIRST_LIST).through(as_member()), &[]);
}

#[test]
fn a_scope_under_a_membership_policy_evaluates_one_slice() {
    assert_one_slice(Spec::new(Kind::Scope(None), ITEMS, "0").through(as_member()), &[]);
}

#[test]
fn a_change_touches_one_of_many_subscriptions_that_share_a_constant() {
    let query = "[:find ?e ?t :in $ ?id
                  :where [?e :todo/done false] [?e :todo/title ?t] [?e :todo/list ?l] [?l :list/id ?id]]";
    let mut timeline = lists(1000, 10_000);
    let mut session = Session::new(&timeline.db, Limits::default());
    (0..1000).for_each(|id| session.subscribe(Spec::new(Kind::Query, query, &id.to_string())));
    assert_eq!(session.follow(&timeline.db), 1000);
    for (text, changed) in [
        (r#"[{:todo/id 4321 :todo/title "new"}]"#, &[321][..]),
        ("[{:todo/id 5007 :todo/done true}]", &[7]),
        ("[{:todo/id 5007 :todo/done false}]", &[7]),
        (&format!("[{}]", todo(10_000, 42)), &[42]),
        ("[{:todo/id 1 :todo/list [:list/id 2]}]", &[1, 2]),
        (r#"[{:todo/id 10001 :todo/title "in no list" :todo/done false}]"#, &[]),
        (r#"[{:note/todo [:todo/id 1] :note/text "not read"}]"#, &[]),
    ] {
        timeline.commit(text);
        assert_eq!(session.follow(&timeline.db), changed.len(), "{text}");
        assert_eq!(Vec::from_iter((0..1000).filter(|at| session.subscriptions[*at].edits > 0)), changed);
    }
    session.assert_fresh();
}

#[test]
fn an_aggregate_is_not_evaluated_for_other_data() {
    let mut timeline = lists(2, 1000);
    let mut session = Session::new(&timeline.db, Limits::default());
    session.subscribe(Spec::new(
        Kind::Query,
        "[:find (count ?e) :in $ ?l :where [?e :todo/list ?l]]",
        FIRST_LIST,
    ));
    session.follow(&timeline.db);
    for (list, evaluations) in [(1, 0), (0, 1)] {
        timeline.commit(&format!("[{}]", todo(1000 + list, list)));
        assert_eq!(session.follow(&timeline.db), evaluations);
    }
    assert_eq!(session.subscriptions[0].outcome(), Ok(vec!["[501]".to_owned()]));
}

#[test]
fn a_subscription_beyond_a_limit_names_it_and_recovers() {
    let defaults = Limits { slice_rows: 10, ..Limits::default() };
    let cases =
        [(Limits { rows: 120, ..defaults }, "live.rows"), (Limits { reads: 150, ..defaults }, "live.reads")];
    for (limits, setting) in cases {
        let mut timeline = lists(1, 100);
        let mut session = Session::new(&timeline.db, limits);
        session.subscribe(Spec::new(Kind::Query, TITLES, FIRST_LIST));
        session.follow(&timeline.db);
        session.assert_fresh();
        timeline.commit(&format!("[{}]", (100..200).map(|id| todo(id, 0)).collect::<String>()));
        session.follow(&timeline.db);
        let error = session.subscriptions[0].answer.error().expect("it is over the limit");
        assert_eq!(error.code(), Code::RowsBudgetExceeded);
        assert!(error.to_string().contains(setting), "{error}");
        let removal = |id| format!("[:db/retractEntity [:todo/id {id}]]");
        timeline.commit(&format!("[{}]", (100..200).map(removal).collect::<String>()));
        session.follow(&timeline.db);
        session.assert_fresh();
        assert_eq!(session.subscriptions[0].answer.rows(), 100);
    }
}

fn report(query: &str) -> Report {
    let definition = Observed::new(Spec::new(Kind::Query, query, FIRST_LIST));
    let context = Context { limits: Limits { slice_rows: 100, ..Limits::default() }, ..Context::default() };
    explain(&definition, &lists(2, 2000).db, &context).expect("the query is valid")
}

/// Asserts the lines of the text from the cost of a change on, and the `:change` entry of the data.
fn assert_report(query: &str, size: &str, lines: &str, change: &str) {
    let report = report(query);
    let (text, data) = (report.to_string(), report.to_edn());
    println!("{text}\n{data}");
    assert!(text.contains(&format!("\nsubscription: {size}, about ")), "{text}");
    assert!(text.ends_with(lines), "{text}");
    assert_eq!(data.get("change").map(ToString::to_string).as_deref(), Some(change));
    assert!(data.get("plan").is_some() && data.get("watches").is_some(), "{data}");
}

#[test]
fn explain_describes_a_sliced_list() {
    let lines = "a change evaluates each slice that read it (up to 100 rows, 102 keys)
watches:
  :list/id: 10 values
  :todo/list: 10 ranges
  :todo/title: 1000 entities
";
    assert_report(TITLES, "1000 rows in 10 slices", lines, "{:rows 100 :reads 102 :evaluates :slice}");
}

#[test]
fn explain_describes_an_aggregate() {
    let lines = "a change evaluates the whole result (1 row, 2 keys), because it has an aggregate
watches:
  :list/id: 1 value
  :todo/list: 1 value
";
    let query = "[:find (count ?e) :in $ ?l :where [?e :todo/list ?l]]";
    assert_report(
        query,
        "1 row in 1 slice",
        lines,
        "{:rows 1 :reads 2 :evaluates :result :reason :aggregate}",
    );
}

#[test]
fn explain_describes_the_first_rows_of_an_order() {
    let lines = "a change evaluates the whole result (5 rows, 1002 keys), because it has a limit or an offset
watches:
  :list/id: 1 value
  :todo/list: 1 value
  :todo/title: 1000 entities
";
    let query = "[:find ?e ?t :in $ ?l :order-by ?t :limit 5 :where [?e :todo/list ?l] [?e :todo/title ?t]]";
    assert_report(
        query,
        "5 rows in 1 slice",
        lines,
        "{:rows 5 :reads 1002 :evaluates :result :reason :limit}",
    );
}

#[test]
fn a_write_without_its_words_does_not_evaluate_a_search() {
    let mut timeline = lists(1, 10);
    let mut session = Session::new(&timeline.db, Limits::default());
    let query = "[:find ?t ?score :in $ ?search :where [(fulltext $ :todo/title ?search) [[_ ?t _ ?score]]]]";
    for search in [r#""fox -dog""#, r#"{:search "run" :language :english}"#] {
        session.subscribe(Spec::new(Kind::Query, query, search));
    }
    session.follow(&timeline.db);
    for (title, evaluations) in [("a dog", 0), ("FOX!", 1), ("running", 2), ("foxes", 1), ("runner", 0)] {
        timeline.commit(&format!("[{{:todo/id 1 :todo/title {title:?}}}]"));
        assert_eq!(session.follow(&timeline.db), evaluations, "{title}");
        session.assert_fresh();
    }
}
