//! Access keys. A key is the text `annals_ID_SECRET`, where ID is 16 hexadecimal digits and SECRET is 64. Servers store
//! only its SHA-256 hash. The secret has 256 random bits, so the hash needs no salt and need not be slow.

use annals_wire::v1;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};

/// The start of every access key.
pub const PREFIX: &str = "annals_";
const ID_DIGITS: usize = 16;
/// A secret that is cut off after this many digits still counts as one.
const MIN_SECRET_DIGITS: usize = 32;

/// Generates a key for `principal` that does not expire. Returns the key itself, and the record that servers store.
#[must_use]
pub fn generate(name: &str, principal: &str, now_ms: i64) -> (String, v1::AccessKey) {
    let id = hex(&random_secret()[..ID_DIGITS / 2]);
    let key = format!("{PREFIX}{id}_{}", hex(&random_secret()));
    let record = v1::AccessKey {
        name: name.to_owned(),
        id,
        sha256: hash(&key).as_ref().to_vec().into(),
        principal: principal.to_owned(),
        created_ms: now_ms,
        ..v1::AccessKey::default()
    };
    (key, record)
}

/// 32 bytes from the operating system's random number generator.
#[must_use]
pub fn random_secret() -> [u8; 32] {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).expect("the operating system provides random numbers");
    bytes
}

/// Whether `text` certainly contains a private key in PEM format, or an access key.
#[must_use]
pub fn has_key(text: &str) -> bool {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_hexdigit).count();
    let is_access_key = |rest: &str| {
        digits(rest) == ID_DIGITS
            && rest[ID_DIGITS..].strip_prefix('_').is_some_and(|secret| digits(secret) >= MIN_SECRET_DIGITS)
    };
    text.contains("PRIVATE KEY-----") || text.split(PREFIX).skip(1).any(is_access_key)
}

/// The hash of a key, which is all that the rules store of it.
pub fn hash(key: &str) -> Digest {
    digest(&SHA256, key.as_bytes())
}

/// The ID part of `key`, or an empty string.
pub fn id_of(key: &str) -> &str {
    let id = key.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_'));
    id.map_or("", |(id, _)| id)
}

/// Whether `text` has the form of the id in a key.
pub fn is_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
