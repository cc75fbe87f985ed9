//! The key that seals tokens, so that clients can neither read nor change them.
//!
//! The MAC is a keyed BLAKE3 hash, and also the nonce of the key stream, which is the extended output of another (the SIV
//! construction). Each kind of token starts its header with a format byte of its own.

use super::principal::Principal;

/// A token secret of a cluster.
#[derive(Clone)]
pub struct TokenKey([u8; 32]);

/// Separates the uses of the secret.
#[derive(Clone, Copy)]
enum Purpose {
    Fingerprint,
    Principal,
    Mac,
    KeyStream,
}

impl TokenKey {
    /// The size of a MAC.
    pub const MAC_BYTES: usize = 16;

    /// The key of `secret`.
    #[must_use]
    pub fn new(secret: [u8; 32]) -> TokenKey {
        TokenKey(secret)
    }

    /// Identifies the key without revealing it.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 4] {
        self.digest(Purpose::Fingerprint, &[])
    }

    /// Identifies a principal.
    #[must_use]
    pub fn of_principal(&self, id: &str) -> [u8; 8] {
        self.digest(Purpose::Principal, &[id.as_bytes()])
    }

    /// Seals a token in place. It consists of a header of `header_bytes`, room for the MAC, and a body to encrypt.
    pub fn seal(&self, token: &mut [u8], header_bytes: usize) {
        let (header, rest) = token.split_at_mut(header_bytes);
        let (mac, body) = rest.split_at_mut(Self::MAC_BYTES);
        mac.copy_from_slice(&self.mac(header, body));
        self.apply_key_stream(mac, body);
    }

    /// The body of a token; `None` unless this key has sealed exactly these bytes.
    #[must_use]
    pub fn open(&self, token: &[u8], header_bytes: usize) -> Option<Vec<u8>> {
        let (header, rest) = token.split_at_checked(header_bytes)?;
        let (mac, body) = rest.split_at_checked(Self::MAC_BYTES)?;
        let mut body = body.to_vec();
        self.apply_key_stream(mac, &mut body);
        // Comparing hashes takes constant time.
        (blake3::hash(&self.mac(header, &body)) == blake3::hash(mac)).then_some(body)
    }

    fn mac(&self, header: &[u8], body: &[u8]) -> [u8; Self::MAC_BYTES] {
        self.digest(Purpose::Mac, &[header, body])
    }

    /// Encrypts or decrypts.
    fn apply_key_stream(&self, nonce: &[u8], bytes: &mut [u8]) {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        let mut stream = hasher.update(&[Purpose::KeyStream as u8]).update(nonce).finalize_xof();
        let mut block = [0; blake3::BLOCK_LEN];
        for part in bytes.chunks_mut(blake3::BLOCK_LEN) {
            stream.fill(&mut block);
            part.iter_mut().zip(&block).for_each(|(byte, key)| *byte ^= key);
        }
    }

    /// Only the last of `parts` may vary in length.
    fn digest<const N: usize>(&self, purpose: Purpose, parts: &[&[u8]]) -> [u8; N] {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(&[purpose as u8]);
        for part in parts {
            hasher.update(part);
        }
        *hasher.finalize().as_bytes().first_chunk().expect("at most 32 bytes are taken")
    }
}

/// [`TokenKey::fingerprint`] and [`TokenKey::of_principal`].
pub(super) type Fingerprints = ([u8; 4], [u8; 8]);

/// The fingerprints of `key` and of `principal`, which remembers them.
#[must_use]
pub fn fingerprints(key: &TokenKey, principal: &Principal) -> Fingerprints {
    let compute = || (key.fingerprint(), key.of_principal(principal.id()));
    let (first_key, known) = principal.sealed_by.get_or_init(|| (key.clone(), compute()));
    if first_key.0 == key.0 { *known } else { compute() }
}

impl std::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TokenKey").finish_non_exhaustive()
    }
}
