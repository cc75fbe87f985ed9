//! Keeps a task that wakes itself on its thread, and spares a busy task from polling what has not woken it.
//!
//! An HTTP/2 task often wakes itself, for example when it is granted the send capacity that it has just requested. Tokio
//! takes that for a yield and wakes a second worker, which then receives the next request with cold CPU caches.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::AcqRel;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::Stream;
use futures_util::task::AtomicWaker;

/// The number of polls after which a task yields after all.
const MAX_POLLS: usize = 3;
/// The bits of [`Signal::state`].
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Spawns the tasks of HTTP/2 connections and streams as [`Repolled`].
#[derive(Clone, Copy)]
pub struct Executor;

pin_project_lite::pin_project! {
    /// A future that is polled again at once if it was woken during a poll.
    pub struct Repolled<F> {
        #[pin]
        future: F,
        signal: Arc<Signal>,
        // It wakes `signal`.
        waker: Waker,
    }
}

pin_project_lite::pin_project! {
    /// A future or a stream that, once it is pending, is polled only after it has been woken itself.
    pub struct OnWake<T> {
        #[pin]
        inner: T,
        signal: Arc<Signal>,
        // It wakes `signal`.
        waker: Waker,
    }
}

#[derive(Default)]
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl<F: Future<Output: Send> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        tokio::spawn(Repolled::new(future));
    }
}

impl<F> Repolled<F> {
    /// Wraps `future`.
    pub fn new(future: F) -> Self {
        let signal = Arc::new(Signal::default());
        Self { future, waker: signal.clone().into(), signal }
    }
}

impl<F: Future> Future for Repolled<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<F::Output> {
        let mut this = self.project();
        this.signal.task.register(task.waker());
        for _ in 0..MAX_POLLS {
            this.signal.state.swap(POLLING, AcqRel);
            let polled = this.future.as_mut().poll(&mut Context::from_waker(this.waker));
            if polled.is_ready() || this.signal.state.swap(0, AcqRel) & WOKEN == 0 {
                return polled;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<T> OnWake<T> {
    /// Wraps `inner`.
    pub fn new(inner: T) -> Self {
        let signal = Arc::new(Signal { state: WOKEN.into(), task: AtomicWaker::new() });
        Self { inner, waker: signal.clone().into(), signal }
    }

    fn poll_with<R>(
        self: Pin<&mut Self>,
        task: &Context<'_>,
        poll: impl FnOnce(Pin<&mut T>, &mut Context<'_>) -> Poll<R>,
    ) -> Poll<R> {
        let this = self.project();
        this.signal.task.register(task.waker());
        if this.signal.state.swap(0, AcqRel) == 0 {
            return Poll::Pending;
        }
        let polled = poll(this.inner, &mut Context::from_waker(this.waker));
        if polled.is_ready() {
            this.signal.state.swap(WOKEN, AcqRel);
        }
        polled
    }
}

impl<F: Future> Future for OnWake<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<F::Output> {
        self.poll_with(task, F::poll)
    }
}

impl<S: Stream> Stream for OnWake<S> {
    type Item = S::Item;

    fn poll_next(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<S::Item>> {
        self.poll_with(task, S::poll_next)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;

    use tokio::sync::mpsc;

    use super::*;

    #[test]
    fn a_future_that_wakes_itself_wakes_its_task_only_after_several_polls() {
        for wakes in 0..=MAX_POLLS + 1 {
            let (task, mut polls) = (Arc::new(Signal::default()), 0);
            let future = pin!(Repolled::new(poll_fn(|context| {
                polls += 1;
                if polls <= wakes {
                    context.waker().wake_by_ref();
                }
                Poll::<()>::Pending
            })));
            assert!(future.poll(&mut Context::from_waker(&task.clone().into())).is_pending());
            assert_eq!(task.state.swap(0, AcqRel) == WOKEN, wakes >= MAX_POLLS);
            assert_eq!(polls, MAX_POLLS.min(wakes + 1));
        }
    }

    #[test]
    fn a_pending_stream_is_polled_again_only_after_its_own_wakeup() {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (task, polls) = (Arc::new(Signal::default()), std::cell::Cell::new(0));
        let mut stream = pin!(OnWake::new(futures_util::stream::poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_recv(context)
        })));
        let mut next = || stream.as_mut().poll_next(&mut Context::from_waker(&task.clone().into()));
        assert_eq!(([next(), next()], polls.get()), ([Poll::Pending; 2], 1));
        [1, 2].into_iter().for_each(|number| sender.send(number).unwrap());
        assert_eq!(task.state.swap(0, AcqRel), WOKEN);
        assert_eq!([next(), next(), next()], [Poll::Ready(Some(1)), Poll::Ready(Some(2)), Poll::Pending]);
        assert_eq!((next(), polls.get()), (Poll::Pending, 4));
    }

    #[tokio::test]
    async fn no_wakeup_from_another_thread_is_lost() {
        let (sender, mut receiver) = mpsc::channel(1);
        std::thread::spawn(move || (0..20_000).for_each(|number| sender.blocking_send(number).unwrap()));
        Repolled::new(async {
            for number in 0..20_000 {
                assert_eq!(OnWake::new(receiver.recv()).await, Some(number));
            }
        })
        .await;
    }
}
