//! A read-optimized layout of one attribute: parallel arrays of entities, values and times, with directories into them.
//!
//! A row of these columns is called a *line*, to distinguish it from the row of the run that it was built from.
//!
//! This layout lets the same code read novelty runs and folds. The module also determines which lines are
//! visible in a view, and which facts of older sources have been retracted. It is not a data source: novelty builds
//! columns for its frequently read attributes. No operation can fail.

pub(crate) mod columns;
pub(crate) mod ended_facts;
pub(crate) mod row_order;
pub(crate) mod window;

pub(crate) use columns::{AttributeColumns, AttributeValues, VisibleRows, within};
pub(crate) use ended_facts::EndedFacts;
pub(crate) use row_order::{RowOrder, RowPlace};
pub(crate) use window::{FactEvent, FactHistory, LayerWindow, Window};
