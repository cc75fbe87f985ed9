//! A PostgreSQL database, read with `COPY` in one read-only transaction.

mod catalog;
mod connection;
mod large_objects;
mod parameters;
mod passwords;
mod snapshot;
mod tls;
mod types;

use std::borrow::Cow;
use std::error::Error as _;

use annals_edn::{Code, Error};
use futures_util::TryStreamExt;
use tokio::runtime::Handle;
use tokio_postgres::Client;

use crate::catalog::{Catalog, Rows, Source};
use crate::options::Options;
use crate::value::Cell;

/// The amount of text that is received before its rows are processed.
const CHUNK_BYTES: usize = 256 << 10;

/// A connection in its transaction.
pub(crate) struct Postgres {
    client: Client,
    runtime: Handle,
    /// The statement that releases the locks of a query, once the snapshot has begun.
    unlock: Option<&'static str>,
}

impl Postgres {
    /// Returns the source, and its name without credentials. The calling thread must not be one of `runtime`'s workers.
    pub fn open(url: &str, runtime: Handle) -> Result<(Postgres, String), Error> {
        let (client, name) = runtime.block_on(connection::open(url))?;
        Ok((Postgres { client, runtime, unlock: None }, name))
    }

    fn execute(&self, script: &str) -> Result<(), tokio_postgres::Error> {
        self.runtime.block_on(self.client.batch_execute(script))
    }
}

impl Source for Postgres {
    fn catalog(&mut self, options: &Options) -> Result<Catalog, Error> {
        let relations = snapshot::begin(self, options)?;
        let mut catalog = catalog::read(self, relations, options)?;
        large_objects::attach(self, &mut catalog, options)?;
        Ok(catalog)
    }

    fn scan(&mut self, query: &str, each: Rows<'_>) -> Result<(), Error> {
        let copy = format!("COPY ({query}) TO STDOUT");
        let mut stream = Box::pin(self.runtime.block_on(self.client.copy_out(&copy)).map_err(failed)?);
        let mut chunk = Vec::new();
        loop {
            chunk.clear();
            let receive = async {
                while chunk.len() < CHUNK_BYTES || !chunk.ends_with(b"\n") {
                    let Some(bytes) = stream.try_next().await? else { return Ok(false) };
                    chunk.extend_from_slice(&bytes);
                }
                Ok(true)
            };
            let has_more = self.runtime.block_on(receive).map_err(failed)?;
            let text = str::from_utf8(&chunk).map_err(|_| {
                Error::new(Code::InvalidArgument, "PostgreSQL sent text that is not valid UTF-8")
            })?;
            rows(text, each)?;
            if !has_more {
                return self.unlock.map_or(Ok(()), |unlock| self.execute(unlock)).map_err(failed);
            }
        }
    }
}

/// Splits complete lines of `COPY`'s text format.
fn rows(text: &str, each: Rows<'_>) -> Result<(), Error> {
    let (mut fields, mut start) = (Vec::new(), 0);
    for end in memchr::memchr2_iter(b'\t', b'\n', text.as_bytes()) {
        fields.push(Some(&text[start..end]).filter(|field| *field != "\\N").map(unescaped));
        start = end + 1;
        if text.as_bytes()[end] == b'\n' {
            each(
                &fields
                    .iter()
                    .map(|field| field.as_deref().map_or(Cell::Null, Cell::Text))
                    .collect::<Vec<_>>(),
            )?;
            fields.clear();
        }
    }
    Ok(())
}

fn unescaped(field: &str) -> Cow<'_, str> {
    if !field.contains('\\') {
        return field.into();
    }
    let (mut text, mut chars) = (String::with_capacity(field.len()), field.chars());
    while let Some(c) = chars.next() {
        text.push(match if c == '\\' { chars.next() } else { None } {
            None => c,
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('v') => '\u{b}',
            Some(other) => other,
        });
    }
    text.into()
}

fn failed(error: tokio_postgres::Error) -> Error {
    let Some(reported) = error.as_db_error() else {
        let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
        if error.to_string().contains("TLS") {
            let hint = "check sslmode and sslrootcert in the URL; sslmode=disable connects without TLS";
            return Error::new(Code::Config, format!("PostgreSQL: {error}{cause}")).hint(hint);
        }
        return match cause.contains("password missing") {
            true => Error::new(Code::Unauthenticated, "PostgreSQL requires a password").hint(
                "set PGPASSWORD, or add it to ~/.pgpass, which only you may be able to read (chmod 600)",
            ),
            false => Error::new(Code::Unreachable, format!("PostgreSQL: {error}{cause}")),
        };
    };
    let message = format!("PostgreSQL: {}", reported.message());
    match reported.code().code() {
        "42501" => Error::new(Code::RoleMissing, message)
            .hint("connect as a user who can read all rows, or omit the table with --exclude"),
        state if state.starts_with("28") => Error::new(Code::Unauthenticated, message)
            .hint("check the user, and the password in the URL, in PGPASSWORD or in ~/.pgpass"),
        "22021" | "22P05" => Error::new(Code::InvalidArgument, message)
            .hint("correct the text in PostgreSQL, or omit the table or its column with --exclude"),
        "53200" => Error::new(Code::InvalidArgument, message).hint(
            "raise max_locks_per_transaction on the server, or import fewer tables at a time with --table",
        ),
        state if ["08", "40", "53", "57"].contains(&&state[..2]) => Error::new(Code::Unreachable, message),
        _ => Error::new(Code::InvalidArgument, message),
    }
}
