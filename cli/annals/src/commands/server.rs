//! `annals server`: the single process of `annals dev`, configured by the file of Datahike's server.

mod config;

use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use annals_edn::{Code, Error};
use annals_peer_server::http::datahike::pair_of_token;
use annals_server::telemetry::logging::set_level;

use self::config::Config;
use super::Outcome;
use super::dev::{self, Options, Ready};
use crate::args::DatahikeArguments;

/// Runs the server. `has_log_level` is true if a flag has set the level, which then takes precedence over the file.
pub async fn run(arguments: &DatahikeArguments, has_log_level: bool) -> Outcome {
    let config = Config::load(&arguments.config)?;
    let address = address(&config, arguments)?;
    if let Some(level) = config.level.filter(|_| !has_log_level) {
        set_level(level)?;
    }
    let options = Options {
        data: arguments.data.clone(),
        web: Some(address.to_string()),
        sets: settings(&config, arguments),
        admin_pair: config.token.as_deref().map(pair_of_token),
        ..Options::default()
    };
    dev::serve(&options, |ready| banner(&config, arguments, ready)).await
}

/// The address to listen on, if it is free and the flags permit it.
fn address(config: &Config, arguments: &DatahikeArguments) -> Result<SocketAddr, Error> {
    let invalid = |message: String, hint: &str| Error::new(Code::Config, message).hint(hint);
    let host = config.host.as_deref().unwrap_or("127.0.0.1");
    let found = (host.trim_matches(['[', ']']), config.port).to_socket_addrs().ok();
    // Java tries IPv4 first, so its clients expect `localhost` there.
    let address = found.and_then(|found| found.min_by_key(SocketAddr::is_ipv6));
    let address = address.ok_or_else(|| {
        invalid(format!("the :host {host:?} cannot be resolved"), "use an IP address of this host")
    })?;
    let is_loopback = address.ip().to_canonical().is_loopback();
    if !is_loopback && config.dev_mode && !arguments.allow_remote {
        return Err(invalid(
            format!(":dev-mode turns authentication off, and {host} is not a loopback address"),
            "remove :dev-mode, or pass --allow-remote to give every host full access",
        ));
    }
    if !is_loopback && arguments.cert.is_none() && !arguments.allow_plaintext {
        return Err(invalid(
            format!(
                "{host} is not a loopback address, so the token and the data would cross the network in plain text"
            ),
            "pass --cert and --key for TLS, or --allow-plaintext if the network is trusted",
        ));
    }
    TcpListener::bind(address).map_err(|error| {
        invalid(format!("cannot listen on {address}: {error}"), "change :port or :host in the file")
    })?;
    Ok(address)
}

/// The settings of the peer server. Those of `--set` come last, so that they take precedence.
fn settings(config: &Config, arguments: &DatahikeArguments) -> Vec<String> {
    let mut sets = vec![
        "http.datahike_at_root=true".to_owned(),
        format!("http.cors_origin_patterns={}", toml::Value::from(config.origins.clone())),
        format!("http.cache_max_age_seconds={}", config.max_age_seconds),
        format!("auth.disabled={}", config.dev_mode),
        format!("auth.allow_remote={}", arguments.allow_remote),
        format!("web.allow_plaintext={}", arguments.allow_plaintext),
    ];
    for (key, file) in [("cert", &arguments.cert), ("key", &arguments.key)] {
        sets.extend(file.iter().map(|file| format!("web.{key}={}", file.display())));
    }
    sets.into_iter().map(|set| format!("peer-server.{set}")).chain(arguments.set.iter().cloned()).collect()
}

fn banner(config: &Config, arguments: &DatahikeArguments, ready: &Ready) -> String {
    let url = ready.urls.first().map_or("", String::as_str);
    let mut text = format!(
        "annals is ready after {:.2} s\n\n  url       {url}\n  routes    {url}/swagger\n  data      {}\n  profile   {}\n\n",
        ready.elapsed.as_secs_f64(),
        arguments.data.display(),
        ready.profile_file.display(),
    );
    if config.dev_mode {
        text.push_str(
            "WARNING: :dev-mode is on. Everyone who can connect can read, change and delete all data.\n",
        );
    } else if config.host.is_none() {
        text.push_str("Only this host can connect. To change that, set :host in the file.\n");
    }
    text + "Press Ctrl-C to stop.\n"
}
