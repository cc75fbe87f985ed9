//! Everything that uses OpenTelemetry: the export of spans, and their links to the spans of other processes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::context::{IS_EXPORTING, RequestId, SPAN_TARGET, TraceParent, random};
use opentelemetry::trace::{
    SpanBuilder, SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, Tracer,
    TracerProvider,
};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{IdGenerator, SdkTracer, SdkTracerProvider};
use tokio::runtime::{Builder, Runtime};
use tracing::{Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::registry::LookupSpan;

use super::config::{TracingConfig, Variables};
use super::export::Exporter;
use super::sampler::Sampler;

/// How long an exiting process waits for the collector to accept its last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(250);
/// The maximum length of a span's name and of each attribute. Some come from clients, and wait in the export queue.
const MAX_TEXT_BYTES: usize = 4 << 10;

static ACTIVE: OnceLock<Active> = OnceLock::new();

/// The state of a process that exports traces. It lives until the process exits.
struct Active {
    sampler: Sampler,
    tracer: SdkTracer,
    _runtime: Runtime,
}

/// A guard for `main` that exports the last spans when dropped, unless the collector is known to be unreachable.
#[must_use]
pub struct LastSpans(Option<(SdkTracerProvider, Arc<AtomicBool>)>);

/// Starts exporting traces if `config` or the `OTEL_*` variables name a collector. `service` is the default service
/// name. Logging must be initialized, and only the first call in a process has an effect.
///
/// # Errors
/// [`Code::Config`] for an invalid key. Any other failure is logged, and leaves tracing off.
pub fn start(config: &TracingConfig, service: &'static str) -> Result<LastSpans, Error> {
    config.check()?;
    let variables = Variables(&|name| std::env::var(name).ok());
    let collector = config.collector(&variables).filter(|_| ACTIVE.get().is_none());
    let Some(collector) = collector else { return Ok(LastSpans(None)) };
    let runtime =
        Builder::new_multi_thread().worker_threads(1).thread_name("annals-traces").enable_all().build();
    let runtime =
        runtime.map_err(|error| Error::new(Code::Internal, format!("cannot start tracing: {error}")))?;
    let exporter = match Exporter::new(&collector, &variables, runtime.handle().clone()) {
        Ok(exporter) => exporter,
        Err(error) => {
            tracing::warn!(%error, "tracing is off because its exporter cannot be configured");
            runtime.shutdown_background();
            return Ok(LastSpans(None));
        }
    };
    let is_failing = exporter.is_failing.clone();
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_sampler(opentelemetry_sdk::trace::Sampler::AlwaysOn)
        .with_id_generator(RequestIds)
        .with_resource(resource(service, &variables))
        .build();
    let sampler = config.sampler(&variables);
    let (host, sample_ratio) = (collector.url.authority().map(|host| host.as_str()), sampler.ratio);
    tracing::info!(collector = host, sample_ratio, "exporting traces");
    ACTIVE.get_or_init(|| Active { sampler, tracer: provider.tracer("annals"), _runtime: runtime });
    IS_EXPORTING.store(true, Ordering::Relaxed);
    Ok(LastSpans(Some((provider, is_failing))))
}

impl Drop for LastSpans {
    fn drop(&mut self) {
        if let Some((provider, is_failing)) = &self.0 {
            let timeout = if is_failing.load(Ordering::Relaxed) { Duration::ZERO } else { FLUSH_TIMEOUT };
            // The exporter logs its own failures.
            let _ = provider.shutdown_with_timeout(timeout);
        }
    }
}

/// Describes this process. The variables override the defaults.
fn resource(service: &'static str, variables: &Variables<'_>) -> Resource {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let pid = std::process::id();
    let defaults = [
        KeyValue::new("service.name", service),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", format!("{host}:{pid}")),
        KeyValue::new("host.name", host),
        KeyValue::new("process.pid", i64::from(pid)),
    ];
    Resource::builder_empty()
        .with_attributes(defaults)
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(
            variables.resource_attributes().into_iter().map(|(key, value)| KeyValue::new(key, value)),
        )
        .with_attributes(variables.get("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)))
        .build()
}

/// The sampler, if this process exports traces.
pub(super) fn sampler() -> Option<&'static Sampler> {
    ACTIVE.get().map(|active| &active.sampler)
}

/// Starts `span`, as a child of `parent` if there is one.
pub(super) fn begin(span: &Span, parent: Option<TraceParent>) {
    if let Some(parent) = parent {
        // This fails only if the span is disabled.
        let _ = span.set_parent(Context::new().with_remote_span_context(span_context(parent)));
    }
    span.context();
}

pub(super) fn link(span: &Span, other: TraceParent) {
    span.add_link(span_context(other));
}

pub(super) fn rename(span: &Span, name: String) {
    span.context().span().update_name(name);
}

fn span_context(parent: TraceParent) -> SpanContext {
    let flags = TraceFlags::default().with_sampled(parent.is_sampled);
    SpanContext::new(parent.request_id.0.into(), parent.span_id.into(), flags, true, TraceState::NONE)
}

/// The layer that converts spans for export. It never sees log events, whose messages can quote data.
pub(crate) fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    tracing_opentelemetry::layer()
        .with_tracer(ActiveTracer)
        .with_context_activation(false)
        .with_tracked_inactivity(false)
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_filter(dynamic_filter_fn(|metadata, _| {
            metadata.is_span() && metadata.target() == SPAN_TARGET && ACTIVE.get().is_some()
        }))
}

/// Stands in for the tracer, because logging is initialized before the configuration is read.
struct ActiveTracer;

impl Tracer for ActiveTracer {
    type Span = opentelemetry_sdk::trace::Span;

    fn build_with_context(&self, mut builder: SpanBuilder, parent: &Context) -> Self::Span {
        if let Some(name) = truncated(&builder.name) {
            builder.name = name.into();
        }
        for attribute in builder.attributes.iter_mut().flatten() {
            if let Value::String(text) = &attribute.value
                && let Some(text) = truncated(text.as_str())
            {
                attribute.value = text.into();
            }
        }
        let active = ACTIVE.get().expect("the layer's filter admits no span before tracing has started");
        active.tracer.build_with_context(builder, parent)
    }
}

/// A prefix of `text`, if it is too long.
fn truncated(text: &str) -> Option<String> {
    (text.len() > MAX_TEXT_BYTES).then(|| text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned())
}

/// Gives a new trace the id of its request.
#[derive(Debug)]
struct RequestIds;

impl IdGenerator for RequestIds {
    fn new_trace_id(&self) -> TraceId {
        RequestId::current().unwrap_or_else(RequestId::random).0.into()
    }

    fn new_span_id(&self) -> SpanId {
        random(|rng| rng.u64(..)).max(1).into()
    }
}
