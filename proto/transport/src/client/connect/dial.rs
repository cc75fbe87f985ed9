//! Opens a TCP connection to a host that may have several addresses, some of them unresponsive.
//!
//! `HttpConnector` tries both address families concurrently (RFC 8305), and the addresses of each family in
//! turn. A firewall that drops one family, or a host that is down, then causes a delay instead of a failure.
//!
//! If the name does not resolve at once, the addresses that it had before are used.

use std::error::Error as _;
use std::future::ready;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::net::TcpStream;
use tower::{ServiceExt, service_fn};

use super::names::{Lookup, NAMES, Names};

/// The time allowed for each of several addresses. The caller applies the overall timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(750);
/// How long a lookup may take before remembered addresses are used.
const LOOKUP_WAIT: Duration = Duration::from_millis(50);

/// Connects to whichever address answers first.
pub(super) async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    dial_with(&NAMES, host, port).await
}

/// The current addresses of `host`, or else the remembered ones.
pub(super) async fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    Ok(resolve(&NAMES, host, port).await?.0)
}

async fn dial_with(names: &'static Names, host: &str, port: u16) -> io::Result<TcpStream> {
    let connect = |addresses| connect_to_any(shuffled(addresses));
    let (addresses, pending) = resolve(names, host, port).await?;
    let Some(mut lookup) = pending else { return connect(addresses).await };
    // The host may have moved, and its former address may be silent.
    let to_current = async { connect(lookup.addresses().await?).await };
    tokio::select! {
        connected = connect(addresses) => connected,
        Ok(stream) = to_current => Ok(stream),
    }
}

/// Returns the addresses to use now, and the lookup if it is still running.
async fn resolve(
    names: &'static Names,
    host: &str,
    port: u16,
) -> io::Result<(Vec<SocketAddr>, Option<Lookup>)> {
    if let Ok(ip) = host.parse() {
        return Ok((vec![SocketAddr::new(ip, port)], None));
    }
    let (remembered, mut lookup) = names.look_up(host, port);
    if remembered.is_empty() {
        return Ok((lookup.addresses().await?, None));
    }
    Ok(match tokio::time::timeout(LOOKUP_WAIT, lookup.addresses()).await {
        Ok(current) => (current.unwrap_or(remembered), None),
        Err(_) => (remembered, Some(lookup)),
    })
}

/// Puts the system's preferred family first and shuffles each family, so that clients spread over the servers of a
/// name.
fn shuffled(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (first_is_ipv6, random) = (addresses.first().is_some_and(SocketAddr::is_ipv6), RandomState::new());
    addresses.sort_by_key(|address| (address.is_ipv6() != first_is_ipv6, random.hash_one(address)));
    addresses
}

async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let timeout = (addresses.len() > 1).then(|| ATTEMPT_TIMEOUT * addresses.len() as u32);
    let resolved = service_fn(move |_| ready(io::Result::Ok(addresses.clone().into_iter())));
    let mut connector = HttpConnector::new_with_resolver(resolved);
    connector.set_connect_timeout(timeout);
    // Without a port in the URI, those of the addresses apply.
    match connector.oneshot(Uri::from_static("http://resolved")).await {
        Ok(stream) => Ok(stream.into_inner()),
        Err(error) => Err(match error.source().and_then(|cause| cause.downcast_ref::<io::Error>()) {
            Some(cause) => io::Error::new(cause.kind(), cause.to_string()),
            None => io::Error::other(error),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::sync::{LazyLock, Mutex};

    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn any_address_of_the_preferred_family_may_come_first() {
        let all: Vec<SocketAddr> =
            ["127.0.0.1:1", "127.0.0.2:1", "[::1]:1"].map(|text| text.parse().unwrap()).into();
        let firsts: std::collections::BTreeSet<_> = (0..100).map(|_| shuffled(all.clone())[0]).collect();
        assert_eq!(Vec::from_iter(firsts), all[..2]);
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_one_that_answers() {
        // A listener whose queue is full drops what comes, as a firewall does.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let silent = socket.listen(0).unwrap();
        let silent_address = silent.local_addr().unwrap();
        let _queued = TcpStream::connect(silent_address).await.unwrap();
        let good = TcpListener::bind("127.0.0.1:0").unwrap();
        let good_address = good.local_addr().unwrap();

        let stream = connect_to_any(vec![silent_address, silent_address, good_address]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good_address);
    }

    /// A name server that blocks until it is given each response.
    fn name_server() -> &'static NameServer {
        static SERVER: LazyLock<NameServer> = LazyLock::new(|| {
            let (responses, queue) = channel();
            NameServer { responses, queue: Mutex::new(queue) }
        });
        &SERVER
    }

    struct NameServer {
        responses: Sender<io::Result<Vec<SocketAddr>>>,
        queue: Mutex<Receiver<io::Result<Vec<SocketAddr>>>>,
    }

    #[tokio::test]
    async fn remembered_addresses_are_used_while_lookups_hang_or_fail() {
        static NAMES: Names = Names::new(|_, _| {
            let response = name_server().queue.lock().unwrap().recv_timeout(Duration::from_secs(60));
            response.map_err(io::Error::other)?
        });
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [old, new] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let dial = async || dial_with(&NAMES, "db.example", 1).await.unwrap().peer_addr().unwrap();
        let respond = async |response| {
            let (_, mut lookup) = NAMES.look_up("db.example", 1);
            name_server().responses.send(response).unwrap();
            drop(lookup.addresses().await);
        };

        // The lookup completes after the attempt that started it has timed out.
        assert!(tokio::time::timeout(Duration::from_millis(1), dial()).await.is_err());
        respond(Ok(vec![old])).await;
        assert_eq!(dial().await, old);
        respond(Err(io::Error::other("no name server"))).await;
        assert_eq!(NAMES.problem().unwrap(), "the lookup of db.example failed: no name server");
        assert_eq!(dial().await, old);
        respond(Ok(vec![new])).await;
        assert_eq!(dial().await, new);
        respond(Ok(vec![new])).await;
    }

    #[tokio::test]
    async fn when_all_refuse_the_last_reason_is_told() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let error = connect_to_any(vec![free, free]).await.expect_err("nobody listens");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(connect_to_any(Vec::new()).await.is_err());
    }
}
