//! `annals.v1.ActivityService`.

use annals_transport::client::ServerCall;
use annals_wire::v1;
use annals_wire::v1::activity_service_server::ActivityService;
use tonic::Request;

use super::{Reply, Service, caller, reply};

#[tonic::async_trait]
impl ActivityService for Service {
    async fn list_queries(&self, request: Request<v1::ListQueriesRequest>) -> Reply<v1::ListQueriesResponse> {
        let (caller, v1::ListQueriesRequest { whole_cluster, id }) =
            (caller(&request)?, request.into_inner());
        let servers = self.api.inspect(&caller, &ServerCall::ListQueries { id }, whole_cluster).await;
        reply(servers.map(|servers| v1::ListQueriesResponse { servers }))
    }

    async fn cancel_query(&self, request: Request<v1::CancelQueryRequest>) -> Reply<v1::CancelQueryResponse> {
        let (caller, v1::CancelQueryRequest { whole_cluster, id }) =
            (caller(&request)?, request.into_inner());
        let servers = self.api.inspect(&caller, &ServerCall::CancelQuery { id }, whole_cluster).await;
        reply(servers.map(|servers| v1::CancelQueryResponse { servers }))
    }

    async fn query_stats(&self, request: Request<v1::QueryStatsRequest>) -> Reply<v1::QueryStatsResponse> {
        let (caller, whole_cluster) = (caller(&request)?, request.get_ref().whole_cluster);
        let servers = self.api.inspect(&caller, &ServerCall::QueryStats, whole_cluster).await;
        reply(servers.map(|servers| v1::QueryStatsResponse { servers }))
    }

    async fn reset_query_stats(
        &self,
        request: Request<v1::ResetQueryStatsRequest>,
    ) -> Reply<v1::ResetQueryStatsResponse> {
        let (caller, whole_cluster) = (caller(&request)?, request.get_ref().whole_cluster);
        let servers = self.api.inspect(&caller, &ServerCall::ResetQueryStats, whole_cluster).await;
        reply(servers.map(|servers| v1::ResetQueryStatsResponse { servers }))
    }

    async fn list_usage(&self, request: Request<v1::ListUsageRequest>) -> Reply<v1::ListUsageResponse> {
        let servers = self.api.list_usage(&caller(&request)?, request.get_ref()).await;
        reply(servers.map(|servers| v1::ListUsageResponse { servers }))
    }
}
