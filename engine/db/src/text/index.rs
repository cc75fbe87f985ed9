//! An inverted index: for each word, the documents that contain it.
//!
//! A *document* is one assertion or retraction of a text. A retraction has the words of its assertion, so a search finds
//! both, and decides which facts are visible without reading a datom.
//!
//! ```text
//! postings, for each document that contains the word, ascending:
//!   varint  (its number minus the previous number, or minus 0) * 2 + (1 if the word occurs more than once)
//!   varint  occurrences, if more than one
//! ```

use rustc_hash::FxHashMap;

use super::search::Term;
use super::words::each_word;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::varint::put_varint;

/// The approximate memory of a word, apart from its postings.
const WORD_BYTES: usize = 96;

/// One assertion or retraction of a string.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Document {
    pub(crate) e: u64,
    /// distinguishes the strings of one entity
    pub(crate) fingerprint: u64,
    pub(crate) t: u64,
    /// the number of words
    pub(crate) length: u32,
    pub(crate) added: bool,
    /// it closes an interval whose history is not kept
    pub(crate) unkept: bool,
}

impl Document {
    /// The document for a datom, without its length.
    pub(crate) fn new(e: u64, text: &str, t: u64, added: bool) -> Document {
        Document { e, fingerprint: fingerprint(text), t, length: 0, added, unkept: false }
    }

    /// Equal for the events of one fact.
    pub(crate) fn fact(&self) -> (u64, u64) {
        (self.e, self.fingerprint)
    }
}

/// The first eight bytes of the BLAKE3 hash of `text`.
pub(crate) fn fingerprint(text: &str) -> u64 {
    u64::from_le_bytes(*blake3::hash(text.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// What searches and index jobs read from an index in memory or in segments.
pub(crate) trait Inverted {
    /// The number of documents.
    fn len(&self) -> u32;

    /// Visits each word of `term`, or else every word, with its postings.
    fn each_list(&self, term: Option<&Term>, visit: &mut ListVisitor<'_>) -> Result<()>;

    /// The documents with these ascending numbers.
    fn documents(&self, numbers: &[u32]) -> Result<Vec<Document>>;

    /// All documents.
    fn all_documents(&self) -> Result<Vec<Document>> {
        self.documents(&Vec::from_iter(0..self.len()))
    }
}

pub(crate) type ListVisitor<'v> = dyn FnMut(&str, &[u8]) -> Result<()> + 'v;

/// Visits the number of each document in `postings`, which must be below `documents`, and its occurrences.
#[inline]
pub(crate) fn each_posting(postings: &[u8], documents: u32, mut visit: impl FnMut(u32, u32)) -> Result<()> {
    let (mut reader, mut number) = (Reader::new(postings), 0_u64);
    while reader.left() > 0 {
        // Most take one or two bytes.
        let head = match *reader.rest() {
            [low @ ..0x80, ..] => reader.take(1).map(|_| u64::from(low))?,
            [low, high @ ..0x80, ..] => {
                reader.take(2).map(|_| u64::from(low & 0x7f) | u64::from(high) << 7)?
            }
            _ => reader.varint()?,
        };
        number += head >> 1;
        if number >= u64::from(documents) {
            return Err(damaged("a word index refers to a missing document"));
        }
        visit(number as u32, if head & 1 == 0 { 1 } else { reader.varint()? as u32 });
    }
    Ok(())
}

/// An index in memory, which only grows.
#[derive(Debug, Default)]
pub(crate) struct WordIndex {
    pub(crate) documents: Vec<Document>,
    /// the position of each word in `lists`
    words: FxHashMap<Box<str>, u32>,
    lists: Vec<Postings>,
    /// the size of all words and postings
    list_bytes: usize,
}

#[derive(Debug, Default)]
struct Postings {
    bytes: Vec<u8>,
    /// the last document in `bytes`
    last: u32,
    /// the occurrences in the document that is being added
    pending: u32,
}

impl WordIndex {
    /// Adds a document with the words of `text`.
    pub(crate) fn add(&mut self, mut document: Document, text: &str) {
        let mut distinct = Vec::new();
        each_word(text, &mut |word, _| {
            let at = self.list_of(word);
            distinct.extend((self.lists[at].pending == 0).then_some(at));
            self.lists[at].pending += 1;
            document.length += 1;
        });
        for at in distinct {
            let occurrences = std::mem::take(&mut self.lists[at].pending);
            self.push(at, self.documents.len() as u32, occurrences);
        }
        self.documents.push(document);
    }

    /// The position of the list of `word`, which is created if necessary.
    pub(crate) fn list_of(&mut self, word: &str) -> usize {
        if let Some(at) = self.words.get(word) {
            return *at as usize;
        }
        self.words.insert(word.into(), self.lists.len() as u32);
        self.lists.push(Postings::default());
        self.list_bytes += WORD_BYTES + word.len();
        self.lists.len() - 1
    }

    /// Appends a posting to list `at`. Its document must follow all others in that list.
    #[inline]
    pub(crate) fn push(&mut self, at: usize, number: u32, occurrences: u32) {
        let list = &mut self.lists[at];
        let before = list.bytes.len();
        put_varint(&mut list.bytes, u64::from(number - list.last) << 1 | u64::from(occurrences > 1));
        if occurrences > 1 {
            put_varint(&mut list.bytes, occurrences.into());
        }
        list.last = number;
        self.list_bytes += list.bytes.len() - before;
    }

    /// Every word with its postings, in no particular order.
    pub(crate) fn lists(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.words.iter().map(|(word, at)| (&**word, &self.lists[*at as usize].bytes[..]))
    }

    /// The approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.list_bytes + size_of_val(self.documents.as_slice())
    }
}

impl Inverted for WordIndex {
    fn len(&self) -> u32 {
        self.documents.len() as u32
    }

    fn each_list(&self, term: Option<&Term>, visit: &mut ListVisitor<'_>) -> Result<()> {
        if let Some(Term { word, .. }) = term.filter(|term| term.prefix().is_none()) {
            return self.words.get(&**word).map_or(Ok(()), |at| visit(word, &self.lists[*at as usize].bytes));
        }
        let mut lists = self.lists().filter(|(word, _)| term.is_none_or(|term| term.includes(word)));
        lists.try_for_each(|(word, postings)| visit(word, postings))
    }

    fn documents(&self, numbers: &[u32]) -> Result<Vec<Document>> {
        Ok(numbers.iter().map(|number| self.documents[*number as usize]).collect())
    }
}
