//! How recent the state is that a client reads: read levels, and the tokens that carry a basis between processes.

use std::time::Duration;

use annals_wire::error::READ_TOKEN;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;

use crate::client::{Client, Read, millis};
use crate::session_basis::Floor;
use crate::{Code, Error, Result};

/// What a read is guaranteed to see. Every level includes the client's own writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadLevel {
    /// Everything that this client has written or read. It needs no transactor, and can miss the commits of others.
    Session,
    /// Every transaction that was acknowledged before the read. It needs a majority of the transactors.
    #[default]
    Linearizable,
    /// Every transaction that was acknowledged at least this long before the read.
    MaxStaleness(Duration),
}

impl Client {
    /// A client that reads at `level`. It shares the connections of this one, so it can be made for a single call.
    #[must_use]
    pub fn with_read_level(&self, level: ReadLevel) -> Client {
        Client { level, ..self.clone() }
    }

    /// A token for the latest state of `database` that this client has written or read, for [`Client::at_least`] in
    /// another process. It is valid in a cookie, and empty if there is no such state.
    #[must_use]
    pub fn read_token(&self, database: &str) -> String {
        self.shared.basis.of(database).map(|position| position.to_string()).unwrap_or_default()
    }

    /// A client whose reads also see the state of a [`Client::read_token`]. An empty token requires nothing. If a
    /// restore has lost that state, reads see the current one, and [`Client::follow`] from a t fails.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the token is malformed.
    pub fn at_least(&self, token: &str) -> Result<Client> {
        if token.is_empty() {
            return Ok(self.clone());
        }
        let required = parse_token(token)?;
        Ok(Client { required: Some(required.into()), ..self.clone() })
    }

    /// Records the state that `error` has shown, so that later reads see it at every level.
    pub(crate) fn note_failure(&self, database: &str, error: Error) -> Error {
        if let Some(position) = error.detail(READ_TOKEN).and_then(v1::Position::parse) {
            self.shared.basis.record_write(database, position, None);
        }
        error
    }

    /// The level of the next read, and the position that its t refers to. A request has only one level, so requirements
    /// that cannot be combined make it linearizable.
    pub(crate) fn level_for(&self, database: &str) -> (Option<Level>, v1::Position) {
        let seen = self.shared.basis.of(database);
        let level = match (self.level, self.required.as_deref(), &seen) {
            (ReadLevel::Session, None, _) => Some(Level::AtLeastT(seen.as_ref().map_or(0, |seen| seen.t))),
            (ReadLevel::Session, Some(required), Some(seen)) if seen.incarnation == required.incarnation => {
                Some(Level::AtLeastT(seen.t.max(required.t)))
            }
            (ReadLevel::MaxStaleness(bound), None, _) => {
                Some(Level::MaxStalenessMs(millis(bound.min(self.shared.basis.since_write(database)))))
            }
            _ => Some(Level::Linearizable(v1::LinearizableRead {})),
        };
        let required = self.required.as_deref().filter(|required| level == Some(Level::AtLeastT(required.t)));
        (level, required.cloned().or(seen).unwrap_or_default())
    }

    /// The positions that `read` includes unless they are lost, if it guarantees that. They must be taken before the
    /// request is built, or a concurrent write would look lost.
    pub(crate) fn floor_of(&self, database: &str, read: &Read) -> Option<Floor> {
        let is_current = read.with.basis_t.is_none() && self.transaction.is_none();
        self.floor(database).filter(|_| is_current)
    }

    /// Like [`Client::floor_of`], for any read of the current state.
    pub(crate) fn floor(&self, database: &str) -> Option<Floor> {
        self.shared.basis.floor(database).filter(|_| !matches!(self.level, ReadLevel::MaxStaleness(_)))
    }
}

/// Reads a read token, or a position of the change feed, which has the same form.
pub(crate) fn parse_token(token: &str) -> Result<v1::Position> {
    v1::Position::parse(token).ok_or_else(|| {
        Error::new(Code::InvalidArgument, "the read token or position is malformed")
            .hint("pass a read token or the position of a transaction unchanged")
    })
}
