//! The tasks and threads that a process cannot do without.
//!
//! A task that panics ends alone: its process would go on without it, answer probes, and do half of its work. So whatever
//! must run as long as the process does is entered here, and the process ends, with the name of the task, as soon as one
//! of them ends before [`Tasks::stop`] says that they may.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_edn::{Code, Error};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The vital tasks of a process, or of a part of it. Clones are one.
#[derive(Clone, Default)]
pub struct Tasks(Arc<Inner>);

struct Inner {
    stopping: AtomicBool,
    cancel: CancellationToken,
    /// The first that ended although nobody asked it to.
    lost: watch::Sender<Option<Error>>,
    alive: watch::Sender<usize>,
}

impl Default for Inner {
    fn default() -> Self {
        let (stopping, cancel) = (AtomicBool::new(false), CancellationToken::new());
        Self { stopping, cancel, lost: watch::Sender::new(None), alive: watch::Sender::new(0) }
    }
}

impl Tasks {
    /// Runs `task` on the current runtime until [`Tasks::stop`].
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(&Handle::current(), name, task);
    }

    /// The same on another runtime.
    pub fn spawn_on(
        &self,
        runtime: &Handle,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let (vital, cancel) = (self.vital(name), self.0.cancel.clone());
        runtime.spawn(async move {
            let _vital = vital;
            tokio::select! {
                () = cancel.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Enters something that runs elsewhere, a thread for example: it has ended when the guard is dropped.
    #[must_use]
    pub fn vital(&self, name: &'static str) -> Vital {
        self.0.alive.send_modify(|alive| *alive += 1);
        Vital { tasks: self.clone(), name }
    }

    /// `task` as one of them, to be run by whoever calls. It ends by itself once [`Tasks::stop`] has said that it may.
    pub fn entered(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> impl Future<Output = ()> + Send + 'static {
        let vital = self.vital(name);
        async move {
            let _vital = vital;
            task.await;
        }
    }

    /// Waits until one of them ends although it must not; names it.
    pub async fn lost(&self) -> Error {
        let mut lost = self.0.lost.subscribe();
        match lost.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(error)) => error.clone(),
            _ => std::future::pending().await,
        }
    }

    /// Ends the tasks; from now on each may end.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::Release);
        self.0.cancel.cancel();
    }

    /// Waits until all have ended, and what they held is free.
    pub async fn ended(&self) {
        // The sender lives as long as this does.
        let _ = self.0.alive.subscribe().wait_for(|alive| *alive == 0).await;
    }
}

/// Something vital, as long as it lives.
pub struct Vital {
    tasks: Tasks,
    name: &'static str,
}

impl Drop for Vital {
    fn drop(&mut self) {
        self.tasks.0.alive.send_modify(|alive| *alive -= 1);
        if self.tasks.0.stopping.load(Ordering::Acquire) {
            return;
        }
        let how = if std::thread::panicking() { "panicked" } else { "ended" };
        let error =
            Error::new(Code::Internal, format!("the {} {how}, and nothing goes on without it", self.name))
                .hint("start the process again; what it said before tells why");
        self.tasks.0.lost.send_if_modified(|lost| {
            let first = lost.is_none();
            lost.get_or_insert(error);
            first
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_or_ends_is_named() {
        let tasks = Tasks::default();
        tasks.spawn("clock", std::future::pending());
        tasks.spawn("reader", async { panic!("a defect") });
        assert!(tasks.lost().await.message().contains("reader panicked"));
        let tasks = Tasks::default();
        drop(tasks.vital("writer"));
        assert!(tasks.lost().await.message().contains("writer ended"));
    }

    #[tokio::test]
    async fn a_stop_is_no_loss() {
        let tasks = Tasks::default();
        let guard = tasks.vital("thread");
        tasks.spawn("clock", std::future::pending());
        tasks.stop();
        drop(guard);
        tasks.ended().await;
        assert!(tasks.0.lost.borrow().is_none());
    }
}
