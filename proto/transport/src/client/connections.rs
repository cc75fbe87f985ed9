//! A cache of channels by endpoint. Each is opened on first use and shared by all calls.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use annals_edn::Error;
use tonic::transport::Channel;

use crate::client::connect::{ConnectOptions, Traffic, connect_for, connect_to_each_address};
use crate::client::pipe::Pipe;
use crate::client::transactions::Transactions;
use crate::tls::TlsIdentity;

/// A younger channel is not replaced, so that calls that fail together open one new connection.
const MIN_AGE: Duration = Duration::from_millis(250);
/// Channels by endpoint.
pub struct Connections {
    identity: TlsIdentity,
    options: ConnectOptions,
    traffic: Traffic,
    /// If set, every endpoint stands for this server in the same process.
    pipe: Option<Pipe>,
    open: Mutex<HashMap<String, Connection>>,
}

struct Connection {
    channel: Channel,
    transactions: Transactions,
    created: Instant,
}

impl Connections {
    /// Creates an empty cache.
    #[must_use]
    pub fn new(identity: TlsIdentity, options: ConnectOptions) -> Self {
        Self { identity, options, traffic: Traffic::Calls, pipe: None, open: Mutex::default() }
    }

    /// Creates a cache whose channels go through `pipe`, whatever their endpoint.
    #[must_use]
    pub fn in_process(pipe: Pipe) -> Self {
        Self { pipe: Some(pipe), ..Self::new(TlsIdentity::none(), ConnectOptions::client()) }
    }

    /// Marks the connections as [`Traffic::Bulk`].
    pub(crate) fn for_bulk(self) -> Self {
        Self { traffic: Traffic::Bulk, ..self }
    }

    /// The channel to `endpoint`. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Code::Config`](annals_edn::Code::Config) if the endpoint is invalid.
    pub fn to(&self, endpoint: &str) -> Result<Channel, Error> {
        self.with_connection(endpoint, |connection| connection.channel.clone())
    }

    /// A new channel to each IP address of `endpoint`, for a name that stands for several servers. They are not cached.
    ///
    /// # Errors
    /// As [`Connections::to`]; [`Code::Unreachable`](annals_edn::Code::Unreachable) if the name does not resolve.
    pub async fn to_each_address(&self, endpoint: &str) -> Result<Vec<Channel>, Error> {
        match &self.pipe {
            Some(pipe) => Ok(vec![pipe.channel()]),
            None => connect_to_each_address(endpoint, &self.identity, &self.options).await,
        }
    }

    /// The transaction multiplexer for `endpoint`. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// As [`Connections::to`].
    pub fn transactions(&self, endpoint: &str) -> Result<Transactions, Error> {
        self.with_connection(endpoint, |connection| connection.transactions.clone())
    }

    /// Makes the next call to `endpoint` open a new connection, which may reach another server. Calls in flight
    /// continue.
    pub fn reconnect(&self, endpoint: &str) {
        let mut open = self.open.lock().expect("no holder of the channels panics");
        open.retain(|known, connection| known != endpoint || connection.created.elapsed() < MIN_AGE);
    }

    fn with_connection<R>(
        &self,
        endpoint: &str,
        take: impl FnOnce(&mut Connection) -> R,
    ) -> Result<R, Error> {
        let mut open = self.open.lock().expect("no holder of the channels panics");
        if let Some(connection) = open.get_mut(endpoint) {
            return Ok(take(connection));
        }
        let channel = self.connect(endpoint)?;
        let transactions = Transactions::over(channel.clone());
        let connection = Connection { channel, transactions, created: Instant::now() };
        Ok(take(open.entry(endpoint.to_owned()).or_insert(connection)))
    }

    fn connect(&self, endpoint: &str) -> Result<Channel, Error> {
        match &self.pipe {
            Some(pipe) => Ok(pipe.channel()),
            None => connect_for(self.traffic, endpoint, &self.identity, &self.options),
        }
    }
}
