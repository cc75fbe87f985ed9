//! The cells of a source, and their conversion to values.

use std::fmt::Write;

use annals_edn::{Edn, Node};
use annals_files::Type;
use annals_files::spelling::Zone;
use annals_files::spelling::array::elements;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The maximum number of digits of a bigdec.
const MAX_DIGITS: usize = 1024;
/// As seconds, a larger number is after the year 5000. As milliseconds, a smaller one is before 1974.
const MAX_SECONDS: u64 = 100_000_000_000;
/// The Julian days from the year 763 to the year 3501. As seconds, they would be in early 1970.
const JULIAN_DAYS: std::ops::Range<f64> = 2e6..3e6;
/// The start of 1970 as a Julian day.
const JULIAN_EPOCH: f64 = 2_440_587.5;
const DAY_MS: f64 = 86_400_000.0;
/// The length of `2026-12-31`.
const DATE_BYTES: usize = 10;

/// One value of a row. PostgreSQL sends all of them as text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cell<'a> {
    Null,
    Integer(i64),
    Real(f64),
    Text(&'a str),
    Blob(&'a [u8]),
}

impl<'a> Cell<'a> {
    /// The content of a text or blob.
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Cell::Text(text) => text.as_bytes(),
            Cell::Blob(bytes) => bytes,
            _ => &[],
        }
    }

    /// The cell as a string. With `is_literal`, cells of different storage classes have different strings.
    pub fn text(self, is_literal: bool) -> String {
        match self {
            Cell::Null => String::new(),
            Cell::Integer(n) => n.to_string(),
            Cell::Real(x) => format!("{x:?}"),
            Cell::Text(text) if is_literal => format!("'{text}'"),
            Cell::Text(text) => text.to_owned(),
            Cell::Blob(bytes) => bytes.iter().fold("\\x".to_owned(), |mut hex, byte| {
                let _ = write!(hex, "{byte:02x}");
                hex
            }),
        }
    }

    pub fn integer(self) -> Option<i64> {
        match self {
            Cell::Integer(n) => Some(n),
            Cell::Text(text) => text.parse().ok(),
            _ => None,
        }
    }

    fn real(self) -> Option<f64> {
        match self {
            Cell::Integer(n) => Some(n as f64),
            Cell::Real(x) => Some(x),
            Cell::Text(text) => text.parse().ok(),
            _ => None,
        }
    }
}

/// The type that a single value becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scalar {
    Boolean,
    Long,
    Double,
    Bigdec,
    Instant,
    /// An instant, from a text or from a Julian day number.
    JulianDays,
    /// The same from seconds since 1970.
    Seconds,
    /// The same from milliseconds since 1970.
    Millis,
    Uuid,
    Bytes,
    Text,
    /// A string, from a cell of any storage class.
    Any,
}

impl Scalar {
    pub fn of(value_type: &Type) -> Option<Scalar> {
        use Scalar::{Any, Bigdec, Boolean, Bytes, Double, Instant, Long, Uuid};
        [Boolean, Long, Double, Bigdec, Instant, Uuid, Bytes, Any]
            .into_iter()
            .find(|it| it.value_type() == *value_type)
    }

    pub fn value_type(self) -> Type {
        match self {
            Scalar::Boolean => Type::Boolean,
            Scalar::Long => Type::Long,
            Scalar::Double => Type::Double,
            Scalar::Bigdec => Type::Bigdec,
            Scalar::Instant | Scalar::JulianDays | Scalar::Seconds | Scalar::Millis => Type::Instant,
            Scalar::Uuid => Type::Uuid,
            Scalar::Bytes => Type::Bytes,
            Scalar::Text | Scalar::Any => Type::String,
        }
    }
}

/// One way to read the cells of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Form {
    pub scalar: Scalar,
    /// A cell is a PostgreSQL array, and becomes a set.
    pub is_array: bool,
    /// Text can be a number or bytes. In SQLite it is not, because `'007'` and `7` are different values.
    pub parses_text: bool,
    /// The user has chosen the type, so distinct cells can have equal values.
    pub is_chosen: bool,
    /// The zone of times without an offset.
    pub zone: Zone,
}

