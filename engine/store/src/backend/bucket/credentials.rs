//! Keeps temporary credentials in use while their renewal fails.
//!
//! `object_store` renews them five minutes before they expire, and does not return them again if that fails. It does not
//! expose their expiry, so they are used for up to that long after it has last returned them.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use object_store::CredentialProvider;
use tokio::time::timeout;

use crate::backend::remote::causes;

/// How long before their expiry credentials are renewed.
const RENEWAL_MARGIN: Duration = Duration::from_secs(300);
/// The time for a renewal while the previous credentials are usable.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for one without them. Other requests wait behind it, so resending them does not help.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a renewal has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

/// A provider that falls back on the last credentials of another.
pub(super) struct LastingCredentials<C> {
    source: Provider<C>,
    last: Mutex<Option<Returned<C>>>,
}

struct Returned<C> {
    credentials: Arc<C>,
    usable_until: Instant,
    /// The source is not called before this time.
    paused_until: Instant,
}

impl<C> LastingCredentials<C> {
    pub(super) fn new(source: &Provider<C>) -> Arc<Self> {
        Arc::new(Self { source: source.clone(), last: Mutex::default() })
    }

    async fn fetch(&self, limit: Duration) -> object_store::Result<Arc<C>> {
        let timed_out =
            |_| object_store::Error::Generic { store: "credential", source: "the request timed out".into() };
        let credentials = timeout(limit, self.source.get_credential()).await.map_err(timed_out)??;
        let now = Instant::now();
        *self.last() = Some(Returned {
            credentials: credentials.clone(),
            usable_until: now + RENEWAL_MARGIN,
            paused_until: now,
        });
        Ok(credentials)
    }

    /// The last credentials if they may still be valid, and whether the source should be called nevertheless.
    fn usable(&self) -> Option<(Arc<C>, bool)> {
        let (last, now) = (self.last(), Instant::now());
        let last = last.as_ref().filter(|last| now < last.usable_until)?;
        Some((last.credentials.clone(), now >= last.paused_until))
    }

    fn pause(&self, error: &object_store::Error) {
        let now = Instant::now();
        if let Some(last) = self.last().as_mut().filter(|last| now >= last.paused_until) {
            last.paused_until = now + RETRY_INTERVAL;
            tracing::warn!(
                error = causes(error),
                "could not renew the credentials of the bucket; will retry"
            );
        }
    }

    fn last(&self) -> MutexGuard<'_, Option<Returned<C>>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait::async_trait]
impl<C: Send + Sync> CredentialProvider for LastingCredentials<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        match self.usable() {
            None => self.fetch(FETCH_TIMEOUT).await,
            Some((previous, false)) => Ok(previous),
            Some((previous, true)) => Ok(self
                .fetch(RENEWAL_TIMEOUT)
                .await
                .inspect_err(|error| self.pause(error))
                .unwrap_or(previous)),
        }
    }
}

/// Shows no secret.
impl<C> fmt::Debug for LastingCredentials<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LastingCredentials").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Responds with the next of its credentials. It fails for 0, and hangs for 1.
    #[derive(Debug)]
    struct Scripted(Mutex<std::vec::IntoIter<u8>>);

    #[async_trait::async_trait]
    impl CredentialProvider for Scripted {
        type Credential = u8;

        async fn get_credential(&self) -> object_store::Result<Arc<u8>> {
            let next = self.0.lock().unwrap().next().unwrap();
            match next {
                0 => Err(object_store::Error::Generic { store: "test", source: "it is down".into() }),
                1 => std::future::pending().await,
                credentials => Ok(Arc::new(credentials)),
            }
        }
    }

    #[tokio::test]
    async fn credentials_stay_in_use_until_they_are_renewed_or_must_have_expired() {
        let source: Provider<u8> = Arc::new(Scripted(Mutex::new(vec![0, 7, 0, 1, 8, 0].into_iter())));
        let provider = LastingCredentials::new(&source);
        let get = async || provider.get_credential().await.ok().map(|credentials| *credentials);
        assert_eq!([get().await, get().await], [None, Some(7)]);
        for failure in ["an error", "a timeout"] {
            assert_eq!(get().await, Some(7), "after {failure}");
            assert_eq!(get().await, Some(7), "during the pause after {failure}");
            provider.last().as_mut().unwrap().paused_until = Instant::now();
        }
        assert_eq!(get().await, Some(8));
        provider.last().as_mut().unwrap().usable_until = Instant::now();
        assert_eq!(get().await, None);
    }
}
