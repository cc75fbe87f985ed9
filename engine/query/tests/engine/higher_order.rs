//! Calls made by higher-order functions count toward the query's limits while they run.

use annals_edn::Code;
use annals_query::{QueryCtx, QueryLimits};

use crate::support::{all, answer, arguments, people, prepared};

fn refusal(query: &str, limits: QueryLimits) -> Code {
    let args = arguments(&people(5), "");
    let ctx = QueryCtx { limits, ..QueryCtx::default() };
    all(prepared(query, &args).run(&args, ctx).expect("it starts")).expect_err(query).code()
}

#[test]
fn calls_within_calls_count_as_rows() {
    let limits = QueryLimits { rows: 5_000, ..QueryLimits::default() };
    let filtered = "[:find ?e :where [?e :p/age ?a] [(range 1000) ?all] [(every? nat-int? ?all)]]";
    let mapped =
        "[:find ?n :where [?e :p/age ?a] [(range ?a 2000) ?all] [(map inc ?all) ?more] [(count ?more) ?n]]";
    assert_eq!(refusal(filtered, QueryLimits { rows: 900, ..limits }), Code::RowsBudgetExceeded);
    assert_eq!(refusal(mapped, limits), Code::RowsBudgetExceeded);
}

#[test]
fn what_functions_make_is_held_to_the_memory_while_they_make_it() {
    let limits = QueryLimits { bytes: 32 << 20, ..QueryLimits::default() };
    let many =
        "[:find ?e :where [?e :p/age ?a] [(range ?a 1000) ?all] [(map (partial repeat 100000) ?all) ?x]]";
    assert_eq!(refusal(many, limits), Code::MemoryBudgetExceeded);
}

#[test]
fn what_is_too_deep_to_take_apart_is_not_made() {
    let nested = "[:find ?x . :where [(range 100000) ?all] [(reduce vector ?all) ?x]]";
    assert_eq!(refusal(nested, QueryLimits::default()), Code::FunctionFailed);
    let rows = answer(&people(5), "[:find ?x . :where [(range 100) ?all] [(reduce vector ?all) ?x]]", "");
    assert_eq!(rows.expect("it is shallow").len(), 1);
}
