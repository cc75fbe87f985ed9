//! Splits a text into normalized words. A word is a run of letters, digits and marks; in a script that is written without
//! spaces, each character is a word. Case, compatibility forms and the marks that writers often omit are ignored.
//!
//! No table comes from the standard library, so the words do not depend on the toolchain.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::ops::Range;

use caseless::Caseless;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::{canonical_combining_class, compose, decompose_canonical};

/// Identifies these rules and their Unicode tables. A stored index with another number is not used.
pub(crate) const ANALYZER: u64 = u64::from_be_bytes([
    0,
    2,
    unicode_ident::UNICODE_VERSION.0,
    unicode_ident::UNICODE_VERSION.1,
    unicode_normalization::UNICODE_VERSION.0,
    unicode_normalization::UNICODE_VERSION.1,
    caseless::UNICODE_VERSION.0 as u8,
    caseless::UNICODE_VERSION.1 as u8,
]);

/// The rest of a word is ignored once it has this many bytes.
const MAX_WORD_BYTES: usize = 128;

/// Calls `visit` with each word of `text`, and the bytes of `text` that it comes from. O(text).
pub(crate) fn each_word(text: &str, visit: &mut dyn FnMut(&str, Range<usize>)) {
    let mut word = Word { text: String::new(), span: 0..0, folded: String::new(), visit };
    let mut at = 0;
    while let Some(&byte) = text.as_bytes().get(at) {
        if !byte.is_ascii() {
            let end = at + cluster_len(&text[at..]);
            word.push_cluster(&text[at..end], at..end);
            at = end;
            continue;
        }
        match byte.is_ascii_alphanumeric() {
            true => word.push(char::from(byte.to_ascii_lowercase()), at..at + 1),
            false => word.end(),
        }
        at += 1;
    }
    word.end();
}

/// `text` without case, and without the accents that a search ignores. O(text).
#[must_use]
pub fn without_case_and_accents(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let (mut plain, mut drops_marks) = (String::with_capacity(text.len()), false);
    let letters = text.nfkd().default_case_fold().filter(|c| {
        drops_marks = if is_combining(*c) { drops_marks } else { has_optional_marks(*c) };
        !(is_invisible(*c) || (drops_marks && is_combining(*c)))
    });
    letters.collect::<String>().nfc().for_each(|c| simplify(c, |c| plain.push(c)));
    plain
}

/// Whether the text between two words has anything but white space.
pub(super) fn is_punctuated(gap: &str) -> bool {
    gap.chars().any(|c| !matches!(c, '\t'..='\r' | ' ' | '\u{A0}' | '\u{3000}') && !is_invisible(c))
}

/// The English stem of a word.
pub(crate) fn stem(word: &str) -> Cow<'_, str> {
    pagefind_stem::Stemmer::create(pagefind_stem::Algorithm::English).stem(word)
}

/// What a read set records for a word, or for all words with its stem. The lowest bit tells which.
pub(crate) fn key(word: &str, is_stemmed: bool) -> u64 {
    let word = if is_stemmed { stem(word) } else { word.into() };
    rustc_hash::FxBuildHasher.hash_one(word) << 1 | u64::from(is_stemmed)
}

/// The word that is being read.
struct Word<'v> {
    text: String,
    span: Range<usize>,
    /// an empty buffer for a cluster
    folded: String,
    visit: &'v mut dyn FnMut(&str, Range<usize>),
}

