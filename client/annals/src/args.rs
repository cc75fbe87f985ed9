//! The command line as clap reads it. Nothing here acts.

#[cfg(feature = "dev")]
mod backup;
mod certs;
mod files;
mod repl;
#[cfg(feature = "dev")]
mod servers;

use std::path::PathBuf;
use std::time::Duration;

use annals_wire::v1;
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::point::{duration, time_point};
#[cfg(feature = "dev")]
pub use backup::{
    BackupArguments, BackupCommand, CloneArguments, FollowArguments, ForkArguments, RestoreArguments,
    StoreCommand, VerifyArguments,
};
pub use certs::{CertCommand, CertDirectory, CertValidity, ClientRole};
pub use files::{ExportArguments, FileFormat, ImportArguments};
pub use repl::ReplArguments;
#[cfg(feature = "dev")]
pub use servers::{ConfigArguments, ConfigCommand, ConfigKind, ProcessSettings, ServerArguments};

const LONG_VERSION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    "\nprotocol annals.v1\ndata directory format 2\nraft entry format 1\nsegment format 1\nresume token format 2"
);

/// Annals: an immutable, time-aware Datalog database for clusters.
#[derive(Parser)]
#[command(name = "annals", version, long_version = LONG_VERSION, max_term_width = 100)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    /// The profile: where the servers are and which certificate to show [default: $ANNALS_PROFILE, else
    /// ./.annals/profile.toml]
    #[arg(long, global = true, value_name = "FILE")]
    pub profile: Option<PathBuf>,
    /// Read the databases of this folder or bucket, a backup or a store, without any server; may be repeated
    #[cfg(feature = "dev")]
    #[arg(long, global = true, value_name = "PLACE", conflicts_with = "profile")]
    pub store: Vec<String>,
    /// How log lines look
    #[arg(long, global = true, value_enum, default_value = "text")]
    pub log_format: LogFormat,
    /// What is logged: error, warn, info, debug, trace, or a filter such as info,openraft=debug
    #[arg(long, global = true, value_name = "LEVEL")]
    pub log_level: Option<String>,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run a whole database on this machine, with TLS, for development
    #[cfg(feature = "dev")]
    Dev(DevArguments),
    /// Run a transactor: a member of the Raft group
    #[cfg(feature = "dev")]
    Transactor(ServerArguments),
    /// Run a peer server
    #[cfg(feature = "dev")]
    PeerServer(ServerArguments),
    /// Show, explain, check and write configurations
    #[cfg(feature = "dev")]
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Look for what goes wrong in practice, on the machine where a process runs or is to run: clock, disk,
    /// certificates, network
    #[cfg(feature = "dev")]
    Doctor(ProcessSettings),
    /// Copy a database into a folder or a bucket: all of it the first time, then what is new
    #[cfg(feature = "dev")]
    Backup(BackupArguments),
    /// Make a database of a backup
    #[cfg(feature = "dev")]
    Restore(RestoreArguments),
    /// Make a database that begins as another one is now, and goes its own way from there; copies nothing
    #[cfg(feature = "dev")]
    Fork(ForkArguments),
    /// Copy all databases of a store, or of a cluster, to another place, which then answers without a server
    #[cfg(feature = "dev")]
    Clone(CloneArguments),
    /// Do so again whenever there is something new
    #[cfg(feature = "dev")]
    Follow(FollowArguments),
    /// Look after the place where the processes of a cluster keep their indexes
    #[cfg(feature = "dev")]
    Store {
        #[command(subcommand)]
        command: StoreCommand,
    },
    /// Read every segment of a backup and tell which are missing or damaged
    #[cfg(feature = "dev")]
    Verify(VerifyArguments),
    /// Remove the segments that nothing needs any more, which the cluster does by itself as well
    Gc {
        /// Only count them
        #[arg(long)]
        dry_run: bool,
    },
    /// Make certificates
    Cert {
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Create, list and delete databases
    Db {
        #[command(subcommand)]
        command: DbCommand,
    },
    /// Commit transactions: each top-level vector of the input is one
    Transact(TransactArguments),
    /// Ask about transactions by their id
    Tx {
        #[command(subcommand)]
        command: TxCommand,
    },
    /// Import tables, JSON and entity maps; may be interrupted and run again
    Import(ImportArguments),
    /// Write what a database holds now into a file that 'annals import' reads
    Export(ExportArguments),
    /// Start an interactive shell, or run a script from standard input
    Repl(ReplArguments),
    /// Run a Datalog query
    Query(QueryArguments),
    /// Show how a query would be run: steps, indexes, ranges, estimates; with --analyze run it and show what each took
    Explain(ExplainArguments),
    /// Pull an entity
    Pull(PullArguments),
    /// Show an entity: everything about it, or what it has under some keys
    Entity(EntityArguments),
    /// List datoms of an index, one [e a v tx added] a line
    Datoms(DatomsArguments),
    /// List datoms of an attribute by value, one [e a v tx added] a line
    IndexRange(IndexRangeArguments),
    /// Pull a pattern for entity after entity along an index, one map a line
    IndexPull(IndexPullArguments),
    /// List committed transactions, one map a line
    Log(LogArguments),
    /// The transactors of the cluster: add, replace and remove them, move leadership
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Members and peers of the cluster
    Status {
        /// How the answer is printed
        #[arg(long, value_enum, default_value = "text")]
        format: StatusFormat,
    },
    /// Print what makes a shell complete the words of this command
    Completions {
        /// The shell that will read it
        shell: clap_complete::Shell,
    },
    /// Write the manual pages of all commands
    Man {
        /// Where to: a folder, which is made if there is none
        directory: PathBuf,
    },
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
pub struct DevArguments {
    /// Where the data is kept
    #[arg(long, value_name = "DIR", default_value = ".annals")]
    pub data: PathBuf,
    /// Keep nothing on disk but certificates and the profile
    #[arg(long)]
    pub memory: bool,
    /// Where the peer server listens; port 0 is any free one
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7070")]
    pub listen: String,
    /// Load the sample database: a small music catalogue named 'sample'
    #[arg(long)]
    pub sample: bool,
    /// Transactors, each a process of its own when more than one
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=7))]
    pub nodes: u16,
    /// Peer servers, each a process of its own when there are several processes
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=16))]
    pub peers: u16,
}

