//! Which databases a call may name.
//!
//! Most certificates are for all databases, and their calls carry no scope. A caller with a role for some databases
//! only passes the door with a [`Scope`], and the service it calls holds it to that: every name in a request is checked
//! before it is looked up, so that a refusal does not tell what there is.

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::auth::identity::{Principal, Role};

/// The databases that a call may name: all, or those for which its caller has the role that the call needs.
#[derive(Clone, Debug, Default)]
pub struct Scope(Option<(Arc<Principal>, Role)>);

impl Scope {
    pub(crate) fn limited(caller: Arc<Principal>, role: Role) -> Self {
        Self(Some((caller, role)))
    }

    /// The scope of a call.
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or_default()
    }

    /// Whether the call may name `database`, and hear of it.
    #[must_use]
    pub fn includes(&self, database: &str) -> bool {
        self.0.as_ref().is_none_or(|(caller, role)| caller.has_for(*role, database))
    }

    /// # Errors
    /// [`Code::RoleMissing`] if the call may not name `database`.
    pub fn check(&self, database: &str) -> Result<(), Error> {
        match &self.0 {
            Some((caller, role)) if !caller.has_for(*role, database) => {
                let message =
                    format!("this call needs the role {} for the database {database:?}", role.as_str());
                Err(refusal(caller, *role, message).with("database", database))
            }
            _ => Ok(()),
        }
    }

    /// What tells things that are kept for this caller from those kept for others under the same `key`.
    #[must_use]
    pub fn own(&self, key: &[u8]) -> Vec<u8> {
        let caller = self.0.as_ref().map_or("", |(caller, _)| &caller.name);
        // No name has the byte 0.
        [caller.as_bytes(), &[0], key].concat()
    }
}

/// A refusal that says what the caller has in place of `role`.
pub(crate) fn refusal(caller: &Principal, role: Role, needs: String) -> Error {
    tracing::info!(principal = caller.name, role = role.as_str(), "call refused");
    let has = caller.role().map_or("none", Role::as_str);
    let databases: Vec<&str> = caller.databases(role).collect();
    let extent = match databases.is_empty() {
        true => String::new(),
        false => format!(" for {}", databases.join(", ")),
    };
    let has_in_words =
        if has == "none" { "no role in this cluster".to_owned() } else { format!("the role {has}") };
    Error::new(Code::RoleMissing, format!("{needs}; {} has {has_in_words}{extent}", caller.name))
        .hint("show a certificate with that role: `annals cert client NAME --role ROLE` makes one")
        .with("role", role.as_str())
        .with("has", has)
}
