//! Direct calls: those that share a stream, and transactions from the same process.

use std::sync::atomic::Ordering;

use annals_edn::Code;
use annals_server::server::LocalTransactions;
use annals_server::{Limits, State};
use annals_transport::{Channel, Role, TlsIdentity};
use annals_wire::error::{REQUEST_ID, decode_status};
use annals_wire::v1::multiplex_service_client::MultiplexServiceClient;
use annals_wire::v1::{MultiplexRequest, MultiplexResponse, MultiplexedCall, MultiplexedOutcome};
use annals_wire::{Message, from_status, v1};
use futures_util::FutureExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::stand::{self, Echo, Stand, TIMEOUT, flood, until};

struct Shared {
    requests: mpsc::UnboundedSender<MultiplexRequest>,
    responses: Streaming<MultiplexResponse>,
}

impl Shared {
    async fn open(channel: Channel) -> Shared {
        let (requests, unsent) = mpsc::unbounded_channel();
        let opened =
            MultiplexServiceClient::new(channel).multiplex(UnboundedReceiverStream::new(unsent)).await;
        let mut shared = Shared { requests, responses: opened.unwrap().into_inner() };
        assert_eq!(shared.receive().await, Ok(Some(Vec::new())));
        shared
    }

    fn send(&self, call: MultiplexedCall) {
        self.requests.send(MultiplexRequest { calls: vec![call], cancelled: Vec::new() }).unwrap();
    }

    fn cancel(&self, number: u64) {
        self.requests.send(MultiplexRequest { calls: Vec::new(), cancelled: vec![number] }).unwrap();
    }

    async fn receive(&mut self) -> Result<Option<Vec<MultiplexedOutcome>>, Code> {
        let response = tokio::time::timeout(TIMEOUT, self.responses.message()).await.unwrap();
        Ok(response.map_err(|status| from_status(&status).code())?.map(|response| response.outcomes))
    }

    async fn call(&mut self, call: MultiplexedCall) -> MultiplexedOutcome {
        let number = call.number;
        self.send(call);
        let [outcome] = self.receive().await.unwrap().unwrap().try_into().unwrap();
        assert_eq!(outcome.number, number);
        outcome
    }

    /// Starts call 1, which never ends, and returns once it is running.
    async fn block(&mut self) {
        self.send(MultiplexedCall { number: 1, ..pull("wait") });
        self.call(pull("")).await;
    }
}

fn call(method: &str, request: &impl Message) -> MultiplexedCall {
    MultiplexedCall {
        method: format!("/annals.v1.{method}"),
        request: request.encode_to_vec().into(),
        ..Default::default()
    }
}

fn pull(pattern: &str) -> MultiplexedCall {
    call("QueryService/Pull", &v1::PullRequest { pattern: pattern.to_owned(), ..Default::default() })
}

#[tokio::test]
async fn each_call_ends_as_it_would_separately() {
    let stand = Stand::start().await;
    let mut shared = Shared::open(stand.reader()).await;
    shared.block().await;
    for (call, code) in [
        (call("TransactService/Transact", &()), Code::RoleMissing),
        (call("QueryService/ReadChunk", &()), Code::Internal),
        (MultiplexedCall { request: vec![0xff].into(), ..pull("") }, Code::InvalidArgument),
        (MultiplexedCall { timeout_ms: 1, ..pull("wait") }, Code::DeadlineExceeded),
        (MultiplexedCall { timeout_ms: 50, ..call("QueryService/Query", &()) }, Code::DeadlineExceeded),
    ] {
        let error = from_status(&decode_status(shared.call(call).await.status));
        assert_eq!((error.code(), error.detail(REQUEST_ID).is_some()), (code, true));
    }
    let expected = stand::pull(stand.reader(), "[*]").await.unwrap().encode_to_vec();
    let outcome = shared.call(MultiplexedCall { timeout_ms: u32::MAX, ..pull("[*]") }).await;
    assert_eq!(outcome, MultiplexedOutcome { responses: vec![expected.into()], ..Default::default() });
}

