//! Hints for queries that use SQL's syntax.

use annals_edn::{Edn, Error, read_one};

/// Reads the text of a query.
///
/// # Errors
/// An `EDN_…` code, with a hint if the text is SQL.
pub fn read_query(text: &str) -> Result<Edn, Error> {
    read_one(text).map_err(|error| {
        let first = text.split_whitespace().next().unwrap_or_default().to_lowercase();
        match first.as_str() {
            "select" | "with" | "insert" | "update" | "delete" | "create" | "alter" | "drop" => error.hint(
                "queries are Datalog, not SQL: [:find ?price :where [_ :item/price ?price]]; see docs/from-sql.md",
            ),
            _ => error,
        }
    })
}

/// What replaces an SQL keyword, which is written as a section or among the clauses.
pub(super) fn keyword_hint(word: &str) -> Option<&'static str> {
    Some(match word.to_lowercase().as_str() {
        "select" => "list the result columns after :find",
        "from" => "there are no tables; match an attribute in :where: [?e :item/name ?name]",
        "join" => {
            "patterns that share a variable are joined: [?o :order/customer ?c] [?c :customer/name ?name]"
        }
        "group" | "group-by" => "rows are grouped by the elements of :find that are not aggregates",
        "having" => "compute the aggregate in a nested query with q, and filter its result",
        "order" | "order-by" => "write :order-by ?x, or :order-by ?x :desc",
        "limit" => "write :limit with a colon",
        "offset" => "write :offset with a colon",
        "and" => "remove the and; a row must match all clauses",
        "or" => "enclose the alternatives in an or clause: (or [?e :a/x 1] [?e :a/x 2])",
        _ => return None,
    })
}

/// The hint for a call whose operator is between its operands.
pub(super) fn infix_hint(items: &[Edn]) -> Option<String> {
    let [left, operator, right] = items else { return None };
    let operator = operator.as_symbol()?;
    matches!(operator.as_str(), "=" | "!=" | "<" | "<=" | ">" | ">=")
        .then(|| format!("the operator comes first: [({operator} {left} {right})]"))
}
