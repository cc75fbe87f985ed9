//! Returns a result in parts, one for each request: by chunk, or by pages of a number of rows.
//!
//! The cursor is parked between requests, so that each row is computed once. It is only a cache: whenever it is missing
//! or has failed, the read runs again from the request's token.

use annals_edn::Error;
use annals_server::Caller;
use annals_wire::{Message, v1};
use futures_util::{StreamExt, stream};

use super::context::ReadContext;
use super::cursor::parked::{Limits, Parking, Position};
use super::stream::{Event, Events, RowLimit, out_of_time, worker_lost};
use super::workers::Thread;
use super::{AnyRead, Prepared, Read};
use crate::Result;
use crate::api::Api;
use crate::scheduler::{CANCELLED_BY, RESULT_BYTES_SETTING};

/// A parked cursor that is at most this many pages behind a token skips to it. Behind a round-robin balancer, each
/// server is behind by the number of the other servers.
const SKIPPED_PAGES_MAX: u64 = 32;
/// This much of a page is read before any of it is returned, so that a parked cursor that fails can still be replaced.
const BUFFERED_BYTES: usize = 1 << 20;

/// A page that is being read from the events of its result.
struct PageReader {
    events: Events,
    /// The position before the first row of the page.
    start: Position,
    rows: u64,
    parking: Parking,
}

impl Api {
    /// Returns the next chunk of a result. It continues the cursor that this caller parked under the request's token,
    /// if there is one, and otherwise runs the read with the caller's own permissions.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn read_chunk(&self, caller: &Caller, request: AnyRead) -> Result<v1::ReadChunkResponse> {
        let (token, chunk_rows) = validated_token(self, &request, caller)?;
        if let Some(events) = self.parked.resume(caller, &chunk_key(&token, chunk_rows)) {
            match self.next_chunk(caller, events, chunk_rows).await {
                // For example, its timeout expired while it was parked.
                Err(error) if !is_final(&error) => {}
                outcome => return outcome,
            }
        }
        let events = self.read(caller, request).await?;
        self.next_chunk(caller, events, chunk_rows).await
    }

    /// Prepares one page of `chunk_rows` rows, counted from the request's token. It has fewer only at the end of the
    /// result. Without `chunk_rows`, the page is the whole result.
    ///
    /// The events are a header, chunks, and a trailer only if no row follows. Otherwise the token of the last chunk
    /// continues the result, on any server.
    ///
    /// # Errors
    /// As for [`Api::prepare_read`].
    pub async fn prepare_page<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRead,
    ) -> Result<Prepared<'a, Events>> {
        let (read, mut dependencies) = self.resolve(caller, request).await?;
        if read.chunk_rows == 0 {
            return Ok(Prepared::new(caller, dependencies, self.start(read)));
        }
        let key = page_key(&read);
        // A cached page would outlive its token, which expires if a policy applies.
        dependencies.is_volatile |= dependencies.databases.iter().any(|database| database.policy.is_some());
        dependencies.tokens.clone_from(&key);
        Ok(Prepared::new(caller, dependencies, self.page(caller, read, key)))
    }

    async fn page(&self, caller: &Caller, read: Read, key: Vec<u8>) -> Result<Events> {
        let (first, rows) = (read.delivery.rows_before, u64::from(read.chunk_rows));
        let parking_of =
            |is_versioned: bool| self.parking(caller, [key.as_slice(), &[is_versioned.into()]].concat());
        let parking = parking_of(read.version.resumes_versioned());
        let behind = first.saturating_sub(rows * SKIPPED_PAGES_MAX)..=first;
        if let Some((at, events)) = self.parked.resume_page(&parking, behind) {
            let page = PageReader { events, start: Position { rows: first, ..at }, rows, parking };
            match tokio::time::timeout_at(read.delivery.deadline.into(), page.into_events()).await {
                Ok(Err(error)) if !is_final(&error) => {}
                outcome => return outcome.unwrap_or_else(|_| Err(out_of_time())),
            }
        }
        let (job, version) = (read.job.clone(), read.version.clone());
        let mut events = self.start_on(Thread::Worker, read, RowLimit { rows, origin: first }).await?;
        let Some(Event::Header(header)) = events.next().await.transpose()? else { return Err(worker_lost()) };
        let parking = parking_of(version.is_versioned());
        PageReader { events, start: Position { header, rows: first, job }, rows, parking }.into_events().await
    }

    /// Takes one chunk from `events`, with the trailer if it is the last one, and parks the rest.
    async fn next_chunk(
        &self,
        caller: &Caller,
        mut events: Events,
        chunk_rows: u32,
    ) -> Result<v1::ReadChunkResponse> {
        let mut response = v1::ReadChunkResponse::default();
        while let Some(event) = events.next().await {
            match (event, &response.chunk) {
                (Ok(Event::Header(header)), _) => response.header = Some(header),
                (Ok(Event::Trailer(trailer)), _) => response.trailer = Some(trailer),
                (Ok(Event::Chunk(chunk)), None) => response.chunk = Some(chunk),
                (Err(error), None) => return Err(error),
                // The request for the next chunk gets the same error.
                (Err(error), Some(_)) if !is_final(&error) => break,
                (second, Some(first)) => {
                    let rest = stream::iter([second]).chain(events).boxed();
                    self.parking(caller, chunk_key(&first.resume_token, chunk_rows)).park(None, rest);
                    break;
                }
            }
        }
        Ok(response)
    }

    /// A parked cursor keeps its worker and its memory, so a principal's cursors may use only half of either.
    fn parking(&self, caller: &Caller, key: Vec<u8>) -> Parking {
        let scheduler = self.workers.scheduler();
        let (quota, (_, memory)) = (scheduler.quota(caller), scheduler.memory());
        let limits = Limits { cursors: quota.concurrency.get() / 2, bytes: quota.memory.min(memory) / 2 };
        self.parked.parking(caller, key.into(), limits)
    }
}

