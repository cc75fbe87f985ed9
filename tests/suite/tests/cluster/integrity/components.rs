//! A replaced component does not outlive its owner.

use annals_suite::harness::Folder;

use super::Shop;

/// Order 1 has the address `a` with the part `b`, and the lines `c` and `d`. The part `z` has no owner.
const ORDER: &str = r#"[
 {:db/id 1 :order/number 1 :order/address {:db/id 11 :part/name "a" :part/parts [{:db/id 12 :part/name "b"}]}
  :order/lines [{:db/id 13 :part/name "c"} {:db/id 14 :part/name "d"}]}
 {:db/id 2 :order/number 2} {:db/id 19 :part/name "z"}]"#;

async fn shop_with_order() -> Shop {
    let shop = Shop::new().await;
    shop.commit(ORDER).await;
    shop
}

async fn parts(shop: &Shop) -> String {
    shop.values(":part/name").await.chars().filter(char::is_ascii_lowercase).collect()
}

#[tokio::test]
async fn a_replaced_component_is_deleted_unless_it_is_owned_or_detached() {
    for (forms, expected) in [
        (r#"{:order/number 1 :order/address {:part/name "n"}}"#, "cdnz"),
        ("[:db/add 1 :order/address 19]", "cdz"),
        ("[:db/cas 1 :order/address 11 19]", "cdz"),
        ("[:shop/set 1 :order/address 19]", "cdz"),
        ("{:db/id 19 :order/_address 1}", "cdz"),
        ("{:db/id 2 :order/next {:db/id 1 :order/address 19}}", "cdz"),
        ("[:db/patch 1 {:order/address nil}]", "cdz"),
        (r#"[:db/patch 1 {:order/lines [{:part/name "d"} {:part/name "n"}]}]"#, "abdnz"),
        (r#"{:order/number 1 :order/address {:part/name "a"}}"#, "abcdz"),
        ("[:db/add 1 :order/address 12]", "bcdz"),
        (r#"{:db/id 1 :order/address {:part/name "n" :part/parts [12]}}"#, "bcdnz"),
        ("[:db/add 1 :order/address 19] [:db/add 2 :order/address 11]", "abcdz"),
        ("[:db/add 1 :order/address 19] [:db/retract 1 :order/address 11]", "abcdz"),
        ("[:db/add 1 :order/address 19] [:db/retract 11 :part/parts]", "bcdz"),
        ("[:db/patch 1 {:order/lines []}] [:db/retract 1 :order/lines 13]", "abcz"),
    ] {
        let shop = shop_with_order().await;
        let t = shop.commit(&format!("[{forms}]")).await;
        assert_eq!(parts(&shop).await, expected, "{forms}");
        shop.commit(&format!("[[:db/revert {t}]]")).await;
        assert_eq!(parts(&shop).await, "abcdz", "the revert of {forms}");
    }
}

#[tokio::test]
async fn a_shared_component_is_deleted_with_its_last_owner() {
    let shop = shop_with_order().await;
    shop.commit("[[:db/add 2 :order/address 11] [:db/add 13 :part/parts 12] [:db/add 14 :part/parts 1]]")
        .await;
    shop.commit("[[:db/patch 1 {:order/address nil}]]").await;
    assert_eq!(parts(&shop).await, "abcdz");
    shop.commit("[[:db/patch 1 {:order/lines nil}] [:db/patch 2 {:order/address nil}]]").await;
    assert_eq!((parts(&shop).await.as_str(), shop.values(":order/number").await.as_str()), ("z", "[1 2]"));
}

#[tokio::test]
async fn a_cycle_of_components_does_not_keep_itself() {
    for (more_links, expected) in [
        ("[:db/add 11 :part/parts 11]", "cdz"),
        ("[:db/add 12 :part/parts 11]", "cdz"),
        ("[:db/add 12 :part/parts 11] [:db/add 19 :part/parts 12]", "abcdz"),
        ("[:db/add 19 :part/parts 19] [:db/add 19 :part/parts 11]", "abcdz"),
        ("[:db/add 12 :part/parts 19] [:db/add 19 :part/parts 12]", "cd"),
    ] {
        let shop = shop_with_order().await;
        shop.commit(&format!("[{more_links}]")).await;
        shop.commit("[[:db/patch 1 {:order/address nil}]]").await;
        assert_eq!(parts(&shop).await, expected, "{more_links}");
    }
}

#[tokio::test]
async fn a_hidden_owner_keeps_its_component() {
    let folder = Folder::serving(&["--memory"]);
    let shop = Shop::create(folder.client(), Default::default()).await;
    shop.commit(
        r#"[{:db/id 1 :shop/public true :order/address {:db/id 11 :part/name "a" :shop/public true}}
            {:db/id 2 :order/address 11}]"#,
    )
    .await;
    let ann = shop.under_policy(&folder, "ann", "(shop/public? ?e)").await;
    ann.commit("[[:db/patch 1 {:order/address nil}]]").await;
    assert_eq!(parts(&shop).await, "a");
}

#[tokio::test]
async fn the_deletion_follows_checked_references_and_rejects_edits() {
    let (shop, replace) = (shop_with_order().await, "[[:db/add 1 :order/address 19]]");
    shop.rejects(r#"[[:db/add 1 :order/address 19] [:db/add 12 :db/doc "late"]]"#, "DATOMS_CONFLICT").await;
    shop.commit("[{:db/id :order/next :db.ref/onDelete :reject} {:db/id 2 :order/next 12}]").await;
    shop.rejects(replace, "ENTITY_REFERENCED").await;
    shop.commit("[{:db/id :order/next :db.ref/onDelete :cascade}]").await;
    shop.commit(replace).await;
    assert_eq!(shop.values(":order/number").await, "[1]");
}

#[tokio::test]
async fn the_deletion_needs_the_permission_of_the_write_policy() {
    let folder = Folder::serving(&["--memory"]);
    let shop = Shop::create(folder.client(), Default::default()).await;
    shop.commit(
        r#"[{:db/id 1 :order/number 1 :shop/public true :order/address {:part/name "a" :shop/public true}}
            {:db/ident :shop/order? :db/fn {:params [?e] :where [[?e :order/number]]}}]"#,
    )
    .await;
    let remove = "[[:db/patch 1 {:order/address nil}]]";
    shop.under_policy(&folder, "ann", "(shop/order? ?e)").await.rejects(remove, "POLICY_DENIED").await;
    let bob = shop.under_policy(&folder, "bob", "(shop/public? ?e)").await;
    bob.commit(remove).await;
    assert_eq!(parts(&bob).await, "");
}
