//! Parses dates and times as spreadsheets save them in any locale. Without an offset they are read as UTC, and the
//! caller applies its [`Zone`](super::Zone).

use annals_edn::instant::parse;
use jiff::civil::{Date, Time};

/// Which number of `01/02/2026` is the day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DayOrder {
    /// the first
    #[default]
    DayFirst,
    /// the second
    MonthFirst,
}

/// The formats of a date whose parts are separated by spaces.
const YEAR_FIRST: [&str; 3] = ["%Y %m %d", "%Y %b %d", "%Y %B %d"];
const YEAR_LAST: [&str; 4] = ["%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y"];
const TIMES: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I:%M %p", "%I:%M:%S%.f %p"];

/// The shortest date: `1/2/26`.
const LEAST: usize = 6;
/// The longest date: `30 September 2026 12:00:00.000000 PM +00:00`, plus some spaces.
const MOST: usize = 48;

/// Parses a complete date, with or without a time, to milliseconds since 1970: `2026-12-18`, `18.12.2026 14:05`,
/// `12/18/2026 2:05 PM`, `18 Dec 2026`. The year has four digits, or two in the short dates of spreadsheets:
/// `18.12.26`, `8/2/26`, `8-Feb-26`.
#[must_use]
pub fn instant(text: &str, order: DayOrder) -> Option<i64> {
    read(text, order, false)
}

/// As [`instant`], where a date is expected, so that `8.2.26` is not a version number.
pub fn expected_instant(text: &str, order: DayOrder) -> Option<i64> {
    read(text, order, true)
}

fn read(text: &str, order: DayOrder, is_expected: bool) -> Option<i64> {
    if !(LEAST..=MOST).contains(&text.len()) || !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let is_written_by_programs = text.as_bytes().get(10).is_none_or(|byte| *byte == b'T') && text.len() >= 10;
    if (is_written_by_programs || text.starts_with(['+', '-']))
        && let Some(millis) = exact(text)
    {
        return Some(millis);
    }
    if let Some(millis) = timestamp(text) {
        return Some(millis);
    }
    let (date, time) = match text.find(':') {
        Some(colon) => {
            let hour = text[..colon].rfind([' ', 'T', '\u{a0}', '\u{202f}'])?;
            (&text[..hour], text[hour..].trim_start_matches(|c: char| c == 'T' || c.is_whitespace()))
        }
        None => (text, "00:00"),
    };
    parse(&format!("{}T{}", date_of(date, order, is_expected)?, time_of(time)?)).ok()
}

/// A shortcut for `2026-12-18 14:05:00+01`, as SQL databases write times.
fn timestamp(text: &str) -> Option<i64> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b' ', _, _, b':', ..] = text.as_bytes() else { return None };
    let has_short_offset = matches!(text.as_bytes(), [.., b'+' | b'-', _, _]);
    parse(&[&text[..10], "T", &text[11..], if has_short_offset { ":00" } else { "" }].concat()).ok()
}

/// True if the time in `text` has a non-zero digit after the milliseconds, which an instant cannot store.
#[must_use]
pub fn is_below_millis(text: &str) -> bool {
    !below_millis(text).is_empty()
}

/// The digits of the time in `text` that follow the milliseconds, without trailing zeros.
pub fn below_millis(text: &str) -> &str {
    let fraction = text.split_once(':').and_then(|(_, time)| time.split_once('.')).map_or("", |(_, it)| it);
    let digits = &fraction[..fraction.bytes().take_while(u8::is_ascii_digit).count()];
    digits.get(3..).unwrap_or_default().trim_end_matches('0')
}

/// True if the date `text` states its offset from UTC.
#[must_use]
pub fn has_offset(text: &str) -> bool {
    let starts_time = |pair: &[u8]| matches!(pair, [b'0'..=b'9', b':' | b'T' | b't']);
    let time = text.as_bytes().windows(2).position(starts_time).map_or("", |at| &text[at..]);
    text.ends_with(['Z', 'z']) || time.contains(['+', '-'])
}

/// Parses complete ISO 8601 dates. Forms without a day are treated as years or codes.
fn exact(text: &str) -> Option<i64> {
    let digits = text.trim_start_matches(['+', '-']);
    let has_day = digits.bytes().take_while(|byte| *byte != b'T').filter(|byte| *byte == b'-').count() == 2;
    if has_day { parse(text).ok() } else { None }
}

fn date_of(text: &str, order: DayOrder, is_expected: bool) -> Option<Date> {
    let parts = Vec::from_iter(text.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty()));
    let parts: [&str; 3] = parts.try_into().ok()?;
    // The only abbreviation that has four letters.
    let [first, second, third] =
        parts.map(|part| if part.eq_ignore_ascii_case("sept") { "sep" } else { part });
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if first.len() == 4 && is_number(first) {
        let date = format!("{first} {second} {third}");
        return YEAR_FIRST.iter().find_map(|format| Date::strptime(format, &date).ok());
    }
    let has_month_name = !is_number(first) || !is_number(second);
    // Two-digit years are interpreted as spreadsheets do.
    let century = match third.len() {
        4 => "",
        2 if has_month_name || has_short_year(text, parts, is_expected) => {
            if third < "30" {
                "20"
            } else {
                "19"
            }
        }
        _ => return None,
    };
    let formats: &[&str] = match order {
        _ if !is_number(third) => &[],
        _ if has_month_name => &YEAR_LAST,
        // Dates separated by dots are never month-first.
        DayOrder::MonthFirst if !text.contains('.') => &["%m %d %Y"],
        _ => &["%d %m %Y"],
    };
    let date = format!("{first} {second} {century}{third}");
    formats.iter().find_map(|format| Date::strptime(format, &date).ok())
}

