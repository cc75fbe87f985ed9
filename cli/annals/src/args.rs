//! Command-line arguments. clap derives the help, the manual pages and the shell completions from the doc comments.
//!
//! The first paragraph of a comment is a summary that stands alone. An example with spaces goes into a paragraph of its
//! own, short enough not to be wrapped.

mod access;
mod activity;
#[cfg(feature = "dev")]
mod backup;
mod certs;
mod cluster;
mod db;
mod formats;
pub mod help;
mod history;
mod repl;
mod schema;
#[cfg(feature = "dev")]
mod servers;

use std::path::PathBuf;
use std::time::Duration;

use annals_wire::v1;
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::point::{duration, time_point};
pub use access::{
    AccessCommand, CheckArguments, GrantArguments, GrantCommand, GrantRole, KeyArguments, KeyCommand,
    RevocationCommand, RightsArguments,
};
pub use activity::{Grouping, LogLevelArguments, StatsOrder, TopArguments};
pub use annals_operations::options::{ExportArguments, FileFormat, ImportArguments};
#[cfg(feature = "dev")]
pub use backup::{
    BackupArguments, BackupCommand, CloneArguments, FollowArguments, ForkArguments, PublishArguments,
    ReindexArguments, RestoreArguments, StoreCommand, VerifyArguments,
};
pub use certs::{CertCommand, CertDirectory, CertValidity, ClientRole};
pub use cluster::ClusterCommand;
pub use db::{DbCommand, Flexibility, UsageArguments, UsageOrder};
pub use formats::QueryFormat;
pub use history::{DiffArguments, HistoryFormat, LogArguments, RevertArguments};
pub use repl::ReplArguments;
pub use schema::{SchemaArguments, SchemaCommand};
#[cfg(feature = "dev")]
pub use servers::{
    ConfigArguments, ConfigCommand, ConfigKind, DEV_LISTEN, DatahikeArguments, DevArguments,
    PeerServerArguments, ProcessSettings, ServerArguments,
};

const LONG_VERSION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    "\nprotocol annals.v1\ncluster version 6\ndata directory format 7\nraft entry format 1\nsegment format 1",
    "\nresume token format 3"
);

