//! Tests for operators' features: access control, metrics, recovery, and the configuration and diagnostic commands.

mod access_table;
mod commands;
mod follow;
mod health;
mod live_streams;
mod loading;
mod metrics;
mod plant;
mod recovery;
mod rights;
mod stores;
mod tracing;
