//! Transaction tokens: the snapshot of a serializable transaction, and what it has read.
//!
//! ```text
//! 1 byte       format, 16
//! 4 bytes      fingerprint of the key
//! 16 bytes     MAC of all other bytes, before encryption
//! encrypted:
//!   16 bytes   hash of the caller's policy, or zeros
//!   16 bytes   incarnation
//!   8 bytes    t of the snapshot
//!   8 bytes    instant of that t
//!   8 bytes    start of the transaction, in milliseconds since 1970
//!   …          three read sets
//!   1 byte     only from 0.3.0: the number of attributes that a pull has cut off, followed by 4 bytes for each
//!   the rest   under a policy, zeros
//! ```
//!
//! Numbers are big-endian. A process without a token secret, such as one that embeds a store, uses a key of zeros. Only
//! callers without a policy can use it: they can weaken nothing but their own check.

use std::sync::Arc;

use annals_db::reads::{ReadSet, Recorder};
use annals_db::{Db, Incarnation, T};
use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_server::auth::TokenKey;
use bytes::{Buf, BufMut, Bytes};

use super::conflict::Cause;

const FORMAT: u8 = 16;
const HEADER_BYTES: usize = 5;
/// The size of the encrypted fields before the read set.
const SNAPSHOT_BYTES: usize = 56;
/// The maximum size of a token.
const MAX_BYTES: usize = 32 << 10;
/// The size of every token under a policy, whose reads depend on hidden facts.
const PADDED_BYTES: usize = 8 << 10;
/// The room for the attributes that read predicates have read.
const PREDICATE_BYTES: usize = 512;
/// The number of keys and ranges that one request records before it keeps only their attributes.
const MAX_READS: usize = 1 << 18;

/// The committed state that a transaction reads, and its reads so far.
#[derive(Clone)]
pub struct Snapshot {
    incarnation: Incarnation,
    pub(super) t: T,
    instant_ms: i64,
    started_ms: i64,
    /// The reads of unrestricted values, of restricted ones, and of read predicates.
    reads: [Arc<Recorder>; 3],
}

/// Issues and accepts the transaction tokens of one caller for one database.
#[derive(Clone, Debug, Default)]
pub struct TokenSeal {
    key: Option<TokenKey>,
    policy: Option<[u8; 16]>,
}

impl Snapshot {
    /// The snapshot of a transaction that starts on `db` at `now_ms`.
    #[must_use]
    pub fn new(db: &Db, now_ms: i64) -> Snapshot {
        let (incarnation, t, instant_ms) = (db.incarnation(), db.basis(), db.last_instant());
        let reads = Recorder::by_policy(MAX_READS);
        Snapshot { incarnation, t, instant_ms, started_ms: now_ms, reads }
    }

    /// The database and its basis.
    #[must_use]
    pub fn basis(&self) -> (Incarnation, T) {
        (self.incarnation, self.t)
    }

    /// When the transaction started, in milliseconds since 1970.
    #[must_use]
    pub fn started_ms(&self) -> i64 {
        self.started_ms
    }

    /// The state to read, given a later value of the database. Its reads are added to those of the transaction.
    ///
    /// # Errors
    /// `TX_CONFLICT` if that state is no longer available; store errors.
    pub fn read(&self, latest: &Db) -> Result<Db, Error> {
        self.check_precedes(latest)?;
        match latest.at(self.t) {
            Err(error) if error.code() == Code::BasisCollected => Err(Cause::TooOld.into()),
            db => Ok(db?.recorded(self.reads[0].clone())),
        }
    }

    /// Removes and returns the reads.
    pub(super) fn finish(&self) -> [ReadSet; 3] {
        self.reads.each_ref().map(|recorder| recorder.finish().0)
    }

    /// Selects the provisional ids, so that those of different transactions differ.
    #[must_use]
    pub fn seed(&self) -> u32 {
        ((self.started_ms.cast_unsigned() ^ self.t.0.rotate_left(40)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
            >> 32) as u32
    }

    /// Checks that the snapshot is part of the history of `latest`.
    pub(super) fn check_precedes(&self, latest: &Db) -> Result<(), Error> {
        let precedes = latest.incarnation() == self.incarnation
            && self.t <= latest.basis()
            && latest.transaction(self.t)?.is_none_or(|row| row.instant == self.instant_ms);
        if precedes { Ok(()) } else { Err(Cause::Incarnation.into()) }
    }
}

impl TokenSeal {
    /// The seal of `caller` for `database`. It is the same for reads and writes, and on every server.
    #[must_use]
    pub fn of(caller: &Caller, database: &str) -> TokenSeal {
        TokenSeal { key: caller.token_key(), policy: caller.policy_hash(database) }
    }

    /// The token of `snapshot`.
    ///
    /// # Errors
    /// `CLUSTER_VERSION` if the caller has a policy and the cluster has no secret.
    pub fn close(&self, snapshot: Snapshot) -> Result<Bytes, Error> {
        let no_secret =
            || Error::new(Code::ClusterVersion, "the cluster has no secret to seal a transaction with");
        let key = self.keys().next().ok_or_else(no_secret)?;
        let mut token = vec![FORMAT];
        token.put_slice(&key.fingerprint());
        token.put_bytes(0, TokenKey::MAC_BYTES);
        token.put_slice(&self.policy.unwrap_or_default());
        token.put_u128(snapshot.incarnation.0);
        token.put_u64(snapshot.t.0);
        token.put_i64(snapshot.instant_ms);
        token.put_i64(snapshot.started_ms);
        let room = if self.policy.is_some() { PADDED_BYTES } else { MAX_BYTES } - token.len();
        // The room of one read set must not depend on the size of another, which hidden facts can influence.
        let restricted = if self.policy.is_some() { room / 2 } else { PREDICATE_BYTES };
        let rooms = [room - restricted - PREDICATE_BYTES, restricted, PREDICATE_BYTES];
        snapshot.finish().iter().zip(rooms).for_each(|(reads, room)| token.extend(reads.encode(room)));
        if self.policy.is_some() {
            token.resize(PADDED_BYTES, 0);
        }
        key.seal(&mut token, HEADER_BYTES);
        Ok(token.into())
    }

