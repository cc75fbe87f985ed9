//! Parses a search, in Lucene's classic syntax or as plain words.
//!
//! ```text
//! group  = { [AND | OR] [+ | - | NOT] clause }
//! clause = (word [* | ~] | "phrase" | "(" group ")") [^ boost]
//! ```

use annals_edn::{Code, Error};

use super::search::{Expansion, Language, Node, Occurrence, Phrase, Search, Term};
use super::words::each_word;
use crate::Result;

/// The maximum number of words in a search.
const MAX_WORDS: usize = 1024;
/// The maximum number of prefixes and fuzzy words, each of which can stand for most of an index.
const MAX_EXPANSIONS: usize = 32;
/// The maximum depth of parentheses.
const MAX_DEPTH: usize = 32;
/// With these boosts, no product of nested ones overflows or becomes zero.
const BOOSTS: std::ops::RangeInclusive<f64> = 0.001..=1000.0;

const PLAIN: &str = "for the text of a search box, use {:search … :syntax :plain}";

impl Search {
    /// Parses a search in Lucene's classic syntax. A search without words matches nothing.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or `UNSUPPORTED` for wildcards, ranges and proximity. The detail `position` counts characters
    /// from 1.
    pub fn parse(text: &str, language: Option<Language>) -> Result<Search> {
        let mut parser = Parser { text, at: 0, terms: Vec::new(), uses: Vec::new(), language };
        let root = parser.group(0)?;
        if parser.peek().is_some() {
            return Err(parser.invalid(parser.at, "this ) has no (", "remove it, or write \\)"));
        }
        Ok(parser.finish(root))
    }

    /// Reads the text of a search box: every word is required, and the last may be incomplete unless something
    /// follows it. Words beyond the limit of 1,024 are ignored.
    #[must_use]
    pub fn plain(text: &str, language: Option<Language>) -> Search {
        let mut parser = Parser { text, at: 0, terms: Vec::new(), uses: Vec::new(), language };
        let (words, end) = words_of(text, MAX_WORDS);
        let phrases = Vec::from_iter(words.chunk_by(|_, next| next.is_attached));
        let clauses = phrases.iter().zip(1..).filter_map(|(words, number)| {
            let is_incomplete = number == phrases.len() && end == text.len();
            let expansion = if is_incomplete { Expansion::Prefix } else { Expansion::None };
            Some((Occurrence::Required, parser.phrase(words, expansion, language)?))
        });
        let root = Node::Group(clauses.collect());
        parser.finish(root)
    }
}

/// A word of a search.
struct Word {
    text: String,
    /// it touches the word before it, which is usual in a script without spaces
    is_attached: bool,
}

/// At most `most` words of `text`, and the end of the last one.
fn words_of(text: &str, most: usize) -> (Vec<Word>, usize) {
    let (mut words, mut end) = (Vec::new(), 0);
    each_word(text, &mut |word, span| {
        if words.len() < most {
            words.push(Word { text: word.to_owned(), is_attached: span.start <= end });
            end = span.end;
        }
    });
    (words, end)
}

struct Parser<'a> {
    text: &'a str,
    /// the number of bytes that have been read
    at: usize,
    terms: Vec<Term>,
    /// the term of each word so far, and the product of the boosts around it; zero if it is excluded
    uses: Vec<(u16, f64)>,
    language: Option<Language>,
}

impl<'a> Parser<'a> {
    fn finish(mut self, root: Node) -> Search {
        self.uses.iter().for_each(|(term, boost)| self.terms[usize::from(*term)].weight += boost);
        Search { terms: self.terms, root, limit: None, is_per_entity: false }
    }

    /// Reads clauses up to a closing parenthesis or the end.
    fn group(&mut self, depth: usize) -> Result<Node> {
        let (mut clauses, mut is_first) = (Vec::new(), true);
        // The position of an AND, and whether two clauses are alternatives.
        let (mut conjunction, mut has_alternatives) = (None, false);
        while self.peek().is_some_and(|c| c != ')') {
            let start = self.at;
            let is_and = self.operator(&["AND", "&&"]);
            let is_or = !is_and && self.operator(&["OR", "||"]);
            if is_first && (is_and || is_or) {
                return Err(self.invalid(
                    start,
                    "this operator has no word before it",
                    "remove it, or write it in lower case",
                ));
            }
            let (occurrence, node) = self.modified_clause(start, depth)?;
            conjunction = conjunction.or(is_and.then_some(start));
            has_alternatives |= is_or || (!is_and && !is_first && occurrence == Occurrence::Optional);
            is_first = false;
            clauses.extend(node.map(|node| (occurrence, node)));
        }
        if let Some(at) = conjunction {
            if has_alternatives {
                return Err(self.invalid(
                    at,
                    "it is ambiguous what this AND applies to",
                    "add parentheses, as in (a OR b) AND c",
                ));
            }
            let optional = clauses.iter_mut().filter(|(occurrence, _)| *occurrence == Occurrence::Optional);
            optional.for_each(|(occurrence, _)| *occurrence = Occurrence::Required);
        }
        Ok(Node::Group(clauses))
    }

