//! The name, labels and help text of every metric.
//!
//! To add a metric, define it in its group and record it from a source ([`super::Metrics::add`]). The sources are in
//! `telemetry/metrics/process.rs` (the process), `server/middleware/count.rs` (calls), and the `metrics.rs` files of
//! the transactor and the peer server. A test checks that every metric changes.

/// The definition of a metric.
#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    /// The metric name.
    pub name: &'static str,
    /// The metric type.
    pub kind: Kind,
    /// The label names.
    pub labels: &'static [&'static str],
    /// The help text.
    pub help: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A counter that starts at 0 when the process starts.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// A histogram of seconds.
    Durations,
}

/// A group of metrics that the same processes export.
#[derive(Debug)]
pub struct Group {
    /// The processes that export them.
    pub title: &'static str,
    /// The metrics.
    pub metrics: &'static [Metric],
}

/// Every metric, in the order of the groups.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    GROUPS.iter().flat_map(|group| group.metrics)
}

macro_rules! metrics {
    ($($title:literal { $($constant:ident = $kind:ident $name:literal [$($label:literal),*] $help:literal;)* })*) => {
        $($(
            #[doc = $help]
            pub const $constant: Metric =
                Metric { name: $name, kind: Kind::$kind, labels: &[$($label),*], help: $help };
        )*)*

        /// All metrics, grouped by the processes that export them.
        pub const GROUPS: &[Group] = &[$(Group { title: $title, metrics: &[$($constant),*] }),*];
    };
}

