//! The first mistakes of someone who knows SQL get a hint, and comparisons of different types are converted or rejected.

use annals_suite::harness::{Folder, errors};

fn shop() -> Folder {
    let folder = Folder::serving(&[]);
    folder.ok("db create shop");
    let types =
        [("price", "bigdec"), ("name", "string"), ("stock", "long"), ("added", "instant"), ("kind", "ref")];
    let attribute = |(name, ty)| {
        format!("{{:db/ident :item/{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one}}")
    };
    let schema = format!("[{} {{:db/ident :kind/lamp}}]", types.map(attribute).join(" "));
    assert!(folder.run(&["transact", "shop"], &schema).status.success());
    folder
}

#[test]
fn sql_syntax_is_rejected_with_its_equivalent() {
    let folder = shop();
    for (query, hint) in [
        ("SELECT price FROM item", "not SQL"),
        ("select * from item where name = 'a';", "not SQL"),
        ("[:select ?p :where [_ :item/price ?p]]", "after :find"),
        ("[:find * :where [_ :item/price ?p]]", "(pull ?e [*])"),
        ("[:find (count *) :where [_ :item/price ?p]]", "(count ?e)"),
        ("[:find ?p :where [_ :item/price ?p] :order-by ?p DESC]", "write :desc"),
        ("[:find ?p :where [_ :item/price ?p] :group-by ?p]", "rows are grouped"),
        ("[:find ?p :where [_ :item/price ?p] limit 3]", "write :limit"),
        ("[:find ?p :where [_ :item/price ?p] [?p > 2]]", "[(> ?x ?y)]"),
        ("[:find ?p :where [_ :item/price ?p] [(?p > 2)]]", "[(> ?p 2)]"),
        ("[:find ?p :where [_ :item/price ?p] [(<> ?p 2M)]]", "use not="),
        ("[:find ?n :where [_ :item/name ?n] [(LIKE ?n \"a%\")]]", "starts-with?"),
        ("[:find ?now :where [(now) ?now]]", "pass the time as an input"),
    ] {
        let message = errors(&folder.output(&["query", "shop", query]));
        assert!(message.contains(hint), "{query}: {message}");
    }
    for (data, hint) in
        [("INSERT INTO item VALUES (1)", "does not run SQL"), ("[{:item/price 9.50}]", "9.5M")]
    {
        let message = errors(&folder.run(&["transact", "shop"], data));
        assert!(message.contains(hint), "{data}: {message}");
    }
}

#[test]
fn only_a_comparison_that_cannot_depend_on_the_data_is_rejected() {
    let folder = shop();
    for (clauses, input, advice) in [
        ("[?e :item/price 14.50]", "0", None),
        ("[?e :item/stock ?x]", "\"3\"", Some("write 3")),
        ("[?e :item/name 'Ann']", "0", Some("write \"Ann\"")),
        ("[?e :item/name NULL]", "0", Some("(missing? $ ?e ")),
        ("[?e :item/stock > 5]", "0", Some("[(> ?x …)]")),
        ("[?e :item/stock ?n] [(nil? ?n)]", "0", Some("is never nil")),
        ("[?e :item/stock ?n] [_ :item/price ?n]", "0", Some("[(== ?x ?y)]")),
        ("[?e :item/added ?d] [(< ?d \"2025-03-01\")]", "0", None),
        ("[?e :item/added ?d] (not [(>= ?x ?d)])", "\"2025-03-01\"", Some("write #inst \"2025-03-01\"")),
        ("[?e :item/price ?p] [(contains? #{4 5} ?p)]", "0", None),
        ("[?e :item/kind ?k] [(= ?k :kind/lamp)]", "0", None),
        ("[?e :item/price 14.50M] [?e :item/stock 3N] [?e :item/kind :kind/lamp]", "0", None),
        ("[?e :item/price ?p] [(< ?p 14.5)] [(> ?p ?x)] [(== ?p 3)]", "0", None),
        ("[?e :item/price ?p] [(contains? #{4 5M} ?p)]", "0", None),
        ("[?e :item/kind ?x] [(= ?x :kind/lamp)]", ":kind/lamp", None),
        ("[(ground :kind/lamp) ?k] [?e :item/kind ?k] [(= ?k :kind/lamp)]", "0", None),
        ("[?e :item/kind ?k] [_ :db/ident ?k] [(= ?k :kind/lamp)]", "0", None),
        ("[?e :item/kind ?k] (or [(ground :kind/lamp) ?k] [(ground 1) ?k]) [(= ?k :kind/lamp)]", "0", None),
        ("(or [?e :item/name ?x] [?e :item/stock ?x])", "3", None),
        ("(or [?e :item/name ?v] [?e :item/stock ?v]) [(= ?v 3)]", "0", None),
    ] {
        let query = format!("[:find ?e :in $ ?x :where {clauses}]");
        let output = folder.output(&["query", "shop", &query, "--arg", input]);
        let message = errors(&output);
        assert_eq!(output.status.success(), advice.is_none(), "{clauses}: {message}");
        assert!(message.contains(advice.unwrap_or_default()), "{clauses}: {message}");
    }
}
