//! The `/metrics` endpoint. It is open on the health port, and requires the `reader` role on the main port.

use std::future::ready;

use axum::Router;
use axum::routing::get;
use http::header::CONTENT_TYPE;

use crate::auth::routes::METRICS_PATH;
use crate::telemetry::metrics::Metrics;

/// Returns the router for `/metrics`.
pub(crate) fn routes(metrics: Metrics) -> Router {
    let answer =
        move || ready(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], metrics.text()));
    Router::new().route(METRICS_PATH, get(answer))
}
