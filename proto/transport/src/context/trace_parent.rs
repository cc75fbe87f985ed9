//! Request ids, and the W3C `traceparent` value that carries them between processes.

use std::cell::RefCell;
use std::fmt;
use std::hash::{BuildHasher, RandomState};

use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// The name of the request header, as defined by W3C Trace Context.
pub const TRACEPARENT_HEADER: &str = "traceparent";

/// The length of a version 0 value: `00-<trace id>-<span id>-<flags>`.
const LENGTH: usize = 55;

/// Identifies a request in errors, log lines and traces. It is the request's trace id, and displays as 32 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct RequestId(pub u128);

/// A position in a trace, which the receiver of a request continues from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// The trace id.
    pub request_id: RequestId,
    /// The id of the parent span.
    pub span_id: u64,
    /// Whether the parent is exported.
    pub is_sampled: bool,
}

impl RequestId {
    /// A new id.
    #[must_use]
    pub fn random() -> Self {
        Self(random(|rng| rng.u128(..)).max(1))
    }

    /// Parses 32 lowercase hex digits that are not all zero.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        hex(text.as_bytes()).filter(|id| text.len() == 32 && *id != 0).map(Self)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl TraceParent {
    /// The start of a new trace that is not sampled.
    pub fn random() -> Self {
        Self { request_id: RequestId::random(), span_id: random(|rng| rng.u64(..)).max(1), is_sampled: false }
    }

    /// Parses a `traceparent` value. The standard requires a receiver to ignore an invalid one, so there is no error.
    #[must_use]
    pub fn parse(text: impl AsRef<[u8]>) -> Option<Self> {
        let (text, rest) = text.as_ref().split_at_checked(LENGTH)?;
        // A later version can append fields.
        let has_valid_end = match hex(&text[..2])? {
            0xff => false,
            0 => rest.is_empty(),
            _ => matches!(rest.first(), None | Some(b'-')),
        };
        let (trace_id, span_id) = (hex(&text[3..35])?, hex(&text[36..52])? as u64);
        let is_sampled = hex(&text[53..])? & 1 == 1;
        (has_valid_end && [text[2], text[35], text[52]] == *b"---" && trace_id != 0 && span_id != 0)
            .then_some(Self { request_id: RequestId(trace_id), span_id, is_sampled })
    }

    /// The valid `traceparent` header of a request, if it has one.
    #[must_use]
    pub fn of(metadata: &MetadataMap) -> Option<Self> {
        Self::parse(metadata.get(TRACEPARENT_HEADER)?.as_bytes())
    }

    /// The trace id.
    #[must_use]
    pub fn request_id(self) -> RequestId {
        self.request_id
    }

    /// Whether the sender records this trace.
    #[must_use]
    pub fn is_sampled(self) -> bool {
        self.is_sampled
    }

    /// The `traceparent` value.
    #[must_use]
    pub fn encode(self) -> String {
        // Every forwarded transaction needs one, and `format!` takes several times as long.
        let mut text = [b'-'; LENGTH];
        write_hex(&mut text[..2], 0);
        write_hex(&mut text[3..35], self.request_id.0);
        write_hex(&mut text[36..52], self.span_id.into());
        write_hex(&mut text[53..], self.is_sampled.into());
        String::from_utf8(text.to_vec()).expect("hex digits are ASCII")
    }

    /// Sets the `traceparent` header of a request.
    pub fn attach(self, metadata: &mut MetadataMap) {
        let value = AsciiMetadataValue::try_from(self.encode()).expect("hex digits are ASCII");
        metadata.insert(TRACEPARENT_HEADER, value);
    }
}

/// Draws from a generator that only tracing uses, so that a simulation's seed does not affect ids, nor ids its choices.
pub fn random<T>(draw: impl FnOnce(&mut fastrand::Rng) -> T) -> T {
    thread_local! {
        static RNG: RefCell<fastrand::Rng> = RefCell::new(fastrand::Rng::with_seed(RandomState::new().hash_one(0)));
    }
    RNG.with_borrow_mut(draw)
}

fn hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number: u128, digit| match digit {
        b'0'..=b'9' => Some(number << 4 | u128::from(digit - b'0')),
        b'a'..=b'f' => Some(number << 4 | u128::from(digit - b'a' + 10)),
        _ => None,
    })
}

fn write_hex(digits: &mut [u8], mut number: u128) {
    for digit in digits.iter_mut().rev() {
        *digit = b"0123456789abcdef"[number as usize & 15];
        number >>= 4;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn the_example_of_the_standard_round_trips() {
        let parent = TraceParent::parse(EXAMPLE).unwrap();
        assert_eq!(parent.request_id().to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
        assert_eq!((parent.span_id, parent.is_sampled()), (0x00f0_67aa_0ba9_02b7, true));
        assert_eq!(parent.encode(), EXAMPLE);
        assert_eq!(RequestId::parse(&EXAMPLE[3..35]), Some(parent.request_id()));
        assert_eq!(TraceParent::parse(format!("01{}-more", &EXAMPLE[2..])), Some(parent));
        assert!(!TraceParent::parse(EXAMPLE.replace("-01", "-02")).unwrap().is_sampled());
    }

    #[test]
    fn an_invalid_value_is_ignored() {
        for text in [
            String::new(),
            EXAMPLE[1..].to_owned(),
            EXAMPLE.to_uppercase(),
            EXAMPLE.replace('-', "_"),
            EXAMPLE.replace("4b", "é"),
            EXAMPLE.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
            EXAMPLE.replace("00f067aa0ba902b7", &"0".repeat(16)),
            format!("{EXAMPLE}-more"),
            format!("ff{}", &EXAMPLE[2..]),
        ] {
            assert_eq!(TraceParent::parse(&text), None, "{text}");
        }
    }
}
