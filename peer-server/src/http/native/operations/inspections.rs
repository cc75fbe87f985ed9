//! The operations that inspect the cluster. They have a table of their own, because programs can match [`Action`]
//! exhaustively, so it cannot get more variants.

use annals_transport::Role::Reader;
use http::Method;

use super::{Action, DELETE, DOCUMENT_FORMAT, DOCUMENT_FORMATS, GET, Operation, needs};

/// The code that serves an operation of [`INSPECTIONS`], in place of its `action`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inspection {
    Status,
    Queries,
    Query,
    Cancel,
    Statistics,
}

pub(super) static INSPECTIONS: [(Inspection, Operation); 5] = [
    (
        Inspection::Status,
        row("status", GET, "/v1/status", "v1/status", "Describe the transactors and the peer servers"),
    ),
    (
        Inspection::Queries,
        row("listQueries", GET, "/v1/queries", "v1/list-queries", "List running queries and transactions"),
    ),
    (
        Inspection::Query,
        row("getQuery", GET, "/v1/queries/{query_id}", "v1/get-query", "Show a running query and its plan"),
    ),
    (
        Inspection::Cancel,
        row("cancelQuery", DELETE, "/v1/queries/{query_id}", "v1/cancel-query", "Cancel a running query"),
    ),
    (
        Inspection::Statistics,
        row("queryStats", GET, "/v1/query-stats", "v1/query-stats", "Summarize finished queries by shape"),
    ),
];

impl Inspection {
    pub(crate) fn of(operation: &Operation) -> Option<Inspection> {
        INSPECTIONS.iter().find(|(_, row)| std::ptr::eq(row, operation)).map(|(inspection, _)| *inspection)
    }
}

const fn row(
    id: &'static str,
    methods: &'static [Method],
    path: &'static str,
    name: &'static str,
    summary: &'static str,
) -> Operation {
    Operation {
        id,
        methods,
        path,
        route: needs(name, Reader),
        summary,
        parameters: &[DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Describe,
    }
}
