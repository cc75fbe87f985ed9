//! The HTTP front ends: the native API, Datomic's client protocol, Datahike's HTTP API and the files of the console.
//!
//! Each only translates between its protocol and [`crate::api`], and keeps no state. The transport authenticates and
//! authorizes a request before a front end sees it, and applies the same limits as to gRPC.
//!
//! They share [`media`] (content negotiation), [`body`] (request bodies), [`caching`] (ETags and cache control),
//! [`buffering`] (responses) and `swagger_ui` (the page that shows an API description).

pub mod body;
pub mod buffering;
pub mod caching;
mod console;
pub mod datahike;
pub mod datomic;
pub mod media;
pub mod native;
mod swagger_ui;

use std::sync::Arc;

use annals_server::front_end::FrontEnd;

pub(crate) use self::console::Console;
use crate::api::Api;
use crate::config;

/// What the front ends of one server share.
pub struct Shared {
    /// The operations.
    pub api: Arc<Api>,
    /// The `[http]` table of the configuration.
    pub config: config::Http,
}

/// The front ends, in the order in which they are offered a request. The native one accepts all that remain.
#[must_use]
pub fn front_ends(api: Arc<Api>, config: &config::Http) -> Vec<Arc<dyn FrontEnd>> {
    let shared = Arc::new(Shared { api, config: config.clone() });
    vec![
        Arc::new(datomic::Datomic::new(shared.clone())),
        Arc::new(datahike::Datahike::new(shared.clone())),
        Arc::new(native::Live::new(shared.api.clone())),
        Arc::new(native::Native::new(shared)),
    ]
}
