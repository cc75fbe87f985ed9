//! Encodes an update as responses of bounded size. It holds one response at a time, however large the update is.

use std::mem::take;

use annals_edn::{Code, Error};
use annals_live::{Difference, Row};
use annals_results::chunk;
use annals_wire::{Message, v1};
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::Result;

/// A response is sent once its contents have this size. Rows count as the engine stores them, which on the wire is up
/// to six times as much.
const RESPONSE_BYTES: usize = 128 << 10;
/// What a splice or an entity id counts.
const ITEM_BYTES: usize = 8;

/// Responses are boxed, because a channel allocates room for many.
pub(super) type Sender = mpsc::Sender<Result<Box<v1::LiveResponse>>>;

/// The response under construction.
pub(super) struct Outbox<'a> {
    pub(super) out: &'a Sender,
    row_format: u32,
    response: v1::LiveResponse,
    bytes: usize,
    /// Whether the current update has a change or an outcome.
    has_content: bool,
}

/// A change under construction, with its inserted, retracted and asserted rows.
struct Draft<'r> {
    change: v1::LiveChange,
    tables: [Vec<Row<'r>>; 3],
}

impl<'a> Outbox<'a> {
    pub(super) fn new(out: &'a Sender, row_format: u32) -> Outbox<'a> {
        Outbox { out, row_format, response: v1::LiveResponse::default(), bytes: 0, has_content: false }
    }

    pub(super) fn has_content(&self) -> bool {
        self.has_content
    }

    /// Waits until the client has taken the previous response.
    pub(super) async fn room(&self) -> Result<()> {
        self.out.reserve().await.map(drop).map_err(|_| closed())
    }

    /// Adds a change without rows.
    pub(super) async fn notice(&mut self, change: v1::LiveChange) -> Result<()> {
        self.make_room(change.encoded_len()).await?;
        self.response.changes.push(change);
        Ok(())
    }

    pub(super) async fn outcome(&mut self, outcome: v1::LiveOutcome) -> Result<()> {
        self.make_room(outcome.encoded_len()).await?;
        self.response.outcomes.push(outcome);
        Ok(())
    }

    pub(super) async fn former_idents(&mut self, idents: v1::FormerIdents) -> Result<()> {
        self.make_room(idents.encoded_len()).await?;
        self.response.former_idents = Some(idents);
        Ok(())
    }

    /// Adds `difference` as one or more changes. The first is `first`, and the last has `token` and `digest`.
    pub(super) async fn change(
        &mut self,
        first: v1::LiveChange,
        difference: &Difference,
        (token, digest): (Bytes, Bytes),
    ) -> Result<()> {
        self.make_room(first.encoded_len() + token.len()).await?;
        let (mut draft, mut rows) =
            (Draft { change: first, tables: Default::default() }, difference.inserted.iter());
        for splice in &difference.splices {
            let empty_at = |at: usize| v1::Splice { at: at as u32, removed: 0, inserted: 0 };
            self.grow(&mut draft, ITEM_BYTES).await?;
            draft.change.splices.push(v1::Splice { removed: splice.removed as u32, ..empty_at(splice.at) });
            for (at, row) in (splice.at..splice.at + splice.inserted).zip(&mut rows) {
                self.grow(&mut draft, row.size()).await?;
                match draft.change.splices.last_mut() {
                    Some(last) => last.inserted += 1,
                    None => draft.change.splices.push(v1::Splice { inserted: 1, ..empty_at(at) }),
                }
                draft.tables[0].push(row);
            }
        }
        for entity in &difference.left {
            self.grow(&mut draft, ITEM_BYTES).await?;
            draft.change.left.push(*entity);
        }
        for (table, rows) in [(1, &difference.retracted), (2, &difference.asserted)] {
            for row in rows.iter() {
                self.grow(&mut draft, row.size()).await?;
                draft.tables[table].push(row);
            }
        }
        self.response.changes.push(v1::LiveChange {
            resume_token: token,
            digest,
            ..draft.finish(self.row_format)
        });
        Ok(())
    }

    /// Ends the update.
    pub(super) async fn advance(&mut self, advance: v1::LiveAdvance) -> Result<()> {
        (self.response.advance, self.has_content) = (Some(advance), false);
        self.flush().await
    }

    /// Counts `bytes` that are about to be added to `draft`, after sending what it has if they do not fit.
    async fn grow(&mut self, draft: &mut Draft<'_>, bytes: usize) -> Result<()> {
        if self.bytes + bytes > RESPONSE_BYTES {
            self.response.changes.push(draft.finish(self.row_format));
            self.flush().await?;
        }
        self.bytes += bytes;
        Ok(())
    }

    async fn make_room(&mut self, bytes: usize) -> Result<()> {
        if self.bytes > 0 && self.bytes + bytes > RESPONSE_BYTES {
            self.flush().await?;
        }
        (self.bytes, self.has_content) = (self.bytes + bytes + ITEM_BYTES, true);
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        self.bytes = 0;
        self.out.send(Ok(Box::new(take(&mut self.response)))).await.map_err(|_| closed())
    }
}

impl Draft<'_> {
    /// Removes the change so far. What remains continues it.
    fn finish(&mut self, row_format: u32) -> v1::LiveChange {
        let [rows, retracted, asserted] = take(&mut self.tables).map(|rows| chunk(rows, row_format));
        let rest = v1::LiveChange { id: self.change.id, ..Default::default() };
        v1::LiveChange { rows, retracted, asserted, ..std::mem::replace(&mut self.change, rest) }
    }
}

fn closed() -> Error {
    Error::new(Code::Cancelled, "the client has closed the stream")
}
