//! The arguments of `annals cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::access::NEEDS_DATABASES;

#[derive(Subcommand)]
pub enum CertCommand {
    /// Create a certificate authority (ca.pem and ca.key)
    Ca {
        /// The id of the cluster that the CA issues certificates for
        #[arg(long, value_name = "ID", default_value = "annals")]
        cluster: String,
        #[command(flatten)]
        directory: CertDirectory,
    },
    /// Issue a certificate for a transactor or a peer server
    Node {
        /// The node name in the certificate
        name: String,
        /// A host name or IP address that clients connect to; may be repeated. The hosts of a replaced certificate are
        /// kept
        #[arg(long, value_name = "HOST", default_values = ["localhost", "127.0.0.1", "::1"])]
        host: Vec<String>,
        #[command(flatten)]
        validity: CertValidity,
        #[command(flatten)]
        directory: CertDirectory,
    },
    /// Issue a client certificate
    Client {
        /// The client name in the certificate
        name: String,
        /// The role: a reader can read, a writer can also write, and an admin can also create and delete databases and
        /// manage the cluster; with none, the client has only its grants
        #[arg(long, value_enum)]
        role: ClientRole,
        /// A database that the role applies to, or '*' for all; may be repeated. A reader or a writer needs it
        ///
        /// An admin without it has all databases and manages the cluster, and cannot have '*'.
        #[arg(long, value_name = "NAME", num_args = 1.., required_if_eq_any = NEEDS_DATABASES)]
        database: Vec<String>,
        #[command(flatten)]
        validity: CertValidity,
        #[command(flatten)]
        directory: CertDirectory,
    },
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum ClientRole {
    Reader,
    Writer,
    Admin,
    None,
}

#[derive(Args)]
pub struct CertValidity {
    /// The validity period in days
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

#[derive(Args)]
pub struct CertDirectory {
    /// The directory that contains the CA and receives the new files
    #[arg(long, value_name = "DIR", default_value = "pki")]
    pub dir: PathBuf,
}
