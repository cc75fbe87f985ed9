//! Single values: their representation, their comparison and their resolution in a database.

pub mod argument;
pub(crate) mod bit_set;
pub mod compare;
pub mod datum;
pub(crate) mod entity;
pub mod identify;
pub mod number;
pub(crate) mod rounding;
pub mod variable;