/// Annals: an immutable, time-aware Datalog database for clusters.
#[derive(Parser)]
#[command(name = "annals", version, long_version = LONG_VERSION, max_term_width = 100)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    /// The connection profile, with server addresses and the credential [default: $ANNALS_PROFILE, or
    /// ./.annals/profile.toml]
    #[arg(long, global = true, value_name = "FILE")]
    pub profile: Option<PathBuf>,
    /// Use the store in this directory or bucket, without a server; may be repeated. With --profile, queries can join it
    /// with the cluster
    #[cfg(feature = "dev")]
    #[arg(long, global = true, value_name = "LOCATION")]
    pub store: Vec<String>,
    /// How recent the data that a command reads must be
    #[arg(long, global = true, value_enum, value_name = "LEVEL", default_value = "linearizable")]
    pub read_level: ReadLevel,
    /// The log format
    #[arg(long, global = true, value_enum, default_value = "text")]
    pub log_format: LogFormat,
    /// The log level: error, warn, info, debug, trace, or a filter such as info,openraft=debug
    #[arg(long, global = true, value_name = "LEVEL")]
    pub log_level: Option<String>,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run a database on this host for development, without any configuration
    #[cfg(feature = "dev")]
    Dev(DevArguments),
    /// Replace Datahike's HTTP server, using its config.edn; for other uses see 'dev'
    #[cfg(feature = "dev")]
    Server(DatahikeArguments),
    /// Run a transactor, a member of the Raft group that commits transactions
    #[cfg(feature = "dev")]
    Transactor(ServerArguments),
    /// Run a peer server, which executes queries for clients
    #[cfg(feature = "dev")]
    PeerServer(PeerServerArguments),
    /// Show, explain, validate and generate configuration files
    #[cfg(feature = "dev")]
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Check a host's clock, disk, certificates and network for common problems
    ///
    /// Run it on the host of a server or client, with the configuration of that process. The process does not need to
    /// be running. Without --config, it checks the profile, unless the environment configures a server and --profile is
    /// not specified. The exit code is 1 if a problem would prevent the process from working.
    #[cfg(feature = "dev")]
    Doctor(ProcessSettings),
    /// Back up databases to a directory or bucket
    ///
    /// The first backup to a location copies all data. Later backups are incremental.
    #[cfg(feature = "dev")]
    Backup(BackupArguments),
    /// Restore one or all databases from a backup into a cluster or store
    #[cfg(feature = "dev")]
    Restore(RestoreArguments),
    /// Create an independent database from the current state of another
    ///
    /// In a cluster, the new database shares the existing segments, so no data is copied.
    #[cfg(feature = "dev")]
    Fork(ForkArguments),
    /// Copy all databases of a cluster, store or stopped member to another location
    ///
    /// The copy can be queried without a server by using --store.
    #[cfg(feature = "dev")]
    Clone(CloneArguments),
    /// Continuously copy a cluster or store to another location
    #[cfg(feature = "dev")]
    Follow(FollowArguments),
    /// Share one database through a directory or bucket prefix of its own
    ///
    /// Prints a URL whose holder can query, clone and follow that database, and nothing else. The copy includes the
    /// history and the log, and policies do not apply to it. The source is the cluster, or the store of --store.
    #[cfg(feature = "dev")]
    Publish(PublishArguments),
    /// Rebuild the indexes of a database from its log, and compare them with the old ones
    ///
    /// Prints a digest of each index. In a standalone store, the rebuilt indexes replace the old ones, which repairs
    /// lost or corrupt index segments. The temporary directory needs room for the indexes.
    #[cfg(feature = "dev")]
    Reindex(ReindexArguments),
    /// Manage the store that holds a cluster's indexes
    #[cfg(feature = "dev")]
    Store {
        #[command(subcommand)]
        command: StoreCommand,
    },
    /// Check a backup or store for missing or corrupt files, and optionally repair it
    #[cfg(feature = "dev")]
    Verify(VerifyArguments),
    /// Delete index segments that are no longer needed
    ///
    /// The cluster also collects garbage automatically. With --store, this first indexes every database of a standalone
    /// store.
    Gc {
        /// Count the segments without deleting them
        #[arg(long)]
        dry_run: bool,
        /// End a store conflict, after the other cluster has stopped: remove its index roots from the shared store
        #[arg(long, conflicts_with = "dry_run")]
        #[cfg_attr(feature = "dev", arg(conflicts_with_all = ["retain", "delete_unowned"]))]
        claim: bool,
        /// With --store, keep the segments that were in use this recently; running queries and index jobs may need them
        /// [default: 10m]
        #[cfg(feature = "dev")]
        #[arg(long, value_name = "DURATION", value_parser = crate::point::period)]
        retain: Option<Duration>,
        /// With --store, discard the databases whose logs are missing, and delete their segments
        #[cfg(feature = "dev")]
        #[arg(long)]
        delete_unowned: bool,
    },
    /// Create a certificate authority and issue TLS certificates
    Cert {
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Manage access keys, grants and revoked certificates
    Access {
        #[command(subcommand)]
        command: AccessCommand,
    },
    /// Create, list, inspect and delete databases
    Db {
        #[command(subcommand)]
        command: DbCommand,
    },
    /// Commit transactions from a file or standard input
    ///
    /// Each top-level vector of the input is one transaction.
    Transact(TransactArguments),
    /// Look up the status of a transaction by its id
    Tx {
        #[command(subcommand)]
        command: TxCommand,
    },
    /// Keep a schema in a file: dump, compare and apply it, and generate types
    Schema {
        #[command(subcommand)]
        command: SchemaCommand,
    },
    /// Import a SQLite or PostgreSQL database, or CSV, spreadsheet, Parquet, JSON or EDN files
    ///
    /// To resume an interrupted import, run the same command again. An EDN file of dated transactions, such as that of
    /// 'annals export --history', is imported with its times.
    Import(ImportArguments),
    /// Export the current data or the history of a database to a file that can be imported
    Export(ExportArguments),
    /// Start an interactive shell, or run a script from standard input
    Repl(ReplArguments),
    /// Run a Datalog query
    Query(QueryArguments),
    /// Show the execution plan of a query
    ///
    /// The plan lists steps, indexes, ranges and estimates. With --analyze, the query is executed and the plan includes
    /// the actual cost of each step.
    Explain(ExplainArguments),
    /// Retrieve an entity with a pull pattern
    Pull(PullArguments),
    /// Show all attributes of an entity, or selected ones
    Entity(EntityArguments),
    /// List the datoms of an index
    ///
    /// Prints one [e a v tx added] vector per line.
    Datoms(DatomsArguments),
    /// List the datoms of an attribute within a range of values
    ///
    /// Prints one [e a v tx added] vector per line, ordered by value.
    IndexRange(IndexRangeArguments),
    /// Apply a pull pattern to entities in index order
    ///
    /// Prints one map per line.
    IndexPull(IndexPullArguments),
    /// List committed transactions, or the changes of one entity
    ///
    /// The format edn has one map per transaction and line. json, ndjson and csv have one row per datom.
    Log(LogArguments),
    /// Show the net changes between two points in time
    ///
    /// Lists the facts that are true at only one of the two, each with the transaction that changed it last.
    Diff(DiffArguments),
    /// Undo a transaction, or a range of them, after showing the effect
    ///
    /// A revert is a new transaction. It is rejected if later transactions have changed the same facts. A range is
    /// reverted newest first and keeps the schema. It stops at the first conflict, and the same command resumes it.
    Revert(RevertArguments),
    /// Add, replace and remove transactors, transfer leadership, and finalize upgrades
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Show the status of the cluster's transactors and peers
    Status {
        /// The output format
        #[arg(long, value_enum, default_value = "text")]
        format: StatusFormat,
        /// List every database in the text format, one per line
        #[arg(long)]
        all: bool,
    },
    /// List the running queries and transactions, or show query statistics
    ///
    /// An admin sees all those of its databases. Any other principal sees only its own.
    Top(TopArguments),
    /// Cancel a running query or transaction
    Cancel {
        /// An id or a request id, as listed by 'annals top'
        id: String,
    },
    /// Show or change the log level of running peer servers and transactors
    ///
    /// A change lasts until the process restarts.
    LogLevel(LogLevelArguments),
    /// Print a shell completion script
    Completions {
        /// The shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Generate manual pages for all commands
    Man {
        /// The output directory, which is created if necessary
        directory: PathBuf,
    },
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum ReadLevel {
    /// Every acknowledged transaction; this needs a majority of the transactors
    Linearizable,
    /// What the peer server has, which may be stale
    Session,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum StatusFormat {
    Text,
    Json,
}

#[derive(Args)]
pub struct TransactArguments {
    /// The database
    pub database: String,
    /// An EDN file, or '-' for standard input
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// The transaction id, which makes retries idempotent; the input must be a single transaction
    #[arg(long, value_name = "UUID", conflicts_with = "dry_run")]
    pub id: Option<String>,
    /// An earlier attempt with this id has an unknown outcome, so report a rejection only if it is final
    #[arg(long, requires = "id")]
    pub resent: bool,
    /// Report the result of each transaction without committing it
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Subcommand)]
pub enum TxCommand {
    /// Show whether a transaction is committed
    ///
    /// Prints 'committed T', or 'unknown' with exit code 15 if the transaction has not been committed so far.
    Status {
        /// The database
        database: String,
        /// The UUID that the transaction was submitted with
        id: String,
    },
}

#[derive(Args)]
pub struct ViewArguments {
    /// Read the database as of this t, transaction id or #inst (inclusive)
    #[arg(long, value_name = "TIME", value_parser = time_point)]
    pub as_of: Option<v1::TimePoint>,
    /// Read only datoms added after this t, transaction id or #inst
    #[arg(long, value_name = "TIME", value_parser = time_point)]
    pub since: Option<v1::TimePoint>,
    /// Include all past assertions and retractions
    #[arg(long)]
    pub history: bool,
    /// Read only datoms that satisfy this predicate; may be repeated
    ///
    /// Specify the name of a function, or a call that uses ?e, ?a, ?v, ?tx and ?added.
    ///
    /// Example: --filter '(doc/visible? ?e "ana")'
    #[arg(long, value_name = "EDN")]
    pub filter: Vec<String>,
    /// Speculatively apply the transactions in this file first, one per EDN vector; may be repeated
    #[arg(long, value_name = "FILE")]
    pub with: Vec<PathBuf>,
    /// The time limit, such as 250ms, 30s or 2m
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub timeout: Option<Duration>,
}

#[derive(Args)]
pub struct PageArguments {
    /// The maximum number of rows to return
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub limit: Option<i64>,
    /// The number of rows to skip
    #[arg(long, value_name = "N", default_value = "0", value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: i64,
}

/// The arguments that `query` and `explain` share.
#[derive(Args)]
pub struct QueryRequestArguments {
    /// The database, which is bound to $ in the query
    pub database: String,
    /// The query as EDN, in vector or map form
    pub query: String,
    /// A query input as EDN; repeat it for each input, in the order of :in
    ///
    /// An input can also be another database.
    ///
    /// Example: --arg '#annals/db {:name "x" :as-of 5}'
    #[arg(long = "arg", value_name = "EDN", allow_hyphen_values = true)]
    pub args: Vec<String>,
    /// A file with additional query inputs, one EDN form each
    #[arg(long, value_name = "FILE")]
    pub args_file: Option<PathBuf>,
    #[command(flatten)]
    pub view: ViewArguments,
    #[command(flatten)]
    pub page: PageArguments,
}

#[derive(Args)]
pub struct QueryArguments {
    #[command(flatten)]
    pub request: QueryRequestArguments,
    /// The output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<QueryFormat>,
    /// In Parquet, write uuids as strings, because Spark cannot read the UUID type
    #[arg(long)]
    pub uuids_as_strings: bool,
    /// Print the row count, the elapsed time, and each plan step's clause and row counts to standard error
    #[arg(long)]
    pub stats: bool,
    /// Print the result, and then the rows that each change removes and adds, until Ctrl-C
    ///
    /// To watch the first rows of a result, use :order-by and :limit in the query.
    #[arg(long, conflicts_with_all = ["limit", "offset", "stats", "with", "timeout"])]
    pub watch: bool,
    /// The minimum time between two changes of --watch, such as 500ms; changes in between are combined
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "watch")]
    pub min_interval: Option<Duration>,
}

