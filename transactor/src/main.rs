//! `annals-transactor`: one transactor in a process of its own.

use std::path::PathBuf;
use std::process::ExitCode;

use annals_edn::Error;
use annals_transactor::config::Config;
use annals_transport::settings::Kind;
use annals_transport::telemetry::LogFormat;
use annals_transport::{Settings, process};
use clap::Parser;

/// Queries take and drop many blocks of a few kilobytes, on which the C library's allocator spends a third of a small
/// query's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A member of the Raft group that decides transactions
#[derive(Parser)]
#[command(name = "annals-transactor", version)]
struct Arguments {
    /// The configuration, TOML; may be left out where the environment says enough
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Sets a key of the configuration, whatever the file and the environment say; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// How log lines look: text or json
    #[arg(long, default_value = "text")]
    log_format: LogFormat,
    /// What is logged: error, warn, info, debug, trace
    #[arg(long, default_value = "info")]
    log_level: String,
}

/// What the process is told: by the file, the environment and flags.
fn config(arguments: &Arguments) -> Result<Config, Error> {
    let settings = Settings::of_process(Kind::Transactor, arguments.config.as_deref(), &arguments.set)?;
    settings.doubts(Kind::Transactor).iter().for_each(|doubt| tracing::warn!("{doubt}"));
    Config::of(&settings)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let (format, level) = (arguments.log_format, arguments.log_level.clone());
    process::run(format, &level, |stop| async move {
        annals_transactor::node::process::run_as(&config(&arguments)?, stop, |_| {}).await
    })
}
