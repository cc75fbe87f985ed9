//! Every configuration key, with its default and its description.
//!
//! These tables determine which environment variables and `--set` keys a process accepts, and what `annals config`
//! prints. The key reference in docs/configuration.md is generated from them. To add a key, add a field to the
//! process's configuration type and a row here; a test compares the two. Descriptions are Markdown, with links relative
//! to `docs/`.

mod peer_server;

pub(super) use peer_server::PEER_SERVER;

/// A TOML table of a configuration file.
#[derive(Debug)]
pub struct Table {
    /// The name of the table. Empty for the top-level keys.
    pub name: &'static str,
    /// Whether this is an array of tables. The environment and flags set such an array as a single key.
    pub is_array: bool,
    /// The introduction to the table. May be empty.
    pub description: &'static str,
    /// The keys of the table.
    pub keys: &'static [Definition],
}

/// One key of a table.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// The name of the key within its table.
    pub name: &'static str,
    /// The value that applies if the key is not set.
    pub default: DefaultValue,
    /// An explanation of the default, such as `32 MiB`.
    pub default_note: Option<&'static str>,
    /// The unit and the valid range.
    pub unit: Option<&'static str>,
    /// What the key controls.
    pub description: &'static str,
    /// For a limit, what happens when it is exceeded.
    pub when_exceeded: Option<&'static str>,
}

/// The value of a key that is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultValue {
    /// The key must be set.
    Required,
    /// The key has no value. Its description states the resulting behaviour.
    Unset,
    /// A TOML literal.
    Toml(&'static str),
}

/// Alternative names of keys, as pairs of alias and key. Both belong to the same table.
pub const ALIASES: &[(&str, &str)] = &[("cache.dir", "cache.folder")];

const fn table(name: &'static str, description: &'static str, keys: &'static [Definition]) -> Table {
    Table { name, is_array: false, description, keys }
}

const fn required(name: &'static str, description: &'static str) -> Definition {
    let default = DefaultValue::Required;
    Definition { name, default, default_note: None, unit: None, description, when_exceeded: None }
}

const fn optional(name: &'static str, description: &'static str) -> Definition {
    Definition { default: DefaultValue::Unset, ..required(name, description) }
}

impl Definition {
    const fn default(self, toml: &'static str) -> Self {
        Self { default: DefaultValue::Toml(toml), ..self }
    }

    const fn noted(self, note: &'static str) -> Self {
        Self { default_note: Some(note), ..self }
    }

    const fn unit(self, unit: &'static str) -> Self {
        Self { unit: Some(unit), ..self }
    }

    const fn exceeded(self, result: &'static str) -> Self {
        Self { when_exceeded: Some(result), ..self }
    }
}

const TX_TOO_LARGE: &str = "[TX_TOO_LARGE](errors/TX_TOO_LARGE.md)";
const VALUE_OUT_OF_RANGE: &str = "[VALUE_OUT_OF_RANGE](errors/VALUE_OUT_OF_RANGE.md)";

const CLUSTER_ID: Definition = required("cluster_id", "The cluster name, which must match the certificates");
const LISTEN: Definition = required("listen", "The address to listen on. Port 0 selects any free port");
const HEALTH_LISTEN: Definition = optional(
    "health_listen",
    "The address that serves health checks and [metrics](metrics.md) over plain HTTP",
);

const CA: Definition = required("ca", "The PEM file or text of the CA certificate");
const KEY: Definition = required("key", "The PEM file or text of the private key");
const TLS: Table =
    table("tls", "", &[CA, required("cert", "The PEM file or text of this server's certificate"), KEY]);

const TRACING: Table = table(
    "tracing",
    "The export of [traces](runbooks.md#tracing). A key that is not set falls back to the standard `OTEL_*` variables. Use the \
     same values on every server.",
    &[
        optional(
            "endpoint",
            "The base URL of an OTLP collector, such as `http://collector:4318`. Without one, tracing is off",
        ),
        optional("protocol", "`grpc` or `http/protobuf`. Defaults to `http/protobuf`"),
        optional(
            "sample_ratio",
            "The fraction of the requests without trace context that are traced. Defaults to 0.01",
        )
        .unit("0 to 1"),
        optional(
            "forced_per_second",
            "The maximum rate of requests that are traced because their client asked for it. Defaults to 100",
        )
        .unit("requests per second"),
    ],
);

const AUDIT: Table = table(
    "audit",
    "The [audit log](access.md#audit-log).",
    &[
        optional(
            "level",
            "`off`; `admin` for denied requests and administrative operations; `writes` for transactions too; or `all`",
        )
        .default("\"admin\""),
        optional("file", "The file that records are appended to. Defaults to the server's log"),
    ],
);

