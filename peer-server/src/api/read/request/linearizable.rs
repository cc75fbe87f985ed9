//! The default read level, which includes every acknowledged transaction.

use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_peer::Database;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;

use super::{Resolver, level_of};
use crate::Result;

impl Resolver<'_> {
    /// Makes the databases in arguments, which cannot have a level, accept stale data if the `main` one does.
    pub(in crate::api::read) fn inherit_level(&mut self, main: Option<&v1::DatabaseValue>) {
        let level = match main.and_then(level_of) {
            Some(Level::AtLeastT(_)) => Level::AtLeastT(0),
            Some(bound @ Level::MaxStalenessMs(_)) => *bound,
            None | Some(Level::Linearizable(_) | Level::ExactlyT(_)) => return,
        };
        self.argument_level = Some(v1::ReadLevel { level: Some(level) });
    }

    /// The database once it includes every transaction that was acknowledged before the call.
    pub(crate) async fn latest(&self, name: &str) -> Result<Arc<Database>> {
        let peer = &self.api.peer;
        match peer.synced_now(name) {
            Some(database) => Ok(database),
            None => Box::pin(peer.synced(name, self.wait())).await.map_err(|error| match peer.is_written() {
                true => explain(error),
                false => error,
            }),
        }
    }
}

/// Makes the failure of a confirmation retryable, and names the way out.
fn explain(error: Error) -> Error {
    let missing = match error.code() {
        Code::Unreachable | Code::NotLeader | Code::Draining | Code::DeadlineExceeded => {
            "a majority of the transactors"
        }
        // Clients do not retry that code, because the t that they ask for may never exist. This one does.
        Code::BasisNotReached => "the latest commit",
        _ => return error,
    };
    let message = format!("a linearizable read needs {missing}: {}", error.message());
    Error::new(Code::Unreachable, message).hint(
        "to read possibly stale data, use the read level session: --read-level session in the command, \
         at_least_t in gRPC, or min_t over HTTP",
    )
}
