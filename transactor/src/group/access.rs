//! Changes of the access rules, and their enforcement on this member.
//!
//! The rules are compiled outside Raft's thread, because that is O(rules). They are confirmed only after they are
//! installed, so a member that is still replaying its log rejects clients instead of accepting a revoked one.

mod review;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::auth::{AccessControl, check_change};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use tokio::time::Instant;

use super::new_databases::RecentDeletions;
use super::{GroupMember, result_of};
use crate::engine::Engine;
use crate::machine::{ChangeAccess, Command, CommandResult, Refusal, Rules};
use crate::raft::unknown_outcome;

/// The maximum number of keys, grants and revoked certificates together.
const MAX_RULES: u32 = 30_000;
/// Their maximum encoded size. With the reserve and the framing, they fit in gRPC's default message limit of 4 MiB.
const MAX_RULE_BYTES: u32 = 3 << 20;
/// Room above these limits that only revocations can use.
const RESERVED_RULES: u32 = 5_000;
const RESERVED_BYTES: u32 = 512 << 10;
/// Without contact to a majority for this long, the member rejects clients.
const STALE_AFTER: Duration = Duration::from_secs(30);
/// The timeout for catching up with the log before the rules are read.
const CATCH_UP: Duration = Duration::from_secs(5);

/// The rules that this member's server enforces.
pub(super) struct Enforcement {
    control: AccessControl,
    /// The installed revision. Locked during an installation.
    revision: Mutex<Option<u64>>,
    /// Held from the review of a change of the grants until its outcome is known.
    turn: Arc<tokio::sync::Mutex<()>>,
    pub(super) recent_deletions: RecentDeletions,
}

impl Default for Enforcement {
    fn default() -> Self {
        Self {
            control: AccessControl::new(STALE_AFTER),
            revision: Mutex::default(),
            turn: Arc::default(),
            recent_deletions: RecentDeletions::default(),
        }
    }
}

impl<E: Engine> GroupMember<E> {
    /// The access rules that this member enforces.
    #[must_use]
    pub fn access(&self) -> &AccessControl {
        &self.enforcement.control
    }

    /// Installs the applied rules, unless they are installed already.
    pub(crate) fn install_rules(&self) {
        let mut revision = self.enforcement.revision.lock().expect("the revision lock is not poisoned");
        let rules = self.committed().rules();
        if revision.replace(rules.revision()) != Some(rules.revision()) {
            self.parts().engine.set_cluster_version(rules.cluster_version());
            self.access().install(&rules.to_wire());
        }
    }

    /// Records a majority's confirmation that everything committed at the time `asked` is applied here.
    pub(crate) fn confirm(&self, asked: Instant) {
        self.parts().raft.confirm(asked);
        self.install_rules();
        self.access().confirm(asked.into_std());
    }

    /// Returns rules that include every change acknowledged before the call.
    ///
    /// # Errors
    /// The reason why the member could not catch up.
    pub async fn current_rules(&self) -> Result<Arc<Rules>, Error> {
        self.parts().raft.read_index(CATCH_UP).await?;
        Ok(self.committed().rules())
    }

    /// Applies all changes or none. They go directly to the log, so backpressure on transactions never rejects them.
    /// `lift` names the grants whose policies they may lift.
    ///
    /// # Errors
    /// `CLUSTER_VERSION`, `ACCESS_EXISTS`, `ACCESS_WIDENED`, `NOT_LEADER`, `UNKNOWN_OUTCOME`; an invalid change, or too
    /// many rules.
    pub async fn update_access(
        &self,
        changes: &[v1::AccessChange],
        lift: &[String],
    ) -> Result<v1::UpdateAccessResponse, Error> {
        changes.iter().try_for_each(check_change)?;
        let asked = Instant::now();
        let result = match changes.iter().any(review::is_needed) {
            true => self.apply_reviewed(changes, lift).await?,
            false => self.command(&command_of(changes.to_vec())).await?,
        };
        match result {
            CommandResult::Rules { revision, mut changed } => {
                self.confirm(asked);
                // The review may have appended changes.
                changed.truncate(changes.len());
                Ok(v1::UpdateAccessResponse { revision, changed })
            }
            CommandResult::Refused(Refusal::RuleExists(at)) => Err(exists(&changes[at])),
            CommandResult::Refused(Refusal::TooManyRules) => Err(too_many()),
            other => {
                Err(Error::new(Code::Internal, format!("unexpected result of an access change: {other:?}")))
            }
        }
    }

