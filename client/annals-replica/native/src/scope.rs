//! Scopes: their reference counts, and the time for which unused ones are kept.

use std::time::Duration;

use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, ScopeStatus};
use annals_wire::{decode_error, v1};

use crate::driver::{Driver, closed};
use crate::{Replica, Result};

/// Keeps some entities in a replica until it is dropped. Equal scopes are loaded once.
#[must_use = "the scope is released when this is dropped"]
pub struct Scope {
    replica: Replica,
    scope: v1::LiveScope,
}

/// The scopes of a replica.
pub(crate) struct Scopes {
    /// Each scope with its number of guards.
    wanted: Vec<(v1::LiveScope, usize)>,
    /// In the order of `wanted`.
    statuses: Vec<ScopeStatus>,
    /// Each scope without a guard, with the time until it is dropped.
    lingering: Vec<(v1::LiveScope, Duration)>,
    linger: Duration,
}

impl Replica {
    /// Loads the entities that `query` finds, and those that the pull `pattern` reaches from them, and keeps them
    /// current. `args` are EDN strings in the order of `:in`, without `$`.
    ///
    /// # Errors
    /// `CANCELLED` if the replica is closed. [`Scope::loaded`] reports the errors of the query.
    pub fn scope(&self, query: &str, args: &[String], pattern: Option<&str>) -> Result<Scope> {
        let input = |text: &String| v1::QueryInput { input: Some(v1::query_input::Input::Edn(text.clone())) };
        let (query, pattern) = (query.to_owned(), pattern.unwrap_or_default().to_owned());
        let scope = v1::LiveScope { query, inputs: args.iter().map(input).collect(), pattern };
        self.with(|driver| {
            if driver.scopes.acquire(&scope) {
                driver.scopes_changed();
            }
            Ok(())
        })?;
        Ok(Scope { replica: self.clone(), scope })
    }
}

impl Scope {
    /// Waits until the replica has the scope's entities, from its directory or from a server. It waits for as long as
    /// the replica reconnects, or retries after a temporary error such as `OVERLOADED`.
    ///
    /// # Errors
    /// The error of the scope's query; `CANCELLED` if the replica is closed.
    pub async fn loaded(&self) -> Result<()> {
        let mut changes = self.replica.status();
        loop {
            let status = self.replica.with(|driver| Ok(driver.scopes.status(&self.scope)))?;
            if !status.error.is_empty() && !status.retrying {
                return Err(decode_error(status.error));
            }
            if status.loaded {
                return Ok(());
            }
            changes.changed().await.map_err(|_| closed())?;
        }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        // A closed replica has nothing to release.
        let _ = self.replica.with(|driver| {
            if driver.scopes.release(&self.scope) {
                driver.scopes_changed();
            }
            Ok(())
        });
    }
}

impl Driver {
    fn scopes_changed(&mut self) {
        let scopes = self.scopes.wanted.iter().map(|(scope, _)| scope.clone()).collect();
        self.notify(Input::Want(protocol::Scopes { scopes }));
        self.notify(Input::Hold(self.scopes.held()));
    }
}

impl Scopes {
    pub(crate) fn new(linger: Duration) -> Scopes {
        Scopes { wanted: Vec::new(), statuses: Vec::new(), lingering: Vec::new(), linger }
    }

    /// Starts the time for which `scopes` are kept without a guard.
    pub(crate) fn linger(&mut self, scopes: Vec<v1::LiveScope>) {
        self.lingering.extend(scopes.into_iter().map(|scope| (scope, self.linger)));
    }

    /// Returns whether a scope has expired.
    pub(crate) fn expire(&mut self, elapsed: Duration) -> bool {
        let before = self.lingering.len();
        self.lingering.retain_mut(|(_, left)| left.checked_sub(elapsed).map(|rest| *left = rest).is_some());
        self.lingering.len() < before
    }

    pub(crate) fn held(&self) -> protocol::Scopes {
        let lingering = self.lingering.iter().map(|(scope, _)| scope);
        protocol::Scopes {
            scopes: self.wanted.iter().map(|(scope, _)| scope).chain(lingering).cloned().collect(),
        }
    }

    pub(crate) fn set_statuses(&mut self, statuses: Vec<ScopeStatus>) {
        self.statuses = statuses;
    }

    fn status(&self, scope: &v1::LiveScope) -> ScopeStatus {
        self.position(scope).and_then(|at| self.statuses.get(at)).cloned().unwrap_or_default()
    }

    /// Returns whether this is its first guard.
    fn acquire(&mut self, scope: &v1::LiveScope) -> bool {
        if let Some(at) = self.position(scope) {
            self.wanted[at].1 += 1;
            return false;
        }
        self.lingering.retain(|(other, _)| other != scope);
        self.wanted.push((scope.clone(), 1));
        true
    }

    /// Returns whether this was its last guard.
    fn release(&mut self, scope: &v1::LiveScope) -> bool {
        let Some(at) = self.position(scope) else { return false };
        self.wanted[at].1 -= 1;
        if self.wanted[at].1 > 0 {
            return false;
        }
        self.lingering.push((self.wanted.remove(at).0, self.linger));
        true
    }

    fn position(&self, scope: &v1::LiveScope) -> Option<usize> {
        self.wanted.iter().position(|(other, _)| other == scope)
    }
}