    /// Reads a clause with its modifier and boost. It has no node if it has no words. Its operator is at `start`.
    fn modified_clause(&mut self, start: usize, depth: usize) -> Result<(Occurrence, Option<Node>)> {
        let occurrence = if self.eat('+') {
            Occurrence::Required
        } else if self.eat('-') || self.eat('!') || self.operator(&["NOT"]) {
            Occurrence::Excluded
        } else {
            Occurrence::Optional
        };
        if matches!(self.peek(), None | Some(')' | '+' | '-' | '!'))
            || self.operator(&["AND", "&&", "OR", "||", "NOT"])
        {
            return Err(self.invalid(
                start,
                "this operator has no word after it",
                "remove it, or add a word",
            ));
        }
        let first_use = self.uses.len();
        let node = self.clause(depth)?;
        if self.uses.len() > MAX_WORDS {
            return Err(self
                .invalid(start, "the search has more than 1024 words", "use fewer words")
                .with("limit", MAX_WORDS));
        }
        let boost = self.boost()? * f64::from(u8::from(occurrence != Occurrence::Excluded));
        self.uses[first_use..].iter_mut().for_each(|(_, product)| *product *= boost);
        Ok((occurrence, node.filter(|_| self.uses.len() > first_use)))
    }

    fn clause(&mut self, depth: usize) -> Result<Option<Node>> {
        let start = self.at;
        if self.eat('(') {
            if depth == MAX_DEPTH {
                return Err(self.invalid(start, "parentheses are nested more than 32 deep", "remove some"));
            }
            let group = self.group(depth + 1)?;
            return match self.eat(')') {
                true => Ok(Some(group)),
                false => Err(self.invalid(start, "this ( is not closed", "add a ), or write \\(")),
            };
        }
        if !self.eat('"') {
            return self.word();
        }
        let (words, _) = words_of(self.take_until(|c| c == '"'), MAX_WORDS + 1);
        if !self.eat('"') {
            return Err(self.invalid(
                start,
                "this quotation mark is not closed",
                "add another, or write \\\"",
            ));
        }
        if self.rest().starts_with(['~', '*']) {
            return Err(self.unsupported(
                self.at,
                "~ and * after a phrase are",
                "require each word, as in +red +fox",
            ));
        }
        Ok(self.phrase(&words, Expansion::None, self.language))
    }

    /// Reads a word with its suffix. Punctuation within it makes it a phrase.
    fn word(&mut self) -> Result<Option<Node>> {
        let start = self.at;
        let ends_word = |c: char| c.is_whitespace() || "()\"^~".contains(c);
        let token = self.take_until(|c| ends_word(c) || "*?[]{}".contains(c));
        let ((words, _), suffix) = (words_of(token, MAX_WORDS + 1), self.at);
        let expansion = match self.rest().chars().next() {
            Some('[' | ']' | '{' | '}') => {
                return Err(self.unsupported(suffix, "ranges are", "compare the value with < and >"));
            }
            Some('*' | '?') if words.is_empty() && !self.rest().starts_with("*:*") => {
                return Err(self.invalid(
                    suffix,
                    "a word cannot start with a wildcard",
                    "write a prefix, as in fox*",
                ));
            }
            Some('*') if self.rest()[1..].chars().next().is_none_or(ends_word) => Expansion::Prefix,
            Some('*' | '?') => {
                return Err(self.unsupported(
                    suffix,
                    "wildcards other than a final * are",
                    "write a prefix, as in fox*",
                ));
            }
            Some('~' | '^') if start == suffix => {
                return Err(self.invalid(start, "this operator has no word before it", "remove it"));
            }
            Some('~') => Expansion::OneEdit,
            _ => return Ok(self.phrase(&words, Expansion::None, self.language)),
        };
        if self.terms.iter().filter(|term| term.expansion != Expansion::None).count() == MAX_EXPANSIONS {
            let error =
                self.invalid(start, "the search has more than 32 prefixes and fuzzy words", "use fewer");
            return Err(error.with("limit", MAX_EXPANSIONS));
        }
        self.at += 1;
        if expansion == Expansion::OneEdit && !matches!(self.take_until(ends_word), "" | "1") {
            return Err(self.unsupported(suffix, "distances other than one edit are", "write fax~"));
        }
        Ok(self.phrase(&words, expansion, None))
    }

