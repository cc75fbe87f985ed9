//! The encoding of responses: database values, datoms, and the keys that announce another chunk.

use std::collections::HashMap;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword};
use annals_formats::transit::{self, Encoding, Writer};
use annals_peer::db::Schema;
use annals_wire::rows::{Cell, Rows};
use annals_wire::v1::time_point::Point;
use annals_wire::{Message, v1};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::database;
use super::request::Paging;
use super::token::{self, Position};
use crate::Result;

/// A chunk ends early once its rows have this size.
pub(super) const CHUNK_BYTES: usize = 8 << 20;
/// A larger response is encoded on a blocking thread.
const INLINE_BYTES: usize = 256 << 10;

/// A response under construction.
pub(super) struct Reply {
    pub out: Writer,
    encoding: Encoding,
}

/// The ids of attributes. Reads name an attribute by its ident, and the client expects its id.
pub(super) struct Attributes {
    schema: Arc<Schema>,
    seen: HashMap<String, i64>,
}

/// The entries that indicate that another chunk follows.
pub(super) struct Next {
    offset: u64,
    chunk: u32,
    token: Vec<u8>,
}

impl Reply {
    pub fn new(encoding: Encoding) -> Reply {
        Reply { out: Writer::new(encoding), encoding }
    }

    /// The response `{:result result}`.
    pub fn result(self, result: &Edn) -> Vec<u8> {
        transit::to_bytes(&Edn::map(vec![(Edn::keyword("result"), result.clone())]), self.encoding)
    }

    /// The response that consists of a database value.
    pub fn database(mut self, value: &v1::DatabaseValue, is_speculative: bool) -> Result<Vec<u8>> {
        self.write_database(value, is_speculative)?;
        Ok(self.out.take())
    }

    /// The response with the `entries` that `write` writes, which have about `bytes`.
    pub async fn map<W>(mut self, entries: usize, bytes: usize, write: W) -> Result<Vec<u8>>
    where
        W: FnOnce(&mut Reply) -> Result<()> + Send + 'static,
    {
        let encode = move || {
            self.out.begin_map(entries);
            write(&mut self)?;
            self.out.end();
            Ok(self.out.take())
        };
        if bytes <= INLINE_BYTES {
            return encode();
        }
        let failed = |_| Error::new(Code::Internal, "the response could not be encoded");
        tokio::task::spawn_blocking(encode).await.map_err(failed)?
    }

    /// The response with one chunk. `data` writes its vector, and `count` is the size of the whole result.
    pub async fn chunk<W>(
        self,
        next: Option<Next>,
        count: Option<u64>,
        bytes: usize,
        data: W,
    ) -> Result<Vec<u8>>
    where
        W: FnOnce(&mut Reply) -> Result<()> + Send + 'static,
    {
        let entries = 1 + usize::from(count.is_some()) + 3 * usize::from(next.is_some());
        let bytes = bytes + next.as_ref().map_or(0, |next| next.token.len());
        let write = move |reply: &mut Reply| {
            if let Some(count) = count {
                reply.write_number("count", count);
            }
            if let Some(next) = next {
                reply.write_number("next-offset", next.offset);
                reply.write_number("chunk", next.chunk.into());
                reply.write_token(&next.token);
            }
            reply.out.keyword("data");
            data(reply)
        };
        self.map(entries, bytes, write).await
    }

    pub fn write_database(&mut self, value: &v1::DatabaseValue, is_speculative: bool) -> Result<()> {
        let view = value.view.unwrap_or_default();
        let points =
            [("as-of", view.as_of), ("since", view.since)].map(|(key, point)| Some((key, point?.point?)));
        self.out.begin_map(4 + points.iter().flatten().count() + usize::from(is_speculative));
        for (key, text) in [("db-name", &value.name), ("database-id", &database::id_of(value))] {
            self.out.keyword(key);
            self.out.string(text);
        }
        self.write_number("t", database::t_of(value));
        self.write_number("next-t", database::t_of(value) + 1);
        for (key, point) in points.into_iter().flatten() {
            self.out.keyword(key);
            self.out.cell(match point {
                Point::TOrTx(number) => Cell::Long(number),
                Point::InstantMs(ms) => Cell::Instant(ms),
            })?;
        }
        if is_speculative {
            let instant_ms = value.with_instant_ms.unwrap_or(0);
            self.write_token(&token::speculation(database::basis_of(value), instant_ms, &value.with)?);
        }
        self.out.end();
        Ok(())
    }

    /// Writes the datom in the last five columns of a row.
    pub fn write_datom(&mut self, rows: &Rows<'_>, row: usize, attributes: &mut Attributes) -> Result<()> {
        let first = rows.width().checked_sub(5).ok_or_else(|| unexpected("a row is not a datom"))?;
        self.out.begin_tagged("datom");
        self.out.begin_array(Some(5));
        self.out.cell(rows.cell(row, first))?;
        self.out.long(attributes.id(rows.cell(row, first + 1))?);
        for column in first + 2..first + 5 {
            self.out.cell(rows.cell(row, column))?;
        }
        self.out.end();
        self.out.end();
        Ok(())
    }

    pub fn write_number(&mut self, key: &str, number: u64) {
        self.out.keyword(key);
        self.out.long(number.cast_signed());
    }

    fn write_token(&mut self, token: &[u8]) {
        self.out.keyword("next-token");
        match self.encoding {
            Encoding::MessagePack => self.out.bytes(token),
            Encoding::Json => self.out.string(&STANDARD.encode(token)),
        }
    }
}

impl Attributes {
    pub fn new(schema: Arc<Schema>) -> Attributes {
        Attributes { schema, seen: HashMap::new() }
    }

    fn id(&mut self, cell: Cell<'_>) -> Result<i64> {
        let Cell::Keyword(ident) = cell else { return Err(unexpected("an attribute is not a keyword")) };
        if let Some(id) = self.seen.get(ident) {
            return Ok(*id);
        }
        // An attribute without an ident is named by its id.
        let id =
            self.schema.entid(&Keyword::new(ident)).map(|id| id.as_long()).or_else(|| ident.parse().ok());
        let id =
            id.ok_or_else(|| unexpected("an attribute is not in the schema").with("attribute", ident))?;
        self.seen.insert(ident.to_owned(), id);
        Ok(id)
    }
}

impl Next {
    pub fn new(paging: &Paging, position: &Position) -> Result<Next> {
        let token = token::continuation(position, &paging.body)?;
        Ok(Next { offset: paging.offset + position.delivered, chunk: paging.chunk, token })
    }
}

/// The approximate size of a row in a response. A chunk can be much smaller, because it stores equal strings once.
pub(super) fn row_bytes(rows: &Rows<'_>, row: usize) -> usize {
    let bytes = |column| match rows.cell(row, column) {
        Cell::String(text) | Cell::Keyword(text) | Cell::Symbol(text) | Cell::Uri(text) => text.len(),
        Cell::BigInt(text) | Cell::BigDec(text) => text.len(),
        Cell::Bytes(bytes) => bytes.len(),
        Cell::Value(value) => value.encoded_len(),
        _ => 0,
    };
    (0..rows.width()).map(|column| 9 + bytes(column)).sum()
}

pub(super) fn unexpected(message: &str) -> Error {
    Error::new(Code::Internal, message)
}
