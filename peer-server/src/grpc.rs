//! One module a gRPC service.

mod admin;
mod databases;
mod query;
mod transact;

use std::sync::Arc;

use annals_transport::Routes;
use annals_wire::v1::admin_service_server::AdminServiceServer;
use annals_wire::v1::database_service_server::DatabaseServiceServer;
use annals_wire::v1::query_service_server::QueryServiceServer;
use annals_wire::v1::transact_service_server::TransactServiceServer;

use crate::api::Shared;
use crate::api::read::QUERY_BYTES;

/// The most bytes of a transaction request: a transaction of 4 MiB expanded is seldom more as text, an import may be.
const TRANSACT_BYTES: usize = 16 << 20;

/// The services of a peer server.
#[must_use]
pub fn routes(shared: Arc<Shared>) -> Routes {
    let query =
        QueryServiceServer::new(query::Queries(shared.clone())).max_decoding_message_size(QUERY_BYTES);
    let transact = TransactServiceServer::new(transact::Transactions(shared.clone()))
        .max_decoding_message_size(TRANSACT_BYTES)
        .max_encoding_message_size(crate::forward::MESSAGE_BYTES);
    let databases = DatabaseServiceServer::new(databases::Databases(shared.clone()));
    let admin = AdminServiceServer::new(admin::Admin(shared));
    Routes::new(query).add_service(transact).add_service(databases).add_service(admin)
}
