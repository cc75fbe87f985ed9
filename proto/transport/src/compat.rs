//! Paths and names from earlier releases. They are hidden from the documentation, and new code does not use them.

use std::fmt::Display;
use std::path::PathBuf;

use annals_edn::Error;

use crate::process::settings::{Kind, Origin, Settings};
use crate::telemetry::metrics::definitions::Metric;
use crate::telemetry::metrics::{Durations, Report};

pub use crate::auth::{access, identity};
pub use crate::client::{connect, segments};
pub use crate::process::{runtime, tasks};
#[cfg(feature = "listener")]
pub use crate::server::{BufferedRequests as Inlet, health};
pub use crate::telemetry::writer::NonBlockingWriter as Outlet;
#[cfg(feature = "ca")]
pub use crate::tls::authority;
pub use crate::tls::certificate;

#[cfg(feature = "listener")]
#[doc(hidden)]
pub mod inlet {
    pub use crate::server::{Backlog, BufferedRequests as Inlet};
}

#[doc(hidden)]
pub mod metrics {
    #[cfg(feature = "listener")]
    pub use crate::telemetry::metrics::record_disk as tell_disk;
    pub use crate::telemetry::metrics::*;
    pub use crate::telemetry::metrics::{record_caches as tell_upkeep, record_storage as tell_storage};
}

#[doc(hidden)]
pub mod outlet {
    pub use crate::telemetry::writer::{LastLines, NonBlockingWriter as Outlet};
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
    #[cfg(feature = "listener")]
    pub use crate::server::{Outcomes, outcomes};
}

#[doc(hidden)]
impl Report {
    pub fn tell(&mut self, metric: &Metric, labels: &[&str], value: impl Display) {
        self.record(metric, labels, value);
    }

    pub fn tell_durations(&mut self, metric: &Metric, labels: &[&str], durations: &Durations) {
        self.record_durations(metric, labels, durations);
    }
}

#[doc(hidden)]
impl Settings {
    #[must_use]
    pub fn doubts(&self, kind: Kind) -> Vec<String> {
        self.warnings(kind)
    }

    pub fn said(&self, key: &str) -> Result<Option<(String, Origin)>, Error> {
        self.lookup(key)
    }

    pub fn place_beside_file(&self, key: &str, path: &mut PathBuf) {
        self.resolve_path(key, path);
    }
}

#[cfg(feature = "listener")]
#[doc(hidden)]
impl health::Readiness {
    pub async fn lacks(&self, component: &'static str, reason: Option<String>) {
        self.report_problem(component, reason).await;
    }

    pub async fn remarks(&self, component: &'static str, note: Option<String>) {
        self.report_note(component, note).await;
    }

    pub async fn doomed(&self, reason: String) {
        self.report_fatal(reason).await;
    }
}
