//! The arguments of `annals access`.

use std::path::PathBuf;

use annals_wire::v1;
use clap::{Args, Subcommand, ValueEnum};

use super::{Format, StatusFormat};
use crate::point::expiry;

/// The roles for which `--database` is required.
pub(super) const NEEDS_DATABASES: [(&str, &str); 2] = [("role", "reader"), ("role", "writer")];

#[derive(Subcommand)]
pub enum AccessCommand {
    /// Create, list and revoke access keys
    Key {
        #[command(subcommand)]
        command: KeyCommand,
    },
    /// Give principals a role for some databases, optionally with a row-level policy
    Grant {
        #[command(subcommand)]
        command: GrantCommand,
    },
    /// Revoke client certificates
    Cert {
        #[command(subcommand)]
        command: RevocationCommand,
    },
    /// Show the principal, the credential and the grants of this client
    Whoami {
        /// The output format
        #[arg(long, value_enum, default_value = "text")]
        format: StatusFormat,
    },
    /// Show what a principal can read and write in a database, and why
    Check(CheckArguments),
    /// Print the keys, grants and revoked certificates as JSON
    ///
    /// The output contains the hashes of the keys, not the keys themselves.
    Export,
    /// Add the keys, grants and revoked certificates of an export
    ///
    /// Entries that already exist are left as they are, and nothing is removed.
    Import {
        /// The output of 'annals access export', or '-' for standard input
        file: PathBuf,
        /// Permit giving access that the policy of this grant withholds; may be repeated
        #[arg(long, value_name = "GRANT")]
        lift: Vec<String>,
    },
    /// Replace the secret that seals resume tokens, which invalidates all of them
    RotateTokenSecret,
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Create an access key and print it
    ///
    /// The key is printed only once. A client uses it as access_key in its profile, or as ANNALS_ACCESS_KEY.
    Create(KeyArguments),
    /// List the access keys
    List(ListArguments),
    /// Revoke an access key and end its open streams
    Revoke {
        /// The name of the key
        name: String,
    },
}

#[derive(Args)]
pub struct KeyArguments {
    /// The name of the key: up to 128 letters, digits, '-', '_' and '.'
    pub name: String,
    /// The role of the key
    #[arg(long, value_enum, required_unless_present = "like")]
    pub role: Option<GrantRole>,
    /// For rotation: share the principal, the grants and the claims of this key, and by default its lifetime
    #[arg(long, value_name = "KEY", conflicts_with_all = ["role", "claim", "RightsArguments"])]
    pub like: Option<String>,
    /// A duration such as 90d, a date such as 2030-01-31, an RFC 3339 time, or 'never' [default: never]
    #[arg(long, value_name = "WHEN", value_parser = expiry)]
    pub expires: Option<i64>,
    /// A claim that policies see as ?claim/NAME; may be repeated. VALUE is a string, and NAME:=EDN gives any other value
    #[arg(long, value_name = "NAME=VALUE", value_parser = claim)]
    pub claim: Vec<v1::Claim>,
    #[command(flatten)]
    pub rights: RightsArguments,
}

