//! Stops the stored functions, predicates and policies of one evaluation, on request or at their deadline.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use annals_db::Supervisor;
use annals_edn::{Code, Error};
use annals_transport::runtime::give_way;

/// Functions that have run for this long yield their core to the threads that commit other transactions.
const GIVE_WAY_AFTER: Duration = Duration::from_millis(1);

struct FunctionDeadline {
    stop: Arc<AtomicBool>,
    timeout: Option<Duration>,
    /// When the first function began.
    began: OnceLock<Instant>,
}

impl Supervisor for FunctionDeadline {
    fn cancellation(&self) -> &AtomicBool {
        &self.stop
    }

    fn pace(&self) {
        let elapsed = self.began.get_or_init(Instant::now).elapsed();
        if self.timeout.is_some_and(|timeout| elapsed > timeout) {
            self.stop.store(true, Ordering::Relaxed);
        } else if elapsed > GIVE_WAY_AFTER {
            give_way();
        }
    }
}

/// Runs `evaluate`, whose queries end soon after `stop` is set. It is set `timeout` after the first of them began.
pub(super) fn interruptible<T>(
    stop: &Arc<AtomicBool>,
    timeout: Option<Duration>,
    evaluate: impl FnOnce(&Arc<dyn Supervisor>) -> Result<T, Error>,
) -> Result<T, Error> {
    let supervisor: Arc<dyn Supervisor> =
        Arc::new(FunctionDeadline { stop: Arc::clone(stop), timeout, began: OnceLock::new() });
    let result = evaluate(&supervisor);
    match timeout {
        Some(timeout) if stop.load(Ordering::Relaxed) => Err(timed_out(timeout, result.err())),
        _ => result,
    }
}

/// Not `DEADLINE_EXCEEDED`, which tells a client that the transaction may have been committed.
fn timed_out(timeout: Duration, cause: Option<Error>) -> Error {
    let limit = format!("{} ms", timeout.as_millis());
    let message = format!("the functions of the transaction exceed the time limit of {limit}");
    let error = Error::new(Code::FuelExhausted, message)
        .with("limit", limit)
        .with("setting", "function_timeout_ms")
        .hint("make the functions more selective, split the transaction, or raise function_timeout_ms");
    match cause.as_ref().and_then(|cause| cause.detail("function")) {
        Some(function) => error.with("function", function),
        None => error,
    }
}
