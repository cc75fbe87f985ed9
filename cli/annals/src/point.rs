//! Parses points in time and durations from the command line.

use std::time::Duration;

use annals_edn::{Node, read_one};
use annals_operations::clock::now_ms;
use annals_wire::v1::TimePoint;
use annals_wire::v1::time_point::Point;

/// Reads a t, a transaction's entity id, or an instant (`#inst "2024-01-01"`, or the text alone).
pub fn time_point(text: &str) -> Result<TimePoint, String> {
    let wrong = || {
        format!("'{text}' is not a valid t, transaction id or #inst; write a time as 2025-12-15T10:00:00Z")
    };
    let instant_text = format!("#inst \"{}\"", text.trim_matches('"'));
    let form = read_one(text).ok().filter(|form| matches!(form.node, Node::Long(_) | Node::Instant(_)));
    let form = form.or_else(|| read_one(&instant_text).ok()).ok_or_else(wrong)?;
    let point = match form.node {
        Node::Long(long) if long >= 0 => Point::TOrTx(long),
        Node::Instant(ms) => Point::InstantMs(ms),
        _ => return Err(wrong()),
    };
    Ok(TimePoint { point: Some(point) })
}

/// Reads a length of time: `0s`, `2h 30m`, `90d`, `1y`. Months and years are those that start now, in UTC.
pub fn period(text: &str) -> Result<Duration, String> {
    let now = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC);
    let span = text.parse::<jiff::Span>();
    span.and_then(|span| span.to_duration(&now)?.try_into())
        .map_err(|error| format!("{error}; expected a duration such as 250ms, 30s or 2m"))
}

/// Reads a timeout or an interval: `250ms`, `30s`, `2m`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = period(text)?;
    match duration.as_millis() {
        0 => Err("must be at least 1ms".to_string()),
        ms if ms > u128::from(u32::MAX) => Err("must be less than 49 days".to_string()),
        _ => Ok(duration),
    }
}

/// Reads a future time as a duration from now, a date or an RFC 3339 time. Returns milliseconds since 1970, or 0 for
/// `never`.
pub fn expiry(text: &str) -> Result<i64, String> {
    /// The end of the year 9999.
    const LATEST_MS: i64 = 253_402_300_799_999;
    if text == "never" {
        return Ok(0);
    }
    let now = now_ms();
    let ms = match period(text) {
        Ok(duration) => now.saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)),
        // A number alone would be read as a year.
        Err(_) => annals_edn::instant::parse(text).ok().filter(|_| text.contains('-')).ok_or(
            "expected a duration such as 90d or 12h, a date such as 2030-01-31, an RFC 3339 time, or never",
        )?,
    };
    match ms {
        ms if ms <= now => Err("must be in the future".to_owned()),
        ms if ms > LATEST_MS => Err("must be before the year 10000".to_owned()),
        ms => Ok(ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_in_time() {
        let point = |text: &str| time_point(text).map(|point| point.point.unwrap());
        assert_eq!(point("5"), Ok(Point::TOrTx(5)));
        assert_eq!(point("#inst \"1970-01-01T00:00:01.000-00:00\""), Ok(Point::InstantMs(1000)));
        assert_eq!(point("1970-01-01T00:00:02Z"), Ok(Point::InstantMs(2000)));
        assert!(point("-3").is_err());
        assert!(point("yesterday").is_err());
    }

    #[test]
    fn expiry_times() {
        assert_eq!(expiry("never"), Ok(0));
        assert_eq!(expiry("2999-01-01"), Ok(32_472_144_000_000));
        assert_eq!(expiry("2999-01-01T02:00:00+02:00"), Ok(32_472_144_000_000));
        let before = now_ms();
        assert!((before..=now_ms() + 60_000).contains(&(expiry("90d").unwrap() - 90 * 86_400_000)));
        for invalid in ["", "90", "3600", "0s", "2001-01-01", "31.01.2999", "9000years"] {
            assert!(expiry(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn durations() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert!(duration("0s").is_err());
        assert!(duration("soon").is_err());
    }
}
