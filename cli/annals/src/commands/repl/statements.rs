//! Splits input into statements. A statement ends with the first line at whose end no bracket or string is open.
//!
//! Each line is scanned once and only one statement is held in memory, so a script can have any length.

use std::io::{BufRead, Read};

use annals_edn::render::Origin;
use annals_edn::{Code, Error, Span};
use annals_operations::failure::Failure;

use super::tokens::{Class, string_end, tokens};

/// The servers accept 8 MiB per transaction. The rest is room for comments.
const MAX_STATEMENT_BYTES: usize = 9 << 20;

/// One or more complete lines of input.
#[derive(Default)]
pub struct Statement {
    pub text: String,
    /// The number of input lines before it.
    lines_before: usize,
}

impl Statement {
    /// A failure for an error whose span refers to this statement. If other input precedes the statement, an error
    /// without a span marks its start, so that the message has a line number.
    pub fn failure(&self, error: Error) -> Failure {
        let start = (self.text.len() - self.text.trim_start().len()) as u32;
        let error = match error.span() {
            None if self.lines_before > 0 => error.at(Span { start, end: start + 1 }),
            _ => error,
        };
        Failure::in_source(error, &self.text).starting_at(Origin { lines: self.lines_before, columns: 0 })
    }
}

/// Why the execution of a statement stopped.
pub enum Stop {
    /// The span of the error refers to the statement.
    Failed(Error),
    Output(std::io::Error),
    /// A failure that has already been placed in the statement.
    Located(Failure),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Stop {
        Stop::Output(error)
    }
}

/// The statements of a script, or of one submission from the line editor.
pub struct Statements<R> {
    input: R,
    lines: usize,
}

impl<R: BufRead> Statements<R> {
    pub fn new(input: R) -> Statements<R> {
        Statements { input, lines: 0 }
    }

    /// Appends lines to `text` until it is complete or the input ends.
    fn read(&mut self, text: &mut String) -> Result<(), Error> {
        let (mut balance, mut bytes) = (Balance::default(), Vec::new());
        loop {
            bytes.clear();
            let room = MAX_STATEMENT_BYTES - text.len();
            (&mut self.input).take(room as u64 + 1).read_until(b'\n', &mut bytes).map_err(unreadable)?;
            if bytes.len() > room {
                return Err(too_large());
            }
            self.lines += 1;
            let line = std::str::from_utf8(&bytes).map_err(|_| invalid_utf8(self.lines))?;
            let line = if text.is_empty() { line.trim_start_matches('\u{feff}') } else { line };
            text.push_str(line);
            balance.scan(line);
            if bytes.is_empty() || balance.is_complete() {
                return Ok(());
            }
        }
    }
}

impl<R: BufRead> Iterator for Statements<R> {
    type Item = Result<Statement, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut statement = Statement { text: String::new(), lines_before: self.lines };
        match self.read(&mut statement.text) {
            Ok(()) => (!statement.text.is_empty()).then_some(Ok(statement)),
            Err(error) if statement.text.is_empty() => Some(Err(error.into())),
            Err(error) => Some(Err(statement.failure(error))),
        }
    }
}

/// Whether pressing Enter submits `text`.
pub fn is_complete(text: &str) -> bool {
    let mut balance = Balance::default();
    balance.scan(text);
    balance.is_complete()
}

/// The quote and brackets that would close `text`, in the order in which to type them.
pub fn missing(text: &str) -> String {
    let mut balance = Balance::default();
    balance.scan(text);
    balance.in_string.then_some('"').into_iter().chain(balance.brackets.into_iter().rev()).collect()
}

/// What is still open after the lines scanned so far.
#[derive(Default)]
struct Balance {
    /// The expected closing brackets, innermost last.
    brackets: Vec<char>,
    in_string: bool,
    /// The last token was a tag or `#_`, which applies to the next form.
    after_tag: bool,
    /// A bracket did not match. More input cannot fix that, so the statement ends and the reader reports it.
    mismatched: bool,
}

impl Balance {
    fn scan(&mut self, mut text: &str) {
        if self.in_string {
            let Some(end) = string_end(text) else { return };
            (text, self.in_string) = (&text[end..], false);
        }
        for token in tokens(text) {
            match token.class {
                Class::Comment => continue,
                Class::Open(close) => self.brackets.push(close),
                Class::Close(close) => self.mismatched |= self.brackets.pop() != Some(close),
                Class::OpenString => self.in_string = true,
                Class::String | Class::Word => {}
            }
            self.after_tag = text[token.range]
                .strip_prefix('#')
                .is_some_and(|tag| tag == "_" || tag.starts_with(char::is_alphabetic));
        }
    }

    fn is_complete(&self) -> bool {
        self.mismatched || (self.brackets.is_empty() && !self.in_string && !self.after_tag)
    }
}

fn too_large() -> Error {
    let message = format!("statement exceeds the maximum size of {} MiB", MAX_STATEMENT_BYTES >> 20);
    Error::new(Code::MessageTooLarge, message)
        .hint("check for a missing quote or bracket; a transaction is limited to 8 MiB, so split it or use 'annals import'")
}

fn invalid_utf8(line: usize) -> Error {
    Error::new(Code::EdnInvalidToken, format!("input is not valid UTF-8 at line {line}"))
        .hint("save the file as UTF-8")
}

fn unreadable(error: std::io::Error) -> Error {
    Error::new(Code::FileNotFound, format!("cannot read standard input: {error}"))
}

#[cfg(test)]
mod tests {
    use annals_edn::read_all;

    use super::*;

    fn first_error(input: impl BufRead) -> String {
        Statements::new(input).find_map(Result::err).unwrap().render(usize::MAX)
    }

    #[test]
    fn input_is_incomplete_exactly_if_the_reader_expects_more() {
        let text = "[{:a \"é;]\\\"\n\\\\\" :b \\] :c \\\" :d \\; ; ] \"\n :e #{(1)} :f #\"\\d[\"}] #_\n; x\n[2] #inst\n\"2020\"\n";
        for (end, _) in text.match_indices(['\n', ' ']) {
            let prefix = format!("{}\n", &text[..end]);
            let expects_more = read_all(&prefix).is_err_and(|error| error.code() == Code::EdnUnexpectedEof);
            assert_eq!(is_complete(&prefix), !expects_more, "{prefix}");
        }
        let input = text.repeat(3);
        let statements: Vec<String> =
            Statements::new(input.as_bytes()).map(|s| s.ok().unwrap().text).collect();
        assert_eq!(statements, [text; 3]);
    }

    #[test]
    fn a_mismatched_bracket_ends_the_statement() {
        assert!(is_complete("[:find (count ?e] :where") && is_complete("]"));
    }

    #[test]
    fn missing_delimiters_are_listed_innermost_first() {
        assert_eq!(missing("[{:a [1] :b \"(\n"), "\"}]");
    }

    #[test]
    fn an_endless_statement_is_rejected_with_its_line() {
        let error = first_error(std::io::BufReader::new(b"\\l\n[\"\n".chain(std::io::repeat(b'x'))));
        assert!(
            error.starts_with("error MESSAGE_TOO_LARGE") && error.contains("(line 2, column 1)"),
            "{error}"
        );
    }

    #[test]
    fn invalid_utf8_is_rejected_with_its_line() {
        assert!(first_error(&b"\\l\n[\"caf\xe9\"]"[..]).contains("not valid UTF-8 at line 2"));
    }
}
