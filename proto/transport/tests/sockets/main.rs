//! The transport over real sockets on the loopback: who gets in, what a call may do, how it ends.

#![allow(clippy::unwrap_used)]

mod buffered_requests;
mod calls;
mod connecting;
mod drain;
mod health;
mod roles;
mod segments;
mod stand;
mod tls;
mod transactions;
mod writer;