const JWT: Table = table(
    "jwt",
    "The OIDC provider whose [JWTs](access.md#jwts) are accepted, as the principals `jwt:SUBJECT`. Use the same values \
     on every server. A transactor needs them only for [administration with a JWT](access.md#administration-with-a-jwt).",
    &[
        optional(
            "issuer",
            "The exact value of the claim `iss`. Without one, only the JWTs of `issuers` are accepted",
        ),
        optional(
            "audience",
            "A value that the claim `aud` must include. `issuer` requires this or `audiences`",
        ),
        optional("audiences", "Further values, of which the claim must include any one").default("[]"),
        optional("audience_claim", "The claim to check in place of `aud`, such as `client_id` or `azp`")
            .default("\"aud\""),
        optional(
            "algorithms",
            "The list of allowed signature algorithms. Defaults to RS256, RS384, RS512, PS256, PS384, PS512, ES256, \
             ES384 and EdDSA, which is also called Ed25519",
        ),
        optional(
            "jwks_url",
            "The https URL of the provider's key set. Without it and `jwks_file`, it is discovered from `issuer`",
        ),
        optional("jwks_file", "A file with the provider's key set, instead of `jwks_url`"),
        optional(
            "ca",
            "The PEM file or text of the CA of the provider's TLS certificate. Defaults to the system's CAs",
        ),
        optional("subject_claim", "The claim that names the principal").default("\"sub\""),
        optional("refresh_ms", "The interval at which the key set is loaded again")
            .default("300000")
            .noted("5 minutes")
            .unit("ms, 1,000 to 86,400,000"),
    ],
);

const JWT_ISSUERS: Table = Table {
    name: "jwt.issuers",
    is_array: true,
    description: "[Further issuers](access.md#several-issuers). An entry can have every key of `[jwt]`, and inherits none.",
    keys: &[
        required(
            "name",
            "The name in its principals `jwt/NAME:SUBJECT`: up to 64 lowercase letters, digits, `-` and `_`",
        ),
        required("issuer", "The exact value of the claim `iss`, which no other entry has"),
    ],
};

const CACHE: &[Definition] = &[
    optional(
        "memory",
        "The size of the in-memory cache of decoded segments. Defaults to a quarter of `memory.limit`",
    )
    .unit("bytes"),
    optional(
        "disk",
        "The size of the disk cache of encoded segments. Used only if the store is a bucket, or if a peer server has \
         no store",
    )
    .unit("bytes"),
    optional(
        "folder",
        "The directory of the disk cache, which must not be used for anything else. Defaults to `cache`. The key `dir` \
         is an alias",
    ),
];

pub(super) const TRANSACTOR: &[Table] = &[
    table("", "`annals transactor --config FILE`", TRANSACTOR_KEYS),
    Table {
        name: "members",
        is_array: true,
        description: "The initial members of a new cluster. Use the same list on every member. Without a list, the \
                      transactor forms a single-member cluster.",
        keys: &[
            required("id", "The member's `node_id`"),
            required("addr", "The address at which the other members reach it"),
        ],
    },
    TLS,
    table(
        "raft",
        "Use the same values on every member. The defaults suit a latency of up to 20 ms between members; see \
         [High-latency networks](operating.md#high-latency-networks).",
        RAFT,
    ),
    table("index", "", INDEX),
    table("memory", "See [Memory](operating.md#memory).", TRANSACTOR_MEMORY),
    table(
        "cache",
        "The cache of segments that the process reads. `folder` is relative to `data_dir`.",
        CACHE,
    ),
    table(
        "limits",
        "Limits on one transaction, after expansion. Use the same values on every member, because the current leader \
         enforces its own. The error for an exceeded limit has the details `limit` and `seen`. The same limits apply \
         to speculative transactions on peer servers.",
        TRANSACTION_LIMITS,
    ),
    JWT,
    JWT_ISSUERS,
    AUDIT,
    TRACING,
];

const TRANSACTOR_KEYS: &[Definition] = &[
    CLUSTER_ID,
    optional(
        "node_id",
        "The numeric id of this member. Never reuse it for another member. Defaults to the number at the end of the \
         host name plus one, so `annals-transactor-0` has id 1",
    ),
    LISTEN,
    HEALTH_LISTEN,
    required("data_dir", "The directory of the Raft log and its snapshots"),
    optional(
        "store",
        "The URL of the segment store that all processes share: a directory or a [bucket](operating.md#storage). If \
         unset, each member stores segments in `data_dir` and fetches missing ones from the other members",
    ),
    optional(
        "serve_bytes_per_second",
        "The maximum rate at which other nodes can fetch segments from this member. 0 means unlimited",
    )
    .default("0"),
    optional(
        "function_timeout_ms",
        "How long the [stored functions](functions.md#activation-limits-and-errors), predicates and policies of one \
         transaction may run, in milliseconds. A transaction that exceeds it is rejected with \
         [FUEL_EXHAUSTED](errors/FUEL_EXHAUSTED.md). 0 means unlimited",
    )
    .default("0"),
    optional(
        "bootstrap",
        "Bootstrap the cluster once all `members` are reachable and have no data. Set it on one member or on all",
    )
    .default("false"),
    optional("join", "The addresses of an existing cluster to join. Use it instead of `members` and `bootstrap`")
        .default("[]"),
    optional(
        "advertise",
        "The address at which other nodes reach this member, unless `members` specifies it. Defaults to localhost with \
         the port of `listen`. `{host}` is replaced with the host name",
    ),
    optional(
        "rejoin",
        "If `data_dir` is empty, rejoin the cluster and catch up automatically, without `annals cluster replace`",
    )
    .default("false"),
    optional(
        "enroll",
        "Add a new member to the cluster as a voter automatically, without `annals cluster add`. A member that is not \
         in `members` joins the members listed there",
    )
    .default("false"),
];

