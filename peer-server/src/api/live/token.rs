//! The resume token of a subscription: what result a client has, so that any server can send it the difference.
//!
//! ```text
//! 36 bytes   the envelope of every sealed token, with format 4
//! 16 bytes   hash of the incarnation, the view, the filters and the subject
//! 16 bytes   digest of the result
//! 8 bytes    basis t
//! 8 bytes    expiry in milliseconds since 1970
//! ```
//!
//! Numbers are big-endian. The seal matters because the server evaluates the policy as it was at the basis.

use annals_peer::db::T;
use bytes::{Buf, BufMut, Bytes};

use crate::api::read::cursor::seal::Seal;

const FORMAT: u8 = 4;
const BODY_BYTES: usize = 48;
const LIFETIME_MS: i64 = 30 * 24 * 60 * 60 * 1000;

/// A result that a client has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) digest: u128,
    pub(super) basis: T,
}

impl Receipt {
    /// The token for the subject with the hash `request`. It is empty while the cluster has no secret.
    pub(super) fn seal(self, seal: &Seal, request: &[u8; 16], now_ms: i64) -> Bytes {
        let sealed = seal.close_as(FORMAT, |body| {
            body.put_slice(request);
            body.put_u128(self.digest);
            body.put_u64(self.basis.0);
            body.put_i64(now_ms.saturating_add(LIFETIME_MS));
        });
        sealed.unwrap_or_default().into()
    }

    /// Reads a token. `None` if it has expired, or was not issued to this principal for this subject.
    pub(super) fn open(token: &[u8], seal: &Seal, request: &[u8; 16], now_ms: i64) -> Option<Receipt> {
        let body = seal.open_as(FORMAT, token).filter(|body| body.len() == BODY_BYTES)?;
        let mut rest = body.strip_prefix(request)?;
        let receipt = Receipt { digest: rest.get_u128(), basis: T(rest.get_u64()) };
        (now_ms < rest.get_i64()).then_some(receipt)
    }
}
