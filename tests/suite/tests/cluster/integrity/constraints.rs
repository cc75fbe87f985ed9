//! A new constraint covers existing data, and a former name is not taken by accident.

use super::Shop;

const REJECTED: &str = "INVALID_ALTER_ATTRIBUTE";
const KEY: &str =
    ":db/ident :order/key :db/valueType :db.type/tuple :db/tupleAttrs [:order/total :order/visits]
                   :db/cardinality :db.cardinality/one :db/index true";
const FUNCTIONS: &str = "[
 {:db/ident :shop/least :db/fn {:params [] :find [?n .] :where [[(ground 0) ?n]]}}
 {:db/ident :shop/paid? :db/fn {:params [?e] :where [[?e :order/total ?n] [(pos? ?n)]]}}]";
const ENOUGH: &str =
    "[{:db/ident :shop/enough? :db/fn {:params [?v] :where [[(shop/least) ?n] [(<= ?n ?v)]]}}]";

async fn shop_with_total(total: i64) -> Shop {
    let shop = Shop::new().await;
    for tx_data in [FUNCTIONS, ENOUGH, &format!("[{{:db/id 1 :order/total {total}}}]")] {
        shop.commit(tx_data).await;
    }
    shop
}

#[tokio::test]
async fn a_predicate_or_a_spec_is_checked_against_the_data_after_its_transaction() {
    for constraint in [
        "{:db/id :order/total :db.attr/preds [pos?]}",
        "{:db/id :order/total :db.attr/preds [shop/enough?]}",
        "[:shop/set :order/total :db.attr/preds pos?]",
        "{:db/ident :shop/spec :db.entity/always [:order/total] :db.entity/preds [shop/paid?]}",
        "{:db/ident :shop/spec :db.entity/always [:order/total] :db.entity/attrs [:order/number]}",
    ] {
        let shop = shop_with_total(-5).await;
        let error = shop.rejects(&format!("[{constraint}]"), REJECTED).await;
        assert!(error.hint_text().is_some_and(|hint| hint.contains("annals schema apply")), "{error:?}");
        let correction = "{:db/id 1 :order/total 5 :order/number 1}";
        shop.rejects(&format!("[{constraint} {correction} {{:order/total -1}}]"), REJECTED).await;
        shop.commit(&format!("[{constraint} {correction}]")).await;
    }
}

#[tokio::test]
async fn a_change_of_a_spec_or_of_a_function_that_it_calls_is_checked() {
    let shop = shop_with_total(5).await;
    shop.commit(
        "[{:db/id :order/total :db.attr/preds [shop/enough?]}
          {:db/ident :shop/spec :db.entity/always [:order/total] :db.entity/preds [shop/paid?]}]",
    )
    .await;
    let least = |n: i64| {
        format!(":db/ident :shop/least :db/fn {{:params [] :find [?n .] :where [[(ground {n}) ?n]]}}")
    };
    for change in [
        format!("{{{}}}", least(6)),
        format!("{{:db/id :shop/least :db/ident :shop/former}} {{:db/id 77 {}}}", least(6)),
        "{:db/id :shop/paid? :db/fn {:params [?e] :where [[?e :order/number]]}}".to_owned(),
        "{:db/id :shop/spec :db.entity/attrs [:order/number]}".to_owned(),
    ] {
        shop.rejects(&format!("[{change}]"), REJECTED).await;
    }
    shop.commit(&format!("[{{{}}}]", least(5))).await;
}

#[tokio::test]
async fn a_composite_is_unique_only_if_every_entity_has_it() {
    let (shop, unique) = (shop_with_total(5).await, "[{:db/id :order/key :db/unique :db.unique/value}]");
    shop.rejects(&format!("[{{{KEY} :db/unique :db.unique/value}}]"), REJECTED).await;
    shop.commit(&format!("[{{{KEY}}}]")).await;
    shop.rejects(unique, REJECTED).await;
    shop.commit("[{:db/id 1 :order/total 5}]").await;
    shop.commit(unique).await;
    shop.rejects("[{:order/total 5}]", "UNIQUE_CONFLICT").await;
}

#[tokio::test]
async fn a_write_after_the_senders_check_is_checked() {
    let shop = shop_with_total(5).await;
    let checked = shop.commit("[{:db/id 2 :order/total -1}]").await;
    let add = |t: u64| format!("[{{:db/id :order/total :db.attr/preds [pos?]}} [:db/checked {t}]]");
    shop.commit("[{:db/id 1 :order/total -2}]").await;
    assert_eq!(shop.rejects(&add(checked), REJECTED).await.detail("entity"), Some("1"));
    shop.rejects(&add(checked + 100), "INVALID_ARGUMENT").await;
    shop.commit("[{:db/id 1 :order/total 2}]").await;
    shop.commit(&add(checked)).await;
}

#[tokio::test]
async fn rules_about_the_writer_apply_only_to_later_transactions() {
    let shop = shop_with_total(5).await;
    shop.commit(
        r#"[{:db/ident :shop/billing? :db/fn {:params [?v] :where [[(annals/principal) ?p] [(= ?p "key:billing")]]}}
            {:db/id :order/total :db.attr/preds [shop/billing?]}
            {:db/ident :shop/explained :db.entity/always [:db/txInstant] :db.entity/attrs [:db/doc]}]"#,
    )
    .await;
    shop.rejects("[{:order/total 1}]", "ATTR_PRED").await;
}

#[tokio::test]
async fn a_former_name_is_reused_only_on_request() {
    let shop = shop_with_total(5).await;
    shop.commit("[{:db/ident :status/open}]").await;
    shop.commit(
        "[{:db/id :order/visits :db/ident :order/views} {:db/id :status/open :db/ident :status/new}]",
    )
    .await;
    let definition =
        "{:db/ident :order/visits :db/valueType :db.type/long :db/cardinality :db.cardinality/one}";
    for form in [definition, "{:db/ident :status/open}", "{:db/id :order/next :db/ident :order/visits}"] {
        shop.rejects(&format!("[{form} [:db/reuse-name :order/other]]"), REJECTED).await;
    }
    shop.commit(&format!("[[:db/declare {definition}] {{:db/id :status/new :db/ident :status/open}}]")).await;
    shop.commit(&format!("[{definition} [:db/reuse-name :order/visits]]")).await;
}
