//! An authenticated party, with its credential and its rights under one version of the rules.

use std::sync::{Arc, OnceLock};

use annals_transport::auth::identity::{Identity, Role, encode_identities};
use annals_transport::auth::serial;
use annals_transport::context::Party;
use annals_wire::v1;
use bytes::Bytes;

use super::claims::{self, Claims};
use super::rights::{Grant, Rights, RowPolicy};
use super::token_key::{Fingerprints, TokenKey};

/// The id of the caller that has no credential, where that is allowed.
pub(super) const ANONYMOUS: &str = "anonymous";
/// The part before the colon in the id of a key pair that is an admin.
pub(super) const ADMIN_PAIR: &str = "admin-pair";

/// An authenticated party. The principal of a request's own credential is in its extensions as `Arc<Principal>`. For a
/// forwarded request, [`Caller`](super::Caller) has the original client instead.
///
/// Principals are equal if they have the same name, claims and rights, whichever credential proved them.
#[derive(Clone, Debug)]
pub struct Principal {
    /// The display name. For a certificate, it is the first identity, or the first URI or host name of a foreign one.
    /// For other credentials, it is the [id](Principal::id).
    pub name: String,
    /// The identities of this cluster that its certificate proves.
    pub identities: Vec<Identity>,
    id: Arc<str>,
    claims: Claims,
    pub(super) credential: Credential,
    pub(super) rights: Arc<Rights>,
    /// The edition of the rules that `rights` come from.
    pub(super) edition: u64,
    /// Its key in the cache of principals. Not set for keys and key pairs, which the rules index.
    pub(super) fingerprint: Option<Fingerprint>,
    /// The form in which it is forwarded, encoded on first use.
    pub(super) encoded: OnceLock<Bytes>,
    /// The first key that has sealed a token for it, with [`fingerprints`](super::token_key::fingerprints).
    pub(super) sealed_by: OnceLock<(TokenKey, Fingerprints)>,
}

/// How a principal was authenticated. It contains no secret.
#[derive(Clone, Debug)]
pub(super) enum Credential {
    /// Without its serial number, a certificate cannot be revoked.
    Certificate {
        serial: Option<String>,
    },
    Key {
        id: String,
        name: String,
        expires_ms: Option<i64>,
    },
    /// A JWT. `generation` is that of the verifier, unless it was forwarded.
    Token {
        expires_ms: i64,
        generation: Option<u64>,
    },
    /// `digest` identifies one of this server's pairs, unless it was forwarded.
    Pair {
        digest: Option<Fingerprint>,
    },
    None,
}

/// The hash of a credential. It is compared in constant time, and never printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Fingerprint(pub(super) blake3::Hash);

/// Where a credential comes from. The same bytes from different sources have different fingerprints.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Certificate,
    Bearer,
    Forwarded,
}

impl std::fmt::Display for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Certificate { serial: Some(serial) } => write!(f, "certificate {serial}"),
            Self::Certificate { serial: None } => f.write_str("certificate"),
            Self::Key { name, .. } if name.is_empty() => f.write_str("access key"),
            Self::Key { name, .. } => write!(f, "access key {name}"),
            Self::Token { .. } => f.write_str("JWT"),
            Self::Pair { .. } => f.write_str("key pair"),
            Self::None => f.write_str("none"),
        }
    }
}

impl Fingerprint {
    pub(super) fn of(source: Source, bytes: &[u8]) -> Self {
        Self(blake3::keyed_hash(&[source as u8; 32], bytes))
    }
}

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Fingerprint")
    }
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.id == other.id
                && self.name == other.name
                && self.identities == other.identities
                && self.claims == other.claims
                && self.rights.grants == other.rights.grants)
    }
}

impl Eq for Principal {}

impl Party for Principal {
    fn principal_id(&self) -> &str {
        &self.id
    }

    fn credential_name(&self) -> String {
        self.credential.to_string()
    }
}

impl Principal {
    /// The principal with the names of a verified certificate. Identities of other clusters are ignored.
    #[must_use]
    pub fn new(cluster: &str, uris: &[String], hosts: &[String]) -> Self {
        Self::of_certificate(cluster, uris, hosts, None)
    }

