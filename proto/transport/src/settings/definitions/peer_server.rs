//! The configuration keys of a peer server.

use super::{
    AUDIT, CACHE, CLUSTER_ID, Definition, HEALTH_LISTEN, JWT, JWT_ISSUERS, LISTEN, TLS, TRACING, Table,
    optional, required, table,
};

pub(crate) const PEER_SERVER: &[Table] = &[
    table("", "`annals peer-server --config FILE`", PEER_SERVER_KEYS),
    table(
        "cache",
        "The cache of segments that the process reads. `folder` is relative to the configuration file.",
        CACHE,
    ),
    table(
        "limits",
        "Limits on one query. The error for an exceeded limit names the [plan step](query-performance.md#query-plans) that was running, and \
         its clause.",
        QUERY_LIMITS,
    ),
    table(
        "queries",
        "Resources that all [large queries](query-performance.md#large-queries) share.",
        QUERIES,
    ),
    table("live", "Limits on [live queries](live-queries.md).", LIVE),
    table("memory", "See [Overload](overload.md#memory).", PEER_MEMORY),
    table("loading", "Which databases are [kept in memory](design/reading.md#loading-databases).", LOADING),
    table("quotas", "The [limits of each principal](overload.md#quotas) at this peer server.", QUOTAS),
    Table {
        name: "principals",
        is_array: true,
        description: "Principals whose limits differ from `[quotas]`.",
        keys: &[
            required(
                "name",
                "The client name in a certificate, `key:NAME`, `pair:KEY`, `jwt:SUBJECT` or `jwt/ISSUER:SUBJECT`. The subject \
                 `*` stands for each subject of that issuer",
            ),
            optional("concurrency", "Overrides `quotas.concurrency`"),
            optional("queue", "Overrides `quotas.queue`"),
            optional("memory", "Overrides `quotas.memory`"),
            optional("timeout_ms", "Overrides `quotas.timeout_ms`"),
            optional("result_bytes", "Overrides `quotas.result_bytes`"),
            optional("subscriptions", "Overrides `quotas.subscriptions`"),
            optional("subscription_memory", "Overrides `quotas.subscription_memory`"),
        ],
    },
    table("slow_queries", "The [slow-query log](query-performance.md#slow-queries).", SLOW_QUERIES),
    table("auth", "[Authentication](access.md) in addition to certificates, access keys and JWTs.", AUTH),
    JWT,
    JWT_ISSUERS,
    table(
        "web",
        "The [web listener](http.md#the-web-listener), which serves only HTTP and never asks for a client certificate.",
        WEB,
    ),
    table("http", "The [HTTP protocols](http.md), on the main port and on the web listener.", HTTP),
    AUDIT,
    TLS,
    TRACING,
];

const PEER_SERVER_KEYS: &[Definition] = &[
    CLUSTER_ID,
    optional("id", "The name of this server. Defaults to the host name"),
    LISTEN,
    HEALTH_LISTEN,
    optional(
        "advertise",
        "The address at which clients and other peer servers reach this server, if it differs from `listen`. `{host}` \
         is replaced with the host name",
    ),
    required("transactors", "The addresses of one or more transactors"),
    optional(
        "store",
        "The URL of the segment store that all processes share. If empty, segments are fetched from the transactors",
    )
    .default("\"\""),
    optional("databases", "The names of the databases to serve, or `[\"*\"]` for all, which is the default. A server with key pairs needs it"),
];

const OVERLOADED: &str = "[OVERLOADED](errors/OVERLOADED.md)";
const ROWS_BUDGET_EXCEEDED: &str = "[ROWS_BUDGET_EXCEEDED](errors/ROWS_BUDGET_EXCEEDED.md)";

const PEER_MEMORY: &[Definition] = &[optional(
    "limit",
    "The memory that the process may use for its cache, novelty, queries and buffers together. Defaults to the limit of \
     its cgroup, or the memory of the host",
)
.unit("bytes")];

