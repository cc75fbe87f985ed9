//! The table of operations, which drives routing, the checks of parameters and the OpenAPI document.

use annals_transport::Role::{self, Admin, Reader, Writer};
use annals_transport::auth::routes::{Access, Lifetime, Route, ScopeRule};
use http::Method;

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

/// A named value in the URL or the body of a request.
pub struct Parameter {
    /// The name. Requests may write its underscores as hyphens.
    pub name: &'static str,
    /// The values that it takes.
    pub kind: Kind,
    /// Whether every request needs it.
    pub required: bool,
    /// What it means.
    pub description: &'static str,
}

/// The type of a parameter, as written in JSON. A URL has the same JSON, except that a string needs no quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// An integer in a range.
    Integer {
        /// The least value.
        min: u64,
        /// The greatest value.
        max: u64,
    },
    /// A string.
    Text,
    /// A UUID as a string.
    Uuid,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// A string of EDN. An EDN body can have the data itself.
    Edn,
    /// An RFC 3339 string, or `{"#inst": …}`.
    Instant,
    /// A t, the entity id of a transaction, or an instant.
    Time,
    /// An entity id, an ident as a string, or a lookup ref `[attribute, value]`.
    Entity,
    /// Any value.
    Value,
    /// An array of transaction forms, or a string of EDN.
    Transaction,
    /// An array.
    List(&'static Kind),
}

const COUNT: Kind = Kind::Integer { min: 0, max: i64::MAX as u64 };
const POSITIVE: Kind = Kind::Integer { min: 1, max: u32::MAX as u64 };

const GET: &[Method] = &[Method::GET];
const GET_OR_POST: &[Method] = &[Method::GET, Method::POST];
const POST: &[Method] = &[Method::POST];
const PUT: &[Method] = &[Method::PUT];
const DELETE: &[Method] = &[Method::DELETE];

const ROW_FORMATS: &[&str] = &[JSON, EDN, NDJSON, CSV];
const DOCUMENT_FORMATS: &[&str] = &[JSON, EDN];

const FORMAT_HELP: &str = "The format of the response. Overrides the Accept header.";
const ROW_FORMAT: &[Parameter] =
    &[optional("format", Kind::Choice(&["json", "edn", "ndjson", "csv"]), FORMAT_HELP)];
const DOCUMENT_FORMAT: &[Parameter] = &[optional("format", Kind::Choice(&["json", "edn"]), FORMAT_HELP)];

const TYPED: &[Parameter] = &[optional(
    "typed",
    Kind::Boolean,
    "Write each value that JSON has no type for as an object with one key, such as {\"#keyword\":\"a/b\"}.",
)];

const TIMEOUT: &[Parameter] =
    &[optional("timeout_ms", POSITIVE, "The time limit of the request, in milliseconds.")];

const INCARNATION: &[Parameter] = &[optional(
    "incarnation",
    Kind::Uuid,
    "Fail unless the database has this incarnation, which changes when it is deleted and recreated.",
)];

const BASIS: &[Parameter] = &[
    optional("t", COUNT, "Read the database as it was at exactly this t, including its schema."),
    optional("min_t", COUNT, "Read any state that includes this t, without asking the transactors."),
    optional(
        "max_staleness_ms",
        Kind::Integer { min: 0, max: u32::MAX as u64 },
        "Read a state that is at most this old, in milliseconds.",
    ),
];

const WITH: &[Parameter] = &[
    optional("with", Kind::List(&Kind::Transaction), "Transactions to apply first, only for this request."),
    optional("with_instant", Kind::Instant, "The time of the speculative transactions. Defaults to now."),
];

const VIEW: &[Parameter] = &[
    optional("as_of", Kind::Time, "Show the facts as of this t, transaction or instant."),
    optional("since", Kind::Time, "Show only the facts added after this t, transaction or instant."),
    optional("history", Kind::Boolean, "Show all assertions and retractions."),
];

const FILTERS: &[Parameter] = &[optional(
    "filters",
    Kind::List(&Kind::Edn),
    "Calls of stored predicates that each datom must satisfy, such as (doc/visible? ?e \"ana\").",
)];

const WINDOW: &[Parameter] = &[
    optional("offset", COUNT, "The number of rows to skip."),
    optional("limit", COUNT, "The maximum number of rows of the whole result."),
];

const PAGES: &[Parameter] = &[
    optional("page_rows", POSITIVE, "Return one page of at most this many rows, and the token `next`."),
    optional("resume", Kind::Text, "The `next` token of the previous page of the same request."),
];

const QUERY: &[Parameter] = &[
    required("query", Kind::Edn, "The Datalog query."),
    optional(
        "inputs",
        Kind::List(&Kind::Value),
        "One value for each element of :in other than $. Rules and pull patterns are strings of EDN. Another \
         database is an object such as {\"name\":\"shop\",\"as_of\":7}.",
    ),
];

const PATTERN: &[Parameter] = &[required("pattern", Kind::Edn, "The pull pattern.")];