    /// Keeps this leader from changing the grants until the result is dropped.
    pub(crate) async fn review_turn(&self) -> tokio::sync::OwnedMutexGuard<()> {
        Arc::clone(&self.enforcement.turn).lock_owned().await
    }

    /// Applies `changes` to exactly the grants against which they were reviewed. The turn excludes the other requests
    /// of this leader, and the term those of other leaders.
    async fn apply_reviewed(
        &self,
        changes: &[v1::AccessChange],
        lift: &[String],
    ) -> Result<CommandResult, Error> {
        let turn = self.review_turn().await;
        let term = self.term_as_leader()?;
        let rules = self.current_rules().await?;
        let reviewed = review::review(&rules, changes, lift, |name| self.committed().named(name).is_some())?;
        let outcome = self.parts().raft.propose(command_of(reviewed).encode(), term).await;
        // The entry can still commit after the caller has stopped waiting.
        let outcome = tokio::spawn(async move {
            let _turn = turn;
            outcome.await
        });
        outcome.await.map_or_else(|_| Err(unknown_outcome()), result_of)
    }
}

/// Installs each change of the rules, and has the data directory record it. Runs until dropped.
pub(crate) async fn enforce<E: Engine>(group: GroupMember<E>) {
    let mut rules = group.committed().watch_rules();
    loop {
        let version = rules.borrow_and_update().cluster_version();
        group.install_rules();
        if let Err(error) = group.parts().raft.persist_applied(version).await {
            tracing::warn!(%error, "could not record the cluster version and the access rules on disk");
        }
        // The sender belongs to `group`, so the channel does not close.
        let _ = rules.changed().await;
    }
}

fn command_of(changes: Vec<v1::AccessChange>) -> Command {
    let (max_rules, max_bytes) = match changes.iter().any(grants_access) {
        true => (MAX_RULES, MAX_RULE_BYTES),
        false => (MAX_RULES + RESERVED_RULES, MAX_RULE_BYTES + RESERVED_BYTES),
    };
    Command::ChangeAccess(ChangeAccess { max_rules, max_bytes, changes })
}

fn grants_access(change: &v1::AccessChange) -> bool {
    matches!(change.change, Some(Change::CreateKey(_) | Change::CreateGrant(_) | Change::ReplaceGrant(_)))
}

fn exists(change: &v1::AccessChange) -> Error {
    match &change.change {
        Some(Change::CreateKey(key)) => {
            let message = format!("an access key with the name or the id of '{}' already exists", key.name);
            Error::new(Code::AccessExists, message)
                .hint("choose another name, or revoke the existing key first")
        }
        Some(Change::CreateGrant(grant)) => {
            Error::new(Code::AccessExists, format!("a different grant named '{}' already exists", grant.name))
                .hint("choose another name, or replace or remove the existing grant")
        }
        _ => Error::new(Code::Internal, "a change that creates nothing was rejected as a duplicate"),
    }
}

fn too_many() -> Error {
    let message = format!(
        "a cluster can have at most {MAX_RULES} keys, grants and revoked certificates, of {} MiB in total",
        MAX_RULE_BYTES >> 20
    );
    Error::new(Code::InvalidArgument, message)
        .hint("revoke expired keys and remove unused grants, or serve many users with JWTs and one grant")
}
