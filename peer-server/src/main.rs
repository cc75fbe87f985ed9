//! `annals-peer-server`: runs a peer server as a separate process.

use std::path::PathBuf;
use std::process::ExitCode;

use annals_edn::{Code, Error};
use annals_peer_server::Config;
use annals_peer_server::flags::Flags;
use annals_server::process;
use annals_server::telemetry::{LogFormat, traces};
use annals_transport::Settings;
use annals_transport::settings::Kind;
use clap::Parser;

#[global_allocator]
static ALLOCATOR: annals_server::Allocator = annals_server::Allocator;

/// Run a peer server, which executes queries for clients and forwards their writes
#[derive(Parser)]
#[command(name = "annals-peer-server", version)]
struct Arguments {
    /// Configuration file (TOML); optional if the environment sets all required keys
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
    #[command(flatten)]
    flags: Flags,
}

/// Combines the configuration file, the environment and the flags.
fn config(arguments: &Arguments) -> Result<Config, Error> {
    if arguments.flags.is_transient()? {
        return Err(Error::new(
            Code::Unsupported,
            "a mem database needs a transactor, which this program lacks",
        )
        .hint("run 'annals peer-server' with the same flags"));
    }
    let settings = Settings::of_process(Kind::PeerServer, arguments.config.as_deref(), &arguments.set)?;
    settings.warnings(Kind::PeerServer).iter().for_each(|warning| tracing::warn!("{warning}"));
    Config::of(&arguments.flags.apply(settings)?)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.flags.asks_for_help() {
        // This prints the help and exits.
        Arguments::parse_from(["annals-peer-server", "--help"]);
    }
    let (format, level) = (arguments.log_format, arguments.log_level.clone());
    process::run(format, &level, |stop| async move {
        let config = config(&arguments)?;
        let _last_spans = traces::start(&config.tracing, "annals-peer-server")?;
        annals_peer_server::server::run(config, stop, |_| {}).await
    })
}