metrics! {
    "Every process" {
        BUILD_INFO = Gauge "annals_build_info" ["version", "role"]
            "Always 1. The labels give the version and the role (transactor or peer server) of the process";
        READY = Gauge "annals_ready" [] "1 if the process is ready to serve requests, as reported by /readyz";
        CONDITION = Gauge "annals_condition" ["condition"]
            "1 for each problem that the process has now, such as disk, store or clock; /readyz?verbose describes it";
        START_TIME = Gauge "annals_start_time_seconds" [] "Start time of the process, in seconds since the Unix epoch";
        CPU_SECONDS = Counter "annals_cpu_seconds_total" [] "CPU time used by the process";
        MEMORY = Gauge "annals_resident_memory_bytes" [] "Resident memory of the process";
        OPEN_FILES = Gauge "annals_open_files" [] "Open file descriptors, including connections";
        MAX_FILES = Gauge "annals_open_files_max" [] "Maximum number of open file descriptors";
        CERTIFICATE_END = Gauge "annals_certificate_end_seconds" ["certificate"]
            "Certificate expiry time, in seconds since the Unix epoch: own for this process, web for its web listener, ca for the earliest CA expiry";
        RELOADS_FAILED = Counter "annals_certificate_reloads_failed_total" []
            "Certificate reloads that failed because the changed files were invalid";
        CONNECTIONS = Gauge "annals_connections" [] "Open connections";
        CONNECTION_BUFFERS = Gauge "annals_connection_buffer_bytes" []
            "Size of the request and response buffers that the calls of clients hold";
        CLIENTS_CUT_OFF = Counter "annals_clients_cut_off_total" ["reason"]
            "Connections and calls that the server ended because a client misbehaved or exceeded a limit (see docs/overload.md)";
        AUTHENTICATION_FAILURES = Counter "annals_authentication_failures_total" ["reason"]
            "Requests whose credential was rejected, by reason: missing, invalid (including revoked keys), expired, revoked (certificates), stale or cluster_version";
        ACCESS_REVISION = Gauge "annals_access_revision" []
            "Revision of the access rules that this process enforces. All processes should report the same";
        CLUSTER_VERSION = Gauge "annals_cluster_version" [] "The finalized cluster version, as known to this process";
        TASKS = Gauge "annals_tasks" []
            "Live tasks, mostly connections and calls, in the runtime that served this scrape";
        CALLS = Counter "annals_calls_total" ["method", "status"]
            "Completed calls, by gRPC method or HTTP route, and by the gRPC status of their outcome";
        CALL_SECONDS = Durations "annals_call_seconds" ["method"]
            "Call latency from the request headers to the end of the response. For streams, it includes time spent waiting for the client";
        AUDIT_DROPPED = Counter "annals_audit_dropped_total" ["reason"]
            "Audit records that were not written: rate_limit for a flood of denied requests, output for a blocked or full file or log (see docs/access.md)";
        ERRORS = Counter "annals_errors_total" ["code"] "Failed calls, by error code (see docs/errors)";
    }
    "Transactors" {
        HAS_LEADER = Gauge "annals_raft_has_leader" [] "1 if this member knows the current leader";
        IS_LEADER = Gauge "annals_raft_is_leader" []
            "1 if this member is the leader. The sum over all members should be 1";
        TERM = Gauge "annals_raft_term" [] "Current Raft term, which increases with each election";
        LEADER_CHANGES = Counter "annals_raft_leader_changes_total" [] "Leader changes observed by this member";
        VOTERS = Gauge "annals_raft_voters" [] "Number of voting members";
        COMMITTED = Gauge "annals_raft_committed_entries" [] "End of the committed log, as known to this member";
        APPLIED = Gauge "annals_raft_applied_entries" [] "End of the log applied by this member";
        FOLLOWER_LAG = Gauge "annals_raft_follower_lag_entries" ["node"]
            "Entries that a follower has not yet acknowledged. Reported by the leader";
        FOLLOWER_SILENCE = Gauge "annals_raft_follower_silence_seconds" ["node"]
            "Time since a follower last responded. More than a few heartbeats means that it is unreachable. Reported by the leader";
        LOG_SYNC_SECONDS = Durations "annals_raft_log_sync_seconds" []
            "Latency from a log write until it is durable on this member's disk. Every commit waits for one sync";
        SNAPSHOT_SECONDS = Durations "annals_raft_snapshot_seconds" [] "Time taken to write a snapshot to disk";
        REPLAY_SECONDS = Gauge "annals_raft_replay_seconds" [] "Time taken to read and apply the log at startup";
        TRANSACTION_SECONDS = Durations "annals_transaction_seconds" []
            "Transaction latency from arrival at the writer to commit on a majority";
        TRANSACTION_DATOMS = Counter "annals_transaction_datoms_total" [] "Datoms in committed transactions";
        TRANSACTION_BYTES = Counter "annals_transaction_bytes_total" [] "Encoded size of committed transactions";
        TRANSACTIONS_REFUSED = Counter "annals_transactions_refused_total" []
            "Transactions rejected by the writer, because of their content or because of overload";
        SLOWED_SECONDS = Counter "annals_transactions_slowed_seconds_total" []
            "Total delay imposed on writing clients because indexing is behind";
        QUEUED_BYTES = Gauge "annals_transaction_queue_bytes" []
            "Size of the text of the transactions queued for the writer";
        NOVELTY = Gauge "annals_novelty_bytes" []
            "Amount of unindexed facts that the thresholds apply to: that of the large databases, \
             or the scaled amount of the small ones if that is higher";
        NOVELTY_THRESHOLD = Gauge "annals_novelty_threshold_bytes" [] "Amount of novelty that starts an index job";
        NOVELTY_MAX = Gauge "annals_novelty_max_bytes" []
            "Amount of novelty at which transactions are rejected. Throttling starts between a quarter and half of this amount";
        INDEX_JOB_SECONDS = Durations "annals_index_job_seconds" []
            "Duration of the index jobs published by this leader";
        INDEX_JOBS_FAILED = Counter "annals_index_jobs_failed_total" [] "Failed index jobs of this leader";
        INDEX_WRITTEN = Counter "annals_index_written_bytes_total" []
            "Bytes written by index jobs on this member. The leader delegates jobs to a follower when possible";
        INDEXED_T = Gauge "annals_database_indexed_t" ["database"] "Latest t covered by the published index";
        PEERS = Gauge "annals_peers_connected" [] "Peer servers and embedded peers subscribed to this member";
        DISK_FREE = Gauge "annals_disk_free_bytes" [] "Space available to the process on the file system of data_dir";
        DISK_SIZE = Gauge "annals_disk_size_bytes" [] "Size of the file system of data_dir";
    }
    "Transactors and peer servers" {
        DATABASES = Gauge "annals_databases" [] "Number of databases in this process";
        DATABASE_T = Gauge "annals_database_t" ["database"] "Latest t known to this process";
        SEGMENTS_READ = Counter "annals_segments_read_total" ["from"]
            "Segments read, by source: memory, disk (the disk cache), store, or others (other nodes)";
        SEGMENT_BYTES = Counter "annals_segment_read_bytes_total" ["from"]
            "Bytes transferred to read segments, by source";
        FETCH_SECONDS = Counter "annals_segment_fetch_seconds_total" []
            "Time spent fetching segments that were not in memory";
        SEGMENTS_CHANGED = Counter "annals_segments_total" ["event"]
            "Segments written by index jobs and restores, removed by garbage collection, or found to be corrupt";
        CACHE_BYTES = Gauge "annals_cache_bytes" ["tier"] "Size of the segment cache, by tier (memory or disk)";
        CACHE_MAX = Gauge "annals_cache_max_bytes" ["tier"] "Capacity of the segment cache, by tier";
        CACHE_EVICTIONS = Counter "annals_cache_evictions_total" ["tier"]
            "Segments evicted from the segment cache for lack of space, by tier";
        BUCKET_REQUESTS = Counter "annals_bucket_requests_total" ["request", "outcome"]
            "Object store requests, by type (get, put, list or delete) and outcome (done or failed)";
        BUCKET_BYTES = Counter "annals_bucket_bytes_total" ["request"] "Bytes transferred by object store requests";
        BUCKET_SECONDS = Counter "annals_bucket_seconds_total" []
            "Time until the response started for object store gets and puts, including retries of rejected requests";
        BUCKET_RETRIES = Counter "annals_bucket_retries_total" []
            "Object store requests that were restarted after a failure";
    }
    "Peer servers" {
        FOLLOWS = Gauge "annals_peer_follows" []
            "1 if this peer is subscribed to a transactor's feed of committed transactions";
        LAG = Gauge "annals_peer_lag_transactions" ["database"]
            "Committed transactions that this peer has not yet applied";
        QUERY_SECONDS = Durations "annals_query_seconds" []
            "Execution time of requests with streamed results: queries, datoms, index pulls and log reads";
        QUERY_ROWS = Counter "annals_query_rows_total" [] "Result rows sent";
        QUERY_ROWS_SCANNED = Counter "annals_query_rows_scanned_total" [] "Rows that queries and index scans read";
        QUERIES_RUNNING = Gauge "annals_queries_running" [] "Results currently being computed";
        QUERIES_MAX = Gauge "annals_queries_running_max" [] "Maximum number of results computed concurrently";
        QUERIES_QUEUED = Gauge "annals_queries_queued" [] "Reads waiting for a worker";
        QUERIES_REJECTED = Counter "annals_queries_rejected_total" ["reason"]
            "Reads that failed with OVERLOADED, by reason: queue_full, queue_timeout, memory, memory_quota or stalled_store";
        QUERY_MEMORY = Gauge "annals_query_memory_bytes" [] "Memory granted to running reads";
        QUERY_MEMORY_MAX = Gauge "annals_query_memory_max_bytes" [] "Maximum memory granted to all reads together";
        CURSORS = Gauge "annals_cursors_kept" [] "Cached cursors waiting for their client to request the next page";
        RESUMED = Counter "annals_cursors_resumed_total" ["from"]
            "Requests resumed from a token, by whether the cursor was cached here (kept) or the query was run again (anew)";
        LIVE_STREAMS = Gauge "annals_live_streams" [] "Open live streams, over gRPC and WebSockets";
        LIVE_SUBSCRIPTIONS = Gauge "annals_live_subscriptions" [] "Subscriptions of all live streams";
        LIVE_VIEWS = Gauge "annals_live_views" []
            "Distinct results that are kept up to date. Equal subscriptions share one";
        LIVE_MEMORY = Gauge "annals_live_memory_bytes" [] "Size of the results and read sets of all subscriptions";
        LIVE_EVALUATIONS = Counter "annals_live_evaluations_total" [] "Evaluations of subscriptions, whole or in part";
        LIVE_EVALUATION_SECONDS = Durations "annals_live_evaluation_seconds" [] "Duration of these evaluations";
        LIVE_UPDATES = Counter "annals_live_updates_total" [] "Updates with a change or the outcome of a transaction";
        LIVE_RESUMED = Counter "annals_live_resumed_total" ["outcome"]
            "Subscriptions with a resume token, by whether they got only what has changed (difference) or the whole result (reset)";
        LIVE_REJECTED = Counter "annals_live_rejected_total" ["setting"]
            "Subscriptions that exceeded a limit, by its configuration key";
    }
}
