//! The arguments of server processes, and of the commands that look after their configurations.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// What a process is told beside its environment.
#[derive(Args)]
pub struct ProcessSettings {
    /// The configuration, TOML; may be left out where the environment says enough
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Sets a key of the configuration, whatever the file and the environment say; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Args)]
pub struct ServerArguments {
    #[command(flatten)]
    pub settings: ProcessSettings,
    /// Stop when standard input closes, as a child of 'annals dev' does
    #[arg(long, hide = true)]
    pub stop_with_input: bool,
}

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Show the value of every key, and where it was said
    Show(ConfigArguments),
    /// Explain a key: what it means, its default, its variable
    Explain {
        /// The key with its table, as tls.cert
        key: String,
    },
    /// Read a configuration as its process would, and say what is wrong with it
    Check(ConfigArguments),
    /// Print a configuration with every key, explained
    Init {
        /// Whose
        #[arg(value_enum)]
        kind: ConfigKind,
    },
}

#[derive(Args)]
pub struct ConfigArguments {
    /// The file; may be left out where the environment says enough
    pub file: Option<PathBuf>,
    /// Whose configuration it is [default: what its keys say]
    #[arg(long = "for", value_enum, value_name = "KIND")]
    pub kind: Option<ConfigKind>,
    /// Sets a key, as for the process; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum ConfigKind {
    Transactor,
    PeerServer,
    Profile,
}
