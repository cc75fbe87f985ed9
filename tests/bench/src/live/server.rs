//! One durable node that accepts JWTs, connections to it, and its metrics.

use std::time::Duration;

use annals_client::{Bearer, Client, Profile};
use annals_transport::{ConnectOptions, TlsIdentity, connect};
use annals_wire::error::from_status;
use annals_wire::v1;
use annals_wire::v1::live_service_client::LiveServiceClient;
use anyhow::{Context, Result};
use futures_util::stream;
use http::header::AUTHORIZATION;
use http::{Request, Version};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::mpsc;
use tonic::Streaming;

use super::DATABASE;
use crate::http::HttpConnection;
use crate::issuer::Issuer;
use crate::node::Node;

/// The key pair with which the metrics are read.
const KEY: &str = "metrics";
const SECRET: &str = "a-secret-for-reading-metrics";

/// A running node. The transactor and the peer server share a process.
pub struct Server {
    node: Node,
    issuer: Issuer,
}

/// Both directions of a live stream.
pub struct LiveCall {
    pub requests: mpsc::Sender<v1::LiveRequest>,
    pub responses: Streaming<v1::LiveResponse>,
}

/// The server's metrics at one moment.
#[derive(Clone, Copy)]
pub struct Metrics {
    pub resident_bytes: f64,
    pub cpu_seconds: f64,
    /// The memory that the server attributes to subscriptions.
    pub live_bytes: f64,
    pub evaluations: f64,
    pub evaluation_seconds: f64,
}

impl Server {
    /// Starts a node with further `settings`, each as `KEY=VALUE`.
    pub fn start(settings: &[String]) -> Result<Server> {
        // Every stream has its own connection.
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
        let issuer = Issuer::new()?;
        let mut flags = vec![format!("--auth={KEY},{SECRET}")];
        flags.extend(issuer.settings.iter().chain(settings).map(|setting| format!("--set={setting}")));
        Ok(Server { node: Node::start(&Vec::from_iter(flags.iter().map(String::as_str)))?, issuer })
    }

    /// A client with the administrator's certificate.
    pub fn client(&self) -> Result<Client> {
        self.node.client()
    }

    /// A JWT of `user`.
    pub fn token(&self, user: &str) -> Result<Bearer> {
        self.issuer.token(user, &[])
    }

    /// The last lines of the server's log.
    pub fn log(&self) -> String {
        self.node.last_words()
    }

    /// Opens a live stream on a new connection, with `bearer` or else the administrator's certificate.
    pub async fn open(&self, bearer: Option<&Bearer>) -> Result<LiveCall> {
        let profile = Profile::load(&self.node.profile())?;
        let identity = if bearer.is_some() { TlsIdentity::anonymous(profile.ca)? } else { profile.tls()? };
        let hour = Duration::from_secs(3600);
        let options = ConnectOptions { keepalive_interval: hour, ..ConnectOptions::client() };
        let mut service = LiveServiceClient::new(connect(&profile.endpoints[0], &identity, &options)?);
        let (requests, mut outgoing) = mpsc::channel(1);
        let database = Some(v1::DatabaseValue { name: DATABASE.into(), ..Default::default() });
        let open = Some(v1::LiveOpen { database, row_format: 3, ..Default::default() });
        requests.send(v1::LiveRequest { open, ..Default::default() }).await?;
        let outgoing = stream::poll_fn(move |context| outgoing.poll_recv(context));
        let request = match bearer {
            Some(bearer) => bearer.request(outgoing)?,
            None => tonic::Request::new(outgoing),
        };
        let responses = service.live(request).await.map_err(|status| from_status(&status))?.into_inner();
        Ok(LiveCall { requests, responses })
    }

    /// Reads `/metrics`.
    pub async fn metrics(&self) -> Result<Metrics> {
        let request = Request::get("/metrics").header(AUTHORIZATION, format!("Bearer {KEY}:{SECRET}"));
        let mut connection = HttpConnection::open(&self.node, Version::HTTP_11).await?;
        let text = String::from_utf8(connection.fetch(request.body(Vec::new())?).await?)?;
        Ok(Metrics {
            resident_bytes: total(&text, "annals_resident_memory_bytes")?,
            cpu_seconds: total(&text, "annals_cpu_seconds_total")?,
            live_bytes: total(&text, "annals_live_memory_bytes")?,
            evaluations: total(&text, "annals_live_evaluations_total")?,
            evaluation_seconds: total(&text, "annals_live_evaluation_seconds_sum")?,
        })
    }
}

impl LiveCall {
    /// The next response. Cancelling this loses none.
    pub async fn receive(&mut self) -> Result<v1::LiveResponse> {
        let response = self.responses.message().await.map_err(|status| from_status(&status))?;
        response.context("the live stream has ended")
    }
}

/// The sum of all series of a metric. A series appears only after its first event.
pub fn total(text: &str, name: &str) -> Result<f64> {
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    series.filter_map(|line| line.rsplit(' ').next()).map(|value| Ok(value.parse::<f64>()?)).sum()
}