/// A converted cell. That of an array is a vector of distinct values.
pub(crate) struct Converted {
    pub value: Edn,
    pub is_exact: bool,
}

impl Form {
    /// Converts a cell that is not NULL. Returns `None` if it does not have this form.
    pub fn convert(self, cell: Cell<'_>) -> Option<Converted> {
        if let (true, Cell::Text(text)) = (self.is_array, cell) {
            return self.set(text);
        }
        let value = match (self.scalar, cell) {
            (Scalar::Text | Scalar::Any, Cell::Text(text)) => Edn::string(text),
            (Scalar::Any, _) => {
                return Some(Converted { value: Edn::string(cell.text(false)), is_exact: false });
            }
            (Scalar::Instant, Cell::Text(text)) => return instant(text, self.zone),
            (Scalar::Uuid, Cell::Text(text)) => Edn::uuid(annals_edn::reader::parse_uuid(text)?),
            (Scalar::Boolean, Cell::Integer(1) | Cell::Text("t" | "true")) => Edn::bool(true),
            (Scalar::Boolean, Cell::Integer(0) | Cell::Text("f" | "false")) => Edn::bool(false),
            (Scalar::JulianDays | Scalar::Seconds | Scalar::Millis, Cell::Text(text))
                if cell.real().is_none() =>
            {
                return instant(text, self.zone);
            }
            (Scalar::JulianDays, _) => {
                let days = cell.real().filter(|days| JULIAN_DAYS.contains(days))?;
                Edn::instant(((days - JULIAN_EPOCH) * DAY_MS).round() as i64)
            }
            (Scalar::Seconds, _) => return since_1970(cell.real()?, 1000),
            (Scalar::Millis, _) => return since_1970(cell.real()?, 1),
            (Scalar::Double, Cell::Text(text)) if self.is_chosen => return double(text),
            (Scalar::Long, Cell::Integer(n)) => Edn::long(n),
            (Scalar::Double, Cell::Real(x)) => Edn::double(x),
            (Scalar::Double, Cell::Integer(n)) if n.unsigned_abs() <= 1 << 53 => Edn::double(n as f64),
            (Scalar::Bigdec, Cell::Integer(n)) => Edn::bigdec(n.into()),
            (Scalar::Bigdec, Cell::Real(x)) => decimal(&x.to_string())?,
            (Scalar::Bytes, Cell::Blob(blob)) => bytes(blob),
            (_, Cell::Text(text)) if self.parses_text => self.parse(text)?,
            _ => return None,
        };
        Some(Converted { value, is_exact: true })
    }

    fn parse(self, text: &str) -> Option<Edn> {
        match self.scalar {
            Scalar::Long => text.parse().ok().map(Edn::long),
            Scalar::Double => text.parse().ok().map(Edn::double),
            Scalar::Bigdec => decimal(text),
            Scalar::Bytes => {
                let digit = |byte: &u8| char::from(*byte).to_digit(16);
                let pairs = text.strip_prefix("\\x")?.as_bytes().chunks(2);
                let blob = pairs.map(|pair| Some((digit(&pair[0])? << 4 | digit(pair.get(1)?)?) as u8));
                blob.collect::<Option<Vec<u8>>>().map(|blob| bytes(&blob))
            }
            _ => None,
        }
    }

    /// A set is exact if its elements ascend, because the database returns them in that order.
    fn set(self, text: &str) -> Option<Converted> {
        let (element, elements) = (Form { is_array: false, ..self }, elements(text)?);
        let (mut values, mut seen, mut is_exact) = (Vec::new(), std::collections::HashSet::new(), true);
        for text in elements {
            let converted = element.convert(Cell::Text(&text?))?;
            is_exact &=
                converted.is_exact && values.last().is_none_or(|last| precedes(last, &converted.value));
            if seen.insert(canonical(&converted.value).unwrap_or_else(|| converted.value.clone())) {
                values.push(converted.value);
            }
        }
        Some(Converted { value: Edn::vector(values), is_exact })
    }
}

