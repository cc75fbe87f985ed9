//! Supervision of the tasks and threads that a process depends on.
//!
//! A panic ends only its own task, so the process would keep passing health checks while doing part of its work. Every
//! task that must run for the lifetime of the process is therefore registered here. If one ends before [`Tasks::stop`],
//! the process exits with an error that names it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_edn::{Code, Error};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The supervised tasks of a process or component. Clones share the same set.
#[derive(Clone, Default)]
pub struct Tasks(Arc<Inner>);

struct Inner {
    stopping: AtomicBool,
    cancel: CancellationToken,
    /// The error for the first task that ended unexpectedly.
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

    /// Runs `task` on `runtime` until [`Tasks::stop`].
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

    /// Supervises work that runs elsewhere, such as a thread. It counts as ended when the guard is dropped.
    #[must_use]
    pub fn vital(&self, name: &'static str) -> Vital {
        self.0.alive.send_modify(|alive| *alive += 1);
        Vital { tasks: self.clone(), name }
    }

    /// Wraps `task` for supervision, and leaves running it to the caller. [`Tasks::stop`] does not cancel it, but
    /// allows it to end.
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

    /// Waits until a task ends unexpectedly, and returns an error that names it.
    pub async fn lost(&self) -> Error {
        let mut lost = self.0.lost.subscribe();
        match lost.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(error)) => error.clone(),
            _ => std::future::pending().await,
        }
    }

    /// Cancels the spawned tasks. From now on, any task may end.
    pub fn stop(&self) {
        self.0.stopping.store(true, Ordering::Release);
        self.0.cancel.cancel();
    }

    /// Waits until all tasks have ended and released their resources.
    pub async fn ended(&self) {
        // The sender lives as long as this does.
        let _ = self.0.alive.subscribe().wait_for(|alive| *alive == 0).await;
    }
}

/// A guard that supervised work holds while it runs.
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
            Error::new(Code::Internal, format!("the {} {how}, and the process cannot continue", self.name))
                .hint("restart the process; earlier log messages show the cause");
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
