//! Numbers with thousands separators and either decimal mark.

use std::borrow::Cow;

/// The decimal mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Decimal {
    /// `1,234.5`
    #[default]
    Point,
    /// `1.234,5`
    Comma,
}

/// Thousands separators that are accepted in any locale: apostrophes and non-breaking or thin spaces.
const GROUP_MARKS: [char; 5] = ['\'', '\u{2019}', '\u{a0}', '\u{202f}', '\u{2009}'];

/// Normalizes a number to the form `-1234.5` or `1.5e3`. Returns `None` for a code with leading zeros (`007`) and for a
/// telephone number (`+49…`).
#[must_use]
pub fn number(text: &str, decimal: Decimal) -> Option<String> {
    normalized(text, decimal).map(Cow::into_owned)
}

/// [`number`], without copying a number that is in that form.
pub fn normalized(text: &str, decimal: Decimal) -> Option<Cow<'_, str>> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, rest) = digits.split_at(digits.bytes().take_while(u8::is_ascii_digit).count());
    let is_whole = whole.len() == 1 || whole.starts_with(|first| first != '0');
    match (rest.strip_prefix('.').filter(|fraction| is_digits(fraction)), decimal) {
        _ if is_whole && rest.is_empty() => Some(text.into()),
        (Some(_), Decimal::Point) if is_whole => Some(text.into()),
        // It is not a group of thousands.
        (Some(fraction), Decimal::Comma) if fraction.len() != 3 => None,
        _ => rewritten(text, decimal).map(Cow::Owned),
    }
}

fn rewritten(text: &str, decimal: Decimal) -> Option<String> {
    let (text, is_negative) = sign(text);
    if !text.ends_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let (point, group) = match decimal {
        Decimal::Point => ('.', ','),
        Decimal::Comma => (',', '.'),
    };
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent).filter(|text| is_exponent(text))?),
        None => (text, ""),
    };
    let (whole, fraction) = mantissa.split_once(point).map_or((mantissa, None), |(a, b)| (a, Some(b)));
    let mut found = String::with_capacity(text.len() + 1);
    if is_negative {
        found.push('-');
    }
    match fraction {
        Some(_) if whole.is_empty() => found.push('0'),
        _ => push_whole(&mut found, whole, group)?,
    }
    if let Some(fraction) = fraction {
        found.push('.');
        found.push_str(Some(fraction).filter(|text| is_digits(text))?);
    }
    if !exponent.is_empty() {
        found.push('e');
        found.push_str(exponent);
    }
    Some(found)
}

/// True if the nearest double prints with the same digits as `number`, which is in the form that [`number`] returns.
pub fn is_kept_by_double(number: &str) -> bool {
    is_short(number, f64::DIGITS)
        || number.parse::<f64>().is_ok_and(|x| digits(number) == digits(&format!("{x:e}")) && x.is_finite())
}

/// As [`is_kept_by_double`], for a 32-bit float.
pub fn is_kept_by_float(number: &str) -> bool {
    is_short(number, f32::DIGITS)
        // A float has all integers up to 2^24.
        || (number.len() == 7 && is_digits(number))
        || number.parse::<f32>().is_ok_and(|x| digits(number) == digits(&format!("{x:e}")) && x.is_finite())
}

/// True if `stored`, the floating-point value of `number`, does not print with the same digits at any precision.
#[must_use]
pub fn is_rounded(number: &str, stored: impl std::fmt::LowerExp) -> bool {
    let written = digits(number);
    let precision = written.len().saturating_sub(1);
    written != digits(&format!("{stored:e}")) && written != digits(&format!("{stored:.precision$e}"))
}

fn is_short(number: &str, digits: u32) -> bool {
    number.len() <= digits as usize && !number.bytes().any(|byte| matches!(byte, b'e' | b'E'))
}

/// The significant digits of a number.
fn digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