/// Whether `one` is known to be less than `other`.
fn precedes(one: &Edn, other: &Edn) -> bool {
    match (&one.node, &other.node) {
        (Node::Str(x), Node::Str(y)) => x < y,
        (Node::Long(x), Node::Long(y)) | (Node::Instant(x), Node::Instant(y)) => x < y,
        (Node::Double(x), Node::Double(y)) => x < y,
        (Node::BigDec(x), Node::BigDec(y)) => x < y,
        _ => false,
    }
}

/// One representative of the numbers that a database takes for the same value. `None` for other types.
pub(crate) fn canonical(value: &Edn) -> Option<Edn> {
    match &value.node {
        Node::Double(x) => Some(Edn::double(if x.is_nan() { f64::NAN } else { x + 0.0 })),
        Node::BigDec(x) => Some(Edn::bigdec(x.normalized())),
        _ => None,
    }
}

/// It is exact if it prints with the same digits.
fn double(text: &str) -> Option<Converted> {
    let digits = |text: &str| {
        let digits: String =
            text.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit).collect();
        digits.trim_matches('0').to_owned()
    };
    let x = text.parse().ok().filter(|x: &f64| x.is_finite() || digits(text).is_empty())?;
    Some(Converted { value: Edn::double(x), is_exact: digits(&format!("{x:e}")) == digits(text) })
}

fn decimal(text: &str) -> Option<Edn> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_plain =
        digits.len() <= MAX_DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    is_plain.then(|| text.parse().ok().map(Edn::bigdec)).flatten()
}

fn bytes(blob: &[u8]) -> Edn {
    Edn::tagged("bytes", Edn::string(BASE64_STANDARD.encode(blob)))
}

/// The instant that is `count` units of `unit_ms` after the start of 1970.
fn since_1970(count: f64, unit_ms: i64) -> Option<Converted> {
    let whole =
        Some(count.floor()).filter(|whole| whole.abs() * (unit_ms as f64) < MAX_SECONDS as f64 * 1000.0)?;
    let micros = ((count - whole) * unit_ms as f64 * 1000.0).round() as i64;
    Some(Converted {
        value: Edn::instant(whole as i64 * unit_ms + micros / 1000),
        is_exact: micros % 1000 == 0,
    })
}

/// The offset of `zone`, as in RFC 3339. Go follows `+0100` with the name of the zone and a reading of its clock.
fn offset(zone: &str) -> Option<String> {
    let (number, name) = zone.split_once(' ').unwrap_or((zone, ""));
    match (number, number.len()) {
        (_, 5) => number.split_at_checked("+01".len()).map(|(hours, minutes)| format!("{hours}:{minutes}")),
        _ if !name.is_empty() => None,
        ("UTC" | "GMT", _) => Some("Z".to_owned()),
        (_, 3) => Some(format!("{number}:00")),
        _ => Some(number.to_owned()),
    }
}