    /// The snapshot of a token; `None` if it is empty.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a corrupt token; `TX_CONFLICT` if the secret or the caller's policy has changed, or if
    /// a read was incomplete.
    pub fn open(&self, token: &[u8]) -> Result<Option<Snapshot>, Error> {
        let Some(&format) = token.first() else { return Ok(None) };
        let sizes = HEADER_BYTES + TokenKey::MAC_BYTES + SNAPSHOT_BYTES..=MAX_BYTES;
        if format != FORMAT || !sizes.contains(&token.len()) {
            return Err(corrupt());
        }
        let key = self.keys().find(|key| key.fingerprint() == token[1..HEADER_BYTES]).ok_or(Cause::Access)?;
        let body = key.open(token, HEADER_BYTES).ok_or_else(corrupt)?;
        let mut rest = body.strip_prefix(&self.policy.unwrap_or_default()).ok_or(Cause::Access)?;
        let snapshot = Snapshot {
            incarnation: Incarnation(rest.get_u128()),
            t: T(rest.get_u64()),
            instant_ms: rest.get_i64(),
            started_ms: rest.get_i64(),
            reads: Recorder::by_policy(MAX_READS),
        };
        for recorder in &snapshot.reads {
            recorder.decode(&mut rest).map_err(|_| corrupt())?;
        }
        if rest.first().is_some_and(|count| *count > 0) {
            return Err(incomplete_pull());
        }
        Ok(Some(snapshot))
    }

    /// The keys that this caller can use, the best first.
    fn keys(&self) -> impl Iterator<Item = TokenKey> {
        self.key.clone().into_iter().chain(self.policy.is_none().then(|| TokenKey::new([0; 32])))
    }
}

fn corrupt() -> Error {
    Error::new(Code::InvalidArgument, "the transaction token is corrupt")
        .hint("send the token of the previous read unchanged")
}

/// During an upgrade, the transaction could otherwise patch away the values that it has not seen.
fn incomplete_pull() -> Error {
    Error::from(Cause::Interrupted).hint(
        "a peer server of 0.3.0 has cut off a pull at 1,000 values; upgrade it, or pull the attribute with :limit nil",
    )
}

#[cfg(test)]
mod tests {
    use annals_db::{AttrId, EntityId, Options};

    use super::*;

    fn seal(secret: Option<u8>, policy: Option<u8>) -> TokenSeal {
        TokenSeal { key: secret.map(|byte| TokenKey::new([byte; 32])), policy: policy.map(|byte| [byte; 16]) }
    }

    fn token(seal: &TokenSeal, entities: u64) -> Bytes {
        let db = Db::empty(Incarnation(7), Options::default());
        let snapshot = Snapshot::new(&db, 1000);
        let db = snapshot.read(&db).unwrap();
        (0..entities).for_each(|e| drop(db.values(EntityId(e * 1000), AttrId(1))));
        seal.close(snapshot).unwrap()
    }

    #[test]
    fn a_token_reads_back_and_no_changed_byte_is_accepted() {
        let seal = seal(Some(1), None);
        let token = token(&seal, 3);
        let snapshot = seal.open(&token).unwrap().unwrap();
        assert_eq!((snapshot.basis(), snapshot.started_ms), ((Incarnation(7), T(0)), 1000));
        assert_eq!(snapshot.finish()[0].len(), 3);
        for at in 0..token.len() {
            let mut changed = token.to_vec();
            changed[at] ^= 1;
            assert!(seal.open(&changed).is_err() && seal.open(&token[..at.max(1)]).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_token_of_0_3_0_is_accepted_unless_a_pull_was_cut_off() {
        let (seal, key) = (seal(Some(1), None), TokenKey::new([1; 32]));
        let current = token(&seal, 3);
        let ending_with = |truncated: &[u8]| {
            let mut token = current[..HEADER_BYTES].to_vec();
            token.put_bytes(0, TokenKey::MAC_BYTES);
            token.put_slice(&key.open(&current, HEADER_BYTES).unwrap());
            token.put_slice(truncated);
            key.seal(&mut token, HEADER_BYTES);
            seal.open(&token)
        };
        assert_eq!(ending_with(&[0]).unwrap().unwrap().finish()[0].len(), 3);
        let error = ending_with(&[1, 0, 0, 0, 64]).err().unwrap();
        assert_eq!((error.code(), error.detail("cause")), (Code::TransactionConflict, Some("interrupted")));
    }

    #[test]
    fn another_secret_or_policy_is_a_conflict() {
        for issuer in [
            seal(Some(2), Some(1)),
            seal(Some(1), Some(2)),
            seal(Some(1), None),
            seal(None, None),
            seal(Some(0), Some(1)),
        ] {
            let error = seal(Some(1), Some(1)).open(&token(&issuer, 1)).err().unwrap();
            assert_eq!(error.detail("cause"), Some("access"));
        }
    }

    #[test]
    fn the_size_is_bounded_and_fixed_under_a_policy() {
        for entities in [0, 10, 30_000] {
            assert!(token(&seal(Some(1), None), entities).len() <= MAX_BYTES);
            assert_eq!(token(&seal(Some(1), Some(1)), entities).len(), PADDED_BYTES);
        }
    }
}
