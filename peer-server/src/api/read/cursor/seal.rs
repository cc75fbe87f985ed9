//! Sealed resume tokens, which only the principal that received them can use, and nobody can read or change.
//!
//! ```text
//! 1 byte       format, 3
//! 1 byte       order version
//! 4 bytes      fingerprint of the secret
//! 6 bytes      revision of the access rules
//! 16 bytes     MAC of all other bytes, before encryption
//! encrypted:
//!   8 bytes    fingerprint of the principal
//!   6 bytes    expiry in milliseconds since 1970, or 0
//!   8 bytes    hash of the request
//!   6 bytes    rows delivered
//!   1 byte     number of databases
//!   23 bytes   each: incarnation 16, basis t 6, has a policy 1
//!   14 bytes   after each that has a policy: the policy's basis t 6, hash of the rights 8
//!   6 bytes    rows since the lead
//!   1 byte     length of the lead value, which follows
//!   4 bytes    hash of the databases' histories; missing or 0 in a token of 0.3.0
//!   padding    in a token that expires, as if its lead value were the longest
//! ```
//!
//! Numbers are big-endian. Encryption and padding hide the lead, because the choice of a lead depends on the plan and on
//! batch boundaries, and so on hidden facts.

use annals_edn::{Code, Error};
use annals_peer::db::{Incarnation, T};
use annals_server::Principal;
use annals_server::auth::{AccessControl, TokenKey};
use annals_server::fingerprints;
use annals_wire::error::RECONNECT;

use super::token::{LEAD_BYTES, Lead, MAX_TOKEN_BYTES, ORDER, TOKEN_BYTES, Token, damaged};
use crate::Result;

const FORMAT: u8 = 3;
const HEADER_BYTES: usize = 12;
/// The size of a t, a row count or a time.
const NUMBER_BYTES: usize = 6;

/// The state of a database at which a policy is evaluated, and which rights that policy gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PolicyBasis {
    pub(crate) t: T,
    pub(crate) rights: [u8; 8],
}

/// A hash of the instants of some transactions. Zero is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HistoryHash(u32);

impl HistoryHash {
    pub(crate) fn add(&mut self, instant_ms: i64) {
        self.0 = self.0.wrapping_mul(0x9E37_79B1).wrapping_add(instant_ms as u32);
    }

    pub(crate) fn contradicts(self, other: HistoryHash) -> bool {
        self.0 != 0 && self != other
    }
}

/// What a sealed token holds in addition to a position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    /// When the token expires, in milliseconds since 1970. Set if a policy applies.
    pub(crate) expires_ms: Option<i64>,
    /// The policy of each database of the token.
    pub(crate) policies: Vec<Option<PolicyBasis>>,
    /// Distinguishes the transactions that have had the ts of the token.
    pub(crate) history: HistoryHash,
}

/// Issues and accepts the tokens of one principal.
#[derive(Clone)]
pub(crate) struct Seal {
    /// `None` until the cluster version is finalized.
    secret: Option<Secret>,
    revision: u64,
    accepts_unsealed: bool,
}

/// A key, with its own fingerprint and that of the principal.
#[derive(Clone)]
struct Secret {
    key: TokenKey,
    fingerprint: [u8; 4],
    principal: [u8; 8],
}

impl Seal {
    pub(crate) fn new(access: &AccessControl, principal: &Principal) -> Seal {
        // In this order, a secret is never paired with a later revision than that of its replacement.
        let (revision, key) = (access.revision(), access.token_secret().map(TokenKey::new));
        let accepts_unsealed = !principal.has_policy() && (principal.is_certificate() || key.is_none());
        let secret = key.map(|key| {
            let (fingerprint, principal) = fingerprints(&key, principal);
            Secret { key, fingerprint, principal }
        });
        Seal { secret, revision, accepts_unsealed }
    }

    /// The bytes of a token. Without a secret, they are those that earlier releases read.
    pub(crate) fn close(&self, token: &Token, terms: &Terms) -> Vec<u8> {
        self.close_as(FORMAT, |bytes| encode(bytes, token, terms)).unwrap_or_else(|| token.encode())
    }

    /// A token of any format, whose contents `append` adds after the principal. `None` without a secret.
    pub(crate) fn close_as(&self, format: u8, append: impl FnOnce(&mut Vec<u8>)) -> Option<Vec<u8>> {
        let secret = self.secret.as_ref()?;
        let mut bytes = Vec::with_capacity(TOKEN_BYTES / 2);
        bytes.extend([format, ORDER]);
        bytes.extend(secret.fingerprint);
        put(&mut bytes, self.revision);
        bytes.extend([0; TokenKey::MAC_BYTES]);
        bytes.extend(secret.principal);
        append(&mut bytes);
        secret.key.seal(&mut bytes, HEADER_BYTES);
        Some(bytes)
    }

    /// The contents of a token from [`Seal::close_as`]; `None` unless it is intact and belongs to this principal.
    pub(crate) fn open_as(&self, format: u8, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut body = self.decrypt(bytes).ok().filter(|_| bytes[0] == format)?;
        Some(body.split_off(8))
    }

