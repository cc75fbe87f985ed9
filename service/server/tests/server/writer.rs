//! A test server whose handling of each transaction is scripted by the transaction's text.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use annals_edn::{Code, Error};
use annals_server::server::{Outcomes, outcomes};
use annals_server::{Backlog, BufferedRequests, Caller, Handle, Limits, Routes, Server, State};
use annals_transport::{CancellationToken, Channel, ConnectOptions, Role, TlsIdentity, connect};
use annals_wire::v1::transact_service_server::{TransactService, TransactServiceServer};
use annals_wire::{to_status, v1};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::stand::{Reply, Stand};

/// The service. Takes nothing of a stream before it is told to go, then answers everything.
#[derive(Clone, Default)]
pub(crate) struct Writer {
    pub(crate) go: Arc<Notify>,
    pub(crate) draining: CancellationToken,
    /// calls of `TransactMany`
    pub(crate) shared: Arc<AtomicUsize>,
    /// calls of `Transact`
    pub(crate) alone: Arc<AtomicUsize>,
    /// knows no `TransactMany`
    pub(crate) is_old: bool,
    pub(crate) backlog: Backlog,
    /// The caller of the latest `Transact`.
    pub(crate) caller: Arc<Mutex<Option<Caller>>>,
}

/// It runs until this is dropped.
pub(crate) struct Serving {
    pub(crate) channel: Channel,
    _handle: Handle,
    _stand: Stand,
}

impl Writer {
    pub(crate) async fn serve(self) -> Serving {
        let stand = Stand::start().await;
        let server = Server::bind("127.0.0.1:0", stand.identity.clone(), Limits::clients()).unwrap();
        let handle = server.serve(Routes::new(TransactServiceServer::new(self))).unwrap();
        handle.readiness().set(State::Ready).await;
        let identity = TlsIdentity::load(stand.client_files("writer", &[Role::Writer])).unwrap();
        let endpoint = format!("localhost:{}", handle.local_addr().port());
        let channel = connect(&endpoint, &identity, &ConnectOptions::client()).unwrap();
        Serving { channel, _handle: handle, _stand: stand }
    }

    /// `wait` waits until told to go, `refuse` is refused, all else is committed at the t that it names.
    async fn decide(self, request: v1::TransactRequest) -> Result<v1::TransactResponse, Status> {
        match request.tx_data.as_str() {
            "wait" => self.go.notified().await,
            "refuse" => {
                return Err(to_status(&Error::new(Code::CasFailed, "as it asked").hint("do not ask")));
            }
            _ => {}
        }
        let t = request.tx_data.parse().unwrap_or_default();
        let report = v1::TransactionReport { t, ..Default::default() };
        Ok(v1::TransactResponse { report: Some(report), replayed: false })
    }
}

#[tonic::async_trait]
impl TransactService for Writer {
    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        *self.caller.lock().unwrap() = Caller::of(&request).ok();
        self.alone.fetch_add(1, Ordering::SeqCst);
        if self.draining.is_cancelled() {
            // In a real drain, the listener does this.
            return Err(to_status(&Error::new(Code::Draining, "the server is draining")));
        }
        self.clone().decide(request.into_inner()).await.map(Response::new)
    }

    async fn tx_status(&self, _: Request<v1::TxStatusRequest>) -> Reply<v1::TxStatusResponse> {
        Ok(Response::new(v1::TxStatusResponse::default()))
    }

    async fn transact_many(&self, request: Request<Streaming<v1::TransactManyRequest>>) -> Reply<Outcomes> {
        if self.is_old {
            return Err(Status::unimplemented(""));
        }
        self.shared.fetch_add(1, Ordering::SeqCst);
        let (draining, service) = (self.draining.clone(), self.clone());
        let decide = move |request| service.clone().decide(request);
        Ok(Response::new(outcomes(request, &self.backlog, draining, decide)))
    }

    async fn transact_stream(
        &self,
        request: Request<Streaming<v1::TransactStreamRequest>>,
    ) -> Reply<BoxStream<v1::TransactStreamResponse>> {
        let (answers, stream) = mpsc::channel(16);
        let (mut inlet, go) = (BufferedRequests::open(request.into_inner(), &self.backlog), self.go.clone());
        tokio::spawn(async move {
            go.notified().await;
            while let Some(message) = inlet.message().await {
                let answer = message.map(|_| v1::TransactStreamResponse::default());
                answers.send(answer).await.expect("the client reads");
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}
