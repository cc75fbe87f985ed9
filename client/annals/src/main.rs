//! The `annals` command: parses the arguments, runs a subcommand and reports its error.

mod args;
#[cfg(feature = "dev")]
mod backup;
mod commands;
mod export;
mod failure;
mod import;
mod inputs;
mod interrupt;
mod output;
mod point;

use std::process::ExitCode;

use clap::Parser;

use args::Arguments;

/// Queries allocate and free many blocks of a few kilobytes. With the C library's allocator, that takes a third of the
/// time of a small query.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    #[cfg(feature = "dev")]
    if matches!(&arguments.command, args::Command::PeerServer(server) if server.flags.asks_for_help()) {
        // This prints the help and exits.
        Arguments::parse_from(["annals", "peer-server", "--help"]);
    }
    match commands::run(arguments) {
        Ok(code) => code,
        Err(failure) => failure.report(),
    }
}
