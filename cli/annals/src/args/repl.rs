//! The arguments of `annals repl`.

use clap::Args;

use super::Format;

#[derive(Args)]
pub struct ReplArguments {
    /// The database to connect to; \c selects another one
    pub database: Option<String>,
    /// Output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
}
