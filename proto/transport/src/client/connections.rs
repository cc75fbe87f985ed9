//! A cache of channels by endpoint. Each is opened on first use and shared by all calls.

use std::collections::HashMap;
use std::sync::Mutex;

use annals_edn::Error;
use tonic::transport::Channel;

use crate::client::connect::{ConnectOptions, Traffic, connect_for};
use crate::client::transactions::Transactions;
use crate::tls::TlsIdentity;

/// Channels by endpoint.
pub struct Connections {
    identity: TlsIdentity,
    options: ConnectOptions,
    traffic: Traffic,
    open: Mutex<HashMap<String, Connection>>,
}

#[derive(Clone)]
struct Connection {
    channel: Channel,
    transactions: Transactions,
}

impl Connections {
    /// Creates an empty cache.
    #[must_use]
    pub fn new(identity: TlsIdentity, options: ConnectOptions) -> Self {
        Self { identity, options, traffic: Traffic::Calls, open: Mutex::default() }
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
        self.connection(endpoint).map(|connection| connection.channel)
    }

    /// The transaction multiplexer for `endpoint`. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// As [`Connections::to`].
    pub fn transactions(&self, endpoint: &str) -> Result<Transactions, Error> {
        self.connection(endpoint).map(|connection| connection.transactions)
    }

    fn connection(&self, endpoint: &str) -> Result<Connection, Error> {
        let mut open = self.open.lock().expect("no holder of the channels panics");
        if let Some(connection) = open.get(endpoint) {
            return Ok(connection.clone());
        }
        let channel = connect_for(self.traffic, endpoint, &self.identity, &self.options)?;
        let connection = Connection { transactions: Transactions::over(channel.clone()), channel };
        open.insert(endpoint.to_owned(), connection.clone());
        Ok(connection)
    }
}
