//! Reads that are authorized and resolved but have not run, and the versions by which their responses can be cached.

use std::sync::Arc;

use annals_peer::db::{Incarnation, T};
use annals_server::Caller;
use annals_server::auth::RowPolicy;
use futures_util::future::BoxFuture;

use crate::Result;

/// A read that is authorized and resolved, and has not run. Dropping it costs nothing.
pub struct Prepared<'a, R> {
    caller: &'a Caller,
    dependencies: Dependencies,
    run: BoxFuture<'a, Result<R>>,
}

/// Everything other than the request and the principal that determines a response.
#[derive(Default)]
pub(super) struct Dependencies {
    pub(super) databases: Vec<Dependency>,
    /// Whether the response also depends on a clock or on the state of this server.
    pub(super) is_volatile: bool,
    /// Identifies the resume tokens in the response, if it has any.
    pub(super) tokens: Vec<u8>,
}

/// One committed database value that a response depends on.
///
/// Its basis determines all of its facts, including stored functions and filters. This holds after an excision too,
/// because no earlier basis can be resolved then.
pub(super) struct Dependency {
    pub(super) incarnation: Incarnation,
    pub(super) t: T,
    /// The instant of `t`. It distinguishes histories that diverged after a restore.
    pub(super) instant_ms: i64,
    /// Whether the request names the incarnation and the exact t.
    pub(super) is_pinned: bool,
    /// The caller's policy, and the basis at which its predicates are defined and evaluated.
    pub(super) policy: Option<(Arc<RowPolicy>, T)>,
}

impl<'a, R> Prepared<'a, R> {
    pub(super) fn new(
        caller: &'a Caller,
        dependencies: Dependencies,
        run: impl Future<Output = Result<R>> + Send + 'a,
    ) -> Prepared<'a, R> {
        Prepared { caller, dependencies, run: Box::pin(run) }
    }

    /// A hash of everything but the request that determines the response: the incarnation and basis of each database,
    /// the principal with its claims, and its policies with the state that they read. It is the same on every server.
    ///
    /// `None` if the response is not repeatable: a plan, execution statistics, a speculation on the server's clock, or
    /// a page whose token expires. `rand` and `sample` are repeatable, because the request and the basis seed them.
    #[must_use]
    pub fn version(&self) -> Option<[u8; 16]> {
        if self.dependencies.is_volatile {
            return None;
        }
        let (principal, mut hash) = (self.caller.principal(), Hash::default());
        hash.add(principal.id().as_bytes());
        hash.add(&self.dependencies.tokens);
        // A predicate or a stored function can read any claim, not only those that its grant passes to it.
        hash.add_all(principal.claims().iter().map(|(name, value)| format!("{name:?} {value}")));
        for database in &self.dependencies.databases {
            hash.add(&database.incarnation.to_bytes());
            hash.add(&database.t.0.to_le_bytes());
            hash.add(&database.instant_ms.to_le_bytes());
            hash.add(&[database.policy.is_some().into()]);
            if let Some((policy, t)) = &database.policy {
                let RowPolicy { read, write, functions } = &**policy;
                hash.add(&t.0.to_le_bytes());
                hash.add(&[read.is_some().into()]);
                hash.add_all(read.as_deref().unwrap_or_default().iter().map(ToString::to_string));
                hash.add_all(write.iter().map(ToString::to_string));
                hash.add_all(functions.iter().cloned());
            }
        }
        hash.0.finalize().as_bytes().first_chunk().copied()
    }

    /// Whether the request reads a database, and names the incarnation and the exact t of each one that it reads.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        let databases = &self.dependencies.databases;
        !databases.is_empty() && databases.iter().all(|database| database.is_pinned)
    }

    /// Runs the read.
    ///
    /// # Errors
    /// Any error of its execution.
    pub async fn run(self) -> Result<R> {
        self.run.await
    }
}

/// A hash of a sequence of parts, in which no two sequences have the same encoding.
#[derive(Default)]
struct Hash(blake3::Hasher);

impl Hash {
    fn add(&mut self, part: &[u8]) {
        self.0.update(&(part.len() as u64).to_le_bytes()).update(part);
    }

    fn add_all(&mut self, texts: impl ExactSizeIterator<Item = String>) {
        self.add(&(texts.len() as u64).to_le_bytes());
        texts.for_each(|text| self.add(text.as_bytes()));
    }
}
