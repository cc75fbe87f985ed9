//! The shape of a complete result: a set if the rows are unordered, and a vector if an order was requested.

use annals_query::QueryCtx;

use crate::support::{arguments, people, prepared};

#[test]
fn an_order_that_was_asked_for_is_kept_in_a_vector() {
    let args = arguments(&people(4), "");
    for (query, shown) in [
        ("[:find ?m :where [_ :p/email ?m] [(< ?m \"2\")]]", "#{[\"0@x\"] [\"1@x\"]}"),
        ("[:find ?m :where [_ :p/email ?m] :limit 1]", "#{[\"0@x\"]}"),
        ("[:find ?m :where [_ :p/email ?m] :order-by ?m :desc :limit 2]", "[[\"3@x\"] [\"2@x\"]]"),
        ("[:find ?m :where [_ :p/email ?m] [(< \"9\" ?m)] :order-by ?m]", "[]"),
        ("[:find ?m :keys m :where [_ :p/email ?m] :order-by ?m :desc :limit 1]", "[{:m \"3@x\"}]"),
        ("[:find (count ?e) :where [?e :p/email] :order-by (count ?e)]", "[[4]]"),
        ("[:find [?m ...] :where [_ :p/email ?m] :order-by ?m :desc :limit 2]", "[\"3@x\" \"2@x\"]"),
        (
            "[:find ?r . :where [(q [:find ?m :where [_ :p/email ?m] :order-by ?m :desc :limit 2] $) ?r]]",
            "[[\"3@x\"] [\"2@x\"]]",
        ),
        ("[:find ?r . :where [(q [:find ?m :where [_ :p/email ?m] :limit 1] $) ?r]]", "#{[\"0@x\"]}"),
    ] {
        let prepared = prepared(query, &args);
        let answer = annals_query::answer(&prepared, &args, QueryCtx::default());
        assert_eq!(answer.expect("it runs").to_string(), shown, "{query}");
    }
}
