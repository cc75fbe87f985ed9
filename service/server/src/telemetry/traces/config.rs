//! The `[tracing]` table, and the standard `OTEL_*` variables that apply where it sets nothing.
//!
//! An invalid key is an error. An invalid variable is ignored with a warning, as the OpenTelemetry specification
//! requires: such variables are often injected into every pod of a cluster.

use std::path::PathBuf;

use annals_edn::{Code, Error};
use http::Uri;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::sampler::Sampler;
use crate::telemetry::https::url;

const DEFAULT_SAMPLE_RATIO: f64 = 0.01;
const DEFAULT_FORCED_PER_SECOND: u32 = 100;
/// The path that OTLP over HTTP appends to a base URL.
const HTTP_PATH: &str = "/v1/traces";

/// The `[tracing]` table of a server's configuration.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TracingConfig {
    /// The base URL of the OTLP collector. Without one, no traces are recorded.
    pub endpoint: Option<String>,
    /// `grpc` or `http/protobuf`.
    pub protocol: Option<String>,
    /// The fraction of the requests without a sampling decision that are traced.
    pub sample_ratio: Option<f64>,
    /// The maximum number of requests per second that are traced because their client asked for it.
    pub forced_per_second: Option<u32>,
}

/// How spans are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Http,
}

/// Where spans are sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Collector {
    /// For HTTP, this includes the path.
    pub(super) url: Uri,
    pub(super) protocol: Protocol,
    /// The PEM file of the CA that signed the collector's certificate, if the system does not trust it.
    pub(super) ca: Option<PathBuf>,
    /// The PEM files of a client certificate and its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
}

/// Looks up an environment variable.
pub(super) struct Variables<'a>(pub(super) &'a dyn Fn(&str) -> Option<String>);

impl TracingConfig {
    /// Checks the keys.
    ///
    /// # Errors
    /// [`Code::Config`], naming the key.
    pub fn check(&self) -> Result<(), Error> {
        let invalid = |key: &str, expected: &str| {
            let error = Error::new(Code::Config, format!("'tracing.{key}' must be {expected}"));
            Err(error.with("field", format!("tracing.{key}")))
        };
        if self.endpoint.as_deref().is_some_and(|text| !text.is_empty() && url(text).is_none()) {
            return invalid("endpoint", "a URL without credentials, such as http://collector:4318");
        }
        if self.protocol.as_deref().is_some_and(|text| protocol(text).is_none()) {
            return invalid("protocol", "\"grpc\" or \"http/protobuf\"");
        }
        if self.sample_ratio.is_some_and(|ratio| !(0.0..=1.0).contains(&ratio)) {
            return invalid("sample_ratio", "between 0 and 1");
        }
        Ok(())
    }

    /// The collector, or `None` if tracing is off. The keys must be valid.
    pub(super) fn collector(&self, variables: &Variables<'_>) -> Option<Collector> {
        let is_disabled = variables.choice("OTEL_SDK_DISABLED", |text| text.parse::<bool>().ok());
        if is_disabled == Some(true) || variables.choice("OTEL_TRACES_EXPORTER", selects_otlp) == Some(false)
        {
            return None;
        }
        let from_variables = || variables.choice(&variables.otlp_name("PROTOCOL"), protocol);
        let protocol = self.protocol.as_deref().and_then(protocol).or_else(from_variables);
        let protocol = protocol.unwrap_or(Protocol::Http);
        let with_path = |base: &str| match protocol {
            Protocol::Grpc => url(base),
            Protocol::Http => {
                url(&format!("{}{HTTP_PATH}", base.trim_end_matches('/').trim_end_matches(HTTP_PATH)))
            }
        };
        let url = match &self.endpoint {
            Some(base) => with_path(base)?,
            None => variables
                .parsed("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", url)
                .or_else(|| variables.parsed("OTEL_EXPORTER_OTLP_ENDPOINT", with_path))?,
        };
        let file = |option| variables.get(&variables.otlp_name(option)).map(PathBuf::from);
        let identity = file("CLIENT_CERTIFICATE").zip(file("CLIENT_KEY"));
        Some(Collector { url, protocol, ca: file("CERTIFICATE"), identity })
    }

    pub(super) fn sampler(&self, variables: &Variables<'_>) -> Sampler {
        let ratio = |text: &str| text.parse().ok().filter(|ratio: &f64| (0.0..=1.0).contains(ratio));
        let argument = || variables.parsed("OTEL_TRACES_SAMPLER_ARG", ratio);
        let named = variables.choice("OTEL_TRACES_SAMPLER", |name| {
            let root = name.strip_prefix("parentbased_");
            let ratio = match root.unwrap_or(name) {
                "always_on" => 1.0,
                "always_off" => 0.0,
                "traceidratio" => argument().unwrap_or(1.0),
                _ => return None,
            };
            Some((ratio, root.is_some()))
        });
        let (ratio, follows_clients) = named.unwrap_or((DEFAULT_SAMPLE_RATIO, true));
        let forced_per_second = self.forced_per_second.unwrap_or(DEFAULT_FORCED_PER_SECOND);
        Sampler::new(self.sample_ratio.unwrap_or(ratio), follows_clients, forced_per_second)
    }
}

