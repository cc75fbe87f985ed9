//! Reads EDN input one window at a time, so that memory use does not depend on the size of the input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use annals_edn::reader::Forms;
use annals_edn::render::Origin;
use annals_edn::{Code, Error, Span};

use crate::failure::Failure;

/// The servers accept 8 MiB of text per transaction. The rest is room for the comments before one.
pub const WINDOW_BYTES: usize = 9 << 20;

/// A part of the input that starts between two top-level forms.
#[derive(Default)]
pub struct Window {
    /// The text.
    pub text: String,
    origin: Origin,
}

impl Window {
    /// A failure for an error whose span refers to this window.
    pub fn failure(&self, error: Error) -> Failure {
        Failure::in_source(error, &self.text).starting_at(self.origin)
    }
}

/// One top-level form.
pub struct Form {
    /// The part of the input that contains it.
    pub window: Arc<Window>,
    /// Its position in that part.
    pub span: Span,
}

impl Form {
    /// Its text.
    pub fn text(&self) -> &str {
        &self.window.text[self.span.start as usize..self.span.end as usize]
    }

    /// A failure for an error whose span refers to this form. Without a span, it points at the start of the form.
    pub fn failure(&self, error: Error) -> Failure {
        let start = self.span.start;
        self.window.failure(match error.span() {
            Some(span) => error.moved_to(Span { start: span.start + start, end: span.end + start }),
            None => error.at(Span { start, end: start + 1 }),
        })
    }
}

/// The top-level forms of a file or of standard input. Ends after the first error.
pub struct Input {
    source: Box<dyn Read + Send>,
    name: String,
    window_bytes: usize,
    window: Arc<Window>,
    /// The complete forms of the window that have not been returned yet.
    spans: std::vec::IntoIter<Span>,
    /// The offset in the window at which the next window starts.
    consumed: usize,
    /// The start of a character that the end of the window split.
    split: Vec<u8>,
    /// The syntax error that follows `spans`.
    error: Option<Error>,
    ended: bool,
}

impl Input {
    /// Opens `file`, or standard input for `-`.
    pub fn open(file: &Path) -> Result<Input, Error> {
        if file == Path::new("-") {
            return Ok(Input::new(Box::new(io::stdin()), "standard input", WINDOW_BYTES));
        }
        let name = file.display().to_string();
        let source = File::open(file).map_err(|error| {
            let error = unreadable(&name, &error);
            match name.trim_start().starts_with(['[', '{']) {
                true => error
                    .hint("expected a file name, not data; specify '-' and pipe the data to standard input"),
                false => error,
            }
        })?;
        Ok(Input::new(Box::new(source), &name, WINDOW_BYTES))
    }

    /// Reads a file that is already open.
    pub fn of(file: File, name: &str) -> Input {
        Input::new(Box::new(file), name, WINDOW_BYTES)
    }

    fn new(source: Box<dyn Read + Send>, name: &str, window_bytes: usize) -> Input {
        let (window, spans, split) = Default::default();
        let name = name.to_owned();
        Input { source, name, window_bytes, window, spans, consumed: 0, split, error: None, ended: false }
    }

    /// The text of all forms, for a request that carries them in one message.
    pub fn texts(self) -> Result<Vec<String>, Failure> {
        let (name, mut bytes) = (self.name.clone(), 0);
        let text = |form: Result<Form, Failure>| {
            let text = form?.text().to_owned();
            bytes += text.len();
            if bytes > WINDOW_BYTES {
                let error = Error::new(Code::MessageTooLarge, format!("{name} is too large for one request"));
                return Err(error
                    .hint("the maximum size of a query, including its arguments and speculative transactions, is 1 MiB")
                    .into());
            }
            Ok(text)
        };
        self.map(text).collect()
    }

    /// Replaces the window with its unconsumed end and the input that follows.
    fn advance(&mut self) -> Result<(), Error> {
        let (done, rest) = self.window.text.split_at(self.consumed);
        let origin = self.window.origin.after(done);
        let mut bytes = [rest.as_bytes(), &self.split].concat();
        let wanted = self.window_bytes - bytes.len();
        let read = (&mut self.source).take(wanted as u64).read_to_end(&mut bytes);
        self.ended = read.map_err(|error| unreadable(&self.name, &error))? < wanted;
        let valid = match std::str::from_utf8(&bytes) {
            Ok(text) => text.len(),
            Err(error) if error.error_len().is_none() && !self.ended => error.valid_up_to(),
            Err(error) => {
                let line = origin.after(&String::from_utf8_lossy(&bytes[..error.valid_up_to()])).lines + 1;
                let message = format!("{} is not valid UTF-8 at line {line}", self.name);
                return Err(Error::new(Code::EdnInvalidToken, message).hint("save the file as UTF-8"));
            }
        };
        self.split = bytes.split_off(valid);
        let text = String::from_utf8(bytes).expect("the bytes were just validated");
        self.window = Arc::new(Window { text, origin });
        self.scan();
        Ok(())
    }

