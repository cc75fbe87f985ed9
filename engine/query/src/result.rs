//! Rows to the answer: sorted, grouped, cut and put into the shape that `:find` asks for.
//!
//! Reading order: [`shape`] what follows from query and plan, [`rows`] the result under way, [`builder`] sorting it,
//! [`group`] aggregates, [`early_distinct`] and [`greatest_rows`] what spares it work, [`shaper`] rows as EDN.
//! What cannot leave as it is found waits in a [`collector`], or [`on_disk`].

pub(crate) mod builder;
pub(crate) mod collector;
pub(crate) mod early_distinct;
pub(crate) mod greatest_rows;
pub(crate) mod group;
pub(crate) mod on_disk;
pub(crate) mod rows;
pub(crate) mod shape;
pub(crate) mod shaper;
