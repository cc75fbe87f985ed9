//! What a fact is, in memory and in bytes: ids, values, datoms, their order, and columns of them.

pub(crate) mod codec;
pub mod column;
pub mod datom;
pub(crate) mod decimal;
pub mod form;
pub(crate) mod gallop;
pub mod id;
pub mod identity;
pub mod lineage;
pub mod order;
pub(crate) mod packed_column;
pub mod range;
pub mod split_mix;
pub mod value;
