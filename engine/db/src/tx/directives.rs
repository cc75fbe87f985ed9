//! What a transaction states about itself, apart from its facts.

use annals_edn::Keyword;
use rustc_hash::FxHashSet;

use crate::datoms::id::{EntityId, T};

/// The exceptions that a transaction requests from the rules that protect existing data.
#[derive(Debug, Default)]
pub(super) struct Directives {
    /// the entities that may get facts although they are deleted: those of `:db/revive`, and those that a revert restores
    pub(super) revived: FxHashSet<EntityId>,
    /// the former names of `:db/reuse-name`
    pub(super) reused_names: Vec<Keyword>,
    /// the t of `:db/checked`, up to which new constraints are not checked
    pub(super) checked: Option<T>,
}
