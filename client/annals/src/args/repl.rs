//! The arguments of `annals repl`.

use clap::Args;

#[derive(Args)]
pub struct ReplArguments {
    /// The database to connect to
    pub database: String,
}
