//! The arguments of `annals log`, `annals diff` and `annals revert`.

use std::io::IsTerminal;
use std::time::Duration;

use annals_wire::v1;
use clap::{Args, ValueEnum};

use super::{Format, ViewArguments};
use crate::point::{duration, time_point};

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum HistoryFormat {
    #[value(alias = "table")]
    Text,
    Edn,
    Json,
    Ndjson,
    Csv,
}

impl HistoryFormat {
    /// The default is text on a terminal, and EDN elsewhere.
    pub fn or_default(format: Option<HistoryFormat>) -> HistoryFormat {
        format.unwrap_or(if std::io::stdout().is_terminal() {
            HistoryFormat::Text
        } else {
            HistoryFormat::Edn
        })
    }

    /// The same format of a query result, or `None` for text.
    pub fn of_rows(self) -> Option<Format> {
        match self {
            HistoryFormat::Text => None,
            HistoryFormat::Edn => Some(Format::Edn),
            HistoryFormat::Json => Some(Format::Json),
            HistoryFormat::Ndjson => Some(Format::Ndjson),
            HistoryFormat::Csv => Some(Format::Csv),
        }
    }
}

#[derive(Args)]
pub struct LogArguments {
    /// The database
    pub database: String,
    /// List only the changes of this entity, which may have been deleted: an entity id, an ident or a lookup ref
    #[arg(long, value_name = "ENTITY")]
    pub entity: Option<String>,
    /// Start at this t, transaction id or #inst (inclusive)
    #[arg(long, value_name = "T", value_parser = time_point)]
    pub from: Option<v1::TimePoint>,
    /// Stop at this t, transaction id or #inst (exclusive)
    #[arg(long, value_name = "T", value_parser = time_point)]
    pub to: Option<v1::TimePoint>,
    #[command(flatten)]
    pub view: ViewArguments,
    /// The maximum number of transactions to list
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// The number of transactions to skip
    #[arg(long, value_name = "N", default_value = "0")]
    pub offset: u64,
    /// After the last transaction, wait for new ones and print each when it commits, until Ctrl-C
    #[arg(long, conflicts_with_all = ["to", "as_of", "since", "history", "with"])]
    pub follow: bool,
    /// The output format [default: text on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<HistoryFormat>,
}

#[derive(Args)]
pub struct DiffArguments {
    /// The database
    pub database: String,
    /// The earlier state: the database as of this t, transaction id or #inst
    #[arg(value_parser = time_point)]
    pub from: v1::TimePoint,
    /// The later state [default: the current one]
    #[arg(value_parser = time_point)]
    pub to: Option<v1::TimePoint>,
    /// The output format [default: text on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<HistoryFormat>,
    /// The time limit, such as 250ms, 30s or 2m
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub timeout: Option<Duration>,
}

#[derive(Args)]
pub struct RevertArguments {
    /// The database
    pub database: String,
    /// The t or the entity id of the transaction, as listed by 'annals log'
    #[arg(value_name = "T", value_parser = clap::value_parser!(i64).range(1..), required_unless_present = "from")]
    pub transaction: Option<i64>,
    /// Revert the range that starts at this t, transaction id or #inst (inclusive)
    #[arg(long, value_name = "T", value_parser = time_point, conflicts_with = "transaction")]
    pub from: Option<v1::TimePoint>,
    /// End the range before this t, transaction id or #inst. Required with --from, except for a dry run
    #[arg(long, value_name = "T", value_parser = time_point, conflicts_with = "transaction")]
    pub to: Option<v1::TimePoint>,
    /// Show the effect without committing it
    #[arg(long)]
    pub dry_run: bool,
    /// Commit without asking
    #[arg(long, short)]
    pub yes: bool,
}
