//! Opens a channel to one endpoint over mutual TLS. The channel reconnects automatically.
//!
//! The endpoint's host name is verified against the server's certificate. Certificate files are read for each
//! connection, so a renewed certificate applies from the next one. All addresses of the host are tried ([`dial`]),
//! and remembered in case the name server fails ([`names`]).
//! HTTP/2 starts as soon as the client has completed the handshake, although the server may still reject the
//! certificate ([`opening`]).

mod dial;
pub mod names;
mod opening;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::auth::user_agent;
use crate::repoll::Executor;
use crate::secrets::shown;
use crate::tls::{BULK_PROTOCOL, TlsIdentity};
use opening::Opening;

/// A connection attempt that ends this long after its timeout was suspended.
const SUSPENSION_MARGIN: Duration = Duration::from_millis(100);

/// The timeouts and flow control settings of a channel.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The total time allowed for name resolution, the TCP connection and the TLS handshake.
    pub connect_timeout: Duration,
    /// The interval between pings, whether or not the connection is idle.
    pub keepalive_interval: Duration,
    /// The time allowed for the response to a ping.
    pub keepalive_timeout: Duration,
    /// The HTTP/2 receive window of each stream.
    pub stream_window_bytes: u32,
    /// The HTTP/2 receive window of the connection.
    pub connection_window_bytes: u32,
}

impl ConnectOptions {
    /// The options for clients.
    #[must_use]
    pub fn client() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            keepalive_interval: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(5),
            stream_window_bytes: 1 << 20,
            // Unread streams must not use up the window of the others.
            connection_window_bytes: 128 << 20,
        }
    }

    /// The options for connections between nodes: faster failure detection, and larger windows for replication.
    #[must_use]
    pub fn node() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            keepalive_interval: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(5),
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 16 << 20,
        }
    }
}

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    Calls,
    /// Large transfers, which a server may encrypt and send on a separate thread.
    Bulk,
}

/// Returns a channel to `endpoint` (`host:port` or `https://host:port`). It connects on the first call, and is cheap to
/// clone. Must be called inside a tokio runtime.
///
/// # Errors
/// [`Code::Config`] if the endpoint is invalid. An unreachable server is reported by the first call.
pub fn connect(endpoint: &str, identity: &TlsIdentity, options: &ConnectOptions) -> Result<Channel, Error> {
    connect_for(Traffic::Calls, endpoint, identity, options)
}

pub(crate) fn connect_for(
    traffic: Traffic,
    endpoint: &str,
    identity: &TlsIdentity,
    options: &ConnectOptions,
) -> Result<Channel, Error> {
    let (uri, address) = parse(endpoint)?;
    Ok(channel(traffic, uri, address, identity, options))
}

/// One channel to each IP address of `endpoint`. Each verifies the endpoint's host name.
pub(crate) async fn connect_to_each_address(
    endpoint: &str,
    identity: &TlsIdentity,
    options: &ConnectOptions,
) -> Result<Vec<Channel>, Error> {
    let (uri, Address { host, port, name }) = parse(endpoint)?;
    if host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        let message = format!("{host} is not the address of a host; set `advertise` on that server");
        return Err(Error::new(Code::Config, message));
    }
    let found = dial::addresses(&host, port).await;
    let found = found.map_err(|error| Error::new(Code::Unreachable, format!("{host}: {error}")))?;
    let addresses =
        found.into_iter().map(|found| Address { host: found.ip().to_string(), port, name: name.clone() });
    Ok(addresses.map(|address| channel(Traffic::Calls, uri.clone(), address, identity, options)).collect())
}

/// Whether a host other than this one accepts or refuses a TCP connection to `endpoint` within `timeout`.
pub async fn reaches_another_host(endpoint: &str, timeout: Duration) -> bool {
    let Ok((_, Address { host, port, .. })) = parse(endpoint) else { return false };
    let Ok(Ok(addresses)) = tokio::time::timeout(timeout, dial::addresses(&host, port)).await else {
        return false;
    };
    let reaches = async |address: std::net::SocketAddr| {
        let is_local = std::net::UdpSocket::bind((address.ip(), 0)).is_ok();
        let responds =
            |result: io::Result<_>| !result.is_err_and(|it| it.kind() != io::ErrorKind::ConnectionRefused);
        !is_local && tokio::time::timeout(timeout, TcpStream::connect(address)).await.is_ok_and(responds)
    };
    futures_util::future::join_all(addresses.into_iter().map(reaches)).await.contains(&true)
}

