//! Foreign keys and `NOT NULL`.

use annals_client::Code;

use super::*;

const RULES: &str = "
    CREATE TABLE parent (id INT PRIMARY KEY);
    CREATE TABLE tag (id INT PRIMARY KEY);
    CREATE TABLE child (id INT PRIMARY KEY, a INT REFERENCES parent ON DELETE CASCADE, b INT REFERENCES parent ON DELETE SET NULL,
                        c INT REFERENCES parent, d INT DEFAULT 1 REFERENCES parent ON DELETE SET DEFAULT);
    CREATE TABLE parent_tag (parent_id INT REFERENCES parent ON DELETE CASCADE, tag_id INT REFERENCES tag ON DELETE CASCADE,
                             PRIMARY KEY (parent_id, tag_id));
    CREATE TABLE twin (one INT REFERENCES parent, other INT REFERENCES parent, PRIMARY KEY (one, other));
    CREATE TABLE note (id INT PRIMARY KEY, body TEXT NOT NULL, remark TEXT, next INT NOT NULL REFERENCES note ON DELETE CASCADE);
    INSERT INTO note VALUES (1, 'a', NULL, 2), (2, 'b', NULL, 1);
    INSERT INTO parent VALUES (1), (2), (3), (4);
    INSERT INTO twin VALUES (4, 3);
    INSERT INTO tag VALUES (1);
    INSERT INTO parent_tag VALUES (3, 1);
    INSERT INTO child VALUES (1, 1, NULL, NULL, NULL), (2, NULL, 2, NULL, NULL), (3, NULL, NULL, 3, NULL);";

fn assert_rules_apply(folder: &Folder, source: &Sql) {
    assert_mentions(
        &import(folder, "rules", source, &[]),
        &[
            ":child/a ref to parent, on delete cascade",
            ":child/b ref to parent, on delete remove",
            ":child/c ref to parent, on delete reject",
            ":parent/tag ref to tag, many, on delete remove",
            "child.d: ON DELETE SET DEFAULT rejects the deletion",
            ":twin/one ref to parent, on delete reject",
        ],
    );
    folder.transact("rules", "[[:db/retractEntity [:parent/id 1]] [:db/retractEntity [:parent/id 2]] [:db/retractEntity [:tag/id 1]]]");
    let children = folder.ok(&["query", "rules", "[:find [?id ...] :where [_ :child/id ?id]]"]);
    assert_eq!(one_line(&children), "[2 3]");
    for (data, code) in [
        ("[[:db/retractEntity [:parent/id 3]]]", "ENTITY_REFERENCED"),
        ("[{:child/a [:child/id 2]}]", "REFERENCE_NOT_FOUND"),
        ("[[:db/retractEntity [:parent/id 4]]]", "ENTITY_REFERENCED"),
        ("[{:note/remark \"alone\"}]", "ENTITY_ATTR"),
        ("[[:db/retract [:note/id 1] :note/body]]", "ENTITY_ATTR"),
    ] {
        folder.write("rejected.edn", data);
        folder.fails("transact rules rejected.edn", code);
    }
    folder.transact("rules", "[[:db/retractEntity [:note/id 1]]]");
    assert_eq!(one_line(&folder.ok(&["query", "rules", "[:find ?e :where [?e :note/body]]"])), "#{}");
    folder.fails(&["import", "rules", &source.location], "has changed since these rows were imported");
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

#[test]
fn a_constraint_that_is_not_valid_stops_the_import_and_local_times_are_those_of_postgres() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("trips"));
    source.execute(
        "CREATE TABLE trip (id int PRIMARY KEY, at timestamp UNIQUE, after int);
         INSERT INTO trip VALUES (1, '2026-03-08 02:30', 9), (2, '2026-03-08 03:30', 1), (3, '2026-11-01 01:30', 2);
         ALTER TABLE trip ADD FOREIGN KEY (after) REFERENCES trip NOT VALID",
    );
    folder.fails(&["import", "trips", &source.location, "--yes"], "--no-constraints");
    assert_eq!(folder.ok("db list"), "");
    let plan = import(&folder, "trips", &source, &["--no-constraints", "--zone", "America/New_York"]);
    assert_mentions(&plan, &["read in America/New_York (trip.at)"]);
    let utc = "to_char(at AT TIME ZONE 'America/New_York' AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI')";
    for (id, time) in (1..).zip(source.strings(&format!("SELECT {utc} FROM trip ORDER BY id"))) {
        assert_mentions(&folder.ok(&["pull", "trips", "[:trip/at]", &format!("[:trip/id {id}]")]), &[&time]);
    }
}

#[tokio::test]
async fn an_imported_shop_rejects_an_order_for_a_customer_who_is_being_deleted() {
    let folder = Folder::serving(&["--memory"]);
    let source = sqlite(&folder, "shop.sqlite", SHOP);
    assert_mentions(
        &import(&folder, "shop", &source, &["--no-constraints"]),
        &["not applied to later writes: NOT NULL"],
    );
    let again = || folder.ok(&["import", "shop", &source.location, "--yes", "--foreign-keys"]);
    assert_mentions(&again(), &["its constraints are now enforced"]);
    assert_mentions(&again(), &["nothing was written"]);
    let (seller, admin) = (folder.client(), folder.client());
    for n in 100..140 {
        let customer = admin
            .transact("shop", &format!("[{{:db/id \"c\" :customer/id {n} :customer/name \"\"}}]"))
            .await
            .expect("a customer");
        let id = customer.tempids[0].1;
        let (order, delete) = (
            format!("[{{:purchase/id {n} :purchase/customer {id} :purchase/placed #inst \"2026\"}}]"),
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