const LOADING: &[Definition] = &[
    optional(
        "max_databases",
        "The number of databases to keep in memory. Defaults to one per 192 KiB of `memory.limit`",
    )
    .unit("databases")
    .exceeded("The least recently used idle database is evicted"),
    optional(
        "preload",
        "While the server serves at most this many databases, and at most `max_databases`, it loads all of them, and \
         can read them while no transactor is reachable",
    )
    .default("1000")
    .unit("databases")
    .exceeded("A database is loaded on first use"),
    optional(
        "warm_up_seconds",
        "The longest that a starting server [warms its cache](operating.md#warm-caches) before it is ready. 0 turns \
         that off",
    )
    .default("30")
    .unit("s")
    .exceeded("The server becomes ready with a partly warm cache"),
];

const QUOTAS: &[Definition] = &[
    optional("concurrency", "The maximum number of reads that run at once")
        .default("256")
        .unit("reads")
        .exceeded("Further reads are queued"),
    optional("queue", "The maximum number of queued reads")
        .default("4096")
        .unit("reads")
        .exceeded(OVERLOADED),
    optional("memory", "The maximum memory that all reads hold together. Unlimited by default")
        .unit("bytes")
        .exceeded(
            "The query spills to disk, or fails with [OVERLOADED](errors/OVERLOADED.md) or \
             [MEMORY_BUDGET_EXCEEDED](errors/MEMORY_BUDGET_EXCEEDED.md)",
        ),
    optional("timeout_ms", "The maximum duration of a read, whatever timeout it requests")
        .default("3600000")
        .noted("1 hour")
        .unit("milliseconds")
        .exceeded("[DEADLINE_EXCEEDED](errors/DEADLINE_EXCEEDED.md)"),
    optional("result_bytes", "The maximum size of a streamed result. Unlimited by default")
        .unit("bytes")
        .exceeded(ROWS_BUDGET_EXCEEDED),
    optional("subscriptions", "The maximum number of [subscriptions](live-queries.md)")
        .default("16384")
        .unit("subscriptions")
        .exceeded(OVERLOADED),
    optional(
        "subscription_memory",
        "The maximum memory of all subscriptions. Defaults to half of `live.memory`",
    )
    .unit("bytes")
    .exceeded(OVERLOADED),
];

const LIVE: &[Definition] = &[
    optional("subscriptions", "The maximum number of subscriptions of all principals")
        .default("100000")
        .unit("subscriptions")
        .exceeded(OVERLOADED),
    optional(
        "memory",
        "The maximum size of the results and read sets of all subscriptions. It counts towards `memory.limit`, and \
         defaults to a quarter of what the cache leaves of that",
    )
    .unit("bytes")
    .exceeded(OVERLOADED),
    optional("rows", "The maximum number of rows of one subscription, or of datoms of one scope")
        .default("1000000")
        .unit("rows")
        .exceeded(ROWS_BUDGET_EXCEEDED),
    optional("reads", "The maximum number of keys and ranges that one subscription watches")
        .default("4000000")
        .unit("keys and ranges")
        .exceeded(ROWS_BUDGET_EXCEEDED),
    optional("timeout_ms", "The maximum duration of one evaluation of a subscription")
        .default("60000")
        .noted("1 minute")
        .unit("milliseconds")
        .exceeded("[DEADLINE_EXCEEDED](errors/DEADLINE_EXCEEDED.md)"),
];

const AUTH: &[Definition] = &[
    optional("pairs", "Key pairs, each as `key,secret`. A pair is a writer on the served databases")
        .default("[]"),
    optional(
        "pairs_file",
        "A file with one `key,secret` per line, and comment lines that start with `#`. Changes take effect within a \
         second. An invalid line is an error at startup, and is ignored on reload. Deleting the file removes its pairs",
    ),
    optional("admin_pairs", "Key pairs that are admins on the served databases. `annals dev` sets one")
        .default("[]"),
    optional("stale_after_ms", "The time without contact with the cluster after which clients are rejected")
        .default("30000")
        .unit("ms, at least 1000")
        .exceeded("[ACCESS_STALE](errors/ACCESS_STALE.md)"),
    optional("disabled", "Treat every caller without a credential as an administrator. Only for development")
        .default("false"),
    optional("allow_remote", "Allow `disabled` even if `listen` or `web.listen` is not a loopback address")
        .default("false"),
];

