//! The evaluators, and the queue of databases that have work.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use tokio::sync::{Notify, mpsc};

use super::Shared;
use super::actor::Actor;
use super::turn::{self, Job};
use crate::engine::Engine;
use crate::raft::RaftHandle;

/// Where requests are evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evaluators {
    /// On this many dedicated threads.
    Threads(usize),
    /// In one task on Raft's runtime, for a member that must run on a single thread.
    Task,
}

impl From<usize> for Evaluators {
    fn from(threads: usize) -> Self {
        Evaluators::Threads(threads)
    }
}

/// Wakes an evaluator.
enum Notifier {
    Thread(Condvar),
    Task(Notify),
}

struct Ready<E: Engine> {
    actors: VecDeque<Arc<Actor<E>>>,
    stopped: bool,
}

/// The queue of ready actors, and the channel for finished sections.
pub(super) struct Workers<E: Engine> {
    ready: Mutex<Ready<E>>,
    notifier: Notifier,
    sections: mpsc::Sender<Job<E>>,
}

impl<E: Engine> Workers<E> {
    pub(super) fn new(sections: mpsc::Sender<Job<E>>, evaluators: Evaluators) -> Self {
        let ready = Mutex::new(Ready { actors: VecDeque::new(), stopped: false });
        let notifier = match evaluators {
            Evaluators::Threads(_) => Notifier::Thread(Condvar::new()),
            Evaluators::Task => Notifier::Task(Notify::new()),
        };
        Self { ready, notifier, sections }
    }

    /// Queues the actor for a turn, unless it is already queued.
    pub(super) fn schedule(&self, actor: &Arc<Actor<E>>) {
        if actor.claim() {
            self.lock().actors.push_back(Arc::clone(actor));
            match &self.notifier {
                Notifier::Thread(news) => news.notify_one(),
                Notifier::Task(news) => news.notify_one(),
            }
        }
    }

    /// True after [`Workers::stop`].
    pub(super) fn is_stopped(&self) -> bool {
        self.lock().stopped
    }

    pub(super) fn stop(&self) {
        self.lock().stopped = true;
        match &self.notifier {
            Notifier::Thread(news) => news.notify_all(),
            Notifier::Task(news) => news.notify_one(),
        }
    }

    /// Waits on a thread for the next actor; none after [`Workers::stop`].
    fn wait(&self, news: &Condvar) -> Option<Arc<Actor<E>>> {
        let idle = |ready: &mut Ready<E>| ready.actors.is_empty() && !ready.stopped;
        let mut ready = news.wait_while(self.lock(), idle).expect("the ready queue lock is not poisoned");
        if ready.stopped { None } else { ready.actors.pop_front() }
    }

    /// Like [`Workers::wait`], in a task.
    async fn next(&self, news: &Notify) -> Option<Arc<Actor<E>>> {
        loop {
            {
                let mut ready = self.lock();
                if ready.stopped {
                    return None;
                }
                if let Some(actor) = ready.actors.pop_front() {
                    return Some(actor);
                }
            }
            news.notified().await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Ready<E>> {
        self.ready.lock().expect("the ready queue lock is not poisoned")
    }
}

/// Starts the evaluators; they end with [`Workers::stop`].
pub(super) fn spawn<E: Engine>(shared: &Arc<Shared<E>>, evaluators: Evaluators, raft: &RaftHandle) {
    match evaluators {
        Evaluators::Threads(count) => (0..count.max(1)).for_each(|number| spawn_thread(shared, number)),
        Evaluators::Task => raft.spawn(shared.tasks.entered("evaluator", run(Arc::clone(shared)))),
    }
}

fn spawn_thread<E: Engine>(shared: &Arc<Shared<E>>, number: usize) {
    let (shared, vital) = (Arc::clone(shared), shared.tasks.vital("evaluator"));
    let run = move || {
        let _vital = vital;
        let Notifier::Thread(news) = &shared.workers.notifier else { return };
        while let Some(actor) = shared.workers.wait(news) {
            actor.begin();
            let turn = turn::take(&shared, &actor);
            if let Some(job) = turn.job {
                // This blocks while the maximum number of entries is in flight, which applies backpressure to
                // evaluation.
                handed_over(shared.workers.sections.blocking_send(job).is_ok());
            }
            end_turn(&shared, &actor, turn.more);
        }
    };
    std::thread::Builder::new()
        .name(format!("evaluator-{number}"))
        .spawn(run)
        .expect("the process may start its few threads");
}

async fn run<E: Engine>(shared: Arc<Shared<E>>) {
    let Notifier::Task(news) = &shared.workers.notifier else { return };
    while let Some(actor) = shared.workers.next(news).await {
        actor.begin();
        let turn = turn::take(&shared, &actor);
        if let Some(job) = turn.job {
            handed_over(shared.workers.sections.send(job).await.is_ok());
        }
        end_turn(&shared, &actor, turn.more);
    }
}

fn handed_over(taken: bool) {
    if !taken {
        tracing::debug!("the submitter has stopped; dropping sections");
    }
}

fn end_turn<E: Engine>(shared: &Shared<E>, actor: &Arc<Actor<E>>, more: bool) {
    if actor.release() || more {
        shared.workers.schedule(actor);
    }
}
