//! A late edit does not revive an entity.

use annals_suite::harness::Folder;
use annals_wire::v1;

use super::{SHOP, Shop};

const NOT_FOUND: &str = "ENTITY_NOT_FOUND";

/// Databases with and without history and declarations, and one in which the attribute `:order/visits` has no history.
async fn shops() -> Vec<Shop> {
    let mut shops = Vec::new();
    for schema_flexibility in [v1::SchemaFlexibility::Write, v1::SchemaFlexibility::Read].map(Into::into) {
        for keep_history in [Some(true), Some(false)] {
            shops.push(Shop::with(v1::DatabaseOptions { schema_flexibility, keep_history }).await);
        }
    }
    let forgetful = Shop::new().await;
    forgetful.commit("[{:db/id :order/visits :db/noHistory true}]").await;
    shops.push(forgetful);
    shops
}

#[tokio::test]
async fn no_form_writes_to_a_deleted_entity() {
    for shop in shops().await {
        let allocated =
            shop.create_entity(r#"[{:db/id "o" :order/visits 1} {:db/id 500 :order/visits 1}]"#).await;
        shop.commit(&format!("[[:db/retractEntity {allocated}] [:db/retractEntity 500]]")).await;
        // First in the novelty, then in two successive roots.
        for _ in 0..3 {
            for e in [allocated, 500] {
                for form in [
                    format!("{{:db/id {e} :order/total 1}}"),
                    format!("[:db/add {e} :order/total 1]"),
                    format!("[:db/cas {e} :order/total nil 1]"),
                    format!("[:db/patch {e} {{:order/total 1}}]"),
                    format!("[:shop/set {e} :order/total 1]"),
                    format!("{{:order/number 1 :order/next {{:db/id {e} :order/total 1}}}}"),
                    format!("{{:part/name \"tea\" :order/_lines {e}}}"),
                    format!("[:db/revive 499] {{:db/id {e} :order/total 1}}"),
                ] {
                    shop.rejects(&format!("[{form}]"), NOT_FOUND).await;
                }
                shop.commit(&format!("[{{:order/next {e}}} [:db/retractEntity 498]]")).await;
            }
            shop.index().await;
        }
    }
}

#[tokio::test]
async fn an_id_without_a_deletion_is_writable() {
    for shop in shops().await {
        let reserved =
            shop.create_entity(r#"[[:db/retract "o" :db/doc ""] {:db/id 900 :order/next 600}]"#).await;
        shop.commit("[{:db/id 700 :order/visits 1} {:order/next 700} {:db/id 800 :order/visits 1}]").await;
        shop.commit("[[:db/retract 700 :order/visits] [:db/retract 800 :order/visits]]").await;
        shop.index().await;
        // An entity without facts is deleted, even if a reference to it remains.
        shop.rejects("[{:db/id 700 :order/total 1}]", NOT_FOUND).await;
        // Reserved, unused, and only a target.
        for e in [reserved, 500, 600] {
            shop.commit(&format!("[{{:db/id {e} :order/total 1}}]")).await;
        }
        let many = |ids: std::ops::Range<u64>| {
            ids.map(|e| format!("[:db/add {e} :order/total 1]")).collect::<String>()
        };
        shop.rejects(&format!("[{}]", many(750..850)), NOT_FOUND).await;
        shop.commit(&format!("[{}]", many(200..300))).await;
    }
}

#[tokio::test]
async fn an_excision_a_revert_and_revive_make_an_id_writable() {
    for shop in shops().await {
        let write = |e: u64| format!("{{:db/id {e} :order/visits 2}}");
        shop.commit(&format!("[{}]", [501, 502, 503, 504].map(write).concat())).await;
        let deletion = shop.commit("[[:db/retractEntity 501]]").await;
        shop.commit("[[:db/retractEntity 502] [:db/retractEntity 503] [:db/retractEntity 504]]").await;
        shop.index().await;
        let error = shop.rejects(&format!("[{}]", write(502)), NOT_FOUND).await;
        assert!(error.hint_text().is_some_and(|hint| hint.contains("[:db/revive 502]")), "{error:?}");
        shop.commit(&format!("[[:db/revive 502] {}]", write(502))).await;
        shop.commit(&format!("[[:db/revert {deletion}] {{:db/id 501 :order/total 1}}]")).await;
        shop.commit("[{:db/excise 503} {:db/excise 504}]").await;
        shop.commit(&format!("[{}]", write(503))).await;
        shop.index().await;
        shop.commit(&format!("[{}]", write(504))).await;
        shop.commit("[[:db/retractEntity 503]]").await;
        shop.rejects(&format!("[{}]", write(503)), NOT_FOUND).await;
    }
}

#[tokio::test]
async fn an_excision_of_some_attributes_does_not_undo_a_deletion() {
    let shop = Shop::new().await;
    shop.commit("[{:db/id 501 :order/total 1 :order/visits 1} {:db/id 502 :order/visits 1}]").await;
    shop.commit("[[:db/retractEntity 501] [:db/add 502 :order/visits 2]]").await;
    let excision = |e| format!("{{:db/excise {e} :db.excise/attrs [:order/visits]}}");
    shop.commit(&format!("[{} {}]", excision(501), excision(502))).await;
    shop.rejects("[{:db/id 501 :order/visits 3}]", NOT_FOUND).await;
    shop.commit("[{:db/id 502 :order/visits 3}]").await;
    shop.index().await;
    shop.rejects("[{:db/id 501 :order/visits 3}]", NOT_FOUND).await;
}

#[tokio::test]
async fn an_edit_in_the_deleting_transaction_leaves_no_remnant() {
    let shop = Shop::new().await;
    shop.commit(r#"[{:db/id 1 :order/number 1 :order/lines [{:db/id 11 :part/name "tea"}]}]"#).await;
    for edit in [
        "{:db/id 1 :order/total 5}",
        "[:db/add [:order/number 1] :order/total 5]",
        "[:db/add 11 :order/total 5]",
    ] {
        shop.rejects(&format!("[[:db/retractEntity 1] {edit}]"), "DATOMS_CONFLICT").await;
    }
    shop.commit("[[:db/retractEntity 1] [:db/revive 1] {:db/id 1 :order/total 5}]").await;
    shop.commit("[[:db/retractEntity 2] {:db/id 2 :order/total 6}]").await;
    assert_eq!(shop.values(":order/total").await, "[5 6]");
    assert_eq!(shop.values(":order/number").await, "[]");
}

#[tokio::test]
async fn a_former_ident_and_a_later_write_do_not_revive() {
    let shop = Shop::new().await;
    shop.commit("[{:db/ident :status/open} {:db/id 500 :order/total 1}]").await;
    shop.commit("[[:db/retractEntity :status/open]]").await;
    shop.rejects(r#"[[:db/add :status/open :db/doc "open"]]"#, NOT_FOUND).await;
    let both = shop.0.run_transaction(SHOP, |tx| async move {
        tx.transact("[[:db/retractEntity 500]]")?;
        tx.transact("[{:db/id 500 :order/total 2}]")
    });
    assert_eq!(both.await.err().map(|error| error.code().as_str()), Some(NOT_FOUND));
}

#[tokio::test]
async fn deleted_hidden_and_unused_ids_look_alike_under_a_policy() {
    let folder = Folder::serving(&["--memory"]);
    let shop = Shop::create(folder.client(), Default::default()).await;
    shop.commit("[{:db/id 501 :order/total 1} {:db/id 502 :order/total 1} {:db/id 504 :shop/public true}]")
        .await;
    shop.commit("[[:db/retractEntity 501]]").await;
    for (name, write, code) in
        [("ann", "(shop/public? ?e)", "POLICY_DENIED"), ("bob", "(shop/any? ?e)", NOT_FOUND)]
    {
        let (caller, mut errors) = (shop.under_policy(&folder, name, write).await, Vec::new());
        for e in ["501", "502", "503"] {
            let error = caller.rejects(&format!("[{{:db/id {e} :order/total 2}}]"), code).await;
            errors.push(format!("{} {:?}", error.message(), error.hint_text()).replace(e, "e"));
        }
        assert!(errors.iter().all(|error| *error == errors[0]), "{errors:?}");
        caller.commit("[{:db/id 504 :order/total 2}]").await;
    }
}