const WEB: &[Definition] = &[
    optional("listen", "The address to listen on. Without one, there is no web listener"),
    optional(
        "cert",
        "The PEM file or text of its certificate, from any CA, followed by any intermediate certificates. Without one, it \
         serves plain HTTP",
    ),
    optional("key", "The PEM file or text of the private key"),
    optional(
        "allow_plaintext",
        "Allow plain HTTP even if `listen` is not a loopback address, for use behind a proxy",
    )
    .default("false"),
    optional("console", "Serve the [console](console.md) at `/console/`. `annals dev` turns it on").default("false"),
    optional(
        "idle_timeout_seconds",
        "How long an HTTP/1.1 connection that has carried a valid credential waits for its next request. Keep it \
         above the idle timeout of a [proxy](http.md#behind-a-proxy)",
    )
    .default("75")
    .unit("s, 1 to 3,600"),
    optional(
        "anonymous_idle_timeout_seconds",
        "The same for any other connection, such as one that has carried only preflight requests. At most \
         `idle_timeout_seconds`",
    )
    .default("5")
    .unit("s, 1 to 3,600"),
];

const HTTP: &[Definition] = &[
    optional("cors_origins", "The origins whose pages may call the API, such as `https://app.example`, or `*` for all").default("[]"),
    optional(
        "cors_origin_patterns",
        "Regular expressions for further origins. Each must match the whole origin. In a variable or a flag, write a \
         TOML array if one contains a comma",
    )
    .default("[]"),
    optional(
        "cache_max_age_seconds",
        "How long a cache may reuse a response whose URL fixes the database value. A cached response can outlive an \
         excision or a revocation by this long",
    )
    .default("0")
    .unit("s"),
    optional("cache_public", "Let shared caches store responses. It has no effect without `cache_key_has_authorization`").default("false"),
    optional(
        "cache_key_has_authorization",
        "Declares that every shared cache in front of this server has the headers `Authorization` and `Token` in its \
         [cache key](http.md#shared-caches). If one does not, it serves one caller's data to anyone",
    )
    .default("false"),
    optional("datahike_at_root", "Also serve Datahike's routes without the prefix `/datahike` on the web listener")
        .default("false"),
];

const SLOW_QUERIES: &[Definition] = &[
    optional("threshold_ms", "A read that takes at least this long is logged. 0 disables the log")
        .default("1000")
        .unit("milliseconds"),
    optional("literals", "Whether the log shows the literals in queries. It never shows arguments")
        .default("false"),
];

const QUERY_LIMITS: &[Definition] = &[
    optional("rows", "The maximum number of rows that all steps of a query produce in total")
        .default("1000000000")
        .unit("rows")
        .exceeded(ROWS_BUDGET_EXCEEDED),
    optional("bytes", "The approximate maximum amount of memory that a query or pull holds at one time. A small `memory.limit` \
         [reduces it](overload.md#memory)")
        .default("1073741824")
        .noted("1 GiB")
        .unit("bytes")
        .exceeded(
            "The query [spills to disk](query-performance.md#memory), or fails with \
             [MEMORY_BUDGET_EXCEEDED](errors/MEMORY_BUDGET_EXCEEDED.md)",
        ),
];

const QUERIES: &[Definition] = &[
    optional(
        "cores",
        "Queries use additional threads only while fewer than this number are busy. Defaults to the number of cores of \
         the host or container",
    )
    .unit("threads"),
    optional("threads", "The maximum number of threads per query. Defaults to `cores`").unit("threads"),
    optional("spill", "The maximum disk space that all queries together use for spilling. 0 disables spilling")
        .default("8589934592")
        .noted("8 GiB")
        .unit("bytes"),
    optional("spill_dir", "The directory for spill files. Defaults to `$TMPDIR`, or `/tmp` if that is not set"),
];
