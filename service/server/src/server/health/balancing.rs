//! What a server tells its clients about itself and its replicas, and when it asks them to reconnect so that their load
//! can move. See docs/design/failures.md#load-balancing.

use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use annals_transport::client::balancing::{SERVER_COUNT_HEADER, SERVER_HEADER, fnv1a};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use super::Readiness;

/// The balancing of a process. Clones share it. Until it is enabled, no connection is renewed.
#[derive(Clone)]
pub struct Balancing(Readiness);

#[derive(Default)]
pub(super) struct Replicas {
    /// The opaque name of this server, and the mean age at which a busy connection is renewed.
    settings: OnceLock<(AsciiMetadataValue, Duration)>,
    /// The number of healthy servers, or 0 if that is unknown.
    count: AtomicUsize,
}

impl Balancing {
    /// The balancing of the process that has this `readiness`.
    #[must_use]
    pub fn of(readiness: Readiness) -> Self {
        Self(readiness)
    }

    /// Enables it, before the server accepts connections. `identity` must distinguish this server from its replicas,
    /// and should survive a restart. Clients see only a hash of it.
    pub fn enable(&self, identity: &str, renewal_interval: Duration) {
        let name = AsciiMetadataValue::from(fnv1a(identity.bytes()));
        self.replicas().settings.get_or_init(|| (name, renewal_interval));
    }

    /// Sets the number of healthy servers that can replace each other, including this one.
    pub fn set_server_count(&self, count: usize) {
        self.replicas().count.store(count, Relaxed);
    }

    pub(crate) fn renewal_interval(&self) -> Option<Duration> {
        self.replicas().settings.get().map(|(_, interval)| *interval)
    }

    /// Whether a client that reconnects might reach another server.
    pub(crate) fn may_have_replicas(&self) -> bool {
        self.replicas().count.load(Relaxed) != 1
    }

    /// Adds the headers of a response to a health check.
    pub(super) fn describe(&self, headers: &mut MetadataMap) {
        let Replicas { settings, count } = self.replicas();
        let Some((name, _)) = settings.get() else { return };
        headers.insert(SERVER_HEADER, name.clone());
        if let count @ 1.. = count.load(Relaxed) {
            headers.insert(SERVER_COUNT_HEADER, count.into());
        }
    }

    fn replicas(&self) -> &Replicas {
        &self.0.0.replicas
    }
}
