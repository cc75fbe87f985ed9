//! Writes transit incrementally, in either encoding.

use annals_edn::{Edn, Error};
use annals_wire::Cell;
use rmp::encode as pack;

use super::Encoding;
use super::cache::{WriteCache, is_cacheable};
use crate::json::{self, SAFE_INTEGERS};
use crate::text::{self, in_memory};
use crate::view::{self, Collection, Entries, Scalar, Source, TextKind, View, infallible};

/// An incremental transit writer.
///
/// Every `begin_…` is followed by the announced number of values and by [`Writer::end`]. The output can be taken at any
/// point, so a large value can be streamed. Each top-level value starts with an empty cache.
pub struct Writer {
    encoding: Encoding,
    out: Vec<u8>,
    /// The collections that have not ended, outermost first.
    open: Vec<Frame>,
    cache: WriteCache,
    /// A reusable buffer for a string with its prefix.
    scratch: Vec<u8>,
}

struct Frame {
    is_map: bool,
    /// The number of values so far. A key counts as one.
    written: usize,
}

impl Writer {
    /// A writer without output.
    #[must_use]
    pub fn new(encoding: Encoding) -> Writer {
        Writer {
            encoding,
            out: Vec::new(),
            open: Vec::new(),
            cache: WriteCache::default(),
            scratch: Vec::new(),
        }
    }

    /// Writes a form.
    pub fn form(&mut self, form: &Edn) {
        infallible(self.value(form));
    }

    /// Writes a cell.
    ///
    /// # Errors
    /// If the cell is a malformed protobuf value. The output is then incomplete.
    pub fn cell(&mut self, cell: Cell<'_>) -> Result<(), Error> {
        self.view(view::of_cell(cell)?)
    }

    /// Writes a keyword, given without its colon.
    pub fn keyword(&mut self, name: &str) {
        self.scalar(&Scalar::text(TextKind::Keyword, name));
    }

    /// Writes a string.
    pub fn string(&mut self, text: &str) {
        self.scalar(&Scalar::text(TextKind::String, text));
    }

    /// Writes a long.
    pub fn long(&mut self, value: i64) {
        self.scalar(&Scalar::Long(value));
    }

    /// Writes a boolean.
    pub fn boolean(&mut self, value: bool) {
        self.scalar(&Scalar::Bool(value));
    }

    /// Writes nil.
    pub fn nil(&mut self) {
        self.scalar(&Scalar::Nil);
    }

