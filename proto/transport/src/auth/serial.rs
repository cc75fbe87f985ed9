//! The serial numbers of the certificates that Annals issues, which contain the time of issue.
//!
//! The start of a certificate's validity cannot serve as that time: it is backdated, and an external CA may renew a
//! certificate without anybody's decision. A serial number is `MARK 4 | milliseconds 6 | random 10`.

use super::keys::random_secret;

const MARK: u32 = 0x414e_4e4c;

/// A new serial number for a certificate that is issued at `now_ms`.
#[must_use]
pub fn generate(now_ms: u64) -> Vec<u8> {
    [&MARK.to_be_bytes()[..], &now_ms.to_be_bytes()[2..], &random_secret()[..10]].concat()
}

/// When the certificate with this hexadecimal serial number was issued. `None` if the number does not state it.
#[must_use]
pub fn issued_ms(serial: &str) -> Option<i64> {
    if serial.len() != 40 || u32::from_str_radix(serial.get(..8)?, 16) != Ok(MARK) {
        return None;
    }
    i64::from_str_radix(serial.get(8..20)?, 16).ok()
}

/// A certificate's serial number as the rules store it: lowercase hexadecimal digits without separators and leading
/// zeros. Accepts what OpenSSL prints, such as `0A:1B` and `serial=0A1B`.
#[must_use]
pub fn serial_of(text: &str) -> Option<String> {
    let text = text.trim().to_ascii_lowercase();
    let text = text.strip_prefix("serial=").or(text.strip_prefix("0x")).unwrap_or(&text);
    let digits = text.replace([':', ' '], "");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let significant = digits.trim_start_matches('0');
    Some(if significant.is_empty() { "0" } else { significant }.to_owned())
}
