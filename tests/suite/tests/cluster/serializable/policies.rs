//! Serializable transactions under row-level policies.

use annals_client::Bearer;
use annals_wire::v1::access_change::Change;

use super::*;
use crate::policies::{LISTS, MEMBER, REMOVE_ANN, TEXTS, create_lists, grant};

const MILK: &str = r#"#{["milk"]}"#;
const MINE: &str =
    r#"[{:db/id "l" :list/name "mine" :list/member "key:ann"} {:item/list "l" :item/text "new"}]"#;

/// Ann reads her lists, and may write anything. The transaction makes her a member of the other list.
async fn serve_lists() -> (Folder, Client, String) {
    let folder = Folder::serving(&["--peers", "2"]);
    let admin = &folder.client();
    create_lists(admin, LISTS).await;
    admin
        .transact(LISTS, "[{:db/ident :list/any? :db/fn {:params [?e] :where [[(some? ?e)]]}}]")
        .await
        .expect("a predicate");
    let policy = v1::Policy { read: MEMBER.into(), write: "(list/any? ?e)".into(), ..Default::default() };
    let key = admin
        .create_access_key("ann", v1::Grant { policy: Some(policy), ..grant("ann", &[LISTS], "") })
        .await;
    let bearer = Bearer::new(&key.expect("a key")).expect("a credential");
    let ann = Client::with_bearer(&folder.profile(), bearer).expect("a client").balanced();
    let theirs = current(admin, LISTS, r#"[:find ?l . :where [?l :list/name "theirs"]]"#).await;
    let join = format!(r#"[[:db/add {theirs} :list/member "key:ann"]]"#);
    (folder, ann, join)
}

#[tokio::test]
async fn under_a_policy_own_writes_are_visible_but_unlock_nothing() {
    let (folder, ann, join) = serve_lists().await;
    let admin = &folder.client();
    let use_it = r#"[[:db/patch [:list/name "theirs"] {}]]"#;
    let steps = [
        Writes(&join),
        Reads(TEXTS, MILK),
        Writes(MINE),
        Reads(TEXTS, r#"#{["milk"] ["new"]}"#),
        Writes(use_it),
    ];
    assert_eq!(outcome(&attempt(&ann, admin, LISTS, &steps).await), "ENTITY_NOT_FOUND");

    let steps = [
        Writes(MINE),
        Reads(TEXTS, r#"#{["milk"] ["new"]}"#),
        Writes(r#"[[:db/patch [:list/name "mine"] {:list/name "my"}]]"#),
    ];
    assert_eq!(outcome(&attempt(&ann, admin, LISTS, &steps).await), "ok");

    let regranted = ann.run_transaction_within(LISTS, Duration::ZERO, |tx| async move {
        tx.query(TEXTS, &[]).await?;
        let changes = vec![Change::ReplaceGrant(grant("ann", &[LISTS], MEMBER))];
        admin.update_access_lifting(changes, &["key:ann".into()]).await?;
        tx.transact(MINE)
    });
    assert_eq!(outcome(&regranted.await), "access");
}

#[tokio::test]
async fn hidden_data_conflicts_only_if_its_visibility_may_have_changed() {
    let (folder, ann, join) = serve_lists().await;
    let admin = &folder.client();

    let (hidden, empty) = (r#"[{:item/list [:list/name "theirs"] :item/text "x"}]"#, "[]");
    let find = r#"[:find ?i :where [?i :item/text "x"]]"#;
    let steps = [Reads(find, "#{}"), Commits(hidden), Commits(&join), Writes(empty)];
    assert_eq!(outcome(&attempt(&ann, admin, LISTS, &steps).await), "data");
    admin.transact(LISTS, &join.replace("add", "retract")).await.expect("she leaves");
    assert_eq!(
        outcome(&attempt(&ann, admin, LISTS, &[Reads(TEXTS, MILK), Commits(hidden), Writes(empty)]).await),
        "ok"
    );
    let visible = hidden.replace("theirs", "ours");
    let error = attempt(&ann, admin, LISTS, &[Reads(find, "#{}"), Commits(&visible), Writes(empty)])
        .await
        .expect_err("a conflict");
    assert_eq!(error.detail("attribute"), Some(":item/text"));
    let steps = [Reads(TEXTS, r#"#{["milk"] ["x"]}"#), Commits(REMOVE_ANN), Writes(MINE)];
    let error = attempt(&ann, admin, LISTS, &steps).await.expect_err("the predicate has read her membership");
    assert_eq!(
        ["cause", "attribute", "entity", "t"].map(|name| error.detail(name)),
        [Some("data"), None, None, None]
    );
}

#[tokio::test]
async fn a_conflict_does_not_show_whether_a_guess_has_matched_hidden_data() {
    let (folder, ann, _) = serve_lists().await;
    let admin = &folder.client();
    let secret = current(admin, LISTS, r#"[:find ?i . :where [?i :item/text "secret"]]"#).await;
    let [leaves, returns, appears] = ["nil", r#"[:list/name "theirs"]"#, r#"[:list/name "ours"]"#]
        .map(|list| format!("[[:db/patch {secret} {{:item/list {list}}}]]"));
    for (guess, if_revealed) in [("secret", "data"), ("wrong", "ok")] {
        let query = format!(r#"[:find ?i :where [?i :item/text "{guess}"]]"#);
        for (change, expected) in
            [(&*leaves, "ok"), (r#"[{:list/member "key:ann"}]"#, "data"), (&appears, if_revealed)]
        {
            let steps = [Reads(&query, "#{}"), Commits(change), Commits(&returns), Writes("[]")];
            assert_eq!(outcome(&attempt(&ann, admin, LISTS, &steps).await), expected, "{guess}: {change}");
        }
    }
}

#[tokio::test]
async fn a_policy_on_transactions_shows_an_own_update() {
    let folder = Folder::serving(&[]);
    let admin = &folder.client();
    create_rows(admin, ROWS).await;
    let predicates = r#"[{:db/ident :row/noted? :db/fn {:params [?tx] :where [[?tx :db/doc "ann"]]}}
                         {:db/ident :row/any? :db/fn {:params [?e] :where [[(some? ?e)]]}}]"#;
    admin.transact(ROWS, predicates).await.expect("the predicates");
    let policy = Some(v1::Policy {
        read: "(row/noted? ?tx)".into(),
        write: "(row/any? ?e)".into(),
        ..Default::default()
    });
    let key = admin
        .create_access_key("ann", v1::Grant { policy, ..grant("ann", &[ROWS], "") })
        .await
        .expect("a key");
    let ann =
        Client::with_bearer(&folder.profile(), Bearer::new(&key).expect("a credential")).expect("a client");
    let noted = |form: &str| format!(r#"[{{:db/id "annals.tx" :db/doc "ann"}} {form}]"#);
    let [first, second, unrelated] =
        ["{:row/id 3 :row/n 1}", "{:row/id 3 :row/n 2}", "{:row/id 4}"].map(noted);
    let steps = [Commits(&first), Writes(&second), Reads(ALL, "[2]"), Commits(&unrelated)];
    assert_eq!(outcome(&attempt(&ann, admin, ROWS, &steps).await), "ok");
    let steps = [Reads(ALL, "[2]"), Commits(INSERT), Writes("[]")];
    assert_eq!(outcome(&attempt(&ann, admin, ROWS, &steps).await), "data");
}

#[tokio::test]
async fn every_kind_of_predicate_conflicts_when_it_hides_what_was_read() {
    let folder = Folder::serving(&[]);
    let admin = &folder.client();
    let (small, raise) = ("[?e :row/n ?n] [(< ?n 15)]", "[{:row/id 1 :row/n 16}]");
    let logged = "[:find ?v . :where [(tx-data $ 2) [[_ ?a ?v]]] [?a :db/ident :row/n]]";
    let cases = [
        (small, FIRST, raise, "data"),
        (small, logged, raise, "data"),
        (
            "[?e :row/n ?n] [(tuple :row/id ?n) ?other] [?e :row/next ?other]",
            "[:find ?x . :where [(ground 10) ?x]]",
            "[{:row/id 7}]",
            "data",
        ),
        ("[(get-some $ ?e :row/n) [_ ?n]] [(< ?n 15)]", FIRST, SET_SECOND, "ok"),
        ("[(entity $ ?e) ?m] [(get ?m :row/n) ?n] [(< ?n 15)]", FIRST, "[]", "data"),
        (
            "[(q [:find ?r ?n :where [?r :row/n ?n] :order-by ?n :limit 1] $) [[?e ?n]]]",
            FIRST,
            "[{:row/n 1}]",
            "data",
        ),
    ];
    for (at, (clauses, query, change, expected)) in cases.into_iter().enumerate() {
        let name = &format!("rows-{at}");
        create_rows(admin, name).await;
        let predicate = format!("[{{:db/ident :row/shown? :db/fn {{:params [?e] :where [{clauses}]}}}}]");
        admin.transact(name, &predicate).await.expect("a predicate");
        let key =
            admin.create_access_key(name, grant(name, &[name], "(row/shown? ?e)")).await.expect("a key");
        let user = Client::with_bearer(&folder.profile(), Bearer::new(&key).expect("a credential"))
            .expect("a client");
        let result = attempt(&user, admin, name, &[Reads(query, "10"), Commits(change), Writes("[]")]).await;
        assert_eq!(outcome(&result), expected, "{clauses}: {result:?}");
    }
}

#[tokio::test]
async fn an_own_commit_is_recognized_although_it_is_hidden_and_follows_much_hidden_data() {
    let (folder, ann, _) = serve_lists().await;
    let (admin, ann) = (&folder.client(), &ann);
    let foreign = &format!("[{}]", r#"{:item/text "x"}"#.repeat(8_000));
    let run = ann.run_transaction_within(LISTS, Duration::ZERO, |tx| async move {
        tx.query(TEXTS, &[]).await?;
        commit_elsewhere(admin, LISTS, foreign).await;
        ann.transact(LISTS, r#"[{:list/member "key:bob"}]"#).await?;
        tx.transact("[]")
    });
    assert_eq!(outcome(&run.await), "NESTED_COMMIT");
}

#[tokio::test]
async fn the_list_of_conflicts_does_not_show_changes_of_what_has_become_hidden() {
    let (folder, ann, _) = serve_lists().await;
    let admin = &folder.client();
    let milk = current(admin, LISTS, r#"[:find ?i . :where [?i :item/text "milk"]]"#).await;
    let change = format!(r#"[[:db/add {milk} :item/text "bread"]]"#);
    let steps = [Reads(TEXTS, MILK), Commits(REMOVE_ANN), Commits(&change), Writes("[]")];
    let error = attempt(&ann, admin, LISTS, &steps).await.expect_err("she has been removed");
    let removal = admin.transact(LISTS, "[]").await.expect("a commit").t - 2;
    assert_eq!(error.detail("conflicts"), Some(&*removal.to_string()));
}

#[tokio::test]
async fn under_a_policy_only_readable_transactions_are_reverted() {
    let (folder, ann, _) = serve_lists().await;
    let admin = &folder.client();
    let [milk, secret] =
        ["milk", "secret"].map(|text| format!(r#"[:find ?e . :where [?e :item/text "{text}"]]"#));
    let (milk, secret) = (current(admin, LISTS, &milk).await, current(admin, LISTS, &secret).await);
    let mut reverts = Vec::new();
    for data in [
        format!(r#"[[:db/add {secret} :item/text "hidden"]]"#),
        format!(
            r#"[[:db/add {secret} :item/text "private"] [:db/add [:list/name "ours"] :list/member "key:cid"]]"#
        ),
        format!(r#"[[:db/add {milk} :item/text "tea"]]"#),
        format!(r#"[[:db/add {milk} :item/text "coffee"]]"#),
    ] {
        reverts.push(format!("[[:db/revert {}]]", commit_elsewhere(admin, LISTS, &data).await));
    }
    for (revert, expected) in reverts.iter().zip(["POLICY_DENIED", "POLICY_DENIED", "REVERT_CONFLICT"]) {
        assert_eq!(outcome(&ann.transact(LISTS, revert).await), expected);
    }

    let steps = [Writes(&reverts[3]), Writes(&reverts[2]), Reads(TEXTS, MILK)];
    assert_eq!(outcome(&attempt(&ann, admin, LISTS, &steps).await), "ok");
    assert_eq!(current(admin, LISTS, TEXTS).await, r#"#{["milk"] ["private"]}"#);
}
