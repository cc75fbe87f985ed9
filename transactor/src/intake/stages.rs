//! The spans of a transaction in the writer: `queue`, `evaluate` and `raft commit`.

use annals_db::attempt_has_missed;
use annals_transport::{RequestContext, child_span};
use tracing::Span;
use tracing::field::Empty;

use crate::machine::Lineage;
use crate::raft::trace_contexts;

/// The request that a transaction belongs to, and the span of the stage that it is waiting in.
pub(super) struct Stages {
    context: RequestContext,
    waiting: Span,
    /// The span of an evaluation that has missed a segment, which the next one continues.
    interrupted: Option<Span>,
}

impl Stages {
    /// Begins the wait for an evaluator, as part of the current request.
    pub(super) fn queued() -> Self {
        Self { context: RequestContext::current(), waiting: child_span!("queue"), interrupted: None }
    }

    /// Ends the wait, and runs `evaluate` in the context of the request.
    pub(super) fn evaluate<T>(&mut self, database: &str, evaluate: impl FnOnce() -> T) -> T {
        self.waiting = Span::none();
        self.context.in_scope(|| {
            let begin = || child_span!("evaluate", db.system.name = "annals", db.namespace = database);
            let span = self.interrupted.take().unwrap_or_else(begin);
            let result = span.in_scope(evaluate);
            self.interrupted = attempt_has_missed().then_some(span);
            result
        })
    }

    /// Begins the wait for the log entry of an accepted transaction.
    pub(super) fn commit(&mut self, t: u64, datoms: usize, lineage: Lineage) {
        if self.context.span().is_none() {
            return;
        }
        self.waiting = self.context.in_scope(|| {
            child_span!(
                "raft commit",
                annals.t = t.cast_signed(),
                annals.datoms = datoms.cast_signed(),
                annals.entry.transactions = Empty,
            )
        });
        if let Some(parent) = self.context.trace_parent() {
            trace_contexts::note(lineage, parent);
        }
    }

    /// Ends the wait for a log entry that held `transactions` in all.
    pub(super) fn settle(&mut self, transactions: usize) {
        self.waiting.record("annals.entry.transactions", transactions.cast_signed());
        self.waiting = Span::none();
    }
}