#[derive(Args)]
pub struct ExplainArguments {
    #[command(flatten)]
    pub request: QueryRequestArguments,
    /// Execute the query, discard its result, and show the rows, time and segments of each step
    #[arg(long)]
    pub analyze: bool,
    /// Explain the query as a subscription: what it watches, and what a change costs
    #[arg(long, conflicts_with_all = ["analyze", "limit", "offset", "with"])]
    pub watch: bool,
    /// The output format
    #[arg(long, value_enum, default_value = "text")]
    pub format: ExplainFormat,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum ExplainFormat {
    Text,
    Edn,
    Json,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq, Debug)]
pub enum Format {
    Table,
    Edn,
    Json,
    Ndjson,
    Csv,
}

#[derive(Args)]
pub struct PullArguments {
    /// The database
    pub database: String,
    /// The pull pattern as EDN
    pub pattern: String,
    /// The entity: an entity id, an ident or a lookup ref
    #[arg(allow_negative_numbers = true)]
    pub entity: String,
    #[command(flatten)]
    pub view: ViewArguments,
    /// The output format
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
    /// Print the entity, and then its old and new value after each change, one change per line, until Ctrl-C
    #[arg(long, conflicts_with_all = ["with", "timeout"])]
    pub watch: bool,
    /// The minimum time between two changes of --watch, such as 500ms; changes in between are combined
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "watch")]
    pub min_interval: Option<Duration>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum PullFormat {
    Edn,
    Json,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum IndexName {
    Eavt,
    Aevt,
    Avet,
    Vaet,
}

#[derive(Args)]
pub struct DatomsArguments {
    /// The database
    pub database: String,
    /// The index
    #[arg(value_enum)]
    pub index: IndexName,
    /// The leading components of the datoms as EDN, in index order
    #[arg(allow_negative_numbers = true)]
    pub components: Vec<String>,
    /// Scan from the given components to the end of the index, instead of listing only matching datoms
    #[arg(long)]
    pub seek: bool,
    #[command(flatten)]
    pub view: ViewArguments,
    #[command(flatten)]
    pub page: PageArguments,
}

#[derive(Args)]
pub struct EntityArguments {
    /// The database
    pub database: String,
    /// The entity: an entity id, an ident or a lookup ref
    #[arg(allow_negative_numbers = true)]
    pub entity: String,
    /// The attributes to show; a reverse attribute such as :person/_friend shows incoming references
    #[arg(value_name = "KEY")]
    pub keys: Vec<String>,
    #[command(flatten)]
    pub view: ViewArguments,
    /// The output format
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
}

#[derive(Args)]
pub struct IndexRangeArguments {
    /// The database
    pub database: String,
    /// The attribute as EDN; it must be unique or indexed
    pub attribute: String,
    /// The lower bound as EDN (inclusive)
    #[arg(long, value_name = "EDN", default_value = "nil", allow_hyphen_values = true)]
    pub start: String,
    /// The upper bound as EDN (exclusive)
    #[arg(long, value_name = "EDN", default_value = "nil", allow_hyphen_values = true)]
    pub end: String,
    #[command(flatten)]
    pub view: ViewArguments,
    #[command(flatten)]
    pub page: PageArguments,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum WalkedIndex {
    Aevt,
    Avet,
}

#[derive(Args)]
pub struct IndexPullArguments {
    /// The database
    pub database: String,
    /// The index: avet for entities by value, or aevt for the targets of a cardinality-many reference attribute
    #[arg(value_enum)]
    pub index: WalkedIndex,
    /// The pull pattern as EDN
    pub pattern: String,
    /// The attribute, optionally followed by the value or entity to start at (inclusive), as EDN
    #[arg(required = true, num_args = 1..=2, value_name = "START", allow_negative_numbers = true)]
    pub start: Vec<String>,
    /// Iterate in descending order, from the start value or else from the end
    #[arg(long)]
    pub reverse: bool,
    #[command(flatten)]
    pub view: ViewArguments,
    #[command(flatten)]
    pub page: PageArguments,
    /// The output format
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
}

#[cfg(test)]
mod tests;
