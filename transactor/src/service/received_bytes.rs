//! Counts the bytes of Raft requests as they arrive, so that a leader can tell a slow link from one that drops large
//! messages.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::server::NamedService;

use crate::raft::HealthBoard;

/// Smaller pieces are not counted. They are heartbeats and votes, or fit into a single packet.
const MIN_BYTES: usize = 2 << 10;

/// A service whose request bodies are counted.
#[derive(Clone)]
pub(super) struct Counting<S> {
    inner: S,
    health: Arc<HealthBoard>,
}

impl<S> Counting<S> {
    pub(super) fn new(inner: S, health: Arc<HealthBoard>) -> Self {
        Self { inner, health }
    }
}

impl<S: NamedService> NamedService for Counting<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: tower::Service<http::Request<Body>>> tower::Service<http::Request<Body>> for Counting<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> S::Future {
        let health = Arc::clone(&self.health);
        self.inner.call(request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if let Some(data) = frame.data_ref().filter(|data| data.len() >= MIN_BYTES) {
                    health.received_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
                }
                frame
            }))
        }))
    }
}
