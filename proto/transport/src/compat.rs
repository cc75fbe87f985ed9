//! Paths and names from earlier releases. They are hidden from the documentation, and new code does not use them.

pub use crate::auth::{access, identity};
pub use crate::client::{connect, segments};
pub use crate::process::{runtime, tasks};
pub use crate::server::health;
pub use crate::telemetry::{metrics, writer as outlet};
pub use crate::tls::{authority, certificate};

#[doc(hidden)]
pub mod inlet {
    pub use crate::server::{Backlog, Inlet};
}

#[doc(hidden)]
pub mod settings {
    pub use crate::process::settings::*;

    pub mod manual {
        pub use crate::process::settings::{Key, Kind, keys, nearest, sample, variable};
    }
}

#[doc(hidden)]
pub mod transactions {
    pub use crate::client::Transactions;
    pub use crate::server::{Outcomes, outcomes};
}
