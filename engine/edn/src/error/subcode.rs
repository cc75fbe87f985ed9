//! The error codes that are newer than [`Code`], which cannot grow because programs match it exhaustively.

use super::{Code, Kind};

/// A more specific cause than a [`Code`]. Outside the Rust API it is an ordinary error code, with its own kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Subcode {
    /// Something that a serializable transaction has read has changed.
    TransactionConflict,
    /// The entity of a write, or the transaction of a `:db/revert`, does not exist.
    EntityNotFound,
    /// A checked reference has no target of the required kind.
    ReferenceNotFound,
    /// A checked reference would lose its target.
    EntityReferenced,
    /// A serializable transaction conflicts with a commit that its own function has made.
    NestedCommit,
    /// Later transactions have changed what a `:db/revert` would undo.
    RevertConflict,
    /// The transaction of a `:db/revert` cannot be undone completely.
    NotRevertible,
    /// A client in strict mode has received a warning.
    StrictWarning,
    /// A serializable transaction patches an attribute of which it has read only a part.
    TruncatedRead,
    /// Two calls of one transaction depend on each other, so one of them would be lost.
    CallConflict,
    /// A change would give a credential access that the request does not name.
    AccessWidened,
    /// A backup or a copy is unfinished, or does not say which access rules apply.
    BackupIncomplete,
}

/// A code or a subcode, as users see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CodeInfo {
    /// The stable name, in UPPER_SNAKE_CASE.
    pub name: &'static str,
    /// The kind.
    pub kind: Kind,
    /// A short description of the error.
    pub meaning: &'static str,
    /// Advice on how to resolve the error.
    pub remedy: &'static str,
}

impl Subcode {
    /// The detail of an error that holds the name of its subcode.
    pub const DETAIL: &'static str = "code";
    const ALL: [Subcode; 12] = [
        Subcode::TransactionConflict,
        Subcode::EntityNotFound,
        Subcode::ReferenceNotFound,
        Subcode::EntityReferenced,
        Subcode::NestedCommit,
        Subcode::RevertConflict,
        Subcode::NotRevertible,
        Subcode::StrictWarning,
        Subcode::TruncatedRead,
        Subcode::CallConflict,
        Subcode::AccessWidened,
        Subcode::BackupIncomplete,
    ];

    /// Looks up a subcode by its stable name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Subcode> {
        Subcode::ALL.into_iter().find(|subcode| subcode.info().name == name)
    }

    /// The code that it refines.
    #[must_use]
    pub fn code(self) -> Code {
        match self {
            Subcode::TransactionConflict | Subcode::RevertConflict => Code::CasFailed,
            Subcode::EntityNotFound => Code::NotAnEntity,
            Subcode::ReferenceNotFound | Subcode::EntityReferenced => Code::EntityAttr,
            Subcode::NestedCommit
            | Subcode::NotRevertible
            | Subcode::StrictWarning
            | Subcode::TruncatedRead
            | Subcode::AccessWidened
            | Subcode::BackupIncomplete => Code::InvalidArgument,
            Subcode::CallConflict => Code::DatomsConflict,
        }
    }

    pub(super) fn info(self) -> CodeInfo {
        DESCRIPTIONS[self as usize]
    }
}

