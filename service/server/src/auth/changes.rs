//! Validation of a change to the access rules, before it is replicated.

use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_transport::auth::identity::{Role, check_database, check_name};
use annals_transport::auth::keys;
use annals_transport::auth::serial::serial_of;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::claims::{self, parse_claims};
use super::issuer;
use super::policy_text::read_predicate;
use super::widening::ANY_DATABASE;

/// The maximum length of a grant name, a claim name, a JWT subject, a function name or a note.
const MAX_NAME_BYTES: usize = 256;
/// The maximum length of a predicate or the value of a claim.
const MAX_EDN_BYTES: usize = 4 << 10;
const MAX_CLAIMS: usize = 64;
/// The maximum number of databases, and of functions, in a grant.
const MAX_LISTED: usize = 1_000;
const MAX_SERIAL_DIGITS: usize = 128;
/// The symbols that can be arguments of a predicate, apart from claims.
const VARIABLES: [&str; 9] = ["?e", "?a", "?v", "?tx", "?added", "?principal", "$", "$before", "$after"];

/// Checks what can be checked without the current rules or a database.
///
/// # Errors
/// [`Code::InvalidArgument`], with the name of the key or the grant, unless the change contains a secret.
pub fn check_change(change: &v1::AccessChange) -> Result<(), Error> {
    let checked = check_fields(change);
    // An entry that is already named after a key must remain removable.
    if checked.is_ok() && matches!(change.change, Some(Change::RevokeKey(_) | Change::RemoveGrant(_))) {
        return Ok(());
    }
    // The debug format has every field.
    check_no_key("change", &format!("{change:?}")).and(checked)
}

/// Names and claims are stored, listed and logged, so they must not be secret.
fn check_no_key(what: &str, text: &str) -> Result<(), Error> {
    if !keys::has_key(text) {
        return Ok(());
    }
    Err(invalid(format!("the {what} contains an access key or a private key"))
        .hint("refer to a key by its name, as in key:NAME; 'annals access key list' shows the names"))
}

fn check_fields(change: &v1::AccessChange) -> Result<(), Error> {
    match &change.change {
        Some(Change::CreateKey(key)) => check_key(key).map_err(|error| error.with("key", &key.name)),
        Some(Change::CreateGrant(grant) | Change::ReplaceGrant(grant)) => {
            check_grant(grant).map_err(|error| error.with("grant", &grant.name))
        }
        Some(Change::RevokeKey(name)) => check_name("key", name).map_err(as_argument),
        Some(Change::RemoveGrant(name)) => check_word("grant name", name),
        Some(Change::RevokeCertificate(certificate)) => check_revocation(certificate),
        Some(Change::RestrictCertificate(principal)) => {
            require(principal.starts_with("cert:"), "a restricted certificate must be given as cert:NAME")?;
            check_principal(principal)
        }
        Some(Change::RecordRestore(backup)) => {
            require(matches!(backup.cluster.len(), 0 | 16), "the cluster of a backup must have 16 bytes")
        }
        Some(Change::MergeNameHistory(history)) => check_history(history),
        Some(Change::TokenSecret(secret)) => {
            require(secret.len() == 32, "the token secret must have 32 bytes")
        }
        None => Err(invalid("the change is empty, or of a kind that this server does not support")),
    }
}

fn check_key(key: &v1::AccessKey) -> Result<(), Error> {
    check_name("key", &key.name).map_err(as_argument)?;
    require(keys::is_id(&key.id), "the id of a key must be 16 lowercase hexadecimal digits")?;
    require(key.sha256.len() == 32, "the hash of a key must have 32 bytes")?;
    require(key.expires_ms >= 0, "a key cannot expire before 1970")?;
    let name = key.principal.strip_prefix("key:");
    check_name("key", name.ok_or_else(|| invalid("the principal of a key must be key:NAME"))?)
        .map_err(as_argument)?;
    check_claims(&key.claims)?;
    let mut names = std::collections::HashSet::new();
    match key.claims.iter().find(|claim| !names.insert(&claim.name)) {
        Some(claim) => Err(invalid(format!("the claim {:?} is given twice", claim.name))
            .hint("give several values as one EDN vector")),
        None => Ok(()),
    }
}