#[derive(Subcommand)]
pub enum DbCommand {
    /// Create a database
    Create {
        /// Letters, digits and hyphens, at most 128
        name: String,
        /// write: attributes are declared before use; read: first use declares them
        #[arg(long, value_enum, default_value = "write")]
        schema_flexibility: Flexibility,
        /// Whether superseded facts stay readable
        #[arg(long, value_name = "BOOL", default_value = "true", action = clap::ArgAction::Set)]
        keep_history: bool,
        /// Succeed if it is there already
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List the databases, one name a line
    List,
    /// Count the datoms of a database, by attribute
    Stats {
        /// Its name
        name: String,
        #[command(flatten)]
        view: ViewArguments,
        /// How the answer is printed
        #[arg(long, value_enum, default_value = "edn")]
        format: PullFormat,
    },
    /// Delete a database
    Delete {
        /// Its name
        name: String,
    },
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum Flexibility {
    Read,
    Write,
}

#[derive(Args)]
pub struct TransactArguments {
    /// The database
    pub database: String,
    /// A file of EDN; '-' is standard input
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Commit under this id, by which it is done once however often it is sent; the input is one transaction
    #[arg(long, value_name = "UUID", conflicts_with = "dry_run")]
    pub id: Option<String>,
    /// Commit nothing; report what would be committed
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Subcommand)]
pub enum TxCommand {
    /// Say 'committed T', or 'unknown' (exit code 15) for one that is not committed so far
    Status {
        /// The database
        database: String,
        /// The id that the transaction was sent under, a UUID
        id: String,
    },
}

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Show the members: who leads, who votes, who is behind
    Status {
        /// How the answer is printed
        #[arg(long, value_enum, default_value = "text")]
        format: StatusFormat,
    },
    /// Take in a new member, started with an empty data directory; it has no vote until it is promoted
    Add {
        /// Its number, as in its configuration and certificate
        node: u64,
        /// Where the other members reach it
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Give a member a vote, as soon as it has what the others have
    Promote {
        /// Its number
        node: u64,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Take a member out of the group; stop its process afterwards
    Remove {
        /// Its number
        node: u64,
    },
    /// Take out every member whose number is above this one, the highest first; stop their processes afterwards. Where
    /// there is none it does nothing
    Shrink {
        /// The highest number that stays
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        last: u64,
    },
    /// Fill a member that has lost its data: its process runs again, with the same configuration and an empty data
    /// directory
    Replace {
        /// Its number
        node: u64,
        /// Where the other members reach it now [default: where it was]
        #[arg(value_name = "HOST:PORT")]
        address: Option<String>,
        #[command(flatten)]
        wait: WaitArguments,
    },
    /// Hand leadership to another member
    Transfer {
        /// Its number
        node: u64,
    },
}

#[derive(Args)]
pub struct WaitArguments {
    /// Give up waiting after this long; the group goes on filling the member: 30s, 10m
    #[arg(long, value_name = "D", value_parser = duration, default_value = "10m")]
    pub timeout: Duration,
}

#[derive(Args)]
pub struct ViewArguments {
    /// The database as of a t, a transaction's id or an #inst, inclusive
    #[arg(long, value_name = "X", value_parser = time_point)]
    pub as_of: Option<v1::TimePoint>,
    /// Only what came after a t, a transaction's id or an #inst
    #[arg(long, value_name = "X", value_parser = time_point)]
    pub since: Option<v1::TimePoint>,
    /// Every assertion and retraction
    #[arg(long)]
    pub history: bool,
    /// Only datoms of which this predicate holds: its name, or a call over ?e ?a ?v ?tx ?added, as
    /// '(doc/visible? ?e "ana")'; may be given several times
    #[arg(long, value_name = "EDN")]
    pub filter: Vec<String>,
    /// As if the transactions of this file, an EDN vector each, were committed first; may be given several times
    #[arg(long, value_name = "FILE")]
    pub with: Vec<PathBuf>,
    /// Give up after this long: 250ms, 30s, 2m
    #[arg(long, value_name = "D", value_parser = duration)]
    pub timeout: Option<Duration>,
}

#[derive(Args)]
pub struct PageArguments {
    /// At most this many rows
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub limit: Option<i64>,
    /// Leave out this many rows first
    #[arg(long, value_name = "N", default_value = "0", value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: i64,
}

/// What is asked of which database.
#[derive(Args)]
pub struct QueryRequestArguments {
    /// The database, which is the query's $
    pub database: String,
    /// The query: EDN, vector or map form
    pub query: String,
    /// A further input, EDN, in the order of :in; #annals/db {:name "x" :as-of 5} is a database
    #[arg(long = "arg", value_name = "EDN", allow_hyphen_values = true)]
    pub args: Vec<String>,
    /// A file of further inputs, each one EDN form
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
    /// How the answer is printed [default: table on a terminal, else edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// Print rows, time, and the steps of the plan with their clauses and rows in and out to standard error
    #[arg(long)]
    pub stats: bool,
}

#[derive(Args)]
pub struct ExplainArguments {
    #[command(flatten)]
    pub request: QueryRequestArguments,
    /// Run the query to its end, drop its rows, and show rows, time and segments of each step
    #[arg(long)]
    pub analyze: bool,
    /// How the plan is printed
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
    /// The pull pattern: EDN
    pub pattern: String,
    /// The entity: an id, an ident or a lookup ref
    #[arg(allow_negative_numbers = true)]
    pub entity: String,
    #[command(flatten)]
    pub view: ViewArguments,
    /// How the answer is printed
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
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
    /// Leading components in the order of the index: EDN
    #[arg(allow_negative_numbers = true)]
    pub components: Vec<String>,
    /// From the components on to the end of the index, not only what begins with them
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
    /// The entity: an id, an ident or a lookup ref
    #[arg(allow_negative_numbers = true)]
    pub entity: String,
    /// Only what it has under these keys: attributes, or ':p/_friend' for what refers to it
    #[arg(value_name = "KEY")]
    pub keys: Vec<String>,
    #[command(flatten)]
    pub view: ViewArguments,
    /// How the answer is printed
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
}

#[derive(Args)]
pub struct IndexRangeArguments {
    /// The database
    pub database: String,
    /// The attribute, unique or indexed: EDN
    pub attribute: String,
    /// The least value, inclusive: EDN
    #[arg(long, value_name = "EDN", default_value = "nil", allow_hyphen_values = true)]
    pub start: String,
    /// The value to stop before: EDN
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
    /// avet: entities by value; aevt: those that a reference attribute of many values leads to
    #[arg(value_enum)]
    pub index: WalkedIndex,
    /// The pull pattern: EDN
    pub pattern: String,
    /// The attribute, then the value or entity to start from, inclusive: EDN
    #[arg(required = true, num_args = 1..=2, value_name = "START", allow_negative_numbers = true)]
    pub start: Vec<String>,
    /// From the start, or the end, downwards
    #[arg(long)]
    pub reverse: bool,
    #[command(flatten)]
    pub view: ViewArguments,
    #[command(flatten)]
    pub page: PageArguments,
    /// How the maps are printed
    #[arg(long, value_enum, default_value = "edn")]
    pub format: PullFormat,
}

#[derive(Args)]
pub struct LogArguments {
    /// The database
    pub database: String,
    /// The first transaction: a t, a transaction's id or an #inst
    #[arg(long, value_name = "T", value_parser = time_point)]
    pub from: Option<v1::TimePoint>,
    /// The transaction to stop before
    #[arg(long, value_name = "T", value_parser = time_point)]
    pub to: Option<v1::TimePoint>,
    #[command(flatten)]
    pub view: ViewArguments,
    /// At most this many transactions
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Leave out this many transactions first
    #[arg(long, value_name = "N", default_value = "0")]
    pub offset: u64,
}
