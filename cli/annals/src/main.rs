//! The `annals` command: parses the arguments, runs a subcommand and reports its error.

mod args;
mod commands;
mod failure;
mod inputs;
mod interrupt;
mod output;
mod passwords;
mod point;

use std::process::ExitCode;

use annals_transport::secrets::may_have_key;
use clap::Parser;
use clap::error::ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand};

use args::Arguments;

#[cfg(not(feature = "system-allocator"))]
#[global_allocator]
static ALLOCATOR: annals_server::Allocator = annals_server::Allocator;

fn main() -> ExitCode {
    let arguments = parse_arguments();
    #[cfg(feature = "dev")]
    if matches!(&arguments.command, args::Command::PeerServer(server) if server.flags.asks_for_help()) {
        // This prints the help and exits.
        Arguments::parse_from(["annals", "peer-server", "--help"]);
    }
    annals_operations::report::install(&output::reporter::Terminal);
    match commands::run(arguments) {
        Ok(code) => code,
        Err(failure) => failure::report(&failure),
    }
}

/// Parses the arguments, and turns off transparent huge pages for commands that only stream from a server. They would
/// double the heap of such a command, because it then grows by 2 MiB at a time. That begins during parsing.
#[cfg(target_os = "linux")]
fn parse_arguments() -> Arguments {
    use args::Command::{Datoms, Export, IndexPull, IndexRange, Log, Query};
    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

    let changed =
        transparent_huge_pages_are_disabled() == Ok(false) && disable_transparent_huge_pages(true).is_ok();
    let arguments = parse_or_exit();
    let streams =
        matches!(arguments.command, Query(_) | Datoms(_) | IndexRange(_) | IndexPull(_) | Log(_) | Export(_));
    #[cfg(feature = "dev")]
    let streams = streams && arguments.store.is_empty();
    if changed && !streams {
        // A failure only costs speed.
        let _ = disable_transparent_huge_pages(false);
    }
    arguments
}

#[cfg(not(target_os = "linux"))]
fn parse_arguments() -> Arguments {
    parse_or_exit()
}

/// As `Arguments::parse`, but only the source of an import keeps the password of a database.
fn parse_or_exit() -> Arguments {
    let given = Vec::from_iter(std::env::args_os());
    let hidden = Vec::from_iter(given.iter().map(passwords::hidden));
    let mut arguments = parse_quietly(&hidden);
    if let args::Command::Import(import) = &mut arguments.command
        && let [source] = &mut import.files[..]
        && let Some(at) = hidden.iter().position(|argument| argument == source.as_os_str())
    {
        *source = given[at].clone().into();
    }
    arguments
}

/// A usage error does not quote an argument that may be a key or a password.
fn parse_quietly(arguments: &[std::ffi::OsString]) -> Arguments {
    Arguments::try_parse_from(arguments).unwrap_or_else(|error| {
        // Only help needs the groups of commands, so other runs do not spend time on them.
        let error = match error.kind() {
            DisplayHelp | DisplayHelpOnMissingArgumentOrSubcommand => {
                args::help::grouped().try_get_matches_from(arguments).err().unwrap_or(error)
            }
            _ => error,
        };
        let text = error.to_string();
        let secret = match () {
            () if !error.use_stderr() => error.exit(),
            () if may_have_key(&text) => "resembles a key",
            () if text.to_lowercase().replace(' ', "").contains("password=")
                || text.contains("://") && text.contains('@') =>
            {
                "may have a password"
            }
            () => error.exit(),
        };
        let message = format!("{}; the argument {secret}, and is not shown\n", error.kind());
        clap::Error::raw(error.kind(), message).exit()
    })
}