/// Whether the last of the three numbers in `text` is a two-digit year. Numbers separated by hyphens are codes, and
/// those separated by dots are versions unless each has two digits or a date `is_expected`.
fn has_short_year(text: &str, parts: [&str; 3], is_expected: bool) -> bool {
    let text = text.trim_end_matches([',', ' ']);
    let is_separated_by = |mark: char| text.split(mark).eq(parts);
    is_separated_by('/') || (is_separated_by('.') && (is_expected || text.len() == 8))
}

/// Converts `2:05 PM +0100` to `14:05:00+01:00`.
fn time_of(text: &str) -> Option<String> {
    let (clock, offset) = text.find(['+', '-', 'Z']).map_or((text, ""), |at| text.split_at(at));
    // Some locales write a non-breaking space before AM or PM.
    let clock = clock.trim_end().replace(char::is_whitespace, " ");
    let time = TIMES.iter().find_map(|format| Time::strptime(format, &clock).ok())?;
    Some(match offset.as_bytes() {
        [_, _, _] => format!("{time}{offset}:00"),
        [_, _, _, b'0'..=b'9', _] => format!("{time}{}:{}", &offset[..3], &offset[3..]),
        _ => format!("{time}{offset}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: i64 = 1_797_595_500_000;
    const DAY: i64 = 1_797_552_000_000;

    #[test]
    fn one_day_in_all_spellings() {
        let days = [
            "2026-12-18",
            "2026/12/18",
            "18.12.2026",
            "18/12/2026",
            "18-12-2026",
            "18 Dec 2026",
            "Dec 18, 2026",
            "18-Dec-2026",
            "18 December 2026",
            "2026. 12. 18.",
            "18.12.26",
            "18/12/26 00:00",
        ];
        for text in days {
            assert_eq!(instant(text, DayOrder::DayFirst), Some(DAY), "{text}");
        }
        assert_eq!(instant("12/18/2026", DayOrder::MonthFirst), Some(DAY));
        assert_eq!(instant("18.12.2026", DayOrder::MonthFirst), Some(DAY));
        assert_eq!(instant("12/18/26", DayOrder::MonthFirst), Some(DAY));
        assert_eq!(instant("12/18/2026", DayOrder::DayFirst), None);
        assert_eq!(instant("01.01.70", DayOrder::DayFirst), Some(0));
    }

    #[test]
    fn short_dates_need_no_leading_zeros() {
        let (day, month) = (DayOrder::DayFirst, DayOrder::MonthFirst);
        let cases = [
            ("1/31/18", month, "2018-01-31"),
            ("31/1/18", day, "2018-01-31"),
            ("9/3/18", month, "2018-09-03"),
            ("9/3/18", day, "2018-03-09"),
            ("9/3/99 2:05 PM", month, "1999-09-03T14:05"),
            ("9/3/18, 14:05", day, "2018-03-09T14:05"),
            ("3-Sep-18", month, "2018-09-03"),
            ("Sept. 3, 2018 2:05:09pm", day, "2018-09-03T14:05:09"),
            ("3 OCT 2018 2:05\u{202f}AM", day, "2018-10-03T02:05"),
            ("June 3, 18", day, "2018-06-03"),
            ("2018/9/13", day, "2018-09-13"),
            ("2018-Sep-13", day, "2018-09-13"),
        ];
        for (text, order, expected) in cases {
            assert_eq!(instant(text, order), Some(parse(expected).unwrap()), "{text}");
        }
        assert_eq!((instant("1/31/18", day), instant("1/2/3", day)), (None, None));
        assert_eq!(expected_instant("9.3.18", month), Some(parse("2018-03-09").unwrap()));
    }

    #[test]
    fn times_and_offsets() {
        let times = [
            "2026-12-18T12:05:00Z",
            "2026-12-18 12:05",
            "2026-12-18T12:05:00.000",
            "18.12.2026 12:05:00",
            "18/12/2026 12:05 PM",
            "2026-12-18 13:05:00+01:00",
            "2026-12-18T13:05:00+0100",
            "2026-12-18 07:05:00 -05",
        ];
        for text in times {
            assert_eq!(instant(text, DayOrder::DayFirst), Some(NOON), "{text}");
        }
        assert_eq!(instant("12/18/2026 12:05 AM", DayOrder::MonthFirst), Some(DAY + 5 * 60_000));
        assert_eq!(instant("+12345-01-01T00:00:00.000Z", DayOrder::DayFirst), Some(327_403_382_400_000));
    }

    #[test]
    fn only_a_sign_after_the_time_is_an_offset() {
        let local =
            ["2026-12-18", "18-OCT-2026", "18-12-2026 2:05 PM", "2026-12-18T12", "-0044-03-15T12:00:00.5"];
        assert!(!local.into_iter().any(has_offset));
        assert!(
            ["2026-12-18T12Z", "2026-12-18T12-05:00", "18.12.2026 12:05 +01"].into_iter().all(has_offset)
        );
    }

    #[test]
    fn codes_are_no_dates() {
        for text in [
            "2026-12",
            "2026",
            "18-12-26",
            "8.12.26",
            "1.12.260",
            "10.0.0.1",
            "2026-02-30",
            "12-34-5678",
            "1234-5678",
            "may 5",
            "marble 3, 2020",
            "Apt 4-12",
            "MAT-10-2041",
            "ttt 1 2020",
            "1122 3 2026",
            "112 Dec 2026",
        ] {
            assert_eq!(instant(text, DayOrder::DayFirst), None, "{text}");
        }
    }
}
