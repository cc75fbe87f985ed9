//! Reads small results with a unary call, for use behind a balancer of requests.
//!
//! An unread stream can block a balancer's connection to its server, so `deploy/haproxy.cfg` opens a new one for each
//! stream. Unary calls reuse theirs. A query is sent as one if all its earlier results have had at most one chunk.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_transport::fnv1a;
use annals_wire::v1;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Status};

use crate::client::queries;
use crate::idle_results::{Event, Events};

const MAX_QUERIES: usize = 1024;

/// By the hash of a query's text: whether all its results have been small. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WholeResults(Arc<Mutex<HashMap<u64, bool>>>);

impl WholeResults {
    /// Returns the events of `query` from a unary call, or `None` if it must be sent as a stream.
    pub(crate) async fn read(
        &self,
        channel: Channel,
        head: &Request<()>,
        query: &v1::QueryRequest,
    ) -> Result<Option<Events>, Status> {
        if self.sizes().get(&key(query)) != Some(&true) {
            return Ok(None);
        }
        let request = Some(v1::read_chunk_request::Request::Query(query.clone()));
        let request =
            Request::from_parts(head.metadata().clone(), Extensions::new(), v1::ReadChunkRequest { request });
        let response = queries(channel).read_chunk(request).await?.into_inner();
        let v1::ReadChunkResponse { header: Some(header), chunk, trailer: Some(trailer) } = response else {
            // Not every result can be resumed, so it starts again. The server keeps an unused cursor for a while.
            self.record(key(query), false);
            return Ok(None);
        };
        let events = [Some(Event::Header(header)), chunk.map(Event::Chunk), Some(Event::Trailer(trailer))];
        Ok(Some(Box::pin(tokio_stream::iter(events.into_iter().flatten().map(Ok)))))
    }

    /// Records the size of the result of `query` as its `events` are read.
    pub(crate) fn measure(&self, query: &v1::QueryRequest, events: Events) -> Events {
        let (shared, key, mut has_chunk) = (self.clone(), key(query), false);
        Box::pin(events.map(move |event| {
            match event {
                Ok(Event::Chunk(_)) if has_chunk => shared.record(key, false),
                Ok(Event::Chunk(_)) => has_chunk = true,
                Ok(Event::Trailer(_)) => shared.record(key, true),
                _ => {}
            }
            event
        }))
    }

    fn record(&self, key: u64, is_small: bool) {
        let mut sizes = self.sizes();
        if sizes.len() >= MAX_QUERIES && !sizes.contains_key(&key) {
            sizes.clear();
        }
        *sizes.entry(key).or_insert(true) &= is_small;
    }

    fn sizes(&self) -> MutexGuard<'_, HashMap<u64, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(query: &v1::QueryRequest) -> u64 {
    fnv1a(query.query.bytes())
}
