//! The writer of a request: the stores of this server, or the transactors of its cluster.

use std::time::{Duration, Instant};

use annals_peer::Stores;
use annals_server::Caller;
use annals_transport::{CancellationToken, child_span};
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use futures_util::{Stream, StreamExt};
use tracing::Instrument;

use super::Api;
use super::admin::unsupported;
use super::catalog::info;
use crate::Result;
use crate::forward::{Commits, Forward};

/// Where the changes of a request are committed.
#[derive(Clone, Copy)]
pub(super) enum Writer<'a> {
    Stores(&'a Stores),
    Cluster(&'a Forward),
}

impl Api {
    /// The writer of an existing database that the caller can access.
    pub(super) fn writer_of(&self, caller: &Caller, database: &str) -> Result<Writer<'_>> {
        caller.scope().check(database)?;
        Ok(self.peer.stores_of(database).map_or(Writer::Cluster(&self.forward), Writer::Stores))
    }

    /// The writer of new databases, and of requests that name none.
    pub(super) fn writer(&self) -> Writer<'_> {
        self.peer.stores().map_or(Writer::Cluster(&self.forward), Writer::Stores)
    }
}

impl<'a> Writer<'a> {
    pub(super) async fn transact(
        self,
        caller: &Caller,
        request: &mut v1::TransactRequest,
        timeout: Duration,
    ) -> Result<v1::TransactResponse> {
        match self {
            Writer::Stores(stores) => {
                Box::pin(stores.transact(caller, std::mem::take(request), timeout)).await
            }
            Writer::Cluster(cluster) => {
                let span = child_span!(
                    "forward",
                    otel.kind = "client",
                    rpc.system.name = "grpc",
                    db.system.name = "annals",
                    db.operation.name = "transact",
                    db.namespace = request.database,
                );
                cluster.commit(caller, request, Instant::now() + timeout).instrument(span).await
            }
        }
    }

    /// Once `draining` is cancelled, no more of `rest` is read.
    pub(super) async fn transact_stream(
        self,
        caller: &Caller,
        first: v1::TransactStreamRequest,
        rest: impl Stream<Item = Result<v1::TransactStreamRequest>> + Send + 'static,
        draining: CancellationToken,
    ) -> Result<Commits> {
        match self {
            Writer::Stores(stores) => {
                stores.transact_stream(caller, first, rest.take_until(draining.cancelled_owned())).await
            }
            Writer::Cluster(cluster) => cluster.commit_stream(caller, first, rest, draining).await,
        }
    }

    pub(super) async fn tx_status(
        self,
        caller: &Caller,
        request: &v1::TxStatusRequest,
        timeout: Duration,
    ) -> Result<v1::TxStatusResponse> {
        match self {
            Writer::Stores(stores) => stores.tx_status(caller, request, timeout).await,
            Writer::Cluster(cluster) => cluster.tx_status(caller, request, Instant::now() + timeout).await,
        }
    }

    pub(super) async fn create_database(
        self,
        caller: &Caller,
        request: v1::CreateDatabaseRequest,
        timeout: Duration,
    ) -> Result<v1::CreateDatabaseResponse> {
        match self {
            Writer::Stores(stores) => {
                let (database, created) = stores.create_database(&request, timeout).await?;
                Ok(v1::CreateDatabaseResponse { database: Some(info(caller, &database)), created })
            }
            Writer::Cluster(cluster) => {
                cluster.create_database(caller, request, Instant::now() + timeout).await
            }
        }
    }

    pub(super) async fn delete_database(
        self,
        caller: &Caller,
        request: &v1::DeleteDatabaseRequest,
        timeout: Duration,
    ) -> Result<v1::DeleteDatabaseResponse> {
        match self {
            Writer::Stores(stores) => {
                let incarnation = stores.delete_database(&request.name, timeout).await?;
                Ok(v1::DeleteDatabaseResponse {
                    incarnation: incarnation_to_wire(incarnation),
                    deleted: None,
                })
            }
            Writer::Cluster(cluster) => {
                cluster.delete_database(caller, request, Instant::now() + timeout).await
            }
        }
    }

    /// The stores, for an `action` that a peer server does not forward.
    pub(super) fn stores(self, action: &str) -> Result<&'a Stores> {
        match self {
            Writer::Stores(stores) => Ok(stores),
            Writer::Cluster(_) => Err(unsupported(action)),
        }
    }
}
