//! Replaces `otlp.rs` in a build without the feature `otlp`, in which no request is sampled.

use annals_edn::Error;
use annals_transport::context::TraceParent;
use tracing::Span;
use tracing_subscriber::layer::Identity;

use super::config::{TracingConfig, Variables};
use super::sampler::Sampler;

/// A guard for `main`, which has no spans to export.
#[must_use]
pub struct LastSpans(());

/// Warns if `config` or the `OTEL_*` variables name a collector.
pub fn start(config: &TracingConfig, _service: &'static str) -> Result<LastSpans, Error> {
    config.check()?;
    if config.collector(&Variables(&|name| std::env::var(name).ok())).is_some() {
        tracing::warn!("tracing is off because this build does not have the Cargo feature 'otlp'");
    }
    Ok(LastSpans(()))
}

pub(super) fn sampler() -> Option<&'static Sampler> {
    None
}

pub(super) fn begin(_: &Span, _: Option<TraceParent>) {}

pub(super) fn link(_: &Span, _: TraceParent) {}

pub(super) fn rename(_: &Span, _: String) {}

pub(crate) fn layer() -> Identity {
    Identity::new()
}
