# For the OpenTelemetry Collector Builder.
dist:
  name: collector
  output_path: target/tracing
  # Without optimization, which halves the time of the first build.
  debug_compilation: true
receivers:
  - gomod: go.opentelemetry.io/collector/receiver/otlpreceiver v0.165.0
exporters:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/exporter/fileexporter v0.165.0
providers:
  - gomod: go.opentelemetry.io/collector/confmap/provider/fileprovider v1.71.0
conf_resolver:
  default_uri_scheme: file
