//! `--foreign-keys`.

use annals_client::Code;

use super::*;

const RULES: &str = "
    CREATE TABLE parent (id INT PRIMARY KEY);
    CREATE TABLE tag (id INT PRIMARY KEY);
    CREATE TABLE child (id INT PRIMARY KEY, a INT REFERENCES parent ON DELETE CASCADE, b INT REFERENCES parent ON DELETE SET NULL,
                        c INT REFERENCES parent, d INT DEFAULT 1 REFERENCES parent ON DELETE SET DEFAULT);
    CREATE TABLE parent_tag (parent_id INT REFERENCES parent, tag_id INT REFERENCES tag ON DELETE CASCADE, PRIMARY KEY (parent_id, tag_id));
    INSERT INTO parent VALUES (1), (2), (3);
    INSERT INTO tag VALUES (1);
    INSERT INTO parent_tag VALUES (3, 1);
    INSERT INTO child VALUES (1, 1, NULL, NULL, NULL), (2, NULL, 2, NULL, NULL), (3, NULL, NULL, 3, NULL);";

fn assert_rules_apply(folder: &Folder, source: &Sql) {
    assert_mentions(
        &import(folder, "rules", source, &["--foreign-keys"]),
        &[
            ":child/a ref to parent, on delete cascade",
            ":child/b ref to parent, on delete remove",
            ":child/c ref to parent, on delete reject",
            ":parent/tag ref to tag, many, on delete remove",
            "child.d: ON DELETE SET DEFAULT rejects the deletion",
            "parent_tag: its rows are deleted with their row of parent",
        ],
    );
    folder.transact("rules", "[[:db/retractEntity [:parent/id 1]] [:db/retractEntity [:parent/id 2]] [:db/retractEntity [:tag/id 1]]]");
    let children = folder.ok(&["query", "rules", "[:find [?id ...] :where [_ :child/id ?id]]"]);
    assert_eq!(one_line(&children), "[2 3]");
    for (data, code) in [
        ("[[:db/retractEntity [:parent/id 3]]]", "ENTITY_REFERENCED"),
        ("[{:child/a [:child/id 2]}]", "REFERENCE_NOT_FOUND"),
    ] {
        folder.write("rejected.edn", data);
        folder.fails("transact rules rejected.edn", code);
    }
}

#[test]
fn the_rules_of_sqlite_apply() {
    let folder = Folder::serving(&["--memory"]);
    assert_rules_apply(&folder, &sqlite(&folder, "rules.sqlite", RULES));
}

#[test]
fn the_rules_of_postgres_apply() {
    let Some(server) = Postgres::start() else { return };
    let source = server.database("rules");
    source.execute(RULES);
    assert_rules_apply(&Folder::serving(&["--memory"]), &source);
}

#[tokio::test]
async fn an_imported_shop_rejects_an_order_for_a_customer_who_is_being_deleted() {
    let folder = Folder::serving(&["--memory"]);
    let source = sqlite(&folder, "shop.sqlite", SHOP);
    assert_mentions(&import(&folder, "shop", &source, &[]), &["which --foreign-keys applies"]);
    let again = || folder.ok(&["import", "shop", &source.location, "--yes", "--foreign-keys"]);
    assert_mentions(&again(), &["its foreign keys are now enforced"]);
    assert_mentions(&again(), &["nothing was written"]);
    let (seller, admin) = (folder.client(), folder.client());
    for n in 100..140 {
        let customer = admin
            .transact("shop", &format!("[{{:db/id \"c\" :customer/id {n}}}]"))
            .await
            .expect("a customer");
        let id = customer.tempids[0].1;
        let (order, delete) = (
            format!("[{{:purchase/id {n} :purchase/customer {id}}}]"),
            format!("[[:db/retractEntity {id}]]"),
        );
        let (ordered, deleted) = match n % 2 {
            0 => tokio::join!(seller.transact("shop", &order), admin.transact("shop", &delete)),
            _ => {
                let (deleted, ordered) =
                    tokio::join!(admin.transact("shop", &delete), seller.transact("shop", &order));
                (ordered, deleted)
            }
        };
        let outcomes = [ordered, deleted].map(|outcome| outcome.err().map(|error| error.code()));
        let possible = [[Some(Code::ReferenceNotFound), None], [None, Some(Code::EntityReferenced)]];
        assert!(possible.contains(&outcomes), "{outcomes:?}");
    }
}