    /// Reads a token at the time `now_ms`. The caller of this function checks the rights in its terms.
    ///
    /// # Errors
    /// `CURSOR_INVALID`, `CURSOR_MISMATCH`, `CURSOR_EXPIRED`; `NOT_READY` if this server's access rules are older than
    /// the token.
    pub(crate) fn open(&self, bytes: &[u8], now_ms: i64) -> Result<(Token, Terms)> {
        if bytes.first() != Some(&FORMAT) {
            let token = Token::decode(bytes)?;
            return match self.accepts_unsealed {
                true => Ok((token, Terms::default())),
                false => Err(expired("the resume token is not sealed, which this caller's tokens must be")),
            };
        }
        let (token, terms) = decode(&mut Reader(&self.decrypt(bytes)?[8..]))?;
        if terms.expires_ms.is_some_and(|expires_ms| now_ms >= expires_ms) {
            return Err(expired(
                "the resume token has expired: a result that a policy restricts lasts 15 minutes",
            ));
        }
        Ok((token, terms))
    }

    /// The body of a sealed token of this principal.
    fn decrypt(&self, bytes: &[u8]) -> Result<Vec<u8>> {
        let mut reader = Reader(bytes);
        let ([_, order], fingerprint, revision) = (reader.array()?, reader.array::<4>()?, reader.number()?);
        if reader.0.len() < TokenKey::MAC_BYTES || bytes.len() > MAX_TOKEN_BYTES || order != ORDER {
            return Err(damaged());
        }
        let Some(secret) = self.secret.as_ref().filter(|secret| secret.fingerprint == fingerprint) else {
            let rotated =
                "the resume token was sealed with a secret that has been replaced, or by another cluster";
            return Err(if revision > self.revision { behind() } else { expired(rotated) });
        };
        let body = secret.key.open(bytes, HEADER_BYTES).ok_or_else(damaged)?;
        if !body.starts_with(&secret.principal) {
            return Err(Error::new(
                Code::CursorMismatch,
                "the resume token was issued to a different principal",
            )
            .hint("use the credential that started the result, or send the request without a token"));
        }
        Ok(body)
    }
}

fn encode(bytes: &mut Vec<u8>, token: &Token, terms: &Terms) {
    put(bytes, terms.expires_ms.unwrap_or(0).cast_unsigned());
    bytes.extend(token.request.to_be_bytes());
    put(bytes, token.rows);
    bytes.push(token.database_count());
    for ((incarnation, t), policy) in token.databases.iter().zip(&terms.policies) {
        bytes.extend(incarnation.to_bytes());
        put(bytes, t.0);
        bytes.push(policy.is_some().into());
        if let Some(policy) = policy {
            put(bytes, policy.t.0);
            bytes.extend(policy.rights);
        }
    }
    // A lead that does not fit is left out, and rows are then counted from the first.
    let room =
        TOKEN_BYTES.saturating_sub(bytes.len() + NUMBER_BYTES + 1 + size_of::<HistoryHash>()).min(LEAD_BYTES);
    let lead = token.lead.as_ref().filter(|lead| lead.value.len() <= room);
    let value = lead.map_or(&[][..], |lead| &lead.value);
    put(bytes, lead.map_or(0, |lead| lead.rows));
    bytes.push(value.len() as u8);
    bytes.extend(value);
    bytes.extend(terms.history.0.to_be_bytes());
    if terms.expires_ms.is_some() {
        bytes.resize(bytes.len() + room - value.len(), 0);
    }
}

fn decode(reader: &mut Reader<'_>) -> Result<(Token, Terms)> {
    let expires_ms = Some(reader.number()?.cast_signed()).filter(|ms| *ms != 0);
    let (request, rows, [count]) = (u64::from_be_bytes(reader.array()?), reader.number()?, reader.array()?);
    let (mut databases, mut policies) = (Vec::new(), Vec::new());
    for _ in 0..count {
        databases.push((Incarnation::from_bytes(reader.array()?), T(reader.number()?)));
        policies.push(match reader.array()? {
            [0] => None,
            [_] => Some(PolicyBasis { t: T(reader.number()?), rights: reader.array()? }),
        });
    }
    let (since, [length]) = (reader.number()?, reader.array()?);
    let (value, rest) = reader.0.split_at_checked(usize::from(length)).ok_or_else(damaged)?;
    let history = HistoryHash(rest.first_chunk().copied().map_or(0, u32::from_be_bytes));
    let lead = (length > 0).then(|| Lead { value: value.to_vec(), rows: since });
    Ok((Token { request, rows, databases, lead }, Terms { expires_ms, policies, history }))
}

fn put(bytes: &mut Vec<u8>, number: u64) {
    bytes.extend(&number.to_be_bytes()[8 - NUMBER_BYTES..]);
}

/// The unread bytes of a token.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk().ok_or_else(damaged)?;
        self.0 = rest;
        Ok(*first)
    }

    fn number(&mut self) -> Result<u64> {
        Ok(self.array::<NUMBER_BYTES>()?.into_iter().fold(0, |number, byte| (number << 8) | u64::from(byte)))
    }
}

fn expired(message: &str) -> Error {
    Error::new(Code::CursorExpired, message).hint("send the request again without a resume token")
}

fn behind() -> Error {
    Error::new(
        Code::NotReady,
        "this peer server has not yet received the secret that sealed the resume token",
    )
    .with(RECONNECT, true)
    .hint("retry, on another peer server if possible; if this persists, send the request without a token")
}

#[cfg(test)]
mod tests;
