//! The calls that each server answers for itself. A peer server sends them on to the rest of the cluster, and a client
//! sends them to the servers of its profile when that fails.

use annals_wire::v1;
use annals_wire::v1::activity_service_client::ActivityServiceClient;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The maximum size of a response, which can hold the statistics of many servers.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// A call whose response is one [`v1::ServerReport`] per server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerCall {
    /// Lists running queries.
    ListQueries {
        /// A query id or request id, which selects queries and adds their plans.
        id: Option<String>,
    },
    /// Cancels queries, and lists them.
    CancelQuery {
        /// A query id or request id.
        id: String,
    },
    /// Returns the statistics by query shape.
    QueryStats,
    /// Discards the statistics of the databases that the caller administers.
    ResetQueryStats,
    /// Returns the log level, after changing it if requested.
    LogLevel {
        /// The new level. Empty to keep the current one.
        level: String,
        /// The id of the server to change. Empty for all.
        server: String,
    },
}

impl ServerCall {
    /// Whether transactors serve the call, in addition to peer servers.
    #[must_use]
    pub fn concerns_transactors(&self) -> bool {
        matches!(self, ServerCall::LogLevel { .. })
    }

    /// Sends the call with the headers of `head`. With `whole_cluster`, a peer server also collects the other reports.
    ///
    /// # Errors
    /// The status of the call.
    pub async fn send(
        &self,
        channel: Channel,
        head: Request<()>,
        whole_cluster: bool,
    ) -> Result<Response<Vec<v1::ServerReport>>, Status> {
        let mut client =
            ActivityServiceClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(match self.clone() {
            ServerCall::ListQueries { id } => {
                let request = head.map(|()| v1::ListQueriesRequest { whole_cluster, id });
                client.list_queries(request).await?.map(|response| response.servers)
            }
            ServerCall::CancelQuery { id } => {
                let request = head.map(|()| v1::CancelQueryRequest { whole_cluster, id });
                client.cancel_query(request).await?.map(|response| response.servers)
            }
            ServerCall::QueryStats => {
                let request = head.map(|()| v1::QueryStatsRequest { whole_cluster });
                client.query_stats(request).await?.map(|response| response.servers)
            }
            ServerCall::ResetQueryStats => {
                let request = head.map(|()| v1::ResetQueryStatsRequest { whole_cluster });
                client.reset_query_stats(request).await?.map(|response| response.servers)
            }
            ServerCall::LogLevel { level, server } => {
                let request = head.map(|()| v1::LogLevelRequest { whole_cluster, level, server });
                AdminServiceClient::new(channel).log_level(request).await?.map(|response| response.servers)
            }
        })
    }
}

/// Whether two reports come from the same server. Peer servers on one host can share an id, and those of one
/// Kubernetes service share an endpoint.
#[must_use]
pub fn is_same_server(a: &v1::ServerReport, b: &v1::ServerReport) -> bool {
    a.transactor == b.transactor && a.id == b.id && (a.transactor || a.endpoint == b.endpoint)
}
