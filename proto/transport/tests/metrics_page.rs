//! docs/metrics.md, made from the definitions. `ANNALS_REGENERATE=1` writes it anew.

use std::fmt::Write;
use std::path::Path;

use annals_transport::telemetry::metrics::DATABASES;
use annals_transport::telemetry::metrics::definitions::{GROUPS, Kind};

fn page() -> String {
    let mut text = format!(
        "\
# Metrics

`/metrics` answers in Prometheus' text format on the probe port (`health_listen`, plain HTTP), and on the main port
whoever has a certificate with the role `reader` for all databases:

    curl http://127.0.0.1:7072/metrics
    curl --cacert ca.pem --cert client-me.pem --key client-me.key https://127.0.0.1:7071/metrics

Labels have few values. Of databases, the first {DATABASES} by name are told one by one. What has not happened yet has no
line: a method that nobody called, an error that nobody met.

This page is made from proto/transport/src/metrics/definitions.rs:
`ANNALS_REGENERATE=1 cargo test -p annals-transport --test metrics_page`.
"
    );
    for group in GROUPS {
        let _ =
            write!(text, "\n## {}\n\n| metric | type | labels | meaning |\n|---|---|---|---|\n", group.title);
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
    assert!(
        there == page(),
        "docs/metrics.md is not what the definitions say: run this test with ANNALS_REGENERATE=1"
    );
}
