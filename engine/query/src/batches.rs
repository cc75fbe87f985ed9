//! Bulk operations on values: row batches, keyed tables and sorting.
//!
//! Reading order: [`frame`] (batches), [`selection`] (filtering), [`key_table`] (rows by key, built on [`int_map`] and
//! [`sharded_table`]), [`key_numbers`] (group keys), [`identity`] (comparing columns), [`nils`] (missing values), [`text_places`] (strings by
//! address), [`radix_sort`] (sorting by one word), [`sort`] (sorting by several columns) and [`pace`] (cancellation
//! checks).

pub(crate) mod frame;
pub(crate) mod identity;
pub(crate) mod int_map;
pub(crate) mod key_numbers;
pub(crate) mod key_table;
pub(crate) mod nils;
pub(crate) mod pace;
pub(crate) mod radix_sort;
pub(crate) mod selection;
pub(crate) mod sharded_table;
pub(crate) mod sort;
pub(crate) mod text_places;
