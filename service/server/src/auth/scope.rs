//! The databases that a request can access.
//!
//! An operation checks every database name in a request against the scope before it looks the name up, so that a
//! rejection does not reveal which databases exist.

use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_transport::auth::identity::Role;
use annals_transport::context::note_database;

use super::caller::{Caller, missing_caller};
use super::principal::{Credential, Principal};

/// The maximum number of the caller's databases that an error lists.
const LISTED_DATABASES: usize = 32;

/// The databases that a request can access: all of them, or those for which its caller has the route's role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope(Databases);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Databases {
    All,
    Granted(Arc<Principal>, Role),
    /// The request has no caller.
    None,
}

impl Scope {
    /// All databases.
    #[must_use]
    pub fn all() -> Self {
        Self(Databases::All)
    }

    pub(super) fn limited(principal: Arc<Principal>, role: Role) -> Self {
        Self(Databases::Granted(principal, role))
    }

    /// The scope of a request's caller. It is empty if the request has none; [`Caller::of`] reports that as an error.
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        Caller::of(request).map_or(Self(Databases::None), |caller| caller.scope().clone())
    }

    /// Whether the request can access `database`, or see it in a listing.
    #[must_use]
    pub fn includes(&self, database: &str) -> bool {
        match &self.0 {
            Databases::All => true,
            Databases::Granted(principal, role) => principal.has_for(*role, database),
            Databases::None => false,
        }
    }

    /// Checks that the request can access `database`.
    ///
    /// # Errors
    /// [`Code::RoleMissing`] if it cannot; [`Code::Unauthenticated`] if it has no caller.
    pub fn check(&self, database: &str) -> Result<(), Error> {
        note_database(database);
        match &self.0 {
            Databases::Granted(principal, role) if !principal.has_for(*role, database) => {
                let extent = format!(" for the database {database:?}");
                let hint = remedy(principal, *role, Some(database));
                Err(role_missing(principal, *role, &extent).hint(hint).with("database", database))
            }
            Databases::All | Databases::Granted(..) => Ok(()),
            Databases::None => Err(missing_caller()),
        }
    }
}

/// The error for a principal that lacks `role`. `extent` says for which databases the role is needed.
pub(super) fn role_missing(principal: &Principal, role: Role, extent: &str) -> Error {
    let actual = match principal.role() {
        Some(actual) => format!("the role {}", actual.as_str()),
        None => "no role in this cluster".to_owned(),
    };
    let databases: Vec<&str> = principal.rights.databases(role).take(LISTED_DATABASES).collect();
    let actual_extent = match databases.is_empty() {
        true => String::new(),
        false => format!(" for {}", databases.join(", ")),
    };
    let policy = match (principal.has_policy(), principal.rights.is_restricted) {
        (true, _) => ", restricted by a policy",
        (false, true) => ", because a certificate that has had a policy has only its grants",
        (false, false) => "",
    };
    let (needed, name) = (role.as_str(), &principal.name);
    let message =
        format!("this request needs the role {needed}{extent}; {name} has {actual}{actual_extent}{policy}");
    Error::new(Code::RoleMissing, message)
        .hint(remedy(principal, role, None))
        .with("role", needed)
        .with("has", principal.role().map_or("none", Role::as_str))
}

/// How `principal` can get `role` for `database`, or for all databases.
pub(super) fn remedy(principal: &Principal, role: Role, database: Option<&str>) -> String {
    let flag = match database {
        Some(database) => format!(" --database {database}"),
        None if role >= Role::Admin => String::new(),
        None => " --database '*'".to_owned(),
    };
    let (id, name) = (principal.id(), role.as_str());
    let reused = principal.rights.reused_names.iter().find(|reused| database.is_none_or(|it| it == *reused));
    if let Some(reused) = reused
        && role != Role::Node
        && !principal.rights.is_restricted
    {
        return format!(
            "the certificate may be for an earlier database called {reused}; issue a new one with \
             `annals cert client`, or add a grant with \
             `annals access grant create NAME --principal {id} --role {name} --database {reused}`"
        );
    }
    match principal.credential {
        _ if role == Role::Node => "only transactors and peer servers can make this request".to_owned(),
        Credential::Pair { .. } => {
            "a key pair has a fixed role on the served databases; use an access key or a certificate"
                .to_owned()
        }
        Credential::Certificate { .. } if !principal.rights.is_restricted => {
            format!("use a certificate with that role: `annals cert client NAME --role {name}{flag}`")
        }
        _ => format!(
            "`annals access whoami` shows your grants; an administrator can add one with \
             `annals access grant create NAME --principal {id} --role {name}{flag}`"
        ),
    }
}
