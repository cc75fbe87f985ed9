//! Parses numbers, dates and booleans as people and spreadsheets write them, in any locale.
//!
//! A value alone does not show whether `1.234` is more than a thousand, or whether `01/02/2026` is in January. The
//! caller specifies the spelling; [`crate::evidence`] determines which spellings fit a whole column.

pub mod array;
mod date;
mod number;
mod zone;

pub use date::{DayOrder, has_offset, instant, is_below_millis};
pub(crate) use date::{below_millis, expected_instant};
pub use number::is_rounded;
pub use number::{Decimal, number};
pub(crate) use number::{is_kept_by_double, is_kept_by_float, normalized};
pub use zone::Zone;

/// True and false as localized spreadsheets save them, in upper case.
const TRUTH: [(&str, &str); 18] = [
    ("WAHR", "FALSCH"),
    ("VRAI", "FAUX"),
    ("VERDADERO", "FALSO"),
    ("VERO", "FALSO"),
    ("VERDADEIRO", "FALSO"),
    ("WAAR", "ONWAAR"),
    ("PRAWDA", "FAŁSZ"),
    ("SANT", "FALSKT"),
    ("SANN", "USANN"),
    ("SAND", "FALSK"),
    ("TOSI", "EPÄTOSI"),
    ("PRAVDA", "NEPRAVDA"),
    ("IGAZ", "HAMIS"),
    ("DOĞRU", "YANLIŞ"),
    ("ИСТИНА", "ЛОЖЬ"),
    ("ΣΩΣΤΌ", "ΛΆΘΟΣ"),
    ("ADEVĂRAT", "FALS"),
    ("참", "거짓"),
];

const YES: [&str; 18] = [
    "yes", "y", "t", "1", "ja", "oui", "sí", "si", "sì", "sim", "tak", "ano", "igen", "evet", "kyllä", "да",
    "da", "ναι",
];
const NO: [&str; 18] = [
    "no", "n", "f", "0", "nein", "nee", "non", "não", "nej", "nei", "nie", "ne", "nem", "hayır", "ei", "нет",
    "nu", "όχι",
];

/// [`str::trim`], which is slow for the many cells that need none.
#[inline]
pub(crate) fn trimmed(text: &str) -> &str {
    let ends = [text.as_bytes().first(), text.as_bytes().last()];
    if ends.iter().all(|end| end.is_some_and(u8::is_ascii_graphic)) { text } else { text.trim() }
}

/// `true` and `false` in any letter case, or as a spreadsheet of another language saves them.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("true") {
        return Some(true);
    }
    if text.eq_ignore_ascii_case("false") {
        return Some(false);
    }
    text.chars().next().filter(|first| first.is_alphabetic() && !first.is_lowercase())?;
    let pair = TRUTH.iter().find(|(yes, no)| *yes == text || *no == text)?;
    Some(pair.0 == text)
}

/// Parses the additional spellings that are accepted where a boolean is expected, such as yes and no, or
/// PostgreSQL's `t` and `f`.
#[must_use]
pub fn yes_or_no(text: &str) -> Option<bool> {
    boolean(text).or_else(|| {
        let text = text.to_lowercase();
        let is = |words: &[&str]| words.contains(&text.as_str());
        if is(&YES) { Some(true) } else { is(&NO).then_some(false) }
    })
}

/// The bits of a uuid in its usual form, with or without braces. 32 digits without hyphens are a digest.
#[must_use]
pub fn uuid(text: &str) -> Option<u128> {
    let bare = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or(text);
    (bare.len() == 36).then(|| uuid::Uuid::try_parse(bare).ok()).flatten().map(|uuid| uuid.as_u128())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truth_in_any_case_and_language() {
        for text in ["true", "TRUE", "True", "WAHR", "VRAI", "ADEVĂRAT", "참"] {
            assert_eq!(boolean(text), Some(true), "{text}");
        }
        assert_eq!(boolean("FALSO"), Some(false));
        assert_eq!((boolean("yes"), yes_or_no("Yes"), yes_or_no("0")), (None, Some(true), Some(false)));
        assert_eq!(
            (yes_or_no("Ja"), yes_or_no("Nein"), yes_or_no("НЕТ")),
            (Some(true), Some(false), Some(false))
        );
        assert_eq!(boolean("wahr"), None);
    }

    #[test]
    fn a_digest_is_no_uuid() {
        assert!(uuid("f81d4fae-7dec-11d0-a765-00a0c91e6bf6").is_some());
        assert_eq!(uuid("f81d4fae7dec11d0a76500a0c91e6bf6"), None);
    }
}
