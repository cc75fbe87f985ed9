//! The connection parameters of a `postgres://` URL, completed as libpq does: from a service file, then from the
//! environment. No message quotes a value.

use std::collections::BTreeMap;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use percent_encoding::percent_decode_str;

/// The parameters that have an effect, each with its environment variable.
const SUPPORTED: [(&str, &str); 27] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("service", "PGSERVICE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("sslmode", "PGSSLMODE"),
    ("requiressl", "PGREQUIRESSL"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("keepalives", ""),
    ("keepalives_idle", ""),
    ("keepalives_interval", ""),
    ("keepalives_retries", ""),
    ("tcp_user_timeout", ""),
];
/// The parameters that ask for a protection which is not implemented, each with the values that do not.
const PROTECTIONS: [(&str, &str, &[&str]); 5] = [
    ("gssencmode", "PGGSSENCMODE", &["disable", "prefer"]),
    ("sslcertmode", "PGSSLCERTMODE", &["disable", "allow"]),
    ("require_auth", "PGREQUIREAUTH", &[]),
    ("requirepeer", "PGREQUIREPEER", &[]),
    ("sslcrldir", "PGSSLCRLDIR", &[]),
];
/// These change neither the database nor the protection. The last five are Prisma's.
const IGNORED: [&str; 15] = [
    "client_encoding",
    "fallback_application_name",
    "gssdelegation",
    "gsslib",
    "keepalives_count",
    "krbsrvname",
    "load_balance_hosts",
    "sslcompression",
    "sslpassword",
    "sslsni",
    "connection_limit",
    "pgbouncer",
    "pool_timeout",
    "schema",
    "socket_timeout",
];

/// Values by their names in libpq.
#[derive(Debug, Default)]
pub(super) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// `variable` reads the environment.
    pub fn of(url: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Parameters, Error> {
        let mut parameters = Parameters::parse(url)?;
        if let Some(service) = parameters.get("service").map(str::to_owned).or_else(|| variable("PGSERVICE"))
        {
            let own = variable("PGSERVICEFILE").map(PathBuf::from).or_else(|| in_home(".pg_service.conf"));
            let system = variable("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".to_owned());
            parameters.add_service(
                &service,
                own.into_iter().chain([PathBuf::from(system).join("pg_service.conf")]),
            )?;
        }
        for (name, source) in SUPPORTED.into_iter().chain(PROTECTIONS.map(|(name, source, _)| (name, source)))
        {
            if let Some(value) = Some(source).filter(|source| !source.is_empty()).and_then(&variable) {
                parameters.0.entry(name.to_owned()).or_insert(value);
            }
        }
        // An empty value would hide a stricter one in the environment.
        let is_empty = |name: &&str| parameters.0.get(*name).is_some_and(String::is_empty);
        if let Some(name) = ["sslmode", "channel_binding", "gssencmode"].into_iter().find(is_empty) {
            return Err(invalid(&format!("has an empty {name}")));
        }
        let is_requested = |(name, _, harmless): &(&str, &str, &[&str])| {
            parameters.get(name).is_some_and(|value| !harmless.contains(&value))
        };
        match PROTECTIONS.into_iter().find(is_requested) {
            Some((name, source, _)) => {
                let message =
                    format!("the PostgreSQL parameter {name} asks for a protection that is not supported");
                Err(Error::new(Code::Config, message).hint(format!(
                    "remove it or {source}, and use sslmode=verify-full or channel_binding=require"
                )))
            }
            None => Ok(parameters),
        }
    }

    /// An empty value is no value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The file that the parameter `name` names, or else `default` in the home directory, if that exists.
    pub fn file(&self, name: &str, default: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from).or_else(|| in_home(default).filter(|path| path.exists()))
    }

    fn parse(url: &str) -> Result<Parameters, Error> {
        let (mut parameters, rest) =
            (Parameters::default(), url.split_once("://").map_or(url, |(_, rest)| rest));
        // After the start of both the path and the parameters, an '@' is a part of a value.
        let end = rest.find('@').filter(|at| !(rest[..*at].contains('/') && rest[..*at].contains('?')));
        let (credentials, rest) = end.map_or(("", rest), |at| (&rest[..at], &rest[at + 1..]));
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        // A part of the password would be taken for a name, and appear in messages.
        if address.contains('@')
            || credentials.contains("password=")
            || (end.is_some() && !address.contains('/') && query.contains('@'))
        {
            return Err(invalid("has an '@' that is not escaped"));
        }
        if address.contains("password=") {
            return Err(invalid("has parameters that do not start with '?'"));
        }
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (servers, database) = address.split_once('/').unwrap_or((address, ""));
        let (hosts, ports): (Vec<&str>, Vec<&str>) = servers.split(',').map(host_and_port).unzip();
        let parts = [
            ("user", user),
            ("password", password),
            ("dbname", database),
            ("host", &hosts.join(",")),
            ("port", &ports.join(",")),
        ];
        for (name, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
            parameters.0.insert(name.to_owned(), decoded(value)?);
        }
        let may_name = !query.contains("password=") && !query.contains('@');
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = match parameter.split_once('=') {
                Some(("ssl", "true") | ("requiressl", "1")) => ("sslmode", "require"),
                Some((name, value)) if name != "password" && value.contains("password=") => {
                    return Err(invalid("has parameters that are not separated by '&'"));
                }
                Some((name, value)) if is_known(name) => (name, value),
                Some((name, _)) if may_name => {
                    return Err(invalid(&format!("has the unknown parameter {name:?}")));
                }
                _ => return Err(invalid("has an unknown parameter, or one without a value")),
            };
            parameters.0.insert(name.to_owned(), decoded(value)?);
        }
        Ok(parameters)
    }

    /// Adds the section `service` of the first of `files` that has one.
    fn add_service(&mut self, service: &str, files: impl Iterator<Item = PathBuf>) -> Result<(), Error> {
        let heading = format!("[{service}]");
        for text in files.filter_map(|path| std::fs::read_to_string(path).ok()) {
            let mut lines =
                text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
            if !lines.any(|line| line == heading) {
                continue;
            }
            for line in lines.take_while(|line| !line.starts_with('[')) {
                let (name, value) =
                    line.split_once('=').filter(|(name, _)| is_known(name)).ok_or_else(|| {
                        Error::new(
                            Code::Config,
                            format!("the PostgreSQL service {service} has an unknown parameter"),
                        )
                    })?;
                self.0.entry(name.to_owned()).or_insert_with(|| value.to_owned());
            }
            return Ok(());
        }
        Err(Error::new(Code::Config, format!("the PostgreSQL service {service} is not defined"))
            .hint("define it in ~/.pg_service.conf, or in the file that PGSERVICEFILE names"))
    }
}

