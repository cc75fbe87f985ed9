//! Every metric of the product: the one place where a metric gets its name, its labels and its help.
//!
//! To add one, write it into its group and tell it from a source ([`super::Metrics::add`]): those of a process are in
//! `metrics/process.rs`, those of its calls in `stack/count.rs`, those of a transactor in `transactor/src/metrics.rs`,
//! those of a peer server in `peer-server/src/metrics.rs`. A test asks that each moves.

/// A metric as it is defined.
#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name.
    pub name: &'static str,
    /// How its values behave.
    pub kind: Kind,
    /// What tells its samples apart.
    pub labels: &'static [&'static str],
    /// What it says, for those who read graphs.
    pub help: &'static str,
}

/// How the values of a metric behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Grows, and begins at 0 with the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// A histogram of seconds.
    Durations,
}

/// Metrics that the same processes have.
#[derive(Debug)]
pub struct Group {
    /// Who has them.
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

        /// Every metric by who has it.
        pub const GROUPS: &[Group] = &[$(Group { title: $title, metrics: &[$($constant),*] }),*];
    };
}

metrics! {
    "Every process" {
        BUILD_INFO = Gauge "annals_build_info" ["version", "role"]
            "always 1: the version that runs, and whether it is a transactor or a peer server";
        READY = Gauge "annals_ready" [] "1 while the process may be sent work, as /readyz says";
        START_TIME = Gauge "annals_start_time_seconds" [] "when the process began, seconds since 1970";
        CPU_SECONDS = Counter "annals_cpu_seconds_total" [] "processor time that the process has used";
        MEMORY = Gauge "annals_resident_memory_bytes" [] "memory that the process holds";
        OPEN_FILES = Gauge "annals_open_files" [] "open files, connections among them";
        MAX_FILES = Gauge "annals_open_files_max" [] "how many the system allows";
        CERTIFICATE_END = Gauge "annals_certificate_end_seconds" ["certificate"]
            "when a certificate ends, seconds since 1970: own, or ca for the authority's that ends first";
        RELOADS_FAILED = Counter "annals_certificate_reloads_failed_total" []
            "changed certificate files that were not taken into use, because they do not fit";
        CONNECTIONS = Gauge "annals_connections" [] "open connections";
        TASKS = Gauge "annals_tasks" [] "tasks of the runtime that answers here; they are connections and calls, mostly";
        CALLS = Counter "annals_calls_total" ["method", "status"] "calls that have ended, by gRPC status";
        CALL_SECONDS = Durations "annals_call_seconds" ["method"]
            "from the head of a call to the end of its answer; for a stream that includes the client's own pace";
        ERRORS = Counter "annals_errors_total" ["code"] "calls that ended with an error, by its code in docs/errors";
    }
    "Transactors" {
        HAS_LEADER = Gauge "annals_raft_has_leader" [] "1 while this member knows who leads the group";
        IS_LEADER = Gauge "annals_raft_is_leader" [] "1 on the member that leads, so that a sum over all is 1";
        TERM = Gauge "annals_raft_term" [] "the term: grows with each election";
        LEADER_CHANGES = Counter "annals_raft_leader_changes_total" [] "leaders that this member has seen come";
        VOTERS = Gauge "annals_raft_voters" [] "members with a vote";
        COMMITTED = Gauge "annals_raft_committed_entries" []
            "end of the log that the group has committed, as far as this member knows";
        APPLIED = Gauge "annals_raft_applied_entries" [] "end of the log that this member has applied";
        FOLLOWER_LAG = Gauge "annals_raft_follower_lag_entries" ["node"]
            "on the leader: entries that a member has not confirmed yet";
        FOLLOWER_SILENCE = Gauge "annals_raft_follower_silence_seconds" ["node"]
            "on the leader: since a member has answered last; more than a few heartbeats say that it is away";
        LOG_SYNC_SECONDS = Durations "annals_raft_log_sync_seconds" []
            "from a write to the log until it is on this member's disk; each commit waits for one";
        SNAPSHOT_SECONDS = Durations "annals_raft_snapshot_seconds" [] "writing a snapshot to the disk";
        REPLAY_SECONDS = Gauge "annals_raft_replay_seconds" [] "what it took at the start to read the log and apply it";
        TRANSACTION_SECONDS = Durations "annals_transaction_seconds" []
            "from a transaction's arrival at the writer to its commit on a majority";
        TRANSACTION_DATOMS = Counter "annals_transaction_datoms_total" [] "datoms of committed transactions";
        TRANSACTION_BYTES = Counter "annals_transaction_bytes_total" [] "encoded bytes of committed transactions";
        TRANSACTIONS_REFUSED = Counter "annals_transactions_refused_total" []
            "transactions that the writer has refused, for what they ask or for want of room";
        SLOWED_SECONDS = Counter "annals_transactions_slowed_seconds_total" []
            "pauses that writers were given because index jobs are behind";
        QUEUED_BYTES = Gauge "annals_transaction_queue_bytes" [] "text of transactions that wait for the writer";
        NOVELTY = Gauge "annals_novelty_bytes" [] "facts in memory that no index covers yet, over all databases";
        NOVELTY_THRESHOLD = Gauge "annals_novelty_threshold_bytes" [] "novelty at which an index job starts";
        NOVELTY_MAX = Gauge "annals_novelty_max_bytes" []
            "novelty at which transactions are refused; from a quarter of it on they are slowed down";
        INDEX_JOB_SECONDS = Durations "annals_index_job_seconds" [] "index jobs of this leader that were published";
        INDEX_JOBS_FAILED = Counter "annals_index_jobs_failed_total" [] "index jobs of this leader that failed";
        INDEX_WRITTEN = Counter "annals_index_written_bytes_total" []
            "what index jobs have written here: a follower does them for the leader where one can";
        INDEXED_T = Gauge "annals_database_indexed_t" ["database"] "the t up to which the published index goes";
        PEERS = Gauge "annals_peers_connected" [] "peer servers and embedded peers that follow this member";
        DISK_FREE = Gauge "annals_disk_free_bytes" [] "what the process may still write where data_dir is";
        DISK_SIZE = Gauge "annals_disk_size_bytes" [] "size of the file system where data_dir is";
    }
    "Transactors and peer servers" {
        DATABASES = Gauge "annals_databases" [] "databases that the process has";
        DATABASE_T = Gauge "annals_database_t" ["database"] "the newest t that the process knows";
        SEGMENTS_READ = Counter "annals_segments_read_total" ["from"]
            "segments that were read: from memory, disk (the cache there), the store, or others who have them";
        SEGMENT_BYTES = Counter "annals_segment_read_bytes_total" ["from"] "bytes that were moved for that";
        FETCH_SECONDS = Counter "annals_segment_fetch_seconds_total" []
            "what it took to get segments that were not in memory";
        SEGMENTS_CHANGED = Counter "annals_segments_total" ["event"]
            "segments that index jobs and restores have written, that were collected as garbage, or found damaged";
        CACHE_BYTES = Gauge "annals_cache_bytes" ["tier"] "what the cache of segments holds, in memory or on disk";
        CACHE_MAX = Gauge "annals_cache_max_bytes" ["tier"] "what it may hold";
        BUCKET_REQUESTS = Counter "annals_bucket_requests_total" ["request", "outcome"]
            "requests to object stores: get, put, list or delete, each done or failed";
        BUCKET_BYTES = Counter "annals_bucket_bytes_total" ["request"] "bytes that they carried";
        BUCKET_SECONDS = Counter "annals_bucket_seconds_total" []
            "what gets and puts took until their answers began, with the repetitions of refused ones";
        BUCKET_RETRIES = Counter "annals_bucket_retries_total" [] "requests that were begun anew after they had failed";
    }
    "Peer servers" {
        FOLLOWS = Gauge "annals_peer_follows" [] "1 while a transactor tells this peer what is committed";
        LAG = Gauge "annals_peer_lag_transactions" ["database"]
            "transactions that the group has committed and this peer has not taken yet";
        QUERY_SECONDS = Durations "annals_query_seconds" []
            "work on a result that is answered in parts: queries, datoms, index pulls, the log";
        QUERY_ROWS = Counter "annals_query_rows_total" [] "rows sent";
        QUERIES_RUNNING = Gauge "annals_queries_running" [] "results that are being made";
        QUERIES_MAX = Gauge "annals_queries_running_max" [] "how many may be made at one time";
        CURSORS = Gauge "annals_cursors_kept" [] "results that wait for their client to ask for the next part";
        RESUMED = Counter "annals_cursors_resumed_total" ["from"]
            "parts of results that were asked for by a token: kept, or anew where another server or none had it";
    }
}