fn check_grant(grant: &v1::Grant) -> Result<(), Error> {
    check_word("grant name", &grant.name)?;
    check_principal(&grant.principal)?;
    let has_claims = !grant.principal.starts_with("cert:");
    require(
        has_claims || grant.when.is_empty(),
        "a certificate has no claims, so its grant cannot have conditions",
    )?;
    check_claims(&grant.when)?;
    let role = Role::of(grant.role()).ok_or_else(|| invalid("the role must be reader, writer or admin"))?;
    check_databases(grant, role)?;
    match &grant.policy {
        Some(_) if role == Role::Admin => {
            Err(invalid("a grant of the role admin cannot have a policy")
                .hint("use the role reader or writer"))
        }
        Some(policy) => check_policy(policy),
        None => Ok(()),
    }
}

fn check_databases(grant: &v1::Grant, role: Role) -> Result<(), Error> {
    if grant.databases.is_empty() && role != Role::Admin {
        return Err(invalid(format!("a grant of the role {} must name its databases", role.as_str()))
            .hint("list them with --database, or in the field databases; '*' stands for all databases"));
    }
    check_count("databases", grant.databases.len(), MAX_LISTED)?;
    grant.databases.iter().try_for_each(|pattern| check_pattern(pattern))?;
    check_count("deleted databases", grant.deleted_databases.len(), grant.databases.len())?;
    grant.deleted_databases.iter().try_for_each(|v1::FormerDatabase { name, incarnation }| {
        require(grant.databases.contains(name), "a deleted database must be one that the grant names")?;
        require(matches!(incarnation.len(), 0 | 16), "an incarnation must have 16 bytes")
    })
}

fn check_history(history: &v1::NameHistory) -> Result<(), Error> {
    check_count("sources", history.sources.len(), MAX_LISTED)?;
    check_count("incarnations", history.incarnations.len(), MAX_LISTED)?;
    for name in history.sources.iter().chain([&history.name]).filter(|name| *name != ANY_DATABASE) {
        check_database(name).map_err(as_argument)?;
    }
    require(history.incarnations.iter().all(|it| it.len() == 16), "an incarnation must have 16 bytes")?;
    require(history.deleted_ms >= 0 && history.reused_ms >= 0, "a deletion cannot precede 1970")?;
    if history.creator.is_empty() { Ok(()) } else { check_principal(&history.creator) }
}

/// Checks that grants can name `principal`.
pub(super) fn check_principal(principal: &str) -> Result<(), Error> {
    check_no_key("principal", principal)?;
    let has_subject = |(_, subject): (&str, &str)| (1..=MAX_NAME_BYTES).contains(&subject.len());
    match principal.split_once(':') {
        Some(("key", name)) => check_name("key", name).map_err(as_argument),
        Some(("cert", name)) => check_name("client", name).map_err(as_argument),
        _ if issuer::split(principal).is_some_and(has_subject) => Ok(()),
        _ => Err(invalid(format!("invalid principal {principal:?}")).hint(
            "use key:NAME, cert:NAME, jwt:SUBJECT or jwt/ISSUER:SUBJECT; jwt:* is every JWT of jwt.issuer",
        )),
    }
}

fn check_pattern(pattern: &str) -> Result<(), Error> {
    if pattern == "*" || check_database(pattern.strip_suffix('*').unwrap_or(pattern)).is_ok() {
        return Ok(());
    }
    Err(invalid(format!("invalid database name or prefix {pattern:?}"))
        .hint("use up to 128 letters, digits and hyphens, followed by * for a prefix"))
}

fn check_claims(claims: &[v1::Claim]) -> Result<(), Error> {
    check_count("claims", claims.len(), MAX_CLAIMS)?;
    for claim in claims {
        check_word("claim name", &claim.name)?;
        check_count("bytes in the value of a claim", claim.edn.len(), MAX_EDN_BYTES)?;
    }
    parse_claims(claims).map(drop)
}

