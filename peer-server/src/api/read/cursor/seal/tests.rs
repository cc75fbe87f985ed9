//! Tests of the sealed token format.

use super::super::token::MAX_READ_DATABASES;
use super::*;

fn seal(secret: Option<u8>, revision: u64, principal: &str) -> Seal {
    let secret = secret.map(|byte| TokenKey::new([byte; 32]));
    let secret = secret.map(|key| Secret {
        fingerprint: key.fingerprint(),
        principal: key.of_principal(principal),
        key,
    });
    Seal { secret, revision, accepts_unsealed: false }
}

fn sample(databases: usize, has_policy: bool, lead_bytes: usize) -> (Token, Terms) {
    let lead = (lead_bytes > 0).then(|| Lead { value: vec![b'x'; lead_bytes], rows: 12 });
    let policy = has_policy.then_some(PolicyBasis { t: T(11), rights: [5; 8] });
    let token = Token {
        request: 7,
        rows: 1 << 40,
        databases: vec![(Incarnation(u128::MAX - 1), T(9)); databases],
        lead,
    };
    let (expires_ms, policies) = (has_policy.then_some(1000), vec![policy; databases]);
    (token, Terms { expires_ms, policies, history: HistoryHash(0x0102_0304) })
}

fn code(seal: &Seal, bytes: &[u8], now_ms: i64) -> Option<Code> {
    seal.open(bytes, now_ms).err().map(|error| error.code())
}

#[test]
fn a_token_reads_back_and_no_changed_byte_is_accepted() {
    let ann = seal(Some(1), 5, "key:ann");
    for (token, terms) in
        [sample(0, false, 0), sample(2, false, 100), sample(2, true, 0), sample(1, true, 128)]
    {
        let bytes = ann.close(&token, &terms);
        assert_eq!(ann.open(&bytes, 0).unwrap(), (token, terms));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let expected = if (2..6).contains(&at) { Code::CursorExpired } else { Code::CursorInvalid };
            assert_eq!(code(&ann, &changed, 0), Some(expected), "byte {at}");
            assert_eq!(code(&ann, &bytes[..at], 0), Some(Code::CursorInvalid), "{at} bytes");
        }
    }
}

#[test]
fn each_reason_for_a_rejection_has_its_code() {
    let (ann, (token, terms)) = (seal(Some(1), 5, "key:ann"), sample(1, true, 10));
    let bytes = ann.close(&token, &terms);
    assert_eq!([999, 1000].map(|now_ms| code(&ann, &bytes, now_ms)), [None, Some(Code::CursorExpired)]);
    for (other, expected) in [
        (seal(Some(1), 9, "key:ann"), None),
        (seal(Some(1), 5, "cert:ann"), Some(Code::CursorMismatch)),
        (seal(Some(2), 6, "key:ann"), Some(Code::CursorExpired)),
        (seal(Some(2), 4, "key:ann"), Some(Code::NotReady)),
        (seal(None, 0, "key:ann"), Some(Code::NotReady)),
    ] {
        assert_eq!(code(&other, &bytes, 0), expected);
    }
    assert_eq!(code(&ann, &token.encode(), 0), Some(Code::CursorExpired));
}

#[test]
fn without_a_secret_tokens_have_the_earlier_format() {
    let (token, terms) = sample(2, false, 10);
    assert_eq!(seal(None, 0, "cert:ann").close(&token, &terms), token.encode());
}

#[test]
fn a_restricted_token_shows_neither_its_lead_nor_the_length() {
    let close = |(token, terms)| seal(Some(1), 5, "key:ann").close(&token, &terms);
    let long = close(sample(1, true, 128));
    assert_eq!(close(sample(1, true, 0)).len(), long.len());
    assert!(!long.windows(4).any(|bytes| bytes == b"xxxx"));
}

#[test]
fn as_many_databases_fit_as_in_an_unsealed_token() {
    let ann = seal(Some(1), 5, "key:ann");
    for (token, terms) in [sample(19, false, 128), sample(12, true, 128)] {
        let bytes = ann.close(&token, &terms);
        assert!(bytes.len() <= TOKEN_BYTES, "{} bytes", bytes.len());
        assert_eq!(ann.open(&bytes, 0).unwrap().0, Token { lead: None, ..token });
    }
}

#[test]
fn every_issued_token_is_accepted_for_any_number_of_databases() {
    let sealing = seal(Some(1), 5, "key:ann");
    let unsealed = Seal { accepts_unsealed: true, ..seal(None, 0, "cert:ann") };
    for databases in 0..=MAX_READ_DATABASES {
        for (seal, has_policy) in [(&sealing, false), (&sealing, true), (&unsealed, false)] {
            let (token, terms) = sample(databases, has_policy, LEAD_BYTES);
            let (opened, opened_terms) = seal.open(&seal.close(&token, &terms), 0).unwrap();
            assert_eq!((opened.rows, &opened.databases), (token.rows, &token.databases));
            assert!(opened.lead.is_none() || opened.lead == token.lead, "{databases} databases");
            assert!(seal.secret.is_none() || opened_terms == terms, "{databases} databases");
        }
    }
}
