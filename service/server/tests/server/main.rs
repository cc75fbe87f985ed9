//! Tests of a server and its clients, mostly over loopback sockets: authentication, authorization, limits and shutdown.

#![allow(clippy::unwrap_used)]

mod audit;
mod balancing;
mod buffered_requests;
mod calls;
mod configuration_page;
mod connecting;
mod credentials;
mod drain;
mod front_ends;
mod health;
mod jwt;
mod metrics_page;
mod misbehaving;
mod multiplex;
mod raw;
mod roles;
mod segments;
mod stand;
mod tls;
mod transactions;
mod writer;
