//! The `annals-transactor` binary, which runs one transactor.

use std::path::PathBuf;
use std::process::ExitCode;

use annals_edn::Error;
use annals_server::process;
use annals_server::telemetry::{LogFormat, traces};
use annals_transactor::config::Config;
use annals_transport::Settings;
use annals_transport::settings::Kind;
use clap::Parser;

#[global_allocator]
static ALLOCATOR: annals_server::Allocator = annals_server::Allocator;

/// Run a transactor: a member of the Raft group that commits transactions
#[derive(Parser)]
#[command(name = "annals-transactor", version)]
struct Arguments {
    /// TOML configuration file; optional if environment variables set all required keys
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Log format: text or json
    #[arg(long, default_value = "text")]
    log_format: LogFormat,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, default_value = "info")]
    log_level: String,
}

/// Combines the configuration file, the environment and the flags.
fn config(arguments: &Arguments) -> Result<Config, Error> {
    let settings = Settings::of_process(Kind::Transactor, arguments.config.as_deref(), &arguments.set)?;
    settings.warnings(Kind::Transactor).iter().for_each(|warning| tracing::warn!("{warning}"));
    Config::of(&settings)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let (format, level) = (arguments.log_format, arguments.log_level.clone());
    process::run(format, &level, |stop| async move {
        let config = config(&arguments)?;
        let _last_spans = traces::start(&config.tracing, "annals-transactor")?;
        annals_transactor::node::process::run(&config, stop, |_| {}).await
    })
}
