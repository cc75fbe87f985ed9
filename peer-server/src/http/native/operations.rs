//! The table of operations, which drives routing, the checks of parameters and the OpenAPI document.

mod parameters;

use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_transport::Role::{self, Admin, Reader, Writer};
use http::Method;
pub use parameters::{ACCESS_TOKEN, DATABASE_INPUT, Kind, Parameter};
use parameters::{
    BASIS, CHANGES, DATA, DATOMS, DOCUMENT_FORMAT, ENTITIES, EXPLAIN, FILTERS, INCARNATION, INDEX_PULL, KEYS,
    LOG, OMIT_DATOMS, OPTIONS, PAGES, PATTERN, QUERY, RESENT, ROW_FORMAT, SERIALIZABLE, TIMEOUT, TYPED, VIEW,
    WINDOW, WITH,
};

/// JSON, the default format.
pub const JSON: &str = "application/json";
/// EDN.
pub const EDN: &str = "application/edn";
/// One JSON value per line.
pub const NDJSON: &str = "application/x-ndjson";
/// CSV with a header line.
pub const CSV: &str = "text/csv";
/// Text for people.
pub const TEXT: &str = "text/plain";
/// A web page.
pub const HTML: &str = "text/html";
/// Server-sent events.
pub const EVENTS: &str = "text/event-stream";

/// One operation of the API.
pub struct Operation {
    /// The `operationId` of OpenAPI.
    pub id: &'static str,
    /// The methods. HEAD is accepted wherever GET is.
    pub methods: &'static [Method],
    /// The path, in which a segment in braces is a variable.
    pub path: &'static str,
    /// The access rules, and the name in metrics and logs.
    pub route: Route,
    /// What it does, in one line.
    pub summary: &'static str,
    /// The parameters of the URL or the body, in groups that operations share.
    pub parameters: &'static [&'static [Parameter]],
    /// The media types of a successful response. The first is the default.
    pub formats: &'static [&'static str],
    /// The code that serves it.
    pub action: Action,
}

/// The code that serves an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Points to the documentation.
    Index,
    /// The OpenAPI document.
    Document,
    /// The page that shows the OpenAPI document.
    Page,
    /// A file of that page.
    Asset,
    /// Describes the caller.
    WhoAmI,
    /// Lists the databases.
    List,
    /// Describes a database.
    Describe,
    /// Creates a database.
    Create,
    /// Deletes a database.
    Delete,
    /// Reads a database value.
    Read(Read),
    /// Commits a transaction.
    Transact,
    /// Evaluates a transaction without committing it.
    Speculate,
    /// Looks up a transaction id.
    Status,
    /// The change feed.
    Changes,
    /// Inspects the cluster.
    Inspect(Inspection),
}

/// The operations that inspect the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inspection {
    /// Describes the servers.
    Status,
    /// Lists the running queries.
    Queries,
    /// Shows one of them.
    Query,
    /// Cancels one.
    Cancel,
    /// Summarizes the finished ones.
    Statistics,
}

/// The reads of a database value, which can be cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// A Datalog query.
    Query,
    /// The plan of a query.
    Explain,
    /// A pull.
    Pull,
    /// Entities as maps.
    Entity,
    /// The datoms of an index.
    Datoms,
    /// A pull along an index.
    IndexPull,
    /// The transaction log.
    Log,
    /// Datom counts.
    Stats,
}

const GET: &[Method] = &[Method::GET];
const GET_OR_POST: &[Method] = &[Method::GET, Method::POST];
const POST: &[Method] = &[Method::POST];
const PUT: &[Method] = &[Method::PUT];
const DELETE: &[Method] = &[Method::DELETE];

const ROW_FORMATS: &[&str] = &[JSON, EDN, NDJSON, CSV];
const DOCUMENT_FORMATS: &[&str] = &[JSON, EDN];

