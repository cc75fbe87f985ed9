//! Times in milliseconds since 1970.

use std::time::{SystemTime, UNIX_EPOCH};

/// The current time, in milliseconds since 1970.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// An instant in RFC 3339, which the options that take a time accept.
pub fn time(ms: i64) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = annals_edn::instant::write(&mut text, ms);
    text.replace("-00:00", "Z")
}
