//! The feed, which streams committed transactions to subscribers in order and without gaps.
//!
//! The feed makes no decisions and has no durable state. It contains only applied transactions, so every member's feed
//! is a prefix of the same history and any member can serve it.

pub(crate) mod contact;
mod cursors;
pub(crate) mod subscribe;
