//! One format specifier: `%[index$][flags][width][.precision]conversion`.

use annals_edn::{Code, Error};

/// The largest width or precision.
const MAX_NUMBER: usize = 1024;
const FLAGS: &str = "-#+ 0,(<";

/// The argument that a specifier formats.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ArgumentIndex {
    /// the one after the last that was taken in order
    Next,
    /// `%<s`: that of the specifier before
    Previous,
    /// `%1$s`, counted from 0
    At(usize),
}

/// A parsed and validated specifier.
pub(super) struct Specifier<'a> {
    /// as written, from its `%`
    pub source: &'a str,
    pub argument: ArgumentIndex,
    flags: &'a str,
    /// 0 when none is given
    pub width: usize,
    pub precision: Option<usize>,
    /// in lower case
    pub conversion: char,
    pub upper_case: bool,
    /// the letter after the conversion `t`
    pub date_field: char,
}

impl<'a> Specifier<'a> {
    /// Parses the specifier at the start of `text`, which begins with `%`.
    pub(super) fn parse(text: &'a str) -> Result<Specifier<'a>, Error> {
        let (index, rest) = match number(&text[1..]) {
            (Some(index), rest) if rest.starts_with('$') => (Some(index), &rest[1..]),
            _ => (None, &text[1..]),
        };
        let (flags, rest) = rest.split_at(rest.find(|c| !FLAGS.contains(c)).unwrap_or(rest.len()));
        let (width, rest) = number(rest);
        let (precision, rest) = match rest.strip_prefix('.').map(number) {
            Some((Some(precision), rest)) => (Some(precision), rest),
            _ => (None, rest),
        };
        let mut letters = rest.chars();
        let letter = letters.next().unwrap_or_default();
        let date_field = if matches!(letter, 't' | 'T') { letters.next().unwrap_or_default() } else { ' ' };
        let specifier = Specifier {
            source: &text[..text.len() - letters.as_str().len()],
            argument: match index {
                _ if flags.contains('<') => ArgumentIndex::Previous,
                // Index 0 is invalid, and wraps to an index that has no argument.
                Some(index) => ArgumentIndex::At(index.wrapping_sub(1)),
                None => ArgumentIndex::Next,
            },
            flags,
            width: width.unwrap_or(0),
            precision,
            conversion: letter.to_ascii_lowercase(),
            upper_case: letter.is_ascii_uppercase(),
            date_field,
        };
        specifier.validate(letter).map(|()| specifier)
    }

    fn validate(&self, letter: char) -> Result<(), Error> {
        let (allowed_flags, takes_precision) = match letter {
            's' | 'S' | 'b' | 'B' => ("-<", true),
            'c' | 'C' | 't' | 'T' => ("-<", false),
            'd' => ("-+ 0,(<", false),
            'x' | 'X' | 'o' => ("-#0<", false),
            'f' => (FLAGS, true),
            'e' | 'E' => ("-#+ 0(<", true),
            'g' | 'G' => ("-+ 0,(<", true),
            '%' => ("-", false),
            'n' => ("", false),
            _ => return Err(self.invalid("is not supported").hint("write %% for a percent sign")),
        };
        let repeats = |(at, flag): (usize, char)| self.flags[..at].contains(flag);
        let conflicts = [('-', '0'), ('+', ' ')].iter().any(|(x, y)| self.has(*x) && self.has(*y));
        if self.width.max(self.precision.unwrap_or(0)) > MAX_NUMBER {
            let problem = format!("has a width or precision above {MAX_NUMBER}");
            Err(self.invalid(&problem).with("limit", MAX_NUMBER))
        } else if self.precision.is_some() && !takes_precision {
            Err(self.invalid("takes no precision"))
        } else if conflicts
            || self.flags.char_indices().any(|flag| repeats(flag) || !allowed_flags.contains(flag.1))
        {
            Err(self.invalid("has invalid flags"))
        } else if self.width == 0 && (self.has('-') || self.has('0')) {
            Err(self.invalid("requires a width"))
        } else {
            Ok(())
        }
    }

    pub(super) fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    /// `text` with spaces up to the width.
    pub(super) fn padded(&self, text: String) -> String {
        match self.width {
            0 => text,
            width if self.has('-') => format!("{text:<width$}"),
            width => format!("{text:>width$}"),
        }
    }

    /// `FUNCTION_FAILED`: `problem` completes a sentence about this specifier.
    pub(super) fn invalid(&self, problem: &str) -> Error {
        let shown: String = self.source.chars().take(40).collect();
        Error::new(Code::FunctionFailed, format!("the format specifier {shown} {problem}"))
            .with("function", "format")
            .hint("docs/query-functions.md lists the specifiers of format")
    }
}

/// The number that `text` begins with, saturating, and what follows it.
fn number(text: &str) -> (Option<usize>, &str) {
    let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    ((!digits.is_empty()).then(|| digits.parse().unwrap_or(usize::MAX)), rest)
}
