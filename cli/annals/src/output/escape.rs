//! Escapes the characters that could drive a terminal or reorder its text, so that data cannot inject either.
//!
//! They are written as `\u001b`, which means the same character inside a JSON or EDN string. Tabs and line endings are
//! kept.

use std::borrow::Cow;
use std::io::{IsTerminal, Result, Write};

/// A writer that applies [`escaped`]. Each write must consist of whole characters, which buffering preserves.
pub struct Escaping<W> {
    out: W,
    enabled: bool,
}

impl<W: Write> Escaping<W> {
    /// Escapes whatever the destination is, because a pipe often ends at a terminal.
    pub fn always(out: W) -> Escaping<W> {
        Escaping { out, enabled: true }
    }

    /// Escapes only if `out` is a terminal. This is for output that must be exact in a file, such as CSV.
    pub fn on_terminal(out: W) -> Escaping<W>
    where
        W: IsTerminal,
    {
        Escaping { enabled: out.is_terminal(), out }
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        // Without an early exit, the scan is vectorized.
        let is_plain = || bytes.iter().fold(true, |plain, byte| plain & matches!(byte, b' '..=b'~' | b'\n'));
        if !self.enabled || is_plain() {
            self.out.write_all(bytes)?;
        } else {
            self.out.write_all(escaped(&String::from_utf8_lossy(bytes)).as_bytes())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> Result<()> {
        self.out.flush()
    }
}

/// `text` with its control characters and bidirectional overrides escaped.
pub fn escaped(text: &str) -> Cow<'_, str> {
    let (mut result, mut copied) = (String::new(), 0);
    for (at, c) in text.char_indices() {
        let is_safe = match c {
            '\n' | '\t' => true,
            '\r' => text[at..].starts_with("\r\n"),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => false,
            _ => !c.is_control(),
        };
        if !is_safe {
            result.extend([&text[copied..at], &format!("\\u{:04x}", u32::from(c))]);
            copied = at + c.len_utf8();
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(result + &text[copied..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &str) -> String {
        let mut out = Escaping::always(Vec::new());
        out.write_all(text.as_bytes()).unwrap();
        String::from_utf8(out.out).unwrap()
    }

    #[test]
    fn only_dangerous_characters_change() {
        let ordinary = "\u{feff}é\t日本 👩\u{200d}🔬 \u{200f}שלום \\\r\n";
        assert_eq!(written(ordinary), ordinary);
        assert_eq!(written("\x1b[2Jé\r\x7f\u{9b}\u{202e}!"), r"\u001b[2Jé\u000d\u007f\u009b\u202e!");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let value = serde_json::Value::from("\\\u{9b}\x1b\x7f\u{2066}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&written(&value.to_string())).unwrap(), value);
    }
}
