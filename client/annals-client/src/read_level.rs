//! How recent the state is that a client reads: read levels, and the tokens that carry a basis between processes.

use std::time::Duration;

use annals_wire::error::READ_TOKEN;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use tonic::codegen::Bytes;
use uuid::Uuid;

use crate::client::{Client, millis};
use crate::session_basis::Basis;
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
        let token = |basis: Basis| {
            Some(format!("{}.{}", Uuid::from_slice(&basis.incarnation).ok()?.simple(), basis.t))
        };
        self.shared.basis.of(database).and_then(token).unwrap_or_default()
    }

    /// A client whose reads also see the state of a [`Client::read_token`]. An empty token requires nothing.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the token is malformed.
    pub fn at_least(&self, token: &str) -> Result<Client> {
        if token.is_empty() {
            return Ok(self.clone());
        }
        let malformed = || {
            Error::new(Code::InvalidArgument, "the read token is malformed")
                .hint("pass the result of read_token unchanged")
        };
        let required = parse_token(token).ok_or_else(malformed)?;
        Ok(Client { required: Some(required.into()), ..self.clone() })
    }

    /// Records the state that `error` has shown, so that later reads see it at every level.
    pub(crate) fn note_failure(&self, database: &str, error: Error) -> Error {
        if let Some(Basis { incarnation, t }) = error.detail(READ_TOKEN).and_then(parse_token) {
            self.shared.basis.record_write(database, &incarnation, t);
        }
        error
    }

    /// The level of the next read, and the incarnation that its t refers to. A request has only one level, so requirements
    /// that cannot be combined make it linearizable.
    pub(crate) fn level_for(&self, database: &str) -> (Option<Level>, Bytes) {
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
        (level, seen.unwrap_or_default().incarnation)
    }
}

fn parse_token(token: &str) -> Option<Basis> {
    let (incarnation, t) = token.split_once('.')?;
    let incarnation = Bytes::copy_from_slice(Uuid::try_parse(incarnation).ok()?.as_bytes());
    Some(Basis { incarnation, t: t.parse().ok()? })
}