impl PageReader {
    async fn into_events(self) -> Result<Events> {
        let mut buffered = vec![Event::Header(self.start.header.clone())];
        let (mut reader, mut bytes) = (Some(self), 0);
        while let Some(current) = reader.take_if(|_| bytes < BUFFERED_BYTES) {
            let (events, rest) = current.advance().await;
            reader = rest;
            for event in events {
                let event = event?;
                if let Event::Chunk(chunk) = &event {
                    bytes += chunk.encoded_len();
                }
                buffered.push(event);
            }
        }
        let rest = stream::unfold(reader, |reader| async move {
            let (events, rest) = reader?.advance().await;
            Some((stream::iter(events), rest))
        });
        Ok(stream::iter(buffered).map(Ok).chain(rest.flatten()).boxed())
    }

    /// Returns the next events of the page, and the reader unless they are the last.
    async fn advance(mut self) -> (Vec<Result<Event>>, Option<PageReader>) {
        let end = self.start.rows + self.rows;
        loop {
            let event = self.events.next().await.unwrap_or_else(|| Err(worker_lost()));
            let Ok(Event::Chunk(v1::Chunk { rows_sent, .. })) = event else { return (vec![event], None) };
            if rows_sent >= end {
                let following = self.finish(rows_sent).await;
                return (std::iter::once(event).chain(following).collect(), None);
            } else if rows_sent > self.start.rows {
                return (vec![event], Some(self));
            }
        }
    }

    /// Looks past the last row of the page. Parks the cursor if a row follows, and otherwise returns the trailer.
    async fn finish(mut self, rows: u64) -> Option<Result<Event>> {
        match self.events.next().await? {
            next @ Ok(Event::Chunk(_)) => {
                let rest = stream::iter([next]).chain(self.events).boxed();
                self.parking.park(Some(Position { rows, ..self.start }), rest);
                None
            }
            // The request for the next page gets the same error, or succeeds.
            Err(error) if !is_final(&error) => None,
            last => Some(last),
        }
    }
}

/// Identifies the cursors that can produce the pages of `read`: those of the same request, bases, policies and access
/// rules, whose chunks have the same encoding and end at the same rows.
fn page_key(read: &Read) -> Vec<u8> {
    let (delivery, rows) = (&read.delivery, u64::from(read.chunk_rows));
    let mut key = (delivery.token)(delivery.rows_before % rows, None);
    let encoding = [delivery.row_format.into(), delivery.chunk_bytes as u64, delivery.answer_bytes as u64];
    key.extend(encoding.into_iter().chain([rows]).flat_map(u64::to_le_bytes));
    key
}

fn chunk_key(token: &[u8], chunk_rows: u32) -> Vec<u8> {
    [token, &chunk_rows.to_le_bytes()].concat()
}

/// Whether a read was stopped on purpose, so that it must not be run again from its token.
fn is_final(error: &Error) -> bool {
    error.details().iter().any(|(name, value)| name == CANCELLED_BY || value == RESULT_BYTES_SETTING)
}

/// The resume token of a request, after checking that it belongs to that request and its caller, and its `chunk_rows`.
fn validated_token(api: &Api, request: &AnyRead, caller: &Caller) -> Result<(Vec<u8>, u32)> {
    let context = match request {
        AnyRead::Query(request) => ReadContext::new(api, request, caller),
        AnyRead::Datoms(request) => ReadContext::new(api, request, caller),
        AnyRead::Log(request) => ReadContext::new(api, request, caller),
        AnyRead::IndexPull(request) => ReadContext::new(api, request, caller),
    }?;
    Ok((context.options.token, context.chunk_rows))
}
