//! The metrics of a process, served at `/metrics` in the Prometheus text format.
//!
//! Each metric is defined once in [`definitions`], from which docs/metrics.md is generated. A component keeps its own
//! values, typically in a [`Counter`] or [`Durations`], and registers a *source* that records them on each scrape
//! ([`Metrics::add`]). Counting therefore costs one atomic addition, and other metrics cost nothing between scrapes.
//!
//! Labels have low cardinality: methods, codes, members, and the first [`DATABASES`] databases by name.

pub(crate) mod certificates;
mod counts;
pub mod definitions;
pub(crate) mod process;

use std::collections::HashMap;
use std::fmt::{Display, Write};
use std::sync::{Arc, Mutex, PoisonError};

pub use counts::{Counter, Durations};
use definitions::{Kind, Metric};
pub use process::record_disk;

/// The maximum number of databases with their own series. The others appear only in totals.
pub const DATABASES: usize = 100;

type Source = Box<dyn Fn(&mut Report) + Send + Sync>;

/// The metric sources of a process. Clones share the same registry.
#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<Vec<Source>>>);

impl Metrics {
    /// Registers a source, which is called on each scrape. It must not block.
    pub fn add(&self, source: impl Fn(&mut Report) + Send + Sync + 'static) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Box::new(source));
    }

    /// Collects all sources and formats their samples.
    #[must_use]
    pub fn text(&self) -> String {
        let mut report = Report::default();
        for source in self.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            source(&mut report);
        }
        report.text()
    }
}

/// Records segment reads (count and bytes, by origin) and bucket requests (succeeded, failed and bytes, by request
/// type).
pub fn record_storage(
    report: &mut Report,
    segments: &[(&'static str, u64, u64)],
    requests: &[(&'static str, [u64; 3])],
) {
    for (from, count, bytes) in segments {
        report.record(&definitions::SEGMENTS_READ, &[from], count);
        report.record(&definitions::SEGMENT_BYTES, &[from], bytes);
    }
    for (request, [done, failed, bytes]) in requests {
        report.record(&definitions::BUCKET_REQUESTS, &[request, "done"], done);
        report.record(&definitions::BUCKET_REQUESTS, &[request, "failed"], failed);
        report.record(&definitions::BUCKET_BYTES, &[request], bytes);
    }
}

/// Records segment events, the size and capacity of each cache tier, the seconds spent on segment fetches and bucket
/// requests, and the number of bucket retries.
pub fn record_caches(
    report: &mut Report,
    events: &[(&'static str, u64)],
    caches: &[(&'static str, [u64; 2])],
    [fetching, buckets]: [f64; 2],
    retries: u64,
) {
    for (event, count) in events {
        report.record(&definitions::SEGMENTS_CHANGED, &[event], count);
    }
    for (tier, [held, most]) in caches {
        report.record(&definitions::CACHE_BYTES, &[tier], held);
        report.record(&definitions::CACHE_MAX, &[tier], most);
    }
    report.record(&definitions::FETCH_SECONDS, &[], fetching);
    report.record(&definitions::BUCKET_SECONDS, &[], buckets);
    report.record(&definitions::BUCKET_RETRIES, &[], retries);
}

/// The samples of one scrape.
#[derive(Default)]
pub struct Report {
    samples: HashMap<&'static str, String>,
}

impl Report {
    /// Records a sample. `labels` has one value for each label of the metric.
    pub fn record(&mut self, metric: &Metric, labels: &[&str], value: impl Display) {
        let line = Line { metric, labels, suffix: "", bound: None };
        let _ = writeln!(self.samples.entry(metric.name).or_default(), "{line} {value}");
    }

    /// Records a latency histogram.
    pub fn record_durations(&mut self, metric: &Metric, labels: &[&str], durations: &Durations) {
        let samples = self.samples.entry(metric.name).or_default();
        let line = |suffix, bound| Line { metric, labels, suffix, bound };
        let mut count = 0;
        for (bound, within) in durations.buckets() {
            count += within;
            let _ = writeln!(samples, "{} {count}", line("_bucket", Some(bound)));
        }
        let _ = writeln!(samples, "{} {}", line("_sum", None), durations.sum().as_secs_f64());
        let _ = writeln!(samples, "{} {count}", line("_count", None));
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for metric in definitions::all() {
            let Some(samples) = self.samples.get(metric.name) else { continue };
            let Metric { name, help, .. } = metric;
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Durations => "histogram",
            };
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{samples}");
        }
        text
    }
}

/// A sample up to its value.
struct Line<'a> {
    metric: &'a Metric,
    labels: &'a [&'a str],
    suffix: &'a str,
    /// The upper end of a bucket, seconds.
    bound: Option<f64>,
}

impl Display for Line<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        debug_assert_eq!(self.labels.len(), self.metric.labels.len(), "{}", self.metric.name);
        write!(f, "{}{}", self.metric.name, self.suffix)?;
        let mut before = '{';
        for (name, value) in self.metric.labels.iter().zip(self.labels) {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            write!(f, "{before}{name}=\"{value}\"")?;
            before = ',';
        }
        match self.bound {
            Some(f64::INFINITY) => write!(f, "{before}le=\"+Inf\"}}"),
            Some(bound) => write!(f, "{before}le=\"{bound}\"}}"),
            None if before == ',' => f.write_str("}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_report_is_in_the_format_of_prometheus() {
        let metrics = Metrics::default();
        let durations = Durations::default();
        durations.add(Duration::from_micros(300));
        durations.add(Duration::from_secs(100));
        metrics.add(|report| {
            report.record(&definitions::DATABASE_T, &["a\"b\\c\nd"], 7);
            report.record(&definitions::READY, &[], 1);
        });
        metrics.add(move |report| report.record_durations(&definitions::CALL_SECONDS, &["m"], &durations));
        let text = metrics.text();
        for line in [
            "annals_ready 1\n",
            "# TYPE annals_database_t gauge\nannals_database_t{database=\"a\\\"b\\\\c\\nd\"} 7\n",
            "annals_call_seconds_bucket{method=\"m\",le=\"0.00025\"} 0\n",
            "annals_call_seconds_bucket{method=\"m\",le=\"0.0005\"} 1\n",
            "annals_call_seconds_bucket{method=\"m\",le=\"60\"} 1\n",
            "annals_call_seconds_bucket{method=\"m\",le=\"+Inf\"} 2\n",
            "annals_call_seconds_sum{method=\"m\"} 100.0003\n",
            "annals_call_seconds_count{method=\"m\"} 2\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn definitions_are_named_by_the_book() {
        let mut names = std::collections::HashSet::new();
        for Metric { name, kind, help, .. } in definitions::all() {
            assert!(names.insert(name), "{name} is defined twice");
            let legal = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
            assert!(name.starts_with("annals_") && name.bytes().all(legal), "{name}");
            assert_eq!(*kind == Kind::Counter, name.ends_with("_total"), "{name}");
            assert!(*kind != Kind::Durations || name.ends_with("_seconds"), "{name}");
            assert!(!help.ends_with('.') && !help.contains(['\n', '|', '\\']), "{name}: {help}");
        }
    }
}
