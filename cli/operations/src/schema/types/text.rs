//! Users' text in generated code.

/// A string literal, which is the same in TypeScript and Python.
pub fn quoted(text: &str) -> String {
    let mut literal = String::from('"');
    for c in text.chars() {
        if c == '"' || c == '\\' {
            literal.push('\\');
            literal.push(c);
        } else if c.is_control() || is_line_break(c) {
            literal.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            literal.push(c);
        }
    }
    literal + "\""
}

/// The lines of a comment that are not blank, without control characters.
pub fn lines(doc: &str) -> Vec<String> {
    let lines = doc.split(is_line_break).map(|line| line.replace(char::is_control, " ").trim().to_owned());
    lines.filter(|line| !line.is_empty()).collect()
}

fn is_line_break(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{2028}' | '\u{2029}')
}
