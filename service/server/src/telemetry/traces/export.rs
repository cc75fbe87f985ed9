//! Sends batches of spans to the collector, over gRPC or HTTP.
//!
//! The SDK calls the exporter from a thread of its own, behind a bounded queue that drops spans when it is full. The
//! connection has its own runtime too, so no request ever waits for the collector.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::{WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use super::config::{Collector, Protocol, Variables};
use crate::telemetry::https::{self, Failure, is_plain};

/// The standard's default for `OTEL_EXPORTER_OTLP_TIMEOUT`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The OTLP exporter, with a deadline for each batch. It logs when exports start and stop failing.
#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    runtime: Handle,
    timeout: Duration,
    /// Whether the latest export failed.
    pub(super) is_failing: Arc<AtomicBool>,
}

impl Exporter {
    /// Creates an exporter, which connects when it has spans. The library reads the variables for headers and
    /// compression.
    pub(super) fn new(
        collector: &Collector,
        variables: &Variables<'_>,
        runtime: Handle,
    ) -> Result<Self, Failure> {
        let names = ["OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "OTEL_EXPORTER_OTLP_TIMEOUT"];
        let timeout_ms = names.iter().find_map(|name| variables.get(name)?.parse().ok().filter(|ms| *ms > 0));
        let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
        let tls = https::tls(&collector.url, collector.ca.as_deref(), collector.identity.as_ref())?;
        let builder = opentelemetry_otlp::SpanExporter::builder();
        let _inside = runtime.enter();
        let otlp = match collector.protocol {
            Protocol::Grpc => builder
                .with_tonic()
                .with_channel(channel(&collector.url, tls, timeout)?)
                .with_timeout(timeout)
                .build(),
            Protocol::Http => {
                // A redirect would send the headers, which can hold a secret, to another server.
                let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
                let builder =
                    builder.with_http().with_http_client(client.tls_backend_preconfigured(tls).build()?);
                let builder = builder.with_protocol(opentelemetry_otlp::Protocol::HttpBinary);
                builder.with_endpoint(collector.url.to_string()).with_timeout(timeout).build()
            }
        }?;
        Ok(Self { otlp, runtime: runtime.clone(), timeout, is_failing: Arc::default() })
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        // The SDK's thread has no runtime, and nothing else to do.
        let export = async { tokio::time::timeout(self.timeout, self.otlp.export(batch)).await };
        let outcome = self.runtime.block_on(export).unwrap_or(Err(OTelSdkError::Timeout(self.timeout)));
        match (&outcome, self.is_failing.swap(outcome.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => {
                tracing::warn!(%error, "cannot export traces; dropping spans until the collector responds")
            }
            (Ok(()), true) => tracing::info!("exporting traces again"),
            _ => {}
        }
        outcome
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

fn channel(url: &Uri, mut tls: ClientConfig, timeout: Duration) -> Result<Channel, Failure> {
    // Pings detect a connection that died silently, which would otherwise swallow every later batch.
    let endpoint =
        Endpoint::from(url.clone()).connect_timeout(timeout).http2_keep_alive_interval(timeout / 2);
    if is_plain(url) {
        return Ok(endpoint.connect_lazy());
    }
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let (name, port) = (ServerName::try_from(host.clone())?, url.port_u16().unwrap_or(443));
    let connector = TlsConnector::from(Arc::new(tls));
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let (connector, name, host) = (connector.clone(), name.clone(), host.clone());
        async move {
            let stream = TcpStream::connect((host, port)).await?;
            io::Result::Ok(TokioIo::new(connector.connect(name, stream).await?))
        }
    })))
}
