//! Opens a TCP connection to a host that may have several addresses, some of them unresponsive.
//!
//! Attempts run concurrently with staggered starts, as in RFC 8305 (Happy Eyeballs). A firewall that drops one address
//! family, or a host that is down, then causes a short delay instead of a failure. The caller applies the overall
//! timeout.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

/// The delay before the next address is also tried.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to whichever address answers first.
pub(super) async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    race(interleaved(shuffled(lookup_host((host, port)).await?.collect()))).await
}

/// Puts the system's preferred family first and shuffles each family, so that clients spread over the servers of a
/// name.
fn shuffled(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (first_is_ipv6, random) = (addresses.first().is_some_and(SocketAddr::is_ipv6), RandomState::new());
    addresses.sort_by_key(|address| (address.is_ipv6() != first_is_ipv6, random.hash_one(address)));
    addresses
}

/// Alternates between the address families, keeping the order within each.
fn interleaved(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == first_is_ipv6);
    let turns = first.len().max(second.len());
    (0..turns).flat_map(|turn| [first.get(turn), second.get(turn)]).flatten().copied().collect()
}

async fn race(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.into_iter();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name has no addresses");
    // Dropping the set ends the tries that lost.
    let mut tries = JoinSet::new();
    loop {
        let next = addresses.next();
        let more = next.is_some();
        next.map(|address| tries.spawn(TcpStream::connect(address)));
        tokio::select! {
            tried = tries.join_next() => match tried {
                Some(Ok(Ok(stream))) => return Ok(stream),
                Some(Ok(Err(error))) => failure = error,
                Some(Err(panicked)) => failure = io::Error::other(panicked),
                None => return Err(failure),
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if more => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn any_address_of_the_preferred_family_may_come_first() {
        let all: Vec<SocketAddr> =
            ["127.0.0.1:1", "127.0.0.2:1", "[::1]:1"].map(|text| text.parse().unwrap()).into();
        let firsts: std::collections::BTreeSet<_> = (0..100).map(|_| shuffled(all.clone())[0]).collect();
        assert_eq!(Vec::from_iter(firsts), all[..2]);
    }

    #[test]
    fn the_families_take_turns() {
        let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<_>>();
        let mixed = addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1"]);
        assert_eq!(interleaved(mixed), addresses(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "[::3]:1"]));
        assert!(interleaved(Vec::new()).is_empty());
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

        let stream = race(vec![silent_address, silent_address, good_address]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good_address);
    }

    #[tokio::test]
    async fn when_all_refuse_the_last_reason_is_told() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let error = race(vec![free, free]).await.expect_err("nobody listens");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(race(Vec::new()).await.is_err());
    }
}
