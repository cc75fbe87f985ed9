//! The provider's current keys, and when they are loaded again.
//!
//! One load runs at a time. If it fails, the previous keys remain in use.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use arc_swap::ArcSwapOption;
use tokio::sync::Mutex;

use super::key_set::Key;
use super::source::{self, Source};
use crate::jwt::config::JwtConfig;

/// The minimum time between the loads that requests cause. Anyone can send a token with an unknown key.
const MIN_DEMAND_INTERVAL: Duration = Duration::from_secs(5);
/// The time until a failed periodic load is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

const NO_USABLE_KEY: &str =
    "the key set has no signing key of type RSA (2048 bits or more), P-256, P-384 or Ed25519";

pub(super) struct KeyStore {
    /// For the log.
    issuer: String,
    source: Source,
    /// `None` until the first load succeeds.
    keys: ArcSwapOption<Vec<Key>>,
    generation: AtomicU64,
    /// Locked for the duration of a load.
    loads: Arc<Mutex<Loads>>,
}

#[derive(Default)]
struct Loads {
    /// The end of the latest load that a request caused.
    demanded: Option<Instant>,
    /// Why the latest load failed. Each cause is logged once.
    failure: Option<String>,
}

impl KeyStore {
    /// Reads a file at once, and fails if it has no usable key.
    pub(super) fn new(config: &JwtConfig, source: Source) -> Result<Arc<Self>, Error> {
        let invalid = |cause: String| {
            Error::new(Code::Config, format!("cannot use the JWT keys in {cause}"))
                .hint("save the document at the provider's jwks_uri to this file")
                .with("field", config.path("jwks_file"))
        };
        let keys = match &source {
            Source::File(path) => match source::read_file(path).map_err(invalid)? {
                keys if keys.is_empty() => {
                    return Err(invalid(format!("{}: {NO_USABLE_KEY}", path.display())));
                }
                keys => Some(keys),
            },
            Source::Url(..) | Source::Discovery(..) => None,
        };
        let keys = ArcSwapOption::from_pointee(keys);
        let issuer = config.issuer().unwrap_or_default().to_owned();
        Ok(Arc::new(Self { issuer, source, keys, generation: AtomicU64::new(0), loads: Arc::default() }))
    }

    pub(super) fn current(&self) -> Option<Arc<Vec<Key>>> {
        self.keys.load_full()
    }

    /// Increases after the first load, and after a key was removed or replaced.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Loads the keys for a request, unless another request has just done so.
    pub(super) async fn refresh(self: &Arc<Self>) {
        let before = self.current();
        let mut loads = self.loads.clone().lock_owned().await;
        let is_recent = loads.demanded.is_some_and(|at| at.elapsed() < MIN_DEMAND_INTERVAL);
        if is_recent || self.current() != before {
            return;
        }
        // The load has its own task, so that a client cannot abort it by cancelling its request.
        let store = self.clone();
        let load = tokio::spawn(async move {
            store.load(&mut loads).await;
            loads.demanded = Some(Instant::now());
        });
        let _ = load.await;
    }

    pub(super) async fn keep_fresh(&self, interval: Duration) {
        loop {
            let mut loads = self.loads.lock().await;
            self.load(&mut loads).await;
            let pause = if loads.failure.is_some() { interval.min(RETRY_INTERVAL) } else { interval };
            drop(loads);
            tokio::time::sleep(pause).await;
        }
    }

    async fn load(&self, loads: &mut Loads) {
        let failure = self.source.load().await.map(|keys| self.install(keys)).err();
        match &failure {
            _ if failure == loads.failure => {}
            Some(error) => tracing::warn!(
                issuer = self.issuer,
                error,
                "cannot load the JWT keys; any previous keys remain in use"
            ),
            None => tracing::info!(issuer = self.issuer, "the JWT keys can be loaded again"),
        }
        loads.failure = failure;
    }

    /// A valid set without usable keys is installed too: the provider has withdrawn its keys.
    fn install(&self, keys: Vec<Key>) {
        let previous = self.current();
        if previous.as_deref() == Some(&keys) {
            return;
        }
        let only_adds = previous.is_some_and(|previous| previous.iter().all(|key| keys.contains(key)));
        match keys.len() {
            0 => {
                tracing::warn!(issuer = self.issuer, "all JWTs of this issuer are rejected: {NO_USABLE_KEY}")
            }
            count => tracing::info!(issuer = self.issuer, keys = count, "loaded the JWT keys"),
        }
        self.keys.store(Some(Arc::new(keys)));
        if !only_adds {
            self.generation.fetch_add(1, Ordering::Release);
        }
    }
}
