//! Raft's watch channel. Raft sends a dozen values for each entry, mostly to nobody, and Tokio's channel takes eight locks for
//! each. That one also wakes its waiters in random order, which a simulation cannot reproduce.
//!
//! Unlike Tokio's, this channel does not yield to other tasks while it has a change to report.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use openraft_rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft_rt::{OptionalSend, OptionalSync};
use tokio::sync::Notify;

/// The kind of channel.
pub(crate) struct FifoWatch;

struct Channel<T> {
    value: RwLock<T>,
    /// The number of changes. It is increased while `value` is locked for writing.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Notified after a change, and after the last sender is dropped.
    news: Notify,
}

/// Sends values. Clones share the channel.
pub(crate) struct Sender<T>(Arc<Channel<T>>);

/// Receives values. Each clone tracks which one it has seen.
pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen: u64,
}

impl<T> Channel<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn receiver(self: &Arc<Self>, seen: u64) -> Receiver<T> {
        self.receivers.fetch_add(1, SeqCst);
        Receiver { channel: Arc::clone(self), seen }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.news.notify_waiters();
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.channel.receiver(self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.channel.receivers.fetch_sub(1, SeqCst);
    }
}

impl Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel {
            value: RwLock::new(init),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            news: Notify::new(),
        });
        let receiver = channel.receiver(0);
        (Sender(channel), receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        // The old value is dropped after the lock is released.
        self.send_if_modified(|known| {
            std::mem::swap(known, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write().unwrap_or_else(PoisonError::into_inner);
        let is_modified = modify(&mut value);
        if is_modified {
            self.0.version.fetch_add(1, SeqCst);
            drop(value);
            self.0.news.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.version.load(SeqCst))
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<FifoWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let Self { channel, seen } = self;
        loop {
            // In this order, no notification is missed, and the last value is received before the end.
            let news = channel.news.notified();
            let is_closed = channel.senders.load(SeqCst) == 0;
            let version = channel.version.load(SeqCst);
            if std::mem::replace(seen, version) != version {
                return Ok(());
            } else if is_closed {
                return Err(RecvError(()));
            }
            news.await;
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.read();
        self.seen = self.channel.version.load(SeqCst);
        value
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_receiver_sees_each_change_once_and_the_last_value_before_the_end() {
        let (sender, mut receiver) = FifoWatch::channel(0);
        let changed = |receiver: &mut Receiver<_>| receiver.changed().now_or_never().map(|it| it.is_ok());
        assert!(!sender.send_if_greater(0) && changed(&mut receiver).is_none());
        sender.send(1).unwrap();
        let (mut clone, mut late) = (receiver.clone(), sender.subscribe());
        assert_eq!([changed(&mut receiver), changed(&mut receiver)], [Some(true), None]);
        assert_eq!(*clone.borrow_and_update(), 1);
        assert_eq!([changed(&mut clone), changed(&mut late)], [None, None]);
        sender.clone().send(2).unwrap();
        drop(sender);
        assert_eq!([changed(&mut receiver), changed(&mut receiver)], [Some(true), Some(false)]);
        let (sender, _) = FifoWatch::channel(0);
        assert!(sender.send(1).is_err());
    }

    #[tokio::test]
    async fn no_change_from_another_thread_is_lost() {
        let ((ping, mut pings), (pong, pongs)) = (FifoWatch::channel(0), FifoWatch::channel(0));
        std::thread::spawn(move || {
            for number in 1..=10_000 {
                ping.send(number).unwrap();
                while *pongs.borrow_watched() != number {
                    std::thread::yield_now();
                }
            }
        });
        while pings.changed().await.is_ok() {
            pong.send(*pings.borrow_watched()).unwrap();
        }
        assert_eq!(*pings.borrow_watched(), 10_000);
    }
}
