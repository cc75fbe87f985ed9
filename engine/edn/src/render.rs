//! Formats an error for display: the message, the source line with carets under the span, and the hint.

use std::fmt::Write;

use crate::{Error, Span};

/// The maximum number of characters shown from a source line. Longer lines are cut to a window around the span.
const WIDTH: usize = 100;
/// The smallest window, however narrow the display is.
const MIN_WIDTH: usize = 10;
/// The columns of an excerpt besides the line number and the window: the separator and two ellipses.
const FRAME: usize = 6;

/// Formats the code, message and hint of an error. If the error has a span in `source`, the output includes the line
/// and column, and the source line with carets under the span. There is no trailing newline. Takes time linear in the
/// length of `source`.
#[must_use]
pub fn render(error: &Error, source: &str) -> String {
    render_from(Origin::default(), error, source)
}

/// Where a part of a longer text starts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// The number of complete lines before it.
    pub lines: usize,
    /// The number of characters before it on its first line.
    pub columns: usize,
}

impl Origin {
    /// The position that follows `text`, which starts here.
    #[must_use]
    pub fn after(self, text: &str) -> Origin {
        let lines = self.lines + text.bytes().filter(|&byte| byte == b'\n').count();
        match text.rsplit_once('\n') {
            Some((_, last)) => Origin { lines, columns: last.chars().count() },
            None => Origin { lines, columns: self.columns + text.chars().count() },
        }
    }
}

/// Like [`render`], for a `source` that starts at `origin` in a longer text.
#[must_use]
pub fn render_from(origin: Origin, error: &Error, source: &str) -> String {
    render_within(usize::MAX, origin, error, source)
}

/// Like [`render_from`], for a display of `columns` columns. The source line is cut to fit, because the carets would
/// not line up with a wrapped line.
#[must_use]
pub fn render_within(columns: usize, origin: Origin, error: &Error, source: &str) -> String {
    let mut out = format!("error {}: {}", error.code().as_str(), error.message());
    if let Some(excerpt) = error.span().and_then(|span| Excerpt::of(span, source, origin, columns)) {
        excerpt.write(&mut out);
    }
    if let Some(hint) = error.hint_text() {
        let _ = write!(out, "\n  hint: {hint}");
    }
    out
}

/// The visible part of the line on which a span starts.
struct Excerpt {
    /// Counted from one.
    line: usize,
    /// In characters, counted from one.
    column: usize,
    text: String,
    /// Characters before the carets.
    pad: usize,
    carets: usize,
}

impl Excerpt {
    fn of(span: Span, source: &str, origin: Origin, columns: usize) -> Option<Self> {
        let start = floor_boundary(source, span.start as usize);
        let end = floor_boundary(source, span.end as usize).max(start);
        if span.start as usize > source.len() {
            return None;
        }
        let line_start = source[..start].rfind('\n').map_or(0, |at| at + 1);
        let line_end = source[start..].find('\n').map_or(source.len(), |at| start + at);
        let before = source[line_start..start].chars().count();
        let under = source[start..end.min(line_end).max(start)].trim_end_matches('\r').chars().count();
        let shown: Vec<char> =
            source[line_start..line_end].trim_end_matches('\r').chars().map(visible).collect();
        let position = origin.after(&source[..start]);
        let line = position.lines + 1;
        let width = columns.saturating_sub(line.to_string().len() + FRAME).clamp(MIN_WIDTH, WIDTH);
        let from = if shown.len() <= width { 0 } else { before.saturating_sub(width * 2 / 5) };
        let to = shown.len().min(from + width);
        let (left, right) = (if from > 0 { "…" } else { "" }, if to < shown.len() { "…" } else { "" });
        let window: String = shown[from..to].iter().collect();
        Some(Self {
            line,
            column: position.columns + 1,
            text: format!("{left}{window}{right}"),
            pad: before - from + usize::from(from > 0),
            carets: under.min(to.saturating_sub(before)).max(1),
        })
    }

    fn write(&self, out: &mut String) {
        let Self { line, column, text, pad, carets } = self;
        let number = line.to_string();
        let margin = number.len() + 2;
        let _ = write!(out, " (line {line}, column {column})");
        let _ = write!(out, "\n {number} | {text}\n{:margin$}| {:pad$}{}", "", "", "^".repeat(*carets));
    }
}

/// Replaces tabs and other control characters with one column each, so that the carets line up.
fn visible(c: char) -> char {
    match c {
        '\t' => ' ',
        _ if crate::reader::names::is_invisible(c) && c != ' ' => '\u{fffd}',
        _ => c,
    }
}

fn floor_boundary(text: &str, at: usize) -> usize {
    let mut at = at.min(text.len());
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

#[cfg(test)]
mod tests {
    use super::{Origin, render, render_within};
    use crate::{Code, Error, Span, read_all};

    #[test]
    fn carets_stand_under_the_span() {
        let source = "[:find ?e\n\t:where [?e :a 1e999]]\r\n";
        let error = read_all(source).expect_err("too large").hint("smaller");
        let expected = "error VALUE_OUT_OF_RANGE: 1e999 is out of range for a double (line 2, column 16)\n \
                        2 |  :where [?e :a 1e999]]\n   |                ^^^^^\n  hint: smaller";
        assert_eq!(render(&error, source), expected);
    }

    #[test]
    fn long_lines_are_cut_around_the_span() {
        let source = format!("[{} ::bad {}]", "1 ".repeat(500), "2 ".repeat(500));
        let shown = render(&read_all(&source).expect_err("a bad keyword"), &source);
        let lines: Vec<&str> = shown.lines().collect();
        let caret = lines[2].chars().position(|c| c == '^').expect("a caret");
        assert_eq!(lines[1].chars().skip(caret).take(5).collect::<String>(), "::bad");
        assert!(lines.iter().all(|line| line.chars().count() < 140), "{shown}");
    }

    #[test]
    fn the_excerpt_fits_a_narrow_display() {
        let source = "[:find ?title :where [?r ::titel ?title] [?r :release/year 2001]]";
        let shown = render_within(27, Origin::default(), &read_all(source).expect_err("a keyword"), source);
        assert!(shown.contains("\n 1 | …ere [?r ::titel ?tit…\n   |          ^^^^^^^\n"), "{shown}");
    }

    #[test]
    fn any_span_renders() {
        let source = "é\u{202e}\né";
        for start in 0..8 {
            for end in start..9 {
                let shown = render(&Error::new(Code::Internal, "x").at(Span { start, end }), source);
                assert!(shown.starts_with("error INTERNAL: x") && !shown.contains('\u{202e}'), "{shown}");
            }
        }
    }

    #[test]
    fn a_span_over_lines_is_marked_to_the_end_of_its_first() {
        let source = "(a\nb)";
        let shown = render(&Error::new(Code::Internal, "x").at(Span { start: 0, end: 5 }), source);
        assert!(shown.ends_with("| ^^"), "{shown}");
    }
}
