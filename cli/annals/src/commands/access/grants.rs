//! `annals access grant create`, `confirm` and `remove`.

use std::time::Duration;

use annals_client::{Client, Code, Edn, Error, Read, ReadLevel};
use annals_edn::read_one;
use annals_operations::failure::Failure;
use annals_server::auth::widening::{are_equivalent, covers, with_wildcard, without_wildcard};
use annals_server::auth::{any_subject, read_predicate};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::{not_found, update, update_lifting};
use crate::args::{GrantArguments, GrantRole, RightsArguments};
use crate::output::note;

/// The time allowed for looking up what a grant refers to. The grant exists by then, whatever the result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of databases in which a policy for a prefix, or for all databases, is checked.
const MAX_CHECKED_DATABASES: usize = 8;
/// How often a peer server is asked about a new grant, which may not have reached it yet.
const CHECK_ATTEMPTS: usize = 10;
/// The pause between two attempts.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Finds the entity of a stored function, also by a former name.
const FUNCTION_QUERY: &str = "[:find ?e . :in $ ?ident :where [(entid $ ?ident) ?e] [?e :db/fn]]";

pub async fn create(client: &Client, arguments: GrantArguments) -> Result<(), Failure> {
    let GrantArguments { name, principal, role, when, rights, replace, lift } = arguments;
    if principal.contains('*') && any_subject(&principal).as_ref() != Some(&principal) {
        let message = format!(
            "invalid principal {principal:?}: only jwt:* is a wildcard, and jwt/ISSUER:* for a named issuer"
        );
        let hint = "name one principal, or use 'jwt:*' with --when CLAIM=VALUE";
        return Err(Error::new(Code::InvalidArgument, message).hint(hint).into());
    }
    let grant = v1::Grant { when, ..of(&name, &principal, role, rights)? };
    let change = if replace { Change::ReplaceGrant } else { Change::CreateGrant };
    update_lifting(client, vec![change(grant.clone())], &lift).await?;
    note(format_args!("granted {} to {principal}", super::listing::rights(&without_wildcard(grant.clone()))));
    if principal.starts_with("key:")
        && let Ok(Ok(rules)) = tokio::time::timeout(LOOKUP_TIMEOUT, client.list_access()).await
        && rules.keys.iter().all(|key| key.principal != principal)
    {
        note(format_args!("warning: no key has the principal {principal}"));
    }
    warn_of_missing(client, &grant).await;
    Ok(())
}

/// Builds a grant from the arguments of a command.
pub fn of(
    name: &str,
    principal: &str,
    role: GrantRole,
    rights: RightsArguments,
) -> Result<v1::Grant, Failure> {
    let RightsArguments { database, read_policy, write_policy, function } = rights;
    for call in read_policy.iter().chain(&write_policy) {
        read_predicate(call).map_err(|error| Failure::in_source(error, call))?;
    }
    let role = match role {
        GrantRole::Reader => v1::AccessRole::Reader,
        GrantRole::Writer => v1::AccessRole::Writer,
        GrantRole::Admin => v1::AccessRole::Admin,
    };
    let functions = function.iter().map(|name| name.trim_start_matches(':').to_owned()).collect();
    Ok(v1::Grant {
        name: name.to_owned(),
        principal: principal.to_owned(),
        when: Vec::new(),
        role: role.into(),
        databases: database,
        policy: read_policy.map(|read| v1::Policy {
            read,
            write: write_policy.unwrap_or_default(),
            functions,
        }),
        deleted_databases: Vec::new(),
    })
}

/// Lets the grants called `names` apply to the next database called `database`.
pub async fn confirm(client: &Client, names: &[String], database: &str) -> Result<(), Failure> {
    let grants = client.list_access().await?.grants;
    let mut changes = Vec::new();
    for name in names {
        let found = grants.iter().find(|grant| grant.name == *name).cloned();
        let mut grant =
            found.ok_or_else(|| not_found("grant", name, grants.iter().map(|grant| grant.name.as_str())))?;
        if !covers(&grant, database) {
            let message = format!("the grant {name} does not cover the database {database}");
            let hint = "'annals access grant list' shows its databases";
            return Err(Error::new(Code::InvalidArgument, message).hint(hint).into());
        }
        grant.deleted_databases.retain(|former| former.name != database);
        // Unlike a replacement, this fails if the grant has changed since it was listed.
        changes.push(Change::CreateGrant(with_wildcard(grant)));
    }
    update(client, changes).await?;
    note(format_args!("confirmed {} for the next database named {database}", names.join(", ")));
    Ok(())
}