fn channel(
    traffic: Traffic,
    uri: Uri,
    address: Address,
    identity: &TlsIdentity,
    options: &ConnectOptions,
) -> Channel {
    let settings = Endpoint::from(uri)
        .executor(Executor)
        .user_agent(user_agent())
        .expect("it is a valid header value")
        .http2_keep_alive_interval(options.keepalive_interval)
        .keep_alive_timeout(options.keepalive_timeout)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes)
        .http2_max_header_list_size(64 << 10);
    let (identity, timeout) = (identity.clone(), options.connect_timeout);
    let address = Arc::new(address);
    settings.connect_with_connector_lazy(service_fn(move |_: Uri| {
        let (identity, address) = (identity.clone(), address.clone());
        async move {
            let attempt = || async {
                let opened = tokio::time::timeout(timeout, open(&address, &identity, traffic)).await;
                opened
                    .unwrap_or_else(|_| Err(named(&address, io::ErrorKind::TimedOut, "connection timed out")))
                    .map(TokioIo::new)
            };
            let started = tokio::time::Instant::now();
            match attempt().await {
                // An attempt is suspended once its caller gives up. Its outdated failure must not fail the next call.
                Err(_) if started.elapsed() > timeout.saturating_add(SUSPENSION_MARGIN) => attempt().await,
                result => result,
            }
        }
    }))
}

/// Where to connect, and the name the certificate must carry.
struct Address {
    host: String,
    port: u16,
    name: ServerName<'static>,
}

fn parse(endpoint: &str) -> Result<(Uri, Address), Error> {
    let bad = || {
        let endpoint = shown(endpoint);
        Error::new(Code::Config, format!("invalid endpoint {endpoint:?}"))
            .hint("use host:port, for example localhost:4400")
            .with("endpoint", endpoint)
    };
    let without_scheme = endpoint.strip_prefix("https://").or_else(|| endpoint.strip_prefix("dns:///"));
    let authority = without_scheme.unwrap_or(endpoint).trim_end_matches('/');
    let uri: Uri = format!("https://{authority}").parse().map_err(|_| bad())?;
    let host = uri.host().ok_or_else(bad)?.trim_start_matches('[').trim_end_matches(']').to_owned();
    let port = uri.port_u16().ok_or_else(bad)?;
    if authority.contains(['/', '@', '?']) {
        return Err(bad());
    }
    let name = ServerName::try_from(host.clone()).map_err(|_| bad())?;
    Ok((uri, Address { host, port, name }))
}

async fn open(
    address: &Arc<Address>,
    identity: &TlsIdentity,
    traffic: Traffic,
) -> io::Result<Opening<TlsStream<TcpStream>>> {
    let stream =
        dial::dial(&address.host, address.port).await.map_err(|error| named(address, error.kind(), error))?;
    stream.set_nodelay(true)?;
    let mut config = identity.client_config();
    if traffic == Traffic::Bulk {
        Arc::make_mut(&mut config).alpn_protocols.push(BULK_PROTOCOL.to_vec());
    }
    let tls = TlsConnector::from(config)
        .connect(address.name.clone(), stream)
        .await
        .map_err(|error| named(address, error.kind(), error))?;
    Ok(Opening::new(tls, address.clone()))
}

/// Adds the endpoint to an error, because "connection refused" alone does not identify the server.
fn named(address: &Address, kind: io::ErrorKind, error: impl std::fmt::Display) -> io::Error {
    io::Error::new(kind, format!("{}:{}: {error}", address.host, address.port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_host_and_port() {
        for good in ["localhost:4400", "https://db.example.com:1/", "127.0.0.1:80", "[::1]:4400"] {
            assert!(parse(good).is_ok(), "{good}");
        }
        for bad in ["", "localhost", "http://localhost:1", "a b:1", "h:99999", "u@h:1", "h:1/path", "h:1?q"] {
            assert_eq!(parse(bad).err().map(|error| error.code()), Some(Code::Config), "{bad}");
        }
        assert_eq!(parse("[::1]:4400").expect("legal").1.host, "::1");
    }
}
