//! Encodes messages that nest values, in one pass.
//!
//! prost computes the size of a value again for each message around it. Here, a length is written after its contents. The
//! other fields of a message are left to prost, so a new field needs no change here.

use std::mem::take;

use prost::Message;
use prost::encoding::{WireType, encode_varint};

use crate::v1;
use crate::v1::column::Kind as ColumnKind;
use crate::v1::value::Kind;

/// A response that can be encoded faster than by [`Message::encode`], possibly with its fields in another order.
pub trait Encode: Message + Sized {
    /// Appends its encoding to `out`.
    fn append_to(self, out: &mut Vec<u8>) {
        self.encode_raw(out);
    }
}

impl Encode for v1::EntityResponse {}
impl Encode for v1::ExplainResponse {}
impl Encode for v1::SpeculateResponse {}
impl Encode for v1::DbStatsResponse {}
impl Encode for v1::ReadChunkResponse {}

macro_rules! streamed {
    ($($response:ident $module:ident),*) => {
        $(impl Encode for v1::$response {
            fn append_to(self, out: &mut Vec<u8>) {
                match self.message {
                    Some(v1::$module::Message::Header(header)) => nested(1, out, |out| header.encode_raw(out)),
                    Some(v1::$module::Message::Chunk(chunk)) => nested(2, out, |out| chunk.append_to(out)),
                    _ => self.encode_raw(out),
                }
            }
        })*
    };
}

streamed!(
    ReadResponse read_response,
    QueryResponse query_response,
    DatomsResponse datoms_response,
    LogResponse log_response,
    IndexPullResponse index_pull_response
);

impl Encode for v1::PullResponse {
    fn append_to(mut self, out: &mut Vec<u8>) {
        values(3, &take(&mut self.values), out);
        self.encode_raw(out);
    }
}

impl Encode for v1::TransactResponse {
    fn append_to(mut self, out: &mut Vec<u8>) {
        if let Some(mut report) = self.report.take() {
            nested(1, out, |out| {
                report.datoms.take().into_iter().for_each(|chunk| nested(6, out, |out| chunk.append_to(out)));
                report.encode_raw(out);
            });
        }
        self.encode_raw(out);
    }
}

impl Encode for v1::Chunk {
    fn append_to(mut self, out: &mut Vec<u8>) {
        take(&mut self.columns).into_iter().for_each(|column| nested(2, out, |out| column.append_to(out)));
        self.encode_raw(out);
    }
}

impl Encode for v1::Column {
    fn append_to(mut self, out: &mut Vec<u8>) {
        match &mut self.kind {
            Some(ColumnKind::Longs(longs)) => nested(2, out, |out| longs.encode_raw(out)),
            Some(ColumnKind::Texts(texts)) => nested(8, out, |out| texts.encode_raw(out)),
            Some(ColumnKind::Dictionary(dictionary)) => nested(9, out, |out| dictionary.encode_raw(out)),
            Some(ColumnKind::Values(list)) => nested(10, out, |out| values(1, &list.values, out)),
            Some(ColumnKind::Records(records)) => nested(11, out, |out| {
                take(&mut records.fields)
                    .into_iter()
                    .for_each(|field| nested(2, out, |out| field.append_to(out)));
                records.encode_raw(out);
            }),
            _ => self.encode_raw(out),
        }
    }
}

impl Encode for v1::RecordField {
    fn append_to(mut self, out: &mut Vec<u8>) {
        self.values.take().into_iter().for_each(|column| nested(2, out, |out| column.append_to(out)));
        self.encode_raw(out);
    }
}

/// The same bytes as [`Message::encode_to_vec`].
#[must_use]
pub fn encode_values(list: &v1::ValueList) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    values(1, &list.values, &mut out);
    out.shrink_to_fit();
    out
}

/// Appends a repeated field.
fn values(tag: u32, values: &[v1::Value], out: &mut Vec<u8>) {
    for value in values {
        nested(tag, out, |out| value.kind.iter().for_each(|kind| value_kind(kind, out)));
    }
}

fn value_kind(kind: &Kind, out: &mut Vec<u8>) {
    match kind {
        Kind::StringValue(text) => string(1, text, out),
        Kind::KeywordValue(text) => string(2, text, out),
        Kind::TupleValue(list) => nested(15, out, |out| values(1, &list.values, out)),
        Kind::ListValue(list) => nested(17, out, |out| values(1, &list.values, out)),
        Kind::VectorValue(list) => nested(18, out, |out| values(1, &list.values, out)),
        Kind::SetValue(list) => nested(19, out, |out| values(1, &list.values, out)),
        Kind::MapValue(map) => nested(20, out, |out| {
            values(1, &map.keys, out);
            values(2, &map.values, out);
        }),
        other => other.encode(out),
    }
}

fn string(tag: u32, text: &str, out: &mut Vec<u8>) {
    key(tag, out);
    varint(text.len() as u64, out);
    out.extend_from_slice(text.as_bytes());
}

/// Appends a field with the contents that `append` writes. They are moved if their length needs more than one byte.
fn nested(tag: u32, out: &mut Vec<u8>, append: impl FnOnce(&mut Vec<u8>)) {
    key(tag, out);
    out.push(0);
    let start = out.len();
    append(out);
    let length = out.len() - start;
    match u8::try_from(length) {
        Ok(short @ ..0x80) => out[start - 1] = short,
        _ => insert_length(start, out),
    }
}

/// Replaces the byte before `start` with the length of all that follows.
fn insert_length(start: usize, out: &mut Vec<u8>) {
    let end = out.len();
    let extra = prost::length_delimiter_len(end - start) - 1;
    out.resize(end + extra, 0);
    out.copy_within(start..end, start + extra);
    encode_varint((end - start) as u64, &mut &mut out[start - 1..]);
}

#[inline]
fn key(tag: u32, out: &mut Vec<u8>) {
    varint(u64::from(tag << 3 | WireType::LengthDelimited as u32), out);
}

#[inline]
fn varint(number: u64, out: &mut Vec<u8>) {
    if number < 0x80 { out.push(number as u8) } else { encode_varint(number, out) }
}

#[cfg(test)]
pub(crate) mod tests;
