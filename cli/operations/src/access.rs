//! The access rules as a JSON file, for `annals access export` and `import` and for backups.
//!
//! Unknown fields are rejected, because a misspelled `policy` or `when` would widen a grant. The whole file is
//! validated before anything is sent. Until cluster version 6 is finalized, the file has the format of the previous
//! release.

use std::collections::{HashMap, HashSet};
use std::io::Read;
use std::path::Path;

use annals_client::{Client, Code, Error, ReadLevel};
use annals_edn::counted;
use annals_server::auth::check_change;
use annals_server::auth::widening::{RESTRICTIONS_VERSION, Transition, with_wildcard};
use annals_transport::auth::serial::serial_of;
use annals_wire::v1::access_change::Change;
use annals_wire::{Message, v1};
use serde::{Deserialize, Serialize};

use crate::failure::{Failure, prefixed};
use crate::report::note;

/// The format of a file from a cluster that records deletions.
const FORMAT: u32 = 2;
/// The format of a file from a cluster of an earlier version.
const FORMAT_WITHOUT_DELETIONS: u32 = 1;
/// A request is complete once its changes have this size.
pub const BATCH_BYTES: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rules {
    format: u32,
    #[serde(default)]
    keys: Vec<Key>,
    #[serde(default)]
    grants: Vec<Grant>,
    #[serde(default)]
    revoked_certificates: Vec<Revoked>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    restricted_certificates: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    name_histories: Vec<NameHistory>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NameHistory {
    name: String,
    sources: Vec<String>,
    /// In hexadecimal. Only those of a deleted database, because a restore gives the others new ones.
    incarnations: Vec<String>,
    deleted_ms: i64,
    reused_ms: i64,
    creator: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Key {
    name: String,
    id: String,
    /// In hexadecimal.
    sha256: String,
    principal: String,
    created_ms: i64,
    expires_ms: i64,
    #[serde(default)]
    claims: Vec<Claim>,
}

/// A grant as JSON.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    name: String,
    principal: String,
    #[serde(default)]
    when: Vec<Claim>,
    role: String,
    /// Required, because an empty list stands for all databases.
    databases: Vec<String>,
    policy: Option<Policy>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deleted_databases: Vec<FormerDatabase>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FormerDatabase {
    name: String,
    /// In hexadecimal. Empty if it is unknown.
    incarnation: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Policy {
    read: String,
    #[serde(default)]
    write: String,
    #[serde(default)]
    functions: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    name: String,
    edn: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Revoked {
    serial: String,
    #[serde(default)]
    note: String,
    #[serde(default)]
    revoked_ms: i64,
}

/// Durably writes `rules` to a file that only its owner can read. An existing file must be empty or have the same rules.
#[cfg(feature = "stores")]
pub fn save(rules: v1::AccessRules, file: &Path) -> Result<(), Error> {
    use std::io::Write;

    let text = to_json(rules) + "\n";
    let is_replaceable = |old: Vec<u8>| old.is_empty() || old == text.as_bytes();
    if file.symlink_metadata().is_ok_and(|it| !it.is_file() || !std::fs::read(file).is_ok_and(is_replaceable))
    {
        let message = format!("{} already exists, and does not have these access rules", file.display());
        return Err(Error::new(Code::InvalidArgument, message).hint("specify a new file"));
    }
    let write = || {
        let path = std::path::absolute(file)?;
        let directory = path.parent().unwrap_or(&path);
        // A temporary file has the mode 0600.
        let mut draft = tempfile::NamedTempFile::new_in(directory)?;
        draft.write_all(text.as_bytes())?;
        draft.as_file().sync_all()?;
        draft.persist(&path)?;
        std::fs::File::open(directory)?.sync_all()
    };
    write().map_err(|error| annals_store::trouble(file, &error))
}

/// Whether a cluster has no rules, apart from the histories of its names.
#[cfg(feature = "stores")]
pub fn is_empty(rules: &v1::AccessRules) -> bool {
    let v1::AccessRules { keys, grants, revoked_certificates, restricted_certificates, .. } = rules;
    keys.is_empty()
        && grants.is_empty()
        && revoked_certificates.is_empty()
        && restricted_certificates.is_empty()
}

/// The text of an export.
pub fn to_json(rules: v1::AccessRules) -> String {
    let format = if rules.cluster_version < RESTRICTIONS_VERSION { FORMAT_WITHOUT_DELETIONS } else { FORMAT };
    let v1::AccessRules {
        keys, grants, revoked_certificates, restricted_certificates, name_histories, ..
    } = rules;
    let revoked = |v1::RevokedCertificate { serial, note, revoked_ms }| Revoked { serial, note, revoked_ms };
    let rules = Rules {
        format,
        keys: keys.into_iter().map(Key::from).collect(),
        grants: grants.into_iter().map(Grant::from).collect(),
        revoked_certificates: revoked_certificates.into_iter().map(revoked).collect(),
        restricted_certificates,
        name_histories: name_histories.into_iter().filter_map(NameHistory::of).collect(),
    };
    serde_json::to_string_pretty(&rules).expect("the rules are plain data")
}

/// Adds the rules of the export in `file`, which may lift the policies of the grants in `lift`.
pub async fn import_lifting(client: &Client, file: &Path, lift: Vec<String>) -> Result<(), Failure> {
    let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    let rules = read(file).and_then(parse).map_err(|error| prefixed(&name, &error))?;
    add(client, &name, rules, lift).await
}

/// Adds the rules of an export, which errors refer to as `name`.
#[cfg(feature = "stores")]
pub async fn import_text(client: &Client, name: &str, bytes: Vec<u8>) -> Result<(), Failure> {
    add(client, name, parse(bytes).map_err(|error| prefixed(name, &error))?, Vec::new()).await
}

async fn add(client: &Client, name: &str, mut rules: Rules, mut lift: Vec<String>) -> Result<(), Failure> {
    if let Some(own) = own_serial(client).await?
        && rules.revoked_certificates.iter().any(|revoked| revoked.serial == own)
    {
        let message = format!("{name} revokes the certificate {own}, which this command is using");
        return Err(Error::new(Code::InvalidArgument, message).hint("use another admin credential").into());
    }
    if rules.format == FORMAT_WITHOUT_DELETIONS {
        rules.mark_missing(
            &client
                .with_read_level(ReadLevel::Session)
                .list_databases()
                .await?
                .into_iter()
                .map(|it| it.name)
                .collect(),
        );
    }
    let mut changes = rules.changes().map_err(|error| prefixed(name, &error))?;
    let current = client.list_access().await?;
    lift.extend(reconcile(&mut changes, &current.grants));
    check_lifts(&current, &changes, &lift)?;
    let (total, mut added) = (changes.len(), 0);
    for batch in batches(changes) {
        let response = client.update_access_lifting(batch, &lift).await.inspect_err(|_| {
            if added > 0 {
                note(format_args!("added {added} of {total} entries; run the command again to continue"));
            }
        })?;
        added += response.changed.into_iter().filter(|changed| *changed).count();
    }
    note(format_args!("added {}; {} already existed", counted(added, "entry"), total - added));
    Ok(())
}

/// Keeps `changes` from confirming the `existing` grants of deleted databases. Returns the policies that the import may
/// lift: those that it creates, if its own grants override them, as they did in the cluster that it is from.
fn reconcile(changes: &mut [Change], existing: &[v1::Grant]) -> Vec<String> {
    let existing: HashMap<&str, &v1::Grant> = existing.iter().map(|it| (it.name.as_str(), it)).collect();
    for change in changes.iter_mut() {
        if let Change::CreateGrant(grant) = change
            && let Some(old) = existing.get(grant.name.as_str())
            && old.databases == grant.databases
        {
            grant.deleted_databases.clone_from(&old.deleted_databases);
        }
    }
    let lifts = Transition::new([], &*changes).lifts();
    let names = lifts.iter().map(|lift| lift.restricted.name.as_str());
    names.filter(|name| !existing.contains_key(name)).map(str::to_owned).collect()
}

/// The name of a role on the command line, or `None` for no role.
pub fn role_name(role: v1::AccessRole) -> Option<&'static str> {
    match role {
        v1::AccessRole::Unspecified => None,
        v1::AccessRole::Reader => Some("reader"),
        v1::AccessRole::Writer => Some("writer"),
        v1::AccessRole::Admin => Some("admin"),
    }
}

/// The serial number of the certificate that `client` presents, if any.
pub async fn own_serial(client: &Client) -> Result<Option<String>, Error> {
    Ok(annals_client::internal::own_credential(client)
        .await?
        .strip_prefix("certificate ")
        .and_then(serial_of))
}

/// Checks what the leader checks, as long as it may be of a release that does not.
pub fn check_lifts(current: &v1::AccessRules, changes: &[Change], lift: &[String]) -> Result<(), Error> {
    if current.cluster_version >= RESTRICTIONS_VERSION {
        return Ok(());
    }
    Transition::new(&current.grants, changes).check(lift, current.cluster_version)
}

/// Checks the form of one change.
pub fn validate(change: &Change) -> Result<(), Error> {
    check_change(&v1::AccessChange { change: Some(change.clone()) })
}

fn read(file: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = match file == Path::new("-") {
        true => std::io::stdin().read_to_end(&mut bytes),
        false => std::fs::File::open(file).and_then(|mut file| file.read_to_end(&mut bytes)),
    };
    read.map_err(|error| Error::new(Code::FileNotFound, error.to_string()))?;
    Ok(bytes)
}

fn parse(bytes: Vec<u8>) -> Result<Rules, Error> {
    let invalid = |message: String| {
        Error::new(Code::InvalidArgument, message).hint("specify a file that 'annals access export' wrote")
    };
    let decoded = annals_files::text::decode(bytes.into(), None)
        .map_err(|error| invalid(error.message().to_owned()))?;
    let rules: Rules = serde_json::from_str(&decoded.text).map_err(|error| invalid(error.to_string()))?;
    if ![FORMAT_WITHOUT_DELETIONS, FORMAT].contains(&rules.format) {
        return Err(invalid(format!(
            "the file has format {}, and this release reads at most {FORMAT}",
            rules.format
        )));
    }
    Ok(rules)
}

fn batches(changes: Vec<Change>) -> Vec<Vec<Change>> {
    let (mut batches, mut bytes) = (Vec::<Vec<Change>>::new(), 0);
    for change in changes {
        let size = v1::AccessChange { change: Some(change.clone()) }.encoded_len();
        match batches.last_mut().filter(|_| bytes < BATCH_BYTES) {
            Some(batch) => batch.push(change),
            None => {
                batches.push(vec![change]);
                bytes = 0;
            }
        }
        bytes += size;
    }
    batches
}

impl Rules {
    /// Marks each database of a grant as deleted unless it is among the `existing` ones. A restore under its name can
    /// then have the grant, but no other database.
    fn mark_missing(&mut self, existing: &HashSet<String>) {
        for Grant { databases, deleted_databases, .. } in &mut self.grants {
            for name in databases.iter().filter(|name| !name.ends_with('*') && !existing.contains(*name)) {
                if deleted_databases.iter().all(|former| former.name != *name) {
                    deleted_databases.push(FormerDatabase { name: name.clone(), incarnation: String::new() });
                }
            }
        }
    }

    /// Revocations come first and keys last, so that an interrupted import permits no more than a complete one. A grant
    /// precedes those that it overrides, so that the rest of such an import lifts no existing policy.
    fn changes(self) -> Result<Vec<Change>, Error> {
        let checked = |list: &str, index: usize, change: Result<Change, Error>| {
            let valid = change.and_then(|change| validate(&change).map(|()| change));
            valid.map_err(|error| prefixed(format!("entry {} of {list}", index + 1), &error))
        };
        let mut changes = Vec::new();
        for (index, Revoked { serial, note, revoked_ms }) in self.revoked_certificates.into_iter().enumerate()
        {
            let change = Change::RevokeCertificate(v1::RevokedCertificate { serial, note, revoked_ms });
            changes.push(checked("revoked_certificates", index, Ok(change))?);
        }
        for (index, principal) in self.restricted_certificates.into_iter().enumerate() {
            let change = Change::RestrictCertificate(principal);
            changes.push(checked("restricted_certificates", index, Ok(change))?);
        }
        for (index, history) in self.name_histories.into_iter().enumerate() {
            changes.push(checked("name_histories", index, history.change())?);
        }
        let mut grants: Vec<(usize, Grant)> = self.grants.into_iter().enumerate().collect();
        grants.sort_by_key(|(_, grant)| grant.policy.as_ref().map(|policy| !policy.write.is_empty()));
        for (index, grant) in grants {
            changes.push(checked("grants", index, grant.change())?);
        }
        for (index, key) in self.keys.into_iter().enumerate() {
            changes.push(checked("keys", index, key.change())?);
        }
        Ok(changes)
    }
}

impl Key {
    fn change(self) -> Result<Change, Error> {
        let Key { name, id, sha256, principal, created_ms, expires_ms, claims } = self;
        // A BLAKE3 hash has the same size, so its parser serves here.
        let hash = blake3::Hash::from_hex(sha256)
            .map_err(|_| Error::new(Code::InvalidArgument, "sha256 must be 64 hexadecimal digits"))?;
        let (sha256, claims) = (hash.as_bytes().to_vec().into(), to_wire(claims));
        Ok(Change::CreateKey(v1::AccessKey { name, id, sha256, principal, created_ms, expires_ms, claims }))
    }
}

impl From<v1::AccessKey> for Key {
    fn from(key: v1::AccessKey) -> Key {
        let v1::AccessKey { name, id, sha256, principal, created_ms, expires_ms, claims } = key;
        let sha256 = to_hex(&sha256);
        Key { name, id, sha256, principal, created_ms, expires_ms, claims: from_wire(claims) }
    }
}

impl Grant {
    fn change(self) -> Result<Change, Error> {
        let Grant { name, principal, when, role, databases, policy, deleted_databases } = self;
        let roles = [v1::AccessRole::Reader, v1::AccessRole::Writer, v1::AccessRole::Admin];
        let role =
            roles.into_iter().find(|known| role_name(*known) == Some(role.as_str())).ok_or_else(|| {
                Error::new(Code::InvalidArgument, format!("unknown role {role:?}"))
                    .hint("use reader, writer or admin")
            })?;
        let policy = policy.map(|Policy { read, write, functions }| v1::Policy { read, write, functions });
        let (role, when) = (role.into(), to_wire(when));
        let deleted_databases =
            deleted_databases.into_iter().map(FormerDatabase::parse).collect::<Result<_, _>>()?;
        let grant = v1::Grant { name, principal, when, role, databases, policy, deleted_databases };
        Ok(Change::CreateGrant(with_wildcard(grant)))
    }
}

impl FormerDatabase {
    fn parse(self) -> Result<v1::FormerDatabase, Error> {
        let incarnation = match self.incarnation.as_str() {
            "" => Vec::new(),
            digits => parse_incarnation(digits)?,
        };
        Ok(v1::FormerDatabase { name: self.name, incarnation: incarnation.into() })
    }
}

impl NameHistory {
    /// `None` if it restricts nothing.
    fn of(history: v1::NameHistory) -> Option<NameHistory> {
        let v1::NameHistory { name, sources, mut incarnations, deleted_ms, reused_ms, creator } = history;
        if deleted_ms == 0 {
            if sources.is_empty() && reused_ms == 0 {
                return None;
            }
            incarnations.clear();
        }
        let incarnations = incarnations.iter().map(|incarnation| to_hex(incarnation)).collect();
        Some(NameHistory { name, sources, incarnations, deleted_ms, reused_ms, creator })
    }

    fn change(self) -> Result<Change, Error> {
        let NameHistory { name, sources, incarnations, deleted_ms, reused_ms, creator } = self;
        let parsed = incarnations.iter().map(|digits| parse_incarnation(digits).map(Into::into));
        let incarnations = parsed.collect::<Result<_, _>>()?;
        let history = v1::NameHistory { name, sources, incarnations, deleted_ms, reused_ms, creator };
        Ok(Change::MergeNameHistory(history))
    }
}

fn parse_incarnation(digits: &str) -> Result<Vec<u8>, Error> {
    let number = u128::from_str_radix(digits, 16)
        .map_err(|_| Error::new(Code::InvalidArgument, "an incarnation must be 32 hexadecimal digits"))?;
    Ok(number.to_be_bytes().to_vec())
}

impl From<v1::Grant> for Grant {
    fn from(grant: v1::Grant) -> Grant {
        let role = role_name(grant.role()).unwrap_or("none").to_owned();
        let v1::Grant { name, principal, when, databases, policy, deleted_databases, .. } = grant;
        let former =
            |it: v1::FormerDatabase| FormerDatabase { name: it.name, incarnation: to_hex(&it.incarnation) };
        let deleted_databases = deleted_databases.into_iter().map(former).collect();
        let policy = policy.map(|v1::Policy { read, write, functions }| Policy { read, write, functions });
        Grant { name, principal, when: from_wire(when), role, databases, policy, deleted_databases }
    }
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn to_wire(claims: Vec<Claim>) -> Vec<v1::Claim> {
    claims.into_iter().map(|Claim { name, edn }| v1::Claim { name, edn }).collect()
}

fn from_wire(claims: Vec<v1::Claim>) -> Vec<Claim> {
    claims.into_iter().map(|v1::Claim { name, edn }| Claim { name, edn }).collect()
}
