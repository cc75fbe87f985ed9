//! Spreads the parts of an import over all cores, and keeps their order.

use std::num::NonZero;
use std::sync::mpsc::sync_channel;

use annals_edn::Error;

/// More threads than this would only wait for the one that consumes their results.
const MAX_THREADS: usize = 8;
/// The number of results that all threads together may be ahead.
const AHEAD: usize = 32;

/// Calls a function from `worker` with each number below `count`, and passes the results to `consume` in order, until that
/// fails. Each thread has its own function.
pub fn in_order<R: Send, W: FnMut(usize) -> R>(
    count: usize,
    worker: impl Fn() -> W + Sync,
    mut consume: impl FnMut(R) -> Result<(), Error>,
) -> Result<(), Error> {
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS).min(count);
    if threads <= 1 {
        return (0..count).map(worker()).try_for_each(consume);
    }
    std::thread::scope(|scope| {
        let start = |first: usize| {
            let ((send, receive), worker) = (sync_channel(AHEAD / threads), &worker);
            scope
                .spawn(move || (first..count).step_by(threads).map(worker()).all(|it| send.send(it).is_ok()));
            receive
        };
        let results: Vec<_> = (0..threads).map(start).collect();
        // A thread that ends early has panicked, which the scope passes on.
        (0..count).map_while(|number| results[number % threads].recv().ok()).try_for_each(&mut consume)
    })
}
