//! The feed of a transactor in the same process, without a connection.

use std::sync::Arc;

use annals_wire::feed::FeedItem;
use annals_wire::v1;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tonic::Status;

/// What a subscriber sends.
pub type FeedRequests = BoxStream<'static, Result<v1::SubscribeRequest, Status>>;
/// What it receives.
pub type FeedItems = BoxStream<'static, Result<FeedItem, Status>>;

/// What a transactor offers to a peer in its process.
pub trait FeedSource: Send + Sync {
    /// Starts a subscription.
    fn subscribe(&self, requests: FeedRequests) -> BoxFuture<'static, Result<FeedItems, Status>>;

    /// The latest committed position of a database, if this transactor is certain of it without waiting.
    fn latest_position(&self, database: &str) -> Option<v1::FeedPosition>;
}

/// A transactor in this process.
pub type LocalFeed = Arc<dyn FeedSource>;