    /// Finds the complete forms of the window, and the error that follows them.
    fn scan(&mut self) {
        let text = &self.window.text;
        let (mut spans, mut error) = (Vec::new(), None);
        for form in Forms::new(text) {
            match form {
                // A token that reaches the end of the window may continue in the next one.
                Ok(form) if !self.ended && form.span.end as usize == text.len() => {}
                Ok(form) => spans.push(form.span),
                Err(found) => error = Some(found),
            }
        }
        self.consumed = spans.last().map_or_else(|| ignorable_prefix(text), |span| span.end as usize);
        self.spans = spans.into_iter();
        self.error = if self.ended {
            error
        } else if self.consumed > 0 {
            // The end of the window may have caused the error. A real one is found again in the next window.
            None
        } else {
            let is_real = |error: &Error| {
                error.code() != Code::EdnUnexpectedEof
                    && error.span().is_some_and(|span| (span.end as usize) < text.len())
            };
            Some(error.filter(is_real).unwrap_or_else(|| too_large(text)))
        };
    }
}

impl Iterator for Input {
    type Item = Result<Form, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(span) = self.spans.next() {
                return Some(Ok(Form { window: self.window.clone(), span }));
            }
            if let Some(error) = self.error.take() {
                self.ended = true;
                return Some(Err(self.window.failure(error)));
            }
            if self.ended {
                return None;
            }
            self.error = self.advance().err().or(self.error.take());
        }
    }
}

/// The length of the complete comments, blank lines and discarded forms at the start of `text`.
fn ignorable_prefix(text: &str) -> usize {
    let mut length = 0;
    loop {
        let rest = text[length..].trim_ascii_start();
        let ignorable = match rest.strip_prefix("#_").and_then(|discarded| Forms::new(discarded).next()) {
            Some(Ok(form)) => Some("#_".len() + form.span.end as usize).filter(|end| *end < rest.len()),
            _ => rest.starts_with(';').then(|| rest.find(['\n', '\r'])).flatten(),
        };
        let start = text.len() - rest.len();
        match ignorable {
            Some(end) => length = start + end,
            None => return start,
        }
    }
}

fn too_large(text: &str) -> Error {
    let start = (text.len() - text.trim_start().len()) as u32;
    Error::new(Code::TransactionTooLarge, "the form that starts here exceeds the maximum size of 8 MiB")
        .at(Span { start, end: start + 1 })
        .hint("check for a missing quote or bracket, split it into several transactions, or use 'annals import'")
}

fn unreadable(name: &str, error: &io::Error) -> Error {
    Error::new(Code::FileNotFound, format!("{name} cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forms of `source`, and the first line of the error after them.
    fn read(source: impl Read + Send + 'static, window_bytes: usize) -> (Vec<String>, Option<String>) {
        let (mut forms, mut error) = (Vec::new(), None);
        for form in Input::new(Box::new(source), "input", window_bytes) {
            match form {
                Ok(form) => forms.push(form.text().to_owned()),
                Err(failure) => error = failure.render(usize::MAX).lines().next().map(str::to_owned),
            }
        }
        (forms, error)
    }

    #[test]
    fn forms_and_error_positions_do_not_depend_on_the_window_size() {
        let forms = "[{:a \"é;]\"}] ; ü [\n12345 #_ [1\n2] [\\] 1.5M]\n;; one\n;; two\n;; three\n;; four\n;; five\n\
                     ;; six\n#_[1 2] #_ 345 #_ #_ 6 7 #_[8 9] #_[10 11] #_[12 13]\n[:€] [#inst \"2020\"] ";
        for end in ["", "[1 2} [3]", "[\"open", "[1x] [2] [3] [4] [5] [6] [7] [8] [9] [10] [11]"] {
            let text = format!("\u{feff}{}{end}", forms.repeat(5));
            let whole = read(io::Cursor::new(text.clone()), 1 << 20);
            assert_eq!((whole.0.len(), whole.1.is_some()), (25, !end.is_empty()));
            for window_bytes in 32..200 {
                assert_eq!(read(io::Cursor::new(text.clone()), window_bytes), whole, "{window_bytes}");
            }
        }
    }

    #[test]
    fn an_endless_form_is_rejected_at_its_start() {
        for start in ["[\"", "[", "[:a", "#_[", "[1"] {
            let endless = io::Cursor::new(format!("[1]\n\n {start}")).chain(io::repeat(b'1'));
            let (forms, error) = read(endless, 4096);
            let error = error.unwrap();
            assert_eq!(forms, ["[1]"]);
            assert!(
                error.starts_with("error TX_TOO_LARGE") && error.ends_with("(line 3, column 2)"),
                "{error}"
            );
        }
    }

    #[test]
    fn data_in_place_of_a_file_name_has_a_hint() {
        let hint = |name: &str| Input::open(Path::new(name)).err().unwrap().hint_text().map(str::to_owned);
        assert!(hint("[{:item/price 9.50M}]").unwrap().contains("standard input"));
        assert_eq!(hint("missing.edn"), None);
    }

    #[test]
    fn invalid_utf8_is_rejected_with_its_line() {
        let (forms, error) = read(&b"[1]\n[\"caf\xe9\"]"[..], 4096);
        assert!(forms.is_empty());
        assert_eq!(error.unwrap(), "error EDN_INVALID_TOKEN: input is not valid UTF-8 at line 2");
    }
}
