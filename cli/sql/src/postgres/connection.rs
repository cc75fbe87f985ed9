//! Connects to the first suitable server of a `postgres://` URL. No message quotes the URL.

use std::path::Path;
use std::time::Duration;

use annals_edn::{Code, Error};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::parameters::{Parameters, invalid};
use super::tls::{self, Mode};
use super::{failed, passwords};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_PORT: u16 = 5432;
/// Where the builds of PostgreSQL put their sockets.
const SOCKET_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];
/// The parameters that the driver interprets.
const OF_DRIVER: [&str; 9] = [
    "options",
    "application_name",
    "channel_binding",
    "sslnegotiation",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "tcp_user_timeout",
];

/// One of the servers that a URL lists.
#[derive(Clone)]
struct Server {
    /// A name, an IP address, or the directory of a socket.
    host: String,
    address: Option<std::net::IpAddr>,
    port: u16,
}

/// Returns the client, and the name of the database with its host.
pub(super) async fn open(url: &str) -> Result<(Client, String), Error> {
    let parameters = Parameters::of(url, |name| std::env::var(name).ok())?;
    let (servers, config, mode) = (servers(&parameters)?, config(&parameters)?, Mode::of(&parameters)?);
    let seconds =
        parameters.get("connect_timeout").map_or(Ok(0), str::parse).map_err(|_| bad("connect_timeout"))?;
    let timeout = if seconds == 0 { CONNECT_TIMEOUT } else { Duration::from_secs(seconds) };
    let late = || {
        Error::new(Code::Unreachable, format!("PostgreSQL did not respond within {} s", timeout.as_secs()))
    };
    let mut failure: Option<Error> = None;
    for condition in conditions(&parameters)? {
        for server in &servers {
            let attempt =
                async { check(server.connect(&parameters, config.clone(), mode).await?, *condition).await };
            match tokio::time::timeout(timeout, attempt).await.unwrap_or_else(|_| Err(late())) {
                Ok(client) => {
                    let host = if server.is_socket() { "a local socket" } else { &server.host };
                    return Ok((client, format!("{} on {host}", config.get_dbname().unwrap_or_default())));
                }
                // The response of a server says more than the silence of another.
                Err(error) => {
                    failure = failure.filter(|first| first.code() != Code::Unreachable).or(Some(error))
                }
            }
        }
    }
    Err(failure.unwrap_or_else(late))
}

/// What all servers have in common.
fn config(parameters: &Parameters) -> Result<Config, Error> {
    let (mut text, mut config) = (String::new(), Config::new());
    for (name, value) in OF_DRIVER.into_iter().filter_map(|name| Some((name, parameters.get(name)?))) {
        text += &format!(" {name}='{}'", value.replace('\\', "\\\\").replace('\'', "\\'"));
        config = text.parse().map_err(|_| bad(name))?;
    }
    if config.get_application_name().is_none() {
        config.application_name("annals import");
    }
    let user = parameters.get("user").map(str::to_owned).or_else(|| whoami::username().ok());
    let user = user.ok_or_else(|| invalid("has no user"))?;
    config.dbname(parameters.get("dbname").unwrap_or(&user)).user(user);
    Ok(config)
}

fn servers(parameters: &Parameters) -> Result<Vec<Server>, Error> {
    let list = |name: &str| parameters.get(name).map_or(Vec::new(), |list| list.split(',').collect());
    let (hosts, addresses, ports) = (list("host"), list("hostaddr"), list("port"));
    let (count, mut servers) = (hosts.len().max(addresses.len()).max(1), Vec::new());
    if [&hosts, &addresses].iter().any(|list| ![0, count].contains(&list.len()))
        || ![0, 1, count].contains(&ports.len())
    {
        return Err(invalid("has different numbers of hosts, addresses and ports"));
    }
    for at in 0..count {
        let [host, address, port] = [&hosts, &addresses, &ports]
            .map(|list| list.get(at).or(list.first()).copied().filter(|item| !item.is_empty()));
        let port = port.map_or(Ok(DEFAULT_PORT), str::parse).map_err(|_| bad("port"))?;
        let socket =
            SOCKET_DIRECTORIES.into_iter().find(|it| Path::new(it).join(format!(".s.PGSQL.{port}")).exists());
        let hosts = host.or(address).map_or_else(|| [socket, Some("localhost")], |host| [Some(host), None]);
        let address = address.map(str::parse).transpose().map_err(|_| bad("hostaddr"))?;
        servers.extend(hosts.into_iter().flatten().map(|host| Server {
            host: host.to_owned(),
            address,
            port,
        }));
    }
    Ok(servers)
}

/// The SQL conditions that a server should satisfy, in order of preference.
fn conditions(parameters: &Parameters) -> Result<&'static [Option<&'static str>], Error> {
    Ok(match parameters.get("target_session_attrs") {
        None | Some("any") => &[None],
        Some("read-write") => &[Some("NOT current_setting('transaction_read_only')::boolean")],
        Some("read-only") => &[Some("current_setting('transaction_read_only')::boolean")],
        Some("primary") => &[Some("NOT pg_is_in_recovery()")],
        Some("standby") => &[Some("pg_is_in_recovery()")],
        Some("prefer-standby") => &[Some("pg_is_in_recovery()"), None],
        Some(_) => return Err(bad("target_session_attrs")),
    })
}

async fn check(client: Client, condition: Option<&str>) -> Result<Client, Error> {
    let Some(condition) = condition else { return Ok(client) };
    let messages = client.simple_query(&format!("SELECT WHERE {condition}")).await.map_err(failed)?;
    match messages.iter().any(|message| matches!(message, SimpleQueryMessage::Row(_))) {
        true => Ok(client),
        false => Err(Error::new(Code::Config, "no PostgreSQL server matches target_session_attrs")),
    }
}

impl Server {
    fn is_socket(&self) -> bool {
        self.host.starts_with('/') && self.address.is_none()
    }

    async fn connect(
        &self,
        parameters: &Parameters,
        mut config: Config,
        mode: Mode,
    ) -> Result<Client, Error> {
        config.host(&self.host).port(self.port);
        self.address.into_iter().for_each(|address| _ = config.hostaddr(address));
        self.password(parameters, &config).into_iter().for_each(|password| _ = config.password(password));
        if self.is_socket() || mode == Mode::Disable {
            return connect_in_plain_text(config).await.map_err(failed);
        }
        config.ssl_mode(if mode == Mode::Prefer { SslMode::Prefer } else { SslMode::Require });
        match config.connect(MakeRustlsConnect::new(tls::config(parameters, mode)?)).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                Ok(client)
            }
            // The server may admit this user only without TLS.
            Err(error)
                if mode == Mode::Prefer
                    && error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION) =>
            {
                connect_in_plain_text(config).await.map_err(|_| failed(error))
            }
            Err(error) => Err(failed(error)),
        }
    }

    fn password(&self, parameters: &Parameters, config: &Config) -> Option<String> {
        parameters.get("password").map(str::to_owned).or_else(|| {
            let host =
                if SOCKET_DIRECTORIES.contains(&self.host.as_str()) { "localhost" } else { &self.host };
            let wanted = [host, &self.port.to_string(), config.get_dbname()?, config.get_user()?];
            passwords::find(&parameters.file("passfile", ".pgpass")?, wanted)
        })
    }
}

async fn connect_in_plain_text(mut config: Config) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = config.ssl_mode(SslMode::Disable).connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn bad(parameter: &str) -> Error {
    invalid(&format!("or its environment has an invalid {parameter}"))
}