    /// Like [`Principal::new`], with the serial number by which the certificate can be revoked.
    pub(crate) fn of_certificate(
        cluster: &str,
        uris: &[String],
        hosts: &[String],
        serial: Option<String>,
    ) -> Self {
        let identities = Identity::all(uris, hosts).filter(|identity| identity.cluster == cluster);
        let mut principal = Self::with_identities(identities.collect());
        if let Some(foreign) = uris.first().or(hosts.first()).filter(|_| principal.identities.is_empty()) {
            principal.name.clone_from(foreign);
        }
        let encoded = encode_identities(&principal.identities);
        let parts =
            [serial.as_deref().unwrap_or_default().as_bytes(), &encoded[..], principal.name.as_bytes()];
        let fingerprint = Some(Fingerprint::of(Source::Certificate, &parts.join(&0)));
        Self { credential: Credential::Certificate { serial }, fingerprint, ..principal }
    }

    pub(super) fn with_identities(identities: Vec<Identity>) -> Self {
        let node = identities.iter().find_map(Identity::node_id).map(|id| format!("node:{id}"));
        let client = || identities.iter().find_map(Identity::client_name).map(|name| format!("cert:{name}"));
        // No grant can name this id.
        let id = node.or_else(client).unwrap_or_else(|| "cert:?".to_owned());
        let name =
            identities.first().map_or_else(|| "a certificate without names".to_owned(), ToString::to_string);
        let principal = Self::with_id(&id, Credential::Certificate { serial: None }, Claims::default());
        let principal = Self { name, identities, ..principal };
        let grants = principal.certificate_roles(&[]);
        principal.with_built_in(grants)
    }

    /// The roles that are written in its certificate, as grants, without the databases in `omitted`.
    pub(super) fn certificate_roles(&self, omitted: &[String]) -> Vec<Arc<Grant>> {
        let built_in = |identity: &Identity| {
            let mut databases = identity.databases().to_vec();
            databases.retain(|name| !omitted.contains(name));
            // The empty list would stand for all databases.
            if databases.is_empty() && !identity.databases().is_empty() {
                return None;
            }
            Some(Grant::built_in(&self.id, identity.role()?, &databases))
        };
        self.identities.iter().filter_map(built_in).collect()
    }

    /// When its certificate was issued, in milliseconds since 1970, if that is known.
    pub(super) fn issued_ms(&self) -> Option<i64> {
        match &self.credential {
            Credential::Certificate { serial: Some(number) } => serial::issued_ms(number),
            _ => None,
        }
    }

    /// A principal that has no rights yet.
    pub(super) fn with_id(id: &str, credential: Credential, claims: Claims) -> Self {
        Self {
            name: id.to_owned(),
            identities: Vec::new(),
            id: id.into(),
            claims,
            credential,
            rights: Arc::default(),
            edition: 0,
            fingerprint: None,
            encoded: OnceLock::new(),
            sealed_by: OnceLock::new(),
        }
    }

    /// The holder of a key pair: a writer or, if its id specifies it, an admin on `databases`, or on all if that is
    /// `None`.
    pub(super) fn of_pair(id: &str, digest: Option<Fingerprint>, databases: Option<&[String]>) -> Self {
        let is_admin = matches!(id.split_once(':'), Some((ADMIN_PAIR, _)));
        let role = if is_admin { Role::Admin } else { Role::Writer };
        let grant = match databases {
            Some([]) => None,
            _ => Some(Grant::built_in(id, role, databases.unwrap_or_default())),
        };
        Self::with_id(id, Credential::Pair { digest }, Claims::default()).with_built_in(Vec::from_iter(grant))
    }

    pub(super) fn anonymous() -> Self {
        let admin = Grant::built_in(ANONYMOUS, Role::Admin, &[]);
        Self::with_id(ANONYMOUS, Credential::None, Claims::default()).with_built_in(vec![admin])
    }

    /// The program that embeds a server. Like a certificate without identities, it is forwarded as the node itself.
    pub(super) fn in_process() -> Self {
        Self::with_id("this process", Credential::Certificate { serial: None }, Claims::default())
    }

    fn with_built_in(self, grants: Vec<Arc<Grant>>) -> Self {
        Self { rights: Arc::new(Rights::new(grants)), ..self }
    }

