//! Lets linearizable reads that arrive together share one request to a single transactor for the latest basis.
//!
//! A read joins only a request that has not been sent yet, so the response covers every commit that preceded the read.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_wire::v1::FeedPosition;
use futures_util::future::maybe_done;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::Result;

/// How long a request takes further callers.
const MAX_AGE: Duration = Duration::from_millis(2);

/// The newest request, until it is sent.
#[derive(Default)]
pub(crate) struct SharedBasis(Mutex<Option<Arc<Unsent>>>);

struct Unsent {
    endpoint: String,
    database: String,
    /// `None` after an error, which may be due to the deadline of its sender.
    response: OnceCell<Option<FeedPosition>>,
    /// When it stops taking callers, because the future of its sender may no longer be polled.
    until: Instant,
}

impl SharedBasis {
    /// The response of `send`, or that of another caller for the same endpoint and database. Errors are not shared.
    pub(crate) async fn request(
        &self,
        endpoint: &str,
        database: &str,
        send: impl Future<Output = Result<FeedPosition>>,
    ) -> Result<FeedPosition> {
        let request = self.join(endpoint, database);
        let mut send = pin!(maybe_done(send));
        let shared = request.response.get_or_init(|| async {
            tokio::task::yield_now().await;
            self.newest().take_if(|newest| Arc::ptr_eq(newest, &request));
            send.as_mut().await;
            send.as_mut().output_mut().and_then(|response| response.clone().ok())
        });
        if let Some(response) = shared.await {
            return Ok(response.clone());
        }
        send.as_mut().await;
        send.take_output().expect("it has completed")
    }

    fn join(&self, endpoint: &str, database: &str) -> Arc<Unsent> {
        let mut newest = self.newest();
        newest.take_if(|other| {
            other.endpoint != endpoint || other.database != database || other.until < Instant::now()
        });
        let create = || {
            Arc::new(Unsent {
                endpoint: endpoint.into(),
                database: database.into(),
                response: OnceCell::new(),
                until: Instant::now() + MAX_AGE,
            })
        };
        newest.get_or_insert_with(create).clone()
    }

    fn newest(&self) -> MutexGuard<'_, Option<Arc<Unsent>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_unsent_requests_for_the_same_database_are_shared() {
        let shared = SharedBasis::default();
        let at = async |t| Ok(FeedPosition { t, ..FeedPosition::default() });
        let read = async |database, t| shared.request("node", database, at(t)).await.unwrap().t;
        assert_eq!(tokio::join!(read("a", 1), read("a", 2), read("b", 3)), (1, 1, 3));
        let overlapped = async {
            assert_eq!(read("a", 5).await, 5);
            at(4).await
        };
        assert_eq!(shared.request("node", "a", overlapped).await.unwrap().t, 4);
    }
}
