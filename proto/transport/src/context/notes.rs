//! What the handlers of a request find out for its audit record: the caller, the databases and the result.
//!
//! Each function writes to the notes of the request that the thread is working on. It does nothing outside a request,
//! or if the request has no notes because the audit log is off.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Serialize;

/// Further databases of one request are not noted.
const MAX_NOTED_DATABASES: usize = 16;
/// The length of the longest valid database name. An invalid one can be as long as the request.
const MAX_NOTED_NAME_BYTES: usize = 128;

thread_local! {
    pub(super) static NOTES: RefCell<Option<Notes>> = const { RefCell::new(None) };
}

/// An authenticated party, as the audit log names it.
pub trait Party: Send + Sync + 'static {
    /// The principal, such as `key:shop`.
    fn principal_id(&self) -> &str;
    /// The kind of credential, and which one it is. Never a secret.
    fn credential_name(&self) -> String;
}

/// The notes of one request. Clones share them.
#[derive(Clone, Default)]
pub struct Notes(Arc<Mutex<Noted>>);

/// The contents of [`Notes`].
#[derive(Clone, Default)]
pub struct Noted {
    /// The original client, also if the request was forwarded.
    pub caller: Option<Arc<dyn Party>>,
    /// The databases that the request names.
    pub databases: Vec<String>,
    /// The t of the transaction that the request committed.
    pub t: Option<u64>,
    /// The id in an access key that was rejected.
    pub key_id: Option<String>,
    /// Whether that key was revoked, which is not disclosed to the caller.
    pub is_revoked: bool,
    /// Whether the request was served although the access rules were stale.
    pub has_stale_rules: bool,
    /// The query id or request id of the queries that the request cancels.
    pub query_id: Option<String>,
    /// The requested changes to the access rules.
    pub changes: Vec<NotedChange>,
    /// Whether each of them had an effect. Empty unless the request succeeded.
    pub effects: Vec<bool>,
}

/// One change to the access rules, as fields of its audit record.
#[derive(Clone, Default, Serialize)]
pub struct NotedChange {
    /// A description without secrets.
    pub change: String,
    /// The id of a new key.
    #[serde(skip)]
    pub key_id: Option<String>,
    /// The conditions of a grant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub when: Vec<String>,
    /// Its read predicate.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub read_policy: String,
    /// Its write predicate.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub write_policy: String,
    /// The functions that its policy allows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<String>,
}

impl Notes {
    /// Locks the contents.
    pub fn lock(&self) -> MutexGuard<'_, Noted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Separate notes that start with the contents of these.
    pub fn fork(&self) -> Self {
        Self(Arc::new(Mutex::new(self.lock().clone())))
    }
}

impl fmt::Debug for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Notes")
    }
}

/// Notes who made the current request. The last call wins.
pub fn note_caller<P: Party>(caller: &Arc<P>) {
    note(|noted| noted.caller = Some(caller.clone()));
}

/// Notes for the audit log that the current request names the database `name`.
pub fn note_database(name: &str) {
    note(|noted| {
        let end = (0..=MAX_NOTED_NAME_BYTES.min(name.len())).rfind(|at| name.is_char_boundary(*at));
        let name = &name[..end.unwrap_or(0)];
        if noted.databases.len() < MAX_NOTED_DATABASES && !noted.databases.iter().any(|known| known == name) {
            noted.databases.push(name.to_owned());
        }
    });
}

/// Notes for the audit log that the current request has committed the transaction `t`.
pub fn note_t(t: u64) {
    note(|noted| noted.t = Some(t));
}

/// Notes for the audit log that the current request cancels the queries with this query id or request id.
pub fn note_query(id: &str) {
    note(|noted| noted.query_id = Some(id.to_owned()));
}

/// Changes the notes of the current request, if it has any.
pub fn note(write: impl FnOnce(&mut Noted)) {
    NOTES.with_borrow(|notes| notes.as_ref().map(|notes| write(&mut notes.lock())));
}
