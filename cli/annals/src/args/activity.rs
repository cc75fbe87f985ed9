//! The arguments of `annals top` and `annals log-level`.

use clap::{Args, ValueEnum};

use super::Format;

#[derive(Args)]
pub struct TopArguments {
    /// Show only the query or transaction with this id or request id, with the plan of a query
    #[arg(conflicts_with_all = ["stats", "reset"])]
    pub id: Option<String>,
    /// Show statistics of finished queries instead, grouped by their text without literals
    #[arg(long)]
    pub stats: bool,
    /// What to group the statistics by
    #[arg(long, value_enum, default_value = "shape", requires = "stats")]
    pub by: Grouping,
    /// The order of the statistics, largest first
    #[arg(long, value_enum, default_value = "total", requires = "stats")]
    pub sort: StatsOrder,
    /// Discard the statistics of the databases that you administer
    #[arg(long, conflicts_with_all = ["by", "sort", "limit", "format"])]
    pub reset: bool,
    /// The maximum number of rows [default: 40 in a table, otherwise all]
    #[arg(long, value_name = "N")]
    pub limit: Option<usize>,
    /// The output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum Grouping {
    Shape,
    Database,
    Principal,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum StatsOrder {
    Total,
    Mean,
    Max,
    Calls,
    Errors,
    Scanned,
    Memory,
}

#[derive(Args)]
pub struct LogLevelArguments {
    /// The new level: error, warn, info, debug, trace, or a filter such as info,openraft=debug
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub level: Option<String>,
    /// Show or change only the server with this id
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub server: Option<String>,
    /// The output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
}
