//! `annals access key create` and `revoke`.
//!
//! A key is generated here, and only its hash is sent. A retried request is therefore identical, and has no further
//! effect.

use annals_client::{Client, Code, Error};
use annals_operations::clock::now_ms;
use annals_operations::failure::Failure;
use annals_server::auth::widening::are_equivalent;
use annals_transport::auth::keys::generate;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::{grants, listing, not_found, update};
use crate::args::KeyArguments;
use crate::output::{line, note};

pub async fn create(client: &Client, arguments: KeyArguments) -> Result<(), Failure> {
    let KeyArguments { name, role, like, expires, claim, rights } = arguments;
    let principal = format!("key:{name}");
    let grant = role.map(|role| grants::of(&principal, &principal, role, rights)).transpose()?;
    let (secret, mut key) = generate(&name, &principal, now_ms());
    let rules = client.list_access().await?;
    key.claims = claim;
    match &like {
        Some(like) => inherit(&mut key, named(&rules, like)?),
        None => check_unused(&rules, &key).and_then(|()| check_no_grants(&rules, grant.as_ref()))?,
    }
    key.expires_ms = expires.unwrap_or(key.expires_ms);
    let lifetime = match key.expires_ms {
        0 => "does not expire".to_owned(),
        ms => format!("expires at {}", annals_formats::instant_text(ms)),
    };
    let created =
        format!("created the key {name} for {}; it {lifetime}, and is shown only once", key.principal);
    let changes = [Change::CreateKey(key)].into_iter().chain(grant.clone().map(Change::CreateGrant));
    update(client, changes.collect()).await?;
    note(created);
    line(secret)?;
    if let Some(grant) = &grant {
        grants::warn_of_missing(client, grant).await;
    }
    Ok(())
}

fn named<'a>(rules: &'a v1::AccessRules, name: &str) -> Result<&'a v1::AccessKey, Error> {
    let key = rules.keys.iter().find(|key| key.name == name);
    key.ok_or_else(|| not_found("key", name, rules.keys.iter().map(|key| key.name.as_str())))
}

/// Gives `key` the principal, the claims and the lifetime of `model`.
fn inherit(key: &mut v1::AccessKey, model: &v1::AccessKey) {
    key.principal.clone_from(&model.principal);
    key.claims.clone_from(&model.claims);
    if model.expires_ms != 0 {
        let expires_ms = key.created_ms.saturating_add(model.expires_ms.saturating_sub(model.created_ms));
        // Whole seconds, but never 0, which means no expiry.
        key.expires_ms = (expires_ms - expires_ms % 1000).max(1);
    }
}

/// Rejects a name whose principal lives on in a rotated key. The new key would share its grants.
fn check_unused(rules: &v1::AccessRules, key: &v1::AccessKey) -> Result<(), Error> {
    let Some(other) = rules.keys.iter().find(|other| other.principal == key.principal) else { return Ok(()) };
    let message = match other.name == key.name {
        true => format!("a key named {} already exists", key.name),
        false => format!("the principal {} already belongs to the key {}", key.principal, other.name),
    };
    Err(Error::new(Code::AccessExists, message)
        .hint(format!("choose another name; to rotate the existing key, also specify --like {}", other.name)))
}

/// Rejects a new key that would have more rights than its own grant gives it.
fn check_no_grants(rules: &v1::AccessRules, own: Option<&v1::Grant>) -> Result<(), Error> {
    let Some(own) = own else { return Ok(()) };
    let is_other = |grant: &&v1::Grant| grant.principal == own.principal && !are_equivalent(grant, own);
    let Some(other) = rules.grants.iter().find(is_other) else { return Ok(()) };
    let message =
        format!("the key would also have the existing grant {}: {}", other.name, listing::rights(other));
    Err(Error::new(Code::AccessWidened, message)
        .hint("choose another name, or remove that grant and create it again after the key"))
}

pub async fn revoke(client: &Client, name: &str) -> Result<(), Failure> {
    let rules = client.list_access().await?;
    let listed = named(&rules, name);
    // The request has no effect if it is a retry, and the list may be older than the key.
    if name.starts_with("annals_") && listed.is_err()
        || update(client, vec![Change::RevokeKey(name.to_owned())]).await? == 0
    {
        listed?;
    }
    note(format_args!("revoked the key {name}"));
    Ok(())
}