impl Variables<'_> {
    /// An empty variable counts as unset.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    /// The variable of an exporter option: the one for traces if it is set, and otherwise the general one.
    fn otlp_name(&self, option: &str) -> String {
        let for_traces = format!("OTEL_EXPORTER_OTLP_TRACES_{option}");
        if self.get(&for_traces).is_some() { for_traces } else { format!("OTEL_EXPORTER_OTLP_{option}") }
    }

    /// The attributes in `OTEL_RESOURCE_ATTRIBUTES`, percent-decoded. One invalid entry invalidates all of them.
    pub(super) fn resource_attributes(&self) -> Vec<(String, String)> {
        let decoded = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
        let attribute = |entry: &str| {
            let (key, value) = entry.split_once('=')?;
            Some((decoded(key).filter(|key| !key.is_empty())?, decoded(value)?))
        };
        let all =
            |list: &str| list.split(',').filter(|entry| !entry.trim().is_empty()).map(attribute).collect();
        self.parsed("OTEL_RESOURCE_ATTRIBUTES", all).unwrap_or_default()
    }

    /// Parses a variable whose value is one of several names, in any case.
    fn choice<T>(&self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        self.parsed(name, |text| parse(&text.trim().to_ascii_lowercase()))
    }

    fn parsed<T>(&self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let value = parse(&self.get(name)?);
        if value.is_none() {
            tracing::warn!("ignoring {name}, whose value is invalid or not supported; see docs/runbooks.md");
        }
        value
    }
}

/// Whether a list of exporters has OTLP. `None` if it has no name that the specification defines.
fn selects_otlp(list: &str) -> Option<bool> {
    let has = |wanted: &str| list.split(',').any(|name| name.trim() == wanted);
    if has("otlp") || has("none") {
        return Some(has("otlp"));
    }
    ["zipkin", "jaeger", "console", "logging", "otlp/stdout"].into_iter().any(has).then(|| {
        tracing::warn!(
            "tracing is off because OTEL_TRACES_EXPORTER does not list otlp, the only supported exporter"
        );
        false
    })
}

fn protocol(text: &str) -> Option<Protocol> {
    match text {
        "grpc" => Some(Protocol::Grpc),
        "http/protobuf" => Some(Protocol::Http),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `read` with the table `toml` and the variables `OTEL_<name>=<value>` in `set`.
    fn with<T>(toml: &str, set: &str, read: fn(&TracingConfig, &Variables<'_>) -> T) -> T {
        let lookup = |name: &str| {
            let mut pairs = set.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(known, _)| format!("OTEL_{known}") == name).map(|(_, value)| value.to_owned())
        };
        read(&toml::from_str(toml).unwrap(), &Variables(&lookup))
    }

    #[test]
    fn keys_take_precedence_over_variables() {
        let key = "endpoint = 'http://key:1/'";
        for (toml, set, expected) in [
            ("", "", None),
            (key, "EXPORTER_OTLP_ENDPOINT=http://any:1", Some("Http http://key:1/v1/traces")),
            (key, "EXPORTER_OTLP_PROTOCOL=grpc", Some("Grpc http://key:1/")),
            (key, "EXPORTER_OTLP_PROTOCOL=smoke", Some("Http http://key:1/v1/traces")),
            (key, "SDK_DISABLED=TRUE", None),
            (key, "TRACES_EXPORTER=None", None),
            (key, "TRACES_EXPORTER=zipkin", None),
            (key, "TRACES_EXPORTER=console,OTLP EXPORTER_OTLP_PROTOCOL=GRPC", Some("Grpc http://key:1/")),
            (key, "TRACES_EXPORTER=smoke SDK_DISABLED=1", Some("Http http://key:1/v1/traces")),
            ("endpoint = ''", "EXPORTER_OTLP_ENDPOINT=http://any:1", None),
            ("", "EXPORTER_OTLP_ENDPOINT=https://any/otlp", Some("Http https://any/otlp/v1/traces")),
            ("", "EXPORTER_OTLP_TRACES_ENDPOINT=http://own/x", Some("Http http://own/x")),
            ("", "EXPORTER_OTLP_ENDPOINT=any:1", None),
        ] {
            let collector = with(toml, set, TracingConfig::collector);
            let shown = collector.map(|collector| format!("{:?} {}", collector.protocol, collector.url));
            assert_eq!(shown.as_deref(), expected, "{toml} {set}");
        }
    }

    #[test]
    fn the_standard_samplers_are_understood() {
        for (toml, set, expected) in [
            ("", "", (0.01, true)),
            ("", "TRACES_SAMPLER=always_on", (1.0, false)),
            ("", "TRACES_SAMPLER=parentbased_always_off", (0.0, true)),
            ("", "TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.25", (0.25, true)),
            ("", "TRACES_SAMPLER=ALWAYS_ON", (1.0, false)),
            ("", "TRACES_SAMPLER=xray", (0.01, true)),
            ("sample_ratio = 0.5", "TRACES_SAMPLER=parentbased_always_on", (0.5, true)),
        ] {
            let sampler = with(toml, set, TracingConfig::sampler);
            assert_eq!((sampler.ratio, sampler.follows_clients), expected, "{toml} {set}");
        }
    }

    #[test]
    fn resource_attributes_are_percent_decoded() {
        let read = |set| with("", set, |_, variables| variables.resource_attributes());
        let expected =
            [("team", "a b,c"), ("load", "5%")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(read("RESOURCE_ATTRIBUTES=team=a%20b%2Cc,load=5%,"), expected);
        assert_eq!(read("RESOURCE_ATTRIBUTES=team=a,broken"), []);
    }

    #[test]
    fn an_invalid_key_is_named() {
        for toml in
            ["endpoint = 'host:4317'", "endpoint = 'http://u:p@host'", "protocol = 'udp'", "sample_ratio = 2"]
        {
            let error = with(toml, "", |config, _| config.check()).unwrap_err();
            assert_eq!(error.details()[0].1, format!("tracing.{}", toml.split(' ').next().unwrap()));
        }
    }
}