fn is_known(name: &str) -> bool {
    SUPPORTED.iter().any(|known| known.0 == name)
        || PROTECTIONS.iter().any(|known| known.0 == name)
        || IGNORED.contains(&name)
}

fn host_and_port(server: &str) -> (&str, &str) {
    match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

fn decoded(text: &str) -> Result<String, Error> {
    percent_decode_str(text)
        .decode_utf8()
        .map(String::from)
        .map_err(|_| invalid("has an escape that is not UTF-8"))
}

fn in_home(name: &str) -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(name))
}

pub(super) fn invalid(why: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("the PostgreSQL URL {why}")).hint(
        "write postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full, and set PGPASSWORD or percent-encode the password",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<String, Error> {
        let variable = |name: &str| {
            [("PGPORT", "7"), ("PGDATABASE", "env")].iter().find(|it| it.0 == name).map(|it| it.1.to_owned())
        };
        let parameters = Parameters::of(url, variable)?;
        Ok(Vec::from_iter(parameters.0.iter().map(|(name, value)| format!("{name}={value}"))).join(" "))
    }

    #[test]
    fn the_environment_completes_a_url() {
        let cases = [
            ("postgres://", "dbname=env port=7"),
            ("postgresql://ann:a%40b:c@db/shop", "dbname=shop host=db password=a@b:c port=7 user=ann"),
            ("postgres://[::1]:1,%2Ftmp?ssl=true", "dbname=env host=::1,/tmp port=1, sslmode=require"),
            ("postgres://db:1/shop?user=ann@db&port=2", "dbname=shop host=db port=2 user=ann@db"),
        ];
        cases.into_iter().for_each(|(url, expected)| assert_eq!(read(url).unwrap(), expected));
    }

    #[test]
    fn a_rejected_url_names_its_cause_and_no_password() {
        let cases = [
            ("postgres://db/shop?sslmdoe=require", "sslmdoe"),
            ("postgres://db/shop?sslmode=", "empty sslmode"),
            ("postgres://db/shop?user=ann?password=secret", "not separated"),
            ("postgres://db/shop?gssencmode=require", "gssencmode"),
            ("postgres://db/shop?require_auth=scram-sha-256", "require_auth"),
            ("postgres://db/shop?password=a&secret=b", "unknown parameter"),
            ("postgres://ann:a@secret@db/shop", "not escaped"),
            ("postgres://ann:a@secret?b@db/shop", "not escaped"),
            ("postgres://ann:a/b?secret=c@db/shop", "unknown parameter"),
        ];
        for (url, cause) in cases {
            let message = format!("{:?}", read(url).unwrap_err());
            assert!(message.contains(cause) && !message.contains("secret"), "{message}");
        }
    }
}
