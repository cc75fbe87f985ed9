//! Transactions, passed on to the writer with their bytes unopened.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_transport::{Scope, timed, transactions};
use annals_wire::sizes::settled;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{to_status, v1};
use tonic::{Request, Response, Status, Streaming};

use crate::api::Shared;
use crate::forward::Responses;

/// How long a transaction may take when the client says nothing.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// The service.
#[derive(Clone)]
pub(super) struct Transactions(pub(super) Arc<Shared>);

impl Transactions {
    async fn pass_on(
        &self,
        scope: &Scope,
        message: &v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Status> {
        scope.check(&message.database).map_err(|error| to_status(&error))?;
        let timeout = match message.timeout_ms {
            0 => DEFAULT_TIMEOUT,
            ms => Duration::from_millis(ms.into()),
        };
        self.0.forward.transact(message, Instant::now() + timeout).await
    }
}

#[tonic::async_trait]
impl TransactService for Transactions {
    type TransactStreamStream = Responses;
    type TransactManyStream = transactions::Outcomes;

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let scope = Scope::of(&request);
        let request = settled(request, |message| &mut message.answer_bytes);
        let message = timed(request, |message| &mut message.timeout_ms);
        self.pass_on(&scope, &message).await.map(Response::new)
    }

    async fn transact_many(
        &self,
        request: Request<Streaming<v1::TransactManyRequest>>,
    ) -> Result<Response<Self::TransactManyStream>, Status> {
        let (scope, service) = (Scope::of(&request), self.clone());
        let answers = transactions::outcomes(
            request,
            &self.0.forward.backlog,
            self.0.draining.clone(),
            move |message| {
                let (scope, service) = (scope.clone(), service.clone());
                async move { service.pass_on(&scope, &message).await }
            },
        );
        Ok(Response::new(answers))
    }

    async fn tx_status(
        &self,
        request: Request<v1::TxStatusRequest>,
    ) -> Result<Response<v1::TxStatusResponse>, Status> {
        Scope::of(&request).check(&request.get_ref().database).map_err(|error| to_status(&error))?;
        let message = request.into_inner();
        let answer = self
            .0
            .forward
            .call(&message, Instant::now() + DEFAULT_TIMEOUT, |channel, request| async move {
                TransactServiceClient::new(channel).tx_status(request).await
            })
            .await?;
        Ok(Response::new(answer))
    }

    async fn transact_stream(
        &self,
        request: Request<Streaming<v1::TransactStreamRequest>>,
    ) -> Result<Response<Responses>, Status> {
        let (scope, draining) = (Scope::of(&request), self.0.draining.clone());
        self.0.forward.stream(scope, request.into_inner(), draining).await.map(Response::new)
    }
}
