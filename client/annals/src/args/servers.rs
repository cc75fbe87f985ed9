//! The arguments of the server commands, `annals config` and `annals doctor`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The configuration sources of a process other than its environment.
#[derive(Args)]
pub struct ProcessSettings {
    /// The TOML configuration file; optional if the environment sets all required keys
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Args)]
pub struct ServerArguments {
    #[command(flatten)]
    pub settings: ProcessSettings,
    /// Stop when standard input is closed; 'annals dev' uses this for its child processes
    #[arg(long, hide = true)]
    pub stop_with_input: bool,
}

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Show the effective value and the source of every configuration key
    Show(ConfigArguments),
    /// Show the description, default and environment variable of a configuration key
    Explain {
        /// The full name of the key, such as tls.cert
        key: String,
    },
    /// Validate a configuration without starting its process
    Check(ConfigArguments),
    /// Print a configuration template that documents every key
    Init {
        /// The kind of configuration
        #[arg(value_enum)]
        kind: ConfigKind,
    },
}

#[derive(Args)]
pub struct ConfigArguments {
    /// The TOML configuration file; optional if the environment sets all required keys
    pub file: Option<PathBuf>,
    /// The kind of configuration [default: detected from its keys]
    #[arg(long = "for", value_enum, value_name = "KIND")]
    pub kind: Option<ConfigKind>,
    /// Set a configuration key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum ConfigKind {
    Transactor,
    PeerServer,
    Profile,
}
