//! The flags of Datomic's peer server, which `annals peer-server` and `annals-peer-server` share.
//!
//! Each flag sets a configuration key, as `--set` does. No error quotes a secret or a URI, which may contain a
//! password.

use std::path::PathBuf;

use annals_edn::{Code, Error};
use annals_transactions::catalog::check_name;
use annals_transport::Settings;
use annals_transport::settings::Kind;
use clap::{ArgAction, Args};

use crate::Result;
use crate::config::parse_pair;

/// The host of Datomic's peer server.
const DEFAULT_HOST: &str = "localhost";
/// The port of Datomic's peer server.
const DEFAULT_PORT: &str = "8998";
/// The storages of Datomic other than `mem`.
const STORAGES: [&str; 11] =
    ["dev", "free", "sql", "ddb", "ddb-local", "cass", "cass2", "cass3", "couchbase", "inf", "riak"];

/// The address, the databases and the authentication of a peer server.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct Flags {
    /// The host to listen on; without a value, -h prints this help [default: as configured, or localhost]
    #[arg(short = 'h', long, value_name = "HOST")]
    host: Option<Option<String>>,
    /// The port to listen on [default: as configured, or 8998]
    #[arg(short, long)]
    port: Option<u16>,
    /// Also serve HTTP at this address, without asking for client certificates [default: as configured, or nowhere]
    #[arg(long, value_name = "HOST:PORT")]
    web: Option<String>,
    /// Serve this database, or '*' for all; may be repeated. Key pairs need it [default: as configured, or all]
    ///
    /// With the URI datomic:mem://NAME, the database is created empty and lasts until the process ends.
    #[arg(short, long = "db", value_name = "NAME[,URI]")]
    databases: Vec<String>,
    #[command(flatten)]
    auth: AuthFlags,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

/// How a peer server authenticates callers that have no certificate.
#[derive(Args)]
pub struct AuthFlags {
    /// Accept this key pair as a writer of the served databases; may be repeated
    #[arg(short, long, value_name = "KEY,SECRET")]
    auth: Vec<String>,
    /// A file with one KEY,SECRET per line, which is reloaded when it changes
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// For development: serve requests without a credential as those of an admin
    #[arg(long)]
    no_auth: bool,
    /// Permit --no-auth on an address other than loopback
    #[arg(long, requires = "no_auth")]
    allow_remote: bool,
}

/// The value of one `-d` flag.
struct Database<'a> {
    name: &'a str,
    is_transient: bool,
}

impl Flags {
    /// Whether `-h` was given without a host.
    #[must_use]
    pub fn asks_for_help(&self) -> bool {
        self.host == Some(None)
    }

    /// Whether the flags name databases with `mem` URIs, which need a transactor in the same process.
    ///
    /// # Errors
    /// `DB_NAME`; `CONFIG` for another URI, and if only some databases are transient.
    pub fn is_transient(&self) -> Result<bool> {
        let databases = self.databases()?;
        let first = |is_transient| databases.iter().find(|database| database.is_transient == is_transient);
        let (Some(transient), Some(stored)) = (first(true), first(false)) else {
            return Ok(first(true).is_some());
        };
        let (transient, stored) = (transient.name, stored.name);
        let message =
            format!("one process cannot serve both the mem database {transient} and {stored} of a cluster");
        Err(Error::new(Code::Config, message)
            .hint(format!("start two peer servers, or write -d {stored},mem to make both transient")))
    }

    /// Overrides `settings` with the flags.
    ///
    /// # Errors
    /// `DB_NAME`; `CONFIG` for an invalid URI or key pair.
    pub fn apply(&self, settings: Settings) -> Result<Settings> {
        let mut sets = self.auth.sets()?;
        sets.extend(self.web.iter().map(|listen| format!("web.listen={listen}")));
        let names: Vec<&str> = self.databases()?.iter().map(|database| database.name).collect();
        if let Some(name) = names.first()
            && !self.is_transient()?
            && settings.lookup("cluster_id")?.is_none()
        {
            return Err(Error::new(
                Code::Config,
                format!("-d {name} needs a cluster, but cluster_id is not set"),
            )
            .hint(format!("specify --config FILE, or write -d {name},mem for a transient database")));
        }
        let configured =
            settings.lookup("listen")?.map(|(listen, _)| listen.trim_matches(['"', '\'']).to_owned());
        if self.host.is_some() || self.port.is_some() || (configured.is_none() && !names.is_empty()) {
            sets.push(format!("listen={}", self.listen(configured.as_deref())));
        }
        if !names.is_empty() {
            sets.push(format!("databases={}", toml::Value::from(names)));
        }
        settings.with_flags(Kind::PeerServer, &sets)
    }