/// Every operation.
pub static OPERATIONS: &[Operation] = &[
    Operation {
        id: "query",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/query",
        route: needs("v1/query", Reader),
        summary: "Run a Datalog query",
        parameters: &[
            QUERY,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            WINDOW,
            PAGES,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Query),
    },
    Operation {
        id: "pull",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/pull",
        route: needs("v1/pull", Reader),
        summary: "Apply a pull pattern to entities",
        parameters: &[
            PATTERN,
            ENTITIES,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Pull),
    },
    Operation {
        id: "entity",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/entity",
        route: needs("v1/entity", Reader),
        summary: "Return the attributes of entities",
        parameters: &[
            ENTITIES,
            KEYS,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Entity),
    },
    Operation {
        id: "datoms",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/datoms",
        route: needs("v1/datoms", Reader),
        summary: "Scan the datoms of an index",
        parameters: &[
            DATOMS,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            WINDOW,
            PAGES,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Datoms),
    },
    Operation {
        id: "indexPull",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/index-pull",
        route: needs("v1/index-pull", Reader),
        summary: "Scan an index and apply a pull pattern to each entity",
        parameters: &[
            INDEX_PULL,
            PATTERN,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            WINDOW,
            PAGES,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::IndexPull),
    },
    Operation {
        id: "log",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/log",
        route: needs("v1/log", Reader),
        summary: "Read the log by transaction; page_rows counts datoms, so a transaction can span pages",
        parameters: &[
            LOG,
            BASIS,
            INCARNATION,
            VIEW,
            WITH,
            FILTERS,
            PAGES,
            SERIALIZABLE,
            TIMEOUT,
            ROW_FORMAT,
            TYPED,
        ],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Log),
    },
    Operation {
        id: "explain",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/explain",
        route: needs("v1/explain", Reader),
        summary: "Return the plan of a query",
        parameters: &[QUERY, EXPLAIN, BASIS, INCARNATION, VIEW, WITH, FILTERS, WINDOW, TIMEOUT],
        formats: &[JSON, EDN, TEXT],
        action: Action::Read(Read::Explain),
    },
    Operation {
        id: "stats",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/stats",
        route: needs("v1/stats", Reader),
        summary: "Count the datoms, in total and by attribute",
        parameters: &[BASIS, INCARNATION, VIEW, WITH, FILTERS, TIMEOUT, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Read(Read::Stats),
    },
    Operation {
        id: "transact",
        methods: POST,
        path: "/v1/databases/{database}/transact",
        route: needs("v1/transact", Writer),
        summary: "Commit a transaction, at most once for each Idempotency-Key",
        parameters: &[DATA, INCARNATION, OMIT_DATOMS, RESENT, SERIALIZABLE, TIMEOUT, DOCUMENT_FORMAT, TYPED],
        formats: DOCUMENT_FORMATS,
        action: Action::Transact,
    },
    Operation {
        id: "speculate",
        methods: POST,
        path: "/v1/databases/{database}/speculate",
        route: needs("v1/speculate", Reader),
        summary: "Return the report of a transaction without committing it",
        parameters: &[
            DATA,
            BASIS,
            INCARNATION,
            WITH,
            OMIT_DATOMS,
            SERIALIZABLE,
            TIMEOUT,
            DOCUMENT_FORMAT,
            TYPED,
        ],
        formats: DOCUMENT_FORMATS,
        action: Action::Speculate,
    },
    Operation {
        id: "transactionStatus",
        methods: GET,
        path: "/v1/databases/{database}/transactions/{tx_id}",
        route: needs("v1/transaction-status", Reader),
        summary: "Report whether a transaction id has been committed",
        parameters: &[INCARNATION, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Status,
    },
    Operation {
        id: "changes",
        methods: GET,
        path: "/v1/databases/{database}/changes",
        route: Route::http("v1/changes", Access::Needs(Reader), ScopeRule::Databases, Lifetime::Unbounded),
        summary: "Follow the transactions as server-sent events",
        parameters: &[CHANGES, INCARNATION, FILTERS, TYPED],
        formats: &[EVENTS],
        action: Action::Changes,
    },
    Operation {
        id: "listDatabases",
        methods: GET,
        path: "/v1/databases",
        route: needs("v1/list-databases", Reader),
        summary: "List the databases that the caller can read",
        parameters: &[TIMEOUT, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::List,
    },
    Operation {
        id: "getDatabase",
        methods: GET,
        path: "/v1/databases/{database}",
        route: needs("v1/get-database", Reader),
        summary: "Return the latest t and the options of a database",
        parameters: &[TIMEOUT, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Describe,
    },
    Operation {
        id: "createDatabase",
        methods: PUT,
        path: "/v1/databases/{database}",
        route: needs("v1/create-database", Admin),
        summary: "Create a database, unless it exists with the same options",
        parameters: &[OPTIONS, TIMEOUT, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Create,
    },
    Operation {
        id: "deleteDatabase",
        methods: DELETE,
        path: "/v1/databases/{database}",
        route: needs("v1/delete-database", Admin),
        summary: "Delete a database",
        parameters: &[TIMEOUT, DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::Delete,
    },
    Operation {
        id: "whoami",
        methods: GET,
        path: "/v1/whoami",
        route: Route::http("v1/whoami", Access::Needs(Reader), ScopeRule::Own, Lifetime::Bounded),
        summary: "Describe the caller and its grants",
        parameters: &[DOCUMENT_FORMAT],
        formats: DOCUMENT_FORMATS,
        action: Action::WhoAmI,
    },
    Operation {
        id: "index",
        methods: GET,
        path: "/v1",
        route: open("v1/index"),
        summary: "Point to the documentation",
        parameters: &[],
        formats: &[JSON, HTML],
        action: Action::Index,
    },
    Operation {
        id: "openapi",
        methods: GET,
        path: DOCUMENT_PATH,
        route: open("v1/openapi"),
        summary: "Return the OpenAPI document",
        parameters: &[],
        formats: &[JSON],
        action: Action::Document,
    },
    Operation {
        id: "docs",
        methods: GET,
        path: PAGE_PATH,
        route: open("v1/docs"),
        summary: "Browse the OpenAPI document",
        parameters: &[],
        formats: &[HTML],
        action: Action::Page,
    },
    Operation {
        id: "docsAsset",
        methods: GET,
        path: "/v1/docs/{asset}",
        route: open("v1/docs-asset"),
        summary: "Return a file of the documentation page",
        parameters: &[],
        formats: &[],
        action: Action::Asset,
    },
    inspection(
        Inspection::Status,
        "status",
        GET,
        "/v1/status",
        "v1/status",
        "Describe the transactors and the peer servers",
    ),
    inspection(
        Inspection::Queries,
        "listQueries",
        GET,
        "/v1/queries",
        "v1/list-queries",
        "List running queries and transactions",
    ),
    inspection(
        Inspection::Query,
        "getQuery",
        GET,
        "/v1/queries/{query_id}",
        "v1/get-query",
        "Show a running query and its plan",
    ),
    inspection(
        Inspection::Cancel,
        "cancelQuery",
        DELETE,
        "/v1/queries/{query_id}",
        "v1/cancel-query",
        "Cancel a running query",
    ),
    inspection(
        Inspection::Statistics,
        "queryStats",
        GET,
        "/v1/query-stats",
        "v1/query-stats",
        "Summarize finished queries by shape",
    ),
];

/// The path of the OpenAPI document.
pub const DOCUMENT_PATH: &str = "/v1/openapi.json";
/// The path of the page that shows it, and the directory of the page's files.
pub const PAGE_PATH: &str = "/v1/docs";

const fn inspection(
    inspection: Inspection,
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
        action: Action::Inspect(inspection),
    }
}

const fn needs(name: &'static str, role: Role) -> Route {
    Route::http(name, Access::Needs(role), ScopeRule::Databases, Lifetime::Bounded)
}

const fn open(name: &'static str) -> Route {
    Route::http(name, Access::Open, ScopeRule::Cluster, Lifetime::Bounded)
}
