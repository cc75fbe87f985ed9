//! Determines which API services a process implements by probing its router, so that no separate list is needed.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use annals_wire::v1::FILE_DESCRIPTOR_SET;
use axum::Router;
use axum::body::Body;
use http::{Request, StatusCode};
use tonic::service::Routes;
use tower::Service;

/// The standard services that every process has in addition to those of the API.
const BUILT_IN: [&str; 3] = [
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
];

/// The names of the API services that `router` implements. The router must not have a fallback.
pub(super) fn served(router: &Router) -> Vec<String> {
    annals_wire::service_names().into_iter().filter(|name| answers(router, name)).collect()
}

/// Calls a method that does not exist. A service responds with a gRPC status, and a router without that service with
/// 404.
fn answers(router: &Router, service: &str) -> bool {
    let request = Request::builder().uri(format!("/{service}/-")).body(Body::empty());
    let mut router = router.clone();
    let answer = pin!(router.call(request.expect("names of services are legal in paths")));
    match answer.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(response)) => response.status() != StatusCode::NOT_FOUND,
        Poll::Pending => true,
    }
}

/// Reflection that lists `services` and those that every process has.
pub(super) fn reflection(services: &[String]) -> Routes {
    let builder = || {
        let builder = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            // With these, a tool can print the details of an error.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
        let names = services.iter().map(String::as_str).chain(BUILT_IN);
        names.fold(builder, tonic_reflection::server::Builder::with_service_name)
    };
    let v1 = builder().build_v1().expect("our descriptors are well formed: a test decodes them");
    let v1alpha = builder().build_v1alpha().expect("our descriptors are well formed: a test decodes them");
    Routes::new(v1).add_service(v1alpha)
}
