//! Writes the value of a workbook cell as text.
//!
//! Numbers keep all their digits, dates and times use ISO 8601, and an error cell is written as its name.

use annals_edn::instant::civil_from_days;
use annals_formats::csv::in_quotes;
use calamine::{Data, ExcelDateTime, Style};

use crate::sheet::MAX_EXACT;
use crate::spelling::Decimal;

/// The maximum length of a number format in a spreadsheet.
const MAX_FORMAT_LENGTH: usize = 255;
const DAY_MS: i64 = 86_400_000;
/// Serial numbers beyond this magnitude are far outside the years 0 to 9999.
const MAX_SERIAL: f64 = 3e6;

/// What the number format of a cell says about its value. Formats are available for `.xlsx` and `.xlsm` only.
#[derive(Debug, Default)]
pub enum CellFormat {
    /// Nothing, or the format is unknown.
    #[default]
    General,
    /// The value is a code that is filled into a pattern such as `00000` or `00000-0000`.
    Code(String),
    /// A day or year is displayed.
    Date,
    /// Only a time of day is displayed.
    Time,
}

/// How the numbers and dates of one workbook are written.
#[derive(Clone, Copy, Debug, Default)]
pub struct Notation {
    /// The decimal mark.
    pub decimal: Decimal,
    /// Serial numbers count days from 1904 instead of 1900.
    pub is_1904: bool,
}

impl CellFormat {
    /// Classifies the number format of a style.
    pub fn of(style: &Style) -> CellFormat {
        let code = style.number_format.as_ref().map_or("", |format| format.format_code.as_str());
        let pattern = code.replace(['\\', '"'], "");
        let is_code = pattern.chars().all(|c| "0-() ".contains(c)) && pattern.matches('0').count() > 1;
        if is_code && pattern.len() <= MAX_FORMAT_LENGTH {
            return CellFormat::Code(pattern.trim().to_owned());
        }
        // Quotes enclose literal text, and brackets enclose colours, locales and conditions.
        let fields = code.split(['"', '[', ']']).step_by(2).collect::<String>().to_lowercase();
        match (fields.contains(['d', 'y']), fields.contains(['h', 's'])) {
            (true, _) => CellFormat::Date,
            (false, true) => CellFormat::Time,
            (false, false) => CellFormat::General,
        }
    }
}

impl Notation {
    /// The text of a cell, in quotes exactly if it is a string; `None` for an empty cell.
    pub fn write(self, cell: &Data, format: &CellFormat) -> Option<String> {
        Some(match cell {
            Data::Empty => return None,
            Data::String(text) if text.trim().is_empty() => return None,
            Data::String(text) => in_quotes(text),
            Data::Bool(truth) => truth.to_string(),
            Data::Int(number) => whole(*number, format),
            Data::Float(number) => self.number(*number, format),
            Data::DateTime(moment) => {
                self.moment(moment, format).unwrap_or_else(|| self.number(moment.as_f64(), format))
            }
            Data::DateTimeIso(text) => iso(text),
            Data::DurationIso(text) => iso(&clock_of(text).unwrap_or_else(|| text.clone())),
            Data::Error(error) => in_quotes(&error.to_string()),
        })
    }

    fn number(self, number: f64, format: &CellFormat) -> String {
        if number.fract() == 0.0 && number.abs() < MAX_EXACT {
            return whole(number as i64, format);
        }
        let mut text = format!("{number:?}");
        // Rejected rows are imported again as CSV, where `1.234` could be a thousand.
        if !text.contains('e') && text.bytes().rev().position(|byte| byte == b'.') == Some(3) {
            text.push('0');
        }
        if self.decimal == Decimal::Comma { text.replace('.', ",") } else { text }
    }

    /// A date, a date and time, a time of day or a duration; `None` outside the years 0 to 9999.
    fn moment(self, moment: &ExcelDateTime, format: &CellFormat) -> Option<String> {
        let serial = Some(moment.as_f64()).filter(|serial| serial.abs() < MAX_SERIAL)?;
        let millis = (serial * DAY_MS as f64).round() as i64;
        let is_time = match format {
            CellFormat::Date => false,
            CellFormat::Time => serial < 1.0,
            _ => (0.0..1.0).contains(&serial),
        };
        if is_time || moment.is_duration() {
            return Some(format!("{}{}", if millis < 0 { "-" } else { "" }, clock(millis.abs())));
        }
        let (year, month, day) = match (self.is_1904, millis.div_euclid(DAY_MS)) {
            (true, days) => civil_from_days(days - 24_107),
            // Excel counts 29 February 1900, which did not exist. Other programs count back from day 61 without it.
            (false, 60) => (1900, 2, 29),
            (false, days @ 1..60) => civil_from_days(days - 25_568),
            (false, days) => civil_from_days(days - 25_569),
        };
        let time = Some(millis.rem_euclid(DAY_MS)).filter(|time| *time > 0);
        let time = time.map(|time| format!("T{}", clock(time))).unwrap_or_default();
        (0..=9999).contains(&year).then(|| format!("{year:04}-{month:02}-{day:02}{time}"))
    }
}

/// A date or time that the file stores as text. Anything else in its place is a string.
fn iso(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "+-:.".contains(c));
    if is_plain { text.to_owned() } else { in_quotes(text) }
}

/// A whole number, or the string that a code format displays if that differs.
fn whole(number: i64, format: &CellFormat) -> String {
    let plain = number.to_string();
    let (CellFormat::Code(pattern), 0..) = (format, number) else { return plain };
    let (mut digits, mut reversed) = (plain.chars().rev(), Vec::new());
    let first = pattern.find('0');
    for (at, c) in pattern.char_indices().rev() {
        reversed.push(if c == '0' { digits.next().unwrap_or('0') } else { c });
        if Some(at) == first {
            reversed.extend(digits.by_ref());
        }
    }
    let code: String = reversed.into_iter().rev().collect();
    if code == plain { plain } else { in_quotes(&code) }
}

/// `14:05:00`, with milliseconds if there are any.
fn clock(millis: i64) -> String {
    let (seconds, milli) = (millis / 1000, millis % 1000);
    let fraction = if milli == 0 { String::new() } else { format!(".{milli:03}") };
    format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// `PT14H05M00S` as `14:05:00`.
fn clock_of(duration: &str) -> Option<String> {
    let (hours, rest) = duration.strip_prefix("PT")?.split_once('H')?;
    let (minutes, rest) = rest.split_once('M')?;
    Some(format!("{hours}:{minutes}:{}", rest.strip_suffix('S')?))
}