impl Word<'_> {
    #[inline]
    fn push(&mut self, c: char, span: Range<usize>) {
        if self.text.is_empty() {
            self.span.start = span.start;
        }
        self.span.end = span.end;
        if self.text.len() < MAX_WORD_BYTES {
            self.text.push(c);
        }
    }

    #[inline]
    fn end(&mut self) {
        if !self.text.is_empty() {
            (self.visit)(&self.text, self.span.clone());
            self.text.clear();
        }
    }

    /// Whether `symbol` belongs to this word, as in CO₂ and 5km². Other symbols, such as ½ or a footnote, are words of their own.
    fn is_continued_by(&self, symbol: char) -> bool {
        match symbol {
            '₀'..='₉' => true,
            '²' | '³' => {
                let unit = self.text.trim_start_matches(|c: char| c.is_ascii_digit());
                matches!(unit.len(), 1 | 2) && unit.bytes().all(|byte| byte.is_ascii_alphabetic())
            }
            _ => false,
        }
    }

    /// Adds a character with the marks that follow it.
    fn push_cluster(&mut self, cluster: &str, span: Range<usize>) {
        let Some(base) = cluster.chars().next() else { return };
        if is_invisible(base) || is_combining(base) {
            // A mark starts a cluster only after ASCII, where it is an accent.
            self.span.end = span.end;
            return;
        }
        if matches!(base, '™' | '℠') {
            return self.end();
        }
        let (mut folded, mut drops_marks) = (std::mem::take(&mut self.folded), false);
        folded.extend(cluster.nfkd().default_case_fold().filter(|c| {
            if is_combining(*c) {
                return !drops_marks && is_letter(*c);
            }
            drops_marks = has_optional_marks(*c) || !is_letter(*c);
            !is_invisible(*c)
        }));
        let (mut is_own_word, mut letter) = (!is_letter(base) && !self.is_continued_by(base), base);
        if is_own_word {
            self.end();
        }
        for c in folded.nfc() {
            if !is_letter(c) {
                self.end();
            } else if !is_combining(c) {
                if is_unspaced(c) {
                    self.end();
                    is_own_word = true;
                }
                letter = c;
                simplify(c, |c| self.push(c, span.clone()));
            } else if !is_cyrillic(letter) {
                // A Cyrillic mark that forms no letter shows the stress.
                self.push(c, span.clone());
            }
        }
        if is_own_word {
            self.end();
        }
        folded.clear();
        self.folded = folded;
    }
}

/// The bytes of the first character, and of those that normalization can join with it or reorder: accents, the second parts
/// of vowels and Hangul syllables, and half-width voicing marks.
fn cluster_len(text: &str) -> usize {
    let mut chars = text.char_indices();
    let mut base = chars.next().map_or('\0', |(_, c)| c);
    let next = chars.find(|&(_, c)| {
        let composed = compose(base, c).inspect(|composed| base = *composed);
        composed.is_none() && !is_combining(c) && !matches!(c, '\u{FF9E}' | '\u{FF9F}')
    });
    next.map_or(text.len(), |(at, _)| at)
}

/// True for accents and similar marks. The vowel signs of most scripts count as letters.
fn is_combining(c: char) -> bool {
    canonical_combining_class(c) != 0
}

/// True for letters, digits and marks. Identifiers also contain connectors and middle dots.
fn is_letter(c: char) -> bool {
    let is_punctuation =
        matches!(c, '_' | '·' | '\u{387}' | '‿' | '⁀' | '⁔' | '・' | '･' | '\u{FE33}'..='\u{FE4F}' | '＿');
    unicode_ident::is_xid_continue(c) && !is_punctuation && !is_invisible(c)
}

/// True for soft hyphens, joiners, direction marks, variation selectors and the Arabic tatweel, which do not end a word.
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{AD}' | '\u{34F}' | '\u{640}' | '\u{200C}'..='\u{200F}' | '\u{2060}' | '\u{FE00}'..='\u{FE0F}' | '\u{FEFF}')
        || ('\u{E0100}'..='\u{E01EF}').contains(&c)
}

/// True for Latin, Greek, Hebrew, Arabic and Syriac.
fn has_optional_marks(c: char) -> bool {
    matches!(c, ..'\u{400}' | '\u{590}'..='\u{77F}' | '\u{870}'..='\u{8FF}' | '\u{1E00}'..='\u{1FFF}')
}

fn is_cyrillic(c: char) -> bool {
    ('\u{400}'..='\u{52F}').contains(&c)
}

/// True for Thai, Lao, Myanmar, Khmer, Hangul, kana, Han and Yi.
fn is_unspaced(c: char) -> bool {
    matches!(c,
        '\u{E00}'..='\u{E4F}' | '\u{E80}'..='\u{ECF}' | '\u{1000}'..='\u{103F}' | '\u{1100}'..='\u{11FF}'
        | '\u{1780}'..='\u{17DF}' | '\u{3000}'..='\u{A4CF}' | '\u{AC00}'..='\u{D7FF}' | '\u{F900}'..='\u{FAFF}'
        | '\u{20000}'..='\u{3FFFF}')
}

/// Emits the letters that people type in place of `c`. A Hangul syllable is spelled out, so that a half-typed one is a prefix.
fn simplify(c: char, mut emit: impl FnMut(char)) {
    let letters = match c {
        '\u{AC00}'..='\u{D7A3}' => return decompose_canonical(c, emit),
        'æ' => "ae",
        'đ' => "d",
        'ı' => "i",
        'ł' => "l",
        'ø' => "o",
        'œ' => "oe",
        'ё' | 'ѐ' => "е",
        'ѝ' => "и",
        '\u{671}' => "\u{627}",
        _ => return emit(c),
    };
    letters.chars().for_each(emit);
}
