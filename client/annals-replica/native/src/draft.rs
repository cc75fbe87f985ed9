//! Drafts: named, shared edits that are committed as one transaction or discarded.

use annals_edn::{Code, Edn, Error, Keyword, read_one};
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, DraftCommand, Edits, Empty};
use annals_wire::v1;
use annals_wire::value::{from_edn, to_edn};
use bytes::Bytes;

use crate::{Pending, Replica, Result};

/// The change of one attribute of one entity, or of one value if the attribute has cardinality many.
#[derive(Clone, Debug, PartialEq)]
pub struct Edit {
    /// The entity, which may have a provisional id.
    pub entity: u64,
    /// The attribute.
    pub attribute: Keyword,
    /// The value before the change.
    pub base: Option<Edn>,
    /// The value after the change.
    pub value: Option<Edn>,
}

impl Replica {
    /// Queues the creation of a draft. `attributes` is an EDN map of further attributes for its entity, or `{}`. The
    /// database needs [`DRAFT_SCHEMA`](crate::DRAFT_SCHEMA), and a scope must find the draft with the pattern
    /// `[:draft/edits]`.
    ///
    /// # Errors
    /// As [`Replica::transact`].
    pub fn create_draft(&self, name: &str, attributes: &str) -> Result<Pending> {
        let command = Command::Create(from_edn(&read_one(attributes)?));
        self.enqueue(|tx_id| input(name, tx_id, command))
    }

    /// The edits of a draft.
    ///
    /// # Errors
    /// If the replica does not have the draft.
    pub fn diff_draft(&self, name: &str) -> Result<Vec<Edit>> {
        Ok(self.diff(name)?.into_iter().map(Edit::of).collect())
    }

    /// Queues the removal of `edits`, which are from [`Replica::diff_draft`], from a draft.
    ///
    /// # Errors
    /// As [`Replica::diff_draft`] and [`Replica::transact`]; `CAS_FAILED` if the draft no longer has one of them.
    pub fn remove_from_draft(&self, name: &str, edits: &[Edit]) -> Result<Pending> {
        let current = self.diff(name)?;
        // The state machine rejects an empty edit like any other that the draft does not have.
        let find = |edit: &Edit| current.iter().find(|it| Edit::of((*it).clone()) == *edit).cloned();
        let edits = edits.iter().map(|edit| find(edit).unwrap_or_default()).collect();
        self.enqueue(|tx_id| input(name, tx_id, Command::Remove(Edits { edits })))
    }

    /// Queues one transaction that applies the edits of a draft and removes it. It is rejected if the draft or a value
    /// that it replaces or retracts has changed.
    ///
    /// # Errors
    /// As [`Replica::diff_draft`] and [`Replica::transact`].
    pub fn commit_draft(&self, name: &str) -> Result<Pending> {
        self.enqueue(|tx_id| input(name, tx_id, Command::Commit(Empty {})))
    }

    /// Queues the removal of a draft.
    ///
    /// # Errors
    /// As [`Replica::transact`].
    pub fn discard_draft(&self, name: &str) -> Result<Pending> {
        self.enqueue(|tx_id| input(name, tx_id, Command::Discard(Empty {})))
    }

    fn diff(&self, name: &str) -> Result<Vec<protocol::Edit>> {
        Ok(self.with(|driver| driver.handle(input(name, Bytes::new(), Command::Diff(Empty {}))))?.edits)
    }
}

impl Edit {
    pub(crate) fn of(edit: protocol::Edit) -> Edit {
        let attribute = Keyword::new(edit.attribute);
        Edit { entity: edit.entity, attribute, base: value(edit.base), value: value(edit.value) }
    }
}

/// The state machine only creates valid values.
pub(crate) fn value(value: Option<v1::Value>) -> Option<Edn> {
    to_edn(&value?).ok()
}

/// In a message, an empty name would select the database itself.
pub(crate) fn checked_name(name: &str) -> Result<String> {
    match name {
        "" => Err(Error::new(Code::InvalidArgument, "the name of a draft cannot be empty")),
        name => Ok(name.to_owned()),
    }
}

fn input(name: &str, tx_id: Bytes, command: Command) -> Input {
    Input::Draft(DraftCommand { name: name.to_owned(), tx_id, command: Some(command) })
}