/// Strips the sign, and returns whether it is negative. Accounting forms such as `(15.25)` and `15.25-` count only with
/// a fraction; otherwise they may be footnote numbers.
fn sign(text: &str) -> (&str, bool) {
    let in_brackets = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let behind = in_brackets.or_else(|| text.strip_suffix('-')).filter(|text| text.contains(['.', ',']));
    match text.strip_prefix(['-', '\u{2212}']).or(behind) {
        Some(bare) => (bare, true),
        None => (text, false),
    }
}

/// Appends the integer part: plain digits, or groups of three with one consistent separator. In Indian notation, all
/// groups but the last have two digits.
fn push_whole(found: &mut String, whole: &str, group: char) -> Option<()> {
    let mark = whole.chars().find(|c| !c.is_ascii_digit());
    if (whole.len() > 1 && whole.starts_with('0')) || whole.is_empty() {
        return None;
    }
    let Some(mark) = mark.filter(|mark| *mark == group || GROUP_MARKS.contains(mark)) else {
        found.push_str(whole);
        return mark.is_none().then_some(());
    };
    let (first, groups) = whole.split_once(mark)?;
    let (middle, last) = groups.rsplit_once(mark).unwrap_or(("", groups));
    let are = |size| middle.is_empty() || middle.split(mark).all(|digits| digits.len() == size);
    let fits = (first.len() <= 3 && are(3)) || (mark == ',' && first.len() <= 2 && are(2));
    for digits in (fits && last.len() == 3).then_some(whole)?.split(mark) {
        found.push_str(Some(digits).filter(|digits| is_digits(digits))?);
    }
    Some(())
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_exponent(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    digits.len() <= 3 && is_digits(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_for_plain_numbers_changes_no_result() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..50_000 {
            let text: String = (0..random.usize(..8))
                .filter_map(|_| random.choice("00011-.,e".chars().collect::<Vec<_>>()))
                .collect();
            for decimal in [Decimal::Point, Decimal::Comma] {
                assert_eq!(number(&text, decimal), rewritten(&text, decimal), "{text}");
            }
        }
    }

    #[test]
    fn each_locale_has_its_marks() {
        let cases = [
            ("1234", Some("1234"), Some("1234")),
            ("1,234.50", Some("1234.50"), None),
            ("1.234,50", None, Some("1234.50")),
            ("1.234", Some("1.234"), Some("1234")),
            ("1,234,567", Some("1234567"), None),
            ("12,34,567.50", Some("1234567.50"), None),
            ("10.20.300", None, None),
            ("1\u{202f}234,5", None, Some("1234.5")),
            ("1'234.5", Some("1234.5"), None),
            ("\u{2212}0,5", None, Some("-0.5")),
            (".5", Some("0.5"), None),
            ("1.5E+3", Some("1.5e+3"), None),
            ("0", Some("0"), Some("0")),
            ("(1,234.50)", Some("-1234.50"), None),
            ("15,25-", None, Some("-15.25")),
        ];
        for (text, point, comma) in cases {
            assert_eq!(number(text, Decimal::Point).as_deref(), point, "{text}");
            assert_eq!(number(text, Decimal::Comma).as_deref(), comma, "{text}");
        }
    }

    #[test]
    fn a_number_is_rounded_only_if_its_digits_cannot_be_printed_again() {
        let as_float = |text: &str| is_rounded(text, text.parse::<f32>().unwrap());
        assert!(["16777217", "0.123456789", "1e-50", "1e39"].into_iter().all(as_float));
        assert!(
            !["16777216", "0.1", "0.100000001", "0.10000000149011612", "0", "1.50"].into_iter().any(as_float)
        );
        assert!(is_rounded("9007199254740993", 2f64.powi(53)) && !is_rounded("0.10000000000000001", 0.1));
    }

    #[test]
    fn codes_are_no_numbers() {
        for text in [
            "007",
            "+49301234",
            "1.2.3",
            "12,34,5",
            "123,45,678",
            "1,23,456,789",
            "1,,234",
            "1 234",
            "12kg",
            "",
            "-",
        ] {
            assert_eq!(number(text, Decimal::Point), None, "{text}");
        }
        for text in ["1e", "0x1", "5-", "(1)", "1,"] {
            assert_eq!(number(text, Decimal::Point), None, "{text}");
        }
    }
}