const RAFT: &[Definition] = &[
    optional("heartbeat_ms", "The interval between the leader's heartbeats, and the timeout for a response")
        .default("75")
        .unit("ms, 10 to 10,000"),
    optional(
        "election_min_ms",
        "The minimum election timeout: the time without contact from the leader before a member starts an election",
    )
    .default("225")
    .noted("3 heartbeats")
    .unit("ms"),
    optional(
        "election_max_ms",
        "The maximum election timeout, and the time for which a leader can write without contact with a majority",
    )
    .default("450")
    .noted("twice the minimum")
    .unit("ms, up to 600,000"),
];

const TRANSACTOR_MEMORY: &[Definition] = &[optional(
    "limit",
    "The memory that the process may use, from which the sizes of its caches and buffers derive. Defaults to the limit \
     of its cgroup, or the memory of the host",
)
.unit("bytes, at least 128 MiB")];

const INDEX: &[Definition] = &[
    optional(
        "threshold_bytes",
        "The amount of novelty that starts an index job. Defaults to 1/192 of the [memory limit](operating.md#memory), \
         and at most 32 MiB",
    )
    .unit("bytes"),
    optional(
        "max_bytes",
        "The amount of novelty at which transactions are rejected. Throttling starts at twice \
         `threshold_bytes`, but between a quarter and half of this amount. \
         Defaults to 1/48 of the memory limit, and at most 256 MiB",
    )
    .unit("bytes")
    .exceeded("[OVERLOADED](errors/OVERLOADED.md)"),
    optional("retain_seconds", "How long the segments of an index are retained after a newer index replaces it")
        .default("900")
        .unit("s"),
];

const TRANSACTION_LIMITS: &[Definition] = &[
    optional("transaction_datoms", "The maximum number of assertions and retractions")
        .default("200000")
        .unit("datoms")
        .exceeded(TX_TOO_LARGE),
    optional("transaction_bytes", "The maximum encoded size")
        .default("4194304")
        .noted("4 MiB")
        .unit("bytes, at most 48 MiB")
        .exceeded(TX_TOO_LARGE),
    optional("nesting", "The maximum nesting depth of maps and function calls")
        .default("128")
        .unit("levels, at most 1,024")
        .exceeded(TX_TOO_LARGE),
    optional("string_bytes", "The maximum size of a string, URI, keyword or symbol")
        .default("1048576")
        .noted("1 MiB")
        .unit("bytes")
        .exceeded(VALUE_OUT_OF_RANGE),
    optional("blob_bytes", "The maximum size of a value of type bytes")
        .default("1048576")
        .noted("1 MiB")
        .unit("bytes")
        .exceeded(VALUE_OUT_OF_RANGE),
    optional("fuel", "The work budget of stored functions")
        .default("1000000")
        .unit("rows read or produced, and form elements")
        .exceeded("[FUEL_EXHAUSTED](errors/FUEL_EXHAUSTED.md)"),
];

pub(super) const PROFILE: &[Table] = &[table(
    "",
    "A profile specifies the cluster's endpoints and the client's credential. A client reads the file given by \
     `--profile FILE`, otherwise `$ANNALS_PROFILE`, otherwise `./.annals/profile.toml`. Environment variables such as \
     `ANNALS_ENDPOINTS` override the file, and can replace it entirely.",
    &[
        required("endpoints", "The addresses of peer servers, which receive queries and transactions"),
        optional(
            "transactors",
            "The addresses of transactors, for the database catalog, `annals cluster`, backup and restore",
        )
        .default("[]"),
        CA,
        optional("cert", "The PEM file or text of the client's certificate"),
        optional("key", "The PEM file or text of the certificate's private key"),
        optional(
            "access_key",
            "An [access key](access.md#credentials), a key pair as `KEY:SECRET`, or a JWT. If it is set, `cert` and \
             `key` are not used. An empty value is an error",
        ),
    ],
)];