    /// `cert:NAME`, `key:NAME`, `jwt:SUBJECT`, `jwt/ISSUER:SUBJECT`, `pair:KEY`, `admin-pair:KEY`, `node:ID` or
    /// `anonymous`.
    #[must_use]
    pub fn id(&self) -> &Arc<str> {
        &self.id
    }

    /// The claims of its JWT or its key.
    #[must_use]
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Whether it was authenticated by a certificate, or is the program that embeds the server.
    #[must_use]
    pub fn is_certificate(&self) -> bool {
        matches!(self.credential, Credential::Certificate { .. })
    }

    /// Whether it has the certificate of a node, or of an admin of the cluster.
    pub(super) fn is_admin_certificate(&self) -> bool {
        self.is_certificate() && self.has_everywhere(Role::Admin)
    }

    /// Whether it is the caller without a credential.
    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self.credential, Credential::None)
    }

    /// Whether it has `role` or a higher one, for at least one database.
    #[must_use]
    pub fn has(&self, role: Role) -> bool {
        self.rights.role >= Some(role)
    }

    /// Whether it has a role for every database and the cluster as a whole. A principal with a policy never has.
    #[must_use]
    pub fn has_everywhere(&self, role: Role) -> bool {
        self.rights.role_everywhere >= Some(role)
    }

    /// Whether it has a role for `database`.
    #[must_use]
    pub fn has_for(&self, role: Role, database: &str) -> bool {
        self.has_everywhere(role) || self.rights.role_for(database) >= Some(role)
    }

    /// The highest role it has.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        self.rights.role
    }

    /// Whether it has the same grants as `other`, and the same values for the claims that their policies use. Other
    /// claims, such as the expiry, differ between two JWTs of one user.
    pub(super) fn has_rights_of(&self, other: &Self) -> bool {
        let is_same = |name| claims::find(&self.claims, name) == claims::find(&other.claims, name);
        self.rights.grants == other.rights.grants
            && self.rights.grants.iter().flat_map(|grant| grant.used_claims()).all(is_same)
    }

    /// Whether any of its grants has a policy.
    #[must_use]
    pub fn has_policy(&self) -> bool {
        self.rights.has_policy
    }

    /// The policy that restricts it in `database`, in a request that needs `role`. This does not check the role.
    #[must_use]
    pub fn policy(&self, role: Role, database: &str) -> Option<Arc<RowPolicy>> {
        self.rights.policy(role, database).map(Arc::new)
    }

    /// Its credential, claims and grants.
    #[must_use]
    pub fn describe(&self) -> v1::WhoAmIResponse {
        v1::WhoAmIResponse {
            principal: self.id.to_string(),
            credential: self.credential.to_string(),
            expires_ms: self.expires_ms().unwrap_or_default(),
            claims: claims::to_wire(&self.claims),
            grants: self.rights.grants.iter().map(|grant| grant.record.clone()).collect(),
        }
    }

    /// For a result of [`assume`](super::AccessControl::assume): its role for `database`, the grants that apply there,
    /// and notes on why the others do not.
    #[must_use]
    pub fn explain(&self, database: &str) -> (Option<Role>, Vec<v1::Grant>, Vec<String>) {
        let (grants, mut notes) = self.rights.explain(database);
        if self.is_certificate() && !self.rights.is_restricted {
            notes.push(
                "the role in the certificate also applies, but only the certificate states it".to_owned(),
            );
        }
        (self.rights.role_for(database), grants, notes)
    }

    /// The ids of the nodes that it may act as. There are several if members share one certificate.
    pub fn node_ids(&self) -> impl Iterator<Item = &str> {
        self.identities.iter().filter_map(Identity::node_id)
    }

    /// Its node id, or the first one if it has several.
    #[must_use]
    pub fn node_id(&self) -> Option<&str> {
        self.node_ids().next()
    }

    /// When its key or JWT expires, in milliseconds since 1970.
    pub(super) fn expires_ms(&self) -> Option<i64> {
        match self.credential {
            Credential::Key { expires_ms, .. } => expires_ms,
            Credential::Token { expires_ms, .. } => Some(expires_ms),
            Credential::Certificate { .. } | Credential::Pair { .. } | Credential::None => None,
        }
    }
}
