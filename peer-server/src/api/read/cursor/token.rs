//! Resume tokens, and their unsealed format, which is issued until the cluster has a secret to seal them with.
//!
//! ```text
//! byte  0      format, 2
//! byte  1      order version, 2: the canonical order when the token was issued
//! 8 bytes      hash of the request
//! 8 bytes      rows delivered
//! 1 byte       number of databases
//! 24 bytes     each: incarnation 16, basis t 8
//! 8 bytes      rows since the lead, followed by the lead value, if any
//! 8 bytes      hash of the preceding bytes
//! ```
//!
//! Numbers are big-endian. The order of a result depends on request, basis and view only, so these suffice to resume on
//! any server. Rows are counted from the first row with the lead value, at which a scan can start, or else from the
//! start of the result. A token grants no access: every request is authorized separately.

use annals_edn::{Code, Error};
use annals_peer::db::{Incarnation, T};
use annals_wire::{Message, v1};

use crate::Result;

const FORMAT: u8 = 2;
pub(super) const ORDER: u8 = 2;
/// A token has a lead only if it then has at most this size. Its databases alone can make it longer.
pub const TOKEN_BYTES: usize = 512;
/// The maximum number of database values that a request reads. A token has one byte for their number.
pub(crate) const MAX_READ_DATABASES: usize = 255;
/// An upper bound on the size of a token in either format. Longer ones are rejected without being parsed.
pub(super) const MAX_TOKEN_BYTES: usize = TOKEN_BYTES + MAX_READ_DATABASES * 40;
/// The maximum size of a token's lead value. For a longer one, rows are counted from an earlier lead.
pub(crate) const LEAD_BYTES: usize = 128;

/// A position in a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The hash of the request.
    pub request: u64,
    /// The number of rows delivered before this position.
    pub rows: u64,
    /// Each database that was read and its basis, in request order.
    pub databases: Vec<(Incarnation, T)>,
    /// A position to resume from without recomputing earlier rows.
    pub lead: Option<Lead>,
}

/// A value of the result's first sort column, and the offset of a position from the first row with that value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lead {
    /// An encoded `v1::Value`.
    pub value: Vec<u8>,
    /// The number of rows since the first row with this value.
    pub rows: u64,
}

impl Lead {
    /// The position `rows` rows after the first row with `value`.
    #[must_use]
    pub fn new(value: &v1::Value, rows: u64) -> Lead {
        Lead { value: value.encode_to_vec(), rows }
    }

    /// The value.
    ///
    /// # Errors
    /// `CURSOR_INVALID` if it cannot be decoded.
    pub fn value(&self) -> Result<v1::Value> {
        v1::Value::decode(self.value.as_slice()).map_err(|_| damaged())
    }
}

impl Token {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT, ORDER];
        bytes.extend(self.request.to_be_bytes());
        bytes.extend(self.rows.to_be_bytes());
        bytes.push(self.database_count());
        for (incarnation, t) in &self.databases {
            bytes.extend(incarnation.to_bytes());
            bytes.extend(t.0.to_be_bytes());
        }
        // A lead that does not fit is left out: rows are counted from the first then.
        let lead = self.lead.as_ref().filter(|lead| bytes.len() + lead.value.len() + 16 <= TOKEN_BYTES);
        bytes.extend(lead.map_or(0, |lead| lead.rows).to_be_bytes());
        bytes.extend(lead.map_or(&[][..], |lead| &lead.value));
        let sum = hash(&[&bytes]);
        bytes.extend(sum.to_be_bytes());
        bytes
    }

    pub(super) fn database_count(&self) -> u8 {
        u8::try_from(self.databases.len()).expect("a request that reads more databases is rejected")
    }

    /// Reads a token.
    ///
    /// # Errors
    /// `CURSOR_INVALID` for anything but the bytes of a token.
    pub fn decode(bytes: &[u8]) -> Result<Token> {
        if bytes.len() > MAX_TOKEN_BYTES || bytes.len() < 35 || bytes[..2] != [FORMAT, ORDER] {
            return Err(damaged());
        }
        let (body, sum) = bytes.split_at(bytes.len() - 8);
        if hash(&[body]).to_be_bytes() != sum {
            return Err(damaged());
        }
        let number = |at: usize| u64::from_be_bytes(body[at..at + 8].try_into().expect("eight bytes"));
        let count = body[18] as usize;
        let lead = 19 + count * 24;
        if body.len() < lead + 8 {
            return Err(damaged());
        }
        let database = |n: usize| {
            let at = 19 + n * 24;
            let incarnation = body[at..at + 16].try_into().expect("sixteen bytes");
            (Incarnation::from_bytes(incarnation), T(number(at + 16)))
        };
        let value = body[lead + 8..].to_vec();
        let lead = (!value.is_empty()).then(|| Lead { value, rows: number(lead) });
        Ok(Token {
            request: number(2),
            rows: number(10),
            databases: (0..count).map(database).collect(),
            lead,
        })
    }
}

/// The error for an invalid token.
#[must_use]
pub fn damaged() -> Error {
    Error::new(Code::CursorInvalid, "the resume token is corrupt or was not issued by Annals")
        .hint("send the request again without a resume token")
}

/// A 64-bit hash of parts, each with its length.
#[must_use]
pub fn hash(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
    }
    u64::from_be_bytes(hasher.finalize().as_bytes()[..8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(lead: Option<Lead>) -> Token {
        Token { request: 7, rows: 1 << 40, databases: vec![(Incarnation(u128::MAX - 1), T(9)); 2], lead }
    }

    #[test]
    fn reads_back_and_refuses_every_other_byte() {
        for lead in [None, Some(Lead { value: vec![3; 100], rows: 12 })] {
            let bytes = token(lead.clone()).encode();
            assert!(bytes.len() <= TOKEN_BYTES);
            assert_eq!(Token::decode(&bytes).unwrap(), token(lead));
            for at in 0..bytes.len() {
                let mut bad = bytes.clone();
                bad[at] ^= 1;
                assert_eq!(Token::decode(&bad).unwrap_err().code(), Code::CursorInvalid, "byte {at}");
                assert!(Token::decode(&bytes[..at]).is_err());
            }
        }
        assert!(Token::decode(&vec![1; 1 << 20]).is_err());
    }

    #[test]
    fn leaves_out_a_lead_that_does_not_fit() {
        let long = token(Some(Lead { value: vec![3; TOKEN_BYTES], rows: 12 }));
        assert_eq!(Token::decode(&long.encode()).unwrap(), token(None));
    }
}
