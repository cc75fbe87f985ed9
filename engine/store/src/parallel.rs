//! Overlaps the blocking requests for many databases, where each of them has a high latency.

/// Splits `items` into at most `threads` consecutive parts, and calls `work` for each part on a thread of its own.
/// Returns the results in order. A single part runs on the calling thread, and so does one whose thread cannot start.
pub fn in_parts<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> Vec<R> + Sync,
) -> Vec<R> {
    let size = items.len().div_ceil(threads.max(1));
    if size == items.len() {
        return work(items);
    }
    std::thread::scope(|scope| {
        let work = &work;
        let start = |part| (part, std::thread::Builder::new().spawn_scoped(scope, move || work(part)));
        let started: Vec<_> = items.chunks(size).map(start).collect();
        let results = started.into_iter().flat_map(|(part, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(part),
        });
        results.collect()
    })
}

/// Like [`in_parts`], with one result for each item.
pub fn for_each<T: Sync, R: Send>(items: &[T], threads: usize, work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    in_parts(items, threads, |part| part.iter().map(&work).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn results_keep_their_order_with_any_number_of_threads() {
        for (count, threads) in [(0, 4), (1, 4), (5, 0), (5, 1), (5, 2), (5, 9), (100, 32)] {
            let items: Vec<usize> = (0..count).collect();
            assert_eq!(for_each(&items, threads, |item| *item), items);
        }
    }

    #[test]
    fn parts_run_at_the_same_time() {
        let all = Barrier::new(4);
        let leaders = in_parts(&[(); 8], 4, |_| vec![all.wait().is_leader()]);
        assert_eq!(leaders.into_iter().filter(|is_leader| *is_leader).count(), 1);
    }
}
