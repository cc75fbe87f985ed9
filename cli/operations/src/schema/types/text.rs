//! Users' text in generated code.

use std::collections::BTreeSet;

/// The identifiers of one scope.
#[derive(Default)]
pub struct Names(BTreeSet<String>);

impl Names {
    pub fn without(reserved: &[&str]) -> Names {
        Names(reserved.iter().map(|name| (*name).to_owned()).collect())
    }

    /// `wanted`, with a number if it is taken.
    pub fn take(&mut self, wanted: String) -> String {
        let (mut name, mut count) = (wanted.clone(), 1);
        while !self.0.insert(name.clone()) {
            count += 1;
            name = format!("{wanted}{count}");
        }
        name
    }
}

/// `OrderLine` for `order.line`. Only ASCII is kept, because languages differ in the other letters that they allow.
pub fn pascal_case(text: &str) -> String {
    let mut name = String::new();
    for word in text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
        name.push_str(&word[..1].to_ascii_uppercase());
        name.push_str(&word[1..]);
    }
    if name.starts_with(|c: char| c.is_ascii_alphabetic()) { name } else { format!("Other{name}") }
}

/// The words of a name in Pascal case.
pub fn words(name: &str) -> Vec<&str> {
    let starts_word = |at: &usize| {
        name.as_bytes()[*at].is_ascii_uppercase() && !name.as_bytes()[at - 1].is_ascii_uppercase()
    };
    let bounds =
        Vec::from_iter([0].into_iter().chain((1..name.len()).filter(starts_word)).chain([name.len()]));
    bounds.windows(2).map(|word| &name[word[0]..word[1]]).collect()
}

/// A string literal, which is the same in all four languages. In Java, it must not contain a line break.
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
    let lines = doc
        .split(is_line_break)
        .map(|line| line.replace(|c: char| c.is_control() || c == '\u{feff}', " ").trim().to_owned());
    lines.filter(|line| !line.is_empty()).collect()
}

fn is_line_break(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{2028}' | '\u{2029}')
}
