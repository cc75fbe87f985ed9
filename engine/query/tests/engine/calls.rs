//! Several calls of stored functions in one transaction never lose an update.

use annals_db::{Db, Incarnation, Options};
use annals_edn::{Error, read_one};
use annals_query::Datalog;
use annals_query::policy::{Policies, Policy};
use annals_seeds::{scaled, seeds};

use crate::policies::{actor, commit, try_commit};
use crate::random::Random;
use crate::support::{answer, context, index};

const SCHEMA: &str = r#"[
 {:db/ident :account/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :account/balance :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :account/tags :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :line/account :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :line/amount :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :account/payees :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :account/lines :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
 {:db/ident :slot/room :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :slot/hour :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :slot/key :db/valueType :db.type/tuple :db/tupleAttrs [:slot/room :slot/hour]
  :db/cardinality :db.cardinality/one :db/index true}]"#;

const FUNCTIONS: &str = r#"[
 {:db/ident :f/transfer
  :db/fn {:params [?from ?to ?amount]
          :where [[?from :account/balance ?a] [(- ?a ?amount) ?a2] [?to :account/balance ?b] [(+ ?b ?amount) ?b2]]
          :tx [[:db/cas ?from :account/balance ?a ?a2] [:db/cas ?to :account/balance ?b ?b2]]}}
 {:db/ident :f/add
  :db/fn {:params [?e ?by] :where [[(get-else $ ?e :account/balance 0) ?n] [(+ ?n ?by) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/set :db/fn {:params [?e ?n] :tx [[:db/add ?e :account/balance ?n]]}}
 {:db/ident :f/swap :db/fn {:params [?e ?old ?new] :tx [[:db/cas ?e :account/balance ?old ?new]]}}
 {:db/ident :f/book
  :db/fn {:params [?hour] :new [?slot] :tx [{:db/id ?slot :slot/hour ?hour}] :else {:message "it is taken"}
          :where [[(- ?hour 2) ?from] [(+ ?hour 2) ?to]
                  (not-join [?from ?to] [_ :slot/hour ?other] [(< ?from ?other)] [(< ?other ?to)])]}}
 {:db/ident :f/book-room
  :db/fn {:params [?room ?hour] :where [[(tuple ?room ?hour) ?key] (not [_ :slot/key ?key])]
          :tx [{:slot/room ?room :slot/hour ?hour}]}}
 {:db/ident :f/tag-rich
  :db/fn {:params [?least] :where [[?e :account/balance ?n] [(>= ?n ?least)]] :tx [[:db/add ?e :account/tags "rich"]]}}
 {:db/ident :f/tag :db/fn {:params [?e] :tx [[:db/add ?e :account/tags "x"]]}}
 {:db/ident :f/untag :db/fn {:params [?e] :tx [[:db/patch ?e {:account/tags []}]]}}
 {:db/ident :f/delete :db/fn {:params [?e] :tx [[:db/retractEntity ?e]]}}
 {:db/ident :f/delete-lines :db/fn {:params [?e] :where [[?l :line/account ?e]] :tx [[:db/retractEntity ?l]]}}
 {:db/ident :f/close :db/fn {:params [?e] :tx [[:f/delete-lines ?e] [:db/retractEntity ?e]]}}
 {:db/ident :f/add-twice
  :db/fn {:params [?e] :where [[?e :account/balance ?n] [(inc ?n) ?m]] :tx [[:f/add ?e 1] [:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/add-to-new :db/fn {:new [?e] :tx [[:f/add ?e 1] [:f/add ?e 1]]}}
 {:db/ident :f/open :db/fn {:params [?no] :tx [{:account/no ?no :account/tags "new"} [:f/fund ?no]]}}
 {:db/ident :f/fund :db/fn {:params [?no] :tx [{:account/no ?no :account/balance 5}]}}
 {:db/ident :f/stamp
  :db/fn {:params [?e] :where [[?e :account/balance] [(basis-t $) ?t] [(inc ?t) ?n]]
          :tx [{:line/amount ?n}]}}
 {:db/ident :f/transfers
  :db/fn {:params [[[?from ?to ?amount]]]
          :where [[?from :account/balance ?a] [(- ?a ?amount) ?a2] [?to :account/balance ?b] [(+ ?b ?amount) ?b2]]
          :tx [{:db/id ?from :account/balance ?a2} {:db/id ?to :account/balance ?b2}]}}
 {:db/ident :f/pay-by-calls
  :db/fn {:params [?from [?to ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] [:f/add ?to ?x]]}}
 {:db/ident :f/pay-constant
  :db/fn {:params [?from [?to ...]]
          :where [[?from :account/balance ?a] [(- ?a 30) ?a2] [?to :account/balance ?b] [(+ ?b 30) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2]]}}
 {:db/ident :f/pay-by-lines
  :db/fn {:params [?from [?to ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2] [(dec ?x) ?net]]
          :tx [[:db/add ?from :account/balance ?a2] {:line/account ?to :line/amount ?net}]}}
 {:db/ident :f/pay-constant-by-calls
  :db/fn {:params [?from [?to ...]] :where [[?from :account/balance ?a] [(- ?a 30) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] [:f/add ?to 30]]}}
 {:db/ident :f/pay-by-new-lines
  :db/fn {:params [?from [?to ...] ?x] :new [?l] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:db/id ?l :line/account ?to :line/amount ?x}]}}
 {:db/ident :f/pay-by-keys
  :db/fn {:params [?from [?no ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:line/account {:account/no ?no} :line/amount ?x}]}}
 {:db/ident :f/pay-total
  :db/fn {:params [?from ?items]
          :where [[(q [:find (sum ?x) . :with ?to :in [[?to ?x]]] ?items) ?total] [(identity ?items) [[?to ?x]]]
                  [?from :account/balance ?a] [(- ?a ?total) ?a2] [?to :account/balance ?b] [(+ ?b ?x) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2] {:line/account ?to :line/amount ?x}]}}
 {:db/ident :f/pay-each
  :db/fn {:params [?from ?all ?x]
          :where [[(count ?all) ?n] [(* ?n ?x) ?total] [(identity ?all) [?to ...]]
                  [?from :account/balance ?a] [(- ?a ?total) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] [:f/add ?to ?x]]}}
 {:db/ident :f/pay-request
  :db/fn {:params [?from ?request]
          :where [[(get ?request :amount) ?x] [(get ?request :to) [?to ...]]
                  [?from :account/balance ?a] [(- ?a ?x) ?a2] [?to :account/balance ?b] [(+ ?b ?x) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2]]}}
 {:db/ident :f/split
  :db/fn {:params [?from ?all ?pot]
          :where [[(count ?all) ?n] [(quot ?pot ?n) ?x] [(identity ?all) [?to ...]]
                  [?from :account/balance ?a] [(- ?a ?x) ?a2] [?to :account/balance ?b] [(+ ?b ?x) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2]]}}
 {:db/ident :f/check-out
  :db/fn {:params [?from ?no ?total [?item ...]] :where [[?from :account/balance ?a] [(- ?a ?total) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2]
               {:account/no ?no :line/amount ?total :account/payees [{:account/no ?item}]}]}}
 {:db/ident :f/pay-by-nested-lines
  :db/fn {:params [?from [?no ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:account/no ?no :account/lines [{:line/account ?from :line/amount ?x}]}]}}
 {:db/ident :f/check-out-by-ids
  :db/fn {:params [?from ?no ?total [?item ...]] :where [[?from :account/balance ?a] [(- ?a ?total) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:account/no ?no :line/amount ?total :account/payees ?item}]}}
 {:db/ident :f/number-block
  :db/fn {:params [?counter ?size]
          :where [[?counter :account/balance ?n] [(+ ?n ?size) ?next] [(range ?size) [?i ...]] [(+ ?n ?i) ?number]]
          :tx [[:db/add ?counter :account/balance ?next] {:line/account ?counter :line/amount ?number}]}}
 {:db/ident :f/give-tickets
  :db/fn {:params [?from [?to ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2] [(range ?x) [?i ...]]]
          :tx [[:db/add ?from :account/balance ?a2] {:line/account ?to :line/amount ?i}]}}
 {:db/ident :f/add-to-each :db/fn {:params [[?to ...] ?x] :tx [[:f/add ?to ?x]]}}
 {:db/ident :f/share
  :db/fn {:params [?from ?all ?pot] :where [[(count ?all) ?n] [(quot ?pot ?n) ?x] [(- ?pot) ?debit]]
          :tx [[:f/add ?from ?debit] [:f/add-to-each ?all ?x]]}}
 {:db/ident :f/pay-by-pairs
  :db/fn {:params [?from ?all ?x]
          :where [[(count ?all) ?n] [(repeat ?n ?x) ?xs] [(map vector ?all ?xs) [[?to ?amount]]]
                  [?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] [:f/add ?to ?amount]]}}
 {:db/ident :f/pay-by-computed-lines
  :db/fn {:params [?from ?no ?x [?line ...]]
          :where [[(assoc ?line :line/amount ?x) ?l] [?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:account/no ?no :account/lines ?l}]}}
 {:db/ident :f/pay-new-accounts
  :db/fn {:params [?from [?no ...] ?x] :where [[?from :account/balance ?a] [(- ?a ?x) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:line/amount ?x :line/account {:account/no ?no :account/tags "new"}}]}}
 {:db/ident :f/check-out-by-lines
  :db/fn {:params [?from ?no ?total [?hour ...]] :where [[?from :account/balance ?a] [(- ?a ?total) ?a2]]
          :tx [[:db/add ?from :account/balance ?a2] {:slot/hour ?hour :line/account {:account/no ?no :line/amount ?total}}]}}
 {:db/ident :f/number-ones
  :db/fn {:params [?counter [?to ...]] :new [?l] :where [[?counter :account/balance ?n] [(+ ?n 1) ?next]]
          :tx [[:db/add ?counter :account/balance ?next] {:db/id ?l :line/account ?to :line/amount 1}]}}
 {:db/ident :f/number-lines
  :db/fn {:params [?counter [?to ...] ?step] :where [[?counter :account/balance ?n] [(+ ?n ?step) ?next]]
          :tx [[:db/add ?counter :account/balance ?next] {:line/account ?to :line/amount ?next}]}}
 {:db/ident :f/each-map
  :db/fn {:params [[?t ...]] :where [[(get ?t :from) ?from] [(get ?t :to) ?to] [(get ?t :amount) ?x]]
          :tx [[:f/transfer ?from ?to ?x]]}}
 {:db/ident :f/post-by-calls
  :db/fn {:where [[?l :line/account ?e] [?l :line/amount ?x]] :tx [[:f/add ?e ?x]]}}
 {:db/ident :f/tag-by-lines :db/fn {:where [[?l :line/account ?e]] :tx [[:f/tag ?e]]}}
 {:db/ident :f/count-once
  :db/fn {:params [?no] :where [[?e :account/no ?no] [?l :line/account ?e]]
          :tx [[:db/add ?l :line/amount 0] [:f/add ?e 1]]}}
 {:db/ident :f/add-by-keys :db/fn {:params [[?no ...]] :where [[?e :account/no ?no]] :tx [[:f/add ?e 1]]}}
 {:db/ident :f/visits
  :db/fn {:params [[?no ...]] :where [[?e :account/no ?no] [?e :account/balance ?n] [(inc ?n) ?m]] :tx [[:f/set ?e ?m]]}}
 {:db/ident :f/charge-both
  :db/fn {:params [?x ?y] :where [[?x :account/balance ?a] [(dec ?a) ?a2] [?y :account/balance ?b] [(dec ?b) ?b2]]
          :tx [[:db/add ?x :account/balance ?a2] [:db/add ?y :account/balance ?b2]]}}
 {:db/ident :f/post
  :db/fn {:where [[?l :line/account ?e] [?l :line/amount ?x] [?e :account/balance ?n] [(+ ?n ?x) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/raise
  :db/fn {:where [[?l :line/account ?e] [?l :line/amount] [?e :account/balance ?n] [(* ?n 2) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/at-least
  :db/fn {:params [[[?e ?least]]] :where [[?e :account/balance ?n] [(max ?n ?least) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/order
  :db/fn {:params [?counter [?amount ...]] :new [?line]
          :where [[?counter :account/balance ?n] [(inc ?n) ?next] [(+ ?n ?amount) ?total]]
          :tx [[:db/cas ?counter :account/balance ?n ?next] {:db/id ?line :line/amount ?total}]}}
 {:db/ident :f/each :db/fn {:params [[[?from ?to ?amount]]] :tx [[:f/transfer ?from ?to ?amount]]}}
 {:db/ident :f/pay
  :db/fn {:params [?from [?to ...] ?amount]
          :where [[?from :account/balance ?a] [(- ?a ?amount) ?a2] [?to :account/balance ?b] [(+ ?b ?amount) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2]]}}
 {:db/ident :f/charge
  :db/fn {:params [[?order ...]] :where [[(get ?order :payer) ?e] [?e :account/balance ?n] [(dec ?n) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/post-by-rule
  :db/fn {:rules [[(line ?e ?l ?x) [?l :line/account ?e] [?l :line/amount ?x]]]
          :where [(line ?e ?l ?x) [?e :account/balance ?n] [(+ ?n ?x) ?m]] :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/count-lines
  :db/fn {:where [[?l :line/account ?e] [?e :account/balance ?n] [(inc ?n) ?m]]
          :tx [[:db/add ?e :account/balance ?m] [:db/retract ?l :line/amount]]}}
 {:db/ident :f/revise
  :db/fn {:params [[?e ...]] :where [[?e :account/balance ?n] [(inc ?n) ?m] [?l :line/account ?e]]
          :tx [[:db/add ?e :account/balance ?m] [:db/add ?l :line/amount ?m]]}}
 {:db/ident :f/add-at
  :db/fn {:params [?e ?t] :require [{:where [[(basis-t $) ?t]]}] :where [[?e :account/balance ?n] [(inc ?n) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/batch
  :db/fn {:params [?batch]
          :where [[(get ?batch :transfers) [[?from ?to ?amount]]] [?from :account/balance ?a] [(- ?a ?amount) ?a2]
                  [?to :account/balance ?b] [(+ ?b ?amount) ?b2]]
          :tx [[:db/add ?from :account/balance ?a2] [:db/add ?to :account/balance ?b2]]}}
 {:db/ident :f/visit-all
  :db/fn {:params [?all] :where [[(identity ?all) [?no ...]] [?e :account/no ?no] [?e :account/balance ?n] [(inc ?n) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/add-all
  :db/fn {:params [[[?e ?by]]] :where [[(get-else $ ?e :account/balance 0) ?n] [(+ ?n ?by) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/add-by-subquery
  :db/fn {:params [?e] :where [[(q [:find ?n . :in $ ?e :where [(get-else $ ?e :account/balance 0) ?n]] $ ?e) ?n] [(inc ?n) ?m]]
          :tx [[:db/add ?e :account/balance ?m]]}}
 {:db/ident :f/refer :db/fn {:params [?e] :tx [{:line/account ?e}]}}
 {:db/ident :p/visible? :db/fn {:params [?e] :where [(or [?e :slot/hour] [?e :account/no])]}}]"#;

/// The entities 1 to 6 are accounts with that number and a balance of 100. Account 6 has two equal lines.
fn bank() -> Db {
    let account = |no| format!("{{:db/id {no} :account/no {no} :account/balance 100}}");
    let lines = "{:line/account 6 :line/amount 7} {:line/account 6 :line/amount 7}";
    let data = format!("[{} {lines}]", String::from_iter((1..=6).map(account)));
    [SCHEMA, FUNCTIONS, &data]
        .iter()
        .fold(Db::empty(Incarnation(5), Options::default()), |db, text| commit(&db, text))
}

fn rejection(db: &Db, forms: &str) -> Error {
    try_commit(&db.fork(), &format!("[{forms}]")).map(drop).expect_err(forms)
}

/// The balances, the tags and the booked hours.
fn contents(db: &Db) -> String {
    let queries = [
        "[:find ?no ?n :where [?e :account/no ?no] [?e :account/balance ?n]]",
        "[:find ?no ?tag :where [?e :account/no ?no] [?e :account/tags ?tag]]",
        "[:find ?hour (count ?e) :where [?e :slot/hour ?hour]]",
    ];
    format!("{:?}", queries.map(|query| answer(db, query, "").expect("the query is valid")))
}

#[test]
fn a_lost_update_is_rejected_with_both_places() {
    let balance = ":account/balance]";
    let cases = [
        (
            "[:f/transfer 1 2 30] [:f/transfer 1 3 30]",
            "[1 :f/transfer 0]",
            format!("[0 :f/transfer 0 {balance}"),
        ),
        ("[:f/add 1 1] [:f/add 2 1] [:f/add 1 1]", "[2 :f/add]", format!("[0 :f/add 0 {balance}")),
        ("[:db/add 1 :account/balance 101] [:f/add 1 1]", "[1 :f/add]", format!("[0 {balance}")),
        ("[:f/add 1 1] [:db/cas 1 :account/balance 100 101]", "[1]", format!("[0 :f/add 0 {balance}")),
        ("[:f/swap 1 100 70] [:f/swap 1 100 70]", "[1 :f/swap 0]", format!("[0 :f/swap 0 {balance}")),
        ("[:f/add 1 50] [:f/tag-rich 120]", "[1 :f/tag-rich]", format!("[0 :f/add 0 {balance}")),
        ("[:f/book 9] [:f/book 15] [:f/book 10]", "[2 :f/book]", "[0 :f/book 0 :slot/hour]".into()),
        ("[:f/book-room 1 9] [:f/book-room 1 9]", "[1 :f/book-room]", "[0 :f/book-room 0 :slot/key]".into()),
        ("[:f/tag 1] [:f/untag 1]", "[1 :f/untag 0]", "[0 :f/tag 0 :account/tags]".into()),
        ("[:f/add 1 1] [:f/delete 1]", "[1 :f/delete 0]", format!("[0 :f/add 0 {balance}")),
        ("[:f/add \"new\" 1] [:f/add \"new\" 1]", "[1 :f/add]", format!("[0 :f/add 0 {balance}")),
        ("[:f/add-to-new]", "[0 :f/add-to-new 1 :f/add]", format!("[0 :f/add-to-new 0 :f/add 0 {balance}")),
        (
            "[:f/add-twice 1]",
            "[0 :f/add-twice 0 :f/add 0 :account/balance]",
            format!("[0 :f/add-twice 1 {balance}"),
        ),
        (
            "[:f/transfers [[1 2 30] [1 3 30]]]",
            "[0 :f/transfers 2 :account/balance]",
            format!("[0 :f/transfers 0 {balance}"),
        ),
        (
            "[:f/transfers [[1 2 30] [1 2 30]]]",
            "[0 :f/transfers 0 :account/balance]",
            format!("[0 :f/transfers 0 {balance}"),
        ),
        (
            "[:f/visits [1 2 1]]",
            "[0 :f/visits 0 :f/set 0 :account/balance]",
            format!("[0 :f/visits 0 :f/set 0 {balance}"),
        ),
        (
            "[:f/charge-both 1 1]",
            "[0 :f/charge-both 1 :account/balance]",
            format!("[0 :f/charge-both 0 {balance}"),
        ),
        ("[:f/post]", "[0 :f/post 0 :account/balance]", format!("[0 :f/post 0 {balance}")),
    ];
    for db in [bank(), index(&bank())] {
        for (forms, path, other) in &cases {
            let error = rejection(&db, forms);
            let found = (error.code().as_str(), error.detail("path"), error.detail("other"));
            assert_eq!(found, ("CALL_CONFLICT", Some(*path), Some(other.as_str())), "{forms}: {error}");
            assert!(error.hint_text().is_some_and(|hint| hint.contains("serializable")), "{forms}");
        }
    }
}

#[test]
fn rows_are_told_apart_however_the_query_finds_them() {
    let db = commit(&bank(), "[{:line/account 5 :line/amount 1}]");
    for forms in [
        "[:f/each [[1 2 30] [1 2 30]]]",
        "[:f/pay 1 [2 3] 30]",
        "[:f/charge [{:payer 1 :item 1} {:payer 1 :item 2}]]",
        "[:f/batch {:transfers [[1 2 30] [1 2 30]]}]",
        "[:f/visit-all [1 2 1]]",
        "[:f/post-by-rule]",
        "[:f/count-lines]",
        "[:f/add-at 1 4] [:f/add-at 1 4]",
        "[:f/refer 1] [:f/delete 1]",
        "[:f/add 1 5] [:db/retractEntity 1]",
        "[:f/delete 1] [:f/set 1 5]",
    ] {
        assert_eq!(rejection(&db, forms).code().as_str(), "CALL_CONFLICT", "{forms}");
    }
    for forms in
        ["[:f/each [[1 2 30] [3 4 30]]]", "[:f/pay 1 [2] 30]", "[:f/revise [5 6]]", "[:f/add-at 1 4]"]
    {
        commit(&db.fork(), &format!("[{forms}]"));
    }
}

#[test]
fn rows_are_told_apart_when_they_pass_their_operands_on() {
    let db = commit(&bank(), "[{:line/account 5 :line/amount 1}]");
    for forms in [
        "[:f/pay-by-calls 1 [2 3] 30]",
        "[:f/pay-constant 1 [2 3]]",
        "[:f/pay-by-lines 1 [2 3] 30]",
        "[:f/pay-by-lines 1 [2 2] 30]",
        "[:f/each-map [{:from 1 :to 2 :amount 30 :ref 1} {:from 1 :to 2 :amount 30 :ref 2}]]",
        "[:f/post-by-calls]",
        "[:f/pay-request 1 {:amount 30 :to [2 3]}]",
        "[:f/split 1 [2 3] 60]",
        "[:f/pay-constant-by-calls 1 [2 3]]",
        "[:f/pay-by-new-lines 1 [2 3] 30]",
        "[:f/pay-by-keys 1 [2 3] 30]",
        "[:f/add-by-keys [1 1]]",
        "[:f/pay-by-nested-lines 1 [2 3] 30]",
        "[:f/pay-by-pairs 1 [2 3] 30]",
        "[:f/pay-by-computed-lines 1 7 30 [{:line/account 2} {:line/account 3}]]",
        "[:f/pay-new-accounts 1 [7 8] 30]",
        "[:f/give-tickets 1 [2 3] 2]",
    ] {
        assert_eq!(rejection(&db, forms).code().as_str(), "CALL_CONFLICT", "{forms}");
    }
    for forms in [
        "[:f/pay-by-calls 1 [2] 30]",
        "[:f/pay-constant 1 [2]]",
        "[:f/number-lines 1 [2 3] 10]",
        "[:f/each-map [{:from 1 :to 2 :amount 30} {:from 3 :to 4 :amount 30}]]",
        "[:f/tag-by-lines]",
        "[:f/check-out 1 7 30 [2 3]]",
        "[:f/pay-by-new-lines 1 [2] 30]",
        "[:f/pay-total 1 [[2 1] [3 2]]]",
        "[:f/pay-each 1 [2 3] 30]",
        "[:f/number-ones 1 [2 3]]",
        "[:f/count-once 5]",
        "[:f/add-by-keys [1 2]]",
        "[:f/pay-by-nested-lines 1 [2] 30]",
        "[:f/check-out-by-ids 1 7 30 [2 3]]",
        "[:f/check-out-by-lines 1 7 30 [2 3]]",
        "[:f/number-block 1 3]",
        "[:f/share 1 [2 3] 60]",
    ] {
        commit(&db.fork(), &format!("[{forms}]"));
    }
}

#[test]
fn a_lookup_ref_is_not_stored_as_two_references() {
    let db = bank();
    for forms in [
        "{:db/id 1 :account/payees [:account/no 2]}",
        "{:db/id 1 :account/payees [:db/ident :f/add]}",
        r#"{:db/id 1 :account/payees [":account/no" 2]}"#,
        r#"{:db/id 1 :account/payees [":db/ident" ":f/add"]}"#,
        "{:db/id 1 :account/payees [account/no 2]}",
        "[:db/patch 1 {:account/payees [:account/no 2]}]",
        "[:f/check-out-by-ids 1 7 30 [[:account/no 2]]]",
    ] {
        let error = rejection(&db, forms);
        assert_eq!(error.code().as_str(), "NOT_AN_ENTITY", "{forms}");
        assert!(error.hint_text().is_some_and(|hint| hint.contains("write [[:")), "{error}");
    }
    for payees in ["[[:account/no 2]]", "[:account/no :account/balance]", "#{:account/no 2}"] {
        commit(&db.fork(), &format!("[{{:db/id 1 :account/payees {payees}}}]"));
    }
}

#[test]
fn different_results_for_one_value_name_both_calls() {
    let error = rejection(&bank(), "[:f/add 1 1] [:f/add 1 2]");
    assert_eq!(error.code().as_str(), "DATOMS_CONFLICT");
    assert!(
        error.message().ends_with("[0 :f/add 0 :account/balance] and [1 :f/add 0 :account/balance]"),
        "{error}"
    );
}

#[test]
fn a_tempid_that_resolves_to_an_existing_entity_is_not_read_as_empty() {
    for forms in [
        r#"[:f/add "it" 1] {:db/id "it" :account/no 1}"#,
        "[:f/add-all [[2 1] [-1 1]]] {:db/id -1 :account/no 1}",
        "{:db/id -1 :account/no 1} [:f/add-by-subquery -1]",
    ] {
        let error = rejection(&bank(), forms);
        assert_eq!(error.hint_text(), Some("pass a lookup ref instead of the tempid"), "{forms}");
    }
    let twice = rejection(&bank(), "[:f/add-all [[-1 1]]] [:f/add-by-subquery -1]");
    assert_eq!(twice.detail("other"), Some("[0 :f/add-all 0 :account/balance]"));
}

#[test]
fn a_list_that_a_clause_binds_must_still_be_a_list() {
    for forms in [r#"[:f/visit-all "12"]"#, "[:f/visit-all 1]", "[:f/batch {:transfers [[1 2 30] nil]}]"] {
        assert_eq!(rejection(&bank(), forms).code().as_str(), "FUNCTION_FAILED", "{forms}");
    }
}

#[test]
fn calls_that_lose_nothing_commit_together() {
    let db = bank();
    for (forms, in_sequence) in [
        (
            "[:f/transfer 1 2 30] [:f/transfer 3 4 30]",
            "[:f/add 1 -30] [:f/add 2 30] [:f/add 3 -30] [:f/add 4 30]",
        ),
        ("[:f/transfers [[1 2 30] [3 4 30]]]", "[:f/transfer 1 2 30] [:f/transfer 3 4 30]"),
        ("[:f/add 1 0] [:f/add 1 0] [:f/tag 1] [:f/tag 1]", "[:f/tag 1]"),
        ("[:f/add 1 5] [:f/tag-rich 120]", "[:f/add 1 5]"),
        ("[:f/tag-rich 120] [:f/add 1 50]", "[:f/add 1 50]"),
        (
            "[:f/book 9] [:f/book 11] [:f/book-room 1 20] [:f/book-room 2 20]",
            "{:slot/hour 9} {:slot/hour 11} {:slot/hour 20} {:slot/hour 20}",
        ),
        ("[:f/add 1 5] [:f/stamp 1]", "[:f/add 1 5]"),
        ("{:db/id \"new\" :account/no 7} [:f/add \"new\" 5]", "{:account/no 7 :account/balance 5}"),
        ("{:db/id -1 :account/no 7} [:f/add-all [[-1 5]]]", "{:account/no 7 :account/balance 5}"),
        ("{:db/id -1 :account/no 2} [:f/add-all [[1 -1]]]", "[:f/add 1 -1]"),
        ("[:f/batch {:transfers [[1 2 30] [3 4 30]]}]", "[:f/transfers [[1 2 30] [3 4 30]]]"),
        ("[:f/visit-all #{1 2}] [:f/visit-all []] [:f/batch {}]", "[:f/visits [1 2]]"),
        ("[:f/open 7]", "{:account/no 7 :account/balance 5 :account/tags \"new\"}"),
        ("[:f/close 6]", "[:db/retractEntity 6]"),
        ("[:f/order 1 [5 6 7]]", "[:f/add 1 1]"),
        ("[:f/raise]", "[:f/add 6 100]"),
        ("[:f/at-least [[1 150] [1 150]]]", "[:f/add 1 50]"),
        ("[:f/visits [1 2]]", "[:f/add 1 1] [:f/add 2 1]"),
    ] {
        let after = |forms| contents(&commit(&db.fork(), &format!("[{forms}]")));
        assert_eq!(after(forms), after(in_sequence), "{forms}");
    }
}

#[test]
fn an_attribute_that_is_created_on_first_use_loses_no_update() {
    let function = "[{:db/ident :f/count :db/fn {:params [?e]
      :where [[(get-else $ ?e :count 0) ?n] [(inc ?n) ?m]] :tx [[:db/add ?e :count ?m]]}}]";
    let db = commit(
        &Db::empty(Incarnation(5), Options { schema_on_write: false, ..Options::default() }),
        function,
    );
    assert_eq!(rejection(&db, "[:f/count 50] [:f/count 50]").code().as_str(), "CALL_CONFLICT");
    commit(&db, "[[:f/count 50] [:f/count 51]]");
}

#[test]
fn a_policy_does_not_hide_the_earlier_calls() {
    let (db, functions, policies) = (bank(), Datalog::default(), Policies::default());
    let (predicates, callable) = ([read_one("p/visible?").unwrap()], ["f/book".to_owned()]);
    let outcome = |text: &str| {
        let policy = Policy { read: Some(&predicates), write: &predicates, functions: &callable };
        let (tx_data, context) = (read_one(text).unwrap(), context(&db, &functions));
        let body = policies.transact(&db, &db, &tx_data, &context, &actor("{}"), Some(policy), false);
        body.map(drop).map_err(|error| error.code().as_str())
    };
    assert_eq!(outcome("[[:f/book 9] [:f/book 12]]"), Ok(()));
    assert_eq!(outcome("[[:f/book 9] [:f/book 10]]"), Err("CALL_CONFLICT"));
}

#[test]
fn a_conflict_does_not_reveal_a_hidden_member_of_a_composite() {
    let hiding = "{:db/ident :p/not-hour? :db/fn {:params [?a] :where [(not [?a :db/ident :slot/hour])]}}";
    let db = commit(&bank(), &format!("[{hiding} {{:db/id 9 :slot/room 1 :slot/hour 42}}]"));
    let probe = "{:db/ident :f/probe :db/fn {:params [?key] :where [(not [_ :slot/key ?key])] :tx [{:line/amount 1}]}}";
    let (db, functions, policies) =
        (commit(&db, &format!("[{probe}]")), Datalog::default(), Policies::default());
    let (read, write) = ([read_one("(p/not-hour? ?a)").unwrap()], [read_one("(some? ?e)").unwrap()]);
    let callable = ["f/probe".to_owned()];
    let outcome = |hour: u8| {
        let policy = Policy { read: Some(&read), write: &write, functions: &callable };
        let tx_data = read_one(&format!("[[:db/add 9 :slot/room 2] [:f/probe [2 {hour}]]]")).unwrap();
        let body = policies.transact(
            &db,
            &db,
            &tx_data,
            &context(&db, &functions),
            &actor("{}"),
            Some(policy),
            false,
        );
        body.map(drop).map_err(|error| error.to_string())
    };
    assert_eq!([outcome(41), outcome(42)], [Ok(()), Ok(())]);
}

fn random_call(random: &mut Random) -> String {
    let (x, step, amount) = (random.below(6), 1 + random.below(5), 10 * random.below(3));
    let (x, y) = (1 + x, 1 + (x + step) % 6);
    match random.below(7) {
        0 | 1 => format!("[:f/transfer {x} {y} {amount}]"),
        2 => format!("[:f/add {x} {amount}]"),
        3 => format!("[:f/book {}]", random.below(60)),
        4 => format!("[:f/book-room {x} {}]", 100 + amount),
        5 => format!("[:f/tag-rich {}]", 100 + 2 * amount),
        _ => format!("[:f/untag {x}]"),
    }
}

#[test]
fn a_batch_equals_its_calls_in_sequence_or_is_rejected_whatever_the_indexes() {
    const SEEDS: u64 = 40;
    let (mut accepted, mut conflicts) = (0, 0);
    for seed in seeds(0..SEEDS) {
        let (random, mut db) = (&mut Random(seed), bank());
        for _ in 0..8 {
            let calls = Vec::from_iter((0..2 + random.below(3)).map(|_| random_call(random)));
            let batch = format!("[{}]", calls.join(" "));
            let outcome = try_commit(&db.fork(), &batch);
            let shown =
                |outcome: &Result<Db, Error>| outcome.as_ref().map(contents).map_err(ToString::to_string);
            assert_eq!(shown(&outcome), shown(&try_commit(&index(&db), &batch)), "seed {seed}: {batch}");
            let Ok(together) =
                outcome.inspect_err(|error| conflicts += u64::from(error.detail("other").is_some()))
            else {
                continue;
            };
            db = calls.iter().fold(db, |db, call| commit(&db, &format!("[{call}]")));
            assert_eq!(contents(&together), contents(&db), "seed {seed}: {batch}");
            accepted += 1;
        }
    }
    assert!(
        accepted.min(conflicts) > scaled(SEEDS) / 2,
        "{accepted} were accepted, and {conflicts} had conflicts"
    );
}
