//! Live queries: results that follow a database, and the differences between them (docs/design/live-queries.md).
//!
//! Every evaluation records what it reads. A committed datom that falls into a read set makes that evaluation run
//! again. A large result is divided into slices, each with its own read set, so that little runs again.
//!
//! The crate has no I/O, threads or clock. Its caller supplies database values, runs the evaluations where it likes,
//! and delivers the differences. From lowest to highest, the layers are `rows` (encoded rows), `answer` (results and
//! their differences), `subject` (what is evaluated), `evaluate` (evaluation by slices), `explain` (what a subscription
//! costs) and `registry` (shared results, and the streams that subscribe to them).
//!
//! This crate is internal to Annals: its items can change in any release.

mod answer;
mod evaluate;
mod explain;
mod registry;
mod rows;
mod subject;

pub use answer::{Answer, Difference, Splice};
pub use evaluate::{Evaluated, evaluate};
pub use explain::{Report, explain};
pub use registry::{Changes, Evaluation, Progress, Registry, StreamId, Update, ViewId, ViewKey};
pub use rows::{Cell, Row, Rows, entity_digest};
pub use subject::{Context, Definition, Limits, Subject};

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