    fn boost(&mut self) -> Result<f64> {
        let start = self.at;
        if !self.rest().starts_with('^') {
            return Ok(1.0);
        }
        let number = self.take_until(|c| c.is_whitespace() || "()\"".contains(c))[1..].parse().ok();
        let invalid = || self.invalid(start, "a boost must be a number from 0.001 to 1000", "write fox^2");
        number.filter(|number| BOOSTS.contains(number)).ok_or_else(invalid)
    }

    /// The node for consecutive `words`. The other arguments apply to the last one.
    fn phrase(&mut self, words: &[Word], expansion: Expansion, language: Option<Language>) -> Option<Node> {
        let mut phrase = Phrase { number: self.uses.len(), ..Phrase::default() };
        for (word, number) in words.iter().zip(1..) {
            let (expansion, language) =
                if number == words.len() { (expansion, language) } else { (Expansion::None, self.language) };
            let at = self.term(&word.text, expansion, language);
            if expansion == Expansion::Prefix {
                self.terms[usize::from(at)].whole = Some(self.term(&word.text, Expansion::None, language));
            }
            self.uses.push((at, 1.0));
            phrase.terms.push(at);
            phrase.attached.push(word.is_attached);
        }
        (!words.is_empty()).then_some(Node::Phrase(phrase))
    }

    /// The index of a term, which is added if it is new.
    fn term(&mut self, word: &str, expansion: Expansion, language: Option<Language>) -> u16 {
        let term = Term::new(word.to_owned(), expansion, language);
        let at = self.terms.iter().position(|known| known.is_same(&term)).unwrap_or(self.terms.len());
        self.terms.extend((at == self.terms.len()).then_some(term));
        at as u16
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Skips white space, and returns the next character.
    fn peek(&mut self) -> Option<char> {
        self.at = self.text.len() - self.rest().trim_start().len();
        self.rest().chars().next()
    }

    fn eat(&mut self, wanted: char) -> bool {
        let is_next = self.peek() == Some(wanted);
        self.at += usize::from(is_next);
        is_next
    }

    /// Reads one of `names`, if it is the next word.
    fn operator(&mut self, names: &[&str]) -> bool {
        self.peek();
        let is_end =
            |rest: &&str| rest.chars().next().is_none_or(|c| c.is_whitespace() || "()\"".contains(c));
        let rest = names.iter().find_map(|name| self.rest().strip_prefix(name).filter(is_end));
        rest.inspect(|rest| self.at = self.text.len() - rest.len()).is_some()
    }

    /// Reads up to the first character that `ends` the text and does not follow a backslash.
    fn take_until(&mut self, ends: impl Fn(char) -> bool) -> &'a str {
        let (rest, mut is_escaped) = (self.rest(), false);
        let end = rest.find(|c: char| {
            let was_escaped = is_escaped;
            is_escaped = c == '\\' && !was_escaped;
            !was_escaped && ends(c)
        });
        self.at += end.unwrap_or(rest.len());
        &rest[..end.unwrap_or(rest.len())]
    }

    fn invalid(&self, at: usize, problem: &str, remedy: &str) -> Error {
        self.error(Code::InvalidArgument, at, problem, remedy)
    }

    fn unsupported(&self, at: usize, subject: &str, remedy: &str) -> Error {
        self.error(Code::Unsupported, at, &format!("{subject} not supported"), remedy)
    }

    fn error(&self, code: Code, at: usize, problem: &str, remedy: &str) -> Error {
        let position = self.text[..at].chars().count() + 1;
        Error::new(code, format!("at character {position} of the search: {problem}"))
            .with("position", position)
            .hint(format!("{remedy}; {PLAIN}"))
    }
}
