//! The in-memory and binary representation of facts: ids, values, datoms, sort orders and columns.

pub(crate) mod codec;
pub mod column;
pub(crate) mod compact_sort;
pub mod datom;
pub(crate) mod decimal;
pub mod form;
pub(crate) mod gallop;
pub mod id;
pub(crate) mod id_index;
pub mod identity;
pub mod lineage;
pub(crate) mod mark;
pub mod order;
pub(crate) mod packed_column;
pub mod range;
pub mod split_mix;
pub(crate) mod upgrade;
pub mod value;
