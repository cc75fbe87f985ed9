//! The parameters of the operations, in the groups that they share.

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
    /// A position as a string, or a t.
    Position,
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

const FORMAT_HELP: &str = "The format of the response. Overrides the Accept header.";
pub(super) const ROW_FORMAT: &[Parameter] =
    &[optional("format", Kind::Choice(&["json", "edn", "ndjson", "csv"]), FORMAT_HELP)];
pub(super) const DOCUMENT_FORMAT: &[Parameter] =
    &[optional("format", Kind::Choice(&["json", "edn"]), FORMAT_HELP)];

pub(super) const TYPED: &[Parameter] = &[optional(
    "typed",
    Kind::Boolean,
    "Write each value that JSON has no type for as an object with one key, such as {\"#keyword\":\"a/b\"}.",
)];

pub(super) const TIMEOUT: &[Parameter] =
    &[optional("timeout_ms", POSITIVE, "The time limit of the request, in milliseconds.")];

pub(super) const INCARNATION: &[Parameter] = &[optional(
    "incarnation",
    Kind::Uuid,
    "Fail unless the database has this incarnation, which changes when it is deleted and recreated.",
)];

pub(super) const BASIS: &[Parameter] = &[
    optional("t", COUNT, "Read the database as it was at exactly this t, including its schema."),
    optional("min_t", COUNT, "Read any state that includes this t, without asking the transactors."),
    optional(
        "max_staleness_ms",
        Kind::Integer { min: 0, max: u32::MAX as u64 },
        "Read a state that is at most this old, in milliseconds.",
    ),
];

pub(super) const WITH: &[Parameter] = &[
    optional("with", Kind::List(&Kind::Transaction), "Transactions to apply first, only for this request."),
    optional("with_instant", Kind::Instant, "The time of the speculative transactions. Defaults to now."),
];

pub(super) const SERIALIZABLE: &[Parameter] = &[
    optional(
        "transaction",
        Kind::Text,
        "For a serializable transaction: `new`, or the token of its previous read.",
    ),
    optional("writes", Kind::List(&Kind::Transaction), "The earlier writes of that transaction."),
];

pub(super) const VIEW: &[Parameter] = &[
    optional("as_of", Kind::Time, "Show the facts as of this t, transaction or instant."),
    optional("since", Kind::Time, "Show only the facts added after this t, transaction or instant."),
    optional("history", Kind::Boolean, "Show all assertions and retractions."),
];

pub(super) const FILTERS: &[Parameter] = &[optional(
    "filters",
    Kind::List(&Kind::Edn),
    "Calls of stored predicates that each datom must satisfy, such as (doc/visible? ?e \"ana\").",
)];

pub(super) const WINDOW: &[Parameter] = &[
    optional("offset", COUNT, "The number of rows to skip."),
    optional("limit", COUNT, "The maximum number of rows of the whole result."),
];

pub(super) const PAGES: &[Parameter] = &[
    optional("page_rows", POSITIVE, "Return one page of at most this many rows, and the token `next`."),
    optional("resume", Kind::Text, "The `next` token of the previous page of the same request."),
];

pub(super) const QUERY: &[Parameter] = &[
    required("query", Kind::Edn, "The Datalog query."),
    optional(
        "inputs",
        Kind::List(&Kind::Value),
        "One value for each element of :in other than $. Rules and pull patterns are strings of EDN. Another \
         database is an object such as {\"name\":\"shop\",\"as_of\":7}.",
    ),
];

pub(super) const PATTERN: &[Parameter] = &[required("pattern", Kind::Edn, "The pull pattern.")];

pub(super) const ENTITIES: &[Parameter] = &[
    optional("entity", Kind::Entity, "One entity: an id, an ident or a lookup ref. Set this or `entities`."),
    optional("entities", Kind::List(&Kind::Entity), "Several entities. The result is then an array."),
];

pub(super) const DATA: &[Parameter] =
    &[required("data", Kind::Transaction, "The transaction: an array of forms, or a string of EDN.")];

pub(super) const RESENT: &[Parameter] = &[optional(
    "resent",
    Kind::Boolean,
    "An earlier attempt with this Idempotency-Key may have been committed. Only an error with the detail `final` disproves that.",
)];

pub(super) const OMIT_DATOMS: &[Parameter] =
    &[optional("omit_datoms", Kind::Boolean, "Leave the datoms out of the report.")];

pub(super) const DATOMS: &[Parameter] = &[
    required("index", Kind::Choice(&["eavt", "aevt", "avet", "vaet"]), "The index to scan."),
    optional("components", Kind::List(&Kind::Value), "The leading components, in the order of the index."),
    optional(
        "mode",
        Kind::Choice(&["match", "seek", "reverse-seek", "range"]),
        "Return the datoms that match the components (the default), scan forward or backward from them, or scan \
         avet between the values of [attribute, start, end].",
    ),
];

pub(super) const INDEX_PULL: &[Parameter] = &[
    required("index", Kind::Choice(&["avet", "aevt"]), "The index to scan."),
    required("start", Kind::List(&Kind::Value), "The attribute, optionally followed by where to start."),
    optional("reverse", Kind::Boolean, "Scan backward."),
];

pub(super) const LOG: &[Parameter] = &[
    optional("start", Kind::Time, "The first t, transaction or instant."),
    optional("end", Kind::Time, "The end of the range, exclusive."),
];

pub(super) const EXPLAIN: &[Parameter] = &[
    optional("analyze", Kind::Boolean, "Also run the query, and measure each step."),
    optional("format", Kind::Choice(&["json", "edn", "text"]), FORMAT_HELP),
];

pub(super) const KEYS: &[Parameter] = &[optional(
    "keys",
    Kind::List(&Kind::Text),
    "The forward or reverse attributes to return. Defaults to all attributes.",
)];

pub(super) const OPTIONS: &[Parameter] = &[
    optional(
        "schema_flexibility",
        Kind::Choice(&["write", "read"]),
        "With write (the default), attributes must be declared. With read, their first use declares them.",
    ),
    optional("keep_history", Kind::Boolean, "Whether past states can be read. Defaults to true."),
];

pub(super) const CHANGES: &[Parameter] = &[
    optional(
        "after",
        Kind::Position,
        "Start after this position or t. Defaults to now. The Last-Event-ID header overrides it.",
    ),
    optional(ACCESS_TOKEN, Kind::Text, "The credential, for clients that cannot set a header."),
];

const NAME: &[Parameter] = &[required("name", Kind::Text, "The name of the database.")];

/// The parameter that holds a credential.
pub const ACCESS_TOKEN: &str = "access_token";

/// The members of a query input that is a database.
pub const DATABASE_INPUT: &[&[Parameter]] = &[NAME, BASIS, INCARNATION, VIEW, WITH, FILTERS];

const fn optional(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { name, kind, required: false, description }
}

const fn required(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { name, kind, required: true, description }
}
