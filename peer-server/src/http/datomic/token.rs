//! The two kinds of `:next-token`. Numbers are big-endian.
//!
//! ```text
//! continuation   1, flags (1 byte), rows delivered (8), length of the position (2), position, body of the request
//! speculation    2, basis t (8), instant (8), then for each transaction: length (4), EDN
//! ```
//!
//! A token grants nothing and is not signed. Its contents are translated, validated and authorized as if the caller had
//! sent them directly. The client prints the token into a header: bytes print as a short name, but a long string fails.
//! The JavaScript client corrupts bytes, so Transit over JSON gets Base64 text.

use annals_edn::{Code, Edn, Error};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut, Bytes};

use crate::Result;

const CONTINUATION: u8 = 1;
const SPECULATION: u8 = 2;
/// The maximum size of a token. In Base64 it still fits in a request.
const MAX_BYTES: usize = 11 << 20;
/// The maximum size of a speculation, which a query carries twice.
const MAX_SPECULATION_BYTES: usize = MAX_BYTES / 2;

/// Where a chunked result continues.
#[derive(Default)]
pub(super) struct Position {
    /// The number of rows, or transactions of the log, in the earlier chunks.
    pub delivered: u64,
    /// Whether the result is read through [`read_as_of`](super::database::read_as_of).
    pub is_as_of: bool,
    /// The resume token of the read, or the remaining range of the log.
    pub resume: Bytes,
}

/// The transactions that a database value has on top of its basis.
pub(super) struct Speculation {
    pub basis: u64,
    pub instant_ms: i64,
    pub transactions: Vec<String>,
}

/// The token for the rest of the result of the request in `body`.
pub(super) fn continuation(position: &Position, body: &[u8]) -> Result<Vec<u8>> {
    let mut token = Vec::with_capacity(12 + position.resume.len() + body.len());
    token.extend([CONTINUATION, u8::from(position.is_as_of)]);
    token.put_u64(position.delivered);
    token.put_u16(u16::try_from(position.resume.len()).map_err(|_| invalid())?);
    token.put_slice(&position.resume);
    token.put_slice(body);
    bounded(token, MAX_BYTES, "the request of a result with several chunks", "pass fewer inputs per query")
}

/// Reads a [`continuation`].
pub(super) fn read_continuation(form: &Edn) -> Result<(Position, Bytes)> {
    let mut token = open(form, CONTINUATION)?;
    let mut read = || {
        let is_as_of = token.try_get_u8().ok().filter(|flags| *flags <= 1)? == 1;
        let delivered = token.try_get_u64().ok().filter(|rows| *rows < 1 << 62)?;
        let length = token.try_get_u16().ok()?;
        Some(Position { delivered, is_as_of, resume: take(&mut token, length.into())? })
    };
    let position = read().filter(|position| !position.resume.is_empty()).ok_or_else(invalid)?;
    Ok((position, token))
}

pub(super) fn speculation(basis: u64, instant_ms: i64, transactions: &[String]) -> Result<Vec<u8>> {
    let mut token = vec![SPECULATION];
    token.put_u64(basis);
    token.put_i64(instant_ms);
    for transaction in transactions {
        token.put_u32(u32::try_from(transaction.len()).unwrap_or(u32::MAX));
        token.put_slice(transaction.as_bytes());
    }
    let hint = "speculate with less data, or transact it in a temporary database";
    bounded(token, MAX_SPECULATION_BYTES, "the transaction data of a speculative database value", hint)
}

/// Reads a [`speculation`].
pub(super) fn read_speculation(form: &Edn) -> Result<Speculation> {
    /// Only a bound on memory. The read enforces the actual limit.
    const MAX_TRANSACTIONS: usize = 256;
    let mut token = open(form, SPECULATION)?;
    let mut read = || {
        let basis = token.try_get_u64().ok().filter(|t| *t < 1 << 62)?;
        let (instant_ms, mut transactions) = (token.try_get_i64().ok()?, Vec::new());
        while token.has_remaining() && transactions.len() < MAX_TRANSACTIONS {
            let length = token.try_get_u32().ok()?;
            transactions.push(String::from_utf8(take(&mut token, length as usize)?.to_vec()).ok()?);
        }
        token.is_empty().then_some(Speculation { basis, instant_ms, transactions })
    };
    read().ok_or_else(invalid)
}

pub(super) fn invalid() -> Error {
    Error::new(Code::CursorInvalid, "the :next-token is corrupt or was not issued by Annals")
        .hint("run the request again from the start")
}

/// The bytes after the first, which must be `kind`.
fn open(form: &Edn, kind: u8) -> Result<Bytes> {
    let text = form.as_tagged().filter(|(tag, _)| *tag == "bytes").map_or(form, |(_, text)| text).as_str();
    let text = text.filter(|text| text.len() <= MAX_BYTES.div_ceil(3) * 4).ok_or_else(invalid)?;
    let mut token = Bytes::from(STANDARD.decode(text).map_err(|_| invalid())?);
    if token.try_get_u8().ok() == Some(kind) { Ok(token) } else { Err(invalid()) }
}

fn take(token: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= token.len()).then(|| token.split_to(length))
}

fn bounded(token: Vec<u8>, limit: usize, what: &str, hint: &str) -> Result<Vec<u8>> {
    if token.len() <= limit {
        return Ok(token);
    }
    let message = format!("{what} has {} bytes, which exceeds the maximum of {limit}", token.len());
    Err(Error::new(Code::MessageTooLarge, message).hint(hint).with("limit", limit).with("seen", token.len()))
}