pub async fn remove(client: &Client, name: &str) -> Result<(), Failure> {
    let grants = client.list_access().await?.grants;
    let was_listed = grants.iter().any(|grant| grant.name == name);
    // The request has no effect if it is a retry, and the list may be older than the grant.
    if update(client, vec![Change::RemoveGrant(name.to_owned())]).await? == 0 && !was_listed {
        return Err(not_found("grant", name, grants.iter().map(|grant| grant.name.as_str())).into());
    }
    note(format_args!("removed the grant {name}"));
    Ok(())
}

/// Warns of the databases, stored functions and claims that `grant` needs and that do not exist. They may be created
/// later.
pub async fn warn_of_missing(client: &Client, grant: &v1::Grant) {
    let functions = grant.policy.as_ref().map(functions_of).unwrap_or_default();
    let look_up = async {
        for database in grant.databases.iter().filter(|name| !name.ends_with('*')) {
            match client.sync(database, None, LOOKUP_TIMEOUT).await {
                Ok(_) if grant.policy.is_some() => {
                    let missing = missing_functions(client, database, &functions).await;
                    for function in &missing {
                        note(format_args!(
                            "warning: the database {database} has no stored function {function}; requests that need \
                             it fail"
                        ));
                    }
                    if missing.is_empty() {
                        warn_of_policy(client, database, grant).await;
                    }
                }
                Err(error) if error.code() == Code::DbNotFound => {
                    note(format_args!("warning: the database {database} was not found"));
                }
                _ => {}
            }
        }
        if grant.policy.is_some()
            && (grant.databases.is_empty() || grant.databases.iter().any(|name| name.ends_with('*')))
        {
            warn_of_matching(client, grant, &functions).await;
        }
    };
    if tokio::time::timeout(LOOKUP_TIMEOUT, look_up).await.is_err() && grant.policy.is_some() {
        note("warning: the policy could not be checked in time; run 'annals access check'");
    }
}

/// Checks a policy in the first databases that its grant covers without naming them, and that have its functions.
async fn warn_of_matching(client: &Client, grant: &v1::Grant, functions: &[String]) {
    let databases = client.with_read_level(ReadLevel::Session).list_databases().await.unwrap_or_default();
    let names = databases.iter().map(|database| &database.name);
    let matching = names.filter(|name| covers(grant, name) && !grant.databases.contains(name));
    for database in matching.take(MAX_CHECKED_DATABASES) {
        if client.sync(database, None, LOOKUP_TIMEOUT).await.is_ok()
            && missing_functions(client, database, functions).await.is_empty()
        {
            warn_of_policy(client, database, grant).await;
        }
    }
}

async fn missing_functions<'a>(client: &Client, database: &str, functions: &'a [String]) -> Vec<&'a str> {
    let mut missing = Vec::new();
    for function in functions {
        let ident = [format!(":{function}")];
        let found =
            async { client.query(database, FUNCTION_QUERY, &ident, &Read::default()).await?.answer().await };
        if found.await.is_ok_and(|entity| entity.is_nil()) {
            missing.push(function.as_str());
        }
    }
    missing
}

/// Warns of predicates that cannot be evaluated in `database`, have likely mistakes, or use a claim that the principal
/// lacks.
async fn warn_of_policy(client: &Client, database: &str, grant: &v1::Grant) {
    // The claims of a JWT are unknown, except that they satisfy the conditions of the grant.
    let is_jwt = any_subject(&grant.principal).is_some();
    let request = v1::CheckAccessRequest {
        principal: grant.principal.clone(),
        claims: if is_jwt { grant.when.clone() } else { Vec::new() },
        database: database.to_owned(),
        ..v1::CheckAccessRequest::default()
    };
    for _ in 0..CHECK_ATTEMPTS {
        if let Ok(checked) = client.check_access(&request).await
            && checked
                .grants
                .iter()
                .any(|applied| applied.name == grant.name && are_equivalent(applied, grant))
        {
            let is_problem = |text: &&String| {
                text.starts_with("warning: ")
                    || text.contains(" cannot be evaluated")
                    || !is_jwt && text.contains(" is always false")
            };
            for problem in checked.notes.iter().filter(is_problem) {
                let problem = problem.strip_prefix("warning: ").unwrap_or(problem);
                note(format_args!("warning: in the database {database}, {problem}"));
            }
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The stored functions that a policy names, without a colon.
fn functions_of(policy: &v1::Policy) -> Vec<String> {
    let name = |call: Edn| {
        let head = call.as_seq().and_then(<[Edn]>::first).unwrap_or(&call).to_string();
        head.trim_start_matches(':').to_owned()
    };
    let predicates = [&policy.read, &policy.write].into_iter().filter_map(|call| read_one(call).ok());
    let mut names: Vec<String> = predicates.map(name).chain(policy.functions.iter().cloned()).collect();
    // A name without a namespace is a built-in predicate, such as `=`.
    names.retain(|name| name.contains('/') && !name.starts_with("clojure."));
    names.dedup();
    names
}