const ENTITIES: &[Parameter] = &[
    optional("entity", Kind::Entity, "One entity: an id, an ident or a lookup ref. Set this or `entities`."),
    optional("entities", Kind::List(&Kind::Entity), "Several entities. The result is then an array."),
];

const DATA: &[Parameter] =
    &[required("data", Kind::Transaction, "The transaction: an array of forms, or a string of EDN.")];

const OMIT_DATOMS: &[Parameter] =
    &[optional("omit_datoms", Kind::Boolean, "Leave the datoms out of the report.")];

const DATOMS: &[Parameter] = &[
    required("index", Kind::Choice(&["eavt", "aevt", "avet", "vaet"]), "The index to scan."),
    optional("components", Kind::List(&Kind::Value), "The leading components, in the order of the index."),
    optional(
        "mode",
        Kind::Choice(&["match", "seek", "reverse-seek", "range"]),
        "Return the datoms that match the components (the default), scan forward or backward from them, or scan \
         avet between the values of [attribute, start, end].",
    ),
];

const INDEX_PULL: &[Parameter] = &[
    required("index", Kind::Choice(&["avet", "aevt"]), "The index to scan."),
    required("start", Kind::List(&Kind::Value), "The attribute, optionally followed by where to start."),
    optional("reverse", Kind::Boolean, "Scan backward."),
];

const LOG: &[Parameter] = &[
    optional("start", Kind::Time, "The first t, transaction or instant."),
    optional("end", Kind::Time, "The end of the range, exclusive."),
];

const EXPLAIN: &[Parameter] = &[
    optional("analyze", Kind::Boolean, "Also run the query, and measure each step."),
    optional("format", Kind::Choice(&["json", "edn", "text"]), FORMAT_HELP),
];

const KEYS: &[Parameter] = &[optional(
    "keys",
    Kind::List(&Kind::Text),
    "The forward or reverse attributes to return. Defaults to all attributes.",
)];

const OPTIONS: &[Parameter] = &[
    optional(
        "schema_flexibility",
        Kind::Choice(&["write", "read"]),
        "With write (the default), attributes must be declared. With read, their first use declares them.",
    ),
    optional("keep_history", Kind::Boolean, "Whether past states can be read. Defaults to true."),
];

const CHANGES: &[Parameter] = &[
    optional("after", COUNT, "Start after this t. Defaults to now. The Last-Event-ID header overrides it."),
    optional(ACCESS_TOKEN, Kind::Text, "The credential, for clients that cannot set a header."),
];

const NAME: &[Parameter] = &[required("name", Kind::Text, "The name of the database.")];

/// The parameter that holds a credential.
pub const ACCESS_TOKEN: &str = "access_token";

/// The members of a query input that is a database.
pub const DATABASE_INPUT: &[&[Parameter]] = &[NAME, BASIS, INCARNATION, VIEW, WITH, FILTERS];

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
        parameters: &[PATTERN, ENTITIES, BASIS, INCARNATION, VIEW, WITH, FILTERS, TIMEOUT, ROW_FORMAT, TYPED],
        formats: ROW_FORMATS,
        action: Action::Read(Read::Pull),
    },
    Operation {
        id: "entity",
        methods: GET_OR_POST,
        path: "/v1/databases/{database}/entity",
        route: needs("v1/entity", Reader),
        summary: "Return the attributes of entities",
        parameters: &[ENTITIES, KEYS, BASIS, INCARNATION, VIEW, WITH, FILTERS, TIMEOUT, ROW_FORMAT, TYPED],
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
        parameters: &[LOG, BASIS, INCARNATION, VIEW, WITH, FILTERS, PAGES, TIMEOUT, ROW_FORMAT, TYPED],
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
        parameters: &[DATA, INCARNATION, OMIT_DATOMS, TIMEOUT, DOCUMENT_FORMAT, TYPED],
        formats: DOCUMENT_FORMATS,
        action: Action::Transact,
    },
    Operation {
        id: "speculate",
        methods: POST,
        path: "/v1/databases/{database}/speculate",
        route: needs("v1/speculate", Reader),
        summary: "Return the report of a transaction without committing it",
        parameters: &[DATA, BASIS, INCARNATION, WITH, OMIT_DATOMS, TIMEOUT, DOCUMENT_FORMAT, TYPED],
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
];

/// The path of the OpenAPI document.
pub const DOCUMENT_PATH: &str = "/v1/openapi.json";
/// The path of the page that shows it, and the directory of the page's files.
pub const PAGE_PATH: &str = "/v1/docs";

const fn optional(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { name, kind, required: false, description }
}

const fn required(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { name, kind, required: true, description }
}

const fn needs(name: &'static str, role: Role) -> Route {
    Route::http(name, Access::Needs(role), ScopeRule::Databases, Lifetime::Bounded)
}

const fn open(name: &'static str) -> Route {
    Route::http(name, Access::Open, ScopeRule::Cluster, Lifetime::Bounded)
}
