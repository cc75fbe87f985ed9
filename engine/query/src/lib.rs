//! Datalog queries and pull on database values: parsing, validation, planning and execution.
//!
//! The crate does not use sockets, clocks or random sources. Callers pass deadlines as a cancellation flag and seeds as
//! parameters. It is used by the peer library, and by the transactor for stored functions.
//!
//! A file can use its own layer and the layers before it: `optimizations` (switches), `governor` (sharing a process),
//! [`values`] (single values), [`batches`] (bulk operations), [`functions`] (query functions), [`syntax`] (parsing and validation),
//! [`sources`] (data sources), [`mod@pull`] (entity trees), [`plan`] (planning), [`run`] (execution), [`explain`] (plan output),
//! [`result`] (result construction), [`prepared`] (prepared queries) and [`database_hooks`] (callbacks from the
//! database).
//!
//! This crate is internal to Annals: its items can change in any release.

mod batches;
mod database_hooks;
mod explain;
pub mod functions;
mod governor;
mod optimizations;
mod plan;
mod prepared;
pub mod pull;
mod result;
mod run;
mod sources;
mod syntax;
mod values;

pub use database_hooks::filter::filter;
pub use database_hooks::functions::Datalog;
pub use database_hooks::policy;
pub use explain::{Actual, Explanation, Inner, Operator, Planned, Ran};
#[cfg(not(target_family = "wasm"))]
pub use functions::zones::zone_data_version;
pub use governor::Governor;
pub use governor::weighted_cache::{WeightedCache, limit_compiled_caches};
pub use optimizations::{OPTIMIZATIONS, without_optimizations};
pub use prepared::Prepared;
pub use prepared::annotation;
pub use prepared::answer::{self, Shaper, answer};
pub use prepared::bounded_page::bound_page;
pub use prepared::prepared_cell::{PreparedCell, PreparedWithNote};
pub use prepared::stored_rules::outdated_functions;
pub use pull::entity::{self, Entity, Navigated, entities};
pub use pull::run::PullBatches;
pub use pull::{IndexPull, Pattern, Pull, index_pull, pull, pull_many, pull_many_until};
pub use result::rows::complete::{next_rows, with_all_rows, with_limit};
pub use result::rows::{Position, RowBatch, Rows};
pub use run::budget::{Counters, QueryCtx, QueryLimits};
pub use run::meter::{Clock, Spent, Timer};
pub use run::resources::{Resources, SpillFile, SpillSpace};
pub use syntax::ast::{self, Query};
pub use syntax::check::{self, CheckedQuery, Given, InputShape, Role, check};
pub use syntax::constructs::binding_clauses;
pub use syntax::parse::sql::read_query;
pub use syntax::parse::{self, parse, parse_inputs, parse_text};
pub use values::argument::Argument;
pub use values::datum::{self, Datum, DatumColumn};
pub use values::identify as resolve;
