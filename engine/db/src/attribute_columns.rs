//! One attribute laid out to be read fast: entities, values and times beside each other, and directories into them.
//!
//! A row of such columns is called a *line*, to tell it from the row of the run or leaf that it was made of.
//!
//! What it is: the form in which runs of novelty, leaves and folds are read by the same code, which rows of it a view
//! shows, and which facts of older sources end. What it is not: a source; those make columns of what is read often. It
//! cannot fail.

pub(crate) mod columns;
pub(crate) mod ended_facts;
pub(crate) mod entity_directory;
pub(crate) mod row_order;
pub(crate) mod window;

pub(crate) use columns::{AttributeColumns, AttributeValues, VisibleRows, within};
pub(crate) use ended_facts::EndedFacts;
pub(crate) use row_order::{RowOrder, RowPlace};
pub(crate) use window::{FactEvent, FactHistory, LayerWindow, Window};