/// The databases and the policy of a grant.
#[derive(Args)]
pub struct RightsArguments {
    /// A database, a prefix that ends with '*', or '*' for all; may be repeated. A reader or a writer needs it
    ///
    /// An admin without it has all databases, and also manages the cluster.
    #[arg(long, value_name = "NAME", required_if_eq_any = NEEDS_DATABASES)]
    pub database: Vec<String>,
    /// Permit reading only the facts that satisfy this call of a stored predicate
    ///
    /// Example: --read-policy '(doc/read? ?e ?claim/tenant)'
    ///
    /// A claim with any name, such as a URL, is written as (claim "NAME").
    #[arg(long, value_name = "CALL")]
    pub read_policy: Option<String>,
    /// Permit writing only the facts that satisfy this call [default: the read policy]
    #[arg(long, value_name = "CALL", requires = "read_policy")]
    pub write_policy: Option<String>,
    /// A transaction function that may be called under the policy; may be repeated
    #[arg(long, value_name = "NAME", requires = "read_policy")]
    pub function: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum GrantRole {
    Reader,
    Writer,
    Admin,
}

#[derive(Subcommand)]
pub enum GrantCommand {
    /// Create a grant
    Create(GrantArguments),
    /// List the grants
    List(ListArguments),
    /// Let grants of a deleted database apply to the next database of that name
    Confirm {
        /// The names of the grants
        #[arg(value_name = "GRANT", required = true)]
        names: Vec<String>,
        /// The name of the deleted database
        #[arg(long, value_name = "NAME")]
        database: String,
    },
    /// Remove a grant
    Remove {
        /// The name of the grant
        name: String,
    },
}

#[derive(Args)]
pub struct GrantArguments {
    /// The name of the grant
    pub name: String,
    /// key:NAME, cert:NAME, jwt:SUBJECT, or 'jwt:*' for every JWT of jwt.issuer
    ///
    /// For an entry of jwt.issuers, write jwt/NAME:SUBJECT or 'jwt/NAME:*'.
    #[arg(long, value_name = "ID")]
    pub principal: String,
    /// The role that the grant gives
    #[arg(long, value_enum)]
    pub role: GrantRole,
    /// Apply only if this claim has or contains this value; may be repeated. VALUE is a string, and CLAIM:=EDN gives
    /// any other value
    ///
    /// The claims scope and scp of a JWT contain each of their words.
    #[arg(long, value_name = "CLAIM=VALUE", value_parser = claim)]
    pub when: Vec<v1::Claim>,
    #[command(flatten)]
    pub rights: RightsArguments,
    /// Replace the grant with this name, if there is one
    #[arg(long)]
    pub replace: bool,
    /// Permit giving access that the policy or the conditions of this grant withhold; may be repeated
    #[arg(long, value_name = "GRANT")]
    pub lift: Vec<String>,
}

#[derive(Subcommand)]
pub enum RevocationCommand {
    /// Revoke one certificate permanently and end its open streams
    Revoke {
        /// The PEM file or text of the certificate, or its serial number in hexadecimal
        #[arg(value_name = "FILE|SERIAL", allow_hyphen_values = true)]
        certificate: String,
        /// Revoke it even if this command is using it, or if the serial number is unusually short
        #[arg(long)]
        force: bool,
    },
    /// List the revoked certificates
    List(ListArguments),
}

#[derive(Args)]
pub struct ListArguments {
    /// The output format [default: table on a terminal, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<Format>,
}

#[derive(Args)]
pub struct CheckArguments {
    /// key:NAME, cert:NAME, jwt:SUBJECT or jwt/ISSUER:SUBJECT
    pub principal: String,
    /// The database
    pub database: String,
    /// A claim to assume; may be repeated [default: the claims of the key]
    #[arg(long, value_name = "NAME=VALUE", value_parser = claim)]
    pub claim: Vec<v1::Claim>,
    /// Show which facts of this entity are visible: an entity id, an ident or a lookup ref; may be repeated
    #[arg(long, value_name = "EDN")]
    pub entity: Vec<String>,
    /// Show whether the transaction in this file would be permitted, without committing it
    #[arg(long, value_name = "FILE")]
    pub transact: Option<PathBuf>,
    /// The output format
    #[arg(long, value_enum, default_value = "text")]
    pub format: StatusFormat,
}

/// Reads `NAME=STRING` or `NAME:=EDN`.
fn claim(text: &str) -> Result<v1::Claim, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE for a string, or NAME:=EDN")?;
    let (name, value) = match name.strip_suffix(':') {
        Some(name) => (name, annals_edn::read_one(value).map_err(|error| error.message().to_owned())?),
        None => (name, annals_edn::Edn::string(value)),
    };
    if name.is_empty() {
        return Err("the claim has no name".to_owned());
    }
    Ok(v1::Claim { name: name.to_owned(), edn: value.to_string() })
}
