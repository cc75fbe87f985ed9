//! Translates Java regular expressions to the syntax of the `regex` crate.
//!
//! As in Java, `\w \d \s` and the POSIX classes match only ASCII, `(?i)` ignores case only for A to Z, and `.` does not
//! match any line terminator. `(?u)` enables Unicode case folding, and `(?U)` enables Unicode classes.

use std::convert::Infallible;

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassPerl, ClassPerlKind, ClassSetItem, ClassUnicode, ClassUnicodeKind};
use regex_syntax::ast::{Flag, FlagsItemKind, GroupKind, Literal, Span, Visitor};

/// Java's `.`: any character except a line terminator.
const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// Translates the Java `pattern` to an equivalent expression.
///
/// # Errors
/// The reason why it is invalid or cannot be matched in linear time.
pub(super) fn translated(pattern: &str) -> Result<String, String> {
    let ast = Parser::new().parse(pattern).map_err(|error| error.kind().to_string())?;
    let writer =
        RegexWriter { pattern, done: 0, out: String::new(), flags: Flags::default(), around: Vec::new() };
    match ast::visit(&ast, writer) {
        Ok(text) => Ok(text),
        Err(never) => match never {},
    }
}

/// The flags in effect at the writer's position.
#[derive(Clone, Copy, Default)]
struct Flags {
    /// `i`
    any_case: bool,
    /// `u`
    unicode_case: bool,
    /// `U`
    unicode_classes: bool,
    /// `s`
    dot_is_all: bool,
}

impl Flags {
    /// True if ASCII letters must be written in both cases, because the crate's `i` flag would fold all letters.
    fn spells_cases(self) -> bool {
        self.any_case && !self.unicode_case && !self.unicode_classes
    }
}

/// Copies the pattern, rewriting the constructs whose meaning differs.
struct RegexWriter<'a> {
    pattern: &'a str,
    /// the number of bytes copied so far
    done: usize,
    out: String,
    flags: Flags,
    /// the flags outside each open group
    around: Vec<Flags>,
}

impl RegexWriter<'_> {
    fn put(&mut self, span: &Span, text: &str) {
        self.out.push_str(&self.pattern[self.done..span.start.offset]);
        self.out.push_str(text);
        self.done = span.end.offset;
    }

    fn set(&mut self, flags: &ast::Flags) {
        let (mut negated, mut on, mut off) = (false, String::new(), String::new());
        for item in &flags.items {
            let FlagsItemKind::Flag(flag) = &item.kind else {
                negated = true;
                continue;
            };
            let kept = match flag {
                Flag::CaseInsensitive => {
                    self.flags.any_case = !negated;
                    continue;
                }
                Flag::Unicode => {
                    self.flags.unicode_case = !negated;
                    continue;
                }
                Flag::SwapGreed => {
                    self.flags.unicode_classes = !negated;
                    continue;
                }
                Flag::DotMatchesNewLine => {
                    self.flags.dot_is_all = !negated;
                    "s"
                }
                // With R a line may end in \r\n.
                Flag::MultiLine => "mR",
                Flag::CRLF => "",
                Flag::IgnoreWhitespace => "x",
            };
            if negated { off.push_str(kept) } else { on.push_str(kept) }
        }
        let case = if self.flags.any_case && !self.flags.spells_cases() { &mut on } else { &mut off };
        case.push('i');
        let off = if off.is_empty() { off } else { format!("-{off}") };
        self.put(&flags.span, &format!("{on}{off}"));
    }

    fn perl(&mut self, class: &ClassPerl) {
        if self.flags.unicode_classes {
            return;
        }
        let not = if class.negated { "^" } else { "" };
        let held = match class.kind {
            ClassPerlKind::Digit => "0-9",
            ClassPerlKind::Space => r"\t\n\x0B\f\r\x20",
            ClassPerlKind::Word => "0-9A-Za-z_",
        };
        self.put(&class.span, &format!("[{not}{held}]"));
    }

    /// Translates POSIX classes such as `\p{Alpha}`.
    fn posix(&mut self, class: &ClassUnicode) {
        const NAMES: [&str; 13] = [
            "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank",
            "Cntrl", "XDigit", "Space",
        ];
        if let ClassUnicodeKind::Named(name) = &class.kind
            && NAMES.contains(&name.as_str())
            && !self.flags.unicode_classes
        {
            let not = if class.is_negated() { "^" } else { "" };
            self.put(&class.span, &format!("[[:{not}{}:]]", name.to_ascii_lowercase()));
        }
    }

    /// A letter in both cases, for a class.
    fn cases(&self, literal: &Literal) -> Option<String> {
        let both = self.flags.spells_cases() && literal.c.is_ascii_alphabetic();
        both.then(|| format!("{}{}", literal.c.to_ascii_lowercase(), literal.c.to_ascii_uppercase()))
    }
}

/// The letters from A to Z between `start` and `end`, in the other case, as ranges.
fn other_case(start: char, end: char) -> String {
    let mut ranges = String::new();
    for (first, last) in [('a', 'z'), ('A', 'Z')] {
        let (from, to) = (start.max(first), end.min(last));
        if from <= to {
            let other = |c: char| char::from(c as u8 ^ 0x20);
            ranges.extend([other(from), '-', other(to)]);
        }
    }
    ranges
}

impl Visitor for RegexWriter<'_> {
    type Output = String;
    type Err = Infallible;

    fn finish(mut self) -> Result<String, Infallible> {
        self.out.push_str(&self.pattern[self.done..]);
        Ok(self.out)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        match ast {
            Ast::Flags(set) => self.set(&set.flags),
            Ast::Group(group) => {
                self.around.push(self.flags);
                if let GroupKind::NonCapturing(flags) = &group.kind
                    && !flags.items.is_empty()
                {
                    self.set(flags);
                }
            }
            Ast::Dot(span) if !self.flags.dot_is_all => self.put(span, DOT),
            Ast::Literal(literal) => {
                if let Some(both) = self.cases(literal) {
                    self.put(&literal.span, &format!("[{both}]"));
                }
            }
            Ast::ClassPerl(class) => self.perl(class),
            Ast::ClassUnicode(class) => self.posix(class),
            _ => {}
        }
        Ok(())
    }

    fn visit_post(&mut self, ast: &Ast) -> Result<(), Infallible> {
        if let Ast::Group(_) = ast {
            self.flags = self.around.pop().unwrap_or_default();
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Literal(literal) => {
                if let Some(both) = self.cases(literal) {
                    self.put(&literal.span, &both);
                }
            }
            ClassSetItem::Range(range) if self.flags.spells_cases() => {
                let end = Span::splat(range.span.end);
                self.put(&end, &other_case(range.start.c, range.end.c));
            }
            ClassSetItem::Perl(class) => self.perl(class),
            ClassSetItem::Unicode(class) => self.posix(class),
            _ => {}
        }
        Ok(())
    }
}