    /// Writes a byte array.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.scalar(&Scalar::Bytes(bytes));
    }

    /// Begins an array. Panics if the encoding is MessagePack and the length is not given.
    pub fn begin_array(&mut self, length: Option<usize>) {
        self.begin(false);
        match self.encoding {
            Encoding::Json => self.out.push(b'['),
            Encoding::MessagePack => {
                let length = length.expect("MessagePack needs the length of an array in advance");
                in_memory(pack::write_array_len(&mut self.out, narrow(length)));
            }
        }
    }

    /// Begins a map with this number of entries. Keys and values are written in turn, and the keys must be scalars.
    pub fn begin_map(&mut self, entries: usize) {
        self.begin(true);
        match self.encoding {
            Encoding::Json => self.out.extend_from_slice(b"[\"^ \""),
            Encoding::MessagePack => in_memory(pack::write_map_len(&mut self.out, narrow(entries))),
        }
    }

    /// Begins a tagged value, which has exactly one value as its content.
    pub fn begin_tagged(&mut self, tag: &str) {
        self.begin_array(Some(2));
        self.prefixed("~#", |out| out.extend_from_slice(tag.as_bytes()));
    }

    /// Ends the innermost array, map or tagged value.
    pub fn end(&mut self) {
        if self.open.pop().is_some() && self.encoding == Encoding::Json {
            self.out.push(b']');
        }
    }

    /// The number of bytes that have been written and not taken.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.out.len()
    }

    /// Removes and returns the output so far.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }

    /// Moves the output so far to the end of `out`, and keeps the buffer for reuse.
    pub fn drain_into(&mut self, out: &mut Vec<u8>) {
        out.append(&mut self.out);
    }

    fn value<T: Source>(&mut self, value: &T) -> Result<(), Error> {
        self.view(value.view()?)
    }

    fn view<T: Source>(&mut self, view: View<'_, T>) -> Result<(), Error> {
        match view {
            View::Scalar(scalar) => self.scalar(&scalar),
            View::Items(Collection::Vector, items) => self.array(items.len(), items.iter())?,
            View::Items(Collection::List, items) => {
                self.tagged("list", |w| w.array(items.len(), items.iter()))?
            }
            View::Items(Collection::Set, items) => {
                self.tagged("set", |w| w.array(items.len(), items.iter()))?
            }
            View::Map(entries) => self.map(&entries)?,
            View::Tagged(tag, content) => self.tagged(tag, |writer| writer.value(content))?,
            View::Form(form) => self.form(&form),
        }
        Ok(())
    }

    fn array<'a, T: Source + 'a>(
        &mut self,
        length: usize,
        items: impl Iterator<Item = &'a T>,
    ) -> Result<(), Error> {
        self.begin_array(Some(length));
        self.end_after(items)
    }

    fn map<T: Source>(&mut self, entries: &Entries<'_, T>) -> Result<(), Error> {
        let items = entries.iter().flat_map(|(key, value)| [key, value]);
        if !entries.all_keys(|_| true) {
            return self.tagged("cmap", |writer| writer.array(2 * entries.len(), items));
        }
        self.begin_map(entries.len());
        self.end_after(items)
    }

    fn end_after<'a, T: Source + 'a>(&mut self, items: impl Iterator<Item = &'a T>) -> Result<(), Error> {
        for item in items {
            self.value(item)?;
        }
        self.end();
        Ok(())
    }

    fn tagged<R>(&mut self, tag: &str, content: impl FnOnce(&mut Writer) -> R) -> R {
        self.begin_tagged(tag);
        let result = content(self);
        self.end();
        result
    }

    fn scalar(&mut self, scalar: &Scalar<'_>) {
        let Some(frame) = self.open.last() else { return self.tagged("'", |writer| writer.scalar(scalar)) };
        let (is_key, is_json) = (frame.expects_key(), self.encoding == Encoding::Json);
        match *scalar {
            Scalar::Text(kind, ref text) => self.text(kind, text),
            Scalar::Char(c) => {
                self.prefixed("~c", |out| out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()))
            }
            Scalar::Bytes(bytes) => self.prefixed("~b", |out| text::write_base64(out, bytes)),
            Scalar::Double(value) | Scalar::Float(value) if !value.is_finite() => self.special_number(value),
            Scalar::Instant(ms) if is_json || is_key => self.prefixed("~m", |out| text::write_long(out, ms)),
            Scalar::Instant(ms) => self.tagged("m", |writer| writer.long(ms)),
            Scalar::Uuid(bits) if is_json || is_key => self.prefixed("~u", |out| text::write_uuid(out, bits)),
            Scalar::Uuid(bits) => self.tagged("u", |writer| writer.halves(bits)),
            Scalar::Long(value) if is_json && (is_key || !SAFE_INTEGERS.contains(&value)) => {
                self.prefixed("~i", |out| text::write_long(out, value));
            }
            Scalar::Double(value) | Scalar::Float(value) if is_json && is_key => {
                self.prefixed("~d", |out| text::write_double(out, value));
            }
            Scalar::Nil if is_json && is_key => self.encoded("~_"),
            Scalar::Bool(value) if is_json && is_key => self.encoded(if value { "~?t" } else { "~?f" }),
            Scalar::Nil => self.ground(|out| out.extend_from_slice(b"null"), pack::write_nil),
            Scalar::Bool(value) => {
                self.ground(|out| text::write_bool(out, value), |out| pack::write_bool(out, value))
            }
            Scalar::Long(value) => {
                self.ground(|out| text::write_long(out, value), |out| pack::write_sint(out, value))
            }
            Scalar::Double(x) => self.ground(|out| text::write_double(out, x), |out| pack::write_f64(out, x)),
            Scalar::Float(x) => {
                self.ground(|out| text::write_double(out, x), |out| pack::write_f32(out, x as f32))
            }
        }
    }

    /// Writes a value that the encoding represents directly.
    fn ground<T, E: std::fmt::Debug>(
        &mut self,
        json: impl FnOnce(&mut Vec<u8>),
        message_pack: impl FnOnce(&mut Vec<u8>) -> Result<T, E>,
    ) {
        self.separate();
        match self.encoding {
            Encoding::Json => json(&mut self.out),
            Encoding::MessagePack => in_memory(message_pack(&mut self.out)),
        }
    }

    fn special_number(&mut self, value: f64) {
        self.encoded(match value {
            _ if value.is_nan() => "~zNaN",
            _ if value > 0.0 => "~zINF",
            _ => "~z-INF",
        });
    }

    /// Writes a UUID as two signed longs.
    fn halves(&mut self, bits: u128) {
        self.begin_array(Some(2));
        self.long((bits >> 64) as i64);
        self.long(bits as i64);
        self.end();
    }

    fn text(&mut self, kind: TextKind, text: &str) {
        let prefix = match kind {
            TextKind::String if text.starts_with(['~', '^', '`']) => "~",
            TextKind::String => return self.encoded(text),
            TextKind::Keyword => "~:",
            TextKind::Symbol => "~$",
            TextKind::Uri => "~r",
            TextKind::BigInt => "~n",
            TextKind::BigDec => "~f",
            TextKind::Base64 => "~b",
        };
        self.prefixed(prefix, |out| out.extend_from_slice(text.as_bytes()));
    }

    fn prefixed(&mut self, prefix: &str, content: impl FnOnce(&mut Vec<u8>)) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        scratch.extend_from_slice(prefix.as_bytes());
        content(&mut scratch);
        self.encoded(std::str::from_utf8(&scratch).expect("the writers produce UTF-8"));
        self.scratch = scratch;
    }

    /// Writes a string that already has its prefix, or a reference to it.
    fn encoded(&mut self, text: &str) {
        let is_key = self.open.last().is_some_and(Frame::expects_key);
        self.separate();
        let (encoding, out) = (self.encoding, &mut self.out);
        let mut write = |text: &str| match encoding {
            Encoding::Json => json::write_string(out, text),
            Encoding::MessagePack => in_memory(pack::write_str(out, text)),
        };
        if is_cacheable(text, is_key) { self.cache.write(text, write) } else { write(text) }
    }

    fn begin(&mut self, is_map: bool) {
        if self.open.is_empty() {
            self.cache.clear();
        }
        self.separate();
        self.open.push(Frame { is_map, written: 0 });
    }

    /// Counts the next value, and writes the comma before it. In JSON, a map begins with its marker.
    fn separate(&mut self) {
        let Some(frame) = self.open.last_mut() else { return };
        if self.encoding == Encoding::Json && (frame.is_map || frame.written > 0) {
            self.out.push(b',');
        }
        frame.written += 1;
    }
}

impl Frame {
    fn expects_key(&self) -> bool {
        self.is_map && self.written.is_multiple_of(2)
    }
}

fn narrow(length: usize) -> u32 {
    u32::try_from(length).expect("a collection has fewer than 2^32 elements")
}