/// The description of each subcode, in the order of the variants.
const DESCRIPTIONS: [CodeInfo; Subcode::ALL.len()] = [
    CodeInfo {
        name: "TX_CONFLICT",
        kind: Kind::Conflict,
        meaning: "A serializable transaction cannot continue, because something that it has read has changed.",
        remedy: "Run the transaction again from its first read, with a new id. The client libraries do this until \
                 their timeout expires. If conflicts persist, read less data, or look it up by an indexed attribute.",
    },
    CodeInfo {
        name: "ENTITY_NOT_FOUND",
        kind: Kind::NotFound,
        meaning: "The entity that the transaction writes to, or the transaction that it reverts, does not exist.",
        remedy: "Check the identifier. To create an entity, write a map with a tempid. To bring a deleted one back, revert its deletion, or add `[:db/revive e]` to the transaction.",
    },
    CodeInfo {
        name: "REFERENCE_NOT_FOUND",
        kind: Kind::Conflict,
        meaning: "A checked reference points to an entity that does not exist, or is not of the required kind.",
        remedy: "Check the identifier, or create the target in the same transaction. It may have been deleted.",
    },
    CodeInfo {
        name: "ENTITY_REFERENCED",
        kind: Kind::Conflict,
        meaning: "The transaction deletes an entity, or removes its identifying attribute, while a checked \
                  reference points to it.",
        remedy: "Delete or change the referring entities first, or in the same transaction.",
    },
    CodeInfo {
        name: "NESTED_COMMIT",
        kind: Kind::Incorrect,
        meaning: "A serializable transaction conflicts with a commit that its own function has made.",
        remedy: "Write through the transaction's handle, and pass it to the functions that you call. The inner \
                 commit remains, and the transaction's own writes are not committed.",
    },
    CodeInfo {
        name: "REVERT_CONFLICT",
        kind: Kind::Conflict,
        meaning: "A transaction cannot be reverted, because later transactions have changed its facts or its \
                  entities.",
        remedy: "The message names the facts. Revert the later transactions first, newest first, or write the \
                 changes that you want in an ordinary transaction.",
    },
    CodeInfo {
        name: "NOT_REVERTIBLE",
        kind: Kind::Incorrect,
        meaning: "A transaction cannot be reverted completely, for example because it changed the schema or a \
                  part of it has been excised.",
        remedy: "Read the transaction with `annals log`, and write the changes that you want in an ordinary \
                 transaction.",
    },
    CodeInfo {
        name: "STRICT_WARNING",
        kind: Kind::Incorrect,
        meaning: "A read has a warning, and the client is in strict mode.",
        remedy: "Follow the hint. The detail `warning` has the code, which docs/pitfalls.md explains. If the \
                 read is correct, ignore that code.",
    },
    CodeInfo {
        name: "TRUNCATED_READ",
        kind: Kind::Incorrect,
        meaning: "A serializable transaction patches an attribute of which it has read only the first 1,000 values.",
        remedy: "The patch would retract the others. Pull the attribute with `:limit nil`, or change single \
                 values with `:db/add` and `:db/retract`.",
    },
    CodeInfo {
        name: "CALL_CONFLICT",
        kind: Kind::Incorrect,
        meaning: "A call of a stored function reads or changes what another part of the same transaction changes. \
                  All calls read the state before the transaction, so an update would be lost.",
        remedy: "Send each call as its own transaction. To commit them atomically, make each call a separate \
                 write of a serializable transaction, in which a write sees the earlier ones.",
    },
    CodeInfo {
        name: "ACCESS_WIDENED",
        kind: Kind::Incorrect,
        meaning: "The request would give a credential access that it does not name, for example by lifting a policy.",
        remedy: "The message names the grants. Change or remove them first, or confirm the change as the hint shows.",
    },
    CodeInfo {
        name: "BACKUP_INCOMPLETE",
        kind: Kind::Incorrect,
        meaning: "A backup or a copy is unfinished, or does not record the access rules that a restore needs.",
        remedy: "Repeat the command that wrote it. For a backup without access rules, specify the rules as the \
                 hint shows.",
    },
];

impl CodeInfo {
    /// All codes, followed by all subcodes.
    pub fn all() -> impl Iterator<Item = CodeInfo> {
        Code::ALL.iter().copied().map(CodeInfo::of).chain(Subcode::ALL.map(Subcode::info))
    }

    pub(super) fn of(code: Code) -> CodeInfo {
        CodeInfo { name: code.as_str(), kind: code.kind(), meaning: code.meaning(), remedy: code.remedy() }
    }
}
