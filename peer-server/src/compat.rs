//! Public paths of earlier releases.

pub use crate::api::read::{cursor, plans, request, stream};

/// The former home of [`crate::grpc`].
pub mod services {
    pub use crate::api::Shared;
    pub use crate::api::read::QUERY_BYTES;
    pub use crate::grpc::routes;
}
