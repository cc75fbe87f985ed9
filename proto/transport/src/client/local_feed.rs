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
/// Starts a subscription.
pub type LocalFeed = Arc<dyn Fn(FeedRequests) -> BoxFuture<'static, Result<FeedItems, Status>> + Send + Sync>;
