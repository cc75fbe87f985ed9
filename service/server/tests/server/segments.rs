//! Node selection for segment fetches, and the runtime that serves them.

use std::sync::{Arc, Mutex};

use annals_server::{Limits, Routes, Server, State};
use annals_transport::SegmentSource;
use annals_transport::client::segments::LEADS;
use annals_wire::v1;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use annals_wire::v1::segment_service_server::{SegmentService, SegmentServiceServer};
use tokio::sync::watch;
use tonic::codegen::BoxStream;
use tonic::{Request, Response};

use crate::stand::{Reply, Stand, TIMEOUT};

const SEGMENT: &[u8] = b"the bytes of a segment";

/// Answers every question with the same bytes.
#[derive(Clone, Default)]
struct Member {
    leads: bool,
    has: &'static [u8],
    /// It accepts requests, but never sends a segment.
    hangs: bool,
    /// the name of the thread that took each question
    asked: Arc<Mutex<Vec<String>>>,
}

#[tokio::test]
async fn a_leader_is_left_for_a_follower() {
    let leader = Member { leads: true, has: SEGMENT, ..Member::default() };
    let follower = Member { has: SEGMENT, ..Member::default() };
    let stand = Stand::start().await;
    fetch(&stand, vec![leader.serve(&stand).await, follower.serve(&stand).await], 4).await;
    assert_eq!((leader.asked().len(), follower.asked().len()), (1, 3));
}

#[tokio::test]
async fn a_follower_with_other_bytes_is_left_for_the_leader() {
    let leader = Member { leads: true, has: SEGMENT, ..Member::default() };
    let follower = Member { has: b"damaged", ..Member::default() };
    let stand = Stand::start().await;
    fetch(&stand, vec![leader.serve(&stand).await, follower.serve(&stand).await], 4).await;
    assert_eq!((leader.asked().len(), follower.asked().len()), (4, 1));
}

#[tokio::test]
async fn a_member_that_sends_nothing_is_left_for_another() {
    let hung = Member { hangs: true, ..Member::default() };
    let healthy = Member { has: SEGMENT, ..Member::default() };
    let stand = Stand::start().await;
    let nodes = vec![hung.serve(&stand).await, healthy.serve(&stand).await];
    tokio::time::timeout(TIMEOUT, fetch(&stand, nodes, 4)).await.unwrap();
    assert_eq!((hung.asked().len(), healthy.asked().len()), (1, 4));
}

#[tokio::test]
async fn segments_are_served_apart_from_other_calls() {
    let (stand, member) = (Stand::start().await, Member { has: SEGMENT, ..Member::default() });
    let endpoint = member.serve(&stand).await;
    fetch(&stand, vec![endpoint.clone()], 1).await;
    let options = annals_transport::ConnectOptions::node();
    let channel = annals_transport::connect(&endpoint, &stand.identity, &options).unwrap();
    SegmentServiceClient::new(channel).fetch(v1::FetchRequest::default()).await.unwrap();
    assert_eq!(member.asked(), ["annals-bulk", "annals-serve-0"]);
}

async fn fetch(stand: &Stand, nodes: Vec<String>, times: usize) {
    let source = SegmentSource::new(stand.identity.clone(), watch::channel(nodes).1).unwrap();
    let name = *blake3::hash(SEGMENT).as_bytes();
    let ask =
        move || (0..times).for_each(|_| assert_eq!(source.fetch(&[name]).unwrap(), [(name, SEGMENT.into())]));
    tokio::task::spawn_blocking(ask).await.unwrap();
}

impl Member {
    /// Answers with its endpoint.
    async fn serve(&self, stand: &Stand) -> String {
        let server = Server::bind("127.0.0.1:0", stand.identity.clone(), Limits::nodes()).unwrap();
        let routes = Routes::new(SegmentServiceServer::new(self.clone()));
        let handle = server.with_bulk_runtime().unwrap().serve_on_threads(routes, 1).unwrap();
        handle.readiness().set(State::Ready).await;
        format!("localhost:{}", handle.local_addr().port())
    }

    fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }
}

#[tonic::async_trait]
impl SegmentService for Member {
    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Reply<BoxStream<v1::FetchResponse>> {
        self.asked.lock().unwrap().push(std::thread::current().name().unwrap().to_owned());
        let hash = request.into_inner().hashes.pop().unwrap_or_default();
        let segment = v1::FetchResponse { hash, missing: false, data: self.has.into() };
        let segments: BoxStream<v1::FetchResponse> = match self.hangs {
            true => Box::pin(tokio_stream::pending()),
            false => Box::pin(tokio_stream::once(Ok(segment))),
        };
        let mut response = Response::new(segments);
        if self.leads {
            response.metadata_mut().insert(LEADS, 1_u32.into());
        }
        Ok(response)
    }
}
