//! One chunk of a query, an index scan or an index pull. Each is one page of a resumable read.

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_wire::error_location::FIELD;
use annals_wire::rows::Rows;
use annals_wire::v1;
use annals_wire::v1::ResultShape;
use annals_wire::v1::query_input::Input;
use bytes::Bytes;
use tokio_stream::StreamExt;

use super::database::{or_as_of, read_as_of};
use super::reply::{Attributes, CHUNK_BYTES, Next, Reply, row_bytes};
use super::request::Paging;
use super::token::Position;
use crate::Result;
use crate::api::Api;
use crate::api::read::AnyRead;
use crate::api::read::stream::Event;

/// The maximum length of the part of a query that an error quotes.
const QUOTED_BYTES: usize = 200;

/// The rows of one chunk.
#[derive(Default)]
struct Page {
    parts: Vec<v1::Chunk>,
    rows: usize,
    bytes: usize,
    /// The resume token after the last row, if more rows follow.
    resume: Option<Bytes>,
}

pub(super) async fn next(
    api: &Api,
    caller: &Caller,
    mut read: AnyRead,
    mut paging: Paging,
    reply: Reply,
) -> Result<Vec<u8>> {
    let is_first = paging.position.is_none();
    let position = paging.position.take().unwrap_or_default();
    set_window(&mut read, &paging, position.resume);
    if position.is_as_of {
        relax(&mut read);
    }
    // After the first chunk, another view could repeat or skip rows.
    let relax_first = |read: &mut AnyRead| is_first && relax(read);
    let outcome = or_as_of(&mut read, relax_first, |read| page(api, caller, read)).await;
    let (mut page, is_relaxed) = outcome.map_err(|error| with_source(error, &read))?;
    let delivered = position.delivered + page.rows as u64;
    let is_as_of = position.is_as_of || is_relaxed;
    let next = page.resume.take().map(|resume| Next::new(&paging, &Position { delivered, is_as_of, resume }));
    let next = next.transpose()?;
    let is_tuples = matches!(read, AnyRead::Query(_));
    let (mut count, mut attributes) = (None, None);
    match read {
        // `qseq` needs the count, and sends the same request as `q`.
        AnyRead::Query(request) if is_first && next.is_some() => {
            count = Some(api.count(caller, request).await?)
        }
        AnyRead::Query(_) if is_first => count = Some(delivered),
        AnyRead::Datoms(v1::DatomsRequest { database: Some(database), .. }) if page.rows > 0 => {
            attributes = Some(Attributes::new(api.describe(caller, &database).await?.schema));
        }
        _ => {}
    }
    reply.chunk(next, count, page.bytes, move |reply| page.write(reply, is_tuples, attributes)).await
}

async fn page(api: &Api, caller: &Caller, read: AnyRead) -> Result<Page> {
    let is_query = matches!(read, AnyRead::Query(_));
    let mut events = api.prepare_page(caller, read).await?.run().await?;
    let mut page = Page::default();
    while let Some(event) = events.next().await {
        match event? {
            Event::Header(header) if is_query => check_relation(header.shape())?,
            Event::Header(_) => {}
            Event::Chunk(part) if part.row_count == 0 => {}
            Event::Chunk(_) if page.bytes >= CHUNK_BYTES => break,
            Event::Chunk(part) => page.push(part)?,
            Event::Trailer(_) => page.resume = None,
        }
    }
    Ok(page)
}

impl Page {
    fn push(&mut self, part: v1::Chunk) -> Result<()> {
        let rows = Rows::new(&part)?;
        self.rows += rows.len();
        self.bytes += (0..rows.len()).map(|row| row_bytes(&rows, row)).sum::<usize>();
        self.resume = Some(part.resume_token.clone());
        self.parts.push(part);
        Ok(())
    }

    /// Writes each row as a datom if there are `attributes`, and otherwise as a tuple or as its only cell.
    fn write(&self, reply: &mut Reply, is_tuples: bool, mut attributes: Option<Attributes>) -> Result<()> {
        reply.out.begin_array(Some(self.rows));
        for part in &self.parts {
            let rows = Rows::new(part)?;
            for row in 0..rows.len() {
                match &mut attributes {
                    Some(attributes) => reply.write_datom(&rows, row, attributes)?,
                    None if is_tuples => write_tuple(reply, &rows, row)?,
                    None => reply.out.cell(rows.cell(row, 0))?,
                }
            }
        }
        reply.out.end();
        Ok(())
    }
}

fn write_tuple(reply: &mut Reply, rows: &Rows<'_>, row: usize) -> Result<()> {
    reply.out.begin_array(Some(rows.width()));
    (0..rows.width()).try_for_each(|column| reply.out.cell(rows.cell(row, column)))?;
    reply.out.end();
    Ok(())
}

/// The client concatenates the chunks of a query as tuples, so it cannot return any other shape.
fn check_relation(shape: ResultShape) -> Result<()> {
    match shape {
        ResultShape::Set | ResultShape::Bag => Ok(()),
        _ => Err(Error::new(Code::InvalidQuery, "Datomic's client supports only find-rel elements in :find")
            .hint("write :find ?x, and take the values from the tuples with ffirst or (map first …)")),
    }
}

fn set_window(read: &mut AnyRead, paging: &Paging, resume_token: Bytes) {
    let options = match read {
        AnyRead::Query(request) => &mut request.options,
        AnyRead::Datoms(request) => &mut request.options,
        AnyRead::Log(request) => &mut request.options,
        AnyRead::IndexPull(request) => &mut request.options,
    };
    let options = options.get_or_insert_default();
    options.offset = paging.offset.cast_signed();
    options.limit = paging.limit.map(u64::cast_signed);
    options.chunk_rows = paging.chunk;
    options.resume_token = resume_token;
}

/// Applies [`read_as_of`] to every database of a read. Returns whether it changed any.
fn relax(read: &mut AnyRead) -> bool {
    match read {
        AnyRead::Query(request) => {
            let mut is_changed = false;
            for input in &mut request.inputs {
                if let Some(Input::Database(database)) = &mut input.input {
                    is_changed |= read_as_of(database);
                }
            }
            is_changed
        }
        AnyRead::Datoms(request) => request.database.as_mut().is_some_and(read_as_of),
        AnyRead::IndexPull(request) => request.database.as_mut().is_some_and(read_as_of),
        AnyRead::Log(_) => false,
    }
}

/// Adds the part of the query that an error is about. Its line and column refer to query text that the application has
/// not seen, if it passed the query as data.
fn with_source(error: Error, read: &AnyRead) -> Error {
    let is_in_query = error.details().iter().any(|(name, value)| name == FIELD && value == "query");
    let (AnyRead::Query(request), Some(span), true) = (read, error.span(), is_in_query) else { return error };
    match request.query.get(span.start as usize..span.end as usize) {
        Some(source) => error.with("source", &source[..source.floor_char_boundary(QUOTED_BYTES)]),
        None => error,
    }
}
