//! One chunk of `:tx-range`. Offset, limit and chunk count transactions, and a chunk never splits one.
//!
//! The range ends at the latest transaction when the first chunk is read. A position is the t of the next transaction
//! and the t of the last, so any peer server continues without a cursor.

use std::ops::RangeInclusive;

use annals_server::Caller;
use annals_wire::rows::{Cell, Rows};
use annals_wire::v1;
use bytes::Buf;
use tokio_stream::StreamExt;

use super::database::{at, at_least, basis_of, latest};
use super::reply::{Attributes, CHUNK_BYTES, Next, Reply, row_bytes, unexpected};
use super::request::Paging;
use super::token::{self, Position};
use crate::Result;
use crate::api::Api;
use crate::api::read::AnyRead;
use crate::api::read::stream::Event;

/// The size of a small transaction, which limits how far the read runs ahead of a short chunk.
const TRANSACTION_BYTES: u32 = 256;
const READ_BYTES: RangeInclusive<u32> = 4 << 10..=256 << 10;

/// Groups the datoms of the log into the transactions of one chunk.
#[derive(Default)]
struct Transactions {
    /// The number of transactions that are still to be skipped.
    skip: u64,
    /// The number of transactions until the limit of the whole result.
    limit: u64,
    chunk: usize,
    last_t: u64,
    /// The t of the datom that was seen last.
    seen_t: Option<u64>,
    /// The t and the number of datoms of each transaction in the chunk.
    sizes: Vec<(u64, usize)>,
    parts: Vec<v1::Chunk>,
    /// The row of the first part at which the first transaction starts.
    first_row: usize,
    bytes: usize,
    /// The t at which the next chunk starts.
    next_t: Option<u64>,
}

pub(super) async fn next(
    api: &Api,
    caller: &Caller,
    mut request: v1::LogRequest,
    mut paging: Paging,
    reply: Reply,
) -> Result<Vec<u8>> {
    let known = request.database.take().unwrap_or_default();
    let (database, skip, before) = match paging.position.take() {
        // The t of the connection may be old, because the client does not refresh it for this operation.
        None => (latest(api, caller, &known).await?, paging.offset, 0),
        Some(Position { delivered, mut resume, .. }) => {
            let mut read_t = || resume.try_get_u64().map_err(|_| token::invalid());
            request.start = Some(at(read_t()?));
            (at_least(&known.name, &known.incarnation, read_t()?), 0, delivered)
        }
    };
    let (chunk, last_t) = (paging.chunk as usize, basis_of(&database));
    let limit = paging.limit.map_or(u64::MAX, |limit| limit.saturating_sub(before));
    let mut transactions = Transactions { skip, limit, chunk, last_t, ..Transactions::default() };
    request.database = Some(database.clone());
    request.options.get_or_insert_default().chunk_bytes =
        paging.chunk.saturating_mul(TRANSACTION_BYTES).clamp(*READ_BYTES.start(), *READ_BYTES.end());
    transactions.read(api, caller, request).await?;
    let next = transactions.next_t.map(|t| {
        let resume = [t.to_be_bytes(), last_t.to_be_bytes()].concat().into();
        let delivered = before + transactions.sizes.len() as u64;
        Next::new(&paging, &Position { delivered, is_as_of: false, resume })
    });
    let attributes = Attributes::new(api.describe(caller, &database).await?.schema);
    let bytes = transactions.bytes;
    reply.chunk(next.transpose()?, None, bytes, move |reply| transactions.write(reply, attributes)).await
}

impl Transactions {
    async fn read(&mut self, api: &Api, caller: &Caller, request: v1::LogRequest) -> Result<()> {
        let mut events = api.prepare_read(caller, AnyRead::Log(request)).await?.run().await?;
        while let Some(event) = events.next().await {
            let Event::Chunk(part) = event? else { continue };
            let wants_more = self.take(&Rows::new(&part)?)?;
            if !self.sizes.is_empty() {
                self.parts.push(part);
            }
            if !wants_more {
                break;
            }
        }
        Ok(())
    }

    /// Counts rows until the chunk is complete. Returns false once it is.
    fn take(&mut self, rows: &Rows<'_>) -> Result<bool> {
        for row in 0..rows.len() {
            let Cell::Long(t) = rows.cell(row, 0) else {
                return Err(unexpected("a row of the log has no t"));
            };
            let t = t.cast_unsigned();
            if self.seen_t.replace(t) != Some(t) && !self.begin(t, row) {
                return Ok(false);
            }
            if let Some((_, datoms)) = self.sizes.last_mut() {
                *datoms += 1;
                self.bytes += row_bytes(rows, row);
            }
        }
        Ok(true)
    }

    /// Begins or skips transaction `t`, which starts at `row`. Returns false if the chunk ends before it.
    fn begin(&mut self, t: u64, row: usize) -> bool {
        if t > self.last_t || self.sizes.len() as u64 == self.limit {
            return false;
        }
        if self.sizes.len() == self.chunk || self.bytes >= CHUNK_BYTES {
            self.next_t = Some(t);
            return false;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return true;
        }
        if self.sizes.is_empty() {
            self.first_row = row;
        }
        self.sizes.push((t, 0));
        true
    }

    fn write(&self, reply: &mut Reply, mut attributes: Attributes) -> Result<()> {
        let parts = self.parts.iter().map(Rows::new).collect::<Result<Vec<_>>>()?;
        let all = parts.iter().flat_map(|rows| (0..rows.len()).map(move |row| (rows, row)));
        let mut datoms = all.skip(self.first_row);
        reply.out.begin_array(Some(self.sizes.len()));
        for &(t, count) in &self.sizes {
            reply.out.begin_map(2);
            reply.write_number("t", t);
            reply.out.keyword("data");
            reply.out.begin_array(Some(count));
            for (rows, row) in datoms.by_ref().take(count) {
                reply.write_datom(rows, row, &mut attributes)?;
            }
            reply.out.end();
            reply.out.end();
        }
        reply.out.end();
        Ok(())
    }
}
