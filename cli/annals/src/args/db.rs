//! The arguments of `annals db`.

use clap::{Args, Subcommand, ValueEnum};

use super::{Format, PullFormat, ViewArguments};

#[derive(Subcommand)]
pub enum DbCommand {
    /// Create a database
    Create {
        /// The database name: up to 128 letters, digits and hyphens
        name: String,
        /// With 'write', attributes must be declared before use; with 'read', they are declared on first use
        #[arg(long, value_enum, default_value = "write")]
        schema_flexibility: Flexibility,
        /// Whether to keep retracted and replaced facts for historical queries
        #[arg(long, value_name = "BOOL", default_value = "true", action = clap::ArgAction::Set)]
        keep_history: bool,
        /// Do not fail if the database already exists
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List the database names, one per line
    List,
    /// Count the datoms of a database, by attribute
    Stats {
        /// The database
        name: String,
        #[command(flatten)]
        view: ViewArguments,
        /// The output format
        #[arg(long, value_enum, default_value = "edn")]
        format: PullFormat,
    },
    /// Show the size, write rate and query time of the databases that you administer
    Usage(UsageArguments),
    /// Delete a database
    ///
    /// A cluster first tries to index it. The command then prints how to undo the deletion, on standard error.
    Delete {
        /// The database
        name: String,
    },
    /// Undo the deletion of a database, while the cluster retains its segments
    Undelete {
        /// The name of the recovered database, which must not be in use
        name: String,
        /// The index root that 'annals db delete' printed: 64 hex digits
        #[arg(value_parser = parse_root)]
        root: blake3::Hash,
    },
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum Flexibility {
    Read,
    Write,
}

#[derive(Args)]
pub struct UsageArguments {
    /// Show only this database
    pub name: Option<String>,
    /// The order, largest first
    #[arg(long, value_enum, default_value = "size")]
    pub sort: UsageOrder,
    /// The maximum number of rows [default: 40 in a table, otherwise all]
    #[arg(long, value_name = "N")]
    pub limit: Option<usize>,
    /// The output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum UsageOrder {
    Size,
    Datoms,
    Unindexed,
    Writes,
    WriteBytes,
    EvaluationTime,
    Queries,
    QueryTime,
}

fn parse_root(text: &str) -> Result<blake3::Hash, &'static str> {
    blake3::Hash::from_hex(text).map_err(|_| "expected the 64 hex digits that 'annals db delete' printed")
}
