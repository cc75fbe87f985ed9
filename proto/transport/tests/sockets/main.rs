//! Transport tests over loopback sockets: authentication, authorization, limits and shutdown.

#![allow(clippy::unwrap_used)]

mod buffered_requests;
mod calls;
mod connecting;
mod credentials;
mod drain;
mod front_ends;
mod health;
mod misbehaving;
mod raw;
mod roles;
mod segments;
mod stand;
mod tls;
mod transactions;
mod writer;
