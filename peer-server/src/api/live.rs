//! Live streams: subscriptions, and the transactions that share their stream.

use std::pin::Pin;
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_transport::Caller;
use annals_wire::v1;
use futures_util::{Stream, stream};

use super::Api;
use crate::Result;

/// What a front end passes to a live stream.
#[allow(clippy::large_enum_variant, reason = "nearly every input is a request")]
pub enum LiveInput {
    /// A message of the client. Its `token` is ignored.
    Request(v1::LiveRequest),
    /// The renewed credential of the same principal, with the same rights.
    Caller(Caller),
}

/// The responses of a live stream. An error is the last item, and dropping the stream ends the session.
pub type Updates = Pin<Box<dyn Stream<Item = Result<v1::LiveResponse>> + Send>>;

impl Api {
    /// Opens a live stream.
    pub fn live(
        self: &Arc<Self>,
        _caller: &Caller,
        _inputs: impl Stream<Item = Result<LiveInput>> + Send + 'static,
    ) -> Updates {
        Box::pin(stream::iter([Err(unsupported())]))
    }

    /// Evaluates a subscription once, and reports what it watches.
    ///
    /// # Errors
    /// `UNSUPPORTED`.
    pub async fn explain_subscription(
        &self,
        _caller: &Caller,
        _request: v1::ExplainSubscriptionRequest,
    ) -> Result<v1::ExplainSubscriptionResponse> {
        std::future::ready(Err(unsupported())).await
    }
}

fn unsupported() -> Error {
    Error::new(Code::Unsupported, "this server does not support live queries")
}