fn check_policy(policy: &v1::Policy) -> Result<(), Error> {
    if policy.read.is_empty() {
        return Err(invalid("a policy needs a read predicate").hint(
            "to let the principal read everything, also give it a reader grant without a policy, with --lift",
        ));
    }
    check_predicate("read", &policy.read)?;
    if !policy.write.is_empty() {
        check_predicate("write", &policy.write)?;
    }
    check_count("functions", policy.functions.len(), MAX_LISTED)?;
    let is_name = |name: &str| {
        let form = read_one(name).ok().filter(|form| form.to_string() == name);
        name.len() <= MAX_NAME_BYTES && name.contains('/') && form.is_some_and(|form| is_function(&form))
    };
    match policy.functions.iter().find(|name| !is_name(name)) {
        Some(name) => Err(invalid(format!("invalid function name {name:?}"))
            .hint("use the name of a stored function with its namespace, such as order/place")),
        None => Ok(()),
    }
}

fn check_predicate(kind: &str, text: &str) -> Result<(), Error> {
    check_count("bytes in a predicate", text.len(), MAX_EDN_BYTES)?;
    let wrong = |problem: &str, at: Option<annals_edn::Span>| {
        let position = at.map(|span| format!(" at byte {}", span.start)).unwrap_or_default();
        invalid(format!("the {kind} predicate is invalid{position}: {problem}")).hint(
            "write a call such as (doc/read? ?e ?claim/sub); its arguments are constants, \
             ?e ?a ?v ?tx ?added, ?principal, ?claim/NAME and (claim \"NAME\")",
        )
    };
    let form = read_predicate(text).map_err(|cause| {
        let error = wrong(cause.message(), cause.span());
        cause.hint_text().filter(|hint| hint.contains("(claim ")).into_iter().fold(error, Error::hint)
    })?;
    let parts = form.as_list().unwrap_or(std::slice::from_ref(&form));
    if !parts.first().is_some_and(is_function) {
        return Err(wrong("it does not begin with the name of a function", None));
    }
    match parts[1..].iter().find(|argument| !is_variable(argument) && !is_constant(argument)) {
        Some(argument) => {
            Err(wrong(&format!("{argument} is neither a constant nor a known variable"), Some(argument.span)))
        }
        None => Ok(()),
    }
}

fn is_function(form: &Edn) -> bool {
    form.as_keyword().is_some() || form.as_symbol().is_some_and(|name| !name.as_str().starts_with(['?', '$']))
}

fn is_variable(form: &Edn) -> bool {
    form.as_symbol().is_some_and(|name| VARIABLES.contains(&name.as_str()))
        || claims::named_by(form).is_some()
}

fn is_constant(form: &Edn) -> bool {
    match &form.node {
        Node::Symbol(_) | Node::List(_) => false,
        Node::Vector(items) | Node::Set(items) => items.iter().all(is_constant),
        Node::Map(entries) => entries.iter().all(|(key, value)| is_constant(key) && is_constant(value)),
        Node::Tagged(_, form) => is_constant(form),
        _ => true,
    }
}

fn check_revocation(certificate: &v1::RevokedCertificate) -> Result<(), Error> {
    let serial = &certificate.serial;
    if serial.len() > MAX_SERIAL_DIGITS || serial_of(serial).as_ref() != Some(serial) {
        return Err(invalid(format!("invalid serial number {serial:?}"))
            .hint("use up to 128 lowercase hexadecimal digits, without separators and leading zeros"));
    }
    check_count("bytes in a note", certificate.note.len(), MAX_EDN_BYTES)
}

fn check_word(what: &str, word: &str) -> Result<(), Error> {
    if (1..=MAX_NAME_BYTES).contains(&word.len())
        && !word.contains(|c: char| c.is_whitespace() || c.is_control())
    {
        return Ok(());
    }
    Err(invalid(format!("invalid {what} {word:?}")).hint("use up to 256 bytes, without spaces"))
}

fn check_count(what: &str, seen: usize, limit: usize) -> Result<(), Error> {
    if seen <= limit {
        return Ok(());
    }
    Err(invalid(format!("{seen} {what} exceed the maximum of {limit}"))
        .with("limit", limit)
        .with("seen", seen))
}

fn require(holds: bool, message: &str) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(invalid(message)) }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message)
}

/// A name that would be a configuration error in a certificate is an invalid argument in a request.
fn as_argument(error: Error) -> Error {
    invalid(error.message()).hint(error.hint_text().unwrap_or_default())
}
