//! The arguments of `annals cert`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

#[derive(Subcommand)]
pub enum CertCommand {
    /// Make a certificate authority: ca.pem and ca.key
    Ca {
        /// The cluster the certificates are for
        #[arg(long, value_name = "ID", default_value = "annals")]
        cluster: String,
        #[command(flatten)]
        directory: CertDirectory,
    },
    /// Make a certificate for a transactor or a peer server
    Node {
        /// The node's name in its certificate
        name: String,
        /// Host names and addresses that clients reach it by, beside those of the certificate that is replaced
        #[arg(long, value_name = "HOST", default_values = ["localhost", "127.0.0.1", "::1"])]
        host: Vec<String>,
        #[command(flatten)]
        validity: CertValidity,
        #[command(flatten)]
        directory: CertDirectory,
    },
    /// Make a certificate for a client
    Client {
        /// The client's name in its certificate
        name: String,
        /// What it may do: read; write as well; create and delete databases and care for the cluster as well
        #[arg(long, value_enum, default_value = "admin")]
        role: ClientRole,
        /// The only database it may use; may be given several times [default: all]
        #[arg(long, value_name = "NAME", num_args = 1..)]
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
}

#[derive(Args)]
pub struct CertValidity {
    /// How many days it is valid
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

#[derive(Args)]
pub struct CertDirectory {
    /// The folder of the authority, and where the new files go
    #[arg(long, value_name = "DIR", default_value = "pki")]
    pub dir: PathBuf,
}