    /// The listen address: the flags, then the configured address, then Datomic's defaults.
    fn listen(&self, configured: Option<&str>) -> String {
        let configured = configured.and_then(|address| address.rsplit_once(':'));
        let (host, port) = configured.unwrap_or((DEFAULT_HOST, DEFAULT_PORT));
        let host = self.host.as_ref().and_then(Option::as_deref).unwrap_or(host);
        let port = self.port.map_or_else(|| port.to_owned(), |port| port.to_string());
        match host.parse::<std::net::Ipv6Addr>() {
            Ok(_) => format!("[{host}]:{port}"),
            Err(_) => format!("{host}:{port}"),
        }
    }

    fn databases(&self) -> Result<Vec<Database<'_>>> {
        self.databases.iter().map(|text| Database::parse(text)).collect()
    }
}

impl AuthFlags {
    /// Whether `--no-auth` was given.
    #[must_use]
    pub fn is_disabled(&self) -> bool {
        self.no_auth
    }

    /// The flags in the form `KEY=VALUE`.
    ///
    /// # Errors
    /// `CONFIG` for an invalid key pair.
    pub fn sets(&self) -> Result<Vec<String>> {
        self.auth.iter().try_for_each(|pair| parse_pair(pair).map(drop))?;
        let sets = [
            (!self.auth.is_empty()).then(|| format!("auth.pairs={}", toml::Value::from(self.auth.clone()))),
            self.auth_file.as_ref().map(|file| format!("auth.pairs_file={}", file.display())),
            self.no_auth.then(|| "auth.disabled=true".to_owned()),
            self.allow_remote.then(|| "auth.allow_remote=true".to_owned()),
        ];
        Ok(sets.into_iter().flatten().collect())
    }
}

impl Database<'_> {
    fn parse(text: &str) -> Result<Database<'_>> {
        let (name, uri) = text.split_once(',').map_or((text, None), |(name, uri)| (name, Some(uri.trim())));
        let name = name.trim();
        if name.contains(':') {
            return Err(Error::new(Code::DbName, "-d starts with a URI instead of a database name")
                .hint("write -d NAME or -d NAME,datomic:mem://NAME"));
        }
        if text != "*" && check_name(name).is_err() {
            return Err(Error::new(Code::DbName, format!("invalid database name {name:?}"))
                .hint("use up to 128 letters, digits and hyphens"));
        }
        let Some(uri) = uri else { return Ok(Database { name, is_transient: false }) };
        let storage = uri.strip_prefix("datomic:").unwrap_or(uri).split(':').next().unwrap_or_default();
        if storage == "mem" {
            return Ok(Database { name, is_transient: true });
        }
        let error = match STORAGES.contains(&storage) {
            true => format!("-d {name}: Datomic's {storage} storage is not supported"),
            false => format!("-d {name}: the text after the comma is not a supported URI"),
        };
        Err(Error::new(Code::Config, error).hint(format!(
            "write -d {name} with --config FILE for a database of an Annals cluster, or -d {name},datomic:mem://{name} \
             for a transient one; see docs/from-datomic.md"
        )))
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    fn value(line: &str, configured: &str, key: &str) -> Result<String> {
        let matches = Flags::augment_args(clap::Command::new("test").no_binary_name(true));
        let flags = Flags::from_arg_matches(&matches.get_matches_from(line.split(' '))).unwrap();
        let sets: Vec<String> = configured.split_whitespace().map(str::to_owned).collect();
        flags.is_transient()?;
        let settings = flags.apply(Settings::default().with_flags(Kind::PeerServer, &sets)?)?;
        Ok(settings.lookup(key)?.map(|(value, _)| value).unwrap_or_default())
    }

    #[test]
    fn host_and_port_replace_their_part_of_the_address() {
        for (line, configured, expected) in [
            ("-d a,mem", "", "localhost:8998"),
            ("-d a", "cluster_id=c listen=0.0.0.0:7071", "0.0.0.0:7071"),
            ("-p 1", "listen=[::]:7071", "[::]:1"),
            ("--host ::1", "listen=0.0.0.0:7071", "[::1]:7071"),
            ("-h example --port 2", "", "example:2"),
        ] {
            assert_eq!(value(line, configured, "listen").unwrap(), format!("{expected:?}"));
        }
        assert_eq!(value("-d a,mem --db b,datomic:mem://x", "", "databases").unwrap(), r#"["a", "b"]"#);
    }

    #[test]
    fn errors_name_the_cause_and_no_password() {
        for (line, expected) in [
            ("-d a,datomic:sql://a?jdbc:postgresql://h/d?password=hunter2", "Datomic's sql storage"),
            ("-d a,hunter2", "not a supported URI"),
            ("-d datomic:dev://h:4334/a?password=hunter2", "starts with a URI"),
            ("-d my_db,mem", "invalid database name \"my_db\""),
            ("-d a,mem -d b", "cannot serve both"),
            ("-d a", "needs a cluster"),
            ("-a hunter2", "no comma"),
        ] {
            let error = value(line, "", "listen").unwrap_err();
            assert!(error.message().contains(expected), "{error}");
            assert!(!format!("{error:?}").contains("hunter2"), "{error}");
        }
    }
}
