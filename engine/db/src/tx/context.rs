//! The inputs of a transaction's evaluation, other than its data and the database value.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::functions::{Functions, NoFunctions};
use super::guard::Guard;
use super::limits::Limits;
use super::revert::log_scans::LogScans;
use crate::database::Actor;

/// The inputs of an evaluation. By default it has no caller and no stored functions, and cannot be interrupted.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The current time, in milliseconds since 1970. It is raised to the last `:db/txInstant` if it is earlier.
    pub now: i64,
    /// The size limits of the transaction.
    pub limits: Limits,
    /// The evaluator of stored functions.
    pub functions: &'a dyn Functions,
    /// The transaction id that the client chose.
    pub client_id: Option<u128>,
    /// The 64-bit hash of the request bytes.
    pub request_hash: u64,
    /// The caller. Stored functions see it, and its principal is recorded if the database has `:annals/principal`.
    pub actor: Option<&'a Actor>,
    /// The caller's row-level policy.
    pub guard: Option<Guard<'a>>,
    /// Interrupts stored functions, policies and scans of the log.
    pub supervisor: Option<&'a Arc<dyn Supervisor>>,
    /// Set by a writer, which cannot wait for a long scan of the log. Otherwise a scan runs to its end.
    pub log_scans: Option<&'a RefCell<LogScans>>,
}

/// Lets the caller of a transaction interrupt its evaluation.
pub trait Supervisor: Send + Sync {
    /// The evaluation fails with `CANCELLED` soon after this flag is set.
    fn cancellation(&self) -> &AtomicBool;

    /// Called before each stored function, and between the batches of its queries. It may set the flag.
    fn pace(&self) {}
}

impl Default for Context<'_> {
    fn default() -> Self {
        Context {
            now: 0,
            limits: Limits::default(),
            functions: &NoFunctions,
            client_id: None,
            request_hash: 0,
            actor: None,
            guard: None,
            supervisor: None,
            log_scans: None,
        }
    }
}
