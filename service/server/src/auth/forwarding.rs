//! How a node names the original caller of a request that it forwards.
//!
//! A certificate holder is named by `serial:NUMBER`, if that is known, and its identity URIs, separated by spaces. Any
//! other caller is named by `caller:` and a `ForwardedCaller` message in base64. A transaction carries this in
//! `TransactRequest.caller`, because transactions of different callers share one gRPC call. Any other request carries
//! it in the [`CALLER_HEADER`](super::CALLER_HEADER).
//!
//! The receiver accepts a forwarded caller only from a node, and checks its revocation and grants against its own
//! rules. A node of an earlier release forwards no caller, and is then the caller itself.

use annals_edn::{Code, Error};
use annals_transport::auth::identity::{Identity, Role, encode_identities};
use annals_wire::{Message, v1};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use super::claims::{self, Claims, parse_claims};
use super::issuer;
use super::principal::{ADMIN_PAIR, ANONYMOUS, Credential, Principal};

const PREFIX: &str = "caller:";
const SERIAL_PREFIX: &str = "serial:";
/// A forwarded certificate or key pair that is longer than this lists only the database of the request.
const MAX_IDENTITIES_BYTES: usize = 1 << 10;

/// `principal` for a request on `database`, which is empty for a request on the cluster.
pub(super) fn encode(principal: &Principal, database: &str) -> Bytes {
    if !principal.is_certificate() {
        let encoded = principal.encoded.get_or_init(|| encode_message(principal, None));
        // A key pair lists all databases that its server is configured with.
        let is_narrowed = matches!(principal.credential, Credential::Pair { .. })
            && encoded.len() > MAX_IDENTITIES_BYTES
            && !database.is_empty()
            && principal.has_for(Role::Writer, database);
        return if is_narrowed { encode_message(principal, Some(database)) } else { encoded.clone() };
    }
    let encoded = principal.encoded.get_or_init(|| encode_certificate(principal, &principal.identities));
    let needs_list = database.is_empty() && !principal.has_everywhere(Role::Reader);
    if encoded.len() <= MAX_IDENTITIES_BYTES || needs_list {
        return encoded.clone();
    }
    // A certificate can list more databases than fit in a header.
    let narrowed: Vec<Identity> =
        principal.identities.iter().map(|identity| identity.narrowed_to(database)).collect();
    encode_certificate(principal, &narrowed)
}

/// The principal that `encoded` names, without the rights of its grants.
pub(super) fn decode(cluster: &str, encoded: &[u8]) -> Result<Principal, Error> {
    let principal = str::from_utf8(encoded).ok().and_then(|text| match text.strip_prefix(PREFIX) {
        Some(message) => decode_message(message),
        None => decode_certificate(cluster, text),
    });
    principal.ok_or_else(|| {
        Error::new(Code::Unauthenticated, "the forwarded caller is not a valid identity of this cluster")
    })
}

fn encode_certificate(principal: &Principal, identities: &[Identity]) -> Bytes {
    let uris = encode_identities(identities);
    match &principal.credential {
        Credential::Certificate { serial: Some(serial) } => {
            [SERIAL_PREFIX.as_bytes(), serial.as_bytes(), b" ", &uris[..]].concat().into()
        }
        _ => uris,
    }
}

fn decode_certificate(cluster: &str, text: &str) -> Option<Principal> {
    let (serial, uris) = match text.strip_prefix(SERIAL_PREFIX) {
        Some(rest) => rest.split_once(' ').map(|(serial, uris)| (Some(serial.to_owned()), uris))?,
        None => (None, text),
    };
    let parse = |uri| Identity::parse(uri).filter(|identity| identity.cluster == cluster);
    let mut principal = Principal::with_identities(uris.split(' ').map(parse).collect::<Option<_>>()?);
    principal.credential = Credential::Certificate { serial };
    Some(principal)
}

/// For a key pair, `only` replaces its list of databases.
fn encode_message(principal: &Principal, only: Option<&str>) -> Bytes {
    let mut message = v1::ForwardedCaller { principal: principal.id().to_string(), ..Default::default() };
    match &principal.credential {
        Credential::Key { id, .. } => message.key_id.clone_from(id),
        Credential::Token { expires_ms, .. } => {
            message.claims = claims::to_wire(principal.claims());
            message.expires_ms = *expires_ms;
        }
        Credential::Pair { .. } => {
            message.databases = match only {
                Some(database) => vec![database.to_owned()],
                None => principal.rights.databases(Role::Writer).map(str::to_owned).collect(),
            };
        }
        Credential::Certificate { .. } | Credential::None => {}
    }
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(message.encode_to_vec())).into()
}

fn decode_message(text: &str) -> Option<Principal> {
    let message = v1::ForwardedCaller::decode(URL_SAFE_NO_PAD.decode(text).ok()?.as_slice()).ok()?;
    let id = message.principal.as_str();
    match id.split_once(':') {
        Some(("key", _)) => {
            let key = Credential::Key { id: message.key_id, name: String::new(), expires_ms: None };
            Some(Principal::with_id(id, key, Claims::default()))
        }
        _ if issuer::split(id).is_some() => {
            let token = Credential::Token { expires_ms: message.expires_ms, generation: None };
            Some(Principal::with_id(id, token, parse_claims(&message.claims).ok()?))
        }
        Some(("pair" | ADMIN_PAIR, _)) => {
            let databases = Some(message.databases.as_slice()).filter(|databases| !databases.is_empty());
            Some(Principal::of_pair(id, None, databases))
        }
        _ => (id == ANONYMOUS).then(Principal::anonymous),
    }
}