#[tokio::test]
async fn every_call_of_a_message_has_one_outcome_with_any_number_of_threads() {
    for threads in [1, 4] {
        let stand = Stand::on_threads(threads, Limits::clients(), 4096, |server| server).await;
        let mut shared = Shared::open(stand.reader()).await;
        let calls = (0..50).map(|number| MultiplexedCall { number, ..pull(&number.to_string()) });
        let blocked = MultiplexedCall { number: 50, ..pull("wait") };
        shared
            .requests
            .send(MultiplexRequest { calls: calls.chain([blocked]).collect(), cancelled: Vec::new() })
            .unwrap();
        let mut outcomes = Vec::new();
        while outcomes.len() < 50 {
            outcomes.extend(shared.receive().await.unwrap().unwrap());
        }
        outcomes.sort_by_key(|outcome| outcome.number);
        for (number, outcome) in outcomes.iter().enumerate() {
            let response = v1::PullResponse::decode(outcome.responses[0].clone()).unwrap();
            assert_eq!(response.values[2].kind, Some(v1::value::Kind::StringValue(number.to_string())));
        }
        shared.cancel(50);
        until(|| stand.dropped_work.load(Ordering::SeqCst), |dropped| *dropped == 1).await;
    }
}

#[tokio::test]
async fn a_local_transaction_is_authorized_outlives_its_caller_and_respects_a_drain() {
    let stand = Stand::start().await;
    let service = Echo { dropped_work: stand.dropped_work.clone() };
    let reader = TlsIdentity::load(stand.client_files("reader", &[Role::Reader])).unwrap();
    let rejected = LocalTransactions::new(&stand.handle, service.clone(), &reader).err();
    assert_eq!(rejected.map(|error| error.code()), Some(Code::RoleMissing));

    let writer = TlsIdentity::load(stand.client_files("writer", &[Role::Writer])).unwrap();
    let local = LocalTransactions::new(&stand.handle, service, &writer).unwrap();
    let transact = |timeout_ms| local.transact(v1::TransactRequest { timeout_ms, ..Default::default() });
    transact(3).await.unwrap();
    assert!(transact(50).now_or_never().is_none());
    until(|| stand.dropped_work.load(Ordering::SeqCst), |committed| *committed == 2).await;
    stand.handle.readiness().set(State::Draining).await;
    assert_eq!(from_status(&transact(1).await.unwrap_err()).code(), Code::Draining);
}

#[tokio::test]
async fn large_results_and_other_methods_need_separate_calls() {
    let stand = Stand::start().await;
    let mut shared = Shared::open(stand.reader()).await;
    for method in
        ["QueryService/Query", "QueryService/None", "MultiplexService/Multiplex", "AdminService/Status"]
    {
        let too_large = method == "QueryService/Query";
        let expected = MultiplexedOutcome { too_large, declined: !too_large, ..Default::default() };
        assert_eq!(shared.call(call(method, &flood())).await, expected, "{method}");
    }
    assert_eq!(stand.dropped_work.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn the_streams_of_a_connection_share_one_limit_and_release_it() {
    let stand = Stand::with_limits(Limits { streams_per_connection: 2, ..Limits::clients() }).await;
    let dropped = |count| until(|| stand.dropped_work.load(Ordering::SeqCst), move |seen| *seen == count);
    let channel = stand.reader();
    let (mut first, mut second) = (Shared::open(channel.clone()).await, Shared::open(channel).await);
    first.block().await;
    second.block().await;
    assert!(first.call(pull("")).await.declined);
    first.cancel(1);
    dropped(1).await;
    assert_eq!(first.call(pull("")).await.responses.len(), 1);
    second.send(MultiplexedCall { number: 1, ..pull("") });
    assert_eq!(second.receive().await, Err(Code::InvalidArgument));
    dropped(2).await;
}

#[tokio::test]
async fn a_drain_rejects_new_calls_and_ends_the_stream_after_the_running_ones() {
    let stand = Stand::start().await;
    let mut shared = Shared::open(stand.reader()).await;
    shared.block().await;
    stand.handle.readiness().set(State::Draining).await;
    assert_eq!(from_status(&decode_status(shared.call(pull("")).await.status)).code(), Code::Draining);
    shared.cancel(1);
    assert_eq!(shared.receive().await, Ok(None));
}

#[tokio::test]
async fn running_calls_reach_their_deadlines_while_the_client_does_not_read() {
    let limits = Limits { stream_stall_timeout: 10 * TIMEOUT, ..Limits::clients() };
    let stand = Stand::configured(limits, 1 << 20, |server| server).await;
    let shared = Shared::open(stand.reader()).await;
    shared.send(MultiplexedCall { timeout_ms: 1000, ..pull("wait") });
    let large = pull(&"x".repeat(100_000));
    (1..100).for_each(|number| shared.send(MultiplexedCall { number, ..large.clone() }));
    until(|| stand.dropped_work.load(Ordering::SeqCst), |dropped| *dropped == 1).await;
}
