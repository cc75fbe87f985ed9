//! The configuration of the audit log, which records who did what. See docs/access.md.
//!
//! A process passes an [`Audit`] to its server, whose middleware writes the records. Handlers add what only they know,
//! with [`note_changes`] and the `note_` functions of [`context`](annals_transport::context).

use std::path::PathBuf;

use annals_edn::{Code, Error};
use annals_transport::auth::keys;
use annals_transport::context::{NotedChange, note};
use annals_transport::secrets;
use annals_transport::settings::Settings;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::{self, AccessRole};
use serde::Deserialize;

pub use crate::telemetry::audit::{Audit, AuditLevel, LiveAudit};

/// The description of a change is cut off after this many characters.
const MAX_CHANGE_CHARS: usize = 1 << 10;
/// The same for a predicate, a condition or the name of a function. No valid predicate is longer.
const MAX_DETAIL_CHARS: usize = 4 << 10;
/// The maximum number of conditions, and of functions, that a record lists.
const MAX_LISTED: usize = 64;

/// The `[audit]` table of a server's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditConfig {
    /// Which requests are recorded.
    pub level: AuditLevel,
    /// The file that records are appended to. Without one, they go to the server's log.
    pub file: Option<PathBuf>,
}

impl AuditConfig {
    /// Resolves a relative path against the directory of the configuration file.
    pub fn resolve_paths(&mut self, settings: &Settings) {
        if let Some(file) = &mut self.file {
            settings.resolve_path("audit.file", file);
        }
    }
}

impl Audit {
    /// Opens the audit log.
    ///
    /// # Errors
    /// [`Code::Config`] if the file cannot be opened for appending.
    pub fn new(config: &AuditConfig) -> Result<Self, Error> {
        Self::open(config.level, config.file.as_deref()).map_err(|error| {
            let file = config.file.clone().unwrap_or_default();
            Error::new(Code::Config, format!("cannot open the audit file {}: {error}", file.display()))
                .hint("set audit.file to a file in an existing directory that this process can write to")
                .with("field", "audit.file")
        })
    }
}

/// Gives each of `changes` its own audit record in the current request. Hashes, secrets and the claims of keys are not
/// recorded.
pub fn note_changes(changes: &[v1::AccessChange]) {
    let changes = changes.iter().filter_map(|change| change.change.as_ref());
    note(|noted| noted.changes = changes.map(fields).collect());
}

/// Records which of the changes of [`note_changes`] had an effect.
pub fn note_effects(response: &v1::UpdateAccessResponse) {
    note(|noted| noted.effects.clone_from(&response.changed));
}

fn fields(change: &Change) -> NotedChange {
    let cut = |text: &str| excerpt(text, MAX_DETAIL_CHARS);
    let description = excerpt(&describe(change), MAX_CHANGE_CHARS);
    let mut fields = NotedChange { change: description, ..NotedChange::default() };
    match change {
        Change::CreateKey(key) => fields.key_id = keys::is_id(&key.id).then(|| key.id.clone()),
        Change::CreateGrant(grant) | Change::ReplaceGrant(grant) => {
            let when = grant.when.iter().take(MAX_LISTED);
            fields.when = when.map(|claim| cut(&format!("{} = {}", claim.name, claim.edn))).collect();
            if let Some(policy) = &grant.policy {
                (fields.read_policy, fields.write_policy) = (cut(&policy.read), cut(&policy.write));
                fields.functions = policy.functions.iter().take(MAX_LISTED).map(|name| cut(name)).collect();
            }
        }
        _ => {}
    }
    fields
}

/// The start of `text`, without any key. A change is noted before it is validated.
fn excerpt(text: &str, max_chars: usize) -> String {
    let start: String = text.chars().take(max_chars).collect();
    if secrets::has_key(text) { secrets::without(&start, &start) } else { start }
}

fn describe(change: &Change) -> String {
    match change {
        Change::CreateKey(key) => format!("create key {} for {}", key.name, key.principal),
        Change::RevokeKey(name) => format!("revoke key {name}"),
        Change::CreateGrant(grant) => format!("create grant {}", describe_grant(grant)),
        Change::ReplaceGrant(grant) => format!("replace grant {}", describe_grant(grant)),
        Change::RemoveGrant(name) => format!("remove grant {name}"),
        Change::RevokeCertificate(certificate) => format!("revoke certificate {}", certificate.serial),
        Change::RestrictCertificate(principal) => format!("restrict {principal} to its grants"),
        Change::RecordRestore(_) => "record a restore of all databases".to_owned(),
        Change::MergeNameHistory(history) => format!("merge history of name {}", history.name),
        Change::TokenSecret(_) => "rotate token secret".to_owned(),
    }
}

fn describe_grant(grant: &v1::Grant) -> String {
    let role = match grant.role() {
        AccessRole::Unspecified => "no role",
        AccessRole::Reader => "reader",
        AccessRole::Writer => "writer",
        AccessRole::Admin => "admin",
    };
    let databases = if grant.databases.is_empty() { "all databases" } else { &grant.databases.join(",") };
    let conditions = if grant.when.is_empty() { "" } else { " with conditions" };
    let policy = if grant.policy.is_some() { " with a policy" } else { "" };
    format!("{} for {}{conditions}: {role} on {databases}{policy}", grant.name, grant.principal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noted_change_has_no_key() {
        let key = keys::generate("app", "key:app", 0).0;
        let when = vec![v1::Claim { name: "a".to_owned(), edn: format!("{key:?}") }];
        let grant =
            v1::Grant { name: "g".to_owned(), principal: format!("key:{key}"), when, ..Default::default() };
        let noted = fields(&Change::CreateGrant(grant));
        assert!(noted.change.starts_with("create grant g for key:annals_(not shown)"), "{}", noted.change);
        assert!(!format!("{} {:?}", noted.change, noted.when).contains(&key[24..]));
    }
}
