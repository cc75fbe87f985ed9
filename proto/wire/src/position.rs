//! The text of a position, which is also a read token: `INCARNATION.T.MARK`, or `INCARNATION.T` if the mark is unknown.

use std::fmt;

use bytes::Bytes;

use crate::v1::Position;

impl Position {
    /// Reads the text of a position. `None` if it is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Position> {
        let (incarnation, rest) = text.split_once('.')?;
        let (t, mark) = match rest.split_once('.') {
            Some((t, mark)) => (t, u64::try_from(hexadecimal(mark, 16)?).ok()?),
            None => (rest, 0),
        };
        let incarnation = Bytes::copy_from_slice(&hexadecimal(incarnation, 32)?.to_be_bytes());
        // The parser of integers also accepts a sign.
        let t = t.parse().ok().filter(|_| !t.starts_with('+'))?;
        Some(Position { incarnation, t, mark })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let incarnation = self.incarnation[..].try_into().map_or(0, u128::from_be_bytes);
        match self.mark {
            0 => write!(f, "{incarnation:032x}.{}", self.t),
            mark => write!(f, "{incarnation:032x}.{}.{mark:016x}", self.t),
        }
    }
}

fn hexadecimal(text: &str, digits: usize) -> Option<u128> {
    let is_valid = text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    u128::from_str_radix(text, 16).ok().filter(|_| is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCARNATION: &str = "0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a";

    #[test]
    fn a_position_has_one_text_with_or_without_its_mark() {
        for (rest, t, mark) in [("7", 7, 0), ("18446744073709551615.00000000000000ff", u64::MAX, 255)] {
            let (text, position) =
                (format!("{INCARNATION}.{rest}"), Position { incarnation: vec![10; 16].into(), t, mark });
            assert_eq!((position.to_string(), Position::parse(&text)), (text, Some(position)));
        }
    }

    #[test]
    fn other_texts_are_malformed() {
        for rest in [
            "",
            "+7",
            "-7",
            "18446744073709551616",
            "7.",
            "7.ff",
            "7.00000000000000FF",
            "7.00000000000000ff.",
        ] {
            assert_eq!(Position::parse(&format!("{INCARNATION}.{rest}")), None, "{rest}");
        }
        for text in ["", "7", "0a.7", INCARNATION] {
            assert_eq!(Position::parse(text), None, "{text}");
        }
    }
}
