//! The grpc.health.v1 service, for each service of the process and for the process as a whole (the empty name).

use std::pin::Pin;

use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::Readiness;
use super::balancing::Balancing;

/// Reports `readiness` for each of `services`.
pub(crate) fn service(readiness: &Readiness, services: Vec<String>) -> HealthServer<impl Health> {
    HealthServer::new(Probes {
        serving: readiness.serving(),
        balancing: Balancing::of(readiness.clone()),
        services,
    })
}

struct Probes {
    serving: watch::Receiver<bool>,
    balancing: Balancing,
    services: Vec<String>,
}

impl Probes {
    fn knows(&self, service: &str) -> bool {
        service.is_empty() || self.services.iter().any(|known| known == service)
    }
}

#[tonic::async_trait]
impl Health for Probes {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !self.knows(&request.get_ref().service) {
            return Err(Status::not_found("unknown service"));
        }
        let mut response = Response::new(response(status(*self.serving.borrow())));
        self.balancing.describe(response.metadata_mut());
        Ok(response)
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        if self.knows(&request.get_ref().service) {
            let changes = WatchStream::new(self.serving.clone());
            return Ok(Response::new(Box::pin(changes.map(|serving| Ok(response(status(serving)))))));
        }
        // The protocol requires the stream to stay open, in case the service is added later. That never happens here.
        let unknown = tokio_stream::once(Ok(response(ServingStatus::ServiceUnknown)));
        Ok(Response::new(Box::pin(unknown.chain(tokio_stream::pending()))))
    }
}

fn status(serving: bool) -> ServingStatus {
    if serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
