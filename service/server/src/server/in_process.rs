//! Serves gRPC to the process itself, through a [`Pipe`]. Calls pass the same middleware as those of a listener. There
//! are no limits on connections, because the only client is the program that owns the server.

use std::sync::Arc;

use annals_transport::client::pipe::{CONNECTION_WINDOW_BYTES, Pipe, STREAM_WINDOW_BYTES};
use annals_transport::tls::TlsIdentity;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tonic::service::Routes;
use tower::Service;

use super::health::Readiness;
use super::middleware::authenticate::Authenticator;
use super::middleware::count::CallMetrics;
use super::{Limits, middleware};
use crate::audit::Audit;
use crate::auth::AccessControl;
use crate::auth::Principal;
use crate::front_end::FrontEnds;

/// Serves `services` until the pipe and its connections are dropped, and then drops `resources`. Calls are made as the
/// holder of `identity` or, if that has no certificate, as an anonymous admin.
pub fn serve_in_process(
    services: Routes,
    identity: &TlsIdentity,
    access: AccessControl,
    resources: impl Send + Sync + 'static,
) -> Pipe {
    let holder = identity.identity().zip(identity.facts());
    let principal =
        holder.map(|(own, facts)| Arc::new(Principal::new(&own.cluster, &facts.uris, &facts.hosts)));
    if principal.is_none() {
        access.allow_anonymous();
    }
    let middleware = middleware::build(
        services.into_axum_router(),
        Readiness::new(),
        Limits::clients().call_timeout_max,
        CallMetrics::new(&FrontEnds::default()),
        Arc::new(Authenticator::new(access)),
        Audit::default(),
        FrontEnds::default(),
    );
    let resources = Arc::new(resources);
    Pipe::new(move |stream| {
        let (middleware, principal, resources) = (middleware.clone(), principal.clone(), resources.clone());
        let calls = service_fn(move |mut request: Request<Incoming>| {
            if let Some(principal) = &principal {
                request.extensions_mut().insert(principal.clone());
            }
            middleware.clone().call(request)
        });
        let connection = http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(None)
            .max_pending_accept_reset_streams(usize::MAX)
            .max_local_error_reset_streams(None)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .serve_connection(TokioIo::new(stream), calls);
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "an in-process connection ended");
            }
            drop(resources);
        });
    })
}