/// Reads `2026-12-31`, optionally followed by a time and an offset. Without an offset, it is in `local`. A time
/// that this zone skips is not exact, because it has the instant of another one.
fn instant(text: &str, local: Zone) -> Option<Converted> {
    let (date, rest) = text.split_at_checked(DATE_BYTES).filter(|(date, _)| date.as_bytes()[7] == b'-')?;
    let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', 'U', 'G']).unwrap_or(rest.len()));
    let time = if rest.is_empty() { "00:00" } else { time.strip_prefix([' ', 'T'])?.trim_end() };
    // A leap second would become the second after it.
    if time.get(.."23:59:60".len()).is_some_and(|time| time.ends_with("60")) {
        return None;
    }
    let millis = annals_edn::instant::parse(&[date, "T", time, &offset(zone)?].concat()).ok()?;
    let is_exact =
        time.split_once('.').is_none_or(|(_, fraction)| fraction.bytes().skip(3).all(|digit| digit == b'0'));
    Some(match zone.is_empty() {
        true => Converted {
            value: Edn::instant(local.instant(millis)),
            is_exact: is_exact && !local.skips(millis),
        },
        false => Converted { value: Edn::instant(millis), is_exact },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(scalar: Scalar, is_array: bool, text: &str) -> Option<(String, bool)> {
        let converted = Form { scalar, is_array, parses_text: true, is_chosen: true, zone: Zone::default() }
            .convert(Cell::Text(text))?;
        Some((converted.value.to_string(), converted.is_exact))
    }

    #[test]
    fn times_are_read_as_applications_write_them() {
        let cases = [
            (Scalar::Instant, "2026-03-01 11:30:00.250 +02:00", true),
            (Scalar::Instant, "2026-03-01 09:30:00.250000", true),
            (Scalar::Instant, "2026-03-01 09:30:00.2500001", false),
            (Scalar::Instant, "2026-03-01 09:30:00.25 UTC", true),
            (Scalar::Instant, "2026-03-01T04:00:00.250-0530", true),
            (Scalar::Instant, "2026-03-01 10:30:00.250000001 +0100 CET m=+0.001", false),
            (Scalar::Millis, "1772357400250", true),
            (Scalar::Millis, "2026-03-01 09:30:00.250", true),
            (Scalar::Seconds, "1772357400.25", true),
            (Scalar::Seconds, "1772357400.250123", false),
            (Scalar::JulianDays, "2461100.895836227", true),
        ];
        for (scalar, text, is_exact) in cases {
            let expected = ("#inst \"2026-03-01T09:30:00.250-00:00\"".to_owned(), is_exact);
            assert_eq!(convert(scalar, false, text), Some(expected), "{text}");
        }
        for text in
            ["0044-03-15 12:00:00+00 BC", "2026-03-01 09:30:00 CET", "2026-03-01 09:30:00 GMT+1", "NaN"]
        {
            assert_eq!(convert(Scalar::Seconds, false, text), None, "{text}");
        }
    }

    #[test]
    fn a_cell_is_converted_exactly_or_marked_or_rejected() {
        let cases = [
            (Scalar::Instant, "2026-12-31", Some(("#inst \"2026-12-31T00:00:00.000-00:00\"", true))),
            (
                Scalar::Instant,
                "2026-12-31 01:02:03.4+01",
                Some(("#inst \"2026-12-31T00:02:03.400-00:00\"", true)),
            ),
            (
                Scalar::Instant,
                "1960-01-01T00:00:00.0019Z",
                Some(("#inst \"1960-01-01T00:00:00.001-00:00\"", false)),
            ),
            (Scalar::Instant, "0044-03-15 BC", None),
            (Scalar::Instant, "infinity", None),
            (Scalar::Instant, "2026-02-30", None),
            (Scalar::Bigdec, "-1.50", Some(("-1.50M", true))),
            (Scalar::Bigdec, "NaN", None),
            (Scalar::Instant, "2016-12-31 23:59:60", None),
            (Scalar::Double, "9007199254740993", Some(("9007199254740992.0", false))),
            (Scalar::Double, "1e400", None),
            (Scalar::Seconds, "100000000000", None),
            (Scalar::Millis, "100000000000", Some(("#inst \"1973-03-03T09:46:40.000-00:00\"", true))),
            (Scalar::Double, "-Infinity", Some(("##-Inf", true))),
            (Scalar::Bytes, "\\x00ff", Some(("#bytes \"AP8=\"", true))),
            (Scalar::Bytes, "\\x0", None),
        ];
        for (scalar, text, expected) in cases {
            assert_eq!(
                convert(scalar, false, text),
                expected.map(|(value, exact)| (value.to_owned(), exact)),
                "{text}"
            );
        }
        assert_eq!(convert(Scalar::Bigdec, true, "{1.5,2,1.50}"), Some(("[1.5M 2M]".to_owned(), false)));
        assert_eq!(convert(Scalar::Long, true, "{1,NULL}"), None);
        assert_eq!(convert(Scalar::Long, true, "{{1},{2}}"), None);
    }
}
