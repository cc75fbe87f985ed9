//! The credentials that both sides of a connection know: the [`identity`] and the [`serial`] number in a certificate,
//! and access [`keys`].

mod denial;
pub mod identity;
pub mod keys;
pub mod serial;
mod version;

pub use denial::{is_denial, unknown_outcome};
pub use version::{CLUSTER_VERSION, supported_version, user_agent};
