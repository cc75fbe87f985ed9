//! Generates docs/metrics.md from the definitions. `ANNALS_REGENERATE=1` rewrites it.

use std::fmt::Write;
use std::path::Path;

use annals_server::telemetry::metrics::DATABASES;
use annals_server::telemetry::metrics::definitions::{GROUPS, Kind};

fn page() -> String {
    let mut text = format!(
        "\
# Metrics

Every process serves `/metrics` in the Prometheus text format. The health port (`health_listen`) serves it over plain
HTTP. The main port requires a client certificate with the `reader` role for all databases.
[Without a majority](access.md#revocation) it rejects a reader, so have alerts scrape the health port:

    curl http://127.0.0.1:7072/metrics
    curl --cacert ca.pem --cert client-me.pem --key client-me.key https://127.0.0.1:7071/metrics

Labels have low cardinality. Only the first {DATABASES} databases, in name order, have their own series. A series appears
after its first event, so there is none for a method that was never called or an error that never occurred.

This page is generated from service/server/src/telemetry/metrics/definitions.rs by
`ANNALS_REGENERATE=1 cargo test --workspace metrics_page`.
"
    );
    for group in GROUPS {
        let _ = write!(
            text,
            "\n## {}\n\n| Metric | Type | Labels | Description |\n|---|---|---|---|\n",
            group.title
        );
        for metric in group.metrics {
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Durations => "histogram",
            };
            let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
            let _ =
                writeln!(text, "| `{}` | {kind} | {} | {} |", metric.name, labels.join(", "), metric.help);
        }
    }
    text
}

#[test]
fn the_page_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/metrics.md");
    if std::env::var_os("ANNALS_REGENERATE").is_some() {
        std::fs::write(&file, page()).expect("the folder is there");
    }
    let there = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(there == page(), "docs/metrics.md is out of date: run this test with ANNALS_REGENERATE=1");
}
