//! The arguments of the server commands, `annals config` and `annals doctor`.

use std::path::PathBuf;

use annals_peer_server::flags::{AuthFlags, Flags};
use clap::{Args, Subcommand, ValueEnum};

/// The default listen address of `annals dev`.
pub const DEV_LISTEN: &str = "127.0.0.1:7070";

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

#[derive(Args)]
pub struct PeerServerArguments {
    #[command(flatten)]
    pub server: ServerArguments,
    #[command(flatten)]
    pub flags: Flags,
}

#[derive(Args)]
pub struct DevArguments {
    /// The data directory
    #[arg(long, value_name = "DIR", default_value = ".annals")]
    pub data: PathBuf,
    /// Keep data in memory; only settings, credentials and the audit log are written to disk
    #[arg(long)]
    pub memory: bool,
    /// The listen address of the peer server; port 0 selects a free port
    #[arg(long, value_name = "HOST:PORT", default_value = DEV_LISTEN)]
    pub listen: String,
    /// The address of the web listener, which serves plain HTTP [default: 127.0.0.1:7090, or a free port if that is in
    /// use or --listen is changed]
    #[arg(long, value_name = "HOST:PORT")]
    pub web: Option<String>,
    /// Load a small music catalogue as 'sample', and a shop with a year of history as 'sample-shop'
    #[arg(long)]
    pub sample: bool,
    /// The number of transactors; with more than one, each server runs in its own process
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=7))]
    pub nodes: u16,
    /// The number of peer servers; with more than one, each server runs in its own process
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=16))]
    pub peers: u16,
    /// Set a configuration key on the servers that have it; may be repeated. The prefix 'transactor.' or
    /// 'peer-server.' selects one kind. 'memory.limit' is the budget of all servers [default: half of the memory]
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    #[command(flatten)]
    pub auth: AuthFlags,
}

#[derive(Args)]
pub struct DatahikeArguments {
    /// The EDN file, with :port, :host, :token, :dev-mode, :level, :access-control-allow-origin and :cache
    #[arg(value_name = "CONFIG")]
    pub config: PathBuf,
    /// The data directory
    #[arg(long, value_name = "DIR", default_value = ".annals")]
    pub data: PathBuf,
    /// Serve HTTPS with this certificate chain: a PEM file, or its text
    #[arg(long, value_name = "FILE", requires = "key", allow_hyphen_values = true)]
    pub cert: Option<PathBuf>,
    /// The private key of the certificate: a PEM file, or its text
    #[arg(long, value_name = "FILE", requires = "cert", allow_hyphen_values = true)]
    pub key: Option<PathBuf>,
    /// Permit plain HTTP on a :host other than loopback
    #[arg(long)]
    pub allow_plaintext: bool,
    /// Permit :dev-mode on a :host other than loopback, which gives every host full access
    #[arg(long)]
    pub allow_remote: bool,
    /// Set a configuration key, as for 'annals dev'; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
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
