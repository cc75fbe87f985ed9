//! Datalog queries and pull over database values: parse, check, plan, run.
//!
//! What it is not: it knows no socket, clock or source of randomness. Deadlines reach it as a cancel flag, seeds as
//! parameters. Called by the peer library, and by the transactor for stored functions.
//!
//! Layers, from the ground up; a file uses its own and those below: [`values`] one value, [`batches`] many, [`functions`]
//! what queries call, [`syntax`] text to a checked query, [`sources`] what patterns read, [`mod@pull`] trees of entities,
//! [`plan`] the order of work, [`run`] rows through steps, [`explain`] the plan told, [`result`] rows to the answer,
//! [`prepared`] ready once and run often, [`database_hooks`] what the database calls back.

mod batches;
mod database_hooks;
mod explain;
pub mod functions;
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
pub use explain::{Actual, Explanation, Inner, Operator, Planned, Ran};
pub use prepared::Prepared;
pub use prepared::answer::{self, Shaper, answer};
pub use prepared::prepared_cell::{PreparedCell, PreparedWithNote};
pub use pull::entity::{self, Entity, Navigated, entities};
pub use pull::{IndexPull, Pattern, Pull, index_pull, pull, pull_many, pull_many_until};
pub use result::rows::{Position, RowBatch, Rows};
pub use run::budget::{Counters, QueryCtx, QueryLimits};
pub use run::meter::{Clock, Spent, Timer};
pub use run::resources::{Resources, SpillFile, SpillSpace};
pub use syntax::ast::{self, Query};
pub use syntax::check::{self, CheckedQuery, Given, InputShape, Role, check};
pub use syntax::parse::{self, parse, parse_inputs, parse_text};
pub use values::argument::Argument;
pub use values::datum::{self, Datum, DatumColumn};
pub use values::identify as resolve;
